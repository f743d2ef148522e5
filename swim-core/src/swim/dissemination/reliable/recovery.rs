//! What becomes of a packet that has been sent: its ack, or its timeout and retransmission.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::outbox::Outgoing;
use crate::rate::{Backoff, Rounding};
use crate::swim::dissemination::reliable::congestion::STRAINED_FOR;
use crate::swim::dissemination::reliable::peer::{Delivery, UNRESPONSIVE_AFTER, Undelivered};
use crate::swim::dissemination::reliable::{Departure, PeerId, Reliable, Sent, WAITING_MAX};
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::tree::PacketId;

impl Reliable {
    /// Records that the packet which was just written does not leave as a usual datagram.
    pub(crate) fn note_departure(&mut self, cx: &mut Cx<'_>, number: u32, departure: Departure) {
        let Some(sent) = self.sent.get_mut(&number) else { return };
        sent.departure = departure;
        let to = sent.to;
        cx.timers.arm(Timer::Retransmit(number), cx.now + self.timeout_of(to, departure));
    }

    /// Handles news about the path to `address`. Packets that took a way which they would not take now are sent again
    /// at once, because their timeouts may be long: those in a tunnel that has stalled, and those of lost datagrams if
    /// many paths have changed together and the budget is used up.
    pub(crate) fn on_path_changed(&mut self, cx: &mut Cx<'_>, address: SocketAddr) {
        self.on_peer_activity(cx, address);
        let Some(&id) = self.by_address.get(&address).filter(|id| self.peers[**id as usize].in_flight > 0) else {
            return;
        };
        let (len_max, overhead) = (cx.paths.len_max(cx.now, address), self.overhead(cx));
        for (&number, sent) in self.sent.iter().filter(|(_, sent)| sent.to == id) {
            let passes = sent.len() + overhead <= len_max;
            let is_misrouted =
                if sent.departure == Departure::Datagram { !passes && sent.timeouts > 0 } else { passes };
            if is_misrouted {
                cx.outbox.push(Outgoing::Tree { peer: id, number });
            }
        }
    }

    /// Handles the ack for one of our packets.
    pub(in crate::swim::dissemination) fn on_ack(&mut self, cx: &mut Cx<'_>, from: SocketAddr, packet_id: PacketId) {
        let Some(sent) = self.sent.remove(&packet_id.number) else {
            self.on_late_ack(cx, from, packet_id);
            return;
        };
        cx.timers.disarm(Timer::Retransmit(packet_id.number));
        self.unresponsive.on_ack(cx.now);
        let has_backlog = self.has_backlog(cx.now, &sent);
        // An ack that seems to come much later than its timer was due has waited while our process stood still.
        let rtt_max = (self.timeout_of(sent.to, sent.departure) * 4).max(LATE_MAX * sent.timeouts.min(1));
        let (len, overhead) = (sent.len(), self.overhead(cx));
        let peer = &mut self.peers[sent.to as usize];
        let first = usize::from(packet_id.copy).checked_sub(1);
        if let Some(at) = first.and_then(|copy| sent.times.get(copy)).filter(|_| packet_id.copy <= sent.copies) {
            let rtt = (cx.now - *at).min(rtt_max);
            self.round_trips.note_ack(peer.zone, rtt);
            peer.rtt.note(rtt);
        }
        let is_late = sent.timeouts > 0 && packet_id.copy == 1;
        if sent.timeouts == 0 {
            self.loss.note(false, Rounding::Up);
        } else if is_late {
            self.loss.retract();
        }
        self.retransmit_budget = (self.retransmit_budget + BUDGET_PER_ACK).min(BUDGET_MAX);
        (peer.in_flight, peer.last_ack) = (peer.in_flight - 1, cx.now);
        peer.window.on_ack(cx.now, !peer.waiting.is_empty());
        self.queued_bytes -= len;
        if len * 2 > self.payload_len_max && self.round_trips.is_abroad(peer.zone) {
            self.passed_abroad = cx.now;
        }
        if sent.departure == Departure::Datagram {
            let wire_len = len + overhead;
            if core::mem::take(&mut peer.is_doubted) {
                cx.paths.on_acked(peer.address, wire_len);
            }
            self.pacer.on_ack(cx.now, wire_len, is_late, has_backlog);
            self.review_pace(cx);
        }
        if packet_id.copy == 1 {
            self.check_delay(cx.now, sent.to, sent.times[0], len);
        }
        self.mark_responsive(cx, sent.to);
        self.check_queue_age(cx, sent.to);
        self.schedule(cx, sent.to);
    }

