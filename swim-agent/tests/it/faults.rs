//! Agents keep working despite faults of the machine: a full or slow disk, a stopped process, a lost network, or no
//! free local port.

use core::time::Duration;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixListener;
use std::process::Command;
use std::thread;
use std::time::Instant;

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::support::{Agent, Directory, PATIENCE, Running, after};

/// Waits until `agent` lists the member `name` with the given status.
fn wait_for(agent: &Agent, name: &str, status: &str) {
    agent.members_until(|members| {
        members.lines().any(|line| line.split_whitespace().next() == Some(name) && line.contains(&format!(" {status}")))
    });
}

/// If the disk is full, the agent logs this and keeps working. Once there is room again, it repairs the snapshot.
#[test]
#[ignore = "slow"]
fn a_full_disk() {
    let directory = Directory::new("full");
    let path = directory.path().join("snapshot");
    let snapshot = format!("-snapshot={}", path.display());
    // A limit on the size of files simulates the full disk. A process that exceeds the limit receives SIGXFSZ, which it
    // must ignore so as not to be killed.
    let mut agent = Agent::start_with(after("trap '' XFSZ"), "127.0.0.1", "a", &[&snapshot]);
    let process = Pid::from_raw(agent.pid().try_into().unwrap());
    let limit_files = |bytes| {
        let before = prlimit(process, Resource::Fsize, Rlimit { current: bytes, maximum: None }).unwrap();
        assert_ne!(before.current, bytes);
    };
    let deadline = Instant::now() + PATIENCE;
    while !std::fs::read_to_string(&path).unwrap().contains("alive: a ") {
        assert!(Instant::now() < deadline, "a is not in its own snapshot");
        thread::sleep(Duration::from_millis(50));
    }

    limit_files(Some(std::fs::metadata(&path).unwrap().len()));
    let b = Agent::start("b", &["-join", &agent.bind.to_string()]);
    agent.wait_for("cannot write the snapshot");
    assert!(agent.output.contains("File too large"), "{}", agent.output);
    // Although the snapshot cannot be written, the agent is still a normal member.
    wait_for(&agent, "b", "alive");
    wait_for(&b, "a", "alive");
    assert_eq!(b.swim("event", &["-coalesce=false", "hello"]).code, Some(0));
    agent.wait_for("Received event: user-event: hello");

    limit_files(None);
    let deadline = Instant::now() + 2 * PATIENCE;
    loop {
        let lines = std::fs::read_to_string(&path).unwrap();
        if lines.contains("alive: a ") && lines.contains("alive: b ") {
            break;
        }
        assert!(Instant::now() < deadline, "b is not in the snapshot:\n{lines}");
        // The agent repairs the snapshot only when it has something to write to it, so send an event.
        assert_eq!(b.swim("event", &["-coalesce=false", "again"]).code, Some(0));
        thread::sleep(Duration::from_millis(500));
    }
}

/// The next regular attempt to repair the snapshot would come too late.
#[test]
fn a_snapshot_that_the_disk_has_refused_is_repaired_at_the_stop() {
    let directory = Directory::new("was-full");
    let path = directory.path().join("snapshot");
    let snapshot = format!("-snapshot={}", path.display());
    let mut agent =
        Agent::start_with(after("trap '' XFSZ"), "127.0.0.1", "a", &[&snapshot, "-metrics-addr=127.0.0.1:0"]);
    let metrics = agent.banner("Metrics");
    let shows = |line: &str| crate::metrics::ask(metrics, "GET /metrics HTTP/1.0\r\n\r\n").contains(line);
    assert!(shows("swim_snapshot_failing 0\n"));
    let process = Pid::from_raw(agent.pid().try_into().unwrap());
    let limit_files = |bytes| prlimit(process, Resource::Fsize, Rlimit { current: bytes, maximum: None }).unwrap();
    limit_files(Some(0));
    let rpc = format!("-rpc-addr={}", agent.rpc);
    agent.wait_for_asking("compacting the snapshot to recover", || {
        crate::support::swim(&["event", &rpc, "-coalesce=false", "deploy"]);
    });
    let _b = Agent::start("b", &["-join", &agent.bind.to_string()]);
    wait_for(&agent, "b", "alive");
    assert!(shows("swim_snapshot_failing 1\n"));

    limit_files(None);
    agent.signal("TERM");
    agent.ended();
    let lines = std::fs::read_to_string(&path).unwrap();
    assert!(lines.contains("alive: a ") && lines.contains("event-clock: "), "{lines}");
}

