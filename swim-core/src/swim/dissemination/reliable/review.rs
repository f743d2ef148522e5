//! While messages wait, reviews all queues a few times a second: finds out how packets flow to each zone, and takes
//! the action for each late message. This file gathers the facts and acts, and `decision.rs` decides.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::congestion::HOPS_MAX;
use super::decision::{Action, Census, Condition, Flow, MessageFacts, QueueFacts, Waiting, action};
use super::health::UNHEALTHY_FOR;
use super::peer::{Delivery, Peer, TRIED_FOR, Undelivered};
use super::{PeerId, Reliable, WAITING_MAX};
use crate::cx::Cx;
use crate::swim::dissemination::RingPosition;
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

        // Each review finds the congestion anew, from the peers.
        self.congestion = None;
        self.can_fetch = can_fetch;
        let undelivered = (0..self.peers.len()).filter_map(|id| self.review_peer(cx, id, retention_bytes)).collect();

        let needs_review = |peer: &Peer| !peer.waiting.is_empty() || peer.health.awaits_expiry();
        if self.is_draining || self.peers.iter().any(needs_review) {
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
        if !self.is_draining {
            return BTreeMap::new();
        }
        let is_event = |it: &&Delivery| it.is_relayable_event();
        let sent = self.sent.values().map(|it| (&self.peers[it.to as usize], it.deliveries.iter().rfind(is_event)));
        let waiting = self.peers.iter().map(|peer| (peer, peer.waiting.iter().rfind(is_event)));
        let is_late = |it: &&Delivery| now - it.since >= REVIEW_INTERVAL;
        // The map keeps the last entry for each peer, so an event that waits takes the place of one in flight.
        let all = sent.chain(waiting);
        all.filter_map(|(peer, last)| Some((peer.position?, last.filter(is_late)?.clone()))).collect()
    }

    /// The events that a peer has not acknowledged, each only once. The newest come first, because the oldest are the
    /// most likely to arrive before we stop.
    pub(in crate::swim::dissemination) fn hand_over(&mut self, to: SocketAddr) -> Vec<Delivery> {
        let Some(&id) = self.by_address.get(&to) else { return Vec::new() };
        let sent = self.sent.values_mut().filter(|it| it.to == id).flat_map(|it| &mut it.deliveries);
        let events = sent.chain(&mut self.peers[id as usize].waiting).filter(|it| it.is_relayable_event());

        let mut handed_over = Vec::new();
        for event in events.rev().filter(|it| !it.attempts.is_handed_over) {
            event.attempts.is_handed_over = true;
            handed_over.push(event.clone());
        }
        handed_over
    }

    pub(super) fn flow(&self, zone: ZoneId) -> Flow {
        self.censuses.get(&zone).map_or(Flow::Open, |census| Flow::of(*census))
    }

    /// Whether all peers that we have lately tried in a zone are silent, so that the route to it may be broken.
    pub(in crate::swim::dissemination) fn is_unreachable(&self, zone: ZoneId) -> bool {
        matches!(self.censuses.get(&zone), Some(Census { prompt: 0, lagging: 0, silent: 1.., .. }))
    }

    /// Counts the peers of a zone by their condition, stores that census, and returns how packets flow there.
    pub(super) fn assess(&mut self, now: Instant, zone: ZoneId) -> Flow {
        let peers_in_zone = || self.peers.iter().filter(|peer| peer.position.is_some() && peer.zone == zone);
        let first_silence =
            peers_in_zone().filter_map(|peer| peer.health.silent_since()).min().unwrap_or(Instant::ZERO);
        let members = self.borders.members(zone);
        let is_strained = self.borders.is_strained(now, zone) && self.borders.silence(now, zone) < UNHEALTHY_FOR / 2;
        let mut census = Census { members, is_strained, ..Census::default() };

        // A slow peer with a queue always counts. Otherwise the border would be blamed for that queue.
        let has_caught_up = |peer: &Peer| {
            peer.len == 0 && (now - peer.last_ack < TRIED_FOR / 2 || now - peer.last_data_sent >= UNHEALTHY_FOR / 2)
        };
        for peer in peers_in_zone() {
            census.notices += usize::from(peer.health.notice_within(now, QUEUE_AGE_MAX * 2).is_some());
            match peer.condition(now) {
                // An ack from before the silence of the others, or from long ago, does not show that packets pass now.
                Condition::Prompt if peer.last_ack <= first_silence || now - peer.last_ack > UNHEALTHY_FOR => {}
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

    /// Updates the health of a peer and our congestion, and takes the action for each message in the peer's queue.
    fn review_peer(&mut self, cx: &mut Cx<'_>, id: usize, retention_bytes: usize) -> Option<Undelivered> {
        let flow = self.flow(self.peers[id].zone);
        // The queue is judged by the condition that the peer had before its marks expire.
        let condition = self.peers[id].condition(cx.now);
        self.expire_health(cx, id, flow);
        self.note_congestion(cx.now, id, flow);
        if condition == Condition::Prompt {
            return None;
        }

        let peer = &self.peers[id];
        let queue = QueueFacts {
            flow,
            condition,
            is_narrow: peer.is_narrow,
            leaves_to_repair: self.borders.leaves_to_repair(cx.now, peer.zone),
            can_fetch: self.can_fetch,
            is_retention_short: retention_bytes < WAITING_MAX,
        };
        self.act_on_queue(cx, id, queue)
    }

    fn expire_health(&mut self, cx: &mut Cx<'_>, id: usize, flow: Flow) {
        let peer = &mut self.peers[id];
        let needed_as_evidence = flow != Flow::Open && self.queued_bytes > 0;
        if !peer.health.expire(cx.now, needed_as_evidence) {
            return;
        }
        if peer.waiting.is_empty() && peer.in_flight == 0 {
            self.unresponsive.reset(cx.now, peer);
        }
        // A peer that is no longer silent may have more packets in flight.
        self.schedule(cx, id as PeerId);
    }

    /// Sets `self.congestion` if the peer has just sent a notice, or if its queue is old. Behind an open or cut border,
    /// a peer can fetch what it misses, so it does not slow us down, unless members cannot fetch.
    fn note_congestion(&mut self, now: Instant, id: usize, flow: Flow) {
        let peer = &self.peers[id];
        if peer.is_unresponsive() || flow != Flow::Congested && self.can_fetch {
            return;
        }
        self.congestion = self.congestion.max(peer.health.notice_within(now, TRIED_FOR / 2));
        if peer.lag(now) > QUEUE_AGE_MAX {
            self.congestion = self.congestion.max(Some(HOPS_MAX));
        }
    }

    /// Takes the [`action`] for each message in the queue of a peer. Returns what other members have to forward.
    fn act_on_queue(&mut self, cx: &mut Cx<'_>, id: usize, queue: QueueFacts) -> Option<Undelivered> {
        let peer = &mut self.peers[id];
        let mut undelivered = Undelivered::new(peer.position?);
        let members = self.borders.members(peer.zone);

        let mut waiting = core::mem::take(&mut peer.waiting);
        let mut left = waiting.len();
        waiting.retain_mut(|delivery| {
            left -= 1;
            let message = MessageFacts {
                urgency: delivery.urgency,
                age: cx.now - delivery.since,
                is_last: left == 0,
                is_confirmed: delivery.since < self.confirmed,
            };
            let action = action(queue.flow, queue.condition, Waiting::of(queue, message));
            if queue.condition == Condition::Lagging && matches!(action, Action::Reassign | Action::Bypass) {
                peer.health.note_slow(cx.now);
            }
            if matches!(action, Action::Bypass | Action::LeaveToRepair) {
                cx.stats.news_dropped += 1;
            }
            undelivered.take(delivery, action, peer, members)
        });

        let len = waiting.iter().map(Delivery::len).sum();
        self.queued_bytes -= peer.len - len;
        peer.waiting = waiting;
        peer.len = len;
        if undelivered.deliveries.is_empty() { None } else { Some(undelivered) }
    }
}

pub(super) fn arm_review(cx: &mut Cx<'_>) {
    if cx.timers.deadline(Timer::Congestion).is_none() {
        cx.timers.arm(Timer::Congestion, cx.now + REVIEW_INTERVAL);
    }
}

const REVIEW_INTERVAL: Duration = Duration::from_millis(250);
/// If a message has waited for this long at a congested border, new events are refused.
const QUEUE_AGE_MAX: Duration = Duration::from_millis(1500);
