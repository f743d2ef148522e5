//! `swim watch`, which hands the list of live members to a command.

use std::fs;

use crate::support::{Agent, Directory, Running, after, command, reserved};

/// Prints the names in a list on one line.
const NAMES: [&str; 4] = ["--", "sh", "-c", "echo list: $(cut -f1)."];

fn watch(rpc: &str, arguments: &[&str]) -> Running {
    Running::start(&[&["watch", &format!("-rpc-addr={rpc}")], arguments].concat())
}

#[test]
fn the_command_gets_the_whole_sorted_list_after_each_change() {
    let c = Agent::start("c", &["-tag=role=web"]);
    let join = format!("-join={}", c.bind);
    let (a, _other) = (Agent::start("a", &[&join, "-tag=role=web"]), Agent::start("other", &[&join]));
    let mut watch = watch(&c.rpc, &[&["-tag=role=web"], &NAMES[..]].concat());
    watch.wait_for("list: a c.");
    let _b = Agent::start("b", &[&join, "-tag=role=web"]);
    watch.wait_for("list: a b c.");
    drop(a);
    watch.wait_for("list: b c.");
    assert_eq!(watch.output.matches("list: a b c.").count(), 1, "the same list is passed on once");
}

#[test]
fn no_list_is_passed_on_while_the_agent_is_down_or_looks_for_its_seeds() {
    let (seed, rpc) = (reserved(), reserved().to_string());
    let flags = [&*format!("-retry-join={seed}"), "-retry-interval=1s", &format!("-rpc-addr={rpc}")].map(str::to_owned);
    let start = |bind| Agent::start("b", &[&flags[0], &flags[1], &flags[2], &format!("-bind={bind}")]);
    let (mut watch, bind) = (watch(&rpc, &NAMES), reserved());
    watch.wait_for("the connection failed");
    let b = start(bind);
    watch.wait_for("the agent's last join has failed");
    let _a = Agent::start("a", &[&format!("-bind={seed}")]);
    watch.wait_for("list: a b.");
    assert_eq!(watch.output.matches("list:").count(), 1, "{}", watch.output);

    watch.forget();
    drop(b);
    watch.wait_for("the connection failed");
    let b = start(bind);
    let _c = Agent::start("c", &[&format!("-join={}", b.bind)]);
    watch.wait_for("list: a b c.");
    assert!(!watch.output.contains("list: b."), "{}", watch.output);
}

#[test]
fn only_a_flag_lets_the_last_survivor_go_on() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &[&format!("-join={}", a.bind)]);
    let (mut careful, mut trusting) = (watch(&a.rpc, &NAMES), watch(&a.rpc, &[&["-alone"], &NAMES[..]].concat()));
    careful.wait_for("list: a b.");
    careful.forget();
    trusting.wait_for("list: a b.");
    trusting.forget();
    drop(b);
    trusting.wait_for("list: a.");
    careful.wait_for("the agent has lost all other members");
    assert!(!careful.output.contains("list:"), "{}", careful.output);
}

#[test]
fn the_flag_still_holds_after_a_silent_member_was_forced_to_leave() {
    let a = Agent::start("a", &["-stall-tolerance=2s"]);
    let b = Agent::start("b", &[&format!("-join={}", a.bind)]);
    a.members_until(|members| members.matches("alive").count() == 2);
    b.signal("STOP");
    a.members_until(|members| members.contains("failed"));
    a.swim("force-leave", &["b"]);
    a.members_until(|members| members.contains("left"));
    watch(&a.rpc, &[&["-alone"], &NAMES[..]].concat()).wait_for("list: a.");
}

