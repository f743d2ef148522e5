//! Tests of the agent's log.

use std::net::UdpSocket;

use serde_json::Value;

use crate::support::{Agent, Directory, NO_LEAVE, TOKEN, reserved, swim};

/// With `-log-format=json`, everything that the agent prints consists of JSON objects, each on a line of its own.
#[test]
fn json_lines() {
    let mut a = Agent::start("a", &["-log-format=json", "-log-level=debug"]);
    let b = Agent::start("b", &["-join", &a.bind.to_string()]);
    let bind = b.bind;
    a.wait_for(r#""message":"EventMemberJoin: b 127.0.0.1""#);
    let mut monitor = crate::support::Raw::shaken(&a);
    monitor.send(b"\x82\xa7Command\xa7monitor\xa3Seq\x01\x81\xa8LogLevel\xa4INFO");
    assert_eq!(monitor.read().unwrap()["Error"], "");
    monitor.read();
    let line = monitor.read().unwrap()["Log"].as_str().unwrap().to_owned();
    assert!(line.contains("[INFO] agent: Serf agent starting"), "monitor shows text: {line}");
    a.signal("INT");
    assert_eq!(a.ended(), Some(0), "{}", a.output);

    let lines: Vec<Value> =
        a.output.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e} in {line}"))).collect();
    for line in &lines {
        for key in ["time", "level", "component", "message"] {
            assert!(line[key].is_string(), "no {key} in {line}");
        }
        let time = line["time"].as_str().unwrap();
        assert!(time.parse::<jiff::Timestamp>().is_ok(), "{time}");
    }
    let find = |text: &str| {
        let found = lines.iter().find(|line| line["message"].as_str().is_some_and(|message| message.contains(text)));
        found.unwrap_or_else(|| panic!("no {text} in {}", a.output))
    };
    let joined = find("EventMemberJoin: b");
    assert_eq!(
        [
            &joined["level"],
            &joined["component"],
            &joined["event"],
            &joined["fields"]["member"],
            &joined["fields"]["ip"]
        ],
        ["INFO", "serf", "member_join", "b", "127.0.0.1"]
    );
    assert_eq!(find("Serf agent running!")["component"], "agent");
    assert_eq!(find("Caught signal: interrupt")["level"], "INFO");
    assert!(find("Received event: member-join")["event"].is_null());
    assert!(a.output.contains("\"exchange_answered\""), "no exchange with {bind}");
}

