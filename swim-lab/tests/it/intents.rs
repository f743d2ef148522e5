//! Tests join and leave intents in every order in which gossip may deliver them: `docs/protocol/serf.md` section 6.2.
//! `serf.rs` tests the effect of a single intent on each status.

use swim_core::wire;
use swim_core::wire::codec::Codec;
use swim_core::{MemberEvent, Status};
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 62;
const CODECS: [Codec; 2] = [Codec::Native, Codec::Serf];

/// A step of a test: a message about the member `x` that the node `n1` receives, or a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// A message of SWIM's layer: `x` is alive with this incarnation.
    Alive(u32),
    /// A message of SWIM's layer: another member has declared `x` dead at this incarnation.
    Dead(u32),
    /// A message of SWIM's layer: `x` has left at this incarnation.
    Gone(u32),
    /// The intent of `x` to leave, with this Lamport time.
    Leave(u64),
    /// The intent of `x` to join, with this Lamport time.
    Join(u64),
    /// Nothing happens for this many seconds.
    Wait(u64),
}

use Step::{Alive, Dead, Gone, Join, Leave, Wait};

/// Performs `steps` in order. Returns what `n1` then knows about `x`: its status, the Lamport time of its last intent,
/// and the events about it.
fn after(codec: Codec, steps: &[Step]) -> (Option<Status>, Option<u64>, Vec<MemberEvent>) {
    let mut net = TestNet::bench_with(SEED, move |config| {
        if codec == Codec::Serf {
            config.wire = wire::Config::serf();
        }
    });
    let (y, x) = (net.member("y"), net.puppet("x"));
    for step in steps {
        let said = match *step {
            Alive(incarnation) => x.alive(incarnation),
            Dead(incarnation) => y.dead("x", incarnation),
            Gone(incarnation) => x.dead("x", incarnation),
            Leave(time) => y.leave_intent("x", time),
            Join(time) => y.join_intent("x", time),
            Wait(seconds) => {
                net.run_for(secs(seconds));
                continue;
            }
        };
        net.tell(&y, "n1", said);
    }
    let time = net["n1"].member(b"x").map(|member| member.status_time().0);
    let events = net.member_events("n1", "x").into_iter().map(|(_, kind)| kind).collect();
    (net.status_at("n1", "x"), time, events)
}

fn permutations(steps: &[Step]) -> Vec<Vec<Step>> {
    let Some((first, rest)) = steps.split_first() else { return vec![vec![]] };
    let mut all = Vec::new();
    for shorter in permutations(rest) {
        for place in 0..=shorter.len() {
            let mut longer = shorter.clone();
            longer.insert(place, *first);
            all.push(longer);
        }
    }
    all
}

/// While a member is alive, the intent with the highest Lamport time counts. It makes no difference in which order or
/// how often the intents arrive, or whether they arrive before or after the member's alive message.
#[test]
fn the_latest_intent_counts_in_every_order() {
    #[rustfmt::skip]
    let table: [(&[Step], Status, u64); 5] = [
        (&[Alive(1), Leave(7), Join(6)],                     Status::Leaving, 7),
        (&[Alive(1), Leave(7), Join(8)],                     Status::Alive,   8),
        (&[Alive(1), Leave(7), Join(6), Join(8)],            Status::Alive,   8),
        (&[Alive(1), Leave(5), Join(6), Leave(7)],           Status::Leaving, 7),
        (&[Alive(1), Leave(7), Leave(7), Join(6), Join(6)],  Status::Leaving, 7),
    ];
    for codec in CODECS {
        for (steps, status, time) in table {
            for order in permutations(steps) {
                let expected = (Some(status), Some(time), vec![MemberEvent::Join]);
                assert_eq!(after(codec, &order), expected, "{order:?}, {codec:?}");
            }
        }
    }
}

