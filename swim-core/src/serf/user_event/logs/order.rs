//! Keeps an event behind the values that its sender has set before it (docs/protocol/repair.md 8). The two may take
//! different routes, and a long value has to be fetched.

use core::time::Duration;

use super::Logs;
use crate::time::Instant;
use crate::wire::serf::event_log::{LogId, Stamp};

impl Logs {
    /// Lets the event that is about to be accepted wait for this `version` of its sender's values.
    pub(in crate::serf) fn await_values(&mut self, now: Instant, event: &Stamp<'_>, version: u64) {
        if self.awaited.len() >= AWAITED_MAX {
            self.awaited.retain(|_, (_, until)| now < *until);
        }
        if self.awaited.len() < AWAITED_MAX {
            let key = (LogId::of(event.name, event.generation), event.number);
            self.awaited.entry(key).or_insert((version, now + self.settling * 2 + WAIT));
        }
    }

    /// Must be called when we have a sender's values up to the version `complete`.
    pub(in crate::serf) fn on_values(&mut self, now: Instant, sender: impl FnOnce() -> LogId, complete: u64) {
        if !self.awaited.is_empty() {
            let sender = sender();
            self.awaited.retain(|(id, _), (version, until)| now < *until && (*id != sender || *version > complete));
            self.release(now, sender);
        }
    }
}

/// How long an event waits at most, in addition to a few round trips.
const WAIT: Duration = Duration::from_millis(500);
/// Further events do not wait.
const AWAITED_MAX: usize = 256;
