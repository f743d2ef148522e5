//! Tests that the defaults are safe, and that first tries at a setting work or name their cure.

use crate::support::{Agent, Directory, UNHURRIED, name_serf, reserved, swim};

#[test]
fn an_agent_that_has_not_joined_sends_no_event() {
    let seed = format!("-retry-join={}", reserved());
    let said = Agent::start("a", &[&seed]).swim("event", &["deploy"]);
    assert!(said.code == Some(1) && said.stdout.contains("The event was not sent"), "{said:?}");

    let serf = Agent::start_with(name_serf, "127.0.0.1", "a", &[&seed]);
    assert_eq!(serf.serf("event", &["deploy"]).code, Some(0));
    assert_eq!(Agent::start_reserved("a", &[]).swim("event", &["deploy"]).code, Some(0), "a cluster of one");
}

#[test]
fn allowed_networks_are_read_as_typed() {
    let agent = Agent::start("a", &["-allow=10.0.0.9/24, 10.1.0.7", "-allow=127.0.0.1"]);
    let shown = "10.0.0.0/24, 10.1.0.7/32, 127.0.0.1/32";
    assert!(agent.output.contains(shown), "{}", agent.output);
    assert!(agent.swim("info", &[]).stdout.contains(shown));

    let said = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", "-allow=192.168.1.0/2"]);
    assert!(said.code == Some(1) && said.stdout.contains("allowed_networks"), "{said:?}");
}

#[test]
fn a_filter_for_inequality_is_refused() {
    let agent = Agent::start("a", &[]);
    for (name, rest) in [("members", &[][..]), ("watch", &[]), ("query", &["q"])] {
        let said = agent.swim(name, &[&["-tag", "state!=draining"], rest].concat());
        assert!(said.code == Some(1) && (said.stdout + &said.stderr).contains("there is no '!='"), "{name}");
    }
    assert_eq!(agent.serf("members", &["-tag", "state!=draining"]).code, Some(0));
}

#[test]
#[cfg(unix)]
fn the_log_follows_a_named_time_zone() {
    let directory = Directory::new("zone");
    // A TZif file without transitions, whose only type is 14 hours ahead of UTC.
    let counts = [0u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let zone = [&b"TZif"[..], &[0; 16], &counts, &(14 * 3600i32).to_be_bytes(), b"\0\0+14\0"].concat();
    std::fs::write(directory.path().join("Far"), zone).unwrap();
    let in_zone = |command: &mut std::process::Command| _ = command.env("TZ", "Far").env("TZDIR", directory.path());
    let mut agent = Agent::start_with(in_zone, "127.0.0.1", "a", &[]);
    agent.wait_for("[INFO]");

    let line = agent.output.lines().find(|line| line.contains("[INFO]")).unwrap();
    let logged = jiff::civil::DateTime::strptime("%Y/%m/%d %H:%M:%S", &line.trim()[..19]).unwrap();
    let ahead = logged.duration_since(jiff::tz::TimeZone::UTC.to_datetime(jiff::Timestamp::now()));
    assert!((13..=14).contains(&ahead.as_hours()), "{line}");
}

#[test]
#[cfg(unix)]
fn departures_behind_a_busy_handler_survive_a_restart() {
    for signal in ["TERM", "KILL"] {
        let directory = Directory::new("departures");
        let seed = Agent::start("seed", &[UNHURRIED]);
        let join = format!("-join={}", seed.bind);
        let [killed, leaver] = ["killed", "leaver"].map(|name| Agent::start(name, &[UNHURRIED, &join]));
        let bind = format!("-bind={}", reserved());
        // The handler is busy for as long as the directory exists.
        let busy = "-event-handler=user=touch busy; while [ -e busy ]; do sleep 0.1; done";
        let gone = "-event-handler=member-leave,member-failed=echo $SERF_EVENT $(cut -f1) >>heard";
        let flags = [UNHURRIED, "-node=a", &bind, &join, "-snapshot=snapshot", busy, gone];
        let agent = Agent::start_in(directory.path(), &flags);
        agent.members_until(|members| members.matches("alive").count() == 4);
        seed.swim("event", &["deploy"]);
        agent.swim_until("info", &[], |_| directory.path().join("busy").exists());

        drop(killed);
        leaver.swim("leave", &[]);
        agent.members_until(|members| members.contains("failed") && members.contains("left"));
        let snapshot = || std::fs::read_to_string(directory.path().join("snapshot")).unwrap();
        agent.swim_until("info", &[], |_| [" failed ", " left "].iter().all(|mark| snapshot().contains(mark)));
        agent.signal(signal);
        agent.swim_until("info", &[], |info| info.code != Some(0));

        let agent = Agent::start_in(directory.path(), &flags);
        let heard = || std::fs::read_to_string(directory.path().join("heard")).unwrap_or_default();
        agent.swim_until("info", &[], |_| heard().contains("killed") && heard().contains("leaver"));
        assert!(heard().contains("member-failed killed") && heard().contains("member-leave leaver"), "{}", heard());
    }
}
