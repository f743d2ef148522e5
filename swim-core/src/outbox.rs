//! Datagrams that are waiting to be sent and are not yet encoded.

pub(crate) mod streams;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::ids::{CommandId, MemberId, SequenceNumber};
use crate::path::Carrier;
use crate::path::discovery::PathProbe;

/// A datagram that is waiting to be sent. It is encoded, filled up with gossip and encrypted only at the last moment.
/// So it carries the latest updates, and takes up little memory while the socket is blocked. Details that may change
/// until then are looked up by sequence number when the datagram is sent. If they no longer exist, nothing is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outgoing {
    /// Ping the target of a probe directly.
    Probe { seq: SequenceNumber },
    /// Ask another member, the relay, to ping the target of a probe.
    Indirect { seq: SequenceNumber, relay: SocketAddr, nack: bool, checksum: bool },
    /// Ping a target on behalf of another member.
    RelayPing { seq: SequenceNumber },
    /// Ping a member outside a probe (`swim/detector/ping.rs`).
    Ping { seq: SequenceNumber },
    /// Answer a received ping. `with_generations` adds the generations to the digest, and `with_logs` lets it describe
    /// the logs of user events.
    Ack {
        to: SocketAddr,
        seq: SequenceNumber,
        form: AckForm,
        with_generations: bool,
        with_logs: bool,
        with_gossip: bool,
    },
    /// Forward an ack from a member that we have pinged on behalf of another member.
    RelayedAck { to: SocketAddr, seq: SequenceNumber },
    /// Report that a target did not answer. The report goes to the member on whose behalf we have pinged the target.
    Nack { to: SocketAddr, seq: SequenceNumber },
    /// A message from the Serf layer to one receiver, such as the answer to a query. Its body waits in `Outbox::users`.
    User { to: SocketAddr },
    /// An application message for one member. Its body waits in `Outbox::directs`. When the message has been sent, the
    /// application's `command` is complete. The messages of elections have none. If `introduces` is set, the receiver
    /// may not know us yet.
    Direct { to: SocketAddr, command: Option<CommandId>, introduces: bool },
    /// A step of a reconciliation with one member. Its body waits in `Outbox::compares`.
    Compare { to: SocketAddr },
    /// Gossip to one of the members chosen in a gossip round. If `is_named` is set, the packet contains a hash of our
    /// cluster's identity. If a member of another cluster has the address by now, it recognises the hash as foreign and
    /// ignores the packet.
    Gossip { to: SocketAddr, checksum: bool, is_named: bool },
    /// Tell a member that it was recently declared dead, so that it can refute this if it is alive. The packet contains
    /// no gossip, because another node may have the member's address by now.
    DeadNotice { member: MemberId },
    /// Tell the node at this address what we know about a member: either the receiver itself, which then refutes that
    /// or outdoes it, or the local member. The packet contains no gossip.
    Notice { member: MemberId, to: SocketAddr },
    /// New user events and queries for one member, sent between two gossip rounds.
    Events { to: SocketAddr, checksum: bool },
    /// A packet of the tree broadcast for one peer. A packet with number 0 contains only acks.
    Tree { peer: u32, number: u32 },
    /// A ping that finds out what passes a path (`path/discovery.rs`).
    PathProbe { to: SocketAddr, probe: PathProbe },
    /// The ack to such a ping. It travels as the ping did.
    Answer { to: SocketAddr, seq: SequenceNumber, carrier: Carrier },
    /// Tells a member, in Serf's wire format, that the cluster has left that format.
    WireNotice { member: MemberId },
}

/// What an ack contains apart from its sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckForm {
    /// Nothing.
    Bare,
    /// A digest, and our network coordinate in 32-bit numbers.
    Rounded,
    /// The same, and the coordinates of some other members, for a member that probes only its neighbours.
    Relaying,
    /// Our coordinate in 64-bit numbers, for members without the native protocol. With the native wire format, also a
    /// digest.
    Exact,
}

