//! What a sender does if it has more to send than passes: it lets its peers take turns at the pacer, refuses new
//! messages of the application, and tells the members for which it forwards messages to do the same.

use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::log::log_some;
use crate::swim::dissemination::reliable::decision::Flow;
use crate::swim::dissemination::reliable::{ACKS_MAX, LOSSY, PeerId, QUEUED_BYTES_MAX, Reliable, Sent, WAITING_MAX};
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::tree::{PacketId, ZoneId};

impl Reliable {
    /// Whether a border is congested, or so many messages are queued that some would soon be dropped. Messages for
    /// unresponsive peers do not count, nor those for a peer that is slow by itself.
    pub(in crate::swim::dissemination) fn is_congested(&self) -> bool {
        if self.congestion.is_some() {
            return true;
        }
        if self.queued_bytes <= WAITING_MAX / 2 {
            return false;
        }

        let mut longest = 0;
        let mut total = 0;
        for peer in &self.peers {
            let is_slow_by_itself = peer.health.is_slow() && self.flow(peer.zone) == Flow::Open;
            if !peer.is_unresponsive() && !is_slow_by_itself {
                longest = longest.max(peer.len);
                total += peer.len;
            }
        }
        longest > WAITING_MAX / 2 || total > QUEUED_BYTES_MAX / 2
    }

    /// Whether a packet has lately spent a long time in queues, on any path.
    pub(crate) fn has_queued_lately(&self, now: Instant) -> bool {
        now < self.queued_until && !self.is_draining
    }

    pub(crate) const fn is_paced(&self) -> bool {
        self.pacer.is_on()
    }

    /// Whether packets to the members of a zone pass quickly and without loss. If not, it pays to keep sending to the
    /// same members, because timeouts and windows have adapted to them.
    pub(in crate::swim::dissemination) fn is_smooth(&self, zone: ZoneId) -> bool {
        !self.pacer.is_on() && self.loss.share() <= LOSSY && self.borders.is_quick(zone)
    }

    pub(in crate::swim::dissemination) fn has_congestion_to_report(&self) -> bool {
        self.congestion.is_some_and(|hops| hops > 0)
    }

    /// Adds a congestion notice to the acks for a member that has sent us messages to forward. The notice looks like an
    /// ack for packet 0, which does not exist, so that earlier versions ignore it.
    pub(in crate::swim::dissemination) fn report_congestion(&mut self, to: SocketAddr) {
        let Some(id) = self.peer(to) else { return };
        let Some(hops @ 1..) = self.congestion else { return };
        let acks = &mut self.peers[id as usize].acks;
        if acks.len() < ACKS_MAX / 2 && acks.iter().all(|ack| ack.number != 0) {
            acks.push(PacketId { number: 0, copy: hops - 1 });
        }
    }

    /// Must be called when a packet that was `sent` then has been acknowledged. TCP and long queues hide loss, so delay
    /// counts as congestion too, as in LEDBAT (RFC 6817). This keeps the queues short in which pings wait.
    #[inline]
    pub(super) fn check_delay(&mut self, now: Instant, id: PeerId, sent: Instant, len: usize) {
        let peer = &mut self.peers[id as usize];
        let delay = peer.rtt.queueing(now - sent);
        let limit = if peer.is_narrow { DELAY_MAX / 2 } else { DELAY_MAX };
        if delay > limit && !self.is_draining && (peer.len + len) * 2 > self.payload_len_max {
            peer.window.on_delay(now, sent, delay);
            self.queued_until = now + QUEUE_REMEMBERED;
        }
    }

    /// Whether the messages of a packet have been on their way for much longer than a few attempts take.
    #[inline]
    pub(super) fn has_backlog(&self, now: Instant, sent: &Sent) -> bool {
        let delay =
            sent.deliveries.first().map_or(Duration::ZERO, |first| self.peers[sent.to as usize].delay(now, first));
        delay > BACKLOG_AFTER && delay > BACKLOG_AFTER + self.rto_of(sent.to) * 2
    }

    #[inline]
    pub(super) fn review_pace(&mut self, cx: &mut Cx<'_>) {
        if self.pacer.review(cx.now, || self.borders.rto()) {
            cx.stats.news_congestions += 1;
            log_some!(cx, INFO, "news_paced", queued = self.queued_bytes);
        }
    }

    /// Whether the pacer allows a packet to a peer now. If not, or if it is not the peer's turn, the peer gets in line.
    #[inline]
    pub(super) fn take_turn(&mut self, cx: &mut Cx<'_>, id: PeerId) -> bool {
        let peer = &mut self.peers[id as usize];
        // Unresponsive peers have a backoff of their own, and TCP has its own congestion control.
        let is_exempt = !self.pacer.is_on() || peer.is_unresponsive() || cx.paths.is_tunnelled(cx.now, peer.address);
        if is_exempt || self.is_draining {
            return true;
        }
        if peer.has_turn {
            peer.has_turn = false;
            return true;
        }

        if !peer.is_in_line {
            peer.is_in_line = true;
            self.line.push_back(id);
            if self.line.len() == 1 {
                cx.timers.arm(Timer::Pace, cx.now);
            }
        }
        false
    }

    /// Lets the peers in line send one packet each, as far as the pacer allows.
    pub(super) fn serve_line(&mut self, cx: &mut Cx<'_>) {
        while let Some(&id) = self.line.front() {
            if let Err(due) = self.pacer.take(cx.now) {
                return cx.timers.arm(Timer::Pace, due);
            }
            self.line.pop_front();
            let peer = &mut self.peers[id as usize];
            peer.is_in_line = false;
            peer.has_turn = true;
            self.flush(cx, id);
            self.peers[id as usize].has_turn = false;
        }
    }
}

/// A packet that spends longer than this in queues shows congestion. At a narrow border, the limit is half as long. The
/// time for which TCP repairs a loss counts too, because a full link with a short queue shows itself in no other way.
const DELAY_MAX: Duration = Duration::from_millis(250);
/// For how long [`Reliable::has_queued_lately`] holds after such a packet.
const QUEUE_REMEMBERED: Duration = Duration::from_secs(3);
/// Messages are a backlog after this time and two retransmission timeouts.
const BACKLOG_AFTER: Duration = Duration::from_millis(50);
/// Limits how far a notice travels, so that members which forward for each other do not keep it alive.
pub(super) const HOPS_MAX: u8 = 8;
