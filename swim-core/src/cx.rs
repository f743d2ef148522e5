//! [`Cx`] gives one component of a node access to the parts that all components share, for the duration of one call.

use core::net::SocketAddr;

use crate::ids::MemberId;
use crate::log::Lines;
use crate::outbox::Outbox;
use crate::path::{Carrier, Paths};
use crate::rng::Rng;
use crate::roster::Roster;
use crate::stats::Stats;
use crate::time::Instant;
use crate::timers::Timers;

/// Access to the node's shared state during one call. A component changes its own state directly, and everything else
/// through this struct.
#[derive(Debug)]
pub(crate) struct Cx<'a> {
    pub(crate) now: Instant,
    /// Random numbers for choosing members.
    pub(crate) targets: &'a mut Rng,
    /// Random numbers for the start times of periodic timers.
    pub(crate) jitter: &'a mut Rng,
    pub(crate) timers: &'a mut Timers,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) paths: &'a mut Paths,
    pub(crate) stats: &'a mut Stats,
    pub(crate) roster: &'a mut Roster,
    /// Limits how often each event is logged.
    pub(crate) lines: &'a mut Lines,
    pub(crate) packet: &'a mut Packet,
}

impl Cx<'_> {
    /// Finds the slot of a member by its name. Tries [`Packet::subject`] first, which is faster than a lookup by name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<MemberId> {
        let subject = self.packet.subject.filter(|id| self.roster.is_called(*id, name));
        subject.or_else(|| self.roster.find(name))
    }
}

/// The state that is kept while one datagram or stream message is handled. Its main purpose is to limit what a single
/// packet can make this node send: a compressed packet can contain hundreds of requests, which an attacker could use to
/// make this node flood others.
#[derive(Debug, Default)]
pub(crate) struct Packet {
    /// Whether the packet has already made us send something to an address that its sender chose.
    pub(crate) requested: bool,
    /// Number of new queries in the packet.
    pub(crate) queries: usize,
    /// Whether the answer to a query in the packet is already being sent through relays. Each relay sends a packet to
    /// an address that the sender of the query chose, so only one query per packet is answered in this way.
    pub(crate) relayed: bool,
    /// The member that the current message is probably about, found by the hash of its name. [`Cx::find`] also compares
    /// the name itself, because another name may have the same hash.
    pub(crate) subject: Option<MemberId>,
    /// The address at which the sender of the packet answers.
    pub(crate) from: Option<SocketAddr>,
    pub(crate) via: Via,
    /// Whether the packet is a path probe. Any node may send one, so it is no sign of our cluster.
    pub(crate) is_path_probe: bool,
}

/// How a packet has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Via {
    /// In a datagram from [`Packet::from`], or not as a packet at all.
    #[default]
    Datagram,
    /// In a datagram from this address, which is not the sender's advertised one.
    OtherSource(SocketAddr),
    /// In a tunnel, whose connection was made at that time.
    Tunnel { connected: Instant },
}

impl Via {
    pub(crate) const fn carrier(self) -> Carrier {
        match self {
            Self::Datagram | Self::OtherSource(_) => Carrier::Datagram,
            Self::Tunnel { .. } => Carrier::Stream,
        }
    }
}
