//! Limits the rate of packets on all paths together, for bottlenecks that they share, such as our own link.
//!
//! The pacer is off until messages are delayed while more packets are lost than usual. It then allows only as many
//! packets as were acknowledged, and a few more after each *epoch* with little loss. The usual loss is the one in
//! epochs without a backlog, or the one that remains when slowing down does not help.

use core::time::Duration;

use crate::path::discovery::BASE_LEN;
use crate::time::Instant;

#[derive(Debug)]
pub(crate) struct Pacer {
    epoch: Epoch,
    limit: Option<Limit>,
    /// The percentage of packets that are acknowledged without congestion.
    usual: u32,
    /// The percentage of packets that were acknowledged in the last epoch.
    share: u32,
}

/// A span of time in which acknowledged and lost packets are counted.
#[derive(Clone, Copy, Debug, Default)]
struct Epoch {
    since: Instant,
    last: Instant,
    acked: u32,
    lost: u32,
    /// Number of acks and losses of packets with a backlog.
    delayed: u32,
    /// The length of the longest packet that was acknowledged, and how many longer ones were lost since.
    passed: usize,
    lost_longer: u32,
    /// Whether a packet had to wait for the pacer.
    has_waited: bool,
}

#[derive(Clone, Copy, Debug)]
struct Limit {
    /// Packets a second.
    rate: u32,
    /// When the next packet may be sent.
    next: Instant,
    /// When a packet last had to wait, or too many were lost.
    needed: Instant,
    /// Number of epochs in a row with little loss, and with much loss although the rate had been lowered.
    clean: u32,
    futile: u32,
}

impl Epoch {
    /// Whether far more packets are lost than acknowledged.
    const fn is_swamped(&self) -> bool {
        self.lost >= SAMPLES / 2 + self.acked * 3
    }
}

impl Pacer {
    pub(crate) fn new() -> Self {
        Self { epoch: Epoch::default(), limit: None, usual: 100, share: 100 }
    }

    pub(crate) const fn is_on(&self) -> bool {
        self.limit.is_some()
    }

    /// Whether the loss that we see is known to be random, so that sending less would not reduce it.
    pub(crate) const fn is_loss_random(&self) -> bool {
        self.usual < CLEAN && self.share * 100 >= self.usual * CONGESTED
    }

    /// Whether we probably send too much: the pacer is on, or far more is being lost than random loss explains.
    pub(crate) const fn is_overloaded(&self) -> bool {
        self.is_on() || self.epoch.is_swamped()
    }

    /// Takes the permission to send a packet, or returns when there is one.
    #[inline]
    pub(crate) fn take(&mut self, now: Instant) -> Result<(), Instant> {
        let Some(limit) = &mut self.limit else { return Ok(()) };
        let gap = Duration::from_secs(1) / limit.rate;
        let burst = (gap * (BURST - 1)).max(TIMER_GRANULARITY);
        if limit.next > now + burst {
            self.epoch.has_waited = true;
            limit.needed = now;
            return Err(now + (limit.next - (now + burst)));
        }
        limit.next = limit.next.max(now) + gap;
        Ok(())
    }

    /// Counts an ack. If it `is_late`, its packet has been counted as lost.
    #[inline]
    pub(crate) fn on_ack(&mut self, now: Instant, len: usize, is_late: bool, has_backlog: bool) {
        self.begin(now);
        if len > self.epoch.passed.max(BASE_LEN) {
            self.epoch.passed = len;
            self.epoch.lost_longer = 0;
        }
        self.epoch.acked += 1;
        self.epoch.lost = self.epoch.lost.saturating_sub(is_late.into());
        self.epoch.delayed += u32::from(has_backlog);
    }

    pub(crate) fn on_loss(&mut self, now: Instant, len: usize, copies: u32, has_backlog: bool) {
        self.begin(now);
        if len > self.epoch.passed.max(BASE_LEN) {
            self.epoch.lost_longer += copies;
        }
        self.epoch.lost += copies;
        self.epoch.delayed += u32::from(has_backlog);
    }

