//! Sends queries to the cluster and collects the answers (docs/protocol/serf.md 10).
//!
//! A query is spread to all members. Acks and answers come back directly by datagram and, if requested, also through
//! other members. `query/respond.rs` handles received queries and answers them, and `query/filter.rs` decides whether a
//! query is addressed to us. `query/repeat.rs` paces and repeats our responses, and `query/completion.rs` finds out
//! when all members have answered.

mod completion;
mod filter;
pub(crate) mod keys;
mod repeat;
mod respond;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use self::repeat::{Pace, Unconfirmed};
use self::respond::PENDING_MAX;
pub use self::respond::RespondError;
use crate::cx::Cx;
use crate::ids::{CommandId, LamportTime, MemberId, Name, QueryId};
use crate::log::{Escaped, log_some};
use crate::serf::lamport::LamportClock;
use crate::serf::queues::Queue;
use crate::serf::reply::Reply;
use crate::serf::{Serf, broadcast};
use crate::swim::Swim;
use crate::swim::dissemination::queue::{BroadcastQueue, retransmit_limit};
use crate::swim::dissemination::{Path, Reach};
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::Bytes;
use crate::wire::serf::{self, Confirmation, QueryResponse, SerfMessage, flag};

/// A question to all members, or to some of them. Later versions may add fields, so end the struct expression with
/// `..Query::default()`.
///
/// ```
/// use swim_core::{Event, Query};
/// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
/// # use pair::*;
/// # let mut now = swim_core::Instant::ZERO;
/// # let (mut web, mut db) = (config("web-1", 7946), config("db-1", 7947));
/// # web.tags.insert("role", "web");
/// # let (mut a, mut b) = (node(web, now), node(db, now));
/// # a.join(now, &[b.local().address()], false);
/// # run(&mut now, [&mut a, &mut b], 2);
///
/// let filter_tags = &[("role", "^web$")];
/// b.query(now, Query { name: b"load", filter_tags, request_ack: true, ..Query::default() })?;
/// # run(&mut now, [&mut a, &mut b], 2);
/// let asked = |node: &mut swim_core::Node| {
///     std::iter::from_fn(|| node.poll_event()).any(|event| matches!(event, Event::Query { .. }))
/// };
/// assert!(asked(&mut a), "its role is web");
/// assert!(!asked(&mut b), "its role is another one, although it has sent the query");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Query<'a> {
    /// The name of the query. Applications agree on its meaning. Names that begin with `_serf_` are reserved for
    /// queries between nodes, which no application receives.
    pub name: &'a [u8],
    /// Additional data.
    pub payload: Option<&'a [u8]>,
    /// Names of the members to ask. If the list is empty, all members are asked.
    pub filter_nodes: &'a [&'a [u8]],
    /// Asks only members whose tags match. Each pair consists of the key of a tag and an expression that the tag's
    /// value must match. The expressions have RE2 syntax and are not anchored. A missing tag counts as empty, and an
    /// invalid expression matches no member.
    pub filter_tags: &'a [(&'a str, &'a str)],
    /// Whether each member should acknowledge the query before it answers.
    pub request_ack: bool,
    /// Number of other members that relay an additional copy of each ack and answer.
    pub relay_factor: u8,
    /// How long to wait for answers. If this is `None` or zero, the time depends on the size of the cluster, see
    /// [`Node::query`](crate::Node::query).
    pub timeout: Option<Duration>,
}

/// Our own queries, and those that we have received.
#[derive(Debug)]
pub(crate) struct Queries {
    pub(super) clock: LamportClock,
    /// Our queries whose deadline has not passed. The key includes the identifier, because the Lamport time alone is
    /// not always unique: when the clock has reached its maximum, all further queries have the same time.
    running: BTreeMap<(LamportTime, u32), Running>,
    /// Received queries that the application can still answer.
    pending: BTreeMap<QueryId, Pending>,
    last_id: u64,
    unconfirmed: Unconfirmed,
    /// Received queries by Lamport time, to recognise duplicates. The memory is allocated when the first query is
    /// received.
    ring: Vec<Seen>,
    /// Queries whose Lamport time is earlier than this are ignored.
    pub(super) min_time: LamportTime,
    /// When the time budget for the regular expressions of received queries is full again. Each expression uses up a
    /// part of the budget, and so moves this time into the future.
    pub(super) compiling_until: Instant,
    pub(super) broadcasts: BroadcastQueue,
    answers: VecDeque<(CommandId, Reply)>,
}

