//! The frames of streams in Serf's wire format (memberlist: `net.go`, `transport.go`). The parts in brackets are
//! optional: the label, and the compression, which is a msgpack map that contains the compressed message. The `…`
//! stands for the encrypted message, which may be compressed.
//!
//! ```text
//! [f4 size label] 0a length(u32 BE) version nonce(12) … tag(16)      encrypted
//! [f4 size label] [09 map] message                                   not encrypted; has no length field
//! the label header is written by the dialler only
//! ```

use alloc::vec::Vec;

use super::{
    Frame, FrameReader, MESSAGE_LEN_MAX, Side, StreamError, announced_len, stream_plain_max, tag_of, writes_label,
};
use crate::wire::Config;
use crate::wire::cipher::{self, Aad, Nonce};
use crate::wire::codec::Codec;
use crate::wire::compress::{self, Compressor};
use crate::wire::envelope::{KIND_MAX, native};
use crate::wire::message::kind;

impl FrameReader {
    pub(super) fn advance_serf(
        &mut self,
        config: &Config,
        start: usize,
        first: u8,
    ) -> Result<Option<Frame>, StreamError> {
        if first == native::MARK {
            return Err(StreamError::ForeignWire);
        }
        if first == kind::ENCRYPT {
            return self.advance_serf_sealed(config, start);
        }
        if config.demands_encryption() {
            return Err(StreamError::NotSealed);
        }
        let received = self.buf.get(start..).unwrap_or_default();
        let packed = (first == kind::COMPRESS).then_some(Codec::Serf);
        let len = match packed {
            Some(_) => self.compress_map.advance(received, &mut self.compress_end)?.then_some(self.compress_end),
            None => config.codec.scan_stream(&mut self.scan, received)?,
        };
        let Some(len) = len else { return Ok(None) };
        Ok(Some(Frame { content: self.take(start, len)?, packed, tag: None }))
    }

    fn advance_serf_sealed(&mut self, config: &Config, start: usize) -> Result<Option<Frame>, StreamError> {
        if config.keyring.is_empty() {
            return Err(StreamError::SealedWithoutKeys);
        }
        let received = self.buf.get(start..).unwrap_or_default();
        let Some(head) = received.first_chunk::<SEALED_HEAD_LEN>().copied() else { return Ok(None) };
        let Some(len) = announced_len(&head, SEALED_HEAD_LEN, received)? else { return Ok(None) };
        let mut message = self.take(start.saturating_add(SEALED_HEAD_LEN), len)?;
        let tag = tag_of(&message);
        let plain = config.with_labels(|label| {
            let mut aad = Aad::new();
            aad.push(&head);
            aad.push(label.as_bytes());
            cipher::open_serf(&config.keyring, aad.as_bytes(), &mut message)
        })?;
        message.truncate(plain.end);
        message.drain(..plain.start);
        match message.first() {
            None | Some(&kind::ENCRYPT) => Err(StreamError::Malformed),
            Some(&kind::COMPRESS) => Ok(Some(Frame { content: message, packed: Some(Codec::Serf), tag })),
            Some(_) => Ok(Some(Frame { content: message, packed: None, tag })),
        }
    }
}

pub(super) fn frame(config: &Config, side: Side, message: Vec<u8>, nonce: Nonce<'_>) -> Vec<u8> {
    let message = if config.compression { pack(message) } else { message };
    let cipher = config.sealing_cipher();
    let label = writes_label(config.codec, side).then_some(&config.label).filter(|label| !label.is_empty());
    if cipher.is_none() && label.is_none() {
        return message;
    }

    let mut out = Vec::with_capacity(message.len().saturating_add(config.label.header_len()).saturating_add(64));
    if let Some(label) = label {
        label.write_header(&mut out);
    }

    let Some(cipher) = cipher else {
        out.extend_from_slice(&message);
        return out;
    };

    let payload_len = cipher::serf_payload_len(config.seal_version, message.len());
    let [a, b, c, d] = u32::try_from(payload_len).unwrap_or(u32::MAX).to_be_bytes();
    let head = [kind::ENCRYPT, a, b, c, d];
    let mut aad = Aad::new();
    aad.push(&head);
    aad.push(config.label.as_bytes());
    out.extend_from_slice(&head);
    let seal_at = out.len();
    cipher::begin_serf(&mut out);
    out.extend_from_slice(&message);
    if !cipher::seal_serf(cipher, config.seal_version, nonce, aad.as_bytes(), &mut out, seal_at) {
        debug_assert!(false, "a stream message is far shorter than what AES-GCM can seal");
        out.clear(); // Better to send nothing than plaintext.
    }
    out
}

/// Compresses a message, even if that makes it longer, as memberlist does. Returns the message uncompressed if
/// receivers would refuse to decompress it.
fn pack(message: Vec<u8>) -> Vec<u8> {
    let mut packed = Vec::new();
    // Allow a result that is longer than the message: LZW writes up to 12 bits for each byte.
    let is_packed = Compressor::default().compress_lzw(&message, &mut packed, MESSAGE_LEN_MAX);
    if !is_packed || message.len() > stream_plain_max(packed.len()) {
        return message;
    }
    let mut out = Vec::with_capacity(packed.len().saturating_add(compress::message_overhead(packed.len())));
    compress::write_message(&packed, &mut out);
    out
}

/// Decompresses a message that has arrived completely. In streams, a compressed message must not contain another
/// compressed message.
pub(super) fn unpack(message: &[u8], plain: &mut Vec<u8>, len_max: usize) -> Result<(), StreamError> {
    compress::unpack_message(&mut Compressor::default(), message.get(1..).unwrap_or_default(), plain, len_max)?;
    match plain.first() {
        Some(&first) if first <= KIND_MAX && !matches!(first, kind::COMPRESS | kind::ENCRYPT) => Ok(()),
        Some(_) | None => Err(StreamError::Malformed),
    }
}

/// Length in bytes of the head of an encrypted frame: the kind byte `0a` and the length.
pub(super) const SEALED_HEAD_LEN: usize = 5;
