//! Tests which events a member is owed if all its clocks have stood still, and that a newcomer is not taken for such a
//! member: `docs/protocol/repair.md` 7.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use core::time::Duration;

use swim_driver::Event;
use swim_sim::rng::Rng;
use swim_sim::{ms, secs};

use crate::members::{Members, stories};

/// Longer than any member has run before it.
const PAUSE: Duration = Duration::from_secs(400);
const SEEDS: u64 = 12;

/// The sorted names of the events that a member has got, with `?` for each missed one.
pub(crate) fn heard_by(members: &Members<'_>, name: &str) -> String {
    let mut names = Vec::new();
    for event in members.log(name) {
        if let Event::User { name, .. } = event {
            names.push(String::from_utf8_lossy(&name).into_owned());
        } else if let Event::Missed { count } = event {
            names.push("?".repeat(count as usize));
        }
    }
    names.sort();
    names.concat()
}

pub(crate) fn send(members: &Members<'_>, sender: &str, name: &str) {
    members.at(sender).user_event(name.as_bytes(), None, false).unwrap();
}

pub(crate) async fn stop(members: &Members<'_>, names: &[&str]) {
    for name in names {
        members.take(name).shutdown().await;
        members.sim.stop(name).await;
    }
}

/// Pauses the `frozen` machines, and restarts each group of the `deploy` meanwhile. `d` sends `x` before that, and then
/// `a` and `d` send `y` and `z`.
async fn pause(members: &Members<'_>, frozen: &[&str], deploy: &[&[&str]], rng: &mut Rng) {
    let sim = members.sim;
    sim.sleep(ms(rng.below(2000))).await;
    let end = sim.clock() + PAUSE;
    sim.partition(&[frozen]);
    frozen.iter().for_each(|name| sim.freeze(name, PAUSE));
    sim.sleep(secs(10)).await;
    send(members, "d", "x");
    for group in deploy {
        stop(members, group).await;
        members.start(group, rng, |_| ()).await;
    }
    sim.sleep(secs(60)).await;
    send(members, "a", "y");
    send(members, "d", "z");
    sim.sleep(end - sim.clock()).await;
    sim.heal();
    sim.sleep(secs(90)).await;
}

#[test]
#[ignore = "heavy"]
fn a_deploy_during_the_pause_hides_no_event() {
    let deploys: [(&[&[&str]], &str); 3] =
        [(&[&["a"], &["b"]], "xyz"), (&[&["a", "b"]], "xyz"), (&[&["a"], &["b"], &["d"]], "?yz")];
    for (deploy, expected) in deploys {
        stories(SEEDS, async |members, rng| {
            members.start(&["a", "b", "c", "d"], rng, |_| ()).await;
            pause(members, &["c"], deploy, rng).await;
            assert_eq!(heard_by(members, "c"), expected, "{deploy:?}");
        });
    }
}

#[test]
#[ignore = "heavy"]
fn a_member_that_is_never_accused_gets_the_events_of_its_pause() {
    // Unless it `is_cut` off, the last event comes by itself, and shows the gap. Its first requests are lost.
    for is_cut in [true, false] {
        stories(SEEDS, async |members, rng| {
            let sim = members.sim;
            members.start(&["a", "c"], rng, |options| options.config.swim.stall_tolerance = Some(secs(3600))).await;
            sim.sleep(ms(rng.below(2000))).await;
            sim.partition(&[&["c"]]);
            sim.freeze("c", secs(100));
            sim.sleep(secs(10)).await;
            ["x", "y"].iter().for_each(|name| send(members, "a", name));
            sim.sleep(secs(90)).await;
            if !is_cut {
                sim.heal();
                sim.network().cut(sim.address("c"), sim.address("a"));
            }
            send(members, "a", "z");
            sim.sleep(ms(2500)).await;
            sim.heal();
            sim.sleep(secs(60)).await;
            assert_eq!(heard_by(members, "c"), "xyz");
        });
    }
}

#[test]
#[ignore = "heavy"]
fn the_lamport_clocks_may_begin_anew_during_the_pause() {
    stories(SEEDS, async |members, rng| {
        members.start(&["a", "b", "d"], rng, |_| ()).await;
        (0..5).for_each(|_| send(members, "b", "old"));
        members.sim.sleep(secs(5)).await;
        members.start(&["c"], rng, |_| ()).await;
        members.sim.sleep(secs(60)).await;
        pause(members, &["c"], &[&["a", "b", "d"]], rng).await;
        assert_eq!(heard_by(members, "c"), "yz", "`x` has ended with all that had it");
    });
}

#[test]
#[ignore = "heavy"]
fn machines_that_were_paused_together_do_not_mislead_each_other() {
    stories(SEEDS, async |members, rng| {
        let frozen = ["c", "e", "f", "g"];
        members.start(&[&["a", "b", "d"], &frozen[..]].concat(), rng, |_| ()).await;
        pause(members, &frozen, &[&["a"], &["b"]], rng).await;
        assert_eq!(frozen.map(|name| heard_by(members, name)), ["xyz"; 4]);
    });
}

#[test]
#[ignore = "heavy"]
fn a_member_whose_clock_is_ahead_learns_of_its_pause_from_its_accusers() {
    stories(SEEDS, async |members, rng| {
        members.start(&["a", "b", "d"], rng, |_| ()).await;
        ["a", "b", "d"].iter().for_each(|name| members.sim.freeze(name, PAUSE * 2));
        members.sim.sleep(PAUSE * 2 + secs(10)).await;
        members.start(&["c"], rng, |_| ()).await;
        pause(members, &["c"], &[], rng).await;
        assert_eq!(heard_by(members, "c"), "xyz");
    });
}

