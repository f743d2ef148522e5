//! Messages that one member sends directly to another, and the answers to them. Only messages that are sent over a
//! stream are answered. The messages and the answers exist only in the native wire format, because HashiCorp's Serf has
//! nothing equivalent.

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::kind;
use crate::wire::codec::{Codec, MessageError};
use crate::wire::native;
use crate::wire::reader::Reader;

/// A message from one member to another.
///
/// # Examples
///
/// ```
/// use swim_core::Codec;
/// use swim_core::internal::serf::{DirectMessage, SerfMessage};
///
/// let mut bytes = Vec::new();
/// DirectMessage { to: b"b", from: b"a", payload: b"psst" }.encode(&mut bytes);
/// let read = Codec::Native.decode_serf(&bytes)?;
/// assert!(matches!(read, SerfMessage::Direct(message) if message.payload == b"psst"));
/// assert!(Codec::Serf.decode_serf(&bytes).is_err(), "Serf has no such message");
/// # Ok::<(), swim_core::wire::codec::MessageError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectMessage<'a> {
    /// The name of the intended receiver. If a member with a different name now uses the address, that member receives
    /// the message and refuses it.
    #[serde(borrow, with = "serde_bytes")]
    pub to: &'a [u8],
    /// The name of the sender.
    #[serde(borrow, with = "serde_bytes")]
    pub from: &'a [u8],
    /// The payload, whose meaning is up to the applications.
    #[serde(borrow, with = "serde_bytes")]
    pub payload: &'a [u8],
}

/// The receiver's answer to a message that was sent over a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectAnswer {
    /// Why the receiver refuses the message; `None` if it passes the message on to its application.
    #[serde(with = "refusal_number")]
    pub refusal: Option<Refusal>,
}

/// Why the receiver does not pass a message on to its application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Refusal {
    /// The message is addressed to a name that is not the receiver's.
    Misaddressed,
    /// The receiver does not know the sender's name, or the name is the receiver's own.
    Stranger,
    /// The payload is longer than the receiver allows.
    TooLong,
    /// The receiver's event queue is full.
    Full,
    /// A reason that this build does not know.
    Other,
}

impl DirectMessage<'_> {
    /// Encodes the message in the native wire format and appends it to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(kind::DIRECT);
        native::write(self, out);
    }

    /// Returns the maximum length of the payload, in bytes, for which the whole encoded message fits into `len_max`
    /// bytes. Returns `None` if the names alone are too long.
    ///
    /// A `len_max` above 65535 is treated as 65535, the maximum length of a message in a datagram.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::internal::serf::DirectMessage;
    ///
    /// let message = DirectMessage { to: b"b", from: b"a", payload: b"" };
    /// assert_eq!(message.payload_len_max(100), Some(94));
    /// let mut bytes = Vec::new();
    /// DirectMessage { payload: &[0; 94], ..message }.encode(&mut bytes);
    /// assert_eq!(bytes.len(), 100);
    /// ```
    pub fn payload_len_max(&self, len_max: usize) -> Option<usize> {
        let mut empty = Vec::new();
        DirectMessage { payload: &[], ..*self }.encode(&mut empty);
        let room = len_max.min(usize::from(u16::MAX)).checked_sub(empty.len())?;
        // The payload comes after its length, which takes one byte if it is at most 250, and three bytes otherwise.
        // `empty` already contains one byte for the length, so a long payload has two bytes less room.
        Some(room.saturating_sub(2).max(room.min(SHORT_LEN_MAX)))
    }
}

impl<'a> DirectMessage<'a> {
    pub(super) fn read(codec: Codec, reader: &mut Reader<'a>) -> Result<Self, MessageError> {
        match codec {
            Codec::Native => native::read(reader),
            Codec::Serf => Err(MessageError::UnknownKind(kind::DIRECT)),
        }
    }
}

impl DirectAnswer {
    /// Encodes the answer in the native wire format and appends it to `out`.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Codec;
    /// use swim_core::internal::serf::{DirectAnswer, SerfMessage};
    /// use swim_core::wire::serf::Refusal;
    ///
    /// let mut bytes = Vec::new();
    /// DirectAnswer { refusal: Some(Refusal::Full) }.encode(&mut bytes);
    /// let read = Codec::Native.decode_serf(&bytes)?;
    /// assert!(matches!(read, SerfMessage::DirectAnswer(answer) if answer.refusal == Some(Refusal::Full)));
    /// # Ok::<(), swim_core::wire::codec::MessageError>(())
    /// ```
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(kind::DIRECT_ANSWER);
        native::write(self, out);
    }

    pub(super) fn read(codec: Codec, reader: &mut Reader<'_>) -> Result<Self, MessageError> {
        match codec {
            Codec::Native => native::read(reader),
            Codec::Serf => Err(MessageError::UnknownKind(kind::DIRECT_ANSWER)),
        }
    }
}

impl Refusal {
    /// The number that stands for the reason in a message. The number 0 is not used, because it means that the message
    /// is not refused.
    const fn number(self) -> u8 {
        match self {
            Self::Misaddressed => 1,
            Self::Stranger => 2,
            Self::TooLong => 3,
            Self::Full => 4,
            Self::Other => u8::MAX,
        }
    }

    const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => None,
            1 => Some(Self::Misaddressed),
            2 => Some(Self::Stranger),
            3 => Some(Self::TooLong),
            4 => Some(Self::Full),
            _ => Some(Self::Other),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Misaddressed => "another member now uses the receiver's address",
            Self::Stranger => "the receiver does not know this node as a member",
            Self::TooLong => "the message exceeds the receiver's serf.message_size_limit",
            Self::Full => "the receiver's event queue is full, try again later",
            Self::Other => "refused by the receiver",
        })
    }
}

/// Stores a refusal as a number. A number that this version does not know is read as a refusal without a known reason.
mod refusal_number {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Refusal;

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature is serde's")]
    pub(super) fn serialize<S: Serializer>(refusal: &Option<Refusal>, serializer: S) -> Result<S::Ok, S::Error> {
        refusal.map_or(0, Refusal::number).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Refusal>, D::Error> {
        u8::deserialize(deserializer).map(Refusal::from_number)
    }
}

/// Maximum length of a byte string whose length takes only one byte in the native wire format.
const SHORT_LEN_MAX: usize = 250;

#[cfg(test)]
mod tests;
