//! Names the faulty field in the errors of a file of options, and keeps encryption keys out of them.
//!
//! toml shows the place of an error by quoting the faulty line, which may contain a key. That line is removed, so the
//! message must name the field.
//!
//! `serde_path_to_error` cannot do this. It reports the path only after the parser has returned, when the text of the
//! error already quotes the line, and the message can no longer be changed.

use core::fmt;

use serde::de::{DeserializeSeed, Error, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use swim_core::KeyText;

/// Wraps a deserializer, a visitor or a seed. An error in a value then begins with its path, such as `tags.port`.
pub(super) struct Placed<'a, T> {
    inner: T,
    path: &'a str,
}

impl<T> Placed<'static, T> {
    pub(super) const fn at_root(inner: T) -> Self {
        Self { inner, path: "" }
    }
}

/// Passes on the methods of a deserializer that read no struct, table or list.
macro_rules! forward {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.inner.$method($($argument,)* visitor)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Placed<'_, D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.inner.deserialize_struct(name, fields, Container { visitor, path: self.path, is_struct: true })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_map(Container { visitor, path: self.path, is_struct: false })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_seq(Container { visitor, path: self.path, is_struct: false })
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }

    forward! {
        deserialize_any() deserialize_ignored_any() deserialize_identifier() deserialize_option() deserialize_unit()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_bool() deserialize_char()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit_struct(name: &'static str)
        deserialize_newtype_struct(name: &'static str)
        deserialize_tuple(len: usize)
        deserialize_tuple_struct(name: &'static str, len: usize)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }
}

/// Reads one value. Only the innermost one replaces an error, so that the parser's position stays close to it.
impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Placed<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        let path = self.path;
        self.inner.deserialize(Placed { inner: deserializer, path }).map_err(|error| {
            // toml adds a second line with the names of the tables that the error has left.
            let text = error.to_string();
            let message = text.lines().next().unwrap_or_default();
            if message.starts_with(path) && message == without_keys(message) {
                return error;
            }
            D::Error::custom(format!("{path}: {}", without_keys(&text.trim_end().replace('\n', " "))))
        })
    }
}

/// The visitor of a struct, a table or a list.
struct Container<'a, V> {
    visitor: V,
    path: &'a str,
    is_struct: bool,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Container<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visitor.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_map(Entries { map, path: self.path, is_struct: self.is_struct, name: String::new() })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_seq(Elements { list, path: self.path, index: 0 })
    }

    /// serde_json's `Map` accepts this as an empty table.
    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.visitor.visit_unit()
    }
}

/// The elements of a list, and the index of the next one.
struct Elements<'a, A> {
    list: A,
    path: &'a str,
    index: usize,
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Elements<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        let path = format!("{}[{}]", self.path, self.index);
        self.index += 1;
        self.list.next_element_seed(Placed { inner: seed, path: &path })
    }
}

/// The entries of a struct or a table, and the name of the one that is being read.
struct Entries<'a, A> {
    map: A,
    path: &'a str,
    is_struct: bool,
    name: String,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Entries<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.map.next_key_seed(NameSeed { seed, is_field: self.is_struct, name: &mut self.name })
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let name = without_keys(&self.name);
        let path = if self.path.is_empty() { name } else { format!("{}.{name}", self.path) };
        self.map.next_value_seed(Placed { inner: seed, path: &path })
    }
}

/// Reads the name of an entry, and keeps a copy.
struct NameSeed<'a, S> {
    seed: S,
    is_field: bool,
    name: &'a mut String,
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for NameSeed<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        /// Formats such as RON write the name of a field differently from a string.
        #[derive(Deserialize)]
        #[serde(field_identifier)]
        enum Field {
            Any(String),
        }

        *self.name = if self.is_field {
            Field::deserialize(deserializer).map(|Field::Any(name)| name)?
        } else {
            String::deserialize(deserializer)?
        };
        self.seed.deserialize(self.name.as_str().into_deserializer())
    }
}

/// Returns a parser's error on one line, without keys and without the lines that it quotes from the file.
#[inline]
pub(super) fn without_source(error: &str) -> String {
    // toml quotes a line as `7 | text`, and may end with the names of the tables that the error has left.
    let is_quote = |line: &str| line.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit()).starts_with('|');
    let lines: Vec<_> = error.lines().filter(|line| !is_quote(line) && !line.starts_with("in `")).collect();
    without_keys(&lines.join(": "))
}

/// Removes encryption keys from an error. serde quotes a value of the wrong type, which may be a misplaced key.
#[inline]
pub(super) fn without_keys(error: &str) -> String {
    let keys = error.split(['"', '`']).filter(|quoted| KeyText::from((*quoted).to_owned()).key().is_some());
    keys.fold(error.to_owned(), |error, key| error.replace(key, "<a key>"))
}
