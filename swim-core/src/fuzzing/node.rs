//! Fuzzes one node with arbitrary network traffic, application commands and timing.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;

use super::bytes::Bytes;
use super::wrapping::NONCE;
use crate::ids::{KeyringChange, QueryId, StreamId};
use crate::node::input::{StreamAction, StreamFailure, StreamInput};
use crate::node::trace::{Replay, Traced};
use crate::serf::direct::Delivery;
use crate::serf::member::Status;
use crate::serf::query::Query;
use crate::serf::snapshot::Record;
use crate::serf::tags::Tags;
use crate::serf::user_event::UserEvent;
use crate::stats::Stats;
use crate::wire;
use crate::wire::codec::Codec;
use crate::wire::envelope::Envelope;
use crate::wire::framing::{Side, frame_with_nonce};
use crate::wire::keyring::Key;
use crate::wire::message::{Ack, Message, Nack};
use crate::{Config, Event, Instant};

/// Sends datagrams, streams and commands to one node, and lets time pass. After each step, checks the invariants that
/// must hold whatever the network sends.
///
/// The first byte selects the configuration:
///
/// ```text
/// bit 0   Serf's wire format instead of the native one
/// bit 1   encryption: the bytes that a step sends to the node, by datagram or stream, are encrypted as a whole
/// bit 2   the application takes events only when a step says so
/// bit 3   the run is recorded; at the end, the recording is replayed and must give the same outputs
/// bit 4   the node writes records for a snapshot file
/// bit 5   the node answers requests to change keys only when a step reports that the keys are stored
/// ```
///
/// The rest is a sequence of steps. The low four bits of a step's first byte select what happens. The high four bits
/// select a peer, an open stream or a variant. The arguments follow. Names, payloads, values and errors are strings. A
/// string begins with its length, which takes one byte, or two bytes (little endian) for a long string.
///
/// ```text
/// +--------+---------+------------------------+----------------------------------------------------------------------+
/// | low    | high    | arguments              | what happens                                                         |
/// +--------+---------+------------------------+----------------------------------------------------------------------+
/// | 0 to 7 | peer    | long string            | The peer sends the string to the node as a datagram.                 |
/// | 8      | p       | n(u8)                  | 2^(n mod 20) milliseconds pass. Meanwhile, the peers with numbers    |
/// |        |         |                        | below p answer pings. They answer indirect pings, too: with an ack   |
/// |        |         |                        | if the target is one of them, otherwise with a nack.                 |
/// | 9      | peer    |                        | The peer opens a stream to the node.                                 |
/// | 10     | stream  | long string            | The string arrives on this open stream.                              |
/// | 11     | stream  |                        | This open stream ends, fails, or makes progress. The high bits,      |
/// |        |         |                        | modulo 5, also select which of these happens.                        |
/// | 12     | peer    |                        | The node joins the peer.                                             |
/// | 13     |         | string                 | The string becomes the value of the node's only tag.                 |
/// | 14     |         | name                   | The node pings the member with this name.                            |
/// | 15     | 0       | name, payload          | The application sends a user event.                                  |
/// | 15     | 1       | name, payload, how(u8) | The application sends a query. Bit 0 of `how` asks for acks, and     |
/// |        |         |                        | bits 1 and 2 are the relay factor. If bit 3 is set, another string   |
/// |        |         |                        | follows: the name of the only member that should answer.             |
/// | 15     | 2       | payload                | The application answers the oldest query that is still open.         |
/// | 15     | 3       | name, prune(u8)        | The application marks the member as left and, if `prune` is odd, has |
/// |        |         |                        | it removed from the list of members.                                 |
/// | 15     | 4, 5, 6 | key(u8)                | The application installs the key in the cluster (4), makes it the    |
/// |        |         |                        | primary key (5), or removes it (6).                                  |
/// | 15     | 7       |                        | The application lists the keys of all members.                       |
/// | 15     | 8       | string                 | The node restores its state from the string, which contains lines of |
/// |        |         |                        | a snapshot file.                                                     |
/// | 15     | 9       |                        | The application takes up to sixteen events.                          |
/// | 15     | 10      |                        | The first two peers become the seeds of the node.                    |
/// | 15     | 11      | value                  | The node publishes the value. If it is empty, the node removes a     |
/// |        |         |                        | value instead.                                                       |
/// | 15     | 12      | n(u8), error           | The application reports that it has stored the keys, up to their nth |
/// |        |         |                        | change. If `error` is not empty, it reports that it could not store  |
/// |        |         |                        | them.                                                                |
/// | 15     | 13, 14  | name                   | The node sends a message to the member with this name, by datagram   |
/// |        |         |                        | (13) or stream (14). The name is also the payload.                   |
/// | 15     | 15      |                        | The node leaves the cluster.                                         |
/// +--------+---------+------------------------+----------------------------------------------------------------------+
/// ```
///
/// # Panics
///
/// If an invariant does not hold.
pub fn run(bytes: &[u8]) {
    play(bytes);
}

