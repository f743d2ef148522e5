//! The state of one probe.

use alloc::vec::Vec;

use super::crash::CrashCheck;
use super::timeline::Stage;
use crate::ids::{Incarnation, MemberId, SequenceNumber};
use crate::time::Instant;

/// A member that is being pinged and has not answered yet.
#[derive(Debug)]
pub(super) struct Probe {
    pub(super) target: MemberId,
    /// The sequence number of all our pings to the target, and of the requests to relays. Each witness gets a number of
    /// its own.
    pub(super) seq: SequenceNumber,
    /// The target's incarnation when the probe began. If its incarnation is higher by now, the target is alive.
    pub(super) incarnation: Incarnation,
    pub(super) trigger: Trigger,
    /// When the first ping was handed to the network. The target's *silence* counts from then.
    pub(super) first_ping: Option<Instant>,
    /// Number of pings that have been handed to the network.
    pub(super) pings: u32,
    /// Whether a ping is waiting in the outbox. No further one is queued meanwhile.
    pub(super) is_unsent: bool,
    /// When to ping again. The stage, too, changes only at a retry.
    pub(super) retry_due: Instant,
    pub(super) stage: Stage,
    /// Whether the first round of relays has taken place, even if no relay was found. The target then counts as
    /// *silent*. If this node was stalled itself, a probe may become overdue before that round.
    pub(super) has_asked_relays: bool,
    /// The members that have been asked to be witnesses. One that is asked again is not listed again. During a crash
    /// check, they are the witnesses of that check.
    pub(super) witnesses: Vec<Witness>,
    /// Always `None` once the probe is overdue.
    pub(super) crash: Option<CrashCheck>,
}

/// What has started a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    Tick,
    /// A suspicion, or another doubt about the target.
    Doubt,
    /// The members between us and the target on the hash ring are silent, so nobody may be watching it.
    Sweep,
    /// The target's process has closed a connection without notice.
    Crash,
}

#[derive(Debug)]
pub(super) struct Witness {
    pub(super) member: MemberId,
    /// The sequence number of our requests to this witness, by which we recognise its nack.
    pub(super) seq: SequenceNumber,
    pub(super) has_confirmed: bool,
}

impl Probe {
    /// Whether the target has been silent for its whole tolerance.
    pub(super) const fn is_overdue(&self) -> bool {
        self.stage.is_overdue()
    }

    /// Whether the target is overdue or seems to have crashed. It then does not count as a possible witness.
    pub(super) fn seems_failed(&self) -> bool {
        self.is_overdue() || self.seems_crashed()
    }

    /// When the next retry or the next round of the crash check is due.
    pub(super) fn next_due(&self) -> Instant {
        self.crash.as_ref().map_or(self.retry_due, |check| check.due.min(self.retry_due))
    }

    /// Number of witnesses that have sent a nack.
    pub(super) fn confirmations(&self) -> usize {
        self.witnesses.iter().filter(|witness| witness.has_confirmed).count()
    }
}

impl Trigger {
    /// Whether the target was chosen because it is near us on the hash ring and may have failed.
    pub(super) const fn is_for_neighbour(self) -> bool {
        matches!(self, Self::Sweep | Self::Crash)
    }
}
