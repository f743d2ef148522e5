//! Lets a fuzzer or proptest choose the faults in a test of a program, and shrinks a failure to a test that can be
//! pasted.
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
//! This file has the steps, and `player.rs` plays them. `faults.rs` reads them from bytes, `shrink.rs` shortens a
//! schedule that fails, `failure.rs` catches and compares the panics, and `paste.rs` prints the test.

pub(crate) mod failure;
mod faults;
mod paste;
mod player;
mod shrink;

use core::time::Duration;

use self::failure::Failure;
pub use self::faults::Faults;
use self::player::Player;
use crate::Simulation;
use crate::runtime::run_silently;

/// What happens to the machines in one run of a test.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule {
    /// The seed of the simulation.
    pub seed: u64,
    /// The steps, in their order. Any list is valid, so a test can remove the faults that its program is not meant to
    /// survive.
    pub steps: Vec<Step>,
}

/// One step of a [`Schedule`]. Machines are given by their names. Only [`Wait`](Self::Wait), [`Settle`](Self::Settle),
/// [`Stop`](Self::Stop) and perhaps an [`Action`](Self::Action) take time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Time passes.
    Wait(Duration),
    /// The program is killed: see [`Simulation::crash`].
    Crash(&'static str),
    /// The machine falls silent: see [`Simulation::power_off`].
    PowerOff(&'static str),
    /// The program starts again. If it still runs, it is killed first.
    Restart(&'static str),
    /// The program stands still for this time, while the next steps go on.
    Pause(&'static str, Duration),
    /// These machines reach only each other. This replaces an earlier partition.
    Partition(Vec<&'static str>),
    /// Nothing that the first machine sends reaches the second.
    Cut(&'static str, &'static str),
    /// Nothing reaches the machine.
    Deafen(&'static str),
    /// Nothing that the machine sends arrives.
    Mute(&'static str),
    /// The default link loses this percentage of the packets.
    Loss(u8),
    /// All partitions and cuts end, as with [`Simulation::heal`], and the loss is as before the schedule.
    Heal,
    /// An action of the test's own, and the machine for it: see [`Schedule::play_with`]. It is left out while the
    /// program on that machine is stopped or paused.
    Action(&'static str, &'static str),
    /// The program starts on this machine, unless it runs there.
    Add(&'static str),
    /// The first machine crashes, and is not restarted at the end. The second is added.
    Replace(&'static str, &'static str),
    /// The program is killed, and starts again at a new address, to which the machine's name then resolves.
    Move(&'static str),
    /// The network is healed, and nothing happens until all checks of [`Simulation::when_calm`] have run.
    Settle,
    /// The program stops in good order: see [`Simulation::stop`]. The next step follows when it has ended.
    Stop(&'static str),
    /// Like [`Pause`](Self::Pause), but the machine's clock stands still too: see [`Simulation::suspend`].
    Suspend(&'static str, Duration),
}

impl Schedule {
    /// The schedule with this seed and these steps.
    pub fn new(seed: u64, steps: impl IntoIterator<Item = Step>) -> Self {
        Self { seed, steps: steps.into_iter().collect() }
    }

    /// Carries out the steps. Then ends all faults: heals the network, restarts the programs that the steps have
    /// stopped, and waits for the end of all pauses. So after any schedule, a test can demand that its program
    /// recovers. A restart may hide a bug, so also use [`Simulation::when_calm`] and [`Simulation::always`].
    ///
    /// # Panics
    ///
    /// If a step names a machine that does not exist, or is an action.
    pub async fn play(&self, sim: &Simulation) {
        self.play_with(sim, async |action, _| panic!("the action {action:?} needs `Schedule::play_with`")).await;
    }

    /// Like [`play`](Self::play), but calls `act` with the action and the machine of each [`Step::Action`]. The next
    /// step follows when `act` returns. To let faults interrupt an action, spawn it on the machine's
    /// [runtime](Simulation::runtime).
    ///
    /// # Panics
    ///
    /// If a step names a machine that does not exist.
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

    /// Like [`run`](Self::run), but if the test fails, runs it up to 1000 more times to find the shortest schedule
    /// with which it panics at the same place in the code. Then runs that one 20 times, and says so if it does not
    /// always fail.
    ///
    /// The first call wraps the process's panic hook, so that these panics are not printed and do not end a fuzzer.
    /// All other panics, such as those of other threads, reach the hook as before. With `panic = "abort"`, nothing
    /// is shrunk.
    ///
    /// # Panics
    ///
    /// If the test fails. The message ends with the source code of a `#[test]` that runs the shortest schedule.
    #[track_caller]
    pub fn check<T: AsyncFn(&Simulation, &Self)>(&self, test: T) {
        let attempt = |schedule: &Self| Failure::catch(|| schedule.run(&test));
        let Some(failure) = attempt(self) else { return };
        // Print this now, because a fuzzer's time limit may end the process during the search.
        eprintln!("shrinking a schedule of {} steps, with which the test {failure}", self.steps.len());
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
