//! Fuzzes datagrams: unwraps them as a node does, and decodes every message in them.

use alloc::vec::Vec;

use super::bytes::Bytes;
use super::restate::Form;
use super::wrapping::{NONCE, Wrapping, stands_for_itself};
use crate::wire::codec::Codec;
use crate::wire::envelope::{DATAGRAM_PLAIN_MAX, DatagramError, Envelope};
use crate::wire::message::kind;

/// Unwraps a datagram and decodes the messages in it.
///
/// The first byte of the input selects how datagrams are wrapped:
///
/// - bit 0: Serf's wire format instead of the native one
/// - bit 1: encryption
/// - bit 2: a label
/// - bit 3: unencrypted datagrams are accepted as well
/// - bit 4: the rest of the input is not a datagram but the content of one, which is wrapped first
/// - bit 5: compression
/// - bit 6: Serf's checksum header and, with encryption, Serf's older encryption version
///
/// # Panics
///
/// If parts of a datagram are returned although the datagram is rejected; if the parts are longer than the limit on
/// decompressed bytes allows; if a message that was wrapped here does not come out unchanged; or if a decoded message
/// changes when it is encoded and decoded again.
pub fn run(bytes: &[u8]) {
    Datagrams::default().run(bytes);
}

/// Like `run`, but for many datagrams: keeps each `Envelope` (keys, label and compression state), which is expensive to
/// create.
#[derive(Debug, Default)]
pub struct Datagrams {
    /// One envelope for each value of the input's first byte, created when it is first needed.
    envelopes: Vec<Option<Envelope>>,
    buf: Vec<u8>,
    parts: Parts,
}

/// The messages that a datagram contains (its parts), one after the other.
#[derive(Debug, Default)]
struct Parts {
    bytes: Vec<u8>,
    /// For each part, the offset of its end in `bytes`, and whether the part is valid. Nothing is stored in `bytes` for
    /// an invalid part.
    ends: Vec<(usize, bool)>,
}

impl Datagrams {
    /// Like [`run`]. Returns the number of messages in the datagram.
    ///
    /// # Panics
    ///
    /// Under the same conditions as [`run`].
    pub fn run(&mut self, bytes: &[u8]) -> usize {
        let mut input = Bytes(bytes);
        let Some(wrapping) = Wrapping::take(&mut input) else { return 0 };
        if self.envelopes.is_empty() {
            self.envelopes.resize_with(Wrapping::COUNT, || None);
        }

        let Self { envelopes, buf, parts } = self;
        let envelope = envelopes[usize::from(wrapping.0)]
            .get_or_insert_with(|| Envelope::new(wrapping.config()).expect("every wrapping is a valid configuration"));
        let content = input.0;
        let mut comes_back = false;
        if wrapping.wraps() {
            let mut packet = envelope.begin(buf, wrapping.checksum());
            let fits = content.len() <= packet.room();
            packet.push_bytes(content);
            let is_pushed = !packet.is_empty();
            packet.finish_with_nonce(&NONCE);
            assert_eq!(buf.is_empty(), !is_pushed, "what has no message is no datagram, and the other way round");
            if is_pushed && fits {
                let max = envelope.config().datagram_len_max;
                assert!(buf.len() <= max, "{} bytes where there was room for {max}", buf.len());
            }
            comes_back = is_pushed && content.first().is_some_and(|kind| stands_for_itself(*kind));
        } else {
            buf.clear();
            buf.extend_from_slice(content);
        }

        let len = buf.len();
        parts.open(envelope, buf).unwrap_or_else(|error| {
            assert!(parts.ends.is_empty(), "{error} was said of a datagram of which parts had been handed out");
            assert!(!comes_back, "{error} was said of what was wrapped here");
        });
        if comes_back {
            assert_eq!((&parts.bytes[..], &parts.ends[..]), (content, &[(content.len(), true)][..]));
        }

        let most = DATAGRAM_PLAIN_MAX + len;
        assert!(parts.bytes.len() <= most, "{} bytes came out of {len}", parts.bytes.len());
        parts.iter().inspect(|part| look(wrapping.codec(), part)).count()
    }
}

impl Parts {
    fn open(&mut self, envelope: &mut Envelope, datagram: &mut [u8]) -> Result<(), DatagramError> {
        self.bytes.clear();
        self.ends.clear();
        envelope.open(datagram, &mut |part| {
            if let Ok((kind, body)) = part {
                self.bytes.push(kind);
                self.bytes.extend_from_slice(body);
            }
            self.ends.push((self.bytes.len(), part.is_ok()));
        })
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = core::iter::once(0).chain(self.ends.iter().map(|(end, _)| *end));
        starts.zip(&self.ends).filter(|(_, (_, is_ok))| *is_ok).map(|(start, (end, _))| &self.bytes[start..*end])
    }
}

/// Checks that a message and its payload do not change when they are encoded and decoded again. Skips what cannot be
/// decoded.
fn look(codec: Codec, message: &[u8]) {
    let again = |form: Form, bytes: &[u8]| {
        let Some(said) = form.restate(codec, codec, bytes) else { return };
        let heard = form.restate(codec, codec, &said);
        assert_eq!(heard.as_ref(), Some(&said), "{form:?} of {codec:?} said again: {bytes:02x?}");
    };
    again(Form::Datagram, message);
    let [kind, body @ ..] = message else { return };
    if *kind == kind::USER {
        again(Form::Serf, body);
    }
    if *kind == kind::ACK
        && let Ok(crate::wire::message::Message::Ack(ack)) = codec.decode(*kind, body)
        && let Some(payload) = &ack.payload
    {
        again(Form::Coordinate, payload);
    }
    if *kind == kind::ALIVE
        && let Ok(crate::wire::message::Message::Alive(alive)) = codec.decode(*kind, body)
        && let Some(meta) = &alive.meta
    {
        again(Form::Tags, meta);
    }
}
