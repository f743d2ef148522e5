//! Hostile RPC clients. Such a client may lose its own connection, but must not affect other clients.

use std::thread;
use std::time::Instant;

use serde_json::{Value, json};

use crate::client::{Client, pack, request};
#[cfg(unix)]
use crate::support::after;
use crate::support::{Agent, Directory, PATIENCE, Processor, Raw, Start, dial, ran_in_its_own_process};

/// Defines each of the tests twice: over TCP and over a Unix socket.
macro_rules! over_both {
    ($($(#[$attribute:meta])* $name:ident)*) => {
        mod tcp {
            $($(#[$attribute])* #[test] fn $name() { super::$name(super::Agent::start) })*
        }
        #[cfg(unix)]
        mod unix {
            $($(#[$attribute])* #[test] fn $name() { super::$name(super::Agent::start_on_socket) })*
        }
    };
}

over_both! {
    nonsense_closes_the_connection_and_nothing_else
    clients_that_stop_halfway_are_left_alone
    #[cfg(unix)] a_thousand_connections
    guessing_the_token_gets_nowhere
    #[ignore = "slow"]
    six_hundred_streams
    #[ignore = "slow"]
    a_client_that_never_reads
    #[ignore = "slow"]
    stopping_in_the_middle_of_a_flood
    #[ignore = "slow"]
    many_commands_in_one_go
    connections_that_say_nothing
}

/// Checks that the agent still serves other clients.
fn is_well(agent: &Agent) {
    for seq in 1..20 {
        assert!(Client::shaken(agent).ask("members", seq, &Value::Null).is_ok());
    }
}

#[cfg(target_os = "linux")]
fn is_small(agent: &Agent) {
    let memory = agent.memory();
    assert!(memory < 150 << 20, "{} MB in use", memory >> 20);
}

#[cfg(not(target_os = "linux"))]
fn is_small(_: &Agent) {}

fn nonsense_closes_the_connection_and_nothing_else(start: Start) {
    let agent = start("a", &[]);
    let long = [b"\x82\xa7Command\xdb\x7f\xff\xff\xff".as_slice(), &[b'x'; 4096]].concat();
    let deep = [[0x91; 4096].as_slice(), b"\xc0"].concat();
    let wide = [b"\x82\xa7Command\xa4join\xa3Seq\x01\x81\xa8Existing\xdc\xff\xff".as_slice(), &[0xc0; 0xffff]].concat();
    #[rustfmt::skip]
    let requests: [&[u8]; 12] = [
        b"\xc1",
        b"\xa5hello",
        b"GET / HTTP/1.1\r\n\r\n",
        b"\xdf\xff\xff\xff\xff",
        b"\xdd\xff\xff\xff\xff",
        b"\xc6\xff\xff\xff\xff",
        b"\xc7\x04\x01abcd", // A msgpack extension.
        &long,
        &deep,
        &wide,
        b"\x82\xa7Command\xa4join\xa3Seq\x01\x81\xa8Existing\xa1x",              // not a list
        b"\x82\xa7Command\xb0members-filtered\xa3Seq\x01\x81\xa6Status\xcb\0\0\0\0\0\0\0\0", // a float
    ];
    for request in requests {
        let mut raw = Raw::shaken(&agent);
        raw.send(request);
        assert_eq!(raw.read(), None, "{:?}", &request[..request.len().min(40)]);
    }
    is_well(&agent);
}

/// Requests of the maximum size that are designed to cause as much work as possible are either refused, or handled
/// without delaying other clients.
#[test]
fn much_work_is_refused_or_done_without_holding_others_up() {
    let agent = Agent::start("a", &[]);
    let expressions = |count: usize, expression: &str| -> Value {
        (0..count).map(|n| (n.to_string(), Value::from(expression))).collect::<serde_json::Map<_, _>>().into()
    };
    for tags in [
        expressions(5000, ".{1000}"),
        expressions(500, ".{1000}"),
        expressions(1, "((((.{30}){30}){30}){30}){30}"),
        expressions(1, &"\\pL".repeat(1300)),
        expressions(1, &"(".repeat(2000)),
    ] {
        let mut client = Client::shaken(&agent);
        client.request("members-filtered", 1, &json!({ "Tags": tags }));
        assert_eq!(client.message(), None);
    }
    // Tell the agent to join 3000 seeds. All of them are the same address, at which nothing listens.
    let mut busy = Client::shaken(&agent);
    busy.request("join", 1, &json!({ "Existing": vec!["127.0.0.1:1"; 3000] }));
    is_well(&agent);
    is_small(&agent);
}

/// Some clients never complete a message. Others send many requests and do not read the replies. The agent still serves
/// all remaining clients.
fn clients_that_stop_halfway_are_left_alone(start: Start) {
    if ran_in_its_own_process() {
        return;
    }
    let agent = start("a", &["-tag", &format!("k={}", "x".repeat(200))]);
    let mut greedy: Vec<_> = (0..20).map(|_| Raw::shaken(&agent)).collect();
    for raw in &mut greedy {
        // The replies are far larger than the sockets' buffers, so the agent soon stops reading. Send only as much as
        // is possible without blocking, so that the test needs no threads.
        raw.send_what_fits(&b"\x82\xa7Command\xa7members\xa3Seq\x01".repeat(20_000));
    }
    let mut halfway: Vec<_> = (0..20).map(|_| Raw::shaken(&agent)).collect();
    for (raw, half) in
        halfway.iter_mut().zip([&b"\x82\xa7Comm"[..], b"\x82\xa7Command\xdb\x00\x00\xff\x00xx"].into_iter().cycle())
    {
        raw.send(half);
    }
    is_well(&agent);
    // The agent sets no time limit for completing a message.
    halfway[0].send(b"and\xa5stats\xa3Seq\x02");
    assert_eq!(halfway[0].read(), Some(json!({ "Error": "", "Seq": 2 })));
    is_small(&agent);
}

/// The agent serves a thousand connections, and closes further ones immediately. When some of the thousand have ended,
/// it accepts new ones again.
#[cfg(unix)]
fn a_thousand_connections(start: Start) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    if ran_in_its_own_process() {
        return;
    }
    // Each connection also needs a file descriptor in the test's own process.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // macOS reports no maximum, but refuses a high limit.
    let files = maximum.unwrap_or(u64::MAX).min(2048);
    setrlimit(Resource::Nofile, Rlimit { current: Some(files), maximum }).expect("the hard limit allows it");
    // The agent accepts 1024 connections, or half the number of files that it may open, if that is less.
    let bound = files as usize / 2;
    let mut agent = start("a", &[]);
    let mut clients: Vec<_> = (0..bound - 24).map(|_| Client::shaken(&agent)).collect();
    is_well(&agent);
    loop {
        let mut raw = Raw::connect(&agent);
        raw.send(b"\x82\xa7Command\xa9handshake\xa3Seq\x00\x81\xa7Version\x01");
        if raw.read().is_none() {
            break;
        }
        clients.push(Client::over(raw));
        assert!(clients.len() <= bound, "the number of clients is unlimited");
    }
    agent.wait_for(&format!("the limit of {bound} clients is reached"));
    assert!(clients[bound / 2].ask("members", 1, &Value::Null).is_ok());
    clients.truncate(10);
    let deadline = Instant::now() + PATIENCE;
    while agent.swim("members", &[]).code != Some(0) {
        assert!(Instant::now() < deadline, "closed connections still take up room");
    }
    is_small(&agent);
}

/// If the system allows the agent only a few open files, RPC clients get half of them, and the other half is left for
/// the cluster.
#[cfg(unix)]
#[test]
fn few_open_files_are_shared_with_the_cluster() {
    if ran_in_its_own_process() {
        return;
    }
    let mut agent = Agent::start_with(after("ulimit -n 64"), "127.0.0.1", "a", &[]);
    let clients: Vec<_> = (0..32).map(|_| Client::shaken(&agent)).collect();
    assert_eq!(Raw::connect(&agent).read(), None);
    agent.wait_for("the limit of 32 clients is reached");
    // Other members can still open streams to this agent, as they must in order to join.
    let other = Agent::start("b", &["-join", &agent.bind.to_string()]);
    other.members_until(|members| members.matches("alive").count() == 2);
    drop(clients);
}

/// If the agent has no free file descriptors, it accepts no new streams, and logs the reason. It still serves connected
/// clients, and stays a member. Once there are free descriptors again, everything works as before.
#[cfg(unix)]
#[test]
fn no_file_is_left() {
    if ran_in_its_own_process() {
        return;
    }
    let mut agent = Agent::start_with(after("ulimit -n 40"), "127.0.0.1", "a", &[]);
    let mut client = Client::shaken(&agent);
    let b = Agent::start("b", &["-join", &agent.bind.to_string()]);
    b.members_until(|members| members.matches("alive").count() == 2);
    // The number of these connections is higher than the number of files that the agent may open, but lower than the
    // agent's limit for streams.
    let strangers: Vec<_> = (0..60).map(|_| std::net::TcpStream::connect(agent.bind).unwrap()).collect();
    agent.wait_for("cannot accept streams");
    assert!(agent.output.contains("oo many open files"), "{}", agent.output);
    assert!(client.ask("members", 1, &Value::Null).is_ok(), "existing clients are still served");
    assert_eq!(b.swim("event", &["-coalesce=false", "hello"]).code, Some(0));
    agent.wait_for("Received event: user-event: hello");
    drop(strangers);
    let c = Agent::start("c", &["-retry-join", &agent.bind.to_string(), "-retry-interval=1s"]);
    for other in [&b, &c] {
        other.members_until(|members| members.matches("alive").count() == 3);
    }
}

fn guessing_the_token_gets_nowhere(start: Start) {
    let directory = Directory::new("guess");
    let file = directory.write("auth.json", r#"{"rpc_auth": "sekret"}"#);
    let mut agent = start("a", &["-config-file", &file]);
    // Together with the handshake, this makes 63 requests. After 64 requests, the agent disconnects a client that has
    // not authenticated.
    let guess_62_times = |client: &mut Client, from: u64| {
        for seq in from..from + 31 {
            let refused = ("Invalid authentication token".to_owned(), None);
            assert_eq!(client.ask("auth", seq, &json!({ "AuthKey": format!("sekre{seq}") })), Err(refused));
            let required = ("Authentication required".to_owned(), None);
            assert_eq!(client.ask("stats", seq, &Value::Null), Err(required));
        }
    };
    let mut client = Client::shaken(&agent);
    guess_62_times(&mut client, 1);
    assert_eq!(client.ask("auth", 1, &json!({ "AuthKey": "sekret" })), Ok(None));
    for seq in 2..200 {
        assert!(client.ask("stats", seq, &Value::Null).is_ok());
    }
    for round in 0..10 {
        let mut client = Client::shaken(&agent);
        guess_62_times(&mut client, round * 31);
        client.request("auth", 1, &json!({ "AuthKey": "sekre" }));
        assert!(client.message().is_some() && client.message().is_none(), "closed after the 64th");
    }
    agent.wait_for_several(10, ": no handshake or authentication within 64 requests");
}

/// The event streams and the queries of a connection share one limit. When it is reached, new ones are refused until
/// others have been stopped.
fn six_hundred_streams(start: Start) {
    let _processor = Processor::take();
    let agent = start("a", &[]);
    let mut client = Client::shaken(&agent);
    let invalid = Err(("Invalid event filter".to_owned(), None));
    let list = |count| vec!["user:y"; count].join(",");
    assert_eq!(client.ask("stream", 1000, &json!({ "Type": list(257) })), invalid);
    assert_eq!(client.ask("stream", 1000, &json!({ "Type": list(256) })), Ok(None));
    assert_eq!(client.ask("stop", 1001, &json!({ "Stop": 1000 })), Ok(None));
    let refused = Err(("Too many streams and queries on this connection".to_owned(), None));
    for seq in 1..=600 {
        let started = client.ask("stream", seq, &json!({ "Type": "user:x" }));
        assert_eq!(started, if seq <= 512 { Ok(None) } else { refused.clone() }, "{seq}");
    }
    assert_eq!(client.ask("query", 600, &json!({ "Name": "q" })), refused);
    assert_eq!(client.ask("event", 600, &json!({ "Name": "x" })), Ok(None));
    let mut told: Vec<_> = (0..512).map(|_| client.record().0).collect();
    told.sort_unstable();
    assert_eq!(told, (1..=512).collect::<Vec<_>>());
    assert_eq!(client.ask("stop", 601, &json!({ "Stop": 7 })), Ok(None));
    assert_eq!(client.ask("stream", 602, &json!({ "Type": "*" })), Ok(None));
    assert_eq!(client.ask("stream", 603, &json!({ "Type": "*" })), refused);

    // Finished queries do not count towards the limit, no matter how many have finished since the last request.
    let mut client = Client::shaken(&agent);
    for _ in 0..2 {
        for seq in 1..=512 {
            assert_eq!(client.ask("query", seq, &json!({ "Name": "q", "Timeout": 1_000_000 })), Ok(None), "{seq}");
        }
        for _ in 0..512 {
            assert_eq!(client.record().1["Type"], "done");
        }
    }
}

/// A client has hundreds of event streams and never reads. Another client still gets every event immediately. The
/// memory for data that waits for the first client is limited.
fn a_client_that_never_reads(start: Start) {
    const EVENTS: u64 = 3000;
    let _processor = Processor::take();
    let agent = start("a", &[]);
    let mut deaf = Client::shaken(&agent);
    for seq in 1..=500 {
        assert_eq!(deaf.ask("stream", seq, &json!({ "Type": "user" })), Ok(None));
    }
    let mut reader = Client::shaken(&agent);
    assert_eq!(reader.ask("stream", 1, &json!({ "Type": "user" })), Ok(None));
    let mut sender = Client::shaken(&agent);
    let payload = "x".repeat(400);
    for n in 0..EVENTS {
        assert_eq!(sender.ask("event", n, &json!({ "Name": n.to_string(), "Payload": payload })), Ok(None));
        let (_, record) = reader.record();
        assert_eq!((&record["Name"], &record["LTime"]), (&json!(n.to_string()), &json!(n + 1)));
    }
    is_well(&agent);
    is_small(&agent);
}

#[test]
#[cfg(unix)]
fn a_client_that_reads_nothing_gives_way_at_the_limit() {
    let mut agent = Agent::start_with(after("ulimit -n 64"), "127.0.0.1", "a", &[]);
    let mut deaf = Client::shaken(&agent);
    for seq in 1..=500 {
        assert_eq!(deaf.ask("stream", seq, &json!({ "Type": "user" })), Ok(None));
    }
    let mut others = Vec::from_iter((1..32).map(|_| Client::shaken(&agent)));
    for n in 0..100 {
        assert_eq!(others[0].ask("event", n, &json!({ "Name": "e", "Payload": "x".repeat(400) })), Ok(None));
    }
    agent.members_until(|members| members.contains("alive"));
    agent.wait_for("it has read nothing for");
    for client in &mut others {
        assert_eq!(client.ask("stop", 100, &json!({ "Stop": 1 })), Ok(None));
    }
}

/// A client stops event streams while many of their records are still being sent. No record is truncated. After the
/// reply to `stop`, the stopped stream sends no more records. The connection can still be used.
fn stopping_in_the_middle_of_a_flood(start: Start) {
    let _processor = Processor::take();
    // Fill the buffers with few, long events.
    let directory = Directory::new("long-events");
    let agent = start("a", &["-config-file", &directory.write("a.json", r#"{"user_event_size_limit": 9000}"#)]);
    let (mut flood, mut client) = (Client::shaken(&agent), Client::shaken(&agent));
    let event = json!({ "Name": "e".repeat(8000) });
    for round in 0..3 {
        for seq in 1..=50 {
            assert_eq!(client.ask("stream", seq, &json!({ "Type": "user" })), Ok(None), "round {round}");
        }
        // These events do not fit into the sockets' buffers. So the streams have to wait for each other, and `stop` has
        // to wait for all of them.
        for seq in 0..20 {
            assert_eq!(flood.ask("event", seq, &event), Ok(None));
        }
        client.request("stop", 60, &json!({ "Stop": 1 }));
        for seq in 0..20 {
            assert_eq!(flood.ask("event", seq, &event), Ok(None));
        }
        while client.message().unwrap().is_record {}
        client.forget(1);
        for seq in 2..=50 {
            assert_eq!(client.ask("stop", 60, &json!({ "Stop": seq })), Ok(None), "round {round}");
            // If another record of this stream arrives from now on, the test fails.
            client.forget(seq);
        }
        assert!(client.ask("members", 61, &Value::Null).is_ok(), "round {round}");
    }
}

/// If a client sends thousands of commands without waiting for replies, they are executed in order, and each gets its
/// reply.
fn many_commands_in_one_go(start: Start) {
    const COMMANDS: u64 = 10_000;
    let _processor = Processor::take();
    let agent = start("a", &[]);
    let mut raw = Raw::shaken(&agent);
    let mut bytes = Vec::new();
    for seq in 1..=COMMANDS {
        match seq % 3 {
            0 => bytes.extend(request("members", seq)),
            1 => {
                bytes.extend(request("event", seq));
                pack(&json!({ "Name": "e", "Coalesce": true }), &mut bytes);
            }
            _ => {
                bytes.extend(request("stop", seq));
                pack(&json!({ "Stop": seq }), &mut bytes);
            }
        }
    }
    let mut writer = raw.writer();
    thread::scope(|scope| {
        scope.spawn(move || std::io::Write::write_all(&mut writer, &bytes).unwrap());
        for seq in 1..=COMMANDS {
            assert_eq!(raw.read(), Some(json!({ "Error": "", "Seq": seq })));
            if seq % 3 == 0 {
                assert_eq!(raw.read().unwrap()["Members"][0]["Name"], "a");
            }
        }
    });
    is_well(&agent);
}

/// Thousands of clients connect and close the connection without sending anything. Other clients are still served.
fn connections_that_say_nothing(start: Start) {
    let agent = start("a", &[]);
    for _ in 0..2000 {
        drop(dial(&agent.rpc));
    }
    is_well(&agent);
}
