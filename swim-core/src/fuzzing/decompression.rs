//! Fuzzes decompression with an output limit, for LZW and LZ4.

use alloc::vec::Vec;

use super::bytes::Bytes;
use crate::wire::compress::{Compressor, DecompressError, unpack_message};

/// Decompresses arbitrary bytes.
///
/// The first byte modulo 3 selects the format: 0 for LZW, 1 for LZ4 (the decompressed length, then one block), 2 for
/// Serf's compress message. The next two bytes, little endian, are the output limit (the ceiling). The rest is the
/// compressed data.
///
/// # Panics
///
/// If the output is empty or exceeds the ceiling; if the memory used is out of proportion to the ceiling; if
/// decompression changes what the output buffer already contained; if another ceiling that is high enough gives a
/// different output; if a ceiling one byte too low is not enforced; if the output does not survive compression and
/// decompression.
pub fn run(bytes: &[u8]) {
    let mut input = Bytes(bytes);
    let how = input.u8() % 3;
    let ceiling = usize::from(input.u16());
    let packed = input.0;
    let mut coder = Compressor::default();
    let mut decompress = |len_max: usize| {
        let mut out = KEPT.to_vec();
        let result = match how {
            0 => coder.decompress_lzw(packed, &mut out, len_max),
            1 => coder.decompress_lz4(packed, &mut out, len_max),
            _ => unpack_message(&mut coder, packed, &mut out, len_max),
        };
        assert!(out.starts_with(KEPT), "what was there before has changed");
        // The buffer may be larger than the output: the decoders request room one page at a time, and a growing vector
        // doubles its capacity.
        let most = 2 * (KEPT.len() + len_max + PAGE + 1);
        assert!(out.capacity() <= most, "{} bytes of memory for at most {len_max}", out.capacity());
        result.map(|()| out.split_off(KEPT.len()))
    };

    let plain = match decompress(ceiling) {
        Ok(plain) => plain,
        Err(DecompressError::TooLarge) => {
            assert_ne!(decompress(0), Err(DecompressError::Unsupported));
            return;
        }
        Err(_) => return,
    };
    assert!((1..=ceiling).contains(&plain.len()), "{} bytes, at most {ceiling} were allowed", plain.len());
    assert_eq!(decompress(plain.len()).as_ref(), Ok(&plain), "the ceiling is exactly its length");
    assert_eq!(decompress(plain.len() - 1), Err(DecompressError::TooLarge), "one byte less");
    assert_eq!(decompress(ceiling + 1).as_ref(), Ok(&plain), "one byte more");
    let mut lzw = Vec::new();
    let mut lz4 = Vec::new();
    assert!(coder.compress_lzw(&plain, &mut lzw, usize::MAX) && coder.compress_lz4(&plain, &mut lz4, usize::MAX));
    let mut out = Vec::new();
    assert_eq!(coder.decompress_lzw(&lzw, &mut out, plain.len()), Ok(()));
    assert_eq!(out, plain, "by way of LZW");
    out.clear();
    assert_eq!(coder.decompress_lz4(&lz4, &mut out, plain.len()), Ok(()));
    assert_eq!(out, plain, "by way of LZ4");
}

const KEPT: &[u8] = b"kept";
const PAGE: usize = 4096;