    /// Ends the epoch if it has enough samples, and sets the rate. Returns true if that has turned the pacer on.
    #[inline]
    pub(crate) fn review(&mut self, now: Instant, rto: impl FnOnce() -> Duration) -> bool {
        let Epoch { since, acked, lost, .. } = self.epoch;
        let span = now - since;
        let (samples, rtos) = if self.is_on() { (SAMPLES, 1) } else { (SAMPLES_WHILE_OFF, RTOS_WHILE_OFF) };
        if acked + lost < samples || span < EPOCH_MIN || span < rto() * rtos {
            return false;
        }

        let was_on = self.is_on();
        let epoch = core::mem::replace(&mut self.epoch, Epoch { since: now, last: now, ..Epoch::default() });
        // If nothing at all is acknowledged, we are cut off, and if only short packets are, the MTU is small. Neither
        // says anything about the rate, and the pacer would slow the discoveries that find a way around it.
        let is_narrow = !was_on && epoch.lost_longer > lost / 2;
        if acked > 0 && !is_narrow {
            self.set_rate(now, epoch, span);
        }
        self.is_on() && !was_on
    }

    /// Turns the pacer off if it has long held nothing back.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.limit.take_if(|limit| now - limit.needed >= UNNEEDED_AFTER);
    }

    /// After a pause in the traffic, begins a new epoch, because its rate would mean nothing.
    #[inline]
    fn begin(&mut self, now: Instant) {
        if now - self.epoch.last > IDLE_AFTER {
            self.epoch = Epoch { since: now, ..Epoch::default() };
        }
        self.epoch.last = now;
    }

    fn set_rate(&mut self, now: Instant, epoch: Epoch, span: Duration) {
        let Epoch { acked, lost, delayed, has_waited, .. } = epoch;
        let share = (u64::from(acked) * 100 / u64::from(acked + lost)) as u32;
        let before = core::mem::replace(&mut self.share, share);
        if share > self.usual {
            self.usual += (share - self.usual).div_ceil(4);
        }
        // The packets a second that the path has carried, including those that are usually lost.
        let passing = u128::from(acked) * 1_000_000 * 100 / span.as_micros() / u128::from(self.usual);
        let passing = u32::try_from(passing).unwrap_or(u32::MAX).clamp(RATE_MIN, RATE_MAX);

        let Some(limit) = &mut self.limit else {
            // A few messages are delayed whenever a member is busy for a moment.
            let has_backlog = delayed * 4 >= acked + lost || delayed > 0 && epoch.is_swamped();
            if has_backlog && share * 100 < self.usual * CONGESTED {
                self.limit = Some(Limit { rate: passing, next: now, needed: now, clean: 0, futile: 0 });
            } else if !has_backlog && (USUAL_MIN..self.usual).contains(&share) {
                self.usual = self.usual.midpoint(share);
            }
            return;
        };

        if share * 100 >= self.usual * CLEAN {
            limit.clean += 1;
            limit.futile = 0;
            if has_waited {
                limit.rate += limit.rate * limit.clean.min(SLOW_EPOCHS) / SLOW_EPOCHS;
            }
        } else {
            // Leave some room, because pings and acks have to pass as well.
            limit.rate = (passing - passing / 8).clamp((limit.rate / 2).max(RATE_MIN), limit.rate);
            limit.clean = 0;
            limit.needed = now;
            limit.futile = if share > before + BETTER { 0 } else { limit.futile + 1 };
        }

        if limit.futile >= FUTILE_EPOCHS {
            self.usual = share.midpoint(before).max(1);
        }
        if limit.futile >= FUTILE_EPOCHS || limit.rate > RATE_MAX {
            self.limit = None;
        }
    }
}