/// Datagrams that find no room in the socket of a stopped agent are reported when it runs again.
#[test]
fn a_full_socket() {
    let mut agent = Agent::start("a", &[]);
    let process = Pid::from_raw(agent.pid().try_into().unwrap()).unwrap();
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    rustix::process::kill_process(process, rustix::process::Signal::STOP).unwrap();
    (0..10_000).for_each(|_| _ = socket.send_to(&[0xff; 1000], agent.bind));
    rustix::process::kill_process(process, rustix::process::Signal::CONT).unwrap();
    agent.wait_for("the system dropped datagrams because the receive buffer was full: raise net.core.rmem_max");
}

/// While writes to the disk hang, only tag changes and the snapshot have to wait. The agent stays alive as a member,
/// and serves other clients.
#[test]
fn a_disk_that_stands_still() {
    let directory = Directory::new("slow");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let (source, library, stands) = (directory.write("disk.c", DISK), path("disk.so"), path("stands"));
    let built = Command::new("cc").args(["-shared", "-fPIC", "-o", &library, &source]).status();
    assert!(built.expect("there is a C compiler, or Rust could not link").success());
    let on_that_disk = |command: &mut Command| {
        command.env("LD_PRELOAD", &library).env("DISK_STANDS", &stands);
    };
    let (tags, snapshot) = (format!("-tags-file={}", path("tags")), format!("-snapshot={}", path("snapshot")));
    let a = Agent::start("a", &[]);
    let join = format!("-join={}", a.bind);
    let mut b = Agent::start_with(on_that_disk, "127.0.0.1", "b", &[&join, &tags, &snapshot]);
    wait_for(&a, "b", "alive");

    std::fs::write(&stands, "").unwrap();
    let mut tagging = Running::start(&["tags", &format!("-rpc-addr={}", b.rpc), "-set", "role=web"]);
    let deadline = Instant::now() + PATIENCE;
    while !directory.path().join("tags.new").exists() {
        assert!(Instant::now() < deadline, "nothing is written");
        thread::sleep(Duration::from_millis(10));
    }
    let c = Agent::start("c", &[&join]);
    wait_for(&b, "c", "alive");
    b.wait_for_asking("Received event: user-event: hello", || {
        assert_eq!(c.swim("event", &["-coalesce=false", "hello"]).code, Some(0));
    });
    for agent in [&a, &c] {
        let members = agent.swim("members", &[]).stdout;
        assert_eq!((members.matches(" alive").count(), members.contains("role=web")), (3, false), "{members}");
    }
    let text = |name: &str| std::fs::read_to_string(path(name)).unwrap_or_default();
    assert!(!text("tags").contains("web") && !text("snapshot").contains("alive: c "));

    std::fs::remove_file(&stands).unwrap();
    assert_eq!(tagging.ended(), Some(0));
    a.members_until(|members| members.contains("role=web"));
    assert!(text("tags").contains("web"));
    let deadline = Instant::now() + PATIENCE;
    while !text("snapshot").contains("alive: c ") {
        assert!(Instant::now() < deadline, "{}", text("snapshot"));
        thread::sleep(Duration::from_millis(50));
    }
}

/// The source code of a library that delays the agent's writes to files as long as a certain file exists. The
/// environment variable `DISK_STANDS` has the path of that file.
const DISK: &str = r#"
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static void wait_for_disk(int file) {
    struct stat status;
    if (fstat(file, &status) == 0 && S_ISREG(status.st_mode))
        while (access(getenv("DISK_STANDS"), F_OK) == 0)
            usleep(10000);
}

ssize_t write(int file, const void *bytes, size_t len) {
    wait_for_disk(file);
    return syscall(SYS_write, file, bytes, len);
}

int fsync(int file) {
    wait_for_disk(file);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    wait_for_disk(file);
    return syscall(SYS_fdatasync, file);
}
"#;

/// The other members declare a stopped process failed. When the process continues, it refutes this, and all list it as
/// alive again.
#[test]
fn a_process_that_stands_still() {
    let a = Agent::start("a", &[]);
    let join = format!("-join={}", a.bind);
    let b = Agent::start("b", &[&join]);
    let stands = Agent::start("c", &[&join]);
    for agent in [&a, &b, &stands] {
        agent.members_until(|members| members.matches(" alive").count() == 3);
    }
    stands.signal("STOP");
    for agent in [&a, &b] {
        wait_for(agent, "c", "failed");
    }
    stands.signal("CONT");
    for agent in [&a, &b, &stands] {
        for name in ["a", "b", "c"] {
            wait_for(agent, name, "alive");
        }
    }
}

/// When the network is lost, two members consider each other failed. When the network is back, both list each other as
/// alive again, without a new join.
#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn a_network_that_goes_away() {
    assert_eq!(in_a_network_of_its_own(AWAY), ["met", "a alone", "b alone", "met again"]);
}

