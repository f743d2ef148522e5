//! Wraps messages for streams, and unwraps them again.
//!
//! A stream carries one message in each direction. A wrapped message is called a frame. Its layers are similar to a
//! datagram's: label, encryption and compression. A frame also contains its length, unless it is an unencrypted frame
//! in Serf's wire format.
//!
//! `mod.rs` buffers the received bytes and defines the limits. `serf.rs` and `native.rs` each read and write the frames
//! of one wire format.

mod native;
mod serf;

pub(crate) use super::errors::StreamError;

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::Config;
use super::cipher::{NATIVE_NONCE, Nonce};
use super::codec::{Codec, StreamScan};
use super::compress::Compressor;
use super::envelope::Envelope;
use super::message::kind;
use super::msgpack::Skip;
use crate::rng::Rng;

/// One of the two sides of a stream. A [`FrameReader`] has to know which side has written the bytes that it reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// The side that opened the stream.
    Dialler = 0,
    /// The side that accepted the stream.
    Acceptor = 1,
}

/// Collects the bytes that one side of a stream sends, until its message is complete. Reserves memory only for bytes
/// that have arrived, and not for the length that the sender announces.
#[derive(Clone, Debug)]
pub struct FrameReader {
    side: Side,
    buf: Vec<u8>,
    /// Length of the label header at the start of the received bytes; `None` until the whole header has arrived.
    label_len: Option<usize>,
    scan: StreamScan,
    /// In Serf's wire format, a compressed message is a msgpack map. `compress_map` stores the progress of the search
    /// for the end of this map, and `compress_end` the number of bytes searched so far, counted from the start of the
    /// message.
    compress_map: Skip,
    compress_end: usize,
    over: bool,
    /// Number of bytes that arrived behind the message, together with its end.
    surplus: usize,
}

/// A complete frame: decrypted, but not decompressed yet, which can cost far more than receiving it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    content: Vec<u8>,
    /// The wire format, if the content is compressed.
    packed: Option<Codec>,
    tag: Option<u64>,
}

impl Frame {
    /// The message, which begins with its kind byte.
    pub(crate) fn message(&self) -> Result<Cow<'_, [u8]>, StreamError> {
        self.unpack(self.message_len_max())
    }

    /// The message, if it has at most `len_max` bytes and can be decompressed.
    pub(crate) fn glance(&self, len_max: usize) -> Option<Cow<'_, [u8]>> {
        (self.len() <= len_max).then(|| self.unpack(len_max).ok()).flatten()
    }

    /// Length of the content as it has arrived, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.content.len()
    }

    pub(crate) const fn is_packed(&self) -> bool {
        self.packed.is_some()
    }

    /// Maximum length of the decompressed message, in bytes.
    pub(crate) fn message_len_max(&self) -> usize {
        stream_plain_max(self.len().saturating_sub(usize::from(self.packed == Some(Codec::Serf))))
    }

    /// Maximum number of items in all lists of a full state. Real items differ from each other, so each takes three
    /// bytes or more even when compressed. Without this limit, a few kilobytes could list a million.
    pub(crate) fn items_max(&self) -> usize {
        ITEMS_FREE.saturating_add(self.len() / 2)
    }

    /// A part of the authentication tag, which tells encrypted frames apart. `None` if the frame was not encrypted.
    pub(crate) const fn tag(&self) -> Option<u64> {
        self.tag
    }

    fn unpack(&self, len_max: usize) -> Result<Cow<'_, [u8]>, StreamError> {
        let mut plain = Vec::new();
        match self.packed {
            None => return Ok(Cow::Borrowed(&self.content)),
            Some(Codec::Native) => Compressor::default().decompress_lz4(&self.content, &mut plain, len_max)?,
            Some(Codec::Serf) => serf::unpack(&self.content, &mut plain, len_max)?,
        }
        Ok(Cow::Owned(plain))
    }
}

impl FrameReader {
    /// Makes a reader for the bytes that `side` writes.
    pub fn new(side: Side) -> Self {
        Self {
            side,
            buf: Vec::new(),
            label_len: None,
            scan: StreamScan::default(),
            compress_map: Skip::default(),
            compress_end: 1,
            over: false,
            surplus: 0,
        }
    }

    /// Makes a reader for the second frame of a dialler, which has no label header.
    pub(crate) fn second() -> Self {
        Self { label_len: Some(0), ..Self::new(Side::Dialler) }
    }

