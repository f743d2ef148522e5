//! The digest and the steps of a reconciliation, by which two members find out what either of them has missed. An ack
//! ends with a digest, unless the ping has asked for a bare ack (see `Source`). `swim/anti_entropy/mod.rs` explains the
//! terms.
//!
//! The messages exist only in the native wire format, and are sent only between members that announce
//! [`FEATURE`](super::tree::FEATURE). Other members ignore the digest, and count the further messages as messages of an
//! unknown kind.

use alloc::vec::Vec;

use super::tree::mix;
use super::{generation, kind};
use crate::ids::{Generation, Incarnation, LamportTime};
use crate::wire::codec::MessageError;
use crate::wire::native;
use crate::wire::reader::Reader;
use crate::wire::serf::Clocks;

/// A summary of what the sender of an ack knows, appended to the fields of the ack. It contains sums of fingerprints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest {
    /// The sum of the fingerprints of all members that are alive or suspected, plus the `ring_hash` of each leaving
    /// member's name, plus a hash of the cluster's identity.
    pub(crate) members: u32,
    /// The sender's own incarnation.
    pub(crate) incarnation: Incarnation,
    pub(crate) clocks: Clocks,
    /// The span of Lamport times of the recent user events, and the sum of the fingerprints of these events. `None` if
    /// there are no recent events. If the span begins with 0, the sum is that of [`Set::Logs`] instead.
    pub(crate) events: Option<(Span, u32)>,
    /// The sum of the fingerprints of the values that live members have published; 0 if there are none.
    pub(crate) values: u32,
    /// The sum of the fingerprints of the live members' generations, and the sender's own generation. Present only if
    /// the ping contained another sum.
    pub(crate) generations: Option<(u32, Generation)>,
}

/// The Lamport times from `from` to `to`, both included. Used to select the user events with these times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) from: LamportTime,
    pub(crate) to: LamportTime,
}

/// What two members compare: the members that they know, the user events in a span of Lamport times, the values that
/// members have published, the generations of the members, or how far the logs of numbered events had come at a Lamport
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Set {
    Members,
    Events(Span),
    Values,
    Generations,
    Logs(LamportTime),
}

impl Set {
    /// For the steps that fetch events, which need no time.
    pub(crate) const NO_LOGS: Self = Self::Logs(LamportTime(0));

    /// Whether its items tell the ages of events.
    pub(crate) const fn has_ages(self) -> bool {
        matches!(self, Self::Logs(_) | Self::Events(_))
    }
}

/// A received message of kind [`COMPARE`](kind::COMPARE), with which two members compare what they know.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compare<'a> {
    /// The sender's name.
    pub(crate) sender: &'a [u8],
    /// The identity of the sender's cluster; 0 if it has none.
    pub(crate) cluster: u64,
    pub(crate) set: Set,
    pub(crate) step: Step<'a>,
}

