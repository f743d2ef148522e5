//! Decodes messages from every encoding that any released version of Serf's agent accepts.
//!
//! The deserializers of `rmp-serde` and `rmpv` are stricter than Go. They refuse nil for a zero value, a number for a
//! boolean, a repeated field, and a string that is not UTF-8.

#![expect(clippy::wildcard_enum_match_arm, reason = "each type accepts a few kinds of values, and refuses all others")]

use core::fmt::Display;

use rmpv::ValueRef;
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, IntoDeserializer, SeqAccess, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use thiserror::Error;

use crate::rpc::msgpack::Malformed;

/// Decodes a value that the framer has returned.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    T::deserialize(Lenient(&parse(bytes)?))
}

/// Decodes a value that the framer has returned, whatever its type.
pub(crate) fn parse(mut bytes: &[u8]) -> Result<ValueRef<'_>, Malformed> {
    rmpv::decode::read_value_ref(&mut bytes).map_err(|_| Malformed::Marker)
}

/// Nil stands for the zero value of every type.
#[derive(Clone, Copy)]
struct Lenient<'a>(&'a ValueRef<'a>);

impl<'a> Lenient<'a> {
    /// The contents of a string, which may be encoded as str or bin.
    fn string(self) -> Option<&'a [u8]> {
        match self.0 {
            ValueRef::Nil => Some(&[]),
            ValueRef::String(text) => Some(text.as_bytes()),
            ValueRef::Binary(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Invalid bytes are replaced, which is good enough for text that is printed, resolved as a host name, or used as a
    /// regular expression. Other fields have the type `Text`.
    fn text(self) -> Result<String, DecodeError> {
        Ok(String::from_utf8_lossy(self.string().ok_or(DecodeError::Value)?).into_owned())
    }
}

impl<'de> Deserializer<'de> for Lenient<'de> {
    type Error = DecodeError;

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes unit unit_struct tuple tuple_struct identifier ignored_any
    }

    /// Decodes a number. The visitor checks its range.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match *self.0 {
            ValueRef::Nil => visitor.visit_u64(0),
            ValueRef::Integer(number) => match number.as_u64() {
                Some(number) => visitor.visit_u64(number),
                None => visitor.visit_i64(number.as_i64().ok_or(DecodeError::Value)?),
            },
            ValueRef::F32(number) => visitor.visit_f32(number),
            ValueRef::F64(number) => visitor.visit_f64(number),
            _ => Err(DecodeError::Value),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_bool(match (self.0, self.0.as_u64()) {
            (ValueRef::Boolean(flag), _) => *flag,
            (ValueRef::Nil, _) | (_, Some(0)) => false,
            (_, Some(1)) => true,
            _ => return Err(DecodeError::Value),
        })
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_string(self.text()?)
    }

    /// Bytes may also be encoded as a list of small integers.
    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.string() {
            Some(bytes) => visitor.visit_bytes(bytes),
            None => self.deserialize_seq(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if matches!(self.0, ValueRef::Nil) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let items = match self.0 {
            ValueRef::Nil => &[][..],
            ValueRef::Array(items) => items,
            _ => return Err(DecodeError::Value),
        };
        visitor.visit_seq(SeqDeserializer::new(items.iter().map(Lenient)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let entries = match self.0 {
            ValueRef::Nil => &[][..],
            ValueRef::Map(entries) => entries,
            _ => return Err(DecodeError::Value),
        };
        visitor.visit_map(MapDeserializer::new(entries.iter().map(|(key, value)| (Lenient(key), Lenient(value)))))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(Fields::new(self.0, names)?)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_enum(self.text()?.into_deserializer())
    }
}

impl<'de> IntoDeserializer<'de, DecodeError> for Lenient<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// The name and value of each field of a message, in the order of their declaration.
struct Fields<'a>(std::vec::IntoIter<(&'static str, &'a ValueRef<'a>)>);

impl<'a> Fields<'a> {
    /// A message is a map, or for old clients an array of the values. Unknown fields are ignored, and missing fields
    /// are nil. If a field occurs several times, the last one is used.
    fn new(message: &'a ValueRef<'a>, names: &[&'static str]) -> Result<Self, DecodeError> {
        let mut fields = Vec::from_iter(names.iter().map(|name| (*name, &ValueRef::Nil)));
        match message {
            ValueRef::Nil => {}
            ValueRef::Array(items) => fields.iter_mut().zip(items).for_each(|(field, item)| field.1 = item),
            ValueRef::Map(entries) => {
                for (key, value) in entries {
                    let key = Lenient(key).string().ok_or(DecodeError::Key)?;
                    if let Some(field) = fields.iter_mut().find(|(name, _)| name.as_bytes() == key) {
                        field.1 = value;
                    }
                }
            }
            _ => return Err(DecodeError::NotAMap),
        }
        Ok(Self(fields.into_iter()))
    }
}

impl<'de> SeqAccess<'de> for Fields<'de> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        let Some((name, value)) = self.0.next() else { return Ok(None) };
        let named = |error| if error == DecodeError::Value { DecodeError::Field(name) } else { error };
        seed.deserialize(Lenient(value)).map(Some).map_err(named)
    }
}

