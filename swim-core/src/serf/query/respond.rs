//! Handles received queries, answers them, and relays the answers of other members.

use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::time::Duration;

use super::{Pending, Return, Seen};
use crate::cx::Cx;
use crate::ids::{KeyringChange, LamportTime, QueryId};
use crate::log::{Escaped, log_some};
use crate::roster::Roster;
use crate::serf::Serf;
use crate::serf::event::Event;
use crate::serf::member::Status;
use crate::serf::query::keys::KeyOperation;
use crate::serf::status::name_conflict;
use crate::serf::wire_change::{self, Consent};
use crate::swim::Swim;
use crate::swim::dissemination::reliable::QUERIES_MAX;
use crate::timers::Timer;
use crate::wire::codec::MessageError;
use crate::wire::message::Bytes;
use crate::wire::serf::{self, Destination, QueryResponse, Relay, SerfMessage, flag};

impl Serf {
    /// Handles a received query. Returns whether the query should be passed on.
    pub(in crate::serf) fn handle_query(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, query: &serf::Query<'_>) -> bool {
        if !self.queries.clock.witness(query.ltime) {
            cx.stats.lamport_times_refused += 1;
            return false;
        }
        if !self.is_readable(query) {
            log_some!(cx, WARN, "query_unreadable", name = Escaped(query.name), time = query.ltime);
            cx.stats.messages_malformed += 1;
            return false;
        }
        if query.ltime < self.queries.min_time || !self.is_new(cx, query.ltime, query.id, query.name) {
            return false;
        }
        cx.stats.queries += 1;
        self.snapshot.on_query(cx.stats, query.ltime);
        let again = query.may_spread();
        if !self.passes(cx, query.filters.clone()) {
            return again;
        }
        let timeout = Duration::from_nanos(u64::try_from(query.timeout).unwrap_or_default());
        let mut to = Return {
            ltime: query.ltime,
            id: query.id,
            address: query.address().unwrap_or(NOWHERE),
            name: query.source_node.into(),
            // Each relay costs a packet to an address that the sender of the query chooses. So only one query in each
            // received packet is answered through relays.
            relay_factor: if cx.packet.relayed { 0 } else { query.relay_factor.min(RELAYS_MAX) },
            deadline: cx.now + timeout,
            pace: None,
        };
        to.pace = self.pace(cx, swim, query, &to);
        cx.packet.relayed |= to.relay_factor > 0;
        if query.wants_ack() && self.send_response(cx, swim, &to, None).is_err() {
            log_some!(cx, WARN, "query_ack_not_relayed", member = Escaped(to.name.as_bytes()), time = to.ltime);
        }
        let payload = query.payload.as_deref().unwrap_or_default();
        if query.name.starts_with(INTERNAL_PREFIX) {
            self.handle_internal_query(cx, swim, to, query.name, payload);
        } else {
            self.offer(cx, to, query.name, payload);
        }
        again
    }

    /// Whether the application can still answer a query, or an answer has not been confirmed yet.
    pub(crate) fn owes_answer(&self) -> bool {
        self.has_unconfirmed_responses() || self.queries.pending.values().any(|pending| !pending.answered)
    }

    /// Whether all parts of a query can be decoded. If not, the query is neither handled nor passed on, because some
    /// malformed queries crash every agent of HashiCorp's Serf that receives them. These are queries with an empty
    /// filter, and queries that request a key change but have no payload.
    fn is_readable(&self, query: &serf::Query<'_>) -> bool {
        let needs_key = match KeyOperation::from_query(query.name) {
            Some(KeyOperation::Install | KeyOperation::Use | KeyOperation::Remove) => true,
            Some(KeyOperation::List) | None => false,
        };
        let has_key = || self.codec.decode_key_request(query.payload.as_deref().unwrap_or_default()).is_ok();
        // Accept filters of an unknown kind, because later versions may add kinds.
        let mut filters = query.filters.clone();
        let is_filter =
            |filter: &[u8]| matches!(self.codec.decode_filter(filter), Ok(_) | Err(MessageError::UnknownKind(_)));
        filters.all(|filter| is_filter(&filter)) && (!needs_key || has_key())
    }

