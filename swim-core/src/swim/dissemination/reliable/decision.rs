//! What to do about messages that have no ack (docs/protocol/broadcast.md 4). These functions see only the facts that
//! they are given. `recovery.rs` and `review.rs` gather the facts, and act.

use core::time::Duration;

use super::peer::TRIED_FOR;
use crate::swim::dissemination::Urgency;

/// How our packets pass to a zone. The way to our own zone, or to all members if there are no zones, is our own link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    /// Packets pass. If a peer is unhealthy, the cause lies with that peer.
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
    /// Our packets have timed out repeatedly, or for long, since its last ack: see `Timeout::shows_silence`.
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
        let unhealthy = lagging + silent;
        // Members stop more often than they become slow, so it takes four silent ones, or two that lag. In a small
        // zone, it is enough that all members are unhealthy.
        let are_several = lagging * 2 + silent >= 4 || unhealthy >= members;
        // They must also be more than a fifth of the peers that were counted.
        let is_shared = are_several && unhealthy * 4 > prompt;

        match (is_shared, lagging, prompt) {
            _ if notices >= 2 => Self::Congested,
            (true, 1.., _) => Self::Congested,
            (true, 0, 0) => Self::Cut,
            // A peer that lags or sends notices may explain the strain by itself.
            (_, 0, _) if is_strained && notices == 0 => Self::Congested,
            (true, 0, 1..) | (false, ..) => Self::Open,
        }
    }
}

/// What is known about a message that waits for an ack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    /// Whether it is an event or a value. Nothing would repair the loss of another message in time.
    pub(super) is_bulk: bool,
    /// Whether it has waited for longer than the tree tries, and its receivers can fetch it.
    pub(super) is_expired: bool,
    /// Whether its receiver needs it all the same, to learn what it lacks, or because others retain little.
    pub(super) is_needed: bool,
    /// Whether it has failed to cross a strained border, and its receivers can fetch it.
    pub(super) is_lost: bool,
    /// Whether it has waited for as long as anything is kept for an unresponsive peer.
    pub(super) is_stale: bool,
}

/// What a review knows about the queue of one peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct QueueFacts {
    pub(super) flow: Flow,
    pub(super) condition: Condition,
    /// Whether the peer is behind a narrow border.
    pub(super) is_narrow: bool,
    /// Whether that border is strained, and our zone has other members from which the peer can fetch.
    pub(super) leaves_to_repair: bool,
    /// Whether all members can fetch events and values.
    pub(super) can_fetch: bool,
    /// Whether members retain fewer events than a queue holds, so that a queue may have the last copy of one.
    pub(super) is_retention_short: bool,
}

/// What a review knows about one message in a queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct MessageFacts {
    pub(super) urgency: Urgency,
    /// How long ago it was queued.
    pub(super) age: Duration,
    /// Whether it is the last in its queue.
    pub(super) is_last: bool,
    /// Whether some peer has got the messages that were queued at the same time.
    pub(super) is_confirmed: bool,
}

impl Waiting {
    pub(super) fn of(queue: QueueFacts, message: MessageFacts) -> Self {
        let is_bulk = message.urgency.is_bulk();
        let is_lagging = queue.condition == Condition::Lagging;

        // After a short outage, the tree is quicker than repair, which has to wait for a probe.
        let tried_for = if queue.is_narrow || is_lagging { TRIED_FOR } else { OUTAGE_BRIDGED };
        // Behind a cut, we may be the only member that has the message.
        let is_fetchable = queue.can_fetch && (queue.flow != Flow::Cut || message.is_confirmed);
        let is_expired = is_bulk && message.age > tried_for && is_fetchable;
        let is_scarce = queue.is_retention_short && message.urgency == Urgency::Event && message.age < SCARCE_FOR;

        Self {
            is_bulk,
            is_expired,
            is_needed: message.is_last || is_scarce,
            is_lost: is_expired && queue.leaves_to_repair && !is_lagging,
            is_stale: message.age > HELD_FOR,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Keep,
    /// Another member forwards it in place of the peer.
    Reassign,
    /// The same, but we stop sending it to the peer, which has to fetch it.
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

/// For how long events and values wait for a silent peer, unless a narrow border is between us.
const OUTAGE_BRIDGED: Duration = Duration::from_secs(3);
/// How long an event stays in the queue of a slow peer that could hardly fetch it.
const SCARCE_FOR: Duration = Duration::from_secs(5);
/// How long any message for an unresponsive peer is kept.
pub(in crate::swim::dissemination) const HELD_FOR: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_border_is_at_fault_if_several_peers_are_unhealthy() {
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
    fn what_expires_in_a_queue() {
        let silent = QueueFacts {
            flow: Flow::Open,
            condition: Condition::Silent,
            is_narrow: false,
            leaves_to_repair: false,
            can_fetch: true,
            is_retention_short: false,
        };
        let lagging = QueueFacts { condition: Condition::Lagging, ..silent };
        let cut = QueueFacts { flow: Flow::Cut, ..silent };
        let short = QueueFacts { is_retention_short: true, ..silent };
        let event = |millis| MessageFacts {
            urgency: Urgency::Event,
            age: Duration::from_millis(millis),
            is_last: false,
            is_confirmed: false,
        };
        let query = |millis| MessageFacts { urgency: Urgency::Query, ..event(millis) };
        let bulk = Waiting { is_bulk: true, ..Waiting::default() };
        let expired = Waiting { is_expired: true, ..bulk };
        #[rustfmt::skip]
        let table = [
            (silent,                                           event(3000), bulk),
            (silent,                                           event(3001), expired),
            (lagging,                                          event(1000), bulk),
            (lagging,                                          event(1001), expired),
            (QueueFacts { is_narrow: true, ..silent },         event(1001), expired),
            (QueueFacts { can_fetch: false, ..silent },        event(3001), bulk),
            (QueueFacts { leaves_to_repair: true, ..silent },  event(3000), bulk),
            (QueueFacts { leaves_to_repair: true, ..silent },  event(3001), Waiting { is_lost: true, ..expired }),
            (QueueFacts { leaves_to_repair: true, ..lagging }, event(3001), expired),
            (cut,    event(3001),                                             bulk),
            (cut,    MessageFacts { is_confirmed: true, ..event(3001) },      expired),
            (silent, MessageFacts { is_last: true, ..event(3001) },           Waiting { is_needed: true, ..expired }),
            (short,  event(4999),                                             Waiting { is_needed: true, ..expired }),
            (short,  event(5000),                                             expired),
            (short,  MessageFacts { urgency: Urgency::Value, ..event(4999) }, expired),
            (silent, query(30_000), Waiting::default()),
            (silent, query(30_001), Waiting { is_stale: true, ..Waiting::default() }),
        ];
        for (queue, message, expected) in table {
            assert_eq!(Waiting::of(queue, message), expected, "{queue:?}, {message:?}");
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
