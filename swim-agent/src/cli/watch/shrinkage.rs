//! Doubts a cluster that has shrunk while the agent could not be asked. A restarted agent may take itself for the first
//! of a new cluster, and only its watcher remembers how large the old one was.

use core::time::Duration;
use std::time::Instant;

/// All numbers count live members, whatever the filters are.
#[derive(Debug, Default)]
pub(super) struct Shrinkage {
    /// The number at the last list that was passed on.
    trusted: usize,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// A list has been passed on over this connection, so the agent has itself seen the members go.
    #[default]
    Following,
    Reconnected,
    /// The agent has had other members since then, but too few.
    Small(Instant),
}

impl Shrinkage {
    pub(super) fn note_connection(&mut self) {
        self.phase = Phase::Reconnected;
    }

    /// Why a list that the agent vouches for is held back, if it is. The members were counted `before` and `after` it.
    pub(super) fn doubt(&mut self, now: Instant, before: usize, after: usize) -> Option<String> {
        // The list may lack those that have joined in between.
        let live = before.min(after);
        let trusted = self.trusted;
        self.phase = match self.phase {
            Phase::Following => Phase::Following,
            _ if live > trusted / 2 => Phase::Following,
            _ if live <= 1 => Phase::Reconnected,
            Phase::Reconnected => Phase::Small(now),
            Phase::Small(since) if now - since < PATIENCE => Phase::Small(since),
            Phase::Small(_) => Phase::Following,
        };

        match self.phase {
            Phase::Following => {
                self.trusted = after;
                None
            }
            Phase::Reconnected => Some(format!("it has come back alone, but its cluster had {trusted} members")),
            Phase::Small(_) => {
                Some(format!("it has come back with {live} of {trusted} members. Waiting up to a minute for the rest"))
            }
        }
    }
}

/// Members look for a lost seed every 30 s.
const PATIENCE: Duration = Duration::from_mins(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_after_a_reconnect() {
        /// The second, the counts before and after the list, and whether it is doubted.
        type List = (u64, usize, usize, bool);
        #[rustfmt::skip]
        let table: [(usize, &[List]); 7] = [
            // the earlier size, and the lists
            (1, &[(0, 1, 1, false)]),
            (2, &[(0, 1, 1, true), (9999, 1, 1, true), (9999, 2, 2, false)]),
            (5, &[(0, 3, 3, false), (1, 1, 1, false)]),
            (6, &[(0, 3, 3, true), (59, 3, 3, true), (60, 3, 3, false)]),
            (6, &[(0, 1, 6, true), (1, 6, 6, false)]),
            (6, &[(0, 1, 1, true), (100, 2, 2, true), (160, 2, 2, false)]),
            (6, &[(0, 2, 2, true), (100, 1, 1, true), (101, 2, 2, true)]),
        ];
        let start = Instant::now();
        for (size, lists) in table {
            let mut shrinkage = Shrinkage::default();
            shrinkage.note_connection();
            assert_eq!(shrinkage.doubt(start, size, size), None);
            shrinkage.note_connection();
            for &(second, before, after, is_doubted) in lists {
                let doubt = shrinkage.doubt(start + Duration::from_secs(second), before, after);
                assert_eq!(doubt.is_some(), is_doubted, "{size}, then {lists:?}, at {second}");
            }
        }
    }
}
