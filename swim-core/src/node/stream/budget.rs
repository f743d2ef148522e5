//! The *budget*: the share of processor time that requests on accepted streams get (docs/protocol/paths.md 5).
//!
//! The core has no clock, so it estimates the time from the bytes and items that it has handled. While the budget is
//! spent, cheap messages are still handled at once, and expensive requests wait for their turn. They wait decrypted but
//! still compressed, so they hold no more memory than their sender has sent.

use alloc::collections::VecDeque;
use core::net::SocketAddr;
use core::time::Duration;

use crate::ids::StreamId;
use crate::node::stream::limit::Source;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::frames::Frame;
use crate::wire::message::{FromCluster, StreamMessage, kind};
use crate::wire::serf;

#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// When the work done so far will have been earned. Each piece of work moves this on by [`ONE_IN`] times its
    /// estimated duration, and requests wait while it is too far in the future.
    earned_at: Instant,
    /// The same, but only for reading long requests.
    long_earned_at: Instant,
    /// The requests that wait, the oldest first. Their frames are in their streams.
    waiting: VecDeque<Waiting>,
    /// Whether the next turn goes by rank. Every other one goes to the oldest request, so that none starves.
    is_turn_of_best: bool,
    /// The authentication tags of the latest encrypted requests.
    seen: VecDeque<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    id: StreamId,
    source: Source,
    class: Class,
}

/// The kind of a request, as far as it can be told cheaply. An earlier variant ranks before a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// The state of a node that knows only itself, or an identity check that has a brief answer.
    Join,
    /// Any other short request, as for the member list, for values or for events.
    Short,
    Long,
}

/// Work that a request has caused. Messages that never wait must cost nothing, or a flood of them would starve the
/// others.
#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    /// So many bytes were decompressed.
    Unpacked(Codec, usize),
    /// A full state was read and merged, and our `members` were gone through for the answer.
    State { codec: Codec, len: usize, items: usize, members: usize },
    /// Another request of this length was handled, such as one for values or events.
    Fetch(usize),
    /// An answer was encoded, compressed and encrypted.
    Answer { len: usize, is_lzw: bool },
}

impl Work {
    /// The estimated processor time. The prices are fitted to a release build on x86-64: send one kind of encrypted
    /// request to a node until one has to wait, and read the thread's processor time.
    fn time(self) -> Duration {
        let nanos = |count: usize, each: u64| (count as u64).saturating_mul(each);
        Duration::from_nanos(match self {
            Self::Unpacked(_, ..=SHORT_MAX) | Self::Answer { len: ..=ACK_MAX, .. } => 0,
            Self::Unpacked(Codec::Native, len) => nanos(len, 1),
            Self::Unpacked(Codec::Serf, len) => nanos(len, 4),
            Self::State { codec, len, items, members } => {
                // In msgpack each byte can be a value of its own, and nested values are gone through several times.
                let bytes = nanos(len, if codec == Codec::Serf { 60 } else { 5 });
                10_000 + bytes + nanos(items, 200) + nanos(members, 30)
            }
            Self::Fetch(len) => 10_000 + nanos(len, 20),
            Self::Answer { len, is_lzw } => nanos(len, if is_lzw { 16 } else { 4 }),
        })
    }
}

impl Budget {
    pub(super) fn spend(&mut self, now: Instant, work: Work) {
        self.earned_at = self.earned_at.max(now) + work.time() * ONE_IN;
        if let Work::Unpacked(_, len) | Work::State { len, .. } | Work::Fetch(len) = work
            && len > SHORT_MAX
        {
            self.long_earned_at = self.long_earned_at.max(now) + work.time() * ONE_IN;
        }
    }

    /// Whether a frame with this tag has come before. No sender uses a nonce twice, so it is a recording.
    pub(super) fn is_replay(&mut self, tag: u64) -> bool {
        if self.seen.contains(&tag) {
            return true;
        }
        if self.seen.len() == SEEN_MAX {
            self.seen.pop_front();
        }
        self.seen.push_back(tag);
        false
    }

