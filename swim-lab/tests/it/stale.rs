//! Tests that what was true earlier, or elsewhere, decides nothing: `docs/protocol/failures.md` 3 and 5, and
//! `docs/protocol/membership.md` 5.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use swim_core::{Config, Event, MemberEvent, Status, Transport};
use swim_driver::{Cluster, Options, Runtime as _, SeedSource};
use swim_sim::{Latency, Simulated, TestNet, for_seeds, ms, secs};

fn calm(members: usize, seed: u64) -> TestNet {
    let transport = if seed.is_multiple_of(2) { Transport::Udp } else { Transport::Tcp };
    let mut net = TestNet::tuned(members, seed, move |config| config.transport = transport).converged();
    net.run_for(secs(10));
    net
}

fn assert_none_failed(net: &TestNet, group: &[String]) {
    for (name, about) in group.iter().flat_map(|name| group.iter().map(move |about| (name, about))) {
        assert_eq!(net.last_event(name, about, MemberEvent::Failed), None, "{name} about {about}");
    }
}

fn isolated(net: &TestNet, name: &str) -> Option<swim_core::Instant> {
    net.events(name).iter().find(|(_, event)| matches!(event, Event::Isolated { .. })).map(|(at, _)| *at)
}

#[test]
#[ignore = "heavy"]
fn verdicts_from_the_other_side_of_a_cut_fail_no_neighbour() {
    for_seeds(0..2, |seed| {
        let mut net = calm(24, seed);
        let names = net.names();
        net.partition(&[&Vec::from_iter(names[..12].iter().map(String::as_str))]);
        net.run_for(secs(5));
        net.heal();
        net.run_for(secs(15));
        names.chunks(12).for_each(|side| assert_none_failed(&net, side));
    });
}

#[test]
#[ignore = "heavy"]
fn a_bridge_carries_no_false_verdict() {
    for_seeds(0..2, |seed| {
        let mut net = calm(21, seed);
        let names = net.names();
        for pair in names[..10].iter().flat_map(|east| names[11..].iter().map(move |west| [east, west])) {
            let [east, west] = pair.map(|name| net.address(name));
            net.cut(east, west);
            net.cut(west, east);
        }
        net.run_for(secs(30));
        assert_none_failed(&net, &names[..11]);
        assert_none_failed(&net, &names[10..]);
    });
}

#[test]
#[ignore = "heavy"]
fn a_deploy_isolates_nobody() {
    for_seeds(0..4, |seed| {
        let mut net = calm(20, seed);
        let names = net.names();
        names[..10].iter().for_each(|name| net.power_off(name));
        net.run_for(secs(10));
        names[10..].iter().for_each(|name| assert_eq!(isolated(&net, name), None, "{name}"));
    });
}

#[test]
#[ignore = "heavy"]
fn with_rare_probes_isolation_still_comes_first() {
    for_seeds(0..10, |seed| {
        let mut net = TestNet::wan(5, seed).converged();
        net.run_for(secs(30) + ms(500 * seed));
        net.partition(&[&["n5"]]);
        net.run_for(secs(30));
        assert!(isolated(&net, "n5").unwrap() <= net.last_event("n1", "n5", MemberEvent::Failed).unwrap());
    });
}

#[test]
fn a_leave_is_not_about_the_next_process() {
    for_seeds(0..6, |seed| {
        let (mut net, batch) = (calm(6, seed), ["n2", "n5", "n6"]);
        net.set_latency(Latency::Uniform(ms(1), ms(3)));
        for name in batch {
            net.leave(name);
            net.run_for(secs(4));
            net.crash(name);
        }
        let start = net.now();
        for name in batch {
            net.restart(name);
            net.join(name, "n2");
        }
        net.run_for(secs(1));
        net.join("n5", "n1");
        for _ in 0..100 {
            net.run_for(ms(50));
            for (name, about) in net.names().iter().flat_map(|name| batch.map(|about| (name, about))) {
                assert_ne!(net.status_at(name, about), Some(Status::Leaving), "{name} about {about}");
                assert!(net.last_event(name, about, MemberEvent::Leave) < Some(start), "{name} about {about}");
            }
        }
    });
}

#[test]
fn a_moved_member_is_in_no_conflict_with_its_predecessor() {
    let mut net = calm(6, 0);
    // n2 hears nothing of the move, and then tells n1 of the old address.
    net.partition(&[&["n2"]]);
    net.crash("n3");
    let address = net.fresh_address();
    net.start_at("n3", address);
    net.join("n3", "n1");
    net.run_until(|net| net.stats("n1").member_restarts == 1, secs(30));
    net.heal();
    net.join("n2", "n1");
    net.run_for(secs(30));
    assert!(net.all_agree());
    net.names().iter().for_each(|name| assert_eq!(net.stats(name).conflicts, 0, "{name}"));
}

