//! Tunnels: long-lived streams that carry packets where datagrams do not pass (docs/protocol/paths.md).
//!
//! A tunnel is opened when the first packet needs it, serves both directions, and is closed when it has long been
//! unused. Like a datagram, a packet in a tunnel may be lost, and an open tunnel proves nothing: a proxy may accept the
//! connection for a member that is gone. Its end may show that the peer has crashed, so `tunnel/watch.rs` keeps one
//! open.

pub(in crate::node) mod watch;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Via;
use crate::ids::{Generation, StreamId};
use crate::node::input::{ExchangeError, StreamAction, StreamFailure, StreamInput};
use crate::node::stream::limit::Limit;
use crate::node::trace::tap::Content;
use crate::node::{Core, Node};
use crate::rate::Backoff;
use crate::time::Instant;
use crate::timers::{Timer, Timers};
use crate::wire::envelope::Envelope;
use crate::wire::framing::{FrameReader, Side, frame};
use crate::wire::message::generation;
use crate::wire::reader::Reader;
use crate::wire::tunnel::{Greeting, HEADER_LEN, Record};

#[derive(Debug, Default)]
pub(crate) struct Tunnels {
    open: BTreeMap<StreamId, Tunnel>,
    /// The tunnels that take packets, by peer and by our side. If both members dial at once, they have two.
    usable: BTreeMap<(SocketAddr, bool), StreamId>,
    /// Peers that we do not dial before the given time.
    unavailable: BTreeMap<SocketAddr, Instant>,
    /// Total length of what waits to be written, in bytes.
    queued: usize,
    /// Whether this node is about to stop, and says so in every tunnel.
    is_stopping: bool,
}

#[derive(Debug)]
struct Tunnel {
    /// The peer's advertised address.
    peer: SocketAddr,
    is_ours: bool,
    state: State,
    process: Process,
    /// Whether we have put a packet into it.
    is_needed: bool,
    /// Records to write. Until the peer has accepted the tunnel, those that were written stay here as well.
    queue: Vec<u8>,
    /// Our greeting, until it is written.
    greeting: Vec<u8>,
    /// How many bytes of `queue` have been written.
    written: usize,
    is_writing: bool,
    /// Received bytes that are not a whole record yet.
    received: Vec<u8>,
    /// When the connection was made, and when a packet was last sent or received.
    connected: Instant,
    used: Instant,
    /// When we first sent a question or a keepalive after the last bytes from the peer.
    asked: Option<Instant>,
    redials: u32,
}

/// What the peer has said about the process at its end of a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Process {
    /// Nothing: a proxy may be between us, or one of us has turned crash detection off.
    Unnamed,
    Named(Generation),
    /// It is about to stop on purpose.
    Stopping,
}

/// How a tunnel has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The other side has closed the connection, as the kernel does for a process that ends.
    Closed,
    /// The connection was reset, which any firewall on the way can do.
    Reset,
    Failed,
    /// We give it up.
    Aborted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The peer was busy, and is dialled again soon.
    Waiting,
    Dialling,
    /// We have sent an encrypted greeting, and wait for the peer's challenge.
    Knocked,
    /// We have sent the last greeting, and the first packets behind it.
    Greeted,
    Open,
    /// We send no more packets, and wait until the peer has sent its last.
    Closing,
    /// The peer sends no more packets, so we close the stream when ours are written.
    Draining,
}

impl Tunnels {
    pub(crate) fn contains(&self, id: StreamId) -> bool {
        self.open.contains_key(&id)
    }

