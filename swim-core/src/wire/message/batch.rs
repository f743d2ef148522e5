//! A batch: several messages in one item of a tree packet. Only members that announce [`FEATURE`] are sent any.
//!
//! ```text
//! 17  (length(u16 LE) message)*
//! ```

use alloc::vec::Vec;

use super::kind;

/// The bit in a member's features with which it announces that it reads batches.
pub(crate) const FEATURE: u32 = 1 << 7;
/// What a batch needs for each of Serf's messages: the length, and the kind.
pub(crate) const OVERHEAD: usize = 3;

/// Appends one of Serf's messages, which must fit into a packet. Begins the batch if it is empty.
pub(crate) fn push(batch: &mut Vec<u8>, body: &[u8]) {
    if batch.is_empty() {
        batch.push(kind::BATCH);
    }
    let [low, high] = (body.len().saturating_add(1) as u16).to_le_bytes();
    batch.extend_from_slice(&[low, high, kind::USER]);
    batch.extend_from_slice(body);
}

pub(crate) fn is_batch(message: &[u8]) -> bool {
    message.first() == Some(&kind::BATCH)
}

/// The messages of a batch, or else the message itself. A malformed rest gives an empty message.
pub(crate) fn unpack(message: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (single, mut rest) =
        if let [kind::BATCH, rest @ ..] = message { (None, rest) } else { (Some(message), &[][..]) };
    single.into_iter().chain(core::iter::from_fn(move || {
        rest.first()?;
        let split =
            rest.split_first_chunk().and_then(|(len, rest)| rest.split_at_checked(u16::from_le_bytes(*len).into()));
        let (message, after) = split.unwrap_or_default();
        rest = after;
        Some(message)
    }))
}

/// One message with the effect of two changes of values, if the `newer` one follows directly.
pub(crate) fn merge(older: &[u8], newer: &[u8]) -> Option<Vec<u8>> {
    let mut both = alloc::vec![kind::USER];
    crate::wire::serf::ValuesUpdate::merge(older.get(1..)?, newer.get(1..)?, &mut both).then_some(both)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout() {
        let mut batch = Vec::new();
        push(&mut batch, b"ab");
        push(&mut batch, b"c");
        assert_eq!(batch, b"\x11\x03\0\x08ab\x02\0\x08c");
        assert!(unpack(&batch).eq([&b"\x08ab"[..], b"\x08c"]) && unpack(b"\x08ab").eq([b"\x08ab"]));
        assert!(unpack(b"\x11\x01\0a\x02\0b").eq([&b"a"[..], b""]));
    }
}
