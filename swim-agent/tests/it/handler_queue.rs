//! Tests what happens to events that arrive while an event handler is busy: by default, all of them wait. Also tests
//! the processes that run the handlers: their limit for open files, and that none of them remains as a zombie.
#![cfg(unix)]

use core::time::Duration;
use std::fs;
use std::net::UdpSocket;
use std::thread::sleep;
use std::time::Instant;

use serde_json::json;

use crate::client::Client;
use crate::handlers::{Scene, UNTIL_TOLD, event, file_until};
use crate::log::compound;
use crate::support::{Agent, Directory, PATIENCE, Processor, after};

/// Sends `count` user events with the names `e1`, `e2`, …, and waits until the agent has received them.
fn burst(agent: &mut Agent, count: u64) {
    let mut client = Client::shaken(agent);
    for n in 1..=count {
        let event = json!({ "Name": format!("e{n}"), "Payload": null, "Coalesce": false });
        assert_eq!(client.ask("event", n, &event), Ok(None));
    }
    agent.wait_for(&format!("Received event: user-event: e{count}\n"));
}

/// The handler runs once for each event, in order, even if hundreds of events arrive while it is busy.
#[test]
fn a_burst_is_handled_in_order() {
    let handler = format!("user=echo $SERF_USER_EVENT >> LOG; {UNTIL_TOLD}");
    let mut scene = Scene::new("burst", &[&handler], &[]);
    burst(&mut scene.agent, 300);
    assert_eq!(scene.log_until(|log| !log.is_empty()), "e1\n");
    scene.tell();
    let log = scene.log_until(|log| log.lines().count() >= 300);
    assert!(log.lines().map(str::to_owned).eq((1..=300).map(|n| format!("e{n}"))), "{log}");
}

/// Thousands of events can wait, and the log has a line for each.
#[test]
#[ignore = "slow"]
fn thousands_of_events_wait() {
    const COUNT: u64 = 5000;
    let _processor = Processor::take();
    let handler = format!("user=echo $SERF_USER_EVENT >> LOG; {UNTIL_TOLD}");
    let mut scene = Scene::new("thousands", &[&handler], &["-log-level=info"]);
    burst(&mut scene.agent, COUNT);
    for text in ["Not running script", "came too fast", "left out"] {
        assert!(!scene.agent.output.contains(text), "{}", scene.agent.output);
    }
    assert_eq!(scene.agent.output.matches("Received event: user-event: e").count() as u64, COUNT);
    // The first event is being handled, and all others still wait.
    scene.agent.signal("TERM");
    scene.agent.ended();
    let last = format!("[WARN] agent: The agent is exiting, so event handlers will miss {} of", COUNT - 1);
    assert!(scene.agent.output.contains(&last), "{}", scene.agent.output);
}

/// With `-handler-skip-busy`, user events for a busy handler are dropped, but events about members wait for it. If a
/// member has joined and failed in the meantime, the last event about it that the handler gets is the failure.
#[test]
fn a_busy_handler_hears_of_failures() {
    // The script prints the names of the members, which are in the first column of its input.
    let handler = format!("*=echo $SERF_EVENT $SERF_USER_EVENT $(cut -f 1) >> LOG; {UNTIL_TOLD}");
    let mut scene = Scene::new("failures", &[&handler], &["-handler-queue=2", "-handler-skip-busy"]);
    scene.log_until(|log| log == "member-join a\n");
    let seed = scene.agent.bind.to_string();
    let [b, c] = ["b", "c"].map(|name| Agent::start(name, &["-join", &seed]));
    scene.agent.members_until(|members| members.matches(" alive").count() == 3);
    (1..=5).for_each(|n| event(&scene.agent, &n.to_string(), ""));
    drop((b, c));
    scene.agent.members_until(|members| members.matches(" failed").count() == 2);
    scene.agent.wait_for("Received event: member-failed\n");
    scene.tell();
    let mut told = [false; 2];
    let log = scene.log_until(|log| {
        let failures: Vec<_> = log.lines().filter(|line| line.starts_with("member-failed ")).collect();
        ["b", "c"].iter().all(|name| failures.iter().any(|line| line.split(' ').any(|word| word == *name)))
    });
    for line in log.lines().skip(1) {
        assert!(!line.starts_with("user"), "{log}");
        for (name, told) in ["b", "c"].iter().zip(&mut told) {
            if line.split(' ').any(|word| word == *name) {
                *told = line.starts_with("member-failed");
            }
        }
    }
    assert_eq!(told, [true; 2], "the failures come last:\n{log}");
}

