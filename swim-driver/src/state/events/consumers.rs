//! The queues of all readers. With a snapshot, a reader's user events outlast the process (`files/backlog.rs`): the
//! n-th call of `events` continues where the n-th reader of the earlier process has stopped.

use core::task::Waker;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};

use swim_core::{Event, EventOrigin, Instant};

use super::first_join::FirstJoin;
use super::{Events, Queue, user_events};
use crate::files::backlog::{Backlog, Consumer, Run, SUBSCRIBED_WITHIN, Unread};
use crate::sync::latch::Latch;
use crate::sync::lock::lock;

type Item = (Event, Option<EventOrigin>);

#[derive(Debug, Default)]
pub(crate) struct Consumers {
    pub(super) state: Mutex<State>,
    /// Raised when the program first waits for events or members.
    pub(crate) awaited: Arc<Latch>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The readers that are not in `lasting`.
    pub(super) plain: Vec<Weak<Queue>>,
    /// Only with a snapshot.
    lasting: Option<Lasting>,
    /// Its queues, from the stop until the snapshot is complete.
    saved: Vec<Arc<Queue>>,
    first_join: Option<FirstJoin>,
    knows_of_join: bool,
}

#[derive(Debug)]
struct Lasting {
    backlog: Backlog,
    /// Empty until they are first needed. A queue exists before its reader, and for a while after it.
    places: Vec<Place>,
    /// How many user events there have been. `None` once the start is over.
    early: Option<u64>,
    /// Whether a late reader is told of those. That ends when one has read the report, because it may then start over.
    tells_late_readers: bool,
    /// Whether the member has begun to leave or to shut down.
    is_ending: bool,
}

#[derive(Debug, Default)]
struct Place {
    queue: Arc<Queue>,
    reader: Reader,
    /// Whether events of the earlier process have come again for it.
    has_repeats: bool,
    /// Whether its reader has begun with a report of the user events since the start.
    is_told: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Reader {
    #[default]
    Expected,
    Subscribed,
    /// A program often drops its reader before it leaves and shuts down.
    Dropped(Instant),
    Gone,
}

impl Consumers {
    pub(crate) fn resume(&self, backlog: Backlog) {
        let tells_late_readers = backlog.is_restart();
        lock(&self.state).lasting =
            Some(Lasting { backlog, places: Vec::new(), early: Some(0), tells_late_readers, is_ending: false });
    }

    pub(crate) fn take_backlog(&self) -> Option<Backlog> {
        lock(&self.state).lasting.take().map(|lasting| lasting.backlog)
    }

    /// Adds a consumer.
    pub(crate) fn add(&self) -> Events {
        self.add_with(false)
    }

    pub(crate) fn add_with(&self, wants_first_join: bool) -> Events {
        let State { plain, lasting, first_join, .. } = &mut *lock(&self.state);
        let queue = lasting.as_mut().and_then(Lasting::subscribe).unwrap_or_else(|| {
            let queue = Arc::new(Queue::default());
            plain.retain(|queue| queue.strong_count() > 0);
            plain.push(Arc::downgrade(&queue));
            queue
        });
        if wants_first_join && let Some(first_join) = first_join {
            first_join.repeat_to(&queue);
        }
        Events { queue, awaited: self.awaited.clone() }
    }

    /// Must be called when a member that has `started` at this time hurries its first join.
    pub(crate) fn keep_first_join(&self, started: Instant) {
        let state = &mut *lock(&self.state);
        if !state.knows_of_join {
            state.first_join = Some(FirstJoin::new(started));
        }
    }

    /// Must be called when the program joins by itself. It expects no earlier events then.
    pub(crate) fn forget_first_join(&self) {
        let state = &mut *lock(&self.state);
        state.knows_of_join = true;
        state.first_join = None;
    }

    /// Must be called before [`add_with`](Self::add_with) and [`publish`](Self::publish).
    pub(crate) fn expire_first_join(&self, now: Instant) {
        lock(&self.state).first_join.take_if(|first_join| first_join.is_over(now));
    }

    /// Ceases to wait for readers that have not subscribed.
    pub(crate) fn end_start(&self) {
        if let Some(lasting) = &mut lock(&self.state).lasting {
            lasting.early = None;
            for place in lasting.places() {
                if place.reader == Reader::Expected {
                    place.vacate();
                }
            }
        }
    }