/// If there is no free local port, a member cannot open streams. All members stay alive, and events still arrive.
/// Joining fails with an error that names the reason, and succeeds once there are free ports again.
#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn no_port_is_left() {
    let cannot = "Failed to join 127.0.0.1: dial tcp 127.0.0.1:7946: connect: cannot assign requested address";
    assert_eq!(
        in_a_network_of_its_own(PORTS),
        ["met", &format!("\t* {cannot}"), "b has heard", "a 2", "b 2", "c 1", "met again"]
    );
}

/// On a read-only disk, a newly started agent reports that it cannot write the snapshot. A client that changes tags or
/// keys gets an error. The tags do not change. The keys change in memory, but not in the file.
#[test]
#[ignore = "namespaces: needs the right to mount, and iproute2"]
fn a_disk_that_is_read_only() {
    let said = in_a_network_of_its_own(READ_ONLY);
    let [met, snapshot, tags, keys, others @ ..] = &said[..] else { panic!("{said:?}") };
    assert_eq!(met, "met");
    for (line, file) in [(snapshot, "snapshot"), (tags, "tags"), (keys, "keys")] {
        assert!(line.contains(file) && line.to_lowercase().contains("read-only file system"), "{said:?}");
    }
    assert_eq!(others, ["still there", "as before"]);
}

/// A file that is a mount point, as in a container, cannot be replaced by another file, so the agent overwrites it in
/// place.
#[test]
#[ignore = "namespaces: needs the right to mount, and iproute2"]
fn a_file_that_is_mounted() {
    assert_eq!(in_a_network_of_its_own(MOUNTED), ["met", "Successfully updated agent tags", "1"]);
}

/// As process 1 of a container, the agent becomes the parent of every process whose own parent has ended: of those that
/// its event handlers leave in the background, and of those that other programs leave. None of them remains as a
/// zombie.
#[test]
#[ignore = "namespaces: needs a PID namespace and iproute2"]
fn the_first_process_leaves_no_zombies() {
    assert_eq!(in_a_network_of_its_own(FIRST), ["met", "process 1", "handled", "no zombies"]);
}

/// Some log daemons listen for datagrams at `/dev/log`, others for connections. The agent's log also reaches those that
/// listen for connections.
#[test]
#[ignore = "namespaces: needs the right to mount"]
fn a_log_daemon_that_listens_for_connections() {
    let directory = Directory::new("dev");
    let listener = UnixListener::bind(directory.path().join("log")).unwrap();
    // If the directory cannot be mounted, the agent does not start, so that it never writes to the real log.
    let mount = format!("set -e; mount --bind {} /dev", directory.path().display());
    let with_its_own_dev = |command: &mut Command| {
        after(&mount)(command);
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--mount"]).arg(command.get_program()).args(command.get_args());
        *command = unshare;
    };
    let agent = Agent::start_with(with_its_own_dev, "127.0.0.1", "a", &["-syslog"]);
    let (stream, _) = listener.accept().unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let expected = format!(" serf[{}]: serf: EventMemberJoin: a 127.0.0.1", agent.pid());
    assert!(lines.take(100).any(|line| line.starts_with("<133>") && line.ends_with(&expected)));
}

#[test]
#[ignore = "namespaces: needs a mount namespace and iproute2"]
fn two_agents_share_a_read_only_values_file() {
    for mounted in ["etc", "etc/values"] {
        let script = format!(
            r#"
mkdir etc
echo '{{"swim_values": 1, "values": {{"rack": {{"base64": "cjc="}}}}}}' >etc/values
mount -o bind,ro {mounted} {mounted}
for name in c d; do
    $swim agent -node=$name -bind=127.0.0.1:0 -values-file=etc/values -rpc-addr="unix:$PWD/$name" >$name.log 2>&1 &
    until_said $name 'Log data\|Failed'
    $swim get -rpc-addr="unix:$PWD/$name" rack
done
"#
        );
        assert_eq!(in_a_network_of_its_own(&script), ["met", "r7", "r7"]);
    }
}

/// Runs [`COMMON`] and then `script` in a new network namespace. Returns the lines that they print.
pub(crate) fn in_a_network_of_its_own(script: &str) -> Vec<String> {
    // The script also runs in a PID namespace of its own. When the script ends, the kernel kills all other processes in
    // that namespace.
    let output = Command::new("timeout")
        .args([
            "120",
            "unshare",
            "--map-root-user",
            "--net",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "/bin/sh",
            "-c",
        ])
        .args([&[COMMON, script].concat(), env!("CARGO_BIN_EXE_swim")])
        .current_dir(Directory::new("network").path())
        .output()
        .expect("util-linux is installed");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    said.lines().map(str::to_owned).collect()
}

