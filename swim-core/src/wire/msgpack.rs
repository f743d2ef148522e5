//! HashiCorp's dialect of msgpack. It follows the old specification, in which text and bytes have the same type, called
//! "raw".
//!
//! For each message there is a table of its fields, which both the writer and the reader use. The writer always writes
//! a map with sorted keys, text and bytes as raw, and unsigned integers in their shortest form. The reader accepts
//! every form that a known version of memberlist or Serf sends or accepts. This module does not use serde.

#![expect(clippy::wildcard_enum_match_arm, reason = "msgpack has 37 markers; each function names those it takes")]

mod skip;

pub(super) use self::skip::{Skip, skip};

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rmp::Marker;

use super::bytes::Bytes;
use super::codec::MessageError;
use super::reader::Reader;
use crate::versions::{VersionRange, Versions};

/// The type of a field, which decides how its value is read. Whether an integer fits into its field is checked later,
/// when the message's struct is created.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Unsigned,
    Signed,
    Bool,
    /// Text encoded as raw, str8 or bin.
    Text,
    /// Bytes, encoded like text or as an array with an integer for each byte.
    Bytes,
    /// A value of any type, which is not decoded but kept as encoded bytes.
    Nested,
}

/// A field of a message: one row in the message's table of fields. The rows are sorted by key, because the fields are
/// written in this order.
#[derive(Debug)]
pub(super) struct Field {
    key: &'static [u8],
    /// Position of the field if the message is encoded as an array and not as a map.
    place: u32,
    kind: Kind,
    /// Whether the field is omitted if its value is zero or empty.
    omit: bool,
}

pub(super) const fn field(key: &'static str, place: u32, kind: Kind) -> Field {
    Field { key: key.as_bytes(), place, kind, omit: false }
}

pub(super) const fn omitted(key: &'static str, place: u32, kind: Kind) -> Field {
    Field { key: key.as_bytes(), place, kind, omit: true }
}

pub(super) fn version_bytes(versions: Versions) -> [u8; 6] {
    let Versions { protocol, application, features: _ } = versions;
    [protocol.min, protocol.max, protocol.current, application.min, application.max, application.current]
}

/// The bytes of an IP address, and how many of them are used: 4, 16, or 0 if there is no address.
pub(super) struct Octets([u8; 16], usize);

impl Octets {
    pub(super) fn new(ip: Option<IpAddr>) -> Self {
        match ip {
            None => Self([0; 16], 0),
            Some(IpAddr::V4(ip)) => {
                let [a, b, c, d] = ip.octets();
                Self([a, b, c, d, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], 4)
            }
            Some(IpAddr::V6(ip)) => Self(ip.octets(), 16),
        }
    }

    /// The address as the value of a field; nil if there is no address.
    pub(super) fn value(&self) -> Value<'_> {
        match self.0.get(..self.1) {
            Some(octets) if !octets.is_empty() => Value::Raw(octets),
            _ => Value::Nil,
        }
    }
}