    /// Handles the queries that nodes send each other (docs/protocol/serf.md 10.5). Applications do not see them.
    fn handle_internal_query(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, to: Return, name: &[u8], payload: &[u8]) {
        match name {
            PING => {} // The asker only wants the ack.
            wire_change::QUERY => {
                let answer = self.wire_answer(cx.roster);
                self.respond_internally(cx, swim, &to, &answer);
            }
            name_conflict::QUERY => self.answer_conflict(cx, swim, &to, payload),
            _ => match KeyOperation::from_query(name) {
                Some(operation) => self.queue_key_task(cx, to, operation, payload),
                None => {
                    log_some!(cx, WARN, "query_unhandled", name = Escaped(name));
                    cx.stats.queries_unhandled += 1;
                }
            },
        }
    }

    fn wire_answer(&self, roster: &Roster) -> Vec<u8> {
        let consent = self.wire_change.consent;
        let needs_new_keys = consent == Consent::ShortKey || self.last_keyring_change() > KeyringChange::default();
        let loses_keys = needs_new_keys && !self.config.keyring_stored;
        let failed = self.records.failed().iter().map(|id| roster.slot(*id).name.as_bytes());
        wire_change::Answer::write(consent, loses_keys, failed, self.config.query_response_size_limit / 2)
    }

    /// Whether this query has not been received before. A new query is remembered, so that it is recognised when it
    /// arrives again.
    fn is_new(&mut self, cx: &mut Cx<'_>, ltime: LamportTime, id: u32, name: &[u8]) -> bool {
        let slots = self.config.query_buffer.max(1);
        let now = self.queries.clock.time();
        if now.0.checked_sub(slots as u64).is_some_and(|oldest| oldest > 0 && ltime.0 < oldest) {
            log_some!(cx, WARN, "query_old", name = Escaped(name), time = ltime, now = now);
            cx.stats.queries_old += 1;
            return false;
        }
        let ring = &mut self.queries.ring;
        if ring.is_empty() {
            ring.resize_with(slots, Seen::default);
        }
        let Some(seen) = ring.get_mut((ltime.0 % slots as u64) as usize) else { return false };
        if seen.ltime != ltime {
            seen.ltime = ltime;
            seen.ids.clear();
        }
        if seen.ids.contains(&id) {
            return false;
        }
        if seen.ids.len() >= SAME_TIME_MAX {
            cx.stats.queries_over_limit += 1;
            return false;
        }
        if cx.packet.queries >= PACKET_MAX {
            // Do not remember this query, so that another copy of it can still be accepted.
            cx.stats.requests_over_limit += 1;
            return false;
        }
        cx.packet.queries += 1;
        seen.ids.push(id);
        true
    }

    /// Reports the query to the application, which can answer until the deadline.
    fn offer(&mut self, cx: &mut Cx<'_>, to: Return, name: &[u8], payload: &[u8]) {
        if self.queries.pending.len() >= PENDING_MAX
            && let Some((oldest, _)) = self.queries.pending.pop_first()
        {
            // Drop the oldest query, not the new one. Otherwise one member could send many queries with distant
            // deadlines, and block the queries of all others.
            cx.timers.disarm(Timer::PendingQuery(oldest));
            cx.stats.queries_over_limit += 1;
        }
        self.queries.last_id += 1;
        let id = QueryId(self.queries.last_id);
        let (ltime, from, deadline) = (to.ltime, to.name.clone(), to.deadline);
        if deadline > cx.now {
            cx.timers.arm(Timer::PendingQuery(id), deadline);
            self.queries.pending.insert(id, Pending { to, answered: false });
        }
        self.events.push(cx.stats, || Event::Query {
            id,
            ltime,
            from,
            name: name.into(),
            payload: payload.into(),
            deadline,
        });
    }

    /// Forgets a received query when the member that sent it no longer waits for answers.
    pub(crate) fn on_pending_query_timeout(&mut self, id: QueryId) {
        self.queries.pending.remove(&id);
    }

