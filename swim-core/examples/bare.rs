//! Runs two members on plain sockets and threads, without an async runtime. Each member has a loop that does everything
//! that the core needs with the default transport, which uses both UDP and TCP.
//!
//! ```sh
//! cargo run -p swim-core --example bare
//! ```
//!
//! The members are called `left` and `right`, and leave the cluster after four seconds. Each prints a line for every
//! member that joins or leaves, including itself, such as `left: member-join right`. At the end it prints how many
//! members it knows: `left: 2 members`. With the arguments `NAME ADDRESS SEED ...`, the program runs one member until
//! it gets SIGINT or SIGTERM, or standard input ends. It also prints the user events that it gets.
//!
//! If the environment variable `STATE` names a directory, that member keeps its snapshot and its keys there. To turn
//! encryption on, write a key from `swim keygen` into the file `keys` in that directory. Without a key, an address other
//! than loopback needs the variable `ALLOW`, with a network such as `10.0.0.0/24`.
//!
//! The example dials with the crate `socket2`, which needs its feature `all`. It also uses `getrandom` and
//! `signal-hook`.

use core::error::Error;
use core::net::SocketAddr;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::net::{TcpListener, UdpSocket};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread::spawn;
use std::time::UNIX_EPOCH;

use files::Files;
use swim_core::{Config, Event, EventOrigin, Instant, Node, Reply};
use threads::{News, Streams};

fn main() -> Result<(), Box<dyn Error>> {
    if let [name, address, seeds @ ..] = &Vec::from_iter(std::env::args().skip(1))[..] {
        let seeds = seeds.iter().map(|seed| seed.parse()).collect::<Result<Vec<_>, _>>()?;
        let state = std::env::var_os("STATE").map(PathBuf::from);
        let input = spawn(|| std::io::stdin().lines().count());
        let is_signalled = Arc::new(AtomicBool::new(false));
        for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
            signal_hook::flag::register(signal, is_signalled.clone())?;
        }
        let is_over = |_| input.is_finished() || is_signalled.load(Ordering::Relaxed);
        return run(name, TcpListener::bind(address)?, &seeds, state, is_over);
    }
    let is_over = |time| time >= Duration::from_secs(4);
    let (left, right) = (TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?);
    let seed = left.local_addr()?;
    let other = spawn(move || run("right", right, &[seed], None, is_over).map_err(|error| error.to_string()));
    run("left", left, &[], None, is_over)?;
    Ok(other.join().map_err(|_| "the other member panicked")??)
}

