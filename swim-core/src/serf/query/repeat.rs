//! Paces our acks and answers, and repeats them until the asker confirms them (docs/protocol/serf.md 10.6).
//!
//! All members get a query at almost the same time, and none of them knows what the others send. So they avoid a burst
//! at the asker by random delays, and relieve a congested asker by doubling the time between repeats.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::time::Duration;

use super::respond::send;
use super::{Return, live_members};
use crate::cx::Cx;
use crate::ids::{LamportTime, MemberId};
use crate::serf::Serf;
use crate::swim::Swim;
use crate::swim::dissemination::Outcome;
use crate::timers::{Timer, Timers};
use crate::wire::serf::{self, Confirmation, Filter, QueryResponse};

/// Our acks and answers that wait for their first or their next turn.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed(BTreeMap<Key, Response>);

/// The Lamport time and the identifier of a query, and whether the response is an answer. An ack sorts first.
type Key = (LamportTime, u32, bool);

#[derive(Debug)]
struct Response {
    to: Return,
    /// `None` in an ack.
    payload: Option<Box<[u8]>>,
    is_sent: bool,
    /// How long to wait for a confirmation after the next copy, without jitter.
    wait: Duration,
    wait_max: Duration,
}

/// When to send the responses to one query.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::serf) struct Pace {
    /// The time over which the responses of all members are spread.
    spread: Duration,
    /// Our place in that time. It applies to both the ack and the answer, so that they keep their order.
    delay: Duration,
}

impl Unconfirmed {
    pub(super) fn check(&self, timers: &Timers) {
        assert!(self.0.len() <= UNCONFIRMED_MAX);
        assert!(self.0.keys().all(|key| timers.deadline(timer(*key)).is_some()), "every response has its turn");
    }
}

impl Serf {
    /// Whether an ack or an answer has not been sent or confirmed yet, although its deadline has not passed.
    pub(crate) fn has_unconfirmed_responses(&self) -> bool {
        !self.queries.unconfirmed.0.is_empty()
    }

    /// Chooses when to respond to a query. `None` if the asker does not confirm responses.
    pub(super) fn pace(&self, cx: &mut Cx<'_>, swim: &Swim, query: &serf::Query<'_>, to: &Return) -> Option<Pace> {
        self.confirming_asker(cx, swim, to)?;
        // Tag filters do not lower the estimate, because every member would have to match the tags of all others.
        let named = query.filters.clone().filter_map(|filter| match self.codec.decode_filter(&filter) {
            Ok(Filter::Nodes(names)) => Some(names.count()),
            Ok(Filter::Tag { .. }) | Err(_) => None,
        });
        let addressed = named.fold(live_members(swim), usize::min);
        let packets = addressed * (1 + usize::from(query.wants_ack())) * (1 + usize::from(to.relay_factor));
        let paced = u32::try_from(packets.saturating_sub(BURST)).unwrap_or(u32::MAX);
        let spread = (PACKET_INTERVAL * paced).min((to.deadline - cx.now) / DELAY_SHARE);
        let delay = if spread.is_zero() { spread } else { cx.jitter.duration_below(spread) };
        Some(Pace { spread, delay })
    }

    /// Sends an ack or an answer when its turn has come, and again until it is confirmed. A second answer, which the
    /// application may give after `RelayTooLarge`, replaces the first.
    pub(super) fn send_paced(&mut self, cx: &mut Cx<'_>, swim: &Swim, to: &Return, pace: Pace, payload: Option<&[u8]>) {
        let key = (to.ltime, to.id, payload.is_some());
        // Drop the oldest response, not the new one, so that queries with distant deadlines cannot block all others.
        if self.queries.unconfirmed.0.len() >= UNCONFIRMED_MAX
            && let Some((key, oldest)) = self.queries.unconfirmed.0.pop_first()
        {
            cx.timers.disarm(timer(key));
            cx.stats.query_responses_unconfirmed += 1;
            if !oldest.is_sent {
                self.send_copy(cx, swim, &oldest);
            }
        }
        let left = to.deadline - cx.now;
        let wait = swim.dissemination.rto().max(WAIT_MIN) + pace.spread;
        let wait_max = wait.max(left / WAIT_SHARE);
        let response = Response { to: to.clone(), payload: payload.map(Box::from), is_sent: false, wait, wait_max };
        self.queries.unconfirmed.0.insert(key, response);
        match pace.delay.min(left / DELAY_SHARE) {
            Duration::ZERO => self.on_response_due(cx, swim, key),
            delay => cx.timers.arm(timer(key), cx.now + delay),
        }
    }

