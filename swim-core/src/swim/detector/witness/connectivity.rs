//! Finds out whether any member still answers us (docs/protocol/failures.md 3).
//!
//! The targets of our probes may all have stopped, so their silence does not show that we are isolated. When no member
//! has answered for half the stall tolerance, and a probe waits for its ack, the *connectivity check* pings further
//! members, round after round. Any answer restarts it. It fails when the whole tolerance has passed since the last
//! answer, and enough rounds have been sent.
//!
//! This file only times the rounds. `swim/probing.rs` chooses the members and pings them.

use core::time::Duration;

use crate::time::Instant;

#[derive(Debug)]
pub(super) struct ConnectivityCheck {
    /// Number of rounds since the last answer.
    rounds: u32,
    /// The next round is not due before this time.
    next_round: Instant,
    /// Whether the pings of the latest round have yet to be queued.
    is_round_pending: bool,
}

/// The result of one step of the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connectivity {
    /// Another round has begun.
    Unknown,
    /// We are isolated.
    Lost,
}

impl ConnectivityCheck {
    pub(super) const fn new(now: Instant) -> Self {
        Self { rounds: 0, next_round: now, is_round_pending: false }
    }

    /// Must be called for each answer.
    pub(super) const fn restart(&mut self, now: Instant) {
        self.rounds = 0;
        self.next_round = now;
    }

    /// Begins the next round, unless the check has failed. The others lose contact at the same time as we do, so the
    /// tolerance counts from the last answer, and not from the first round.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        last_answer: Instant,
        tolerance: Duration,
        probe_interval: Duration,
    ) -> Connectivity {
        // Time alone is not enough: we may have sent nothing, because we were paused or were between two probes.
        let rounds_needed = if probe_interval < tolerance { ROUNDS_NEEDED } else { ROUNDS_PER_TOLERANCE };
        let end = last_answer + tolerance;
        if now >= end && self.rounds >= rounds_needed {
            return Connectivity::Lost;
        }

        self.rounds += 1;
        self.is_round_pending = true;
        self.next_round = now + tolerance / ROUNDS_PER_TOLERANCE;
        if now < end && self.rounds >= rounds_needed {
            // Only the time is missing now, so look again as soon as it is over.
            self.next_round = self.next_round.min(end);
        }
        Connectivity::Unknown
    }

    /// The number of the round whose pings have to be queued, if any.
    pub(super) fn take_round(&mut self) -> Option<usize> {
        core::mem::take(&mut self.is_round_pending).then_some(self.rounds as usize)
    }

    /// When to call [`advance`](Self::advance), if the oldest probe should have its ack by [`ack_due`].
    pub(super) fn due(&self, ack_due: Instant, last_answer: Instant, tolerance: Duration) -> Instant {
        ack_due.max(last_answer + tolerance / 2).max(self.next_round)
    }
}

/// Until when the check waits for the ack to a probe's `first_ping`: for a retransmission timeout, but at least for a
/// sixtieth of the tolerance, and at most for the time between two rounds.
pub(super) fn ack_due(first_ping: Instant, tolerance: Duration, rto: Duration) -> Instant {
    first_ping + rto.clamp(tolerance / 60, tolerance / ROUNDS_PER_TOLERANCE)
}

/// The number of rounds in one stall tolerance. All of them must stay unanswered if the probe interval is as long as
/// the tolerance, or longer.
const ROUNDS_PER_TOLERANCE: u32 = 24;
/// The number of rounds that must stay unanswered otherwise: one less than fit into the second half of the tolerance.
const ROUNDS_NEEDED: u32 = ROUNDS_PER_TOLERANCE / 2 - 1;

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERANCE: Duration = Duration::from_secs(3);

    fn at(millis: u64) -> Instant {
        Instant::after_origin(Duration::from_millis(millis))
    }

    #[test]
    fn the_check_fails_after_the_tolerance_and_enough_rounds() {
        #[rustfmt::skip]
        let table = [
            // The last answer came at 0. All times are in ms.
            // now   rounds  probe interval  next round, or none if the check fails
            (1500,   0,      1000,           Some(1625)),
            (2900,   9,      1000,           Some(3025)),
            (2900,   10,     1000,           Some(3000)), // this round is the last one that is needed
            (3000,   11,     1000,           None),
            (10_000, 10,     1000,           Some(10_125)), // we were paused
            (10_000, 11,     1000,           None),
            (4000,   23,     3000,           Some(4125)),
            (4000,   24,     3000,           None),
        ];
        for row @ (now, rounds, interval, next_round) in table {
            let mut check = ConnectivityCheck { rounds, ..ConnectivityCheck::new(at(0)) };
            let result = check.advance(at(now), at(0), TOLERANCE, Duration::from_millis(interval));
            assert_eq!((result == Connectivity::Unknown).then_some(check.next_round), next_round.map(at), "{row:?}");
            assert_eq!(check.take_round(), next_round.map(|_| rounds as usize + 1), "{row:?}");
        }
    }

    #[test]
    fn the_first_round_waits_for_half_the_tolerance_and_for_the_ack() {
        for row @ (first_ping, rto, due) in [(100, 10, 1500), (2000, 10, 2050), (2000, 80, 2080), (2000, 500, 2125)] {
            let ack_due = ack_due(at(first_ping), TOLERANCE, Duration::from_millis(rto));
            assert_eq!(ConnectivityCheck::new(at(0)).due(ack_due, at(0), TOLERANCE), at(due), "{row:?}");
        }
    }
}
