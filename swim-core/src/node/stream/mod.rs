//! Conversations over streams: one message in each direction, then the stream ends (`docs/protocol/memberlist-wire.md`,
//! section 14).
//!
//! This file keeps the open streams, their bounds and their timers. Read `role.rs` first, which says what a stream can
//! be for.
//!
//! - `crowding.rs` chooses the accepted stream that has to go when one of the limits of `limit.rs` is reached.
//! - `budget.rs` makes expensive requests wait when they have had their share of processor time.
//! - `dispatch.rs` passes each complete message to the code for the stream's role.
//! - `dialler.rs` classifies a node that sends us its full state.
//! - `dial.rs` starts full state exchanges, and `push_pull.rs` encodes and merges the states.
//! - `verify.rs` checks the identity of a node first, if it may belong to another cluster.
//! - `negotiation.rs` finds the wire format of the cluster.
//! - `request.rs` carries a request and its answer, such as those of `fetch.rs` for the values of other members.
//! - `journal.rs` fetches parts of other members' journals, and shares ours.
//! - `tunnel.rs` connects the node to its tunnels, the only streams that stay open.
//! - `segments.rs` connects it to the segments that carry all streams if there is no TCP.

mod budget;
mod crowding;
pub(super) mod dial;
mod dialler;
mod dispatch;
pub(super) mod fetch;
mod journal;
mod limit;
pub(super) mod negotiation;
mod push_pull;
pub(super) mod request;
pub(super) mod role;
mod segments;
pub(super) mod tunnel;
mod verify;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::ids::{CommandId, SequenceNumber, StreamId};
use crate::log::{log, log_some};
use crate::node::Core;
use crate::node::datagram::report_limit::{REFUSED_MAX, Reported, as_datagram_error};
use crate::node::input::{ExchangeError, StreamAction, StreamFailure, StreamInput};
use crate::node::stream::budget::{Budget, Work};
use crate::node::stream::role::{Dial, Initiator, Purpose, Role};
use crate::node::trace::tap::Content;
use crate::swim::Exchange;
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::codec::Codec;
use crate::wire::envelope::Envelope;
use crate::wire::framing::{Frame, FrameReader, Side, StreamError, frame};
use crate::wire::tunnel::Greeting;

/// The open streams.
#[derive(Debug)]
pub(super) struct Streams {
    pub(super) open: BTreeMap<StreamId, Stream>,
    /// Number of open streams that peers have dialled.
    accepted: usize,
    /// Number of open streams that we dialled for application messages.
    messages: usize,
    /// Total number of bytes that are buffered for all streams: received but not yet decoded, waiting for a stream to
    /// open, or being written by the driver.
    bytes: usize,
    accepted_max: usize,
    bytes_max: usize,
    timeout: Duration,
    budget: Budget,
    journal_requests: journal::Requests,
    /// The peers about whose streams we have warned.
    limited: Reported,
}

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) peer: SocketAddr,
    pub(super) role: Role,
    /// The wire format in which the peer sends, if it differs from ours and we may switch to it.
    pub(super) foreign: Option<Codec>,
    pub(super) reader: FrameReader,
    /// The peer's complete request, while it waits for the budget.
    request: Option<Frame>,
    /// What the next greeting of the peer has to repeat, or 0 if we have not challenged it.
    challenge: u64,
    /// The time from which the stream counts as idle. Only for accepted streams.
    busy_until: Instant,
    /// The message to send once the stream is open, if it is an application message or a request for values. Empty for
    /// all other streams, because their messages are encoded only when the stream opens.
    pending_message: Vec<u8>,
    /// Number of bytes that the driver is writing.
    sending: usize,
    /// Whether the dial has succeeded and our message has been passed to the driver.
    opened: bool,
    /// When [`Streams::stalled`] has first found the stream waiting for an answer.
    noticed: Option<Instant>,
    /// Whether to close the stream as soon as the driver has written the current data, because we have nothing more to
    /// send.
    closing: bool,
}