/// The value of a field, either received or to be sent. `Nil` also stands for a missing field, because Go treats both
/// as the zero value.
#[derive(Debug, Default)]
pub(super) enum Value<'a> {
    #[default]
    Nil,
    Unsigned(u64),
    Negative(i64),
    Bool(bool),
    Raw(&'a [u8]),
    /// Bytes that were received as an array of integers.
    Owned(Vec<u8>),
    /// An encoded value, which has not been decoded yet.
    Nested(&'a [u8]),
}

impl<'a> Value<'a> {
    pub(super) fn unsigned<T: TryFrom<u64> + Default>(&self) -> Result<T, MessageError> {
        match *self {
            Self::Unsigned(number) => T::try_from(number).map_err(|_| MessageError::OutOfRange),
            _ => Ok(T::default()),
        }
    }

    /// The value as a signed integer. A number above `i64::MAX` becomes `i64::MAX`, which does no harm because callers
    /// accept only small numbers.
    pub(super) fn signed(&self) -> i64 {
        match *self {
            Self::Unsigned(number) => i64::try_from(number).unwrap_or(i64::MAX),
            Self::Negative(number) => number,
            _ => 0,
        }
    }

    pub(super) fn count(&self, max: u32) -> Result<u32, MessageError> {
        match u32::try_from(self.signed()) {
            Ok(count) if count <= max => Ok(count),
            Ok(_) => Err(MessageError::TooLarge),
            Err(_) => Err(MessageError::OutOfRange),
        }
    }

    pub(super) fn bool(&self) -> bool {
        matches!(self, Self::Bool(true))
    }

    pub(super) fn text(&self) -> &'a [u8] {
        match *self {
            Self::Raw(text) => text,
            _ => &[],
        }
    }

    pub(super) fn bytes(self) -> Option<Bytes<'a>> {
        match self {
            Self::Raw(bytes) => Some(Bytes(Cow::Borrowed(bytes))),
            Self::Owned(bytes) => Some(Bytes(Cow::Owned(bytes))),
            _ => None,
        }
    }

    /// A reader for a `Nested` value, which is still encoded; `None` for any other value.
    pub(super) fn nested(&self) -> Option<Reader<'a>> {
        match *self {
            Self::Nested(encoded) => Some(Reader::new(encoded)),
            _ => None,
        }
    }

    fn octets(&self) -> &[u8] {
        match self {
            Self::Raw(bytes) => bytes,
            Self::Owned(bytes) => bytes,
            _ => &[],
        }
    }

    pub(super) fn ip(&self) -> Option<IpAddr> {
        let octets = self.octets();
        if let Ok(octets) = <[u8; 4]>::try_from(octets) {
            return Some(IpAddr::V4(Ipv4Addr::from(octets)));
        }
        <[u8; 16]>::try_from(octets).ok().map(|octets| IpAddr::V6(Ipv6Addr::from(octets)))
    }

    pub(super) fn versions(&self) -> Option<Versions> {
        let &[min, max, current, application_min, application_max, application_current] =
            self.octets().first_chunk()?;
        Some(Versions {
            protocol: VersionRange { min, max, current },
            application: VersionRange { min: application_min, max: application_max, current: application_current },
            features: 0,
        })
    }

    fn is_zero(&self) -> bool {
        match self {
            Self::Nil | Self::Unsigned(0) | Self::Bool(false) => true,
            Self::Raw(bytes) => bytes.is_empty(),
            _ => false,
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Nil => write_nil(out),
            Self::Unsigned(number) => write_unsigned(*number, out),
            Self::Negative(number) => {
                out.push(Marker::I64.to_u8());
                out.extend_from_slice(&number.to_be_bytes());
            }
            Self::Bool(value) => out.push(if *value { Marker::True } else { Marker::False }.to_u8()),
            Self::Raw(bytes) => write_raw(bytes, out),
            Self::Owned(bytes) => write_raw(bytes, out),
            Self::Nested(encoded) => out.extend_from_slice(encoded),
        }
    }
}

impl From<u32> for Value<'_> {
    fn from(number: u32) -> Self {
        Self::Unsigned(number.into())
    }
}

impl<'a> From<&'a Option<Bytes<'_>>> for Value<'a> {
    fn from(bytes: &'a Option<Bytes<'_>>) -> Self {
        bytes.as_ref().map_or(Self::Nil, |bytes| Self::Raw(bytes))
    }
}

/// Reads one message whose fields are listed in `table`. Leaves `reader` at the end of the message.
///
/// The message may be a map with its keys in any order, an array with the fields in the order of `Field::place`, or
/// nil. An array may have too few or too many items. Unknown keys and additional items are skipped. If a key occurs
/// several times, its last value counts.
pub(super) fn read<'a, const N: usize>(
    table: &[Field; N],
    reader: &mut Reader<'a>,
) -> Result<[Value<'a>; N], MessageError> {
    let mut values = [const { Value::Nil }; N];
    match container(reader)? {
        Container::Nil => {}
        Container::Map(len) => {
            for _ in 0..len {
                let key = read_raw(reader)?;
                match table.iter().zip(&mut values).find(|(field, _)| field.key == key) {
                    Some((field, value)) => *value = read_value(field.kind, reader)?,
                    None => skip(reader)?,
                }
            }
        }
        Container::Array(len) => {
            for place in 0..len {
                match table.iter().zip(&mut values).find(|(field, _)| field.place == place) {
                    Some((field, value)) => *value = read_value(field.kind, reader)?,
                    None => skip(reader)?,
                }
            }
        }
    }
    Ok(values)
}