/// Runs a node with this input. Returns `None` if the input is empty.
pub(super) fn play(bytes: &[u8]) -> Option<End> {
    let mut input = Bytes(bytes);
    let setting = Setting(input.byte()?);
    Some(steps(setting, &mut input).finish())
}

/// Runs a node with this input, but without encryption, and returns the trace.
pub(super) fn record(bytes: &[u8]) -> Vec<u8> {
    let mut input = Bytes(bytes);
    let setting = Setting(input.u8() & !Setting::SEALED | Setting::RECORDED);
    steps(setting, &mut input).node.into_sink().unwrap_or_default()
}

fn steps(setting: Setting, input: &mut Bytes<'_>) -> Run {
    let mut run = Run::new(setting);
    for _ in 0..STEPS_MAX {
        let Some(op) = input.byte() else { break };
        run.step(op & 0x0f, op >> 4, input);
        run.drain();
        run.check();
    }
    run
}

/// The state of a node at the end of a run, to compare with that of a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) members: usize,
    pub(super) stats: Stats,
}

/// The first byte of the input, which selects the configuration of the run.
#[derive(Clone, Copy, Debug)]
struct Setting(u8);

impl Setting {
    const SEALED: u8 = 2;
    const RECORDED: u8 = 8;

    fn codec(self) -> Codec {
        if self.0 & 1 == 0 { Codec::Native } else { Codec::Serf }
    }

    fn is_sealed(self) -> bool {
        cfg!(feature = "encryption") && self.0 & Self::SEALED != 0
    }

    fn is_slow(self) -> bool {
        self.0 & 4 != 0
    }

    fn is_recorded(self) -> bool {
        self.0 & Self::RECORDED != 0
    }

    fn config(self) -> Config {
        let mut config = Config::lan("fuzzed", peer(LOCAL));
        config.wire = match self.codec() {
            Codec::Native => wire::Config::native(),
            Codec::Serf => wire::Config::serf(),
        };
        if self.is_sealed() {
            config.wire.keyring.add(key(0)).expect("there is room for the first");
        }
        config.serf.snapshot = self.0 & 16 != 0;
        config.serf.keyring_stored = self.0 & 32 != 0;
        // These limits are low, so that short inputs reach them.
        config.swim.members_max = MEMBERS_MAX;
        config.streams_max = STREAMS_MAX;
        if self.is_slow() {
            config.serf.event_queue_max = 8;
        }
        config
    }
}

struct Run {
    setting: Setting,
    node: Traced<Option<Vec<u8>>>,
    /// Packs and unpacks datagrams for the peers, with the node's key if the run uses one.
    peers: Envelope,
    /// Only the peers whose numbers are lower than `answering` reply to pings.
    answering: u8,
    now: Instant,
    /// Open streams, oldest first. The flag is true if the peer opened the stream, and false if the node did.
    streams: VecDeque<(StreamId, bool)>,
    /// Streams on which the node has written data, and for which `Sent` has not been reported yet.
    writing: Vec<StreamId>,
    /// Queries reported to the application and not yet answered, oldest first.
    queries: VecDeque<QueryId>,
    datagram: Vec<u8>,
    leave_asked: bool,
    /// The local incarnation and the three Lamport clocks after the last step. They must never decrease.
    before: (u32, [u64; 3]),
}

impl Run {
    fn new(setting: Setting) -> Self {
        let now = Instant::after_origin(Duration::from_secs(1));
        let sink = setting.is_recorded().then(Vec::new);
        let node = Traced::new(setting.config(), SEED, now, sink).expect("it is a preset with smaller bounds");
        let peers = Envelope::new(setting.config().wire).expect("the node has taken it");
        let mut run = Self {
            setting,
            node,
            peers,
            answering: 0,
            now,
            streams: VecDeque::new(),
            writing: Vec::new(),
            queries: VecDeque::new(),
            datagram: Vec::new(),
            leave_asked: false,
            before: (0, [0; 3]),
        };
        run.drain();
        run.check();
        run
    }