    pub(super) fn forget(&mut self, id: StreamId) {
        self.waiting.retain(|waiting| waiting.id != id);
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Lets the request in `frame` wait if it has to, and returns whether it does.
    pub(super) fn delays(
        &mut self,
        now: Instant,
        (id, peer): (StreamId, SocketAddr),
        codec: Codec,
        frame: &Frame,
    ) -> bool {
        let is_turn_due = self.next_turn(now) == Some(Duration::ZERO);
        let must_wait = |class| is_turn_due || !self.delay(now, class).is_zero();
        // Usually not even a long request has to wait, and then we need not decompress this one to classify it.
        if !must_wait(Class::Long) {
            return false;
        }
        let Some(class) = Class::of(codec, frame).filter(|class| must_wait(*class)) else { return false };
        self.waiting.push_back(Waiting { id, source: Source::of(peer), class });
        true
    }

    /// The waiting request with the worst rank.
    pub(super) fn last(&self) -> Option<StreamId> {
        self.ranked().max().map(|(_, id)| id)
    }

    /// How long it takes until the budget allows a request of this class.
    fn delay(&self, now: Instant, class: Class) -> Duration {
        let delay = |earned_at: Instant, saved_max| (earned_at.max(now) - now).saturating_sub(saved_max * ONE_IN);
        let long = if class == Class::Long { delay(self.long_earned_at, LONG_SAVED_MAX) } else { Duration::ZERO };
        delay(self.earned_at, SAVED_MAX).max(long)
    }

    /// How long it takes until the next turn. `None` if no request waits.
    pub(super) fn next_turn(&self, now: Instant) -> Option<Duration> {
        self.waiting.iter().map(|waiting| waiting.class).min().map(|class| self.delay(now, class))
    }

    /// The rank and the stream of each waiting request. The lowest rank goes first. Ranks compare the number of waiting
    /// requests from the same source, then the class, and then the place in the queue.
    fn ranked(&self) -> impl Iterator<Item = ((usize, Class, usize), StreamId)> {
        let loads = Source::totals(self.waiting.iter().map(|waiting| (waiting.source, 1)));
        self.waiting.iter().enumerate().map(move |(place, it)| ((loads[&it.source], it.class, place), it.id))
    }

    /// The request whose turn it is, among those that the budget allows.
    pub(super) fn next(&mut self, now: Instant) -> Option<StreamId> {
        let allowed = self.ranked().filter(|((_, class, _), _)| self.delay(now, *class).is_zero());
        let (_, id) = if self.is_turn_of_best { allowed.min() } else { allowed.min_by_key(|((.., place), _)| *place) }?;
        self.is_turn_of_best = !self.is_turn_of_best;
        Some(id)
    }
}

impl Class {
    /// `None` for a message that is cheap to handle, such as a ping, a greeting or a short direct message.
    fn of(codec: Codec, frame: &Frame) -> Option<Self> {
        let Some(message) = frame.glance(SHORT_MAX) else { return Some(Self::Long) };
        if message.first() == Some(&kind::PUSH_PULL) {
            let is_brief = || FromCluster::read(codec, &message).seeding.is_some_and(|it| it.wants_seeds_only);
            let entries = codec.push_pull_entries(&message);
            let is_join = entries == 1 || (entries == 0 && is_brief());
            return Some(if is_join { Self::Join } else { Self::Short });
        }
        let Ok(StreamMessage::User(bytes)) = codec.decode_stream(&message) else { return None };
        (bytes.first() != Some(&serf::kind::DIRECT)).then_some(Self::Short)
    }
}

/// Requests get at most `1 / ONE_IN` of the processor's time in the long run.
const ONE_IN: u32 = 4;
/// How much processor time can be saved up, for many nodes that join at once.
const SAVED_MAX: Duration = Duration::from_secs(2);
/// The same for long requests. Their sender decides what they cost, so two seconds of them could come in one piece.
const LONG_SAVED_MAX: Duration = Duration::from_millis(100);
/// Maximum length of a short request, in bytes. The state of a new node with the longest tags fits.
const SHORT_MAX: usize = 8 << 10;
/// Maximum length of the answer to a ping or to a direct message, in bytes.
const ACK_MAX: usize = 32;
/// Number of requests whose tags are remembered.
const SEEN_MAX: usize = 4096;
