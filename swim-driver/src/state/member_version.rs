//! Tracks changes to the list of members.

use core::sync::atomic::{AtomicU64, Ordering};

use event_listener::Event as Signal;
use swim_core::{Event, Stats};

/// Counts the changes to the member list, and wakes the tasks that wait for the next one.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    version: AtomicU64,
    /// The value of [`count`](Self::count) at the last call to `note`.
    counted: AtomicU64,
    /// Counts the changes of `is_degraded` and `is_silent`, which matter only to a filter.
    health_version: AtomicU64,
    silences_ended: AtomicU64,
    pub(crate) signal: Signal,
}

impl Changes {
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(crate) fn health_version(&self) -> u64 {
        self.health_version.load(Ordering::Acquire)
    }

    /// Counts a change of health if there was an [`Event::Condition`], or if a silence has ended since the last call.
    pub(crate) fn note_health(&self, silences_ended: u64, has_condition: bool) {
        if self.silences_ended.swap(silences_ended, Ordering::Relaxed) != silences_ended || has_condition {
            self.health_version.fetch_add(1, Ordering::Release);
            self.signal.notify(usize::MAX);
        }
    }

    /// How many times a member has joined, left, failed, restarted, or changed its tags or values, whether or not the
    /// node has reported an event for it.
    pub(crate) fn count(stats: &Stats) -> u64 {
        stats.member_joins
            + stats.member_leaves
            + stats.member_failures
            + stats.member_updates
            + stats.member_restarts
            + stats.values_received
    }

    /// Whether the event may stand for a change. `Missed` does, because it may replace events about members.
    pub(crate) const fn is_change(event: &Event) -> bool {
        matches!(event, Event::Member { .. } | Event::Values { .. } | Event::Missed { .. })
    }

    /// Counts a change if the member list may have changed since the last call. The events alone, of which one
    /// `is_change`, do not show this, because a node that coalesces its events reports some changes late or never. So
    /// `counted` must include the current result of [`count`](Self::count).
    pub(crate) fn note(&self, counted: u64, is_change: bool) {
        if self.counted.swap(counted, Ordering::Relaxed) != counted || is_change {
            self.version.fetch_add(1, Ordering::Release);
            self.signal.notify(usize::MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_without_events_count() {
        let (changes, mut stats) = (Changes::default(), Stats::default());
        let steps: [fn(&mut Stats); 5] = [
            |stats| stats.member_restarts += 1,
            |stats| stats.member_joins += 1,
            |stats| stats.member_updates += 1,
            |stats| stats.member_failures += 1,
            |stats| stats.member_leaves += 1,
        ];
        for (step, version) in steps.into_iter().zip(1..) {
            step(&mut stats);
            changes.note(Changes::count(&stats), false);
            changes.note(Changes::count(&stats), false);
            assert_eq!(changes.version(), version);
        }
        changes.note(
            Changes::count(&stats),
            Changes::is_change(&Event::Values { member: "a".into(), changed: Vec::new() }),
        );
        assert_eq!(changes.version(), 6);
    }
}
