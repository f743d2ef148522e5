//! Reads the entries of a journal; `write.rs` writes them. `src/journal.rs` has the segments around them.
//!
//! ```text
//! packet:          flags(u8) port(u16) ip(4 or 16) length(u16) hash(u32) (length(u16) message)*
//! refused packet:  the same, but bincode { error } in place of the messages
//! connection end:  bincode { peer, optional failure }
//! event:           bincode { its number among all events, event }
//! ```
//!
//! Messages are in their wire format. Only those about liveness are kept, and packets without any are left out, except
//! for a sample of those that arrive in tunnels.
//!
//! For `swim-driver` and `swim-sim` only. The format is stable, but this interface is not.

mod dropped;
#[cfg(test)]
mod tests;
pub(in crate::node) mod write;

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

pub use self::dropped::{Dropped, compact};
pub use super::events::{Circumstances, circumstances_of, events_of, run_of};
pub use crate::journal::{Head, MAGIC, SAMPLE_INTERVAL, STALL_MIN, Segment, segments};
use crate::journal::{kind, split_entries, split_short};
pub use crate::log::meaning;
use crate::node::trace::describe::{self, Description};
use crate::node::trace::events::{Decoded, Refusal};
use crate::node::trace::format::decode;
use crate::serf::event::Event;
use crate::wire::codec::Codec;
use crate::wire::message::kind::LABEL;
use crate::wire::reader::Reader;

/// Something that a node has observed or done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry<'a> {
    /// A log event: its level, its name and its fields. Only the values of the fields may need escaping.
    Log(&'a str, &'a str, Vec<(&'a str, &'a str)>),
    /// The process was paused. Contains the shortest and the longest possible length of the pause, in microseconds.
    Stall(u64, u64),
    /// See [`Packet`].
    Packet(Packet),
    /// A connection with this peer has ended.
    ConnectionEnd(SocketAddr, Vec<Description>),
    /// The program has taken this event. The number says how many it had taken before.
    Event(u64, Event),
    /// The journal was copied from the running process.
    Saved,
}

/// A packet about liveness, or one that the node could not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// Whether the node has sent it.
    pub is_sent: bool,
    /// Whether it was in a tunnel, and not a datagram.
    pub is_tunnelled: bool,
    /// The other side.
    pub peer: SocketAddr,
    /// See [`fingerprint`].
    pub fingerprint: [u8; 6],
    /// The messages that were kept.
    pub messages: Vec<Description>,
    /// The addresses of members, and their escaped names, as far as the messages tell.
    pub names: Vec<(SocketAddr, alloc::string::String)>,
}

impl<'a> Segment<'a> {
    /// Returns the entries that this version understands, each with its time.
    pub fn entries(&self) -> impl Iterator<Item = (u64, Entry<'a>)> + use<'a> {
        let (start, end) = self.head.span;
        split_entries(self.entries)
            .filter_map(move |(kind, offset, body)| Some((end.min(start + offset), Entry::read(kind, body)?)))
    }
}

impl<'a> Entry<'a> {
    fn read(kind: u8, body: &'a [u8]) -> Option<Self> {
        match kind {
            kind::LOG => {
                let is_word = |text: &&str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
                let mut parts = core::str::from_utf8(body).ok()?.split('\0');
                let level = parts.next().filter(is_word)?;
                let name = parts.next().filter(is_word)?;
                let fields = core::iter::from_fn(|| parts.next().filter(is_word).zip(parts.next()));
                Some(Self::Log(level, name, fields.collect()))
            }
            kind::STALL => {
                let [min, max] = body.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
                (min <= max && max < 1 << 48).then_some(Self::Stall(min, max))
            }
            kind::PACKET => Packet::read(&mut Reader::new(body)).map(Self::Packet),
            kind::CONNECTION_END => {
                decode(body).map(|(peer, failure)| Self::ConnectionEnd(peer, describe::end(failure)))
            }
            kind::EVENT => decode(body).map(|(number, Decoded(event))| Self::Event(number, event)),
            kind::SAVED => Some(Self::Saved),
            _ => None,
        }
    }
}

impl Packet {
    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let [flags, port @ ..] = reader.array::<3>().ok()?;
        let has = |flag| flags & flag != 0;
        let ip: IpAddr =
            if has(flag::IPV6) { reader.array::<16>().ok()?.into() } else { reader.array::<4>().ok()?.into() };
        let peer = SocketAddr::new(ip, u16::from_le_bytes(port));
        let fingerprint = reader.array().ok()?;
        let is_sent = has(flag::SENT);
        let is_tunnelled = has(flag::TUNNELLED);
        let mut packet = Self { is_sent, is_tunnelled, peer, fingerprint, messages: Vec::new(), names: Vec::new() };

        let mut rest = reader.rest();
        let codec = if has(flag::SERF) { Codec::Serf } else { Codec::Native };
        if has(flag::REFUSED) {
            packet.messages = describe::refusal(decode::<Refusal>(rest)?.0);
            return Some(packet);
        }
        while let Some(([kind, body @ ..], after)) = split_short(rest) {
            packet.messages.extend(describe::message(codec, *kind, body));
            if let Some(named) = describe::named(codec, *kind, body, is_sent.then_some(peer)) {
                packet.names.push(named);
            }
            rest = after;
        }
        Some(packet)
    }
}

/// The length of a packet in two bytes, and a hash of its beginning and its end in four. Sender and receiver get the
/// same, even if a proxy has removed the label. This is part of the format, and must never change.
#[inline]
pub fn fingerprint(packet: &[u8]) -> [u8; 6] {
    let packet =
        if let [LABEL, len, rest @ ..] = packet { rest.get(usize::from(*len)..).unwrap_or(rest) } else { packet };
    let mix = |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let last = packet.last_chunk().map(|last| u64::from_le_bytes(*last));
    let last = last.unwrap_or_else(|| packet.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)));
    let words = packet.as_chunks().0.iter().take(8).map(|word| u64::from_le_bytes(*word));

    let [low, high] = (packet.len() as u16).to_le_bytes();
    let [.., a, b, c, d] = mix(words.fold(1, mix), last).to_le_bytes();
    [low, high, a, b, c, d]
}

/// Whether a journal would have an entry for a packet with these messages.
pub fn is_kept(messages: &[Description]) -> bool {
    let kinds = ["ping", "indirect_ping", "ack", "nack", "alive", "suspect", "dead", "left"];
    messages.iter().take_while(|message| message.kind != "compare").any(|message| kinds.contains(&message.kind))
}

mod flag {
    pub(super) const SENT: u8 = 1;
    pub(super) const TUNNELLED: u8 = 2;
    pub(super) const SERF: u8 = 4;
    pub(super) const IPV6: u8 = 8;
    pub(super) const REFUSED: u8 = 16;
}
