//! Compression: the GIF variant of LZW in Serf's wire format, and LZ4 blocks in the native one.
//!
//! ```text
//! Serf:    09 map{Algo: 0, Buf: lzw}                     (memberlist: util.go, compress)
//! native:  plain_len(u32 BE) lz4-block                   announced by a flag of the envelope
//! ```

#[cfg(feature = "compression")]
use alloc::boxed::Box;
use alloc::vec::Vec;

use super::bytes::Bytes;
use super::codec::MessageError;
use super::message::kind;
use super::msgpack::{self, Field, Kind, Value, field};
use super::reader::Reader;

/// Encoders and decoders. They are created on first use and then kept, so that a node in a steady state allocates
/// nothing.
#[derive(Default)]
pub(crate) struct Compressor {
    #[cfg(feature = "compression")]
    encoder: Option<weezl::encode::Encoder>,
    #[cfg(feature = "compression")]
    decoder: Option<weezl::decode::Decoder>,
    #[cfg(feature = "compression")]
    table: Option<Box<lz4_flex::block::CompressTable>>,
}

impl core::fmt::Debug for Compressor {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Compressor").finish_non_exhaustive()
    }
}

/// Why data could not be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecompressError {
    /// The data is invalid, or decompresses to nothing.
    Malformed,
    /// The result would be longer than the limit.
    #[cfg_attr(not(feature = "compression"), expect(dead_code, reason = "nothing is decompressed"))]
    TooLarge,
    /// The algorithm is unknown, or this build does not have the feature `compression`.
    Unsupported,
}

#[cfg(feature = "compression")]
impl Compressor {
    /// Compresses `plain` with LZW, and appends the result if it has at most `len_max` bytes. Otherwise, leaves `out`
    /// unchanged and returns false.
    pub(crate) fn compress_lzw(&mut self, plain: &[u8], out: &mut Vec<u8>, len_max: usize) -> bool {
        use weezl::{BitOrder, LzwStatus, encode::Encoder};

        let encoder = self.encoder.get_or_insert_with(|| Encoder::new(BitOrder::Lsb, 8));
        encoder.reset();
        encoder.finish();
        let start = out.len();
        let mut input = plain;
        let mut written = start;
        loop {
            let room = CHUNK.min(len_max.saturating_sub(written.saturating_sub(start)));
            out.resize(written.saturating_add(room), 0);
            let step = encoder.encode_bytes(input, out.get_mut(written..).unwrap_or_default());
            input = input.get(step.consumed_in..).unwrap_or_default();
            written = written.saturating_add(step.consumed_out);
            match step.status {
                Ok(LzwStatus::Done) => {
                    out.truncate(written);
                    return true;
                }
                // The compressed data would be longer than `len_max`.
                Ok(_) if room == 0 || (step.consumed_in == 0 && step.consumed_out == 0) => break,
                Ok(_) => {}
                Err(_) => break,
            }
        }
        out.truncate(start);
        false
    }

    /// Decompresses the LZW data in `packed` and appends the result. Fails if the result is empty or longer than
    /// `len_max` bytes.
    pub(crate) fn decompress_lzw(
        &mut self,
        packed: &[u8],
        out: &mut Vec<u8>,
        len_max: usize,
    ) -> Result<(), DecompressError> {
        use weezl::{BitOrder, LzwStatus, decode::Decoder};

        let decoder = self.decoder.get_or_insert_with(|| Decoder::new(BitOrder::Lsb, 8));
        decoder.reset();
        let start = out.len();
        let mut input = packed;
        let mut written = start;
        let mut steps = 0_usize;
        loop {
            steps = steps.saturating_add(1);
            if steps > steps_max(packed.len(), written.saturating_sub(start)) {
                return Err(DecompressError::Malformed);
            }
            // Allow one byte past the limit, to tell "too large" from "just fits".
            let room = CHUNK.min(len_max.saturating_add(1).saturating_sub(written.saturating_sub(start)));
            out.resize(written.saturating_add(room), 0);
            let step = decoder.decode_bytes(input, out.get_mut(written..).unwrap_or_default());
            input = input.get(step.consumed_in..).unwrap_or_default();
            written = written.saturating_add(step.consumed_out);
            let len = written.saturating_sub(start);
            if len > len_max {
                return Err(DecompressError::TooLarge);
            }
            match step.status {
                Ok(LzwStatus::Done) if len == 0 => return Err(DecompressError::Malformed),
                Ok(LzwStatus::Done) => {
                    out.truncate(written);
                    return Ok(());
                }
                // Continue even if the step consumed and produced nothing: the decoder may have processed a code that
                // only clears its table.
                Ok(LzwStatus::Ok) => {}
                // The data ends before the code that marks its end.
                Ok(LzwStatus::NoProgress) | Err(_) => return Err(DecompressError::Malformed),
            }
        }
    }