    /// Sends the application's answer to a received query.
    pub(crate) fn respond(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        id: QueryId,
        payload: &[u8],
    ) -> Result<(), RespondError> {
        let pending = self.queries.pending.get(&id).ok_or(RespondError::PastDeadline)?;
        let (to, answered) = (pending.to.clone(), pending.answered);
        let message = self.encode_response(cx, &to, 0, Some(payload));
        self.check_response(&message)?;
        if answered {
            return Err(RespondError::AlreadySent);
        }
        if cx.now >= to.deadline {
            return Err(RespondError::PastDeadline);
        }
        self.send_response(cx, swim, &to, Some(payload))?;
        if let Some(pending) = self.queries.pending.get_mut(&id) {
            pending.answered = true;
        }
        Ok(())
    }

    /// Answers an internal query. The answer comes from the node itself, not from the application.
    pub(in crate::serf) fn respond_internally(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        to: &Return,
        payload: &[u8],
    ) {
        let message = self.encode_response(cx, to, 0, Some(payload));
        if cx.now >= to.deadline || self.check_response(&message).is_err() {
            log_some!(cx, WARN, "query_not_answered", member = Escaped(to.name.as_bytes()), time = to.ltime);
            return;
        }
        if self.send_response(cx, swim, to, Some(payload)).is_err() {
            log_some!(cx, WARN, "query_answer_not_relayed", member = Escaped(to.name.as_bytes()), time = to.ltime);
        }
    }

    /// Encodes an answer, or an ack if there is no `payload`.
    pub(in crate::serf) fn encode_response(
        &self,
        cx: &Cx<'_>,
        to: &Return,
        flags: u32,
        payload: Option<&[u8]>,
    ) -> Vec<u8> {
        let response = QueryResponse {
            ltime: to.ltime,
            id: to.id,
            from: cx.roster.slot(self.local).name.as_bytes(),
            flags: if payload.is_none() { flags | flag::ACK } else { flags },
            payload: payload.map(Bytes::from),
        };
        let mut message = Vec::new();
        self.codec.encode_serf_query_response(&response, &mut message);
        message
    }

    pub(in crate::serf) fn check_response(&self, message: &[u8]) -> Result<(), RespondError> {
        let max = self.config.query_response_size_limit;
        if message.len() > max { Err(RespondError::TooLarge { len: message.len(), max }) } else { Ok(()) }
    }

    /// Sends an ack or an answer directly to the member that sent the query and, if requested, also through relays. If
    /// the message is too long to be relayed, it is still sent directly, but an error is returned.
    ///
    /// If the query is our own, we handle the answer immediately. In HashiCorp's Serf, the node sends itself a datagram
    /// instead. The only visible difference is that our answer cannot get lost.
    fn send_response(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        to: &Return,
        payload: Option<&[u8]>,
    ) -> Result<(), RespondError> {
        let message = self.encode_response(cx, to, 0, payload);
        let wrapped = self.wrap(to, &message);
        if let Some(pace) = to.pace {
            self.send_paced(cx, swim, to, pace, payload);
            return wrapped.map(drop);
        }
        if to.address != cx.roster.address(self.local) {
            send(cx, swim, to.address, message);
        } else if let Ok(SerfMessage::QueryResponse(response)) = self.codec.decode_serf(&message) {
            self.handle_query_response(cx, swim, &response);
        }
        if let Some(wrapped) = wrapped? {
            self.relay(cx, swim, to.relay_factor.into(), &wrapped);
        }
        Ok(())
    }

    /// Wraps an ack or an answer in a message that asks a relay to forward it. `None` if the query requests no relays,
    /// or if there are not enough members.
    pub(super) fn wrap(&self, to: &Return, message: &[u8]) -> Result<Option<Vec<u8>>, RespondError> {
        let wanted = usize::from(to.relay_factor);
        if wanted == 0 || self.records.len() < wanted + 1 {
            return Ok(None);
        }
        let mut wrapped = Vec::new();
        let destination = Destination { ip: Some(to.address.ip()), port: to.address.port(), zone: b"" };
        let relay = Relay { destination, name: to.name.as_bytes(), inner: message };
        self.codec.encode_serf_relay(&relay, &mut wrapped);
        let max = self.config.query_response_size_limit;
        if wrapped.len() > max {
            Err(RespondError::RelayTooLarge { len: wrapped.len(), max })
        } else {
            Ok(Some(wrapped))
        }
    }

