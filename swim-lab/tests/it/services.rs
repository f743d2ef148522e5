//! Services on simulated machines: initial values, readiness, draining, and seeds that are found later.

use core::assert_matches;
use core::cell::RefCell;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use swim_core::{Codec, Status};
use swim_driver::{Cluster, Options, Runtime as _};
use swim_sim::network::Latency;
use swim_sim::{Simulated, for_seeds, ms, run, secs};

use crate::started::Members;

async fn sleep(cluster: &Cluster<Simulated>, time: Duration) {
    cluster.runtime().sleep_until(cluster.runtime().now() + time).await;
}

/// The values do not fit into a packet, so they come a round trip or more after their member. A restarted member has
/// the same values again, which causes no event.
#[test]
#[ignore = "heavy"]
fn a_member_is_never_watched_without_its_initial_values() {
    for_seeds(0..6, |seed| {
        run(seed, async |sim| {
            sim.network().default_link_mut().loss = (seed % 2) as f64 / 10.0;
            let (members, counts) = (Members::default(), Rc::new(RefCell::new(BTreeMap::new())));
            for n in 0..8 {
                let values = |options: &mut Options| {
                    options.config.values = (0..3).map(|key| (key.to_string(), vec![key; 1000])).collect();
                };
                let counts = counts.clone();
                members.start(sim, &format!("m{n}"), values, move |cluster| {
                    let counts = counts.clone();
                    async move {
                        let mut watch = cluster.watch();
                        while watch.changed().await {
                            assert!(watch.members().iter().all(|member| member.values.len() == 3));
                            counts.borrow_mut().insert(n, watch.members().len());
                        }
                    }
                });
            }
            for _ in 0..2 {
                sim.sleep(secs(20)).await;
                assert!(counts.borrow().values().eq(&[8; 8]), "{counts:?}");
                sim.power_off("m3");
                sim.restart("m3");
            }
        });
    });
}

/// Twenty members join thirty at once, so some get only a part of the members from the seed, and many peers are as new
/// as they are. The values are set after the start, so nothing announces them.
#[test]
#[ignore = "slow"]
fn synced_members_have_all_values() {
    // Loss, latency in milliseconds, whether values change all the time, and the seconds that it may take.
    for (seed, (loss, latency, changes, limit)) in
        (0..).zip([(0.0, 1, false, 1), (0.2, 1, false, 15), (0.0, 50, false, 10), (0.0, 50, true, 30)])
    {
        run(seed, async |sim| {
            sim.network().default_link_mut().latency = Latency::Constant(ms(latency));
            let (members, synced) = (Members::default(), Rc::new(RefCell::new(0)));
            for n in 0..30 {
                members.start(
                    sim,
                    &format!("m{n}"),
                    |_| {},
                    move |cluster| async move {
                        cluster.set("cert", [n; 1000]).expect("it fits");
                        sleep(&cluster, secs(10) + ms(20) * n.into()).await;
                        for load in (0_u32..).take_while(|_| changes && n < 10) {
                            cluster.set("load", load.to_le_bytes()).expect("it fits");
                            sleep(&cluster, ms(200)).await;
                        }
                    },
                );
            }
            sim.sleep(secs(12)).await;
            sim.network().default_link_mut().loss = loss;
            for n in 0..20 {
                let synced = synced.clone();
                members.start(
                    sim,
                    &format!("new{n}"),
                    |_| {},
                    move |cluster| {
                        let synced = synced.clone();
                        async move {
                            cluster.join(&["m0"]).await.expect("the seed runs");
                            assert!(cluster.synced().await);
                            let certs =
                                cluster.members().iter().filter(|member| member.value("cert").is_some()).count();
                            assert_eq!(certs, 30, "row {seed}");
                            *synced.borrow_mut() += 1;
                        }
                    },
                );
            }
            let began = sim.clock();
            while *synced.borrow() < 20 {
                assert!(sim.clock() - began < secs(limit), "row {seed}: {synced:?}");
                sim.sleep(ms(10)).await;
            }
            println!("row {seed}: all are synced after {:?}", sim.clock() - began);
        });
    }
}

