//! Decides which parts of our full state are omitted if it is too long.

use crate::serf::member::Status;
use crate::serf::status::records::Record;

/// The parts of our state in a full state exchange, the most important first. If there is not enough room, the last
/// parts are omitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// Members that are alive or leaving.
    Live,
    Failed,
    Left,
    UserEvents,
    /// Not a part of the state. As the first omitted part, it means that nothing is omitted.
    None,
}

impl Part {
    /// The part that contains a member.
    pub(super) fn of(record: &Record) -> Self {
        match record.status {
            Some(Status::Failed) => Self::Failed,
            Some(Status::Left) => Self::Left,
            Some(Status::Alive | Status::Leaving) | None => Self::Live,
        }
    }
}

/// The size of each [`Part`].
#[derive(Debug, Default)]
pub(super) struct PartSizes([Size; 4]);

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    /// Number of members or events.
    count: usize,
    /// Upper bound for their encoded length.
    len: usize,
}

/// What does not fit into a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Omission {
    /// This part and all later ones are omitted, even if a later one would fit.
    pub(super) first: Part,
    /// Number of members and events in these parts.
    pub(super) count: u64,
}

impl PartSizes {
    /// Adds a member whose name takes `len` bytes in the lists of the state.
    pub(super) const fn add_member(&mut self, part: Part, len: usize) {
        let size = &mut self.0[part as usize];
        size.len += len;
        size.count += 1;
    }

    pub(super) const fn set_events(&mut self, count: usize, len: usize) {
        self.0[Part::UserEvents as usize] = Size { count, len };
    }

    /// What has to be omitted so that the other parts fit into `room` bytes.
    pub(super) fn omission(&self, mut room: usize) -> Omission {
        for part in [Part::Live, Part::Failed, Part::Left, Part::UserEvents] {
            let len = self.0[part as usize].len;
            if len > room {
                let count = self.0[part as usize..].iter().map(|size| size.count as u64).sum();
                return Omission { first: part, count };
            }
            room -= len;
        }
        Omission { first: Part::None, count: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_part_that_does_not_fit_is_omitted_with_all_later_ones() {
        let mut sizes = PartSizes::default();
        for (part, len) in [(Part::Live, 10), (Part::Live, 10), (Part::Failed, 50), (Part::Left, 5)] {
            sizes.add_member(part, len);
        }
        sizes.set_events(3, 25);
        #[rustfmt::skip]
        let table = [
            // room  first omitted     omitted members and events
            (100,    Part::None,       0),
            (99,     Part::UserEvents, 3),
            (74,     Part::Left,       4),
            (69,     Part::Failed,     5),
            (20,     Part::Failed,     5),
            (19,     Part::Live,       7),
        ];
        for (room, first, count) in table {
            assert_eq!(sizes.omission(room), Omission { first, count }, "{room}");
        }
    }
}
