//! Tests that a member with a snapshot, and otherwise the default options, loses no event however it restarts:
//! `docs/protocol/repair.md` 7.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use core::time::Duration;
use std::fs;
use std::path::PathBuf;

use futures_lite::future::poll_once;
use swim_driver::{Cluster, Event, Options};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, Simulation, ms, run, secs};

use crate::readers::take;

pub(crate) struct Scene<'a> {
    pub(crate) sim: &'a Simulation,
    disks: PathBuf,
}

pub(crate) fn story(play: impl AsyncFn(&Scene<'_>)) {
    for seed in 0..3 {
        let disks = tempfile::tempdir().unwrap();
        run(seed, async |sim| {
            ["a", "b", "c", "d", "e"].iter().for_each(|name| sim.node(name, |_| core::future::pending::<()>()));
            play(&Scene { sim, disks: disks.path().to_owned() }).await;
        });
    }
}

impl Scene<'_> {
    pub(crate) async fn start(&self, name: &str, seeds: &[&str]) -> Cluster<Simulated> {
        let cluster = self.launch(name, seeds).await;
        self.sim.sleep(secs(10)).await;
        cluster
    }

    pub(crate) async fn launch(&self, name: &str, seeds: &[&str]) -> Cluster<Simulated> {
        Cluster::start_on(self.sim.runtime(name), self.options(name, seeds)).await.unwrap()
    }

    pub(crate) fn options(&self, name: &str, seeds: &[&str]) -> Options {
        let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
        options.snapshot = Some(self.disks.join(name));
        options.seeds = seeds.iter().map(ToString::to_string).collect();
        options.config.serf.user_coalesce_period = secs(3);
        options.config.serf.user_quiescent_period = secs(1);
        options
    }

    /// Sends an event for each letter.
    async fn send(&self, from: &Cluster<Simulated>, names: &str) {
        names.bytes().for_each(|name| _ = from.user_event([name], None, false).unwrap());
        self.sim.sleep(secs(1)).await;
    }

    pub(crate) fn kill(&self, name: &str) {
        self.sim.crash(name);
        self.sim.restart(name);
    }

    pub(crate) fn copy(&self, from: &str, to: &str) {
        fs::copy(self.disks.join(from), self.disks.join(to)).unwrap();
    }

    /// What the first reader has got when even the longest gap has ended.
    async fn heard(&self, cluster: &Cluster<Simulated>) -> String {
        let mut events = cluster.events();
        self.sim.sleep(secs(40)).await;
        take(&mut events, 99).await
    }
}

/// Leaves, so that the snapshot forgets the members.
async fn leave(cluster: &Cluster<Simulated>) {
    cluster.leave().await.unwrap();
    cluster.shutdown().await;
}

/// Reads the events, and leaves.
async fn deploy(cluster: Cluster<Simulated>, expected: &str) {
    assert_eq!(take(&mut cluster.events(), 99).await, expected);
    leave(&cluster).await;
}

/// A member that is one of its own seeds dials itself, and gets identity checks, before it meets its cluster.
#[test]
fn a_member_that_has_left_gets_the_events_of_its_absence() {
    for seeds in [&["a"][..], &["c", "a", "b"]] {
        story(async |scene| {
            let (a, _b) = (scene.start("a", seeds).await, scene.start("b", seeds).await);
            let c = scene.start("c", seeds).await;
            scene.send(&a, "x").await;
            deploy(c, "x").await;
            scene.send(&a, "y").await;
            scene.sim.partition(&[&["c"]]);
            let c = scene.start("c", seeds).await;
            scene.sim.heal();
            scene.sim.sleep(secs(30)).await;
            scene.send(&a, "z").await;
            assert_eq!(scene.heard(&c).await, "yz");
        });
    }
}

#[test]
fn a_member_that_a_signal_has_stopped_gets_the_events_of_its_absence() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        scene.send(&a, "x").await;
        assert_eq!(take(&mut c.events(), 99).await, "x");
        c.run_until(async {}).await.unwrap();
        scene.send(&a, "y").await;
        assert_eq!(scene.heard(&scene.start("c", &[]).await).await, "y");
    });
}