/// One of our queries that is still running.
#[derive(Debug)]
struct Running {
    asker: Asker,
    deadline: Instant,
    request_ack: bool,
    /// Maximum number of acks that are accepted. The same maximum applies separately to answers.
    capacity: usize,
    acked: BTreeSet<Name>,
    answered: BTreeSet<Name>,
    /// The encoded filters.
    filters: Vec<Vec<u8>>,
    /// The addressed live members that have yet to answer. `None` unless the application tracks the answers.
    awaited: Option<BTreeSet<MemberId>>,
}

/// Who started one of our queries, and so gets the answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    Application(CommandId),
    /// An operation on the keys of all members. The query ends after `members` answers.
    Keys {
        command: CommandId,
        members: usize,
        changes: bool,
    },
    /// The node itself, to resolve a conflict about its name.
    NameConflict,
}

/// Where to send the answer to a query.
#[derive(Clone, Debug)]
pub(super) struct Return {
    pub(super) ltime: LamportTime,
    pub(super) id: u32,
    pub(super) address: SocketAddr,
    /// The name of the member that sent the query.
    pub(super) name: Name,
    pub(super) relay_factor: u8,
    pub(super) deadline: Instant,
    /// `None` if the asker does not confirm responses. Each is then sent once, and without delay.
    pub(super) pace: Option<Pace>,
}

#[derive(Debug)]
struct Pending {
    to: Return,
    answered: bool,
}

/// The identifiers of the received queries that have the same Lamport time.
#[derive(Debug, Default)]
struct Seen {
    ltime: LamportTime,
    ids: Vec<u32>,
}

impl Queries {
    pub(super) fn new() -> Self {
        Self {
            clock: LamportClock::started(),
            running: BTreeMap::new(),
            pending: BTreeMap::new(),
            last_id: 0,
            unconfirmed: Unconfirmed::default(),
            ring: Vec::new(),
            min_time: LamportTime(0),
            compiling_until: Instant::ZERO,
            broadcasts: BroadcastQueue::default(),
            answers: VecDeque::new(),
        }
    }

    pub(super) fn tell(&mut self, command: CommandId, answer: Reply) {
        self.answers.push_back((command, answer));
    }

    /// Panics if a query has no timer. Tests call this after each step.
    pub(crate) fn check(&self, timers: &crate::timers::Timers) {
        for (ltime, id) in self.running.keys() {
            assert!(timers.deadline(Timer::Query(*ltime, *id)).is_some(), "every query of ours ends");
        }
        for id in self.pending.keys() {
            assert!(timers.deadline(Timer::PendingQuery(*id)).is_some(), "every query of others ends");
        }
        self.unconfirmed.check(timers);
        assert!(self.pending.len() <= PENDING_MAX && self.answers.is_empty());
    }

    /// Who started each of our running queries.
    pub(super) fn askers(&self) -> impl Iterator<Item = Asker> {
        self.running.values().map(|running| running.asker)
    }
}

impl Serf {
    /// Sends a query. If the results are for the application, [`poll_answer`](Self::poll_answer) returns them.
    pub(crate) fn ask(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        query: &Query<'_>,
        asker: Asker,
    ) -> Result<(), QueryError> {
        if self.config.protocol < FIRST_WITH_QUERIES {
            return Err(QueryError::Unsupported);
        }
        let members = live_members(swim);
        let timeout = query.timeout.filter(|timeout| !timeout.is_zero()).unwrap_or_else(|| {
            // If gossip is off, its interval is zero. Use the interval of a LAN instead. With a timeout of zero, a
            // query about a name conflict would end before any member could answer, and we would lose our name.
            let interval = Some(swim.config().gossip_interval).filter(|interval| !interval.is_zero());
            let limit = retransmit_limit(self.config.query_timeout_mult, members);
            interval.unwrap_or(GOSSIP_INTERVAL).saturating_mul(limit)
        });
        let ltime = self.queries.clock.time();
        let mut id = new_id(cx);
        while self.queries.running.contains_key(&(ltime, id)) {
            id = new_id(cx);
        }
        let filters = self.encode_filters(query);
        let message = self.encode_query(cx, query, &filters, (ltime, id), timeout);
        let max = self.config.query_size_limit;
        if message.len() > max {
            return Err(QueryError::TooLarge { len: message.len(), max });
        }
        if !self.make_room_to_ask(cx, swim) {
            return Err(QueryError::Busy);
        }
        if let Asker::Keys { command, members, .. } = asker {
            self.queries.tell(command, Reply::Members(members));
        }
        let deadline = cx.now + timeout;
        let running = Running {
            asker,
            deadline,
            request_ack: query.request_ack,
            capacity: answers_max(members),
            acked: BTreeSet::new(),
            answered: BTreeSet::new(),
            filters,
            awaited: None,
        };
        self.queries.running.insert((ltime, id), running);
        cx.timers.arm(Timer::Query(ltime, id), deadline);
        // Handle the query ourselves, because it may be addressed to us as well.
        if let Ok(SerfMessage::Query(query)) = self.codec.decode_serf(&message) {
            (cx.packet.queries, cx.packet.relayed) = (0, false);
            self.handle_query(cx, swim, &query);
        }
        if broadcast(cx, swim, &message, Path::Local) == Reach::Partial {
            self.queue_query(cx, swim, &message);
        }
        Ok(())
    }

