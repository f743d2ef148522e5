//! Measures the rate of new messages. The higher it is, the more messages are made to share a packet.

use core::time::Duration;

use crate::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Load {
    /// The rate of new messages, per second, measured over [`SPAN`].
    rate: u32,
    counted: u32,
    since: Instant,
    /// How often the rate has been measured.
    spans: u16,
}

impl Load {
    /// Counts a new message.
    pub(super) fn count(&mut self, now: Instant) {
        let span = now - self.since;
        if span >= SPAN {
            let rate = u64::from(self.counted) * 1_000_000_000 / (span.as_nanos() as u64).max(1);
            self.rate = u32::try_from(rate).unwrap_or(u32::MAX);
            self.since = now;
            self.counted = 0;
            self.spans = self.spans.wrapping_add(1);
        }
        self.counted += 1;
    }

    /// How long a message may wait for others to share its packet. The delay is zero while new messages are rare. It
    /// grows with the number of members, because N members that start together cause N² messages.
    pub(super) fn batch_delay(&self, members: usize) -> Duration {
        match self.rate > BATCH_ABOVE {
            true => (BATCH_DELAY_PER_MEMBER * members as u32).min(BATCH_DELAY_MAX),
            false => Duration::ZERO,
        }
    }

    /// Maximum number of subranges into which a range is divided. With fewer, each receiver gets more of the messages.
    pub(super) fn fanout(&self) -> usize {
        if self.is_busy() { FANOUT_BUSY } else { FANOUT }
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.rate > BUSY_ABOVE
    }

    /// The number of the current turn, if the members should take turns at forwarding. Rare messages are no load. With
    /// very many, a receiver sends only a few copies, and a change of the route would reorder messages.
    pub(super) fn turn(&self) -> Option<usize> {
        (TURNS_ABOVE < self.rate && self.rate <= BUSY_ABOVE).then_some(self.spans.into())
    }
}

const SPAN: Duration = Duration::from_millis(100);
/// Rates of new messages, per second, above which messages are delayed, receivers take turns, and the fan-out is
/// reduced.
const BATCH_ABOVE: u32 = 20;
const TURNS_ABOVE: u32 = 50;
const BUSY_ABOVE: u32 = 200;
const BATCH_DELAY_PER_MEMBER: Duration = Duration::from_micros(250);
const BATCH_DELAY_MAX: Duration = Duration::from_millis(250);
const FANOUT: usize = 32;
const FANOUT_BUSY: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fanout_and_batch_delay_follow_the_rate() {
        #[rustfmt::skip]
        let table = [
            // messages a second, fan-out, delay in ms among 100 and among 5000 members
            (10,   32, 0,  0),
            (20,   32, 0,  0),
            (40,   32, 25, 250),
            (200,  32, 25, 250),
            (1000, 4,  25, 250),
            (10,   32, 0,  0),
        ];
        let (mut load, mut now) = (Load::default(), Instant::ZERO);
        for (per_second, fanout, few, many) in table {
            for _ in 0..per_second {
                now += Duration::from_secs(1) / per_second;
                load.count(now);
            }
            let delays = [100, 5000].map(|members| load.batch_delay(members).as_millis());
            assert_eq!((load.fanout(), delays), (fanout, [few, many]), "{per_second} a second");
        }
    }
}
