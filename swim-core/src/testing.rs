//! Fixtures for component tests: the shared parts of a node, which tests can borrow as a [`Cx`].

use alloc::format;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::cx::{Cx, Packet};
use crate::ids::{Incarnation, MemberId};
use crate::log::Lines;
use crate::outbox::{Outbox, Outgoing};
use crate::path::{Paths, Transport};
use crate::rng::{Rng, Stream};
use crate::roster::Roster;
use crate::stats::Stats;
use crate::swim::config::Config;
use crate::swim::dissemination::reliable::Reliable;
use crate::swim::members::updates::ClaimOrigin;
use crate::swim::protocol::Protocol;
use crate::swim::{Introduction, Swim};
use crate::time::Instant;
use crate::timers::Timers;
use crate::versions::{VersionRange, Versions};
use crate::wire::codec::Codec;
use crate::wire::message::tree::{PacketId, Range, TreePacket};
use crate::wire::message::{Accusation, Alive, Bytes};

/// The shared parts of a node, with a clock that tests set.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) now: Instant,
    pub(crate) timers: Timers,
    pub(crate) outbox: Outbox,
    pub(crate) paths: Paths,
    pub(crate) stats: Stats,
    pub(crate) roster: Roster,
    pub(crate) lines: Lines,
    pub(crate) packet: Packet,
    targets: Rng,
    jitter: Rng,
}

impl Parts {
    pub(crate) fn new() -> Self {
        let rng = |stream| Rng::new([5; 32], stream);
        Self {
            now: Instant::after_origin(core::time::Duration::from_secs(1000)),
            timers: Timers::new(1),
            outbox: Outbox::default(),
            paths: Paths::new(Transport::Udp, PACKET_LEN, true),
            stats: Stats::default(),
            roster: Roster::new(2),
            lines: Lines::default(),
            packet: Packet::default(),
            targets: rng(Stream::Targets),
            jitter: rng(Stream::Jitter),
        }
    }

    pub(crate) fn cx(&mut self) -> Cx<'_> {
        let Self { now, timers, outbox, paths, stats, roster, lines, packet, targets, jitter } = self;
        Cx { now: *now, targets, jitter, timers, outbox, paths, stats, roster, lines, packet }
    }

    /// The membership component of a node called `me` at `127.0.0.1`, on the native wire.
    pub(crate) fn swim(&mut self, config: Config) -> Swim {
        self.swim_on(Codec::Native, config)
    }

    pub(crate) fn swim_on(&mut self, codec: Codec, config: Config) -> Swim {
        let introduction = Introduction {
            name: b"me",
            advertise: address(1),
            meta: b"mine".to_vec(),
            application: versions().application,
            process: 7,
            adopts_wire: false,
            has_values: false,
        };
        let mut swim = Swim::new(&mut self.cx(), config, codec, None, introduction, 3, 5);
        if let Some(reliable) = swim.dissemination.reliable() {
            reliable.set_packet_len_max(PACKET_LEN);
        }
        while swim.poll_change().is_some() {}
        swim
    }

    /// A node with the default configuration that knows so many `others`, added by [`meet`](Self::meet) from 2 upward.
    pub(crate) fn cluster(&mut self, others: u8) -> Swim {
        let mut swim = self.swim(Config::lan());
        for n in 2..2 + others {
            self.meet(&mut swim, n);
        }
        while swim.poll_change().is_some() {}
        swim
    }

    /// Lets `swim` know the member `m<n>` at `127.0.0.<n>`, with incarnation 1.
    pub(crate) fn meet(&mut self, swim: &mut Swim, n: u8) -> MemberId {
        let name = format!("m{n}");
        swim.handle_alive(&mut self.cx(), &alive(&name, 1, address(n), b""), heard());
        self.roster.find(name.as_bytes()).unwrap()
    }

    /// Empties the outbox, as the driver would after an input, and returns the packets of the tree in it.
    pub(crate) fn transmit(&mut self, reliable: &mut Reliable) -> Vec<Transmitted> {
        reliable.flush_ready(&mut self.cx());
        let mut packets = Vec::new();
        while let Some(outgoing) = self.outbox.pop() {
            let Outgoing::Tree { peer, number } = outgoing else { continue };
            let Some(to) = reliable.destination(peer, number) else { continue };
            let mut bytes = Vec::new();
            reliable.write(&mut self.cx(), peer, number, PACKET_LEN, 0, &mut bytes);
            assert!(bytes.len() <= PACKET_LEN, "a packet of {} bytes", bytes.len());
            let packet = TreePacket::read(&bytes[1..]).unwrap();
            let items = packet.items().map(Result::unwrap).map(|item| (item.range, item.message.to_vec())).collect();
            packets.push(Transmitted { to, id: packet.id, acks: packet.acks().collect(), items });
        }
        packets
    }
}

/// A packet of the tree, decoded.
#[derive(Debug)]
pub(crate) struct Transmitted {
    pub(crate) to: SocketAddr,
    pub(crate) id: Option<PacketId>,
    pub(crate) acks: Vec<PacketId>,
    pub(crate) items: Vec<(Range, Vec<u8>)>,
}

/// Maximum length of a packet of the tree in these tests.
pub(crate) const PACKET_LEN: usize = 1400;

/// The default configuration, but with the memberlist protocol on either wire.
pub(crate) fn gossip_only() -> Config {
    let mut config = Config::lan();
    config.baseline.gossip_only = true;
    config
}

pub(crate) fn address(n: u8) -> SocketAddr {
    ([127, 0, 0, n], 7946).into()
}

/// The versions of a member that runs the native protocol.
pub(crate) fn versions() -> Versions {
    Versions {
        protocol: VersionRange { min: 1, max: 5, current: 2 },
        application: VersionRange { min: 2, max: 5, current: 5 },
        features: Protocol::Native.features(),
    }
}

/// An `alive` message in which the member `node` announces itself at `address`.
pub(crate) fn alive<'a>(node: &'a str, incarnation: u32, address: SocketAddr, meta: &'a [u8]) -> Alive<'a> {
    Alive {
        incarnation: Incarnation(incarnation),
        node: node.as_bytes(),
        ip: Some(address.ip()),
        port: address.port(),
        meta: Some(Bytes::from(meta)),
        versions: Some(versions()),
    }
}

pub(crate) fn accusation<'a>(node: &'a str, incarnation: u32, from: &'a str) -> Accusation<'a> {
    Accusation { incarnation: Incarnation(incarnation), node: node.as_bytes(), from: from.as_bytes() }
}

/// The origin of a message about a member, as if we had received it in a datagram from 127.0.0.99.
pub(crate) fn heard() -> ClaimOrigin {
    ClaimOrigin::Datagram(address(99))
}
