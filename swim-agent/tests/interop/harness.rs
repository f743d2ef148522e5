//! Starts agents as child processes, runs commands against them, and waits for conditions with a deadline.

use core::fmt::Write as _;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::sync::atomic::{AtomicU32, Ordering};
use core::time::Duration;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::sleep;
use std::time::Instant;

use serde_json::Value;

/// The profile for tests in which no member may be declared failed even if the machine stalls. With this profile,
/// detecting a failure takes half a minute, and a query lasts eight seconds by default. With the local profile, these
/// times are 3.5 and 1.6 seconds.
pub(crate) const UNHURRIED: &str = "-profile=wan";

/// The program that is used as an agent or as a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// HashiCorp's `serf`.
    Serf,
    /// Our `swim`, or the program in `SWIM_INTEROP_BINARY`.
    Swim,
}

impl Kind {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Serf => Self::Swim,
            Self::Swim => Self::Serf,
        }
    }

    /// Whether this is our own program, and neither Serf nor the program that `SWIM_INTEROP_BINARY` names. Some tests
    /// check what only our program guarantees.
    pub(crate) fn is_ours(self) -> bool {
        self == Self::Swim && substitute().is_none()
    }

    fn command(self) -> Command {
        match self {
            Self::Serf => Command::new("serf"),
            Self::Swim => Command::new(substitute().unwrap_or_else(|| env!("CARGO_BIN_EXE_swim").into())),
        }
    }
}

fn signal_process(child: &Child, signal: &str) -> bool {
    let script = format!("kill -s {signal} {}", child.id());
    // Use the shell's builtin `kill`, which needs neither a crate nor an installed package.
    Command::new("sh").args(["-c", &script]).status().is_ok_and(|status| status.success())
}

fn substitute() -> Option<PathBuf> {
    std::env::var_os("SWIM_INTEROP_BINARY").filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// What a client program printed, and whether it succeeded.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) success: bool,
    pub(crate) stdout: String,
}

/// A member that can be asked which members it lists. It is either an agent, or a member in this process.
pub(crate) trait Peer {
    fn name(&self) -> &str;
    fn bind(&self) -> SocketAddr;
    /// Whether this member runs HashiCorp's Serf or our implementation. Its tag `kind` says the same.
    fn kind(&self) -> Kind;
    /// The members that this peer lists.
    fn members(&self) -> Result<Members, String>;
}

/// A running agent. Its process is terminated when this value is dropped. If the test has failed, the agent's log is
/// printed first.
#[derive(Debug)]
pub(crate) struct Agent {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    pub(crate) bind: SocketAddr,
    rpc: SocketAddr,
    args: Vec<String>,
    dir: tempfile::TempDir,
    child: Child,
}

impl Agent {
    /// Starts an agent and returns once its RPC server answers.
    ///
    /// The agent has its own IP address, and a tag `kind` that names its implementation. `args` are further flags, in
    /// which `{ip}` stands for the address.
    pub(crate) fn start(kind: Kind, name: &str, args: &[&str]) -> Self {
        let mut agent = Self::launch(kind, name, args);
        agent.await_rpc();
        agent
    }

    /// Starts an agent that requires a token from its clients. Returns once the agent refuses requests without a token.
    pub(crate) fn start_guarded(kind: Kind, name: &str, args: &[&str]) -> Self {
        let agent = Self::launch(kind, name, args);
        wait_until(&format!("{} refuses on {}", agent.name, agent.rpc), secs(20), || {
            let output = agent.ask(Kind::Serf, "members", &[]);
            if output.stdout.contains("Authentication required") { Ok(()) } else { Err(output.stdout) }
        });
        agent
    }

    fn launch(kind: Kind, name: &str, args: &[&str]) -> Self {
        let ip = unused_address();
        let dir = tempfile::tempdir().expect("the directory for temporary files is writable");
        let args: Vec<_> = args.iter().map(|arg| arg.replace("{ip}", &ip.to_string())).collect();
        let bind = SocketAddr::new(ip, 7946);
        let rpc = SocketAddr::new(ip, 7373);
        let child = spawn(kind, name, bind, rpc, &args, dir.path());
        Self { kind, name: name.to_owned(), bind, rpc, args, dir, child }
    }

