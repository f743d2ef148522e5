//! Splits a stream of bytes into msgpack values. RPC messages have no length prefix, so the only way to find the end of
//! a message is to go through the values that it contains.
//!
//! A decoder would start again whenever more bytes arrive, which takes quadratic time. `rmp::decode::MessageLen` can
//! resume, but it panics if a value has an extension type.

use rmp::{Marker, decode as read};
use thiserror::Error;

/// Collects received bytes, and examines each of them only once.
#[derive(Debug)]
pub(crate) struct Framer {
    input: Vec<u8>,
    /// Where the current value starts in `input`.
    start: usize,
    /// Number of bytes of the current value that were already examined.
    len: usize,
    /// Number of values that are still to be examined until the outermost value is complete.
    pending: usize,
    /// For each list or map that is still open, the value of `pending` at which it ends.
    open: Vec<usize>,
    len_max: usize,
}

impl Framer {
    /// `len_max` is the length of the longest value that is accepted, in bytes.
    pub(crate) fn new(len_max: usize) -> Self {
        Self { input: Vec::new(), start: 0, len: 0, pending: 1, open: Vec::new(), len_max }
    }

    /// The bytes that were received but not yet taken. Append new bytes to them.
    pub(crate) fn input(&mut self) -> &mut Vec<u8> {
        self.input.drain(..core::mem::take(&mut self.start));
        &mut self.input
    }

    /// Takes the next value, which is still encoded. Returns `None` until it is complete.
    pub(crate) fn take(&mut self) -> Result<Option<Vec<u8>>, Malformed> {
        let input = &self.input[self.start..];
        while self.pending > 0 {
            let Some(token) = Token::read(input.get(self.len..).unwrap_or_default())? else { return Ok(None) };
            self.len = self.len.saturating_add(token.len);
            self.pending -= 1;
            self.open.push(self.pending);
            self.pending = self.pending.saturating_add(token.children);
            while self.open.pop_if(|end| *end == self.pending).is_some() {}
            // Each value that is still missing takes at least one byte.
            if self.len.saturating_add(self.pending) > self.len_max {
                return Err(Malformed::TooLong);
            }
            if self.open.len() > DEPTH_MAX {
                return Err(Malformed::TooDeep);
            }
        }

        let Some(value) = input.get(..self.len) else { return Ok(None) };
        self.start += core::mem::take(&mut self.len);
        self.pending = 1;
        Ok(Some(value.to_vec()))
    }
}

/// An encoded value, without the values that it contains.
pub(super) struct Token {
    /// In bytes, including the contents of a string.
    pub(super) len: usize,
    /// Number of items of a list, or of keys and values of a map.
    children: usize,
}

impl Token {
    /// Measures the token at the start of `bytes`. Returns `None` if the bytes that state its length are missing.
    pub(super) fn read(bytes: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some(&marker) = bytes.first() else { return Ok(None) };
        let rest = &mut &*bytes;
        // Each function from `rmp` accepts all markers of its case, so it fails only if bytes are missing.
        let sizes = match Marker::from_u8(marker) {
            Marker::Null | Marker::True | Marker::False | Marker::FixPos(_) | Marker::FixNeg(_) => Ok((1, 0)),
            Marker::U8 | Marker::I8 => Ok((2, 0)),
            Marker::U16 | Marker::I16 => Ok((3, 0)),
            Marker::U32 | Marker::I32 | Marker::F32 => Ok((5, 0)),
            Marker::U64 | Marker::I64 | Marker::F64 => Ok((9, 0)),
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
                read::read_str_len(rest).map(|len| (len, 0))
            }
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => read::read_bin_len(rest).map(|len| (len, 0)),
            Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => read::read_array_len(rest).map(|len| (0, len)),
            Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
                read::read_map_len(rest).map(|len| (0, len.saturating_mul(2)))
            }
            // The RPC protocol does not use msgpack's extension types.
            Marker::Ext8
            | Marker::Ext16
            | Marker::Ext32
            | Marker::FixExt1
            | Marker::FixExt2
            | Marker::FixExt4
            | Marker::FixExt8
            | Marker::FixExt16
            | Marker::Reserved => return Err(Malformed::Marker),
        };
        let Ok((unread, children)) = sizes else { return Ok(None) };
        let len = (bytes.len() - rest.len()).saturating_add(unread as usize);
        Ok(Some(Self { len, children: children as usize }))
    }
}

/// Why a value was rejected.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(crate) enum Malformed {
    #[error("not msgpack")]
    Marker,
    #[error("message too long")]
    TooLong,
    #[error("message nested too deeply")]
    TooDeep,
}

/// Maximum depth to which values may be nested. The most deeply nested message, the reply to `watch-members`, has five
/// levels.
const DEPTH_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn first(bytes: &[u8], len_max: usize) -> Result<Option<Vec<u8>>, Malformed> {
        let mut framer = Framer::new(len_max);
        framer.input().extend(bytes);
        framer.take()
    }

    #[test]
    fn frames_end_where_values_end_however_the_bytes_arrive() {
        let long = [&b"\x81\xa1k\x92\xc4\x01a\xda\x01\x2c"[..], &[b'x'; 300]].concat();
        let numbers =
            b"\xdc\0\x07\xff\xcc\x01\xd1\0\x01\xce\0\0\0\x01\xca\0\0\0\0\xd3\0\0\0\0\0\0\0\x01\xcb\0\0\0\0\0\0\0\0";
        let mut framer = Framer::new(1024);
        for value in [&long[..], b"\xc0", numbers, b"\x80", b"\xde\0\x01\x90\xc3"] {
            for byte in value {
                assert_eq!(framer.take(), Ok(None));
                framer.input().push(*byte);
            }
            assert_eq!(framer.take(), Ok(Some(value.to_vec())));
            assert_eq!(first(&[value, b"\x01"].concat(), 1024), Ok(Some(value.to_vec())));
        }
    }

    #[test]
    fn no_byte_is_examined_twice() {
        let mut framer = Framer::new(64);
        framer.input().extend(b"\x93\x01\x02");
        assert_eq!(framer.take(), Ok(None));
        framer.input().fill(0xc1); // Invalid, if it were read again.
        framer.input().push(3);
        assert_eq!(framer.take(), Ok(Some(b"\xc1\xc1\xc1\x03".to_vec())));
    }

    #[test]
    fn bounds_hold_before_anything_is_allocated() {
        let text = |len: usize| [&[0xd9, len as u8][..], &vec![b'x'; len]].concat();
        assert_eq!(first(&text(62), 64), Ok(Some(text(62))));
        assert_eq!(first(&text(63)[..2], 64), Err(Malformed::TooLong));
        assert_eq!(first(b"\xdf\xff\xff\xff\xff", 64), Err(Malformed::TooLong));
        assert_eq!(first(b"\xc1", 64), Err(Malformed::Marker));
        assert_eq!(first(b"\x91\xc7", 64), Err(Malformed::Marker));
        let nested = |depth: usize| [&vec![0x91; depth][..], &[0xc0]].concat();
        let twice = [&b"\x92"[..], &nested(DEPTH_MAX - 1), &nested(DEPTH_MAX - 1)].concat();
        assert_eq!(first(&twice, 64), Ok(Some(twice)));
        assert_eq!(first(&nested(DEPTH_MAX + 1), 64), Err(Malformed::TooDeep));
    }
}
