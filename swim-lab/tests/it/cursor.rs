//! Tests which user events a member gets through restarts and days: `docs/protocol/repair.md` 7.

use swim_core::serf::snapshot::Record;
use swim_core::{LamportTime, UserEvent};
use swim_sim::{TestNet, for_seeds, ms, secs};

use crate::delivery::{assert_heard, assert_rest, five, heard, missed, send};

const HOUR: u64 = 3600;

/// Kills a member, and returns what the next process reads in its snapshot.
fn stop(net: &mut TestNet, name: &str) -> Vec<Record<'static>> {
    let mut file = Vec::new();
    net.world().snapshot(net.host(name)).iter().for_each(|record| record.write_line(&mut file));
    net.crash(name);
    file.split(|byte| *byte == b'\n')
        .filter_map(|line| Record::parse_line(line).expect("the line is valid"))
        .map(Record::into_owned)
        .collect()
}

/// Starts a member as the agent does: with its snapshot, and with a join.
fn resume(net: &mut TestNet, name: &str, snapshot: &[Record<'_>]) {
    let host = net.restart(name);
    net.world_mut().restore(host, snapshot);
    net.join_at(name, &["n1", "n2", "n3"].map(|seed| net.address(seed)));
    net.run_for(secs(60));
}

#[test]
#[ignore = "heavy"]
fn a_join_does_not_override_the_snapshot() {
    for_seeds(0..4, |seed| {
        let mut net = five(seed, |_| ());
        for first in [0, 5, 10] {
            let snapshot = stop(&mut net, "n5");
            send(&mut net, "n1", first..first + 5, ms(100));
            resume(&mut net, "n5", &snapshot);
            assert_heard(&net, "n5", first..first + 5);
        }
        assert_rest(&mut net);
    });
}

#[test]
fn own_events_hide_no_earlier_one_of_another_sender() {
    for known in [0, 1] {
        let mut net = five(1, |_| ());
        send(&mut net, "n1", 0..known, secs(1));
        net.partition(&[&["n5"]]);
        send(&mut net, "n1", 1..2, ms(0));
        send(&mut net, "n5", 2..5, ms(100));
        let snapshot = stop(&mut net, "n5");
        net.run_for(secs(60));
        net.heal();
        resume(&mut net, "n5", &snapshot);
        assert_heard(&net, "n5", 1..2);
    }
}

#[test]
#[ignore = "heavy"]
fn events_that_have_expired_during_a_restart_are_reported() {
    let mut net = five(2, |config| config.serf.event_retention = secs(5));
    send(&mut net, "n1", 0..10, ms(100));
    let snapshot = stop(&mut net, "n5");
    send(&mut net, "n1", 10..1010, ms(20));
    resume(&mut net, "n5", &snapshot);
    assert!(missed(&net, "n5") > 0);
    assert_heard_or_missed(&net, "n5", 1000);
}

#[track_caller]
fn assert_heard_or_missed(net: &TestNet, name: &str, count: u64) {
    assert!(heard(net, name).is_sorted());
    assert_eq!(heard(net, name).len() as u64 + missed(net, name), count);
}

#[test]
fn a_stale_or_foreign_snapshot_replays_nothing() {
    for name in ["n5", "n4"] {
        let mut net = five(3, |_| ());
        send(&mut net, "n1", 0..3, secs(1));
        let backup = stop(&mut net, "n5");
        resume(&mut net, "n5", &backup);
        send(&mut net, "n1", 3..6, secs(1));
        net.crash(name);
        resume(&mut net, name, &backup);
        send(&mut net, "n1", 6..9, secs(1));
        assert_eq!(heard(&net, name), Vec::from_iter(6..9));
        assert_eq!(missed(&net, name), if name == "n5" { 3 } else { 0 });
    }
}

/// Such a version leaves the marks as they are, and appends only its clock.
#[test]
fn a_snapshot_that_an_older_version_has_continued_goes_by_its_clock() {
    let mut net = five(4, |_| ());
    send(&mut net, "n1", 0..3, secs(1));
    let mut snapshot = stop(&mut net, "n5");
    send(&mut net, "n1", 3..9, secs(1));
    snapshot.push(Record::EventClock(LamportTime(6)));
    resume(&mut net, "n5", &snapshot);
    assert_heard(&net, "n5", 6..9);
}

#[test]
fn a_shutdown_releases_coalesced_events() {
    let mut net =
        five(5, |config| (config.serf.user_coalesce_period, config.serf.user_quiescent_period) = (secs(3), secs(1)));
    net.on("n1", |node, now| node.user_event(now, UserEvent { name: b"0", payload: None, coalesce: true })).unwrap();
    net.run_for(ms(100));
    assert_heard(&net, "n5", 0..0);
    net.on("n5", |node, now| node.drain(now));
    assert_heard(&net, "n5", 0..1);
}

#[test]
#[ignore = "slow"]
fn after_quiet_days_no_event_returns_and_a_last_one_is_not_held_up() {
    let mut net = TestNet::wan(3, 6).converged();
    send(&mut net, "n2", 0..3, secs(1));
    net.run_for(secs(50 * HOUR));
    net.crash("n1");
    net.restart("n1");
    net.run_for(secs(2 * HOUR));
    send(&mut net, "n1", 3..4, secs(1));
    send(&mut net, "n2", 4..5, ms(20));
    net.crash("n2");
    net.run_for(secs(3));
    assert_heard(&net, "n1", 3..5);
    assert_heard(&net, "n3", 0..5);
}

#[test]
#[ignore = "slow"]
fn after_an_outage_of_a_day_no_event_is_both_delivered_and_missed() {
    let mut net = TestNet::wan(3, 7).converged();
    net.set_seeds("n3", &["n1"]);
    send(&mut net, "n2", 0..1, secs(10));
    net.partition(&[&["n3"]]);
    send(&mut net, "n2", 1..2, secs(25 * HOUR));
    send(&mut net, "n2", 2..3, secs(60));
    net.heal();
    net.run_for(secs(2 * HOUR));
    assert_heard_or_missed(&net, "n3", 3);
}

/// A version without a cursor has run in between. It has got no event, so it has only listed itself.
#[test]
fn a_quiet_rollback_leaves_the_snapshot_valid() {
    let mut net = five(8, |_| ());
    send(&mut net, "n1", 0..3, secs(1));
    let mut snapshot = stop(&mut net, "n5");
    resume(&mut net, "n5", &snapshot);
    snapshot.push(Record::Alive { name: b"n5"[..].into(), address: net.address("n5") });
    net.crash("n5");
    send(&mut net, "n1", 3..6, secs(1));
    resume(&mut net, "n5", &snapshot);
    assert_heard(&net, "n5", 3..6);
}

#[test]
#[ignore = "heavy"]
fn a_member_that_restarts_often_forgets_old_senders() {
    let mut net = TestNet::tuned(2, 9, |config| {
        (config.serf.snapshot, config.swim.probe_interval) = (true, secs(30));
    })
    .converged();
    send(&mut net, "n1", 0..3, secs(1));
    // Nobody knows these two senders. The second may be recent.
    let heads = ["# head: 0000000000000001 1 1", "# head: 0000000000000002 1 3"];
    let heads = heads.map(|line| Record::parse_line(line.as_bytes()).unwrap().unwrap());
    let mut snapshot = [stop(&mut net, "n2"), heads.to_vec()].concat();
    for (hours, kept) in [(1, [true, true]), (13, [false, true])] {
        let host = net.restart("n2");
        net.world_mut().restore(host, &snapshot);
        net.run_for(secs(hours * HOUR));
        snapshot = net.on("n2", |node, _| node.node().records().map(Record::into_owned).collect());
        net.crash("n2");
        assert_eq!(heads.each_ref().map(|head| snapshot.contains(head)), kept);
    }
}

/// Such a snapshot has only a Lamport time, and the later ones of this member keep that as their floor.
#[test]
#[ignore = "heavy"]
fn a_member_that_began_with_a_snapshot_of_serf_is_told_of_expired_events() {
    let mut net = five(2, |config| config.serf.event_retention = secs(5));
    send(&mut net, "n2", 0..3, ms(100));
    stop(&mut net, "n5");
    resume(&mut net, "n5", &[Record::EventClock(LamportTime(3))]);
    let snapshot = stop(&mut net, "n5");
    send(&mut net, "n1", 10..1010, ms(20));
    resume(&mut net, "n5", &snapshot);
    assert!(missed(&net, "n5") > 0);
    assert_heard_or_missed(&net, "n5", 1000);
}