    pub(crate) fn peer(&self, id: StreamId) -> Option<SocketAddr> {
        self.open.get(&id).map(|tunnel| tunnel.peer)
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// The tunnel for the next packet to `peer`. Our own comes first, because we know where it leads.
    fn choose(&self, peer: SocketAddr) -> Option<StreamId> {
        let [ours, theirs] = [true, false].map(|is_ours| self.usable.get(&(peer, is_ours)).copied());
        ours.filter(|id| self.open[id].state == State::Open).or(theirs).or(ours)
    }

    /// Whether the driver has written all that the open tunnels hold.
    pub(crate) fn is_flushed(&self) -> bool {
        self.open.values().all(|tunnel| tunnel.state != State::Open || !tunnel.is_writing)
    }

    fn retire(&mut self, id: StreamId) {
        let Some(tunnel) = self.open.get(&id) else { return };
        let key = (tunnel.peer, tunnel.is_ours);
        if self.usable.get(&key) == Some(&id) {
            self.usable.remove(&key);
        }
    }

    fn push(&mut self, id: StreamId, record: Record, packet: &[u8]) {
        let Some(Tunnel { queue, .. }) = self.open.get_mut(&id) else { return };
        self.queued -= queue.len();
        record.write(packet, queue);
        self.queued += queue.len();
    }

    fn avoid(&mut self, now: Instant, peer: SocketAddr, time: Duration) {
        if self.unavailable.len() >= UNAVAILABLE_MAX {
            self.unavailable.clear();
        }
        self.unavailable.insert(peer, now + time);
    }

    pub(crate) fn check(&self, timers: &Timers) {
        assert_eq!(self.queued, self.open.values().map(|tunnel| tunnel.queue.len()).sum::<usize>());
        assert!(self.usable.len() <= USABLE_MAX && self.open.len() <= OPEN_MAX, "{} tunnels", self.open.len());
        assert!(self.usable.values().all(|id| self.open.contains_key(id)), "a usable tunnel is open");
        assert!(self.unavailable.len() <= UNAVAILABLE_MAX, "{} peers are avoided", self.unavailable.len());
        assert!(self.open.keys().all(|id| timers.deadline(Timer::Stream(*id)).is_some()), "every tunnel has its timer");
    }
}

impl Tunnel {
    fn new(now: Instant, peer: SocketAddr, state: State) -> Self {
        let (queue, received) = (Vec::new(), Vec::new());
        let (is_ours, written, is_writing, asked, redials) = (state != State::Open, 0, false, None, 0);
        let (process, is_needed) = (Process::Unnamed, false);
        Self {
            peer,
            is_ours,
            state,
            process,
            is_needed,
            queue,
            greeting: Vec::new(),
            written,
            is_writing,
            received,
            connected: now,
            used: now,
            asked,
            redials,
        }
    }
}

impl Process {
    fn of(generation: Generation) -> Self {
        if generation == Generation::NONE { Self::Unnamed } else { Self::Named(generation) }
    }
}

impl Node {
    /// Handles what the driver reports about a tunnel.
    pub(super) fn handle_tunnel(&mut self, now: Instant, id: StreamId, input: StreamInput<'_>) {
        let core = &mut self.core;
        let Some(tunnel) = core.tunnels.open.get_mut(&id) else { return };
        match input {
            StreamInput::Opened => core.greet(&self.envelope, now, id, None),
            StreamInput::Sent => {
                tunnel.is_writing = false;
                core.write_tunnel(id);
            }
            StreamInput::Data(data) => {
                core.stats.stream_bytes_received += data.len() as u64;
                self.read_tunnel(now, id, data);
            }
            StreamInput::Finished => core.end_tunnel(now, id, End::Closed),
            StreamInput::Failed(StreamFailure::Reset) => core.end_tunnel(now, id, End::Reset),
            StreamInput::Failed(_) => core.end_tunnel(now, id, End::Failed),
        }
    }

