//! Shortens a schedule, as long as the test fails in the same way: fewer steps first, then simpler ones.

use core::time::Duration;

use super::failure::Failure;
use super::{Schedule, Step};
use crate::ms;
use crate::shrink::drop_steps;

/// The shortest schedule found, and its failure. `attempt` runs the test.
pub(super) fn shrink(
    best: Schedule,
    failure: Failure,
    attempt: impl Fn(&Schedule) -> Option<Failure>,
) -> (Schedule, Failure) {
    let mut search = Search { best, failure, tried: Vec::new(), attempt };
    loop {
        let before = search.best.clone();
        drop_steps(before.steps.clone(), |steps| search.adopt(Schedule::new(before.seed, steps)));
        search.join_waits();
        search.adopt(Schedule { seed: 0, ..search.best.clone() });
        search.simplify();
        // A step may be needed only because it shifts the random numbers. Another seed can do that as well.
        for seed in 0..OTHER_SEEDS {
            if search.best == before {
                drop_steps(before.steps.clone(), |steps| search.adopt(Schedule::new(seed, steps)));
            }
        }
        if search.best == before {
            return (search.best, search.failure);
        }
    }
}

struct Search<A> {
    best: Schedule,
    failure: Failure,
    /// The schedules that have been run. None is run twice.
    tried: Vec<Schedule>,
    attempt: A,
}

impl<A: Fn(&Schedule) -> Option<Failure>> Search<A> {
    /// Whether `schedule` fails in the same way. If it does, it is kept as the best so far.
    fn adopt(&mut self, schedule: Schedule) -> bool {
        if self.tried.len() >= RUNS_MAX || schedule == self.best || self.tried.contains(&schedule) {
            return false;
        }
        self.tried.push(schedule.clone());
        if self.tried.len().is_multiple_of(PROGRESS_EVERY) {
            super::say(format_args!(
                "shrinking: {} steps are left after {} runs",
                self.best.steps.len(),
                self.tried.len()
            ));
        }
        let Some(failure) = (self.attempt)(&schedule).filter(|it| it.is_like(&self.failure)) else { return false };
        (self.best, self.failure) = (schedule, failure);
        true
    }

    fn join_waits(&mut self) {
        let mut joined = self.best.clone();
        joined.steps.dedup_by(|second, first| {
            let (Step::Wait(first), Step::Wait(second)) = (first, second) else { return false };
            *first = first.saturating_add(*second);
            true
        });
        self.adopt(joined);
    }

    fn simplify(&mut self) {
        for index in 0..self.best.steps.len() {
            for step in simpler(&self.best.steps[index]) {
                let mut schedule = self.best.clone();
                schedule.steps[index] = step;
                if self.adopt(schedule) {
                    break;
                }
            }
        }
    }
}

/// The steps that could replace this one, the simplest first.
fn simpler(step: &Step) -> Vec<Step> {
    match *step {
        Step::Wait(time) => shorter(time).map(Step::Wait).collect(),
        Step::Pause(name, time) => shorter(time).map(|time| Step::Pause(name, time)).collect(),
        Step::Suspend(name, time) => shorter(time).map(|time| Step::Suspend(name, time)).collect(),
        Step::Partition(ref group) if group.len() > 1 => {
            (0..group.len()).map(|out| Step::Partition([&group[..out], &group[out + 1..]].concat())).collect()
        }
        Step::Loss(percent) => (0..percent).step_by(10).map(Step::Loss).collect(),
        Step::Crash(_)
        | Step::PowerOff(_)
        | Step::Restart(_)
        | Step::Partition(_)
        | Step::Cut(..)
        | Step::Deafen(_)
        | Step::Mute(_)
        | Step::Heal
        | Step::Add(_)
        | Step::Replace(..)
        | Step::Move(_)
        | Step::Settle
        | Step::Stop(_)
        | Step::Action(..) => Vec::new(),
    }
}

/// Round times below `time`, and then `time` without its last digits.
fn shorter(time: Duration) -> impl Iterator<Item = Duration> {
    let round = [1, 10, 100, 500, 1000, 2000, 3000, 5000, 10_000, 20_000, 30_000, 60_000];
    let rounded = [1000, 100, 10].map(|unit| time.as_millis() as u64 / unit * unit);
    round.into_iter().chain(rounded).map(ms).filter(move |shorter| !shorter.is_zero() && *shorter < time)
}

const OTHER_SEEDS: u64 = 4;
const RUNS_MAX: usize = 1000;
const PROGRESS_EVERY: usize = 10;
