//! Decides whether to apply another member's verdict that a member is gone, and whether to tell others that a member is
//! alive (docs/protocol/failures.md 5).
//!
//! That depends on three things: our own [`Contact`] with the cluster, our [`Trust`] in the member's record, and the
//! [`Cause`] that a verdict names. `detector/witness/isolation.rs` keeps the first, and the table keeps the second.

use crate::swim::members::generation::Succession;
use crate::wire::message::verdict::Cause;

/// How well we can see the cluster. All states but the first two end after two stall tolerances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    InTouch,
    /// Nobody has answered us for the stall tolerance.
    Isolated,
    /// An isolation has just ended, and our list is from before it.
    Returning,
    /// Our process was paused, or a verdict has proved false. More stale verdicts may be on their way.
    Unsure,
    /// A few members answer, but too few to be witnesses. So we check all, and presume the silent ones dead.
    Outnumbered,
}

/// How far the state in a record can be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    Firm,
    /// The member counts as alive, but has yet to answer a check.
    Doubted,
    /// It counts as dead only because we were cut off from it.
    Presumed,
}

/// What our own probes say about the members in a remote verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    Nothing,
    AccusedSilent,
    /// The accuser may have been cut off itself.
    AccuserDoubted,
}

/// What to do with a remote verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Weight {
    Ignore,
    Apply,
    ShortCheck,
    LongCheck,
}

/// What to do with a verdict about a process that has this `succession` to the one that we know.
pub(crate) const fn weigh(succession: Succession, cause: Cause, contact: Contact, seen: Seen) -> Weight {
    use Succession::{Later, NotLater, Same, Unknown};
    match (succession, cause, contact, seen) {
        (NotLater, ..) => Weight::Ignore,
        // That a process has ended stays true. That it was silent was true for one time and place.
        (Same | Unknown, Cause::Ended, ..) => Weight::Apply,
        // Our own probes prove nothing here: if the accused was silent for us too, the isolation may be the cause.
        (_, _, Contact::Isolated | Contact::Returning, _) => Weight::LongCheck,
        (Same | Unknown, _, _, Seen::AccusedSilent) => Weight::Apply,
        (_, _, Contact::Unsure | Contact::Outnumbered, _) | (.., Seen::AccuserDoubted) => Weight::LongCheck,
        // The process that we know may be the later one after all, and not have heard of its predecessor yet.
        (Same | Unknown | Later, _, Contact::InTouch, _) => Weight::ShortCheck,
    }
}

/// Whether our full state may include the record of another member. A node that was cut off would adopt that record.
pub(crate) const fn vouches(contact: Contact, trust: Trust, is_active: bool) -> bool {
    match (contact, trust) {
        (_, Trust::Doubted | Trust::Presumed) => false,
        (Contact::Isolated | Contact::Returning, Trust::Firm) => !is_active,
        (Contact::InTouch | Contact::Unsure | Contact::Outnumbered, Trust::Firm) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_the_manual() {
        use Weight::{Apply, Ignore, LongCheck, ShortCheck};
        #[rustfmt::skip]
        let table = [
            //                     nothing seen  accused silent  accuser doubted  vouches for the living
            (Contact::InTouch,     [ShortCheck,  Apply,          LongCheck],      true),
            (Contact::Unsure,      [LongCheck,   Apply,          LongCheck],      true),
            (Contact::Outnumbered, [LongCheck,   Apply,          LongCheck],      true),
            (Contact::Isolated,    [LongCheck,   LongCheck,      LongCheck],      false),
            (Contact::Returning,   [LongCheck,   LongCheck,      LongCheck],      false),
        ];
        for (contact, silent, is_vouched) in table {
            let all = [Seen::Nothing, Seen::AccusedSilent, Seen::AccuserDoubted];
            let weights = |succession, cause| all.map(|seen| weigh(succession, cause, contact, seen));
            assert_eq!(weights(Succession::Same, Cause::Silent), silent, "{contact:?}");
            assert_eq!(weights(Succession::Same, Cause::Ended), [Apply; 3]);
            assert_eq!(weights(Succession::NotLater, Cause::Ended), [Ignore; 3]);
            assert!(!weights(Succession::Later, Cause::Ended).contains(&Apply));
            let vouched = [Trust::Firm, Trust::Doubted, Trust::Presumed].map(|trust| vouches(contact, trust, true));
            assert_eq!(vouched, [is_vouched, false, false], "{contact:?}");
        }
    }
}
