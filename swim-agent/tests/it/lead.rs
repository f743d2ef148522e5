//! `swim lead`, with real commands and signals. The times are tested in `cli/lead/machine.rs` and `bench/failover.py`.

use std::fs;

use crate::support::{Agent, Directory, Running, TOKEN, kill, swim};

/// It holds a lock that all hosts share, as a daemon may hold a port. A second command would print "overlap".
const DAEMON: &str = r#"
    mkdir "$0/lock" || echo overlap
    trap 'sleep 0.3; rmdir "$0/lock"; exit' TERM
    trap 'echo got HUP' HUP
    trap 'echo got USR1' USR1
    echo "runs $SWIM_ELECTION $SWIM_TOKEN"
    while :; do sleep 0.1; done"#;

fn lead(agent: &Agent, election: &str, command: &[&str]) -> Running {
    let rpc = format!("-rpc-addr={}", agent.rpc);
    let dashes = if command.is_empty() { &[][..] } else { &["--"] };
    Running::start(&[&["lead", &rpc, election], dashes, command].concat())
}

/// A busy machine must not end a lease.
fn agent(name: &str, flags: &[&str]) -> Agent {
    Agent::start_with_snapshot(name, &[&["-stall-tolerance=3s"], flags].concat())
}

fn token(lead: &mut Running) -> u64 {
    lead.wait_for("runs job ");
    lead.output.split_once("runs job ").unwrap().1.lines().next().unwrap().parse().unwrap()
}

#[test]
fn two_hosts_and_a_witness_hand_the_command_over() {
    // An ignored SIGHUP stays ignored in `lead` and in its command.
    let is_under_nohup = std::process::Command::new("sh").args(["-c", "kill -HUP $$"]).status().unwrap().success();
    for signal in ["TERM", "KILL"] {
        let directory = Directory::new("lead");
        let daemon = ["sh", "-c", DAEMON, directory.path().to_str().unwrap()];
        let a = agent("a", &[]);
        let [b, c] = ["b", "c"].map(|name| agent(name, &[&format!("-join={}", a.bind)]));
        let mut witness = lead(&a, "job:3", &[]);
        witness.wait_for("1 of 3 participants is alive");
        let mut active = lead(&b, "job:3", &daemon);
        let first = token(&mut active);
        let mut standby = lead(&c, "job:3", &daemon);
        standby.wait_for("Not leading 'job': b leads");
        assert_eq!(a.swim("leader", &["job"]).stdout, "b\n");

        for passed in ["HUP", "USR1"].into_iter().skip(usize::from(is_under_nohup)) {
            active.signal(passed);
            active.wait_for(&format!("got {passed}"));
        }
        if signal == "TERM" {
            active.signal(signal);
            assert_eq!(active.ended(), Some(0));
        } else {
            b.signal(signal);
            active.wait_for("the connection to the agent failed");
        }
        assert!(token(&mut standby) > first);
        assert!(!standby.output.contains("overlap"), "{}", standby.output);
    }
}

#[test]
fn the_whole_group_ends_with_the_command_or_with_lead() {
    let a = agent("a", &[]);
    // `ended` returns only when all processes have closed the pipe.
    let mut exits = lead(&a, "exits:1", &["sh", "-c", "sleep 600 & exit 7"]);
    let mut missing = lead(&a, "missing:1", &["/no/such/program"]);
    let mut killed = lead(&a, "killed:1", &["sh", "-c", "trap '' TERM; sleep 600 & echo runs; wait"]);
    let mut deaf = lead(&a, "deaf:1", &["sh", "-c", "trap 'echo deaf' TERM; echo runs; while :; do sleep 0.1; done"]);
    assert_eq!((exits.ended(), missing.ended()), (Some(7), Some(127)));

    killed.wait_for("runs");
    killed.signal("KILL");
    assert_eq!(killed.ended(), None);

    deaf.wait_for("runs");
    deaf.signal("TERM");
    deaf.wait_for("deaf\n");
    deaf.signal("TERM");
    assert_eq!(deaf.ended(), Some(0));
}

#[test]
fn the_command_of_a_paused_lead_is_killed_and_later_starts_with_a_new_token() {
    let (a, directory) = (agent("a", &[]), Directory::new("lead"));
    let pipe = directory.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let script = r#"echo "runs job $SWIM_TOKEN"; exec sleep 600 >"$0""#;
    let mut paused = lead(&a, "job:1", &["sh", "-c", script, pipe.to_str().unwrap()]);
    let first = token(&mut paused);
    paused.wait_for("Leading");
    let mut open = fs::File::open(&pipe).unwrap();
    std::thread::sleep(core::time::Duration::from_secs(1));
    kill("STOP", paused.pid());
    std::io::copy(&mut open, &mut std::io::sink()).unwrap();
    a.swim_until("leader", &["job"], |said| said.code == Some(1));

    paused.forget();
    paused.signal("CONT");
    assert!(token(&mut paused) > first);
}

#[test]
fn an_agent_that_stops_waits_for_the_command_so_that_the_successor_need_not() {
    let a = agent("a", &[]);
    let [b, c] = ["b", "c"].map(|name| agent(name, &[&format!("-join={}", a.bind)]));
    let daemon = ["sh", "-c", "trap 'sleep 0.3; exit' TERM; echo runs job $SWIM_TOKEN; while :; do sleep 0.1; done"];
    let _witness = lead(&a, "job:3", &[]);
    let mut active = lead(&b, "job:3", &daemon);
    let first = token(&mut active);
    let rpc = format!("-rpc-addr={}", c.rpc);
    // Without the word that the command has ended, this one would wait for an hour.
    let mut standby = Running::start(&[&["lead", &rpc, "-grace=1h", "job:3", "--"][..], &daemon].concat());
    standby.wait_for("b leads");
    b.signal("TERM");
    active.wait_for("the agent is stopping");
    assert!(token(&mut standby) > first);
}