    /// Handles the records that `data` completes.
    pub(super) fn read_tunnel(&mut self, now: Instant, id: StreamId, data: &[u8]) {
        let Some(tunnel) = self.core.tunnels.open.get_mut(&id) else { return };
        let (peer, via) = (tunnel.peer, Via::Tunnel { connected: tunnel.connected });
        (tunnel.used, tunnel.asked) = (now, None);
        let mut received = core::mem::take(&mut tunnel.received);
        received.extend_from_slice(data);
        let mut rest = &mut received[..];
        let is_broken = loop {
            match Record::read(&mut rest) {
                Ok(Some((Record::Accepted, body))) => {
                    self.core.on_tunnel_accepted(now, id, generation::read(&mut Reader::new(body)));
                }
                Ok(Some((Record::Challenge, body))) => match body.first_chunk() {
                    Some(challenge) => self.core.greet(&self.envelope, now, id, Some(u64::from_le_bytes(*challenge))),
                    None => break true,
                },
                Ok(Some((Record::Keepalive, body))) => self.core.on_keepalive(id, !body.is_empty()),
                Ok(Some((Record::Farewell, _))) => {
                    self.core.tunnels.open.entry(id).and_modify(|tunnel| tunnel.process = Process::Stopping);
                }
                Ok(Some((Record::Closing, _))) => self.core.close_tunnel(now, id, State::Draining),
                Ok(Some((record, packet))) => {
                    self.core.stats.tunnel_packets_received += 1;
                    // A proxy that removes labels removes only the one at the beginning of the stream.
                    let wire = self.envelope.config();
                    let label =
                        wire.label.strip(packet, false).ok().flatten().filter(|_| wire.skip_inbound_label_check);
                    if self.receive(now, peer, via, &mut packet[label.unwrap_or(0)..]).is_err() {
                        break true;
                    }
                    if record != Record::Packet {
                        self.core.paths.on_peer_without_datagrams(now, peer, record == Record::PacketByChoice);
                    }
                }
                Ok(None) => break false,
                Err(_) => break true,
            }
        };
        let buffered = || self.core.tunnels.open.values().map(|tunnel| tunnel.received.len()).sum::<usize>();
        if is_broken || rest.len() > RECEIVED_FREE && buffered() > RECEIVED_MAX {
            self.core.end_tunnel(now, id, End::Aborted);
        } else if let Some(tunnel) = self.core.tunnels.open.get_mut(&id) {
            tunnel.received = rest.to_vec();
        }
    }
}

impl Core {
    /// Queues a packet in the tunnel to `peer`, and opens one if necessary. Returns false if there can be none now.
    pub(crate) fn tunnel(&mut self, now: Instant, peer: SocketAddr, record: Record, packet: &[u8]) -> bool {
        let Some(id) = self.tunnels.choose(peer).or_else(|| self.open_tunnel(now, peer)) else { return false };
        let Some(tunnel) = self.tunnels.open.get_mut(&id) else { return false };
        self.stats.tunnels_opened += u64::from(tunnel.is_ours && !tunnel.is_needed);
        (tunnel.used, tunnel.is_needed) = (now, true);
        let len = HEADER_LEN + packet.len();
        if tunnel.queue.len() + len > QUEUE_MAX || self.tunnels.queued + len > QUEUED_MAX {
            self.stats.tunnel_packets_dropped += 1;
        } else {
            self.stats.tunnel_packets_sent += 1;
            self.tap(true, peer, || Content::Tunnelled(packet.to_vec()));
            self.tunnels.push(id, record, packet);
            self.write_tunnel(id);
        }
        true
    }

    /// Must be called before a question is sent to `peer`. If earlier ones had no answer, replaces the tunnel, because
    /// the connection may be broken in a way that TCP would take minutes to notice.
    pub(crate) fn before_question(&mut self, now: Instant, peer: SocketAddr) {
        let patience = self.tunnel_patience();
        if let Some(id) = self.tunnels.choose(peer)
            && let Some(tunnel) = self.tunnels.open.get_mut(&id)
            && now - *tunnel.asked.get_or_insert(now) >= patience
        {
            self.end_tunnel(now, id, End::Aborted);
        }
        self.tunnels.unavailable.remove(&peer);
    }

    /// Checks our own tunnel to a peer that has dialled us. Unless both have dialled at once, the peer has given ours
    /// up, and our answers to it would be lost there.
    fn doubt_own_tunnel(&mut self, now: Instant, peer: SocketAddr) {
        let own = self.tunnels.usable.get(&(peer, true)).copied();
        if let Some(id) = own.filter(|id| self.tunnels.open[id].state == State::Open) {
            let asked = self.send_keepalive(now, id);
            self.timers.arm(Timer::Stream(id), now.max(asked + self.tunnel_patience()));
        }
    }

    /// Asks the peer to answer in this tunnel. Returns since when we have been waiting for that.
    fn send_keepalive(&mut self, now: Instant, id: StreamId) -> Instant {
        let asked = self.tunnels.open.get_mut(&id).map_or(now, |tunnel| *tunnel.asked.get_or_insert(now));
        self.tunnels.push(id, Record::Keepalive, &[1]);
        self.write_tunnel(id);
        asked
    }

    fn tunnel_patience(&self) -> Duration {
        STALE_AFTER + self.swim.dissemination.rto() * 4
    }

