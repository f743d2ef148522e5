//! Encryption keys as base64 text. Users enter keys in this form, and members use it when they list their keys.

use alloc::string::String;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::str::FromStr;

use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine as _, alphabet};
use zeroize::Zeroizing;

use super::keyring::{KEY_LEN_MAX, Key, ParseKeyError};

/// An encryption key as text, as it appears in a member's list of keys. If the member follows the protocol, the text is
/// the key in base64.
///
/// Values are compared by their text. `Debug` prints only the [`KeyId`](super::keyring::KeyId), because the text is
/// secret. The text is wiped from memory when it is dropped. See [`Reply::Key`](crate::node::input::Reply::Key).
///
/// ```
/// use swim_core::{Key, KeyText};
///
/// let key = Key::new(&[1; 32])?;
/// let text = KeyText::new(&key);
/// assert_eq!(text.as_str(), "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=");
/// assert_eq!(text.key(), Some(key));
/// assert!(!format!("{text:?}").contains("AQEB"));
/// let seen = std::collections::HashSet::from([text.clone()]);
/// assert!(seen.contains(text.as_str()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyText(Zeroizing<String>);

impl KeyText {
    /// Encodes a key in base64.
    pub fn new(key: &Key) -> Self {
        // `encode` allocates the text once, at its full length, and so leaves no copy of the secret behind.
        Self(Zeroizing::new(BASE64.encode(key.as_bytes())))
    }

    /// The text itself, which is secret.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Decodes the key. `None` if the text is not valid base64, or if the result does not have the length of a key.
    pub fn key(&self) -> Option<Key> {
        decode(self.as_str())
    }
}

/// Parses a key in base64, as `swim keygen` prints it. Surrounding whitespace is ignored.
///
/// ```
/// use swim_core::Key;
///
/// let key: Key = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=\n".parse()?;
/// assert_eq!(key, Key::new(&[1; 32])?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
impl FromStr for Key {
    type Err = ParseKeyError;

    fn from_str(text: &str) -> Result<Self, ParseKeyError> {
        decode(text.trim()).ok_or(ParseKeyError)
    }
}

fn decode(text: &str) -> Option<Key> {
    let mut bytes = Zeroizing::new([0; KEY_LEN_MAX]);
    let len = BASE64.decode_slice(text, &mut *bytes).ok()?;
    Key::new(bytes.get(..len)?).ok()
}

impl From<String> for KeyText {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

/// Returns the bytes of the base64 text, as they are sent over the network, and not the bytes of the decoded key.
impl AsRef<[u8]> for KeyText {
    fn as_ref(&self) -> &[u8] {
        self.as_str().as_bytes()
    }
}

impl Borrow<str> for KeyText {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl Hash for KeyText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl PartialOrd for KeyText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for KeyText {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl fmt::Debug for KeyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.key() {
            Some(key) => key.fmt(f),
            None => f.write_str("not a key"),
        }
    }
}

/// The standard alphabet, with padding. Like Go's decoder, it ignores the unused bits of the last symbol.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

#[cfg(test)]
mod tests {
    use alloc::borrow::ToOwned;
    use alloc::{format, vec};

    use super::*;

    #[test]
    fn keys_of_every_length_round_trip() {
        for len in [16, 24, 32] {
            let key = Key::new(&[0xfb, 0xff, 0xbf, 0].repeat(len / 4)).expect("a valid length");
            assert_eq!(KeyText::new(&key).key(), Some(key));
        }
    }

    #[test]
    fn a_key_is_parsed_from_a_line() {
        assert_eq!(" AgICAgICAgICAgICAgICAg==\r\n".parse().ok(), Key::new(&[2; 16]).ok());
        for text in ["", "AQEB", "a pass phrase that is 32 letters"] {
            assert_eq!(text.parse::<Key>(), Err(ParseKeyError));
        }
    }

    #[test]
    fn texts_are_keys_or_not() {
        #[rustfmt::skip]
        let table = [
            ("AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=",  Some(vec![1; 32])),
            ("AgICAgICAgICAgICAgICAg==",                      Some(vec![2; 16])),
            ("+/+/+/+/+/+/+/+/+/+/+/+/+/+/+/+/",              Some([0xfb, 0xff, 0xbf].repeat(8))),
            ("AAECAwQFBgcICQoLDA0ODw==",                      Some((0..16).collect())),
            ("AgICAgICAgICAgICAgICAh==",                      Some(vec![2; 16])), // unused bits are set
            ("AgICAgICAgICAgICAgICAg==\n",                    None),
            ("AgICAgICAgICAgICAgICAg=",                       None),
            ("AgICAgICAgICAgICAgICAg======",                  None),
            ("",                                              None),
            ("AQEB",                                          None), // not a key length
            ("AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE",   None), // not padded
            ("AgICAgICAgICAgICAgICAgI=",                      None),
            ("AgICAgICAgICAgICAgICAg=A",                      None),
            ("AgICAgICAgICAgICAgICA===",                      None),
            ("AgICAgICAgICAgICAg*CAg==",                      None),
            ("AgICAgICAgICAgICAg_CAg==",                      None), // the URL-safe alphabet
            ("AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB",  None), // one byte too many
            ("ééééééééééééé",                                 None),
        ];
        for (text, bytes) in table {
            assert_eq!(KeyText::from(text.to_owned()).key().map(|key| key.as_bytes().to_vec()), bytes, "{text}");
        }
        assert_eq!(format!("{:?}", KeyText::from("AQEB".to_owned())), "not a key");
    }
}
