//! What to do about messages that have no ack (docs/protocol/broadcast.md 4). These functions see only the facts that
//! they are given. `recovery.rs` and `review.rs` gather the facts, and act.

use super::Departure;

/// How our packets pass to a zone. The way to our own zone, or to all members if there are no zones, is our own link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    /// A peer's trouble is its own.
    Open,
    /// Several peers fall behind, or the queue is long, so more is sent than passes.
    Congested,
    /// Several peers are silent, and none answers.
    Cut,
}

/// How a peer copes with our packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Prompt,
    /// It answers, but its messages wait.
    Lagging,
    /// A packet has timed out twice since its last ack.
    Silent,
    /// It has been silent for so long that it is tried only now and then.
    Unresponsive,
}

/// The conditions of the peers behind one border, as far as we have lately sent to them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Census {
    pub(super) members: usize,
    pub(super) prompt: usize,
    pub(super) lagging: usize,
    pub(super) silent: usize,
    /// How many report that they cannot forward our messages fast enough.
    pub(super) notices: usize,
    /// Whether answers from that zone come, but have lately been held up.
    pub(super) is_strained: bool,
}

impl Flow {
    pub(super) const fn of(Census { members, prompt, lagging, silent, notices, is_strained }: Census) -> Self {
        // Members stop more often than they become slow, so it takes four silent ones, or two that lag.
        let is_shared = (lagging * 2 + silent >= 4 || lagging + silent >= members) && (lagging + silent) * 4 > prompt;
        match (is_shared, lagging, prompt) {
            _ if notices >= 2 => Self::Congested,
            (true, 1.., _) => Self::Congested,
            (true, 0, 0) => Self::Cut,
            (_, 0, _) if is_strained && notices == 0 => Self::Congested,
            (true, 0, 1..) | (false, ..) => Self::Open,
        }
    }
}

/// What is known about a message that waits for an ack.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Waiting {
    /// Whether it is an event or a value. Nothing would repair the loss of another message in time.
    pub(super) is_bulk: bool,
    /// Whether it has had its tries, and its receivers can fetch it.
    pub(super) is_expired: bool,
    /// Whether its receiver needs it all the same, to learn what it lacks, or because others retain little.
    pub(super) is_needed: bool,
    /// Whether it has failed to cross a strained border, and its receivers can fetch it.
    pub(super) is_lost: bool,
    /// Whether it has waited for as long as anything is kept for an unresponsive peer.
    pub(super) is_stale: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Keep,
    /// Another member forwards it in place of the peer.
    Reassign,
    /// The same, and the peer has to fetch it.
    Bypass,
    /// All members in its range have to fetch it.
    LeaveToRepair,
}

pub(super) const fn action(flow: Flow, peer: Condition, message: Waiting) -> Action {
    use Condition::{Lagging, Prompt, Silent, Unresponsive};
    use Flow::{Congested, Cut, Open};
    match (flow, peer, message) {
        (_, Unresponsive, Waiting { is_stale: true, .. }) => Action::LeaveToRepair,
        (Congested | Cut, _, Waiting { is_lost: true, .. }) => Action::LeaveToRepair,
        (_, Prompt, _) => Action::Keep,

        (Cut, _, Waiting { is_expired: true, is_needed: false, .. }) => Action::LeaveToRepair,
        (Cut, _, _) => Action::Keep,

        (Open, _, Waiting { is_expired: true, is_needed: false, .. }) => Action::Bypass,
        (Open, _, Waiting { is_expired: true, is_needed: true, .. }) => Action::Reassign,

        // A queue at a congested border is the one copy that crosses it, and its age slows the sender down.
        (_, Lagging, _) | (Congested, _, Waiting { is_bulk: true, .. }) => Action::Keep,
        (_, Silent | Unresponsive, _) => Action::Reassign,
    }
}

