//! How far our clocks are behind those of other members, or theirs behind ours (docs/protocol/repair.md 7).
//!
//! A hypervisor that pauses a machine stops all its clocks. The events of the pause then seem too old to it, and its
//! earlier events too young. Only others can tell how much time has passed, and they may all have restarted since. So
//! each message with ages of events also has a reading of the time of day.

use super::logs::{COMPARED_FOR, Micros, SLEEP_MAX, micros};
use crate::time::{Instant, TimeOfDay};
use crate::wire::serf::event_log::Reading;

/// A clock is given by its *origin*: the time of day that it had when our monotonic clock was at 0.
#[derive(Debug)]
pub(crate) struct Lag {
    own: Option<Micros>,
    /// The clock that is furthest ahead of ours, and when its owner has read it.
    leading: Option<(Micros, Micros)>,
}

impl Lag {
    pub(super) const fn new() -> Self {
        Self { own: None, leading: None }
    }

    pub(crate) fn set_own(&mut self, TimeOfDay { since_epoch, at }: TimeOfDay) {
        self.own = Some(bounded(since_epoch.as_micros()) - micros(at));
    }

    /// Takes the reading of another member. Returns whether it bounds our lag, which a clock behind ours cannot do.
    pub(super) fn compare(&mut self, now: Instant, Reading { since_epoch, lag, lag_age }: Reading) -> bool {
        let Some(own) = self.own else { return false };
        let theirs = bounded(since_epoch) + bounded(lag) - micros(now);
        if theirs > own + self.get(now) + TOLERANCE {
            self.leading = Some((theirs, micros(now) - bounded(lag_age)));
        }
        theirs >= own - TOLERANCE
    }

    pub(crate) fn get(&self, now: Instant) -> Micros {
        self.with_age(now).map_or(0, |(lag, _)| lag)
    }

    /// How far the own clock of the member with this reading is behind ours.
    pub(super) fn of_other(&self, now: Instant, reading: Reading) -> Micros {
        self.own.map_or(0, |own| own + micros(now) - bounded(reading.since_epoch))
    }

    /// What we tell others. They need our lag too, because they may have been paused together with us.
    pub(crate) fn reading(&self, now: Instant) -> Option<Reading> {
        let (lag, age) = self.with_age(now).unwrap_or_default();
        Some(Reading { since_epoch: (self.own? + micros(now)) as u64, lag: lag as u64, lag_age: age as u64 })
    }

    /// A lag expires, or members would pass on a wrong clock for ever.
    fn with_age(&self, now: Instant) -> Option<(Micros, Micros)> {
        let (leading, read) = self.leading?;
        let (lag, age) = ((leading - self.own?).min(SLEEP_MAX), micros(now) - read);
        (lag > 0 && age < COMPARED_FOR).then_some((lag, age))
    }
}

/// Keeps sums of times from overflowing. The limit is 36 000 years.
fn bounded(micros: impl Into<u128>) -> Micros {
    micros.into().min(1 << 60) as Micros
}

/// Smaller differences are normal among clocks that NTP sets, and include the time in transit.
const TOLERANCE: Micros = 1_000_000;

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    const SECOND: u64 = 1_000_000;

    fn at(seconds: u64) -> Instant {
        Instant::after_origin(Duration::from_secs(seconds))
    }

    fn showing(seconds: u64) -> Reading {
        Reading { since_epoch: seconds * SECOND, lag: 0, lag_age: 0 }
    }

    fn set(lag: &mut Lag, now: Instant, seconds: u64) {
        lag.set_own(TimeOfDay { since_epoch: Duration::from_secs(seconds), at: now });
    }

    fn beginning_at(seconds: u64) -> Lag {
        let mut lag = Lag::new();
        set(&mut lag, at(0), seconds);
        lag
    }

    #[test]
    fn the_clock_that_is_furthest_ahead_counts_until_ours_is_set() {
        let mut lag = beginning_at(1000);
        for (theirs, is_bound, seconds) in
            [(1008, false, 0), (1009, true, 0), (1011, true, 0), (1310, true, 300), (1110, true, 300)]
        {
            assert_eq!(lag.compare(at(10), showing(theirs)), is_bound, "{theirs}");
            assert_eq!(lag.get(at(10)), seconds * SECOND as Micros, "{theirs}");
        }
        set(&mut lag, at(20), 1330);
        assert_eq!((lag.get(at(20)), lag.reading(at(20))), (0, Some(showing(1330))));
    }

    #[test]
    fn a_lag_is_passed_on_for_a_day() {
        let (mut first, mut second) = (beginning_at(1000), beginning_at(1100));
        first.compare(at(0), showing(1300));
        let reading = first.reading(at(86_000)).unwrap();
        second.compare(at(86_000), reading);
        assert_eq!(second.of_other(at(86_000), reading), 100 * SECOND as Micros);
        assert_eq!(second.get(at(86_399)), 200 * SECOND as Micros);
        assert_eq!((second.get(at(86_400)), second.reading(at(86_400))), (0, Some(showing(87_500))));
    }

    #[test]
    fn nothing_is_known_without_a_clock_of_our_own() {
        let mut lag = Lag::new();
        assert!(!lag.compare(at(0), showing(1000)));
        assert_eq!((lag.get(at(0)), lag.of_other(at(0), showing(0)), lag.reading(at(0))), (0, 0, None));
    }

    #[test]
    fn extreme_times_do_not_overflow() {
        for case in 0..32 {
            let [own, now, since_epoch, lag, lag_age] =
                [1, 2, 4, 8, 16].map(|bit| u64::from(case & bit != 0) * u64::MAX);
            let (mut ours, reading) = (beginning_at(own), Reading { since_epoch, lag, lag_age });
            ours.compare(at(now), reading);
            ours.of_other(at(now), reading);
            assert!((0..=SLEEP_MAX).contains(&ours.get(at(now))) && ours.reading(at(now)).is_some());
        }
    }
}
