//! The congestion window of one path: additive increase and multiplicative decrease, as in RFC 9002, section 7.

use core::time::Duration;

use crate::time::Instant;

/// How many packets may be in flight. The window shrinks for losses and delays, but only while there is a backlog:
/// without one, we do not send enough to be their cause.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    packets: u8,
    /// Number of acks since the window last grew.
    acks: u8,
    /// When the window last shrank.
    reduced: Instant,
    /// Nothing is sent before this time.
    pub(crate) not_before: Instant,
}

impl Window {
    pub(crate) const fn new() -> Self {
        Self { packets: PACKETS_INITIAL, acks: 0, reduced: Instant::ZERO, not_before: Instant::ZERO }
    }

    /// The largest window for a path with this round-trip time. A long path holds more packets than any buffer does.
    pub(crate) fn widest(rtt: Duration) -> Self {
        let packets = (rtt.as_micros() / PACKET_GAP.as_micros()).clamp(PACKETS_INITIAL.into(), PACKETS_MAX.into());
        Self { packets: packets as u8, ..Self::new() }
    }

    /// A window that is not used says nothing about the path (RFC 5681, 4.1).
    pub(crate) fn on_idle(&mut self) {
        self.packets = self.packets.min(PACKETS_INITIAL);
    }

    /// Begins with the minimum window of RFC 9002, on a path that is known to be congested.
    pub(crate) fn restart(&mut self, now: Instant) {
        if self.packets > 2 {
            *self = Self { packets: 2, acks: 0, reduced: now, not_before: now };
        }
    }

    pub(crate) const fn packets(&self) -> usize {
        self.packets as usize
    }

    /// The window grows only while it `is_limiting`: by one packet for each round trip, or, if there has long been no
    /// congestion, for each ack.
    #[inline]
    pub(crate) fn on_ack(&mut self, now: Instant, is_limiting: bool, rtt: Duration) {
        self.not_before = Instant::ZERO;
        let packets_max = if is_limiting { Self::widest(rtt).packets } else { PACKETS_INITIAL };
        if self.packets >= packets_max {
            return;
        }
        self.acks += u8::from(is_limiting);
        if self.acks >= self.packets || now - self.reduced >= CAUTIOUS_FOR {
            self.packets += 1;
            self.acks = 0;
        }
    }

    /// Handles the ack of a packet that was `sent` then, and has waited in queues for the time `delay`. If one packet
    /// is still too much, because many senders share the bottleneck, the next one waits as long.
    pub(crate) fn on_delay(&mut self, now: Instant, sent: Instant, delay: Duration) {
        if self.packets <= 2 {
            self.not_before = now + delay.min(WAIT_MAX);
        }
        self.halve(now, sent);
    }

    /// Packets that were sent before the last reduction do not reduce the window again.
    fn halve(&mut self, now: Instant, sent: Instant) {
        if sent >= self.reduced {
            self.packets = (self.packets / 2).max(1);
            self.acks = 0;
            self.reduced = now;
        }
    }

    /// Handles the loss of a packet that was `sent` then. After a few `timeouts` in a row, the next packet waits.
    pub(crate) fn on_congestion(&mut self, now: Instant, sent: Instant, rto: Duration, timeouts: u32) {
        self.halve(now, sent);
        let doublings = timeouts.saturating_sub(1).min(DOUBLINGS_MAX);
        self.not_before = now + (rto * ((1 << doublings) - 1)).min(WAIT_MAX);
    }
}

pub(crate) const PACKETS_INITIAL: u8 = 16;
/// So many fit into the queue of a tunnel.
const PACKETS_MAX: u8 = 160;
/// Beyond the initial window, a path gets one packet for each such part of its round trip.
const PACKET_GAP: Duration = Duration::from_micros(500);
/// For this long after it has shrunk, the window grows by only one packet for each round trip.
const CAUTIOUS_FOR: Duration = Duration::from_secs(10);
/// How often the time between two attempts doubles.
const DOUBLINGS_MAX: u32 = 3;
/// The longest wait before the next packet. Only an ack ends it early, and none comes while nothing is sent. So a
/// longer one would outlast the congestion.
const WAIT_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_once_for_each_flight_and_grows_back() {
        let (rto, at) = (Duration::from_millis(10), |millis| Instant::ZERO + Duration::from_millis(millis));
        let mut window = Window::new();
        #[rustfmt::skip]
        let losses = [
            // ms at which the packet was sent, and lost; timeouts in a row; the window, and ms of the next packet
            (1,  11, 1, 8, 11),
            (2,  12, 1, 8, 12),
            (11, 21, 2, 4, 31),
            (31, 41, 3, 2, 71),
            (71, 81, 4, 1, 151),
            (151, 161, 5, 1, 231),
        ];
        for (sent, lost, timeouts, packets, next) in losses {
            window.on_congestion(at(lost), at(sent), rto, timeouts);
            assert_eq!((window.packets(), window.not_before), (packets, at(next)), "lost at {lost} ms");
        }
        (0..1 + 2 + 3).for_each(|_| window.on_ack(at(300), true, Duration::ZERO));
        (0..100).for_each(|_| window.on_ack(at(300), false, Duration::ZERO));
        assert_eq!((window.packets(), window.not_before), (4, Instant::ZERO));
        (0..100).for_each(|_| window.on_ack(at(20_000), false, Duration::ZERO));
        assert_eq!(window.packets(), 16);
        window.on_congestion(at(33_000), at(30_000), Duration::from_secs(3), 5);
        assert_eq!(window.not_before, at(34_000));
    }
}
