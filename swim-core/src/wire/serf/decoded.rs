//! The decoder for all kinds of Serf's messages, and the two shortest messages: the join and leave intents.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{DirectAnswer, DirectMessage, PushPullState, Query, QueryResponse, Relay, UserEvent, kind};
use crate::ids::LamportTime;
use crate::wire::codec::{Codec, MessageError};
use crate::wire::msgpack::{self, Field, Kind, Value, field};
use crate::wire::native;
use crate::wire::reader::Reader;

/// A message of Serf, the layer above the membership protocol.
///
/// The kinds `CONFLICT_RESPONSE`, `KEY_REQUEST` and `KEY_RESPONSE` have no variant here. They occur only as the payload
/// of a query or of an answer, and each has its own decoder. The kinds whose names begin with `VALUES` have no variant
/// either, because the messages about published values are decoded separately, too.
#[derive(Clone, Debug)]
pub enum SerfMessage<'a> {
    /// Announces that a member is about to leave, or marks a failed member as left.
    Leave(Leave<'a>),
    /// Announces that a member has joined, or that it stays although others believe that it is leaving.
    Join(Join<'a>),
    /// What Serf adds to a push/pull message, such as the sender's Lamport clocks and recent user events.
    PushPull(PushPullState<'a>),
    /// A message from an application to all members.
    UserEvent(UserEvent<'a>),
    /// A question to all members, from an application or from Serf itself.
    Query(Query<'a>),
    /// A member's response to a query: an answer or an ack.
    QueryResponse(QueryResponse<'a>),
    /// A response to a query, which the receiver has to forward to the member that sent the query.
    Relay(Relay<'a>),
    /// A message from the application of one member to the application of another. Exists only in the native wire
    /// format.
    Direct(DirectMessage<'a>),
    /// The answer to a direct message that was sent over a stream. Exists only in the native wire format.
    DirectAnswer(DirectAnswer),
}

/// The intent of a member to leave the cluster. Another member can also send it, to mark a failed member as left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leave<'a> {
    /// The Lamport time of this intent, on the clock for joins and leaves.
    pub ltime: LamportTime,
    /// The name of the leaving member.
    #[serde(borrow, with = "serde_bytes")]
    pub node: &'a [u8],
    /// Whether receivers should also remove the member from their lists. Older versions of Serf do not send this field.
    pub prune: bool,
}

/// The intent of a member to join the cluster, or to stay in it although others believe that it is leaving.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join<'a> {
    /// The Lamport time of this intent, on the clock for joins and leaves.
    pub ltime: LamportTime,
    /// The name of the joining member.
    #[serde(borrow, with = "serde_bytes")]
    pub node: &'a [u8],
}

#[doc(hidden)]
impl Codec {
    /// Decodes a message of Serf, which begins with its kind byte. Ignores any bytes after the message.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Codec::decode`]. The known kinds are those of [`SerfMessage`].
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Codec;
    /// use swim_core::internal::serf::SerfMessage;
    ///
    /// let received = b"\x01\x82\xa5LTime\x07\xa4Node\xa1b";
    /// let SerfMessage::Join(join) = Codec::Serf.decode_serf(received)? else { panic!("it is one") };
    /// assert_eq!((join.ltime.0, join.node), (7, &b"b"[..]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn decode_serf(self, bytes: &[u8]) -> Result<SerfMessage<'_>, MessageError> {
        self.decode_serf_from(&mut Reader::new(bytes))
    }

    /// Like [`decode_serf`](Self::decode_serf), but leaves `reader` after the known fields, so that the caller can read
    /// further fields.
    pub(crate) fn decode_serf_from<'a>(self, reader: &mut Reader<'a>) -> Result<SerfMessage<'a>, MessageError> {
        Ok(match reader.u8()? {
            kind::LEAVE => SerfMessage::Leave(Leave::read(self, reader)?),
            kind::JOIN => SerfMessage::Join(Join::read(self, reader)?),
            kind::PUSH_PULL => SerfMessage::PushPull(PushPullState::read(self, reader)?),
            kind::USER_EVENT => SerfMessage::UserEvent(UserEvent::read(self, reader)?),
            kind::QUERY => SerfMessage::Query(Query::read(self, reader)?),
            kind::QUERY_RESPONSE => SerfMessage::QueryResponse(QueryResponse::read(self, reader)?),
            kind::RELAY => SerfMessage::Relay(Relay::read(self, reader)?),
            kind::DIRECT => SerfMessage::Direct(DirectMessage::read(self, reader)?),
            kind::DIRECT_ANSWER => SerfMessage::DirectAnswer(DirectAnswer::read(self, reader)?),
            kind => return Err(MessageError::UnknownKind(kind)),
        })
    }

    /// Encodes the intent to leave and appends it to `out`.
    pub fn encode_serf_leave(self, leave: &Leave<'_>, out: &mut Vec<u8>) {
        out.push(kind::LEAVE);
        match self {
            Self::Native => native::write(leave, out),
            Self::Serf => {
                let values = [Value::Unsigned(leave.ltime.0), Value::Raw(leave.node), Value::Bool(leave.prune)];
                msgpack::write(&LEAVE, &values, out);
            }
        }
    }

    /// Encodes the intent to join and appends it to `out`.
    pub fn encode_serf_join(self, join: &Join<'_>, out: &mut Vec<u8>) {
        out.push(kind::JOIN);
        match self {
            Self::Native => native::write(join, out),
            Self::Serf => msgpack::write(&JOIN, &[Value::Unsigned(join.ltime.0), Value::Raw(join.node)], out),
        }
    }
}

impl<'a> Leave<'a> {
    fn read(codec: Codec, reader: &mut Reader<'a>) -> Result<Self, MessageError> {
        match codec {
            Codec::Native => native::read(reader),
            Codec::Serf => {
                let [ltime, node, prune] = msgpack::read(&LEAVE, reader)?;
                Ok(Self { ltime: LamportTime(ltime.unsigned()?), node: node.text(), prune: prune.bool() })
            }
        }
    }
}

impl<'a> Join<'a> {
    fn read(codec: Codec, reader: &mut Reader<'a>) -> Result<Self, MessageError> {
        match codec {
            Codec::Native => native::read(reader),
            Codec::Serf => {
                let [ltime, node] = msgpack::read(&JOIN, reader)?;
                Ok(Self { ltime: LamportTime(ltime.unsigned()?), node: node.text() })
            }
        }
    }
}

pub(super) const LEAVE: [Field; 3] =
    [field("LTime", 0, Kind::Unsigned), field("Node", 1, Kind::Text), field("Prune", 2, Kind::Bool)];

pub(super) const JOIN: [Field; 2] = [field("LTime", 0, Kind::Unsigned), field("Node", 1, Kind::Text)];
