//! The bookkeeping that a node does for its driver.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

#[allow(
    dead_code,
    unreachable_pub,
    clippy::all,
    clippy::std_instead_of_core,
    clippy::wildcard_enum_match_arm,
    reason = "written for examples"
)]
mod pair {
    include!("../doc/pair.rs");
}

use core::time::Duration;

use pair::{config, node, run, two, two_with};
use swim_core::node::trace::{Replay, Traced};
use swim_core::serf::snapshot::{Record, Step};
use swim_core::{Instant, Keyring, Life, Node, Status, UserEvent};

const EVENT: UserEvent<'_> = UserEvent { name: b"event", payload: None, coalesce: false };

/// Carries out the node's steps, and returns the number of rewrites.
fn follow(node: &mut Node, file: &mut Vec<u8>) -> usize {
    let mut rewrites = 0;
    while let Some(step) = node.poll_record() {
        match step {
            Step::Append(record) => record.write_line(file),
            Step::Rewrite => {
                file.clear();
                node.records().for_each(|record| record.write_line(file));
                rewrites += 1;
            }
        }
    }
    rewrites
}

fn with_snapshot(name: &str, port: u16, now: Instant) -> Node {
    let mut config = config(name, port);
    config.serf.snapshot = true;
    node(config, now)
}

#[test]
fn the_node_asks_for_compactions() {
    let (mut node, mut file, mut rewrites) = (with_snapshot("a", 7946, Instant::ZERO), Vec::new(), 0);
    for _ in 0..5000 {
        node.user_event(Instant::ZERO, EVENT).unwrap();
        rewrites += follow(&mut node, &mut file);
        assert!(file.len() <= 128 << 10);
    }
    assert!((1..10).contains(&rewrites), "{rewrites}");
}

#[test]
fn the_records_of_earlier_runs_count_towards_a_compaction() {
    for (count, rewrites) in [(100, 0), (20_000, 1)] {
        let mut node = with_snapshot("a", 7946, Instant::ZERO);
        node.restore(Instant::ZERO, &vec![Record::parse_line(b"clock: 1").unwrap().unwrap(); count]);
        assert_eq!(follow(&mut node, &mut Vec::new()), rewrites);
    }
}

#[test]
fn replies_that_nobody_takes_are_limited() {
    for (keeps_all, kept) in [(false, 16_384), (true, 20_000)] {
        let mut node = node(config("a", 7946), Instant::ZERO);
        if keeps_all {
            node.keep_all_replies();
        }
        let commands = Vec::from_iter((0..20_000).map(|_| node.ping(Instant::ZERO, b"nobody")));
        assert_eq!(node.stats().replies_over_limit, 20_000 - kept as u64);
        assert!(core::iter::from_fn(|| node.poll_reply()).map(|(id, _)| id).eq(commands[20_000 - kept..].to_vec()));
    }
}

#[test]
fn a_stop_leaves_and_drains() {
    let (mut now, mut a, mut b) = two();
    assert!(b.is_drained(now) && !b.is_stopped(now));
    b.stop(now);
    assert!(!b.is_stopped(now));
    run(&mut now, [&mut a, &mut b], 5);
    assert!(b.is_stopped(now) && b.is_drained(now));
    assert_eq!(a.member(b"b").unwrap().status(), Status::Left);
}

#[test]
fn a_node_that_gets_no_answer_wakes_its_driver_at_the_deadline() {
    let (began, mut a, _) = two();
    a.user_event(began, EVENT).unwrap();
    a.drain(began);
    let mut now = began;
    while !a.is_stopped(now) {
        let due = a.poll_timeout().unwrap();
        assert!(due - now <= Duration::from_millis(10));
        now = due;
        a.handle_timeout(now);
        a.stop(now);
    }
    assert_eq!((now - began, a.is_drained(now), a.life()), (Duration::from_secs(1), false, Life::Alive));
    assert!(a.poll_timeout() > Some(now));
}

#[test]
fn a_node_without_its_name_stops_without_a_leave() {
    let (mut now, mut a, mut b) = two();
    let mut namesake = node(config("b", 7948), now);
    namesake.join(now, &[a.local().address()], false);
    run(&mut now, [&mut a, &mut b, &mut namesake], 10);
    assert!(namesake.has_lost_name());
    namesake.stop(now);
    assert_eq!((namesake.life(), namesake.is_stopped(now + Duration::from_secs(1))), (Life::Alive, true));
}

#[test]
fn a_recorded_stop_replays() {
    let mut now = Instant::ZERO;
    let mut node = Traced::new(config("a", 7946), [7; 32], now, Vec::new()).unwrap();
    node.stop(now);
    while !node.is_stopped(now) {
        now = node.poll_timeout().unwrap();
        node.handle_timeout(now);
    }
    let trace = node.into_sink();
    let mut replay = Replay::new(&trace, Keyring::new(), None).unwrap();
    replay.run().unwrap();
    assert!(replay.node().life() == Life::Left && replay.node().is_stopped(now));
}

/// One of the two seeds now belongs to another cluster.
#[test]
fn after_a_restart_only_join_merges_with_a_foreign_seed() {
    for uses_join in [false, true] {
        let (mut now, mut a, mut b) = two_with(|config| config.serf.snapshot = true);
        let (mut x, mut y) = (node(config("x", 7001), now), node(config("y", 7002), now));
        x.join(now, &[y.local().address()], false);
        run(&mut now, [&mut a, &mut b, &mut x, &mut y], 200);

        let mut restarted = config("b", 7947);
        restarted.serf.snapshot = true;
        let mut restarted = Node::new(restarted, [9; 32], now).unwrap();
        restarted.restore(now, &Vec::from_iter(b.records()));
        let seeds = [a.local().address(), x.local().address()];
        restarted.set_seeds(now, &seeds);
        let join = if uses_join { Node::join } else { Node::join_seeds };
        join(&mut restarted, now, &seeds, false);
        run(&mut now, [&mut a, &mut restarted, &mut x, &mut y], 60);
        assert_eq!(a.members().count(), if uses_join { 4 } else { 2 });
    }
}