    /// Adds received bytes. When they complete the message, returns it decrypted and decompressed, beginning with its
    /// kind byte. Bytes after the message or after an error are ignored, because a stream carries only one message in
    /// each direction.
    ///
    /// # Errors
    ///
    /// Returns an error as soon as the received bytes cannot be the beginning of a valid message.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Codec;
    /// use swim_core::wire::Config;
    /// use swim_core::internal::Envelope;
    /// use swim_core::internal::{FrameReader, Side};
    /// use swim_core::internal::message::StreamMessage;
    ///
    /// let envelope = Envelope::new(Config { compression: false, ..Config::serf() })?;
    /// let mut message = Vec::new();
    /// Codec::Serf.encode_stream_user(b"hello", &mut message);
    ///
    /// let mut reader = FrameReader::new(Side::Dialler);
    /// assert_eq!(reader.push(&envelope, &message[..4])?, None);
    /// let whole = reader.push(&envelope, &message[4..])?.expect("that was the rest");
    /// assert_eq!(Codec::Serf.decode_stream(&whole)?, StreamMessage::User(b"hello"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn push(&mut self, envelope: &Envelope, data: &[u8]) -> Result<Option<Vec<u8>>, StreamError> {
        let Some(frame) = self.push_frame(envelope, data)? else { return Ok(None) };
        Ok(Some(if frame.is_packed() { frame.message()?.into_owned() } else { frame.content }))
    }

    /// Like [`push`](Self::push), but does not decompress the message.
    pub(crate) fn push_frame(&mut self, envelope: &Envelope, data: &[u8]) -> Result<Option<Frame>, StreamError> {
        if self.over {
            return Ok(None);
        }
        let taken = if self.buf.len().saturating_add(data.len()) > STREAM_LEN_MAX {
            Err(StreamError::TooLarge)
        } else {
            // Grow by a quarter instead of doubling: a node's largest buffer is the one for a full state exchange,
            // which stays allocated while the received state is decoded.
            if self.buf.capacity().saturating_sub(self.buf.len()) < data.len() {
                self.buf.reserve_exact(data.len().max(self.buf.len() / 4));
            }
            self.buf.extend_from_slice(data);
            self.advance(envelope.config())
        };
        if !matches!(taken, Ok(None)) {
            self.over = true;
            self.buf = Vec::new();
        }
        taken
    }

    /// Number of received bytes that are buffered. The buffer is emptied when the message is complete or an error
    /// occurs.
    pub fn buffered(&self) -> usize {
        self.buf.len()
    }

    /// Whether the buffer is empty. If the stream ends while there are still bytes in the buffer, the message is
    /// incomplete.
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_core::internal::{FrameReader, Side};
    /// # use swim_core::wire::Config;
    /// # use swim_core::internal::Envelope;
    /// # let envelope = Envelope::new(Config::native())?;
    /// let mut reader = FrameReader::new(Side::Dialler);
    /// reader.push(&envelope, b"\xf5")?;
    /// assert!(!reader.is_empty());
    /// assert!(reader.push(&envelope, b"\0").is_err());
    /// assert!(reader.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_empty(&self) -> bool {
        self.buf.is_empty()
    }

    /// How many bytes at the end of the data that completed the message were not part of it.
    pub(crate) const fn surplus(&self) -> usize {
        self.surplus
    }

    fn advance(&mut self, config: &Config) -> Result<Option<Frame>, StreamError> {
        let start = match self.label_len {
            Some(len) => len,
            None if !writes_label(config.codec, self.side) => 0,
            None => {
                // A proxy that removes the label from incoming streams may leave it in the replies on streams that we
                // have opened.
                let is_labelled_reply = self.side == Side::Acceptor && self.buf.first() == Some(&kind::LABEL);
                let skip_check = config.skip_inbound_label_check && !is_labelled_reply;
                match config.with_labels(|label| label.strip(&self.buf, skip_check))? {
                    Some(len) => len,
                    None => return Ok(None),
                }
            }
        };
        self.label_len = Some(start);
        let Some(&first) = self.buf.get(start) else { return Ok(None) };
        match config.codec {
            Codec::Serf => self.advance_serf(config, start, first),
            Codec::Native => self.advance_native(config, start),
        }
    }

    /// Empties the buffer, and returns `len` of its bytes, beginning at `start`.
    fn take(&mut self, start: usize, len: usize) -> Result<Vec<u8>, StreamError> {
        let mut taken = core::mem::take(&mut self.buf);
        self.surplus = taken.len().saturating_sub(start.saturating_add(len));
        taken.truncate(start.saturating_add(len));
        if start > taken.len() {
            return Err(StreamError::Malformed);
        }
        taken.drain(..start);
        Ok(taken)
    }
}