    /// If too many queries are running, ends the oldest one that the application has sent. Otherwise old queries could
    /// block new ones forever, because a timeout can be arbitrarily long, and the client that chose it may no longer
    /// exist. Returns whether there is room for another query.
    fn make_room_to_ask(&mut self, cx: &mut Cx<'_>, swim: &mut Swim) -> bool {
        if self.queries.running.len() < RUNNING_MAX {
            return true;
        }
        let mut running = self.queries.running.iter();
        let oldest = running.find(|(_, running)| matches!(running.asker, Asker::Application(_)));
        let Some(key) = oldest.map(|(key, _)| *key) else { return false };
        cx.timers.disarm(Timer::Query(key.0, key.1));
        cx.stats.queries_over_limit += 1;
        self.end_query(cx, swim, key);
        true
    }

    fn encode_filters(&self, query: &Query<'_>) -> Vec<Vec<u8>> {
        let mut filters = Vec::new();
        if !query.filter_nodes.is_empty() {
            let mut filter = Vec::new();
            self.codec.encode_node_filter(query.filter_nodes, &mut filter);
            filters.push(filter);
        }
        for (tag, expr) in query.filter_tags {
            let mut filter = Vec::new();
            self.codec.encode_tag_filter(tag.as_bytes(), expr.as_bytes(), &mut filter);
            filters.push(filter);
        }
        filters
    }

    fn encode_query(
        &self,
        cx: &Cx<'_>,
        query: &Query<'_>,
        filters: &[Vec<u8>],
        (ltime, id): (LamportTime, u32),
        timeout: Duration,
    ) -> Vec<u8> {
        let address = cx.roster.address(self.local);
        let query = serf::Query {
            ltime,
            id,
            ip: Some(address.ip()),
            port: address.port(),
            source_node: cx.roster.slot(self.local).name.as_bytes(),
            filters,
            flags: if query.request_ack { flag::ACK } else { 0 },
            relay_factor: query.relay_factor,
            timeout: i64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX),
            name: query.name,
            payload: query.payload.map(Bytes::from),
        };
        let mut message = Vec::new();
        self.codec.encode_serf_query(&query, &mut message);
        message
    }

    /// Handles an ack or an answer to one of our queries.
    pub(super) fn handle_query_response(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, response: &QueryResponse<'_>) {
        log_some!(cx, DEBUG, "query_response", member = Escaped(response.from), time = response.ltime);
        self.confirm(cx, swim, response);
        let key = (response.ltime, response.id);
        let ack = response.is_ack();
        let running = self.queries.running.get_mut(&key);
        let wanted = running.filter(|running| cx.now < running.deadline && (running.request_ack || !ack));
        let Some(running) = wanted else {
            if swim.protocol.is_native() && response.flags & Confirmation::OVERDUE != 0 {
                return; // An earlier copy may have come in time.
            }
            log_some!(cx, INFO, "query_response_unmatched", member = Escaped(response.from), time = response.ltime);
            cx.stats.query_responses_unmatched += 1;
            return;
        };
        let heard = if ack { &mut running.acked } else { &mut running.answered };
        if heard.contains(response.from) {
            cx.stats.query_duplicate_acks += u64::from(ack);
            cx.stats.query_duplicate_responses += u64::from(!ack);
            return;
        }
        if heard.len() >= running.capacity {
            log_some!(cx, WARN, "query_response_over_limit", member = Escaped(response.from), time = response.ltime);
            cx.stats.query_responses_over_limit += 1;
            return;
        }
        heard.insert(response.from.into());
        let heard = heard.len();
        cx.stats.query_acks += u64::from(ack);
        cx.stats.query_responses += u64::from(!ack);
        let (from, payload) = (Name::from(response.from), response.payload.as_deref().unwrap_or_default());
        let (asker, completion) = (running.asker, running.note_heard(cx, &from));
        match asker {
            Asker::Application(command) if ack => self.queries.tell(command, Reply::Ack { from }),
            Asker::Application(command) => {
                self.queries.tell(command, Reply::Response { from, payload: payload.into() });
            }
            Asker::Keys { command, members, .. } => {
                let answer = self.read_key_response(from, payload);
                self.queries.tell(command, answer);
                if heard >= members {
                    cx.timers.disarm(Timer::Query(key.0, key.1));
                    self.end_query(cx, swim, key);
                }
            }
            Asker::NameConflict => self.count_claim(cx, payload),
        }
        self.queries.answers.extend(completion);
    }

    /// Ends one of our queries at its deadline.
    pub(crate) fn on_query_timeout(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, ltime: LamportTime, id: u32) {
        self.end_query(cx, swim, (ltime, id));
    }

    fn end_query(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, key: (LamportTime, u32)) {
        let Some(running) = self.queries.running.remove(&key) else { return };
        match running.asker {
            Asker::Application(command) => self.queries.tell(command, Reply::Done(Ok(()))),
            Asker::Keys { command, .. } => {
                self.queries.tell(command, Reply::Done(Ok(())));
                self.next_key_command(cx, swim);
            }
            Asker::NameConflict => self.decide_conflict(cx),
        }
    }

    /// The next result of one of our queries.
    pub(crate) fn poll_answer(&mut self) -> Option<(CommandId, Reply)> {
        self.queries.answers.pop_front()
    }

    /// Queues a query for gossip. If the queue is full, the queries that were sent most often are dropped.
    pub(super) fn queue_query(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, message: &[u8]) {
        if !self.fits(cx, message) {
            return;
        }
        self.queries.broadcasts.insert_encoded(None, None, message);
        self.bound(cx, Queue::Queries);
        swim.gossip_events(cx);
    }
}

