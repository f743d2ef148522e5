//! Time as the core sees it: a number supplied by the caller.

use core::fmt;
use core::ops::{Add, AddAssign, Sub};
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// A point in time: nanoseconds since an origin that the caller chooses and never changes.
///
/// Only differences are meaningful. The core never reads a clock. Its caller supplies the time: a driver takes it from
/// a monotonic clock, and a simulator simply counts. Arithmetic saturates: the largest instant, 584 years after the
/// origin, means "never".
///
/// ```
/// use std::time::Duration;
/// use swim_core::Instant;
///
/// // What a driver does:
/// let origin = std::time::Instant::now();
/// let now = || Instant::after_origin(origin.elapsed());
/// let due = now() + Duration::from_mins(1);
/// assert!(due - now() <= Duration::from_mins(1));
/// assert_eq!(due + Duration::MAX, Instant::from_nanos(u64::MAX));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Instant(u64);

impl Instant {
    /// The origin from which time is counted.
    pub const ZERO: Self = Self(0);

    /// The instant `nanos` nanoseconds after the origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The instant `duration` after the origin.
    pub const fn after_origin(duration: Duration) -> Self {
        Self(saturate(duration))
    }

    /// Nanoseconds since the origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// The time from `earlier` to `self`, or zero if `earlier` is later.
    ///
    /// # Examples
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use swim_core::Instant;
    /// let (now, due) = (Instant::from_nanos(300), Instant::from_nanos(500));
    /// assert_eq!(due.saturating_duration_since(now), Duration::from_nanos(200));
    /// assert_eq!(now.saturating_duration_since(due), Duration::ZERO);
    /// ```
    pub const fn saturating_duration_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(saturate(rhs)))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, rhs: Duration) {
        *self = *self + rhs;
    }
}

impl Sub for Instant {
    type Output = Duration;

    /// Returns zero if `rhs` is the later instant, like [`Instant::saturating_duration_since`].
    fn sub(self, rhs: Self) -> Duration {
        self.saturating_duration_since(rhs)
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Duration::from_nanos(self.0))
    }
}

/// A reading of the system's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeOfDay {
    pub(crate) since_epoch: Duration,
    pub(crate) at: Instant,
}

impl TimeOfDay {
    /// What the clock shows at a later time, unless it jumps.
    pub(crate) fn project(self, now: Instant) -> Duration {
        self.since_epoch.saturating_add(now - self.at)
    }

    /// By how much the clock has jumped ahead between the `other` reading and this one.
    pub(crate) fn ahead_of(self, other: Self) -> Duration {
        let later = self.at.max(other.at);
        let jump = self.project(later).saturating_sub(other.project(later));
        // A smaller difference may only mean that the two clocks were not read at the same moment.
        if jump > Duration::from_millis(50) { jump } else { Duration::ZERO }
    }
}

const fn saturate(duration: Duration) -> u64 {
    let nanos = duration.as_nanos();
    if nanos > u64::MAX as u128 { u64::MAX } else { nanos as u64 }
}