/// The likely reason why a packet has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Random,
    Congestion,
    /// It is longer than its path allows now, but its messages can go in several packets.
    Length,
    /// Its receiver is unresponsive, or its tunnel is stuck.
    Outage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    Resend,
    /// TCP does the retransmission.
    Wait,
    /// Its messages go back to the front of the queue.
    Requeue,
    /// The same, with a smaller window and after a pause.
    BackOff,
}

pub(super) const fn retry(departure: Departure, loss: Loss) -> Retry {
    match (departure, loss) {
        // A stuck tunnel may still deliver the first copy.
        (Departure::Datagram, Loss::Congestion) | (Departure::Tunnel, Loss::Outage) => Retry::BackOff,
        (_, Loss::Length | Loss::Outage) => Retry::Requeue,
        (Departure::Tunnel | Departure::TooLong, _) => Retry::Wait,
        (Departure::Datagram, Loss::Random) => Retry::Resend,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_is_the_borders_if_several_peers_share_it() {
        #[rustfmt::skip]
        let table = [
            // members, and how many are prompt, lagging and silent
            ([9, 0, 0, 0], Flow::Open),
            ([9, 0, 1, 0], Flow::Open),
            ([1, 0, 1, 0], Flow::Congested),
            ([9, 7, 2, 0], Flow::Congested),
            ([10, 8, 2, 0], Flow::Open),
            ([9, 0, 0, 3], Flow::Open),
            ([3, 0, 0, 3], Flow::Cut),
            ([9, 0, 0, 4], Flow::Cut),
            ([9, 1, 0, 8], Flow::Open),
        ];
        for (row @ [members, prompt, lagging, silent], expected) in table {
            let census = Census { members, prompt, lagging, silent, notices: 1, is_strained: false };
            assert_eq!(Flow::of(census), expected, "{row:?}");
            // The queue may be that of the peer that lags.
            let expected = if lagging == 0 && expected == Flow::Open { Flow::Congested } else { expected };
            assert_eq!(Flow::of(Census { is_strained: true, notices: 0, ..census }), expected, "{row:?}");
        }
    }

    #[test]
    fn actions() {
        use Action::{Bypass, Keep, LeaveToRepair, Reassign};
        use Condition::{Lagging, Prompt, Silent, Unresponsive};
        use Flow::{Congested, Cut, Open};
        let urgent = Waiting::default();
        let bulk = Waiting { is_bulk: true, ..urgent };
        let expired = Waiting { is_expired: true, ..bulk };
        let needed = Waiting { is_needed: true, ..expired };
        let lost = Waiting { is_lost: true, ..bulk };
        #[rustfmt::skip]
        let table = [
            //                         urgent    bulk      expired        needed    lost
            (Open,      Prompt,       [Keep,     Keep,     Keep,          Keep,     Keep]),
            (Open,      Lagging,      [Keep,     Keep,     Bypass,        Reassign, Keep]),
            (Open,      Silent,       [Reassign, Reassign, Bypass,        Reassign, Reassign]),
            (Open,      Unresponsive, [Reassign, Reassign, Bypass,        Reassign, Reassign]),
            (Congested, Prompt,       [Keep,     Keep,     Keep,          Keep,     LeaveToRepair]),
            (Congested, Lagging,      [Keep,     Keep,     Keep,          Keep,     LeaveToRepair]),
            (Congested, Silent,       [Reassign, Keep,     Keep,          Keep,     LeaveToRepair]),
            (Congested, Unresponsive, [Reassign, Keep,     Keep,          Keep,     LeaveToRepair]),
            (Cut,       Silent,       [Keep,     Keep,     LeaveToRepair, Keep,     LeaveToRepair]),
            (Cut,       Unresponsive, [Keep,     Keep,     LeaveToRepair, Keep,     LeaveToRepair]),
        ];
        for (flow, peer, expected) in table {
            let actions = [urgent, bulk, expired, needed, lost].map(|message| action(flow, peer, message));
            assert_eq!(actions, expected, "{flow:?}, {peer:?}");
            let stale = action(flow, peer, Waiting { is_stale: true, ..urgent });
            assert_eq!(stale, if peer == Unresponsive { LeaveToRepair } else { expected[0] });
        }
    }
}
