//! Ways to lock, wait and count that work on every runtime.

pub(crate) mod backoff;
pub(crate) mod cancel;
pub(crate) mod latch;
pub(crate) mod lock;
pub(crate) mod thread;

use core::sync::atomic::{AtomicU64, Ordering};

pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
