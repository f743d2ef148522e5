//! Tests agents on networks that pass only some packets, and agents that use no UDP.

use std::net::UdpSocket;
use std::time::Instant;

use crate::faults::in_a_network_of_its_own;
use crate::support::{Agent, UNHURRIED};

#[test]
fn agents_without_udp_find_nothing_wrong() {
    let a = Agent::start_reserved("a", &[UNHURRIED, "-transport=tcp"]);
    let _held = UdpSocket::bind(a.bind).expect("the agent has not bound its UDP port");
    let _b = Agent::start("b", &[UNHURRIED, "-transport=tcp", &format!("-join={}", a.bind)]);
    a.members_until(|members| members.matches("alive").count() == 2);
    assert!(a.swim("info", &[]).stdout.contains("\ttransport = tcp\n"));
    let reached = a.swim("reachability", &[]);
    let expected =
        "Total members: 2, live members: 2\nStarting reachability test...\nSuccessfully contacted all live nodes\n";
    assert_eq!((reached.code, &*reached.stdout), (Some(0), expected));
}

#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and nft"]
fn blocked_udp_is_reported() {
    let said = with_rule("meta l4proto udp drop", "until_said c 'UDP does not pass between this agent and d at'");
    assert_eq!(
        said[3..6],
        ["Successfully contacted all live nodes", "", "These members are reachable over TCP, but not over UDP:"]
    );
    assert_eq!((&*said[6], &*said[said.len() - 1]), ("\td (127.0.0.4:7946)", "exit 0"), "{said:#?}");
}

#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and nft"]
fn a_small_mtu_is_reported() {
    let said = with_rule("meta l4proto udp meta length gt 1280 drop", "");
    assert_eq!(
        said[5..7],
        ["Long datagrams do not reach these members:", "\td (127.0.0.4:7946): 1252 bytes pass"],
        "{said:#?}"
    );
    assert_eq!(said[said.len() - 1], "exit 0");
}

#[test]
#[ignore = "namespaces: needs a network namespace, iproute2 and nft"]
fn an_unreachable_advertised_address_is_reported() {
    let newcomer = r#"
$agent -node=e -bind=127.0.0.5 -advertise=127.0.0.9 -rpc-addr="unix:$PWD/e" -join=127.0.0.4 >e.log 2>&1 &
until_said e 'cannot reach it at its advertised address 127.0.0.9:7946'
asked=e
"#;
    let said = with_rule("ip daddr 127.0.0.9 drop", newcomer).join("\n");
    assert!(said.contains("cannot reach it at 127.0.0.9:7946:\n\t"), "{said}");
    assert!(said.ends_with("exit 1"), "{said}");
}

/// Lets the agents `c` and `d` meet, adds a `rule` to the firewall, and runs a `script`. Returns `met`, the output of
/// `swim reachability`, and its exit code.
fn with_rule(rule: &str, script: &str) -> Vec<String> {
    in_a_network_of_its_own(&format!(
        r#"
# The tolerance leaves room for a busy machine.
agent="$swim agent -stall-tolerance=20s"
$agent -node=c -bind=127.0.0.3 -rpc-addr="unix:$PWD/c" >c.log 2>&1 &
asked=c
until [ -S c ]; do sleep 0.1; done
$agent -node=d -bind=127.0.0.4 -rpc-addr="unix:$PWD/d" -join=127.0.0.3 >d.log 2>&1 &
until_counted c alive 2
nft 'add table ip test; add chain ip test in {{ type filter hook input priority 0; }}; add rule ip test in {rule}'
{script}
"$swim" reachability -rpc-addr="unix:$PWD/$asked" && echo exit 0 || echo exit $?
"#
    ))
}

/// Prints the time of each step; run it with `--nocapture`.
#[test]
#[ignore = "alone: starts 100 agents, with up to 10 000 connections"]
fn a_hundred_agents_over_tcp() {
    let mut began = Instant::now();
    let mut done = |what: &str| println!("{what}: {:.2?}", core::mem::replace(&mut began, Instant::now()).elapsed());
    let mut agents: Vec<Agent> = Vec::new();
    for n in 1..=100 {
        let join = agents.first().map(|seed| format!("-join={}", seed.bind));
        let flags: Vec<_> = ["-profile=lan", "-transport=tcp"].into_iter().chain(join.as_deref()).collect();
        agents.push(Agent::start_at(&format!("127.0.41.{n}"), &format!("n{n:03}"), &flags));
    }
    done("started one after another");
    agents.iter_mut().for_each(|agent| agent.wait_for_several(100, "EventMemberJoin"));
    done("all see 100");

    assert_eq!(agents[7].swim("event", &["-coalesce=false", "hello"]).code, Some(0));
    agents.iter_mut().for_each(|agent| agent.wait_for("user-event: hello"));
    done("an event has reached all");
    let query = agents[8].swim("query", &["-timeout=3s", "load"]);
    assert!(query.stdout.contains("Total Acks: 100\n"), "{query:?}");
    done("a query with a timeout of 3 s has 100 acks");

    drop(agents.pop());
    agents.iter_mut().for_each(|agent| agent.wait_for("EventMemberFailed: n100"));
    done("all know of a crash");

    // The event makes each agent's log complete up to this point.
    assert_eq!(agents[9].swim("event", &["-coalesce=false", "goodbye"]).code, Some(0));
    for agent in &mut agents {
        agent.wait_for("user-event: goodbye");
        assert_eq!(agent.output.matches("EventMemberFailed").count(), 1, "{}", agent.output);
        assert_eq!(agent.swim("members", &[]).stdout.matches("alive").count(), 99);
    }
}
