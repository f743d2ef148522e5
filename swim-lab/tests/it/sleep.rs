//! Tests machines that are suspended, and clocks that are set: `docs/protocol/membership.md` 10.

use swim_driver::Event;
use swim_sim::{TestNet, ms, secs};

use crate::delivery::{assert_heard, assert_rest, five, send};
use crate::members::stories;
use crate::readers::take;

#[test]
#[ignore = "heavy"]
fn a_suspended_member_gets_the_events_of_its_sleep() {
    stories(3, async |members, rng| {
        members.start(&["a", "b", "c"], rng, |_| ()).await;
        let (sim, mut events) = (members.sim, members.at("c").events());
        let before = swim_driver::Runtime::now(&sim.runtime("c"));
        sim.partition(&[&["c"]]);
        sim.suspend("c", secs(300));
        sim.sleep(secs(60)).await;
        members.at("a").user_event(b"x", None, false).unwrap();
        sim.sleep(secs(240)).await;
        assert_eq!(swim_driver::Runtime::now(&sim.runtime("c")), before);
        sim.heal();
        sim.sleep(secs(30)).await;
        assert_eq!(take(&mut events, 9).await, "x");
    });
}

#[test]
#[ignore = "heavy"]
fn a_member_whose_clocks_all_stood_still_gets_the_events_of_its_pause() {
    // `a` has sent an event before, `b` has not, and `d` is new.
    stories(3, async |members, rng| {
        members.start(&["a", "b", "c"], rng, |_| ()).await;
        let (sim, mut events) = (members.sim, members.at("c").events());
        members.at("a").user_event(b"w", None, false).unwrap();
        sim.sleep(secs(1)).await;
        sim.partition(&[&["c"]]);
        sim.freeze("c", secs(300));
        members.start(&["d"], rng, |_| ()).await;
        for sender in ["a", "b", "d"] {
            members.at(sender).user_event(b"x", None, false).unwrap();
        }
        sim.sleep(secs(300)).await;
        sim.heal();
        sim.sleep(secs(60)).await;
        assert_eq!(take(&mut events, 9).await, "wxxx");
    });
}

#[test]
#[ignore = "heavy"]
fn a_newcomer_that_was_away_gets_no_events_from_before_its_join() {
    stories(3, async |members, rng| {
        members.start(&["a", "b"], rng, |_| ()).await;
        members.at("a").user_event(b"x", None, false).unwrap();
        members.sim.sleep(secs(60)).await;
        members.start(&["c"], rng, |_| ()).await;
        members.sim.partition(&[&["c"]]);
        members.sim.freeze("c", secs(300));
        members.sim.sleep(secs(300)).await;
        members.sim.heal();
        members.sim.sleep(secs(60)).await;
        assert_eq!(members.count("c", |event| matches!(event, Event::User { .. } | Event::Missed { .. })), 0);
    });
}

#[test]
fn a_lease_ends_during_a_suspend() {
    stories(3, async |members, rng| {
        members.start(&["a", "b", "c"], rng, |_| ()).await;
        let leaders = ["a", "b", "c"].map(|name| (name, members.at(name).elect_without_snapshot("job", 3)));
        members.sim.sleep(secs(10)).await;
        let (name, first) = leaders.iter().find(|(_, it)| it.is_local()).unwrap();
        members.sim.suspend(name, secs(20));
        members.sim.sleep(secs(19)).await;
        for _ in 0..500 {
            members.sim.sleep(ms(10)).await;
            assert!(!first.is_local() && leaders.iter().any(|(_, it)| it.is_local()));
        }
    });
}

/// Sets the clock of a member ahead.
fn step(net: &mut TestNet, name: &str, hours: u64) {
    for hours in [0, hours] {
        net.on(name, |node, now| node.note_time_of_day(now, secs(hours * 3600)));
    }
}

#[test]
fn a_step_of_the_clock_frees_no_vote() {
    let mut net = TestNet::lan(3, 1).converged();
    let names = net.names();
    names.iter().for_each(|name| net.on(name, |node, now| node.elect(now, "job", 3)));
    net.run_for(secs(10));
    let leads = |net: &mut TestNet, name| net.on(name, |node, now| node.node().leadership("job")?.lease(now)).is_some();
    let first = names.iter().find(|name| leads(&mut net, name)).unwrap();
    net.partition(&[&[first]]);
    names.iter().filter(|name| *name != first).for_each(|name| step(&mut net, name, 1));
    for _ in 0..500 {
        net.run_for(ms(10));
        assert!(names.iter().filter(|name| leads(&mut net, name)).count() <= 1);
    }
}

#[test]
fn a_step_of_the_clock_neither_ages_events_nor_brings_old_ones() {
    for (hours, stepped) in [(2, &["n1", "n2", "n3", "n4", "new"][..]), (100, &["n1", "new"])] {
        let mut net = five(1, |_| ());
        net.partition(&[&["n5"]]);
        send(&mut net, "n1", 0..3, secs(5));
        net.start("new");
        net.join("new", "n1");
        net.run_for(secs(5));
        stepped.iter().for_each(|name| step(&mut net, name, hours));
        net.run_for(secs(10));
        net.heal();
        net.run_for(secs(60));
        assert_heard(&net, "n5", 0..3);
        assert_heard(&net, "new", 0..0);
        assert_rest(&mut net);
    }
}
