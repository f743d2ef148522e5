//! Fuzzes the stream reader. The result must not depend on how the bytes are split into pieces.

use alloc::vec::Vec;
use core::assert_matches;

use super::bytes::Bytes;
use super::restate::Form;
use super::wrapping::{NONCE, Wrapping};
use crate::wire::codec::{Codec, StreamScan};
use crate::wire::envelope::Envelope;
use crate::wire::frames::{FrameReader, Side, StreamError, frame_with_nonce};
use crate::wire::message::kind;

/// Reads one direction of a stream twice: in pieces, and as a whole.
///
/// The first byte selects the wrapping, as for [`datagram`](super::datagram::run); bit 7 means that the bytes come from
/// the side that accepted the stream. The second byte selects how the stream is cut into pieces: 0 means into single
/// bytes, any other value determines the lengths of the pieces. The rest is the stream or, with bit 4 of the first
/// byte, a message to be wrapped first.
///
/// # Panics
///
/// If the result depends on the pieces; if the reader buffers more bytes than have arrived, or anything after the end
/// of the message; if a message wrapped here does not come out unchanged; if a message can be decoded, but its end is
/// not found or it cannot be encoded again.
pub fn run(bytes: &[u8]) {
    Streams::default().run(bytes);
}

/// Like [`run`], but for many streams: keeps each `Envelope` (keys, label and compression state), which is expensive to
/// create.
#[derive(Debug, Default)]
pub struct Streams {
    /// One envelope for each value of the input's first byte, created when it is first needed.
    envelopes: Vec<Option<Envelope>>,
}

impl Streams {
    /// Like [`run`]. Returns whether the stream contained a complete message.
    ///
    /// # Panics
    ///
    /// Under the same conditions as [`run`].
    pub fn run(&mut self, bytes: &[u8]) -> bool {
        let mut input = Bytes(bytes);
        let Some(wrapping) = Wrapping::take(&mut input) else { return false };
        let cut = input.u8();
        if self.envelopes.is_empty() {
            self.envelopes.resize_with(Wrapping::COUNT, || None);
        }
        let envelope = &*self.envelopes[usize::from(wrapping.0)]
            .get_or_insert_with(|| Envelope::new(wrapping.config()).expect("every wrapping is a valid configuration"));
        let side = if wrapping.is_acceptors() { Side::Acceptor } else { Side::Dialler };
        if !wrapping.wraps() {
            return matches!(read(wrapping.codec(), envelope, side, input.0, cut), Ok(Some(_)));
        }
        let framed = frame_with_nonce(envelope, side, input.0.to_vec(), &NONCE);
        let outcome = read(wrapping.codec(), envelope, side, &framed, cut);
        if comes_back(wrapping, input.0) {
            assert_eq!(outcome.as_ref().map(Option::as_deref), Ok(Some(input.0)), "wrapped here, as {framed:02x?}");
        }
        matches!(outcome, Ok(Some(_)))
    }
}

/// Whether a reader must return this message unchanged after the message has been wrapped.
fn comes_back(wrapping: Wrapping, message: &[u8]) -> bool {
    let Some(&first) = message.first() else { return false };
    match wrapping.codec() {
        Codec::Native => true,
        // The content of a compressed message must not be compressed or encrypted itself.
        Codec::Serf if wrapping.compresses() => {
            first <= kind::ERROR && !matches!(first, kind::COMPRESS | kind::ENCRYPT)
        }
        Codec::Serf if wrapping.is_keyed() => !matches!(first, kind::COMPRESS | kind::ENCRYPT),
        // Without compression and encryption, Serf's stream messages do not contain their length. The reader finds the
        // end by decoding. So if the content is not a valid message, the reader may reject it or return only a part of
        // it. `look` checks the end of valid messages.
        Codec::Serf => false,
    }
}

type Outcome = Result<Option<Vec<u8>>, StreamError>;

fn read(codec: Codec, envelope: &Envelope, side: Side, stream: &[u8], cut: u8) -> Outcome {
    let mut reader = FrameReader::new(side);
    let whole = reader.push(envelope, stream);
    is_over(&mut reader, envelope, &whole);
    let pieces = in_pieces(envelope, side, stream, cut);
    assert_eq!(pieces, whole, "in pieces and at once, of {stream:02x?}");
    if let Ok(Some(message)) = &whole {
        look(codec, message);
    }
    whole
}

fn in_pieces(envelope: &Envelope, side: Side, stream: &[u8], cut: u8) -> Outcome {
    let mut reader = FrameReader::new(side);
    let mut rest = stream;
    let mut arrived = 0;
    let mut turn = u32::from(cut);
    while !rest.is_empty() {
        let len = if cut == 0 { 1 } else { 1 + turn as usize % 37 };
        turn = turn.wrapping_mul(0x0019_660d).wrapping_add(0x3c6e_f35f) >> 3;
        let piece;
        (piece, rest) = rest.split_at(len.min(rest.len()));
        arrived += piece.len();
        let outcome = reader.push(envelope, piece);
        assert!(reader.buffered() <= arrived, "{} bytes are held, {arrived} have arrived", reader.buffered());
        if outcome != Ok(None) {
            is_over(&mut reader, envelope, &outcome);
            return outcome;
        }
    }
    Ok(None)
}

/// Checks that after a message or an error, the reader buffers nothing and returns nothing more.
fn is_over(reader: &mut FrameReader, envelope: &Envelope, outcome: &Outcome) {
    if *outcome != Ok(None) {
        assert!(reader.is_empty(), "{} bytes are held after the end", reader.buffered());
        assert_eq!(reader.push(envelope, b"more"), Ok(None));
        assert!(reader.is_empty(), "what comes after the end is held");
    }
}

fn look(codec: Codec, message: &[u8]) {
    assert!(!message.is_empty(), "an empty message");
    let scanned = codec.scan_stream(&mut StreamScan::default(), message);
    let Some(said) = Form::Stream.restate(codec, codec, message) else { return };
    assert_matches!(scanned, Ok(Some(_)), "understood, and the end is {scanned:?}: {message:02x?}");
    assert_eq!(Form::Stream.restate(codec, codec, &said).as_ref(), Some(&said), "said again: {message:02x?}");
    assert_eq!(codec.scan_stream(&mut StreamScan::default(), &said), Ok(Some(said.len())), "{said:02x?}");
}
