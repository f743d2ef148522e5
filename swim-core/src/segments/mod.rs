//! Carries streams in datagrams, for [`Transport::UdpOnly`](crate::Transport::UdpOnly) (docs/protocol/paths.md 6).
//!
//! [`Segments`] does what a driver does with TCP: it carries out [`StreamAction`]s, and reports their results. So
//! the rest of the node does not know the difference. `sender.rs` and `receiver.rs` are the two directions of one
//! connection, and `tokens.rs` keeps forged and replayed segments from opening one.
//!
//! ```text
//! dialler                       acceptor
//! Open                   ->
//!                        <-     Offer, with a token. The acceptor keeps nothing yet
//! Data, with the token   ->
//!                        <-     Data, or only an ack
//! End                    ->     or the other way round
//! ```
//!
//! Two rules of the node keep this much shorter than TCP:
//!
//! 1. **Every stream has a deadline.** So nothing here gives up on a peer, or keeps a connection alive.
//! 2. **The node never finishes a stream while the peer still needs unacknowledged data.** It finishes after
//!    `StreamInput::Sent`, after the peer's answer, or after the peer's end. We report `Sent` only when all is
//!    acknowledged, so a connection is forgotten as soon as it is finished, and `stream_bytes_max` covers what waits
//!    here.

mod receiver;
mod sender;
#[cfg(test)]
mod tests;
mod tokens;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use self::receiver::Receiver;
use self::sender::Sender;
use self::tokens::Tokens;
use crate::ids::StreamId;
use crate::outbox::streams::StreamAction;
use crate::rng::{Rng, Stream};
use crate::time::Instant;
use crate::timers::{Timer, Timers};
use crate::wire::segment::{Ack, Key, Kind, Segment};

/// The streams of a node that has no TCP.
pub(crate) struct Segments {
    connections: BTreeMap<StreamId, Connection>,
    by_key: BTreeMap<Key, StreamId>,
    /// The connections that may have a segment to send.
    ready: BTreeSet<StreamId>,
    /// The offers and ends that wait for the driver. They belong to no connection.
    loose: VecDeque<(SocketAddr, Segment<'static>)>,
    tokens: Tokens,
    keys: Rng,
}

/// Our end of one stream.
struct Connection {
    peer: SocketAddr,
    key: Key,
    is_dialled: bool,
    /// `None` while we wait for the peer's offer.
    token: Option<u64>,
    sender: Sender,
    receiver: Receiver,
    /// Whether the peer has ended the stream in good order.
    is_finished: bool,
}

/// What a segment has brought about on a stream. The node must learn it in the order of the fields.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) id: StreamId,
    pub(crate) is_opened: bool,
    /// The number of our bytes that the peer has acknowledged for the first time.
    pub(crate) acknowledged: usize,
    /// Whether the peer has now acknowledged all that we had to send.
    pub(crate) is_sent: bool,
    /// The next bytes of the stream, if any.
    pub(crate) data: Vec<u8>,
    pub(crate) end: Option<End>,
}

/// How the peer has ended a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// All its bytes have arrived.
    Finished,
    /// Some may be missing. We have forgotten the connection too.
    Reset,
}

impl Segments {
    pub(crate) fn new(seed: [u8; 32], now: Instant) -> Self {
        Self {
            connections: BTreeMap::new(),
            by_key: BTreeMap::new(),
            ready: BTreeSet::new(),
            loose: VecDeque::new(),
            tokens: Tokens::new(Rng::new(seed, Stream::SegmentTokens), now),
            keys: Rng::new(seed, Stream::SegmentKeys),
        }
    }

