//! Arithmetic that several mechanisms share to pace themselves: [`Backoff`], [`RateLimit`] and [`Ewma`].

use core::time::Duration;

use crate::time::Instant;

/// The delays between the attempts of a retry loop. The caller counts the attempts, and adds jitter if needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// Exponential backoff: each pause is twice as long as the one before, up to `max`.
    pub const fn doubling(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// The same pause every time.
    pub const fn constant(pause: Duration) -> Self {
        Self { first: pause, max: pause }
    }

    /// Returns the length of the next pause, given the number of `earlier` pauses.
    pub fn pause(self, earlier: u32) -> Duration {
        let mut pause = self.first;
        for _ in 0..earlier {
            if pause >= self.max || pause.is_zero() {
                break;
            }
            pause = pause.saturating_mul(2);
        }
        pause.min(self.max)
    }
}

/// Allows something `MAX` times in a window of one second. The first window begins at the origin of time, and each
/// further one with the first call after the end of the last.
#[derive(Debug, Default)]
pub(crate) struct RateLimit<const MAX: u32> {
    since: Instant,
    used: u32,
}

impl<const MAX: u32> RateLimit<MAX> {
    /// Whether it may happen once more. If so, it is counted.
    pub(crate) fn take(&mut self, now: Instant) -> bool {
        let has_room = self.has_room(now);
        self.count();
        has_room
    }

    /// Like [`take`](Self::take), but counts nothing.
    pub(crate) fn has_room(&mut self, now: Instant) -> bool {
        if now - self.since >= Duration::from_secs(1) {
            *self = Self { since: now, used: 0 };
        }
        self.used < MAX
    }

    /// Counts that it has happened, whether or not there was room.
    pub(crate) fn count(&mut self) {
        self.used = self.used.saturating_add(1);
    }

    /// Lets the first window begin at `now` instead of at the origin of time. Has no effect on later windows.
    pub(crate) fn begin(&mut self, now: Instant) {
        if self.since == Instant::ZERO {
            *self = Self { since: now, used: 0 };
        }
    }
}

/// The share of samples that were hits, as an exponentially weighted moving average over about `SAMPLES` of them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ewma<const SAMPLES: u32>(u32);

/// How an [`Ewma`] rounds. It decides at which sample a threshold is crossed, so recordings depend on it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rounding {
    Down,
    Up,
}

impl<const SAMPLES: u32> Ewma<SAMPLES> {
    #[cfg(test)]
    pub(crate) const fn of(share: u32) -> Self {
        Self(share)
    }

    pub(crate) fn note(&mut self, is_hit: bool, rounding: Rounding) {
        let sum = self.0 * (SAMPLES - 1) + if is_hit { ONE } else { 0 };
        self.0 = match rounding {
            Rounding::Down => sum / SAMPLES,
            Rounding::Up => sum.div_ceil(SAMPLES),
        };
    }

    /// Takes back a recent hit that has turned out to be none.
    pub(crate) fn retract(&mut self) {
        self.0 = self.0.saturating_sub(ONE / SAMPLES);
    }

    /// The share, from 0 to [`ONE`].
    pub(crate) fn share(self) -> u32 {
        self.0
    }
}

/// The share of an [`Ewma`] whose samples were all hits.
pub(crate) const ONE: u32 = 1 << 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_its_maximum() {
        let secs = Duration::from_secs;
        #[rustfmt::skip]
        let table = [
            // backoff                             after 0, 1, 2, 3 and very many pauses
            (Backoff::doubling(secs(3), secs(20)), [3, 6, 12, 20, 20]),
            (Backoff::doubling(secs(3), secs(2)),  [2; 5]),
            (Backoff::doubling(secs(0), secs(20)), [0; 5]),
            (Backoff::constant(secs(30)),          [30; 5]),
        ];
        for (backoff, pauses) in table {
            assert_eq!([0, 1, 2, 3, u32::MAX].map(|earlier| backoff.pause(earlier)), pauses.map(secs), "{backoff:?}");
        }
        assert_eq!(Backoff::doubling(Duration::from_nanos(1), Duration::MAX).pause(u32::MAX), Duration::MAX);
    }

    #[test]
    fn rate_limit_starts_anew_each_second() {
        let at = |millis| Instant::ZERO + Duration::from_millis(millis);
        let times = [500, 600, 999, 1200, 1300, 1400, 1500, 2199, 2200];
        let mut limit = RateLimit::<2>::default();
        assert_eq!(times.map(|millis| u8::from(limit.take(at(millis)))), [1, 1, 0, 1, 1, 0, 0, 0, 1]);

        let mut limit = RateLimit::<2>::default();
        let taken = times.map(|millis| {
            limit.begin(at(millis));
            u8::from(limit.take(at(millis)))
        });
        assert_eq!(taken, [1, 1, 0, 0, 0, 0, 1, 1, 0]);
    }

    #[test]
    fn ewma_moves_a_fraction_of_the_way() {
        #[rustfmt::skip]
        let table = [
            // before  hit    rounded down, up
            (0,        true,  [ONE / 8; 2]),
            (0,        false, [0; 2]),
            (ONE,      true,  [ONE; 2]),
            (ONE,      false, [ONE / 8 * 7; 2]),
            (7,        false, [6, 7]),
            (ONE - 7,  true,  [ONE - 7, ONE - 6]),
        ];
        for (before, is_hit, after) in table {
            let shares = [Rounding::Down, Rounding::Up].map(|rounding| {
                let mut average = Ewma::<8>(before);
                average.note(is_hit, rounding);
                average.share()
            });
            assert_eq!(shares, after, "{before}, {is_hit}");
        }
        let mut average = Ewma::<8>(ONE / 8 + 1);
        average.retract();
        assert_eq!(average.share(), 1);
        average.retract();
        assert_eq!(average.share(), 0);
    }
}
