//! Sends records to an RPC client. Records are the messages that a client receives after it has subscribed to
//! something: events, log lines, or the answers to its query.
//!
//! Each subscription has a task. The command `stop` ends this task only between two records, because the client could
//! not decode anything after a partial record. When the session ends, the task stops immediately.

use core::convert::Infallible;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use swim_tokio::EventOrigin;
use swim_tokio::swim_core::ids::QueryId;
use swim_tokio::{Answers, QueryAnswer};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::oneshot;
use tracing::warn;

use crate::events::AgentEvent;
use crate::events::filter::Filter;
use crate::events::streams::Subscription;
use crate::log::history::Watch;
use crate::rpc::messages::member_value;
use crate::rpc::msgpack::Value;
use crate::rpc::outgoing::Outgoing;

/// When this value is dropped, the task of the subscription stops, but only between two records. A record that is being
/// sent is completed before the reply to the command `stop`. So no record of the subscription follows that reply.
pub(crate) type Stop = oneshot::Sender<Infallible>;

/// The queries that this client has received as events. Each has a number, which the client repeats in its response.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    last: u64,
    known: BTreeMap<u64, QueryId>,
}

impl Queries {
    pub(crate) fn get(&self, number: u64) -> Option<QueryId> {
        self.known.get(&number).copied()
    }

    fn add(&mut self, id: QueryId) -> u64 {
        self.last += 1;
        if self.known.len() == QUERIES_MAX {
            // Forget the oldest query. After thousands of newer ones, its deadline has most likely passed.
            self.known.pop_first();
        }
        self.known.insert(self.last, id);
        self.last
    }
}

/// Sends every event that matches at least one of `filters`. User events name their senders only `with_origins`,
/// because clients written for HashiCorp's Serf may refuse further fields.
pub(crate) async fn send_events(
    outgoing: Arc<Outgoing>,
    seq: u64,
    (filters, with_origins): (Vec<Filter>, bool),
    mut events: Subscription,
    queries: Arc<Mutex<Queries>>,
    mut stop: oneshot::Receiver<Infallible>,
) {
    loop {
        let event = tokio::select! {
            biased;
            _ = &mut stop => return,
            event = events.recv() => event,
        };
        let event = match event {
            Ok(event) => event,
            Err(RecvError::Lagged(count)) => {
                warn!(target: "agent.ipc", "Dropping event to stream {seq}: its client is {count} events behind");
                Arc::new(AgentEvent::Missed { count, origin: None })
            }
            Err(RecvError::Closed) => return,
        };
        if !filters.iter().any(|filter| filter.matches(&event)) {
            continue;
        }
        if outgoing.send_record(seq, || record(&event, &queries, with_origins)).await.is_err() {
            return;
        }
    }
}

fn record(event: &AgentEvent, queries: &Mutex<Queries>, with_origins: bool) -> Value {
    let kind = Value::text(event.kind());
    match event {
        AgentEvent::Members { members, .. } => {
            Value::map([("Event", kind), ("Members", Value::List(members.iter().map(member_value).collect()))])
        }
        AgentEvent::Restart(member) => {
            Value::map([("Event", kind), ("Members", Value::List(vec![member_value(member)]))])
        }
        AgentEvent::User { ltime, name, payload, coalesce, origin } => {
            let fields = vec![
                ("Coalesce", Value::Bool(*coalesce)),
                ("Event", kind),
                ("LTime", ltime.0.into()),
                ("Name", Value::text(name)),
                ("Payload", optional_bytes(payload.as_deref())),
            ];
            with_origin(fields, if with_origins { origin.as_ref() } else { None })
        }
        AgentEvent::Missed { count, origin } => {
            with_origin(vec![("Count", (*count).into()), ("Event", kind)], origin.as_ref())
        }
        AgentEvent::Query { id, ltime, name, payload, .. } => {
            let number = queries.lock().unwrap_or_else(PoisonError::into_inner).add(*id);
            Value::map([
                ("Event", kind),
                ("ID", number.into()),
                ("LTime", ltime.0.into()),
                ("Name", Value::text(name.as_bytes())),
                ("Payload", Value::Bytes(payload.to_vec())),
            ])
        }
        AgentEvent::Value { member, key, value } => Value::map([
            ("Event", kind),
            ("Key", Value::text(key.as_bytes())),
            ("Member", Value::text(member.as_bytes())),
            ("Value", optional_bytes(value.as_deref())),
        ]),
    }
}

fn with_origin(mut fields: Vec<(&'static str, Value)>, origin: Option<&EventOrigin>) -> Value {
    if let Some(EventOrigin { member, generation, number, .. }) = origin {
        let member = Value::text(member.as_bytes());
        fields.extend([("Generation", generation.0.into()), ("Member", member), ("Number", (*number).into())]);
    }
    Value::map(fields)
}

fn optional_bytes(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Nil, |bytes| Value::Bytes(bytes.to_vec()))
}