#[test]
fn a_member_that_has_left_dials_nobody_and_keeps_its_place_while_it_is_alone() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        scene.send(&a, "x").await;
        deploy(c, "x").await;
        scene.send(&a, "y").await;
        let c = scene.start("c", &[]).await;
        assert_eq!((c.members().len(), c.stats().push_pulls_started), (1, 0));
        deploy(c, "").await;
        assert_eq!(scene.heard(&scene.start("c", &["a"]).await).await, "y");
    });
}

/// The seed first forms a new cluster with `b`, which has left before it or is a new host.
#[test]
fn a_seed_that_has_left_gets_the_events_of_its_absence_when_its_cluster_merges_in() {
    for (was_member, before) in [(true, "x"), (true, ""), (false, "x"), (false, "")] {
        story(async |scene| {
            let (a, c) = (scene.start("a", &["a"]).await, scene.start("c", &["a"]).await);
            if was_member {
                deploy(scene.start("b", &["a"]).await, "").await;
            }
            scene.send(&c, before).await;
            deploy(a, before).await;
            scene.send(&c, "y").await;

            scene.sim.partition(&[&["c"]]);
            let (a, _b) = (scene.start("a", &["a"]).await, scene.start("b", &["a"]).await);
            let mut events = a.events();
            assert_eq!(a.members().len(), 2);
            scene.sim.heal();
            scene.sim.sleep(secs(120)).await;
            scene.send(&c, "z").await;
            assert_eq!(take(&mut events, 99).await, "yz", "{was_member} {before}");
        });
    }
}

/// The member `c` learns of the merge by an exchange of its own, or only from `d`.
#[test]
fn a_moved_member_goes_on_after_its_unread_events_if_the_clusters_merge() {
    for is_joining in [true, false] {
        story(async |scene| {
            let (a, b) = (scene.start("a", &[]).await, scene.start("b", &["a"]).await);
            let (c, d) = (scene.start("c", &["a"]).await, scene.start("d", &[]).await);
            scene.send(&d, "o").await;
            scene.send(&a, "x").await;
            leave(&c).await;
            scene.send(&b, "y").await;

            let c = scene.start("c", &["d"]).await;
            let mut events = c.events();
            scene.sim.sleep(secs(90)).await;
            assert_eq!(take(&mut events, 99).await, "[1]");
            let joiner = if is_joining { &c } else { &d };
            joiner.join(&["a"]).await.unwrap();
            scene.sim.sleep(secs(40)).await;
            assert_eq!(take(&mut events, 99).await, "y", "{is_joining}");
        });
    }
}

/// Version 0.1.8 handles events while it leaves, but no longer records them. Here, `y` stands for such an event.
#[test]
fn the_cursor_does_not_survive_a_leave_of_an_older_version() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        scene.send(&a, "x").await;
        deploy(c, "x").await;
        scene.send(&a, "y").await;
        let path = scene.disks.join("c");
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("# cursor: continues\n", "")).unwrap();

        let c = scene.start("c", &["a"]).await;
        scene.send(&a, "n").await;
        assert_eq!(scene.heard(&c).await, "n");
    });
}

#[test]
fn a_member_that_moves_to_another_cluster_brings_no_events_and_gets_no_old_ones() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        let (d, e) = (scene.start("d", &[]).await, scene.start("e", &["d"]).await);
        let mut others = [d.events(), e.events()];
        scene.send(&d, "o").await;
        scene.send(&a, "xy").await;
        leave(&c).await;

        let c = scene.start("c", &["d"]).await;
        scene.send(&d, "n").await;
        assert_eq!(scene.heard(&c).await, "[2]n", "the unread events cannot be fetched here");
        for events in &mut others {
            assert_eq!(take(events, 99).await, "on");
        }
        assert!(d.member(b"a").is_none());
    });
}

