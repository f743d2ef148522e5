//! The segments of a journal, and the bounded ring in which a node keeps them. A journal tells what a node has observed
//! and done. `node/trace/journal` writes and reads the entries that need the higher layers.
//!
//! ```text
//! journal: segment*
//! segment: "swimjrn1" length(u32) CRC-32(u32) head-length(u16) bincode { Head } entry*
//! entry:   kind(u8) length(u16) microseconds-since-the-start-of-the-segment(u32) body
//! ```
//!
//! Numbers are little-endian. The length and the checksum of a segment cover what follows them. Later versions may add
//! kinds of entries, and fields at the end of the head. Readers skip both.
//!
//! `carried.rs` keeps the events about members from the segments that are dropped. `excerpt.rs` selects the segments
//! that explain a failure.

pub(crate) mod carried;
mod excerpt;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{Display, Write as _};
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::journal::carried::{Carried, ReadEffect};
use crate::time::Instant;

/// The information needed to read a segment on its own. Times are in microseconds on the node's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// A random number that identifies the process.
    pub run: u64,
    /// The number of the segment. Each process numbers its segments from 0.
    pub number: u64,
    /// The member's name, escaped.
    pub member: String,
    /// The member's address when it started.
    pub address: SocketAddr,
    /// The version that wrote the segment.
    pub build: String,
    /// When the process started.
    pub born: u64,
    /// The offset that converts a time into the time since the Unix epoch, if known.
    pub origin: Option<i64>,
    /// The time that the segment covers.
    pub span: (u64, u64),
    /// If the segment contains an incident, the time from which the journal is needed to explain the incident.
    pub incident: Option<u64>,
    /// Whether the member has begun to shut down.
    pub has_stopped: bool,
    /// The number of events that the program had taken by the end of the segment.
    pub events: u64,
}

/// A segment with a valid checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment<'a> {
    /// The head of the segment.
    pub head: Head,
    /// The bytes of the whole segment.
    pub bytes: &'a [u8],
    pub(crate) entries: &'a [u8],
}

/// Returns the intact segments of a journal. Damaged data is skipped up to the start of the next segment.
pub fn segments(mut journal: &[u8]) -> impl Iterator<Item = Segment<'_>> {
    core::iter::from_fn(move || {
        loop {
            let segment = Segment::read(journal);
            journal = journal.get(segment.as_ref().map_or(1, |segment| segment.bytes.len())..)?;
            if segment.is_some() {
                return segment;
            }
        }
    })
}

/// What a ring of `len_max` bytes would keep of a journal.
pub(crate) fn compact(journal: &[u8], len_max: usize, read: ReadEffect) -> Vec<u8> {
    let mut all = Vec::from_iter(segments(journal));
    let mut carried = Carried::read(&all);

    // The last segment stays, whatever it is.
    let last = all.pop();
    all.retain(|it| !it.is_carrier());
    all.extend(last);

    let mut all = Vec::from_iter(all.iter().map(|it| Closed::new(&it.head, it.bytes)));
    evict(&mut all, &mut carried, len_max, read);
    encode(&all, &carried)
}

impl<'a> Segment<'a> {
    /// Whether it only holds [`carried`] events.
    pub(crate) fn is_carrier(&self) -> bool {
        matches!(self.entries, [kind::DROPPED | kind::CARRIED, ..])
    }

