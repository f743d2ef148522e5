//! Keeps the snapshot's places in the user events behind those that the application has not polled yet.
//!
//! An adapter polls all events before the records, and notes in its ledger which of them wait. So this changes only the
//! records of a driver that leaves events for later.

use alloc::collections::BTreeMap;

use super::mark::{Head, Mark, Part};
use super::{Record, SnapshotLog};
use crate::ids::LamportTime;
use crate::serf::event::EventOrigin;
use crate::wire::serf::event_log::LogId;

/// Where the user events begin that the application has yet to get.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unpolled {
    /// The first number in each log.
    numbers: BTreeMap<LogId, u64>,
    /// The first Lamport time of the events without a number.
    ltime: Option<LamportTime>,
}

/// The true places, where the file has earlier ones.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    heads: BTreeMap<LogId, Head>,
    has_clock: bool,
}

impl Unpolled {
    /// Adds a user event with its Lamport time, or a report without one.
    pub(crate) fn add(&mut self, origin: Option<&EventOrigin>, ltime: Option<LamportTime>) {
        if let Some(EventOrigin { member, generation, number }) = origin {
            let first = self.numbers.entry(LogId::of(member.as_bytes(), *generation)).or_insert(*number);
            *first = (*first).min(*number);
        } else {
            self.ltime = self.ltime.into_iter().chain(ltime).min();
        }
    }

    /// How many logs have such events.
    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    /// What to write in place of a record that counts one of these events as done. A head keeps its Lamport time, by
    /// which the next process checks that no other program has used the file.
    pub(crate) fn lowered(&self, record: &Record<'_>) -> Option<Record<'static>> {
        if let Record::Cursor(Mark(Part::Head(id, head))) = record {
            let first = self.numbers.get(id).filter(|first| **first <= head.number)?;
            Some(Record::Cursor(Mark(Part::Head(*id, Head { number: first.saturating_sub(1), ..*head }))))
        } else if let Record::EventClock(time) = record {
            self.ltime.filter(|first| first <= time).map(|first| Record::EventClock(super::last(first)))
        } else {
            None
        }
    }
}

impl SnapshotLog {
    /// Notes that this record was [lowered](Unpolled::lowered).
    pub(crate) fn defer(&mut self, record: &Record<'_>) {
        if let Record::Cursor(Mark(Part::Head(id, head))) = record {
            self.deferred.heads.insert(*id, *head);
        } else {
            self.deferred.has_clock = true;
        }
    }

    /// Must be called when the application has polled an event.
    pub(crate) fn on_polled(&mut self) {
        while let Some((id, head)) = self.deferred.heads.pop_first() {
            self.marks.heads.entry(id).or_insert(head);
        }
        if core::mem::take(&mut self.deferred.has_clock) {
            self.waiting.push_back(super::Step::Append(Record::EventClock(self.written.event)));
        }
    }
}