    fn step(&mut self, what: u8, which: u8, input: &mut Bytes<'_>) {
        let now = self.now;
        match what {
            0..=7 => {
                let len = input.u16();
                let bytes = input.take(len.into());
                if self.setting.is_sealed() {
                    let mut packet = self.peers.begin(&mut self.datagram, false);
                    packet.push_bytes(bytes);
                    packet.finish_with_nonce(&NONCE);
                } else {
                    self.datagram.clear();
                    self.datagram.extend_from_slice(bytes);
                }
                // The node counts rejected datagrams; the result does not matter here.
                let _ = self.node.handle_datagram(now, peer(which), &mut self.datagram);
            }
            8 => {
                self.answering = which;
                self.elapse(Duration::from_millis(1 << (input.byte().unwrap_or(0) % 20)));
                self.answering = 0;
            }
            9 => {
                if let Some(id) = self.node.accept_stream(now, peer(which)) {
                    self.streams.push_back((id, true));
                }
            }
            10 => {
                let len = input.u16();
                let data = input.take(len.into());
                if let Some((id, is_accepted)) = self.stream(which) {
                    if self.setting.is_sealed() {
                        let side = if is_accepted { Side::Dialler } else { Side::Acceptor };
                        let frame = frame_with_nonce(&self.peers, side, data.to_vec(), &NONCE);
                        self.node.handle_stream(now, id, StreamInput::Data(&frame));
                    } else {
                        self.node.handle_stream(now, id, StreamInput::Data(data));
                    }
                }
            }
            11 => {
                if let Some((id, _)) = self.stream(which) {
                    let event = match which % 5 {
                        0 => StreamInput::Finished,
                        1 => StreamInput::Opened,
                        2 => StreamInput::Sent,
                        3 => StreamInput::Failed(StreamFailure::Reset),
                        _ => StreamInput::Failed(StreamFailure::Refused),
                    };
                    self.node.handle_stream(now, id, event);
                    if let StreamInput::Failed(_) = event {
                        self.forget(id);
                    }
                }
            }
            12 => {
                self.node.join(now, &[peer(which)], which & 1 == 0);
            }
            13 => {
                let len = input.byte().unwrap_or(0);
                let value = input.take(len.into());
                let mut tags = Tags::default();
                if let Ok(value) = core::str::from_utf8(value) {
                    tags.insert("tag", value);
                }
                // Tags that are too large may be refused.
                let _ = self.node.set_tags(now, &tags);
            }
            14 => {
                let len = input.byte().unwrap_or(0);
                self.node.ping(now, input.take(len.into()));
            }
            15 => self.say(which, input),
            _ => {}
        }
    }

    fn say(&mut self, which: u8, input: &mut Bytes<'_>) {
        let now = self.now;
        // Commands may be refused, so their errors are ignored. The checks after each step cover the node's state.
        match which {
            0 => {
                let (name, payload) = (input.short(), input.short());
                let coalesce = name.len() % 2 == 1;
                let _ = self.node.user_event(now, UserEvent { name, payload: Some(payload), coalesce });
            }
            1 => {
                let (name, payload, how) = (input.short(), input.short(), input.u8());
                let only = if how & 8 == 0 { None } else { Some(input.short()) };
                let query = Query {
                    name,
                    payload: Some(payload),
                    filter_nodes: only.as_slice(),
                    request_ack: how & 1 != 0,
                    relay_factor: how >> 1 & 3,
                    ..Query::default()
                };
                let _ = self.node.query(now, query);
            }
            2 => {
                let payload = input.short();
                if let Some(to) = self.queries.pop_front() {
                    let _ = self.node.respond(now, to, payload);
                }
            }
            3 => {
                let name = input.short();
                self.node.force_leave(now, name, input.flag());
            }
            4 => drop(self.node.install_key(now, key(input.u8()).as_bytes())),
            5 => drop(self.node.use_key(now, key(input.u8()).as_bytes())),
            6 => drop(self.node.remove_key(now, key(input.u8()).as_bytes())),
            7 => drop(self.node.list_keys(now)),
            8 => {
                let lines = input.short().split(|byte| *byte == b'\n');
                let records: Vec<_> = lines.filter_map(|line| Record::parse_line(line).ok()?).collect();
                self.node.restore(now, &records);
            }
            9 => {
                for _ in 0..16 {
                    self.take_event();
                }
            }
            12 => {
                let (change, why) = (KeyringChange(input.u8().into()), input.short());
                let why = core::str::from_utf8(why).unwrap_or("?");
                self.node.keyring_stored(now, change, if why.is_empty() { Ok(()) } else { Err(why) });
            }
            10 => self.node.set_seeds(now, &[peer(0), peer(1)]),
            11 => {
                let value = input.short();
                let key = if value.len() < 16 { "short" } else { "long" };
                let lifetime = (value.len() % 4 == 1).then_some(Duration::from_millis(100));
                let _ = match value {
                    [] => self.node.remove_value(now, key),
                    _ => self.node.set_value(now, key, value, lifetime),
                };
            }
            13 | 14 => {
                let said = input.short();
                let by = if which == 13 { Delivery::Datagram } else { Delivery::Stream };
                let _ = self.node.send(now, said, said, by);
            }
            // Only one value of a step's first byte makes the node leave, because a node that has left does little that
            // is worth testing.
            _ => {
                self.leave_asked = true;
                self.node.leave(now);
            }
        }
    }

