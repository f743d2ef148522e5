//! What handlers, RPC clients and operators learn about the senders of events, and about lost ones.

use serde_json::json;

use crate::client::Client;
use crate::metrics::{ask, value};
use crate::support::{Agent, Directory, NO_LEAVE, at_once, reserved};

/// While `c` stands still, `a` sends more events than the members retain.
#[test]
fn senders_and_lost_events_are_reported() {
    const EVENTS: u64 = 700;
    let directory = Directory::new("delivery");
    let config = format!("-config-file={}", directory.write("config.json", r#"{"event_retention_bytes": 1000}"#));
    let seen = directory.write("seen", "");
    let echo = "echo $SERF_EVENT $SWIM_USER_MEMBER $SWIM_USER_NUMBER $SWIM_MISSED_COUNT";
    let handler = format!("-event-handler=user:first,missed={echo} >> {seen}");
    let a = Agent::start("a", &[&config, "-stall-tolerance=2s"]);
    let join = format!("-join={}", a.bind);
    let b = Agent::start("b", &[&config, &join, "-stall-tolerance=2s"]);
    let mut c = Agent::start("c", &[&config, &join, &handler, "-metrics-addr=127.0.0.1:0"]);
    let (mut sender, mut listener) = (Client::shaken(&a), Client::shaken(&c));
    assert_eq!(listener.ask("stream", 1, &json!({ "Type": "user,missed", "Origins": true })), Ok(None));
    let mut send = |number, name| {
        assert_eq!(sender.ask("event", number, &json!({ "Name": name, "Coalesce": false })), Ok(None));
    };
    send(1, "first");
    let (_, first) = listener.record();
    assert_eq!((&first["Member"], &first["Number"], first["Generation"].is_u64()), (&json!("a"), &json!(1), true));

    c.signal("STOP");
    [&a, &b].iter().for_each(|agent| _ = agent.members_until(|members| members.contains("failed")));
    (2..=EVENTS).for_each(|number| send(number, "more"));
    // For a second, the tree keeps messages for members that come back, whatever the retention.
    std::thread::sleep(core::time::Duration::from_millis(1100));
    c.signal("CONT");
    let (_, missed) = listener.record();
    let count = missed["Count"].as_u64().expect("the oldest events are lost");
    assert_eq!((&missed["Event"], &missed["Member"], &missed["Number"]), (&json!("missed"), &json!("a"), &json!(2)));
    for number in 2 + count..=EVENTS {
        assert_eq!(listener.record().1["Number"], number);
    }
    c.wait_for(&format!("missed {count} of the user events from a"));
    c.members_until(|_| std::fs::read_to_string(&seen).unwrap() == format!("user a 1\nmissed a 2 {count}\n"));
    let metrics = ask(c.banner("Metrics"), "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert_eq!(value(&metrics, r#"swim_user_event_repairs_total{outcome="missed"}"#), Some(count as f64));
}

/// One handler is stuck at its first event when the agent ends. The client connects after the catch-up.
#[test]
fn each_consumer_gets_each_event_once_across_a_restart() {
    at_once(["TERM", "INT", "KILL"], restart_with_waiting_events);
}

/// `INT` makes the agent leave.
fn restart_with_waiting_events(signal: &str) {
    let directory = Directory::new("consumers");
    let (quick, slow, gate) = (directory.write("quick", ""), directory.write("slow", ""), directory.write("gate", ""));
    let (a, snapshot) = (Agent::start("a", &[]), directory.write("snapshot", ""));
    let flags = [
        format!("-join={}", a.bind),
        format!("-bind={}", reserved()),
        format!("-snapshot={snapshot}"),
        format!("-event-handler=user=printf $SERF_USER_EVENT >> {quick}"),
        format!("-event-handler=user=printf $SERF_USER_EVENT >> {slow}; while [ -e {gate} ]; do sleep 0.1; done"),
        "-handlers-at-once=2".to_owned(),
        NO_LEAVE.to_owned(),
    ];
    let start = || Agent::start("b", &flags.each_ref().map(String::as_str));
    let subscribe = |agent| {
        let mut client = Client::shaken(agent);
        assert_eq!(client.ask("stream", 1, &json!({ "Type": "user,missed" })), Ok(None));
        client
    };
    let send = |name| assert_eq!(a.swim("event", &["-coalesce=false", name]).code, Some(0));
    let read = |path| std::fs::read_to_string(path).unwrap();
    let mut b = start();
    let mut client = Client::shaken(&b);
    assert_eq!(client.ask("stream", 1, &json!({ "Type": "user" })), Ok(None));
    ["w", "x", "y"].into_iter().for_each(send);
    b.members_until(|_| read(&quick) == "wxy" && read(&slow) == "w");
    // Until the agent has noted that the last command runs, a kill has its event reported as missed.
    b.members_until(|_| read(&snapshot).rsplit_once(" 65536 ").is_some_and(|(_, rest)| rest.starts_with("0\n")));
    b.signal(signal);
    b.ended();
    std::fs::remove_file(&gate).unwrap();
    send("z");
    let b = start();
    b.members_until(|_| read(&quick).ends_with('z') && read(&slow).ends_with('z'));
    assert_eq!([read(&quick), read(&slow)], ["wxyz"; 2]);
    assert_eq!(subscribe(&b).record().1["Name"], "z");
    assert_eq!(subscribe(&b).record().1, json!({ "Event": "missed", "Count": 1 }));
}

/// A run can be lost only if a kill comes just as its command starts, and is then reported.
#[test]
fn two_handlers_get_each_of_500_events_once_through_25_kills() {
    let directory = Directory::new("kills");
    let [quick, slow, missed] = ["quick", "slow", "missed"].map(|name| directory.write(name, ""));
    let a = Agent::start("a", &[]);
    let flags = [
        format!("-join={}", a.bind),
        format!("-bind={}", reserved()),
        format!("-snapshot={}", directory.write("snapshot", "")),
        format!("-event-handler=user=echo $SERF_USER_EVENT >> {quick}"),
        format!("-event-handler=user=echo $SERF_USER_EVENT >> {slow}; sleep 0.01"),
        format!("-event-handler=missed=echo $SWIM_MISSED_COUNT >> {missed}"),
        "-handlers-at-once=2".to_owned(),
    ];
    let start = || {
        let mut agent = Agent::start("b", &flags.each_ref().map(String::as_str));
        agent.wait_for("Join completed");
        agent
    };
    let numbers = |path: &str| -> Vec<u64> {
        std::fs::read_to_string(path).unwrap().lines().map(|line| line.parse().unwrap()).collect()
    };
    let mut sender = Client::shaken(&a);
    let mut send = |number: u64| {
        assert_eq!(sender.ask("event", number, &json!({ "Name": number.to_string(), "Coalesce": false })), Ok(None));
    };

    for round in 0..25 {
        let b = start();
        let before = numbers(&quick).len();
        (1..=20).for_each(|number| send(round * 20 + number));
        b.members_until(|_| numbers(&quick).len() > before + round as usize % 10);
    }
    let b = start();
    send(501);
    b.members_until(|_| [&quick, &slow].iter().all(|path| numbers(path).contains(&501)));

    let mut lost = 0;
    for mut runs in [numbers(&quick), numbers(&slow)] {
        runs.sort_unstable();
        assert!(runs.is_sorted_by(|a, b| a < b), "a run is repeated: {runs:?}");
        lost += 501 - runs.len() as u64;
    }
    let reported: u64 = numbers(&missed).iter().sum();
    assert!(lost <= reported && reported <= 2 * 25, "{lost} runs are lost, and {reported} reported");
}

#[test]
fn a_value_that_is_no_text_comes_as_bytes() {
    let (a, directory) = (Agent::start("a", &[]), Directory::new("binary-value"));
    let file = directory.path().join("value");
    std::fs::write(&file, b"\x96\xff").unwrap();
    let mut client = Client::shaken(&a);
    assert_eq!(client.ask("stream", 1, &json!({ "Type": "value" })), Ok(None));
    a.swim("set", &["bytes", &format!("@{}", file.display())]);
    a.swim("set", &["text", "abc"]);
    let bytes = client.record().1["Value"].clone();
    let values = Client::shaken(&a).ask("get-values", 1, &json!({ "Name": "" }));
    assert_eq!(values, Ok(Some(json!({ "Values": { "bytes": bytes, "text": "abc" } }))));
}
