//! The native format of datagrams. In the layout below, the label in brackets is optional, and the part in braces is
//! encrypted. The frames of streams have similar headers: see `frames/native.rs`.
//!
//! ```text
//! [f4 size label] f5 flags nonce(24) { content } tag(16)                     sealed
//! [f4 size label] f5 flags crc(4) content                                    not sealed
//! content: message or compound, or plain_len(4) and its LZ4 block
//! flags: bits 0–3 version (1), 4 sealed, 5 lz4, 6 crc32, 7 must be 0
//! ```

use alloc::vec::Vec;
use core::ops::Range;

use super::{DATAGRAM_PLAIN_MAX, DatagramError, KIND_MAX, Opened, Places, datagram_plain_max, set};
use crate::wire::Config;
use crate::wire::checksum::{self, crc32};
use crate::wire::cipher::{self, Aad, Nonce};
use crate::wire::compress::Compressor;
use crate::wire::label::Label;

/// Unwraps a datagram whose label header has been removed: checks the flags, and then decrypts the rest or verifies its
/// checksum. The content may still be compressed.
pub(super) fn open<'a>(config: &Config, inner: &'a mut [u8]) -> Result<Opened<'a>, DatagramError> {
    let flags = check_head(config, inner)?;
    let (head, body) = inner.split_at_mut_checked(HEAD_LEN).ok_or(DatagramError::Garbage)?;
    let content = open_body(config, flags, head, &[], body)?;
    let content = body.get(content).unwrap_or_default();
    Ok(Opened { content, sealed: flags & FLAG_SEALED != 0, lz4: flags & FLAG_LZ4 != 0 })
}

/// Checks the first two bytes of `inner`: the byte `f5`, which marks the native wire format, and the flags. Returns the
/// flags.
pub(in crate::wire) fn check_head(config: &Config, inner: &[u8]) -> Result<u8, DatagramError> {
    match *inner {
        [] => Err(DatagramError::Empty),
        [first, ..] if first <= KIND_MAX => Err(DatagramError::ForeignWire),
        [MARK, flags, ..] => {
            let sealed = flags & FLAG_SEALED != 0;
            if flags & FLAGS_VERSION != VERSION || flags & FLAGS_UNKNOWN != 0 {
                Err(DatagramError::Unsupported)
            } else if sealed && config.keyring.is_empty() {
                Err(DatagramError::SealedWithoutKeys)
            } else if !sealed && config.demands_encryption() {
                Err(DatagramError::NotSealed)
            } else if sealed == (flags & FLAG_CRC != 0) {
                // The flags must announce either encryption or a checksum. Here they announce both or neither.
                Err(DatagramError::Checksum)
            } else {
                Ok(flags)
            }
        }
        [_, ..] => Err(DatagramError::Garbage),
    }
}

/// Decrypts `body`, or verifies its checksum if it is not encrypted. Returns the range of the content in `body`.
///
/// `head` is everything from the byte `f5` up to `body`. `tail` is additional data, which is covered by the
/// authentication tag of the encryption, but not by the checksum.
pub(in crate::wire) fn open_body(
    config: &Config,
    flags: u8,
    head: &[u8],
    tail: &[u8],
    body: &mut [u8],
) -> Result<Range<usize>, DatagramError> {
    if flags & FLAG_SEALED != 0 {
        return config.with_labels(|label| {
            let mut aad = aad(label);
            aad.push(head);
            aad.push(tail);
            Ok(cipher::open_native(&config.keyring, aad.as_bytes(), body)?)
        });
    }
    let (crc, content) = body.split_first_chunk::<{ checksum::LEN }>().ok_or(DatagramError::Checksum)?;
    if crc32(&[head, content]) != *crc {
        return Err(DatagramError::Checksum);
    }
    Ok(checksum::LEN..body.len())
}

/// Writes the byte `f5` and the flags, and reserves room for the nonce or, without encryption, for the checksum.
/// Returns the offset of the reserved room.
pub(super) fn begin(buf: &mut Vec<u8>, sealing: bool) -> usize {
    buf.extend_from_slice(&[MARK, VERSION]);
    let seal_at = buf.len();
    if sealing {
        cipher::begin_native(buf);
    } else {
        buf.extend_from_slice(&[0; checksum::LEN]);
    }
    seal_at
}

