//! Adds packets, the ends of connections and events to a journal.

use alloc::boxed::Box;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use serde::Serialize;

use super::dropped::read_effect;
use super::{fingerprint, flag};
use crate::ids::CommandId;
use crate::journal::{Head, Journal, kind as entry, micros};
use crate::log::Escaped;
use crate::node::Core;
use crate::node::input::StreamFailure;
use crate::node::trace::events::{Encoded, Refusal};
use crate::node::trace::{Flushed, Sink, Traced};
use crate::serf::direct::SendError;
use crate::serf::event::Event;
use crate::serf::values::Values;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::envelope::DatagramError;
use crate::wire::message::tree::TreePacket;
use crate::wire::message::{Ack, Alive, Message, kind};
use crate::wire::reader::Reader;
use crate::wire::serf::journal::{AGES_MAX, EXCERPT_LEN_MAX};

#[doc(hidden)]
impl<S: Sink> Traced<S> {
    /// Keeps a journal of about `len_max` bytes. Must be the first call.
    pub fn keep_journal(&mut self, now: Instant, len_max: usize) {
        let config = &self.node.config;
        let born = micros(now);
        let head = Head {
            run: self.run,
            number: 0,
            member: Escaped(config.name.as_bytes()).to_string(),
            address: config.advertise,
            build: env!("CARGO_PKG_VERSION").into(),
            born,
            origin: None,
            span: (born, born),
            incident: None,
            has_stopped: false,
            events: 0,
        };

        // The prelude is how long before an incident the journal matters. It covers a suspicion on Serf's wire, and the
        // silence before a verdict on the native one.
        let suspicion = config.swim.probe_interval.max(Duration::from_secs(1)).saturating_mul(40);
        let silence = self.node.core.swim.stall_tolerance().saturating_mul(3);
        let prelude = micros(Instant::after_origin(suspicion.max(silence)));
        self.node.core.lines.journal = Some(Box::new(Journal::new(head, len_max, prelude, read_effect)));
    }

    /// Appends the segments from number `first` on, up to the last input. Returns the number of the next one.
    pub fn export_journal(&mut self, first: u64, out: &mut Vec<u8>) -> u64 {
        self.node.core.lines.journal.as_mut().map_or(first, |journal| journal.export(first, out))
    }

    /// The whole journal, with an entry which says that the process still runs.
    pub fn save_journal(&mut self, now: Instant) -> Option<Vec<u8>> {
        advance(&mut self.node.core, now).map(Journal::save)
    }

    /// Asks a member for the segments around the failures that were `ages` microseconds ago. Without ages, asks for
    /// those that report the failure of the member with the escaped name `about`, or of any.
    pub fn fetch_journal(
        &mut self,
        now: Instant,
        to: &[u8],
        about: &[u8],
        ages: &[u64],
    ) -> Result<CommandId, SendError> {
        Flushed(self).0.node.fetch_journal(now, to, about, ages)
    }

    /// The part of our own journal that [`fetch_journal`](Self::fetch_journal) would ask another member for.
    pub fn journal_excerpt(&mut self, now: Instant, about: &[u8], ages: &[u64]) -> Option<Vec<u8>> {
        Some(advance(&mut self.node.core, now)?.excerpt(about, &ages[..ages.len().min(AGES_MAX)], EXCERPT_LEN_MAX))
    }

    /// Answers the requests of other members for parts of our journal. Must be called before the stream actions are
    /// taken.
    pub fn share_journal(&mut self, now: Instant, is_allowed: bool) {
        Flushed(self).0.node.share_journal(now, is_allowed);
    }

    /// Notes why a connection has failed. The node knows nothing of TLS.
    pub fn note_tls_refusal(&mut self, now: Instant, peer: SocketAddr, reason: &str) {
        if let Some(journal) = advance(&mut self.node.core, now) {
            journal.log("WARN", "tls_refused", &[("peer", &peer), ("error", &reason)]);
        }
    }
}

/// Tells the journal the time, if there is one.
#[inline]
pub(in crate::node) fn advance(core: &mut Core, now: Instant) -> Option<&mut Journal> {
    let journal = core.lines.journal.as_deref_mut()?;
    journal.advance(now, || core.timers.next());
    Some(journal)
}

/// What must be noted of a packet before it is decrypted in place, and before it causes other entries.
#[derive(Clone, Copy)]
pub(in crate::node) struct Arrival {
    fingerprint: [u8; 6],
    position: (u64, usize),
}

impl Journal {
    /// Keeps a message of the current packet if it is about liveness, without coordinates, tags and digests.
    #[inline]
    pub(in crate::node) fn choose(&mut self, codec: Codec, kind: u8, body: &[u8]) {
        match (kind, codec) {
            (kind::PING..=kind::DEAD | kind::NACK, _) => self.keep(codec, kind, body),
            (kind::NEWS, Codec::Native) => {
                let Ok(packet) = TreePacket::read(body) else { return };
                for item in packet.items().map_while(Result::ok) {
                    if let [kind @ (kind::ALIVE | kind::DEAD), body @ ..] = item.message {
                        self.keep(codec, *kind, body);
                    }
                }
            }
            _ => {}
        }
    }

