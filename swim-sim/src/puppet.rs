//! A scripted peer that poses as a member. It answers as configured, records what it receives, and sends what a test
//! tells it to. It does not follow the protocol on its own.

use core::cell::RefCell;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use swim_core::Instant;
use swim_core::ids::{LamportTime, StreamId};
use swim_core::internal;
use swim_core::internal::{FrameReader, Side};
use swim_core::node::input::{StreamFailure, StreamInput};
use swim_core::versions::Versions;
use swim_core::wire;
use swim_core::wire::message::State;

use crate::script::{Scene, Script};
use crate::speech::{EntrySaid, Said, Speech, StreamSaid, VERSIONS};
use crate::world::HostId;

/// A handle to a scripted peer. Clones refer to the same peer.
#[derive(Clone)]
pub struct Puppet {
    shared: Rc<RefCell<Shared>>,
    host: Option<HostId>,
}

/// The behaviour of a puppet. By default, it answers pings immediately and does nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manner {
    /// Delay between a ping and the puppet's ack; `None` if the puppet sends no ack.
    pub ping: Option<Duration>,
    /// What the puppet does when it is asked to ping another member (an indirect ping).
    pub relay: Relay,
    /// Whether the puppet accepts streams.
    pub listens: bool,
    /// Whether the puppet closes accepted streams immediately.
    pub hangs_up: bool,
    /// Delay between a ping on a stream and the puppet's ack; `None` if the puppet sends no ack.
    pub stream_ping: Option<Duration>,
    /// Delay between a push/pull (a full state exchange) and the puppet's answer; `None` if the puppet does not answer.
    /// [`Puppet::set_entries`] sets the content of the answer.
    pub push_pull: Option<Duration>,
}

impl Default for Manner {
    fn default() -> Self {
        Self {
            ping: Some(Duration::ZERO),
            relay: Relay::Silent,
            listens: false,
            hangs_up: false,
            stream_ping: None,
            push_pull: None,
        }
    }
}

/// What a puppet does when it is asked to ping another member (an indirect ping). It never actually sends this ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relay {
    /// The puppet does nothing.
    Silent,
    /// After this time, the puppet reports that the other member has answered.
    Ack(Duration),
    /// After this time, the puppet reports that the other member has not answered.
    Nack(Duration),
}

/// A datagram that a puppet received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    /// When the datagram arrived.
    pub at: Instant,
    /// The sender.
    pub from: SocketAddr,
    /// All messages in the datagram, in order.
    pub packet: Vec<Said>,
}

/// An event on a stream of a puppet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamHeard {
    /// When the event happened.
    pub at: Instant,
    /// The stream.
    pub id: StreamId,
    /// The event.
    pub news: StreamNews,
}

/// The kinds of events on a puppet's stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamNews {
    /// A peer at this address opened the stream.
    Accepted(SocketAddr),
    /// The peer accepted the stream that the puppet opened.
    Opened,
    /// A complete message arrived.
    Message(StreamSaid),
    /// The bytes received are not a valid message.
    Unreadable,
    /// The peer closed the stream.
    Finished,
    /// The stream broke or could not be opened.
    Failed(StreamFailure),
}

impl Puppet {
    pub(crate) fn new(name: &str, address: SocketAddr, wire: &wire::Config) -> Self {
        let mut shared = Shared {
            name: name.to_owned(),
            address,
            speech: Speech::new(wire),
            manner: Manner::default(),
            entries: Vec::new(),
            user_state: Vec::new(),
            heard: Vec::new(),
            streams_heard: Vec::new(),
            streams: BTreeMap::new(),
        };
        shared.entries.push(shared.entry(1, State::Alive));
        Self { shared: Rc::new(RefCell::new(shared)), host: None }
    }

    pub(crate) fn script(&self) -> Box<dyn Script> {
        Box::new(Stage(Rc::clone(&self.shared)))
    }

    pub(crate) fn settled(mut self, host: HostId) -> Self {
        self.host = Some(host);
        self
    }

