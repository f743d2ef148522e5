//! Runs ordinary tokio code on a simulated machine, on a tokio runtime whose paused clock follows the machine's.
//!
//! `blocking.rs` waits for the work of its threads, and `spin.rs` notices tasks that never wait.

mod blocking;
mod spin;

use core::future::poll_fn;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::sync::Arc;
use std::time::Instant;

use swim_driver::Runtime as _;
use tokio::runtime::{Builder, Handle, Runtime};

use self::blocking::{Patience, Threads};
use self::spin::{Busy, Rounds};
use super::Simulated;
use super::kernel::{Executor, Process};
use crate::schedule::failure::fail_on_any_panic;

/// Lets a program use `tokio::spawn` and `tokio::time` in virtual time. Requires the `tokio` feature.
///
/// Timers may fire up to 20 ms late. Virtual time waits for `spawn_blocking` and `tokio::fs` for at most 5 s of real
/// time. The test fails if a spawned task panics, or if tasks keep running for 10 s of real time without waiting.
///
/// `select!` and `watch` are deterministic only if everything is built with `--cfg tokio_unstable`. `tokio::net` and
/// `block_in_place` do not work.
///
/// ```
/// use swim_sim::{run, secs, with_tokio};
///
/// run(1, async |sim| {
///     sim.node("a", |_| with_tokio(async { tokio::spawn(tokio::time::sleep(secs(60))).await }));
///     sim.sleep(secs(59)).await;
///     assert!(sim.is_running("a"));
///     sim.sleep(secs(2)).await;
///     assert!(!sim.is_running("a"));
/// });
/// ```
///
/// # Panics
///
/// Panics if called outside a simulated machine, or inside another tokio runtime, such as in a `#[tokio::test]`.
pub async fn with_tokio<T>(program: impl Future<Output = T>) -> T {
    let mut outcome = None;
    Bridge::new(Box::pin(async { outcome = Some(program.await) })).run().await;
    outcome.expect("the program has ended")
}

struct Bridge<'a> {
    program: Pin<Box<dyn Future<Output = ()> + 'a>>,
    /// `None` only while it is dropped.
    tokio: Option<Runtime>,
    clock: Clock,
    busy: Arc<Busy>,
    rounds: Rounds,
    threads: Arc<Threads>,
    patience: Patience,
    id: u64,
}

impl<'a> Bridge<'a> {
    fn new(program: Pin<Box<dyn Future<Output = ()> + 'a>>) -> Self {
        let machine = Simulated::current().expect("`with_tokio` must run on a simulated machine");
        let (id, busy, mut builder) = (machine.kernel.lock().fresh(), Busy::new(), Builder::new_current_thread());
        let (threads, parked) = (Threads::of(&mut builder), busy.clone());
        builder.enable_time().start_paused(true).on_thread_park(move || parked.end());
        #[cfg(tokio_unstable)]
        builder
            .rng_seed(tokio::runtime::RngSeed::from_bytes(&[machine.kernel.seed, id].map(u64::to_le_bytes).concat()));
        let tokio = builder.build().expect("it needs no resources");
        let (rounds, patience) = (Rounds::new(machine.now()), Patience::new());
        let clock = Clock::new(machine, tokio.handle());
        Self { program, tokio: Some(tokio), clock, busy, rounds, threads, patience, id }
    }

