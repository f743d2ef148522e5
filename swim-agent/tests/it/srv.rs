//! Tests that agents join a cluster by the name of a DNS service (SRV records). The tests run their own nameserver.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use core::time::Duration;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, UdpSocket};
#[cfg(target_os = "linux")]
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};

use crate::support::{Agent, PATIENCE, UNHURRIED, at_once, reserved, swim};
#[cfg(target_os = "linux")]
use crate::support::{Directory, run};

const NAME: &str = "_serf._tcp.example.org";
/// Longer than any test, so an agent that cached records would miss their changes.
const TTL: u32 = 3600;

/// How the test's nameserver answers questions.
#[derive(Clone)]
enum Manner {
    /// Answers with the SRV records of `members` and, if `addresses` is set, also with their IP addresses.
    Tells {
        members: Vec<SocketAddr>,
        addresses: bool,
    },
    /// Answers with the SRV records of `members` over TCP, and with a truncated answer over UDP.
    TellsByTcp {
        members: Vec<SocketAddr>,
    },
    /// Answers over UDP with a truncated answer, and over TCP with only the first half of an answer.
    StopsHalfway,
    /// Answers with the given error code.
    Refuses(ResponseCode),
    /// Answers that there is no such service.
    Denies,
    /// Answers without any records.
    IsEmpty,
    /// Answers with bytes that are not a DNS message.
    Babbles,
    IsSilent,
}

/// A nameserver for `example.org`. Stops when dropped.
struct Nameserver {
    address: SocketAddr,
    /// Number of queries that have arrived over UDP.
    datagrams: Arc<AtomicUsize>,
    manner: Arc<Mutex<Manner>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Nameserver {
    fn start(manner: Manner) -> Self {
        loop {
            let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
            if let Ok(tcp) = TcpListener::bind(udp.local_addr().unwrap()) {
                return Self::serve(udp, tcp, manner);
            }
        }
    }

    fn serve(udp: UdpSocket, tcp: TcpListener, manner: Manner) -> Self {
        let address = udp.local_addr().unwrap();
        let datagrams = Arc::new(AtomicUsize::new(0));
        udp.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        tcp.set_nonblocking(true).unwrap();
        let (manner, stop) = (Arc::new(Mutex::new(manner)), Arc::new(AtomicBool::new(false)));
        let by_udp = {
            let (manner, stop, datagrams) = (Arc::clone(&manner), Arc::clone(&stop), Arc::clone(&datagrams));
            thread::spawn(move || {
                let mut query = [0; 512];
                while !stop.load(Ordering::Relaxed) {
                    let Ok((len, from)) = udp.recv_from(&mut query) else { continue };
                    datagrams.fetch_add(1, Ordering::Relaxed);
                    let manner = manner.lock().unwrap().clone();
                    if let Some(reply) = manner.reply(&query[..len], false) {
                        udp.send_to(&reply, from).unwrap();
                    }
                }
            })
        };
        let by_tcp = {
            let (manner, stop) = (Arc::clone(&manner), Arc::clone(&stop));
            thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let mut stream = match tcp.accept() {
                        Ok((stream, _)) => stream,
                        Err(error) => {
                            assert_eq!(error.kind(), ErrorKind::WouldBlock);
                            thread::sleep(Duration::from_millis(10));
                            continue;
                        }
                    };
                    stream.set_nonblocking(false).unwrap();
                    stream.set_read_timeout(Some(PATIENCE)).unwrap();
                    let mut len = [0; 2];
                    // The agent may give up, or be stopped, at any time.
                    if stream.read_exact(&mut len).is_err() {
                        continue;
                    }
                    let mut query = vec![0; usize::from(u16::from_be_bytes(len))];
                    if stream.read_exact(&mut query).is_err() {
                        continue;
                    }
                    let manner = manner.lock().unwrap().clone();
                    let Some(reply) = manner.reply(&query, true) else {
                        let _gone = stream.read_to_end(&mut query);
                        continue;
                    };
                    let _gone = stream.write_all(&u16::try_from(reply.len()).unwrap().to_be_bytes());
                    let sent = if matches!(manner, Manner::StopsHalfway) { reply.len() / 2 } else { reply.len() };
                    let _gone = stream.write_all(&reply[..sent]);
                }
            })
        };
        Self { address, datagrams, manner, stop, threads: vec![by_udp, by_tcp] }
    }

    fn change(&self, manner: Manner) {
        *self.manner.lock().unwrap() = manner;
    }

    fn flag(&self) -> String {
        format!("-dns-server={}", self.address)
    }
}

