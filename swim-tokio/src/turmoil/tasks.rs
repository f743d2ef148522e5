//! Ends a member's tasks in the order of their creation when its host crashes.
//!
//! tokio's own order depends on task IDs, which all runtimes of a process share. Each dropped connection sends a packet,
//! whose delay turmoil draws at random, so that order would change the rest of the run.

use core::pin::Pin;
use core::task::{Context, Poll};
use core::{fmt, mem};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// Empty once the task has ended.
type Slot = Mutex<Option<Pin<Box<dyn Future<Output = ()> + Send>>>>;

/// The tasks of one member, the oldest first.
#[derive(Clone, Default)]
pub(super) struct Tasks(Arc<Mutex<Vec<Weak<Slot>>>>);

/// A task that ends all [`Tasks`] if it is dropped early.
pub(super) struct Task {
    slot: Arc<Slot>,
    all: Tasks,
}

impl Tasks {
    pub(super) fn add(&self, task: impl Future<Output = ()> + Send + 'static) -> Task {
        let slot: Arc<Slot> = Arc::new(Mutex::new(Some(Box::pin(task))));
        let mut slots = lock(&self.0);
        slots.retain(|slot| slot.strong_count() > 0);
        slots.push(Arc::downgrade(&slot));
        Task { slot, all: self.clone() }
    }
}

impl Future for Task {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // If the task panics, its slot stays empty, so the other tasks go on.
        let Some(mut task) = lock(&self.slot).take() else { return Poll::Ready(()) };
        let result = task.as_mut().poll(cx);
        if result.is_pending() {
            *lock(&self.slot) = Some(task);
        }
        result
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if lock(&self.slot).is_none() {
            return;
        }
        // Hold no lock while a task is dropped, because it may spawn another.
        let slots = mem::take(&mut *lock(&self.all.0));
        for slot in slots.iter().filter_map(Weak::upgrade) {
            let task = lock(&slot).take();
            drop(task);
        }
    }
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tasks").finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
