//! Tells the sender of a query when none of its handlers has answered, and one has failed, timed out or been dropped.

use std::collections::BTreeMap;
use std::sync::Arc;

use swim_driver::internal::inbox::Entry;
use swim_tokio::Cluster;
use swim_tokio::swim_core::ids::QueryId;
use swim_tokio::swim_core::{Event, Name};
use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::events::AgentEvent;
use crate::events::handlers::Handler;
use crate::program::Conventions;

/// Why one handler has no answer.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(super) reason: String,
    pub(super) output: Vec<u8>,
}

/// A query, with its name, and the failure of one of its handlers. `None` if that has succeeded without output.
pub(super) type Report = (QueryId, Name, Option<Failure>);

/// Where handlers report their failures. It never calls the member, so it can be used while that is locked.
#[derive(Clone, Debug)]
pub(crate) struct Reporter(Sender<Report>);

/// For each of the latest queries that have further handlers: how many have not answered, and the last failure.
#[derive(Debug, Default)]
pub(super) struct Tally(BTreeMap<QueryId, (usize, Option<Failure>)>);

impl Failure {
    pub(super) fn silent(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), output: Vec::new() }
    }
}

impl Reporter {
    pub(super) fn new() -> (Self, Receiver<Report>) {
        let (sender, receiver) = channel(REPORTS_MAX);
        (Self(sender), receiver)
    }

    /// Does nothing unless the event is a query.
    pub(super) fn report(&self, event: &AgentEvent, failure: Option<Failure>) {
        if let AgentEvent::Query { id, name, .. } = event {
            self.send((*id, name.clone(), failure));
        }
    }

    /// Like [`report`](Self::report), for an event that a handler does not get.
    pub(super) fn report_drop(&self, entry: &Entry, why: &str) {
        if let Some(Event::Query { id, name, .. }) = entry.other() {
            self.send((*id, name.clone(), Some(Failure::silent(format!("the handler has not run: {why}")))));
        }
    }

    fn send(&self, report: Report) {
        if Conventions::current().tells_failures {
            let _flooded = self.0.try_send(report);
        }
    }
}

impl Tally {
    /// Sends a failure after the last of the `handlers` that match the query, unless an RPC client may still answer.
    pub(super) fn add<'a>(
        &mut self,
        cluster: &Cluster,
        handlers: impl Iterator<Item = &'a Arc<Handler>>,
        (id, name, failure): Report,
    ) {
        if self.0.len() >= REPORTS_MAX {
            self.0.pop_first();
        }
        let (ended, last) = self.0.entry(id).or_default();
        *ended += 1;
        *last = failure.or_else(|| last.take());
        if *ended >= handlers.filter(|handler| handler.filter.wants_query(&name)).count()
            && let Some((_, Some(Failure { reason, output }))) = self.0.remove(&id)
            && !cluster.inbox().streams_query(&name)
        {
            let _answered_or_expired = cluster.fail(id, &reason, output);
        }
    }
}

/// A member can answer far fewer queries at a time.
const REPORTS_MAX: usize = 4096;
