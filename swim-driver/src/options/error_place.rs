//! Names the faulty field in the errors of a file of options.
//!
//! A parser knows the place of an error, but toml shows it only together with the faulty line, which may contain a key.
//! So the guide advises printing only the message, and the message must name the field.
//!
//! `serde_path_to_error` cannot do this. It reports the path only after the parser has returned, when the text of the
//! error already quotes the line, and the message can no longer be changed.

use core::fmt;

use serde::de::{DeserializeSeed, Error, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use swim_core::KeyText;

/// Wraps the deserializer of a struct, and its visitor. An error in the value of a field then begins with its name.
pub(super) struct NamingFields<T>(pub(super) T);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for NamingFields<D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_struct(name, fields, NamingFields(visitor))
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(NamingFields(visitor))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for NamingFields<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(Fields { map, current: String::new() })
    }

    /// Some formats write a struct as a list, without names.
    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(list)
    }
}

/// The fields of the struct, and the name of the one that is being read.
struct Fields<A> {
    map: A,
    current: String,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Fields<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.map.next_key_seed(NameSeed { seed, name: &mut self.current })
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.map.next_value_seed(ValueSeed { seed, name: &self.current })
    }
}

/// Reads the name of a field, and keeps a copy.
struct NameSeed<'a, S> {
    seed: S,
    name: &'a mut String,
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for NameSeed<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        /// Formats such as RON write the name of a field differently from a string.
        #[derive(Deserialize)]
        #[serde(field_identifier)]
        enum Identifier {
            Any(String),
        }

        let Identifier::Any(name) = Identifier::deserialize(deserializer)?;
        *self.name = name;
        self.seed.deserialize(self.name.as_str().into_deserializer())
    }
}

/// Reads the value of a field. It replaces an error before the parser gets it, so the parser still adds the position.
struct ValueSeed<'a, S> {
    seed: S,
    name: &'a str,
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for ValueSeed<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.seed.deserialize(deserializer).map_err(|error| {
            // For an entry of a table, toml adds a second line with its name.
            let text = error.to_string().trim_end().replace('\n', " ");
            D::Error::custom(format!("{}: {}", self.name, without_keys(&text)))
        })
    }
}

/// Removes encryption keys from an error. serde quotes a value of the wrong type, which may be a misplaced key.
#[inline]
pub(super) fn without_keys(error: &str) -> String {
    let keys = error.split(['"', '`']).filter(|quoted| KeyText::from((*quoted).to_owned()).key().is_some());
    keys.fold(error.to_owned(), |error, key| error.replace(key, "<a key>"))
}