    /// The puppet's host in the world.
    ///
    /// # Panics
    ///
    /// If the puppet has not been added to a world.
    pub fn host(&self) -> HostId {
        self.host.expect("the puppet has been added to a world")
    }

    /// The puppet's name.
    pub fn name(&self) -> String {
        self.shared.borrow().name.clone()
    }

    /// The puppet's address.
    pub fn address(&self) -> SocketAddr {
        self.shared.borrow().address
    }

    /// Changes the puppet's behaviour from now on.
    pub fn behave(&self, change: impl FnOnce(&mut Manner)) {
        change(&mut self.shared.borrow_mut().manner);
    }

    /// Makes the puppet stop answering.
    pub fn mute(&self) {
        self.behave(|manner| *manner = Manner { ping: None, ..Manner::default() });
    }

    /// Sets the member entries and the user state with which the puppet answers a push/pull (a full state exchange).
    pub fn set_entries(&self, entries: Vec<EntrySaid>, user_state: Vec<u8>) {
        let mut shared = self.shared.borrow_mut();
        shared.entries = entries;
        shared.user_state = user_state;
    }

    /// All datagrams received so far.
    pub fn heard(&self) -> Vec<Heard> {
        self.shared.borrow().heard.clone()
    }

    /// The messages of all datagrams received so far, with their times.
    pub fn messages(&self) -> Vec<(Instant, Said)> {
        let shared = self.shared.borrow();
        shared.heard.iter().flat_map(|heard| heard.packet.iter().map(|said| (heard.at, said.clone()))).collect()
    }

    /// The messages that `wanted` selects, with their times.
    pub fn messages_where(&self, wanted: impl Fn(&Said) -> bool) -> Vec<(Instant, Said)> {
        self.messages().into_iter().filter(|(_, said)| wanted(said)).collect()
    }

    /// The times at which the puppet was pinged.
    pub fn pings(&self) -> Vec<Instant> {
        self.messages_where(Said::is_ping).into_iter().map(|(at, _)| at).collect()
    }

    /// All events on the puppet's streams so far.
    pub fn streams(&self) -> Vec<StreamHeard> {
        self.shared.borrow().streams_heard.clone()
    }

    /// The complete messages received on streams so far, with their times.
    pub fn stream_messages(&self) -> Vec<(Instant, StreamSaid)> {
        let shared = self.shared.borrow();
        let messages = shared.streams_heard.iter().filter_map(|heard| match &heard.news {
            StreamNews::Message(said) => Some((heard.at, said.clone())),
            StreamNews::Accepted(_)
            | StreamNews::Opened
            | StreamNews::Unreadable
            | StreamNews::Finished
            | StreamNews::Failed(_) => None,
        });
        messages.collect()
    }

    /// Clears the recorded datagrams and stream events.
    pub fn forget(&self) {
        let mut shared = self.shared.borrow_mut();
        shared.heard.clear();
        shared.streams_heard.clear();
    }

    /// An alive message about the puppet itself.
    pub fn alive(&self, incarnation: u32) -> Said {
        self.alive_with(incarnation, b"", Some(VERSIONS))
    }

    /// An alive message about the puppet itself, with this metadata and these versions.
    pub fn alive_with(&self, incarnation: u32, meta: &[u8], versions: Option<Versions>) -> Said {
        let shared = self.shared.borrow();
        let (node, address) = (shared.name.clone(), shared.address);
        Said::Alive { incarnation, node, address, meta: meta.to_vec(), versions }
    }

    /// A suspect message about another member.
    pub fn suspect(&self, node: &str, incarnation: u32) -> Said {
        Said::Suspect { incarnation, node: node.to_owned(), from: self.name() }
    }

    /// A dead message. If `node` is the puppet itself, the message says that the puppet leaves.
    pub fn dead(&self, node: &str, incarnation: u32) -> Said {
        Said::Dead { incarnation, node: node.to_owned(), from: self.name() }
    }

    /// A ping from the puppet.
    pub fn ping(&self, node: &str, seq: u32) -> Said {
        let shared = self.shared.borrow();
        Said::Ping { seq, node: node.to_owned(), source: Some(shared.address), source_node: shared.name.clone() }
    }

