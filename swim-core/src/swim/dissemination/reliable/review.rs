//! While messages wait, looks at all queues a few times a second: finds the state of each border, and lets each late
//! message meet its fate.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem::replace;
use core::net::SocketAddr;
use core::time::Duration;

use super::congestion::HOPS_MAX;
use super::decision::{Border, Cargo, Census, Condition, Fate, fate};
use super::peer::{Delivery, TRIED_FOR, Undelivered};
use super::{Reliable, WAITING_MAX};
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
            self.borders.open_all();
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

    /// Finds out the state of the border to a zone.
    pub(super) fn assess(&mut self, now: Instant, zone: ZoneId) -> Border {
        let there = || self.peers.iter().filter(|peer| peer.position.is_some() && peer.zone == zone);
        let outage = there().filter_map(|peer| peer.silent_since).min().unwrap_or(Instant::ZERO);
        let members = self.borders.members(zone);
        let is_strained = self.borders.is_strained(now, zone) && self.borders.silence(now, zone) < TROUBLE_LASTS / 2;
        let mut census = Census { members, is_strained, ..Census::default() };
        let (mut avoided, mut awaited) = (0, 0);
        for peer in there() {
            census.notices += usize::from(peer.notice_within(now, QUEUE_AGE_MAX * 2).is_some());
            match peer.condition(now) {
                Condition::Prompt if peer.last_ack <= outage || now - peer.last_ack > TROUBLE_LASTS => {}
                Condition::Prompt => census.prompt += 1,
                Condition::Lagging if peer.len == 0 && now - peer.last_ack < TRIED_FOR / 2 => {}
                Condition::Lagging if peer.is_slow => {
                    avoided += usize::from(now - peer.last_data_sent < TROUBLE_LASTS / 2)
                }
                Condition::Lagging => census.lagging += 1,
                Condition::Silent | Condition::Unresponsive => {
                    census.silent += 1;
                    awaited += usize::from(peer.in_flight + peer.len > 0);
                }
            }
        }
        // Peers that we have just turned away from show no congestion, unless those in their place lag as well.
        census.lagging += if census.lagging == 0 && census.prompt > 0 { avoided.min(1) } else { avoided };
        census.silent = if census.lagging > 0 { awaited } else { census.silent };
        self.borders.set(zone, census)
    }

    fn review_peer(&mut self, cx: &mut Cx<'_>, id: usize, retention_bytes: usize) -> Option<Undelivered> {
        let (now, peer) = (cx.now, &mut self.peers[id]);
        let (border, condition) = (self.borders.state(peer.zone), peer.condition(now));
        // Silence and notices count for as long as the state that they have shown matters.
        if (border == Border::Open || peer.is_slow || self.queued_bytes == 0)
            && peer.troubled_until.take_if(|at| *at <= now).is_some()
        {
            (peer.is_slow, peer.silent_since, peer.notice) = (false, None, None);
            if peer.waiting.is_empty() && peer.in_flight == 0 {
                self.unresponsive.reset(now, peer);
            }
        }
        let is_left_behind = peer.is_slow && peer.is_abroad && self.borders.keeps_up(peer.zone);
        if !peer.is_unresponsive() && (border == Border::Congested && !is_left_behind || !self.can_fetch) {
            let notice = peer.notice_within(now, TRIED_FOR / 2);
            self.congestion = self.congestion.max(notice).max((peer.lag(now) > QUEUE_AGE_MAX).then_some(HOPS_MAX));
        }
        if border == Border::Congested && peer.notice.is_some() {
            peer.troubled_until = Some(now); // Another forwarder would do no better.
        }
        // After TCP has repaired a loss, a fast peer has old messages too, but it takes them once we send again.
        let could_catch_up = peer.could_catch_up;
        peer.could_catch_up = condition != Condition::Prompt && (could_catch_up || now >= peer.window.not_before);
        if !could_catch_up && condition == Condition::Lagging && cx.paths.len_max(now, peer.address) == 0 {
            return None;
        }
        let may_leave = condition != Condition::Lagging && self.borders.may_leave(now, peer.zone, true);
        let mut undelivered = Undelivered::new(peer.position.filter(|_| condition != Condition::Prompt)?);
        let (mut waiting, members) = (core::mem::take(&mut peer.waiting), self.borders.members(peer.zone));
        let mut left = waiting.len();
        waiting.retain_mut(|delivery| {
            left -= 1;
            let age = now - delivery.since;
            // Behind a cut, there may be nobody else from whom to fetch it.
            let is_fetchable = self.can_fetch && (border != Border::Cut || delivery.since < self.confirmed);
            let is_expired = delivery.urgency.is_bulk() && age > TRIED_FOR && is_fetchable;
            let expired = if may_leave && border != Border::Open { Cargo::Lost } else { Cargo::Expired };
            let fate = match fate(border, condition, if is_expired { expired } else { delivery.cargo() }) {
                _ if age > HELD_FOR && condition == Condition::Unresponsive => Fate::LeaveToRepair,
                // The last message stays, to show the peer what it lacks.
                Fate::LeaveToRepair if left == 0 && !may_leave => Fate::Keep,
                Fate::Bypass if left == 0 => Fate::Reassign,
                fate @ (Fate::Keep | Fate::Reassign | Fate::Bypass | Fate::LeaveToRepair) => fate,
            };
            if fate == Fate::Bypass && condition == Condition::Lagging {
                (peer.is_slow, peer.troubled_until) = (true, Some(now + TROUBLE_LASTS));
            }
            // If members retain less than a queue holds, this may be the last copy.
            let is_scarce = retention_bytes < WAITING_MAX && delivery.urgency == Urgency::Event && age < SCARCE_FOR;
            let fate = if fate == Fate::Bypass && is_scarce { Fate::Reassign } else { fate };
            cx.stats.news_dropped += u64::from(matches!(fate, Fate::Bypass | Fate::LeaveToRepair));
            undelivered.take(delivery, fate, peer, members)
        });
        let len = waiting.iter().map(Delivery::len).sum();
        self.queued_bytes -= peer.len - len;
        (peer.waiting, peer.len) = (waiting, len);
        Some(undelivered).filter(|it| !it.deliveries.is_empty())
    }
}

pub(super) fn arm_review(cx: &mut Cx<'_>) {
    if cx.timers.deadline(Timer::Congestion).is_none() {
        cx.timers.arm(Timer::Congestion, cx.now + REVIEW_INTERVAL);
    }
}

const REVIEW_INTERVAL: Duration = Duration::from_millis(250);
/// For how long a peer that was silent or slow is not asked to forward messages.
pub(super) const TROUBLE_LASTS: Duration = Duration::from_secs(10);
/// If a message has waited for this long at a congested border, new events are refused.
const QUEUE_AGE_MAX: Duration = Duration::from_millis(1500);
/// How long an event stays in the queue of a slow peer that could hardly fetch it.
const SCARCE_FOR: Duration = Duration::from_secs(5);
/// How long any message for an unresponsive peer is kept.
pub(in crate::swim::dissemination) const HELD_FOR: Duration = Duration::from_secs(30);
