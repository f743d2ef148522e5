//! Decides which of two claims about a member wins (SWIM §4.2). A claim says that the member is alive, suspected or
//! dead, or that it has left. SWIM itself does not know this last state; it comes from memberlist.

use crate::ids::Incarnation;
use crate::wire::message::State;

/// The new record of a member after a claim about it, or `None` if the claim does not change the record.
///
/// A claim that the member is alive wins only if its incarnation is higher than the one in the record. With equal
/// incarnations, suspect beats alive, and dead or left beats both. Members that are dead or have left can neither be
/// suspected nor declared dead again. Whether a claim about a suspect confirms the suspicion is decided in
/// `suspicion.rs`. Whether the claim has the same address as the record is checked in `alive.rs`.
pub(crate) fn supersede(have: (State, Incarnation), told: (State, Incarnation)) -> Option<(State, Incarnation)> {
    use State::{Alive, Dead, Left, Suspect};
    let wins = match (have.0, told.0) {
        (_, Alive) => told.1 > have.1,
        (Alive, Suspect) | (Alive | Suspect, Dead | Left) => told.1 >= have.1,
        (Suspect | Dead | Left, Suspect) | (Dead | Left, Dead | Left) => false,
    };
    wins.then_some(told)
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    /// Tests the tables in docs/protocol/swim.md 3.1. The record has incarnation 5, and the claims have 4, 5 and 6.
    #[test]
    fn precedence() {
        use State::{Alive, Dead, Left, Suspect};
        #[rustfmt::skip]
        let table = [
            // Columns: the state in the record; the state in the claim; the new record if the claim has a lower, the
            // same, or a higher incarnation than the record.
            (Alive,    Alive,    None,          None,                Some((Alive, 6))),
            (Suspect,  Alive,    None,          None,                Some((Alive, 6))),
            (Dead,     Alive,    None,          None,                Some((Alive, 6))),   // the dead may return
            (Left,     Alive,    None,          None,                Some((Alive, 6))),
            (Alive,    Suspect,  None,          Some((Suspect, 5)),  Some((Suspect, 6))),
            (Suspect,  Suspect,  None,          None,                None),               // at most a confirmation
            (Dead,     Suspect,  None,          None,                None),               // the dead are not suspected
            (Left,     Suspect,  None,          None,                None),
            (Alive,    Dead,     None,          Some((Dead, 5)),     Some((Dead, 6))),
            (Suspect,  Dead,     None,          Some((Dead, 5)),     Some((Dead, 6))),
            (Dead,     Dead,     None,          None,                None),
            (Left,     Dead,     None,          None,                None),
            (Alive,    Left,     None,          Some((Left, 5)),     Some((Left, 6))),
            (Suspect,  Left,     None,          Some((Left, 5)),     Some((Left, 6))),
            (Dead,     Left,     None,          None,                None),               // a late leave
            (Left,     Left,     None,          None,                None),
        ];
        for (have, told, older, same, newer) in table {
            for (incarnation, becomes) in [(4, older), (5, same), (6, newer)] {
                let becomes = becomes.map(|(state, incarnation)| (state, Incarnation(incarnation)));
                assert_eq!(
                    supersede((have, Incarnation(5)), (told, Incarnation(incarnation))),
                    becomes,
                    "{have:?} at 5 told {told:?} at {incarnation}"
                );
            }
        }
    }

    fn claim() -> impl Strategy<Value = (State, Incarnation)> {
        let state = prop::sample::select(vec![State::Alive, State::Suspect, State::Dead, State::Left]);
        (state, (1u32..6).prop_map(Incarnation))
    }

    proptest! {
        /// Applying the same claim a second time changes nothing.
        #[test]
        fn repeated_claims_change_nothing(have in claim(), told in claim()) {
            let after = supersede(have, told).unwrap_or(have);
            prop_assert_eq!(supersede(after, told), None);
        }

        /// A claim with a lower incarnation than the record changes nothing, and no claim lowers the incarnation of the
        /// record.
        #[test]
        fn older_claims_change_nothing(have in claim(), told in claim()) {
            match supersede(have, told) {
                Some(after) => prop_assert!(after.1 >= have.1 && after == told),
                None => prop_assert!(told.1 <= have.1 || told.0 != State::Alive),
            }
            if told.1 < have.1 {
                prop_assert_eq!(supersede(have, told), None);
            }
        }
    }
}
