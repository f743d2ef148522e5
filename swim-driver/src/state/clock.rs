//! The node's clock.

use core::time::Duration;
use std::time::{Instant as StdInstant, UNIX_EPOCH};

use swim_core::Instant;

use crate::runtime::Runtime;

/// Converts between the runtime's clock and the node's time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(StdInstant);

impl Clock {
    /// Starts a clock whose time is zero at `now`.
    pub(crate) fn start(now: StdInstant) -> Self {
        Self(now)
    }

    /// Converts a time of the runtime's clock to a time of the node.
    pub(crate) fn at(self, time: StdInstant) -> Instant {
        Instant::after_origin(time.saturating_duration_since(self.0))
    }

    /// Converts a time of the node to a time of the runtime's clock. `None` if the time is too far in the future for
    /// that clock.
    pub(crate) fn when(self, at: Instant) -> Option<StdInstant> {
        self.0.checked_add(Duration::from_nanos(at.as_nanos()))
    }
}

pub(crate) fn since_epoch(runtime: &impl Runtime) -> Duration {
    runtime.time_of_day().duration_since(UNIX_EPOCH).unwrap_or_default()
}
