//! The part of msgpack that the RPC protocol uses. A value is decoded only if it is complete, and neither too long nor
//! too deeply nested.

use core::fmt;
use std::io;

use rmp::{Marker, decode as read, encode as write};

/// A msgpack value. Text may contain any bytes, like Go strings.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Nil,
    Bool(bool),
    Unsigned(u64),
    /// An integer below zero. All other integers are `Unsigned`.
    Negative(i64),
    Float(f64),
    Text(Vec<u8>),
    Bytes(Vec<u8>),
    List(Vec<Self>),
    Map(Vec<(Self, Self)>),
}

impl Value {
    pub(crate) fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(text.as_ref().to_vec())
    }

    /// A map whose keys are sorted by their bytes, because Serf sorts them too.
    pub(crate) fn map<K: AsRef<[u8]>>(entries: impl IntoIterator<Item = (K, Self)>) -> Self {
        let mut entries: Vec<_> = entries.into_iter().map(|(key, value)| (key.as_ref().to_vec(), value)).collect();
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        Self::Map(entries.into_iter().map(|(key, value)| (Self::Text(key), value)).collect())
    }

    /// The contents of a text string or a byte string. Empty if this is nil. `None` for other types.
    pub(crate) fn into_bytes(self) -> Option<Vec<u8>> {
        if let Self::Text(bytes) | Self::Bytes(bytes) = self { Some(bytes) } else { self.nil() }
    }

    /// The items of a list. Empty if this is nil. `None` for other types.
    pub(crate) fn into_list(self) -> Option<Vec<Self>> {
        if let Self::List(items) = self { Some(items) } else { self.nil() }
    }

    /// The entries of a map. Empty if this is nil. `None` for other types.
    pub(crate) fn into_map(self) -> Option<Vec<(Self, Self)>> {
        if let Self::Map(entries) = self { Some(entries) } else { self.nil() }
    }

    /// The value of an integer that is not negative. Zero if this is nil. `None` for other values.
    pub(crate) fn as_unsigned(&self) -> Option<u64> {
        if let Self::Unsigned(number) = self { Some(*number) } else { self.nil() }
    }

    /// The value of an integer. Zero if this is nil. `None` for other types, and for integers that do not fit.
    pub(crate) fn as_signed(&self) -> Option<i64> {
        if let Self::Negative(number) = self { Some(*number) } else { self.as_unsigned()?.try_into().ok() }
    }

    /// The value of a boolean. False if this is nil. `None` for other types.
    pub(crate) fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { self.nil() }
    }

    /// The default value of `T` if this is nil, because Go decodes nil as the zero value of a type.
    fn nil<T: Default>(&self) -> Option<T> {
        matches!(self, Self::Nil).then(T::default)
    }

    /// Appends the encoded value to `out`. Integers and lengths are encoded in their shortest form.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.write(out).expect("writing to a vector cannot fail");
    }

    fn write(&self, out: &mut Vec<u8>) -> io::Result<()> {
        // Lengths always fit into 32 bits, because all messages are far shorter than 4 GiB.
        let short = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        match self {
            Self::Nil => write::write_nil(out)?,
            Self::Bool(value) => write::write_bool(out, *value)?,
            Self::Unsigned(value) => drop(write::write_uint(out, *value)?),
            Self::Negative(value) => drop(write::write_sint(out, *value)?),
            Self::Float(value) => write::write_f64(out, *value)?,
            Self::Text(bytes) => {
                write::write_str_len(out, short(bytes.len()))?;
                out.extend_from_slice(bytes);
            }
            Self::Bytes(bytes) => write::write_bin(out, bytes)?,
            Self::List(items) => {
                write::write_array_len(out, short(items.len()))?;
                items.iter().try_for_each(|item| item.write(out))?;
            }
            Self::Map(entries) => {
                write::write_map_len(out, short(entries.len()))?;
                for (key, value) in entries {
                    key.write(out)?;
                    value.write(out)?;
                }
            }
        }
        Ok(())
    }

    /// Decodes `bytes`, which must hold exactly one value.
    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self, Malformed> {
        let value = decode(&mut bytes, 0)?;
        if bytes.is_empty() { Ok(value) } else { Err(Malformed::Marker) }
    }
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Unsigned(value)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        u64::try_from(value).map_or(Self::Negative(value), Self::Unsigned)
    }
}

/// The first part of an encoded value: the marker, and the number or length that follows it.
enum Head {
    /// A value that is already complete, because it has no contents after this part.
    Done(Value),
    /// The start of a text string with this number of bytes.
    Text(usize),
    /// The start of a byte string with this number of bytes.
    Bytes(usize),
    /// The start of a list with this number of items.
    List(usize),
    /// The start of a map with this number of entries.
    Map(usize),
}