fn run(
    name: &str,
    listener: TcpListener,
    seeds: &[SocketAddr],
    state: Option<PathBuf>,
    is_over: impl Fn(Duration) -> bool,
) -> Result<(), Box<dyn Error>> {
    // A member has one address for both datagrams and streams.
    let address = listener.local_addr()?;
    let socket = Arc::new(UdpSocket::bind(address)?);
    let (report, news) = mpsc::channel::<News>();
    let (receiver, receives, accepts) = (socket.clone(), report.clone(), report.clone());
    spawn(move || threads::receive(&receiver, &receives));
    spawn(move || threads::accept(&listener, &accepts));

    // 1. Load the keys.
    let mut files = state.map(Files::open).transpose()?;
    let mut config = Config::lan(name, address);
    if let Ok(network) = std::env::var("ALLOW") {
        config.swim.allowed_networks = Some(vec![network.parse()?]);
    }
    if let Some(files) = &files {
        config.wire.keyring = files.read_keys()?;
        config.serf.keyring_stored = true;
        config.serf.snapshot = true;
    }

    // 2. Create the node. The nonces of the encryption are derived from the seed, so it must never repeat.
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|error| error.to_string())?;
    let origin = std::time::Instant::now();
    let now = || Instant::after_origin(origin.elapsed());
    let mut node = Node::new(config, seed, now())?;

    // 3. Tell the time of day.
    node.note_time_of_day(now(), UNIX_EPOCH.elapsed()?);

    // 4. Restore the snapshot.
    if let Some(files) = &files {
        node.restore(now(), &files.read_snapshot()?);
    }

    // 5. Pass the seeds. The loop joins them, and tries again for as long as this member is alone.
    node.set_seeds(now(), seeds);
    let mut joins_at = (!seeds.is_empty()).then(now);

    let (mut streams, mut datagram) = (Streams::new(), Vec::new());
    loop {
        if is_over(origin.elapsed()) || node.has_lost_name() {
            node.stop(now()); // Further calls have no effect.
        } else if joins_at.take_if(|at| *at <= now()).is_some() {
            node.join_seeds(now(), seeds, false);
        }

        // Take events and replies first. A command in response to one queues packets, which would otherwise wait for
        // the next timer.
        while let Some((event, origin)) = node.poll_event_with_origin() {
            print(name, &node, &event, origin);
            if let (Event::KeyringChanged { .. } | Event::Missed { .. }, Some(files)) = (event, &files) {
                let stored = files.write_keys(node.keyring()).map_err(|error| error.to_string());
                let change = node.last_keyring_change();
                node.keyring_stored(now(), change, stored.as_ref().copied().map_err(String::as_str));
            }
        }
        while let Some((_, reply)) = node.poll_reply() {
            if let Reply::SeedFailed(seed, error) = reply {
                eprintln!("{name} cannot join {seed}: {error}");
            } else if matches!(reply, Reply::Done(Err(_))) && node.members().count() == 1 {
                joins_at = Some(now() + Duration::from_secs(1));
            }
        }
        if let Some(files) = &mut files {
            files.write_snapshot(&mut node)?;
        }
        while let Some(transmit) = node.poll_transmit(now(), &mut datagram) {
            let _loss_is_normal = socket.send_to(&datagram, transmit.destination);
        }
        while let Some(action) = node.poll_stream() {
            threads::act(action, &node, &mut streams, report.clone());
        }
        if node.is_stopped(now()) {
            break;
        }

        // Then wait for input or for the node's next deadline, but at most 0.1 s, so that this program ends in time.
        let due = node.poll_timeout().map_or(Duration::MAX, |at| at - now());
        let first = news.recv_timeout(due.min(Duration::from_millis(100))).ok();
        node.note_time_of_day(now(), UNIX_EPOCH.elapsed()?);
        // Handle all input before the timers: it may contain the ack that keeps a member from being suspected.
        for tell in first.into_iter().chain(news.try_iter()) {
            tell(&mut node, now(), &mut streams);
        }
        node.handle_timeout(now());
    }

    if node.has_lost_name() {
        return Err(format!("another member has the name {name}").into());
    }
    println!("{name}: {} members", node.members().count());
    Ok(())
}

fn print(name: &str, node: &Node, event: &Event, origin: Option<EventOrigin>) {
    let origin = origin.map(|it| format!(" {} {} {}", it.member, it.generation.0, it.number)).unwrap_or_default();
    if let Event::Member { kind, member } = event {
        println!("{name}: {} {}", kind.as_str(), member.name);
    } else if let Event::User { name: event, .. } = event {
        println!("{name}: user {}{origin}", event.escape_ascii());
    } else if let Event::Missed { count } = event {
        println!("{name}: missed {count}{origin}");
    } else if let Event::Values { member, changed } = event {
        for key in changed {
            let values = node.member(member.as_bytes()).map(|it| it.values()).unwrap_or_default();
            let value = values.get(key).unwrap_or_default();
            println!("{name}: value {member} {key} {}", value.escape_ascii());
        }
    }
}

/// The snapshot and the keys. A program in production writes them on another thread, because a disk may stall.
mod files {
    use core::error::Error;
    use std::fs::{self, File, OpenOptions};
    use std::io::{self, ErrorKind, Write as _};
    use std::path::{Path, PathBuf};

    use swim_core::serf::snapshot::{Record, Step};
    use swim_core::{KeyText, Keyring, Node};

    pub(crate) struct Files {
        directory: PathBuf,
        snapshot: File,
    }

    impl Files {
        pub(crate) fn open(directory: PathBuf) -> io::Result<Self> {
            fs::create_dir_all(&directory)?;
            Ok(Self { snapshot: open_to_append(&directory.join("snapshot"))?, directory })
        }

        /// The file contains one key per line, primary key first.
        pub(crate) fn read_keys(&self) -> Result<Keyring, Box<dyn Error>> {
            let text = match fs::read_to_string(self.directory.join("keys")) {
                Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
                text => text?,
            };
            let mut keyring = Keyring::new();
            for line in text.lines() {
                keyring.add(line.parse()?)?;
            }
            Ok(keyring)
        }

        pub(crate) fn write_keys(&self, keyring: &Keyring) -> io::Result<()> {
            let text = String::from_iter(keyring.keys().map(|key| format!("{}\n", KeyText::new(key).as_str())));
            self.replace("keys", text.as_bytes())
        }

