//! Lets a fuzzer or proptest choose the faults for a test, and shrinks each failure to a test that you can paste.
//!
//! A test is an async function that starts its machines, [plays](Schedule::play) a [`Schedule`], and checks the result.
//! [`Faults`] turns bytes into schedules, and [`Schedule::check`] runs the test with one of them.
//!
//! ```
//! use swim_driver::{Cluster, Options};
//! use swim_sim::schedule::{Faults, Schedule};
//! use swim_sim::{Simulated, Simulation};
//!
//! const MACHINES: [&str; 3] = ["a", "b", "c"];
//!
//! async fn no_member_stops(sim: &Simulation, schedule: &Schedule) {
//!     for name in MACHINES {
//!         sim.node(name, move |_| async move {
//!             let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
//!             options.seeds = vec!["a".into()];
//!             Cluster::<Simulated>::start(options).await.expect("a free port").stopped().await;
//!         });
//!     }
//!     schedule.play(sim).await;
//!     assert!(MACHINES.iter().all(|name| sim.is_running(name)));
//! }
//!
//! # let bytes = b"\x07\xc4\x60\x01\x50\xc6\x90\x02\x00\xc2\x30\x01";
//! // The body of a fuzz target:
//! Faults::new(&MACHINES).schedule(bytes).check(no_member_stops);
//! ```
//!
//! In the source, this file defines the steps and `player.rs` plays them. `faults.rs` reads steps from bytes,
//! `shrink.rs` shrinks a failing schedule, `failure.rs` catches and compares panics, and `paste.rs` prints the test.

pub(crate) mod failure;
mod faults;
mod paste;
mod player;
mod shrink;

use core::time::Duration;
use std::io::Write as _;

use self::failure::Failure;
pub use self::faults::Faults;
use self::player::Player;
use crate::Simulation;
use crate::runtime::run_silently;

/// The faults and actions in one run of a test.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule {
    /// The seed of the simulation.
    pub seed: u64,
    /// The steps, in order. Any list is valid, so a test can remove faults that its program is not designed to survive.
    pub steps: Vec<Step>,
}