impl Drop for Nameserver {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // If the thread has panicked, the test must fail as well. But a test that is already panicking must not
            // panic again, because that would abort the whole test program.
            let ended = thread.join();
            assert!(ended.is_ok() || thread::panicking());
        }
    }
}

impl Manner {
    fn reply(&self, query: &[u8], tcp: bool) -> Option<Vec<u8>> {
        let query = Message::from_vec(query).unwrap();
        let (asked, kind) = (query.queries[0].name(), query.queries[0].query_type());
        let mut reply = Message::response(query.id, query.op_code);
        reply.add_query(query.queries[0].clone());
        let name = |text: &str| Name::from_ascii(format!("{text}.")).unwrap();
        let host = |number: usize| name(&format!("{number}.example.org"));
        let names = || self.members().iter().enumerate().map(|(number, member)| (host(number), member));
        let a = |name: &Name, member: &SocketAddr| Record::from_rdata(name.clone(), TTL, member.ip().into());
        let srv = |port, target| Record::from_rdata(asked.clone(), TTL, RData::SRV(SRV::new(0, 1, port, target)));
        match self {
            Self::Tells { .. } | Self::TellsByTcp { .. } if kind == RecordType::A => {
                reply.add_answers(names().filter(|(name, _)| name == asked).map(|(_, member)| a(asked, member)));
            }
            Self::TellsByTcp { .. } | Self::StopsHalfway if !tcp => reply.metadata.truncation = true,
            Self::Tells { .. } | Self::TellsByTcp { .. } if kind == RecordType::SRV => {
                assert_eq!(*asked, name(NAME));
                reply.add_answers(names().map(|(name, member)| srv(member.port(), name)));
                if matches!(self, Self::Tells { addresses: true, .. }) {
                    reply.add_additionals(names().map(|(name, member)| a(&name, member)));
                }
            }
            Self::Denies => reply.answers.push(srv(0, Name::root())),
            Self::Refuses(code) => reply.metadata.response_code = *code,
            Self::Babbles => return Some(b"\xffbabble".to_vec()),
            Self::IsSilent => return None,
            Self::IsEmpty | Self::StopsHalfway | Self::Tells { .. } | Self::TellsByTcp { .. } => {}
        }
        Some(reply.to_vec().unwrap())
    }

    fn members(&self) -> &[SocketAddr] {
        if let Self::Tells { members, .. } | Self::TellsByTcp { members } = self { members } else { &[] }
    }
}

fn alive(agent: &Agent, count: usize) {
    agent.members_until(|members| members.matches(" alive").count() == count);
}

#[test]
fn all_targets_are_joined() {
    let (a, b) = (Agent::start("a", &[]), Agent::start("b", &[]));
    let members = vec![a.bind, b.bind];
    let nameserver = Nameserver::start(Manner::Tells { members: members.clone(), addresses: true });
    let join = format!("-join={NAME}");
    let c = Agent::start("c", &[&join, &nameserver.flag()]);
    assert!(c.output.contains("Join completed. Synced with 2 initial agents"), "{}", c.output);
    alive(&c, 3);
    // From now on, the answers lack the IP addresses of the members, so the agent asks the same nameserver for them.
    nameserver.change(Manner::Tells { members: members.clone(), addresses: false });
    let d = Agent::start("d", &[&join, &nameserver.flag()]);
    assert!(d.output.contains("Join completed. Synced with 2 initial agents"), "{}", d.output);
    // From now on, answers over UDP are truncated, so the agent must ask again over TCP.
    nameserver.change(Manner::TellsByTcp { members });
    let e = Agent::start("e", &[&join, &nameserver.flag()]);
    assert!(e.output.contains("Join completed. Synced with 2 initial agents"), "{}", e.output);
    alive(&a, 5);
}

#[test]
fn pairs_that_met_while_the_records_were_incomplete_unite() {
    let members = [(); 4].map(|()| reserved());
    let nameserver = Nameserver::start(Manner::IsEmpty);
    let (join, mut agents) = (format!("-retry-join={NAME}"), Vec::new());
    for pair in members.chunks(2) {
        nameserver.change(Manner::Tells { members: pair.to_vec(), addresses: true });
        for member in pair {
            let flags = [&*format!("-bind={member}"), &join, &nameserver.flag(), "-heal-interval=1s"].map(String::from);
            agents.push(Agent::start(&member.port().to_string(), &flags.each_ref().map(String::as_str)));
        }
        agents.last().unwrap().members_until(|members| members.matches(" alive").count() >= 2);
    }
    nameserver.change(Manner::Tells { members: members.to_vec(), addresses: true });
    agents.iter().for_each(|agent| alive(agent, 4));
}