        pub(crate) fn read_snapshot(&self) -> io::Result<Vec<Record<'static>>> {
            let path = self.directory.join("snapshot");
            let text = fs::read(&path)?;
            // A crash may have left half a line, which must neither be read nor be continued.
            let len = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
            OpenOptions::new().write(true).open(path)?.set_len(len as u64)?;
            let records = text[..len].split(|byte| *byte == b'\n').filter_map(|line| Record::parse_line(line).ok()?);
            Ok(records.map(Record::into_owned).collect())
        }

        pub(crate) fn write_snapshot(&mut self, node: &mut Node) -> io::Result<()> {
            let mut lines = Vec::new();
            while let Some(step) = node.poll_record() {
                match step {
                    Step::Append(record) => record.write_line(&mut lines),
                    Step::Rewrite => {
                        lines.clear();
                        node.records().for_each(|record| record.write_line(&mut lines));
                        self.replace("snapshot", &lines)?;
                        self.snapshot = open_to_append(&self.directory.join("snapshot"))?;
                        lines.clear();
                    }
                }
            }
            self.snapshot.write_all(&lines)
        }

        /// After a crash, there is either the whole old file or the whole new one.
        fn replace(&self, name: &str, text: &[u8]) -> io::Result<()> {
            let new = self.directory.join(name).with_extension("new");
            let _usually_missing = fs::remove_file(&new);
            let mut file = open_to_append(&new)?;
            file.write_all(text)?;
            file.sync_all()?;
            fs::rename(new, self.directory.join(name))?;
            #[cfg(unix)]
            File::open(&self.directory)?.sync_all()?;
            Ok(())
        }
    }

    /// Only the owner can read a new file.
    fn open_to_append(path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        options.create(true).append(true).open(path)
    }
}

/// Uses separate threads for calls that may block for long, so that they do not hold up the main loop. A program in
/// production should also limit the number of threads.
mod threads {
    use core::net::{IpAddr, SocketAddr};
    use std::collections::HashMap;
    use std::io::{self, ErrorKind, Read as _, Write as _};
    use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
    use std::sync::{Arc, Weak, mpsc::Sender};
    use std::thread::spawn;

    use socket2::{Domain, Socket, Type};
    use swim_core::{Instant, Node, StreamAction, StreamFailure, StreamId, StreamInput};

    /// What a thread sends to the main loop: a function that the loop then runs, because only the loop may use the
    /// node.
    pub(crate) type News = Box<dyn FnOnce(&mut Node, Instant, &mut Streams) + Send>;
    /// The connections, by the ids that the node uses for them. `None` stands for one that is being dialled.
    pub(crate) type Streams = HashMap<StreamId, Option<Arc<TcpStream>>>;

    pub(crate) fn receive(socket: &UdpSocket, report: &Sender<News>) {
        let mut buf = vec![0; 65_535];
        loop {
            // An error does not mean that the socket is broken. Windows reports one after each datagram to a closed
            // port.
            let Ok((len, from)) = socket.recv_from(&mut buf).inspect_err(pause) else { continue };
            let mut datagram = buf[..len].to_vec();
            tell(report, move |node, now, _| node.handle_datagram(now, from, &mut datagram).unwrap_or_default());
        }
    }

    pub(crate) fn accept(listener: &TcpListener, report: &Sender<News>) {
        loop {
            // The peer may have reset the connection already, or the process may have too many open files for a moment.
            let Ok((stream, from)) = listener.accept().inspect_err(pause) else { continue };
            let reader = report.clone();
            tell(report, move |node, now, streams| {
                if let Some(id) = node.accept_stream(now, from) {
                    streams.insert(id, Some(read(id, stream, reader)));
                }
            });
        }
    }

