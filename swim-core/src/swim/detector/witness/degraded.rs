//! Detects when most of our answers are lost or late, or most pings to us are lost, and then announces to all members
//! that we are degraded (docs/protocol/failures.md 6). A degraded member is alive, but clients of its application
//! probably have trouble reaching it as well.

use alloc::collections::VecDeque;
use core::net::SocketAddr;

use crate::ids::{MemberId, SequenceNumber};
use crate::rate::{Ewma, ONE, Rounding};
use crate::roster::Roster;
use crate::wire::message::EarlierPings;

/// The bit of [`Versions::features`](crate::versions::Versions::features) by which a member announces that it is
/// degraded. Members of earlier versions do not know this bit, but pass it on.
const DEGRADED: u32 = 1 << 1;

/// Judges from the pings of other members how much is lost on the way to us and back.
#[derive(Debug, Default)]
pub(crate) struct DegradedEstimator {
    /// The latest probes that have reached us, oldest first. They do not count in `repeated` yet.
    latest: VecDeque<Received>,
    /// Share of the pings that were repeated although they had reached us, because our answer was lost or late.
    repeated: Ewma<AVERAGED>,
    loses_outbound: bool,
    /// A cumulative sum (Page's CUSUM) of the evidence that 80 % of the packets to us are lost, and not 40 % of all:
    /// the logarithm of the likelihood ratio, in tenths.
    evidence: u32,
    /// The sender of the last probe that has counted as evidence.
    counted: Option<SocketAddr>,
    loses_inbound: bool,
}

/// A ping from another member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceivedPing {
    pub(crate) from: SocketAddr,
    pub(crate) seq: SequenceNumber,
    /// Whether the sender has already sent a ping with this number, and got no answer in time.
    pub(crate) is_repeat: bool,
    /// How many pings of its probe were sent before this one. Known if the ping is a datagram from the probe of a
    /// member with the native protocol.
    pub(crate) earlier: Option<EarlierPings>,
}

/// The first ping of a probe that has reached us.
#[derive(Debug)]
struct Received {
    from: SocketAddr,
    seq: SequenceNumber,
    is_repeated: bool,
}

impl DegradedEstimator {
    /// Records a ping, and returns whether we are degraded now. `misses_answers` says that most of our own probes need
    /// a repeated ping. If they do not, lost pings are the fault of their senders.
    pub(in crate::swim) fn note(&mut self, ping: ReceivedPing, misses_answers: bool) -> bool {
        let ReceivedPing { from, seq, is_repeat, earlier } = ping;
        if is_repeat && let Some(first) = self.latest.iter_mut().find(|it| it.from == from && it.seq == seq) {
            first.is_repeated = true;
        } else if !is_repeat || earlier.is_some() {
            // This counts as the first ping of its probe that has reached us. The condition leaves out the datagrams of
            // relays and witnesses, which look like repeats but do not say how many pings came before them.
            self.note_outbound(Received { from, seq, is_repeated: false });
            if let Some(lost) = earlier {
                self.note_inbound(from, lost, misses_answers);
            }
        }
        self.loses_outbound || self.loses_inbound
    }

    /// Records a probe of ours that was answered after so many `unanswered` pings.
    pub(super) fn note_probe(&mut self, unanswered: u32) {
        self.weigh(unanswered, OF_OURS);
    }

    fn note_outbound(&mut self, first: Received) {
        self.latest.push_back(first);
        if self.latest.len() > LATEST {
            let was_repeated = self.latest.pop_front().is_some_and(|first| first.is_repeated);
            self.repeated.note(was_repeated, Rounding::Up);
            let limit = if self.loses_outbound { RECOVERED_BELOW } else { DEGRADED_ABOVE };
            self.loses_outbound = self.repeated.share() > limit;
        }
    }

    /// Records that so many pings of a probe were `lost` before one has reached us.
    fn note_inbound(&mut self, from: SocketAddr, lost: EarlierPings, misses_answers: bool) {
        // One member sends half of all pings to us, and must not decide alone. So a second probe in a row from the
        // same member counts only if it is a sign of recovery.
        let is_recovery = lost.0 == 0 && self.loses_inbound;
        if self.counted == Some(from) && !is_recovery {
            return;
        }
        self.counted = Some(from);
        self.weigh(lost.0.into(), OF_OTHERS);

        if self.loses_inbound {
            // Stay degraded while over a third of the latest pings are repeated. Our own probes may have failed on the
            // way out, and `loses_outbound` takes longer to show that.
            let repeated = self.latest.iter().filter(|first| first.is_repeated).count();
            self.loses_inbound = self.evidence > 0 || repeated * 3 > self.latest.len();
        } else if self.evidence >= EVIDENCE_ENOUGH && misses_answers {
            self.loses_inbound = true;
            self.evidence = EVIDENCE_MAX; // A few pings that arrive by luck must not end this state.
        }
    }