#[test]
fn a_failed_run_is_repeated_and_signals_reach_the_command() {
    let (directory, a) = (Directory::new("watch"), Agent::start("a", &[]));
    let mark = directory.path().join("has run");
    let script = r#"test -e "$0" || { touch "$0"; exit 7; }
        trap 'echo stopped; exit' TERM; echo running; while sleep 0.1; do :; done"#;
    let mut watch = watch(&a.rpc, &["--", "sh", "-c", script, mark.to_str().unwrap()]);
    watch.wait_for("Retrying in");
    watch.wait_for("running");
    watch.signal("TERM");
    assert_eq!(watch.ended(), Some(0));
    assert!(watch.output.contains("stopped") && fs::exists(mark).unwrap(), "{}", watch.output);
}

#[test]
fn json_has_the_value_that_is_asked_for() {
    let a = Agent::start("a", &[]);
    let mut watch = watch(&a.rpc, &["-format=json", "-value=weight"]);
    watch.wait_for(r#""name":"a""#);
    a.swim("set", &["weight", "seventeen"]);
    watch.wait_for("seventeen");
}

#[test]
fn mistakes_end_it() {
    let a = Agent::start("a", &[]);
    for (arguments, words) in [
        (&["-name=("][..], "bad filter"),
        (&["-value=weight"], "-format=json"),
        (&["--", "/no/such/program"], "Error running /no/such/program"),
    ] {
        let said = a.swim("watch", arguments);
        assert!(said.code == Some(1) && (said.stdout.clone() + &said.stderr).contains(words), "{said:?}");
    }
}

#[test]
fn an_agent_that_comes_back_without_its_cluster_is_doubted() {
    let rpc = reserved().to_string();
    let flag = format!("-rpc-addr={rpc}");
    let join = |seed: &Agent, name| Agent::start(name, &[&format!("-join={}", seed.bind)]);
    let a = Agent::start("a", &[&flag]);
    let others = ["b", "c", "d"].map(|name| join(&a, name));
    a.members_until(|members| members.matches("alive").count() == 4);
    let mut careful = watch(&rpc, &[&["-name=[bf]"], &NAMES[..]].concat());
    let mut trusting = watch(&rpc, &[&["-alone"], &NAMES[..]].concat());
    careful.wait_for("list: b.");
    trusting.wait_for("list: a b c d.");
    drop(a);
    drop(others);

    let a = Agent::start("a", &[&flag]);
    trusting.wait_for("list: a.");
    careful.wait_for("it has come back alone");
    let _e = join(&a, "e");
    careful.wait_for("it has come back with 2 of 4");
    let _f = join(&a, "f");
    careful.wait_for("list: f.");
    assert!(!careful.output.contains("list: ."), "{}", careful.output);
}

#[test]
fn it_warns_of_serfs_wire() {
    for (wire, warnings) in [("-wire=serf", 1), ("-wire=native", 0)] {
        let a = Agent::start("a", &[wire]);
        let mut watch = watch(&a.rpc, &NAMES);
        watch.wait_for("list: a.");
        let _b = Agent::start("b", &[wire, &format!("-join={}", a.bind)]);
        watch.wait_for("list: a b.");
        assert_eq!(watch.output.matches("Serf's wire").count(), warnings, "{}", watch.output);
    }
}

#[test]
fn an_ignored_hangup_stays_ignored() {
    let a = Agent::start("a", &[]);
    let script = "kill -HUP $PPID $$; echo list: $(cut -f1).";
    let mut nohup = command(&["watch", &format!("-rpc-addr={}", a.rpc), "--", "sh", "-c", script]);
    after("trap '' HUP")(&mut nohup);
    let mut watch = Running::spawn(nohup);
    watch.wait_for("list: a.");
    let _b = Agent::start("b", &[&format!("-join={}", a.bind)]);
    watch.wait_for("list: a b.");
}

#[test]
#[ignore = "slow"]
fn a_command_that_hangs_is_reported() {
    let a = Agent::start("a", &[]);
    let mut watch = watch(&a.rpc, &["--", "sleep", "150"]);
    watch.wait_for("sleep has been running for 30s");
    watch.signal("TERM");
    assert_eq!(watch.ended(), Some(0));
}