#[test]
#[ignore = "heavy"]
fn seeds_that_begin_anew_get_no_old_events_although_they_are_taken_for_failed() {
    stories(SEEDS, async |members, rng| {
        let sim = members.sim;
        members.start(&["a", "b", "c", "d", "e"], rng, |_| ()).await;
        ["c", "d", "e"].iter().for_each(|name| (0..3).for_each(|_| send(members, name, "old")));
        sim.sleep(secs(100)).await;
        stop(members, &["a", "b"]).await;
        sim.partition(&[&["a", "b"]]);
        members.start(&["a", "b"], rng, |_| ()).await;
        // `b` is away for a while, and the clusters meet before or after its return.
        let away = ms(4000 + rng.below(8000));
        if rng.below(2) == 0 {
            sim.heal();
            sim.pause("b", away);
        } else {
            sim.partition(&[&["b"]]);
        }
        sim.sleep(away).await;
        sim.heal();
        sim.sleep(secs(90)).await;
        send(members, "c", "new");
        sim.sleep(secs(1)).await;
        assert_eq!(["a", "b"].map(|name| heard_by(members, name)), ["new"; 2]);
    });
}

#[test]
#[ignore = "heavy"]
fn a_member_that_was_paused_for_days_brings_no_old_events() {
    stories(2, async |members, rng| {
        let (sim, pause) = (members.sim, secs(25 * 3600));
        members.start(&["a", "c", "d"], rng, |_| ()).await;
        send(members, "d", "old");
        sim.sleep(secs(5)).await;
        sim.partition(&[&["c"]]);
        sim.freeze("c", pause);
        stop(members, &["d"]).await;
        sim.sleep(pause - secs(600)).await;
        members.start(&["b"], rng, |_| ()).await;
        stop(members, &["a"]).await;
        members.start(&["a"], rng, |_| ()).await;
        send(members, "b", "x");
        sim.sleep(secs(600)).await;
        sim.heal();
        sim.sleep(secs(200)).await;
        assert_eq!(["a", "b", "c"].map(|name| heard_by(members, name)), ["x", "x", "oldx"]);
    });
}

#[test]
#[ignore = "heavy"]
fn a_newcomer_whose_seed_has_just_woken_gets_no_events_of_that_pause() {
    stories(SEEDS, async |members, rng| {
        let sim = members.sim;
        members.start(&["a", "c", "d"], rng, |_| ()).await;
        sim.partition(&[&["c", "d"]]);
        sim.freeze("a", PAUSE);
        sim.sleep(secs(10)).await;
        send(members, "d", "x");
        sim.sleep(PAUSE).await;
        members.launch("e", |_| ());
        sim.partition(&[&["c", "d"]]);
        sim.sleep(secs(10)).await;
        sim.heal();
        sim.sleep(secs(90)).await;
        assert_eq!(["a", "e"].map(|name| heard_by(members, name)), ["x", ""]);
    });
}

#[test]
#[ignore = "heavy"]
fn a_member_that_catches_up_merges_the_events_of_many_senders() {
    stories(3, async |members, rng| {
        let sim = members.sim;
        let as_in_the_agent = |options: &mut swim_driver::Options| {
            options.config.serf.user_coalesce_period = secs(3);
            options.config.serf.user_quiescent_period = secs(1);
        };
        members.start(&["a", "b", "c", "d"], rng, as_in_the_agent).await;
        sim.partition(&[&["c"]]);
        for _ in 0..4 {
            sim.sleep(secs(10)).await;
            for sender in ["a", "b", "d"] {
                members.at(sender).user_event(b"x", None, true).unwrap();
                sim.sleep(ms(50)).await;
            }
        }
        sim.sleep(secs(10)).await;
        sim.heal();
        sim.sleep(secs(60)).await;
        assert_eq!(["a", "c"].map(|name| heard_by(members, name)), ["xxxx"; 2]);
    });
}

#[test]
#[ignore = "slow"]
fn an_event_that_is_sent_right_after_a_pause_of_days_is_new() {
    stories(1, async |members, rng| {
        let (sim, pause) = (members.sim, secs(25 * 3600));
        members.start(&["a", "c"], rng, |_| ()).await;
        send(members, "c", "old");
        sim.sleep(secs(5)).await;
        sim.partition(&[&["c"]]);
        sim.freeze("c", pause);
        sim.sleep(pause - secs(600)).await;
        members.start(&["b"], rng, |_| ()).await;
        stop(members, &["a"]).await;
        members.start(&["a"], rng, |_| ()).await;
        sim.sleep(secs(600)).await;
        send(members, "c", "x");
        sim.heal();
        sim.sleep(secs(200)).await;
        assert_eq!(["a", "b"].map(|name| heard_by(members, name)), ["x"; 2]);
    });
}

#[test]
#[ignore = "heavy"]
fn members_that_were_paused_together_get_the_events_of_members_with_new_names() {
    for paused in [&["c", "d"][..], &["c", "d", "e", "f"]] {
        stories(4, async |members, rng| {
            let sim = members.sim;
            members.start(&[&["a", "b"], paused].concat(), rng, |_| ()).await;
            sim.partition(&[paused]);
            paused.iter().for_each(|name| sim.freeze(name, PAUSE));
            stop(members, &["a", "b"]).await;
            members.start(&["a", "b"], rng, |it| it.config.name = format!("new-{}", it.config.name).into()).await;
            send(members, "a", "x");
            sim.sleep(PAUSE + secs(30)).await;
            sim.heal();
            sim.sleep(secs(120)).await;
            for name in paused {
                assert_eq!(heard_by(members, name), "x", "{name} of {paused:?}");
            }
        });
    }
}