    /// Starts the agent again, after [`kill`](Self::kill) has ended it. Its name, address and arguments stay the same.
    pub(crate) fn restart(&mut self) {
        self.child = spawn(self.kind, &self.name, self.bind, self.rpc, &self.args, self.dir.path());
        self.await_rpc();
    }

    /// Restarts the agent with the other program, but with the same name, address and files, as if a user replaced one
    /// program with the other.
    pub(crate) fn restart_as(&mut self, kind: Kind) {
        self.kind = kind;
        self.restart();
    }

    /// The contents of the file at `path`, which is relative to the agent's working directory.
    pub(crate) fn file(&self, path: &str) -> String {
        fs::read_to_string(self.dir.path().join(path))
            .unwrap_or_else(|error| panic!("{path} of {}: {error}", self.name))
    }

    /// The contents of the file at `path`, or `None` if the file does not exist.
    pub(crate) fn try_file(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.dir.path().join(path)).ok()
    }

    fn await_rpc(&mut self) {
        wait_until(&format!("{} answers on {}", self.name, self.rpc), secs(20), || {
            if let Some(status) = self.child.try_wait().expect("the child is ours") {
                panic!("agent {} ended at once: {status}", self.name);
            }
            self.members_by(Kind::Serf).map(drop)
        });
    }

    /// Sends the signal with this name, such as `INT`, to the agent.
    pub(crate) fn signal(&self, signal: &str) {
        assert!(self.try_signal(signal), "kill -s {signal} of {} failed", self.name);
    }

    fn try_signal(&self, signal: &str) -> bool {
        signal_process(&self.child, signal)
    }

    /// Kills the agent's process, so that the agent cannot leave the cluster first.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("the child is ours");
        self.child.wait().expect("the child is ours");
    }

    /// Waits until the agent's process exits on its own.
    pub(crate) fn wait_exit(&mut self, deadline: Duration) -> ExitStatus {
        let what = format!("{} exits", self.name);
        wait_until(&what, deadline, || {
            self.child.try_wait().expect("the child is ours").ok_or_else(|| "it still runs".to_owned())
        })
    }

    /// Runs `program command args` with this agent as the RPC server, and waits until the program exits.
    pub(crate) fn ask(&self, program: Kind, command: &str, args: &[&str]) -> Output {
        let output = self.client(program, command).args(args).output();
        let output = output.unwrap_or_else(|error| cannot_run(program, &error));
        Output { success: output.status.success(), stdout: String::from_utf8_lossy(&output.stdout).into_owned() }
    }

    /// Starts `serf command` with this agent as the RPC server. Its output is written to the file at `path`, which is
    /// relative to the agent's working directory.
    pub(crate) fn follow(&self, command: &str, path: &str) -> Child {
        let stdout = File::create(self.dir.path().join(path)).expect("the directory is ours");
        let child = self.client(Kind::Serf, command).stdout(stdout).spawn();
        child.unwrap_or_else(|error| cannot_run(Kind::Serf, &error))
    }

    /// Prepares to run `program command` with this agent as the RPC server.
    pub(crate) fn client(&self, program: Kind, command: &str) -> Command {
        let mut client = program.command();
        // Scripts that were written for Serf call the program by this name.
        std::os::unix::process::CommandExt::arg0(&mut client, "serf");
        client
            .arg(command)
            .arg(format!("-rpc-addr={}", self.rpc))
            .env_remove("SERF_RPC_ADDR")
            .env_remove("SERF_RPC_AUTH")
            .stdin(Stdio::null());
        client
    }

    /// Starts `program command args` with this agent as the RPC server. Returns while the program is still running.
    pub(crate) fn watch(&self, program: Kind, command: &str, args: &[&str]) -> Watching {
        let path = self.dir.path().join(command);
        let output = File::create(&path).expect("the directory is ours");
        let child = program
            .command()
            .arg(command)
            .arg(format!("-rpc-addr={}", self.rpc))
            .args(args)
            .env_remove("SERF_RPC_ADDR")
            .env_remove("SERF_RPC_AUTH")
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| cannot_run(program, &error));
        Watching { child, path }
    }

    /// Makes this agent join `other`. Fails the test if the join fails.
    pub(crate) fn join(&self, other: &(impl Peer + ?Sized)) {
        let output = self.ask(self.kind, "join", &[&other.bind().to_string()]);
        assert!(output.success, "{} could not join {}: {}", self.name, other.name(), output.stdout);
    }

    /// The members that this agent lists. Both client programs are asked, and must print the same list.
    pub(crate) fn members(&self) -> Result<Members, String> {
        let theirs = self.members_by(Kind::Serf)?;
        let ours = self.members_by(Kind::Swim)?;
        if theirs == ours {
            Ok(theirs)
        } else {
            // The cluster may have changed between the two requests. Callers that wait for a condition call this
            // function again.
            Err(format!("asked of {}: serf says {theirs:?}, swim says {ours:?}", self.name))
        }
    }

    fn members_by(&self, program: Kind) -> Result<Members, String> {
        let output = self.ask(program, "members", &["-format=json"]);
        if !output.success {
            return Err(format!("{program:?} members, asked of {}: {}", self.name, output.stdout));
        }
        let value: Value = serde_json::from_str(&output.stdout)
            .map_err(|error| format!("{program:?} members: {error} in {:?}", output.stdout))?;
        Members::from_json(&value).ok_or_else(|| format!("{program:?} members: unexpected form {value}"))
    }

    /// The value of `key` in a section of the agent's `info`, for example of `health_score` in `serf`. Both client
    /// programs must report the same value.
    pub(crate) fn info(&self, section: &str, key: &str) -> String {
        let [theirs, ours] = [Kind::Serf, Kind::Swim].map(|program| {
            let output = self.ask(program, "info", &["-format=json"]);
            assert!(output.success, "{program:?} info, asked of {}: {}", self.name, output.stdout);
            let value: Value = serde_json::from_str(&output.stdout).expect("info prints JSON");
            value[section][key].as_str().unwrap_or_else(|| panic!("no {section}.{key} in {value}")).to_owned()
        });
        assert_eq!(theirs, ours, "serf and swim read {section}.{key} of {} differently", self.name);
        theirs
    }

    /// Everything that the agent has printed, including its log.
    pub(crate) fn log(&self) -> String {
        let bytes = fs::read(self.dir.path().join("log")).expect("the log was made at the start");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The lines of the agent's log that contain at least one of `words`.
    pub(crate) fn log_lines(&self, words: &[&str]) -> Vec<String> {
        let log = self.log();
        log.lines().filter(|line| words.iter().any(|word| line.contains(word))).map(str::to_owned).collect()
    }
}

