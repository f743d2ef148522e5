//! Elections among bare nodes.

#[path = "../doc/pair.rs"]
#[expect(dead_code, unreachable_pub, clippy::std_instead_of_core, reason = "it is written for the documentation")]
mod pair;

use core::time::Duration;

use pair::{config, node, run};
use swim_core::{Event, Instant, Node};

/// The index of the only leader, and its token.
fn leader(nodes: &[Node], now: Instant) -> (usize, u64) {
    let leases = nodes.iter().enumerate().filter_map(|(at, node)| Some((at, node.leadership("job")?.lease(now)?.0)));
    let leases: Vec<_> = leases.collect();
    assert_eq!(leases.len(), 1, "{leases:?}");
    leases[0]
}

#[test]
fn three_nodes_elect_a_leader_and_hand_over() {
    let mut now = Instant::ZERO;
    let mut nodes = [("a", 1), ("b", 2), ("c", 3)].map(|(name, port)| node(config(name, port), now));
    let seed = nodes[0].local().address();
    for node in &mut nodes {
        node.join(now, &[seed], false);
        node.note_time_of_day(now, Duration::from_secs(1000));
        node.elect(now, "job", 3);
    }
    run(&mut now, nodes.each_mut(), 10);
    let (first, token) = leader(&nodes, now);
    assert!(token > 1_000_000_000, "a token is at least the time of day");
    let unpolled = nodes[first].leadership("job").unwrap().lease(now + Duration::from_secs(3));
    assert_eq!(unpolled, None, "a lease ends without any call");

    nodes[first].resign(now, "job");
    assert!(nodes[first].poll_elections() && !nodes[first].poll_elections());
    run(&mut now, nodes.each_mut(), 1);
    let (second, later_token) = leader(&nodes, now);
    assert!(second != first && later_token > token);
    for (at, node) in nodes.iter_mut().enumerate() {
        assert_eq!(node.stats().leader_changes, if at == first { 1 } else { 2 });
        assert!(core::iter::from_fn(|| node.poll_event()).all(|event| !matches!(event, Event::Message { .. })));
    }
}