    /// Handles an ack that arrives after we have stopped waiting for it. Such an ack means that the round trip has
    /// become longer. We have to measure it here, because acks that arrive in time show only short round trips.
    fn on_late_ack(&mut self, cx: &mut Cx<'_>, from: SocketAddr, packet_id: PacketId) {
        if packet_id.number == 0 {
            return self.on_congestion(cx, packet_id.copy);
        }
        let Some(id) = self.by_address.get(&from).copied() else { return };
        let peer = &mut self.peers[id as usize];
        peer.last_ack = cx.now;
        self.pacer.on_ack(cx.now, 0, true, false);
        let Some(index) = peer.given_up.iter().position(|(number, _)| *number == packet_id.number) else { return };
        let sent = peer.given_up[index].1;
        if packet_id.copy == 1
            && let (_, at) = peer.given_up.remove(index)
            && cx.now - at <= LATE_MAX
        {
            peer.rtt.note(cx.now - at); // If it took longer, the member was probably stalled.
            self.loss.retract();
        }
        // Messages that were queued again are at the front.
        let again = peer.waiting.iter().take_while(|delivery| delivery.attempts.packet != 0).count();
        for index in (0..again).rev() {
            if peer.waiting[index].attempts.packet == packet_id.number
                && let Some(delivered) = peer.waiting.remove(index)
            {
                peer.len -= delivered.len();
                self.queued_bytes -= delivered.len();
            }
        }
        peer.window.on_ack(cx.now, !peer.waiting.is_empty());
        if packet_id.copy == 1 && cx.now - sent <= LATE_MAX {
            self.check_delay(cx.now, id, sent, 0);
        }
        self.mark_responsive(cx, id);
        self.check_queue_age(cx, id);
        self.schedule(cx, id);
    }

