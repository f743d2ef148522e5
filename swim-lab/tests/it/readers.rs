//! Tests what the readers of a program get across its restarts: `docs/protocol/repair.md` 7.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use futures_lite::future::poll_once;
use swim_driver::{Cluster, EVENTS_MAX, Event, Events, Options};
use swim_sim::{Simulated, Simulation, ms, run, secs};

struct Scene<'a> {
    sim: &'a Simulation,
    disks: std::path::PathBuf,
}

/// Plays a story with the seed `a`, which has a snapshot like all members.
fn story(play: impl AsyncFnOnce(&Scene<'_>, Cluster<Simulated>)) {
    let disks = tempfile::tempdir().unwrap();
    run(1, async |sim| {
        ["a", "b", "c", "d"].iter().for_each(|name| sim.node(name, |_| core::future::pending::<()>()));
        let scene = Scene { sim, disks: disks.path().to_owned() };
        play(&scene, scene.start("a").await).await;
    });
}

impl Scene<'_> {
    async fn start(&self, name: &str) -> Cluster<Simulated> {
        self.start_at(name, name, "a").await
    }

    async fn start_at(&self, machine: &str, name: &str, seed: &str) -> Cluster<Simulated> {
        let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
        options.snapshot = Some(self.disks.join(name));
        options.rejoin_after_leave = true;
        let cluster = Cluster::start_on(self.sim.runtime(machine), options).await.unwrap();
        let _alone = cluster.join(&[seed]).await;
        self.sim.sleep(secs(5)).await;
        cluster
    }

    async fn restart(&self, old: Cluster<Simulated>) -> Cluster<Simulated> {
        old.shutdown().await;
        self.start(&old.local().name.to_string()).await
    }

    /// Sends an event for each letter.
    async fn send(&self, from: &Cluster<Simulated>, names: &str) {
        names.bytes().for_each(|name| _ = from.user_event([name], None, false).unwrap());
        self.sim.sleep(ms(100)).await;
    }
}

/// Takes up to `most` of the waiting user events. Missed ones are shown as their count in brackets.
pub(crate) async fn take(events: &mut Events, most: usize) -> String {
    let mut names = String::new();
    while names.len() < most
        && let Some(Some(event)) = poll_once(events.next()).await
    {
        if let Event::User { name, .. } = &event {
            names += str::from_utf8(name).unwrap();
        } else if let Event::Missed { count } = event {
            names += &format!("[{count}]");
        }
    }
    names
}

#[test]
fn the_first_subscriber_has_a_minute_and_later_ones_are_told() {
    story(async |scene, a| {
        for (delay, expected) in [(50, ["xyz", "[3]"]), (60, ["", ""])] {
            scene.start("b").await.shutdown().await;
            scene.send(&a, "xyz").await;
            let b = scene.start("b").await;
            scene.sim.sleep(secs(delay)).await;
            let (mut first, mut second) = (b.events(), b.events());
            assert_eq!([take(&mut first, 9).await, take(&mut second, 9).await], expected);
            b.shutdown().await;
        }
    });
}

#[test]
fn each_reader_goes_on_where_it_has_stopped() {
    story(async |scene, a| {
        let b = scene.start("b").await;
        let [mut quick, mut dropped, mut draining] = [(); 3].map(|()| b.events());
        scene.send(&a, "uvw").await;
        assert_eq!(take(&mut dropped, 1).await, "u");
        scene.send(&a, "xy").await;
        drop(dropped);
        assert_eq!(take(&mut quick, 9).await, "uvwxy");
        b.shutdown().await;
        assert_eq!(take(&mut draining, 4).await, "uvwx");
        scene.send(&a, "z").await;
        // One process reaches nobody, and the next one ends before it subscribes.
        scene.sim.partition(&[&["b"]]);
        let b = scene.start("b").await;
        scene.sim.sleep(secs(40)).await;
        b.shutdown().await;
        scene.sim.heal();
        let mut b = scene.start("b").await;
        for expected in [["z", "uvwxyz", "xyz"], [""; 3]] {
            b = scene.restart(b).await;
            let mut readers = expected.map(|expected| (b.events(), expected));
            for (reader, expected) in &mut readers {
                assert_eq!(take(reader, 9).await, *expected);
            }
        }
    });
}

#[test]
fn what_nobody_retains_is_reported_to_the_reader_that_lacks_it() {
    story(async |scene, a| {
        let (mut slow, mut quick) = (a.events(), a.events());
        scene.send(&a, "xyz").await;
        assert_eq!([take(&mut slow, 1).await, take(&mut quick, 9).await], ["x", "xyz"]);
        let a = scene.restart(a).await;
        let (mut slow, mut quick) = (a.events(), a.events());
        scene.sim.sleep(secs(30)).await;
        assert_eq!([take(&mut slow, 9).await, take(&mut quick, 9).await], ["[3]", ""]);
    });
}

#[test]
fn a_reader_that_never_reads_holds_nothing_back() {
    story(async |scene, a| {
        let b = scene.start("b").await;
        let _idle = b.events();
        for _ in 0..=EVENTS_MAX / 100 {
            scene.send(&a, &"x".repeat(100)).await;
        }
        let b = scene.restart(b).await;
        let _idle = b.events();
        scene.sim.sleep(secs(60)).await;
        let b = scene.restart(b).await;
        assert_eq!((take(&mut b.events(), 9).await, b.stats().user_events_fetched), ("[4100]".into(), 0));
    });
}