    /// Notices readers that have been dropped, and forgets them after a while.
    pub(crate) fn tidy(&self, now: Instant, is_ending: bool) {
        let Some(lasting) = &mut lock(&self.state).lasting else { return };
        lasting.is_ending = is_ending;
        lasting.review();
        for place in &mut lasting.places {
            match place.reader {
                Reader::Subscribed if place.is_free() => place.reader = Reader::Dropped(now),
                Reader::Dropped(at) if now - at > SUBSCRIBED_WITHIN => place.vacate(),
                Reader::Expected | Reader::Subscribed | Reader::Dropped(_) | Reader::Gone => {}
            }
        }
    }

    /// Empties `events` into the queue of every consumer. All but the last consumer get copies.
    pub(crate) fn publish(&self, events: &mut Vec<Item>, members: usize) {
        if events.is_empty() {
            return;
        }

        let mut wakers = Vec::new();
        let mut state = lock(&self.state);
        if let Some(first_join) = &mut state.first_join {
            first_join.keep(events, members);
        }
        if let Some(lasting) = &mut state.lasting {
            lasting.publish(events, members, &mut wakers);
        }

        let mut left = state.plain.len();
        state.plain.retain(|queue| {
            left -= 1;
            let Some(queue) = queue.upgrade() else { return false };
            let waker = if left == 0 {
                queue.push(events.drain(..), members)
            } else {
                queue.push(events.iter().cloned(), members)
            };
            if let Some(waker) = waker {
                wakers.push(waker);
            }
            true
        });

        drop(state);
        events.clear();
        // Wake the tasks only after releasing the lock. Waking may drop a task and, with it, the last handle of the
        // member. Dropping the last handle closes the queues, which takes the same lock.
        for waker in wakers {
            waker.wake();
        }
    }

    /// Saves what is unread, and closes the queues. The saved ones stay open until the member `has_ended`, because
    /// a program may exit as soon as its reader ends. Consumers still get the events that are in their queues.
    pub(crate) fn close(&self, has_ended: bool) {
        let mut state = lock(&self.state);
        if let Some(lasting) = state.lasting.take() {
            state.saved = lasting.save();
        }
        let saved = if has_ended { core::mem::take(&mut state.saved) } else { Vec::new() };
        let queues = core::mem::take(&mut state.plain).into_iter().filter_map(|queue| queue.upgrade()).chain(saved);
        drop(state);
        let wakers: Vec<_> = queues.filter_map(|queue| queue.close()).collect();
        for waker in wakers {
            waker.wake();
        }
    }
}

impl Lasting {
    /// One for the first reader, and for each that the earlier process had.
    fn places(&mut self) -> &mut Vec<Place> {
        if self.places.is_empty() {
            self.places.push(Place::default());
            for (index, lost) in self.backlog.take_lost().range(..PLACES_MAX as Consumer) {
                self.places.resize_with(*index as usize + 1, Place::default);
                lock(&self.places[*index as usize].queue.0).missed = *lost;
            }
        }
        &mut self.places
    }

    /// Notices what the readers have done: one may have read its report, or have been replaced by a later subscription,
    /// as in `events = cluster.events()`. That one then moves into its place.
    fn review(&mut self) {
        for index in 0..self.places.len() {
            let place = &self.places[index];
            if place.is_told && lock(&place.queue.0).has_read {
                self.tells_late_readers = false;
            }
            if let Some(successor) = place.successor(&self.places) {
                self.places.swap(index, successor);
                self.places[successor].vacate();
            }
        }
    }

    /// The queue for a new reader, unless all places are taken.
    fn subscribe(&mut self) -> Option<Arc<Queue>> {
        self.review();
        let missed = if self.tells_late_readers { self.early.unwrap_or(0) } else { 0 };
        let places = self.places();
        if !places.iter().any(Place::is_free) && places.len() < PLACES_MAX {
            places.push(Place { reader: Reader::Gone, ..Place::default() });
        }
        let place = places.iter_mut().find(|place| place.is_free())?;
        if place.reader != Reader::Expected {
            place.vacate();
            place.is_told = missed > 0;
            lock(&place.queue.0).missed = missed;
        }
        place.reader = Reader::Subscribed;
        let queue = place.queue.clone();
        for other in places.iter().filter(|other| !Arc::ptr_eq(&other.queue, &queue)) {
            lock(&other.queue.0).successor = Arc::downgrade(&queue);
        }
        Some(queue)
    }

