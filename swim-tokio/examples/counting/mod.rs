//! State that is exact although events may come again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swim_driver::{Event, EventOrigin, Generation};

/// Counts user events. Store it after each change, before you ask for the next event.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) count: u64,
    /// The events that were lost, and so are not counted.
    pub(crate) missed: u64,
    /// For each sender, the generations of its processes, with the number of the last event that is included.
    last: BTreeMap<String, Vec<(u64, u64)>>,
}

impl Tally {
    /// Returns whether the tally may have changed.
    pub(crate) fn apply(&mut self, event: &Event, origin: Option<&EventOrigin>) -> bool {
        let (total, mut events) = match event {
            Event::User { .. } => (&mut self.count, 1),
            Event::Missed { count } => (&mut self.missed, *count),
            Event::Member { .. } | _ => return false,
        };
        if let Some(EventOrigin { member, generation, number, .. }) = origin {
            let processes = self.last.entry(member.to_string()).or_default();
            let known = processes.extract_if(.., |(known, _)| generation.is_same_process(Generation(*known))).next();
            let (last, end) = (known.map_or(0, |(_, last)| last), number + events - 1);
            // After a kill, the last events come again.
            events = events.min(end.saturating_sub(last));
            processes.push((generation.0, last.max(end)));
        }
        *total += events;
        true
    }
}