    /// A request from the puppet to ping `target` (an indirect ping).
    pub fn indirect_ping(&self, node: &str, target: SocketAddr, seq: u32, nack: bool) -> Said {
        let shared = self.shared.borrow();
        Said::IndirectPing {
            seq,
            target,
            node: node.to_owned(),
            nack,
            source: Some(shared.address),
            source_node: shared.name.clone(),
        }
    }

    /// A leave intent. It says that the member `node` leaves or is forced to leave.
    pub fn leave_intent(&self, node: &str, time: u64) -> Said {
        self.shared.borrow().speech.leave_intent(node, time)
    }

    /// A join intent. It says that the member `node` joins.
    pub fn join_intent(&self, node: &str, time: u64) -> Said {
        self.shared.borrow().speech.join_intent(node, time)
    }

    /// A user event.
    pub fn user_event(&self, name: &str, time: u64) -> Said {
        self.shared.borrow().speech.user_event(name, time)
    }

    /// A query with a timeout of ten seconds. For the flags see [`wire::serf::flag`].
    pub fn query(&self, name: &str, time: u64, id: u32, flags: u32) -> Said {
        let shared = self.shared.borrow();
        shared.speech.query(&internal::serf::Query {
            ltime: LamportTime(time),
            id,
            ip: Some(shared.address.ip()),
            port: shared.address.port(),
            source_node: shared.name.as_bytes(),
            filters: Vec::new(),
            flags,
            relay_factor: 0,
            timeout: 10_000_000_000,
            name: name.as_bytes(),
            payload: None,
        })
    }

    /// The part of a push/pull (a full state exchange) that belongs to Serf's layer. See [`Speech::serf_state`].
    pub fn serf_state(&self, member_time: u64, statuses: &[(&str, u64)], left: &[&str]) -> Vec<u8> {
        self.shared.borrow().speech.serf_state(member_time, statuses, left)
    }

    /// The puppet's own entry in a push/pull (a full state exchange).
    pub fn entry(&self, incarnation: u32, state: State) -> EntrySaid {
        self.shared.borrow().entry(incarnation, state)
    }

    /// A datagram that contains these messages.
    pub fn datagram(&self, said: &[Said]) -> Vec<u8> {
        self.shared.borrow_mut().speech.datagram(said)
    }

    /// Sends this message on the stream once it is open.
    pub(crate) fn will_say(&self, id: StreamId, said: &StreamSaid) {
        let mut shared = self.shared.borrow_mut();
        let frame = shared.speech.frame(Side::Dialler, said);
        shared
            .streams
            .insert(id, Stream { reader: FrameReader::new(Side::Acceptor), to_say: Some(frame), accepted: false });
    }
}

impl fmt::Debug for Puppet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Puppet").field("name", &self.name()).field("address", &self.address()).finish_non_exhaustive()
    }
}

struct Shared {
    name: String,
    address: SocketAddr,
    speech: Speech,
    manner: Manner,
    entries: Vec<EntrySaid>,
    user_state: Vec<u8>,
    heard: Vec<Heard>,
    streams_heard: Vec<StreamHeard>,
    streams: BTreeMap<StreamId, Stream>,
}

struct Stream {
    reader: FrameReader,
    to_say: Option<Vec<u8>>,
    accepted: bool,
}

impl Shared {
    fn entry(&self, incarnation: u32, state: State) -> EntrySaid {
        EntrySaid {
            name: self.name.clone(),
            address: self.address,
            meta: Vec::new(),
            incarnation,
            state: Some(state),
            versions: Some(VERSIONS),
        }
    }

    fn note(&mut self, at: Instant, id: StreamId, news: StreamNews) {
        self.streams_heard.push(StreamHeard { at, id, news });
    }

