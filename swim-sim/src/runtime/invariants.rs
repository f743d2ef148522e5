//! What a test demands of its programs: at all times, or when they have had time to recover.

use core::cell::RefCell;
use core::time::Duration;

use super::Simulation;

type Check = Box<dyn FnMut(&Simulation)>;

#[derive(Default)]
pub(super) struct Invariants {
    always: RefCell<Vec<Check>>,
    when_calm: RefCell<Vec<(Duration, Check)>>,
}

impl Simulation {
    /// Registers an invariant that must hold at all times, even during faults.
    ///
    /// From now on, `check` is called whenever a program has run. It is called very often, so keep it cheap.
    pub fn always(&self, check: impl FnMut(&Self) + 'static) {
        self.invariants.always.borrow_mut().push(Box::new(check));
    }

    /// Registers an invariant that must hold once the programs have had time to recover.
    ///
    /// [`Schedule::play`](crate::schedule::Schedule::play) calls `check` whenever `time` has passed with no network
    /// fault and no disturbance to any machine. Some machines may still be down: see [`is_running`](Self::is_running).
    ///
    /// After its last step, `play` waits for such a calm period. If it then has stopped programs to restart, it waits
    /// for another one.
    pub fn when_calm(&self, time: Duration, check: impl FnMut(&Self) + 'static) {
        self.invariants.when_calm.borrow_mut().push((time, Box::new(check)));
    }

    pub(super) fn check_always(&self) {
        self.invariants.always.borrow_mut().iter_mut().for_each(|check| check(self));
    }

    /// The times that were passed to [`when_calm`](Self::when_calm), the shortest first.
    pub(crate) fn calm_times(&self) -> Vec<Duration> {
        let mut times = Vec::from_iter(self.invariants.when_calm.borrow().iter().map(|(time, _)| *time));
        times.sort_unstable();
        times
    }

    pub(crate) fn check_calm(&self, lasted: Duration) {
        let mut checks = self.invariants.when_calm.borrow_mut();
        checks.iter_mut().filter(|(time, _)| *time <= lasted).for_each(|(_, check)| check(self));
    }
}
