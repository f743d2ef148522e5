//! A flag that tasks can wait for.

use core::sync::atomic::{AtomicBool, Ordering};

use event_listener::{Event as Signal, listener};

/// A flag that can be raised once and then stays raised. Any number of tasks can wait for it.
#[derive(Debug, Default)]
pub(crate) struct Latch {
    raised: AtomicBool,
    changed: Signal,
}

impl Latch {
    pub(crate) fn raise(&self) {
        self.raised.store(true, Ordering::Release);
        self.changed.notify(usize::MAX);
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.raised.load(Ordering::Acquire)
    }

    pub(crate) async fn wait(&self) {
        loop {
            listener!(self.changed => changed);
            if self.is_raised() {
                return;
            }
            changed.await;
        }
    }
}