    /// Handles a greeting on an accepted stream. An encrypted one counts only if it repeats our challenge. Until then
    /// the stream is no tunnel, so a recorded greeting affects neither the tunnels nor the member that it names.
    pub(super) fn on_greeting(&mut self, now: Instant, id: StreamId, greeting: Greeting, is_sealed: bool) {
        let Some(stream) = self.streams.open.get_mut(&id) else { return };
        let is_wanted = greeting.to == self.roster.address(self.swim.local())
            && self.swim.config().allows(greeting.from.ip())
            && self.swim.protocol.is_native();
        let (source, is_writing) = (stream.peer, stream.sending > 0);
        if greeting.challenge != stream.challenge {
            self.turn_away(now, id, Limit::Replay);
        } else if is_wanted && is_sealed && stream.challenge == 0 {
            (stream.challenge, stream.reader) = (self.stream_nonces.next_u64().max(1), FrameReader::second());
            let mut record = Vec::new();
            Record::Challenge.write(&stream.challenge.to_le_bytes(), &mut record);
            self.write_stream(now, id, record, false);
        } else if !is_wanted || !self.accept_tunnel(now, id, source, greeting, is_writing) {
            self.abort(now, id, ExchangeError::Busy);
        }
    }

    /// Turns a stream from `source` into a tunnel, if there is room. The driver may still be writing our challenge.
    fn accept_tunnel(
        &mut self,
        now: Instant,
        id: StreamId,
        source: SocketAddr,
        Greeting { from, generation, .. }: Greeting,
        is_writing: bool,
    ) -> bool {
        if let Some(earlier) = self.tunnels.usable.get(&(from, false)).copied() {
            self.close_tunnel(now, earlier, State::Closing);
        }
        if !self.make_room(now) {
            return false;
        }
        self.streams.remove(id);
        let (mut tunnel, mut own) = (Tunnel { is_writing, ..Tunnel::new(now, from, State::Open) }, Vec::new());
        // A proxy has an address of its own, and its restart would look like the crash of the process behind it.
        if source.ip() == from.ip() || source.ip().is_loopback() && from.ip().is_loopback() {
            tunnel.process = Process::of(generation);
            generation::write(self.generation_to_name(), &mut own);
        }
        Record::Accepted.write(&own, &mut tunnel.queue);
        self.add_tunnel(id, tunnel, now + IDLE_MAX);
        self.write_tunnel(id);
        self.doubt_own_tunnel(now, from);
        true
    }

    pub(super) fn on_tunnel_timeout(&mut self, now: Instant, id: StreamId) {
        let Some(tunnel) = self.tunnels.open.get(&id) else { return };
        let has_other = tunnel.is_ours && self.tunnels.usable.contains_key(&(tunnel.peer, false));
        let is_replaced = has_other && tunnel.asked.is_some_and(|asked| now - asked >= STALE_AFTER);
        let idle_at = tunnel.used + IDLE_MAX;
        match tunnel.state {
            State::Waiting => self.dial_tunnel(now, id),
            State::Open if now < idle_at && !is_replaced => self.timers.arm(Timer::Stream(id), idle_at),
            State::Open => self.close_tunnel(now, id, State::Closing),
            State::Dialling | State::Knocked | State::Greeted | State::Closing | State::Draining => {
                self.end_tunnel(now, id, End::Aborted);
            }
        }
    }

    fn open_tunnel(&mut self, now: Instant, peer: SocketAddr) -> Option<StreamId> {
        if self.tunnels.unavailable.get(&peer).is_some_and(|until| now < *until) {
            return None;
        }
        self.tunnels.unavailable.remove(&peer);
        // An unknown address is that of a node that is just joining.
        let member = self.swim.member_at(&self.roster, peer);
        if !self.may_tunnel(member) || !self.swim.config().allows(peer.ip()) {
            self.tunnels.avoid(now, peer, AVOID_UNFIT);
            return None;
        }
        if !self.make_room(now) {
            return None;
        }
        let id = self.streams.next_id();
        self.add_tunnel(id, Tunnel::new(now, peer, State::Dialling), now);
        self.dial_tunnel(now, id);
        Some(id)
    }