    /// Takes the repeated events out of `events`, and gives copies of the others to all places.
    fn publish(&mut self, events: &mut Vec<Item>, members: usize, wakers: &mut Vec<Waker>) {
        self.places();
        let Self { backlog, places, early, is_ending, .. } = self;
        // A program that is ending drops its readers one by one, and none takes over from another.
        let may_be_replaced = !*is_ending && !places.iter().all(Place::is_free);
        *early = early.map(|count| events.iter().map(|(event, _)| user_events(event)).fold(count, u64::saturating_add));

        // All repeats of a sender come before its new events, so they may go first.
        events.retain_mut(|item| {
            let Some(shares) = item.1.as_ref().and_then(|it| backlog.share(it, user_events(&item.0))) else {
                return true;
            };
            for (consumer, origin, count) in shares {
                let event = if let Event::Missed { .. } = item.0 { Event::Missed { count } } else { item.0.clone() };
                let Some(consumer) = consumer else {
                    *item = (event, Some(origin));
                    return true;
                };
                if let Some(place) = usize::try_from(consumer).ok().and_then(|index| places.get_mut(index)) {
                    place.has_repeats = true;
                    if let Some(waker) = place.push(&[(event, Some(origin))], members, may_be_replaced) {
                        wakers.push(waker);
                    }
                }
            }
            false
        });

        wakers.extend(places.iter().filter_map(|place| place.push(events, members, may_be_replaced)));
    }

    /// Notes in the snapshot what is in the queues, and returns them.
    fn save(mut self) -> Vec<Arc<Queue>> {
        self.review();
        let Self { mut backlog, places, early, .. } = self;

        // No reader may take an event until it has to note that.
        let mut locked: Vec<_> = places.iter().map(|place| lock(&place.queue.0)).collect();
        let mut unread = Unread::new();
        for ((consumer, place), waiting) in (0..).zip(&places).zip(&locked) {
            // A reader that never reads must not have the same events fetched at each start.
            let is_idle = place.has_repeats && !waiting.has_read && early.is_none();
            let run =
                |(event, origin): &Item| Run::new(if is_idle { None } else { origin.as_ref() }, user_events(event));
            let mut runs: VecDeque<_> = waiting.events.iter().filter(|it| user_events(&it.0) > 0).map(run).collect();
            // Even an empty run tells the next process to expect a further reader.
            if waiting.missed > 0 || (consumer > 0 && place.reader != Reader::Gone) {
                runs.push_back(Run::new(None, waiting.missed));
            }
            unread.insert(consumer, runs);
        }

        backlog.save(unread);
        let backlog = Arc::new(backlog);
        for (consumer, waiting) in (0..).zip(&mut locked) {
            waiting.saved = Some((backlog.clone(), consumer));
        }
        places.iter().map(|place| place.queue.clone()).collect()
    }
}

impl Place {
    fn is_free(&self) -> bool {
        Arc::strong_count(&self.queue) == 1
    }

    fn vacate(&mut self) {
        *self = Self { reader: Reader::Gone, ..Self::default() };
    }

    /// The place of the reader that has replaced this one, which was dropped without another look at its queue.
    fn successor(&self, places: &[Self]) -> Option<usize> {
        if self.reader != Reader::Subscribed || !self.is_free() {
            return None;
        }
        let waiting = lock(&self.queue.0);
        let is_successor = |other: &Self| Arc::as_ptr(&other.queue) == waiting.successor.as_ptr() && !other.is_free();
        if waiting.has_read { places.iter().position(is_successor) } else { None }
    }

    fn push(&self, events: &[Item], members: usize, may_be_replaced: bool) -> Option<Waker> {
        let of_users = events.iter().filter(|(event, _)| user_events(event) > 0);
        match self.reader {
            Reader::Gone => None,
            Reader::Subscribed if !self.is_free() => self.queue.push(events.iter().cloned(), members),
            // Another reader may be doing the work of the dropped one, so the events must not come again.
            Reader::Subscribed | Reader::Dropped(_) if may_be_replaced => {
                let missed = &mut lock(&self.queue.0).missed;
                *missed = of_users.map(|(event, _)| user_events(event)).fold(*missed, u64::saturating_add);
                None
            }
            Reader::Expected | Reader::Subscribed | Reader::Dropped(_) => self.queue.push(of_users.cloned(), members),
        }
    }
}

/// So many readers at a time keep their events across a restart.
const PLACES_MAX: usize = 64;