    /// Compresses `plain` with LZ4, and appends the length of `plain` and the compressed block if both together have at
    /// most `len_max` bytes. Otherwise, leaves `out` unchanged and returns false.
    pub(crate) fn compress_lz4(&mut self, plain: &[u8], out: &mut Vec<u8>, len_max: usize) -> bool {
        use lz4_flex::block::{CompressTable, compress_into_with_table, get_maximum_output_size};

        let start = out.len();
        let Ok(plain_len) = u32::try_from(plain.len()) else { return false };
        out.extend_from_slice(&plain_len.to_be_bytes());
        let at = out.len();
        out.resize(at.saturating_add(get_maximum_output_size(plain.len())), 0);
        // For a short input, do not reuse the hash table of a long one: that table is larger, which makes compression
        // slower.
        let is_long = plain.len() >= usize::from(u16::MAX);
        let table = self.table.take().filter(|table| is_long || matches!(**table, CompressTable::Small(_)));
        let table = self.table.insert(table.unwrap_or_else(|| Box::new(CompressTable::small())));
        let written = compress_into_with_table(plain, out.get_mut(at..).unwrap_or_default(), table);
        let fits = written.ok().map(|len| at.saturating_add(len)).filter(|end| end.saturating_sub(start) <= len_max);
        out.truncate(fits.unwrap_or(start));
        fits.is_some()
    }

    /// Decompresses `packed`, which consists of a length and an LZ4 block, and appends the result. Fails if the result
    /// is empty or longer than `len_max` bytes.
    pub(crate) fn decompress_lz4(
        &self,
        packed: &[u8],
        out: &mut Vec<u8>,
        len_max: usize,
    ) -> Result<(), DecompressError> {
        let (plain_len, block) = packed.split_first_chunk::<LZ4_HEAD>().ok_or(DecompressError::Malformed)?;
        let plain_len = usize::try_from(u32::from_be_bytes(*plain_len)).unwrap_or(usize::MAX);
        if plain_len > len_max {
            return Err(DecompressError::TooLarge);
        }
        // One byte of an LZ4 block adds at most `LZ4_EXPANSION_MAX` bytes of output. So data that announces more is
        // invalid. This check keeps the allocated memory in proportion to the received bytes.
        if plain_len == 0 || plain_len > block.len().saturating_mul(LZ4_EXPANSION_MAX) {
            return Err(DecompressError::Malformed);
        }
        let start = out.len();
        out.resize(start.saturating_add(plain_len), 0);
        match lz4_flex::block::decompress_into(block, out.get_mut(start..).unwrap_or_default()) {
            Ok(len) if len == plain_len => Ok(()),
            Ok(_) | Err(_) => Err(DecompressError::Malformed),
        }
    }
}

#[cfg(not(feature = "compression"))]
#[expect(clippy::unused_self, clippy::needless_pass_by_ref_mut, reason = "the shape of the real one")]
impl Compressor {
    pub(crate) const fn compress_lzw(&mut self, _plain: &[u8], _out: &mut Vec<u8>, _len_max: usize) -> bool {
        false
    }

    pub(crate) const fn decompress_lzw(&mut self, _: &[u8], _: &mut Vec<u8>, _: usize) -> Result<(), DecompressError> {
        Err(DecompressError::Unsupported)
    }

