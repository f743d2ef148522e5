//! State that is exact although events may come again.

use serde::{Deserialize, Serialize};
use swim_driver::{Event, EventOrigin, SeenEvents};

/// Counts user events. Store it after each change, before you ask for the next event.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) count: u64,
    /// The events that were lost, and so are not counted.
    pub(crate) missed: u64,
    #[serde(default)]
    seen: SeenEvents,
}

impl Tally {
    /// Returns whether the tally has changed.
    pub(crate) fn apply(&mut self, event: &Event, origin: Option<&EventOrigin>) -> bool {
        let new = self.seen.insert(event, origin);
        let total = if let Event::Missed { .. } = event { &mut self.missed } else { &mut self.count };
        *total += new;
        new > 0
    }
}
