//! The intervals between pings. They follow from the stall tolerance, the retransmission timeout and the loss rate
//! (docs/protocol/failures.md 1 and 2).

use core::time::Duration;

use crate::rate::{Ewma, ONE, Rounding};

#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// Share of the recent probes in which one ping was not enough to get an answer.
    unanswered: Ewma<8>,
}

/// How a witness pings the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WitnessTiming {
    /// The interval between two pings.
    pub(crate) interval: Duration,
    /// How long the witness waits for an answer before it reports that there is none.
    pub(crate) timeout: Duration,
}

/// What the time to the next ping of one probe depends on, apart from the state of the network.
#[derive(Clone, Copy, Debug)]
pub(super) struct PingFacts {
    /// Number of pings that the probe has sent so far.
    pub(super) pings: u32,
    /// Number of running probes, including this one.
    pub(super) probes: u32,
    /// Whether the target has announced that it loses most of its packets.
    pub(super) is_target_degraded: bool,
    /// The factor by which the probe slows down to spare a link between zones. It is 1 at full speed.
    pub(super) throttle: u32,
}

impl Pacing {
    /// Records an answered probe. It `is_prompt` if it needed only one ping.
    pub(super) fn note(&mut self, is_prompt: bool) {
        self.unanswered.note(!is_prompt, Rounding::Down);
    }

    pub(super) fn misses_most_answers(&self) -> bool {
        self.unanswered.share() > ONE / 2
    }

    /// The time from the start of a probe to its first retry.
    pub(super) fn first_interval(tolerance: Duration, rto: Duration) -> Duration {
        Self::shortest_interval(tolerance, rto) * QUICK_FACTOR
    }

    /// The time from a retry to the next regular one. `tolerance` is the stall tolerance itself, even if the target
    /// gets a multiple of it.
    pub(super) fn ping_interval(&self, tolerance: Duration, rto: Duration, facts: PingFacts) -> Duration {
        let (shortest, usual) = self.intervals(tolerance, rto);
        let base = if facts.is_target_degraded { shortest } else { usual };
        let unthrottled = if facts.pings < PINGS_QUICK {
            base.min(shortest * QUICK_FACTOR)
        } else {
            base * (facts.probes / PROBES_AT_FULL_RATE).max(1)
        };
        let throttled = tolerance / THROTTLE_DIVISOR * (facts.throttle - 1);
        unthrottled.max(throttled)
    }

    /// The shortest and the usual interval between two pings of a probe. The usual one is chosen so that, if the member
    /// is alive, the chance that all pings within the stall `tolerance` remain unanswered is one in a billion. If less
    /// than 7.5 % of the pings are unanswered, [`PINGS_MIN`] pings are enough for this.
    fn intervals(&self, tolerance: Duration, rto: Duration) -> (Duration, Duration) {
        let shortest = Self::shortest_interval(tolerance, rto);
        let share = (f64::from(self.unanswered.share()) / f64::from(ONE)).clamp(0.01, 0.95);
        let pings = if share < 0.075 { PINGS_MIN } else { (LN_BILLIONTH / libm::log(share)) as u32 + 1 };
        (shortest, (tolerance / pings.max(PINGS_MIN)).max(shortest))
    }

    /// Each bound overrides the ones before it, so [`PINGS_MIN`] pings fit into the tolerance however slow the network.
    fn shortest_interval(tolerance: Duration, rto: Duration) -> Duration {
        PING_INTERVAL_MIN.min(tolerance / 10).max(rto * 2).min(tolerance / PINGS_MIN)
    }

    /// A witness waits for at least two retransmission timeouts, unless that is more than half of the tolerance.
    pub(super) fn witness_timing(&self, tolerance: Duration, rto: Duration) -> WitnessTiming {
        let timeout = WITNESS_TIMEOUT.min(tolerance / 5).max(rto * 2).min(tolerance / 2);
        let pings = if self.unanswered.share() > LOSSY { 4 } else { 2 };
        WitnessTiming { interval: timeout / pings, timeout }
    }
}

/// Minimum number of pings within the stall tolerance.
pub(super) const PINGS_MIN: u32 = 8;
/// Up to this many repeated pings follow each other quickly, because a missing answer usually means only that a single
/// packet was lost.
const PINGS_QUICK: u32 = 3;
/// The quick pings are at most this many times the shortest interval apart.
const QUICK_FACTOR: u32 = 2;
/// After the quick pings, the interval is multiplied by the number of running probes divided by this, rounded down. So
/// all probes together send fewer pings than twice this many would at the full rate.
const PROBES_AT_FULL_RATE: u32 = 4;
/// Each step of the throttle above 1 adds the stall tolerance divided by this to the least time between two pings.
const THROTTLE_DIVISOR: u32 = 16;
/// The shortest interval between two pings. It is longer on slow networks, and shorter with a short stall tolerance.
const PING_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The natural logarithm of one in a billion.
const LN_BILLIONTH: f64 = -20.72;
/// How long a witness usually waits for an answer.
const WITNESS_TIMEOUT: Duration = Duration::from_millis(200);
/// If the share of unanswered pings is higher than this, witnesses ping more often.
const LOSSY: u32 = ONE / 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_follow_tolerance_round_trip_and_loss() {
        #[rustfmt::skip]
        let table = [
            // All times in ms.
            // tolerance, RTO, loss in %    shortest and usual interval, a witness's interval and timeout
            ((3000, 10,   0),              [50,  375, 100, 200]),
            ((500,  10,   0),              [50,  62,  50,  100]),
            ((3000, 150,  0),              [300, 375, 150, 300]),
            ((3000, 2000, 0),              [375, 375, 750, 1500]), // still eight pings within the tolerance
            ((3000, 10,   7),              [50,  375, 100, 200]),
            ((3000, 10,   20),             [50,  230, 50,  200]),  // 0.2^13 is below one in a billion
            ((3000, 10,   50),             [50,  100, 50,  200]),  // and so is 0.5^30
            ((3000, 10,   100),            [50,  50,  50,  200]),
        ];
        for (given @ (tolerance, rto, loss), expected) in table {
            let pacing = Pacing { unanswered: Ewma::of(loss * ONE / 100) };
            let (tolerance, rto) = (Duration::from_millis(tolerance), Duration::from_millis(rto));
            let (shortest, usual) = pacing.intervals(tolerance, rto);
            let WitnessTiming { interval, timeout } = pacing.witness_timing(tolerance, rto);
            assert_eq!([shortest, usual, interval, timeout].map(|time| time.as_millis()), expected, "{given:?}");
        }
    }

    #[test]
    fn pings_are_quick_at_first_and_slower_under_load() {
        #[rustfmt::skip]
        let table = [
            // With a stall tolerance of 3 s, an RTO of 10 ms and no loss.
            // pings  probes  degraded  throttle  interval in ms
            ((2,      1,      false,    1),       100),
            ((3,      1,      false,    1),       375),
            ((3,      7,      false,    1),       375),
            ((3,      8,      false,    1),       750),
            ((2,      8,      false,    1),       100),
            ((2,      1,      true,     1),       50),
            ((3,      12,     true,     1),       150),
            ((2,      1,      false,    2),       187),
            ((3,      1,      false,    2),       375),
            ((3,      1,      true,     5),       750),
        ];
        let (tolerance, rto) = (Duration::from_secs(3), Duration::from_millis(10));
        for ((pings, probes, is_target_degraded, throttle), expected) in table {
            let facts = PingFacts { pings, probes, is_target_degraded, throttle };
            assert_eq!(Pacing::default().ping_interval(tolerance, rto, facts).as_millis(), expected, "{facts:?}");
        }
    }
}