/// Writes one message. `table` lists its fields, and `values` contains the value of each field in the same order.
pub(super) fn write<const N: usize>(table: &[Field; N], values: &[Value<'_>; N], out: &mut Vec<u8>) {
    let written = || table.iter().zip(values).filter(|(field, value)| !(field.omit && value.is_zero()));
    write_map_len(written().count(), out);
    for (field, value) in written() {
        write_raw(field.key, out);
        value.write(out);
    }
}

fn read_value<'a>(kind: Kind, reader: &mut Reader<'a>) -> Result<Value<'a>, MessageError> {
    let start = *reader;
    let marker = Marker::from_u8(reader.u8()?);
    if marker == Marker::Null {
        return Ok(Value::Nil);
    }

    match kind {
        Kind::Unsigned => match read_integer(marker, reader)? {
            number @ Value::Unsigned(_) => Ok(number),
            _ => Err(MessageError::OutOfRange),
        },
        Kind::Signed => read_integer(marker, reader),
        Kind::Bool => match marker {
            Marker::False | Marker::FixPos(0) => Ok(Value::Bool(false)),
            Marker::True | Marker::FixPos(1) => Ok(Value::Bool(true)),
            _ => Err(MessageError::Malformed),
        },
        Kind::Text => {
            *reader = start;
            read_raw(reader).map(Value::Raw)
        }
        Kind::Bytes => {
            if let Some(len) = raw_len(marker, reader)? {
                return Ok(Value::Raw(reader.take(len)?));
            }
            let Some(len) = array_len(marker, reader)? else { return Err(MessageError::Malformed) };
            let mut bytes = Vec::new();
            for _ in 0..len {
                let marker = Marker::from_u8(reader.u8()?);
                let element = if marker == Marker::Null { Value::Nil } else { read_integer(marker, reader)? };
                if matches!(element, Value::Negative(_)) {
                    return Err(MessageError::OutOfRange);
                }
                bytes.push(element.unsigned()?);
            }
            Ok(Value::Owned(bytes))
        }
        Kind::Nested => {
            *reader = start;
            skip(reader)?;
            Ok(Value::Nested(reader.since(&start)))
        }
    }
}

/// Reads an integer whose `marker` has already been read. It may have any width and may be negative. Returns an error
/// if the marker stands for nil or another type.
fn read_integer<'a>(marker: Marker, reader: &mut Reader<'_>) -> Result<Value<'a>, MessageError> {
    let signed = match marker {
        Marker::FixPos(number) => return Ok(Value::Unsigned(number.into())),
        Marker::U8 => return Ok(Value::Unsigned(reader.u8()?.into())),
        Marker::U16 => return Ok(Value::Unsigned(reader.u16()?.into())),
        Marker::U32 => return Ok(Value::Unsigned(reader.u32()?.into())),
        Marker::U64 => return Ok(Value::Unsigned(reader.u64()?)),
        Marker::FixNeg(number) => number.into(),
        Marker::I8 => i8::from_be_bytes(reader.array()?).into(),
        Marker::I16 => i16::from_be_bytes(reader.array()?).into(),
        Marker::I32 => i32::from_be_bytes(reader.array()?).into(),
        Marker::I64 => i64::from_be_bytes(reader.array()?),
        _ => return Err(MessageError::Malformed),
    };
    Ok(u64::try_from(signed).map_or(Value::Negative(signed), Value::Unsigned))
}

/// Reads an unsigned integer that is not a field of a message, such as an item of a list. Nil is read as 0.
pub(super) fn read_unsigned(reader: &mut Reader<'_>) -> Result<u64, MessageError> {
    read_value(Kind::Unsigned, reader)?.unsigned()
}

/// Reads text or bytes that are encoded as raw, str8 or bin. Returns an error for nil.
pub(super) fn read_raw<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], MessageError> {
    let marker = Marker::from_u8(reader.u8()?);
    let len = raw_len(marker, reader)?.ok_or(MessageError::Malformed)?;
    Ok(reader.take(len)?)
}

/// Like [`read_raw`], but reads nil as an empty string.
pub(super) fn read_text<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], MessageError> {
    Ok(read_value(Kind::Text, reader)?.text())
}

