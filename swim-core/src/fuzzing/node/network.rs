//! The drivers of the nodes of a run, and the network between them, which has no latency.

use alloc::vec::Vec;
use core::assert_matches;
use core::net::SocketAddr;
use core::time::Duration;

use super::damage::Damages;
use super::host::Host;
use super::setting::{NAMES, STREAMS_MAX, Setting, peer};
use crate::fuzzing::wrapping::NONCE;
use crate::ids::StreamId;
use crate::node::input::{StreamAction, StreamFailure, StreamInput};
use crate::wire;
use crate::wire::codec::Codec;
use crate::wire::envelope::{DatagramError, Envelope};
use crate::wire::frames::Side;
use crate::wire::message::{Ack, Message, Nack, kind};
use crate::wire::segment::Segment;
use crate::wire::serf::kind::WIRE_NOTICE;
use crate::wire::tunnel::Record;
use crate::{Instant, Transport};

pub(super) struct Network {
    pub(super) setting: Setting,
    pub(super) now: Instant,
    /// The node under test comes first.
    pub(super) hosts: Vec<Host>,
    /// Wraps and unwraps for the peers as the node under test does, with its current keys.
    pub(super) peers: Envelope,
    pub(super) faults: Faults,
    /// The ends of the open streams, oldest first.
    streams: Vec<Stream>,
    starts: u8,
    wakes_left: usize,
}

#[derive(Default)]
pub(super) struct Faults {
    /// Datagrams of this length or more are lost.
    pub(super) too_long: Option<usize>,
    /// So many of the next datagrams are lost.
    pub(super) losses: u8,
    /// One bit for each host. Only hosts with equal bits reach each other.
    pub(super) sides: u8,
    pub(super) refuses_streams: bool,
    /// How many datagrams pass in each period, unless it is 0; the current period, and how many it has had.
    pub(super) rate: u8,
    used: (u128, u8),
    pub(super) damages: Damages,
}

impl Faults {
    /// Counts a datagram, and returns whether it exceeds the rate.
    fn is_over_rate(&mut self, now: Instant) -> bool {
        let period = (now - Instant::ZERO).as_millis() / 64;
        self.used = (period, if self.used.0 == period { self.used.1.saturating_add(1) } else { 1 });
        self.rate > 0 && self.used.1 > self.rate
    }
}

/// One end of a stream: the index of a host, and its id for the stream.
type End = (usize, StreamId);

#[derive(Clone, Copy)]
pub(super) struct Stream {
    pub(super) end: End,
    /// The side that the host's peer is on.
    pub(super) peer_side: Side,
    is_tunnel: bool,
    /// `None` if the peer is no host, or if the connection is broken. What the host writes is then dropped.
    other: Option<End>,
}

impl Network {
    pub(super) fn new(setting: Setting) -> Self {
        let now = Instant::after_origin(Duration::from_secs(1));
        let config = setting.config(0, peer(1));
        let peers = Envelope::new(config.wire.clone()).expect("every setting is valid");
        let hosts = alloc::vec![Host::new(config, SEED, now, setting.is_recorded())];
        let (faults, streams) = Default::default();
        let mut network = Self { setting, now, hosts, peers, faults, streams, starts: 0, wakes_left: WAKES_MAX };
        if setting.has_others() {
            (1..NAMES.len()).for_each(|index| network.start(index, peer(index as u8 + 1)));
        }
        network.drain(0);
        network
    }

    /// Starts one of the other nodes, in place of its predecessor.
    pub(super) fn start(&mut self, index: usize, address: SocketAddr) {
        self.starts = self.starts.wrapping_add(1);
        let mut host =
            Host::new(self.setting.config(index, address), SEED ^ self.starts, self.now, self.setting.is_recorded());
        if self.setting.others_join() {
            host.node.join(self.now, &[self.hosts[0].address()], true);
        }
        if index < self.hosts.len() {
            self.stop(index);
            self.hosts[index] = host;
        } else {
            self.hosts.push(host);
        }
    }