/// Wraps a message, which begins with its kind byte, for one direction of a stream.
///
/// If compression is on, messages in Serf's wire format are compressed even if that makes them longer, and native ones
/// only if that makes them shorter. Messages that receivers would refuse to decompress are not compressed.
pub(crate) fn frame(envelope: &Envelope, side: Side, message: Vec<u8>, nonces: &mut Rng) -> Vec<u8> {
    let mut nonce = [0; NATIVE_NONCE];
    if envelope.is_sealing() {
        nonces.fill(nonce.get_mut(..envelope.config().nonce_len()).unwrap_or_default());
    }
    seal(envelope, side, message, Nonce::Synthetic(&nonce))
}

/// Wraps a message like `frame`, but encrypts it with the given nonce. Serf's wire format uses only the first 12 bytes
/// of the nonce.
///
/// Only for tests that compare the result with captured bytes. Using a nonce twice with the same key breaks the
/// encryption.
pub fn frame_with_nonce(envelope: &Envelope, side: Side, message: Vec<u8>, nonce: &[u8; 24]) -> Vec<u8> {
    seal(envelope, side, message, Nonce::Fixed(nonce))
}

fn seal(envelope: &Envelope, side: Side, message: Vec<u8>, nonce: Nonce<'_>) -> Vec<u8> {
    let config = envelope.config();
    match config.codec {
        Codec::Serf => serf::frame(config, side, message, nonce),
        Codec::Native => native::frame(config, side, message, nonce),
    }
}

/// Whether the bytes that `side` writes begin with the label header. In Serf's wire format, only the side that opened
/// the stream writes it.
const fn writes_label(codec: Codec, side: Side) -> bool {
    match (codec, side) {
        (Codec::Native, _) | (Codec::Serf, Side::Dialler) => true,
        (Codec::Serf, Side::Acceptor) => false,
    }
}

/// The length that the last four bytes of `head` announce. `None` until that many bytes have arrived after the head.
fn announced_len(head: &[u8], head_len: usize, received: &[u8]) -> Result<Option<usize>, StreamError> {
    let len = head.last_chunk().map_or(0, |len| u32::from_be_bytes(*len));
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    if len > STREAM_PAYLOAD_MAX {
        return Err(StreamError::TooLarge);
    }
    Ok((received.len().saturating_sub(head_len) >= len).then_some(len))
}

/// The end of an encrypted payload, which is part of its authentication tag in both wire formats.
fn tag_of(payload: &[u8]) -> Option<u64> {
    payload.last_chunk().copied().map(u64::from_le_bytes)
}

/// Maximum number of bytes to which `packed_len` compressed bytes may decompress. Senders do not compress a message
/// that is longer than this limit, because receivers would refuse it.
fn stream_plain_max(packed_len: usize) -> usize {
    packed_len.saturating_mul(RATIO_MAX).saturating_add(PLAIN_FREE).min(STREAM_PLAIN_MAX)
}

/// Maximum value of the length field of a frame (memberlist: `maxPushStateBytes`).
const STREAM_PAYLOAD_MAX: usize = 20 * 1024 * 1024;
/// Maximum length of a message that we send, in bytes. Every receiver accepts a message of this length, whether it is
/// encrypted, compressed or neither.
pub(crate) const MESSAGE_LEN_MAX: usize = STREAM_PAYLOAD_MAX - FRAME_OVERHEAD_MAX;
/// Maximum number of bytes to which a compressed message may decompress. memberlist has the same limit.
const STREAM_PLAIN_MAX: usize = 2 * STREAM_PAYLOAD_MAX;
/// Every compressed message may decompress to this many bytes, however short it is.
const PLAIN_FREE: usize = 1 << 20;
/// Number of bytes to which each compressed byte may decompress, in addition to the `PLAIN_FREE` bytes that are always
/// allowed. The state of a real cluster stays far below this ratio.
const RATIO_MAX: usize = 32;
/// Every full state may have this many items, however short it is.
const ITEMS_FREE: usize = 4096;
/// Maximum number of bytes that the headers and the encryption of a frame add to a message.
const FRAME_OVERHEAD_MAX: usize = 128;
/// Maximum number of bytes that are buffered for one direction of a stream.
const STREAM_LEN_MAX: usize = STREAM_PLAIN_MAX;

#[cfg(test)]
mod tests;