/// Why a message could not be decoded. Such a message ends the connection.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(crate) enum DecodeError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("not a map")]
    NotAMap,
    #[error("a key is not a string")]
    Key,
    #[error("a value has the wrong type or is out of range")]
    Value,
    #[error("{0} has the wrong type or is out of range")]
    Field(&'static str),
}

impl serde::de::Error for DecodeError {
    /// Drops serde's text, which quotes the value. That may be a secret, and the error is logged.
    fn custom<T: Display>(_: T) -> Self {
        Self::Value
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;
    use crate::rpc::msgpack::Text;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    struct Message {
        s: String,
        b: Text,
        f: bool,
        u: u8,
        i: i32,
        l: Vec<String>,
        m: BTreeMap<String, String>,
        o: Option<Text>,
    }

    #[test]
    fn what_clients_send_is_taken() {
        let zero = Message::default;
        let s = |text: &str| Message { s: text.into(), ..zero() };
        let b = |bytes: &[u8]| Message { b: Text::new(bytes), ..zero() };
        #[rustfmt::skip]
        let table: [(&[u8], Message); 21] = [
            (b"\xc0",                                zero()),
            (b"\x80",                                zero()),
            (b"\x90",                                zero()),
            (b"\x98\xc0\xc0\xc0\xc0\xc0\xc0\xc0\xc0", zero()),
            (b"\x99\xa1x\xa0\0\0\0\x90\x80\xc0\xc3", s("x")), // An array with an item too many.
            (b"\x81\xa1s\xc4\x02hi",                 s("hi")),
            (b"\x81\xc4\x01s\xa2hi",                 s("hi")),
            (b"\x81\xa1s\xa2h\xff",                  s("h\u{fffd}")),
            (b"\x82\xa1s\x01\xa1s\xa1y",             s("y")), // The last of two.
            (b"\x82\xa1\xff\x81\x01\x02\xa1s\xa1y",  s("y")), // An unknown field.
            (b"\x81\xa1b\xa2h\xff",                  b(b"h\xff")),
            (b"\x81\xa1b\xc4\x02h\xff",              b(b"h\xff")),
            (b"\x81\xa1b\x93h\xcc\xff\xc0",          b(b"h\xff\0")),
            (b"\x81\xa1f\xc3",                       Message { f: true, ..zero() }),
            (b"\x81\xa1f\xd1\0\x01",                 Message { f: true, ..zero() }),
            (b"\x81\xa1u\xd3\0\0\0\0\0\0\0\xff",     Message { u: 255, ..zero() }),
            (b"\x81\xa1i\xcf\0\0\0\0\0\0\0\x01",     Message { i: 1, ..zero() }),
            (b"\x81\xa1i\xff",                       Message { i: -1, ..zero() }),
            (b"\x81\xa1l\x92\xc0\xc4\x01a",          Message { l: vec!["".into(), "a".into()], ..zero() }),
            (b"\x81\xa1m\x81\xc4\x01k\xc0",          Message { m: [("k".into(), "".into())].into(), ..zero() }),
            (b"\x81\xa1o\xa0",                       Message { o: Some(Text::default()), ..zero() }),
        ];
        for (bytes, expected) in table {
            assert_eq!(decode(bytes), Ok(expected), "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn what_no_agent_takes_is_refused() {
        #[rustfmt::skip]
        let table: [(&[u8], DecodeError); 11] = [
            (b"\x81\xa1u\xca\0\0\0\0",     DecodeError::Field("u")),
            (b"\x81\xa1u\xff",             DecodeError::Field("u")),
            (b"\x81\xa1u\xcd\x01\0",       DecodeError::Field("u")),
            (b"\x81\xa1s\x01",             DecodeError::Field("s")),
            (b"\x81\xa1i\xce\x80\0\0\0",   DecodeError::Field("i")),
            (b"\x81\xa1f\x02",             DecodeError::Field("f")),
            (b"\x81\xa1b\x91\xcd\x01\0",   DecodeError::Field("b")),
            (b"\x81\xa1l\xa1x",            DecodeError::Field("l")),
            (b"\x81\xa1m\x81\xa1k\x01",    DecodeError::Field("m")),
            (b"\xa1x",                     DecodeError::NotAMap),
            (b"\x81\x01\xc0",              DecodeError::Key),
        ];
        for (bytes, expected) in table {
            assert_eq!(decode::<Message>(bytes), Err(expected), "{}", bytes.escape_ascii());
        }
    }
}