    /// Restarts any node, which joins nobody by itself. [`run`](super::run) has the bits of `how`.
    pub(super) fn restart(&mut self, index: usize, how: u8) {
        self.stop(index);
        self.starts = self.starts.wrapping_add(1);
        let old = &self.hosts[index];
        let mut config = self.setting.config(index, old.address());
        if how & 8 != 0 {
            config.transport = Transport::UdpOnly;
        }
        if how & 2 != 0 {
            let serf = &mut config.serf;
            let periods = (Duration::from_secs(3), Duration::from_secs(1));
            (serf.coalesce_period, serf.quiescent_period) = periods;
            (serf.user_coalesce_period, serf.user_quiescent_period) = periods;
        }

        let mut host = Host::new(config, SEED.wrapping_add(self.starts), self.now, self.setting.is_recorded());
        if how & 1 != 0 {
            host.node.restore(self.now, &Vec::from_iter(old.node.node().records()));
        }
        if how & 4 != 0
            && let Some(first) = &old.first_event
        {
            host.node.rewind_events(self.now, first.member.as_bytes(), first.generation.0, first.number);
        }
        self.hosts[index] = host;
    }

    /// Sets a node back to the moment at which its memory was saved.
    pub(super) fn restore_memory(&mut self, index: usize) {
        if self.hosts[index].memory.is_some() {
            self.stop(index);
            self.hosts[index].restore_memory(self.setting.config(index, peer(1)).wire.keyring);
        }
    }

    /// Ends a node's process, so that the system closes its connections.
    pub(super) fn stop(&mut self, index: usize) {
        self.hosts[index].is_running = false;
        while let Some(stream) = self.streams.iter().find(|stream| stream.end.0 == index) {
            self.close(stream.end, StreamInput::Finished);
        }
    }

    /// Wraps a message, or a compound, in a datagram for the node under test.
    pub(super) fn wrap(&mut self, content: &[u8]) -> Vec<u8> {
        let mut datagram = Vec::new();
        let mut packet = self.peers.begin(&mut datagram, false);
        packet.push_bytes(content);
        packet.finish_with_nonce(&NONCE);
        datagram
    }

    pub(super) fn accept(&mut self, index: usize, from: SocketAddr, other: Option<End>) -> Option<End> {
        let end = (index, self.hosts[index].node.accept_stream(self.now, from)?);
        self.streams.push(Stream { end, peer_side: Side::Dialler, is_tunnel: false, other });
        Some(end)
    }

    pub(super) fn report(&mut self, end: End, input: StreamInput<'_>) {
        self.hosts[end.0].node.handle_stream(self.now, end.1, input);
        if let StreamInput::Failed(_) = input {
            self.close(end, input);
        }
    }

    /// Lets time pass as drivers would, calling the nodes at each of their deadlines. The number of calls is limited,
    /// because hours of probing would test nothing new. The peers whose numbers are below `answering` reply to pings.
    pub(super) fn elapse(&mut self, duration: Duration, answering: u8) {
        let end = self.now + duration;
        for _ in 0..self.wakes_left.min(WAKES_OF_STEP_MAX) {
            let deadlines =
                self.hosts.iter().filter(|host| host.is_running).filter_map(|host| host.node.poll_timeout());
            let Some(deadline) = deadlines.min().filter(|deadline| *deadline <= end) else { break };
            self.now = self.now.max(deadline);
            self.wakes_left -= 1;
            self.wake();
            self.drain(answering);
        }
        self.now = end;
        self.wake();
    }

    /// Takes and delivers the outputs of all nodes, until none has any.
    pub(super) fn drain(&mut self, answering: u8) {
        for _ in 0..OUTPUTS_MAX {
            let mut outputs = 0;
            for index in 0..self.hosts.len() {
                if self.hosts[index].is_running {
                    outputs += self.transmit(index, answering) + self.act(index) + self.take_the_rest(index);
                }
            }
            if outputs == 0 {
                return;
            }
        }
        panic!("the nodes never run dry");
    }

    /// One of the open streams of the node under test.
    pub(super) fn stream(&self, which: u8) -> Option<Stream> {
        let mut streams = self.streams.iter().filter(|stream| stream.end.0 == 0);
        streams.nth(usize::from(which).checked_rem(streams.clone().count())?).copied()
    }

