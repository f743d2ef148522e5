//! The longest time that any member has lately taken to answer.

use core::time::Duration;

use crate::time::Instant;

/// The maximum over the current period and the one before.
#[derive(Debug, Default)]
pub(crate) struct Slowest {
    current: Duration,
    before: Option<Duration>,
    period_end: Instant,
    /// The number of answers in the current period.
    answers: usize,
}

impl Slowest {
    /// Records how long an answer has taken, including retransmissions.
    pub(crate) fn note(&mut self, now: Instant, time: Duration) {
        if now >= self.period_end && self.answers >= ANSWERS_MIN {
            self.before = Some(core::mem::take(&mut self.current));
            self.answers = 0;
            self.period_end = now + PERIOD;
        }
        self.current = self.current.max(time);
        self.answers += 1;
    }

    /// The longest time to expect for an answer. In the first period we may not yet have seen a rare loss, which TCP is
    /// slow to repair. So without datagrams, the result is then at least TCP's shortest retransmission timeout.
    pub(crate) fn expected(&self, has_datagrams: bool) -> Duration {
        let unseen = if has_datagrams { Duration::ZERO } else { TCP_RTO_MIN };
        self.current.max(self.before.unwrap_or(unseen))
    }
}

/// A period has at least this length, except for the first, and so many answers.
const PERIOD: Duration = Duration::from_mins(1);
const ANSWERS_MIN: usize = 200;
const TCP_RTO_MIN: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_counts_until_a_whole_period_has_had_none() {
        #[rustfmt::skip]
        let table = [
            // the second; so many answers of so many ms; the expected ms with and without datagrams
            (0,   200, 1,  [1, 200]),
            (1,   200, 90, [90, 90]),
            (60,  900, 1,  [90, 90]),
            (61,  1,   1,  [90, 90]),
            (500, 199, 1,  [90, 90]),
            (501, 1,   1,  [1, 1]),
        ];
        let mut slowest = Slowest::default();
        for (second, answers, millis, expected) in table {
            let now = Instant::ZERO + Duration::from_secs(second);
            (0..answers).for_each(|_| slowest.note(now, Duration::from_millis(millis)));
            assert_eq!([true, false].map(|it| slowest.expected(it).as_millis()), expected, "after {second} s");
        }
    }
}