/// The agent logs every error of a nameserver, and then tries again to join.
#[test]
fn what_goes_wrong_is_told_and_tried_again() {
    #[rustfmt::skip]
    let table = [
        (Manner::Refuses(ResponseCode::NXDomain), "no such host"),
        (Manner::Refuses(ResponseCode::ServFail), "server misbehaving (Server Failure)"),
        (Manner::Refuses(ResponseCode::Refused),  "server misbehaving (Query Refused)"),
        (Manner::IsEmpty,                         "the name has no such record"),
        (Manner::Babbles,                         "unexpected EOF"),
        (Manner::StopsHalfway,                    "response was truncated"),
        (Manner::IsSilent,                        "i/o timeout"),
    ];
    at_once(table, |(manner, said)| is_told_and_tried_again(manner, said));
}

/// While the nameserver fails in this `manner`, an agent logs `said` again and again. It joins when the answer is
/// right.
fn is_told_and_tried_again(manner: Manner, said: &str) {
    let a = Agent::start("a", &[UNHURRIED]);
    let nameserver = Nameserver::start(manner);
    let retry = format!("-retry-join={NAME}");
    let mut b = Agent::start("b", &[UNHURRIED, &retry, "-retry-interval=1s", &nameserver.flag()]);
    let line = format!("[WARN] agent: Failed to resolve {NAME}: lookup {NAME} on {}: {said}", nameserver.address);
    b.wait_for_several(2, &line);
    alive(&b, 1);
    nameserver.change(Manner::Denies);
    b.wait_for("the service is not available");
    b.wait_for("[WARN] agent: Join failed: 1 error occurred:");
    // The nameserver now lists only the agent itself. An agent that reaches nobody but itself has not joined a cluster.
    nameserver.change(Manner::Tells { members: vec![b.bind], addresses: true });
    b.wait_for("the name lists only this agent");
    nameserver.change(Manner::Tells { members: vec![b.bind, a.bind], addresses: true });
    b.wait_for("[INFO] agent: Join completed. Synced with 1 initial agents");
    alive(&a, 2);
}

/// A member that is itself in the SRV records may be the first one of its cluster. So it keeps running although nobody
/// else answers yet, and joins the others when they are there.
#[test]
fn the_first_member_of_a_service_starts_alone() {
    for listed in [1, 2] {
        let [own, later] = [reserved(), reserved()];
        let (bind, members) = (format!("-bind={own}"), [own, later][..listed].to_vec());
        let nameserver = Nameserver::start(Manner::Tells { members, addresses: true });
        let join = format!("-join={NAME}");
        let flags = [&*bind, &join, "-retry-interval=1s", "-retry-max=1", &nameserver.flag()];
        let mut a = Agent::start("a", &flags);
        a.wait_for("No other member answers yet. Starting alone, and trying again later");
        // `-retry-max=1` allows two attempts. The third one shows that attempts do not count if the DNS records contain
        // the agent itself.
        a.wait_for_several(4, "Joining cluster...");
        assert_eq!(a.swim("ready", &["-timeout=1m"]).code, Some(0), "it is the first");
        nameserver.change(Manner::Tells { members: vec![own, later], addresses: true });
        let b = Agent::start("b", &[&format!("-bind={later}")]);
        a.wait_for("[INFO] agent: Join completed. Synced with 1 initial agents");
        alive(&b, 2);
    }
}

/// An agent that is among its seeds begins the cluster if its other seed does not exist, but not if the lookup fails.
#[test]
fn only_a_name_that_does_not_exist_lets_an_agent_be_the_first() {
    let (own, nameserver) = (reserved(), Nameserver::start(Manner::Refuses(ResponseCode::ServFail)));
    let (bind, itself, other) = (format!("-bind={own}"), format!("-retry-join={own}"), format!("-retry-join={NAME}"));
    let mut a = Agent::start("a", &[&bind, &itself, &other, "-retry-interval=1s", &nameserver.flag()]);
    a.wait_for("Join failed");
    assert_eq!(a.swim("ready", &[]).code, Some(1));
    nameserver.change(Manner::Refuses(ResponseCode::NXDomain));
    assert_eq!(a.swim("ready", &["-timeout=1m"]).code, Some(0));
}