    fn weigh(&mut self, lost: u32, Weights { loss, arrival, lost_max }: Weights) {
        let against = if lost < lost_max { arrival } else { 0 };
        self.evidence = (self.evidence + lost.min(lost_max) * loss).saturating_sub(against).min(EVIDENCE_MAX);
    }
}

/// What one probe changes in the evidence: each lost ping adds `loss`, and the one that arrives subtracts `arrival`.
#[derive(Clone, Copy, Debug)]
struct Weights {
    loss: u32,
    arrival: u32,
    /// No more lost pings count, so that a single outage is not enough.
    lost_max: u32,
}

/// Makes the local member announce the opposite of what it has announced so far.
pub(in crate::swim) fn toggle(roster: &mut Roster, local: MemberId) {
    let mut versions = roster.versions(local);
    versions.features ^= DEGRADED;
    roster.set_versions(local, versions);
}

/// Whether a member has become degraded or has recovered since it announced the features `before`.
pub(in crate::swim) fn has_changed(roster: &Roster, id: MemberId, before: u32) -> bool {
    (before ^ roster.versions(id).features) & DEGRADED != 0
}

/// Whether a member has announced that it is degraded.
pub(crate) fn is_degraded(roster: &Roster, id: MemberId) -> bool {
    roster.versions(id).features & DEGRADED != 0
}

/// How many later pings we wait for before we count a ping in the share of repeated pings. Until then, it may still be
/// repeated.
const LATEST: usize = 8;
/// Approximate number of pings over which the share of repeated pings is averaged. If every member sends one ping per
/// second, a member receives that many in about half a minute.
const AVERAGED: u32 = 32;
/// A member becomes degraded when its share of repeated pings rises above `DEGRADED_ABOVE`, and recovers when the share
/// falls to `RECOVERED_BELOW`. Both values are so high that members do not count as degraded merely because the whole
/// network loses 40 % of all packets.
const DEGRADED_ABOVE: u32 = ONE / 100 * 68;
const RECOVERED_BELOW: u32 = ONE / 100 * 50;
/// For the probes of others: ln(0.8 / 0.4) and ln(0.6 / 0.2), in tenths.
const OF_OTHERS: Weights = Weights { loss: 7, arrival: 11, lost_max: 4 };
/// For our own probes, which need both directions: ln(0.8 / 0.64) and ln(0.36 / 0.2).
const OF_OURS: Weights = Weights { loss: 2, arrival: 6, lost_max: 10 };
/// With 40 % loss, this much is reached less than once in e^11 = 60 000 probes.
const EVIDENCE_ENOUGH: u32 = 110;
const EVIDENCE_MAX: u32 = 220;

#[cfg(test)]
mod tests {
    use super::*;

    fn ping(sender: u32, seq: u32, earlier: u8) -> ReceivedPing {
        let from = SocketAddr::from(([10, 0, 0, sender as u8], 7946));
        ReceivedPing { from, seq: SequenceNumber(seq), is_repeat: earlier > 0, earlier: Some(EarlierPings(earlier)) }
    }

    /// If a ping is repeated although its first copy has arrived, our answer was lost or late, so the ping counts as
    /// repeated. The pings of witnesses do not count. It does not matter which members the pings are from.
    #[test]
    fn many_repeated_pings_make_a_member_degraded() {
        let (mut condition, mut seq) = (DegradedEstimator::default(), 0);
        let mut pings = |count: u32, repeated: u32| {
            let mut degraded = false;
            for _ in 0..count {
                seq += 1;
                condition.note(ping(seq % 5, seq, 0), true);
                if seq % 10 < repeated {
                    condition.note(ping(seq % 5, seq, 1), true);
                }
                degraded = condition.note(ReceivedPing { earlier: None, ..ping(9, seq, 1) }, true);
            }
            degraded
        };
        assert!(!pings(500, 5));
        assert!(pings(100, 8));
        assert!(pings(100, 6), "not at once well again");
        assert!(!pings(100, 1));
    }

    #[test]
    fn lost_pings_count_if_they_are_from_several_members_and_our_probes_suffer_too() {
        for (senders, misses_answers, expected) in [(5, true, true), (1, true, false), (5, false, false)] {
            let mut condition = DegradedEstimator::default();
            let verdicts = (0..10).map(|seq| condition.note(ping(seq % senders, seq, 200), misses_answers));
            let verdicts: alloc::vec::Vec<_> = verdicts.collect();
            assert_eq!((verdicts[2], verdicts[9]), (false, expected), "{senders} {misses_answers}");
            let well = (10..40).map(|seq| condition.note(ping(1, seq, 0), false)).last();
            assert_eq!(well, Some(false));
        }
    }
}