    /// Carries out what the node wants for a stream.
    pub(crate) fn act(&mut self, now: Instant, timers: &mut Timers, action: StreamAction) {
        match action {
            StreamAction::Open { id, peer } => {
                // A machine that is restored from a snapshot draws the same numbers again, but at other times.
                let key = Key::of_dialler(self.keys.next_u64() ^ now.as_nanos());
                self.insert(id, Connection::new(peer, key, None));
            }
            StreamAction::Send { id, data } => {
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.sender.push(data);
                    self.ready.insert(id);
                }
            }
            StreamAction::Finish { id } => {
                debug_assert!(self.connections.get(&id).is_none_or(Connection::may_finish), "rule 2 of this module");
                self.close(timers, id);
            }
            StreamAction::Abort { id } => self.close(timers, id),
        }
    }

    /// Opens a stream if the segment has a token that we have offered to its source, and that has not been used.
    /// `admit` returns the id of the stream, unless the node has no room for it. Call [`receive`](Self::receive) next.
    pub(crate) fn accept(
        &mut self,
        now: Instant,
        from: SocketAddr,
        segment: &Segment<'_>,
        admit: impl FnOnce() -> Option<StreamId>,
    ) {
        let Segment { kind, key, token, .. } = *segment;
        if kind == Kind::Data
            && !self.by_key.contains_key(&key)
            && self.tokens.redeem(now, from, key, token)
            && let Some(id) = admit()
        {
            self.insert(id, Connection::new(from, key, Some(token)));
        }
    }

    /// Handles a segment. It causes at most one answer that is not longer than itself, unless it belongs to a stream.
    pub(crate) fn receive(
        &mut self,
        now: Instant,
        timers: &mut Timers,
        from: SocketAddr,
        segment: &Segment<'_>,
    ) -> Option<Progress> {
        let Some((id, connection)) = self.connection_for(segment) else {
            self.answer_stranger(now, from, segment);
            return None;
        };
        let progress = connection.receive(now, id, segment);
        if progress.end == Some(End::Reset) {
            self.remove(timers, id);
        } else {
            self.ready.insert(id);
        }
        Some(progress)
    }

    /// Forgets the connections that still wait for an offer from `peer`, and returns their ids.
    pub(crate) fn end_dials(&mut self, timers: &mut Timers, peer: SocketAddr) -> Vec<StreamId> {
        let dials = self.connections.iter().filter(|(_, it)| it.peer == peer && it.token.is_none());
        let ids: Vec<_> = dials.map(|(id, _)| *id).collect();
        for id in &ids {
            self.remove(timers, *id);
        }
        ids
    }

    /// Handles [`Timer::Segments`].
    pub(crate) fn on_timeout(&mut self, id: StreamId) {
        self.ready.insert(id);
    }

    /// Writes the next segment into `buf`, and returns its destination. `queue_timeout` is the shortest time to wait
    /// for an answer of a peer, because of long queues.
    pub(crate) fn poll_transmit(
        &mut self,
        now: Instant,
        timers: &mut Timers,
        queue_timeout: impl Fn(SocketAddr) -> Duration,
        buf: &mut Vec<u8>,
    ) -> Option<SocketAddr> {
        while let Some(&id) = self.ready.first() {
            let connection = self.connections.get_mut(&id).expect("only open connections are ready");
            connection.sender.queue_timeout = queue_timeout(connection.peer);
            if connection.write_next(now, buf) {
                return Some(connection.peer);
            }
            self.ready.remove(&id);
            match connection.sender.deadline() {
                Some(deadline) => timers.arm(Timer::Segments(id), deadline),
                None => _ = timers.disarm(Timer::Segments(id)),
            }
        }

        // These come last, because outsiders can cause them.
        let (to, segment) = self.loose.pop_front()?;
        segment.write(buf);
        Some(to)
    }

    /// Whether [`poll_transmit`](Self::poll_transmit) may return something.
    pub(crate) fn has_output(&self) -> bool {
        !self.ready.is_empty() || !self.loose.is_empty()
    }

    /// Panics unless each connection belongs to a stream that `is_open`, and is within its bounds.
    pub(crate) fn check(&self, timers: &Timers, is_open: impl Fn(StreamId) -> bool) {
        assert_eq!(self.by_key.len(), self.connections.len());
        assert!(self.ready.iter().all(|id| self.connections.contains_key(id)));
        assert!(self.loose.len() <= LOOSE_MAX);
        self.tokens.check();
        for (id, connection) in &self.connections {
            assert!(is_open(*id), "{id:?} has ended, but its connection is left");
            assert_eq!(self.by_key.get(&connection.key), Some(id));
            let will_send = self.ready.contains(id) || timers.deadline(Timer::Segments(*id)).is_some();
            assert!(will_send || connection.sender.deadline().is_none(), "{id:?} would not retransmit");
            connection.sender.check();
            connection.receiver.check();
        }
    }

    /// The source does not matter: only the peer knows the key and the token, and its host may have several addresses.
    fn connection_for(&mut self, segment: &Segment<'_>) -> Option<(StreamId, &mut Connection)> {
        let id = *self.by_key.get(&segment.key)?;
        let connection = self.connections.get_mut(&id)?;
        let is_meant = match segment.kind {
            Kind::Open => false,
            Kind::Offer => connection.token.is_none(),
            Kind::Data | Kind::End => connection.token == Some(segment.token),
        };
        is_meant.then_some((id, connection))
    }

    /// Answers a segment that belongs to no connection. No answer gets an answer in turn.
    fn answer_stranger(&mut self, now: Instant, from: SocketAddr, segment: &Segment<'_>) {
        let key = segment.key.other_end();
        match segment.kind {
            Kind::Open => {
                let offer = Segment::bare(Kind::Offer, key, self.tokens.offer(now, from, segment.key));
                self.push_loose(from, Segment { ack: Ack { expected: 1, held: 0 }, ..offer });
            }
            Kind::Data => self.push_loose(from, Segment::bare(Kind::End, key, segment.token)),
            Kind::Offer | Kind::End => {}
        }
    }

    fn insert(&mut self, id: StreamId, connection: Connection) {
        self.by_key.insert(connection.key, id);
        self.connections.insert(id, connection);
        self.ready.insert(id);
    }

    /// Forgets a connection, and tells the peer if that knows of it.
    fn close(&mut self, timers: &mut Timers, id: StreamId) {
        if let Some(connection) = self.remove(timers, id)
            && connection.token.is_some()
            && !connection.is_finished
        {
            let end = Segment { number: connection.sender.end_number(), ..connection.header(Kind::End) };
            self.push_loose(connection.peer, end);
        }
    }

    fn remove(&mut self, timers: &mut Timers, id: StreamId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        self.by_key.remove(&connection.key);
        self.ready.remove(&id);
        timers.disarm(Timer::Segments(id));
        Some(connection)
    }

    /// A segment that finds no room counts as lost. The peer repeats what it was to answer.
    fn push_loose(&mut self, to: SocketAddr, segment: Segment<'static>) {
        if self.loose.len() < LOOSE_MAX {
            self.loose.push_back((to, segment));
        }
    }
}