    /// Appends a message to those of the current packet, after its length in two bytes. Drops the message if they would
    /// exceed [`MESSAGES_LEN_MAX`].
    fn keep(&mut self, codec: Codec, kind: u8, body: &[u8]) {
        let reader = &mut Reader::new(body);
        let Ok(message) = codec.decode_from(kind, reader) else { return };

        let start = self.messages.len();
        let out = &mut self.messages;
        out.extend_from_slice(&[0; 2]);
        if let Message::Ack(Ack { seq, .. }) = message {
            codec.encode_ack(&Ack { seq, payload: None }, out);
        } else if let Message::Alive(alive) = message {
            codec.encode(&Message::Alive(Alive { meta: None, versions: None, ..alive }), out);
        } else {
            out.push(kind);
            let left_out = if kind == kind::PING { reader.remaining() } else { 0 };
            out.extend_from_slice(&body[..body.len() - left_out]);
        }

        if out.len() > MESSAGES_LEN_MAX {
            out.truncate(start);
            return;
        }
        let len = (out.len() - start - 2) as u16;
        out[start..][..2].copy_from_slice(&len.to_le_bytes());
    }

    /// Adds a packet that leaves, if any of its messages was [chosen](Self::choose).
    #[inline]
    pub(in crate::node) fn sent(&mut self, codec: Codec, to: SocketAddr, is_tunnelled: bool, packet: &[u8]) {
        if !self.messages.is_empty() {
            self.packet(flag::SENT | flags(codec, is_tunnelled), to, fingerprint(packet));
        }
    }

    #[inline]
    pub(in crate::node) fn arrival(&self, packet: &[u8]) -> Arrival {
        Arrival { fingerprint: fingerprint(packet), position: self.position() }
    }

    /// Adds a packet that has been handled, if any of its messages was chosen or if it was refused.
    #[inline]
    pub(in crate::node) fn received(
        &mut self,
        codec: Codec,
        (from, is_tunnelled): (SocketAddr, bool),
        arrival: Arrival,
        refusal: Option<DatagramError>,
    ) {
        if let Some(error) = refusal {
            self.messages = encoded(&Refusal(error));
        }
        // Also keep a sample of the other packets in tunnels. If one direction fails, TCP soon stalls in both, and only
        // the first packets show which one has failed, whatever they carry.
        if !self.messages.is_empty() || (is_tunnelled && self.is_sampled(from)) {
            let flags = flags(codec, is_tunnelled) | refusal.map_or(0, |_| flag::REFUSED);
            let start = self.packet(flags, from, arrival.fingerprint);
            // Put the packet before the entries that its handling has caused.
            self.move_back(start, arrival.position);
            self.messages.clear();
        }
    }

    /// Adds the entry of a packet with the chosen messages, and returns where this entry begins.
    fn packet(&mut self, flags: u8, peer: SocketAddr, fingerprint: [u8; 6]) -> usize {
        let messages = core::mem::take(&mut self.messages);
        let start = self.add(entry::PACKET, |out| {
            let flags = if peer.is_ipv6() { flags | flag::IPV6 } else { flags };
            let [low, high] = peer.port().to_le_bytes();
            out.extend_from_slice(&[flags, low, high]);
            match peer.ip() {
                IpAddr::V4(ip) => out.extend_from_slice(&ip.octets()),
                IpAddr::V6(ip) => out.extend_from_slice(&ip.octets()),
            }
            out.extend_from_slice(&fingerprint);
            out.extend_from_slice(&messages);
        });
        self.messages = messages;
        start
    }

    pub(in crate::node) fn connection_ended(&mut self, peer: SocketAddr, failure: Option<StreamFailure>) {
        self.add(entry::CONNECTION_END, |out| out.extend(encoded(&(peer, failure))));
    }

    /// Adds an event that the program has taken, without values. Those that can come in floods are only counted.
    #[inline]
    pub(in crate::node) fn event(&mut self, event: &Event) {
        if !matches!(event, Event::User { .. } | Event::Query { .. } | Event::Message { .. } | Event::Values { .. }) {
            let number = self.head.events;
            let mut event = event.clone();
            if let Event::Member { member, .. } | Event::Restarted { member } = &mut event {
                member.values = Values::default();
            }
            self.add(entry::EVENT, |out| out.extend(encoded(&(number, Encoded(&event)))));
        }
        self.head.events += 1;
    }
}

fn flags(codec: Codec, is_tunnelled: bool) -> u8 {
    let serf = if codec == Codec::Serf { flag::SERF } else { 0 };
    let tunnelled = if is_tunnelled { flag::TUNNELLED } else { 0 };
    serf | tunnelled
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap_or_default()
}

/// Maximum length of the messages that are kept of one packet, in bytes.
const MESSAGES_LEN_MAX: usize = 4000;