/// The queue of datagrams, first in, first out.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) streams: streams::StreamActions,
    queue: VecDeque<Outgoing>,
    probes: usize,
    gossip: usize,
    /// Bodies of the queued [`Outgoing::User`] messages.
    users: Bodies,
    /// Bodies of the queued [`Outgoing::Direct`] messages. They are kept apart from `users`, so that a busy application
    /// cannot block answers from the Serf layer.
    directs: Bodies,
    /// Bodies of the queued [`Outgoing::Compare`] messages.
    compares: Bodies,
}

/// The bodies of all queued messages of one kind, in order, and their total length.
#[derive(Debug, Default)]
struct Bodies {
    waiting: VecDeque<Vec<u8>>,
    len: usize,
}

impl Bodies {
    /// Appends a body. Returns `false`, and drops the body, if the limits times `room` are reached.
    fn push(&mut self, body: Vec<u8>, room: usize) -> bool {
        if self.waiting.len() >= BODIES_MAX * room || self.len + body.len() > BODY_BYTES_MAX * room {
            return false;
        }
        self.len += body.len();
        self.waiting.push_back(body);
        true
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let body = self.waiting.pop_front()?;
        self.len -= body.len();
        Some(body)
    }
}

impl Outbox {
    /// Queues a datagram that no other member has requested. The queue needs no limit for such datagrams, because the
    /// node does not create more of them while earlier ones wait. For example, it skips a gossip round while datagrams
    /// of the previous round are waiting.
    pub(crate) fn push(&mut self, outgoing: Outgoing) {
        if let Some(waiting) = self.waiting(&outgoing) {
            *waiting += 1;
        }
        self.queue.push_back(outgoing);
    }

    /// Queues an answer to a request from another member. Returns `false`, and drops the answer, if too many datagrams
    /// are waiting.
    pub(crate) fn push_answer(&mut self, outgoing: Outgoing) -> bool {
        if self.queue.len() >= ANSWERS_MAX {
            return false;
        }
        self.push(outgoing);
        true
    }

    /// Queues a message from the Serf layer to one receiver. Returns `false` if too many such messages are waiting.
    pub(crate) fn push_user(&mut self, to: SocketAddr, message: Vec<u8>) -> bool {
        let fits = self.users.push(message, 1);
        if fits {
            self.push(Outgoing::User { to });
        }
        fits
    }

    /// The body of the [`Outgoing::User`] message that [`pop`](Self::pop) has just returned.
    pub(crate) fn take_user(&mut self) -> Option<Vec<u8>> {
        self.users.pop()
    }

    /// Queues a step of a reconciliation with another member. Returns `false` if too many such messages are waiting.
    pub(crate) fn push_compare(&mut self, to: SocketAddr, message: Vec<u8>) -> bool {
        let fits = self.compares.push(message, 1);
        if fits {
            self.push(Outgoing::Compare { to });
        }
        fits
    }

    /// The body of the [`Outgoing::Compare`] message that [`pop`](Self::pop) has just returned.
    pub(crate) fn take_compare(&mut self) -> Option<Vec<u8>> {
        self.compares.pop()
    }

    /// Queues an application message for one member. Returns `false` if too many such messages are waiting.
    pub(crate) fn push_direct(
        &mut self,
        to: SocketAddr,
        command: Option<CommandId>,
        introduces: bool,
        message: Vec<u8>,
    ) -> bool {
        // A busy application must not cost a leader its lease.
        let fits = self.directs.push(message, if command.is_some() { 1 } else { ELECTION_ROOM });
        if fits {
            self.push(Outgoing::Direct { to, command, introduces });
        }
        fits
    }

    /// The body of the [`Outgoing::Direct`] message that [`pop`](Self::pop) has just returned.
    pub(crate) fn take_direct(&mut self) -> Option<Vec<u8>> {
        self.directs.pop()
    }

