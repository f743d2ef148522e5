//! Passes events to the streams of RPC clients.
//!
//! An agent with a snapshot gets the user events that it has missed before any client has connected again. So it keeps
//! them for the first stream of user events, and tells later streams how many they have missed.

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
    /// `None` without a snapshot, and once the start is over.
    early: Mutex<Option<Early>>,
}

/// The user events since the start.
#[derive(Debug)]
struct Early {
    count: u64,
    /// The first of them, until a stream takes them.
    kept: Option<VecDeque<Arc<AgentEvent>>>,
}

pub(crate) struct Subscription {
    first: VecDeque<Arc<AgentEvent>>,
    later: Receiver<Arc<AgentEvent>>,
}

impl Streams {
    pub(crate) fn new(has_snapshot: bool) -> Self {
        let early = has_snapshot.then(|| Early { count: 0, kept: Some(VecDeque::new()) });
        Self { sender: Sender::new(STREAM_EVENTS_MAX), early: Mutex::new(early) }
    }

    pub(crate) fn send(&self, event: Arc<AgentEvent>) {
        if let (Some(early), Some((count, _))) = (&mut *self.early(), event.user_events()) {
            early.count = early.count.saturating_add(count);
            if let Some(kept) = early.kept.as_mut().filter(|kept| kept.len() < EVENTS_MAX) {
                kept.push_back(Arc::clone(&event));
            }
        }
        // An error only means that no client has subscribed.
        let _ = self.sender.send(event);
    }

    pub(crate) fn subscribe(&self, filters: &[Filter]) -> Subscription {
        let mut first = VecDeque::new();
        if let Some(Early { count, kept }) = &mut *self.early() {
            let wants_users = filters.iter().any(|filter| matches!(filter, Filter::Any | Filter::User(_)));
            first = kept.take_if(|_| wants_users).unwrap_or_default();
            let count =
                first.iter().filter_map(|it| it.user_events()).fold(*count, |left, it| left.saturating_sub(it.0));
            first.extend((count > 0).then(|| Arc::new(AgentEvent::Missed { count, origin: None })));
        }
        Subscription { first, later: self.sender.subscribe() }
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
        let early = self.early().as_ref().filter(|early| early.kept.is_some()).map_or(0, |early| early.count);
        early.max(self.sender.len() as u64)
    }

    fn early(&self) -> MutexGuard<'_, Option<Early>> {
        self.early.lock().unwrap_or_else(PoisonError::into_inner)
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