    /// Sends the next copy of a response, or gives the response up at its deadline.
    pub(crate) fn on_response_due(&mut self, cx: &mut Cx<'_>, swim: &Swim, key: Key) {
        let Some(mut response) = self.queries.unconfirmed.0.remove(&key) else { return };
        let asker = self.confirming_asker(cx, swim, &response.to);
        let Some(asker) = asker.filter(|_| cx.now < response.to.deadline || !response.is_sent) else {
            cx.stats.query_responses_unconfirmed += 1;
            return;
        };
        // An asker that counts as failed gets no repeats, but it may be back before the deadline.
        if !response.is_sent || swim.is_active(asker) {
            cx.stats.query_responses_repeated += u64::from(response.is_sent);
            self.send_copy(cx, swim, &response);
        }
        let next = cx.now + response.wait + cx.jitter.duration_below(response.wait / 2);
        cx.timers.arm(timer(key), next.min(response.to.deadline).max(cx.now));
        (response.is_sent, response.wait) = (true, response.wait.saturating_mul(2).min(response.wait_max));
        self.queries.unconfirmed.0.insert(key, response);
    }

    /// Confirms a received ack or answer, if its sender asks for that. Whether the query is still running does not
    /// matter: the sender has to stop either way.
    pub(super) fn confirm(&self, cx: &mut Cx<'_>, swim: &Swim, response: &QueryResponse<'_>) {
        if response.flags & Confirmation::WANTED == 0 || !swim.protocol.is_native() {
            return;
        }
        if core::mem::replace(&mut cx.packet.requested, true) {
            cx.stats.requests_over_limit += 1; // Honest members send each response in a packet of its own.
            return;
        }
        // The packet may come from a relay, so its source is only the second choice.
        let member = cx.roster.find(response.from).filter(|id| *id != self.local && swim.is_active(*id));
        let Some(address) = member.map(|id| cx.roster.address(id)).or(cx.packet.from) else { return };
        let QueryResponse { ltime, id, from: to, .. } = *response;
        send(cx, swim, address, Confirmation { ltime, id, to, is_ack: response.is_ack() }.encode());
    }

    /// Stops repeating the response that the asker has confirmed.
    pub(in crate::serf) fn handle_confirmation(&mut self, cx: &mut Cx<'_>, body: &[u8]) -> Outcome {
        let Ok(Confirmation { ltime, id, to, is_ack }) = Confirmation::decode(body) else {
            cx.stats.messages_malformed += 1;
            return Outcome::Malformed;
        };
        if self.has_unconfirmed_responses() && cx.roster.is_called(self.local, to) {
            self.queries.unconfirmed.0.remove(&(ltime, id, !is_ack));
            cx.timers.disarm(timer((ltime, id, !is_ack)));
        }
        Outcome::Known
    }

    /// The member that has sent a query, if it confirms responses. The sender of a query chooses the address for the
    /// responses, so repeats to any other address than that member's could be used to flood a stranger.
    fn confirming_asker(&self, cx: &Cx<'_>, swim: &Swim, to: &Return) -> Option<MemberId> {
        cx.roster.find(to.name.as_bytes()).filter(|id| {
            *id != self.local
                && swim.protocol.is_native()
                && cx.roster.capabilities(*id).generations
                && cx.roster.is_at(*id, to.address.ip(), to.address.port())
        })
    }

    /// Sends a response directly, and through the requested relays. A repeat uses only one of them.
    fn send_copy(&self, cx: &mut Cx<'_>, swim: &Swim, response: &Response) {
        let Response { to, payload, is_sent, .. } = response;
        let (flags, relays) = match is_sent {
            false => (Confirmation::WANTED, to.relay_factor),
            true => (Confirmation::WANTED | Confirmation::OVERDUE, 1),
        };
        let message = self.encode_response(cx, to, flags, payload.as_deref());
        // Repeats in a tunnel wait behind the lost segment or dial, so a late one also takes another way.
        let is_stuck = response.wait >= STUCK_AFTER.min(response.wait_max)
            && *is_sent
            && cx.paths.len_max(cx.now, to.address) == 0;
        let wrapped = if is_stuck {
            self.wrap(&Return { relay_factor: 1, ..to.clone() }, &message)
        } else {
            self.wrap(to, &message)
        };
        send(cx, swim, to.address, message);
        if let Ok(Some(wrapped)) = wrapped {
            self.relay(cx, swim, relays.into(), &wrapped);
        }
    }
}

const fn timer((ltime, id, is_answer): Key) -> Timer {
    Timer::Response(ltime, id, is_answer)
}

/// Number of packets that the asker is expected to take at once. A socket buffer of Linux's default size holds more.
const BURST: usize = 64;
/// The mean time between further packets at the asker.
const PACKET_INTERVAL: Duration = Duration::from_micros(25);
/// The first copy waits for at most the time until the deadline, divided by this.
const DELAY_SHARE: u32 = 4;
/// Minimum time to wait for a confirmation, because an asker that gets many responses confirms late.
const WAIT_MIN: Duration = Duration::from_millis(25);
/// When the time between repeats has grown to this, TCP has repeated a segment in vain.
const STUCK_AFTER: Duration = Duration::from_millis(400);
/// The time between repeats grows to the time until the deadline, divided by this. So the number of repeats grows only
/// with the logarithm of the timeout, which the asker chooses.
const WAIT_SHARE: u32 = 8;
/// Maximum number of waiting responses: an ack and an answer for each query that the application can still answer.
pub(super) const UNCONFIRMED_MAX: usize = 2 * super::respond::PENDING_MAX;