#[test]
fn a_backup_from_before_the_last_restart_repeats_no_event() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        scene.send(&a, "xy").await;
        scene.copy("c", "backup");
        c.shutdown().await;
        let c = scene.start("c", &["a"]).await;
        scene.send(&a, "z").await;
        assert_eq!(scene.heard(&c).await, "xyz");
        c.shutdown().await;

        scene.copy("backup", "c");
        let c = scene.start("c", &["a"]).await;
        scene.send(&a, "n").await;
        assert_eq!(scene.heard(&c).await, "[2][1]n", "the file cannot tell whether z was handled");
    });
}

/// The same file would remain after a crash at the time of the backup.
#[test]
fn a_backup_of_the_last_process_repeats_the_later_events() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        let mut events = c.events();
        scene.send(&a, "x").await;
        assert_eq!(take(&mut events, 99).await, "x");
        scene.sim.sleep(secs(1)).await;
        scene.copy("c", "backup");
        scene.send(&a, "y").await;
        assert_eq!(take(&mut events, 99).await, "y");
        c.shutdown().await;
        scene.copy("backup", "c");
        assert_eq!(scene.heard(&scene.start("c", &["a"]).await).await, "y");
    });
}

/// The cluster then has a new identity.
#[test]
fn all_members_may_have_left() {
    story(async |scene| {
        let (a, b) = (scene.start("a", &[]).await, scene.start("b", &["a"]).await);
        scene.send(&a, "x").await;
        deploy(b, "x").await;
        deploy(a, "x").await;
        let a = scene.start("a", &[]).await;
        scene.send(&a, "y").await;
        let b = scene.start("b", &["a"]).await;
        assert_eq!([scene.heard(&a).await, scene.heard(&b).await], ["y", "y"]);
    });
}

#[test]
fn a_snapshot_under_a_new_name_reports_what_its_writer_has_missed() {
    for (is_gone, meanwhile, expected) in [(true, "yz", "[2]n"), (true, "", "n"), (false, "yz", "n")] {
        story(async |scene| {
            let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
            scene.send(&a, "x").await;
            assert_eq!(scene.heard(&c).await, "x");
            if is_gone {
                leave(&c).await;
            }
            scene.sim.sleep(ms(1)).await;
            scene.copy("c", "d");
            scene.send(&a, meanwhile).await;
            let d = scene.start("d", &["a"]).await;
            scene.send(&a, "n").await;
            assert_eq!(scene.heard(&d).await, expected);
        });
    }
}

/// If the writer leaves, or fails much later, it was alive at the join, and has had the events.
#[test]
fn a_snapshot_under_a_new_name_reports_when_its_writer_turns_out_to_be_gone() {
    let table = [(true, false, "[2]"), (true, true, "[2]"), (false, false, ""), (false, true, "")];
    for (is_gone, leaves, expected) in table {
        story(async |scene| {
            let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
            let e = scene.start("e", &["a"]).await;
            scene.send(&a, "x").await;
            assert_eq!(scene.heard(&c).await, "x");
            scene.sim.sleep(secs(1)).await;
            scene.copy("c", "d");
            if is_gone {
                scene.sim.partition(&[&["c"]]);
            }
            scene.send(&a, "yz").await;
            let d = scene.launch("d", &["a"]).await;
            let mut events = d.events();
            scene.sim.sleep(ms(500)).await;
            assert_eq!((d.members().len(), take(&mut events, 99).await.as_str()), (4, ""));
            if leaves && is_gone {
                a.force_leave("c", false).await.unwrap();
            } else if leaves {
                leave(&c).await;
            } else if !is_gone {
                leave(&e).await;
                scene.sim.sleep(secs(300)).await;
                scene.kill("c");
            }
            scene.sim.sleep(secs(40)).await;
            assert_eq!(take(&mut events, 99).await, expected);
        });
    }
}

