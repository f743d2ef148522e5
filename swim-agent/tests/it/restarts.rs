//! Agents that restart, are replaced, or start before their seeds (`docs/protocol/membership.md`).

use core::net::SocketAddr;
use core::time::Duration;
use std::time::Instant;

use crate::support::{Agent, Directory, NO_LEAVE, PATIENCE, Running, at_once, reserved};

const QUICK: [&str; 2] = ["-retry-interval=1s", "-heal-interval=1s"];

fn alive(agent: &Agent, count: usize) {
    agent.members_until(|members| members.matches(" alive").count() == count);
}

/// Starts an agent at a fixed address, which no other test may use.
fn start_at(address: SocketAddr, name: &str, arguments: &[&str]) -> Agent {
    Agent::start(name, &[&[&*format!("-bind={address}")], &QUICK[..], arguments].concat())
}

#[test]
fn seeds_that_restart_empty_or_are_replaced_are_found() {
    let addresses = [(); 3].map(|()| reserved());
    let seeds = addresses.map(|address| format!("-retry-join={address}"));
    let start = |host: usize, name| start_at(addresses[host - 1], name, &[&seeds[0], &seeds[1]]);
    let (a, b, c) = (start(1, "a"), start(2, "b"), start(3, "c"));
    alive(&c, 3);
    c.signal("STOP");
    drop((a, b));
    let (a, _replacement) = (start(1, "a"), start(2, "new"));
    alive(&a, 2);
    c.signal("CONT");
    alive(&a, 3);
    c.members_until(|members| members.contains("new ") && members.matches(" alive").count() == 3);
}

#[test]
fn a_stranger_at_the_address_of_a_seed_stays_apart_until_it_is_joined() {
    let address = reserved();
    let seed = start_at(address, "seed", &[]);
    let mut b = start_at(reserved(), "b", &[&format!("-join={}", seed.bind)]);
    seed.swim("leave", &[]);
    drop(seed);
    let stranger = start_at(address, "stranger", &[]);
    b.wait_for(&format!("To unite the two, run 'swim join {}'", stranger.bind));
    alive(&stranger, 1);
    b.swim("join", &[&stranger.bind.to_string()]);
    alive(&stranger, 2);
}

#[test]
fn the_first_retries_are_quick_and_a_lone_agent_warns() {
    let address = reserved();
    let mut early = Agent::start("early", &[&format!("-retry-join={address}")]);
    early.wait_for("retrying in 100ms");
    early.wait_for_several(2, "retrying in");
    let mut warned = Agent::start("warned", &[&format!("-retry-join={}", reserved()), "-heal-interval=1s"]);
    let _late = start_at(address, "late", &[]);
    warned.wait_for("Could not join any seed (tried 1 address)");
    alive(&early, 2);
}

/// A join that is followed by an update gives both, and only a handler that asks for restarts gets them.
#[test]
fn handlers_learn_of_joins_and_restarts() {
    let directory = Directory::new("restarts");
    let seen = directory.write("seen", "");
    let script = format!("while read name rest; do echo \"$name $SERF_EVENT\" >> {seen}; done");
    let handlers = [format!("-event-handler={script}"), format!("-event-handler=member-restart={script}")];
    let mut a = Agent::start("a", &[&handlers[0], &handlers[1], "-stall-tolerance=10m"]);
    let join = format!("-join={}", a.bind);
    let events = || std::fs::read_to_string(&seen).unwrap();
    let mut b = start_at(reserved(), "b", &[&join, NO_LEAVE]);
    b.swim("tags", &["-set=ready=yes"]);
    a.members_until(|_| events().contains("b member-join") && events().contains("b member-update"));
    b.signal("TERM");
    b.ended();
    let _b = start_at(b.bind, "b", &[&join, "-tag=ready=yes"]);
    a.wait_for("EventMemberRestart: b");
    a.members_until(|_| events().contains("b member-restart"));
    assert!(events().matches("b member-restart").count() == 1 && !events().contains("failed"), "{}", events());
}

/// The first agent still runs when the second one starts, as after `swim leave; swim agent`.
#[test]
fn an_agent_waits_for_the_ports_and_files_of_its_predecessor() {
    let directory = Directory::new("predecessor");
    let files = ["-snapshot=", "-values-file=", "-record=", "-rpc-addr=unix:"].into_iter().enumerate();
    let files = files.map(|(n, flag)| format!("{flag}{}", directory.path().join(n.to_string()).display()));
    let ports = ["-bind", "-rpc-addr", "-metrics-addr"].map(|flag| format!("{flag}={}", reserved()));
    at_once(files.chain(ports), |flag| {
        let start = || Running::start(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &flag]);
        let mut old = start();
        old.wait_for("Serf agent running!");
        let mut new = start();
        new.wait_for("Starting swim agent");
        std::thread::sleep(Duration::from_millis(300));
        drop(old);
        new.wait_for("Serf agent running!");
    });
}