    /// If the pool is full, closes the tunnel that was used least recently. False if too many are still closing.
    fn make_room(&mut self, now: Instant) -> bool {
        let Tunnels { open, usable, .. } = &self.tunnels;
        if usable.len() >= USABLE_MAX
            && let Some(oldest) =
                usable.values().copied().min_by_key(|id| (open[id].state != State::Open, open[id].used))
        {
            self.close_tunnel(now, oldest, State::Closing);
        }
        let has_room = self.tunnels.open.len() < OPEN_MAX;
        self.stats.streams_over_limit += u64::from(!has_room);
        has_room
    }

    fn add_tunnel(&mut self, id: StreamId, tunnel: Tunnel, deadline: Instant) {
        self.timers.arm(Timer::Stream(id), deadline);
        self.tunnels.queued += tunnel.queue.len();
        self.tunnels.usable.insert((tunnel.peer, tunnel.is_ours), id);
        self.tunnels.open.insert(id, tunnel);
        if self.tunnels.is_stopping {
            self.tunnels.push(id, Record::Farewell, &[]);
        }
    }

    fn dial_tunnel(&mut self, now: Instant, id: StreamId) {
        let Some(tunnel) = self.tunnels.open.get_mut(&id) else { return };
        tunnel.state = State::Dialling;
        self.timers.arm(Timer::Stream(id), now + self.streams.timeout);
        self.streams.actions.push_back(StreamAction::Open { id, peer: tunnel.peer });
    }

    /// Sends a greeting: the first, or the one that repeats the peer's `challenge`. The packets follow the last one
    /// without waiting for an answer.
    fn greet(&mut self, envelope: &Envelope, now: Instant, id: StreamId, challenge: Option<u64>) {
        let (from, generation) = (self.roster.address(self.swim.local()), self.generation_to_name());
        let expected = if challenge.is_some() { State::Knocked } else { State::Dialling };
        let Some(tunnel) = self.tunnels.open.get_mut(&id).filter(|tunnel| tunnel.state == expected) else { return };
        let mut message = Vec::new();
        Greeting { from, to: tunnel.peer, challenge: challenge.unwrap_or(0), generation }.write(&mut message);
        tunnel.greeting = frame(envelope, Side::Dialler, message.clone(), &mut self.stream_nonces);
        if challenge.is_some() {
            tunnel.greeting.drain(..envelope.config().label.header_len());
        }
        tunnel.state = if challenge.is_none() && envelope.is_sealing() { State::Knocked } else { State::Greeted };
        tunnel.connected = now;
        let peer = tunnel.peer;
        self.tap(true, peer, || Content::Message(envelope.config().codec, message));
        self.write_tunnel(id);
    }

    fn on_tunnel_accepted(&mut self, now: Instant, id: StreamId, generation: Generation) {
        if let Some(tunnel) = self.tunnels.open.get_mut(&id).filter(|tunnel| tunnel.state == State::Greeted) {
            (tunnel.state, tunnel.process) = (State::Open, Process::of(generation));
            self.tunnels.queued -= tunnel.queue.drain(..core::mem::take(&mut tunnel.written)).len();
            self.timers.arm(Timer::Stream(id), now + IDLE_MAX);
        }
    }

    /// Hands what is queued to the driver, unless that is still writing.
    fn write_tunnel(&mut self, id: StreamId) {
        let Some(tunnel) = self.tunnels.open.get_mut(&id).filter(|tunnel| !tunnel.is_writing) else { return };
        let data = match tunnel.state {
            State::Waiting | State::Dialling => return,
            State::Knocked => core::mem::take(&mut tunnel.greeting),
            State::Greeted => {
                let written = core::mem::replace(&mut tunnel.written, tunnel.queue.len());
                [&core::mem::take(&mut tunnel.greeting), &tunnel.queue[written..]].concat()
            }
            State::Open | State::Closing | State::Draining => {
                self.tunnels.queued -= tunnel.queue.len();
                core::mem::take(&mut tunnel.queue)
            }
        };
        if !data.is_empty() {
            tunnel.is_writing = true;
            self.stats.stream_bytes_sent += data.len() as u64;
            self.streams.actions.push_back(StreamAction::Send { id, data });
        } else if tunnel.state == State::Draining {
            self.remove_tunnel(id, Some(StreamAction::Finish { id }));
        }
    }

