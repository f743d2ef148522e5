//! How a recording encodes [`Values`]: a list of keys, versions and bytes.

use alloc::vec::Vec;

use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
use serde_bytes::Bytes;

use super::{Stored, Values};

pub(crate) fn serialize<S: Serializer>(values: &Values, serializer: S) -> Result<S::Ok, S::Error> {
    let entries: Vec<_> = values.stored().map(|(key, it)| (key, it.version, Bytes::new(&it.bytes))).collect();
    entries.serialize(serializer)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Values, D::Error> {
    let mut values = Values::default();
    for (key, version, bytes) in Vec::<(&str, u64, &[u8])>::deserialize(deserializer)? {
        values.insert(key, Stored { version, bytes: bytes.into() });
    }
    Ok(values)
}
