//! A second reader of each program's events, which takes its time as real ones do. Across restarts, it must get
//! exactly the user events that the prompt reader of `observer.rs` has got.

use core::cell::RefCell;

use serde::{Deserialize, Serialize};
use swim_driver::{Cluster, Event, Runtime as _};

use super::delivery::Inbox;
use super::forbid;
use super::observer::Observers;
use crate::{Simulated, secs};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reader {
    #[default]
    None,
    /// After a restart, it subscribes only when the events that it has missed have long arrived.
    Late,
    /// It falls behind during each step.
    Slow,
}

/// Must be polled after the prompt reader. Never returns.
pub(super) async fn read(all: &RefCell<Observers>, machine: &str, cluster: &Cluster<Simulated>, reader: Reader) {
    let pause = |time| cluster.runtime().sleep_until(cluster.runtime().now() + time);
    if reader == Reader::None {
        return core::future::pending().await;
    }
    let resumes = all.borrow_mut().running.get_mut(machine).is_some_and(|it| it.inbox.expect_reader());
    if reader == Reader::Late && resumes {
        pause(secs(4)).await;
    }
    let mut events = cluster.events();
    while let Some((event, origin)) = events.next_with_origin().await {
        let Some(origin) = origin else { continue };
        let count = if let Event::Missed { count } = event { count } else { 1 };
        all.borrow_mut().note(machine, |all| {
            let Some(Inbox { unread: Some(unread), before_outage, .. }) =
                all.running.get_mut(machine).map(|it| &mut it.inbox)
            else {
                return Ok(());
            };
            let sender = (origin.member.clone(), origin.generation.0 as u32);
            let last_before_outage = before_outage.get(&sender).copied().unwrap_or(0);
            let due = unread.entry(sender).or_default();
            let wrong = (origin.number..origin.number + count).find(|number| {
                let is_owed = *number <= last_before_outage && due.front().is_none_or(|first| number < first);
                !is_owed && due.pop_front() != Some(*number)
            });
            forbid("reader-once", wrong.map(|number| format!("read event {number} of {} out of turn", origin.member)))
        });
        if reader == Reader::Slow && all.borrow().troubled_since.is_some() {
            pause(secs(2)).await;
        }
    }
    core::future::pending().await
}
