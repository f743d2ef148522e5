//! Orders the processes that have run under one name (docs/protocol/membership.md 5).
//!
//! A process begins with count 1 and a random number. Whenever it learns that the cluster knows another process with
//! its name and at least its count, it takes the next higher count. So a claim about another process than the known one
//! is accepted only if its count is higher.

use crate::ids::Generation;

/// How the process in a claim relates to the one that we know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Succession {
    /// One of the two generations is unknown, so only incarnations can decide.
    Unknown,
    Same,
    Later,
    /// An earlier process, or a new one that has not heard of its predecessor yet.
    NotLater,
}

impl Succession {
    #[inline]
    pub(crate) fn of(known: Generation, claimed: Generation) -> Self {
        if known == Generation::NONE || claimed == Generation::NONE {
            Self::Unknown
        } else if known.is_same_process(claimed) {
            Self::Same
        } else if claimed.count() > known.count() {
            Self::Later
        } else {
            Self::NotLater
        }
    }
}

/// The generation that the process `own` has to take so that it is later than `other`.
pub(crate) fn after(own: Generation, other: Generation) -> Generation {
    own.max(Generation::new(other.count().saturating_add(1), own.process()))
}

/// Whether `new` is plausible for a member whose last known generation is `known`. Without this limit, a single forged
/// message could use up all counts, and no later process could replace the forged one.
#[inline]
pub(crate) fn is_plausible(known: Generation, new: Generation) -> bool {
    new.count().saturating_sub(STEP_MAX) <= known.count().max(LEAP_MAX)
}

/// Every count up to this one is plausible, because neither a new process nor a new member knows how many restarts
/// there have been.
const LEAP_MAX: u32 = 1 << 31;
/// How far a plausible count can lie above both [`LEAP_MAX`] and the known count.
const STEP_MAX: u32 = 1 << 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_higher_count_is_later() {
        use Succession::{Later, NotLater, Same, Unknown};
        let known = Generation::new(2, 5);
        let table = [((3, 1), Later), ((2, 9), NotLater), ((2, 1), NotLater), ((1, 9), NotLater), ((3, 5), Same)];
        for ((count, process), expected) in table {
            assert_eq!(Succession::of(known, Generation::new(count, process)), expected, "{count} {process}");
        }
        assert_eq!([Succession::of(known, Generation::NONE), Succession::of(Generation::NONE, known)], [Unknown; 2]);
    }

    #[test]
    fn restarts_do_not_use_up_the_counts() {
        let mut known = Generation::new(1, 0);
        for process in 1..100_000 {
            let first = Generation::new(1, process);
            assert!(is_plausible(first, known));
            let next = after(first, known);
            assert_eq!(Succession::of(known, next), Succession::Later);
            assert!(next.is_same_process(first));
            known = next;
        }
        assert!(!is_plausible(known, Generation(u64::MAX)), "neither can a forged message");
        assert_eq!(after(known, Generation::new(7, 7)), known, "a count never falls");
    }
}
