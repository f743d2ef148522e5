//! An event while it waits for its consumers.

use swim_core::{Event, EventOrigin, Instant, LamportTime};

use super::departure::Departure;
use super::ledger::Run;

/// An event and its place among all events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Rises by one with each event.
    pub order: u64,
    /// The event itself.
    pub body: Body,
    /// The sender of a user event, or of the first one that is missed.
    pub origin: Option<EventOrigin>,
}

/// An [`Event`] in a fraction of its size, because a backlog may have hundreds of thousands of user events.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of `Event`")]
pub enum Body {
    User { ltime: LamportTime, name: Box<[u8]>, payload: Option<Box<[u8]>>, coalesce: bool },
    Missed(u64),
    Other { event: Box<Event>, arrived: Instant },
}

impl Entry {
    pub(super) fn new(order: u64, now: Instant, event: Event, origin: Option<EventOrigin>) -> Self {
        let body = match event {
            Event::User { ltime, name, payload, coalesce } => Body::User { ltime, name, payload, coalesce },
            Event::Missed { count } => Body::Missed(count),
            Event::Member { .. } | _ => Body::Other { event: Box::new(event), arrived: now },
        };
        Self { order, body, origin }
    }

    pub(super) const fn report(order: u64, count: u64, origin: Option<EventOrigin>) -> Self {
        Self { order, body: Body::Missed(count), origin }
    }

    /// The event as a reader gets it.
    pub fn into_event(self) -> (Event, Option<EventOrigin>) {
        let event = match self.body {
            Body::User { ltime, name, payload, coalesce } => Event::User { ltime, name, payload, coalesce },
            Body::Missed(count) => Event::Missed { count },
            Body::Other { event, .. } => *event,
        };
        (event, self.origin)
    }

    /// The event, unless it is a user event or a report.
    pub fn other(&self) -> Option<&Event> {
        if let Body::Other { event, .. } = &self.body { Some(event) } else { None }
    }

    pub(crate) const fn is_report(&self) -> bool {
        matches!(self.body, Body::Missed(_))
    }

    /// How many user events this is, or may stand for.
    pub const fn user_events(&self) -> u64 {
        match self.body {
            Body::User { .. } => 1,
            Body::Missed(count) => count,
            Body::Other { .. } => 0,
        }
    }

    /// Those events, for the ledger.
    pub(super) fn run(&self) -> Option<Run> {
        (self.user_events() > 0).then(|| Run::new(self.origin.as_ref(), self.user_events()))
    }

    pub(super) fn departure(&self) -> Option<Departure> {
        Departure::of(self.other()?)
    }

    /// Whether it must not overtake user events. A query that names its receivers must not.
    pub(super) fn is_in_line(&self) -> bool {
        match &self.body {
            Body::User { .. } => true,
            Body::Missed(_) => self.origin.is_some(),
            Body::Other { event, .. } => matches!(**event, Event::Query { .. }),
        }
    }

    /// The bytes that it takes in addition to [`OVERHEAD`], as far as they are limited.
    pub(super) fn len(&self) -> usize {
        match (&self.body, self.other()) {
            (Body::User { name, payload, .. }, _) => name.len() + payload.as_deref().map_or(0, <[u8]>::len),
            (_, Some(Event::Query { payload, .. })) => size_of::<Event>() + payload.len(),
            (_, Some(Event::Message { payload, .. })) => payload.len(),
            _ => 0,
        }
    }
}

/// As for `event_retention_bytes`.
pub(super) const OVERHEAD: usize = 112;
const _: () = assert!(size_of::<Entry>() <= OVERHEAD);
