//! Encodes messages. A struct becomes a map with the fields in the order of their declaration.

use core::cell::Cell;

use rmp::decode::read_ext_meta;
use rmp::encode::write_str_len;
use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use serde::{Deserialize, Serialize, Serializer};
use serde_bytes::ByteBuf;

use crate::rpc::msgpack::framer::Token;

pub(crate) fn encode(message: impl Serialize) -> Vec<u8> {
    let mut draft = Vec::with_capacity(MESSAGE_LEN);
    rmp_serde::encode::write_named(&mut draft, &message).expect("msgpack has all types of our messages");
    if HAS_EXTENSIONS.take() { extensions_to_strings(&draft) } else { draft }
}

thread_local! {
    /// Whether the message that is being encoded needs a second pass. Few do, and serde has no way to report it.
    static HAS_EXTENSIONS: Cell<bool> = const { Cell::new(false) };
}

/// serde cannot write a string that is not UTF-8, so [`Text`] writes an extension. Gives each the marker of a string.
fn extensions_to_strings(mut draft: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(draft.len());
    while !draft.is_empty() {
        let len = if let Ok(Some(token)) = Token::read(draft) {
            token.len
        } else {
            let len = read_ext_meta(&mut draft).expect("all other values are tokens").size;
            write_str_len(&mut out, len).expect("writing to a vector cannot fail");
            len as usize
        };
        let (token, rest) = draft.split_at(len);
        out.extend_from_slice(token);
        draft = rest;
    }
    out
}

/// A string that may contain any bytes, like those of Go. It is always sent as a string, because old versions of Serf
/// refuse binary data in its place.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(transparent)]
pub(crate) struct Text(ByteBuf);

impl Text {
    pub(crate) fn new(bytes: impl AsRef<[u8]>) -> Self {
        Self(ByteBuf::from(bytes.as_ref()))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Replaces invalid bytes.
    pub(crate) fn lossy(&self) -> String {
        String::from_utf8_lossy(&self.0).into_owned()
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(&self.0) {
            Ok(text) => to.serialize_str(text),
            Err(_) => {
                HAS_EXTENSIONS.set(true);
                to.serialize_newtype_struct(MSGPACK_EXT_STRUCT_NAME, &(0_i8, &self.0))
            }
        }
    }
}

/// A value that a member has published. It is sent as binary data if it is not UTF-8, because most decoders refuse such
/// a string.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Published(pub(crate) ByteBuf);

impl Serialize for Published {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(&self.0) {
            Ok(text) => to.serialize_str(text),
            Err(_) => to.serialize_bytes(&self.0),
        }
    }
}

/// Room for the record of a user event within the default limit.
const MESSAGE_LEN: usize = 768;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn text_is_a_string_in_the_shortest_form_whatever_its_bytes() {
        #[rustfmt::skip]
        let table: [(usize, &[u8]); 8] = [
            (1, b"\xa1"), (3, b"\xa3"), (16, b"\xb0"), (31, b"\xbf"), (32, b"\xd9\x20"), (255, b"\xd9\xff"),
            (256, b"\xda\x01\0"), (65536, b"\xdb\0\x01\0\0"),
        ];
        for (len, marker) in table {
            for byte in [b'x', 0xc7] {
                let bytes = vec![byte; len];
                let map = BTreeMap::from([(Text::new(&bytes), 0xc7)]);
                assert_eq!(encode(map), [b"\x81", marker, &bytes, b"\xcc\xc7"].concat(), "{len}");
            }
        }
    }

    #[test]
    fn published_values_are_strings_only_if_they_are_utf8() {
        assert_eq!(encode(Published(ByteBuf::from("é"))), b"\xa2\xc3\xa9");
        assert_eq!(encode(Published(ByteBuf::from(b"\xc7".to_vec()))), b"\xc4\x01\xc7");
    }
}