    fn read(bytes: &'a [u8]) -> Option<Self> {
        let (len, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (checksum, rest) = rest.split_first_chunk()?;
        let body = rest.get(..u32::from_le_bytes(*len) as usize)?;
        if body.len() > BODY_LEN_MAX {
            return None;
        }
        let (head, entries) = split_short(body)?;
        if crc32fast::hash(body).to_le_bytes() != *checksum {
            return None;
        }

        let config = bincode::config::standard().with_limit::<BODY_LEN_MAX>();
        let (head, _): (Head, _) = bincode::serde::decode_from_slice(head, config).ok()?;
        let is_sane = head.born <= head.span.0
            && head.span.0 <= head.span.1
            && head.span.1.max(head.origin.unwrap_or(0).unsigned_abs()) <= u64::MAX / 1000;
        if !is_sane {
            return None;
        }
        Some(Self { head, bytes: &bytes[..BODY_AT + body.len()], entries })
    }
}

/// A node's newest segments, and those around its latest incidents.
#[derive(Debug)]
pub(crate) struct Journal {
    /// The head of the open segment. The end of its span is the present.
    pub(crate) head: Head,
    /// The entries of the open segment.
    entries: Vec<u8>,
    /// The earlier segments, the oldest first. They still lack their checksums, because most are never read.
    closed: Vec<Closed<Box<[u8]>>>,
    carried: Carried,
    read_effect: ReadEffect,
    /// The length of the closed segments and of the carried events, in bytes.
    len: usize,
    len_max: usize,
    /// For how many microseconds before an incident the journal is needed to explain it.
    prelude: u64,
    /// Segments that begin before this time count as part of the last incident.
    aftermath_until: u64,
    /// The chosen messages of the packet that is being sent or received.
    pub(crate) messages: Vec<u8>,
    /// The peers of which a packet has been sampled in the current [`SAMPLE_INTERVAL`], and when that began.
    sampled: (BTreeSet<SocketAddr>, u64),
}

/// A closed segment, with the parts of its [`Head`] that eviction and excerpts need.
#[derive(Debug)]
struct Closed<B> {
    number: u64,
    start: u64,
    end: u64,
    /// See [`Head::events`].
    events: u64,
    origin: i64,
    incident: Option<u64>,
    /// Set by [`choose`], and cleared again by [`evict`].
    is_kept: bool,
    bytes: B,
}

impl<B> Closed<B> {
    fn new(head: &Head, bytes: B) -> Self {
        Self {
            number: head.number,
            start: head.span.0,
            end: head.span.1,
            events: head.events,
            origin: head.origin.unwrap_or(0),
            incident: head.incident,
            is_kept: false,
            bytes,
        }
    }
}

impl<B: AsRef<[u8]>> Closed<B> {
    /// The encoded head, and the entries.
    fn parts(&self) -> (&[u8], &[u8]) {
        split_short(&self.bytes.as_ref()[BODY_AT..]).unwrap_or_default()
    }
}

/// Drops segments until they fit into `len_max`, together with what is `carried` from them. Returns the length of both.
fn evict<B: AsRef<[u8]>>(all: &mut Vec<Closed<B>>, carried: &mut Carried, len_max: usize, read: ReadEffect) -> usize {
    // The events of dropped segments take room too, which may force out further segments.
    loop {
        let carried_len = carried.encode(all).len();
        let len = choose(all, len_max.saturating_sub(carried_len));
        let dropped = Vec::from_iter(all.extract_if(.., |it| !core::mem::take(&mut it.is_kept)));
        if dropped.is_empty() {
            return len + carried_len;
        }
        carried.absorb(&dropped, all, len_max / CARRIED_SHARE, read);
    }
}

/// Marks as kept the last segment, the latest incidents in up to three quarters of `len_max`, and the newest
/// segments in the rest. Returns the length of all these.
fn choose<B: AsRef<[u8]>>(all: &mut [Closed<B>], len_max: usize) -> usize {
    let mut len = 0;
    // A segment that ends at this time or later is needed to explain an incident that the loop has passed.
    let mut needed_from = u64::MAX;
    for (limit, takes_all) in [(len_max / 4 * 3, false), (len_max, true)] {
        for it in all.iter_mut().rev().filter(|it| !it.is_kept) {
            needed_from = needed_from.min(it.incident.unwrap_or(u64::MAX));
            if len > 0 && len + it.bytes.as_ref().len() > limit {
                break;
            }
            it.is_kept = len == 0 || takes_all || it.end >= needed_from;
            if it.is_kept {
                len += it.bytes.as_ref().len();
            }
        }
    }
    len
}

/// Encodes a whole journal. The `carried` events follow the first segment.
fn encode<B: AsRef<[u8]>>(all: &[Closed<B>], carried: &Carried) -> Vec<u8> {
    let mut out = Vec::new();
    if let [first, others @ ..] = all {
        write_segment(first.bytes.as_ref(), &mut out);
        out.extend(carried.encode(all));
        for it in others {
            write_segment(it.bytes.as_ref(), &mut out);
        }
    }
    out
}

impl Journal {
    pub(crate) fn new(head: Head, len_max: usize, prelude: u64, read_effect: ReadEffect) -> Self {
        let aftermath_until = head.born + prelude;
        Self {
            // The start counts as an incident: what a process meets first may explain why the one before it has failed.
            head: Head { incident: Some(head.born), ..head },
            entries: Vec::new(),
            closed: Vec::new(),
            carried: Carried::default(),
            read_effect,
            len: 0,
            len_max,
            prelude,
            aftermath_until,
            messages: Vec::new(),
            sampled: (BTreeSet::new(), 0),
        }
    }

