//! What the driver has to do with streams, tunnels included.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::ids::StreamId;
use crate::time::Instant;

/// What the driver must do with a stream. See [`Node::poll_stream`](crate::Node::poll_stream).
///
/// Once the node has returned `Finish` or `Abort`, it has forgotten the stream and ignores further input for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamAction {
    /// Open a stream to `peer`. Then report [`StreamInput::Opened`](crate::StreamInput::Opened) or
    /// [`StreamInput::Failed`](crate::StreamInput::Failed).
    Open {
        /// The id of the new stream.
        id: StreamId,
        /// The address to dial.
        peer: SocketAddr,
    },
    /// Write all of `data`, and then report [`StreamInput::Sent`](crate::StreamInput::Sent).
    /// Until then, the node does not return another `Send` for this stream.
    Send {
        /// The stream.
        id: StreamId,
        /// The bytes to write.
        data: Vec<u8>,
    },
    /// Write all pending data, and then close the stream.
    ///
    /// With TCP, shut down only the write side, and keep reading until the peer closes its side. Dropping a connection
    /// with unread bytes would reset it.
    Finish {
        /// The stream.
        id: StreamId,
    },
    /// Close the stream immediately.
    Abort {
        /// The stream.
        id: StreamId,
    },
}

/// The actions that the driver has not fetched yet, and the last id that a stream has got.
#[derive(Debug, Default)]
pub(crate) struct StreamActions {
    last: u64,
    actions: VecDeque<StreamAction>,
    /// Set if `actions` has grown while the driver took datagrams.
    pending_since: Option<Instant>,
}

impl StreamActions {
    pub(crate) fn push(&mut self, action: StreamAction) {
        self.actions.push_back(action);
    }

    pub(crate) fn poll(&mut self) -> Option<StreamAction> {
        if self.actions.len() <= 1 {
            self.pending_since = None;
        }
        self.actions.pop_front()
    }

    /// Number of actions that the driver has not fetched yet.
    pub(crate) fn actions(&self) -> usize {
        self.actions.len()
    }

    /// Notes that the driver has to come back if there are more actions than `before`.
    pub(crate) fn note_pending(&mut self, now: Instant, before: usize) {
        if self.actions.len() > before {
            self.pending_since = Some(now);
        }
    }

    pub(crate) const fn pending_since(&self) -> Option<Instant> {
        self.pending_since
    }

    pub(crate) fn next_id(&mut self) -> StreamId {
        self.last += 1;
        StreamId(self.last)
    }
}
