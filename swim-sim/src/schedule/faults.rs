//! Reads schedules from bytes.
//!
//! ```text
//! input:  seed* record*
//! record: kind wait machine how
//! ```
//!
//! A record gives a step and the wait after it. A byte from 0xc0 to 0xfe always begins a record, so when a fuzzer
//! inserts or removes a byte, all other records keep their meaning. 0xff does not, because fuzzers insert long runs of
//! it. Bytes beyond the fourth of a record are ignored.

use core::time::Duration;

use super::{Schedule, Step};
use crate::ms;

/// The machines and actions from which schedules are generated.
///
/// A schedule contains up to 32 faults or actions, each followed by a wait. Waits and pauses last up to 32 s, and half
/// of them are shorter than 4 s. A later version may generate different schedules from the same input, and may add new
/// kinds of steps.
#[derive(Clone, Debug)]
pub struct Faults {
    machines: Vec<&'static str>,
    actions: Vec<&'static str>,
    has_bursts: bool,
    has_stops: bool,
    /// With churn: the machines that do not run at first.
    spares: Option<Vec<&'static str>>,
}

impl Faults {
    /// Creates faults for these machines and the network between them. Any other machines in the simulation keep
    /// running, and are never part of the group that a partition cuts off.
    ///
    /// # Panics
    ///
    /// Panics unless there are 1 to 192 machines.
    pub fn new(machines: &[&'static str]) -> Self {
        assert!((1..=usize::from(KIND)).contains(&machines.len()), "faults need 1 to {KIND} machines");
        Self { machines: machines.to_vec(), actions: Vec::new(), has_bursts: false, has_stops: false, spares: None }
    }

    /// Adds custom actions, such as a request or a deployment. See [`Schedule::play_with`].
    ///
    /// # Panics
    ///
    /// Panics if the total exceeds 192 actions.
    #[must_use]
    pub fn with_actions(mut self, actions: &[&'static str]) -> Self {
        self.actions.extend(actions);
        assert!(self.actions.len() <= usize::from(KIND), "there can be at most {KIND} actions");
        self
    }

    /// Makes half of the steps follow the previous step within 0.2 s, so that a program sees several changes at once.
    /// Also adds [calm periods](Step::Settle), in which the result is checked.
    #[must_use]
    pub fn with_bursts(self) -> Self {
        Self { has_bursts: true, ..self }
    }

    /// Turns half of the crashes into [graceful stops](Step::Stop), and half of the pauses into
    /// [suspends](Step::Suspend).
    #[must_use]
    pub fn with_stops(self) -> Self {
        Self { has_stops: true, ..self }
    }

    /// Enables steps that add machines, replace them, and move them to new addresses. The test must create the `spares`
    /// like any other machine, then [power them off](crate::Simulation::power_off) immediately.
    ///
    /// # Panics
    ///
    /// Panics if the total exceeds 192 machines.
    #[must_use]
    pub fn with_churn(self, spares: &[&'static str]) -> Self {
        Self { machines: Self::new(&[&self.machines, spares].concat()).machines, spares: Some(spares.to_vec()), ..self }
    }

    /// Converts a fuzzer's input into a schedule. Every input is valid.
    ///
    /// Changing, inserting or removing a byte affects only the seed or the steps at that position. With churn, later
    /// steps may also choose different machines.
    pub fn schedule(&self, bytes: &[u8]) -> Schedule {
        let (seed, records) = bytes.split_at(bytes.iter().take_while(|byte| !is_kind(**byte)).count());
        let seed = seed.iter().take(4).rev().fold(0, |seed, byte| seed * u64::from(KIND) + u64::from(*byte));
        let mut down = self.spares.clone().unwrap_or_default();
        let steps = records.chunk_by(|_, next| !is_kind(*next)).take(RECORDS_MAX).flat_map(|record| {
            // A missing byte follows from the one before. With a fixed value, most faults would hit the same machine.
            let mut byte = 0;
            let [kind, wait, machine, how] = core::array::from_fn(|at| {
                byte = record.get(at).copied().unwrap_or((u32::from(byte) * 101 % 191) as u8) % KIND;
                byte
            });
            let wait = match wait % 8 {
                0 if self.has_bursts => Some(Step::Settle),
                1..=4 if self.has_bursts => Some(Step::Wait(ms(wait.into()))),
                _ => Some(duration(wait)).filter(|wait| !wait.is_zero()).map(Step::Wait),
            };
            let step = self.step(kind, machine.into(), how, &down);
            if let Some(Step::Crash(name) | Step::PowerOff(name) | Step::Stop(name) | Step::Replace(name, _)) = step {
                down.push(name);
            }
            if let Some(Step::Restart(name) | Step::Add(name) | Step::Move(name) | Step::Replace(_, name)) = step {
                down.retain(|it| *it != name);
            }
            step.into_iter().chain(wait)
        });
        Schedule::new(seed, steps)
    }

    /// Returns a proptest strategy that generates random schedules. Requires the `proptest` feature.
    ///
    /// The strategy does not shrink schedules, because [`Schedule::check`] does that itself.
    #[cfg(feature = "proptest")]
    pub fn strategy(&self) -> impl proptest::strategy::Strategy<Value = Schedule> + use<> {
        use proptest::strategy::Strategy as _;
        let records = proptest::collection::vec([KIND..u8::MAX, 0..KIND, 0..KIND, 0..KIND], 1..=RECORDS_MAX);
        let faults = self.clone();
        let schedule = move |(seed, records): (u32, Vec<[u8; 4]>)| Schedule {
            seed: seed.into(),
            ..faults.schedule(records.as_flattened())
        };
        (proptest::num::u32::ANY, records).prop_map(schedule).no_shrink()
    }

    fn step(&self, kind: u8, machine: usize, how: u8, down: &[&'static str]) -> Option<Step> {
        let after = |places: usize| self.machines[(machine + places) % self.machines.len()];
        let (name, others) = (after(0), self.machines.len() - 1);
        let is_churn = self.spares.is_some() && kind >= 48;
        let spare = || Some(down[usize::from(how).checked_rem(down.len())?]);
        Some(match kind % 16 {
            0..2 if is_churn => Step::Add(spare()?),
            2..6 if is_churn => Step::Move(name),
            _ if is_churn => Step::Replace((0..=others).map(after).find(|it| !down.contains(it))?, spare()?),
            0 | 1 if self.has_stops && how % 2 == 1 => Step::Stop(name),
            5 if self.has_stops => Step::Suspend(name, duration(how)),
            0 => Step::Crash(name),
            1 => Step::PowerOff(name),
            2 | 3 => Step::Restart(name),
            4 | 5 => Step::Pause(name, duration(how)),
            6 | 7 => {
                // Each bit adds one of the next machines, but never the last, so that the other side is not empty.
                let places = (0..others.clamp(1, 8)).filter(|places| *places == 0 || how >> (places - 1) & 1 == 1);
                Step::Partition(places.map(after).collect())
            }
            8 => Step::Cut(name, after(1 + usize::from(how).checked_rem(others)?)),
            9 => Step::Deafen(name),
            10 => Step::Mute(name),
            11 => Step::Loss((u32::from(how) * 100 / u32::from(KIND - 1)) as u8),
            12 | 13 => Step::Heal,
            _ => Step::Action(self.actions[usize::from(how).checked_rem(self.actions.len())?], name),
        })
    }
}

fn is_kind(byte: u8) -> bool {
    (KIND..u8::MAX).contains(&byte)
}

/// Grows with the third power, so that there are times both for races of milliseconds and for timeouts.
fn duration(byte: u8) -> Duration {
    ms(u64::from(byte).pow(3) / 216)
}

/// The lowest byte that begins a record, and the number of values that the other bytes stand for.
const KIND: u8 = 0xc0;
const RECORDS_MAX: usize = 32;
