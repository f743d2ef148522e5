//! Segments: the datagrams that carry streams if there is no TCP (docs/wire-format.md, "Segments").
//!
//! Like those of TCP, they have no label and are not encrypted, but the frames in the stream do and are. So anyone can
//! forge one. Integers are big-endian.
//!
//! ```text
//! +----+---------+--------+------+--------+----------+-------------+---------+-----------+------+
//! | f6 | version | crc(4) | kind | key(8) | token(8) | expected(4) | held(8) | number(4) | data |
//! +----+---------+--------+------+--------+----------+-------------+---------+-----------+------+
//! ```

use alloc::vec::Vec;

use crate::wire::checksum::{self, crc32};
use crate::wire::errors::DatagramError;
use crate::wire::reader::{Reader, Truncated};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment<'a> {
    pub(crate) kind: Kind,
    /// The end of the stream that the segment is for.
    pub(crate) key: Key,
    /// What the acceptor has offered. It proves that the dialler receives datagrams at its address.
    pub(crate) token: u64,
    pub(crate) ack: Ack,
    /// The place of `data` in the stream, counted in segments from 1. In an `End`, the place after the last one.
    pub(crate) number: u32,
    pub(crate) data: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Asks for a token. It has the number 0.
    Open = 0,
    /// Answers an `Open` with a token.
    Offer = 1,
    /// Without data, it is only an ack.
    Data = 2,
    /// The sender has forgotten the stream. It does not repeat this, but answers any later `Data` with another `End`.
    End = 3,
}

/// Names one end of a stream. The dialler draws an even number for its end, and the acceptor has the next odd one. The
/// two differ so that a node can dial itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(pub(crate) u64);

/// Which segments the sender of the ack has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ack {
    /// The number of the first segment that it lacks.
    pub(crate) expected: u32,
    /// Bit n is set if it has segment `expected + n`.
    pub(crate) held: u64,
}

impl<'a> Segment<'a> {
    /// A segment that has no data and acknowledges nothing.
    pub(crate) const fn bare(kind: Kind, key: Key, token: u64) -> Self {
        Self { kind, key, token, ack: Ack { expected: 0, held: 0 }, number: 0, data: &[] }
    }

    /// Whether the datagram claims to be a segment. No packet of either wire format does.
    #[inline]
    pub(crate) fn has_mark(datagram: &[u8]) -> bool {
        datagram.first() == Some(&MARK)
    }

    pub(crate) fn read(datagram: &'a [u8]) -> Result<Self, DatagramError> {
        let truncated = |Truncated| DatagramError::Garbage;
        let mut reader = Reader::new(datagram);
        // A later version may change all that follows its number.
        match reader.array().map_err(truncated)? {
            PREFIX => {}
            [MARK, _] => return Err(DatagramError::Unsupported),
            _ => return Err(DatagramError::Garbage),
        }
        if reader.array().map_err(truncated)? != crc32(&[&PREFIX, reader.rest()]) {
            return Err(DatagramError::Checksum);
        }

        let kind = Kind::of(reader.u8().map_err(truncated)?).ok_or(DatagramError::Unsupported)?;
        let segment = Self::read_fields(kind, reader).map_err(truncated)?;
        if segment.data.len() > DATA_MAX {
            return Err(DatagramError::TooLarge);
        }
        Ok(segment)
    }

    /// Replaces the contents of `buf` with the datagram.
    pub(crate) fn write(&self, buf: &mut Vec<u8>) {
        buf.clear();
        buf.extend_from_slice(&PREFIX);
        buf.extend_from_slice(&[0; checksum::LEN]);
        buf.push(self.kind as u8);
        buf.extend_from_slice(&self.key.0.to_be_bytes());
        buf.extend_from_slice(&self.token.to_be_bytes());
        buf.extend_from_slice(&self.ack.expected.to_be_bytes());
        buf.extend_from_slice(&self.ack.held.to_be_bytes());
        buf.extend_from_slice(&self.number.to_be_bytes());
        buf.extend_from_slice(self.data);
        fill_in_checksum(buf);
    }

    fn read_fields(kind: Kind, mut reader: Reader<'a>) -> Result<Self, Truncated> {
        Ok(Self {
            kind,
            key: Key(reader.u64()?),
            token: reader.u64()?,
            ack: Ack { expected: reader.u32()?, held: reader.u64()? },
            number: reader.u32()?,
            data: reader.rest(),
        })
    }
}

/// A datagram that only a node with [`Transport::UdpOnly`](crate::Transport::UdpOnly) answers. That node keeps no state
/// about it.
pub fn knock() -> Vec<u8> {
    let mut datagram = Vec::new();
    Segment::bare(Kind::Open, Key(0), 0).write(&mut datagram);
    datagram
}

