//! What the timeout of a packet means, and how to try again (docs/protocol/broadcast.md 3; docs/protocol/paths.md 4).
//! These functions see only the facts that they are given. `recovery.rs` gathers the facts, and acts.

use core::time::Duration;

use super::Departure;
use super::acks::LATE_MAX;
use super::decision::Flow;
use super::peer::{TRIED_FOR, UNRESPONSIVE_AFTER};

/// The facts about a packet that has timed out. The counts include this timeout.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeout {
    pub(super) departure: Departure,
    /// How long ago the first copy of the packet was sent.
    pub(super) age: Duration,
    pub(super) packet_timeouts: u32,
    /// Whether the packet is longer than its path allows now.
    pub(super) is_too_long: bool,
    /// Whether its messages could go in several packets.
    pub(super) is_divisible: bool,
    /// Whether its messages have been on their way for long, although the peer answers.
    pub(super) has_backlog: bool,

    /// The peer's timeouts in a row, of all its packets.
    pub(super) peer_timeouts: u32,
    /// Whether the peer has sent any ack since the first copy of the packet was sent.
    pub(super) has_peer_answered: bool,
    pub(super) is_peer_slow: bool,
    /// Whether the border to the peer is narrow, and how packets pass it.
    pub(super) is_narrow: bool,
    pub(super) flow: Flow,

    /// Whether this node is about to stop.
    pub(super) is_draining: bool,
    pub(super) is_paced: bool,
    /// Whether the pacer has found that sending less does not reduce the loss.
    pub(super) is_loss_random: bool,
}

impl Timeout {
    /// Whether to count the packet as lost on our own link, for the pacer and for the share of lost packets. The losses
    /// of a peer that is unresponsive, or slow by itself, say nothing about our other paths.
    pub(super) fn counts_for_link(&self) -> bool {
        let is_slow_by_itself = self.is_peer_slow && self.flow == Flow::Open;
        self.departure == Departure::Datagram && !self.is_peer_unresponsive() && !is_slow_by_itself
    }

    /// Whether the peer is silent now. Under congestion, a few losses in a row are normal, so it takes two timeouts of
    /// the same packet, but four of different ones. One timeout is enough if the packet is `TRIED_FOR / 2` old, and the
    /// peer has sent no ack in that time.
    pub(super) fn shows_silence(&self) -> bool {
        let has_waited_long = self.age >= TRIED_FOR / 2 && !self.has_peer_answered;
        self.packet_timeouts >= 2 || self.peer_timeouts >= 4 || has_waited_long
    }

    const fn is_peer_unresponsive(&self) -> bool {
        self.peer_timeouts >= UNRESPONSIVE_AFTER
    }
}

/// The likely reason why a packet has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Random,
    Congestion,
    /// It is longer than its path allows now, but its messages can go in several packets.
    Length,
    /// Its receiver is unresponsive, or its tunnel is stuck.
    Outage,
}

impl Loss {
    pub(super) fn of(timeout: &Timeout) -> Self {
        let stuck_after = if timeout.packet_timeouts >= UNRESPONSIVE_AFTER { LATE_MAX } else { LATE_MAX * 2 };
        if timeout.is_peer_unresponsive() || timeout.age >= stuck_after {
            return Self::Outage;
        }
        if timeout.is_too_long && timeout.is_divisible {
            return Self::Length;
        }
        // What a node that is about to stop holds back is lost, so it ignores congestion.
        if timeout.is_draining {
            return Self::Random;
        }

        let is_link_congested = timeout.is_paced || timeout.has_backlog && !timeout.is_loss_random;
        let is_border_congested = timeout.is_narrow && timeout.flow != Flow::Open;
        if is_link_congested || is_border_congested || timeout.is_peer_slow { Self::Congestion } else { Self::Random }
    }
}

/// What becomes of a packet that has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    Resend,
    /// Only its timer starts again. In a tunnel, TCP does the retransmission. A datagram that is too long for its path
    /// is not repeated.
    Wait,
    /// Its messages go back to the front of the queue.
    Requeue,
    /// The same, with a smaller window and after a backoff.
    BackOff,
}