    /// Sets the time of the following entries. Notes a stall if a timer was `due` long before.
    #[inline]
    pub(crate) fn advance(&mut self, now: Instant, due: impl FnOnce() -> Option<Instant>) {
        let before = self.head.span.1;
        let now = micros(now).max(self.head.span.1);
        if now - before > STALL_MIN {
            let late = due().map_or(0, |due| now.saturating_sub(micros(due).max(before)));
            if late > STALL_MIN && !self.head.has_stopped {
                self.add(kind::STALL, |out| {
                    out.extend(late.to_le_bytes());
                    out.extend((now - before).to_le_bytes());
                });
                if late > STALL_INCIDENT {
                    self.note_incident();
                }
            }
        }
        self.head.span.1 = now;
    }

    /// Sets [`Head::origin`]. A later call means that the clock has jumped: that ends the segment, and is an incident.
    pub(crate) fn set_origin(&mut self, origin: i64) {
        if self.head.origin.is_some() {
            self.close();
            self.note_incident();
        }
        self.head.origin = Some(origin);
    }

    /// Adds a log event: its level, its name, and the names and values of its fields, all separated by zero bytes.
    #[cold]
    pub(crate) fn log(&mut self, level: &str, name: &str, fields: &[(&str, &dyn Display)]) {
        if name == "datagram_refused" {
            return; // The entry of the packet says the same.
        }

        let mut text = alloc::format!("{level}\0{name}");
        for (field, value) in fields {
            let _never = write!(text, "\0{field}\0{}", alloc::format!("{value}").replace('\0', "\\0"));
        }
        self.add(kind::LOG, |out| out.extend_from_slice(text.as_bytes()));

        if INCIDENTS.contains(&name) {
            self.note_incident();
        }
    }

    /// Marks the journal from `prelude` before the present to [`AFTERMATH`] after it, so that it is kept longer.
    fn note_incident(&mut self) {
        let from = self.head.span.1.saturating_sub(self.prelude);
        self.head.incident = Some(self.head.incident.map_or(from, |earlier| earlier.min(from)));
        self.aftermath_until = self.aftermath_until.max(self.head.span.1 + AFTERMATH);
    }

    /// Adds an entry, unless it is too long. Returns where in the open segment it begins.
    #[inline]
    pub(crate) fn add(&mut self, kind: u8, write: impl FnOnce(&mut Vec<u8>)) -> usize {
        if self.entries.len() >= ENTRIES_LEN || self.head.span.1 - self.head.span.0 > u32::MAX.into() {
            self.close();
        }

        let start = self.entries.len();
        let [a, b, c, d] = ((self.head.span.1 - self.head.span.0) as u32).to_le_bytes();
        self.entries.extend_from_slice(&[kind, 0, 0, a, b, c, d]);
        write(&mut self.entries);
        // The length counts what follows the three bytes of the kind and the length.
        match self.entries.len() - start - 3 {
            len @ ..=ENTRIES_LEN => self.entries[start + 1..][..2].copy_from_slice(&(len as u16).to_le_bytes()),
            _ => self.entries.truncate(start),
        }
        start
    }

    /// Whether this is the first call for `peer` in the current [`SAMPLE_INTERVAL`].
    pub(crate) fn is_sampled(&mut self, peer: SocketAddr) -> bool {
        if self.head.span.1 - self.sampled.1 >= SAMPLE_INTERVAL {
            self.sampled = (BTreeSet::new(), self.head.span.1);
        }
        self.sampled.0.insert(peer)
    }

    /// Where the next entry would begin.
    pub(crate) const fn position(&self) -> (u64, usize) {
        (self.head.number, self.entries.len())
    }

    /// Moves the last entry, which begins at `start`, back to a [`position`](Self::position) in the open segment.
    pub(crate) fn move_back(&mut self, start: usize, (number, to): (u64, usize)) {
        if number == self.head.number && to < start {
            self.entries[to..].rotate_left(start - to);
        }
    }