    /// Sends a wrapped message to up to `wanted` random members that can relay it.
    pub(super) fn relay(&self, cx: &mut Cx<'_>, swim: &Swim, wanted: usize, wrapped: &[u8]) {
        let chosen = swim.choose(cx.targets, wanted, |id| {
            self.records.get(id).status == Some(Status::Alive)
                && cx.roster.versions(id).protocol.max >= FIRST_PROTOCOL_WITH_RELAYS
        });
        for id in chosen {
            let address = cx.roster.address(id);
            send(cx, swim, address, wrapped.into());
        }
    }

    /// Forwards an answer that another member sends through us, without decoding the answer.
    pub(in crate::serf) fn handle_relay(&mut self, cx: &mut Cx<'_>, swim: &Swim, relay: &Relay<'_>) {
        let to = relay.destination.address().unwrap_or(NOWHERE);
        log_some!(cx, DEBUG, "query_response_relayed", to = to);
        let len_max = self.message_len_max.max(self.config.query_response_size_limit);
        if relay.inner.is_empty() || relay.inner.len() > len_max {
            // Drop the answer, because no valid one is this long. Without this limit, a small compressed packet could
            // make this node send a message many times its size.
            cx.stats.messages_malformed += 1;
            return;
        }
        cx.stats.query_responses_relayed += 1;
        send(cx, swim, to, relay.inner.into());
    }
}

/// Sends a Serf message directly to one address. The sender of a query chooses the address for the answers, so refuse
/// invalid addresses and those outside the `allowed_networks`.
pub(super) fn send(cx: &mut Cx<'_>, swim: &Swim, to: SocketAddr, message: Vec<u8>) {
    if to.ip().is_unspecified() || to.port() == 0 || !swim.config().allows(to.ip()) {
        cx.stats.refused_addresses += 1;
    } else if !cx.outbox.push_user(to, message) {
        cx.stats.user_messages_over_limit += 1;
    }
}

/// Prefix of names that are reserved for queries between nodes, which applications do not see.
const INTERNAL_PREFIX: &[u8] = b"_serf_";
const PING: &[u8] = b"_serf_ping";
/// Used as the address for answers if the query contains no valid address. Nothing is sent to this address.
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
/// Maximum number of received queries that wait for the application's answer. If another one arrives, the oldest is
/// dropped.
pub(super) const PENDING_MAX: usize = 1024;
/// Maximum number of new queries that are accepted from one packet. Each query can make all members send packets, and
/// with compression, hundreds of queries would fit into a single packet.
const PACKET_MAX: usize = QUERIES_MAX;
/// Maximum number of relays for one answer. A query can request up to 255.
const RELAYS_MAX: u8 = 16;
/// Maximum number of queries that are accepted with the same Lamport time. It is high because hundreds of members may
/// ask at the same moment if they follow the same schedule.
pub(super) const SAME_TIME_MAX: usize = 1024;
/// First version of memberlist's protocol in which members can relay answers.
const FIRST_PROTOCOL_WITH_RELAYS: u8 = 5;

/// The reason why an answer was not sent. `Display` writes the same texts as HashiCorp's Serf. See
/// [`Node::respond`](crate::Node::respond).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RespondError {
    /// The encoded answer is longer than `query_response_size_limit`.
    TooLarge {
        /// The length of the encoded answer in bytes.
        len: usize,
        /// The maximum length in bytes.
        max: usize,
    },
    /// The query has already been answered.
    AlreadySent,
    /// The deadline has passed, or there is no such query.
    PastDeadline,
    /// The answer was sent directly, but not through relays. The message that asks a relay to forward it would be
    /// longer than the limit.
    RelayTooLarge {
        /// The length in bytes of the message to the relay.
        len: usize,
        /// The maximum length in bytes.
        max: usize,
    },
}

impl fmt::Display for RespondError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max, .. } => write!(f, "response exceeds limit of {max} bytes"),
            Self::AlreadySent => f.write_str("response already sent"),
            Self::PastDeadline => f.write_str("response is past the deadline"),
            Self::RelayTooLarge { max, .. } => write!(f, "relayed response exceeds limit of {max} bytes"),
        }
    }
}

impl core::error::Error for RespondError {}
