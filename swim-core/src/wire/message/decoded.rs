//! The messages that a datagram or a stream can contain.

use super::{Accusation, Ack, Alive, IndirectPing, Nack, Ping, PushPull};

/// A single message from a datagram, after the datagram has been decrypted, decompressed and split into its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// Asks a member whether it is alive. The member answers with an [`Ack`].
    Ping(Ping<'a>),
    /// Asks the receiver to ping another member.
    IndirectPing(IndirectPing<'a>),
    /// The answer to a ping.
    Ack(Ack<'a>),
    /// The answer to an indirect ping if its target has not answered in time (Lifeguard).
    Nack(Nack),
    /// Says that a member is suspected of being dead.
    Suspect(Accusation<'a>),
    /// Says that a member is dead. If the message comes from that member itself, the member is leaving the cluster.
    Dead(Accusation<'a>),
    /// Announces that a member has joined, is alive although others suspect it, or has new metadata.
    Alive(Alive<'a>),
    /// A message of the layer above the membership protocol. It is not decoded here.
    User(&'a [u8]),
}

/// A message that one side of a stream sends to the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamMessage<'a> {
    /// A ping over a stream, for a member that has not answered a ping by datagram.
    Ping(Ping<'a>),
    /// The answer to a ping over a stream.
    Ack(Ack<'a>),
    /// Everything that the sender knows about the cluster, for a full state exchange.
    PushPull(PushPull<'a>),
    /// A message of the layer above the membership protocol. It is not decoded here.
    User(&'a [u8]),
    /// The peer could not read the message that this node has sent. The text gives the reason. It is meant for a log,
    /// and not to be parsed.
    Error(&'a [u8]),
}