    /// Closes a tunnel without losing a packet. `state` says whether we or the peer want that.
    fn close_tunnel(&mut self, now: Instant, id: StreamId, state: State) {
        self.tunnels.retire(id);
        let Some(tunnel) = self.tunnels.open.get_mut(&id) else { return };
        match tunnel.state {
            State::Waiting => _ = self.remove_tunnel(id, None),
            State::Dialling | State::Knocked | State::Greeted => {
                _ = self.remove_tunnel(id, Some(StreamAction::Abort { id }))
            }
            State::Open | State::Closing | State::Draining => {
                tunnel.state = state;
                self.timers.arm(Timer::Stream(id), now + self.streams.timeout);
                if state == State::Closing {
                    self.tunnels.push(id, Record::Closing, &[]);
                }
                self.write_tunnel(id);
            }
        }
    }

    /// Ends a tunnel. If the peer has closed it without accepting it, the peer may have had too many streams at that
    /// moment, and is dialled again.
    fn end_tunnel(&mut self, now: Instant, id: StreamId, end: End) {
        let action = match end {
            End::Closed => Some(StreamAction::Finish { id }),
            End::Aborted => Some(StreamAction::Abort { id }),
            End::Reset | End::Failed => None,
        };
        let Some(tunnel) = self.remove_tunnel(id, action) else { return };
        let Tunnel { peer, state, process, is_needed, queue, redials, .. } = tunnel;
        let is_by_peer = matches!(end, End::Closed | End::Reset);
        if state == State::Open && is_by_peer {
            let (mut cx, swim, _) = self.parts(now);
            match process {
                Process::Named(generation) if end == End::Closed => swim.on_process_closed(&mut cx, peer, generation),
                Process::Named(_) | Process::Unnamed => swim.on_connection_lost(&mut cx, peer),
                Process::Stopping => {}
            }
        }
        if !matches!(state, State::Dialling | State::Knocked | State::Greeted) || !is_needed {
            return;
        }
        if is_by_peer && redials < REDIALS_MAX {
            let (id, pause) = (self.streams.next_id(), REDIAL.pause(redials));
            let at = now + pause + self.jitter.duration_below(pause);
            let redials = redials + 1;
            self.add_tunnel(id, Tunnel { queue, redials, is_needed, ..Tunnel::new(now, peer, State::Waiting) }, at);
        } else {
            self.tunnels.avoid(now, peer, AVOID_FAILED);
            self.paths.on_dial_failed(now, peer);
        }
    }

    fn remove_tunnel(&mut self, id: StreamId, action: Option<StreamAction>) -> Option<Tunnel> {
        self.tunnels.retire(id);
        self.timers.disarm(Timer::Stream(id));
        let tunnel = self.tunnels.open.remove(&id)?;
        self.tunnels.queued -= tunnel.queue.len();
        self.streams.actions.extend(action.filter(|_| tunnel.state != State::Waiting));
        Some(tunnel)
    }
}

/// Maximum number of tunnels that take packets, and of all tunnels, including those that are closing. With the other
/// streams, this stays below the usual limit of 1024 open files.
const USABLE_MAX: usize = 256;
const OPEN_MAX: usize = 512;
/// Maximum number of bytes that wait in one tunnel, and in all. Further packets are dropped.
const QUEUE_MAX: usize = 256 << 10;
const QUEUED_MAX: usize = 8 << 20;
/// Maximum number of bytes of incomplete records: in each tunnel without a check, and in all tunnels.
const RECEIVED_FREE: usize = 2 << 10;
const RECEIVED_MAX: usize = 4 << 20;
const IDLE_MAX: Duration = Duration::from_secs(60);
/// How long a question may stay unanswered, in addition to a few round trips, before its tunnel is replaced. TCP
/// repeats a lost SYN after one second.
const STALE_AFTER: Duration = Duration::from_secs(2);
/// The pauses before a busy peer is dialled again. Jitter makes each of them up to twice as long.
const REDIAL: Backoff = Backoff::doubling(Duration::from_millis(20), Duration::MAX);
const REDIALS_MAX: u32 = 4;
/// How long no packet makes us dial a peer after a dial has failed, or if the peer cannot use a tunnel.
const AVOID_FAILED: Duration = Duration::from_millis(500);
const AVOID_UNFIT: Duration = Duration::from_secs(5);
const UNAVAILABLE_MAX: usize = 1024;