    /// Handles a packet that has not been acknowledged in time. Returns the messages that other members have to forward
    /// in place of the receiver, which may not have received them.
    pub(in crate::swim::dissemination) fn on_timeout(&mut self, cx: &mut Cx<'_>, number: u32) -> Option<Undelivered> {
        let sent = self.sent.get(&number)?;
        let (id, departure, peers) = (sent.to, sent.departure, self.peers.len());
        if departure == Departure::TooLong && !sent.is_divisible() {
            return self.abandon(cx, number);
        }
        let (rto, is_datagram) = (self.timeout_of(id, departure), departure == Departure::Datagram);
        // A second copy of much data would wait in the same queue, so do not give up on the first one soon.
        let is_dark = self.check_zone(cx.now, self.peers[id as usize].zone);
        let sent = self.sent.get(&number)?;
        let is_strained = self.is_strained(cx.now);
        let peer = &self.peers[id as usize];
        // Elsewhere the ack may be a datagram, and is more likely lost than late.
        let has_queue = self.round_trips.is_abroad(peer.zone) || cx.paths.is_streams_only(peer.address);
        let is_busy = !is_datagram && (peer.len > 0 || peer.in_flight > FEW_IN_FLIGHT);
        let is_loaded = has_queue && (is_dark || is_strained || is_busy);
        let patience = sent.times[0] + if is_datagram { QUEUED_MAX / 2 } else { QUEUED_MAX * (sent.timeouts + 1) };
        if is_loaded && cx.now < patience {
            cx.timers.arm(Timer::Retransmit(number), patience);
            return self.take_urgent(cx.now, number);
        }
        // Messages for a peer that answers nothing are late as well, but not because we send too much.
        let is_answering = sent.deliveries.first().is_some_and(|first| self.peers[id as usize].last_ack > first.since);
        let has_backlog = is_answering && self.has_backlog(cx.now, sent);
        let is_congested = is_datagram
            && !self.is_draining
            && (is_dark || self.pacer.is_on() || has_backlog && !self.pacer.is_loss_random());
        let wire_len = sent.len() + self.overhead(cx);
        let urgent = if is_congested || is_loaded { self.take_urgent(cx.now, number) } else { None };
        let (sent, peer) = (self.sent.get_mut(&number)?, &mut self.peers[id as usize]);
        let position = peer.position?;
        sent.timeouts += 1;
        self.unresponsive.on_timeout(cx.now, peer, rto, sent.times[0], peers);
        let given_up = peer.is_unresponsive();
        if is_datagram && !given_up {
            if sent.timeouts == 1 {
                self.loss.note(true, Rounding::Down);
            }
            self.pacer.on_loss(cx.now, wire_len, (sent.copies - sent.copies_lost).into(), has_backlog);
            sent.copies_lost = sent.copies;
        }
        let mut undelivered =
            urgent.unwrap_or(Undelivered { receiver: position, deliveries: Vec::new(), is_abandoned: false });
        // Under congestion, a few losses in a row are normal, and sending to more members would only add to it.
        let timeouts = if is_congested || is_loaded { peer.timeouts / 2 } else { sent.timeouts };
        if !is_dark && self.unresponsive.should_reassign(sent.times[0], timeouts, given_up) {
            let take = if given_up { Delivery::take_all } else { Delivery::take_others };
            undelivered.deliveries.extend(sent.deliveries.iter_mut().filter_map(|delivery| take(delivery, position)));
        }
        for Delivery { attempts, .. } in &mut sent.deliveries {
            attempts.losses = attempts.losses.saturating_add(1);
        }
        let (first, len) = (sent.deliveries.first()?, sent.len());
        let is_slow = first.attempts.losses >= 2 && cx.now - first.since >= DOUBT_SLOW && !self.pacer.is_on();
        let is_explained = is_datagram && is_dark && is_strained && cx.now - self.passed_abroad < LATE_MAX;
        if !is_explained && (given_up || is_slow || first.attempts.losses >= DOUBT_AFTER_LOSSES) {
            cx.paths.doubt(cx.now, peer.address, wire_len, cx.now.max(first.since + DOUBT_AFTER));
            peer.is_doubted = true;
        }
        if is_congested {
            peer.window.on_congestion(cx.now, sent.times[0], rto, peer.timeouts);
            if has_backlog && self.round_trips.is_abroad(peer.zone) {
                self.strained_until = cx.now + STRAINED_FOR;
            }
        }
        let room = self.payload_len_max.saturating_sub(cx.paths.shortfall(cx.now, peer.address));
        // Its tunnel may have broken, while the peer's own packets keep the peer from becoming unresponsive.
        let is_overdue = !is_datagram && sent.timeouts >= UNRESPONSIVE_AFTER && cx.now - sent.times[0] >= LATE_MAX;
        if given_up || is_overdue || is_congested || len > room && sent.is_divisible() {
            self.requeue(cx, number);
        } else if !is_datagram {
            cx.timers.arm(Timer::Retransmit(number), cx.now + rto); // TCP does the retransmission.
        } else if self.retransmit_budget > 0 {
            self.retransmit_budget -= 1;
            self.queue_packet(cx, id, number, true);
        } else {
            let pause = Backoff::doubling(rto, BUDGET_PAUSE_MAX).pause(sent.timeouts);
            cx.timers.arm(Timer::Retransmit(number), cx.now + pause);
        }
        self.review_pace(cx);
        Some(undelivered)
    }