/// A member that is listed as leaving for a minute would count as alive again, unless it repeats its intent.
#[test]
#[ignore = "heavy"]
fn a_long_drain_stays_a_drain() {
    for codec in [Codec::Native, Codec::Serf] {
        run(1, async |sim| {
            let members = Members::default();
            let start = |name| members.start(sim, name, |options| options.config.wire.codec = codec, |_| async {});
            ["m0", "m1", "m2"].into_iter().for_each(start);
            sim.sleep(secs(10)).await;
            let status = |at| members.get(at).member(b"m1").map(|member| member.status);
            members.get("m1").announce_leave();
            for second in 0..200 {
                sim.sleep(secs(1)).await;
                assert_eq!([status("m0"), status("m2")], [Some(Status::Leaving); 2], "{codec:?} after {second} s");
                if second == 100 {
                    start("late");
                }
            }
            assert_eq!(status("late"), Some(Status::Leaving));
            members.get("m1").leave().await.expect("it runs");
            sim.sleep(secs(2)).await;
            assert_eq!([status("m0"), status("late")], [Some(Status::Left); 2]);
        });
    }
}

#[test]
fn a_member_that_stalls_while_it_drains_is_still_leaving() {
    for_seeds(0..3, |seed| {
        run(seed, async |sim| {
            let members = Members::default();
            ["m0", "m1", "m2", "m3"].into_iter().for_each(|name| members.start(sim, name, |_| {}, |_| async {}));
            sim.sleep(secs(10)).await;
            let status = || members.get("m0").member(b"m1").map(|member| member.status);
            members.get("m1").announce_leave();
            sim.sleep(secs(1)).await;
            sim.pause("m1", secs(7));
            sim.sleep(ms(6900)).await;
            assert_eq!(status(), Some(Status::Left));
            for tenth in 0..100 {
                sim.sleep(ms(100)).await;
                assert_ne!(status(), Some(Status::Alive), "{tenth} tenths of a second after the stall");
            }
            assert_eq!(status(), Some(Status::Leaving));
        });
    });
}

#[test]
fn new_seeds_are_resolved_at_once() {
    run(1, async |sim| {
        let members = Members::default();
        for name in ["a", "b"] {
            let change = |options: &mut Options| {
                (options.seeds, options.advertise_host) = (Vec::new(), Some(name.into()));
                // This also checks that the longest tolerance overflows nothing.
                options.config.swim.stall_tolerance = Some(Duration::MAX);
            };
            members.start(sim, name, change, |_| async {});
        }
        sim.sleep(secs(600)).await;
        members.get("b").set_seeds(&["unknown"]);
        members.get("b").set_seeds(&["a"]); // while the first name is being resolved
        sim.sleep(secs(2)).await;
        assert_eq!(members.get("a").member(b"b").map(|b| b.address.ip()), Some(sim.address("b").ip()));
        sim.power_off("b");
        sim.sleep(secs(60)).await;
    });
}

#[test]
fn a_keyring_file_that_could_not_be_written_is_written_later() {
    crate::members::stories(1, async |all, rng| {
        let directory = tempfile::tempdir().unwrap();
        let (path, obstacle) = (directory.path().join("keys"), directory.path().join("keys.new"));
        std::fs::create_dir_all(&obstacle).unwrap();
        std::fs::write(&path, r#"["HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8="]"#).unwrap();
        all.start(&["a"], rng, |options| (options.keyring_file, options.seeds) = (Some(path.clone()), vec![])).await;
        all.sim.sleep(secs(60)).await;
        let report = all.at("a").keys().install(&[2; 32]).await.unwrap();
        assert_eq!(report.to_string(), "1/1 nodes reported failure");
        std::fs::remove_dir(obstacle).unwrap();
        all.sim.sleep(secs(61)).await;
        assert_eq!(std::fs::read_to_string(path).unwrap().matches('=').count(), 2);
    });
}

/// A program that only subscribes after a while must still see the joins.
#[test]
fn a_program_that_waits_only_later_finds_the_join_done() {
    for way in ["synced", "watch", "events"] {
        run(1, async |sim| {
            let start = async |name: &str| {
                sim.node(name, |_| core::future::pending::<()>());
                let mut options = Options::lan(name, ([0; 4], 7946).into());
                options.seeds = vec!["m0".into()];
                Cluster::start_on(sim.runtime(name), options).await.expect("the options are valid")
            };
            let _seed = start("m0").await;
            let new = start("new").await;
            sim.sleep(ms(200)).await;
            assert_eq!(new.members().len(), 2);
            let began = sim.clock();
            match way {
                "synced" => assert!(new.synced().await),
                "watch" => assert!(new.wait_for(2).await),
                _ => assert_matches!(new.events().next().await, Some(swim_driver::Event::Member { .. })),
            }
            assert!(sim.clock() - began < ms(50), "{way}");
        });
    }
}