const COMMON: &str = r#"
set -e
swim=$0
# For agents without a key on other addresses than loopback. This network has no other hosts.
open='-allow=0.0.0.0/0 -allow=::/0'
ip link set lo up

start() {
    "$swim" agent -profile=local -node="$1" -bind="$2" -rpc-addr="unix:$PWD/$1" -retry-join=127.0.0.1 >"$1.log" 2>&1 &
    until [ -S "$1" ]; do sleep 0.1; done
}
counted() {
    "$swim" members -rpc-addr="unix:$PWD/$1" | grep -c " $2"
}
# The time limit is that of the whole.
until_counted() {
    until [ "$(counted "$1" "$2")" = "$3" ]; do sleep 0.1; done
}
until_said() {
    until grep -q "$2" "$1.log"; do sleep 0.1; done
}

start a 127.0.0.1
start b 127.0.0.2
until_counted a alive 2
until_counted b alive 2
echo met
"#;

const READ_ONLY: &str = r#"
mkdir disk
mount -t tmpfs none disk
key=$("$swim" keygen)
echo "[\"$key\"]" >disk/keys
echo '{}' >disk/tags
cp -r disk before
"$swim" agent -profile=local -node=d -bind=127.0.0.4:0 -rpc-addr="unix:$PWD/d" \
    -tags-file=disk/tags -keyring-file=disk/keys >d.log 2>&1 &
until [ -S d ]; do sleep 0.1; done
mount -o remount,ro disk
"$swim" agent -node=e -bind=127.0.0.5 -rpc-addr="unix:$PWD/e" -snapshot=disk/snapshot 2>&1 | grep -m 1 snapshot
"$swim" tags -rpc-addr="unix:$PWD/d" -set role=web 2>&1 | grep -m 1 tags
"$swim" keys -rpc-addr="unix:$PWD/d" -install="$("$swim" keygen)" 2>&1 | grep -m 1 'failed: .*keys'
until_counted d alive 1
echo still there
diff -r disk before && echo as before
"#;

const MOUNTED: &str = r#"
echo '{}' >original
touch tags
mount --bind original tags
"$swim" agent -profile=local -node=d -bind=127.0.0.4 -rpc-addr="unix:$PWD/d" -tags-file=tags >d.log 2>&1 &
until [ -S d ]; do sleep 0.1; done
"$swim" tags -rpc-addr="unix:$PWD/d" -set role=web
grep -c web original
"#;

const FIRST: &str = r#"
cat >look <<'END'
mount -t proc proc /proc
until [ -S first ]; do sleep 0.1; done
echo "process $(readlink /proc/1/exe | sed "s,^$1\$,1,")"
(sleep 0.3 &)
for n in 1 2 3; do
    "$1" event -rpc-addr="unix:$PWD/first" -coalesce=false "e$n" >/dev/null
done
until [ "$(wc -l <ended 2>/dev/null)" = 3 ]; do sleep 0.1; done
echo handled
until ! grep -qs '^State:.Z' /proc/[0-9]*/status; do sleep 0.1; done
echo no zombies
kill -TERM 1
END
unshare --pid --fork --mount --kill-child /bin/sh -c '
    sh look "$0" &
    exec "$0" agent -profile=local -node=first -bind=127.0.0.9 -rpc-addr="unix:$PWD/first" \
        -event-handler="user=(sleep 0.3; echo >>ended) &" >first.log 2>&1
' "$swim" || true
"#;

const AWAY: &str = r#"
ip link set lo down
for name in a b; do
    until_counted $name failed 1
    echo $name alone
done
ip link set lo up
until_counted a alive 2
until_counted b alive 2
echo met again
"#;

const PORTS: &str = r#"
range=/proc/sys/net/ipv4/ip_local_port_range
ports=$(cat "$range")
# The only port to dial from is one that somebody listens at.
echo 7946 7946 >"$range"
start c 127.0.0.3
until_said c 'Failed to join'
grep -m 1 'Failed to join' c.log
# Members that agree rarely dial, so make them. Neither may blame the other, also not after the stall tolerance.
"$swim" join -rpc-addr="unix:$PWD/a" 127.0.0.2 2>&1 | grep -q 'cannot assign requested address'
"$swim" join -rpc-addr="unix:$PWD/b" 127.0.0.1 2>&1 | grep -q 'cannot assign requested address'
sleep 3
"$swim" event -coalesce=false -rpc-addr="unix:$PWD/a" hello >/dev/null
until_said b 'Received event: user-event: hello'
echo b has heard
for name in a b c; do
    echo "$name $(counted $name alive)"
done
echo "$ports" >"$range"
for name in a b c; do
    until_counted $name alive 3
done
echo met again
"#;
