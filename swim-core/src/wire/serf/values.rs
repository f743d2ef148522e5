//! The messages by which members publish values (docs/protocol/repair.md 8). They exist only in the native wire format.

use alloc::vec::Vec;

use super::kind;
use crate::wire::bytes::Bytes;
use crate::wire::codec::MessageError;
use crate::wire::native;
use crate::wire::reader::Reader;

/// The changes to one member's values after the version `since`, up to and including `version`. If `since` is 0, the
/// update contains all values that exist at `version`, and receivers remove the older values that it does not contain.
/// An update without entries in which `since` equals `version` only announces that this version exists, and that the
/// sender of the update has it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValuesUpdate<'a> {
    /// The name of the member that has published the values.
    pub(crate) owner: &'a [u8],
    /// Distinguishes these values from those that an earlier process with the same member name has published.
    pub(crate) generation: u64,
    pub(crate) since: u64,
    pub(crate) version: u64,
    pub(crate) entries: Entries<'a>,
}

/// The entries of a [`ValuesUpdate`], which are decoded one by one. [`ValuesUpdate::read`] has already checked all of
/// them, so decoding them again cannot fail.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entries<'a> {
    left: u64,
    reader: Reader<'a>,
}

/// The latest change to the value of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry<'a> {
    pub(crate) key: &'a str,
    pub(crate) version: u64,
    /// `None` if the key was removed.
    pub(crate) value: Option<&'a [u8]>,
}

/// A request for those values of the member `owner` that are newer than the `generation` and the `version` that the
/// sender of the request knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted<'a> {
    pub(crate) owner: &'a [u8],
    pub(crate) generation: u64,
    pub(crate) version: u64,
}

impl<'a> ValuesUpdate<'a> {
    /// Decodes an update, given the bytes after its kind byte.
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, MessageError> {
        let reader = &mut Reader::new(bytes);
        let owner = read_bytes(reader)?;
        let (generation, since, version, left) = native::read(reader)?;
        let entries = Entries { left, reader: *reader };
        let mut check = entries;
        while let Some(entry) = check.try_next() {
            let Entry { version: of_entry, .. } = entry?;
            if of_entry > version {
                return Err(MessageError::OutOfRange);
            }
        }
        Ok(Self { owner, generation, since, version, entries })
    }

    /// Appends one update that has the effect of two, if the `newer` one follows directly. All begin with their kind.
    pub(crate) fn merge(older: &'a [u8], newer: &'a [u8], out: &mut Vec<u8>) -> bool {
        let read = |bytes: &'a [u8]| Self::read(bytes.get(1..)?).ok().filter(|it| it.since < it.version);
        let (Some(older), Some(newer)) = (read(older), read(newer)) else { return false };
        let follows = (older.owner, older.generation, older.version) == (newer.owner, newer.generation, newer.since);
        if follows {
            let kept = older.entries.filter(|old| { newer.entries }.all(|new| new.key != old.key));
            let entries = Vec::from_iter(kept.chain(newer.entries)).into_iter();
            Self::write((older.owner, older.generation), (older.since, newer.version), entries, out);
        }
        follows
    }

    /// Appends an update, beginning with its kind byte.
    pub(crate) fn write<'e>(
        (owner, generation): (&[u8], u64),
        (since, version): (u64, u64),
        entries: impl ExactSizeIterator<Item = Entry<'e>>,
        out: &mut Vec<u8>,
    ) {
        out.push(if since == 0 { kind::VALUES } else { kind::VALUES_CHANGED });
        native::write(&Bytes::from(owner), out);
        native::write(&(generation, since, version, entries.len() as u64), out);
        for Entry { key, version, value } in entries {
            native::write(&(key, version, value.map(Bytes::from)), out);
        }
    }
}

impl<'a> Entries<'a> {
    fn try_next(&mut self) -> Option<Result<Entry<'a>, MessageError>> {
        self.left = self.left.checked_sub(1)?;
        Some(self.read_entry())
    }

    fn read_entry(&mut self) -> Result<Entry<'a>, MessageError> {
        let reader = &mut self.reader;
        let key = core::str::from_utf8(read_bytes(reader)?).map_err(|_| MessageError::Malformed)?;
        let version = native::read(reader)?;
        let value = match reader.u8()? {
            0 => None,
            1 => Some(read_bytes(reader)?),
            _ => return Err(MessageError::Malformed),
        };
        Ok(Entry { key, version, value })
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        self.try_next()?.ok()
    }
}

impl<'a> Wanted<'a> {
    /// Decodes a list of requests. `bytes` is the part of the message after the kind byte and the identity of the
    /// sender's cluster.
    pub(crate) fn read_all(bytes: &'a [u8]) -> Result<Vec<Self>, MessageError> {
        let mut reader = Reader::new(bytes);
        let mut all = Vec::new();
        while reader.remaining() > 0 {
            let owner = read_bytes(&mut reader)?;
            let (generation, version) = native::read(&mut reader)?;
            all.push(Self { owner, generation, version });
            if all.len() > WANTED_MAX {
                return Err(MessageError::TooLarge);
            }
        }
        Ok(all)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        native::write(&Bytes::from(self.owner), out);
        native::write(&(self.generation, self.version), out);
    }
}

fn read_bytes<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], MessageError> {
    let len: u64 = native::read(reader)?;
    Ok(reader.take(usize::try_from(len).map_err(|_| MessageError::Truncated)?)?)
}

/// Maximum number of members whose values a received message may request. A message that requests more is refused.
const WANTED_MAX: usize = 64;

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may fail")]
mod tests {
    use core::assert_matches;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn bytes() {
        let entries = [
            Entry { key: "cert", version: 8, value: Some(b"\x01\x02") },
            Entry { key: "old", version: 300, value: None },
        ];
        let mut out = Vec::new();
        ValuesUpdate::write((b"b", 7), (5, 300), entries.into_iter(), &mut out);
        assert_eq!(out, b"\x0d\x01b\x07\x05\xfb\x2c\x01\x02\x04cert\x08\x01\x02\x01\x02\x03old\xfb\x2c\x01\x00");
        let update = ValuesUpdate::read(&out[1..]).unwrap();
        assert_eq!((update.owner, update.generation, update.since, update.version), (&b"b"[..], 7, 5, 300));
        assert!(update.entries.eq(entries));

        let mut out = Vec::new();
        Wanted { owner: b"b", generation: 7, version: 5 }.write(&mut out);
        assert_eq!(out, b"\x01b\x07\x05");
        assert_eq!(Wanted::read_all(&out), Ok([Wanted { owner: b"b", generation: 7, version: 5 }].into()));
    }

    #[test]
    fn what_cannot_be() {
        let mut out = Vec::new();
        let later = Entry { key: "k", version: 6, value: None };
        ValuesUpdate::write((b"b", 7), (4, 5), [later].into_iter(), &mut out);
        assert_matches!(ValuesUpdate::read(&out[1..]), Err(MessageError::OutOfRange));
        let many: Vec<u8> = (0..=WANTED_MAX).flat_map(|_| *b"\x01b\x07\x05").collect();
        assert_eq!(Wanted::read_all(&many), Err(MessageError::TooLarge));
    }

    proptest! {
        #[test]
        fn any_bytes_are_survived(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = Wanted::read_all(&bytes);
            if let Ok(update) = ValuesUpdate::read(&bytes) {
                prop_assert!(update.entries.count() <= bytes.len());
            }
        }
    }
}
