//! Tags: small key-value pairs that a member announces in its metadata (the byte `ff`, followed by a msgpack map).

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::wire::serf::{decode_tags, encode_tags};
use crate::wire::zone;

/// The tags of a member. When encoded, they may take up at most [`META_LEN_MAX`] bytes.
///
/// ```
/// use swim_core::Tags;
///
/// let tags: Tags = [("role", "web"), ("dc", "east")].into_iter().collect();
/// assert_eq!(tags.get("dc"), Some("east"));
/// assert_eq!(tags.iter().collect::<Vec<_>>(), [("dc", "east"), ("role", "web")]);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tags(BTreeMap<String, String>);

impl Tags {
    /// Sets `key` to `value` and replaces any earlier value.
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_core::Tags;
    /// let mut tags = Tags::default();
    /// tags.insert("role", "web");
    /// tags.insert("role", "db");
    /// assert_eq!((tags.get("role"), tags.len()), (Some("db"), 1));
    /// ```
    pub fn insert(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.0.insert(key.into(), value.into());
    }

    /// Removes `key`. Returns whether it was set.
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_core::Tags;
    /// let mut tags = Tags::from_iter([("role", "web")]);
    /// assert!(tags.remove("role"));
    /// assert!(!tags.remove("role"));
    /// ```
    pub fn remove(&mut self, key: &str) -> bool {
        self.0.remove(key).is_some()
    }

    /// The value of `key`.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// All tags, ordered by key.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Whether there are no tags.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Number of tags.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Encodes the tags as metadata for version `protocol` of Serf's protocol. From version 3 on, the result is the
    /// byte `ff` and a msgpack map. In earlier versions, it is only the value of the tag `role`.
    pub(crate) fn encode(&self, protocol: u8) -> Vec<u8> {
        let mut meta = Vec::new();
        if protocol < FIRST_WITH_TAGS {
            meta.extend_from_slice(self.get(ROLE).unwrap_or_default().as_bytes());
        } else {
            encode_tags(self.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes())), &mut meta);
        }
        meta
    }

    /// The metadata of a member with these tags and this zone.
    pub(crate) fn encode_with(&self, protocol: u8, zone: Option<&str>) -> Vec<u8> {
        let mut meta = self.encode(protocol);
        zone::write(zone, &mut meta);
        meta
    }

    /// Checks whether the tags fit into the metadata of a member whose Serf layer uses version `protocol`.
    ///
    /// # Errors
    ///
    /// Returns an error if the tags are too long. From version 3 on, the limit applies to all tags together. In earlier
    /// versions, it applies only to the value of the tag `role`, because nothing else is announced.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::serf::tags::META_LEN_MAX;
    /// use swim_core::{Tags, TagsTooLarge};
    ///
    /// let tags = Tags::from_iter([("role", "web".to_owned()), ("motto", "x".repeat(600))]);
    /// let TagsTooLarge { len, max } = tags.check(5).unwrap_err();
    /// assert!(len > 600 && max == META_LEN_MAX);
    /// assert_eq!(tags.check(2), Ok(()));
    /// ```
    pub fn check(&self, protocol: u8) -> Result<(), TagsTooLarge> {
        self.check_with(protocol, None)
    }

    /// Like [`check`](Self::check), for a member whose zone takes up a part of the metadata.
    #[doc(hidden)]
    pub fn check_with(&self, protocol: u8, zone: Option<&str>) -> Result<(), TagsTooLarge> {
        let mut taken = Vec::new();
        zone::write(zone, &mut taken);
        let len = self.encode(protocol).len();
        let max = META_LEN_MAX.saturating_sub(taken.len());
        if len > max { Err(TagsTooLarge { len, max }) } else { Ok(()) }
    }

    /// Decodes the tags in a member's metadata. If the metadata does not begin with the byte `ff`, the whole metadata
    /// is read as the value of the `role` tag, as in version 2 of Serf's protocol.
    ///
    /// Invalid UTF-8 is replaced. Any other error stops the decoding, and the tags decoded so far are returned. This is
    /// enough to display the tags and to match filters. The raw metadata remains available.
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_core::Tags;
    /// let tags = Tags::decode(b"\xff\x82\xa4role\xa3web\xa2dc\xa4east");
    /// assert_eq!(tags, Tags::from_iter([("role", "web"), ("dc", "east")]));
    /// assert_eq!(Tags::decode(b"web"), Tags::from_iter([("role", "web")]));
    /// ```
    pub fn decode(meta: &[u8]) -> Self {
        if meta.first() != Some(&TAGS_MAGIC) {
            return Self(BTreeMap::from([(ROLE.into(), String::from_utf8_lossy(meta).into_owned())]));
        }
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Self(decode_tags(meta).map_while(Result::ok).map(|(key, value)| (text(key), text(value))).collect())
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Tags {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        Self(pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
    }
}

/// Returns the value of one tag without decoding the other tags. The result is the same as with [`Tags::decode`].
///
/// # Examples
///
/// ```
/// use swim_core::serf::tags::tag;
///
/// let meta = b"\xff\x82\xa4role\xa3web\xa2dc\xa4east";
/// assert_eq!(tag(meta, "dc").as_deref(), Some("east"));
/// assert_eq!(tag(meta, "rack"), None);
/// ```
pub fn tag<'a>(meta: &'a [u8], key: &str) -> Option<Cow<'a, str>> {
    if meta.first() != Some(&TAGS_MAGIC) {
        return (key == ROLE).then(|| String::from_utf8_lossy(meta));
    }
    // If a key is repeated, its last value counts, as when the whole map is decoded.
    let same = decode_tags(meta).map_while(Result::ok).filter(|(found, _)| *found == key.as_bytes());
    same.last().map(|(_, value)| String::from_utf8_lossy(value))
}