#[test]
fn an_agent_says_what_it_waits_for_and_obeys_signals() {
    let directory = Directory::new("waiting");
    let snapshot = directory.path().join("snapshot").display().to_string();
    at_once([("-bind", reserved().to_string()), ("-snapshot", snapshot)], |(flag, what)| {
        let flag = format!("{flag}={what}");
        let start = || Running::start(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &flag]);
        let mut old = start();
        old.wait_for("Serf agent running!");
        let mut new = start();
        new.wait_for(&format!("{what} is in use"));
        new.signal("TERM");
        new.wait_for("Caught signal: terminated");
        assert_eq!(new.ended(), Some(1));
    });
}

#[test]
fn a_reload_unites_with_the_new_seeds_only_when_the_former_are_gone() {
    let directory = Directory::new("reloaded-seeds");
    let seeds = |seed: &Agent| directory.write("seeds.json", &format!(r#"{{"retry_join": ["{}"]}}"#, seed.bind));
    let start_seed = |name| {
        let address = reserved();
        start_at(address, name, &[&format!("-retry-join={address}")])
    };
    let (former, new) = (start_seed("former"), start_seed("new"));
    let mut member = start_at(reserved(), "member", &[&format!("-config-file={}", seeds(&former))]);
    member.wait_for("Join completed");
    seeds(&new);
    member.signal("HUP");
    member.wait_for(&format!("run 'swim join {}'", new.bind));
    std::thread::sleep(Duration::from_secs(3));
    assert!(!new.swim("members", &[]).stdout.contains("member "));
    former.swim("leave", &[]);
    alive(&new, 2);
}

#[test]
fn a_handler_that_prints_outlives_its_agent() {
    let directory = Directory::new("outlives");
    let script = "touch begun; while [ ! -e go ] && [ -e begun ]; do sleep 0.1; done; seq 99999; seq 9 >&2; touch done";
    let mut agent = Agent::start_in(directory.path(), &[&format!("-event-handler=user=set -e; {script}")]);
    let wait_for = |name: &str| {
        let deadline = Instant::now() + PATIENCE;
        while !directory.path().join(name).exists() {
            assert!(Instant::now() < deadline, "no {name}");
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    agent.swim("event", &["deploy"]);
    wait_for("begun");
    agent.signal("INT");
    agent.ended();
    directory.write("go", "");
    wait_for("done");
}

#[test]
fn a_seed_of_another_cluster_than_that_of_the_snapshot_causes_a_warning() {
    at_once(["-join", "-retry-join"], move_host);
}

fn move_host(flag: &str) {
    let directory = Directory::new("moved-host");
    let pair = |name: &str| {
        let seed = Agent::start(name, &[]);
        let other = Agent::start(&format!("{name}-2"), &[&format!("-join={}", seed.bind)]);
        alive(&other, 2);
        [seed, other]
    };
    let (shop, lab, address) = (pair("shop"), pair("lab"), reserved());
    let snapshot = format!("-snapshot={}", directory.write("snapshot", ""));
    let warns = |seed: &Agent| {
        let mut spare = start_at(address, "spare", &[&snapshot, "-rejoin", &format!("{flag}={}", seed.bind)]);
        spare.wait_for("Join completed");
        spare.signal("INT");
        spare.ended();
        spare.output.contains("not in the snapshot's cluster")
    };
    assert!(!warns(&shop[0]) && !warns(&shop[1]));
    // If its former cluster answered first, the agent would refuse the seed.
    drop(shop);
    assert!(warns(&lab[0]) && !warns(&lab[1]));
}

/// A namespace is cloned with its volumes, and the clone of a pod starts while the original is being replaced.
#[test]
fn a_cloned_pod_takes_no_name_in_the_original_namespace() {
    for manifest in ["kubernetes.yaml", "kubernetes-snapshot.yaml"] {
        let text = std::fs::read_to_string(format!("{}/dist/{manifest}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let words = Vec::from_iter(text.split_whitespace()).join(" ");
        assert!(words.contains(" -label=$(POD_NAMESPACE)"), "{manifest}");
        assert!(words.contains("POD_NAMESPACE valueFrom: fieldRef: fieldPath: metadata.namespace"), "{manifest}");
    }

    let directory = Directory::new("cloned");
    let (volume, copy) = (directory.write("volume", ""), directory.write("copy", ""));
    let pod = |namespace: &str, volume: &str, seed: SocketAddr| {
        let flags = [format!("-label={namespace}"), format!("-snapshot={volume}"), format!("-retry-join={seed}")];
        Agent::start("swim-1", &[&flags[0], &flags[1], &flags[2], "-rejoin"])
    };
    let first = Agent::start("swim-0", &["-label=shop"]);
    let mut original = pod("shop", &volume, first.bind);
    original.wait_for("Join completed");
    original.signal("INT");
    original.ended();
    std::fs::copy(&volume, &copy).unwrap();

    let mut clone = pod("copy", &copy, reserved());
    clone.wait_for("Failed to re-join any previously known node");
    let replacement = pod("shop", &volume, first.bind);
    first.members_until(|members| {
        members.lines().any(|it| it.contains(&format!("{} ", replacement.bind)) && it.contains("alive"))
    });
}