pub(super) const fn retry(departure: Departure, loss: Loss) -> Retry {
    match (departure, loss) {
        // A stuck tunnel may still deliver the first copy.
        (Departure::Datagram, Loss::Congestion) | (Departure::Tunnel, Loss::Outage) => Retry::BackOff,
        (_, Loss::Length | Loss::Outage) => Retry::Requeue,
        (Departure::Tunnel | Departure::TooLong, _) => Retry::Wait,
        (Departure::Datagram, Loss::Random) => Retry::Resend,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first timeout of a datagram, on a path without other faults.
    const FIRST: Timeout = Timeout {
        departure: Departure::Datagram,
        age: Duration::from_millis(10),
        packet_timeouts: 1,
        is_too_long: false,
        is_divisible: false,
        has_backlog: false,
        peer_timeouts: 1,
        has_peer_answered: false,
        is_peer_slow: false,
        is_narrow: false,
        flow: Flow::Open,
        is_draining: false,
        is_paced: false,
        is_loss_random: false,
    };

    const fn after(millis: u64) -> Timeout {
        Timeout { age: Duration::from_millis(millis), ..FIRST }
    }

    #[test]
    fn reasons() {
        let splittable = Timeout { is_too_long: true, is_divisible: true, ..FIRST };
        #[rustfmt::skip]
        let table = [
            (FIRST,                                                        Loss::Random),
            (Timeout { peer_timeouts: 5, ..FIRST },                        Loss::Random),
            (Timeout { peer_timeouts: 6, ..splittable },                   Loss::Outage),
            (Timeout { packet_timeouts: 5, ..after(5999) },                Loss::Random),
            (after(6000),                                                  Loss::Outage),
            (Timeout { packet_timeouts: 6, ..after(2999) },                Loss::Random),
            (Timeout { packet_timeouts: 6, ..after(3000) },                Loss::Outage),
            (Timeout { is_draining: true, is_paced: true, ..splittable },  Loss::Length),
            (Timeout { is_too_long: true, ..FIRST },                       Loss::Random),
            (Timeout { is_divisible: true, ..FIRST },                      Loss::Random),
            (Timeout { is_paced: true, is_loss_random: true, ..FIRST },    Loss::Congestion),
            (Timeout { is_paced: true, is_draining: true, ..FIRST },       Loss::Random),
            (Timeout { has_backlog: true, ..FIRST },                       Loss::Congestion),
            (Timeout { has_backlog: true, is_loss_random: true, ..FIRST }, Loss::Random),
            (Timeout { is_peer_slow: true, ..FIRST },                      Loss::Congestion),
            (Timeout { is_narrow: true, ..FIRST },                         Loss::Random),
            (Timeout { flow: Flow::Congested, ..FIRST },                   Loss::Random),
            (Timeout { is_narrow: true, flow: Flow::Congested, ..FIRST },  Loss::Congestion),
            (Timeout { is_narrow: true, flow: Flow::Cut, ..FIRST },        Loss::Congestion),
        ];
        for (timeout, expected) in table {
            assert_eq!(Loss::of(&timeout), expected, "{timeout:?}");
        }
    }

    #[test]
    fn what_a_timeout_says_about_the_link_and_the_peer() {
        #[rustfmt::skip]
        let table = [
            //                                                               link   silence
            (FIRST,                                                          true,  false),
            (Timeout { departure: Departure::Tunnel, ..FIRST },              false, false),
            (Timeout { departure: Departure::TooLong, ..FIRST },             false, false),
            (Timeout { is_peer_slow: true, ..FIRST },                        false, false),
            (Timeout { is_peer_slow: true, flow: Flow::Congested, ..FIRST }, true,  false),
            (Timeout { packet_timeouts: 2, ..FIRST },                        true,  true),
            (Timeout { peer_timeouts: 3, ..FIRST },                          true,  false),
            (Timeout { peer_timeouts: 4, ..FIRST },                          true,  true),
            (Timeout { peer_timeouts: 6, ..FIRST },                          false, true),
            (after(499),                                                     true,  false),
            (after(500),                                                     true,  true),
            (Timeout { has_peer_answered: true, ..after(500) },              true,  false),
        ];
        for (timeout, counts, is_silent) in table {
            assert_eq!((timeout.counts_for_link(), timeout.shows_silence()), (counts, is_silent), "{timeout:?}");
        }
    }

    #[test]
    fn retries() {
        use Retry::{BackOff, Requeue, Resend, Wait};
        #[rustfmt::skip]
        let table = [
            //                     random  congestion length   outage
            (Departure::Datagram, [Resend, BackOff,   Requeue, Requeue]),
            (Departure::Tunnel,   [Wait,   Wait,      Requeue, BackOff]),
            (Departure::TooLong,  [Wait,   Wait,      Requeue, Requeue]),
        ];
        for (departure, expected) in table {
            let losses = [Loss::Random, Loss::Congestion, Loss::Length, Loss::Outage];
            assert_eq!(losses.map(|loss| retry(departure, loss)), expected, "{departure:?}");
        }
    }
}
