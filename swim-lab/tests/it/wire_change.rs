//! A running cluster leaves Serf's wire format, or gets a label.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use core::assert_matches;
use core::ops::Range;
use std::collections::BTreeSet;

use futures_lite::future::zip;
use swim_core::{Codec, Key, Label};
use swim_driver::{Event, Options, Status};
use swim_sim::rng::Rng;
use swim_sim::{ms, secs};

use crate::members::{Members, NAMES, stories, stories_of};

fn on_serfs_wire(options: &mut Options) {
    (options.config.wire.codec, options.config.adopt_wire) = (Codec::Serf, true);
    options.config.wire.keyring.add(Key::new(&[1; 32]).unwrap()).unwrap();
}

fn is_about_members(event: &Event) -> bool {
    matches!(event, Event::Member { .. } | Event::Restarted { .. } | Event::Isolated { .. })
}

fn reboot(all: &Members<'_>, name: &str) {
    all.sim.crash(name);
    all.sim.restart(name);
}

/// Waits until these members list each other, and no others, as alive on this wire.
async fn settle(all: &Members<'_>, names: &[&str], codec: Codec) {
    let view = |name: &str| {
        let alive = all.at(name).members().into_iter().filter(|it| it.status == Status::Alive);
        (
            all.at(name).config().wire.codec,
            alive.filter(|it| it.generation.is_some() == (codec == Codec::Native)).count(),
        )
    };
    for waited in 0.. {
        all.sim.sleep(secs(2)).await;
        let Some(odd) = names.iter().find(|name| view(name) != (codec, names.len())) else { return };
        assert!(waited < 90, "{odd} of {} has {:?}", names.len(), view(odd));
    }
}

/// Changes the wire under a stream of events. Each bit of `faults` adds one, at a random moment around the change.
async fn change(all: &Members<'_>, rng: &mut Rng, size: usize, faults: u64) {
    let (sim, has) = (all.sim, |bit: u32| faults >> bit & 1 == 1);
    let mut names = Vec::from_iter((0..size).map(|n| NAMES.get(n).copied().unwrap_or_else(|| format!("m{n}").leak())));
    let directory = tempfile::tempdir().unwrap();
    let has_snapshots = rng.chance(0.5) && size <= 20;
    let adjust = |options: &mut Options| {
        on_serfs_wire(options);
        options.snapshot = has_snapshots.then(|| directory.path().join(options.config.name.to_string()));
    };
    all.start(&names, rng, adjust).await;
    settle(all, &names, Codec::Serf).await;
    let before = Vec::from_iter(names.iter().map(|name| all.count(name, is_about_members)));
    let [asker, second, paused, restarted] = [(); 4].map(|()| names[rng.below(size as u64) as usize]);
    let cut = Vec::from_iter(names.iter().copied().filter(|_| rng.chance(0.3)));
    let mut steady = names.clone();
    steady.retain(|name| !(has(0) && *name == asker || has(3) && *name == restarted));
    all.lose(if has(6) { [0.05, 0.3][rng.below(2) as usize] } else { 0.0 });

    let ask = |name: &str| {
        let cluster = all.at(name);
        swim_driver::Runtime::spawn(&sim.runtime(name), async move { _ = cluster.use_native_wire().await });
    };
    // A fault before the last answer would mostly just prevent the change. So most begin with the first notice.
    let (mut sent, mut random) = (0_u32, Rng::new(rng.next_u64()));
    let disturb = async {
        sim.sleep(secs(1)).await;
        ask(asker);
        if has(4) {
            ask(second);
        }
        let latest = sim.clock() + ms(rng.below(6000));
        while sim.clock() < latest && all.at(asker).config().wire.codec == Codec::Serf {
            sim.sleep(ms(1) / 10).await;
        }
        let (first, outage) = (rng.below(6) as u32, ms(500 << rng.below(8)));
        for bit in (first..first + 6).map(|bit| bit % 6).filter(|bit| has(*bit)) {
            match bit {
                0 => sim.crash(asker),
                1 => sim.pause(paused, outage),
                2 => sim.partition(&[&cut]),
                3 => reboot(all, restarted),
                5 => all.launch("newcomer", adjust),
                _ => {}
            }
            if rng.chance(0.3) {
                sim.sleep(ms(rng.below(300))).await;
            }
        }
        sim.sleep(outage).await;
    };
    let talk = async {
        for _ in 0..60 {
            let sender = steady[random.below(steady.len() as u64) as usize];
            if !(has(1) && sender == paused) {
                all.at(sender).user_event(sent.to_be_bytes(), None, false).expect("it is accepted");
                sent += 1;
            }
            sim.sleep(ms(100)).await;
        }
    };
    zip(disturb, talk).await;
    sim.heal();
    all.lose(0.0);
    if !sim.is_running(asker) {
        sim.restart(asker);
    }
    names.extend(has(5).then_some("newcomer"));
    sim.sleep(secs(20)).await;
    if names.iter().all(|name| all.at(name).config().wire.codec == Codec::Serf) {
        assert_ne!(faults, 0, "nothing stood in the way");
        settle(all, &names, Codec::Serf).await;
        ask(second);
    }
    settle(all, &names, Codec::Native).await;

    let events = |name| {
        Vec::from_iter(
            all.log(name)
                .into_iter()
                .filter_map(|it| if let Event::User { name, .. } = it { Some(name) } else { None }),
        )
    };
    for waited in 0.. {
        let Some(odd) = steady.iter().find(|name| events(name).len() < sent as usize) else { break };
        assert!(waited < 40, "{odd} of {size} has {} events of {sent}, faults {faults:07b}", events(odd).len());
        sim.sleep(secs(1)).await;
    }
    for name in &names {
        assert_eq!(BTreeSet::from_iter(events(name)).len(), events(name).len(), "{name} has an event twice");
    }
    if faults & !(1 << 4) == 0 {
        assert_eq!(Vec::from_iter(names.iter().map(|name| all.count(name, is_about_members))), before);
    }
    if has_snapshots {
        sim.sleep(secs(2)).await;
        names.iter().for_each(|name| reboot(all, name));
        settle(all, &names, Codec::Native).await;
    }
    names.iter().for_each(|name| sim.crash(name));
}

