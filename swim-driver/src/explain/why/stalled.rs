//! Tells in which direction the network has failed, if a running member had only TCP and got no answers.
//!
//! TCP soon stalls in both directions. But in one that works, the first packet on each open connection still arrives.

use std::collections::{BTreeMap, BTreeSet};

use swim_core::node::trace::journal::SAMPLE_INTERVAL;

use super::cause::Cause;
use super::evidence::{DELAY_MAX, Evidence};
use super::traffic::{Direction, is_timely};
use crate::explain::clock::Time;
use crate::explain::entry::{Entry, Fate};

/// What has become of the tunnelled packets in one direction, by the member's peer.
#[derive(Default)]
struct Deliveries<'a> {
    /// When the last packet that has arrived was sent, at the earliest.
    arrived: BTreeMap<&'a str, Time>,
    /// When the first packet was sent that was lost after the last round trip.
    lost: BTreeMap<&'a str, Time>,
}

/// `may_reach_other` says whether a packet of the member may have reached a member that is not one of its judges.
pub(super) fn find(evidence: &Evidence<'_>, may_reach_other: bool) -> Cause {
    let is_answer = |entry: &&Entry| {
        let is_received = entry.packet().is_some_and(|packet| !packet.is_sent) && entry.find("ack").is_some();
        is_received && entry.ends().is_some_and(|(from, to)| [from, to].contains(&evidence.member))
    };

    // The fault has begun between `worked`, the last round trip, and `failed`.
    let worked = evidence.before.iter().rev().find(is_answer).map_or(evidence.since, |entry| entry.time);
    let incoming = Deliveries::of(evidence, Direction::Incoming, worked);
    let outgoing = Deliveries::of(evidence, Direction::Outgoing, worked);
    let losses = incoming.lost.values().chain(outgoing.lost.values());
    let failed = losses.copied().fold(evidence.since, Time::min).max(worked);

    let heard = incoming.arrived_after(failed);
    let reached = outgoing.arrived_after(failed);
    let judges = evidence.judges();
    // One direction works with a peer for which the other one has failed: the peer is a judge, or a packet was lost.
    let is_one_way = |passed: &BTreeSet<&str>, back: &Deliveries<'_>| {
        passed.iter().any(|peer| judges.contains(peer) || back.lost.contains_key(peer))
    };
    match (heard.is_empty(), reached.is_empty()) {
        (false, true) if is_one_way(&heard, &outgoing) => Cause::NotSending,
        (true, false) if is_one_way(&reached, &incoming) => Cause::NotReceiving,
        (false, false) if !heard.is_disjoint(&reached) && (&heard | &reached).is_disjoint(&judges) => Cause::Partition,
        (true, true) if incoming.is_cut(worked) && outgoing.is_cut(worked) && !may_reach_other => Cause::CutOff,
        _ => Cause::Unknown,
    }
}

impl<'a> Deliveries<'a> {
    fn of(evidence: &Evidence<'a>, direction: Direction, worked: Time) -> Self {
        let mut deliveries = Self::default();
        for entry in evidence.before {
            let Some(packet) = entry.packet() else { continue };
            let Some(peer) = direction.peer_of(evidence.member, entry) else { continue };
            if packet.carrier != "tunnel" {
                continue;
            }

            // The receiver's entry shows an arrival, and the sender's entry a loss.
            if packet.is_sent {
                let is_known = matches!(packet.fate, Fate::Lost | Fate::Arrived { .. });
                if is_known && !is_timely(packet.fate) && entry.time > worked {
                    deliveries.lost.entry(peer).or_insert(entry.time);
                }
            } else {
                let delay = if let Fate::Arrived { delay, .. } = packet.fate { delay } else { DELAY_MAX };
                let sent = entry.time - delay;
                let last = deliveries.arrived.entry(peer).or_insert(sent);
                *last = sent.max(*last);
            }
        }
        deliveries
    }

    fn arrived_after(&self, time: Time) -> BTreeSet<&'a str> {
        self.arrived.iter().filter(|(_, sent)| **sent > time).map(|(peer, _)| *peer).collect()
    }

    /// Whether a packet was lost on a connection that was open, and had been idle since the network last `worked`.
    fn is_cut(&self, worked: Time) -> bool {
        let idle = worked - OPEN_FOR..worked - DELAY_MAX - SAMPLE_INTERVAL as Time;
        self.lost.keys().any(|peer| self.arrived.get(peer).is_some_and(|last| idle.contains(last)))
    }
}

/// An unused connection stays open for longer than this.
const OPEN_FOR: Time = 45_000_000;