#[test]
fn a_crash_repeats_and_loses_nothing() {
    story(async |scene, a| {
        let b = scene.start("b").await;
        scene.send(&a, "xy").await;
        let b = scene.restart(b).await;
        let mut events = b.events();
        assert_eq!(take(&mut events, 1).await, "x");
        events.acknowledge().await;
        scene.sim.crash("b");
        scene.sim.restart("b");
        assert_eq!(take(&mut scene.start("b").await.events(), 9).await, "y");
    });
}

#[test]
fn all_members_may_restart_at_new_addresses() {
    story(async |scene, a| {
        scene.start("b").await.shutdown().await;
        a.shutdown().await;
        let a = scene.start_at("c", "a", "c").await;
        scene.send(&a, "x").await;
        assert_eq!(take(&mut scene.start_at("d", "b", "c").await.events(), 9).await, "x");
    });
}

#[test]
fn a_reader_that_starts_over_settles() {
    story(async |scene, a| {
        scene.start("c").await.shutdown().await;
        for (name, expected) in [("c", ["[2]", ""]), ("b", ["", ""])] {
            let b = scene.start(name).await;
            let mut jobs = b.events();
            scene.send(&a, "xy").await;
            let mut mirror = b.events();
            let first = take(&mut mirror, 9).await;
            mirror = b.events();
            assert_eq!([first, take(&mut mirror, 9).await], expected);
            assert_eq!(take(&mut jobs, 9).await, "xy");
        }
    });
}

#[test]
fn a_reader_that_replaces_another_takes_its_place() {
    story(async |scene, a| {
        let mut b = scene.start("b").await;
        for left_over in ["", "z"] {
            let mut events = b.events();
            scene.send(&a, "w").await;
            assert_eq!(take(&mut events, 9).await, format!("{left_over}w"));
            events = b.events();
            scene.send(&a, "xy").await;
            assert_eq!(take(&mut events, 9).await.trim_start_matches("[2]"), "xy");
            scene.send(&a, "z").await;
            b = scene.restart(b).await;
        }
    });
}

#[test]
fn what_comes_for_a_dropped_reader_is_repeated_only_if_no_other_could_take_it() {
    story(async |scene, a| {
        let b = scene.start("b").await;
        let (early, mut late) = (b.events(), b.events());
        drop(early);
        scene.send(&a, "xy").await;
        assert_eq!(take(&mut late, 9).await, "xy");
        drop(late);
        scene.send(&a, "z").await;
        let b = scene.restart(b).await;
        let (mut early, mut late) = (b.events(), b.events());
        assert_eq!([take(&mut early, 9).await, take(&mut late, 9).await], ["[2]z", "z"]);
    });
}

#[test]
fn a_member_waits_for_its_port_only_if_its_snapshot_is_claimed() {
    story(async |scene, _| {
        for (snapshot, waits) in [("another", false), ("a", true)] {
            let mut options = Options::lan("second", ([0, 0, 0, 0], 7946).into());
            options.snapshot = Some(scene.disks.join(snapshot));
            let began = scene.sim.clock();
            assert!(Cluster::start_on(scene.sim.runtime("a"), options).await.is_err());
            assert_eq!(scene.sim.clock() - began > secs(1), waits);
        }
    });
}

#[test]
fn a_reader_that_is_dropped_for_the_leave_keeps_its_events_beside_another() {
    story(async |scene, a| {
        let b = scene.start("b").await;
        let (worker, _logger) = (b.events(), b.events());
        drop(worker);
        futures_lite::future::zip(b.leave(), scene.send(&a, "xy")).await.0.unwrap();
        assert_eq!(take(&mut scene.restart(b).await.events(), 9).await, "xy");
    });
}

#[test]
fn the_immediate_join_costs_a_late_reader_no_joins() {
    let table = [
        ("watch", 100, 1),
        ("events", 100, 1),
        ("watch", 2000, 0),
        ("synced", 100, 0),
        ("another task is synced", 100, 1),
        ("wait_for", 100, 0),
        ("join", 100, 0),
    ];
    for (first, delay, expected) in table {
        story(async |scene, _a| {
            let mut options = Options::lan("b", ([0, 0, 0, 0], 7946).into());
            options.seeds = vec!["a".into()];
            let b = Cluster::start_on(scene.sim.runtime("b"), options).await.unwrap();
            let mut watch = b.watch();
            if first == "events" {
                poll_once(b.events().next()).await;
            } else {
                while poll_once(watch.changed()).await.is_some() {}
            }
            match first {
                "synced" => assert!(b.synced().await),
                "another task is synced" => assert!(b.clone().synced().await),
                "wait_for" => assert!(b.wait_for(2).await),
                "join" => _ = b.join(&["a"]).await.unwrap(),
                _ => {}
            }
            scene.sim.sleep(ms(delay)).await;
            assert_eq!(b.members().len(), 2);
            let (mut late, mut joins) = (b.clone().events(), 0);
            while let Some(Some(event)) = poll_once(late.next()).await {
                joins += usize::from(matches!(event, Event::Member { .. }));
            }
            assert_eq!(joins, expected, "{delay} ms after {first}");
        });
    }
}