/// Reads the first part of a value. Also returns the size of this part in bytes. Returns `None` if bytes are missing.
fn head(bytes: &[u8]) -> Result<Option<(Head, usize)>, Malformed> {
    let Some(&marker) = bytes.first() else { return Ok(None) };
    let rest = &mut &*bytes;
    // In each of these cases, the function from `rmp` accepts all markers that the case lists. So it fails only if
    // bytes are missing.
    let head = match Marker::from_u8(marker) {
        Marker::Null => read::read_nil(rest).ok().map(|()| Head::Done(Value::Nil)),
        Marker::True | Marker::False => read::read_bool(rest).ok().map(|value| Head::Done(Value::Bool(value))),
        Marker::FixPos(_) | Marker::U8 | Marker::U16 | Marker::U32 | Marker::U64 => {
            read::read_int(rest).ok().map(|number: u64| Head::Done(number.into()))
        }
        Marker::FixNeg(_) | Marker::I8 | Marker::I16 | Marker::I32 | Marker::I64 => {
            read::read_int(rest).ok().map(|number: i64| Head::Done(number.into()))
        }
        Marker::F32 => read::read_f32(rest).ok().map(|number| Head::Done(Value::Float(number.into()))),
        Marker::F64 => read::read_f64(rest).ok().map(|number| Head::Done(Value::Float(number))),
        Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
            read::read_str_len(rest).ok().map(|len| Head::Text(len as usize))
        }
        Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => {
            read::read_bin_len(rest).ok().map(|len| Head::Bytes(len as usize))
        }
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
            read::read_array_len(rest).ok().map(|len| Head::List(len as usize))
        }
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
            read::read_map_len(rest).ok().map(|len| Head::Map(len as usize))
        }
        // The RPC protocol does not use msgpack's extension types.
        Marker::Ext8
        | Marker::Ext16
        | Marker::Ext32
        | Marker::FixExt1
        | Marker::FixExt2
        | Marker::FixExt4
        | Marker::FixExt8
        | Marker::FixExt16
        | Marker::Reserved => return Err(Malformed::Marker),
    };
    Ok(head.map(|head| (head, bytes.len() - rest.len())))
}

fn decode(bytes: &mut &[u8], depth: usize) -> Result<Value, Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed::TooDeep);
    }
    let (head, len) = head(bytes)?.ok_or(Malformed::Marker)?;
    *bytes = &bytes[len..];
    Ok(match head {
        Head::Done(value) => value,
        Head::Text(len) => Value::Text(take(bytes, len)?),
        Head::Bytes(len) => Value::Bytes(take(bytes, len)?),
        // Do not reserve memory with `with_capacity`, because the announced length is untrusted.
        Head::List(len) => {
            let mut items = Vec::new();
            for _ in 0..len {
                items.push(decode(bytes, depth + 1)?);
            }
            Value::List(items)
        }
        Head::Map(len) => {
            let mut entries = Vec::new();
            for _ in 0..len {
                entries.push((decode(bytes, depth + 1)?, decode(bytes, depth + 1)?));
            }
            Value::Map(entries)
        }
    })
}

fn take(bytes: &mut &[u8], len: usize) -> Result<Vec<u8>, Malformed> {
    let (taken, rest) = bytes.split_at_checked(len).ok_or(Malformed::Marker)?;
    *bytes = rest;
    Ok(taken.to_vec())
}

/// Finds the end of each value in a buffer to which received bytes are appended. Examines each byte only once.
/// `MessageLen` from the crate rmp cannot be used instead, because it panics if a value has an extension type.
///
/// RPC messages have no length prefix, so the only way to find the end of a message is to go through the values that it
/// contains.
#[derive(Debug)]
pub(crate) struct Framer {
    /// Number of bytes of the current value that were already examined.
    position: usize,
    /// Number of values that are still to be examined until the outermost value is complete.
    pending: usize,
    /// Length of the longest value that is accepted, in bytes.
    len_max: usize,
}

impl Framer {
    pub(crate) fn new(len_max: usize) -> Self {
        Self { position: 0, pending: 1, len_max }
    }