#[test]
#[cfg(unix)] // Wine does not report the closed port.
fn one_attempt_is_all_that_a_start_has() {
    let nobody = reserved();
    let server = format!("-dns-server={nobody}");
    let found = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", "-join=_serf._tcp.example.org", &server]);
    assert_eq!(found.code, Some(1));
    let said = format!(
        "==> 1 error occurred:\n\t* Failed to resolve {NAME}: lookup {NAME} on {nobody}: connection refused\n\n"
    );
    assert!(found.stdout.contains(&said), "{}", found.stdout);
}

/// A running agent can be told to join the members of a DNS service and other seeds at the same time. The join succeeds
/// if one of them is reached.
#[test]
fn a_running_agent_looks_names_up_as_well() {
    let a = Agent::start("a", &[]);
    let nameserver = Nameserver::start(Manner::Tells { members: vec![a.bind], addresses: true });
    let mut b = Agent::start("b", &[&nameserver.flag()]);
    let joined = b.swim("join", &[NAME, "127.0.0.1:1"]);
    assert_eq!(joined.stdout, "Successfully joined cluster by contacting 1 nodes.\n");
    nameserver.change(Manner::IsEmpty);
    assert_eq!(b.swim("join", &[NAME, &a.bind.to_string()]).code, Some(0));
    b.wait_for("the name has no such record");
    let failed = b.swim("join", &[NAME, "127.0.0.1:1"]);
    assert!(failed.stdout.contains("2 errors occurred:"), "{}", failed.stdout);
    assert!(failed.stdout.contains(&format!("* Failed to resolve {NAME}: ")), "{}", failed.stdout);
}

/// The service has 250 targets, whose addresses must be looked up one by one. The join succeeds, although only the last
/// target is a running member.
#[test]
#[cfg(unix)] // Needs connections that are refused at once.
fn a_service_with_many_targets() {
    let a = Agent::start("a", &[]);
    let nobody = (0..249).map(|_| reserved());
    let nameserver = Nameserver::start(Manner::TellsByTcp { members: nobody.chain([a.bind]).collect() });
    let b = Agent::start("b", &[&format!("-join={NAME}"), &nameserver.flag()]);
    assert!(b.output.contains("Join completed. Synced with 1 initial agents"), "{}", b.output);
    alive(&a, 2);
}

/// Runs the test `name` again, in a second process with network and mount namespaces of its own. Before that, runs the
/// shell commands `prepare` there, with the path of a temporary directory in `$PLACE`.
///
/// In the second process, this function returns that path, and the test goes on. In the first process, it waits until
/// the test has passed in the second one, and returns `None`.
#[cfg(target_os = "linux")]
fn in_a_network_of_its_own(name: &str, prepare: &str) -> Option<PathBuf> {
    const PLACE: &str = "SWIM_TEST_IN_A_NETWORK_OF_ITS_OWN";
    if let Some(place) = std::env::var_os(PLACE) {
        return Some(place.into());
    }
    let place = Directory::new("network");
    let script = format!(
        "set -e; PLACE=${PLACE}; ip link set lo up; {prepare}; exec \"$0\" --exact srv::{name} --ignored --nocapture"
    );
    let mut command = std::process::Command::new("unshare");
    command.args(["--map-root-user", "--net", "--mount", "/bin/sh", "-c", &script]);
    command.arg(std::env::current_exe().unwrap()).env(PLACE, place.path()).env_remove("RES_OPTIONS");
    let finished = run(command);
    assert!(finished.code == Some(0) && finished.stdout.contains("1 passed"), "{finished:?}");
    None
}

/// Without `-dns-server`, the agent asks the nameservers in `/etc/resolv.conf`. If the file has the option `use-vc`,
/// the agent asks them only over TCP.
///
/// The test runs itself again in namespaces of its own, where it can replace this file and listen on port 53.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "namespaces: needs a network namespace, the right to mount, and iproute2"]
fn the_systems_nameservers_are_asked() {
    let prepare = "touch \"$PLACE/conf\"; mount --bind \"$PLACE/conf\" /etc/resolv.conf";
    let Some(place) = in_a_network_of_its_own("the_systems_nameservers_are_asked", prepare) else { return };
    let a = Agent::start_at("127.0.0.2", "a", &[]);
    let (udp, tcp) = (UdpSocket::bind("127.0.0.1:53").unwrap(), TcpListener::bind("127.0.0.1:53").unwrap());
    let nameserver = Nameserver::serve(udp, tcp, Manner::Tells { members: vec![a.bind], addresses: true });
    for (options, by_udp) in [("use-vc", false), ("ndots:1", true)] {
        std::fs::write(place.join("conf"), format!("nameserver 127.0.0.1\noptions {options}\n")).unwrap();
        let b = Agent::start_at("127.0.0.3", "b", &[&format!("-join={NAME}")]);
        assert!(b.output.contains("Join completed. Synced with 1 initial agents"), "{}", b.output);
        assert_eq!(nameserver.datagrams.load(Ordering::Relaxed) > 0, by_udp, "{options}");
    }
}

