//! Agents find each other by mDNS, on the loopback interface.

use crate::support::Agent;

/// The flag `-discover` with the name of a cluster. No other test and no other run of the tests uses this name, so an
/// agent finds only the agents of its own test.
fn cluster(name: &str) -> String {
    format!("-discover={name}-{}", std::process::id())
}

#[test]
fn members_of_a_cluster_find_each_other() {
    let (ours, theirs) = (cluster("ours"), cluster("theirs"));
    let a = Agent::start("a", &[&ours]);
    assert!(
        a.output.contains(&format!("                   mDNS cluster: ours-{}\n", std::process::id())),
        "{}",
        a.output
    );
    let mut other = Agent::start("other", &[&theirs]);
    let mut b = Agent::start("b", &[&ours, "-replay"]);
    b.wait_for("[INFO] agent.mdns: Joined ");
    b.wait_for(&format!("[INFO] agent: joining: [{}] replay: true", a.bind));
    let c = Agent::start("c", &[&ours, "-mdns-iface=lo", "-mdns-disable-ipv6"]);
    for agent in [&a, &b, &c] {
        let members = agent.members_until(|members| members.matches(" alive").count() == 3);
        assert!(!members.contains("other"), "{members}");
    }
    other.wait_for("EventMemberJoin: other 127.0.0.1");
    assert_eq!(other.swim("members", &[]).stdout.lines().count(), 1);
}

/// If a member is found but cannot be joined, the agent logs the error and keeps running.
#[test]
fn a_neighbour_with_another_key() {
    let cluster = cluster("keys");
    let key = |byte: &str| format!("-encrypt={}=", byte.repeat(43));
    let _a = Agent::start("a", &[&cluster, &key("A")]);
    let mut b = Agent::start("b", &[&cluster, &key("E")]);
    b.wait_for("[ERR] agent.mdns: Failed to join: 1 error occurred:");
    assert_eq!(b.swim("members", &[]).stdout.lines().count(), 1);
}
