//! The open streams, with their deadlines and the bytes that they hold. `crowding.rs` keeps them within their limits.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::{CommandId, StreamId};
use crate::node::datagram::report_limit::{REFUSED_MAX, Reported};
use crate::node::input::StreamAction;
use crate::node::stream::budget::Budget;
use crate::node::stream::journal;
use crate::node::stream::role::Role;
use crate::rng::Rng;
use crate::time::Instant;
use crate::timers::{Timer, Timers};
use crate::wire::codec::Codec;
use crate::wire::frames::{Frame, FrameReader, Side};

/// The open streams.
#[derive(Debug)]
pub(in crate::node) struct Streams {
    pub(in crate::node) open: BTreeMap<StreamId, Stream>,
    /// Number of open streams that peers have dialled.
    pub(super) accepted: usize,
    /// Number of open streams that we dialled for application messages.
    messages: usize,
    /// Total number of bytes that are buffered for all streams: received but not yet decoded, waiting for a stream to
    /// open, or being written by the driver.
    pub(super) bytes: usize,
    pub(super) accepted_max: usize,
    pub(super) bytes_max: usize,
    pub(super) timeout: Duration,
    pub(super) budget: Budget,
    pub(super) journal_requests: journal::Requests,
    /// The peers about whose streams we have warned.
    pub(super) limited: Reported,
    /// Random numbers for the nonces of frames, and for challenges.
    pub(super) nonces: Rng,
}

#[derive(Debug)]
pub(in crate::node) struct Stream {
    pub(in crate::node) peer: SocketAddr,
    pub(in crate::node) role: Role,
    /// The wire format in which the peer sends, if it differs from ours and we may switch to it.
    pub(in crate::node) foreign: Option<Codec>,
    pub(in crate::node) reader: FrameReader,
    /// The peer's complete request, while it waits for the budget.
    pub(super) request: Option<Frame>,
    /// What the next greeting of the peer has to repeat, or 0 if we have not challenged it.
    pub(super) challenge: u64,
    /// The time from which the stream counts as idle. Only for accepted streams.
    pub(super) busy_until: Instant,
    /// When the stream was dialled or accepted.
    pub(super) began: Instant,
    /// When we last received bytes, or began to write. `None` until then.
    pub(super) moved: Option<Instant>,
    /// The message to send once the stream is open, if it is an application message or a request for values. Empty for
    /// all other streams, because their messages are encoded only when the stream opens.
    pending_message: Vec<u8>,
    /// Number of bytes that the driver is writing.
    pub(super) sending: usize,
    /// Whether the dial has succeeded and our message has been passed to the driver.
    pub(super) opened: bool,
    /// When [`Streams::stalled`] has first found the stream waiting for an answer.
    noticed: Option<Instant>,
    /// Whether to close the stream as soon as the driver has written the current data, because we have nothing more to
    /// send.
    pub(super) closing: bool,
}

impl Streams {
    /// The [bulk](Role::is_bulk) streams that have waited for an answer for this `time`, counted from the first call
    /// that found them waiting. Streams that have not opened yet count only `with_dials`.
    pub(in crate::node) fn stalled(
        &mut self,
        now: Instant,
        time: Duration,
        with_dials: bool,
    ) -> Vec<(StreamId, SocketAddr)> {
        let mut stalled = Vec::new();
        for (id, stream) in &mut self.open {
            if stream.role.is_bulk() && (stream.opened || with_dials) {
                let since = *stream.noticed.get_or_insert(now);
                if now - since >= time {
                    stalled.push((*id, stream.peer));
                }
            }
        }
        stalled
    }

    pub(in crate::node) fn new(accepted_max: usize, bytes_max: usize, timeout: Duration, nonces: Rng) -> Self {
        Self {
            open: BTreeMap::new(),
            accepted: 0,
            messages: 0,
            bytes: 0,
            accepted_max,
            bytes_max,
            timeout,
            budget: Budget::default(),
            journal_requests: journal::Requests::default(),
            limited: Reported::new(REFUSED_MAX),
            nonces,
        }
    }

    /// Takes a stream that a peer has dialled. There must be a [place](Self::make_place) for it.
    pub(super) fn accept(&mut self, cx: &mut Cx<'_>, from: SocketAddr) -> StreamId {
        let id = self.insert(cx.outbox.streams.next_id(), from, Role::Accepted, cx.now);
        cx.timers.arm(Timer::Stream(id), cx.now + self.timeout);
        id
    }

    /// Asks the driver to open a stream.
    pub(super) fn dial(&mut self, cx: &mut Cx<'_>, peer: SocketAddr, role: Role, deadline: Instant) -> StreamId {
        let id = self.insert(cx.outbox.streams.next_id(), peer, role, cx.now);
        cx.timers.arm(Timer::Stream(id), deadline);
        cx.outbox.streams.push(StreamAction::Open { id, peer });
        id
    }

