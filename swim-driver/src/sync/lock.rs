//! Locks mutexes even if they are poisoned, and turns deadlocks that callbacks cause into panics.

use core::cell::Cell;
use core::ops::{Deref, DerefMut};
use core::time::Duration;
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

/// Locks `mutex` even if a thread has panicked while it held the lock, so that the getters of `Cluster` still work. The
/// main loop of the driver checks for such a panic and stops the member.
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Like [`lock`], for the lock of a node, under which code of the application runs: its admission function and its
/// `tracing` subscriber.
///
/// # Panics
///
/// If that code calls the same member, or another member that stays locked, because that one may be waiting for ours.
pub(crate) fn lock_node<T>(mutex: &Mutex<T>) -> NodeGuard<'_, T> {
    let outer = HELD.get();
    let address = core::ptr::from_ref(mutex).addr();
    assert!(outer != address, "{REENTERED}");
    let guard = if outer == 0 { lock(mutex) } else { lock_in_time(mutex) };
    HELD.set(address);
    NodeGuard { guard, outer }
}

/// Counts attempts and not time, so that a process that was suspended does not give up at once.
#[cold]
fn lock_in_time<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    for _ in 0..ATTEMPTS_MAX {
        match mutex.try_lock() {
            Ok(guard) => return guard,
            Err(TryLockError::Poisoned(poisoned)) => return poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => std::thread::sleep(RETRY_INTERVAL),
        }
    }
    panic!("{REENTERED}")
}

pub(crate) struct NodeGuard<'a, T> {
    guard: MutexGuard<'a, T>,
    /// The value of [`HELD`] before.
    outer: usize,
}

impl<T> Deref for NodeGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for NodeGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

impl<T> Drop for NodeGuard<'_, T> {
    fn drop(&mut self) {
        HELD.set(self.outer);
    }
}

thread_local! {
    /// The address of the node's mutex that this thread has locked last, or 0 if it holds none.
    static HELD: Cell<usize> = const { Cell::new(0) };
}

const REENTERED: &str = "deadlock: an admission function or a tracing subscriber has called a method of swim's \
                         Cluster, but the member is locked while they run; let a task make the call instead";
const RETRY_INTERVAL: Duration = Duration::from_millis(1);
const ATTEMPTS_MAX: u32 = if cfg!(test) { 200 } else { 5000 };

#[cfg(test)]
mod tests {
    use core::fmt::Debug;
    use core::panic::AssertUnwindSafe;
    use std::panic::catch_unwind;
    use std::sync::{Arc, Barrier};

    use tracing::field::Field;
    use tracing::span::{Attributes, Id, Record};

    use super::*;
    use crate::state::shared::Shared;
    use crate::testing::{Scripted, shared};

    /// Records the messages of the core, and calls the member if it is told to.
    struct Subscriber(Option<Arc<Shared<Scripted>>>, Arc<Mutex<String>>);

    impl tracing::Subscriber for Subscriber {
        fn event(&self, event: &tracing::Event<'_>) {
            event.record(&mut |field: &Field, value: &dyn Debug| *lock(&self.1) += &format!("{field}={value:?};"));
            self.0.as_ref().inspect(|shared| shared.read(|_| ()));
        }

        fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
            metadata.name() == "member_update"
        }

        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _: &Id, _: &Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }

    #[test]
    fn a_subscriber_gets_a_message_and_must_not_call_the_member() {
        let (shared, line) = (shared(), Arc::new(Mutex::new(String::new())));
        let update = |calls: bool| {
            let _default = crate::testing::log_to(Subscriber(calls.then(|| shared.clone()), line.clone()));
            let tags = [("calls", calls.to_string())].into_iter().collect();
            catch_unwind(AssertUnwindSafe(|| shared.with(|node, now| node.set_tags(now, &tags).is_ok())))
        };
        assert!(update(false).unwrap());
        assert_eq!(
            *lock(&line),
            "message=a member has changed its tags or its address (member_update);member=a;ip=10.0.0.1;"
        );
        assert_eq!(update(true).unwrap_err().downcast_ref::<String>().unwrap(), REENTERED);
        assert!(shared.has_panicked() && shared.read(|node| node.members().count()) == 1);
    }

    #[test]
    fn a_callback_may_call_another_member() {
        let (a, b) = (Mutex::new(1), Mutex::new(2));
        let outer = lock_node(&a);
        assert_eq!(*lock_node(&b), 2);
        drop(outer);
        assert_eq!(*lock_node(&a), 1);
    }

    #[test]
    fn members_that_call_each_other_do_not_hang() {
        let (a, b, both_locked) = (Mutex::new(()), Mutex::new(()), Barrier::new(2));
        let both_locked = &both_locked;
        let panics = std::thread::scope(|scope| {
            let threads = [(&a, &b), (&b, &a)].map(|(first, second)| {
                scope.spawn(move || {
                    let _first = lock_node(first);
                    both_locked.wait();
                    drop(lock_node(second));
                })
            });
            threads.into_iter().filter_map(|thread| thread.join().err()).count()
        });
        assert!(panics > 0);
    }
}
