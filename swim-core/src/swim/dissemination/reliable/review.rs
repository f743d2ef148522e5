//! While messages wait, looks at all queues a few times a second: finds out how packets flow to each zone, and takes the
//! action for each late message.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem::replace;
use core::net::SocketAddr;
use core::time::Duration;

use super::congestion::HOPS_MAX;
use super::decision::{Action, Census, Condition, Flow, Waiting, action};
use super::peer::{Delivery, Peer, TRIED_FOR, Undelivered};
use super::{PeerId, Reliable, WAITING_MAX};
use crate::cx::Cx;
use crate::swim::dissemination::{RingPosition, Urgency};
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::tree::ZoneId;

impl Reliable {
    /// Handles [`Timer::Congestion`]. Returns what other members have to forward.
    pub(in crate::swim::dissemination) fn review(
        &mut self,
        cx: &mut Cx<'_>,
        can_fetch: bool,
        retention_bytes: usize,
    ) -> Vec<Undelivered> {
        // Forget the zones that are gone. Keep one entry, so that the map is not allocated anew.
        self.censuses.retain(|zone, _| *zone == ZoneId::NONE);
        let mut next = Some(ZoneId::NONE);
        while let Some(zone) = next {
            next = self.borders.zone_after(zone);
            self.assess(cx.now, zone);
        }
        (self.congestion, self.can_fetch) = (None, can_fetch);
        let undelivered = (0..self.peers.len()).filter_map(|id| self.review_peer(cx, id, retention_bytes)).collect();
        if self.is_draining || self.peers.iter().any(|peer| !peer.waiting.is_empty() || peer.troubled_until.is_some()) {
            arm_review(cx);
        } else {
            for (zone, census) in &mut self.censuses {
                *census = Census::default();
                self.borders.note_cut(*zone, false);
            }
        }
        undelivered
    }

    /// If this node is about to stop, the last event for each peer, if it has had no ack since the last review.
    pub(in crate::swim::dissemination) fn stranded(&self, now: Instant) -> BTreeMap<RingPosition, Delivery> {
        let is_event = |it: &&Delivery| it.is_relayable_event();
        let sent = self.sent.values().map(|it| (&self.peers[it.to as usize], it.deliveries.iter().rfind(is_event)));
        let waiting = self.peers.iter().map(|peer| (peer, peer.waiting.iter().rfind(is_event)));
        let is_late = |it: &&Delivery| now - it.since >= REVIEW_INTERVAL;
        let all = sent.chain(waiting).take_while(|_| self.is_draining);
        all.filter_map(|(peer, last)| Some((peer.position?, last.filter(is_late)?.clone()))).collect()
    }

    /// The events that a peer has not acknowledged, each only once. The newest come first, because the oldest are the
    /// most likely to arrive before we stop.
    pub(in crate::swim::dissemination) fn hand_over(&mut self, to: SocketAddr) -> Vec<Delivery> {
        let Some(&id) = self.by_address.get(&to) else { return Vec::new() };
        let sent = self.sent.values_mut().filter(|it| it.to == id).flat_map(|it| &mut it.deliveries);
        let events = sent.chain(&mut self.peers[id as usize].waiting).filter(|it| it.is_relayable_event());
        events.rev().filter_map(|it| (!replace(&mut it.attempts.is_handed_over, true)).then(|| it.clone())).collect()
    }

    pub(super) fn flow(&self, zone: ZoneId) -> Flow {
        self.censuses.get(&zone).map_or(Flow::Open, |census| Flow::of(*census))
    }

    /// Whether all that we have lately tried in a zone are silent, so that the route to it may be broken.
    pub(in crate::swim::dissemination) fn is_dark(&self, zone: ZoneId) -> bool {
        matches!(self.censuses.get(&zone), Some(Census { prompt: 0, lagging: 0, silent: 1.., .. }))
    }

    /// Finds out how packets flow to a zone.
    pub(super) fn assess(&mut self, now: Instant, zone: ZoneId) -> Flow {
        let there = || self.peers.iter().filter(|peer| peer.position.is_some() && peer.zone == zone);
        let outage = there().filter_map(|peer| peer.silent_since).min().unwrap_or(Instant::ZERO);
        let members = self.borders.members(zone);
        let is_strained = self.borders.is_strained(now, zone) && self.borders.silence(now, zone) < TROUBLE_LASTS / 2;
        let mut census = Census { members, is_strained, ..Census::default() };
        // A slow peer with a queue always counts. Otherwise the border would be blamed for that queue.
        let has_caught_up = |peer: &Peer| {
            peer.len == 0 && (now - peer.last_ack < TRIED_FOR / 2 || now - peer.last_data_sent >= TROUBLE_LASTS / 2)
        };
        for peer in there() {
            census.notices += usize::from(peer.notice_within(now, QUEUE_AGE_MAX * 2).is_some());
            match peer.condition(now) {
                Condition::Prompt if peer.last_ack <= outage || now - peer.last_ack > TROUBLE_LASTS => {}
                Condition::Prompt => census.prompt += 1,
                Condition::Lagging if has_caught_up(peer) => {}
                Condition::Lagging => census.lagging += 1,
                Condition::Silent | Condition::Unresponsive => census.silent += 1,
            }
        }
        let flow = Flow::of(census);
        self.censuses.insert(zone, census);
        self.borders.note_cut(zone, flow == Flow::Cut);
        flow
    }

