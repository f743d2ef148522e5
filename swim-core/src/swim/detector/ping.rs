//! Pings outside a probe. They involve no relays, and change no member's state (docs/protocol/swim.md 4.6).

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::{CommandId, Generation, MemberId, SequenceNumber};
use crate::outbox::Outgoing;
use crate::time::Instant;
use crate::timers::Timer;

#[derive(Debug, Default)]
pub(crate) struct Pings {
    running: BTreeMap<SequenceNumber, Ping>,
    outcomes: VecDeque<PingOutcome>,
}

#[derive(Clone, Debug)]
pub(crate) struct Ping {
    pub(crate) purpose: PingPurpose,
    pub(crate) target: SocketAddr,
    pub(crate) node: Box<[u8]>,
    sent: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PingPurpose {
    /// The application has asked for the ping.
    Command(CommandId),
    /// To find out whether another node has our name.
    NameCheck,
    /// To find out whether the member at this address, which has crashed or is presumed dead, can be reached again.
    Return(SocketAddr),
    /// To find out whether this process, which has failed together with others, was only cut off. The ping asks for the
    /// generation of the node that answers.
    Reunion(SocketAddr, Generation),
    /// One of the pings of a check, which all have the same sequence number.
    Check(MemberId),
    /// To find out whether any member answers us. A missing answer has no consequences for this member.
    Connectivity,
    /// To find out whether a second node with the name of this member runs at this address.
    Rival(MemberId, SocketAddr),
}

/// The result of a ping that the application asked for: the round-trip time, or `None` if no answer came in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PingOutcome {
    pub(crate) command: CommandId,
    pub(crate) rtt: Option<Duration>,
}

impl Ping {
    pub(crate) fn new(purpose: PingPurpose, target: SocketAddr, node: &[u8]) -> Self {
        Self { purpose, target, node: node.into(), sent: None }
    }
}

impl Pings {
    /// Treats a ping that cannot be sent now like one that was lost.
    pub(in crate::swim) fn reserve(&mut self, now: Instant, seq: SequenceNumber, ping: Ping) {
        self.running.insert(seq, Ping { sent: Some(now), ..ping });
    }

    /// Queues a ping. Returns false if too many packets are waiting to be sent. The caller arms [`Timer::Ping`].
    pub(in crate::swim) fn start(&mut self, cx: &mut Cx<'_>, seq: SequenceNumber, ping: Ping) -> bool {
        let is_queued = cx.outbox.push_answer(Outgoing::Ping { seq });
        if is_queued {
            self.running.insert(seq, ping);
        }
        is_queued
    }

    /// Returns the ping that is now being handed to the network, unless it has timed out while it waited.
    pub(crate) fn send(&mut self, now: Instant, seq: SequenceNumber) -> Option<&Ping> {
        let ping = self.running.get_mut(&seq)?;
        ping.sent = Some(now);
        Some(ping)
    }

    /// Ends the ping that an ack answers, if there is one. A round trip that exceeds `timeout` counts as no answer.
    pub(in crate::swim) fn on_ack(
        &mut self,
        cx: &mut Cx<'_>,
        seq: SequenceNumber,
        timeout: Duration,
    ) -> Option<PingPurpose> {
        let ping = self.running.remove(&seq)?;
        cx.timers.disarm(Timer::Ping(seq));
        if let PingPurpose::Command(command) = ping.purpose {
            let rtt = ping.sent.map(|sent| cx.now - sent).filter(|rtt| *rtt <= timeout);
            self.outcomes.push_back(PingOutcome { command, rtt });
        }
        Some(ping.purpose)
    }

    /// Ends a ping that was not answered in time. The ping of a name check or of a check stays, so that a late ack
    /// still counts.
    pub(in crate::swim) fn on_timeout(&mut self, seq: SequenceNumber) -> PingPurpose {
        // Only a name check has a timer although its ping did not fit into the outbox.
        let purpose = self.running.get(&seq).map_or(PingPurpose::NameCheck, |ping| ping.purpose);
        if !matches!(purpose, PingPurpose::NameCheck | PingPurpose::Check(_)) {
            self.end(seq);
        }
        if let PingPurpose::Command(command) = purpose {
            self.outcomes.push_back(PingOutcome { command, rtt: None });
        }
        purpose
    }

    /// Forgets a ping. An answer that arrives later is ignored.
    pub(in crate::swim) fn end(&mut self, seq: SequenceNumber) {
        self.running.remove(&seq);
    }

    pub(crate) fn poll_outcome(&mut self) -> Option<PingOutcome> {
        self.outcomes.pop_front()
    }

    /// If the application has asked for this ping, the name of its target, and when it was sent.
    pub(crate) fn commanded(&self, seq: SequenceNumber) -> Option<(&[u8], Instant)> {
        let ping = self.running.get(&seq).filter(|ping| matches!(ping.purpose, PingPurpose::Command(_)))?;
        Some((&ping.node, ping.sent?))
    }

    /// Whether a ping with this number has not been sent yet.
    pub(in crate::swim) fn is_waiting(&self, seq: SequenceNumber) -> bool {
        self.running.get(&seq).is_some_and(|ping| ping.sent.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Parts, address};

    #[test]
    fn only_a_name_check_takes_an_ack_after_its_timeout() {
        let (command, seq) = (CommandId(1), SequenceNumber(1));
        for purpose in [PingPurpose::Command(command), PingPurpose::Return(address(2)), PingPurpose::NameCheck] {
            let (mut parts, mut pings) = (Parts::new(), Pings::default());
            pings.start(&mut parts.cx(), seq, Ping::new(purpose, address(2), b"m2"));
            assert_eq!(pings.on_timeout(seq), purpose);
            let late = pings.on_ack(&mut parts.cx(), seq, Duration::MAX);
            assert_eq!(late, (purpose == PingPurpose::NameCheck).then_some(purpose));
            let outcomes = core::iter::from_fn(|| pings.poll_outcome()).count();
            assert_eq!(outcomes, usize::from(purpose == PingPurpose::Command(command)), "{purpose:?}");
        }
    }
}
