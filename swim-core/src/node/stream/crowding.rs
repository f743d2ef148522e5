//! Chooses the accepted stream that has to go when there is no room for another one, or for more bytes
//! (docs/protocol/paths.md 5).
//!
//! Nothing is known about a peer until its message is complete. If newcomers were refused, an outsider could keep all
//! places by doing nothing. So a stream is judged by what its source holds, and by how long it has been idle.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::StreamId;
use crate::log::log;
use crate::node::stream::limit::{Limit, Source};
use crate::node::stream::role::Role;
use crate::node::stream::table::{Stream, Streams};
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::codec::Codec;
use crate::wire::frames::Frame;

impl Stream {
    /// Counts `len` received bytes as progress. They move `busy_until` on by their [`transfer_time`], but not beyond
    /// `now`. So a peer that sends slowly becomes idle, and one that sends quickly cannot save up time.
    pub(super) fn note_received(&mut self, now: Instant, len: usize) {
        self.moved = Some(now);
        self.busy_until = (self.busy_until + transfer_time(len)).min(now).max(self.busy_until);
    }

    /// Gives the peer time to read `len` bytes, and to react.
    pub(super) fn note_sending(&mut self, now: Instant, len: usize) {
        self.moved = Some(now);
        self.busy_until = now + transfer_time(len) + REACTION;
    }

    /// For how many whole seconds the stream has been idle.
    fn idle(&self, now: Instant) -> usize {
        usize::try_from(now.saturating_duration_since(self.busy_until).as_secs()).unwrap_or(usize::MAX)
    }
}

impl Streams {
    /// The accepted streams of the source that holds the most, or of all sources that share the maximum. The stream
    /// that has been idle longest comes first. What a stream `holds` counts once more for each second that it has been
    /// idle.
    fn of_greediest(&self, now: Instant, holds: impl Fn(StreamId, &Stream) -> usize) -> Vec<(StreamId, &Stream)> {
        let accepted = self.open.iter().filter(|(id, it)| it.role == Role::Accepted && holds(**id, it) > 0);
        let mut streams: Vec<_> = accepted.map(|(id, stream)| (*id, stream)).collect();

        let weight = |id, stream: &Stream| holds(id, stream).saturating_mul(stream.idle(now).saturating_add(1));
        let totals = Source::totals(streams.iter().map(|(id, it)| (Source::of(it.peer), weight(*id, it))));

        let most = totals.values().max();
        streams.retain(|(_, stream)| totals.get(&Source::of(stream.peer)) == most);
        streams.sort_by_key(|(_, stream)| stream.busy_until);
        streams
    }

    /// The stream that gives its place to a new one. If none is idle, it is the middle one: the older half can finish
    /// however many nodes dial, and a new stream outlasts half as many dials as there are places.
    fn to_replace(&self, now: Instant) -> Option<StreamId> {
        let streams = self.of_greediest(now, |_, stream| usize::from(stream.request.is_none()));
        let idle = streams.first().filter(|(_, stream)| stream.idle(now) > 0);
        idle.or(streams.get(streams.len().div_ceil(2))).map(|(id, _)| *id)
    }

    /// The stream that gives up its bytes so that `id` can hold `len` more: an idle one, or else the longest.
    fn to_empty(&self, now: Instant, id: StreamId, len: usize) -> StreamId {
        // If only the half for requests is full, answers are not in the way.
        let is_full = self.bytes.saturating_add(len) > self.bytes_max;
        let held: fn(&Stream) -> usize = if is_full { Stream::held } else { Stream::received };
        let max = if is_full { self.bytes_max } else { self.bytes_max / 2 };
        let Some(own) = self.open.get(&id).filter(|own| held(own) + len <= max) else { return id };

        let holds = |other, stream: &Stream| held(stream) + if other == id { len } else { 0 };
        let streams = self.of_greediest(now, holds);
        let idle = streams.first().filter(|(_, stream)| stream.idle(now) > 0);
        let longest = streams.iter().max_by_key(|(other, stream)| holds(*other, stream));
        // A busy stream of the same IP address gives way only if it is longer than this one would become.
        let longest = longest.filter(|(_, it)| it.peer.ip() != own.peer.ip() || held(it) > held(own) + len);
        idle.or(longest).map_or(id, |(other, _)| *other)
    }

    /// Whether all streams may hold `len` more bytes. `is_request` says that they arrive on an accepted stream.
    ///
    /// A message can be decrypted only when it is complete, so outsiders can make us buffer incomplete messages.
    /// Requests may therefore take up only half of `bytes_max`. The rest is for our answers and the streams that we
    /// open.
    fn has_room(&self, is_request: bool, len: usize) -> bool {
        let bytes = self.bytes.saturating_add(len);
        let half = self.bytes_max / 2;
        if !is_request || bytes <= half {
            return bytes <= self.bytes_max;
        }
        bytes <= self.bytes_max && self.request_bytes() + len <= half
    }

