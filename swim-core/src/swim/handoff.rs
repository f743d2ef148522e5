//! Imitates the order in which memberlist handles the alive, suspect, dead and user messages of datagrams. In
//! memberlist, a reader puts them on two stacks, from which a worker takes them (docs/protocol/swim.md 2). Only used
//! with [`Baseline::newest_first_handoff`](crate::swim::config::Baseline).

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::log::emit;
use crate::wire::message::kind;

/// Messages that have been read but not yet handled.
#[derive(Debug, Default)]
pub(crate) struct Handoff {
    alive: Vec<Held>,
    others: Vec<Held>,
    /// Whether the messages must wait. The simulator sets this for as long as memberlist's reader would be busy with
    /// other datagrams.
    pub(crate) waits: bool,
}

/// A message that has been read but not yet handled.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) from: SocketAddr,
    pub(crate) kind: u8,
    pub(crate) body: Box<[u8]>,
}

impl Handoff {
    /// Puts a message on the stack for its kind. If the stack is full, the message is lost. Returns false for kinds
    /// that have no stack, because such messages are handled immediately.
    pub(crate) fn push(&mut self, from: SocketAddr, kind: u8, body: &[u8]) -> bool {
        let stack = match kind {
            kind::ALIVE => &mut self.alive,
            kind::SUSPECT | kind::DEAD | kind::USER => &mut self.others,
            _ => return false,
        };
        if stack.len() < DEPTH {
            stack.push(Held { from, kind, body: body.into() });
        } else {
            emit!(WARN, "handoff_queue_full", kind = kind);
        }
        true
    }

    /// Returns the next stored message to handle, or `None` while stored messages must wait.
    pub(crate) fn pop(&mut self) -> Option<Held> {
        if self.waits { None } else { self.alive.pop().or_else(|| self.others.pop()) }
    }
}

/// Maximum number of messages on each of the two stacks, `alive` and `others` (memberlist: `HandoffQueueDepth`).
/// Further messages are lost.
const DEPTH: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alive_first_and_the_newest_first() {
        let mut handoff = Handoff::default();
        for (kind, body) in
            [(kind::SUSPECT, b"1"), (kind::ALIVE, b"2"), (kind::USER, b"3"), (kind::ALIVE, b"4"), (kind::DEAD, b"5")]
        {
            assert!(handoff.push(FROM, kind, body));
        }
        for answered in [kind::PING, kind::ACK, kind::NACK, kind::INDIRECT_PING] {
            assert!(!handoff.push(FROM, answered, b""), "the reader answers {answered} itself");
        }
        let order: Vec<u8> = core::iter::from_fn(|| handoff.pop()).map(|held| held.body[0]).collect();
        assert_eq!(order, *b"42531");
    }

    #[test]
    fn it_is_bounded() {
        let mut handoff = Handoff::default();
        for _ in 0..=DEPTH {
            assert!(handoff.push(FROM, kind::DEAD, b""));
        }
        assert!(handoff.push(FROM, kind::ALIVE, b""), "the other stack has its own room");
        assert_eq!((handoff.others.len(), handoff.alive.len()), (DEPTH, 1));
    }

    const FROM: SocketAddr = SocketAddr::new(core::net::IpAddr::V4(core::net::Ipv4Addr::LOCALHOST), 7946);
}