impl Peer for Agent {
    fn name(&self) -> &str {
        &self.name
    }

    fn bind(&self) -> SocketAddr {
        self.bind
    }

    fn kind(&self) -> Kind {
        self.kind
    }

    fn members(&self) -> Result<Members, String> {
        self.members()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let skipped = log.lines().count().saturating_sub(LOG_LINES_SHOWN);
            let mut shown = format!("--- {:?} agent {} at {}", self.kind, self.name, self.bind);
            let _ = writeln!(shown, ", its last lines ({skipped} left out):");
            for line in log.lines().skip(skipped) {
                let _ = writeln!(shown, "{line}");
            }
            eprintln!("{shown}");
        }
        if matches!(self.child.try_wait(), Ok(None)) {
            // A stopped process handles SIGTERM only after it has received SIGCONT. If the process does not end in
            // time, it is killed.
            self.try_signal("CONT");
            self.try_signal("TERM");
            let patience = Instant::now();
            while matches!(self.child.try_wait(), Ok(None)) && patience.elapsed() < secs(2) {
                sleep(POLL_EVERY);
            }
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

/// A client program that is still running. It is killed when this value is dropped.
pub(crate) struct Watching {
    child: Child,
    path: PathBuf,
}

impl Watching {
    /// Waits until the program has printed `text`.
    pub(crate) fn wait_for(&mut self, text: &str) {
        wait_until(&format!("{text:?} is printed"), secs(20), || {
            let printed = fs::read_to_string(&self.path).map_err(|error| error.to_string())?;
            if printed.contains(text) { Ok(()) } else { Err(printed) }
        });
    }

    /// Sends the signal with this name, such as `INT`, to the program.
    pub(crate) fn signal(&self, signal: &str) {
        assert!(signal_process(&self.child, signal), "kill -s {signal} failed");
    }

    /// Waits until the program exits on its own, and returns its exit code.
    pub(crate) fn ended(&mut self) -> Option<i32> {
        wait_until("the client ends", secs(20), || {
            self.child.try_wait().expect("the child is ours").ok_or_else(|| "it still runs".to_owned())
        })
        .code()
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A member as `members -format=json` prints it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberRow {
    /// The IP address and the port, as one string.
    pub(crate) addr: String,
    pub(crate) port: u64,
    pub(crate) status: String,
    pub(crate) tags: BTreeMap<String, String>,
    /// The versions of Serf's protocol: the lowest and the highest that the member supports, and the one that it
    /// speaks.
    pub(crate) protocol: [u64; 3],
}

/// The members that an agent lists, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Members(pub(crate) BTreeMap<String, MemberRow>);

impl Members {
    fn from_json(value: &Value) -> Option<Self> {
        let mut members = BTreeMap::new();
        for row in value["members"].as_array()? {
            let tags = row["tags"].as_object()?.iter().map(|(key, tag)| Some((key.clone(), tag.as_str()?.to_owned())));
            let protocol = &row["protocol"];
            let row_read = MemberRow {
                addr: row["addr"].as_str()?.to_owned(),
                port: row["port"].as_u64()?,
                status: row["status"].as_str()?.to_owned(),
                tags: tags.collect::<Option<_>>()?,
                protocol: [protocol["min"].as_u64()?, protocol["max"].as_u64()?, protocol["version"].as_u64()?],
            };
            members.insert(row["name"].as_str()?.to_owned(), row_read);
        }
        Some(Self(members))
    }

    /// The status of the member `name`, or `none` if the member is not listed.
    pub(crate) fn status(&self, name: &str) -> &str {
        self.0.get(name).map_or("none", |row| &row.status)
    }
}

/// Repeats `check` until it succeeds. If it does not succeed before `deadline`, fails the test with the last error.
///
/// Tests give deadlines that are right for an idle machine. This function triples them.
pub(crate) fn wait_until<T>(what: &str, deadline: Duration, mut check: impl FnMut() -> Result<T, String>) -> T {
    let deadline = deadline * 3;
    let start = Instant::now();
    loop {
        match check() {
            Ok(value) => return value,
            Err(complaint) if start.elapsed() > deadline => panic!("not within {deadline:?}: {what}. {complaint}"),
            Err(_) => sleep(POLL_EVERY),
        }
    }
}

/// Waits until `observer` lists `subject` with the given status.
pub(crate) fn wait_status(observer: &(impl Peer + ?Sized), subject: &str, status: &str, deadline: Duration) {
    wait_until(&format!("{} lists {subject} as {status}", observer.name()), deadline, || {
        let members = observer.members()?;
        if members.status(subject) == status { Ok(()) } else { Err(format!("it says {:?}", members.0)) }
    });
}

/// Calls `ask`, which forces the failed member `subject` to leave or prunes it. Waits until all of `observers` list
/// that member with the given status.
///
/// Calls `ask` again every few seconds, as a user would, because the leave intent that it causes may be lost. With
/// Serf's local profile, an intent is sent only twice, and about one in forty intents reaches only dead members. With
/// the LAN profile, an intent is sent four times, and about one in a few hundred is lost.
pub(crate) fn wait_forced<P: Peer + ?Sized>(observers: &[&P], subject: &str, status: &str, ask: impl Fn()) {
    let mut asked = None;
    wait_until(&format!("all list {subject} as {status} after it was forced to leave"), secs(20), || {
        for observer in observers {
            let members = observer.members()?;
            if members.status(subject) != status {
                if asked.is_none_or(|at: Instant| at.elapsed() > secs(3)) {
                    ask();
                    asked = Some(Instant::now());
                }
                return Err(format!("{} says {:?}", observer.name(), members.0));
            }
        }
        Ok(())
    });
}

/// Calls `ask`, which sends a query and returns the output of the command. Repeats this if the output contains answers
/// without a sender.
///
/// HashiCorp's agent may read from closed channels at the end of a query. Its client prints and counts the empty values
/// as answers.
pub(crate) fn answers(ask: impl Fn() -> Output) -> Output {
    let of_nobody = |output: &Output| ["from ''", "\"\""].iter().any(|nobody| output.stdout.contains(nobody));
    (0..5).map(|_| ask()).find(|output| !of_nobody(output)).expect("an answer without a sender five times")
}

/// Waits until each of `peers` lists exactly the members in `peers`, all of them alive, and with the addresses, tags
/// and versions with which they were started.
pub(crate) fn wait_whole<P: Peer + ?Sized>(peers: &[&P], deadline: Duration) {
    wait_until("all list each other, alive", deadline, || whole(peers));
}

/// Checks once the condition that [`wait_whole`] waits for.
pub(crate) fn whole<P: Peer + ?Sized>(peers: &[&P]) -> Result<(), String> {
    let mut expected = Members::default();
    for peer in peers {
        let row = MemberRow {
            addr: peer.bind().to_string(),
            port: peer.bind().port().into(),
            status: "alive".to_owned(),
            tags: BTreeMap::from([("kind".to_owned(), tag(peer.kind()).to_owned())]),
            protocol: [2, 5, 5],
        };
        expected.0.insert(peer.name().to_owned(), row);
    }
    for peer in peers {
        let found = peer.members()?;
        if found != expected {
            return Err(format!("{} says {found:?}, expected was {expected:?}", peer.name()));
        }
    }
    Ok(())
}

pub(crate) fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The value of the tag `kind` for an implementation.
pub(crate) fn tag(kind: Kind) -> &'static str {
    match kind {
        Kind::Serf => "serf",
        Kind::Swim => "swim",
    }
}

fn spawn(kind: Kind, name: &str, bind: SocketAddr, rpc: SocketAddr, args: &[String], dir: &std::path::Path) -> Child {
    let log = File::options().append(true).create(true).open(dir.join("log")).expect("the directory is ours");
    let errors = log.try_clone().expect("a file can be opened twice");
    let mut command = kind.command();
    command.arg("agent");
    if kind.is_ours() {
        command.args(["--wire", "serf"]);
    }
    command
        .arg(format!("-node={name}"))
        .arg(format!("-bind={bind}"))
        .arg(format!("-rpc-addr={rpc}"))
        .arg(format!("-tag=kind={}", tag(kind)))
        .arg("-log-level=debug")
        .args(args)
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(log)
        .stderr(errors);
    command.spawn().unwrap_or_else(|error| cannot_run(kind, &error))
}

fn cannot_run(program: Kind, error: &std::io::Error) -> ! {
    match (program, error.kind()) {
        (Kind::Serf, ErrorKind::NotFound) => panic!(
            "these tests need HashiCorp's `serf` in the PATH, and there is none. On Debian and Ubuntu: \
             apt-get install -y serf"
        ),
        _ => panic!("cannot run {:?}: {error}", program.command().get_program()),
    }
}

/// A loopback address that no other test uses, neither in this process nor in another.
pub(crate) fn unused_address() -> IpAddr {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let taken = TAKEN.fetch_add(1, Ordering::Relaxed);
    // Each process has two networks of 254 addresses.
    let (network, host) = (taken / 254, taken % 254 + 1);
    assert!(network < 2, "more agents than the address scheme has room for");
    let process = std::process::id();
    let [net, subnet, host] = [2 + process % 125 + 125 * network, process / 125 % 256, host].map(|part| part as u8);
    IpAddr::V4(Ipv4Addr::new(127, net, subnet, host))
}

const POLL_EVERY: Duration = Duration::from_millis(100);
const LOG_LINES_SHOWN: usize = 200;