impl Streams {
    /// The [bulk](Role::is_bulk) streams that have waited for an answer for this `time`, counted from the first call
    /// that found them waiting. Streams that have not opened yet count only `with_dials`.
    pub(super) fn stalled(&mut self, now: Instant, time: Duration, with_dials: bool) -> Vec<(StreamId, SocketAddr)> {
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

    pub(super) fn new(accepted_max: usize, bytes_max: usize, timeout: Duration) -> Self {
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
        }
    }

    fn insert(&mut self, id: StreamId, peer: SocketAddr, role: Role, busy_until: Instant) -> StreamId {
        let from = if role == Role::Accepted { Side::Dialler } else { Side::Acceptor };
        let stream = Stream {
            peer,
            role,
            foreign: None,
            reader: FrameReader::new(from),
            request: None,
            challenge: 0,
            busy_until,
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

    fn remove(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.open.remove(&id)?;
        self.accepted -= usize::from(stream.role == Role::Accepted);
        self.messages -= usize::from(matches!(stream.role, Role::Message(_)));
        self.bytes -= stream.held();
        if stream.request.is_some() {
            self.budget.forget(id);
        }
        Some(stream)
    }

    fn keep_request(&mut self, id: StreamId, request: Frame) {
        if let Some(stream) = self.open.get_mut(&id) {
            self.bytes += request.len();
            stream.request = Some(request);
        }
    }

    fn take_request(&mut self, id: StreamId) -> Option<Frame> {
        self.budget.forget(id);
        let request = self.open.get_mut(&id)?.request.take()?;
        self.bytes -= request.len();
        Some(request)
    }

    fn take_pending_message(&mut self, id: StreamId) -> Vec<u8> {
        let Some(stream) = self.open.get_mut(&id) else { return Vec::new() };
        let pending_message = core::mem::take(&mut stream.pending_message);
        self.bytes -= pending_message.len();
        pending_message
    }

    pub(super) fn check(&self, timers: &crate::timers::Timers) {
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
    fn held(&self) -> usize {
        self.received() + self.pending_message.len() + self.sending
    }

    /// Number of bytes from the peer that have not been handled yet.
    fn received(&self) -> usize {
        self.reader.buffered() + self.request.as_ref().map_or(0, Frame::len)
    }
}

impl Core {
    pub(super) fn accept_stream(&mut self, now: Instant, from: SocketAddr) -> Option<StreamId> {
        if !self.make_place(now, from) {
            return None;
        }
        let id = self.streams.insert(self.outbox.streams.next_id(), from, Role::Accepted, now);
        self.timers.arm(Timer::Stream(id), now + self.streams.timeout);
        Some(id)
    }

    /// Opens a stream that the SWIM layer has requested.
    #[inline(never)] // see `Core::settle`
    pub(super) fn start_exchange(&mut self, now: Instant, exchange: Exchange) {
        match exchange {
            Exchange::Probe { seq, target } => {
                // The stream timeout would be too long, so give up when the running probe ends. If no probe is running,
                // the member is being pinged until it answers (`swim/detector/witness/mod.rs`). In that case, give up
                // after the time for which a member may be silent without being declared dead.
                let end = self.timers.deadline(Timer::ProbeEnd).unwrap_or(now + self.swim.stall_tolerance());
                self.open_stream(self.roster.address(target), Role::Probe(seq), end);
            }
            Exchange::Check { seq, peer } => {
                self.open_stream(peer, Role::Probe(seq), now + self.swim.stall_tolerance());
            }
            Exchange::PortCheck { seq, peer } => self.check_port(now, seq, peer),
            Exchange::GiveUp { peer, after } => {
                let (mut cx, _, tunnels) = self.tunnel_parts(now);
                tunnels.give_up(&mut cx, peer, after);
            }
            Exchange::PushPull { peer, join: false } => self.dial(now, Dial::new(Initiator::AntiEntropy, peer)),
            Exchange::PushPull { peer, join: true } => self.reconnect(now, peer),
        }
    }

    /// Opens a stream for an encoded application message. Returns false if too many messages or bytes are already on
    /// their way.
    pub(super) fn start_message(
        &mut self,
        now: Instant,
        peer: SocketAddr,
        command: CommandId,
        message: Vec<u8>,
    ) -> bool {
        if self.streams.messages >= MESSAGES_MAX || !self.streams.has_room_for_message() {
            return false;
        }
        self.start_request(peer, Role::Message(command), now + self.streams.timeout, message);
        true
    }

    /// Opens a stream, and sends `message` once it is open.
    pub(crate) fn start_request(&mut self, peer: SocketAddr, role: Role, deadline: Instant, message: Vec<u8>) {
        let id = self.open_stream(peer, role, deadline);
        if let Some(stream) = self.streams.open.get_mut(&id) {
            self.streams.bytes += message.len();
            stream.pending_message = message;
        }
    }

    /// Dials a member only to learn whether its port refuses.
    fn check_port(&mut self, now: Instant, seq: SequenceNumber, peer: SocketAddr) {
        let checks = self.streams.open.values().filter(|stream| matches!(stream.role, Role::PortCheck(_)));
        if checks.count() >= PORT_CHECKS_MAX {
            self.stats.streams_over_limit += 1;
        } else {
            let timeout = PORT_CHECK_TIMEOUT + self.swim.dissemination.rto() * 2;
            self.open_stream(peer, Role::PortCheck(seq), now + timeout);
        }
    }

    pub(super) fn open_stream(&mut self, peer: SocketAddr, role: Role, deadline: Instant) -> StreamId {
        let id = self.streams.insert(self.outbox.streams.next_id(), peer, role, deadline);
        self.timers.arm(Timer::Stream(id), deadline);
        self.outbox.streams.push(StreamAction::Open { id, peer });
        id
    }

    /// Handles what the driver reports about a stream. If the stream has become a tunnel, returns its first bytes.
    pub(super) fn handle_stream<'a>(
        &mut self,
        envelope: &Envelope,
        now: Instant,
        id: StreamId,
        input: StreamInput<'a>,
    ) -> Option<&'a [u8]> {
        let stream = self.streams.open.get_mut(&id)?;
        let role = stream.role;
        match input {
            StreamInput::Opened => {
                if !stream.opened {
                    stream.opened = true;
                    if let Role::Probe(seq) = role
                        && let Some(member) = self.swim.detector.target(seq)
                    {
                        log!(self, DEBUG, "probe_connected", member = self.roster.slot(member).name);
                    }
                    self.stream_opened(envelope, now, id, role);
                }
            }
            StreamInput::Data(data) => return self.stream_data(envelope, now, id, data),
            StreamInput::Sent => {
                self.streams.bytes -= core::mem::take(&mut stream.sending);
                if stream.closing {
                    self.finish(id);
                } else if let Role::PushPull { .. } | Role::Message(_) | Role::Fetch(_) = role {
                    self.timers.arm(Timer::Stream(id), now + self.streams.timeout);
                }
            }
            StreamInput::Finished => {
                // This is not an error while its request waits or our answer is being written: the dialler may already
                // have closed its half of the stream, because it has sent its only message.
                if !stream.closing && stream.request.is_none() {
                    self.abort(now, id, ExchangeError::Closed);
                }
            }
            StreamInput::Failed(failure) => {
                self.on_io_failure(now, id, failure);
            }
        }
        None
    }

    /// Buffers received bytes, and handles the message once it is complete. Returns the first bytes of a new tunnel.
    fn stream_data<'a>(&mut self, envelope: &Envelope, now: Instant, id: StreamId, data: &'a [u8]) -> Option<&'a [u8]> {
        let stream = self.streams.open.get(&id)?;
        self.stats.stream_bytes_received += data.len() as u64;
        let Stream { peer, role, .. } = *stream;
        // A stream carries one message in each direction, so bytes after a complete request are dropped.
        if stream.closing || stream.request.is_some() {
            return None;
        }
        if !self.make_space(now, id, role == Role::Accepted, data.len()) {
            return None;
        }

