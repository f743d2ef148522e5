//! Logical clocks: they order events without wall-clock time (Serf: `serf/lamport.go`).
//!
//! Any sender can push a clock forward, and a clock at the end of its range can no longer order anything. In
//! HashiCorp's Serf, a single message with the largest time is enough to make a clock useless: the clock wraps to zero,
//! so that new messages look older than earlier ones.
//!
//! Here, a time in the upper half of the range must be close to the current time, or the message is refused. Each
//! message can then move the clock by at most [`STEP_MAX`], so an attacker needs two billion messages to reach the end.
//! Honest clusters never come near the upper half. In the lower half, a message can move the clock by any amount,
//! because the clock of a new node must reach that of an old cluster in one step.
//!
//! If a cluster's clock was pushed into the upper half step by step, a new node cannot follow. So a node that joins and
//! knows no members yet adopts the clocks of the member that it contacted. It does not adopt the clocks of nodes that
//! contact it, because then any stranger could set its clocks.

use crate::ids::LamportTime;
use crate::stats::Stats;

/// One of Serf's three Lamport clocks. They are for joins and leaves, for user events, and for queries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LamportClock(LamportTime);

impl LamportClock {
    /// A new clock. It starts at 1, so that the time 0 is older than everything.
    pub(crate) fn started() -> Self {
        Self(LamportTime(1))
    }

    /// The current time.
    pub(crate) fn time(self) -> LamportTime {
        self.0
    }

    /// Advances the clock by one and returns the previous time.
    pub(crate) fn increment(&mut self) -> LamportTime {
        let before = self.0;
        self.0 = LamportTime(before.0.saturating_add(1));
        before
    }

    /// Moves the clock past a received `time`. Returns `false`, and changes nothing, if the time is too far ahead for
    /// any honest clock. The caller must then drop and count the message.
    #[must_use]
    pub(crate) fn witness(&mut self, time: LamportTime) -> bool {
        if time.0 > self.0.0.max(LEAP_MAX).saturating_add(STEP_MAX) {
            return false;
        }
        if time >= self.0 {
            self.0 = LamportTime(time.0.saturating_add(1));
        }
        true
    }

    /// Moves the clock forward to `time`, however far that is. `time` must come from a trusted node.
    pub(crate) fn adopt(&mut self, time: LamportTime) {
        self.0 = self.0.max(time);
    }

    /// Moves past the `time` in a snapshot. Sets an implausible one to 0: otherwise we would ignore all user events or
    /// queries up to it, and write it to the snapshot again.
    pub(crate) fn restore(&mut self, stats: &mut Stats, time: &mut LamportTime) {
        if !self.witness(*time) {
            *time = LamportTime(0);
            stats.lamport_times_refused += 1;
        }
    }
}

/// A received time up to this value is always accepted, however far it is ahead of the clock, because a new node must
/// reach the time of an old cluster in one step.
const LEAP_MAX: u64 = 1 << 63;
/// A received time may be at most this far ahead of the clock or of [`LEAP_MAX`], whichever is later.
const STEP_MAX: u64 = 1 << 32;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn witnessing_moves_past() {
        let mut clock = LamportClock::started();
        for (seen, time) in [(0, 1), (1, 2), (1, 2), (41, 42), (7, 42), (42, 43)] {
            assert!(clock.witness(LamportTime(seen)));
            assert_eq!(clock.time(), LamportTime(time), "after {seen}");
        }
        assert_eq!(clock.increment(), LamportTime(43));
        assert_eq!(clock.time(), LamportTime(44));
    }

    /// Tests the latest time that is accepted, and the next one, which is refused. The clocks are at the start, in the
    /// middle and near the end of the range.
    #[test]
    fn the_end_of_the_range_is_far() {
        #[rustfmt::skip]
        let table = [
            // Each row: the clock, a received time, and the clock after receiving it. `None` means that the time is
            // refused.
            (1,                   LEAP_MAX,                     Some(LEAP_MAX + 1)),
            (1,                   LEAP_MAX + STEP_MAX,          Some(LEAP_MAX + STEP_MAX + 1)),
            (1,                   LEAP_MAX + STEP_MAX + 1,      None),
            (1,                   u64::MAX,                     None),
            (LEAP_MAX + 7,        LEAP_MAX + 7 + STEP_MAX,      Some(LEAP_MAX + 7 + STEP_MAX + 1)),
            (LEAP_MAX + 7,        LEAP_MAX + 8 + STEP_MAX,      None),
            (LEAP_MAX + 7,        3,                            Some(LEAP_MAX + 7)),
            (u64::MAX - 1,        u64::MAX,                     Some(u64::MAX)),
            (u64::MAX,            u64::MAX,                     Some(u64::MAX)),
        ];
        for (stands, sees, becomes) in table {
            let mut clock = LamportClock(LamportTime(stands));
            assert_eq!(clock.witness(LamportTime(sees)), becomes.is_some(), "{stands} sees {sees}");
            assert_eq!(clock.time().0, becomes.unwrap_or(stands), "{stands} sees {sees}");
        }
        let mut clock = LamportClock(LamportTime(u64::MAX));
        clock.increment();
        assert_eq!(clock.time(), LamportTime(u64::MAX), "it stands, and does not wrap");
    }

    /// If a cluster's clock was pushed far ahead step by step, a new node cannot follow: it refuses the clock's time as
    /// too far ahead. So when the node joins, it takes over the time with `adopt`, which has no limit.
    #[test]
    fn a_far_clock_is_adopted() {
        let far = LamportTime(LEAP_MAX + 3 * STEP_MAX);
        let mut clock = LamportClock::started();
        assert!(!clock.witness(far));
        clock.adopt(far);
        assert_eq!(clock.time(), far);
        assert!(clock.witness(far));
        clock.adopt(LamportTime(7));
        assert_eq!(clock.time().0, far.0 + 1, "it never falls");
    }

    proptest! {
        /// The clock never moves back, and is later than every time that it has accepted.
        #[test]
        fn never_falls(times in prop::collection::vec(any::<u64>(), 1..50), events in any::<u64>()) {
            let mut clock = LamportClock::started();
            for (turn, time) in times.into_iter().enumerate() {
                let before = clock.time();
                if events >> turn & 1 == 1 && before.0 < u64::MAX {
                    // When the node sends a message of its own, the clock advances by one.
                    clock.increment();
                    prop_assert_eq!(clock.time().0, before.0 + 1);
                    continue;
                }
                let plausible = clock.witness(LamportTime(time));
                prop_assert!(clock.time() >= before);
                if plausible {
                    prop_assert!(clock.time().0 > time);
                } else {
                    prop_assert!(clock.time() == before && time > LEAP_MAX);
                }
            }
        }
    }
}
