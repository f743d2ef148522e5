//! A client for the agent's RPC protocol. It knows which messages have a body. It also distinguishes replies to
//! requests from records, which the agent sends later for an event stream, a monitor or a query.
//!
//! It fails the test if the agent sends a message that Serf's clients could not decode.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::{Value, json};

use crate::support::{Agent, Raw};

/// A message from the agent: a header, and a body if there is one.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Message {
    pub(crate) header: Value,
    pub(crate) body: Option<Value>,
    /// Whether this is a record of an event stream, a monitor or a query. If not, it is the reply to a request.
    pub(crate) is_record: bool,
}

pub(crate) struct Client {
    raw: Raw,
    /// The commands of the requests that have not been answered yet, by sequence number.
    waiting: BTreeMap<u64, String>,
    /// Sequence numbers of the requests that have started an event stream, a monitor or a query. The agent may send
    /// records only for these.
    started: BTreeSet<u64>,
    /// Records that arrived while the client waited for a reply.
    records: VecDeque<Message>,
}

impl Client {
    pub(crate) fn connect(agent: &Agent) -> Self {
        Self::over(Raw::connect(agent))
    }

    /// Creates a client that uses an existing connection.
    pub(crate) fn over(raw: Raw) -> Self {
        Self { raw, waiting: BTreeMap::new(), started: BTreeSet::new(), records: VecDeque::new() }
    }

    /// Connects to the agent and performs the handshake.
    pub(crate) fn shaken(agent: &Agent) -> Self {
        let mut client = Self::connect(agent);
        assert_eq!(client.ask("handshake", 0, &json!({ "Version": 1 })), Ok(None));
        client
    }

    /// Sends a request that is already encoded. `command` is the command that it contains.
    pub(crate) fn send(&mut self, command: &str, seq: u64, request: &[u8]) {
        self.waiting.insert(seq, command.to_owned());
        self.raw.send(request);
    }

    /// Sends a request. If `body` is `Null`, the request has no body.
    pub(crate) fn request(&mut self, command: &str, seq: u64, body: &Value) {
        let mut bytes = request(command, seq);
        if !body.is_null() {
            pack(body, &mut bytes);
        }
        self.send(command, seq, &bytes);
    }

    /// Sends a request and waits for the reply. Returns the reply's body, or the error text and the body if the agent
    /// reports an error.
    pub(crate) fn ask(
        &mut self,
        command: &str,
        seq: u64,
        body: &Value,
    ) -> Result<Option<Value>, (String, Option<Value>)> {
        self.request(command, seq, body);
        loop {
            let message = self.message().expect("a reply");
            if message.is_record {
                self.records.push_back(message);
                continue;
            }
            assert_eq!(message.header["Seq"], seq, "{message:?}");
            let error = message.header["Error"].as_str().unwrap();
            return if error.is_empty() { Ok(message.body) } else { Err((error.to_owned(), message.body)) };
        }
    }

    /// Waits for the next record. Returns the sequence number of the request that it belongs to, and its body.
    pub(crate) fn record(&mut self) -> (u64, Value) {
        let message = self.records.pop_front().unwrap_or_else(|| self.message().expect("a record"));
        assert!(message.is_record, "{message:?}");
        (message.header["Seq"].as_u64().unwrap(), message.body.unwrap())
    }

    /// Waits for the next message. Returns `None` when the agent has closed the connection.
    pub(crate) fn message(&mut self) -> Option<Message> {
        let header = self.raw.read()?;
        assert_eq!(header.as_object().unwrap().keys().collect::<Vec<_>>(), ["Error", "Seq"]);
        let (error, seq) = (header["Error"].as_str().unwrap(), header["Seq"].as_u64().unwrap());
        let command = self.waiting.remove(&seq);
        let is_record = command.is_none();
        let has_body = match command {
            Some(command) => {
                if error.is_empty() && ["stream", "monitor", "query"].contains(&&*command) {
                    self.started.insert(seq);
                }
                // A reply to one of the commands in `BODIES` has a body even if it reports an error. Only the errors
                // "Handshake required" and "Authentication required" come without a body.
                BODIES.contains(&&*command) && !error.ends_with(" required")
            }
            None => {
                assert!(self.started.contains(&seq) && error.is_empty(), "an unexpected record: {header}");
                true
            }
        };
        let body = has_body.then(|| self.raw.read().expect("a body follows"));
        Some(Message { header, body, is_record })
    }

    /// Must be called after an event stream or a monitor has been stopped. Drops the records of this stream or monitor
    /// that have already arrived. If any more of them arrive, the test fails.
    pub(crate) fn forget(&mut self, seq: u64) {
        self.started.remove(&seq);
        self.records.retain(|record| record.header["Seq"] != seq);
    }

    /// Whether no message arrives within `time`.
    pub(crate) fn is_silent(&mut self, time: Duration) -> bool {
        self.records.is_empty() && self.raw.is_silent(time)
    }
}

/// The commands whose replies have a body.
const BODIES: [&str; 10] = [
    "get-values",
    "join",
    "members",
    "members-filtered",
    "install-key",
    "use-key",
    "remove-key",
    "list-keys",
    "stats",
    "get-coordinate",
];

/// Encodes the header of a request.
pub(crate) fn request(command: &str, seq: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    pack(&json!({ "Command": command, "Seq": seq }), &mut bytes);
    bytes
}

/// Appends `value`, encoded in msgpack, to `out`.
pub(crate) fn pack(value: &Value, out: &mut Vec<u8>) {
    rmp_serde::encode::write(out, value).unwrap();
}
