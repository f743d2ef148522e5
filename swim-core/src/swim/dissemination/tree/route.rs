//! Into how many subranges a range is divided, and whether a subrange also goes through a relay. These functions see
//! only the facts that they are given. A fact that is costly and seldom needed is a closure.

use super::collector::FANOUT_COLLECTED;
use super::division::Fanout;

/// The facts about a message and about our load that determine the fan-out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traffic {
    /// Whether the message may wait to share a packet with others, which then have to take the same route.
    pub(super) is_batched: bool,
    /// Whether the message is a change of values while many values change (`collector.rs`).
    pub(super) is_collected: bool,
    /// Whether the pacer limits our packets.
    pub(super) is_paced: bool,
    /// Whether we send only to our neighbours (`neighbours.rs`).
    pub(super) keeps_to_neighbours: bool,
    /// The fan-out and the turn that the rate of messages suggests (`load.rs`).
    pub(super) width: usize,
    pub(super) turn: Option<usize>,
}

/// `is_smooth` tells whether packets within our zone pass quickly and without loss. Only then do receivers take turns.
pub(super) fn fanout_for(traffic: Traffic, is_smooth: impl FnOnce() -> bool) -> Fanout {
    // If our packets are scarce, send to few members, and leave the rest to them.
    let width = if traffic.is_paced { FANOUT_PACED } else { traffic.width };
    let fanout = Fanout { width, steady: false, turn: None, by_neighbours: traffic.keeps_to_neighbours };
    if traffic.is_collected {
        Fanout { width: width.min(FANOUT_COLLECTED), ..fanout }
    } else if traffic.is_batched {
        Fanout { steady: true, ..fanout }
    } else if traffic.turn.is_some() && is_smooth() {
        Fanout { turn: traffic.turn, ..fanout }
    } else {
        fanout
    }
}

/// What a subrange consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// Members of the local zone, or of any zone if the range was not divided by zone.
    Members,
    /// One or more remote zones.
    RemoteZone,
    /// The same, and all members that we have lately tried in the receiver's zone are silent.
    UnreachableZone,
}

/// How a new message gets to a subrange. The chosen receiver always gets a copy from us.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Direct,
    /// A relay also takes the message to the receiver.
    RelayToReceiver,
    /// A relay covers the whole subrange, and our copy is for the receiver alone.
    RelayToRange,
}

/// `is_unresponsive` is about the receiver, and `has_others` tells whether its subrange has further members.
pub(super) fn route(destination: Destination, is_unresponsive: bool, has_others: impl FnOnce() -> bool) -> Route {
    match destination {
        // The route to that zone may be broken, so that none of its members is a better choice.
        Destination::UnreachableZone => Route::RelayToRange,
        Destination::RemoteZone if is_unresponsive => Route::RelayToRange,
        // If the subrange has other members, it is left to the timeout, which reassigns it.
        Destination::Members if is_unresponsive && !has_others() => Route::RelayToReceiver,
        Destination::RemoteZone | Destination::Members => Route::Direct,
    }
}

/// Maximum number of subranges while the pacer is on.
const FANOUT_PACED: usize = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fanouts() {
        let plain = Traffic {
            is_batched: false,
            is_collected: false,
            is_paced: false,
            keeps_to_neighbours: false,
            width: 32,
            turn: Some(7),
        };
        #[rustfmt::skip]
        let table = [
            //                                                       smooth  width steady turn
            (plain,                                                   true,  (32, false, Some(7))),
            (plain,                                                   false, (32, false, None)),
            (Traffic { turn: None, width: 4, ..plain },               true,  (4,  false, None)),
            (Traffic { is_batched: true, ..plain },                   true,  (32, true,  None)),
            (Traffic { is_collected: true, ..plain },                 true,  (4,  false, None)),
            (Traffic { is_paced: true, ..plain },                     false, (2,  false, None)),
            (Traffic { is_paced: true, is_collected: true, ..plain }, false, (2,  false, None)),
        ];
        for (traffic, is_smooth, (width, steady, turn)) in table {
            for by_neighbours in [false, true] {
                let fanout = fanout_for(Traffic { keeps_to_neighbours: by_neighbours, ..traffic }, || is_smooth);
                assert_eq!(fanout, Fanout { width, steady, turn, by_neighbours }, "{traffic:?}");
            }
        }
    }

    #[test]
    fn routes() {
        use Route::{Direct, RelayToRange, RelayToReceiver};
        #[rustfmt::skip]
        let table = [
            //                             unresponsive  alone            with others
            (Destination::Members,         false,       [Direct,          Direct]),
            (Destination::Members,         true,        [RelayToReceiver, Direct]),
            (Destination::RemoteZone,      false,       [Direct,          Direct]),
            (Destination::RemoteZone,      true,        [RelayToRange,    RelayToRange]),
            (Destination::UnreachableZone, false,       [RelayToRange,    RelayToRange]),
            (Destination::UnreachableZone, true,        [RelayToRange,    RelayToRange]),
        ];
        for (destination, is_unresponsive, expected) in table {
            let routes = [false, true].map(|has_others| route(destination, is_unresponsive, || has_others));
            assert_eq!(routes, expected, "{destination:?}, {is_unresponsive}");
        }
    }
}
