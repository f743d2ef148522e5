//! Fails a run in which tokio's tasks never wait, and so keep virtual time from advancing.
//!
//! Tokio does not count its polls, so this goes by real time. A task that computes for a long time is no failure: the
//! scheduler also has to make many more rounds after the time is up.

use core::cell::Cell;
use core::task::Waker;
use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, Weak};
use std::thread;
use std::time::Instant;

use crate::{ms, secs};

/// The wait until tokio has no task left to run.
#[derive(Debug, Default)]
pub(super) struct Busy(Mutex<Option<(Waker, Instant)>>);

impl Busy {
    pub(super) fn new() -> Arc<Self> {
        static WATCHDOG: Once = Once::new();
        // Without threads, a task that spins just hangs.
        WATCHDOG.call_once(|| _ = thread::Builder::new().name("swim-sim-watchdog".into()).spawn(watch));
        let busy = Arc::default();
        lock(&WATCHED).push(Arc::downgrade(&busy));
        busy
    }

    /// The waker is woken at the [`end`](Self::end). From `overdue` on, it is also woken again and again.
    pub(super) fn begin(&self, waker: &Waker, overdue: Instant) {
        *lock(&self.0) = Some((waker.clone(), overdue));
    }

    pub(super) fn end(&self) {
        lock(&self.0).take().into_iter().for_each(|(waker, _)| waker.wake());
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.0).is_none()
    }

    fn wake_if_overdue(&self) -> bool {
        let state = lock(&self.0);
        state.as_ref().filter(|(_, overdue)| *overdue < Instant::now()).map(|(waker, _)| waker.wake_by_ref()).is_some()
    }
}

static WATCHED: Mutex<Vec<Weak<Busy>>> = Mutex::new(Vec::new());

fn watch() {
    loop {
        let mut is_any_overdue = false;
        lock(&WATCHED).retain(|busy| busy.upgrade().map(|busy| is_any_overdue |= busy.wake_if_overdue()).is_some());
        thread::sleep(ms(if is_any_overdue { 1 } else { 50 }));
    }
}

/// Counts the rounds of tokio's scheduler at one instant of virtual time.
#[derive(Debug)]
pub(super) struct Rounds {
    virtual_time: Instant,
    pub(super) overdue: Instant,
    since_overdue: u32,
}

thread_local! {
    /// It is short once a run has failed in this way, so that its schedule can be shrunk.
    static LIMIT: Cell<Duration> = const { Cell::new(secs(10)) };
}

impl Rounds {
    pub(super) fn new(virtual_time: Instant) -> Self {
        Self { virtual_time, overdue: Instant::now() + LIMIT.get(), since_overdue: 0 }
    }

    pub(super) fn count(&mut self, virtual_time: Instant) {
        if virtual_time != self.virtual_time {
            *self = Self::new(virtual_time);
        } else if self.overdue < Instant::now() {
            self.since_overdue += 1;
        }
        if self.since_overdue > ROUNDS_MAX {
            LIMIT.set(ms(100));
            panic!(
                "virtual time does not advance, because a tokio task never waits. Look for a loop that spins on a \
                 closed channel, or on a future that is always ready"
            );
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const ROUNDS_MAX: u32 = 100;