impl Connection {
    /// Without a `token`, we are the dialler, and begin by asking for one.
    fn new(peer: SocketAddr, key: Key, token: Option<u64>) -> Self {
        let is_dialled = token.is_none();
        let sender = if is_dialled { Sender::dialling() } else { Sender::new() };
        Self { peer, key, is_dialled, token, sender, receiver: Receiver::new(), is_finished: false }
    }

    fn receive(&mut self, now: Instant, id: StreamId, segment: &Segment<'_>) -> Progress {
        let mut progress =
            Progress { id, is_opened: false, acknowledged: 0, is_sent: false, data: Vec::new(), end: None };
        if segment.kind == Kind::Offer {
            self.token = Some(segment.token);
            // An offer acknowledges the `Open`, whatever it says.
            self.sender.on_ack(now, Ack { expected: 1, held: 0 });
            progress.is_opened = true;
            return progress;
        }

        let was_sending = !self.sender.is_done();
        progress.acknowledged = self.sender.on_ack(now, segment.ack);
        progress.is_sent = was_sending && self.sender.is_done();

        if segment.kind == Kind::Data {
            if !self.is_finished {
                progress.data = self.receiver.on_data(segment.number, segment.data);
            }
        } else if segment.number != self.receiver.ack().expected {
            progress.end = Some(End::Reset);
        } else if !self.is_finished {
            self.is_finished = true;
            progress.end = Some(End::Finished);
        }
        progress
    }

    /// Writes the segment that is due, or else an ack that we owe. Returns false if there is neither.
    fn write_next(&mut self, now: Instant, buf: &mut Vec<u8>) -> bool {
        let header = self.header(if self.token.is_some() { Kind::Data } else { Kind::Open });
        let owes_ack = self.receiver.take_owed_ack();
        match self.sender.poll(now) {
            Some((number, data)) => Segment { number, data, ..header }.write(buf),
            None if owes_ack => header.write(buf),
            None => return false,
        }
        true
    }

    fn header(&self, kind: Kind) -> Segment<'static> {
        Segment { ack: self.receiver.ack(), ..Segment::bare(kind, self.key.other_end(), self.token.unwrap_or(0)) }
    }

    /// Whether the peer needs nothing more from us. An acceptor may answer before it has read the whole request, to say
    /// what is wrong with it.
    fn may_finish(&self) -> bool {
        self.sender.is_done() || self.is_finished || (self.is_dialled && self.receiver.has_received())
    }
}

/// Maximum number of offers and ends that wait for the driver.
const LOOSE_MAX: usize = 2048;