#[test]
fn a_new_process_inherits_no_values() {
    let mut net = calm(3, 0);
    net.on("n3", |node, now| node.set_value(now, "ready", b"yes", None)).unwrap();
    net.run_for(secs(1));
    net.crash("n3");
    net.run_for(secs(5));
    net.restart("n3");
    net.join("n3", "n1");
    let seen = net.events("n2").len();
    net.run_for(secs(1));
    let [(_, Event::Member { member, .. }), (_, Event::Values { changed, .. }), ..] = &net.events("n2")[seen..] else {
        panic!("{:?}", net.events("n2"))
    };
    assert_eq!((member.value("ready"), &changed[..]), (None, &["ready".to_owned()][..]));
}

#[test]
fn a_sleeper_raises_nobody_from_the_dead() {
    for_seeds(0..3, |seed| {
        let mut net = TestNet::tuned(4, seed, |config| config.serf.tombstone_timeout = secs(60)).converged();
        net.run_for(secs(10));
        let start = net.now();
        net.pause("n3", secs(400));
        net.run_for(secs(60));
        net.leave("n4");
        net.run_for(secs(5));
        net.crash("n4");
        net.run_for(secs(400));
        assert!(net.last_event("n1", "n4", MemberEvent::Join) < Some(start));
        assert_eq!(net.status_at("n1", "n3"), Some(Status::Alive));
        assert_eq!(net.last_event("n3", "n1", MemberEvent::Failed), None);
    });
}

#[test]
fn a_jump_of_the_time_of_day_counts_as_sleep() {
    let mut net = calm(2, 0);
    net.start("new");
    net.power_off("n2");
    for hours in [1, 26] {
        net.on("n1", |node, now| node.note_time_of_day(now, secs(hours * 3600)));
    }
    net.join("new", "n1");
    net.run_for(secs(10));
    assert_eq!(["n1", "n2"].map(|name| net.status_at("new", name)), [Some(Status::Alive), None]);
}

#[test]
#[ignore = "heavy"]
fn a_copied_snapshot_follows_its_seeds() {
    let lists = [&["prod1", "prod2"][..], &["prod1"], &["n1"], &[]];
    for (seeds, delay) in lists.into_iter().flat_map(|seeds| [(seeds, ms(1)), (seeds, secs(2))]) {
        let mut net = TestNet::tuned(2, 1, |config: &mut Config| config.serf.snapshot = true).converged();
        for name in ["prod1", "prod2"] {
            net.start(name);
        }
        ["prod1", "prod2"].iter().for_each(|name| net.set_seeds(name, &["prod1", "prod2"]));
        net.run_for(secs(10));
        let (image, host) = (net.world().snapshot(net.host("n2")).to_vec(), net.start("copy"));
        ["n1", "n2"].iter().for_each(|name| net.pause(name, delay));
        net.world_mut().restore(host, &image);
        net.set_seeds("copy", seeds);
        net.run_for(secs(300));
        assert_eq!(net.status_at(seeds.first().unwrap_or(&"n1"), "copy"), Some(Status::Alive), "{seeds:?}");
        assert_eq!(net.status_at("prod1", "n1"), None, "{seeds:?}");
    }
}

#[test]
#[ignore = "heavy"]
fn later_members_do_not_delay_the_catching_up() {
    let mut net = calm(8, 0);
    net.set_latency(Latency::Uniform(ms(38), ms(42)));
    for step in 0..600_u32 {
        let name = format!("n{}", 1 + step % 8);
        net.on(&name, |node, now| node.set_value(now, "load", &step.to_le_bytes(), None)).unwrap();
        if step % 100 == 0 {
            net.start(&format!("new{step}"));
            net.join(&format!("new{step}"), "n1");
        } else if step % 10 == 0 {
            net.ping("new0", "n1");
        }
        net.run_for(ms(20));
    }
    assert!(net.on("new0", |node, _| node.node().is_synced()));
}