    /// Carries out an action that the node has requested for a stream.
    pub(crate) fn act(action: StreamAction, node: &Node, streams: &mut Streams, report: Sender<News>) {
        match action {
            StreamAction::Open { id, peer } => {
                let (source, segment_len_max) = (node.local().address().ip(), node.segment_len_max(id));
                streams.insert(id, None);
                spawn(move || match dial(source, peer, segment_len_max) {
                    Ok(stream) => tell(&report.clone(), move |node, now, streams| {
                        // If the node has aborted the stream in the meantime, the connection is dropped here.
                        let Some(dialled) = streams.get_mut(&id) else { return };
                        *dialled = Some(read(id, stream, report));
                        node.handle_stream(now, id, StreamInput::Opened);
                    }),
                    Err(error) => happened(&report, id, failed(&error)),
                });
            }
            StreamAction::Send { id, data } => {
                let Some(Some(stream)) = streams.get(&id).cloned() else { return };
                spawn(move || match (&*stream).write_all(&data) {
                    Ok(()) => happened(&report, id, StreamInput::Sent),
                    Err(error) => happened(&report, id, failed(&error)),
                });
            }
            // Close only our direction of the connection. The reading thread keeps the connection until the peer has
            // closed the other direction, because dropping a connection with unread bytes would reset it.
            StreamAction::Finish { id } => {
                let Some(stream) = close(streams, id, Shutdown::Write) else { return };
                // The node has forgotten the stream, so we must end it if the peer never does.
                let timeout = node.config().swim.stream_timeout;
                spawn(move || {
                    std::thread::sleep(timeout);
                    stream.upgrade().map(|stream| stream.shutdown(Shutdown::Both))
                });
            }
            StreamAction::Abort { id } => _ = close(streams, id, Shutdown::Both),
        }
    }

    fn close(streams: &mut Streams, id: StreamId, how: Shutdown) -> Option<Weak<TcpStream>> {
        let stream = streams.remove(&id)??;
        let _may_be_broken_already = stream.shutdown(how);
        Some(Arc::downgrade(&stream))
    }

    /// The standard library can choose neither the source address of a connection nor the length of its segments.
    fn dial(source: IpAddr, peer: SocketAddr, segment_len_max: Option<usize>) -> io::Result<TcpStream> {
        let socket = Socket::new(Domain::for_address(peer), Type::STREAM, None)?;
        // Behind NAT, the host does not have the advertised address. The system then chooses the source.
        let _may_not_be_ours = socket.bind(&SocketAddr::new(source, 0).into());
        if let Some(_len) = segment_len_max {
            #[cfg(unix)]
            socket.set_tcp_mss(_len as u32)?;
        }
        socket.connect(&peer.into())?;
        Ok(socket.into())
    }

    fn read(id: StreamId, stream: TcpStream, report: Sender<News>) -> Arc<TcpStream> {
        // Streams also carry small packets, which must not wait for each other.
        let _may_be_broken_already = stream.set_nodelay(true);
        let stream = Arc::new(stream);
        let reader = stream.clone();
        spawn(move || {
            let mut chunk = [0; 4096];
            loop {
                let data = match (&*reader).read(&mut chunk) {
                    Ok(0) => return happened(&report, id, StreamInput::Finished),
                    Ok(len) => chunk[..len].to_vec(),
                    Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                    Err(error) => return happened(&report, id, failed(&error)),
                };
                tell(&report, move |node, now, _| node.handle_stream(now, id, StreamInput::Data(&data)));
            }
        });
        stream
    }

    /// The node knows of a crash by a connection that was closed, not reset, and by a port that refuses. It must not take
    /// a shortage on this host for a failure of the peer.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other kinds say nothing about the peer")]
    fn failed(error: &io::Error) -> StreamInput<'static> {
        // ENFILE and EMFILE, or WSAEMFILE. They have no `ErrorKind`.
        let too_many_files: &[i32] = if cfg!(windows) { &[10024] } else { &[23, 24] };
        StreamInput::Failed(match error.kind() {
            ErrorKind::ConnectionRefused => StreamFailure::Refused,
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::NetworkDown => {
                StreamFailure::Unreachable
            }
            ErrorKind::AddrNotAvailable => StreamFailure::NoLocalPort,
            ErrorKind::TimedOut => StreamFailure::TimedOut,
            ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe
            | ErrorKind::NotConnected
            | ErrorKind::UnexpectedEof
            | ErrorKind::WriteZero => StreamFailure::Reset,
            _ if error.raw_os_error().is_some_and(|code| too_many_files.contains(&code)) => StreamFailure::TooManyFiles,
            _ => StreamFailure::Other,
        })
    }

    /// Keeps a lasting error from using up a processor.
    fn pause(_: &io::Error) {
        std::thread::sleep(core::time::Duration::from_millis(1));
    }

    fn happened(report: &Sender<News>, id: StreamId, input: StreamInput<'static>) {
        tell(report, move |node, now, streams| {
            if let StreamInput::Failed(_) = input {
                streams.remove(&id);
            }
            node.handle_stream(now, id, input);
        });
    }

    fn tell(report: &Sender<News>, news: impl FnOnce(&mut Node, Instant, &mut Streams) + Send + 'static) {
        let _the_loop_may_be_over = report.send(Box::new(news));
    }
}
