//! The records of an event stream, as `top` shows them.

use crate::rpc::messages::Member;
use crate::rpc::messages::replies::{MembersRecord, QueryRecord, UserRecord};
use crate::rpc::msgpack::{DecodeError, decode};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// A membership change. `kind` is `member-join`, `member-leave` and so on.
    Members {
        kind: String,
        members: Vec<Member>,
    },
    User {
        ltime: u64,
        name: String,
        payload: Vec<u8>,
        coalesce: bool,
    },
    Query {
        ltime: u64,
        name: String,
        payload: Vec<u8>,
    },
    /// An event of an unknown kind, sent by a later version of the agent.
    Other {
        kind: String,
    },
}

messages! {
    /// The field that all events have.
    AnyRecord { event: String }
}

impl Event {
    pub(crate) fn decode(record: &[u8]) -> Result<Self, DecodeError> {
        let AnyRecord { event: kind } = decode(record)?;
        Ok(match kind.as_str() {
            "user" => {
                let UserRecord { l_time, name, payload, coalesce, .. } = decode(record)?;
                let payload = payload.unwrap_or_default().into_vec();
                Self::User { ltime: l_time, name: name.lossy(), payload, coalesce }
            }
            "query" => {
                let QueryRecord { l_time, name, payload, .. } = decode(record)?;
                Self::Query { ltime: l_time, name: name.lossy(), payload: payload.into_vec() }
            }
            _ if kind.starts_with("member-") => {
                let MembersRecord { members, .. } = decode(record)?;
                Self::Members { kind, members: members.into_iter().map(Member::from).collect() }
            }
            _ => Self::Other { kind },
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::rpc::msgpack::encode;

    #[test]
    fn events_of_all_kinds() {
        let one = encode(json!({ "Event": "member-failed", "Members": [null] }));
        let Ok(Event::Members { kind, members }) = Event::decode(&one) else { panic!("a member event") };
        assert_eq!((&*kind, members.len()), ("member-failed", 1));
        let message = |kind: &str| {
            Event::decode(&encode(json!({ "Event": kind, "LTime": 4, "Name": "n", "Payload": "p", "Coalesce": true })))
        };
        let (name, payload) = ("n".to_owned(), b"p".to_vec());
        let user = Event::User { ltime: 4, name: name.clone(), payload: payload.clone(), coalesce: true };
        assert_eq!(message("user"), Ok(user));
        assert_eq!(message("query"), Ok(Event::Query { ltime: 4, name, payload }));
        // A kind of event that does not exist yet, but that a later agent may send.
        assert_eq!(message("weather"), Ok(Event::Other { kind: "weather".to_owned() }));
        assert_eq!(Event::decode(&encode(1)), Err(DecodeError::NotAMap));
    }
}