    fn take_event(&mut self) -> bool {
        let event = self.node.poll_event();
        if let Some(Event::Query { id, .. }) = event {
            self.queries.push_back(id);
        }
        event.is_some()
    }

    /// Lets time pass as a driver would, calling the node at each of its deadlines. The number of calls is limited,
    /// because hours of probing would test nothing new.
    fn elapse(&mut self, duration: Duration) {
        let end = self.now + duration;
        for _ in 0..WAKES_MAX {
            let Some(deadline) = self.node.poll_timeout().filter(|deadline| *deadline <= end) else { break };
            self.now = self.now.max(deadline);
            self.wake();
            self.drain();
        }
        self.now = end;
        self.wake();
    }

    fn wake(&mut self) {
        self.node.handle_timeout(self.now);
        // If the next deadline were in the past, a driver would call the node again and again without waiting.
        let deadline = self.node.poll_timeout();
        assert!(deadline.is_none_or(|deadline| deadline >= self.now), "due {deadline:?}, it is {:?}", self.now);
    }

    /// Takes all outputs of the node, and acts as a peer that accepts every stream and reads everything immediately.
    fn drain(&mut self) {
        for _ in 0..OUTPUTS_MAX {
            let before = self.streams.len() + self.writing.len();
            let mut dry = true;
            while let Some(transmit) = self.node.poll_transmit(self.now, &mut self.datagram) {
                assert!(!self.datagram.is_empty(), "an empty datagram");
                assert!(self.datagram.len() <= DATAGRAM_MAX, "a datagram of {} bytes", self.datagram.len());
                self.answer(transmit.destination);
                dry = false;
            }
            while let Some(action) = self.node.poll_stream() {
                dry = false;
                match action {
                    StreamAction::Open { id, .. } => {
                        self.streams.push_back((id, false));
                        self.node.handle_stream(self.now, id, StreamInput::Opened);
                    }
                    StreamAction::Send { id, .. } => {
                        assert!(
                            !self.writing.contains(&id),
                            "a second write on stream {id:?} before the first is done"
                        );
                        self.writing.push(id);
                    }
                    StreamAction::Finish { id } | StreamAction::Abort { id } => {
                        self.forget(id);
                    }
                }
            }
            for id in core::mem::take(&mut self.writing) {
                self.node.handle_stream(self.now, id, StreamInput::Sent);
            }
            while self.node.poll_reply().is_some() {
                dry = false;
            }
            while self.node.poll_record().is_some() {
                dry = false;
            }
            while !self.setting.is_slow() && self.take_event() {
                dry = false;
            }
            self.node.poll_resolve();
            if dry && self.streams.len() + self.writing.len() == before {
                return;
            }
        }
        panic!("the node never runs dry");
    }

