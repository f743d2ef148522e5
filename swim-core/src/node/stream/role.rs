//! What a stream is for. These are plain data, which all other files of this folder share.

use core::net::SocketAddr;

use crate::ids::{CommandId, SequenceNumber};
use crate::node::input::ExchangeError;
use crate::wire::codec::Codec;

/// What a stream is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A stream that a peer has opened to send us a request.
    Accepted,
    /// Our probe of a member that did not answer a ping by datagram.
    Probe(SequenceNumber),
    /// A dial that only finds out whether a port refuses, for the probe or the witness's ping with this number.
    PortCheck(SequenceNumber),
    /// A ping that looks for an MTU black hole.
    Trial { is_long: bool },
    /// A full state exchange that we started. `alone` means that we knew no other member when we dialled.
    PushPull { dial: Dial, purpose: Purpose, alone: bool },
    /// An application message to one member.
    Message(CommandId),
    /// A request for values that members have published. The number identifies the request.
    Fetch(u64),
    /// A request for user events that we lack.
    Events,
    /// A request for a part of a member's journal.
    Journal(CommandId),
}

/// An attempt at a full state exchange: its initiator and its peer. Several streams may be opened for it, one after the
/// other, each with its own [`Purpose`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dial {
    pub(crate) initiator: Initiator,
    pub(crate) peer: SocketAddr,
    /// Set if an earlier attempt has failed.
    pub(crate) retries: Option<DialRetries>,
    /// How often an identity check has left the verdict about the peer to a later one.
    pub(crate) waits: u32,
}

impl Role {
    /// Whether we have dialled for something that may fill a TCP segment, and expect an answer. If such a stream
    /// stalls, the path may have an MTU black hole.
    pub(crate) const fn is_bulk(self) -> bool {
        match self {
            Self::PushPull { dial, .. } => !matches!(dial.initiator, Initiator::Reconnect),
            Self::Message(_) | Self::Fetch(_) | Self::Events => true,
            Self::Accepted | Self::Probe(_) | Self::PortCheck(_) | Self::Trial { .. } | Self::Journal(_) => false,
        }
    }
}

impl Dial {
    /// The first attempt.
    pub(crate) const fn new(initiator: Initiator, peer: SocketAddr) -> Self {
        Self { initiator, peer, retries: None, waits: 0 }
    }
}

/// The mechanism that wants a full state exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Initiator {
    /// The application, with this call of [`Node::join`](crate::Node::join) or `join_seeds`. A driver that tries
    /// further addresses, or tries again later, makes a new call each time.
    Join(CommandId),
    /// The return to the cluster of an earlier run, through the members of its snapshot.
    Rejoin,
    /// The attempts to reach seeds and former members (`serf/partition/heal.rs`).
    Heal,
    /// The attempts to reach failed members (`serf/partition/reconnect.rs`).
    Reconnect,
    /// Anti-entropy with a live member.
    AntiEntropy,
}

impl Initiator {
    /// Whether the initiator waits for the result. Only then is it worth dialling a busy peer again. The others choose
    /// a new peer at their next tick, whatever has happened.
    pub(crate) const fn awaits_result(self) -> bool {
        match self {
            Self::Join(_) | Self::Rejoin | Self::Heal => true,
            Self::Reconnect | Self::AntiEntropy => false,
        }
    }
}

/// The purpose of a full state exchange. It determines whether the exchange may merge our cluster with another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To join a seed at the application's request. If the seed belongs to another cluster, the two clusters become
    /// one.
    Join,
    /// The same after an identity check, which has shown that the two clusters are meant to be one.
    MergeClusters,
    /// To find out whether a node belongs to our cluster, or is meant to: an *identity check*. We list no members, not
    /// even ourselves. A full exchange with the purpose [`Rejoin`](Self::Rejoin) or
    /// [`MergeClusters`](Self::MergeClusters) may follow.
    VerifyCluster,
    /// To find out which wire format a seed uses. We ask for its state in the given format and, as with
    /// [`VerifyCluster`](Self::VerifyCluster), send nothing about ourselves.
    DetectWire(Codec),
    /// To heal a split cluster, or to return to our cluster after a restart.
    Rejoin,
    /// To bring two members of our cluster up to date: at regular intervals, and when comparisons have not removed the
    /// differences between them (docs/protocol/repair.md).
    Repair,
}

impl Purpose {
    /// Whether an exchange with this purpose merges two clusters.
    pub(crate) const fn merges_clusters(self) -> bool {
        matches!(self, Self::Join | Self::MergeClusters)
    }
}

/// How many times we have dialled a peer again because it had closed the stream without an answer, and the error of the
/// first attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DialRetries {
    pub(super) times: u32,
    pub(crate) error: ExchangeError,
}

impl DialRetries {
    /// The value after the first attempt, which has failed with `error`.
    pub(crate) const fn first(error: ExchangeError) -> Self {
        Self { times: 0, error }
    }
}
