//! What all consumers have in common.

use core::fmt::Debug;
use core::task::Waker;
use std::sync::Arc;

use super::Output;
use super::entry::{Body, Entry};
use super::queue::{Limits, Queue};
use super::readers::Reader;
use super::streams::Claimant;

/// Names a consumer within one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(u64);

/// Which events a consumer gets. The methods must not call the member.
pub trait Interest: Debug + Send {
    /// Whether the consumer is meant to get this event.
    fn wants(&self, entry: &Entry) -> bool;

    /// For a stream: whether it gets the queries with this name.
    fn wants_query(&self, _name: &swim_core::Name) -> bool {
        false
    }

    /// Whether it leaves out an event that it wants, without a report. Reports are never left out.
    fn skips(&self, _entry: &Entry, _has_waiting: bool) -> bool {
        false
    }

    /// Called with each event that it wants, but will not get.
    fn on_loss(&self, _entry: &Entry, _why: Loss) {}
}

/// Why a consumer loses an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Its queue is full.
    Full,
    /// It has been removed, and no other has taken the event over.
    Gone,
}

#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) policy: Policy,
    pub(super) interest: Box<dyn Interest>,
    pub(super) queue: Queue,
    pub(super) waker: Option<Waker>,
}

#[derive(Debug)]
pub(super) enum Policy {
    Reader(Reader),
    Handler {
        count_max: usize,
    },
    /// With a claimant, it takes the events that are kept for streams.
    Stream(Option<Claimant>),
}

impl Id {
    pub(super) const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Consumer {
    pub(super) fn new(policy: Policy, interest: Box<dyn Interest>) -> Self {
        Self { policy, interest, queue: Queue::default(), waker: None }
    }

    /// Queues an entry that the consumer wants. If the queue is full, a report takes its place: if older entries were
    /// dropped instead, a consumer would read the member list first, and then apply outdated events to it.
    ///
    /// Returns false if a handler has lost a user event, which is for other handlers to hear.
    pub(super) fn offer(&mut self, entry: &Arc<Entry>, limits: Limits, out: &mut Output) -> bool {
        let is_handler = matches!(self.policy, Policy::Handler { .. });
        if !entry.is_report() && self.interest.skips(entry, self.queue.len() > 0) {
            return true;
        }

        if !self.queue.has_room(entry, limits) {
            if !entry.is_report() {
                self.interest.on_loss(entry, Loss::Full);
                if is_handler {
                    return !matches!(entry.body, Body::User { .. });
                }
            }
            let report = Entry::report(entry.order, entry.user_events().max(1), None);
            if self.interest.wants(&report) {
                self.queue.report(entry.is_in_line(), report, &mut out.notes);
            }
        } else if is_handler && entry.is_report() {
            // Each report would run a command.
            self.queue.report(entry.is_in_line(), Entry::clone(entry), &mut out.notes);
        } else {
            self.queue.push(entry.clone(), &mut out.notes);
        }

        if let Some(waker) = self.waker.take() {
            out.wakers.push(waker);
            out.is_note_coming |= self.queue.account().is_some() && entry.user_events() > 0;
        }
        true
    }

    /// A waker that is replaced is woken, and so dropped only outside the lock.
    pub(super) fn wait(&mut self, waker: &Waker, out: &mut Output) {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            out.wakers.extend(self.waker.replace(waker.clone()));
        }
    }
}