/// In a flood of user events, the agent drops some events before it can pass them to its handlers, perhaps including
/// the one that reports a failed member. The handlers still get this event, and only once.
#[test]
#[ignore = "alone: needs the machine for itself"]
fn a_flood_hides_no_failure() {
    let handler = "member-join,member-failed=echo $SERF_EVENT $(cut -f 1) >> LOG";
    let mut scene = Scene::new("flood", &[handler], &["-wire=serf", "-log-level=warn"]);
    let b = Agent::start("b", &["-wire=serf", "-join", &scene.agent.bind.to_string()]);
    let joined = |log: &str| log.lines().any(|line| line.starts_with("member-join") && line.ends_with('b'));
    scene.log_until(joined);
    drop(b);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let failed = |log: &str| log.matches("member-failed b\n").count();
    let deadline = Instant::now() + PATIENCE;
    let mut number = 0_u32;
    let mut event = || {
        number += 1;
        // An agent accepts at most 1024 user events with the same Lamport time, and refuses further ones. So increase
        // the time by one after every 3000 events. The agent then accepts about a third of them, which is enough for a
        // flood. If all events had the same time, the agent would soon accept no more.
        let time = u16::try_from(10 + number / 3000).unwrap();
        let mut message = b"\x08\x03\x84\xa5LTime\xcd".to_vec();
        message.extend(time.to_be_bytes());
        message.extend(b"\xa4Name\xa4");
        message.extend(number.to_be_bytes());
        message.extend(b"\xa7Payload\xc0\xa2CC\xc2");
        message
    };
    while failed(&scene.log_until(|_| true)) == 0 {
        assert!(Instant::now() < deadline, "the failure is not reported");
        let parts: Vec<_> = (0..6).map(|_| compound(&(0..250).map(|_| event()).collect::<Vec<_>>())).collect();
        socket.send_to(&compound(&parts), scene.agent.bind).unwrap();
        sleep(Duration::from_millis(1));
    }
    scene.agent.wait_for("Events came too fast, so the agent dropped ");
    assert_eq!(failed(&scene.log_until(|_| true)), 1);
}

/// If a member changes its tags again and again while the handler is busy, the handler runs once more, with the latest
/// tags.
#[test]
fn updates_are_merged() {
    let handler = format!("member-update=cut -f 4 >> LOG; {UNTIL_TOLD}");
    let mut scene = Scene::new("updates", &[&handler], &[]);
    let set = |agent: &Agent, value: u32| {
        assert_eq!(agent.swim("tags", &["-set", &format!("x={value}")]).code, Some(0));
    };
    set(&scene.agent, 0);
    scene.log_until(|log| log == "x=0\n");
    for value in 1..=3 {
        set(&scene.agent, value);
        scene.agent.wait_for_several(1 + value as usize, "Received event: member-update\n");
    }
    scene.tell();
    scene.log_until(|log| log == "x=0\nx=3\n");
    // Cause one more run. Its line directly follows `x=3`, so the handler has run only once for the changes to 1, 2 and
    // 3.
    set(&scene.agent, 4);
    scene.log_until(|log| log == "x=0\nx=3\nx=4\n");
}

/// If a reload replaces a script, the new one gets the events that have waited for the old one.
#[test]
fn a_new_script_gets_what_waits() {
    let directory = Directory::new("replaced");
    let log = directory.path().join("log");
    let config = |name: &str, then: &str| {
        let handler = format!("user=echo {name} $SERF_USER_EVENT >> LOG; {then}").replace("LOG", log.to_str().unwrap());
        directory.write("a.json", &json!({ "event_handlers": [handler], "tags": { "config": name } }).to_string())
    };
    let file = config("old", UNTIL_TOLD);
    let mut agent = Agent::start("a", &["-config-file", &file]);
    burst(&mut agent, 3);
    file_until(&log, |text| text == "old e1\n");
    config("new", "");
    agent.signal("HUP");
    // A reload replaces the handlers before it changes the tags.
    agent.members_until(|members| members.ends_with("config=new\n"));
    directory.write("log.told", "");
    file_until(&log, |text| text == "old e1\nnew e2\nnew e3\n");
}

/// Scripts get the limit for open files that the agent was started with, although the agent raises its own limit.
#[test]
#[cfg(target_os = "linux")]
fn scripts_have_the_original_file_limit() {
    let directory = Directory::new("files-limit");
    let log = directory.path().join("log");
    let handler = format!("-event-handler=user=echo $(ulimit -S -n) $(ulimit -H -n) $0 >> {}", log.display());
    let agent = Agent::start_with(after("ulimit -S -n 100; ulimit -H -n 200"), "127.0.0.1", "a", &[&handler]);
    let limits = || fs::read_to_string(format!("/proc/{}/limits", agent.pid())).unwrap();
    let raised = |limits: &str| {
        limits.lines().any(|line| line.starts_with("Max open files") && line.matches(" 200 ").count() == 2)
    };
    let deadline = Instant::now() + PATIENCE;
    while !raised(&limits()) {
        assert!(Instant::now() < deadline, "{}", limits());
        sleep(Duration::from_millis(20));
    }
    event(&agent, "go", "");
    file_until(&log, |text| text == "100 200 /bin/sh\n");
}

/// A start script may start a background process and then replace itself with the agent (`exec`), so the agent becomes
/// the parent of that process. When the process ends, it does not remain as a zombie, even if no event handler runs.
/// The processes of event handlers do not remain either.
#[test]
#[cfg(target_os = "linux")]
fn no_zombies_remain() {
    let directory = Directory::new("zombies");
    let log = directory.path().join("log");
    let handler = format!("-event-handler=user=echo $$ >> {}", log.display());
    let before = format!("{{ sh -c 'echo $$ >> {}; sleep 1' & }}", log.display());
    let agent = Agent::start_with(after(&before), "127.0.0.1", "a", &[&handler]);
    let gone = |pids: &str| {
        let deadline = Instant::now() + PATIENCE;
        for pid in pids.lines() {
            while let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) {
                assert!(Instant::now() < deadline, "still there:\n{status}");
                sleep(Duration::from_millis(20));
            }
        }
    };
    gone(&file_until(&log, |text| text.ends_with('\n')));
    (1..=3).for_each(|n| event(&agent, &n.to_string(), ""));
    gone(&file_until(&log, |text| text.lines().count() == 4));
}
