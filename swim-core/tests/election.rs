//! Elections among bare nodes.

#[path = "../doc/pair.rs"]
#[expect(dead_code, unreachable_pub, clippy::std_instead_of_core, reason = "it is written for the documentation")]
mod pair;

use core::assert_matches;
use core::time::Duration;
use std::collections::VecDeque;

use pair::{config, node, run};
use swim_core::serf::snapshot::{Record, Step};
use swim_core::{ElectionProblem, Event, Instant, Node};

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

/// Three nodes with snapshots in one election. Each restores these `records`.
fn with_snapshots(records: &[Record<'_>], syncs_tokens: bool) -> (Instant, [Node; 3]) {
    let now = Instant::ZERO;
    let mut nodes = [("a", 1), ("b", 2), ("c", 3)].map(|(name, port)| {
        let mut config = config(name, port);
        config.serf.snapshot = true;
        node(config, now)
    });
    let seed = nodes[0].local().address();
    for node in &mut nodes {
        node.restore(now, records);
        node.join(now, &[seed], false);
        if syncs_tokens {
            node.sync_tokens(now);
        }
        node.elect(now, "job", 3);
    }
    (now, nodes)
}

fn has_leader(nodes: &[Node], now: Instant) -> bool {
    nodes.iter().any(|node| node.leadership("job").is_some_and(|it| it.lease(now).is_some()))
}

/// Takes the records of a node, and returns the tokens in them.
fn new_tokens(node: &mut Node) -> Vec<u64> {
    let token = |step| if let Step::Append(Record::Token { token, .. }) = step { Some(token) } else { None };
    core::iter::from_fn(|| node.poll_record()).filter_map(token).collect()
}

/// Ends all syncs with this result, also those that follow from the end of others.
fn end_syncs(now: &mut Instant, nodes: &mut [Node; 3], is_stored: bool) {
    for _ in 0..3 {
        for node in &mut *nodes {
            new_tokens(node).into_iter().for_each(|token| node.token_synced(*now, b"job", token, is_stored));
        }
        run(now, nodes.each_mut(), 0);
    }
}

#[test]
fn a_driver_that_reports_no_syncs_gets_no_tokens_and_no_delay() {
    let (mut now, mut nodes) = with_snapshots(&[], false);
    run(&mut now, nodes.each_mut(), 3);
    assert!(has_leader(&nodes, now));
    assert!(nodes.iter_mut().all(|node| new_tokens(node).is_empty() && !node.has_unstored_token(now)));
}

/// Runs the nodes for some seconds. Each disk takes the `delay` of its node for one sync after another, and fails at
/// once if there is none.
fn run_with_disks(now: &mut Instant, nodes: &mut [Node; 3], delays: [Option<Duration>; 3], seconds: u32) {
    let mut syncs = [const { VecDeque::<(Instant, u64)>::new() }; 3];
    for _ in 0..seconds * 20 {
        *now += Duration::from_millis(50);
        for ((node, syncs), delay) in nodes.iter_mut().zip(&mut syncs).zip(delays) {
            node.handle_timeout(*now);
            for token in new_tokens(node) {
                let begins = syncs.back().map_or(*now, |(end, _)| *end);
                syncs.push_back((begins + delay.unwrap_or_default(), token));
            }
            while let Some((_, token)) = syncs.pop_front_if(|(end, _)| *end <= *now) {
                node.token_synced(*now, b"job", token, delay.is_some());
            }
        }
        run(now, nodes.each_mut(), 0);
    }
}

const QUICK: Option<Duration> = Some(Duration::ZERO);
const HANGS: Option<Duration> = Some(Duration::from_hours(1));

#[test]
fn the_election_goes_on_at_once_when_the_syncs_end() {
    let (mut now, mut nodes) = with_snapshots(&[], true);
    run(&mut now, nodes.each_mut(), 3);
    assert!(!has_leader(&nodes, now));
    end_syncs(&mut now, &mut nodes, true);
    let (index, token) = leader(&nodes, now);
    assert!(nodes[index].records().any(|record| record == Record::Token { election: b"job".into(), token }));
    assert!(!nodes[index].has_unstored_token(now));
}

#[test]
fn a_minority_of_bad_disks_changes_nothing() {
    for (index, bad) in (0..3).flat_map(|index| [(index, HANGS), (index, None)]) {
        let (mut now, mut nodes) = with_snapshots(&[], true);
        let mut delays = [QUICK; 3];
        delays[index] = bad;
        run_with_disks(&mut now, &mut nodes, delays, 4);
        let first = leader(&nodes, now);
        run_with_disks(&mut now, &mut nodes, delays, 10);
        assert_eq!(leader(&nodes, now), first);
        assert!(nodes[index].has_unstored_token(now));
    }
}

#[test]
fn a_majority_of_bad_disks_stops_the_election_and_all_say_why() {
    for bad in [HANGS, None] {
        let (mut now, mut nodes) = with_snapshots(&[], true);
        run_with_disks(&mut now, &mut nodes, [QUICK, bad, bad], 10);
        assert!(!has_leader(&nodes, now));
        for node in &nodes {
            assert_eq!(node.leadership("job").unwrap().problem(), Some(&ElectionProblem::SlowDisks));
        }
    }
}

#[test]
fn an_election_ends_when_a_full_disk_has_room_again() {
    let (mut now, mut nodes) = with_snapshots(&[], true);
    run_with_disks(&mut now, &mut nodes, [None; 3], 10);
    run_with_disks(&mut now, &mut nodes, [QUICK; 3], 4);
    assert!(has_leader(&nodes, now));
}

#[test]
fn an_election_ends_although_all_disks_are_slow() {
    for millis in [2500, 8000] {
        let (mut now, mut nodes) = with_snapshots(&[Record::Token { election: b"job".into(), token: 7 }], true);
        run_with_disks(&mut now, &mut nodes, [Some(Duration::from_millis(millis)); 3], 4 + millis as u32 * 2 / 1000);
        assert_eq!(leader(&nodes, now).1, 8, "the first token has lasted");
    }
}

#[test]
fn a_report_about_a_token_that_was_not_asked_for_is_ignored() {
    let (mut now, mut nodes) = with_snapshots(&[], true);
    nodes.iter_mut().for_each(|node| node.token_synced(now, b"job", u64::MAX, true));
    run(&mut now, nodes.each_mut(), 3);
    assert!(!has_leader(&nodes, now));
}

/// So it is if a member hears such a token from another one.
#[test]
fn the_highest_possible_token_in_a_snapshot_stops_no_election() {
    let (mut now, mut nodes) = with_snapshots(&[Record::Token { election: b"job".into(), token: u64::MAX }], true);
    assert_matches!(nodes[0].poll_record(), Some(Step::Append(Record::Alive { .. })), "a token never comes first");
    end_syncs(&mut now, &mut nodes, true);
    run(&mut now, nodes.each_mut(), 4);
    assert_eq!(leader(&nodes, now).1, u64::MAX);
}

/// After a restart, the sync of the restored token waits behind other syncs. Each of them may meet the limit.
#[test]
fn the_restored_token_may_reach_the_disk_at_any_time_before_the_first_vote() {
    let (mut now, mut nodes) = with_snapshots(&[Record::Token { election: b"job".into(), token: 7 }], true);
    run(&mut now, nodes.each_mut(), 2);
    assert!(nodes.iter().all(|node| !node.has_unstored_token(now)));
    end_syncs(&mut now, &mut nodes, true);
    run(&mut now, nodes.each_mut(), 1);
    end_syncs(&mut now, &mut nodes, true);
    assert!(leader(&nodes, now).1 > 7 && nodes.iter().all(|node| !node.has_unstored_token(now)));
}