    // Boxed, so that it is compiled with this crate, which users optimise, and not with their tests.
    fn run(mut self) -> Pin<Box<dyn Future<Output = ()> + 'a>> {
        Box::pin(async move {
            let (machine, waker) = (self.clock.machine.clone(), poll_fn(|cx| Poll::Ready(cx.waker().clone())).await);
            let guest = Guest { clock: self.clock.clone(), threads: self.threads.clone(), waker };
            machine.kernel.lock().executors.insert(self.id, Arc::new(guest));
            let mut tick = pin!(machine.sleep_until(machine.now()));
            poll_fn(|cx| {
                while tick.as_mut().poll(cx).is_ready() {
                    tick.set(machine.sleep_until(machine.now() + TICK));
                }
                fail_on_any_panic(|| self.turn(cx))
            })
            .await;
        })
    }

    /// Sets tokio's clock, polls the program, and runs the spawned tasks and threads until all of them wait.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(tokio) = &self.tokio else { return Poll::Pending };
        let (now, mut has_begun) = (self.clock.machine.now(), false);
        let idle = poll_fn(|cx| {
            self.rounds.count(now);
            if !core::mem::replace(&mut has_begun, true) {
                self.busy.begin(cx.waker(), self.rounds.overdue);
            }
            if self.busy.has_ended() { Poll::Ready(()) } else { Poll::Pending }
        });
        let polled = tokio.block_on(async {
            self.clock.catch_up().await;
            let polled = self.program.as_mut().poll(cx);
            if polled.is_pending() {
                idle.await;
            }
            polled
        });
        if self.threads.are_waiting() {
            self.threads.run(&mut self.patience, now);
            self.rounds = Rounds::new(now);
        }
        polled
    }
}

/// Keeps tokio's clock at the machine's.
#[derive(Clone)]
struct Clock {
    machine: Simulated,
    tokio: Handle,
    /// Tokio's timers fire at whole milliseconds after its start in real time. Its clock stays behind by less than one,
    /// so that these fall on the same virtual times in each run.
    lag: Duration,
}

impl Clock {
    fn new(machine: Simulated, tokio: &Handle) -> Self {
        let _context = tokio.enter();
        let behind = machine.now() - Self::of_tokio();
        Self { machine, tokio: tokio.clone(), lag: Duration::from_nanos((behind.subsec_nanos() % 1_000_000).into()) }
    }

    /// The first poll sets the clock. The rest lets tokio fire its timers.
    async fn catch_up(&self) {
        tokio::time::advance((self.machine.now() - Self::of_tokio()).saturating_sub(self.lag)).await;
    }

    fn of_tokio() -> Instant {
        tokio::time::Instant::now().into_std()
    }
}

/// The bridge, as the simulation sees it.
struct Guest {
    clock: Clock,
    threads: Arc<Threads>,
    waker: Waker,
}

impl Executor for Guest {
    fn process(&self) -> Process {
        self.clock.machine.process
    }

    fn wake_if_ready(&self) {
        // Tokio tells nobody when one of its tasks is woken from outside, as by an event of the cluster.
        if self.clock.tokio.metrics().global_queue_depth() > 0 || self.threads.are_waiting() {
            self.waker.wake_by_ref();
        }
    }

    fn enter(&self, poll: &mut dyn FnMut()) {
        let _context = self.clock.tokio.enter();
        let _yields = pin!(self.clock.catch_up()).poll(&mut Context::from_waker(Waker::noop()));
        poll();
    }
}

impl Drop for Bridge<'_> {
    fn drop(&mut self) {
        let context = self.tokio.as_ref().map(Runtime::enter);
        self.program = Box::pin(async {});
        drop(context);
        let machine = &self.clock.machine;
        let (_executor, earlier) = {
            let mut state = machine.kernel.lock();
            (state.executors.remove(&self.id), state.actions.len())
        };
        self.busy.end();
        // Dropping it would wait for blocking work without a limit.
        self.tokio.take().into_iter().for_each(Runtime::shutdown_background);
        self.threads.finish(&mut self.patience, machine.now());
        // Tokio drops its tasks, and so closes their connections, in an order that differs from run to run.
        machine.kernel.lock().actions.make_contiguous()[earlier..].sort_by_key(|(_, action)| action.stream());
    }
}

/// Tokio does not tell when its next timer is due.
const TICK: Duration = Duration::from_millis(20);

impl super::kernel::Action {
    const fn stream(&self) -> Option<swim_core::StreamId> {
        match *self {
            Self::Send { .. } => None,
            Self::Connect { id, .. }
            | Self::Write { id, .. }
            | Self::Finish { id }
            | Self::Close { id }
            | Self::Reset { id } => Some(id),
        }
    }
}