/// Longest metadata that a member may announce, in bytes (memberlist: `MetaMaxSize`).
pub const META_LEN_MAX: usize = 512;

/// First byte of metadata that contains a map of tags.
const TAGS_MAGIC: u8 = 0xff;
const ROLE: &str = "role";
pub(crate) const FIRST_WITH_TAGS: u8 = 3;

/// The encoded tags are too long for the metadata. The member's tags have not been changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Encoded length of tags exceeds limit of {max} bytes")]
pub struct TagsTooLarge {
    /// Length of the encoded tags in bytes.
    pub len: usize,
    /// Maximum length in bytes.
    pub max: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        pairs.iter().copied().collect()
    }

    #[test]
    fn metadata_by_protocol() {
        let some = tags(&[("role", "web"), ("dc", "east")]);
        assert_eq!(some.encode(5), b"\xff\x82\xa2dc\xa4east\xa4role\xa3web");
        assert_eq!(some.encode(3), some.encode(5));
        assert_eq!(some.encode(2), b"web");
        assert_eq!(tags(&[]).encode(5), b"\xff\x80");
        assert_eq!(tags(&[]).encode(2), b"");
    }

    #[test]
    fn metadata_is_read_whoever_wrote_it() {
        assert_eq!(Tags::decode(b"\xff\x82\xa4role\xa3web\xa2dc\xa4east"), tags(&[("role", "web"), ("dc", "east")]));
        assert_eq!(Tags::decode(b"web"), tags(&[("role", "web")]));
        assert_eq!(Tags::decode(b""), tags(&[("role", "")]));
        // The tags before the invalid bytes are kept.
        assert_eq!(Tags::decode(b"\xff\x82\xa2dc\xa4east\xa4ro"), tags(&[("dc", "east")]));
        assert_eq!(tag(b"\xff\x82\xa4role\xa3web\xa2dc\xa4east", "dc").as_deref(), Some("east"));
        assert_eq!(tag(b"web", "role").as_deref(), Some("web"));
        assert_eq!(tag(b"web", "dc"), None);
    }

    #[test]
    fn the_limit_is_exact() {
        // The encoding adds seven bytes to the value: `ff`, the header of the map, two bytes for the key, and a header
        // of three bytes for the value.
        let fits = tags(&[("k", &"v".repeat(META_LEN_MAX - 7))]);
        assert_eq!(fits.encode(5).len(), META_LEN_MAX);
        assert_eq!(fits.check(5), Ok(()));
        let over = tags(&[("k", &"v".repeat(META_LEN_MAX - 6))]);
        assert_eq!(over.check(5), Err(TagsTooLarge { len: 513, max: 512 }));
        assert_eq!(fits.check_with(5, Some("eu")), Err(TagsTooLarge { len: 512, max: 509 }));
        let less = tags(&[("k", &"v".repeat(META_LEN_MAX - 10))]);
        assert_eq!((less.check_with(5, Some("eu")), less.encode_with(5, Some("eu")).len()), (Ok(()), META_LEN_MAX));
        assert_eq!(Tags::decode(&less.encode_with(5, Some("eu"))), less);
    }
}