/// The writer has restarted with Serf's protocol since the copy.
#[test]
fn a_snapshot_under_a_new_name_reports_only_a_failure_of_a_writer_that_gossips() {
    for (leaves, expected) in [(false, "[2]"), (true, "")] {
        story(async |scene| {
            let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
            scene.send(&a, "x").await;
            assert_eq!(scene.heard(&c).await, "x");
            scene.sim.sleep(secs(1)).await;
            scene.copy("c", "d");
            scene.kill("c");
            let mut options = scene.options("c", &["a"]);
            options.config.swim.baseline.gossip_only = true;
            let c = Cluster::start_on(scene.sim.runtime("c"), options).await.unwrap();
            scene.sim.sleep(secs(10)).await;
            scene.send(&a, "yz").await;
            // The first state must come from `a`, because only `a` numbers events.
            scene.sim.partition(&[&["c"]]);
            let d = scene.launch("d", &["a"]).await;
            let mut events = d.events();
            scene.sim.sleep(ms(500)).await;
            scene.sim.heal();
            assert_eq!((d.members().len(), take(&mut events, 99).await.as_str()), (3, ""));
            if leaves {
                leave(&c).await;
            } else {
                scene.kill("c");
            }
            scene.sim.sleep(secs(60)).await;
            assert_eq!(take(&mut events, 99).await, expected);
        });
    }
}

#[test]
fn a_kill_loses_no_event_that_waits_for_coalescing() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        a.user_event(b"x", None, true).unwrap();
        scene.sim.sleep(ms(500)).await;
        assert_eq!(take(&mut c.events(), 99).await, "");
        scene.kill("c");
        assert_eq!(scene.heard(&scene.start("c", &["a"]).await).await, "x");
    });
}

