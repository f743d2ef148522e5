//! Lists in received messages. A list is kept as encoded bytes, and each iteration decodes its items one by one. No
//! memory is allocated for the list, however many items it has.
//!
//! When a message is decoded, [`List::check`] decodes all items of its lists once, so that later iterations cannot
//! fail.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use crate::wire::codec::{Codec, MessageError};
use crate::wire::msgpack::{self, Container, Value};
use crate::wire::native;
use crate::wire::reader::Reader;

/// A list of encoded items of one type.
#[derive(Clone, Copy, Debug)]
pub(super) struct List<'a> {
    codec: Codec,
    missing: u64,
    reader: Reader<'a>,
}

impl<'a> List<'a> {
    pub(super) const fn native(len: u64, reader: Reader<'a>) -> Self {
        Self { codec: Codec::Native, missing: len, reader }
    }

    pub(super) fn of_map(value: &Value<'a>) -> Result<Self, MessageError> {
        Self::msgpack(value, |container| match container {
            Container::Nil => Some(0),
            Container::Map(len) => Some(len),
            Container::Array(_) => None,
        })
    }

    pub(super) fn of_array(value: &Value<'a>) -> Result<Self, MessageError> {
        Self::msgpack(value, array_len)
    }

    /// Reads the length at the position of `reader`, and returns the list of the items after it.
    pub(super) fn at(codec: Codec, mut reader: Reader<'a>) -> Result<Self, MessageError> {
        let missing = match codec {
            Codec::Native => native::read(&mut reader)?,
            Codec::Serf => array_len(msgpack::container(&mut reader)?).ok_or(MessageError::Malformed)?.into(),
        };
        Ok(Self { codec, missing, reader })
    }

    fn msgpack(value: &Value<'a>, len: impl FnOnce(Container) -> Option<u32>) -> Result<Self, MessageError> {
        let mut reader = value.nested().unwrap_or(Reader::new(&[]));
        let missing = match reader.rest() {
            [] => 0,
            _ => len(msgpack::container(&mut reader)?).ok_or(MessageError::Malformed)?,
        };
        Ok(Self { codec: Codec::Serf, missing: missing.into(), reader })
    }

    /// The number of remaining items, according to the length at the beginning of the list. The list may contain fewer
    /// items; see [`next`](Self::next).
    pub(super) const fn len(&self) -> u64 {
        self.missing
    }

    /// Decodes the next item with `read`. If `read` returns `None`, the list ends there, even if its announced length
    /// is greater.
    pub(super) fn next<T>(
        &mut self,
        read: impl FnOnce(Codec, &mut Reader<'a>) -> Result<Option<T>, MessageError>,
    ) -> Option<Result<T, MessageError>> {
        self.missing = self.missing.checked_sub(1)?;
        read(self.codec, &mut self.reader)
            .inspect(|item| {
                if item.is_none() {
                    self.missing = 0;
                }
            })
            .transpose()
    }

    /// Skips the items that are nil in Serf's wire format, up to the next other one. A million of them compress to
    /// 2 KB, and would take long to decode one by one.
    pub(super) fn skip_nils(&mut self) -> &mut Self {
        if self.codec == Codec::Serf {
            let rest = self.reader.rest().iter().take(usize::try_from(self.missing).unwrap_or(usize::MAX));
            let nils = rest.take_while(|byte| **byte == NIL).count();
            self.missing = self.missing.saturating_sub(nils as u64);
            _ = self.reader.take(nils);
        }
        self
    }

    /// Decodes all items, and returns an error if one of them is malformed. Otherwise returns a reader for the bytes
    /// after the list.
    pub(super) fn check<T>(
        mut self,
        read: impl Fn(Codec, &mut Reader<'a>) -> Result<Option<T>, MessageError>,
    ) -> Result<Reader<'a>, MessageError> {
        while self.next(&read).transpose()?.is_some() {}
        Ok(self.reader)
    }
}

/// The names of members, from a received message.
#[derive(Clone, Debug)]
pub struct Names<'a>(pub(super) List<'a>);

impl<'a> Iterator for Names<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next(read_text)?.ok()
    }
}

/// Decodes one item of a list of strings.
pub(super) fn read_text<'a>(codec: Codec, reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, MessageError> {
    Ok(Some(match codec {
        Codec::Native => native::read::<&serde_bytes::Bytes>(reader)?,
        Codec::Serf => msgpack::read_text(reader)?,
    }))
}

/// Decodes one item of a list of byte strings. The item may be encoded like text or as an array of integers.
pub(super) fn read_bytes<'a>(codec: Codec, reader: &mut Reader<'a>) -> Result<Option<Cow<'a, [u8]>>, MessageError> {
    if codec == Codec::Serf {
        let mut numbers = *reader;
        if let Ok(Container::Array(len)) = msgpack::container(&mut numbers) {
            let mut bytes = Vec::new();
            for _ in 0..len {
                let number = msgpack::read_unsigned(&mut numbers)?;
                bytes.push(u8::try_from(number).map_err(|_| MessageError::OutOfRange)?);
            }
            *reader = numbers;
            return Ok(Some(Cow::Owned(bytes)));
        }
    }
    Ok(read_text(codec, reader)?.map(Cow::Borrowed))
}

/// Encodes a list of strings or byte strings and appends it to `out`. In Serf's wire format, an empty list is written
/// as nil, because Serf writes nil for a slice that was never allocated.
pub(super) fn write<I>(codec: Codec, items: &I, out: &mut Vec<u8>)
where
    I: Clone + IntoIterator<Item: AsRef<[u8]>>,
{
    let len = items.clone().into_iter().count();
    match codec {
        Codec::Native => native::write(&len, out),
        Codec::Serf if len == 0 => msgpack::write_nil(out),
        Codec::Serf => msgpack::write_array_len(len, out),
    }
    for item in items.clone() {
        match codec {
            Codec::Native => native::write(serde_bytes::Bytes::new(item.as_ref()), out),
            Codec::Serf => msgpack::write_raw(item.as_ref(), out),
        }
    }
}

fn array_len(container: Container) -> Option<u32> {
    match container {
        Container::Nil => Some(0),
        Container::Array(len) => Some(len),
        Container::Map(_) => None,
    }
}

/// msgpack's nil.
const NIL: u8 = 0xc0;
