//! Serf's format of datagrams (memberlist: `net.go`, `rawSendMsgPacket`). The parts in brackets are optional: the
//! label, the encryption, the checksum, and the compression, which is a msgpack map that contains the compressed
//! messages. The `…` stands for the encrypted data: the checksum and everything after it.
//!
//! ```text
//! [f4 size label] [version nonce(12) … tag(16)] [0c crc(4)] [09 map] message or compound
//! ```

use alloc::vec::Vec;

use super::{DATAGRAM_PLAIN_MAX, DatagramError, KIND_MAX, Opened, Places, datagram_plain_max, native, set};
use crate::wire::Config;
use crate::wire::checksum::{self, crc32};
use crate::wire::cipher::{self, Nonce, OpenError};
use crate::wire::compress::{self, Compressor};
use crate::wire::message::kind;

/// Unwraps a datagram whose label header has been removed: decrypts it and verifies its checksum, if it has one. The
/// content may still be compressed.
pub(super) fn open<'a>(config: &Config, inner: &'a mut [u8]) -> Result<Opened<'a>, DatagramError> {
    let first = *inner.first().ok_or(DatagramError::Empty)?;
    if first == native::MARK {
        return Err(DatagramError::ForeignWire);
    }

    let (content, sealed) = if config.keyring.is_empty() {
        (0..inner.len(), false)
    } else {
        match config.with_labels(|label| cipher::open_serf(&config.keyring, label.as_bytes(), inner)) {
            Ok(content) => (content, true),
            Err(OpenError::NoKey) if !config.verify_incoming => (0..inner.len(), false),
            // No key can decrypt the datagram. If the first byte is a message kind of 2 or higher, the datagram is not
            // encrypted. The kinds 0 and 1 prove nothing, because encrypted datagrams also begin with 0 or 1, the
            // version of the encryption.
            Err(OpenError::NoKey) if (2..=KIND_MAX).contains(&first) => return Err(DatagramError::NotSealed),
            Err(OpenError::NoKey) if first > KIND_MAX => return Err(DatagramError::Garbage),
            Err(error @ (OpenError::NoKey | OpenError::Padding)) => return Err(error.into()),
        }
    };

    let content = inner.get(content).unwrap_or_default();
    let content = match content.split_first_chunk::<CHECKSUM_HEADER>() {
        Some((&[kind::CHECKSUM, ref crc @ ..], rest)) => {
            if crc32(&[rest]) != *crc {
                return Err(DatagramError::Checksum);
            }
            rest
        }
        Some(_) | None => content,
    };

    match content.first() {
        None => Err(DatagramError::Empty),
        Some(&kind) if kind > KIND_MAX => Err(DatagramError::Garbage),
        Some(_) => Ok(Opened { content, sealed, lz4: false }),
    }
}

/// Reserves room for the headers of the encryption and the checksum, which come before the messages. Returns the offset
/// of the reserved room.
pub(super) fn begin(buf: &mut Vec<u8>, sealing: bool, checksum: bool) -> usize {
    let seal_at = buf.len();
    if sealing {
        cipher::begin_serf(buf);
    }
    if checksum {
        buf.extend_from_slice(&[kind::CHECKSUM, 0, 0, 0, 0]);
    }
    seal_at
}

/// Compresses the content of a datagram, and wraps it in the message that memberlist uses for compressed content.
/// Leaves the content unchanged if the result would not be shorter, or if receivers would refuse to decompress it.
pub(super) fn compress(compressor: &mut Compressor, packed: &mut Vec<u8>, buf: &mut Vec<u8>, content_at: usize) {
    let content = buf.get(content_at..).unwrap_or_default();
    let len = content.len();
    let len_max = content.len().saturating_sub(1);
    packed.clear();
    let is_shorter = len <= DATAGRAM_PLAIN_MAX
        && compressor.compress_lzw(content, packed, len_max.saturating_sub(compress::message_overhead(0)))
        && packed.len().saturating_add(compress::message_overhead(packed.len())) <= len_max;
    if is_shorter && len <= datagram_plain_max(packed.len()) {
        buf.truncate(content_at);
        compress::write_message(packed, buf);
    }
}

/// Completes a datagram: writes the checksum, if the datagram has one, and encrypts the datagram, if encryption is on.
/// Returns false if the encryption failed.
pub(super) fn finish(config: &Config, buf: &mut Vec<u8>, places: Places, checksum: bool, nonce: Nonce<'_>) -> bool {
    if checksum {
        let crc = crc32(&[buf.get(places.content_at..).unwrap_or_default()]);
        set(buf, places.content_at.saturating_sub(checksum::LEN), &crc);
    }
    let Some(cipher) = config.sealing_cipher() else { return true };
    cipher::seal_serf(cipher, config.seal_version, nonce, config.label.as_bytes(), buf, places.seal_at)
}

/// Number of bytes that the encryption and the checksum add to a datagram. Does not include the label.
pub(super) fn overhead(config: &Config, checksum: bool) -> usize {
    let seal = if config.sealing_cipher().is_some() { config.seal_version.overhead() } else { 0 };
    seal.saturating_add(if checksum { CHECKSUM_HEADER } else { 0 })
}

/// Maximum number of messages in a datagram that we send. Most receivers accept more, but memberlist 0.2.2 computes the
/// size of a compound's table of lengths in 8 bits, which overflow with 128 entries of two bytes each.
pub(super) const PARTS_MAX: usize = 127;

/// Length in bytes of the checksum header: the kind byte `0c` and the checksum.
const CHECKSUM_HEADER: usize = 1 + checksum::LEN;