fn changes(seeds: Range<u64>, size_max: u64) {
    stories_of(seeds, async |all, rng| {
        let most = if rng.chance(0.05) { size_max } else { 12 };
        let (size, faults) = (3 + rng.below(most - 2), rng.below(128) & (rng.below(128) | rng.below(128)));
        change(all, rng, size as usize, faults).await;
    });
}

#[test]
#[ignore = "heavy"]
fn nobody_notices_the_change() {
    stories(3, async |all, rng| change(all, rng, 8, 0).await);
}

#[test]
#[ignore = "heavy"]
fn a_change_ends_in_one_cluster() {
    changes(0..24, 12);
}

#[test]
#[ignore = "experiment: takes minutes"]
fn a_thousand_changes_end_in_one_cluster() {
    let first = std::env::var("SEED").map_or(0, |seed| seed.parse().unwrap());
    changes(first..first + 1000, 100);
}

#[test]
#[ignore = "experiment: takes minutes"]
fn a_thousand_members_change() {
    stories(1, async |all, rng| change(all, rng, 1000, 0).await);
}

/// Sends `before` events a second on Serf's wire, and `after` events a second from the change on. Returns how many
/// deliveries of the events of each wire are missing.
async fn flood(all: &Members<'_>, rng: &mut Rng, before: u32, after: u32) -> [usize; 2] {
    all.start(&NAMES, rng, on_serfs_wire).await;
    settle(all, &NAMES, Codec::Serf).await;
    let is_native = |name: &str| all.at(name).config().wire.codec == Codec::Native;
    let mut sent = [0; 2];
    let talk = async {
        let mut left = 2 * after;
        while left > 0 {
            let sender = NAMES[rng.below(NAMES.len() as u64) as usize];
            let wire = usize::from(is_native(sender));
            sent[wire] += usize::from(all.at(sender).user_event(format!("{wire}-{}", sent[wire]), None, false).is_ok());
            left -= u32::from(is_native("a"));
            all.sim.sleep(secs(1) / if is_native("a") { after } else { before }).await;
        }
    };
    let change = async {
        all.sim.sleep(secs(2)).await;
        all.at("a").use_native_wire().await.unwrap();
    };
    zip(talk, change).await;
    all.sim.sleep(secs(40)).await;

    let mut missing = sent.map(|count| count * NAMES.len());
    for member in NAMES {
        let mut seen = BTreeSet::new();
        for event in all.log(member) {
            if let Event::User { name, .. } = event {
                missing[usize::from(name[0] - b'0')] -= 1;
                assert!(seen.insert(name), "{member} has an event twice");
            }
        }
    }
    missing
}

/// Events that are still on their way without a number arrive, although the flood advances the clock past them.
#[test]
#[ignore = "heavy"]
fn a_flood_after_the_change_displaces_no_event() {
    stories(3, async |all, rng| assert_eq!(flood(all, rng, 100, 1000).await, [0, 0]));
}

