//! What becomes of a packet that has been sent: its ack, or its timeout and retransmission.

use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::outbox::Outgoing;
use crate::rate::{Backoff, Rounding};
use crate::swim::dissemination::reliable::congestion::HOPS_MAX;
use crate::swim::dissemination::reliable::decision::{Condition, Flow, Loss, Retry, Waiting, action, retry};
use crate::swim::dissemination::reliable::peer::{TRIED_FOR, UNRESPONSIVE_AFTER, Undelivered};
use crate::swim::dissemination::reliable::review::{TROUBLE_LASTS, arm_review};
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
        self.slowest.note(cx.now, cx.now - sent.times[0]);
        let has_backlog = self.has_backlog(cx.now, &sent);
        // An ack that seems to come much later than its timer was due has waited while our process stood still.
        let rtt_max = (self.timeout_of(sent.to, sent.departure) * 4).max(LATE_MAX * sent.timeouts.min(1));
        let (len, overhead) = (sent.len(), self.overhead(cx));
        let peer = &mut self.peers[sent.to as usize];
        let first = usize::from(packet_id.copy).checked_sub(1);
        if let Some(at) = first.and_then(|copy| sent.times.get(copy)).filter(|_| packet_id.copy <= sent.copies) {
            let rtt = (cx.now - *at).min(rtt_max);
            self.borders.note_ack(cx.now, peer.zone, len, rtt);
            peer.is_narrow = self.borders.is_narrow(peer.zone);
            peer.note_rtt(cx.now, rtt, self.borders.rto_to(peer.zone), cx.paths.is_streams_only(peer.address));
        }
        let is_late = sent.timeouts > 0 && packet_id.copy == 1;
        if sent.timeouts == 0 {
            self.loss.note(false, Rounding::Up);
        } else if is_late {
            self.loss.retract();
        }
        self.retransmit_budget = (self.retransmit_budget + BUDGET_PER_ACK).min(BUDGET_MAX);
        (peer.in_flight, peer.last_ack, peer.silent_since) = (peer.in_flight - 1, cx.now, None);
        peer.window.on_ack(cx.now, !peer.waiting.is_empty(), peer.rtt.base());
        let bulk = sent.deliveries.iter().find(|it| it.urgency.is_bulk());
        peer.served = bulk.map_or(peer.served, |it| it.since.max(peer.served));
        self.confirmed = self.confirmed.max(peer.waiting.front().map_or(cx.now, |next| next.since));
        self.queued_bytes -= len;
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
        self.schedule(cx, sent.to);
    }

    /// Handles an ack that arrives after we have stopped waiting for it. Such an ack means that the round trip has
    /// become longer. We have to measure it here, because acks that arrive in time show only short round trips.
    fn on_late_ack(&mut self, cx: &mut Cx<'_>, from: SocketAddr, packet_id: PacketId) {
        let Some(id) = self.by_address.get(&from).copied() else { return };
        let peer = &mut self.peers[id as usize];
        if packet_id.number == 0 {
            peer.notice = Some((packet_id.copy.min(HOPS_MAX), cx.now));
            peer.troubled_until = Some(cx.now + TROUBLE_LASTS);
            return arm_review(cx);
        }
        (peer.last_ack, peer.silent_since) = (cx.now, None);
        self.pacer.on_ack(cx.now, 0, true, false);
        let Some(index) = peer.given_up.iter().position(|(number, _)| *number == packet_id.number) else {
            return self.schedule(cx, id);
        };
        let sent = peer.given_up[index].1;
        self.slowest.note(cx.now, cx.now - sent);
        if packet_id.copy == 1
            && let (_, at) = peer.given_up.remove(index)
            && cx.now - at <= LATE_MAX
        {
            // If it took longer, the member was probably stalled.
            peer.note_rtt(cx.now, cx.now - at, self.borders.rto_to(peer.zone), cx.paths.is_streams_only(peer.address));
            if peer.is_abroad {
                self.borders.note_ack(cx.now, peer.zone, 0, cx.now - at);
                peer.is_narrow = self.borders.is_narrow(peer.zone);
            }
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
        peer.window.on_ack(cx.now, !peer.waiting.is_empty(), peer.rtt.base());
        if packet_id.copy == 1 && cx.now - sent <= LATE_MAX {
            self.check_delay(cx.now, id, sent, 0);
        }
        self.mark_responsive(cx, id);
        self.schedule(cx, id);
    }

    /// Handles a packet that has not been acknowledged in time. Returns the messages that other members have to forward
    /// in place of the receiver, which may not have received them.
    pub(in crate::swim::dissemination) fn on_timeout(&mut self, cx: &mut Cx<'_>, number: u32) -> Option<Undelivered> {
        let sent = self.sent.get(&number)?;
        let (id, departure) = (sent.to, sent.departure);
        if departure == Departure::TooLong && !sent.is_divisible() {
            return self.abandon(cx, number);
        }
        arm_review(cx);
        if let Some(until) = self.waits_until(cx, sent) {
            cx.timers.arm(Timer::Retransmit(number), until);
            return None;
        }
        let timeout = self.timeout_of(id, departure);
        let was_silent = self.peers[id as usize].silent_since.is_some();
        let retry = retry(departure, self.count_timeout(cx, number, timeout)?);
        // Reassign its queue together with its packets. Receivers release a backlog only at a limited rate.
        let peer = &self.peers[id as usize];
        if !was_silent && peer.silent_since.is_some() && peer.len > self.payload_len_max {
            cx.timers.arm(Timer::Congestion, cx.now);
        }
        self.doubt_path(cx, number);
        let undelivered = self.act_on_timeout(cx.now, number, retry);
        let (sent, peer) = (self.sent.get(&number)?, &mut self.peers[id as usize]);
        match retry {
            Retry::Requeue => self.requeue(cx, number),
            Retry::BackOff => {
                peer.window.on_congestion(cx.now, sent.times[0], timeout, peer.timeouts);
                self.requeue(cx, number);
            }
            _ if sent.deliveries.is_empty() => self.requeue(cx, number),
            Retry::Wait => cx.timers.arm(Timer::Retransmit(number), cx.now + timeout),
            Retry::Resend if self.retransmit_budget > 0 => {
                self.retransmit_budget -= 1;
                self.queue_packet(cx, id, number, true);
            }
            Retry::Resend => {
                let pause = Backoff::doubling(timeout, TRIED_FOR).pause(sent.timeouts);
                cx.timers.arm(Timer::Retransmit(number), cx.now + pause);
            }
        }
        self.review_pace(cx);
        undelivered
    }

    /// Until when a packet in a busy tunnel may just be waiting behind others.
    fn waits_until(&self, cx: &Cx<'_>, sent: &Sent) -> Option<Instant> {
        if sent.departure != Departure::Tunnel {
            return None;
        }
        let peer = &self.peers[sent.to as usize];
        // On other paths, the ack may be a datagram, and is more likely lost than late.
        let is_streams_only = cx.paths.is_streams_only(peer.address);
        let is_busy = self.has_queued_lately(cx.now) || peer.len > 0 || peer.in_flight > FEW_IN_FLIGHT;
        let longest = sent.times[0] + TRIED_FOR * (sent.timeouts + 1) / if is_busy { 1 } else { 2 };
        // The late ack of a member that has paused also looks like a queue.
        let has_queue = self.has_queued_lately(cx.now) && !self.borders.is_quick(peer.zone);
        let until = if peer.is_narrow || is_streams_only && has_queue {
            longest
        } else if is_streams_only && is_busy {
            // Each ack restarts the timer (RFC 6298, 5.3). So a peer that stands still is noticed soon.
            longest.min(peer.last_ack + self.timeout_of(sent.to, sent.departure))
        } else {
            return None;
        };
        (cx.now < until).then_some(until)
    }

    /// Counts the timeout for the packet, its peer and the pacer, and returns its likely reason.
    fn count_timeout(&mut self, cx: &Cx<'_>, number: u32, timeout: Duration) -> Option<Loss> {
        let (sent, peers) = (self.sent.get(&number)?, self.peers.len());
        let is_open = self.flow(self.peers[sent.to as usize].zone) == Flow::Open;
        // Messages for a peer that answers nothing are late as well, but not because we send too much.
        let is_answering = self.peers[sent.to as usize].last_ack > sent.deliveries.first()?.since;
        let (has_backlog, wire_len) = (is_answering && self.has_backlog(cx.now, sent), sent.len() + self.overhead(cx));
        let sent = self.sent.get_mut(&number)?;
        let (peer, age) = (&mut self.peers[sent.to as usize], cx.now - sent.times[0]);
        sent.timeouts += 1;
        sent.deliveries.iter_mut().for_each(|it| it.attempts.losses = it.attempts.losses.saturating_add(1));
        self.unresponsive.on_timeout(cx.now, peer, timeout, sent.times[0], peers);
        let loss = if peer.is_unresponsive()
            || age >= LATE_MAX * if sent.timeouts >= UNRESPONSIVE_AFTER { 1 } else { 2 }
        {
            Loss::Outage
        } else if sent.len() + cx.paths.shortfall(cx.now, peer.address) > self.payload_len_max && sent.is_divisible() {
            Loss::Length
        } else if self.is_draining {
            Loss::Random
        } else if self.pacer.is_on()
            || has_backlog && !self.pacer.is_loss_random()
            || peer.is_slow
            || peer.is_narrow && !is_open
        {
            Loss::Congestion
        } else {
            Loss::Random
        };
        // The losses of a peer that is slow by itself say nothing about our other paths.
        if sent.departure == Departure::Datagram && !peer.is_unresponsive() && !(peer.is_slow && is_open) {
            if sent.timeouts == 1 {
                self.loss.note(true, Rounding::Down);
            }
            self.pacer.on_loss(cx.now, wire_len, (sent.copies - sent.copies_lost).into(), has_backlog);
            sent.copies_lost = sent.copies;
        }
        // Under congestion, a few losses in a row are normal.
        if sent.timeouts.max(peer.timeouts / 2) >= 2 || age >= TRIED_FOR / 2 && peer.last_ack < sent.times[0] {
            peer.silent_since.get_or_insert(sent.times[0]);
            // After a jam at a narrow border, TCP may pause for a minute. A late ack ends the silence sooner.
            let restraint = if sent.departure == Departure::Tunnel { self.borders.restraint(peer.zone) } else { 1 };
            peer.troubled_until = Some(cx.now + TROUBLE_LASTS * restraint);
        }
        Some(loss)
    }

    /// Has the path searched if a message is lost again and again.
    fn doubt_path(&mut self, cx: &mut Cx<'_>, number: u32) {
        let (sent, overhead) = (&self.sent[&number], self.overhead(cx));
        let (peer, first, len) = (&mut self.peers[sent.to as usize], &sent.deliveries[0], sent.len() + overhead);
        let is_slow = cx.now - first.since >= DOUBT_SLOW && !self.pacer.is_on();
        if peer.is_unresponsive() || first.attempts.losses >= if is_slow { 2 } else { DOUBT_AFTER_LOSSES } {
            cx.paths.doubt(cx.now, peer.address, len, cx.now.max(first.since + DOUBT_AFTER));
            peer.is_doubted = true;
        }
    }

    /// Takes the [`action`] for each message of a packet that has timed out.
    fn act_on_timeout(&mut self, now: Instant, number: u32, retry: Retry) -> Option<Undelivered> {
        let id = self.sent.get(&number)?.to as usize;
        let (condition, zone) = (self.peers[id].condition(now), self.peers[id].zone);
        // The last events of a node that stops have no successor that would show the gap.
        let is_repairable = self.can_fetch && !self.is_draining;
        let is_lost = retry != Retry::Wait && is_repairable && self.borders.leaves_to_repair(now, zone);
        if condition == Condition::Prompt && !is_lost {
            return None;
        }
        let flow = self.assess(now, zone);
        let (sent, peer) = (self.sent.get_mut(&number)?, &self.peers[id]);
        let (mut undelivered, members) = (Undelivered::new(peer.position?), self.borders.members(zone));
        self.queued_bytes -= sent.len();
        sent.deliveries.retain_mut(|it| {
            let is_bulk = it.urgency.is_bulk();
            let message =
                Waiting { is_bulk, is_lost: is_lost && is_bulk && !it.is_relayed_to_zone(), ..Waiting::default() };
            undelivered.take(it, action(flow, condition, message), peer, members)
        });
        self.queued_bytes += sent.len();
        Some(undelivered)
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
const FEW_IN_FLIGHT: usize = 3;
const GIVEN_UP_MAX: usize = 32;
pub(super) const BUDGET_INITIAL: u32 = 64;
const BUDGET_PER_ACK: u32 = 2;
const BUDGET_MAX: u32 = 256;
/// The path is searched when a message has been lost so many times, and has waited for so long.
const DOUBT_AFTER_LOSSES: u8 = 4;
const DOUBT_AFTER: Duration = Duration::from_millis(150);
/// On a slow path, two losses are enough after this time.
const DOUBT_SLOW: Duration = Duration::from_millis(400);
/// A packet in a tunnel may have to wait until the connection is made.
const TUNNEL_TIMEOUT_MIN: Duration = Duration::from_millis(20);
