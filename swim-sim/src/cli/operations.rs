//! `swim-sim swarm --operations`: makes a script of an operator's steps from each seed, and checks the guarantees.

use core::sync::atomic::{AtomicU64, Ordering};
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use swim_sim::operations::Script;

use super::swarm::Args;

pub(super) fn run(args: &Args) -> ExitCode {
    let (first, last) = args.seed.map_or((args.seeds.start, args.seeds.end - 1), |seed| (seed, seed));
    let (began, done, failures) = (Instant::now(), AtomicU64::new(0), Mutex::new(BTreeMap::new()));
    let seeds = Mutex::new(first..=last);
    let next = || {
        let failed = failures.lock().unwrap_or_else(PoisonError::into_inner).len();
        let goes_on =
            failed < args.failures.max(1) as usize && args.time.is_none_or(|time| began.elapsed().as_secs() < time);
        seeds.lock().unwrap_or_else(PoisonError::into_inner).next().filter(|_| goes_on)
    };
    let work = || {
        while let Some(seed) = next() {
            let script = Script::generate(seed);
            if args.show {
                say!("{script:?}");
            }
            if let Err(broken) = script.run() {
                let failure = if args.shrink > 0 { script.shrink(broken) } else { (script, broken) };
                failures.lock().unwrap_or_else(PoisonError::into_inner).insert(seed, failure);
            }
            done.fetch_add(1, Ordering::Relaxed);
        }
    };
    thread::scope(|scope| {
        for _ in 0..args.jobs.get() {
            scope.spawn(work);
        }
    });
    say!("{} seeds in {:.1?}", done.into_inner(), began.elapsed());
    let failures = failures.into_inner().unwrap_or_else(PoisonError::into_inner);
    if failures.is_empty() {
        say!("all rules hold");
        return ExitCode::SUCCESS;
    }
    for (seed, (script, broken)) in failures {
        say!("\nseed {seed} breaks a rule; `swim-sim swarm --operations --seed {seed}` repeats it");
        say!("{broken}\n{script:?}");
    }
    ExitCode::FAILURE
}
