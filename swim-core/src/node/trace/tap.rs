//! Collects what a replayed node sends and receives, so that `swim-sim` can show it. Unlike the inputs and outputs of a
//! node, this has whole packets and messages, whatever pieces of a stream have carried them.
//!
//! For `swim-sim` only, and not covered by semantic versioning.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::ids::StreamId;
use crate::node::Core;
use crate::node::input::{StreamFailure, StreamInput};
use crate::wire::codec::Codec;

/// Something that has passed between the node and a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// Whether the node has sent it.
    pub is_sent: bool,
    /// The address of the other side. For an accepted stream, this is the source of the connection.
    pub peer: SocketAddr,
    /// What it was.
    pub content: Content,
}

/// See [`Traffic`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A packet in a datagram, as on the wire.
    Datagram(Vec<u8>),
    /// A packet in a tunnel, as on the wire.
    Tunnelled(Vec<u8>),
    /// The message of a stream, decrypted and decompressed.
    Message(Codec, Vec<u8>),
    /// The peer has closed a tunnel.
    Closed,
    /// A dial or a connection has failed.
    Failed(StreamFailure),
}

/// `None` unless the node is tapped.
pub(crate) type Tap = Option<Vec<Traffic>>;

impl Core {
    #[inline]
    pub(crate) fn tap(&mut self, is_sent: bool, peer: SocketAddr, content: impl FnOnce() -> Content) {
        if let Some(tap) = &mut self.tap {
            tap.push(Traffic { is_sent, peer, content: content() });
        }
    }

    /// Notes that a connection has failed, or that the peer has closed a tunnel. The orderly end of an ordinary stream
    /// is not noted, because each such stream ends after its one exchange.
    pub(crate) fn tap_end(&mut self, id: StreamId, input: StreamInput<'_>) {
        let failure = match input {
            StreamInput::Finished => None,
            StreamInput::Failed(failure) => Some(failure),
            StreamInput::Opened | StreamInput::Data(_) | StreamInput::Sent => return,
        };
        let failed_stream = if failure.is_some() { self.streams.open.get(&id) } else { None };
        let Some(peer) = self.tunnels.peer(id).or(failed_stream.map(|stream| stream.peer)) else { return };

        self.tap(false, peer, || failure.map_or(Content::Closed, Content::Failed));
        if let Some(journal) = &mut self.lines.journal {
            journal.connection_ended(peer, failure);
        }
    }
}