/// An epoch lasts for at least this many packets, this long, and one retransmission timeout. While the pacer is off,
/// it lasts longer, so that neither chance nor acks that are merely late turn it on.
const SAMPLES: u32 = 32;
const EPOCH_MIN: Duration = Duration::from_millis(100);
const SAMPLES_WHILE_OFF: u32 = 64;
const RTOS_WHILE_OFF: u32 = 3;
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// Percentages of the usual share of acknowledged packets. Below the first, the pacer turns on. From the second on, it
/// raises the rate.
const CONGESTED: u32 = 75;
const CLEAN: u32 = 87;
/// With a lower share of acknowledged packets, a backlog is only a matter of time.
const USUAL_MIN: u32 = 40;
/// A lower rate has helped if the share has grown by more percentage points than this.
const BETTER: u32 = 15;
/// If a lower rate has not helped so many times in a row, the loss is random.
const FUTILE_EPOCHS: u32 = 3;
/// The rate grows faster with each clean epoch in a row. After so many, it doubles.
const SLOW_EPOCHS: u32 = 8;
/// Packets a second.
const RATE_MIN: u32 = 24;
const RATE_MAX: u32 = 100_000;
/// Number of packets that may be sent at once after a pause.
const BURST: u32 = 3;
const TIMER_GRANULARITY: Duration = Duration::from_millis(2);
const UNNEEDED_AFTER: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers `demand` packets a second for ten seconds. The network passes `capacity` a second, and of those
    /// `percent`. Returns how many were sent in the last five.
    fn sent(pacer: &mut Pacer, demand: u32, capacity: u32, percent: u32) -> u32 {
        let (mut now, mut tokens, mut sent, mut passed) = (pacer.epoch.last, 0, 0, 0);
        for step in 0..10 * demand {
            now += Duration::from_secs(1) / demand;
            tokens = (tokens + capacity).min(5 * demand);
            if pacer.take(now).is_err() {
                continue;
            }
            sent += u32::from(step >= 5 * demand);
            let has_token = tokens >= demand;
            tokens -= if has_token { demand } else { 0 };
            passed = passed % 100 + if has_token { percent } else { 0 };
            match passed >= 100 {
                true => pacer.on_ack(now, 1400, false, true),
                false => pacer.on_loss(now, 1400, 1, true),
            }
            pacer.review(now, || Duration::from_millis(5));
            assert!(pacer.usual <= 100, "the usual share is {} %", pacer.usual);
        }
        sent / 5
    }

    #[test]
    fn slows_down_for_congestion_and_not_for_random_loss() {
        #[rustfmt::skip]
        let table = [
            // demand, capacity, percent that pass; packets sent a second
            (400,  10_000, 100, 400..=400),
            (400,  50,     100, 45..=65),
            (4000, 500,    100, 450..=650),
            (400,  10_000, 50,  400..=400),
            (400,  10_000, 70,  400..=400),
        ];
        for (demand, capacity, percent, expected) in table {
            let mut pacer = Pacer::new();
            let sent = sent(&mut pacer, demand, capacity, percent);
            assert!(expected.contains(&sent), "{sent} of {demand} a second, if {capacity} and {percent} % pass");
            assert_eq!(pacer.is_loss_random(), percent < 100);
        }
    }

    #[test]
    fn recognises_congestion_after_random_loss_has_ended() {
        let mut pacer = Pacer::new();
        sent(&mut pacer, 400, 10_000, 50);
        assert_eq!((sent(&mut pacer, 400, 10_000, 100), pacer.usual), (400, 100));
        assert!((45..=65).contains(&sent(&mut pacer, 400, 50, 100)));
    }

    #[test]
    fn a_small_mtu_is_no_congestion() {
        // The length of the packets that pass, and of the three times as many that are lost.
        for (acked, lost, is_on) in [(100, 900, false), (1100, 1400, false), (1400, 900, true), (100, 500, true)] {
            let mut pacer = Pacer::new();
            for millis in 0..200 {
                let now = Instant::ZERO + Duration::from_millis(millis);
                pacer.on_ack(now, acked, false, true);
                pacer.on_loss(now, lost, 3, true);
                pacer.review(now, || Duration::from_millis(5));
            }
            assert_eq!(pacer.is_on(), is_on, "{acked} bytes pass, {lost} do not");
        }
    }

    #[test]
    fn turns_off_when_it_is_not_needed() {
        let mut pacer = Pacer::new();
        sent(&mut pacer, 400, 50, 100);
        for (seconds, is_on) in [(29, true), (31, false)] {
            pacer.expire(Instant::ZERO + Duration::from_secs(seconds));
            assert_eq!(pacer.is_on(), is_on, "after {seconds} s");
        }
    }
}