        let stream = self.streams.open.get_mut(&id)?;
        stream.note_received(now, data.len());
        let before = stream.reader.buffered();
        let taken = stream.reader.push_frame(envelope, data);
        self.streams.bytes = self.streams.bytes - before + stream.reader.buffered();
        let surplus = stream.reader.surplus();
        let mut frame = match taken {
            Ok(Some(frame)) => frame,
            Ok(None) => return None,
            Err(error) => {
                self.on_bad_frame(envelope, now, id, error);
                return None;
            }
        };

        if role == Role::Accepted {
            frame = self.admit(now, (id, peer), envelope.config().codec, frame)?;
        }
        self.handle_frame(envelope, now, id, &frame);

        // If the message was a greeting that has made the stream a tunnel, the bytes after it belong to the tunnel.
        if !self.tunnels.contains(id) {
            return None;
        }
        data.get(data.len().saturating_sub(surplus)..)
    }

    /// Decompresses the peer's message, and handles it.
    fn handle_frame(&mut self, envelope: &Envelope, now: Instant, id: StreamId, frame: &Frame) {
        let Some(&Stream { peer, role, challenge, .. }) = self.streams.open.get(&id) else { return };
        let codec = envelope.config().codec;
        let message = frame.message();
        if role == Role::Accepted && frame.is_packed() {
            let len = message.as_ref().map_or(frame.message_len_max(), |message| message.len());
            self.streams.budget.spend(now, Work::Unpacked(codec, len));
        }
        let message = match message {
            Ok(message) => message,
            Err(error) => return self.on_bad_frame(envelope, now, id, error),
        };
        self.tap(false, peer, || Content::Message(codec, message.to_vec()));

        if role == Role::Accepted
            && codec == Codec::Native
            && let Some(greeting) = Greeting::read(&message)
        {
            self.on_greeting(now, id, greeting, frame.tag().is_some());
        } else if challenge != 0 {
            // After a challenge, the peer may only repeat its greeting.
            self.abort(now, id, ExchangeError::Unexpected);
        } else {
            let refused = self.stats.refusals();
            self.stream_message(envelope, now, id, (peer, role), &message, frame.items_max());
            self.log_refused(now, peer, refused);
        }
    }

    /// Ends a stream whose bytes we cannot read. For some errors, a peer that has dialled us is told the reason first.
    fn on_bad_frame(&mut self, envelope: &Envelope, now: Instant, id: StreamId, error: StreamError) {
        let Some(&Stream { peer, role, challenge, .. }) = self.streams.open.get(&id) else { return };
        let (cx, ..) = self.parts(now);
        log_some!(cx, DEBUG, "stream_dropped", peer = peer, error = error);
        if let Some(error) = as_datagram_error(error) {
            self.report_rejected(now, peer, error);
        }

        let may_answer = role == Role::Accepted && challenge == 0;
        match error.answer() {
            Some(text) if may_answer => {
                let (cx, ..) = self.parts(now);
                log_some!(cx, ERROR, "stream_refused", peer = peer, error = text);
                let mut message = Vec::new();
                envelope.config().codec.encode_stream_error(text, &mut message);
                self.tap(true, peer, || Content::Message(envelope.config().codec, message.clone()));
                let data = frame(envelope, Side::Acceptor, message, &mut self.stream_nonces);
                self.write_stream(now, id, data, true);
            }
            Some(_) | None => self.abort(now, id, ExchangeError::Frame(error)),
        }
    }

    /// Passes a message to the driver for writing. `closing` means that this is our last message on this stream.
    fn send(&mut self, envelope: &Envelope, now: Instant, id: StreamId, side: Side, message: Vec<u8>, closing: bool) {
        if side == Side::Acceptor {
            let is_lzw = envelope.config().codec == Codec::Serf && envelope.config().compression;
            self.streams.budget.spend(now, Work::Answer { len: message.len(), is_lzw });
        }
        if let Some(&Stream { peer, .. }) = self.streams.open.get(&id) {
            self.tap(true, peer, || Content::Message(envelope.config().codec, message.clone()));
        }
        let data = frame(envelope, side, message, &mut self.stream_nonces);
        self.write_stream(now, id, data, closing);
    }

    fn write_stream(&mut self, now: Instant, id: StreamId, data: Vec<u8>, closing: bool) {
        if !self.make_space(now, id, false, data.len()) {
            return;
        }
        let Some(stream) = self.streams.open.get_mut(&id) else { return };
        stream.note_sending(now, data.len());
        stream.sending = data.len();
        stream.closing = closing;
        self.streams.bytes += data.len();
        self.stats.stream_bytes_sent += data.len() as u64;
        self.outbox.streams.push(StreamAction::Send { id, data });
    }

    pub(super) fn stream_timed_out(&mut self, now: Instant, id: StreamId) {
        if self.tunnels.contains(id) {
            let (mut cx, _, tunnels) = self.tunnel_parts(now);
            return tunnels.on_timeout(&mut cx, id);
        }
        self.note_dial_failure(now, id);
        // Without TCP, a seed that has another transport is as silent as one that is down.
        let is_unanswered_join = |stream: &Stream| {
            !stream.opened && matches!(stream.role, Role::PushPull { purpose, .. } if purpose != Purpose::Repair)
        };
        let may_have_tcp = !self.paths.has_tcp() && self.streams.open.get(&id).is_some_and(is_unanswered_join);
        self.abort(now, id, if may_have_tcp { ExchangeError::NoOffer } else { ExchangeError::TimedOut });
    }

    /// If a stream to a live member could not even be opened, lets path discovery find out whether the path is at
    /// fault.
    fn note_dial_failure(&mut self, now: Instant, id: StreamId) {
        let Some(stream) = self.streams.open.get(&id).filter(|stream| !stream.opened) else { return };
        // A full exchange that fails has a warning of its own.
        if matches!(stream.role, Role::Message(_) | Role::Fetch(_) | Role::Events) && self.swim.protocol.is_native() {
            self.paths.on_dial_failed(now, stream.peer);
        }
    }

    fn on_io_failure(&mut self, now: Instant, id: StreamId, failure: StreamFailure) {
        self.note_dial_failure(now, id);
        self.timers.disarm(Timer::Stream(id));
        if let Some(stream) = self.streams.remove(id) {
            self.on_stream_failed(now, stream.role, ExchangeError::Stream(failure));
        }
    }

    /// Ends a stream: the driver writes all pending data and closes the stream, and we forget it.
    ///
    /// Call this only after [`StreamInput::Sent`], or when the peer needs none of our pending data because it has
    /// answered. Without TCP, nothing would retransmit that data (`segments/mod.rs`).
    pub(super) fn finish(&mut self, id: StreamId) -> Option<Stream> {
        self.timers.disarm(Timer::Stream(id));
        let stream = self.streams.remove(id)?;
        self.outbox.streams.push(StreamAction::Finish { id });
        Some(stream)
    }

    /// Ends a stream at once, and reports the `error` to the mechanism that has dialled it.
    pub(super) fn abort(&mut self, now: Instant, id: StreamId, error: ExchangeError) {
        self.timers.disarm(Timer::Stream(id));
        if let Some(stream) = self.streams.remove(id) {
            self.outbox.streams.push(StreamAction::Abort { id });
            self.on_stream_failed(now, stream.role, error);
        }
    }
}

/// Maximum number of streams for application messages that we keep open at the same time.
const MESSAGES_MAX: usize = 128;
/// Maximum number of port checks at a time, since other members can request them.
const PORT_CHECKS_MAX: usize = 64;
/// How long a port check waits, in addition to a few round trips.
const PORT_CHECK_TIMEOUT: Duration = Duration::from_millis(500);