    /// Opens a stream, and keeps `message` to send it once the stream is open.
    pub(in crate::node) fn start_request(
        &mut self,
        cx: &mut Cx<'_>,
        peer: SocketAddr,
        role: Role,
        deadline: Instant,
        message: Vec<u8>,
    ) {
        let id = self.dial(cx, peer, role, deadline);
        if let Some(stream) = self.open.get_mut(&id) {
            self.bytes += message.len();
            stream.pending_message = message;
        }
    }

    /// Opens a stream for an encoded application message. Returns false if too many messages or bytes are already on
    /// their way.
    pub(in crate::node) fn start_message(
        &mut self,
        cx: &mut Cx<'_>,
        peer: SocketAddr,
        command: CommandId,
        message: Vec<u8>,
    ) -> bool {
        if self.messages >= MESSAGES_MAX || !self.has_room_for_message() {
            return false;
        }
        self.start_request(cx, peer, Role::Message(command), cx.now + self.timeout, message);
        true
    }

    /// Passes `data` to the driver. There must be [space](Self::make_space) for it. `closing` marks our last data.
    pub(super) fn write(&mut self, cx: &mut Cx<'_>, id: StreamId, data: Vec<u8>, closing: bool) {
        let Some(stream) = self.open.get_mut(&id) else { return };
        stream.note_sending(cx.now, data.len());
        stream.sending = data.len();
        stream.closing = closing;
        self.bytes += data.len();
        cx.stats.stream_bytes_sent += data.len() as u64;
        cx.outbox.streams.push(StreamAction::Send { id, data });
    }

    /// Ends a stream at once. Returns its role, so that the mechanism that has dialled it can be told.
    pub(super) fn abort(&mut self, cx: &mut Cx<'_>, id: StreamId) -> Option<Role> {
        cx.timers.disarm(Timer::Stream(id));
        let stream = self.remove(id)?;
        cx.outbox.streams.push(StreamAction::Abort { id });
        Some(stream.role)
    }

    fn insert(&mut self, id: StreamId, peer: SocketAddr, role: Role, now: Instant) -> StreamId {
        let from = if role == Role::Accepted { Side::Dialler } else { Side::Acceptor };
        let stream = Stream {
            peer,
            role,
            foreign: None,
            reader: FrameReader::new(from),
            request: None,
            challenge: 0,
            busy_until: now,
            began: now,
            moved: None,
            pending_message: Vec::new(),
            sending: 0,
            opened: false,
            noticed: None,
            closing: false,
        };
        self.open.insert(id, stream);
        self.accepted += usize::from(role == Role::Accepted);
        self.messages += usize::from(matches!(role, Role::Message(_)));
        id
    }

    pub(super) fn remove(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.open.remove(&id)?;
        self.accepted -= usize::from(stream.role == Role::Accepted);
        self.messages -= usize::from(matches!(stream.role, Role::Message(_)));
        self.bytes -= stream.held();
        if stream.request.is_some() {
            self.budget.forget(id);
        }
        Some(stream)
    }

    pub(super) fn keep_request(&mut self, id: StreamId, request: Frame) {
        if let Some(stream) = self.open.get_mut(&id) {
            self.bytes += request.len();
            stream.request = Some(request);
        }
    }

    pub(super) fn take_request(&mut self, id: StreamId) -> Option<Frame> {
        self.budget.forget(id);
        let request = self.open.get_mut(&id)?.request.take()?;
        self.bytes -= request.len();
        Some(request)
    }

    pub(super) fn take_pending_message(&mut self, id: StreamId) -> Vec<u8> {
        let Some(stream) = self.open.get_mut(&id) else { return Vec::new() };
        let pending_message = core::mem::take(&mut stream.pending_message);
        self.bytes -= pending_message.len();
        pending_message
    }

    pub(in crate::node) fn check(&self, timers: &Timers) {
        let bytes: usize = self.open.values().map(Stream::held).sum();
        assert_eq!(bytes, self.bytes, "every byte is accounted for");
        assert!(self.open.keys().all(|id| timers.deadline(Timer::Stream(*id)).is_some()), "every stream has its timer");
        assert_eq!(self.open.values().filter(|stream| stream.role == Role::Accepted).count(), self.accepted);
        let waiting = self.open.values().filter(|stream| stream.request.is_some()).count();
        assert_eq!(waiting, self.budget.waiting());
        assert!(waiting <= self.accepted_max, "{waiting} requests wait");
        assert!(waiting == 0 || timers.deadline(Timer::Budget).is_some(), "waiting requests get their turn");
        let messages = self.open.values().filter(|stream| matches!(stream.role, Role::Message(_))).count();
        assert_eq!(messages, self.messages);
        assert!(messages <= MESSAGES_MAX, "{messages} messages are under way");
    }
}

impl Stream {
    /// Number of bytes that are buffered for this stream.
    pub(super) fn held(&self) -> usize {
        self.received() + self.pending_message.len() + self.sending
    }

    /// Number of bytes from the peer that have not been handled yet.
    pub(super) fn received(&self) -> usize {
        self.reader.buffered() + self.request.as_ref().map_or(0, Frame::len)
    }
}

/// Maximum number of streams for application messages that we keep open at the same time.
const MESSAGES_MAX: usize = 128;