    pub(crate) const fn compress_lz4(&mut self, _plain: &[u8], _out: &mut Vec<u8>, _len_max: usize) -> bool {
        false
    }

    pub(crate) const fn decompress_lz4(&self, _: &[u8], _: &mut Vec<u8>, _: usize) -> Result<(), DecompressError> {
        Err(DecompressError::Unsupported)
    }
}

/// Decompresses the body of a Serf compress message and appends the result. Fails if the result is empty or longer than
/// `len_max` bytes.
pub(crate) fn unpack_message(
    compressor: &mut Compressor,
    body: &[u8],
    out: &mut Vec<u8>,
    len_max: usize,
) -> Result<(), DecompressError> {
    let (algorithm, packed) = read_message(&mut Reader::new(body)).map_err(|_| DecompressError::Malformed)?;
    if algorithm != LZW {
        return Err(DecompressError::Unsupported);
    }
    compressor.decompress_lzw(&packed, out, len_max)
}

/// Reads the body of a compress message: the number of the algorithm and the compressed bytes.
fn read_message<'a>(reader: &mut Reader<'a>) -> Result<(u8, Bytes<'a>), MessageError> {
    let [algorithm, compressed] = msgpack::read(&COMPRESS, reader)?;
    Ok((algorithm.unsigned()?, compressed.bytes().unwrap_or_default()))
}

/// Appends a Serf compress message that contains LZW data.
pub(crate) fn write_message(packed: &[u8], out: &mut Vec<u8>) {
    out.push(kind::COMPRESS);
    msgpack::write(&COMPRESS, &[Value::from(u32::from(LZW)), Value::Raw(packed)], out);
}

/// Number of bytes that [`write_message`] adds to the compressed data.
pub(crate) const fn message_overhead(packed_len: usize) -> usize {
    match packed_len {
        0..32 => 13,
        32..0x1_0000 => 15,
        _ => 17,
    }
}

const COMPRESS: [Field; 2] = [field("Algo", 0, Kind::Unsigned), field("Buf", 1, Kind::Bytes)];

/// The number that stands for LZW in Serf's compress messages. Serf has no other algorithm.
const LZW: u8 = 0;
/// Maximum number of steps of the LZW decoder for an input and an output of these lengths. A step ends when its output
/// space is full, or at a code that clears the decoder's table. Encoders write such a code at the start and then about
/// once per 5000 bytes of compressed data, so their data needs at most about half of the allowed steps. Rebuilding the
/// cleared table is expensive: without this limit, the longest allowed stream message would take ten seconds to
/// decompress if it consisted only of such codes.
#[cfg(feature = "compression")]
pub(crate) const fn steps_max(packed_len: usize, plain_len: usize) -> usize {
    8_usize.saturating_add(packed_len / 1024).saturating_add(plain_len / 2048)
}

