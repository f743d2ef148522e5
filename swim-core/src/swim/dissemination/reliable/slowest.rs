//! The longest time that any member has lately taken to answer.

use core::time::Duration;

use crate::time::Instant;

/// The maximum over the current period and the one before.
#[derive(Debug, Default)]
pub(crate) struct Slowest {
    current: Duration,
    before: Duration,
    period_end: Instant,
}

impl Slowest {
    /// `time` includes retransmissions.
    pub(crate) fn note(&mut self, now: Instant, time: Duration) {
        if now >= self.period_end {
            self.before = core::mem::take(&mut self.current);
            self.period_end = now + PERIOD;
        }
        self.current = self.current.max(time);
    }

    pub(crate) fn get(&self) -> Duration {
        self.current.max(self.before)
    }
}

const PERIOD: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_counts_for_one_to_two_minutes() {
        let mut slowest = Slowest::default();
        for (second, millis, expected) in [(0, 1, 1), (59, 200, 200), (60, 30, 200), (119, 1, 200), (120, 1, 30)] {
            slowest.note(Instant::ZERO + Duration::from_secs(second), Duration::from_millis(millis));
            assert_eq!(slowest.get(), Duration::from_millis(expected), "after {second} s");
        }
    }
}
