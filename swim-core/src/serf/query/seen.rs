//! Remembers the recent queries, so that each is handled once however often it arrives.

use alloc::vec::Vec;

use super::QueryKey;
use crate::ids::LamportTime;

/// A ring with one slot for each recent Lamport time. Its memory is allocated when the first query is received.
#[derive(Debug, Default)]
pub(super) struct SeenQueries {
    ring: Vec<Slot>,
}

/// The identifiers of the received queries that have the same Lamport time.
#[derive(Debug, Default)]
struct Slot {
    ltime: LamportTime,
    ids: Vec<u32>,
}

/// Whether a received query is new. Only a query that is `New` has been remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Novelty {
    New,
    Duplicate,
    /// The ring does not reach back to the query's time, so we cannot tell whether it is new.
    TooOld,
    /// We remember [`SAME_TIME_MAX`] other queries with this Lamport time.
    TooManyWithSameTime,
    /// The query is new, but its packet has brought too many others. Another copy of it can still be accepted.
    TooManyInPacket,
}

impl SeenQueries {
    /// Remembers a query if it is new. `slots` is the length of the ring, which must be at least 1 and must not change.
    /// `now` is the time of the clock after it has witnessed the query.
    pub(super) fn remember(&mut self, slots: usize, now: LamportTime, key: QueryKey, is_packet_full: bool) -> Novelty {
        let (ltime, id) = key;
        let oldest = now.0.saturating_sub(slots as u64);
        if ltime.0 < oldest {
            return Novelty::TooOld;
        }

        if self.ring.is_empty() {
            self.ring.resize_with(slots, Slot::default);
        }
        let Some(slot) = self.ring.get_mut((ltime.0 % slots as u64) as usize) else { return Novelty::Duplicate };
        if slot.ltime != ltime {
            slot.ltime = ltime;
            slot.ids.clear();
        }

        if slot.ids.contains(&id) {
            Novelty::Duplicate
        } else if slot.ids.len() >= SAME_TIME_MAX {
            Novelty::TooManyWithSameTime
        } else if is_packet_full {
            Novelty::TooManyInPacket
        } else {
            slot.ids.push(id);
            Novelty::New
        }
    }
}

/// Maximum number of queries that are accepted with the same Lamport time. It is high because hundreds of members may
/// ask at the same moment if they follow the same schedule.
pub(super) const SAME_TIME_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_new_once() {
        use Novelty::{Duplicate, New, TooManyInPacket, TooOld};
        // The rows apply one after the other to a ring of 4 slots.
        #[rustfmt::skip]
        let table = [
            // clock, time and identifier of the query, whether its packet is full
            (2, 1, 7, false, New),
            (2, 1, 7, false, Duplicate),
            (2, 1, 7, true,  Duplicate),
            (2, 1, 8, true,  TooManyInPacket),
            (2, 1, 8, false, New),
            (4, 0, 7, false, New),
            (5, 0, 8, false, TooOld),
            (5, 1, 7, false, Duplicate),
            (6, 5, 7, false, New), // takes over the slot of time 1
            (6, 1, 7, false, TooOld),
        ];
        let mut seen = SeenQueries::default();
        for row @ (now, ltime, id, is_packet_full, novelty) in table {
            assert_eq!(
                seen.remember(4, LamportTime(now), (LamportTime(ltime), id), is_packet_full),
                novelty,
                "{row:?}"
            );
        }
    }
}
