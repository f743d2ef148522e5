//! Runs a test with many seeds.

use core::ops::Range;
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::env;

/// Calls `test` once per seed, in parallel on all processors.
///
/// Stops at the first seed that fails and prints the command that reproduces the failure. If the `SWIM_SEED`
/// environment variable is set, only that seed runs.
///
/// ```
/// use swim_sim::{for_seeds, run, secs};
///
/// for_seeds(0..100, |seed| run(seed, async |sim| sim.sleep(secs(1)).await));
/// ```
///
/// # Panics
///
/// Panics if the test panics, or if `SWIM_SEED` is not a number.
pub fn for_seeds(seeds: Range<u64>, test: impl Fn(u64) + Sync) {
    run_seeds(seeds, &test);
}

/// This is not generic, so that the code for threads is not compiled again for each test.
fn run_seeds(seeds: Range<u64>, test: &(dyn Fn(u64) + Sync)) {
    if let Ok(seed) = env::var(VARIABLE) {
        return test(seed.parse().unwrap_or_else(|_| panic!("{VARIABLE}={seed} is not a number")));
    }
    // The thread's name tells which command repeats the run: a test runs in a thread that has the test's name, and any
    // other program in the main thread.
    let command = match std::thread::current().name() {
        Some("main") | None => env::args().collect::<Vec<_>>().join(" "),
        Some(test) => format!("cargo test {test}"),
    };
    let (next, failed) = (AtomicU64::new(seeds.start), AtomicBool::new(false));
    let work = || {
        while !failed.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                break;
            }
            let _failure = Failure { seed, command: &command, failed: &failed };
            test(seed);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
}

struct Failure<'a> {
    seed: u64,
    command: &'a str,
    failed: &'a AtomicBool,
}

impl Drop for Failure<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.failed.store(true, Ordering::Relaxed);
            eprintln!("to repeat it: {VARIABLE}={} {}", self.seed, self.command);
        }
    }
}

const VARIABLE: &str = "SWIM_SEED";