/// The steps of a comparison, in the order in which they are sent. Each message after the first one answers an earlier
/// message. If the digest in an ack already shows what is missing, the comparison begins with `Wanted` or `Items`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step<'a> {
    /// The sum of the sender's fingerprints in each range. The ranges are equal parts of all 32-bit numbers. The number
    /// of ranges is a power of two.
    Sums(Fingerprints<'a>),
    /// The sender's fingerprints in those ranges in which the sums of the two members differ.
    List(List<'a>),
    /// The fingerprints of the members, events or values that the receiver of this message should send.
    Wanted(Fingerprints<'a>),
    /// The members, events or values that the receiver of this message lacks, encoded as messages. For logs, the header
    /// of the last event of each.
    Items(Items<'a>),
    /// A request for numbered events (`wire/serf/event_log.rs`).
    Fetch(&'a [u8]),
    /// The answer to it.
    Found(&'a [u8]),
}

/// The fingerprints of the members, events or values that the sender knows. The list covers only some ranges of
/// fingerprints.
#[derive(Clone, Copy, Debug)]
pub(crate) struct List<'a> {
    /// Which ranges of fingerprints the list covers: one bit for each range. The lowest bit of the first byte stands
    /// for the first range.
    pub(crate) ranges: &'a [u8],
    /// The fingerprints of members that are alive or suspected, of user events, or of the values of live members.
    pub(crate) present: Fingerprints<'a>,
    /// The fingerprints of members that have failed or left.
    pub(crate) gone: Fingerprints<'a>,
}

/// Encoded fingerprints, or sums of fingerprints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprints<'a>(&'a [u8]);

/// Encoded messages, each preceded by its length.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Items<'a>(Reader<'a>);

impl Digest {
    /// Decodes the digest from `rest`, the bytes after the other fields of an ack. `None` if there is no digest,
    /// because the ping has asked for an ack without one, or because the sender of the ack runs an earlier version.
    pub(crate) fn read(rest: &[u8]) -> Option<Self> {
        let reader = &mut Reader::new(rest);
        let members = reader.u32_le().ok()?;
        let incarnation = native::read(reader).ok()?;
        let clocks = native::read(reader).ok()?;
        let events = (reader.remaining() > 0).then(|| {
            let (from, count): (u64, u64) = native::read(reader).ok()?;
            let span = Span { from: LamportTime(from), to: LamportTime(from.checked_add(count)?) };
            Some((span, reader.u32_le().ok()?))
        });
        let values = reader.u32_le().unwrap_or(0);
        // If there are values but no events, the fields for events are zero.
        let events = events.flatten().filter(|(span, _)| span.to > LamportTime(0));
        let generations = reader.u32_le().ok().map(|sum| (sum, generation::read(reader)));
        Some(Self { members, incarnation, clocks, events, values, generations })
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.members.to_le_bytes());
        native::write(&self.incarnation, out);
        native::write(&self.clocks, out);
        let has_more = self.values != 0 || self.generations.is_some();
        if let Some((Span { from, to }, sum)) = self.events {
            native::write(&(from.0, to.0.saturating_sub(from.0)), out);
            out.extend_from_slice(&sum.to_le_bytes());
        } else if has_more {
            out.extend_from_slice(&[0; NO_EVENTS_LEN]);
        }
        if has_more {
            out.extend_from_slice(&self.values.to_le_bytes());
        }
        if let Some((sum, own)) = self.generations {
            out.extend_from_slice(&sum.to_le_bytes());
            generation::write(own, out);
        }
    }
}

impl<'a> Compare<'a> {
    /// Decodes a message of kind [`COMPARE`](kind::COMPARE), given the bytes after its kind byte.
    pub(crate) fn read(body: &'a [u8]) -> Result<Self, MessageError> {
        let reader = &mut Reader::new(body);
        let len = reader.u8()?;
        let sender = reader.take(len.into())?;
        let cluster = u64::from_le_bytes(reader.array()?);
        let set = match reader.u8()? {
            MEMBERS => Set::Members,
            EVENTS => {
                let from = u64::from_le_bytes(reader.array()?);
                let to = u64::from_le_bytes(reader.array()?);
                Set::Events(Span { from: LamportTime(from), to: LamportTime(to) })
            }
            VALUES => Set::Values,
            GENERATIONS => Set::Generations,
            LOGS => Set::Logs(native::read(reader)?),
            _ => return Err(MessageError::Malformed),
        };

        let step = match reader.u8()? {
            SUMS => Step::Sums(Fingerprints(reader.rest())),
            LIST => {
                let ranges = reader.u8()?;
                let present = u16::from_le_bytes(reader.array()?);
                let ranges = reader.take(ranges.into())?;
                let present = Fingerprints(reader.take(usize::from(present) * FINGERPRINT_LEN)?);
                Step::List(List { ranges, present, gone: Fingerprints(reader.rest()) })
            }
            WANTED => Step::Wanted(Fingerprints(reader.rest())),
            ITEMS => Step::Items(Items(*reader)),
            FETCH => Step::Fetch(reader.rest()),
            FOUND => Step::Found(reader.rest()),
            _ => return Err(MessageError::Malformed),
        };
        Ok(Self { sender, cluster, set, step })
    }
}

impl<'a> Fingerprints<'a> {
    pub(crate) fn iter(self) -> impl ExactSizeIterator<Item = u32> + use<'a> {
        self.0.as_chunks().0.iter().map(|bytes| u32::from_le_bytes(*bytes))
    }

    pub(crate) const fn len(self) -> usize {
        self.0.len() / FINGERPRINT_LEN
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = &'a [u8];

    /// Returns the next message, beginning with its kind byte. `None` if no complete message is left.
    fn next(&mut self) -> Option<&'a [u8]> {
        let len = u16::from_le_bytes(self.0.array().ok()?);
        self.0.take(len.into()).ok()
    }
}

/// Appends the beginning of a message with which two members compare what they know. Call `sums`, `list`, `wanted` or
/// `items` next to append the rest.
pub(crate) fn begin(sender: &[u8], cluster: u64, set: Set, out: &mut Vec<u8>) {
    out.push(kind::COMPARE);
    out.push(sender.len() as u8);
    out.extend_from_slice(sender);
    out.extend_from_slice(&cluster.to_le_bytes());
    match set {
        Set::Members => out.push(MEMBERS),
        Set::Values => out.push(VALUES),
        Set::Generations => out.push(GENERATIONS),
        Set::Logs(cut) => {
            out.push(LOGS);
            native::write(&cut, out);
        }
        Set::Events(Span { from, to }) => {
            out.push(EVENTS);
            out.extend_from_slice(&from.0.to_le_bytes());
            out.extend_from_slice(&to.0.to_le_bytes());
        }
    }
}

pub(crate) fn sums(sums: &[u32], out: &mut Vec<u8>) {
    out.push(SUMS);
    push_all(sums, out);
}

/// Encodes a [`List`] and appends it to `out`. `ranges` may have at most 255 bytes, and `present` at most 65535
/// fingerprints.
pub(crate) fn list(ranges: &[u8], present: &[u32], gone: &[u32], out: &mut Vec<u8>) {
    out.extend_from_slice(&[LIST, ranges.len() as u8]);
    out.extend_from_slice(&(present.len() as u16).to_le_bytes());
    out.extend_from_slice(ranges);
    push_all(present, out);
    push_all(gone, out);
}

pub(crate) fn wanted(fingerprints: &[u32], out: &mut Vec<u8>) {
    out.push(WANTED);
    push_all(fingerprints, out);
}

pub(crate) fn fetch(request: &[u8], out: &mut Vec<u8>) {
    out.push(FETCH);
    out.extend_from_slice(request);
}

pub(crate) fn found(answer: &[u8], out: &mut Vec<u8>) {
    out.push(FOUND);
    out.extend_from_slice(answer);
}

/// Appends the beginning of a list of items. Call [`item`] next for each item.
pub(crate) fn items(out: &mut Vec<u8>) {
    out.push(ITEMS);
}

/// Appends one item, which is a message of at most 65535 bytes.
pub(crate) fn item(message: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&(message.len() as u16).to_le_bytes());
    out.extend_from_slice(message);
}

/// Computes the fingerprint of a member, of an event, or of the values of a member. It is a 32-bit hash of all `parts`.
/// The hash of each part is the seed for hashing the next part.
pub(crate) fn fingerprint(parts: &[&[u8]]) -> u32 {
    parts.iter().fold(0, |seed, part| murmur3(part, seed))
}

/// Computes the 32-bit hash MurmurHash3 in the variant `x86_32`.
fn murmur3(bytes: &[u8], seed: u32) -> u32 {
    let scramble = |word: u32| word.wrapping_mul(0xcc9e_2d51).rotate_left(15).wrapping_mul(0x1b87_3593);
    let (words, rest) = bytes.as_chunks();
    let hash = words.iter().fold(seed, |hash, word| {
        (hash ^ scramble(u32::from_le_bytes(*word))).rotate_left(13).wrapping_mul(5).wrapping_add(0xe654_6b64)
    });
    let rest = rest.iter().rfold(0, |word, byte| word << 8 | u32::from(*byte));
    mix(hash ^ scramble(rest) ^ bytes.len() as u32)
}

fn push_all(numbers: &[u32], out: &mut Vec<u8>) {
    out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
}

/// Length in bytes of a fingerprint, and also of a sum of fingerprints.
pub(crate) const FINGERPRINT_LEN: usize = 4;
/// Length in bytes of the length field in front of each item.
pub(crate) const ITEM_OVERHEAD: usize = 2;

const MEMBERS: u8 = 0;
const EVENTS: u8 = 1;
const VALUES: u8 = 2;
const GENERATIONS: u8 = 3;
const LOGS: u8 = 4;

/// Length in bytes of the fields for user events in a digest if there are no events: two integers for the Lamport
/// times, which take one byte each because they are 0, and a sum of 4 bytes.
const NO_EVENTS_LEN: usize = 1 + 1 + 4;

const SUMS: u8 = 0;
const LIST: u8 = 1;
const WANTED: u8 = 2;
const ITEMS: u8 = 3;
const FETCH: u8 = 4;
const FOUND: u8 = 5;

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may fail")]
mod tests {
    use core::assert_matches;

    use proptest::prelude::*;

    use super::*;

    const EVENTS_5_TO_9: Set = Set::Events(Span { from: LamportTime(5), to: LamportTime(9) });

    fn message(set: Set, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::new();
        begin(b"a", 0x0807_0605_0403_0201, set, &mut out);
        write(&mut out);
        out
    }

    /// Checks how each step of a comparison is encoded. Later versions have to read and write exactly the same bytes.
    #[test]
    fn bytes() {
        let sums = message(Set::Members, |out| sums(&[1, u32::MAX], out));
        assert_eq!(sums, b"\x0f\x01a\x01\x02\x03\x04\x05\x06\x07\x08\0\0\x01\0\0\0\xff\xff\xff\xff");
        let list = message(Set::Members, |out| list(&[0b101], &[1, 2], &[3], out));
        assert_eq!(
            list,
            b"\x0f\x01a\x01\x02\x03\x04\x05\x06\x07\x08\0\x01\x01\x02\0\x05\x01\0\0\0\x02\0\0\0\x03\0\0\0"
        );
        let wanted = message(EVENTS_5_TO_9, |out| wanted(&[7], out));
        assert_eq!(
            wanted,
            b"\x0f\x01a\x01\x02\x03\x04\x05\x06\x07\x08\x01\x05\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x02\x07\0\0\0"
        );
        let items = message(Set::Members, |out| {
            items(out);
            item(b"\x08hi", out);
            item(b"\x08", out);
        });
        assert_eq!(items, b"\x0f\x01a\x01\x02\x03\x04\x05\x06\x07\x08\0\x03\x03\0\x08hi\x01\0\x08");

        fn read(bytes: &[u8]) -> Compare<'_> {
            Compare::read(&bytes[1..]).unwrap()
        }
        assert_matches!(read(&sums).step, Step::Sums(sums) if sums.iter().eq([1, u32::MAX]));
        let Step::List(List { ranges, present, gone }) = read(&list).step else { panic!("it is one") };
        assert_eq!(ranges, [0b101]);
        assert!(present.iter().eq([1, 2]) && gone.iter().eq([3]));
        let Compare { sender, cluster, set, step } = read(&wanted);
        assert_eq!((sender, cluster, set), (&b"a"[..], 0x0807_0605_0403_0201, EVENTS_5_TO_9));
        assert_matches!(step, Step::Wanted(fingerprints) if fingerprints.iter().eq([7]) && fingerprints.len() == 1);
        assert_matches!(read(&items).step, Step::Items(items) if items.eq([&b"\x08hi"[..], b"\x08"]));
    }

    #[test]
    fn digests() {
        let span = Span { from: LamportTime(300), to: LamportTime(302) };
        let incarnation = Incarnation(7);
        let clocks = Clocks { member: LamportTime(4), event: LamportTime(303), query: LamportTime(6) };
        let table: [(Digest, &[u8]); 4] = [
            (
                Digest { members: 1, incarnation, clocks, events: None, values: 0, generations: None },
                b"\x01\0\0\0\x07\x04\xfb\x2f\x01\x06",
            ),
            (
                Digest { members: 1, incarnation, clocks, events: Some((span, 2)), values: 0, generations: None },
                b"\x01\0\0\0\x07\x04\xfb\x2f\x01\x06\xfb\x2c\x01\x02\x02\0\0\0",
            ),
            (
                Digest { members: 1, incarnation, clocks, events: Some((span, 2)), values: 3, generations: None },
                b"\x01\0\0\0\x07\x04\xfb\x2f\x01\x06\xfb\x2c\x01\x02\x02\0\0\0\x03\0\0\0",
            ),
            (
                Digest { members: 1, incarnation, clocks, events: None, values: 3, generations: None },
                b"\x01\0\0\0\x07\x04\xfb\x2f\x01\x06\0\0\0\0\0\0\x03\0\0\0",
            ),
        ];
        for (digest, bytes) in table {
            let mut out = Vec::new();
            digest.write(&mut out);
            assert_eq!(out, bytes);
            assert_eq!(Digest::read(&out), Some(digest));
        }
    }

    #[test]
    fn fingerprints() {
        // Published results of MurmurHash3_x86_32: the input, the seed and the hash.
        let table: [(&[u8], u32, u32); 4] =
            [(b"", 0, 0), (b"", 1, 0x514e_28b7), (b"test", 0, 0xba6b_d213), (b"Hello, world!", 0, 0xc036_3e43)];
        for (bytes, seed, hash) in table {
            assert_eq!(murmur3(bytes, seed), hash, "{bytes:?}");
        }
        assert_eq!(fingerprint(&[b"a"]), 0x3c25_69b2);
        assert_eq!(fingerprint(&[b"web", b"-1"]), 0xedda_452d);
    }

    proptest! {
        #[test]
        fn any_bytes_are_survived(body in prop::collection::vec(any::<u8>(), 0..100)) {
            let _ = Digest::read(&body);
            if let Ok(Compare { step: Step::Items(items), .. }) = Compare::read(&body) {
                prop_assert!(items.map(<[u8]>::len).sum::<usize>() <= body.len());
            }
        }
    }
}