/// Cases in which the order of the messages matters: intents with equal Lamport times, and members that leave or fail,
/// and may return, between two intents.
#[test]
fn orders_that_matter() {
    use MemberEvent as E;
    #[rustfmt::skip]
    let table: [(&[Step], Status, u64, &[E]); 19] = [
        // If two intents have the same Lamport time, the one that arrives first counts.
        (&[Alive(1), Leave(7), Join(7)],                     Status::Leaving, 7, &[E::Join]),
        (&[Alive(1), Join(7), Leave(7)],                     Status::Alive,   7, &[E::Join]),
        (&[Leave(7), Join(7), Alive(1)],                     Status::Leaving, 7, &[E::Join]),
        (&[Join(7), Leave(7), Alive(1)],                     Status::Alive,   7, &[E::Join]),
        // When SWIM reports that a member is dead, the intents received so far decide whether its status becomes left
        // or failed. A later leave intent still changes failed to left.
        (&[Alive(1), Leave(7), Gone(1)],                     Status::Left,    7, &[E::Join, E::Leave]),
        (&[Alive(1), Dead(1), Leave(7)],                     Status::Left,    7, &[E::Join, E::Failed, E::Leave]),
        (&[Leave(7), Alive(1), Gone(1)],                     Status::Left,    7, &[E::Join, E::Leave]),
        (&[Alive(1), Join(8), Leave(7), Dead(1)],            Status::Failed,  8, &[E::Join, E::Failed]),
        (&[Alive(1), Leave(7), Join(8), Dead(1)],            Status::Failed,  8, &[E::Join, E::Failed]),
        (&[Alive(1), Leave(7), Dead(1), Join(8)],            Status::Left,    8, &[E::Join, E::Leave]),
        (&[Alive(1), Dead(1), Join(8), Leave(7)],            Status::Failed,  8, &[E::Join, E::Failed]),
        (&[Alive(1), Dead(1), Leave(7), Leave(7)],           Status::Left,    7, &[E::Join, E::Failed, E::Leave]),
        // After a member has returned, an intent counts only if its Lamport time is higher than that of all intents
        // received before.
        (&[Alive(1), Leave(7), Gone(1), Alive(2)],           Status::Alive,   7, &[E::Join, E::Leave, E::Join]),
        (&[Alive(1), Leave(7), Gone(1), Alive(2), Leave(7)], Status::Alive,   7, &[E::Join, E::Leave, E::Join]),
        (&[Alive(1), Leave(7), Gone(1), Alive(2), Join(9), Leave(8)],
                                                             Status::Alive,   9, &[E::Join, E::Leave, E::Join]),
        (&[Alive(1), Dead(1), Alive(2), Leave(7)],           Status::Leaving, 7, &[E::Join, E::Failed, E::Join]),
        (&[Alive(1), Dead(1), Alive(2), Leave(7), Join(8)],  Status::Alive,   8, &[E::Join, E::Failed, E::Join]),
        // A member returns and is then reported dead again. If a newer leave intent has arrived since its return, it
        // counts as left, and otherwise as failed.
        (&[Alive(1), Leave(7), Gone(1), Alive(2), Leave(9), Dead(2)],
                                                             Status::Left,    9, &[E::Join, E::Leave, E::Join, E::Leave]),
        (&[Alive(1), Leave(7), Gone(1), Alive(2), Leave(6), Dead(2)],
                                                             Status::Failed,  7, &[E::Join, E::Leave, E::Join, E::Failed]),
    ];
    for codec in CODECS {
        for (steps, status, time, events) in table {
            let expected = (Some(status), Some(time), events.to_vec());
            assert_eq!(after(codec, steps), expected, "{steps:?}, {codec:?}");
        }
    }
}

/// An intent about an unknown member is kept for five minutes. A newer one replaces it, and is kept for five minutes
/// from then on. An older or repeated one is ignored (docs/protocol/serf.md 6.2, upsert; 6.3). Expired intents are
/// removed every 15 seconds.
#[test]
fn intents_about_strangers_count_for_five_minutes() {
    #[rustfmt::skip]
    let table: [(&[Step], Status); 6] = [
        (&[Leave(7), Wait(299), Alive(1)],                       Status::Leaving),
        (&[Leave(7), Wait(316), Alive(1)],                       Status::Alive),
        (&[Leave(7), Wait(200), Leave(8), Wait(299), Alive(1)],  Status::Leaving),
        (&[Leave(7), Wait(200), Leave(7), Wait(116), Alive(1)],  Status::Alive),
        (&[Leave(7), Wait(200), Join(6), Wait(116), Alive(1)],   Status::Alive),
        (&[Join(8), Wait(316), Leave(7), Alive(1)],              Status::Leaving), // the join has been forgotten
    ];
    for codec in CODECS {
        for (steps, status) in table {
            assert_eq!(after(codec, steps).0, Some(status), "{steps:?}, {codec:?}");
        }
    }
}

/// A false leave intent about a live member reaches all members, and the live member soon refutes it
/// (docs/protocol/serf.md 6.2, row 3).
#[test]
fn a_false_leave_is_called_off_everywhere() {
    for codec in CODECS {
        let mut net = TestNet::tuned(12, SEED, move |config| {
            if codec == Codec::Serf {
                config.wire = wire::Config::serf();
            }
        });
        net = net.converged();
        let liar = net.puppet("liar");
        let time = net["n3"].summary().member_time.0;
        net.tell(&liar, "n9", liar.leave_intent("n3", time + 40));
        if codec == Codec::Serf {
            assert_eq!(net.status_at("n9", "n3"), Some(Status::Leaving));
        }
        net.run_until(TestNet::all_agree, secs(20));
        net.run_for(secs(60));
        for name in net.names() {
            let member = net[name.as_str()].member(b"n3").expect("n3 is still listed");
            assert_eq!((member.status(), member.status_time().0), (Status::Alive, time + 41), "{name}");
            assert_eq!(net.member_events(&name, "n3").len(), 1, "{name}: an intent is no event");
        }
    }
}