#[test]
fn two_readers_get_each_of_500_events_through_25_kills() {
    story(async |scene| {
        let (a, mut c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        let (mut rng, mut numbers) = (Rng::new(7), 0..500_u16);
        let mut got = [Vec::new(), Vec::new()];
        for kills_left in (0..=25).rev() {
            let mut readers = [c.events(), c.events()];
            for number in numbers.by_ref().take(20) {
                a.user_event(number.to_be_bytes(), None, false).unwrap();
                scene.sim.sleep(Duration::from_micros(rng.below(20_000))).await;
            }
            if kills_left == 0 {
                scene.sim.sleep(secs(40)).await;
            }

            let limits = if kills_left == 0 { [u64::MAX; 2] } else { [rng.below(60), rng.below(20)] };
            for ((reader, got), limit) in readers.iter_mut().zip(&mut got).zip(limits) {
                for _ in 0..limit {
                    match poll_once(reader.next()).await.flatten() {
                        Some(Event::User { name, .. }) => got.push(u16::from_be_bytes([name[0], name[1]])),
                        // Only the event that was read just before a kill is repeated or reported.
                        Some(Event::Missed { count }) => assert_eq!(count, 1),
                        Some(_) => {}
                        None => break,
                    }
                }
            }
            scene.sim.sleep(ms(1)).await;
            scene.kill("c");
            c = scene.launch("c", &["a"]).await;
        }
        for mut got in got {
            assert!(got.len() <= 525);
            got.dedup();
            assert_eq!(got, Vec::from_iter(0..500));
        }
    });
}

#[test]
fn a_reader_catches_up_with_all_that_is_retained() {
    story(async |scene| {
        let a = scene.start("a", &[]).await;
        scene.start("c", &["a"]).await.shutdown().await;
        for _ in 0..6 {
            scene.send(&a, &"x".repeat(1000)).await;
        }
        let c = scene.start("c", &["a"]).await;
        assert_eq!(take(&mut c.events(), 9999).await, "x".repeat(6000));
    });
}

/// The member is alone, so only its snapshot can tell of the event.
#[test]
fn an_own_event_that_is_being_applied_at_a_kill_is_reported() {
    story(async |scene| {
        let a = scene.start("a", &[]).await;
        let mut events = a.events();
        let send = async {
            scene.sim.sleep(ms(100)).await;
            a.user_event("x", None, false).unwrap();
        };
        take(&mut events, 9).await;
        futures_lite::future::zip(events.next(), send).await;
        scene.sim.sleep(ms(1)).await;
        scene.kill("a");
        assert_eq!(scene.heard(&scene.start("a", &[]).await).await, "[1]");
    });
}

#[test]
fn an_event_that_kills_its_reader_is_repeated_at_most_twice() {
    story(async |scene| {
        let (a, mut c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        scene.send(&a, "wx").await;
        for expected in ["wx", "x", "x", "[1]"] {
            let mut events = c.events();
            assert_eq!(take(&mut events, expected.len().min(2)).await, expected);
            scene.sim.sleep(ms(1)).await;
            scene.kill("c");
            c = scene.start("c", &["a"]).await;
        }
    });
}

/// If the member meets a newcomer first, it cannot report the gap, and so goes on from the old file.
#[test]
fn a_start_that_has_not_reached_the_disk_hides_no_events() {
    for (meets_newcomer, expected) in [(false, "[2]"), (true, "yz")] {
        story(async |scene| {
            let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a", "c"]).await);
            scene.send(&a, "x").await;
            assert_eq!(take(&mut c.events(), 9).await, "x");
            c.shutdown().await;
            scene.copy("c", "full");
            scene.start("c", &["a", "c"]).await.shutdown().await;
            scene.copy("full", "c");
            scene.send(&a, "yz").await;

            scene.sim.partition(&[&["a"]]);
            let c = scene.launch("c", &["a", "c"]).await;
            let mut events = c.events();
            let _d = if meets_newcomer { Some(scene.start("d", &["c"]).await) } else { None };
            scene.sim.heal();
            scene.sim.sleep(secs(150)).await;
            assert_eq!(take(&mut events, 9).await, expected);
        });
    }
}

/// The sender is a job that leaves for good, or restarts like all others.
#[test]
fn a_restart_of_all_members_hides_no_events() {
    for sender_returns in [false, true] {
        story(async |scene| {
            let (a, b, c) =
                (scene.start("a", &[]).await, scene.start("b", &["a"]).await, scene.start("c", &["a"]).await);
            c.shutdown().await;
            scene.send(&b, "xy").await;
            take(&mut a.events(), 9).await;
            deploy(b, "xy").await;
            a.shutdown().await;

            let _a = scene.start("a", &[]).await;
            let _b = if sender_returns { Some(scene.start("b", &["a"]).await) } else { None };
            assert_eq!(scene.heard(&scene.start("c", &["a"]).await).await, "[2]");
            assert_eq!(scene.heard(&scene.start("d", &["a"]).await).await, "", "a newcomer has missed nothing");
        });
    }
}

#[test]
fn the_events_of_a_sender_that_was_cut_off_and_has_restarted_are_reported() {
    story(async |scene| {
        let (a, c) = (scene.start("a", &[]).await, scene.start("c", &["a"]).await);
        let mut events = a.events();
        scene.sim.partition(&[&["c"]]);
        scene.sim.sleep(secs(20)).await;
        scene.send(&c, "x").await;
        take(&mut c.events(), 9).await;
        c.shutdown().await;
        let _c = scene.start("c", &["a"]).await;
        scene.sim.heal();
        scene.sim.sleep(secs(90)).await;
        assert_eq!(take(&mut events, 9).await, "[1]");
    });
}

/// The second start in the other cluster must not take that for the cluster of the old logs.
#[test]
fn a_host_that_has_crashed_and_moved_invents_no_missed_events() {
    story(async |scene| {
        let (a, d) = (scene.start("a", &[]).await, scene.start("d", &[]).await);
        let (c, mut events) = (scene.start("c", &["a"]).await, d.events());
        scene.send(&c, "xy").await;
        take(&mut c.events(), 9).await;
        scene.sim.sleep(ms(1)).await;
        ["a", "c"].into_iter().for_each(|name| scene.kill(name));
        drop((a, c));
        for _ in 0..2 {
            let _moved = Cluster::start_on(scene.sim.runtime("e"), scene.options("c", &["d"])).await.unwrap();
            scene.sim.sleep(secs(90)).await;
            assert_eq!(d.members().iter().filter(|it| it.status == swim_driver::Status::Alive).count(), 2);
            scene.kill("e");
        }
        assert_eq!(take(&mut events, 9).await, "");
    });
}
