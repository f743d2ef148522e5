//! What to do about messages that have no ack (docs/protocol/broadcast.md 4). These functions see only the facts that
//! they are given. `recovery.rs` and `review.rs` gather the facts, and act.

use super::Departure;

/// The state of the way to a zone. The way to our own zone, or to all members if there are no zones, is our own link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Border {
    /// A peer's trouble is its own.
    Open,
    /// Several peers fall behind, or its queue is long, so more is sent than passes.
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

impl Border {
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

/// What kind of message waits for an ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cargo {
    /// A query, or a message about a member. Nothing would repair its loss in time.
    Urgent,
    /// An event or a value.
    Bulk,
    /// One that has had its tries, and that its receivers can fetch.
    Expired,
    /// One that has failed to cross a strained border, and that its receivers can fetch.
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Keep,
    /// Another member forwards it in place of the peer.
    Reassign,
    /// The same, and the peer has to fetch it.
    Bypass,
    /// All members in its range have to fetch it.
    LeaveToRepair,
}

pub(super) const fn fate(border: Border, peer: Condition, cargo: Cargo) -> Fate {
    use Condition::{Lagging, Prompt, Silent, Unresponsive};
    match (border, peer, cargo) {
        (Border::Congested | Border::Cut, _, Cargo::Lost) => Fate::LeaveToRepair,
        (_, Prompt, _) | (Border::Cut, _, Cargo::Urgent | Cargo::Bulk) => Fate::Keep,
        (Border::Cut, _, Cargo::Expired) => Fate::LeaveToRepair,

        (Border::Open, _, Cargo::Expired) => Fate::Bypass,
        // A queue at a congested border is the one copy that crosses it, and its age slows the sender down.
        (_, Lagging, _) | (Border::Congested, _, Cargo::Bulk | Cargo::Expired) => Fate::Keep,
        (_, Silent | Unresponsive, _) => Fate::Reassign,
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
            ([9, 0, 0, 0], Border::Open),
            ([9, 0, 1, 0], Border::Open),
            ([1, 0, 1, 0], Border::Congested),
            ([9, 7, 2, 0], Border::Congested),
            ([10, 8, 2, 0], Border::Open),
            ([9, 0, 0, 3], Border::Open),
            ([3, 0, 0, 3], Border::Cut),
            ([9, 0, 0, 4], Border::Cut),
            ([9, 1, 0, 8], Border::Open),
        ];
        for (row @ [members, prompt, lagging, silent], expected) in table {
            let census = Census { members, prompt, lagging, silent, notices: 1, is_strained: false };
            assert_eq!(Border::of(census), expected, "{row:?}");
            // The queue may be that of the peer that lags.
            let expected = if lagging == 0 && expected == Border::Open { Border::Congested } else { expected };
            assert_eq!(Border::of(Census { is_strained: true, notices: 0, ..census }), expected, "{row:?}");
        }
    }

    #[test]
    fn fates() {
        use Fate::{Bypass, Keep, LeaveToRepair, Reassign};
        #[rustfmt::skip]
        let table = [
            //                                            urgent    bulk      expired
            (Border::Open,      Condition::Prompt,       [Keep,     Keep,     Keep]),
            (Border::Open,      Condition::Lagging,      [Keep,     Keep,     Bypass]),
            (Border::Open,      Condition::Silent,       [Reassign, Reassign, Bypass]),
            (Border::Open,      Condition::Unresponsive, [Reassign, Reassign, Bypass]),
            (Border::Congested, Condition::Lagging,      [Keep,     Keep,     Keep]),
            (Border::Congested, Condition::Silent,       [Reassign, Keep,     Keep]),
            (Border::Congested, Condition::Unresponsive, [Reassign, Keep,     Keep]),
            (Border::Cut,       Condition::Silent,       [Keep,     Keep,     LeaveToRepair]),
            (Border::Cut,       Condition::Unresponsive, [Keep,     Keep,     LeaveToRepair]),
        ];
        for (border, peer, expected) in table {
            let fates = [Cargo::Urgent, Cargo::Bulk, Cargo::Expired].map(|cargo| fate(border, peer, cargo));
            assert_eq!(fates, expected, "{border:?}, {peer:?}");
            assert_eq!(fate(border, peer, Cargo::Lost), if border == Border::Open { fates[1] } else { LeaveToRepair });
        }
    }
}