    /// Under congestion it takes seconds to give up on a peer. But if the receiver of this overdue packet is silent
    /// while another in its zone answers, others take over its queries and messages about members at once.
    fn take_urgent(&mut self, now: Instant, number: u32) -> Option<Undelivered> {
        let sent = self.sent.get_mut(&number)?;
        let peer = Some(&self.peers[sent.to as usize]).filter(|peer| now - peer.last_ack > LATE_MAX)?;
        self.peers.iter().find(|other| other.zone == peer.zone && now - other.last_ack < LATE_MAX)?;
        // If it has answered before, our connection may be stuck, and a relay can do better.
        let (receiver, is_abandoned) = (peer.position?, peer.last_ack > Instant::ZERO);
        let take = if is_abandoned { Delivery::take_all } else { Delivery::take_others };
        let all = sent.deliveries.iter_mut().chain(&mut self.peers[sent.to as usize].waiting);
        let deliveries = all.filter(|it| !it.is_bulk()).filter_map(|it| take(it, receiver)).collect::<Vec<_>>();
        (!deliveries.is_empty()).then_some(Undelivered { receiver, deliveries, is_abandoned })
    }

    /// Puts the messages of a packet back at the front of the peer's queue. They leave with others when the peer
    /// answers again, or when the congestion allows it.
    fn requeue(&mut self, cx: &mut Cx<'_>, number: u32) {
        let Some(Sent { to, deliveries, times, .. }) = self.sent.remove(&number) else { return };
        let peer = &mut self.peers[to as usize];
        peer.in_flight -= 1;
        peer.given_up.retain(|(_, at)| cx.now - *at <= LATE_MAX);
        if peer.given_up.len() < GIVEN_UP_MAX {
            peer.given_up.push((number, times[0]));
        }
        for mut delivery in deliveries.into_iter().rev() {
            delivery.attempts.packet = number;
            if peer.len + delivery.len() > WAITING_MAX {
                self.queued_bytes -= delivery.len();
                cx.stats.news_dropped += 1;
            } else {
                peer.len += delivery.len();
                peer.due = cx.now;
                peer.waiting.push_front(delivery);
            }
        }
        self.schedule(cx, to);
    }

    /// Gives up a packet that cannot pass its path, so that it does not block those behind it.
    fn abandon(&mut self, cx: &mut Cx<'_>, number: u32) -> Option<Undelivered> {
        let sent = self.sent.remove(&number)?;
        self.peers[sent.to as usize].in_flight -= 1;
        self.queued_bytes -= sent.len();
        cx.stats.news_dropped += sent.deliveries.len() as u64;
        self.schedule(cx, sent.to);
        Some(Undelivered {
            receiver: self.peers[sent.to as usize].position?,
            deliveries: sent.deliveries,
            is_abandoned: true,
        })
    }

    /// By how many bytes a datagram is longer than its messages.
    fn overhead(&self, cx: &Cx<'_>) -> usize {
        cx.paths.full().saturating_sub(self.payload_len_max)
    }

    /// How long to wait for the ack of a packet.
    fn timeout_of(&self, id: PeerId, departure: Departure) -> Duration {
        match departure {
            Departure::Datagram | Departure::TooLong => self.rto_of(id),
            Departure::Tunnel => (self.rto_of(id) * 2).max(TUNNEL_TIMEOUT_MIN),
        }
    }
}

/// An ack that arrives after we have stopped waiting for it still counts as a measurement of the round trip if its
/// packet was first sent at most this long ago.
pub(super) const LATE_MAX: Duration = Duration::from_secs(3);
/// Under load, a packet in a tunnel times out only once in this time.
const QUEUED_MAX: Duration = Duration::from_secs(1);
const FEW_IN_FLIGHT: usize = 3;
const GIVEN_UP_MAX: usize = 32;
pub(super) const BUDGET_INITIAL: u32 = 64;
const BUDGET_PER_ACK: u32 = 2;
const BUDGET_MAX: u32 = 256;
/// A lost packet that waits for the budget keeps its place in the window, so it may hold up all others for this long.
const BUDGET_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The path is searched when a message has been lost so many times, and has waited for so long.
const DOUBT_AFTER_LOSSES: u8 = 4;
const DOUBT_AFTER: Duration = Duration::from_millis(150);
/// On a slow path, two losses are enough after this time.
const DOUBT_SLOW: Duration = Duration::from_millis(400);
/// A packet in a tunnel may have to wait until the connection is made.
const TUNNEL_TIMEOUT_MIN: Duration = Duration::from_millis(50);
