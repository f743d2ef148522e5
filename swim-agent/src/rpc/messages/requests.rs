//! The bodies of requests. Old clients send the values as an array, so the fields keep the order in which Serf
//! declares them. Add new fields at the end.

use core::time::Duration;
use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use crate::rpc::msgpack::Text;

messages! {
    Handshake { version: i32 }
    Auth { auth_key: String }
    Event { name: Text, payload: Option<ByteBuf>, coalesce: bool }
    ForceLeave { node: Text, prune: bool }
    Join { existing: Vec<String>, replay: bool }
    MembersFiltered { tags: BTreeMap<String, String>, status: String, name: String }
    Tags { tags: BTreeMap<String, String>, delete_tags: Vec<String> }
    Stream { r#type: String, origins: bool, from_now: bool }
    Monitor { log_level: String }
    Stop { stop: u64 }

    #[derive(Default)]
    Query {
        filter_nodes: Vec<String>,
        filter_tags: BTreeMap<String, String>,
        request_ack: bool,
        relay_factor: u8,
        /// How long the query runs, in nanoseconds. Zero selects the agent's default.
        timeout: i64,
        name: Text,
        payload: Option<ByteBuf>,
        /// Whether the query ends as soon as all addressed live members have answered.
        until_answered: bool,
        /// Whether the client takes records of the type `failure`.
        failures: bool,
    }

    Respond {
        #[serde(rename = "ID")]
        id: u64,
        payload: ByteBuf,
        /// If it is not empty, it is the reason of a failure, and the payload has the details.
        failure: String,
    }

    /// For `install-key`, `use-key` and `remove-key`.
    ChangeKey { key: String }
    GetCoordinate { node: Text }

    SetValue {
        key: String,
        /// `None` removes the value.
        value: Option<Text>,
        /// In nanoseconds. Zero means no limit.
        lifetime: u64,
    }

    /// For `get-values`, `collect-journals` and `leader`.
    Named { name: Text }
    /// `grace` is in nanoseconds.
    Lead { name: String, size: u64, grace: u64, only_votes: bool }
    EndWork { name: String, token: u64 }
    CheckPaths { include: Vec<String> }
    Ready { members: u64 }
    Wire { change: bool, keys: bool }

    WatchMembers {
        tags: BTreeMap<String, String>,
        status: String,
        name: String,
        /// The key of a value that comes with each member.
        value: Option<String>,
        /// Whether the list counts although the agent has lost all other members.
        alone: bool,
        /// Whether the client is about to do something that must reach all members.
        reach: bool,
    }
}

impl Query {
    /// `None` selects the default. In Serf, a query with a negative timeout ends immediately, so it gets the shortest
    /// possible timeout.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        (self.timeout != 0).then(|| Duration::from_nanos(u64::try_from(self.timeout).unwrap_or(1)))
    }

    /// Whether this is the query `_serf_ping`, the only internal query that clients may send.
    pub(crate) fn is_ping(&self) -> bool {
        self.name.as_bytes() == b"_serf_ping" && self.payload.as_ref().is_none_or(|payload| payload.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_of_queries() {
        for (timeout, expected) in [(0, None), (5, Some(5)), (-1, Some(1)), (i64::MIN, Some(1))] {
            assert_eq!(Query { timeout, ..Query::default() }.timeout(), expected.map(Duration::from_nanos));
        }
    }
}
