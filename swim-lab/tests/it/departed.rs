//! Tests what a member with a snapshot knows about the others after a restart: `docs/concepts.md`.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs;

use futures_lite::future::poll_once;
use swim_core::Codec;
use swim_driver::{Cluster, Event, Events, MemberEvent};
use swim_sim::{Simulated, ms, secs};

use crate::durable::{Scene, story};

/// Starts `a` to `d`, each with a tag that holds its name.
async fn four(scene: &Scene<'_>) -> Vec<Cluster<Simulated>> {
    let mut members = Vec::new();
    for name in ["a", "b", "c", "d"] {
        let mut options = scene.options(name, &["a"]);
        options.config.tags = [("id", name)].into_iter().collect();
        members.push(Cluster::start_on(scene.sim.runtime(name), options).await.unwrap());
    }
    scene.sim.sleep(secs(10)).await;
    members
}

/// The members other than `b`, as in `a=alive`. Checks their tags.
fn listed(cluster: &Cluster<Simulated>) -> String {
    let others = cluster.members().into_iter().filter(|member| member.name != *"b");
    let mut words = Vec::from_iter(others.map(|member| {
        assert_eq!(member.tag("id").unwrap(), member.name.to_string());
        format!("{}={}", member.name, member.status.as_str())
    }));
    words.sort();
    words.join(" ")
}

/// The failures and leaves that have been reported since the last call.
pub(crate) async fn departures(events: &mut Events) -> Vec<String> {
    let mut found = Vec::new();
    while let Some(Some(event)) = poll_once(events.next()).await {
        if let Event::Member { kind: MemberEvent::Failed | MemberEvent::Leave, member } = event {
            found.push(format!("{}={}", member.name, member.status.as_str()));
        }
    }
    found.sort();
    found
}

#[test]
fn a_signal_keeps_the_members_and_a_leave_forgets_them() {
    story(async |scene| {
        let all = four(scene).await;
        all[1].run_until(async {}).await.unwrap();
        assert_eq!(all[0].member(b"b").unwrap().status.as_str(), "left");
        let b = scene.start("b", &[]).await;
        assert_eq!(listed(&b), "a=alive c=alive d=alive");

        b.leave().await.unwrap();
        b.run_until(async {}).await.unwrap();
        assert_eq!(listed(&scene.start("b", &[]).await), "");
    });
}

#[test]
fn a_failed_member_is_listed_again_until_its_time_is_over() {
    story(async |scene| {
        let all = four(scene).await;
        scene.kill("d");
        scene.sim.sleep(secs(400)).await;
        all[1].run_until(async {}).await.unwrap();

        let mut options = scene.options("b", &[]);
        options.config.serf.reconnect_timeout = secs(600);
        let b = Cluster::start_on(scene.sim.runtime("b"), options).await.unwrap();
        assert_eq!(listed(&b), "d=failed");
        let mut events = b.events();
        scene.sim.sleep(secs(150)).await;
        assert_eq!(listed(&b), "a=alive c=alive d=failed");
        assert_eq!(departures(&mut events).await, [""; 0], "the last process has reported it");
        scene.sim.sleep(secs(100)).await;
        assert_eq!(listed(&b), "a=alive c=alive");
    });
}

#[test]
fn members_that_have_gone_meanwhile_are_reported_once() {
    story(async |scene| {
        let all = four(scene).await;
        all[1].run_until(async {}).await.unwrap();
        all[2].run_until(async {}).await.unwrap();
        scene.kill("d");
        scene.sim.sleep(secs(600)).await;

        for (expected, list) in [(&["c=left", "d=failed"][..], "a=alive c=left d=failed"), (&[], "a=alive d=failed")] {
            let b = scene.launch("b", &[]).await;
            let mut events = b.events();
            scene.sim.sleep(secs(20)).await;
            assert_eq!(departures(&mut events).await, expected);
            assert_eq!(listed(&b), list);
            b.run_until(async {}).await.unwrap();
        }
    });
}

#[test]
fn a_member_that_is_alone_reports_nobody_and_finds_the_others_later() {
    story(async |scene| {
        let all = four(scene).await;
        all[1].run_until(async {}).await.unwrap();
        scene.sim.partition(&[&["b"]]);
        let b = scene.launch("b", &[]).await;
        let mut events = b.events();
        scene.sim.sleep(secs(60)).await;
        assert_eq!(departures(&mut events).await, [""; 0]);
        b.run_until(async {}).await.unwrap();

        scene.sim.heal();
        assert_eq!(listed(&scene.start("b", &[]).await), "a=alive c=alive d=alive");
    });
}

#[test]
fn a_copy_of_a_snapshot_lists_and_reports_no_absent_member() {
    story(async |scene| {
        let _all = four(scene).await;
        scene.kill("d");
        scene.sim.sleep(secs(30)).await;
        scene.copy("b", "e");
        scene.kill("c");
        scene.sim.sleep(secs(600)).await;
        let e = scene.launch("e", &["a"]).await;
        scene.sim.sleep(secs(20)).await;
        assert!(e.member(b"a").is_some() && e.member(b"c").is_none() && e.member(b"d").is_none());
    });
}

#[test]
fn a_member_that_moves_to_another_cluster_forgets_the_failed_members() {
    story(async |scene| {
        let (_a, b) = (scene.start("a", &[]).await, scene.start("b", &["a"]).await);
        let _d = scene.start("d", &["a"]).await;
        scene.kill("d");
        scene.sim.sleep(secs(30)).await;
        b.run_until(async {}).await.unwrap();
        scene.kill("a");

        let (_e, _c) = (scene.start("e", &[]).await, scene.start("c", &["e"]).await);
        let b = scene.launch("b", &["e"]).await;
        scene.sim.sleep(secs(120)).await;
        let names = Vec::from_iter(b.members().into_iter().map(|member| member.name.to_string()));
        assert!(names.len() == 3 && names.iter().all(|name| "bce".contains(name)), "{names:?}");
    });
}