    fn answer_stream(&mut self, scene: &mut Scene, id: StreamId, said: &StreamSaid) {
        let (pause, answer) = match (said, self.manner.stream_ping, self.manner.push_pull) {
            (StreamSaid::Ping { seq, .. }, Some(pause), _) => (pause, StreamSaid::Ack { seq: *seq }),
            (StreamSaid::PushPull { join, .. }, _, Some(pause)) => {
                let (entries, user_state) = (self.entries.clone(), self.user_state.clone());
                (pause, StreamSaid::PushPull { join: *join, entries, user_state })
            }
            _ => return,
        };
        scene.write(pause, id, self.speech.frame(Side::Acceptor, &answer));
        scene.finish(pause, id);
    }
}

struct Stage(Rc<RefCell<Shared>>);

impl Script for Stage {
    fn on_datagram(&mut self, scene: &mut Scene, from: SocketAddr, datagram: &[u8]) {
        let shared = &mut *self.0.borrow_mut();
        let packet = shared
            .speech
            .read(datagram)
            .unwrap_or_else(|error| panic!("{} cannot read a datagram: {error}", shared.name));
        for said in &packet {
            let (pause, to, answer) = match said {
                Said::Ping { seq, node, source, .. } if node.is_empty() || *node == shared.name => {
                    let Some(pause) = shared.manner.ping else { continue };
                    (pause, source.unwrap_or(from), Said::Ack { seq: *seq, payload: None })
                }
                Said::IndirectPing { seq, source, .. } => match shared.manner.relay {
                    Relay::Silent => continue,
                    Relay::Ack(pause) => (pause, source.unwrap_or(from), Said::Ack { seq: *seq, payload: None }),
                    Relay::Nack(pause) => (pause, source.unwrap_or(from), Said::Nack { seq: *seq }),
                },
                Said::Ping { .. }
                | Said::Ack { .. }
                | Said::Nack { .. }
                | Said::Suspect { .. }
                | Said::Dead { .. }
                | Said::Alive { .. }
                | Said::User(_)
                | Said::Unreadable { .. } => continue,
            };
            let datagram = shared.speech.datagram(&[answer]);
            scene.send(pause, to, datagram);
        }
        shared.heard.push(Heard { at: scene.now(), from, packet });
    }

    fn listens(&self) -> bool {
        self.0.borrow().manner.listens
    }

    fn on_accept(&mut self, scene: &mut Scene, id: StreamId, from: SocketAddr) {
        let shared = &mut *self.0.borrow_mut();
        shared.note(scene.now(), id, StreamNews::Accepted(from));
        if shared.manner.hangs_up {
            scene.finish(Duration::ZERO, id);
            return;
        }
        shared.streams.insert(id, Stream { reader: FrameReader::new(Side::Dialler), to_say: None, accepted: true });
    }

    fn on_stream(&mut self, scene: &mut Scene, id: StreamId, input: StreamInput<'_>) {
        let shared = &mut *self.0.borrow_mut();
        let now = scene.now();
        match input {
            StreamInput::Opened => {
                shared.note(now, id, StreamNews::Opened);
                if let Some(bytes) = shared.streams.get_mut(&id).and_then(|stream| stream.to_say.take()) {
                    scene.write(Duration::ZERO, id, bytes);
                }
            }
            StreamInput::Data(bytes) => {
                let Some(stream) = shared.streams.get_mut(&id) else { return };
                let accepted = stream.accepted;
                match shared.speech.read_stream(&mut stream.reader, bytes) {
                    Ok(None) => {}
                    Ok(Some(said)) if accepted => {
                        shared.answer_stream(scene, id, &said);
                        shared.note(now, id, StreamNews::Message(said));
                    }
                    Ok(Some(said)) => {
                        shared.note(now, id, StreamNews::Message(said));
                        scene.finish(Duration::ZERO, id);
                    }
                    Err(_) => {
                        shared.note(now, id, StreamNews::Unreadable);
                        scene.abort(id);
                    }
                }
            }
            StreamInput::Sent => {}
            StreamInput::Finished => {
                shared.note(now, id, StreamNews::Finished);
                shared.streams.remove(&id);
                scene.finish(Duration::ZERO, id);
            }
            StreamInput::Failed(failure) => {
                shared.note(now, id, StreamNews::Failed(failure));
                shared.streams.remove(&id);
            }
        }
    }
}