    /// Ends the open segment and begins the next. If the journal is then too long, shrinks it to 15/16 of its limit.
    #[cold]
    fn close(&mut self) {
        let head = bincode::serde::encode_to_vec(&self.head, bincode::config::standard()).unwrap_or_default();
        let bytes = frame(&head, &self.entries);
        self.len += bytes.len();
        self.closed.push(Closed::new(&self.head, bytes.into()));
        self.entries.clear();

        let now = self.head.span.1;
        self.head.number += 1;
        self.head.span.0 = now;
        self.head.incident = if now < self.aftermath_until { Some(now) } else { None };

        if self.len > self.len_max {
            self.len = evict(&mut self.closed, &mut self.carried, self.len_max - self.len_max / 16, self.read_effect);
        }
    }

    /// Closes the open segment, and appends all from number `first` on. Returns the number of the next one.
    pub(crate) fn export(&mut self, first: u64, out: &mut Vec<u8>) -> u64 {
        self.close();
        let start = self.closed.partition_point(|it| it.number < first);
        for it in &self.closed[start..] {
            write_segment(&it.bytes, out);
        }
        self.head.number
    }

    /// The whole journal, with an entry which says that the process still runs.
    pub(crate) fn save(&mut self) -> Vec<u8> {
        self.add(kind::SAVED, |_| {});
        self.close();
        encode(&self.closed, &self.carried)
    }
}

/// A segment without its checksum.
fn frame(head: &[u8], entries: &[u8]) -> Vec<u8> {
    let len = ((2 + head.len() + entries.len()) as u32).to_le_bytes();
    [&MAGIC[..], &len, &[0; 4], &(head.len() as u16).to_le_bytes(), head, entries].concat()
}

/// Appends a segment, with its checksum.
fn write_segment(segment: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&segment[..BODY_AT - 4]);
    out.extend_from_slice(&crc32fast::hash(&segment[BODY_AT..]).to_le_bytes());
    out.extend_from_slice(&segment[BODY_AT..]);
}

/// The kind of each entry, its time since the start of the segment, and its body.
pub(crate) fn split_entries(mut entries: &[u8]) -> impl Iterator<Item = (u8, u64, &[u8])> {
    core::iter::from_fn(move || {
        let (kind, rest) = entries.split_first()?;
        let (entry, rest) = split_short(rest)?;
        let (offset, body) = entry.split_first_chunk()?;
        entries = rest;
        Some((*kind, u32::from_le_bytes(*offset).into(), body))
    })
}

pub(crate) const fn micros(instant: Instant) -> u64 {
    instant.as_nanos() / 1000
}

/// Splits off a part that is preceded by its length in two bytes.
pub(crate) fn split_short(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u16::from_le_bytes(*len).into())
}

pub(crate) mod kind {
    pub(crate) const LOG: u8 = 0;
    /// The shortest and the longest possible length of the stall, in microseconds, each a `u64`.
    pub(crate) const STALL: u8 = 1;
    pub(crate) const PACKET: u8 = 2;
    pub(crate) const CONNECTION_END: u8 = 3;
    pub(crate) const EVENT: u8 = 4;
    /// The journal was copied from the running process.
    pub(crate) const SAVED: u8 = 5;
    /// See [`carried`](super::carried).
    pub(crate) const DROPPED: u8 = 6;
    pub(crate) const CARRIED: u8 = 7;
}

/// The first bytes of each segment. The last byte is the format version.
pub const MAGIC: &[u8; 8] = b"swimjrn1";
/// The threshold for a stall, in microseconds. Shorter delays are normal on a busy machine.
pub const STALL_MIN: u64 = 200_000;
/// The sampling interval, in microseconds. In each interval, the journal keeps one packet from each tunnel, even if the
/// packet is not about liveness.
pub const SAMPLE_INTERVAL: u64 = 250_000;
/// A stall of more than this many microseconds is an incident.
const STALL_INCIDENT: u64 = 2_000_000;
/// For how many microseconds after an incident the journal is needed to explain it.
const AFTERMATH: u64 = 5_000_000;
/// Log events that come with the failure of another member, or of this one.
const INCIDENTS: &[&str] = &["member_failed", "isolated", "refuted"];
/// The events from dropped segments get at most the room of a journal, divided by this.
const CARRIED_SHARE: usize = 8;
/// The length of what precedes the body of a segment: the magic, the length and the checksum.
const BODY_AT: usize = 16;
/// A segment is closed when its entries have this many bytes. No single entry has more.
const ENTRIES_LEN: usize = 4096;
const BODY_LEN_MAX: usize = 4 * ENTRIES_LEN;
