//! The frames of streams in the native wire format. They are like datagrams, but have a length after the flags. In the
//! layout below, the label in brackets is optional, and the part in braces is encrypted.
//!
//! ```text
//! [f4 size label] f5 flags length(u32 BE) nonce(24) { content } tag(16)
//! [f4 size label] f5 flags length(u32 BE) crc(4) content             both sides write the label
//! ```

use alloc::vec::Vec;

use super::{Frame, FrameReader, Side, StreamError, announced_len, stream_plain_max, tag_of};
use crate::wire::Config;
use crate::wire::checksum::{self, crc32};
use crate::wire::cipher::{self, Nonce};
use crate::wire::codec::Codec;
use crate::wire::compress::Compressor;
use crate::wire::envelope::native::{FLAG_LZ4, FLAG_SEALED, MARK, aad, check_head, flags, open_body};

impl FrameReader {
    pub(super) fn advance_native(&mut self, config: &Config, start: usize) -> Result<Option<Frame>, StreamError> {
        let received = self.buf.get(start..).unwrap_or_default();
        let flags = match (check_head(config, received), received) {
            // Only the first byte of the head has arrived, but not the flags.
            (_, [MARK]) => return Ok(None),
            (flags, _) => flags?,
        };
        let Some(head) = received.first_chunk::<HEAD_LEN>().copied() else { return Ok(None) };
        let Some(len) = announced_len(&head, HEAD_LEN, received)? else { return Ok(None) };
        let mut body = self.take(start.saturating_add(HEAD_LEN), len)?;
        let tag = if flags & FLAG_SEALED != 0 { tag_of(&body) } else { None };
        let content = open_body(config, flags, &head, &tail(self.side), &mut body)?;
        body.truncate(content.end);
        body.drain(..content.start);
        let packed = (flags & FLAG_LZ4 != 0).then_some(Codec::Native);
        if body.is_empty() && packed.is_none() {
            return Err(StreamError::Malformed);
        }
        Ok(Some(Frame { content: body, packed, tag }))
    }
}

pub(super) fn frame(config: &Config, side: Side, message: Vec<u8>, nonce: Nonce<'_>) -> Vec<u8> {
    let mut content = message;
    let mut packed = Vec::new();
    let is_packed = config.compression
        && Compressor::default().compress_lz4(&content, &mut packed, content.len().saturating_sub(1))
        && content.len() <= stream_plain_max(packed.len());
    if is_packed {
        content = packed;
    }

    let cipher = config.sealing_cipher();
    let flags = flags(cipher.is_some(), is_packed);
    let overhead = if cipher.is_some() { cipher::NATIVE_OVERHEAD } else { checksum::LEN };
    let len = u32::try_from(content.len().saturating_add(overhead)).unwrap_or(u32::MAX).to_be_bytes();
    let mut out = Vec::with_capacity(content.len().saturating_add(config.label.header_len()).saturating_add(64));
    config.label.write_header(&mut out);
    let [a, b, c, d] = len;
    let head = [MARK, flags, a, b, c, d];
    out.extend_from_slice(&head);
    let Some(cipher) = cipher else {
        out.extend_from_slice(&crc32(&[&head, &content]));
        out.extend_from_slice(&content);
        return out;
    };

    let mut aad = aad(&config.label);
    aad.push(&head);
    aad.push(&tail(side));
    let seal_at = out.len();
    cipher::begin_native(&mut out);
    out.extend_from_slice(&content);
    if !cipher::seal_native(cipher, nonce, aad.as_bytes(), &mut out, seal_at) {
        debug_assert!(false, "every installed key fits the codec and a stream message is short");
        out.clear(); // Better to send nothing than plaintext.
    }
    out
}

/// Additional data that the encryption of a frame authenticates: the side that wrote the frame, and the number of the
/// frame, which is always 0, because each side writes only one. The side is included so that a node refuses its own
/// frame if an attacker sends it back.
const fn tail(side: Side) -> [u8; 9] {
    [side as u8, 0, 0, 0, 0, 0, 0, 0, 0]
}

/// Length in bytes of the head, which consists of the byte `f5`, the flags and the length of the frame.
const HEAD_LEN: usize = 6;
