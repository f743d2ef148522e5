//! Turns a journal into entries.

use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};

use swim_core::Event;
use swim_core::node::trace::journal::{self, Entry as Kept, Head, Segment};

use super::{Summary, clock_jump, hash_of, stall};
use crate::explain::clock::Time;
use crate::explain::entry::{Class, Entry, Fate, Name, Note, Packet, What, event_text};
use crate::explain::printable::printable;

pub(super) struct Journalled {
    segments: std::vec::IntoIter<Segment<'static>>,
    lane: usize,
    previous: Option<Head>,
    /// The latest name at each address. Before the first entry that names an address, it is the name in that entry.
    names: BTreeMap<SocketAddr, Name>,
    ready: VecDeque<Entry>,
}

impl Journalled {
    /// Also returns the summary, unless no segment can be read. Several copies from one process may be concatenated.
    pub(super) fn new(bytes: &'static [u8], lane: usize) -> (Self, Option<Summary>) {
        let mut segments: Vec<_> = journal::segments(bytes).collect();
        let run = segments.first().map(|first| first.head.run);
        segments.retain(|segment| Some(segment.head.run) == run);
        let unread = bytes.len() - segments.iter().map(|segment| segment.bytes.len()).sum::<usize>();
        segments.sort_by_key(|segment| segment.head.number);
        segments.dedup_by_key(|segment| segment.head.number);

        let mut names = BTreeMap::new();
        for (address, name) in segments.iter().flat_map(Segment::entries).flat_map(|(_, entry)| named(&entry)) {
            names.entry(address).or_insert(name);
        }
        let summary = summarise(&segments, unread);
        (Self { segments: segments.into_iter(), lane, previous: None, names, ready: VecDeque::new() }, summary)
    }

    /// Queues the entries of a segment, after a note if it is the first, or follows a gap or a jump of the clock.
    fn read(&mut self, segment: Segment<'static>) {
        let head = &segment.head;
        let lane = self.lane;
        let member = Name::from(printable(&head.member));
        let entry = |time, what| Entry { time, lane, member: member.clone(), what };

        let start = time_of(head, head.span.0);
        let (time, note) = match &self.previous {
            Some(previous) if previous.number + 1 == head.number => {
                let end = time_of(previous, previous.span.1);
                (end, clock_jump(start - end))
            }
            None if head.number == 0 => {
                let text = format!("starts at {}, version {}", head.address, head.build.escape_debug());
                (start, Some(Note::new(Class::Process, "start", text)))
            }
            Some(_) | None => (start, Some(Note::new(Class::Process, "gap", "the journal continues after a gap"))),
        };
        if let Some(note) = note {
            self.ready.push_back(entry(time, What::Note(note)));
        }

        for (time, kept) in segment.entries() {
            self.names.extend(named(&kept));
            if let Some(what) = self.convert(kept) {
                self.ready.push_back(entry(time_of(head, time), what));
            }
        }
        self.previous = Some(segment.head);
    }

    fn convert(&self, kept: Kept<'static>) -> Option<What> {
        let end = |address, messages| Packet {
            is_sent: false,
            address,
            peer: self.names.get(&address).cloned(),
            carrier: "connection",
            len: 0,
            hash: None,
            messages,
            fate: Fate::Unknown,
        };
        Some(match kept {
            Kept::Log(level, name, fields) => {
                let text = journal::meaning(name).map_or_else(|| name.into(), |meaning| format!("{meaning} ({name})"));
                let note = Note::new(Class::Log(level), name, text);
                What::Note(fields.into_iter().fold(note, |note, (field, text)| note.with(field, printable(text))))
            }
            Kept::Stall(min, max) => What::Note(stall(min as Time, max as Time)),
            Kept::Event(_, event) => What::Note(Note::new(Class::Event, "event", printable(&event_text(&event)))),
            Kept::ConnectionEnd(peer, messages) => What::Packet(end(peer, messages)),
            Kept::Packet(journal::Packet { is_sent, is_tunnelled, peer, fingerprint, messages, .. }) => {
                let carrier = if is_tunnelled { "tunnel" } else { "datagram" };
                let (len, hash) = hash_of(carrier, fingerprint);
                What::Packet(Packet { is_sent, carrier, len, hash: Some(hash), ..end(peer, messages) })
            }
            Kept::Saved => return None,
        })
    }
}

impl Iterator for Journalled {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        while self.ready.is_empty() {
            let segment = self.segments.next()?;
            self.read(segment);
        }
        self.ready.pop_front()
    }
}

fn summarise(segments: &[Segment<'_>], unread: usize) -> Option<Summary> {
    let first = &segments.first()?.head;
    let last = segments.last()?;
    let spans = segments.chunk_by(|a, b| a.head.number + 1 == b.head.number).map(|run| {
        let first = &run[0].head;
        let last = &run[run.len() - 1].head;
        (time_of(first, first.span.0), time_of(last, last.span.1))
    });
    let mut faults = Vec::new();
    if unread > 0 {
        faults.push(format!(
            "skipped the parts of the journal that are damaged or from another process (bytes: {unread})"
        ));
    }

    Some(Summary {
        member: printable(&first.member).into(),
        address: first.address,
        start: time_of(first, first.born),
        end: time_of(&last.head, last.head.span.1),
        spans: spans.collect(),
        inputs_end: None,
        has_time_of_day: first.origin.is_some(),
        has_stopped: last.head.has_stopped,
        is_copy: matches!(last.entries().last(), Some((_, Kept::Saved))),
        is_exact: true,
        faults,
    })
}

/// Converts a time of the node's clock to the time of day or, if that is unknown, to the time since the start.
fn time_of(head: &Head, time: u64) -> Time {
    head.origin.unwrap_or(-(head.born as Time)) + time as Time
}

/// The members whose addresses an entry tells.
fn named(entry: &Kept<'_>) -> Vec<(SocketAddr, Name)> {
    let names = if let Kept::Packet(packet) = entry {
        packet.names.clone()
    } else if let Kept::Event(_, Event::Member { member, .. }) = entry {
        vec![(member.address, member.name.to_string())]
    } else {
        Vec::new()
    };
    names.into_iter().map(|(address, name)| (address, printable(&name).into())).collect()
}
