//! Lets virtual time wait for `spawn_blocking`.
//!
//! Tokio does not tell whether such work is running. But its threads are set to end as soon as they are idle, so it is
//! enough to count them. Each one waits for its turn, which comes when no task can run. That keeps the order of a run.

use core::cell::Cell;
use core::time::Duration;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::runtime::Builder;

use crate::ms;

/// The blocking threads of one tokio runtime.
#[derive(Debug, Default)]
pub(super) struct Threads {
    counts: Mutex<Counts>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Counts {
    spawned: usize,
    /// So many may begin their work.
    admitted: usize,
    begun: usize,
    ended: usize,
    /// Those of the running ones for which we no longer wait.
    abandoned: usize,
}

impl Threads {
    pub(super) fn of(builder: &mut Builder) -> Arc<Self> {
        let threads = Arc::new(Self::default());
        let [spawning, starting, stopping] = [(); 3].map(|()| threads.clone());
        // Only this hook runs in the thread that spawns.
        builder.thread_name_fn(move || {
            spawning.lock().spawned += 1;
            "tokio-blocking".to_owned()
        });
        builder.on_thread_start(move || {
            starting.wait(TURN_WAIT_MAX, |counts| counts.begun < counts.admitted).0.begun += 1;
        });
        builder.on_thread_stop(move || {
            let mut counts = stopping.lock();
            counts.ended += 1;
            counts.abandoned = counts.abandoned.min(counts.begun - counts.ended);
            stopping.changed.notify_all();
        });
        builder.thread_keep_alive(Duration::ZERO);
        threads
    }

    pub(super) fn are_waiting(&self) -> bool {
        let counts = self.lock();
        counts.admitted < counts.spawned
    }

    /// Runs the waiting threads one after the other.
    pub(super) fn run(&self, patience: &mut Patience, now: Instant) {
        while self.are_waiting() {
            self.lock().admitted += 1;
            self.changed.notify_all();
            self.join(patience, now);
        }
    }

    /// Waits for all threads, also for those that were abandoned: they may have waited for a task that is now gone.
    pub(super) fn finish(&self, patience: &mut Patience, now: Instant) {
        self.run(patience, now);
        self.lock().abandoned = 0;
        self.join(patience, now);
    }

    fn join(&self, patience: &mut Patience, now: Instant) {
        let began = Instant::now();
        let (mut counts, is_late) = self.wait(patience.left(now), |it| it.ended + it.abandoned >= it.admitted);
        patience.spend(began.elapsed(), is_late);
        if is_late {
            counts.abandoned = counts.admitted - counts.ended;
        }
    }

    /// Also returns whether the `time` has run out.
    fn wait(&self, time: Duration, is_done: impl Fn(&Counts) -> bool) -> (MutexGuard<'_, Counts>, bool) {
        let waited = self.changed.wait_timeout_while(self.lock(), time, |counts| !is_done(counts));
        let (counts, result) = waited.unwrap_or_else(PoisonError::into_inner);
        (counts, result.timed_out())
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// For how much real time one instant of virtual time waits. Work may never end, or always be followed by more. So
/// each time that it runs out, it becomes shorter, also for the later runs of the test.
#[derive(Debug)]
pub(super) struct Patience {
    limit: Duration,
    /// The virtual time, and how long it has waited.
    spent: Option<(Instant, Duration)>,
}

thread_local! {
    static FIRST_LIMIT: Cell<Duration> = const { Cell::new(PATIENCE_MAX) };
}

impl Patience {
    pub(super) fn new() -> Self {
        Self { limit: FIRST_LIMIT.get(), spent: None }
    }

    fn left(&mut self, now: Instant) -> Duration {
        self.spent.take_if(|(at, _)| *at != now);
        self.limit.saturating_sub(self.spent.get_or_insert((now, Duration::ZERO)).1)
    }

    fn spend(&mut self, time: Duration, has_run_out: bool) {
        self.spent.iter_mut().for_each(|(_, spent)| *spent += time);
        if has_run_out {
            if self.limit == PATIENCE_MAX {
                eprintln!("a `spawn_blocking` task has run for {PATIENCE_MAX:?}; virtual time continues without it");
            }
            self.limit /= 4;
            FIRST_LIMIT.set(self.limit.max(PATIENCE_MIN));
        }
    }
}

const PATIENCE_MAX: Duration = ms(5000);
const PATIENCE_MIN: Duration = ms(50);
/// A task may block until the work is done, so the turn would never come.
const TURN_WAIT_MAX: Duration = ms(500);
