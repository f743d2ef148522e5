//! Compares two ways to decompress LZW data: our code, which calls the library `weezl` step by step and limits the
//! output, and a single unlimited call of that library. Also checks our compression against a simple textbook decoder.

use alloc::vec::Vec;

use weezl::decode::Decoder;
use weezl::{BitOrder, LzwStatus};

use super::bytes::Bytes;
use crate::wire::compress::{Compressor, DecompressError, steps_max};

/// Compresses and decompresses.
///
/// If the first byte is even, our code compresses the rest of the input. Then our code, the library `weezl` and a
/// textbook decoder each decompress the result. If the first byte is odd, the rest of the input is treated as LZW data,
/// which our code and the library decompress. Everything is done twice with the same coder, because a node reuses its
/// coder.
///
/// # Panics
///
/// If the results differ.
pub fn run(bytes: &[u8]) {
    let mut input = Bytes(bytes);
    let is_packed = input.flag();
    let mut coder = Compressor::default();
    for _ in 0..2 {
        if is_packed { packed(&mut coder, input.0) } else { plain(&mut coder, input.0) }
    }
}

fn packed(coder: &mut Compressor, packed: &[u8]) {
    let mut ours = Vec::new();
    let result = coder.decompress_lzw(packed, &mut ours, LEN_MAX);
    let library = library(packed);
    match result {
        Ok(()) => assert_eq!(library.as_ref(), Some(&ours), "of {packed:02x?}"),
        Err(DecompressError::TooLarge) => {
            assert!(library.is_some_and(|plain| plain.len() > LEN_MAX) || ours.len() > LEN_MAX, "{packed:02x?}");
        }
        // Unlike the library, we reject empty output. We also give up on data that clears the code table very often,
        // because such data causes a lot of work for little output.
        Err(error) => {
            assert!(library.is_none_or(|plain| plain.is_empty() || is_given_up(packed)), "{error:?} {packed:02x?}")
        }
    }
}

fn plain(coder: &mut Compressor, plain: &[u8]) {
    let mut packed = Vec::new();
    assert!(coder.compress_lzw(plain, &mut packed, usize::MAX), "there is no bound");
    let mut ours = Vec::new();
    match coder.decompress_lzw(&packed, &mut ours, plain.len()) {
        Ok(()) => assert_eq!(ours, plain),
        Err(error) => assert!(plain.is_empty(), "{error:?} of {packed:02x?}"),
    }
    assert_eq!(library(&packed).as_deref(), Some(plain));
    assert_eq!(textbook(&packed).as_deref(), Some(plain), "of {packed:02x?}");
}

/// Decompresses with the library, in a single call and without a limit. `None` if the data is malformed or has no end
/// code.
fn library(packed: &[u8]) -> Option<Vec<u8>> {
    Decoder::new(BitOrder::Lsb, 8).decode(packed).ok()
}

/// Whether our decompression gives up on this data, because it would take more than `steps_max` steps. A step ends
/// after 4096 bytes of output, or when the data clears the code table.
fn is_given_up(packed: &[u8]) -> bool {
    let mut decoder = Decoder::new(BitOrder::Lsb, 8);
    let mut input = packed;
    let mut steps = 0;
    let mut written = 0;
    loop {
        steps += 1;
        if steps > steps_max(packed.len(), written) {
            return true;
        }
        let step = decoder.decode_bytes(input, &mut [0; 4096]);
        input = &input[step.consumed_in..];
        written += step.consumed_out;
        if !matches!(step.status, Ok(LzwStatus::Ok)) {
            return false;
        }
    }
}

/// Decodes LZW as in GIF, lowest bits first: code 256 clears the table, 257 ends the data, and codes grow from 9 to 12
/// bits. `None` if no encoder would write this data.
fn textbook(packed: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    let mut table = Vec::<(usize, usize)>::new();
    let mut at = 0;
    let mut width = 9;
    // The start and the end of the previous code's bytes in `out`.
    let mut last: Option<(usize, usize)> = None;
    loop {
        let mut code = 0;
        for bit in 0..width {
            let byte = packed.get((at + bit) / 8)?;
            code |= usize::from(byte >> ((at + bit) % 8) & 1) << bit;
        }
        at += width;
        let start = out.len();
        match code {
            0..=255 => out.push(code as u8),
            CLEAR => {
                table.clear();
                width = 9;
                last = None;
                continue;
            }
            END => return Some(out),
            _ => {
                let (from, to) = match table.get(code - FIRST) {
                    Some(entry) => *entry,
                    // The code stands for the entry that is about to be added: the previous code's bytes, and the first
                    // of them again.
                    None if code - FIRST == table.len() => last.map(|(from, to)| (from, to + 1))?,
                    None => return None,
                };
                for index in from..to {
                    out.push(out[index]);
                }
            }
        }
        if let Some((from, to)) = last
            && table.len() < TABLE_MAX
        {
            // The new entry is the previous code's bytes and the byte after them, which are adjacent in the output.
            table.push((from, to + 1));
        }
        last = Some((start, out.len()));
        if table.len() + FIRST == 1 << width && width < 12 {
            width += 1;
        }
    }
}

const LEN_MAX: usize = 1 << 20;
const CLEAR: usize = 256;
const END: usize = 257;
const FIRST: usize = 258;
const TABLE_MAX: usize = 4096 - FIRST;