    pub(super) fn check(&mut self) {
        self.hosts.iter_mut().for_each(Host::check);
        // Other nodes can open as many streams as they like, so the node must limit how many it accepts. As many
        // again may wait for the budget. Tunnels have their own limit, which `Node::check` knows.
        let is_accepted =
            |stream: &&Stream| stream.end.0 == 0 && stream.peer_side == Side::Dialler && !stream.is_tunnel;
        let accepted = self.streams.iter().filter(is_accepted).count();
        assert!(accepted <= 2 * STREAMS_MAX, "{accepted} streams of others are open");
    }

    fn wake(&mut self) {
        for Host { node, .. } in self.hosts.iter_mut().filter(|host| host.is_running) {
            node.handle_timeout(self.now);
            // If the next deadline were in the past, a driver would call the node again and again without waiting.
            let deadline = node.poll_timeout();
            assert!(deadline.is_none_or(|deadline| deadline >= self.now), "due {deadline:?}, it is {:?}", self.now);
        }
    }

    /// Delivers the datagrams of a host, and returns their number.
    fn transmit(&mut self, index: usize, answering: u8) -> usize {
        self.follow_keys_and_wire();
        let from = self.hosts[index].address();
        let mut datagram = Vec::new();
        let mut count = 0;
        while let Some(transmit) = self.hosts[index].node.poll_transmit(self.now, &mut datagram) {
            assert!((1..=DATAGRAM_MAX).contains(&datagram.len()), "a datagram of {} bytes", datagram.len());
            count += 1;
            let Some(to) = self.host_at(index, transmit.destination) else {
                if index == 0 {
                    self.answer(transmit.destination, &mut datagram, answering);
                }
                continue;
            };
            let is_lost = self.faults.losses > 0 || self.faults.too_long.is_some_and(|len| datagram.len() >= len);
            self.faults.losses = self.faults.losses.saturating_sub(1);
            if !is_lost
                && !self.faults.is_over_rate(self.now)
                && self.hosts[to].is_running
                && self.are_connected(index, to)
            {
                if to == 0 {
                    self.faults.damages.datagram(&mut self.peers, &mut datagram);
                }
                let _counted = self.hosts[to].node.handle_datagram(self.now, from, &mut datagram);
            }
        }
        count
    }

    /// Does what a host wants done with streams, and returns the number of actions. Every write is over at once.
    fn act(&mut self, index: usize) -> usize {
        let mut writing = Vec::new();
        let mut count = 0;
        self.hosts[index].node.share_journal(self.now, true);
        while let Some(action) = self.hosts[index].node.poll_stream() {
            count += 1;
            match action {
                StreamAction::Open { id, peer } => self.dial((index, id), peer),
                StreamAction::Send { id, data } => {
                    assert!(!writing.contains(&id), "a second write on stream {id:?} before the first is done");
                    writing.push(id);
                    self.write((index, id), data);
                }
                StreamAction::Finish { id } => self.close((index, id), StreamInput::Finished),
                StreamAction::Abort { id } => self.close((index, id), StreamInput::Failed(StreamFailure::Reset)),
            }
        }
        writing.into_iter().for_each(|id| self.report((index, id), StreamInput::Sent));
        count
    }

    /// Takes the outputs that are for the application, and returns their number.
    fn take_the_rest(&mut self, index: usize) -> usize {
        let host = &mut self.hosts[index];
        let mut count = 0;
        let is_slow = index == 0 && self.setting.is_slow();
        while host.node.poll_reply().is_some() || host.node.poll_record().is_some() || !is_slow && host.take_event() {
            count += 1;
        }
        host.node.poll_resolve();
        count
    }

    /// Peers that are no hosts accept every stream.
    fn dial(&mut self, end: End, address: SocketAddr) {
        let other = match self.host_at(end.0, address) {
            None => None,
            Some(to) if !self.are_connected(end.0, to) => return,
            Some(to) if self.faults.refuses_streams || !self.hosts[to].is_running => {
                return self.report(end, StreamInput::Failed(StreamFailure::Refused));
            }
            Some(to) => self.accept(to, self.hosts[end.0].address(), Some(end)),
        };
        self.streams.push(Stream { end, peer_side: Side::Acceptor, is_tunnel: false, other });
        self.report(end, StreamInput::Opened);
    }

