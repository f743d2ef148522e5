//! Estimates how long a member takes to answer.

use core::time::Duration;

/// Estimate of a round-trip time: a smoothed mean and its variation, as in RFC 6298, except that both rise quickly and,
/// once the timeout is below [`QUICK_FALL_ABOVE`], fall slowly.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RttEstimator {
    /// The smoothed mean in nanoseconds, or 0 before the first measurement.
    smoothed: u64,
    variation: u64,
    /// The time without queues: the minimum, which drifts upwards, because a route can change.
    base: u64,
}

impl RttEstimator {
    pub(crate) const fn new() -> Self {
        Self { smoothed: 0, variation: 0, base: 0 }
    }

    pub(crate) fn note(&mut self, rtt: Duration) {
        self.note_over(rtt, 64);
    }

    /// The same for the samples of pings, which are so rare that an old delay would otherwise count for minutes.
    pub(crate) fn note_ping(&mut self, rtt: Duration) {
        self.note_over(rtt, 16);
    }

    fn note_over(&mut self, rtt: Duration, samples: u64) {
        let rtt = (rtt.min(RTO_MAX).as_nanos() as u64).max(1);
        if self.smoothed == 0 {
            self.smoothed = rtt;
            self.variation = rtt / 2;
            self.base = rtt;
            return;
        }

        // The mean and the variation rise quickly and fall slowly. So a packet that is only delayed in a queue is not
        // considered lost.
        let off = rtt.abs_diff(self.smoothed);
        let fall = if self.rto() > Some(QUICK_FALL_ABOVE) { 4 } else { samples };
        approach(&mut self.smoothed, rtt, fall);
        approach(&mut self.variation, off, fall);
        self.smoothed = self.smoothed.max(1);
        self.base = rtt.min(self.base + rtt / 256);
    }

    pub(crate) const fn base(&self) -> Duration {
        Duration::from_nanos(self.base)
    }

    /// How much of a round trip was spent in queues.
    pub(crate) fn queueing(&self, rtt: Duration) -> Duration {
        rtt.saturating_sub(self.base())
    }

    /// By how much a round trip may exceed the shortest without being unusual.
    pub(crate) fn jitter(&self) -> Duration {
        self.queueing(self.rto().unwrap_or_default())
    }

    /// Whether packets usually wait on this path. If they do, a loss is more likely an overflow than chance.
    pub(crate) fn has_standing_queue(&self) -> bool {
        self.queueing(Duration::from_nanos(self.smoothed)) >= STANDING_QUEUE
    }

    /// The retransmission timeout. `None` before the first measurement.
    pub(crate) fn rto(&self) -> Option<Duration> {
        (self.smoothed > 0).then(|| Duration::from_nanos(self.smoothed + self.variation * 4).min(RTO_MAX))
    }
}

fn approach(value: &mut u64, target: u64, fall: u64) {
    if target > *value {
        *value += (target - *value) / 4;
    } else {
        *value -= (*value - target) / fall;
    }
}

/// An answer that takes longer has waited in a stalled process or connection, which says nothing about the next one.
const RTO_MAX: Duration = Duration::from_secs(3);
/// A quiet member measures one round trip a second, and would keep a longer timeout for minutes after its cause.
const QUICK_FALL_ABOVE: Duration = Duration::from_secs(1);
/// A shorter mean delay may be jitter, a delayed ack or a busy receiver.
const STANDING_QUEUE: Duration = Duration::from_millis(25);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rto_follows_what_is_measured() {
        let millis = Duration::from_millis;
        let mut rtt = RttEstimator::default();
        assert_eq!(rtt.rto(), None);
        rtt.note(millis(10));
        assert_eq!(rtt.rto(), Some(millis(30)));
        for _ in 0..1000 {
            rtt.note(millis(10));
        }
        let calm = rtt.rto().unwrap();
        assert!(calm < millis(11), "{calm:?}");
        for _ in 0..20 {
            rtt.note(millis(200));
        }
        assert!(rtt.rto().unwrap() > millis(200), "it grows at once");
        rtt.note(millis(10));
        assert!(rtt.rto().unwrap() > millis(190), "and does not fall at once");
    }

    #[test]
    fn a_stall_is_soon_forgotten() {
        let mut rtt = RttEstimator::default();
        (0..10).for_each(|_| rtt.note(Duration::from_mins(1)));
        assert_eq!(rtt.rto(), Some(Duration::from_secs(3)));
        (0..15).for_each(|_| rtt.note(Duration::from_millis(1)));
        assert!(rtt.rto() <= Some(Duration::from_secs(1)), "{:?}", rtt.rto());
    }
}
