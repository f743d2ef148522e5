//! Turns one recording into entries: from its inputs as far as they go, and then from its journal
//! (`journalled.rs`).

mod journalled;

use core::iter::Peekable;
use core::net::SocketAddr;

use serde_json::Value;
use swim_core::node::trace::journal::STALL_MIN;

use self::journalled::Journalled;
use super::Source;
use super::clock::{Time, length};
use super::entry::{Class, Entry, Name, Note, What};
use super::printable::printable;
use crate::explain::Failure;

/// The entries of a replay.
pub trait Inputs: Iterator<Item = Entry> {
    fn summary(&self) -> &Summary;
}

/// The entries of one recording, at the times of its own clock.
pub struct Lane<'a> {
    number: usize,
    replayed: Option<Box<dyn Inputs + 'a>>,
    /// The next entry of `replayed`.
    held: Option<Entry>,
    journalled: Peekable<Journalled>,
    of_journal: Option<Summary>,
    pub summary: Summary,
    is_over: bool,
}

/// What is known about a recording as a whole. It is complete when the lane has ended.
#[derive(Clone, Debug)]
pub struct Summary {
    pub member: Name,
    pub address: SocketAddr,
    /// The start of the process, and the end of the recording.
    pub start: Time,
    pub end: Time,
    /// The times that it covers. A journal may have gaps.
    pub spans: Vec<(Time, Time)>,
    /// Up to this time, the recording has all packets. A journal alone is only sure to have those about liveness.
    pub inputs_end: Option<Time>,
    pub has_time_of_day: bool,
    /// Whether the member has begun to shut down.
    pub has_stopped: bool,
    /// Whether it was taken from a process that went on running.
    pub is_copy: bool,
    /// Whether a replay by this build does what the member did. Otherwise only its inputs are facts. Always true for a
    /// journal alone.
    pub is_exact: bool,
    pub faults: Vec<Failure>,
}

impl Summary {
    /// Whether both are of one process, though one may have been copied earlier.
    pub fn is_same_run(&self, other: &Self) -> bool {
        (&self.member, self.start) == (&other.member, other.start) && (self.has_time_of_day || self.end == other.end)
    }

    pub fn covers(&self, from: Time, to: Time) -> bool {
        self.spans.iter().any(|(start, end)| *start <= from && to <= *end)
    }

    pub fn shift(&mut self, by: Time) {
        let spans = self.spans.iter_mut().flat_map(|(start, end)| [start, end]);
        for time in spans.chain([&mut self.start, &mut self.end]).chain(&mut self.inputs_end) {
            *time += by;
        }
    }
}

impl<'a> Lane<'a> {
    /// Replayed packets before `decodes_from` are not decoded. `is_exact` is false if the replay is known to diverge.
    pub fn new(source: &'a impl Source, number: usize, decodes_from: Time, is_exact: bool) -> Result<Self, Failure> {
        let replayed = source.inputs(number, decodes_from, is_exact)?;
        let (journalled, of_journal) = Journalled::new(source.journal(), number);
        let summary = replayed.as_ref().map(|it| it.summary()).or(of_journal.as_ref()).cloned();
        let summary = summary.ok_or_else(|| source.at("no segment of the journal can be read"))?;
        Ok(Self {
            number,
            replayed,
            held: None,
            journalled: journalled.peekable(),
            of_journal,
            summary,
            is_over: false,
        })
    }

    /// The next entry while the replay lasts. When it ends, completes the `summary` from the replay and the journal.
    fn next_replayed(&mut self) -> Option<Entry> {
        let replayed = self.replayed.as_mut()?;
        self.held = self.held.take().or_else(|| replayed.next());
        let time = self.held.as_ref().map_or(replayed.summary().end, |entry| entry.time);

        // The replay has all that the journal has, except what only the driver knows.
        while let Some(entry) = self.journalled.next_if(|entry| entry.time <= time) {
            if entry.find("tls_refused").is_some() {
                return Some(entry);
            }
        }

        if self.held.is_none() {
            let summary = &mut self.summary;
            *summary = self.replayed.take()?.summary().clone();
            summary.spans.push((summary.start, summary.end));
            if let Some(journal) = self.of_journal.take().filter(|journal| journal.end > summary.end) {
                for (start, end) in journal.spans {
                    if end > summary.end {
                        // A span that begins before the end of the replay continues it.
                        let start = if start <= summary.end { summary.start } else { start };
                        summary.spans.push((start, end));
                    }
                }
                summary.end = journal.end;
                summary.has_stopped = journal.has_stopped;
                summary.faults.extend(journal.faults);
            }
        }
        self.held.take()
    }

    /// The note that ends the lane. `None` from the second call on.
    fn end(&mut self) -> Option<Entry> {
        if self.is_over {
            return None;
        }
        self.is_over = true;

        let Summary { member, end, has_stopped, is_copy, .. } = &self.summary;
        let text = match (has_stopped, is_copy) {
            (true, _) => "has shut down",
            (false, true) => "the journal is saved while the member keeps running",
            (false, false) => "the recording ends, without a shutdown",
        };
        let what = What::Note(Note::new(Class::Process, "end", text));
        Some(Entry { time: *end, lane: self.number, member: member.clone(), what })
    }
}

impl Iterator for Lane<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        let mut entry = self.next_replayed().or_else(|| self.journalled.next()).or_else(|| self.end())?;
        if let What::Packet(packet) = &mut entry.what {
            for (_, value) in packet.messages.iter_mut().flat_map(|message| &mut message.fields) {
                if let Value::String(text) = value {
                    *text = printable(text);
                }
            }
        }
        Some(entry)
    }
}

pub fn stall(min: Time, max: Time) -> Note {
    let text = format!("is paused for {} to {}", length(min), length(max));
    Note::new(Class::Process, "stall", text).with("min_us", min).with("max_us", max)
}

/// The note about a jump of the clock, unless the jump is too short to matter.
pub fn clock_jump(jump: Time) -> Option<Note> {
    if jump.unsigned_abs() <= STALL_MIN {
        return None;
    }
    let text = format!("the clock jumps by {}: it was set, or the machine was suspended", length(jump));
    Some(Note::new(Class::Process, "clock_jump", text).with("us", jump))
}

/// The length of a packet, and the hash by which its two ends are matched.
pub fn hash_of(carrier: &str, [low, high, a, b, c, d]: [u8; 6]) -> (usize, u64) {
    let hash = u64::from_le_bytes([low, high, a, b, c, d, (carrier == "tunnel").into(), 0]);
    (u16::from_le_bytes([low, high]).into(), hash)
}
