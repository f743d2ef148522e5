//! Keeps each failure and leave marked in the snapshot until its consumers have taken it, and repeats the marked ones
//! after a restart.
//!
//! A reader's queue marks its own departures. The agent merges the changes for its handlers outside the inbox, so there
//! a departure is marked for [`ALL`] until the agent has marked it for the handlers that want it.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use swim_core::{Event, Instant, MemberEvent, Name};

use super::departure::Departure;
use super::entry::Entry;
use super::ledger::{ALL, Account, Note};
use super::{Host, Inbox, Stage};

/// A change of the marks.
#[derive(Debug)]
pub struct Mark {
    /// The [`account`](super::Handler::account) of a handler, or `None` for all consumers.
    pub account: Option<u64>,
    /// What is marked.
    pub departure: Departure,
    /// Whether it begins or ceases to wait. Each beginning needs an end.
    pub waits: bool,
}

impl Inbox {
    pub(crate) fn mark(&mut self, Mark { account, departure, waits }: Mark) {
        if self.owed.is_some() {
            self.out.notes.push(Note::Departure { account: account.unwrap_or(ALL), departure, waits });
        }
    }

    /// Must precede the publication of these events, so that the departures of the earlier process come before the
    /// joins of members that have taken over their addresses. `own` is the member's name.
    pub(crate) fn preview<'a>(&mut self, events: impl Iterator<Item = &'a Event>, own: &Name) {
        let Some(owed) = self.owed.as_mut().filter(|owed| !owed.departures.is_empty()) else { return };
        for event in events {
            if let Event::Member { kind: MemberEvent::Join | MemberEvent::Update, member } = event {
                owed.has_news |= member.name != *own;
                owed.forget_departures(&member.name, member.address, &mut self.out.notes);
            }
        }
        self.repeat_departures();
    }

    /// Waits for news from the cluster, because the members may have returned.
    pub(super) fn repeat_departures(&mut self) {
        let Some(owed) = &self.owed else { return };
        if self.stage > Stage::Running || !owed.has_news && self.now - Instant::ZERO < NEWS_WAIT {
            return;
        }

        let mut for_all = BTreeSet::new();
        let accounts = Vec::from_iter(owed.departures.keys().copied().filter(|it| !self.expects_reader(*it)));
        let is_agent = owed.host == Host::Agent;
        for account in accounts {
            let departures = self.owed.as_mut().and_then(|owed| owed.departures.remove(&account));
            for departure in departures.unwrap_or_default() {
                self.out.notes.push(Note::Departure { account, departure: departure.clone(), waits: false });
                // If a handler's filter has changed, another handler may be doing its work.
                if !self.repeat_departure(account, &departure) && is_agent {
                    for_all.insert(departure);
                }
            }
        }
        for_all.into_iter().for_each(|departure| self.publish(departure.into_event(), None));
    }

    /// Returns false if no consumer has this account.
    fn repeat_departure(&mut self, account: Account, departure: &Departure) -> bool {
        let Some(consumer) = self.consumers.values_mut().find(|it| it.queue.account() == Some(account)) else {
            return false;
        };
        self.order += 1;
        let entry = Entry::new(self.order, self.now, departure.clone().into_event(), None);
        consumer.queue.push(Arc::new(entry), &mut self.out.notes);
        self.out.wakers.extend(consumer.waker.take());
        true
    }
}

/// A member that stays alone repeats the departures after this time.
const NEWS_WAIT: Duration = Duration::from_secs(5);