    pub(crate) fn pop(&mut self) -> Option<Outgoing> {
        let outgoing = self.queue.pop_front()?;
        if let Some(waiting) = self.waiting(&outgoing) {
            *waiting -= 1;
        }
        Some(outgoing)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether a probe's ping is still waiting to be sent.
    pub(crate) fn has_probe(&self) -> bool {
        self.probes > 0
    }

    /// Whether packets of an earlier gossip round are still waiting to be sent.
    pub(crate) fn has_gossip(&self) -> bool {
        self.gossip > 0
    }

    /// The counter of waiting datagrams of the same kind as `outgoing`. `None` if datagrams of this kind are not
    /// counted.
    fn waiting(&mut self, outgoing: &Outgoing) -> Option<&mut usize> {
        match outgoing {
            Outgoing::Probe { .. } => Some(&mut self.probes),
            Outgoing::Gossip { .. } | Outgoing::DeadNotice { .. } | Outgoing::Events { .. } => Some(&mut self.gossip),
            Outgoing::Indirect { .. }
            | Outgoing::RelayPing { .. }
            | Outgoing::Ping { .. }
            | Outgoing::Ack { .. }
            | Outgoing::RelayedAck { .. }
            | Outgoing::Nack { .. }
            | Outgoing::User { .. }
            | Outgoing::Direct { .. }
            | Outgoing::Compare { .. }
            | Outgoing::Notice { .. }
            | Outgoing::PathProbe { .. }
            | Outgoing::Answer { .. }
            | Outgoing::WireNotice { .. }
            | Outgoing::Tree { .. } => None,
        }
    }
}

/// If the queue has reached this length, further answers are dropped. The receive buffer of a socket holds fewer pings
/// than this, so all pings in a full buffer can be answered.
const ANSWERS_MAX: usize = 8192;
/// Maximum number of waiting bodies for each kind of message. The total length of these bodies is limited as well.
const BODIES_MAX: usize = 1024;
/// The factor by which the messages of elections may exceed the limits for bodies.
const ELECTION_ROOM: usize = 6;
const BODY_BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_bounded() {
        let mut outbox = Outbox::default();
        let ack = Outgoing::Nack { to: ([127, 0, 0, 1], 1).into(), seq: SequenceNumber(1) };
        for _ in 0..ANSWERS_MAX {
            assert!(outbox.push_answer(ack));
        }
        assert!(!outbox.push_answer(ack));
        outbox.pop();
        assert!(outbox.push_answer(ack));
    }

    #[test]
    fn messages_are_bounded_by_number_and_by_length() {
        let to = ([127, 0, 0, 1], 1).into();
        for (len, fit) in [(1, BODIES_MAX), (BODY_BYTES_MAX / 4, 4)] {
            let mut outbox = Outbox::default();
            for n in 0..fit {
                assert!(outbox.push_user(to, alloc::vec![n as u8; len]));
            }
            assert!(!outbox.push_user(to, alloc::vec![0; len]));
            assert_eq!(outbox.pop(), Some(Outgoing::User { to }));
            assert_eq!(outbox.take_user(), Some(alloc::vec![0; len]));
            assert!(outbox.push_user(to, alloc::vec![0; len]));
        }
    }

    /// The limits apply to each kind of message separately. So when the queue of application messages is full, answers
    /// from the Serf layer are still accepted.
    #[test]
    fn messages_do_not_silence_answers() {
        let (mut outbox, to) = (Outbox::default(), ([127, 0, 0, 1], 1).into());
        for n in 0..BODIES_MAX {
            assert!(outbox.push_direct(to, Some(CommandId(n as u64)), false, alloc::vec![n as u8]));
        }
        assert!(!outbox.push_direct(to, Some(CommandId(0)), false, Vec::new()));
        assert!(outbox.push_user(to, alloc::vec![77]));
        for n in 0..BODIES_MAX {
            assert_eq!(
                outbox.pop(),
                Some(Outgoing::Direct { to, command: Some(CommandId(n as u64)), introduces: false })
            );
            assert_eq!(outbox.take_direct(), Some(alloc::vec![n as u8]));
        }
        assert_eq!((outbox.pop(), outbox.take_user()), (Some(Outgoing::User { to }), Some(alloc::vec![77])));
    }
}