/// The first nameserver has stopped, and a firewall without state admits only datagrams to the ephemeral ports.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "namespaces: needs a network namespace, the right to mount, iproute2 and nft"]
fn a_stopped_nameserver_and_a_firewall_stop_no_join() {
    let prepare = r#"printf 'nameserver 127.0.0.9\nnameserver 127.0.0.1\noptions timeout:30\n' >"$PLACE/conf"
        mount --bind "$PLACE/conf" /etc/resolv.conf
        nft 'add table ip t; add chain ip t in { type filter hook input priority 0; }
            add rule ip t in udp sport 53 udp dport < 32768 drop; add rule ip t in tcp dport 53 reject'"#;
    if in_a_network_of_its_own("a_stopped_nameserver_and_a_firewall_stop_no_join", prepare).is_none() {
        return;
    }
    let a = Agent::start("a", &[]);
    let (udp, tcp) = (UdpSocket::bind("127.0.0.1:53").unwrap(), TcpListener::bind("127.0.0.1:53").unwrap());
    let _nameserver = Nameserver::serve(udp, tcp, Manner::Tells { members: vec![a.bind], addresses: true });
    for (flags, joins) in [(&[][..], 1), (&["-dns-server=127.0.0.1"], 40)] {
        let b = Agent::start(&format!("b{joins}"), flags);
        for _ in 0..joins {
            let joined = b.swim("join", &[NAME]);
            assert_eq!(joined.code, Some(0), "{joined:?}");
        }
    }
}

/// The system's resolver, too, tells a host name that does not exist from a lookup that fails.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "namespaces: needs a network namespace, the right to mount, and iproute2"]
fn only_a_host_that_does_not_exist_lets_an_agent_be_the_first() {
    let prepare = "echo nameserver 127.0.0.1 >\"$PLACE/conf\"; mount --bind \"$PLACE/conf\" /etc/resolv.conf";
    if in_a_network_of_its_own("only_a_host_that_does_not_exist_lets_an_agent_be_the_first", prepare).is_none() {
        return;
    }
    let (udp, tcp) = (UdpSocket::bind("127.0.0.1:53").unwrap(), TcpListener::bind("127.0.0.1:53").unwrap());
    let nameserver = Nameserver::serve(udp, tcp, Manner::Refuses(ResponseCode::ServFail));
    let seeds = ["-retry-join=127.0.0.1:7946", "-retry-join=other.example.org"];
    let mut a = Agent::start("a", &["-bind=127.0.0.1:7946", seeds[0], seeds[1], "-retry-interval=1s"]);
    a.wait_for("Join failed");
    assert_eq!(a.swim("ready", &[]).code, Some(1));
    nameserver.change(Manner::Refuses(ResponseCode::NXDomain));
    assert_eq!(a.swim("ready", &["-timeout=1m"]).code, Some(0));
}

/// An agent that listens on all interfaces does not count it as a successful join when it reaches itself, at whatever
/// address.
///
/// The test runs itself again in a new network namespace, where its agent may listen on all interfaces.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn an_agent_on_all_interfaces_does_not_join_itself() {
    let test = "an_agent_on_all_interfaces_does_not_join_itself";
    if in_a_network_of_its_own(test, "ip address add 10.9.8.7/24 dev lo").is_none() {
        return;
    }
    let nameserver = Nameserver::start(Manner::IsEmpty);
    let retry = format!("-retry-join={NAME}");
    let flags = ["-advertise=192.0.2.1", "-allow=0.0.0.0/0", &retry, "-retry-interval=1s", &nameserver.flag()];
    let mut a = Agent::start_at("0.0.0.0", "a", &flags);
    let own = [[127, 0, 0, 1], [127, 0, 1, 1], [10, 9, 8, 7]].map(|ip| SocketAddr::from((ip, a.bind.port())));
    nameserver.change(Manner::Tells { members: own.to_vec(), addresses: true });
    a.wait_for("the name lists only this agent");
    let b = Agent::start_at("127.0.0.2", "b", &[]);
    nameserver.change(Manner::Tells { members: [&own[..], &[b.bind]].concat(), addresses: true });
    a.wait_for("[INFO] agent: Join completed. Synced with 1 initial agents");
}