#[test]
#[ignore = "heavy"]
fn values_that_change_during_a_comparison_do_not_delay_the_catching_up() {
    for_seeds(0..6, |seed| {
        let mut net = TestNet::tuned(12, seed, |_| {}).converged();
        net.set_latency(Latency::Uniform(ms(38), ms(42)));
        net.run_for(secs(30));
        net.start("new");
        net.join("new", "n1");
        for step in 1..8 * 60_u32 {
            let name = format!("n{}", 1 + step % 12);
            net.on(&name, |node, now| node.set_value(now, "load", &step.to_le_bytes(), None)).unwrap();
            if step % 14 == 0 {
                net.ping("new", "n1");
            }
            net.run_for(secs(1) / 60);
        }
        assert!(net.on("new", |node, _| node.node().is_synced()));
    });
}

/// The address of `pod` passes from one cluster to another. The first one's source is quick, slow, or broken.
#[test]
#[ignore = "heavy"]
fn an_outdated_list_unites_no_clusters() {
    for (delay, is_broken) in [(Duration::ZERO, false), (secs(5), false), (Duration::ZERO, true)] {
        swim_sim::run(1, async |sim| {
            let list = |seeds: &str| Some(vec![seeds.to_owned()]);
            let (web, db) = (Arc::new(Mutex::new(list("web,pod"))), Arc::new(Mutex::new(list("db"))));
            let (moved, seen) = (sim.clock() + secs(62), Arc::new(Mutex::new(Vec::new())));
            for machine in ["web", "db", "pod"] {
                let (web, db, seen) = (web.clone(), db.clone(), seen.clone());
                sim.node(machine, move |runtime| {
                    let is_db = machine == "db" || runtime.now() > moved;
                    let (list, seen) = (if is_db { db.clone() } else { web.clone() }, seen.clone());
                    let mut options = Options::lan(format!("{machine}-{is_db}"), ([0, 0, 0, 0], 7946).into());
                    options.config.serf.reconnect_interval = secs(1);
                    async move {
                        let cluster = Cluster::<Simulated>::start(options).await.unwrap();
                        let clock = runtime.clone();
                        cluster.set_seed_sources(&[SeedSource::new(move || {
                            let (found, clock) = (list.lock().unwrap().clone(), clock.clone());
                            async move {
                                clock.sleep_until(clock.now() + delay).await;
                                found
                            }
                        })]);
                        runtime.sleep_until(moved + secs(100)).await;
                        seen.lock().unwrap().push(cluster.members().len());
                    }
                });
            }
            sim.sleep(secs(62)).await;
            sim.crash("pod");
            (*web.lock().unwrap(), *db.lock().unwrap()) = (list("web").filter(|_| !is_broken), list("db,pod"));
            sim.sleep(secs(7)).await;
            sim.restart("pod");
            sim.sleep(secs(100)).await;
            assert_eq!(*seen.lock().unwrap(), [2; 3], "{delay:?} {is_broken}");
        });
    }
}

/// Containers are created again, with new names, their old volumes, and no seeds.
#[test]
fn renamed_members_find_each_other_by_their_snapshots() {
    for_seeds(0..6, |seed| {
        let mut net = TestNet::tuned(3, seed, |config: &mut Config| config.serf.snapshot = true).converged();
        net.run_for(secs(10));
        let old = ["n1", "n2", "n3"];
        let volumes = old.map(|name| net.world().snapshot(net.host(name)).to_vec());
        let mut addresses = old.map(|name| net.address(name));
        addresses.rotate_left(seed as usize % 2);
        old.iter().for_each(|name| net.crash(name));
        for ((name, volume), address) in ["a", "b", "c"].into_iter().zip(volumes).zip(addresses) {
            let host = net.start_at(name, address);
            net.world_mut().restore(host, &volume);
            net.run_for(secs(2));
        }
        assert_eq!(["b", "c"].map(|name| net.status_at("a", name)), [Some(Status::Alive); 2]);
    });
}

#[test]
fn initial_values_are_not_removed_by_a_restart() {
    for_seeds(0..4, |seed| {
        let mut net =
            TestNet::tuned(5, seed, |config| _ = config.values.insert("port".into(), "80".into())).converged();
        net.on("n5", |node, now| node.set_value(now, "ready", b"yes", None)).unwrap();
        net.run_for(secs(10));
        let seen = net.events("n2").len();
        net.crash("n5");
        net.restart("n5");
        net.join("n5", "n1");
        net.run_for(secs(10));
        let changes = net.events("n2")[seen..].iter().filter(|(_, event)| matches!(event, Event::Values { .. }));
        let expected = Event::Values { member: "n5".into(), changed: vec!["ready".into()] };
        assert_eq!(Vec::from_iter(changes.map(|(_, event)| event)), [&expected]);
    });
}