    /// Answers the pings in the datagram that the node has just sent, if the peer at `destination` answers pings.
    fn answer(&mut self, destination: SocketAddr) {
        let is_answering = |address| (0..self.answering).any(|which| peer(which) == address);
        if !is_answering(destination) {
            return;
        }
        let codec = self.setting.codec();
        let mut answers = Vec::new();
        let opened = self.peers.open(&mut self.datagram, &mut |part| {
            let (kind, body) = part.expect("the node sends what can be read");
            let mut answer = Vec::new();
            match codec.decode(kind, body) {
                Ok(Message::Ping(ping)) => codec.encode_ack(&Ack { seq: ping.seq, payload: None }, &mut answer),
                Ok(Message::IndirectPing(ping)) if is_answering(SocketAddr::new(ping.target, ping.port)) => {
                    codec.encode_ack(&Ack { seq: ping.seq, payload: None }, &mut answer);
                }
                Ok(Message::IndirectPing(ping)) if ping.nack => codec.encode_nack(Nack { seq: ping.seq }, &mut answer),
                _ => return,
            }
            answers.push(answer);
        });
        opened.expect("the node sends what can be opened");
        for answer in answers {
            let mut packet = self.peers.begin(&mut self.datagram, false);
            packet.push_bytes(&answer);
            packet.finish_with_nonce(&NONCE);
            // As with all other datagrams, the node may reject this one.
            let _ = self.node.handle_datagram(self.now, destination, &mut self.datagram);
        }
    }

    fn forget(&mut self, id: StreamId) {
        self.streams.retain(|(open, _)| *open != id);
        self.writing.retain(|open| *open != id);
    }

    fn check(&mut self) {
        let node = self.node.node();
        if !self.leave_asked {
            let local = node.local();
            assert_eq!(local.status(), Status::Alive, "somebody talked the local member out of being alive");
        }
        node.check();
        let summary = node.summary();
        let (members, updates) = (node.members().count(), summary.update_queue);
        assert!(members <= MEMBERS_MAX, "{members} members, {MEMBERS_MAX} are allowed");
        assert!(updates <= MEMBERS_MAX, "{updates} updates wait, {MEMBERS_MAX} members are allowed");
        // Other nodes can open as many streams as they like, so the node must limit how many it accepts. As many
        // again may wait for the budget.
        let accepted = self.streams.iter().filter(|(_, is_accepted)| *is_accepted).count();
        assert!(accepted <= 2 * STREAMS_MAX, "{accepted} streams of others are open");
        let times = [summary.member_time.0, summary.event_time.0, summary.query_time.0];
        let (incarnation, before) = (node.local().incarnation().0, self.before);
        assert!(incarnation >= before.0, "the incarnation was {}, and is {incarnation}", before.0);
        for (before, time) in before.1.iter().zip(times) {
            assert!(time >= *before, "a clock showed {before}, and shows {time}");
        }
        self.before = (incarnation, times);
    }

    /// Replays the trace, if the run was recorded, and checks that the node ends in the same state.
    fn finish(self) -> End {
        let Self { setting, node, .. } = self;
        let end = End { members: node.node().members().count(), stats: node.node().stats().clone() };
        if let Some(trace) = node.into_sink() {
            let keyring = setting.config().wire.keyring;
            let mut replay = Replay::new(&trace, keyring, None).expect("it has just been recorded").with_keys(keys());
            replay.run().expect("what was recorded can be replayed");
            assert_eq!(replay.rest(), 0, "the replay ends with the recording");
            let node = replay.node();
            assert_eq!(End { members: node.members().count(), stats: node.stats().clone() }, end);
        }
        end
    }

    fn stream(&self, which: u8) -> Option<(StreamId, bool)> {
        let count = self.streams.len();
        self.streams.get(usize::from(which).checked_rem(count)?).copied()
    }
}

/// The address of one of sixteen possible peers. One of these addresses is the node's own, because an attacker may
/// spoof it.
fn peer(which: u8) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::new(10, 0, 0, which % 16), 7946))
}

/// One of four keys. Encrypted runs start with the first of them.
fn key(which: u8) -> Key {
    Key::new(&[9 + which % KEYS.len() as u8; 32]).expect("32 bytes are a key")
}

/// All keys that a run may use. A replay needs them, because a trace contains only the ids of keys.
pub(super) fn keys() -> [Key; KEYS.len()] {
    KEYS.map(key)
}

const KEYS: [u8; 4] = [0, 1, 2, 3];
const SEED: [u8; 32] = [7; 32];
const LOCAL: u8 = 1;
const MEMBERS_MAX: usize = 24;
const STREAMS_MAX: usize = 8;
const STEPS_MAX: usize = 512;
const WAKES_MAX: usize = 200;
const OUTPUTS_MAX: usize = 1_000;
const DATAGRAM_MAX: usize = 65_507;
