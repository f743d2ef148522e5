//! Runs ordinary tokio code on a simulated machine, on a tokio runtime whose paused clock follows the machine's.

use core::future::poll_fn;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use swim_driver::Runtime as _;
use tokio::runtime::{Builder, Runtime};

use super::Simulated;
use crate::schedule::failure::fail_on_any_panic;

/// Lets a program use `tokio::spawn` and `tokio::time`, in virtual time (feature `tokio`).
///
/// A timer may fire up to 20 ms late. A panic in a spawned task fails the test. `tokio::net` and `spawn_blocking` do
/// not belong to the simulation, and `select!` repeats its choices only with `biased;`.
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
/// Outside of a simulated machine, and inside another tokio runtime, such as that of `#[tokio::test]`.
pub async fn with_tokio<T>(program: impl Future<Output = T>) -> T {
    let mut outcome = None;
    Bridge::new(Box::pin(async { outcome = Some(program.await) })).run().await;
    outcome.expect("the program has ended")
}

struct Bridge<'a> {
    machine: Simulated,
    program: Pin<Box<dyn Future<Output = ()> + 'a>>,
    /// `None` only while it is dropped.
    tokio: Option<Runtime>,
    /// The machine's time that tokio's clock stands for.
    clock: Instant,
    /// Taken and woken when tokio has no task left to run.
    busy: Arc<Mutex<Option<Waker>>>,
    id: u64,
}

impl<'a> Bridge<'a> {
    fn new(program: Pin<Box<dyn Future<Output = ()> + 'a>>) -> Self {
        let machine = Simulated::current().expect("`with_tokio` must run on a simulated machine");
        let busy = Arc::new(Mutex::new(None::<Waker>));
        let parked = busy.clone();
        let on_park = move || parked.lock().unwrap_or_else(PoisonError::into_inner).take().map_or((), Waker::wake);
        let tokio = Builder::new_current_thread().enable_time().start_paused(true).on_thread_park(on_park).build();
        let (clock, id) = (machine.now(), machine.kernel.lock().fresh());
        Self { machine, program, tokio: Some(tokio.expect("it needs no resources")), clock, busy, id }
    }

    // Boxed, so that it is compiled with this crate, which users optimise, and not with their tests.
    fn run(mut self) -> Pin<Box<dyn Future<Output = ()> + 'a>> {
        Box::pin(async move {
            let (machine, waker) = (self.machine.clone(), poll_fn(|cx| Poll::Ready(cx.waker().clone())).await);
            // Tokio tells nobody when one of its tasks is woken from outside, as by an event of the cluster.
            let metrics = self.tokio.as_ref().map(Runtime::metrics);
            let has_work = move || metrics.as_ref().is_some_and(|it| it.global_queue_depth() > 0);
            machine.kernel.lock().executors.insert(self.id, (Box::new(has_work), waker));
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

    /// Sets tokio's clock, polls the program, and runs the spawned tasks until all of them wait.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(tokio) = &self.tokio else { return Poll::Pending };
        let (now, mut has_begun) = (self.machine.now(), false);
        let idle = poll_fn(|cx| {
            let mut busy = self.busy.lock().unwrap_or_else(PoisonError::into_inner);
            if !core::mem::replace(&mut has_begun, true) {
                *busy = Some(cx.waker().clone());
            }
            if busy.is_some() { Poll::Pending } else { Poll::Ready(()) }
        });
        tokio.block_on(async {
            tokio::time::advance(now - core::mem::replace(&mut self.clock, now)).await;
            let polled = self.program.as_mut().poll(cx);
            if polled.is_pending() {
                idle.await;
            }
            polled
        })
    }
}

impl Drop for Bridge<'_> {
    fn drop(&mut self) {
        let context = self.tokio.as_ref().map(Runtime::enter);
        self.program = Box::pin(async {});
        drop(context);
        let (_executor, earlier) = {
            let mut state = self.machine.kernel.lock();
            (state.executors.remove(&self.id), state.actions.len())
        };
        self.tokio = None;
        // Tokio drops its tasks, and so closes their connections, in an order that differs from run to run.
        self.machine.kernel.lock().actions.make_contiguous()[earlier..].sort_by_key(|(_, action)| action.stream());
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
