//! A second reader of each program's events, which takes its time as real ones do. Across restarts, it must get
//! exactly the user events that the prompt reader of `observer.rs` has got, and only its last one again after a kill.

use core::cell::RefCell;
use core::future::poll_fn;

use serde::{Deserialize, Serialize};
use swim_driver::internal::inbox::{Entry, Handler, Interest};
use swim_driver::{Cluster, Event, EventOrigin, Runtime as _};

use super::delivery::Inbox;
use super::forbid;
use super::observer::Observers;
use super::world::Setting;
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
pub(super) async fn read(all: &RefCell<Observers>, machine: &str, cluster: &Cluster<Simulated>, setting: Setting) {
    let pause = |time| cluster.runtime().sleep_until(cluster.runtime().now() + time);
    if setting.reader == Reader::None {
        return core::future::pending().await;
    }
    let resumes = all.borrow_mut().running.get_mut(machine).is_some_and(|it| it.inbox.expect_reader());
    let handler = Handler { account: u64::MAX, continues: None, interest: Box::new(UserEvents), count_max: usize::MAX };
    let handler = setting.is_reader_a_handler.then(|| cluster.inbox().set_handlers(vec![handler])[0]);
    if setting.reader == Reader::Late && resumes {
        pause(secs(4)).await;
    }

    let note = |origin: Option<EventOrigin>, count, is_in_hand| {
        let mut all = all.borrow_mut();
        let inbox = all.running.get_mut(machine).map(|it| &mut it.inbox);
        let wrong = inbox.zip(origin).map(|(inbox, origin)| inbox.read(&origin, count, is_in_hand));
        wrong.into_iter().for_each(|wrong| all.note(machine, |_| forbid("reader-once", wrong)));
    };
    let apply = async || {
        if setting.reader == Reader::Slow && all.borrow().troubled_since.is_some() {
            pause(secs(2)).await;
        }
        all.borrow_mut().running.get_mut(machine).and_then(|it| it.inbox.in_hand.take());
    };
    if let Some(handler) = handler {
        while let Some(start) = poll_fn(|cx| cluster.inbox().poll_start(handler, cx.waker())).await {
            start.allowed().await;
            note(start.entry().origin.clone(), start.entry().user_events(), false);
            start.end();
            apply().await;
        }
    } else {
        let mut events = cluster.events();
        while let Some((event, origin)) = events.next_with_origin().await {
            let has_origin = origin.is_some();
            note(origin, if let Event::Missed { count } = event { count } else { 1 }, true);
            if has_origin {
                apply().await;
            }
        }
    }
    core::future::pending().await
}

/// What a handler for `user` and `missed` wants.
#[derive(Debug)]
struct UserEvents;

impl Interest for UserEvents {
    fn wants(&self, entry: &Entry) -> bool {
        entry.user_events() > 0
    }
}

impl Inbox {
    /// Returns what is wrong if the second reader gets so many events from this one on.
    fn read(&mut self, first: &EventOrigin, count: u64, is_in_hand: bool) -> Option<String> {
        let (sender, numbers) = ((first.member.clone(), first.generation.0 as u32), first.number..first.number + count);
        let last_before_outage = self.before_outage.get(&sender).copied().unwrap_or(0);
        self.in_hand = is_in_hand.then(|| (sender.clone(), numbers.clone()));
        let due = self.unread.as_mut()?.entry(sender).or_default();
        let wrong = numbers.into_iter().find(|number| {
            let is_owed = *number <= last_before_outage && due.front().is_none_or(|first| number < first);
            !is_owed && due.pop_front() != Some(*number)
        });
        wrong.map(|number| format!("read event {number} of {} out of turn", first.member))
    }

    /// After a kill, the events that the second reader was applying must come again.
    pub(super) fn put_back(&mut self, is_killed: bool) {
        if let Some(((sender, numbers), unread)) = self.in_hand.take().filter(|_| is_killed).zip(self.unread.as_mut()) {
            let due = unread.entry(sender).or_default();
            numbers.rev().for_each(|number| due.push_front(number));
        }
    }
}
