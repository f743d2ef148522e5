//! Tests that a member does not take its own list for the whole truth.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use swim_core::Key;
use swim_driver::{Cluster, KeysError, Query};
use swim_sim::{Simulated, ms, secs};

use crate::departed::departures;
use crate::durable::{Scene, story};
use crate::readers::take;

const NEW: [u8; 32] = [2; 32];

async fn launch_with_key(scene: &Scene<'_>, name: &str, seeds: &[&str]) -> Cluster<Simulated> {
    let mut options = scene.options(name, seeds);
    options.config.wire.keyring.add(Key::new(&[1; 32]).unwrap()).unwrap();
    options.keyring_file = options.snapshot.as_ref().map(|path| path.with_extension("keys"));
    Cluster::start_on(scene.sim.runtime(name), options).await.unwrap()
}

/// Whether a query that selects nobody ends before its deadline.
async fn speaks_for_all(cluster: &Cluster<Simulated>) -> bool {
    let query = Query { name: b"q", filter_tags: &[("role", "none")], timeout: Some(secs(1)), ..Query::default() };
    let began = cluster.now();
    assert_eq!(cluster.query(query).unwrap().until_all_answered().next().await, None);
    cluster.now() - began < secs(1)
}

#[test]
fn a_member_speaks_for_all_only_when_it_has_joined() {
    story(async |scene| {
        let _a = launch_with_key(scene, "a", &["a"]).await;
        scene.sim.partition(&[&["b"]]);
        let b = launch_with_key(scene, "b", &["a"]).await;
        for _ in 0..2 {
            assert!(matches!(b.keys().install(&NEW).await, Err(KeysError::Unjoined)));
            assert!(matches!(b.keys().use_key(&NEW).await, Err(KeysError::Unjoined)));
            assert!(!speaks_for_all(&b).await);
            scene.sim.sleep(secs(100)).await;
        }
        scene.sim.heal();
        b.synced().await;
        assert_eq!(b.keys().install(&NEW).await.unwrap().responses, 2);
        assert!(speaks_for_all(&b).await);
    });
}

#[test]
fn a_member_without_other_seeds_doubts_for_a_minute() {
    for seeds in [&[][..], &["a"]] {
        story(async |scene| {
            let a = launch_with_key(scene, "a", seeds).await;
            scene.sim.sleep(secs(55)).await;
            assert!(matches!(a.keys().install(&NEW).await, Err(KeysError::Unjoined)));
            assert!(!speaks_for_all(&a).await);
            scene.sim.sleep(secs(5)).await;
            assert!(a.keys().install(&NEW).await.unwrap().is_complete());
            assert!(speaks_for_all(&a).await);
        });
    }
}

#[test]
fn a_failed_join_counts_for_a_minute() {
    story(async |scene| {
        let a = launch_with_key(scene, "a", &[]).await;
        scene.sim.sleep(secs(100)).await;
        a.join(&["b"]).await.unwrap_err();
        assert!(matches!(a.keys().install(&NEW).await, Err(KeysError::Unjoined)));
        scene.sim.sleep(secs(62)).await;
        assert!(a.keys().install(&NEW).await.unwrap().is_complete());
    });
}

#[test]
fn a_newcomer_learns_from_the_others_who_is_down() {
    for is_killed in [false, true] {
        story(async |scene| {
            let (_a, b) = (launch_with_key(scene, "a", &["a"]).await, launch_with_key(scene, "b", &["a"]).await);
            scene.sim.sleep(secs(10)).await;
            if is_killed {
                scene.kill("b");
            } else {
                b.run_until(async {}).await.unwrap();
            }
            scene.sim.sleep(secs(100)).await;
            let c = launch_with_key(scene, "c", &["a"]).await;
            c.synced().await;
            assert!(c.keys().install(&NEW).await.unwrap().is_complete());
            let report = c.keys().use_key(&NEW).await.unwrap();
            assert!(!report.is_complete() && report.messages[&b"b"[..]].contains("is down"), "{report:?}");
        });
    }
}

#[test]
fn a_stop_gives_the_join_time_to_take_an_event_along() {
    for how in ["shutdown", "leave", "signal"] {
        story(async |scene| {
            let a = scene.start("a", &[]).await;
            let mut events = a.events();
            scene.sim.pause("a", ms(300));
            let b = scene.launch("b", &["a"]).await;
            b.user_event("x", None, false).unwrap();
            match how {
                "leave" => b.leave().await.unwrap(),
                "signal" => b.run_until(async {}).await.unwrap(),
                _ => {}
            }
            b.shutdown().await;
            scene.sim.sleep(secs(5)).await;
            assert_eq!(take(&mut events, 99).await, "x", "{how}");
        });
    }
}

#[test]
fn a_member_with_the_seeds_of_another_cluster_moves_there_alone() {
    story(async |scene| {
        let (a, b) = (scene.start("a", &["a"]).await, scene.start("b", &["a"]).await);
        let (c, _d) = (scene.start("c", &["c"]).await, scene.start("d", &["c"]).await);
        b.run_until(async {}).await.unwrap();
        let b = scene.launch("b", &["c"]).await;
        let mut events = b.events();
        scene.sim.sleep(secs(600)).await;
        assert_eq!(departures(&mut events).await, ["a=failed"]);
        assert_eq!([&a, &b, &c].map(|it| it.watch().members().len()), [1, 3, 3]);
    });
}