#[test]
fn each_obstacle_is_named_and_nothing_changes() {
    stories(1, async |all, rng| {
        all.start(&NAMES, rng, |options| {
            on_serfs_wire(options);
            options.config.adopt_wire = options.config.name != "b";
            if options.config.name == "c" {
                options.config.wire.keyring.add(Key::new(&[2; 16]).unwrap()).unwrap();
            }
        })
        .await;
        all.sim.crash("d");
        all.sim.sleep(secs(40)).await;
        all.sim.pause("e", secs(4));
        let error = all.at("a").use_native_wire().await.unwrap_err();
        for text in ["b: its wire format is fixed", "c: it has a key of 16", "d: it has failed"] {
            assert!(error.to_string().contains(text), "{error}");
        }
        assert_eq!(error.obstacles.len(), 3, "a member that is late is asked again");
        settle(all, &["a", "b", "c", "e"], Codec::Serf).await;
    });
}

#[test]
#[ignore = "heavy"]
fn a_forgotten_seed_does_not_pull_the_cluster_back() {
    stories(6, async |all, rng| {
        let (rest, guess) = (&NAMES[1..], if rng.chance(0.5) { Codec::Serf } else { Codec::Native });
        all.start(&NAMES, rng, |options| {
            options.config.adopt_wire = options.config.name != "a";
            options.config.wire.codec = if options.config.adopt_wire { guess } else { Codec::Serf };
        })
        .await;
        settle(all, &NAMES, Codec::Serf).await;
        all.at("a").leave().await.unwrap();
        all.sim.crash("a");
        all.sim.sleep(secs(5)).await;
        all.at("b").use_native_wire().await.unwrap();
        for name in NAMES {
            reboot(all, name);
            all.sim.sleep(secs(40)).await;
            settle(all, rest, Codec::Native).await;
        }
        all.sim.sleep(secs(300)).await;
        settle(all, rest, Codec::Native).await;
    });
}

#[test]
#[ignore = "heavy"]
fn a_label_comes_in_by_rounds() {
    for codec in [Codec::Native, Codec::Serf] {
        stories(1, async |all, rng| {
            let round = |label: &'static str, second: Option<&'static str>| {
                move |options: &mut Options| {
                    on_serfs_wire(options);
                    let wire = &mut options.config.wire;
                    (wire.codec, wire.label, wire.second_label) = (codec, label.into(), second.map(Label::from));
                }
            };
            all.start(&NAMES, rng, round("", None)).await;
            for (label, second) in [("", Some("blue")), ("blue", Some("")), ("blue", None)] {
                for name in NAMES {
                    all.at(name).leave().await.unwrap();
                    all.sim.crash(name);
                    all.start(&[name], rng, round(label, second)).await;
                    settle(all, &NAMES, codec).await;
                    assert!(NAMES.iter().all(|name| all.count(name, |it| matches!(it, Event::Rejected { .. })) == 0));
                }
            }
            all.start(&["stranger"], rng, round("", Some("blue"))).await;
            assert_eq!(all.at("stranger").members().len(), 1);
        });
    }
}

#[test]
#[ignore = "heavy"]
fn no_member_is_rejected_during_the_change() {
    stories(10, async |all, rng| {
        all.start(&NAMES, rng, on_serfs_wire).await;
        all.at("a").use_native_wire().await.unwrap();
        all.sim.sleep(secs(60)).await;
        assert_eq!(NAMES.map(|name| all.count(name, |event| matches!(event, Event::Rejected { .. }))), [0; 5]);
    });
}

#[test]
#[ignore = "heavy"]
fn the_only_seed_follows_its_cluster_although_it_guesses_the_native_wire() {
    let with_one_seed = |options: &mut Options| {
        on_serfs_wire(options);
        options.seeds.truncate(1);
    };
    stories(3, async |all, rng| {
        all.start(&NAMES, rng, with_one_seed).await;
        all.sim.crash("a");
        all.sim.sleep(secs(30)).await;
        all.launch("a", |options| {
            with_one_seed(options);
            options.config.wire.codec = Codec::Native;
        });
        settle(all, &NAMES, Codec::Serf).await;
    });
}

#[test]
#[ignore = "heavy"]
fn a_restarted_member_learns_from_others_who_has_failed() {
    stories(3, async |all, rng| {
        all.start(&NAMES, rng, on_serfs_wire).await;
        all.sim.crash("e");
        all.sim.sleep(secs(120)).await;
        reboot(all, "c");
        settle(all, &NAMES[..4], Codec::Serf).await;
        assert!(all.at("c").member(b"e").is_none());
        let obstacles = all.at("c").use_native_wire().await.unwrap_err().obstacles;
        assert_matches!(&obstacles[..], [(name, text)] if name.as_bytes() == b"e" && text.contains("failed"));
        all.at("c").force_leave(b"e", false).await.unwrap();
        all.sim.sleep(secs(5)).await;
        all.at("c").use_native_wire().await.unwrap();
    });
}
