//! `swim ready`.

use crate::support::{Agent, Directory, reserved};

#[test]
fn ready_means_joined() {
    let seed = reserved();
    let (join, key) = (format!("-retry-join={seed}"), "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=");
    let first = Agent::start("first", &[&format!("-bind={seed}"), &join, key]);
    assert_eq!(first.swim("ready", &["-timeout=1m"]).code, Some(0), "it is its own only seed");
    let (joined, mut apart) = (Agent::start("joined", &[&join, key]), Agent::start("apart", &[&join]));
    assert_eq!(joined.swim("ready", &["-timeout=1m", "-members=2"]).code, Some(0));
    apart.wait_for("Join failed");
    for (agent, members, reason) in [(&joined, "-members=3", "2 of 3"), (&apart, "-members=1", "key")] {
        let said = agent.swim("ready", &["-timeout=0s", members]);
        assert!(said.code == Some(1) && said.stdout.contains(reason), "{said:?}");
    }
    drop(first);
    joined.members_until(|members| members.contains("failed"));
    assert_eq!(joined.swim("ready", &["-timeout=0s"]).code, Some(0), "it stays ready");
}

#[test]
fn an_agent_among_its_seeds_is_the_first_if_no_other_seed_runs() {
    let [own, other] = [reserved(), reserved()];
    let flags = [format!("-bind={own}"), format!("-retry-join={own}"), format!("-retry-join={other}")];
    let first = Agent::start("first", &flags.each_ref().map(String::as_str));
    assert_eq!(first.swim("ready", &["-timeout=1m"]).code, Some(0));
    assert_eq!(Agent::start("trial", &["-dev"]).swim("ready", &["-timeout=1m"]).code, Some(0));
    let said = Agent::start("seedless", &[]).swim("ready", &["-timeout=0s"]);
    assert!(said.code == Some(1) && said.stdout.contains("no seeds"), "{said:?}");
}

#[test]
fn a_seed_says_that_it_waits_for_the_members_of_its_snapshot() {
    let ([own, other], directory) = ([reserved(), reserved()], Directory::new("ordered-start"));
    let snapshot = directory.write("snapshot", &format!("alive: a {own}\nalive: b {other}\n"));
    let seeds = [own, other].map(|seed| format!("-retry-join={seed}"));
    let a = Agent::start("a", &[&format!("-bind={own}"), &seeds[0], &seeds[1], &format!("-snapshot={snapshot}")]);
    let said =
        a.swim_until("ready", &["-timeout=0s"], |said| said.stdout.contains("The agent's snapshot lists members"));
    assert!(said.code == Some(1) && said.stdout.contains("Start one of them"), "{said:?}");
    let _b = Agent::start("b", &[&format!("-bind={other}"), &seeds[0], &seeds[1]]);
    assert_eq!(a.swim("ready", &["-timeout=1m"]).code, Some(0));
}

#[test]
fn a_seed_with_a_wrong_key_is_not_ready() {
    let other = Agent::start("other", &["-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8="]);
    let own = reserved();
    let flags = [
        format!("-bind={own}"),
        format!("-retry-join={own}"),
        format!("-retry-join={}", other.bind),
        "-encrypt=T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=".to_owned(),
    ];
    let mut seed = Agent::start("seed", &flags.each_ref().map(String::as_str));
    seed.wait_for("Join failed");
    let said = seed.swim("ready", &["-timeout=0s"]);
    assert!(said.code == Some(1) && said.stdout.contains("key"), "{said:?}");
}

#[test]
fn two_agents_with_the_same_wrong_key_are_not_ready() {
    let right =
        ["a", "b", "c"].map(|name| Agent::start(name, &["-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8="]));
    let key = "-encrypt=T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=";
    let seeds = right.each_ref().map(|agent| format!("-retry-join={}", agent.bind));
    let mut first = Agent::start("first", &[key, &seeds[0], &seeds[1], &seeds[2]]);
    first.wait_for("joining");
    let _second = Agent::start("second", &[key, &format!("-join={}", first.bind)]);
    let said = first.swim("ready", &["-timeout=2s"]);
    assert_eq!(said.code, Some(1), "{said:?}");
}
