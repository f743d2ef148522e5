//! Tells in which direction the network has failed, if a running member had only TCP and got no answers.
//!
//! TCP soon stalls in both directions. But in one that works, the first packet on each open connection still arrives.

use std::collections::{BTreeMap, BTreeSet};

use swim_core::node::trace::journal::SAMPLE_INTERVAL;

use super::cause::{Cause, is_timely};
use super::evidence::{DELAY_MAX, Evidence};
use crate::explain::clock::Time;
use crate::explain::entry::{Entry, Fate};

/// What has become of the packets in one direction, by the member's peer.
#[derive(Default)]
struct Direction<'a> {
    /// When the last one that has arrived was sent, at the earliest.
    arrived: BTreeMap<&'a str, Time>,
    /// When the first one was sent that was lost after the last round trip.
    lost: BTreeMap<&'a str, Time>,
}

pub(super) fn find(evidence: &Evidence<'_>, may_reach_other: bool) -> Cause {
    let is_answer = |entry: &&Entry| {
        let is_received = entry.packet().is_some_and(|packet| !packet.is_sent) && entry.find("ack").is_some();
        is_received && entry.ends().is_some_and(|(from, to)| [from, to].contains(&evidence.member))
    };
    // The fault has begun between these two times.
    let worked = evidence.before.iter().rev().find(is_answer).map_or(evidence.since, |entry| entry.time);
    let (incoming, outgoing) = (Direction::of(evidence, false, worked), Direction::of(evidence, true, worked));
    let failed =
        incoming.lost.values().chain(outgoing.lost.values()).fold(evidence.since, |a, b| a.min(*b)).max(worked);

    let (heard, reached, judges) = (incoming.arrived_after(failed), outgoing.arrived_after(failed), evidence.judges());
    let is_one_way = |passed: &BTreeSet<&str>, back: &Direction<'_>| {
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

impl<'a> Direction<'a> {
    fn of(evidence: &Evidence<'a>, is_outgoing: bool, worked: Time) -> Self {
        let mut direction = Self::default();
        for entry in evidence.before {
            let Some((packet, (from, to))) = entry.packet().zip(entry.ends()) else { continue };
            let (member, peer) = if is_outgoing { (from, to) } else { (to, from) };
            match (packet.is_sent, packet.fate) {
                _ if member != evidence.member || packet.carrier != "tunnel" => {}
                (false, fate) => {
                    let sent = entry.time - if let Fate::Arrived { delay, .. } = fate { delay } else { DELAY_MAX };
                    direction.arrived.entry(peer).and_modify(|last| *last = sent.max(*last)).or_insert(sent);
                }
                (true, fate @ (Fate::Lost | Fate::Arrived { .. })) if !is_timely(fate) && entry.time > worked => {
                    direction.lost.entry(peer).or_insert(entry.time);
                }
                (true, _) => {}
            }
        }
        direction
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