    /// Whether another application message may be sent: half of `bytes_max` is reserved for the membership protocol.
    /// Requests do not count, because outsiders can send them, and their streams are closed if room is needed.
    pub(super) fn has_room_for_message(&self) -> bool {
        self.bytes <= self.bytes_max / 2 || self.bytes - self.request_bytes() <= self.bytes_max / 2
    }

    fn request_bytes(&self) -> usize {
        self.open.values().filter(|stream| stream.role == Role::Accepted).map(Stream::received).sum()
    }

    /// Makes room for a stream from `peer`. Returns false if there is none.
    pub(super) fn make_place(&mut self, cx: &mut Cx<'_>, peer: SocketAddr) -> bool {
        if self.accepted - self.budget.waiting() < self.accepted_max {
            return true;
        }
        let replaced = self.to_replace(cx.now);
        match replaced {
            Some(id) => self.turn_away(cx, id, Limit::Streams),
            None => self.note_limit(cx, peer, Limit::Streams),
        }
        replaced.is_some()
    }

    /// Makes room for `len` more bytes of the stream `id`. Returns false if this stream itself has to go. The caller
    /// then aborts it, because a mechanism may be waiting for it.
    pub(super) fn make_space(&mut self, cx: &mut Cx<'_>, id: StreamId, is_request: bool, len: usize) -> bool {
        while !self.has_room(is_request, len) {
            let emptied = self.to_empty(cx.now, id, len);
            if emptied == id {
                if let Some(stream) = self.open.get(&id) {
                    self.note_limit(cx, stream.peer, Limit::Bytes);
                }
                return false;
            }
            self.turn_away(cx, emptied, Limit::Bytes);
        }
        true
    }

    /// Returns the request on an accepted stream if it may be handled now. Otherwise it waits, or is dropped.
    pub(super) fn admit(
        &mut self,
        cx: &mut Cx<'_>,
        (id, peer): (StreamId, SocketAddr),
        codec: Codec,
        frame: Frame,
    ) -> Option<Frame> {
        if frame.tag().is_some_and(|tag| self.budget.is_replay(tag)) {
            self.turn_away(cx, id, Limit::Replay);
            return None;
        }
        if !self.budget.delays(cx.now, (id, peer), codec, &frame) {
            return Some(frame);
        }

        self.keep_request(id, frame);
        if self.budget.waiting() > self.accepted_max
            && let Some(last) = self.budget.last()
        {
            self.turn_away(cx, last, Limit::Requests);
        } else {
            self.note_limit(cx, peer, Limit::Time);
        }
        if let Some(delay) = self.budget.next_turn(cx.now) {
            cx.timers.arm(Timer::Budget, cx.now + delay);
        }
        None
    }

    /// Closes an accepted stream because of a limit. No mechanism waits for such a stream.
    pub(super) fn turn_away(&mut self, cx: &mut Cx<'_>, id: StreamId, limit: Limit) {
        if let Some(stream) = self.open.get(&id) {
            debug_assert_eq!(stream.role, Role::Accepted);
            self.note_limit(cx, stream.peer, limit);
            self.abort(cx, id);
        }
    }

    /// Counts that a limit has hit a stream from `peer`, and warns once a minute for each address.
    pub(super) fn note_limit(&mut self, cx: &mut Cx<'_>, peer: SocketAddr, limit: Limit) {
        let stats = &mut *cx.stats;
        let (counter, cause) = match limit {
            Limit::Streams => (&mut stats.streams_over_limit, "too many streams are open"),
            Limit::Bytes => (&mut stats.stream_bytes_over_limit, "streams hold too many bytes"),
            Limit::Time => (&mut stats.stream_requests_delayed, "requests take too much CPU time"),
            Limit::Requests => (&mut stats.stream_requests_over_limit, "too many requests are waiting"),
            Limit::Items => (&mut stats.state_items_over_limit, "a full state has too many items for its length"),
            Limit::Replay => (&mut stats.stream_replays, "a recorded request was sent again"),
        };
        *counter += 1;
        if !self.limited.should_report(cx.now, peer.ip()) {
            return;
        }
        let setting = match limit {
            Limit::Streams | Limit::Requests => Some("streams_max"),
            Limit::Bytes => Some("stream_bytes_max"),
            Limit::Time | Limit::Items | Limit::Replay => None,
        };
        match setting {
            Some(setting) => log!(cx, WARN, "streams_limited", peer = peer, cause = cause, setting = setting),
            None => log!(cx, WARN, "streams_limited", peer = peer, cause = cause),
        }
    }
}

/// How long `len` bytes take at 100 kB/s. A stream that is slower counts as partly idle.
fn transfer_time(len: usize) -> Duration {
    Duration::from_micros((len as u64).saturating_mul(10))
}

/// The time that a peer gets to react to our message before its stream counts as idle: a long round trip.
const REACTION: Duration = Duration::from_millis(500);