/// One step of a [`Schedule`]. Machines are identified by name. Only [`Wait`](Self::Wait), [`Settle`](Self::Settle),
/// [`Stop`](Self::Stop) and possibly [`Action`](Self::Action) take time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Waits for the given time.
    Wait(Duration),
    /// Kills the program. See [`Simulation::crash`].
    Crash(&'static str),
    /// Powers the machine off, so that nothing answers at its address. See [`Simulation::power_off`].
    PowerOff(&'static str),
    /// Restarts the program, killing it first if it is still running.
    Restart(&'static str),
    /// Pauses the program for the given time. The schedule continues in the meantime.
    Pause(&'static str, Duration),
    /// Partitions these machines from the rest. This replaces any earlier partition.
    Partition(Vec<&'static str>),
    /// Drops everything that the first machine sends to the second.
    Cut(&'static str, &'static str),
    /// Drops everything that is sent to the machine.
    Deafen(&'static str),
    /// Drops everything that the machine sends.
    Mute(&'static str),
    /// Sets the default link's packet loss to this percentage.
    Loss(u8),
    /// Removes all partitions and cuts, like [`Simulation::heal`], and resets packet loss to its value before the
    /// schedule.
    Heal,
    /// Runs a custom action (the first field) on a machine (the second). See [`Schedule::play_with`]. The action is
    /// skipped if the program on that machine is stopped or paused.
    Action(&'static str, &'static str),
    /// Starts the program on this machine, unless it is already running.
    Add(&'static str),
    /// Crashes the first machine and adds the second. The first machine is not restarted at the end of the schedule.
    Replace(&'static str, &'static str),
    /// Kills the program and restarts it at a new address. The machine's name then resolves to the new address.
    Move(&'static str),
    /// Heals the network and waits until all [`Simulation::when_calm`] checks have run.
    Settle,
    /// Stops the program gracefully and waits until it has exited. See [`Simulation::stop`].
    Stop(&'static str),
    /// Like [`Pause`](Self::Pause), but also stops the machine's monotonic clock. See [`Simulation::suspend`].
    Suspend(&'static str, Duration),
}

impl Schedule {
    /// Creates a schedule from a seed and a list of steps.
    pub fn new(seed: u64, steps: impl IntoIterator<Item = Step>) -> Self {
        Self { seed, steps: steps.into_iter().collect() }
    }

    /// Plays the steps, then ends all faults.
    ///
    /// At the end, this method heals the network, restarts the programs that the steps stopped, and waits for all
    /// pauses to finish. A test can therefore require its program to recover after any schedule. A restart may hide a
    /// bug, so also use [`Simulation::when_calm`] and [`Simulation::always`].
    ///
    /// # Panics
    ///
    /// Panics if a step names a machine that does not exist, or if the schedule contains an action.
    pub async fn play(&self, sim: &Simulation) {
        self.play_with(sim, async |action, _| panic!("the action {action:?} needs `Schedule::play_with`")).await;
    }

    /// Like [`play`](Self::play), but calls `act` with the action and machine of each [`Step::Action`]. The schedule
    /// continues when `act` returns. To let faults interrupt an action, spawn it on the machine's
    /// [runtime](Simulation::runtime).
    ///
    /// # Panics
    ///
    /// Panics if a step names a machine that does not exist.
    pub async fn play_with(&self, sim: &Simulation, mut act: impl AsyncFnMut(&'static str, &'static str)) {
        let mut player = Player::new(sim);
        for step in &self.steps {
            player.take(step, &mut act).await;
        }
        player.finish().await;
    }

    /// Runs `test` once, in a simulation with this schedule's seed. The test must [`play`](Self::play) the schedule.
    ///
    /// # Panics
    ///
    /// See [`run`](crate::run).
    pub fn run(&self, test: impl AsyncFnOnce(&Simulation, &Self)) {
        run_silently(self.seed, async |sim| test(sim, self).await);
    }

    /// Like [`run`](Self::run), but shrinks the schedule if the test fails.
    ///
    /// The failing schedule and the progress are printed to standard error at once.
    ///
    /// Shrinking runs the test up to 1000 more times to find the shortest schedule that panics at the same source
    /// location. That schedule is then run 20 times, and the report says if it does not always fail.
    ///
    /// The first call wraps the process's panic hook, so that these panics are not printed and do not terminate a
    /// fuzzer. All other panics, such as panics in other threads, reach the hook as before. Shrinking does not work
    /// with `panic = "abort"`.
    ///
    /// # Panics
    ///
    /// Panics if the test fails. The message ends with the source code of a `#[test]` that runs the shortest schedule.
    #[track_caller]
    pub fn check<T: AsyncFn(&Simulation, &Self)>(&self, test: T) {
        let attempt = |schedule: &Self| Failure::catch(|| schedule.run(&test));
        let Some(failure) = attempt(self) else { return };
        say(format_args!(
            "shrinking a schedule of {} steps, with which the test {failure}\n\n{self:?}\n",
            self.steps.len()
        ));
        let fails_again = |schedule: &Self, failure: &Failure| attempt(schedule).is_some_and(|it| it.is_like(failure));
        let count =
            |schedule: &Self, failure: &Failure, runs| (0..runs).filter(|_| fails_again(schedule, failure)).count();
        if !fails_again(self, &failure) {
            let failed = 1 + count(self, &failure, REPEATS - 2);
            panic!(
                "the test {failure}\n\nA second run did not fail in this way, so the schedule cannot be shrunk. {}\n\n\
                 {self:?}\n",
                repeatability(failed)
            );
        }
        let (shortest, failure) = shrink::shrink(self.clone(), failure, attempt);
        let verdict = repeatability(count(&shortest, &failure, REPEATS));
        let source = paste::test(&shortest, core::any::type_name::<T>());
        panic!("the test {failure}\n\n{verdict}\n\nTo repeat it, paste this next to the test's function:\n\n{source}");
    }
}

/// Prints past the test harness, which would show nothing if a time limit ends the process during the search.
fn say(text: core::fmt::Arguments<'_>) {
    let _closed = writeln!(std::io::stderr(), "{text}");
}

/// Says in how many of the repeated runs a schedule has `failed`, and why that may not be all.
fn repeatability(failed: usize) -> String {
    let count = format!("It has failed in {failed} of {REPEATS} runs.");
    if failed == REPEATS {
        return count;
    }
    let tokio = if cfg!(all(feature = "tokio", not(tokio_unstable))) {
        "tokio's `select!` and `watch`, unless all is built with `--cfg tokio_unstable`; "
    } else {
        ""
    };
    format!(
        "{count} The likely causes are: {tokio}the order of a `HashMap`; randomness or time that is not the runtime's; \
         threads; and files or other state that outlives a run."
    )
}

const REPEATS: usize = 20;