/// A member repeatedly leaves and restarts without a snapshot. Each time, all others list it as left, not as failed,
/// because the Lamport time of each leave intent is higher than that of all earlier intents (docs/protocol/serf.md 5,
/// 7, 8). The events about the member are not checked: sometimes the intent arrives after SWIM's dead message (6.2,
/// quirk).
#[test]
#[ignore = "heavy"]
fn who_comes_back_can_leave_again() {
    for codec in CODECS {
        let mut net = TestNet::tuned(8, SEED, move |config| {
            if codec == Codec::Serf {
                config.wire = wire::Config::serf();
            }
        });
        net = net.converged();
        for life in 1..=3 {
            net.leave("n5");
            net.run_for(secs(15));
            net.crash("n5");
            for name in net.names() {
                assert_eq!(net.status_at(&name, "n5"), Some(Status::Left), "{name}, life {life}, {codec:?}");
            }
            net.run_for(secs(if life == 2 { 120 } else { 5 }));
            net.restart("n5");
            net.join("n5", "n2");
            net.run_until(TestNet::all_agree, secs(30));
            // Members may still remember the intent from the earlier leave. It must no longer have any effect.
            net.run_for(secs(90));
            assert!(net.all_agree(), "life {life}, {codec:?}\n{net:?}");
        }
    }
}

/// An intent spreads through the cluster only once. When it is sent again, no member passes it on
/// (docs/protocol/serf.md 6.2, rebroadcast).
#[test]
fn a_repeated_intent_is_not_passed_on() {
    let mut net = TestNet::lan(6, SEED).converged();
    let y = net.puppet("y");
    for (repetition, passed_on) in [(0, true), (1, false), (2, false)] {
        let sent = |net: &TestNet| net.names().iter().map(|name| net.stats(name).serf_messages_sent).sum::<u64>();
        let before = sent(&net);
        net.tell(&y, "n1", y.leave_intent("stranger", 70));
        net.run_for(secs(10));
        assert_eq!(sent(&net) > before, passed_on, "repetition {repetition}");
        assert!(net.names().iter().all(|name| net[name.as_str()].summary().member_time.0 == 71));
        net.run_for(ms(1));
    }
}

/// `n3` is pruned while it runs. Its successor starts during the wait for its leave, or after it has been forgotten.
#[test]
fn a_prune_does_not_hide_the_next_process() {
    for (wait, leaves) in [(ms(100), true), (ms(100), false), (secs(10), false)] {
        let mut net = TestNet::lan(3, 1).converged();
        net.force_leave("n1", "n3", true);
        net.run_for(wait);
        if leaves {
            net.leave("n3");
            net.run_for(secs(2));
        }
        net.crash("n3");
        net.restart("n3");
        net.join("n3", "n1");
        net.run_for(secs(20));
        for name in ["n1", "n2"] {
            assert_eq!(net.status_at(name, "n3"), Some(Status::Alive), "at {name}, after {wait:?}, leaves: {leaves}");
            assert_eq!(net.member_events(name, "n3").last().map(|(_, kind)| *kind != MemberEvent::Reap), Some(true));
        }
    }
}

/// A member that is paused refutes only after the others would have forgotten it.
#[test]
fn a_prune_does_not_hide_a_member_that_refutes() {
    for pause in [secs(0), secs(20)] {
        let mut net = patient();
        net.pause("n3", pause);
        net.force_leave("n1", "n3", true);
        net.run_for(secs(120));
        for name in ["n1", "n2"] {
            assert_eq!(net.status_at(name, "n3"), Some(Status::Alive), "at {name}, after {pause:?}");
        }
    }
}

#[test]
fn a_pruned_member_that_hangs_is_forgotten_once_it_has_failed() {
    let mut net = patient();
    net.pause("n3", secs(600));
    net.force_leave("n1", "n3", true);
    net.run_for(secs(40));
    assert_eq!([net.status_at("n1", "n3"), net.status_at("n2", "n3")], [None, None]);
}

fn patient() -> TestNet {
    TestNet::tuned(3, 1, |config| config.swim.stall_tolerance = Some(secs(30))).converged()
}
