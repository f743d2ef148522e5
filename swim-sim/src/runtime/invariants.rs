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
    /// Calls `check` from now on whenever the programs have done something, also while faults last. It asserts what
    /// must never happen. It runs very often, so keep it cheap.
    pub fn always(&self, check: impl FnMut(&Self) + 'static) {
        self.invariants.always.borrow_mut().push(Box::new(check));
    }

    /// Lets [`Schedule::play`](crate::schedule::Schedule::play) call `check` whenever the network has been whole, and
    /// no machine has been disturbed, for this `time`. Machines may be down then: see [`is_running`](Self::is_running).
    ///
    /// After its last step, `play` then waits for such a calm twice: before and after it restarts the stopped programs.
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