/// Number of members that are alive or suspected, including us (memberlist: NumMembers).
pub(super) fn live_members(swim: &Swim) -> usize {
    swim.active() + 1
}

/// A random id for a new query. It has 31 bits, as in HashiCorp's Serf.
fn new_id(cx: &mut Cx<'_>) -> u32 {
    cx.targets.below(1 << 31) as u32
}

/// Maximum number of acks to one query. The same maximum applies separately to answers. `members` is the number of
/// members when the query is sent.
///
/// In HashiCorp's Serf, the limit is `members`, and applies only to acks and answers that the application has not read
/// yet. Here, the limit applies to all acks or answers until the query ends, so it is higher, to leave room for members
/// that join in the meantime.
fn answers_max(members: usize) -> usize {
    members.saturating_mul(2).max(ANSWERS_MAX_MIN)
}

const ANSWERS_MAX_MIN: usize = 16;
/// Maximum number of our running queries. If we start another one, the application's oldest query ends.
const RUNNING_MAX: usize = 4096;
/// Gossip interval of the LAN profile. If gossip is off, the default timeouts of queries are multiples of this
/// interval.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(200);
/// First version of the Serf protocol that has queries.
const FIRST_WITH_QUERIES: u8 = 4;

/// The reason why a query was not sent. The error messages are those of HashiCorp's Serf, except for `Busy` and
/// `NotEnforced`.
///
/// ```
/// use swim_core::{Query, QueryError};
/// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
/// # use pair::*;
/// # let (mut now, mut a, mut b) = two();
///
/// let long = [b'x'; 2000];
/// let error = a.query(now, Query { name: &long, ..Query::default() }).unwrap_err();
/// assert!(matches!(error, QueryError::TooLarge { max: 1024, .. }));
/// assert_eq!(error.to_string(), "query exceeds limit of 1024 bytes");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueryError {
    /// The encoded query is longer than `query_size_limit`.
    TooLarge {
        /// The length of the encoded query in bytes.
        len: usize,
        /// The maximum length in bytes.
        max: usize,
    },
    /// The configured version of the Serf protocol has no queries.
    Unsupported,
    /// Too many key changes are waiting, or too many queries about keys are running.
    Busy,
    /// This node has keys, but still sends or accepts unencrypted packets. So anybody could read a key change, or
    /// request one. See [`verify_incoming`](crate::wire::Config::verify_incoming).
    NotEnforced,
}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max, .. } => write!(f, "query exceeds limit of {max} bytes"),
            Self::Unsupported => f.write_str("Feature not supported"),
            Self::Busy => f.write_str("too many changes of keys are waiting"),
            Self::NotEnforced => f.write_str(
                "encryption is not enforced (verify_incoming, verify_outgoing): finish switching it on, then change keys",
            ),
        }
    }
}

impl core::error::Error for QueryError {}

#[cfg(test)]
pub(super) mod tests;
