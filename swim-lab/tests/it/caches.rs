//! The guide's recipe for invalidating a cache, under schedules of faults.

#[path = "../../../swim-tokio/examples/invalidation/mod.rs"]
mod invalidation;

use core::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;

use futures_lite::future::or;
use swim_driver::{Cluster, Event, Options, Runtime as _};
use swim_sim::rng::Rng;
use swim_sim::schedule::{Faults, Schedule};
use swim_sim::{Simulated, ms, secs};

const NAMES: [&str; 3] = ["a", "b", "c"];
const KEYS: usize = 100;

/// Each key is written at most once, so that no later write hides a lost invalidation.
#[derive(Default)]
struct World {
    written: RefCell<BTreeSet<String>>,
    is_over: Cell<bool>,
    /// For each key, whether it had been written when it was read.
    caches: RefCell<BTreeMap<&'static str, HashMap<String, bool>>>,
}

async fn serve(name: &'static str, world: Rc<World>, is_heeded: fn(&Event) -> bool) {
    let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
    options.seeds = NAMES.map(String::from).into();
    let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
    let mut events = cluster.events();
    world.caches.borrow_mut().insert(name, HashMap::new());

    let follow = async {
        while let Some(event) = events.next().await {
            if is_heeded(&event) {
                invalidation::invalidate(world.caches.borrow_mut().entry(name).or_default(), &event);
            }
        }
    };
    let work = async {
        while !world.is_over.get() {
            read_all_and_write_one(&cluster, name, &world);
            cluster.runtime().sleep_until(cluster.runtime().now() + ms(1500)).await;
        }
        core::future::pending().await
    };
    or(follow, work).await;
}

fn read_all_and_write_one(cluster: &Cluster<Simulated>, name: &'static str, world: &World) {
    let (mut written, mut caches) = (world.written.borrow_mut(), world.caches.borrow_mut());
    let cache = caches.entry(name).or_default();
    for key in (0..KEYS).map(|key| key.to_string()) {
        cache.entry(key).or_insert_with_key(|key| written.contains(key));
    }
    let key = written.len().to_string();
    if written.len() < KEYS && cluster.user_event("invalidate", Some(key.as_bytes()), false).is_ok() {
        written.insert(key);
    }
}

fn stays_stale(schedule: &Schedule, is_heeded: fn(&Event) -> bool) -> bool {
    let world = Rc::new(World::default());
    let mut is_stale = false;
    schedule.run(async |sim, schedule| {
        for name in NAMES {
            let world = world.clone();
            sim.node(name, move |_| serve(name, world.clone(), is_heeded));
        }
        schedule.play(sim).await;
        world.is_over.set(true);
        sim.sleep(secs(120)).await;
        let (written, caches) = (world.written.borrow(), world.caches.borrow());
        is_stale = caches.values().flatten().any(|(key, was_written)| *was_written != written.contains(key));
    });
    is_stale
}

fn schedules() -> impl Iterator<Item = Schedule> {
    (0..100).map(|seed| {
        let mut rng = Rng::new(seed);
        Faults::new(&NAMES).schedule(&Vec::from_iter((0..64).map(|_| rng.below(256) as u8)))
    })
}

#[test]
#[ignore = "heavy"]
fn the_recipe_leaves_no_cache_stale() {
    for schedule in schedules() {
        assert!(!stays_stale(&schedule, |_| true), "{schedule:?}");
    }
}

#[test]
#[ignore = "heavy"]
fn flushing_only_after_missed_events_is_not_enough() {
    let is_heeded = |event: &Event| matches!(event, Event::User { .. } | Event::Missed { .. });
    assert!(schedules().any(|schedule| stays_stale(&schedule, is_heeded)));
}
