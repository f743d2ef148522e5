//! Tests that the job of swim-tokio's example `singleton` never runs on two members at once, whatever the network does.
//!
//! ```sh
//! cargo run --release -p swim-sim --example partition
//! ```
//!
//! Each of the 1000 seeds gives a different run of two minutes with five members, in which machines are cut off from
//! each other, paused and restarted. If the job ever runs on two members at once, the seed is printed. To repeat the
//! run of seed 7, for example, use `SWIM_SEED=7 cargo run --release -p swim-sim --example partition`.

#[path = "../../swim-tokio/examples/singleton/job.rs"]
mod job;

use core::future::pending;
use core::time::Duration;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use swim_driver::{Options, Runtime as _};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, Simulation, for_seeds, ms, run, secs};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// One entry for each call of the job: the time on the simulated clock, and the name of the member that ran it.
type Log = Arc<Mutex<Vec<(Instant, String)>>>;

fn main() {
    let started = Instant::now();
    for_seeds(0..1000, |seed| run(seed, async |sim| test(sim, &mut Rng::new(seed)).await));
    println!("the job never ran twice at once, {:.1?}", started.elapsed());
}

async fn test(sim: &Simulation, rng: &mut Rng) {
    let log = Log::default();
    for name in NAMES {
        let log = log.clone();
        sim.node(name, move |runtime| {
            let log = log.clone();
            let mut options = Options::lan(name, "0.0.0.0:7946".parse().expect("an address"));
            options.seeds = NAMES.map(String::from).into();
            let work = move |name: &str| log.lock().expect("no panic").push((runtime.now(), name.into()));
            job::serve::<Simulated>(options, NAMES.len(), work, pending::<()>())
        });
    }
    sim.sleep(secs(10)).await;
    for _ in 0..10 {
        disturb(sim, rng);
        sim.sleep(ms(rng.below(12_000))).await;
    }
    sim.heal();
    sim.sleep(secs(50)).await;

    let log = log.lock().expect("no panic");
    for name in NAMES {
        let own: Vec<Instant> = log.iter().filter(|(_, worker)| worker == name).map(|(at, _)| *at).collect();
        // A leader runs the job once a second. So if two runs by the same member are at most a second apart, that
        // member was the leader all the time in between, and no other member may have run the job.
        for pair in own.windows(2).filter(|pair| pair[1] - pair[0] <= Duration::from_secs(1)) {
            let other = log.iter().find(|(at, worker)| worker != name && pair[0] < *at && *at < pair[1]);
            assert!(other.is_none(), "{name} works at {pair:?}, and {other:?}");
        }
    }
    let (last, _) = log.last().expect("somebody has worked");
    assert!(sim.clock() - *last < secs(2), "somebody works in the end");
}

/// Cuts some members off from the others. May also restart or pause one member.
fn disturb(sim: &Simulation, rng: &mut Rng) {
    let sides = rng.below(32);
    let side: Vec<_> = (0..5).filter(|member| sides >> member & 1 == 1).map(|member| NAMES[member]).collect();
    sim.partition(&[&side]);
    let name = NAMES[rng.below(5) as usize];
    match rng.below(3) {
        0 => {
            sim.crash(name);
            sim.restart(name);
        }
        1 => sim.pause(name, ms(rng.below(8000))),
        _ => {}
    }
}