/// Compresses the content of a datagram with LZ4 if that makes it shorter. Does not compress content that is shorter
/// than [`LZ4_LEN_MIN`] or that receivers would refuse to decompress. Returns whether the content is now compressed.
pub(super) fn compress(
    compressor: &mut Compressor,
    futility: &mut Futility,
    packed: &mut Vec<u8>,
    buf: &mut Vec<u8>,
    content_at: usize,
) -> bool {
    let content = buf.get(content_at..).unwrap_or_default();
    let len = content.len();
    let is_long = len >= LONG;
    if is_long && futility.skips() {
        return false;
    }
    packed.clear();
    let is_shorter = (LZ4_LEN_MIN..=DATAGRAM_PLAIN_MAX).contains(&len)
        && compressor.compress_lz4(
            content,
            packed,
            len.saturating_sub(if is_long { len / LONG_SAVES_ONE_IN } else { 1 }),
        )
        && len <= datagram_plain_max(packed.len());
    if is_long {
        futility.note(is_shorter);
    }
    if is_shorter {
        buf.truncate(content_at);
        buf.extend_from_slice(packed);
    }
    is_shorter
}

/// Saves the attempts to compress long datagrams while they fail, as they do in a run of encrypted or compressed
/// payloads. After each failure in a row, one more datagram is skipped.
#[derive(Debug, Default)]
pub(super) struct Futility {
    failures: u8,
    to_skip: u8,
}

impl Futility {
    fn skips(&mut self) -> bool {
        self.to_skip.checked_sub(1).inspect(|left| self.to_skip = *left).is_some()
    }

    fn note(&mut self, has_paid: bool) {
        self.to_skip = if has_paid { 0 } else { self.failures };
        self.failures = if has_paid { 0 } else { self.failures.saturating_add(1).min(SKIPPED_MAX) };
    }
}

/// Completes a datagram: writes the flags, and then encrypts the content or, if encryption is off, writes the checksum.
/// Returns false if the encryption failed.
pub(super) fn finish(config: &Config, buf: &mut Vec<u8>, places: Places, lz4: bool, nonce: Nonce<'_>) -> bool {
    let Places { head_at, seal_at, content_at } = places;
    let cipher = config.sealing_cipher();
    set(buf, head_at.saturating_add(1), &[flags(cipher.is_some(), lz4)]);
    let head = buf.get(head_at..seal_at).unwrap_or_default();
    let Some(cipher) = cipher else {
        let crc = crc32(&[head, buf.get(content_at..).unwrap_or_default()]);
        set(buf, content_at.saturating_sub(checksum::LEN), &crc);
        return true;
    };
    let mut aad = aad(&config.label);
    aad.push(head);
    cipher::seal_native(cipher, nonce, aad.as_bytes(), buf, seal_at)
}

/// Number of bytes that the head and the encryption or checksum add to a datagram. Does not include the label.
pub(super) fn overhead(config: &Config) -> usize {
    HEAD_LEN.saturating_add(if config.sealing_cipher().is_some() { cipher::NATIVE_OVERHEAD } else { checksum::LEN })
}

/// The beginning of the data that is authenticated but not encrypted: the label header as this node would send it.
/// Receivers authenticate the label header even if a proxy has removed it from the datagram.
pub(in crate::wire) fn aad(label: &Label) -> Aad {
    let mut aad = Aad::new();
    if let Some(head) = label.header_head() {
        aad.push(&head);
        aad.push(label.as_bytes());
    }
    aad
}

/// The flags byte of a datagram or frame that this node sends. It includes the version of the format.
pub(in crate::wire) const fn flags(sealed: bool, lz4: bool) -> u8 {
    VERSION | if sealed { FLAG_SEALED } else { FLAG_CRC } | if lz4 { FLAG_LZ4 } else { 0 }
}

/// The first byte after the label header. It marks the native wire format.
pub(in crate::wire) const MARK: u8 = 0xf5;
/// Length in bytes of the head, which consists of the byte `f5` and the flags.
pub(super) const HEAD_LEN: usize = 2;
const VERSION: u8 = 1;
const FLAGS_VERSION: u8 = 0x0f;
pub(in crate::wire) const FLAG_SEALED: u8 = 0x10;
/// If this flag is set, the content is compressed: it consists of its original length and an LZ4 block.
pub(in crate::wire) const FLAG_LZ4: u8 = 0x20;
const FLAG_CRC: u8 = 0x40;
const FLAGS_UNKNOWN: u8 = 0x80;
/// Minimum length of content to compress, in bytes. Compression does not make pings and acks shorter. Besides, LZ4
/// first clears a table of 8 KiB, which takes longer than all other work on a short datagram.
pub(super) const LZ4_LEN_MIN: usize = 128;
/// Content of at least `LONG` bytes is compressed only if that saves one byte in `LONG_SAVES_ONE_IN`. A smaller gain is
/// not worth the time at both ends, and makes full datagrams differ in length, so that they cannot leave in a batch.
const LONG: usize = 1000;
const LONG_SAVES_ONE_IN: usize = 10;
const SKIPPED_MAX: u8 = 15;