    fn review_peer(&mut self, cx: &mut Cx<'_>, id: usize, retention_bytes: usize) -> Option<Undelivered> {
        let (now, flow) = (cx.now, self.flow(self.peers[id].zone));
        let peer = &mut self.peers[id];
        let condition = peer.condition(now);
        // Silence and notices count for as long as the state that they have shown matters.
        if (flow == Flow::Open || peer.is_slow || self.queued_bytes == 0)
            && peer.troubled_until.take_if(|at| *at <= now).is_some()
        {
            peer.is_slow = false;
            peer.silent_since = None;
            peer.notice = None;
            if peer.waiting.is_empty() && peer.in_flight == 0 {
                self.unresponsive.reset(now, peer);
            }
            // More packets may be in flight now.
            self.schedule(cx, id as PeerId);
        }
        let peer = &mut self.peers[id];
        if !peer.is_unresponsive() && (flow == Flow::Congested || !self.can_fetch) {
            let notice = peer.notice_within(now, TRIED_FOR / 2);
            self.congestion = self.congestion.max(notice).max((peer.lag(now) > QUEUE_AGE_MAX).then_some(HOPS_MAX));
        }
        if condition == Condition::Prompt {
            return None;
        }
        let mut undelivered = Undelivered::new(peer.position?);
        let is_left_to_repair = condition != Condition::Lagging && self.borders.leaves_to_repair(now, peer.zone);
        let members = self.borders.members(peer.zone);
        // After a short outage, the tree is quicker than repair, which has to wait for a probe.
        let tried_for = if peer.is_narrow || condition == Condition::Lagging { TRIED_FOR } else { OUTAGE_BRIDGED };
        let mut waiting = core::mem::take(&mut peer.waiting);
        let mut left = waiting.len();
        waiting.retain_mut(|delivery| {
            left -= 1;
            let age = now - delivery.since;
            let is_bulk = delivery.urgency.is_bulk();
            // Behind a cut, there may be nobody else from whom to fetch it.
            let is_fetchable = self.can_fetch && (flow != Flow::Cut || delivery.since < self.confirmed);
            let is_expired = is_bulk && age > tried_for && is_fetchable;
            // If members retain less than a queue holds, this may be the last copy.
            let is_scarce = retention_bytes < WAITING_MAX && delivery.urgency == Urgency::Event && age < SCARCE_FOR;
            let message = Waiting {
                is_bulk,
                is_expired,
                is_needed: left == 0 || is_scarce,
                is_lost: is_expired && is_left_to_repair,
                is_stale: age > HELD_FOR,
            };
            let action = action(flow, condition, message);
            if condition == Condition::Lagging && matches!(action, Action::Reassign | Action::Bypass) {
                peer.is_slow = true;
                peer.troubled_until = Some(now + TROUBLE_LASTS);
            }
            cx.stats.news_dropped += u64::from(matches!(action, Action::Bypass | Action::LeaveToRepair));
            undelivered.take(delivery, action, peer, members)
        });
        let len = waiting.iter().map(Delivery::len).sum();
        self.queued_bytes -= peer.len - len;
        peer.waiting = waiting;
        peer.len = len;
        (!undelivered.deliveries.is_empty()).then_some(undelivered)
    }
}

pub(super) fn arm_review(cx: &mut Cx<'_>) {
    if cx.timers.deadline(Timer::Congestion).is_none() {
        cx.timers.arm(Timer::Congestion, cx.now + REVIEW_INTERVAL);
    }
}

const REVIEW_INTERVAL: Duration = Duration::from_millis(250);
/// For how long events and values wait for a silent peer, unless a narrow border is between us.
const OUTAGE_BRIDGED: Duration = Duration::from_secs(3);
/// For how long a peer that was silent or slow is not asked to forward messages.
pub(super) const TROUBLE_LASTS: Duration = Duration::from_secs(10);
/// If a message has waited for this long at a congested border, new events are refused.
const QUEUE_AGE_MAX: Duration = Duration::from_millis(1500);
/// How long an event stays in the queue of a slow peer that could hardly fetch it.
const SCARCE_FOR: Duration = Duration::from_secs(5);
/// How long any message for an unresponsive peer is kept.
pub(in crate::swim::dissemination) const HELD_FOR: Duration = Duration::from_secs(30);