/// Whether `datagram` is the answer to a [`knock`].
pub fn answers_knock(datagram: &[u8]) -> bool {
    Segment::read(datagram).is_ok_and(|segment| segment.kind == Kind::Offer)
}

impl Kind {
    fn of(byte: u8) -> Option<Self> {
        [Self::Open, Self::Offer, Self::Data, Self::End].into_iter().find(|kind| *kind as u8 == byte)
    }
}

impl Key {
    pub(crate) const fn of_dialler(random: u64) -> Self {
        Self(random & !1)
    }

    pub(crate) const fn other_end(self) -> Self {
        Self(self.0 ^ 1)
    }
}

impl Ack {
    pub(crate) fn covers(self, number: u32) -> bool {
        let Some(ahead) = number.checked_sub(self.expected) else { return true };
        self.held.checked_shr(ahead).is_some_and(|bits| bits & 1 == 1)
    }
}

/// Writes the checksum of a segment into its place.
pub(crate) fn fill_in_checksum(datagram: &mut [u8]) {
    if let Some((prefix, rest)) = datagram.split_first_chunk_mut::<2>()
        && let Some((crc, rest)) = rest.split_first_chunk_mut()
    {
        *crc = crc32(&[prefix, rest]);
    }
}

const MARK: u8 = 0xf6;
const VERSION: u8 = 1;
const PREFIX: [u8; 2] = [MARK, VERSION];
/// The length of a segment without data.
pub(crate) const HEADER_LEN: usize = 39;
/// A segment has at most 508 bytes, which pass wherever the MTU is at least 536. So it needs no path discovery.
pub(crate) const DATA_MAX: usize = 508 - HEADER_LEN;
/// How many segments, from the first that the receiver lacks, an ack can describe. A sender stays within this span.
pub(crate) const SPAN: u32 = u64::BITS;

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may panic")]
mod tests {
    use super::*;

    const EXAMPLE: Segment<'static> = Segment {
        kind: Kind::Data,
        key: Key(0x11),
        token: 0x23,
        ack: Ack { expected: 4, held: 0b110 },
        number: 7,
        data: b"hi",
    };

    fn written(segment: Segment<'_>) -> Vec<u8> {
        let mut datagram = alloc::vec![9; 3];
        segment.write(&mut datagram);
        datagram
    }

    /// The example in docs/wire-format.md. Its checksum is from zlib.
    #[test]
    fn the_bytes_are_those_of_the_specification() {
        let bytes =
            b"\xf6\x01\xd3\x69\xba\xde\x02\0\0\0\0\0\0\0\x11\0\0\0\0\0\0\0\x23\0\0\0\x04\0\0\0\0\0\0\0\x06\0\0\0\x07hi";
        assert_eq!(written(EXAMPLE), bytes);
        assert_eq!(Segment::read(bytes), Ok(EXAMPLE));
        assert_eq!(written(Segment { data: &[], ..EXAMPLE }).len(), HEADER_LEN);
    }

    #[test]
    fn what_is_refused() {
        type Change = fn(&mut Vec<u8>);
        #[rustfmt::skip]
        let table: [(Change, bool, Result<(), DatagramError>); 8] = [
            // change                                          new checksum
            (|it| it.resize(HEADER_LEN + DATA_MAX, 0),         true,  Ok(())),
            (|it| it.resize(HEADER_LEN + DATA_MAX + 1, 0),     true,  Err(DatagramError::TooLarge)),
            (|it| it.truncate(HEADER_LEN - 1),                 true,  Err(DatagramError::Garbage)),
            (|it| it.truncate(1),                              false, Err(DatagramError::Garbage)),
            (|it| it[0] = 0xf5,                                true,  Err(DatagramError::Garbage)),
            (|it| it[1] = 2,                                   false, Err(DatagramError::Unsupported)),
            (|it| it[6] = 4,                                   true,  Err(DatagramError::Unsupported)),
            (|it| it[40] ^= 1,                                 false, Err(DatagramError::Checksum)),
        ];
        for (row, (change, has_new_checksum, expected)) in table.into_iter().enumerate() {
            let mut datagram = written(EXAMPLE);
            change(&mut datagram);
            if has_new_checksum {
                fill_in_checksum(&mut datagram);
            }
            assert_eq!(Segment::read(&datagram).map(drop), expected, "row {row}");
        }
    }

    #[test]
    fn an_ack_covers_all_before_the_gap_and_what_is_held() {
        let ack = Ack { expected: 4, held: 0b110 | 1 << 63 };
        assert_eq!(Vec::from_iter((0..200).filter(|number| ack.covers(*number))), [0, 1, 2, 3, 5, 6, 67]);
    }
}
