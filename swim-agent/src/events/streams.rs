//! Passes events to the streams of RPC clients.
//!
//! An agent that restarts with a snapshot gets the user events that it has missed before any client has connected
//! again. So it keeps each for the first stream that asks for it, and tells the second that it has missed it. It tells
//! no further one, because a client may answer such a report with a new stream.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swim_driver::files::backlog::Consumer;
use swim_tokio::EVENTS_MAX;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{Receiver, Sender};

use crate::events::filter::Filter;
use crate::events::{AgentEvent, STREAM_EVENTS_MAX};

/// Clients have no stored positions. The snapshot only counts the events that some stream has not got.
pub(crate) const STREAMS: Consumer = 0;

#[derive(Debug)]
pub(crate) struct Streams {
    sender: Sender<Arc<AgentEvent>>,
    /// The user events since a restart, in order. `None` without a restart, and once the start is over.
    early: Mutex<Option<Vec<Early>>>,
}

#[derive(Debug)]
struct Early {
    event: Arc<AgentEvent>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Kept,
    Taken,
    Reported,
}

pub(crate) struct Subscription {
    first: VecDeque<Arc<AgentEvent>>,
    later: Receiver<Arc<AgentEvent>>,
}

/// The early events that a client has taken, by their index.
pub(crate) type Taken = Vec<usize>;

impl Streams {
    pub(crate) fn new(is_restart: bool) -> Self {
        Self { sender: Sender::new(STREAM_EVENTS_MAX), early: Mutex::new(is_restart.then(Vec::new)) }
    }

    pub(crate) fn send(&self, event: Arc<AgentEvent>) {
        if let (Some(early), Some((count, _))) = (&mut *self.early(), event.user_events()) {
            if early.len() < EVENTS_MAX {
                early.push(Early { event: Arc::clone(&event), state: State::Kept });
            } else {
                // One more entry counts the rest.
                let rest = early.drain(EVENTS_MAX..).next().filter(|rest| rest.state == State::Kept);
                let count = rest.map_or(0, |rest| rest.count()).saturating_add(count);
                early.push(Early { event: Arc::new(AgentEvent::Missed { count, origin: None }), state: State::Kept });
            }
        }
        // An error only means that no client has subscribed.
        let _ = self.sender.send(event);
    }

    /// Subscribes to the events from now on.
    pub(crate) fn subscribe(&self) -> Subscription {
        Subscription { first: VecDeque::new(), later: self.sender.subscribe() }
    }

    /// Like [`subscribe`](Self::subscribe), but begins with the early events that match, and adds them to `taken`.
    pub(crate) fn catch_up(&self, filters: &[Filter], taken: &mut Taken) -> Subscription {
        let mut subscription = self.subscribe();
        let wants_reports = filters.contains(&Filter::Missed);
        let mut count: u64 = 0;
        for (index, early) in self.early().iter_mut().flatten().enumerate() {
            if !filters.iter().any(|filter| filter.matches(&early.event)) {
                continue;
            }
            match early.state {
                State::Kept => {
                    early.state = State::Taken;
                    taken.push(index);
                    subscription.first.push_back(Arc::clone(&early.event));
                }
                State::Taken if wants_reports => {
                    early.state = State::Reported;
                    count = count.saturating_add(early.count());
                }
                State::Taken | State::Reported => {}
            }
        }
        if count > 0 {
            subscription.first.push_front(Arc::new(AgentEvent::Missed { count, origin: None }));
        }
        subscription
    }

    /// Keeps these events again, because their client has turned out to be an onlooker.
    pub(crate) fn give_back(&self, taken: Taken) {
        if let Some(early) = &mut *self.early() {
            taken.into_iter().for_each(|index| early[index].state = State::Kept);
        }
    }

    pub(crate) fn end_start(&self) {
        *self.early() = None;
    }

    /// Waits until all streams have taken their events.
    pub(crate) async fn idle(&self) {
        while !self.sender.is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// How many events wait for the slowest stream, or for the first.
    pub(crate) fn waiting(&self) -> u64 {
        let early = self.early();
        let kept = early.iter().flatten().filter(|early| early.state == State::Kept);
        let early = kept.map(Early::count).fold(0, u64::saturating_add);
        early.max(self.sender.len() as u64)
    }

    fn early(&self) -> MutexGuard<'_, Option<Vec<Early>>> {
        self.early.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Early {
    fn count(&self) -> u64 {
        self.event.user_events().map_or(0, |(count, _)| count)
    }
}

impl Subscription {
    /// Cancel-safe.
    pub(crate) async fn recv(&mut self) -> Result<Arc<AgentEvent>, RecvError> {
        match self.first.pop_front() {
            Some(event) => Ok(event),
            None => self.later.recv().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use swim_tokio::LamportTime;

    use super::*;

    fn streams(is_restart: bool, names: &str) -> Streams {
        let streams = Streams::new(is_restart);
        for name in names.bytes() {
            let (ltime, name) = (LamportTime(1), [name].into());
            streams.send(Arc::new(AgentEvent::User { ltime, name, payload: None, coalesce: false, origin: None }));
        }
        streams
    }

    /// The names of the events with which a stream begins. Missed ones are shown as their count in brackets.
    fn first(streams: &Streams, filter: &str, taken: &mut Taken) -> String {
        let show = |event: Arc<AgentEvent>| match (&*event, event.user_events()) {
            (AgentEvent::User { name, .. }, _) => String::from_utf8_lossy(name).into_owned(),
            (_, missed) => format!("[{}]", missed.unwrap().0),
        };
        streams.catch_up(&Filter::parse_list(filter).unwrap(), taken).first.into_iter().map(show).collect()
    }

    #[test]
    fn a_first_start_keeps_nothing() {
        assert_eq!(first(&streams(false, "xy"), "user,missed", &mut Taken::new()), "");
    }

    #[test]
    fn each_event_is_taken_once_and_reported_once() {
        let streams = streams(true, "xyzx");
        let table = [
            ("member-join,missed", ""),
            ("user:x", "xx"),
            ("user:y,missed", "y"),
            ("*,missed", "[3]z"),
            ("*,missed", "[1]"),
            ("*,missed", ""),
        ];
        for (filter, expected) in table {
            assert_eq!(first(&streams, filter, &mut Taken::new()), expected, "{filter}");
        }
    }

    #[test]
    fn an_onlooker_gives_back_what_it_has_taken() {
        let (streams, mut taken) = (streams(true, "xy"), Taken::new());
        assert_eq!(first(&streams, "user:x", &mut Taken::new()), "x");
        assert_eq!(first(&streams, "*", &mut taken), "y");
        streams.give_back(taken);
        assert_eq!(first(&streams, "user", &mut Taken::new()), "y");
    }

    #[test]
    fn events_beyond_the_limit_are_counted() {
        let kept = "x".repeat(EVENTS_MAX);
        let streams = streams(true, &format!("{kept}yyy"));
        assert_eq!(streams.waiting(), EVENTS_MAX as u64 + 3);
        assert_eq!(first(&streams, "user,missed", &mut Taken::new()), format!("{kept}[3]"));
    }
}