/// Reads the length of a value that is encoded as raw, str8 or bin. Returns `None` if `marker` stands for another type.
fn raw_len(marker: Marker, reader: &mut Reader<'_>) -> Result<Option<usize>, MessageError> {
    Ok(Some(match marker {
        Marker::FixStr(len) => len.into(),
        Marker::Str8 | Marker::Bin8 => reader.u8()?.into(),
        Marker::Str16 | Marker::Bin16 => reader.u16()?.into(),
        // A length that does not fit into `usize` becomes `usize::MAX`. Reading then fails, because so many bytes
        // cannot have arrived.
        Marker::Str32 | Marker::Bin32 => usize::try_from(reader.u32()?).unwrap_or(usize::MAX),
        _ => return Ok(None),
    }))
}

fn array_len(marker: Marker, reader: &mut Reader<'_>) -> Result<Option<u32>, MessageError> {
    Ok(Some(match marker {
        Marker::FixArray(len) => len.into(),
        Marker::Array16 => reader.u16()?.into(),
        Marker::Array32 => reader.u32()?,
        _ => return Ok(None),
    }))
}

fn map_len(marker: Marker, reader: &mut Reader<'_>) -> Result<Option<u32>, MessageError> {
    Ok(Some(match marker {
        Marker::FixMap(len) => len.into(),
        Marker::Map16 => reader.u16()?.into(),
        Marker::Map32 => reader.u32()?,
        _ => return Ok(None),
    }))
}

/// The beginning of an encoded message, map or list: nil, or the header of a map or an array. The header contains the
/// number of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Container {
    Nil,
    Map(u32),
    Array(u32),
}

pub(super) fn container(reader: &mut Reader<'_>) -> Result<Container, MessageError> {
    let marker = Marker::from_u8(reader.u8()?);
    if marker == Marker::Null {
        return Ok(Container::Nil);
    }
    if let Some(len) = map_len(marker, reader)? {
        return Ok(Container::Map(len));
    }
    array_len(marker, reader)?.map(Container::Array).ok_or(MessageError::Malformed)
}

/// Whether a message can begin with this byte. Without this check, a receiver of invalid bytes would wait for the end
/// of a message that never comes, instead of refusing them at once.
pub(super) fn begins_message(byte: u8) -> bool {
    container(&mut Reader::new(&[byte])) != Err(MessageError::Malformed)
}

pub(super) fn write_nil(out: &mut Vec<u8>) {
    out.push(Marker::Null.to_u8());
}

pub(super) fn write_raw(bytes: &[u8], out: &mut Vec<u8>) {
    write_len(bytes.len(), 31, Marker::FixStr, [Marker::Str16, Marker::Str32], out);
    out.extend_from_slice(bytes);
}

pub(super) fn write_map_len(len: usize, out: &mut Vec<u8>) {
    write_len(len, 15, Marker::FixMap, [Marker::Map16, Marker::Map32], out);
}

pub(super) fn write_array_len(len: usize, out: &mut Vec<u8>) {
    write_len(len, 15, Marker::FixArray, [Marker::Array16, Marker::Array32], out);
}

/// Writes the marker and the length of a raw value, a map or an array. HashiCorp's dialect never uses the markers that
/// are followed by an 8-bit length.
fn write_len(len: usize, fix_max: u8, fix: fn(u8) -> Marker, [wide, wider]: [Marker; 2], out: &mut Vec<u8>) {
    if let Some(len) = u8::try_from(len).ok().filter(|&len| len <= fix_max) {
        out.push(fix(len).to_u8());
    } else if let Ok(len) = u16::try_from(len) {
        out.push(wide.to_u8());
        out.extend_from_slice(&len.to_be_bytes());
    } else {
        let len = u32::try_from(len).expect("nothing of 4 GiB is ever sent");
        out.push(wider.to_u8());
        out.extend_from_slice(&len.to_be_bytes());
    }
}

pub(super) fn write_unsigned(number: u64, out: &mut Vec<u8>) {
    if let Ok(number) = u8::try_from(number) {
        if number > 0x7f {
            out.push(Marker::U8.to_u8());
        }
        out.push(number);
    } else if let Ok(number) = u16::try_from(number) {
        out.push(Marker::U16.to_u8());
        out.extend_from_slice(&number.to_be_bytes());
    } else if let Ok(number) = u32::try_from(number) {
        out.push(Marker::U32.to_u8());
        out.extend_from_slice(&number.to_be_bytes());
    } else {
        out.push(Marker::U64.to_u8());
        out.extend_from_slice(&number.to_be_bytes());
    }
}

#[cfg(test)]
pub(super) mod tests;