    fn write(&mut self, end: End, mut data: Vec<u8>) {
        let Some(stream) = self.streams.iter_mut().find(|stream| stream.end == end) else { return };
        stream.is_tunnel |= data.first() == Some(&(Record::Accepted as u8));
        let Stream { other: Some(other), peer_side, .. } = *stream else { return };
        if !self.are_connected(end.0, other.0) {
            return self.disconnect(end);
        }
        if other.0 == 0 {
            let side = if peer_side == Side::Dialler { Side::Acceptor } else { Side::Dialler };
            self.faults.damages.stream(&mut self.peers, side, &mut data);
        }
        self.report(other, StreamInput::Data(&data));
    }

    /// Forgets one end of a stream. The other end gets `input`.
    fn close(&mut self, end: End, input: StreamInput<'_>) {
        let Some(at) = self.streams.iter().position(|stream| stream.end == end) else { return };
        let other = self.streams.remove(at).other;
        self.disconnect(end);
        if let Some(other) = other.filter(|other| self.are_connected(end.0, other.0)) {
            self.report(other, input);
        }
    }

    fn disconnect(&mut self, end: End) {
        for stream in self.streams.iter_mut().filter(|stream| stream.end == end || stream.other == Some(end)) {
            stream.other = None;
        }
    }

    /// Answers the pings in a datagram of the node under test, if the peer at `destination` answers pings.
    fn answer(&mut self, destination: SocketAddr, datagram: &mut [u8], answering: u8) {
        let is_answering = |address| (0..answering).any(|which| peer(which) == address);
        if !is_answering(destination) {
            return;
        }
        // These peers open no streams, and so answer no segments.
        if self.hosts[0].node.node().config().transport == Transport::UdpOnly && Segment::read(datagram).is_ok() {
            return;
        }
        self.follow_keys_and_wire();
        let codec = self.peers.config().codec;
        let mut answers = Vec::new();
        let opened = self.peers.open(datagram, &mut |part| {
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
        match opened {
            Err(DatagramError::ForeignWire) => self.require_wire_notice(datagram),
            opened => opened.expect("the node sends what can be opened"),
        }
        for answer in answers {
            let mut datagram = self.wrap(&answer);
            let _counted = self.hosts[0].node.handle_datagram(self.now, destination, &mut datagram);
        }
    }

    /// A node that has left Serf's format still uses it for one kind of datagram: the notice that it has left.
    fn require_wire_notice(&self, datagram: &mut [u8]) {
        let config = wire::Config { codec: Codec::Serf, ..self.peers.config().clone() };
        let mut envelope = Envelope::new(config).expect("Serf's format allows all keys");
        let opened = envelope.open(datagram, &mut |part| {
            assert_matches!(part, Ok((kind::USER, [WIRE_NOTICE, ..])), "the node sends {part:?} in Serf's format");
        });
        opened.expect("the node sends what can be opened");
    }

    fn follow_keys_and_wire(&mut self) {
        let node = self.hosts[0].node.node();
        let ours = self.peers.config();
        if node.config().wire.codec != ours.codec || !node.keyring().keys().eq(ours.keyring.keys()) {
            let config = wire::Config { keyring: node.keyring().clone(), ..node.config().wire.clone() };
            self.peers = Envelope::new(config).expect("the node has the same");
        }
    }

    /// The host other than `sender` that has this address, a running one if there is any.
    fn host_at(&self, sender: usize, address: SocketAddr) -> Option<usize> {
        let there = (0..self.hosts.len()).filter(|index| *index != sender && self.hosts[*index].address() == address);
        there.min_by_key(|index| !self.hosts[*index].is_running)
    }

    fn are_connected(&self, a: usize, b: usize) -> bool {
        (self.faults.sides >> a ^ self.faults.sides >> b) & 1 == 0
    }
}

const SEED: u8 = 7;
const WAKES_MAX: usize = 2_000;
const WAKES_OF_STEP_MAX: usize = 200;
const OUTPUTS_MAX: usize = 1_000;
const DATAGRAM_MAX: usize = 65_507;
