//! The clocks of hosts. Each clock may run fast or slow, and may jump ahead. A node reads only the clock of its host.

use core::time::Duration;

use swim_core::Instant;

use super::{HostId, World};

/// A host's clock. When the world's time was `world`, the clock showed `local`. Since then it has run at its own rate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Clock {
    world: Instant,
    local: Instant,
    /// How much faster this clock runs than the world's clock, in parts per million; negative if slower.
    drift: i32,
}

impl Clock {
    /// The time that the clock shows when the world's time is `now`. The clock never goes back.
    pub(super) fn shows(&self, now: Instant) -> Instant {
        let passed = now.saturating_duration_since(self.world);
        if self.drift == 0 {
            return self.local + passed;
        }
        let passed = passed.as_nanos() as i128;
        self.local + Duration::from_nanos((passed + (passed * i128::from(self.drift)).div_euclid(MILLION)) as u64)
    }

    /// The earliest world time at which the clock shows `due` or a later time.
    pub(super) fn reaches(&self, due: Instant) -> Instant {
        let wait = due.saturating_duration_since(self.local);
        if self.drift == 0 {
            return self.world + wait;
        }
        let wait = wait.as_nanos() as i128;
        let rate = MILLION + i128::from(self.drift);
        let estimate = (wait * MILLION).div_euclid(rate).max(0) as u64;
        // Both the estimate and the time that the clock shows are rounded down, so the estimate may be one nanosecond
        // too small.
        let mut at = self.world + Duration::from_nanos(estimate);
        while self.shows(at) < due {
            at += Duration::from_nanos(1);
        }
        at
    }

    fn set(&mut self, now: Instant, ahead: Duration, drift: i32) {
        *self = Self { world: now, local: self.shows(now) + ahead, drift };
    }

    /// Stops the clock until the world's time is `until`.
    fn stand_still(&mut self, now: Instant, until: Instant) {
        *self = Self { world: until, local: self.shows(now), drift: self.drift };
    }
}

impl World {
    /// Makes the host's clock run fast by `ppm` parts per million, or slow if `ppm` is negative. The value is limited
    /// to ±500 000.
    pub fn set_drift(&mut self, id: HostId, ppm: i32) {
        let now = self.now;
        self.host_mut(id).clock.set(now, Duration::ZERO, ppm.clamp(-DRIFT_MAX, DRIFT_MAX));
        self.wake_now(id);
    }

    /// Makes the host's monotonic clock jump ahead, as when a virtual machine is resumed elsewhere. Deadlines that the
    /// clock jumps over are due immediately. (No method sets a clock back, because a monotonic clock never goes back,
    /// and a node reads no other clock.)
    pub fn jump_clock(&mut self, id: HostId, ahead: Duration) {
        let now = self.now;
        let clock = &mut self.host_mut(id).clock;
        clock.set(now, ahead, clock.drift);
        self.wake_now(id);
    }

    /// Suspends the host's machine. As with [`World::pause`], nothing on it runs. In addition, its clock stops, like
    /// Linux's monotonic clock, so that no timer is overdue when the machine wakes up. (To cut off the machine's
    /// network as well, see [`Network::deafen`](crate::network::Network::deafen).)
    pub fn suspend(&mut self, id: HostId, duration: Duration) {
        self.pause(id, duration);
        let (now, until) = (self.now, self.now + duration);
        let host = self.host_mut(id);
        host.clock.stand_still(now, until);
        // Forget the scheduled wake-up, because its time was computed for a running clock.
        host.wake = None;
    }

    /// The time on the host's clock.
    pub fn local_time(&self, id: HostId) -> Instant {
        self.host(id).clock.shows(self.now)
    }

    /// Called after a change of the host's clock. Handles the timers that are due now, and forgets the scheduled
    /// wake-up, because its time was computed for the clock before the change.
    fn wake_now(&mut self, id: HostId) {
        let host = self.host_mut(id);
        host.wake = None;
        if host.is_free() {
            self.time_out(id);
            self.drain(id);
        }
    }
}

const MILLION: i128 = 1_000_000;
const DRIFT_MAX: i32 = 500_000;

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the time that `reaches` returns: at this time, the clock has reached the deadline, and a nanosecond
    /// earlier it has not.
    #[test]
    fn it_reaches_what_it_shows() {
        for drift in [-500_000, -10_000, -1, 0, 1, 333, 10_000, 500_000] {
            let mut clock = Clock::default();
            clock.set(Instant::from_nanos(7), Duration::from_mins(1), drift);
            for wait in [0, 1, 2, 3, 999_999, 1_000_000, 123_456_789_123] {
                let due = clock.shows(Instant::from_nanos(7)) + Duration::from_nanos(wait);
                let at = clock.reaches(due);
                assert!(clock.shows(at) >= due, "{drift} {wait}");
                assert!(at == Instant::from_nanos(7) || clock.shows(Instant::from_nanos(at.as_nanos() - 1)) < due);
            }
        }
    }

    #[test]
    fn it_goes_on_where_it_stood() {
        let second = |n| Instant::after_origin(Duration::from_secs(n));
        let mut clock = Clock::default();
        clock.stand_still(second(1), second(5));
        assert_eq!([1, 4, 5, 6].map(|now| clock.shows(second(now))), [1, 1, 1, 2].map(second));
        assert_eq!(clock.reaches(second(3)), second(7));
    }

    #[test]
    fn a_new_rate_begins_where_the_old_one_ended() {
        let mut clock = Clock::default();
        let second = Instant::after_origin(Duration::from_secs(1));
        clock.set(Instant::ZERO, Duration::ZERO, 100_000);
        assert_eq!(clock.shows(second), Instant::after_origin(Duration::from_millis(1100)));
        clock.set(second, Duration::ZERO, -100_000);
        let two = Instant::after_origin(Duration::from_secs(2));
        assert_eq!(clock.shows(two), Instant::after_origin(Duration::from_secs(2)));
    }
}
