//! When each member has last come into reach or gone out of it. `loss.rs` lets the wait of other members count as ours
//! only if the members concerned have done neither for a while.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::MemberId;
use crate::time::Instant;

#[derive(Debug)]
pub(in crate::serf) struct Reach {
    /// When we have started, or our last isolation has ended. That is a change for all members.
    since: Instant,
    /// For each slot of the roster, the whole seconds from then until its last change.
    changes: Vec<u32>,
}

impl Reach {
    pub(in crate::serf) const fn new(since: Instant) -> Self {
        Self { since, changes: Vec::new() }
    }

    pub(in crate::serf) fn note_change(&mut self, now: Instant, member: MemberId) {
        self.changes.resize(self.changes.len().max(member.index() + 1), 0);
        self.changes[member.index()] = (now - self.since).as_millis().div_ceil(1000).try_into().unwrap_or(u32::MAX);
    }

    pub(super) fn changed(&self, member: MemberId) -> Instant {
        self.since + Duration::from_secs(self.changes.get(member.index()).copied().unwrap_or(0).into())
    }
}
