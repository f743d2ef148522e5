//! Lets the deadline of a stream follow its progress, so that a long message passes a narrow link
//! (docs/protocol/paths.md 5). With a fixed deadline, each retry would start at the first byte and fail again.

use core::net::SocketAddr;
use core::time::Duration;

use crate::ids::StreamId;
use crate::node::stream::role::{Dial, Initiator, Role};
use crate::node::stream::table::{Stream, Streams};
use crate::time::Instant;
use crate::timers::{Timer, Timers};

impl Streams {
    /// Extends a stream's deadline, because `len` more bytes have passed in either direction.
    ///
    /// A stream cannot save up more than its timeout. So it ends if it stalls for that long, if it stays slower than
    /// one byte per [`TIME_PER_BYTE`], or after [`TRANSFER_TIME_MAX`].
    pub(super) fn extend_deadline(
        &self,
        timers: &mut Timers,
        now: Instant,
        id: StreamId,
        len: usize,
        is_member: impl Fn(SocketAddr) -> bool,
    ) {
        let Some(stream) = self.open.get(&id).filter(|stream| may_take_long(stream, is_member)) else { return };
        let Some(deadline) = timers.deadline(Timer::Stream(id)) else { return };

        let earned = TIME_PER_BYTE.saturating_mul(u32::try_from(len).unwrap_or(u32::MAX));
        let extended = (deadline + earned).min(now + self.timeout).min(stream.began + TRANSFER_TIME_MAX);
        if extended > deadline {
            timers.arm(Timer::Stream(id), extended);
        }
    }
}

fn may_take_long(stream: &Stream, is_member: impl Fn(SocketAddr) -> bool) -> bool {
    match stream.role {
        Role::Accepted | Role::Message(_) | Role::Fetch(_) => true,
        Role::PushPull { dial: Dial { initiator: Initiator::Join(_), .. }, .. } => true,
        // Nobody waits for an automatic exchange with a live member. After a partition, such exchanges would keep a
        // narrow link full for minutes.
        Role::PushPull { .. } => !is_member(stream.peer),
        Role::Probe(_) | Role::PortCheck(_) | Role::Trial { .. } | Role::Events | Role::Journal(_) => false,
    }
}

/// The time that a stream earns with each byte, which makes 1 kB/s the lowest rate.
const TIME_PER_BYTE: Duration = Duration::from_millis(1);
/// Progress extends no deadline beyond this age of the stream. Otherwise a trickling peer could hold a join forever.
const TRANSFER_TIME_MAX: Duration = Duration::from_mins(5);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Node, StreamAction, StreamInput};

    fn address(n: u8) -> SocketAddr {
        ([10, 0, 0, n], 7946).into()
    }

    /// Opens the stream that `node` dials, and returns its request.
    fn open(node: &mut Node) -> (StreamId, alloc::vec::Vec<u8>) {
        let Some(StreamAction::Open { id, .. }) = node.poll_stream() else { panic!("a dial") };
        node.handle_stream(Instant::ZERO, id, StreamInput::Opened);
        let Some(StreamAction::Send { data, .. }) = node.poll_stream() else { panic!("a request") };
        (id, data)
    }

    /// A node that lists a live member at address 2, and has just sent a request to `peer`.
    fn dialling(initiator: Initiator, peer: u8, timeout: Duration) -> (Node, StreamId) {
        let now = Instant::ZERO;
        let [mut node, mut member] = [("a", 1), ("b", 2)].map(|(name, n)| {
            let mut config = Config::lan(name, address(n));
            config.swim.stream_timeout = timeout;
            config.trusts_all_hosts = true;
            Node::new(config, [n; 32], now).unwrap()
        });
        member.join(now, &[address(1)], false);
        let accepted = node.accept_stream(now, address(2)).unwrap();
        node.handle_stream(now, accepted, StreamInput::Data(&open(&mut member).1));
        while node.poll_stream().is_some() {}

        node.core.dial(now, Dial::new(initiator, address(peer)));
        let (id, _) = open(&mut node);
        (node, id)
    }

    #[test]
    fn a_stream_lasts_while_it_moves() {
        let join = Initiator::Join(crate::CommandId(7));
        #[rustfmt::skip]
        let table = [
            // initiator, peer, timeout, bytes a second, for so many seconds, ends after
            (join,                   2, 10,  0,       0,    10),
            (join,                   2, 10,  500,     1000, 19),  // too slow
            (join,                   2, 10,  1 << 30, 5,    15),  // saves up no time
            (join,                   2, 10,  1000,    1000, 300), // the overall limit
            (join,                   2, 400, 1000,    1000, 400), // which shortens no timeout
            (Initiator::AntiEntropy, 2, 10,  1000,    1000, 10),  // a live member
            (Initiator::Reconnect,   3, 10,  1000,    50,   60),
        ];
        for row @ (initiator, peer, timeout, rate, seconds, expected) in table {
            let (mut node, id) = dialling(initiator, peer, Duration::from_secs(timeout));
            let end = (1..1000).find(|second| {
                let now = Instant::after_origin(Duration::from_secs(*second));
                let is_over = node.core.timers.deadline(Timer::Stream(id)).unwrap() <= now;
                node.note_written(now, id, if *second <= seconds { rate } else { 0 });
                is_over
            });
            assert_eq!(end, Some(expected), "{row:?}");
        }
    }
}