    /// The length of the value at the start of `buffer`, or `None` if the value is incomplete. In that case, call this
    /// again after more bytes have been appended to the same buffer.
    pub(crate) fn advance(&mut self, buffer: &[u8]) -> Result<Option<usize>, Malformed> {
        while self.pending > 0 {
            let Some((head, len)) = buffer.get(self.position..).map_or(Ok(None), head)? else {
                return Ok(None);
            };
            let (payload, children) = match head {
                Head::Done(_) => (0, 0),
                Head::Text(len) | Head::Bytes(len) => (len, 0),
                Head::List(len) => (0, len),
                Head::Map(len) => (0, len.saturating_mul(2)),
            };
            self.position = self.position.saturating_add(len).saturating_add(payload);
            self.pending = (self.pending - 1).saturating_add(children);
            // Each value that is still missing takes at least one byte.
            if self.position.saturating_add(self.pending) > self.len_max {
                return Err(Malformed::TooLong);
            }
        }
        if buffer.len() < self.position {
            return Ok(None);
        }

        let len = self.position;
        *self = Self::new(self.len_max);
        Ok(Some(len))
    }
}

/// Maximum depth to which values may be nested. The most deeply nested message, a list of members with their tags, has
/// four levels.
const DEPTH_MAX: usize = 16;

/// Why a value was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Malformed {
    Marker,
    TooLong,
    TooDeep,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Marker => "not msgpack",
            Self::TooLong => "message too long",
            Self::TooDeep => "message nested too deeply",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortest_forms_there_and_back() {
        #[rustfmt::skip]
        let table: [(Value, &[u8]); 17] = [
            (Value::Nil, b"\xc0"),
            (Value::Bool(true), b"\xc3"),
            (Value::Unsigned(127), b"\x7f"),
            (Value::Unsigned(128), b"\xcc\x80"),
            (Value::Unsigned(256), b"\xcd\x01\x00"),
            (Value::Unsigned(1 << 16), b"\xce\x00\x01\x00\x00"),
            (Value::Unsigned(1 << 63), b"\xcf\x80\x00\x00\x00\x00\x00\x00\x00"),
            (Value::Negative(-1), b"\xff"),
            (Value::Negative(-33), b"\xd0\xdf"),
            (Value::Negative(-129), b"\xd1\xff\x7f"),
            (Value::Negative(-32769), b"\xd2\xff\xff\x7f\xff"),
            (Value::Negative(i64::MIN), b"\xd3\x80\x00\x00\x00\x00\x00\x00\x00"),
            (Value::Float(1.5), b"\xcb\x3f\xf8\x00\x00\x00\x00\x00\x00"),
            (Value::text("ab"), b"\xa2ab"),
            (Value::Bytes(vec![127, 0, 0, 1]), b"\xc4\x04\x7f\x00\x00\x01"),
            (Value::List(vec![Value::Unsigned(1), Value::Nil]), b"\x92\x01\xc0"),
            (Value::map([("b", Value::Nil), ("a", Value::Nil)]), b"\x82\xa1a\xc0\xa1b\xc0"),
        ];
        for (value, bytes) in table {
            let mut out = Vec::new();
            value.encode(&mut out);
            assert_eq!(out, bytes, "{value:?}");
            assert_eq!(Value::decode(bytes), Ok(value));
        }
        for len in [31, 32, 255, 256, 65535, 65536] {
            for value in [Value::Text(vec![b'x'; len]), Value::Bytes(vec![1; len]), Value::List(vec![Value::Nil; len])]
            {
                let mut out = Vec::new();
                value.encode(&mut out);
                assert_eq!(Value::decode(&out), Ok(value), "{len}");
            }
        }
    }

    #[test]
    fn frames_end_where_values_end_however_the_bytes_arrive() {
        let mut bytes = Vec::new();
        let value = Value::map([("Existing", Value::List(vec![Value::text("a:1"), Value::text("x".repeat(300))]))]);
        value.encode(&mut bytes);
        let len = bytes.len();
        bytes.push(0xc0);
        let mut framer = Framer::new(1024);
        for end in 0..len {
            assert_eq!(framer.advance(&bytes[..end]), Ok(None), "{end}");
        }
        assert_eq!(framer.advance(&bytes), Ok(Some(len)));
        assert_eq!(framer.advance(&bytes[len..]), Ok(Some(1)));
    }

    #[test]
    fn bounds_hold_before_anything_is_allocated() {
        let text = |len: usize| [&[0xd9, len as u8][..], &vec![b'x'; len]].concat();
        assert_eq!(Framer::new(64).advance(&text(62)), Ok(Some(64)));
        assert_eq!(Framer::new(64).advance(&text(63)), Err(Malformed::TooLong));
        assert_eq!(Framer::new(64).advance(b"\xdf\xff\xff\xff\xff"), Err(Malformed::TooLong));
        assert_eq!(Framer::new(64).advance(b"\xc1"), Err(Malformed::Marker));
        let nested = |depth: usize| [&vec![0x91; depth][..], &[0xc0]].concat();
        assert!(Value::decode(&nested(DEPTH_MAX)).is_ok());
        assert_eq!(Value::decode(&nested(DEPTH_MAX + 1)), Err(Malformed::TooDeep));
    }
}