#[test]
fn an_agent_leaves_without_waiting_for_a_long_grace() {
    let a = agent("a", &[]);
    let [b, mut c] = ["b", "c"].map(|name| agent(name, &[&format!("-join={}", a.bind)]));
    let _witness = lead(&a, "job:3", &[]);
    // The very first leader waits for its grace, so another must hand the lead over.
    let mut first = lead(&b, "job:3", &["sh", "-c", "echo runs; exec sleep 600"]);
    first.wait_for("runs");
    let rpc = format!("-rpc-addr={}", c.rpc);
    let deaf = ["sh", "-c", "trap '' TERM; echo runs; exec sleep 600"];
    let mut slow = Running::start(&[&["lead", &rpc, "-grace=1h", "job:3", "--"][..], &deaf].concat());
    slow.wait_for("b leads");
    first.signal("TERM");
    slow.wait_for("runs");

    c.signal("TERM");
    assert_eq!(c.ended(), Some(0));
    a.members_until(|listed| listed.contains("left"));
}

#[test]
fn a_command_that_is_slow_to_stop_does_not_hold_up_another_election() {
    let a = agent("a", &[]);
    let [b, c] = ["b", "c"].map(|name| agent(name, &[&format!("-join={}", a.bind)]));
    let rpc = format!("-rpc-addr={}", b.rpc);
    let deaf = ["sh", "-c", "trap '' TERM; echo runs; exec sleep 600"];
    let mut slow = Running::start(&[&["lead", &rpc, "-grace=4s", "slow:1", "--"][..], &deaf].concat());
    let daemon = ["sh", "-c", "echo runs job $SWIM_TOKEN; exec sleep 600"];
    let _witness = lead(&a, "job:3", &[]);
    let mut active = lead(&b, "job:3", &daemon);
    let first = token(&mut active);
    let mut standby = lead(&c, "job:3", &daemon);
    standby.wait_for("b leads");
    slow.wait_for("runs");

    b.signal("TERM");
    assert!(token(&mut standby) > first);
    let listed = a.swim("members", &["-name=b"]).stdout;
    assert!(listed.contains("alive"), "the successor has waited for the leave: {listed}");
}

#[test]
fn a_participant_without_lead_is_named() {
    let a = agent("a", &["-election=job:2"]);
    let b = agent("b", &[&format!("-join={}", a.bind)]);
    lead(&b, "job:2", &["sleep", "600"]).wait_for("a takes part without 'swim lead'");
}

#[test]
fn a_second_lead_on_one_host_waits_for_the_first() {
    let a = agent("a", &[]);
    let daemon = ["sh", "-c", "echo runs job $SWIM_TOKEN; sleep 600"];
    let mut first = lead(&a, "job:1", &daemon);
    let earlier = token(&mut first);
    let mut second = lead(&a, "job:1", &daemon);
    second.wait_for("another client of this agent takes part");
    first.signal("TERM");
    assert!(token(&mut second) > earlier);
}

#[test]
fn what_is_missing_is_named() {
    for (agent, part) in [
        (Agent::start("a", &[]), "needs a snapshot"),
        (agent("b", &["-wire=serf"]), "needs the native protocol"),
        (agent("c", &["-election=job:3"]), "settings have the election 'job'"),
        (agent("d", &[TOKEN]), "Pass -rpc-auth"),
    ] {
        let mut lead = lead(&agent, "job:3", &["true"]);
        assert!(lead.ended() == Some(1) && lead.output.contains(part), "{}", lead.output);
    }
    for (arguments, part) in [
        (&["job"][..], "NAME:SIZE"),
        (&["job:3", "true"], "the command after --"),
        (&["job:3", "--"], "the command after --"),
        (&["-grace=2", "job:3"], "unit"),
        (&["-grace=2h", "job:3"], "exceed"),
    ] {
        let said = swim(&[&["lead"], arguments].concat());
        assert!(said.code == Some(1) && said.stdout.contains(part), "{said:?}");
    }
}

#[test]
fn commands_that_wait_for_the_agent_refuse_an_address_that_can_never_work() {
    let too_long = format!("unix:/{}", "x".repeat(200));
    for (command, argument) in [("lead", "job:3"), ("watch", "-format=json"), ("ready", "-timeout=1h")] {
        for (address, cause) in [("127.0.0.1", "missing port"), (&too_long, "dial unix")] {
            let said = swim(&[command, &format!("-rpc-addr={address}"), argument]);
            let output = format!("{}{}", said.stdout, said.stderr);
            assert!(said.code == Some(1) && output.contains(cause), "{said:?}");
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "namespaces: needs a network namespace and iproute2"]
fn a_blackhole_route_is_no_malformed_address() {
    let script = r#"
ip route add blackhole 10.9.9.0/24
timeout 2 "$swim" lead -rpc-addr=10.9.9.1:7373 job:3 >/dev/null 2>&1 || echo $?
"#;
    assert_eq!(crate::faults::in_a_network_of_its_own(script), ["met", "124"]);
}
