//! State that is exact although events may come again.

use core::ops::Range;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swim_driver::{Event, EventOrigin, Generation};

/// Counts user events. Store it after each change, before you ask for the next event.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) count: u64,
    /// The events that were lost, and so are not counted.
    pub(crate) missed: u64,
    /// For each sender, the generations of its processes, with the numbers of the events that are included.
    included: BTreeMap<String, Vec<(u64, Range<u64>)>>,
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
            // After a kill, the last events come again. Under a new name, a report may follow later events.
            let (runs, new) = (self.included.entry(member.to_string()).or_default(), *number..number + events);
            let mut whole = new.clone();
            let touches = |(process, run): &mut (u64, Range<u64>)| {
                generation.is_same_process(Generation(*process)) && run.start <= new.end && new.start <= run.end
            };
            for (_, run) in runs.extract_if(.., touches) {
                events -= run.end.min(new.end) - run.start.max(new.start);
                whole = whole.start.min(run.start)..whole.end.max(run.end);
            }
            runs.push((generation.0, whole));
        }
        *total += events;
        true
    }
}