/// Maximum number of bytes by which the output buffer of an encoder or decoder grows at a time. The buffer grows in
/// small steps so that its size depends on the actual output, and not on the limit.
#[cfg(feature = "compression")]
const CHUNK: usize = 4096;
/// Length in bytes of the field in front of an LZ4 block. The field contains the decompressed length of the block.
#[cfg(feature = "compression")]
const LZ4_HEAD: usize = 4;
/// Maximum number of bytes to which one byte of an LZ4 block can decompress.
#[cfg(feature = "compression")]
const LZ4_EXPANSION_MAX: usize = 255;

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may fail")]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_whole() {
        assert!(msgpack::tests::is_sorted_and_whole(&COMPRESS));
        assert_eq!(read_message(&mut Reader::new(b"\x92\x00\xa3buf")), Ok((0, Bytes::from(&b"buf"[..]))));
    }

    #[test]
    fn overheads() {
        for len in [0, 1, 31, 32, 255, 256, 65535, 65536, 100_000] {
            let packed = alloc::vec![1; len];
            let mut out = Vec::new();
            write_message(&packed, &mut out);
            assert_eq!(out.len(), message_overhead(len) + len, "{len}");
            let mut reader = Reader::new(&out[1..]);
            assert_eq!(read_message(&mut reader).unwrap().1.len(), len);
        }
    }

    #[test]
    fn other_algorithms_and_other_things() {
        #[rustfmt::skip]
        let table: [(&[u8], DecompressError); 5] = [
            (b"\x82\xa4Algo\x01\xa3Buf\xa2xy", DecompressError::Unsupported),
            (b"\x82\xa4Algo\x00\xa3Buf\xa2x",  DecompressError::Malformed),
            (b"\x82\xa4Algo\xff\xa3Buf\xa1x",  DecompressError::Malformed),
            (b"\x82\xa4Algo\x00\xa3Buf\x07",   DecompressError::Malformed),
            (b"",                               DecompressError::Malformed),
        ];
        for (body, error) in table {
            let unpacked = unpack_message(&mut Compressor::default(), body, &mut Vec::new(), 100);
            assert_eq!(unpacked, Err(error), "{body:x?}");
        }
    }

    #[cfg(feature = "compression")]
    mod coded {
        use alloc::vec;

        use super::*;

        fn samples() -> Vec<Vec<u8>> {
            let mut samples = Vec::from([b"x".to_vec(), alloc::vec![b'a'; 100_000]]);
            let mut x = 1_u32;
            for len in [254, 255, 256, 3838, 5000, 70_000] {
                let mut noise = Vec::new();
                for _ in 0..len {
                    x = x.wrapping_mul(1_103_515_245).wrapping_add(12345);
                    noise.push((x >> 16) as u8 & 0x3f);
                }
                samples.push(noise);
            }
            samples
        }

        #[test]
        fn round_trips_and_bounds() {
            let mut coder = Compressor::default();
            for plain in samples() {
                let mut packed = Vec::new();
                assert!(coder.compress_lzw(&plain, &mut packed, usize::MAX));
                let mut out = b"kept".to_vec();
                coder.decompress_lzw(&packed, &mut out, plain.len()).unwrap();
                assert_eq!(out[4..], plain);
                let mut out = Vec::new();
                let short = coder.decompress_lzw(&packed, &mut out, plain.len() - 1);
                assert_eq!(short, Err(DecompressError::TooLarge));
                for cut in [0, 1, packed.len() / 2, packed.len() - 1] {
                    let cut = coder.decompress_lzw(&packed[..cut], &mut Vec::new(), usize::MAX);
                    assert_eq!(cut, Err(DecompressError::Malformed));
                }
                let mut again = b"kept".to_vec();
                assert!(coder.compress_lzw(&plain, &mut again, packed.len()));
                assert_eq!(again[4..], packed);
                again.truncate(4);
                assert!(!coder.compress_lzw(&plain, &mut again, packed.len() - 1));
                assert_eq!(again, b"kept");

                let mut packed = Vec::new();
                assert!(coder.compress_lz4(&plain, &mut packed, usize::MAX));
                let mut out = b"kept".to_vec();
                coder.decompress_lz4(&packed, &mut out, plain.len()).unwrap();
                assert_eq!(out[4..], plain);
                let short = coder.decompress_lz4(&packed, &mut Vec::new(), plain.len() - 1);
                assert_eq!(short, Err(DecompressError::TooLarge));
                assert!(!coder.compress_lz4(&plain, &mut again, packed.len() - 1));
                assert_eq!(again, b"kept");
                packed[3] = packed[3].wrapping_add(1);
                assert_eq!(coder.decompress_lz4(&packed, &mut Vec::new(), usize::MAX), Err(DecompressError::Malformed));
            }
        }

        /// Packs LZW codes into bytes, lowest bits first. Each code has the width that a decoder expects at its
        /// position.
        fn codes(codes: &[u32]) -> Vec<u8> {
            let mut bits = Vec::new();
            let mut width = 9;
            let mut table = None;
            for &code in codes {
                bits.extend((0..width).map(|bit| code >> bit & 1 == 1));
                // The first code after a clear code adds nothing to the table.
                table = if code == 256 {
                    None
                } else {
                    Some(table.map_or(258, |len: u32| len.saturating_add(1).min(4096)))
                };
                width = match table {
                    Some(len @ 512..) => len.ilog2().clamp(9, 11).saturating_add(1),
                    Some(_) | None => 9,
                };
            }
            let byte = |bits: &[bool]| bits.iter().rev().fold(0, |byte, bit| byte << 1 | u8::from(*bit));
            bits.chunks(8).map(byte).collect()
        }

        /// The code that clears the table may occur several times in a row. No known encoder writes this, but Go's
        /// decoder accepts it, so ours must do so, too. Near the end of the data, our decoder may come to this code
        /// when it has already read all input. Decoding the code then consumes and produces nothing, which must not
        /// count as an error.
        #[test]
        fn a_table_cleared_again() {
            let literals: Vec<u32> = (0..CHUNK as u32).map(|n| n * 7 % 256).collect();
            let plain: Vec<u8> = literals.iter().map(|code| *code as u8).collect();
            for clears in [0, 1, 2, 3] {
                let packed = codes(&[&[256], &literals[..], &vec![256; clears], &[257]].concat());
                let mut out = Vec::new();
                assert_eq!(Compressor::default().decompress_lzw(&packed, &mut out, 2 * CHUNK), Ok(()), "{clears}");
                assert_eq!(out, plain, "{clears}");
            }
            let empty = codes(&[256, 256, 256, 256, 256, 257]);
            let nothing = Compressor::default().decompress_lzw(&empty, &mut Vec::new(), 100);
            assert_eq!(nothing, Err(DecompressError::Malformed));
            let some = |clears| {
                let packed = codes(&[&vec![256; clears], &[120, 257][..]].concat());
                let mut out = Vec::new();
                Compressor::default().decompress_lzw(&packed, &mut out, 100).map(|()| out)
            };
            assert_eq!(some(7), Ok(b"x".to_vec()));
            // Data with eight or more clear codes is refused. These codes are expensive to decode, and no real message
            // of this length has so many.
            assert_eq!((some(8), some(100_000)), (Err(DecompressError::Malformed), Err(DecompressError::Malformed)));
        }

        /// Random data makes the encoder clear its table most often. The result can still be decompressed.
        #[test]
        fn a_table_filled_again_and_again() {
            let mut x = 1_u64;
            let noise: Vec<u8> = (0..2_000_000)
                .map(|_| {
                    x = x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                    (x >> 56) as u8
                })
                .collect();
            let mut coder = Compressor::default();
            let mut packed = Vec::new();
            let mut out = Vec::new();
            assert!(coder.compress_lzw(&noise, &mut packed, usize::MAX));
            assert_eq!(coder.decompress_lzw(&packed, &mut out, noise.len()), Ok(()));
            assert!(out == noise);
        }

        #[test]
        fn nothing_inside_is_an_error() {
            let mut coder = Compressor::default();
            let mut out = Vec::new();
            assert!(coder.compress_lzw(b"", &mut out, 100));
            assert_eq!(coder.decompress_lzw(&out, &mut Vec::new(), 100), Err(DecompressError::Malformed));
            assert_eq!(coder.decompress_lz4(&[0, 0, 0, 0, 0], &mut Vec::new(), 100), Err(DecompressError::Malformed));
            out.clear();
            let announced = coder.decompress_lz4(&[0, 255, 255, 255, 0], &mut out, usize::MAX);
            assert_eq!(announced, Err(DecompressError::Malformed));
            assert!(out.capacity() < 1000, "{} bytes were taken for what cannot come", out.capacity());
        }

        proptest::proptest! {
            #[test]
            fn arbitrary_bytes_are_bounded(packed: Vec<u8>) {
                let mut coder = Compressor::default();
                let mut out = Vec::new();
                if coder.decompress_lzw(&packed, &mut out, 1000).is_ok() {
                    assert!((1..=1000).contains(&out.len()));
                }
                out.clear();
                if coder.decompress_lz4(&packed, &mut out, 1000).is_ok() {
                    assert!((1..=1000).contains(&out.len()));
                }
                let _ = unpack_message(&mut coder, &packed, &mut out, 1000);
            }
        }
    }
}