/// Sends the log lines in the history, then new log lines as they are written.
pub(crate) async fn send_log(
    outgoing: Arc<Outgoing>,
    seq: u64,
    mut watch: Watch,
    mut stop: oneshot::Receiver<Infallible>,
) {
    loop {
        let line = tokio::select! {
            biased;
            _ = &mut stop => return,
            line = watch.next() => line,
        };
        let Some(line) = line else { return };
        if outgoing.send_record(seq, || Value::map([("Log", Value::text(line.as_bytes()))])).await.is_err() {
            return;
        }
    }
}

/// Sends the answers to a query, and a final record when the query has ended.
pub(crate) async fn send_answers(outgoing: Arc<Outgoing>, seq: u64, mut answers: Answers) {
    let record = |kind: &str, from: &[u8], payload: Value| {
        Value::map([("From", Value::text(from)), ("Payload", payload), ("Type", Value::text(kind))])
    };
    loop {
        let (body, done) = match answers.next().await {
            Some(QueryAnswer::Ack { from }) => (record("ack", from.as_bytes(), Value::Nil), false),
            Some(QueryAnswer::Response { from, payload }) => {
                (record("response", from.as_bytes(), Value::Bytes(payload.into_vec())), false)
            }
            Some(QueryAnswer::AllAnswered) => (record("all-answered", b"", Value::Nil), false),
            // Skip all other kinds of answers, because clients written for HashiCorp's Serf do not know them.
            Some(_) => continue,
            None => (record("done", b"", Value::Nil), true),
        };
        if outgoing.send_record(seq, || body).await.is_err() || done {
            return;
        }
    }
}

/// Maximum number of queries that are remembered for one client, so that it can respond to them.
const QUERIES_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use swim_tokio::swim_core::ids::LamportTime;
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;
    use crate::log::console::Console;
    use crate::log::{Format, Level, Log};
    use crate::rpc::msgpack::Framer;

    /// Queues `count` events before the stream begins to send them. Returns the Lamport times of the events that the
    /// client receives, and the lines that are logged.
    async fn behind(count: u64) -> (Vec<u64>, Vec<String>) {
        let log = Log::new(Console::new(), Level::Err, Format::Text, None);
        let logged = crate::log::log_to(log.clone());
        let events = crate::events::streams::Streams::new(false);
        let receiver = events.subscribe();
        for n in 1..=count {
            let (ltime, name) = (LamportTime(n), b"e"[..].into());
            events.send(Arc::new(AgentEvent::User { ltime, name, payload: None, coalesce: false, origin: None }));
        }
        drop(events);
        let (near, mut far) = duplex(1 << 20);
        let (_stop, stop) = oneshot::channel();
        send_events(
            Arc::new(Outgoing::new(Box::new(near))),
            7,
            (vec![Filter::Any], false),
            receiver,
            Arc::default(),
            stop,
        )
        .await;
        drop(logged);

        let mut bytes = Vec::new();
        far.read_to_end(&mut bytes).await.unwrap();
        let (mut rest, mut times) = (&bytes[..], Vec::new());
        while let Some(len) = Framer::new(usize::MAX).advance(rest).unwrap() {
            if let Ok(Value::Map(entries)) = Value::decode(&rest[..len]) {
                let time = entries.iter().find(|(key, _)| *key == Value::text("LTime"));
                times.extend(time.and_then(|(_, time)| time.as_unsigned()));
            }
            rest = &rest[len..];
        }
        let mut watch = log.history().watch(Level::Debug);
        drop(log);
        let mut lines = Vec::new();
        while let Some(line) = watch.next().await {
            lines.push(line.split_once("] ").unwrap().1.to_owned());
        }
        (times, lines)
    }

    #[tokio::test]
    async fn events_that_wait_are_bounded() {
        assert_eq!(behind(1024).await, ((1..=1024).collect(), vec![]));
        let dropped = "agent.ipc: Dropping event to stream 7: its client is 1 events behind";
        assert_eq!(behind(1025).await, ((2..=1025).collect(), vec![dropped.to_owned()]));
    }

    #[test]
    fn queries_are_numbered_and_the_oldest_are_forgotten() {
        let mut queries = Queries::default();
        for n in 0..QUERIES_MAX as u64 + 1 {
            assert_eq!(queries.add(QueryId(n + 100)), n + 1);
        }
        assert_eq!((queries.get(0), queries.get(1)), (None, None));
        assert_eq!(queries.get(2), Some(QueryId(101)));
        assert_eq!(queries.known.len(), QUERIES_MAX);
    }
}
