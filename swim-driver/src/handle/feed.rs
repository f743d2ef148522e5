//! Watches and event queues without a member behind them, for tests that play a recording.

use core::fmt;
use std::sync::{Arc, Mutex};

use swim_core::internal::lists::{Change, List};
use swim_core::{Event, Instant, LamportTime, MemberInfo, Status};

use crate::handle::watch::{Signals, Watch, Watched};
use crate::inbox::{Facts, Stage};
use crate::runtime::Runtime;
use crate::state::events::Events;
use crate::state::inbox::SharedInbox;
use crate::state::member_version::Changes;
use crate::sync::latch::Latch;
use crate::sync::lock::lock;

/// For `swim-sim` only, and not covered by semantic versioning.
pub struct Feed<R> {
    runtime: R,
    list: Mutex<List>,
    changes: Changes,
    inbox: Arc<SharedInbox>,
    ended: Latch,
}

impl<R: Runtime> Feed<R> {
    /// A feed with no members yet.
    pub fn new(runtime: R) -> Self {
        let (list, changes, ended) = Default::default();
        Self { runtime, list, changes, inbox: SharedInbox::alone(), ended }
    }

    /// As [`Cluster::watch`](crate::Cluster::watch).
    pub fn watch(self: &Arc<Self>) -> Watch<R> {
        Watch::new(self.clone())
    }

    /// As [`Cluster::events`](crate::Cluster::events).
    pub fn events(&self) -> Events {
        Events::new(self.inbox.subscribe(Instant::ZERO, |inbox| inbox.subscribe_reader(false)), || None)
    }

    /// Changes the list of the watches.
    pub fn change(&self, change: Change) {
        lock(&self.list).apply(change);
        self.changes.note(0, true);
    }

    /// Gives an event to each reader.
    pub fn publish(&self, event: Event, origin: Option<swim_core::EventOrigin>) {
        if let Event::Condition { member, degraded } = &event {
            lock(&self.list).set_degraded(member, *degraded);
            self.changes.note_health(0, true);
        }
        let members = lock(&self.list).len();
        self.inbox.with(|inbox| {
            inbox.learn(Facts { members, joined: LamportTime(0), is_leaving: false });
            inbox.publish(event, origin);
        });
    }

    /// Ends the watches and the events, as when a member stops.
    pub fn end(&self) {
        self.ended.raise();
        self.inbox.with(|inbox| inbox.stop(Stage::Ended));
    }
}

impl<R: Runtime> Watched<R> for Feed<R> {
    fn signals(&self) -> Signals<'_, R> {
        Signals { runtime: &self.runtime, changes: &self.changes, stopping: &self.ended }
    }

    fn members(&self, with_leaving: bool) -> Vec<MemberInfo> {
        let mut members = lock(&self.list).members();
        members.retain(|member| with_leaving || member.status == Status::Alive);
        members
    }
}

impl<R> fmt::Debug for Feed<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Scripted, shared};

    #[test]
    fn a_member_that_was_recorded_as_silent_does_not_stay_so() {
        let mut member = shared().read(|node| node.local().to_info());
        member.is_silent = true;
        let feed = Feed::new(Scripted::default());
        feed.change(Change::Listed(0, member.into()));
        assert!(!feed.members(true)[0].is_silent);
    }
}
