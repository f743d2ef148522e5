//! The message by which the sender of a query confirms an ack or an answer, and the flags of a response that belong to
//! it. They exist only in the native wire format.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::kind;
use crate::ids::LamportTime;
use crate::wire::codec::MessageError;
use crate::wire::native;
use crate::wire::reader::Reader;

/// Tells a member that its ack or its answer has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Confirmation<'a> {
    /// The Lamport time of the query.
    pub(crate) ltime: LamportTime,
    /// The `id` of the query.
    pub(crate) id: u32,
    /// The member that has responded.
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) to: &'a [u8],
    pub(crate) is_ack: bool,
}

impl<'a> Confirmation<'a> {
    /// The flag of a response whose sender repeats it until it is confirmed.
    pub(crate) const WANTED: u32 = 4;
    /// The flag of a response that has been sent before.
    pub(crate) const OVERDUE: u32 = 8;

    /// Decodes the bytes after the kind.
    pub(crate) fn decode(body: &'a [u8]) -> Result<Self, MessageError> {
        native::read(&mut Reader::new(body))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = alloc::vec![kind::QUERY_CONFIRMATION];
        native::write(self, &mut out);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_is_as_documented() {
        let confirmation = Confirmation { ltime: LamportTime(7), id: 9, to: b"b", is_ack: true };
        assert_eq!(confirmation.encode(), [18, 7, 9, 1, b'b', 1]);
        assert_eq!(Confirmation::decode(&[7, 9, 1, b'b', 1, 0xff]), Ok(confirmation), "later fields are ignored");
        assert_eq!(Confirmation::decode(&[7, 9, 1, b'b']), Err(MessageError::Truncated));
    }
}
