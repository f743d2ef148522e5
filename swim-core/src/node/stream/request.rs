//! One request and its answer on a stream. A request for values or events begins with its kind and our cluster's
//! identity, because the address may belong to another cluster by now.

use alloc::vec::Vec;

use crate::node::input::ExchangeError;
use crate::swim::Swim;
use crate::wire::message::StreamMessage;

/// The beginning of a request.
pub(crate) fn begin(kind: u8, swim: &Swim) -> Vec<u8> {
    [&[kind][..], &swim.cluster_id.get().to_le_bytes()].concat()
}

/// If `message` is a request of this kind: whether it comes from our cluster, and its body.
pub(crate) fn read<'a>(kind: u8, swim: &Swim, message: &'a [u8]) -> Option<(bool, &'a [u8])> {
    let (cluster, body) = message.strip_prefix(&[kind])?.split_first_chunk()?;
    let cluster = u64::from_le_bytes(*cluster);
    Some((cluster == 0 || swim.cluster_id.is_foreign(&[cluster]) == Some(false), body))
}

/// The bytes of an answer, if it is a user message that begins with this kind. Any other message is an error.
pub(crate) fn answer<'a>(kind: u8, message: &StreamMessage<'a>) -> Result<&'a [u8], ExchangeError> {
    match message {
        StreamMessage::User(bytes) if bytes.first() == Some(&kind) => Ok(bytes),
        StreamMessage::Error(_) => Err(ExchangeError::Rejected),
        StreamMessage::Ping(_) | StreamMessage::Ack(_) | StreamMessage::PushPull(_) | StreamMessage::User(_) => {
            Err(ExchangeError::Unexpected)
        }
    }
}
