//! The example `tally`, under schedules of faults.

#[path = "../../../swim-tokio/examples/counting/mod.rs"]
mod counting;

use core::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use counting::Tally;
use futures_lite::future::{or, zip};
use swim_driver::{Cluster, Options, Runtime as _};
use swim_sim::rng::Rng;
use swim_sim::schedule::Faults;
use swim_sim::{Simulated, ms, secs};

const NAMES: [&str; 3] = ["a", "b", "c"];

#[derive(Default)]
struct World {
    is_sending: Cell<bool>,
    /// The events that were accepted, and those of them whose sender has run for another moment. An event of a process
    /// that is killed at once is in no snapshot.
    accepted: Cell<u64>,
    sent: Cell<u64>,
    /// The member whose store fails.
    store_down: Cell<Option<&'static str>>,
    stored: RefCell<BTreeMap<&'static str, Tally>>,
}

/// A kill or a stop may come before an event is stored, or after that and before it counts as read. While the store is
/// down, the program exits and starts again.
async fn count(name: &'static str, world: Rc<World>, snapshot: PathBuf) {
    let runtime = Simulated::current().expect("it runs on a machine");
    while count_until_exit(name, &world, snapshot.clone()).await.is_err() {
        runtime.sleep_until(runtime.now() + secs(1)).await;
    }
}

struct StoreIsDown;

async fn count_until_exit(name: &'static str, world: &World, snapshot: PathBuf) -> Result<(), StoreIsDown> {
    let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
    options.seeds = NAMES.map(String::from).into();
    options.snapshot = Some(snapshot);
    let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
    let pause = |time| cluster.runtime().sleep_until(cluster.runtime().now() + time);
    let mut events = cluster.events();

    let read = async {
        while let Some((event, origin)) = events.next_with_origin().await {
            pause(ms(40)).await;
            let mut tally = world.stored.borrow().get(name).cloned().unwrap_or_default();
            if tally.apply(&event, origin.as_ref()) && world.store_down.get() == Some(name) {
                return Err(StoreIsDown);
            }
            world.stored.borrow_mut().insert(name, tally);
            pause(ms(40)).await;
        }
        Ok(())
    };
    let stop = async {
        cluster.runtime().stop_requested().await;
        Ok(())
    };
    let send = async {
        loop {
            pause(ms(500)).await;
            if world.is_sending.get() && cluster.user_event("tick", None, false).is_ok() {
                world.accepted.update(|accepted| accepted + 1);
                pause(ms(1)).await;
                world.sent.update(|sent| sent + 1);
            }
        }
    };
    let exit = or(stop, or(read, send)).await;
    cluster.shutdown().await;
    exit
}

/// Returns how many of the tallies are exact. All others have been told how many events they have missed.
fn exact_tallies(seed: u64) -> usize {
    let (world, disks) = (Rc::new(World::default()), tempfile::tempdir().expect("a directory"));
    let mut rng = Rng::new(seed);
    let schedule = Faults::new(&NAMES).schedule(&Vec::from_iter((0..64).map(|_| rng.below(256) as u8)));
    schedule.run(async |sim, schedule| {
        for name in NAMES {
            let (world, snapshot) = (world.clone(), disks.path().join(name));
            sim.node(name, move |_| count(name, world.clone(), snapshot.clone()));
        }
        sim.sleep(secs(5)).await;
        world.is_sending.set(true);
        let outage = async {
            sim.sleep(ms(seed * 997 % 20_000)).await;
            world.store_down.set(NAMES.get(seed as usize % 6).copied());
            sim.sleep(ms(seed * 613 % 10_000)).await;
            world.store_down.set(None);
        };
        zip(schedule.play(sim), outage).await;
        world.is_sending.set(false);
        sim.sleep(secs(180)).await;
    });

    let stored = world.stored.borrow();
    assert_eq!(stored.len(), NAMES.len());
    for (name, Tally { count, missed, .. }) in stored.iter() {
        let expected = world.sent.get()..=world.accepted.get();
        assert!(
            expected.contains(&(count + missed)),
            "{name}: {count} and {missed} missed of {expected:?}: {schedule:?}"
        );
    }
    stored.values().filter(|tally| tally.missed == 0).count()
}

#[test]
fn each_tally_is_exact_or_knows_what_it_has_missed() {
    assert!((0..8).map(exact_tallies).sum::<usize>() > 0);
}

#[test]
#[ignore = "slow"]
fn the_tallies_in_a_thousand_schedules() {
    println!("{} of 3000 are exact", (1000..2000).map(exact_tallies).sum::<usize>());
}