/// Log lines that people and programs search for have the same text as in Serf's agent.
#[test]
fn lines_that_others_depend_on() {
    let directory = Directory::new("lines");
    let tags = directory.write("tags", r#"{"role": "web"}"#);
    let keys = directory.write("keys", r#"["HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8="]"#);
    let file = directory.write("a.json", r#"{"event_handlers": ["query:load=echo 1"]}"#);
    let start = |name: &str, arguments: &[&str]| {
        // With the local profile, a leave intent is sent only twice, and both copies may go to a member that has just
        // died. So use the LAN profile.
        let debug = ["-profile=lan", "-log-level=debug", "-wire=serf", "-keyring-file", &keys];
        Agent::start(name, &[&debug, arguments].concat())
    };
    let mut a = start("a", &[TOKEN, "-tags-file", &tags, "-config-file", &file]);
    let seed = a.bind.to_string();
    let mut b = start("b", &["-retry-join", &seed]);
    let address = format!("-bind={}", reserved());
    let mut c = start("c", &[&address, "-retry-join", &seed]);
    for agent in [&a, &b, &c] {
        agent.members_until(|members| members.matches(" alive").count() == 3);
    }
    b.wait_for("[INFO] agent: joined: 1 nodes");

    assert_eq!(b.swim("join", &["127.0.0.1:1"]).code, Some(1));
    let event = || assert_eq!(b.swim("event", &["-coalesce=false", "deploy", "v1"]).code, Some(0));
    a.wait_for_asking("[DEBUG] serf: messageUserEventType: deploy", event);
    // The query requests two relays, and there are three members, so every member relays responses for the others.
    let query = || assert_eq!(b.swim("query", &["-relay-factor=2", "load", "x"]).code, Some(0));
    a.wait_for_asking("[DEBUG] agent: Event 'query' script output: 1", query);
    c.wait_for_asking(&format!("[DEBUG] serf: Relaying response to addr: {}", b.bind), query);
    assert_eq!(b.swim("tags", &["-set", "x=y"]).code, Some(0));
    assert_eq!(a.swim("keys", &["-list"]).code, Some(0));
    for line in [
        format!("[INFO] agent: Restored 1 tag(s) from {tags}"),
        format!("[INFO] agent: Restored keyring with 1 keys from {keys}"),
        "[INFO] agent: Serf agent starting".into(),
        "[INFO] serf: EventMemberJoin: a 127.0.0.1".into(),
        "[INFO] serf: EventMemberJoin: b 127.0.0.1".into(),
        "[DEBUG] memberlist: Stream connection from=127.0.0.1:".into(),
        "[DEBUG] serf: messageJoinType: b".into(),
        "[INFO] agent: Received event: member-join".into(),
        "[INFO] agent.ipc: Accepted client: 127.0.0.1:".into(),
        "[DEBUG] serf: messageUserEventType: deploy".into(),
        "[INFO] agent: Received event: user-event: deploy".into(),
        "[DEBUG] serf: messageQueryType: load".into(),
        "[INFO] agent: Received event: query: load".into(),
        "[DEBUG] agent: Event 'query' script output: 1".into(),
        "[INFO] serf: EventMemberUpdate: b".into(),
        "[INFO] agent: Received event: member-update".into(),
        "[INFO] agent: Initiating key listing".into(),
    ] {
        a.wait_for(&line);
    }
    for line in [
        format!("[INFO] agent: joining: [{seed}] replay: false"),
        format!("[DEBUG] memberlist: Initiating push/pull sync with: {seed}"),
        "[INFO] agent: Joining cluster...(replay: false)".into(),
        "[INFO] agent: Join completed. Synced with 1 initial agents".into(),
        "[WARN] agent: error joining: 1 error occurred:".into(),
        "[DEBUG] agent: Requesting user event send: deploy. Coalesced: false. Payload: \"v1\"".into(),
        "[DEBUG] agent: Requesting query send: load. Payload: \"x\"".into(),
        "[DEBUG] serf: messageQueryResponseType: a".into(),
    ] {
        b.wait_for(&line);
    }

    drop(c);
    a.wait_for("[INFO] memberlist: Suspect c has failed, no acks received");
    a.wait_for("[INFO] serf: EventMemberFailed: c 127.0.0.1");
    // The command makes `a` send a leave intent about `c`. `a` logs this intent only when another member sends it back
    // by gossip. So repeat the command until that happens.
    let rpc = format!("-rpc-addr={}", a.rpc);
    a.wait_for_asking("[DEBUG] serf: messageLeaveType: c", || {
        assert_eq!(swim(&["force-leave", &rpc, "-rpc-auth=token", "c"]).code, Some(0));
    });
    a.wait_for("[INFO] agent: Force leaving node: c");
    a.wait_for("[INFO] serf: EventMemberLeave (forced): c 127.0.0.1");
    let mut c = start("c", &[&address, "-join", &seed, NO_LEAVE]);
    c.wait_for("[DEBUG] serf: Refuting an older leave intent");
    c.signal("TERM");
    c.ended();
    c.wait_for("[WARN] serf: Shutdown without a Leave");

    assert_eq!(b.swim("leave", &[]).code, Some(0));
    b.ended();
    let mut rest = b.output.as_str();
    for line in [
        "[INFO] agent.ipc: Graceful leave triggered",
        "[INFO] agent: requesting graceful leave from Serf",
        "[INFO] agent: requesting serf shutdown",
        "[INFO] agent: shutdown complete",
        "[WARN] agent: Serf shutdown detected, quitting",
    ] {
        rest = rest.split_once(line).unwrap_or_else(|| panic!("no {line} in what is left of:\n{}", b.output)).1;
    }
    a.wait_for("[INFO] serf: EventMemberLeave: b 127.0.0.1");
    assert_eq!(a.swim("force-leave", &["-prune", "b"]).code, Some(0));
    a.wait_for("[INFO] agent: Force leaving node (prune): b");
    a.wait_for("[INFO] serf: EventMemberReap (forced): b 127.0.0.1");
}

/// When packets are refused, the log names their sender, but at most once a minute for each IP address.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "heavy: needs more loopback addresses than 127.0.0.1"]
fn refusals_are_said_once_a_minute() {
    let mut agent = Agent::start("a", &["-wire=serf", "-log-level=warn"]);
    // The packet contains two pings, but the agent accepts only one request in each packet.
    let ping = b"\x00\x82\xa4Node\xa0\xa5SeqNo\x01";
    let len = u8::try_from(ping.len()).unwrap();
    let packet = [&[7, 2, 0, len, 0, len][..], ping, ping].concat();
    let line = |from: &UdpSocket| {
        let from = from.local_addr().unwrap();
        format!("[WARN] memberlist: Refused some messages from {from}: requests_over_limit")
    };
    let [one, other] = ["127.0.0.92:0", "127.0.0.93:0"].map(|address| UdpSocket::bind(address).unwrap());
    for _ in 0..3 {
        one.send_to(&packet, agent.bind).unwrap();
    }
    other.send_to(&packet, agent.bind).unwrap();
    agent.wait_for(&line(&other));
    assert!(agent.output.contains(&line(&one)), "{}", agent.output);
    assert_eq!(agent.output.matches("Refused some messages").count(), 2, "{}", agent.output);
}

/// A datagram of 64 KiB can contain twenty thousand messages. The agent logs only a limited number of lines about
/// malformed messages, and then how many lines it has left out. But it logs a line for every user event.
#[test]
#[ignore = "slow"]
fn lines_that_others_bring_about_are_bounded() {
    let mut agent = Agent::start("a", &["--wire", "serf", "-log-level=debug"]);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let bind = agent.bind;
    let send = |parts: &[Vec<u8>]| {
        let message = compound(&parts.chunks(255).map(compound).collect::<Vec<_>>());
        assert_eq!(socket.send_to(&message, bind).unwrap(), message.len());
    };
    // These are pings without a body.
    send(&vec![vec![0]; 85 * 255]);
    let dropped = "Dropped an unreadable message from ";
    agent.wait_until(|output| told(output, dropped) == 85 * 255);
    let reports = agent.output.matches("(left out: ").count();
    assert_eq!(agent.output.matches(dropped).count(), 1024 + reports);

    let events = |time: u8, count: u16| {
        let event = |n: u16| {
            let mut message = b"\x08\x03\x84\xa5LTime".to_vec();
            message.push(time);
            message.extend(b"\xa4Name\xa2");
            message.extend(n.to_be_bytes());
            message.extend(b"\xa7Payload\xc0\xa2CC\xc2");
            message
        };
        (0..count).map(event).collect::<Vec<_>>()
    };
    (0..10).for_each(|batch| send(&events(20 + batch, 128)));
    for line in ["messageUserEventType: ", "Received event: user-event: "] {
        agent.wait_for_several(1280, line);
    }
    assert_eq!(agent.output.matches("(left out: ").count(), reports);
}

/// How many lines with `text` the agent would have logged without a limit. A line that says how many others were left
/// out counts as that number.
fn told(output: &str, text: &str) -> usize {
    let count = |line: &str| match line.split_once("(left out: ") {
        Some((_, count)) => count.split(' ').next().unwrap().parse().unwrap(),
        None => 1,
    };
    output.lines().filter(|line| line.contains(text)).map(count).sum()
}

const KEYS: [&str; 2] =
    ["HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=", "T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s="];

/// When a node tries to join with a wrong key or without one, the agent logs a line with the address of that node.
/// Programs such as fail2ban count these lines.
#[test]
fn every_refused_joiner_is_named() {
    for wire in ["-wire=native", "-wire=serf", "-wire=auto"] {
        let key = format!("-encrypt={}", KEYS[0]);
        let mut agent = Agent::start("a", &[wire, &key, "-log-level=err"]);
        let (join, other) = (format!("-join={}", agent.bind), format!("-encrypt={}", KEYS[1]));
        let arguments = ["agent", "-node=b", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", wire, &join];
        for (more, error) in [
            (&[&*other][..], "No installed keys could decrypt the message"),
            (&[], "Encryption is configured but remote state is not encrypted"),
        ] {
            for _ in 0..3 {
                agent.forget();
                assert_eq!(swim(&[&arguments[..], more].concat()).code, Some(1));
                agent.wait_for(&format!("[ERR] memberlist: failed to receive: {error} from=127.0.0."));
            }
        }
    }
}

/// The agent tries again and again to reach a failed member. Attempts that fail cause no warnings.
#[test]
fn a_dead_member_causes_no_warnings() {
    let directory = Directory::new("dead");
    let file = directory.write("a.json", r#"{"reconnect_interval": "1s"}"#);
    let mut agent = Agent::start("a", &["-config-file", &file]);
    let b = Agent::start("b", &["-join", &agent.bind.to_string()]);
    let address = b.bind;
    agent.members_until(|members| members.matches(" alive").count() == 2);
    drop(b);
    agent.wait_for("[INFO] serf: EventMemberFailed: b 127.0.0.1\n");
    agent.forget();
    agent.wait_for_several(4, &format!("[INFO] serf: attempting reconnect to b {address}\n"));
    for level in ["[WARN]", "[ERR]"] {
        assert!(!agent.output.contains(level), "{}", agent.output);
    }
}

/// When a suspicion times out, the log says how many members have confirmed it, with both wire formats. When an agent
/// refutes the claim that it is suspected or dead, the log names the member that made the claim.
#[test]
fn accusations() {
    for wire in ["-wire=serf", "-wire=native"] {
        let mut a = Agent::start("a", &[wire]);
        let seed = a.bind.to_string();
        let b = Agent::start("b", &[wire, "-join", &seed]);
        let c = Agent::start("c", &[wire, "-join", &seed]);
        for agent in [&a, &b, &c] {
            agent.members_until(|members| members.matches(" alive").count() == 3);
        }
        drop(c);
        let marked = |output: &str| {
            let lines = output.lines().filter_map(|line| {
                line.split_once("[INFO] memberlist: Marking c as failed, suspect timeout reached (")
            });
            lines
                .filter(|(_, rest)| rest.ends_with(" peer confirmations)") && rest.starts_with(char::is_numeric))
                .count()
        };
        // Either `a` or `b` declares `c` failed first, and only that member is sure to log the line. The other one may
        // learn of the failure by gossip.
        let mut others = [b];
        a.wait_for("EventMemberFailed: c ");
        others[0].wait_for("EventMemberFailed: c ");
        assert!(marked(&a.output) + marked(&others[0].output) >= 1, "{}\n{}", a.output, others[0].output);
        let accuser = |own, other, output: &str| if marked(output) > 0 { own } else { other };
        for (agent, own, other) in [(&mut a, "a", "b"), (&mut others[0], "b", "a")] {
            let accuser = accuser(own, other, &agent.output);
            agent.wait_for(&format!("[INFO] memberlist: c was declared failed by {accuser}\n"));
        }
    }
    let mut a = Agent::start("a", &["-wire=serf"]);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    for (kind, claim) in [(3, "suspect"), (5, "dead")] {
        let mut message = vec![kind];
        message.extend(b"\x83\xabIncarnation\x09\xa4Node\xa1a\xa4From\xa5web-1");
        message[14] = 9 + kind; // Each claim must be newer than the last refutation.
        socket.send_to(&message, a.bind).unwrap();
        a.wait_for(&format!("[WARN] memberlist: Refuting a {claim} message (from: web-1)\n"));
    }
}

/// Requests to change keys, and their failures, are logged as in Serf.
#[test]
fn changes_of_keys() {
    let key = format!("-encrypt={}", KEYS[0]);
    let mut agent = Agent::start("a", &[TOKEN, "-wire=serf", &key]);
    for (command, code, lines) in [
        (format!("-install={}", KEYS[1]), 0, &["[INFO] serf: Received install-key query (from: a)"][..]),
        (format!("-use={}", KEYS[1]), 0, &["[INFO] serf: Received use-key query (from: a)"]),
        (
            format!("-remove={}", KEYS[1]),
            1,
            &[
                "[INFO] serf: Received remove-key query (from: a)",
                "[ERR] serf: Failed to remove key: Removing the primary key is not allowed",
            ],
        ),
        (format!("-remove={}", KEYS[0]), 0, &["[INFO] serf: Received remove-key query (from: a)"]),
        (
            format!("-use={}", KEYS[0]),
            1,
            &["[ERR] serf: Failed to change primary key: Requested key is not in the keyring"],
        ),
        ("-install=aaaa".to_owned(), 1, &["[ERR] serf: Failed to install key: key size must be 16, 24 or 32 bytes"]),
        ("-list".to_owned(), 0, &["[INFO] serf: Received list-keys query (from: a)"]),
    ] {
        agent.forget();
        assert_eq!(agent.swim("keys", &["-force", &command]).code, Some(code), "{command}");
        lines.iter().for_each(|line| agent.wait_for(line));
    }
    let mut open = Agent::start("b", &[TOKEN, "-wire=serf"]);
    assert_eq!(open.swim("keys", &["-list"]).code, Some(1));
    open.wait_for("[ERR] serf: Keyring is empty (encryption not enabled)\n");
    assert_eq!(open.swim("keys", &[&format!("-install={}", KEYS[0])]).code, Some(1));
    open.wait_for("[ERR] serf: No keyring to modify (encryption not enabled)\n");
}

/// Encodes a compound message of memberlist: the number of parts, the length of each part, and then the parts.
pub(crate) fn compound(parts: &[Vec<u8>]) -> Vec<u8> {
    let mut message = vec![7, u8::try_from(parts.len()).unwrap()];
    parts.iter().for_each(|part| message.extend(u16::try_from(part.len()).unwrap().to_be_bytes()));
    parts.iter().for_each(|part| message.extend(part));
    message
}

/// The text gives the length of the pause once. JSON also has it as a field.
#[test]
fn a_pause_is_logged_in_the_agents_words() {
    let table =
        [("-log-format=text", "marked as failed\n"), ("-log-format=json", r#""member_paused","fields":{"ms":"#)];
    crate::support::at_once(table, |(format, expected)| {
        let mut agent = Agent::start("a", &[format, "-stall-tolerance=2s"]);
        agent.signal("STOP");
        std::thread::sleep(core::time::Duration::from_secs(4));
        agent.signal("CONT");
        agent.wait_for(expected);
        assert!(agent.output.contains("This agent was paused or starved of CPU for "), "{}", agent.output);
    });
}