#[test]
fn members_that_start_late_have_15_seconds_from_the_first_contact() {
    story(async |scene| {
        let all = four(scene).await;
        all[1].run_until(async {}).await.unwrap();
        ["a", "c", "d"].into_iter().for_each(|name| scene.kill(name));
        let b = scene.launch("b", &[]).await;
        let mut events = b.events();
        let mut others = Vec::new();
        for (name, delay) in [("a", 13), ("c", 5), ("d", 5)] {
            scene.sim.sleep(secs(delay)).await;
            others.push(scene.launch(name, &[]).await);
        }
        scene.sim.sleep(secs(30)).await;
        assert_eq!(departures(&mut events).await, [""; 0]);
    });
}

#[test]
fn a_forced_leave_makes_the_last_member_forget_another_for_good() {
    story(async |scene| {
        let (_a, b) = (scene.start("a", &[]).await, scene.start("b", &["a"]).await);
        b.run_until(async {}).await.unwrap();
        scene.kill("a");
        let b = scene.start("b", &[]).await;
        assert!(b.standing().misses_members);
        b.force_leave(b"a", false).await.unwrap();
        scene.sim.sleep(secs(15)).await;
        b.run_until(async {}).await.unwrap();
        assert!(!scene.start("b", &[]).await.standing().misses_members);
    });
}

#[test]
fn a_member_that_only_an_earlier_release_has_recorded_is_not_reported_as_failed() {
    story(async |scene| {
        let (_a, b) = (scene.start("a", &[]).await, scene.start("b", &["a"]).await);
        b.run_until(async {}).await.unwrap();
        let snapshot = scene.options("b", &[]).snapshot.unwrap();
        fs::write(&snapshot, fs::read_to_string(&snapshot).unwrap() + "alive: retired 10.9.9.9:7946\n").unwrap();
        let b = scene.launch("b", &[]).await;
        scene.sim.sleep(secs(40)).await;
        assert_eq!(b.members().len(), 2);
    });
}

#[test]
fn departures_that_were_not_read_come_once_after_the_restart() {
    for (coalescing, is_killed) in [(0, false), (0, true), (60, false), (60, true)] {
        story(async |scene| {
            let all = four(scene).await;
            all[1].run_until(async {}).await.unwrap();
            let mut options = scene.options("b", &[]);
            options.config.serf.coalesce_period = secs(coalescing);
            options.config.serf.quiescent_period = secs(coalescing);
            let b = Cluster::start_on(scene.sim.runtime("b"), options).await.unwrap();
            let _unread = b.events();
            scene.sim.sleep(secs(70)).await;
            all[2].run_until(async {}).await.unwrap();
            scene.kill("d");
            scene.sim.sleep(secs(10)).await;
            if is_killed {
                scene.kill("b");
            } else {
                b.run_until(async {}).await.unwrap();
            }

            for expected in [&["c=left", "d=failed"][..], &[]] {
                let b = scene.launch("b", &[]).await;
                let mut events = b.events();
                scene.sim.sleep(secs(20)).await;
                assert_eq!(departures(&mut events).await, expected, "{coalescing} {is_killed}");
                b.run_until(async {}).await.unwrap();
            }
        });
    }
}

#[test]
fn the_departure_of_a_member_that_is_back_is_not_repeated() {
    story(async |scene| {
        let all = four(scene).await;
        let _unread = all[1].events();
        scene.kill("d");
        scene.sim.sleep(secs(10)).await;
        all[1].run_until(async {}).await.unwrap();
        let _d = scene.start("d", &["a"]).await;
        let b = scene.launch("b", &[]).await;
        let mut events = b.events();
        scene.sim.sleep(secs(20)).await;
        assert_eq!(departures(&mut events).await, [""; 0]);
    });
}

#[test]
fn a_leave_comes_before_the_join_of_a_successor_at_its_address() {
    story(async |scene| {
        let all = four(scene).await;
        all[1].run_until(async {}).await.unwrap();
        all[3].run_until(async {}).await.unwrap();
        let successor = Cluster::start_on(scene.sim.runtime("d"), scene.options("e", &["a"])).await.unwrap();
        scene.sim.sleep(secs(5)).await;

        let b = scene.launch("b", &[]).await;
        let (mut events, mut seen) = (b.events(), Vec::new());
        scene.sim.sleep(secs(20)).await;
        while let Some(Some(event)) = poll_once(events.next()).await {
            if let Event::Member { kind, member } = event
                && member.address == successor.local().address
            {
                seen.push((kind, member.name));
            }
        }
        assert_eq!(seen, [(MemberEvent::Leave, "d".into()), (MemberEvent::Join, "e".into())]);
    });
}

#[test]
fn a_leave_is_no_failure_on_the_wire_of_serf() {
    story(async |scene| {
        let start = async |name| {
            let mut options = scene.options(name, &["a"]);
            (options.config.wire.codec, options.snapshot) = (Codec::Serf, None);
            Cluster::start_on(scene.sim.runtime(name), options).await.unwrap()
        };
        let others = [start("a").await, start("b").await, start("c").await];
        let mut readers = others.each_ref().map(Cluster::events);
        for round in 0..100 {
            let d = start("d").await;
            scene.sim.sleep(ms(3000 + 37 * round)).await;
            d.leave().await.unwrap();
            d.shutdown().await;
            scene.sim.sleep(secs(1)).await;
            for events in &mut readers {
                assert!(departures(events).await.iter().all(|it| it == "d=left"), "round {round}");
            }
        }
    });
}
