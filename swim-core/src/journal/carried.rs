//! The events about members that a journal carries over from the segments that it drops. Without them, a playback would
//! not know who has come and gone meanwhile. Of each stretch of dropped segments, each member's last event is enough.
//!
//! ```text
//! dropped: segments(u64) events(u64)     once, and then so many of the next entry
//! carried: time(u64) body-of-an-event
//! ```
//!
//! These entries have segments of their own, which follow the first one and repeat its head. So they cover no time,
//! and readers that do not need them skip them as copies.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::ids::Name;
use crate::journal::{Closed, ENTRIES_LEN, Segment, frame, kind, split_entries, write_segment};

/// What an event does to the list of members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Listed(Name),
    Gone(Name),
    Condition(Name),
    /// The program has missed events.
    Unknown,
}

/// Reads the number and the effect of an event from its body, if it has an effect. Only higher layers know events.
pub(crate) type ReadEffect = fn(&[u8]) -> Option<(u64, Effect)>;

#[derive(Debug, Default)]
pub(crate) struct Carried {
    /// How many dropped segments the events stand for. If a journal lacks more, its members may be wrong.
    pub(crate) segments: u64,
    /// The time and the body of each, in their order.
    pub(crate) events: Vec<(u64, Box<[u8]>)>,
}

struct Candidate<'a> {
    number: u64,
    time: u64,
    effect: Effect,
    body: &'a [u8],
}

impl Carried {
    /// Reads the carried events of a journal. If several copies were concatenated, those of the last one count.
    pub(crate) fn read(all: &[Segment<'_>]) -> Self {
        let mut carried = Self::default();
        let mut announced = 0;
        for (kind, _, body) in all.iter().flat_map(|segment| split_entries(segment.entries)) {
            match (kind, body.as_chunks().0) {
                (kind::DROPPED, [segments, events, ..]) => {
                    carried = Self { segments: u64::from_le_bytes(*segments), events: Vec::new() };
                    announced = u64::from_le_bytes(*events);
                }
                (kind::CARRIED, [time, ..]) => carried.events.push((u64::from_le_bytes(*time), body[8..].into())),
                _ => {}
            }
        }

        if carried.events.len() as u64 != announced {
            carried.segments = 0;
        }
        carried
    }

    /// Takes over the events of the `dropped` segments, as far as they fit into `len_max` bytes.
    pub(super) fn absorb<B: AsRef<[u8]>>(
        &mut self,
        dropped: &[Closed<B>],
        kept: &[Closed<B>],
        len_max: usize,
        read: ReadEffect,
    ) {
        self.segments = self.segments.saturating_add(dropped.len() as u64);
        let mut all = Vec::from_iter(candidates(dropped, read));
        if all.is_empty() {
            return;
        }

        all.extend(self.events.iter().filter_map(|(time, body)| Candidate::new(*time, body, read)));
        all.sort_by_key(|it| it.number);
        // A stretch of dropped segments is identified by how many kept segments precede it.
        keep_last(&mut all, |number| kept.partition_point(|segment| segment.events <= number));
        drop_unlisted(&mut all, candidates(kept, read));

        if count_fitting(&all, len_max) < all.len() {
            // The latest lists of members matter most. So keep only each member's last event, and drop the oldest of
            // those. The remaining events are incomplete, so they no longer count as replacing any dropped segment.
            self.segments = 0;
            keep_last(&mut all, |_| 0);
            all.drain(..all.len() - count_fitting(&all, len_max));
        }
        self.events = all.into_iter().map(|it| (it.time, it.body.into())).collect();
    }

    /// The segments that go between the first two of the `kept` ones.
    pub(super) fn encode<B: AsRef<[u8]>>(&self, kept: &[Closed<B>]) -> Vec<u8> {
        let [first, _, ..] = kept else { return Vec::new() };
        if self.segments == 0 && self.events.is_empty() {
            return Vec::new();
        }

        let (head, _) = first.parts();
        let mut out = Vec::new();
        let mut entries = entry(kind::DROPPED, self.segments, &(self.events.len() as u64).to_le_bytes());
        for (time, body) in &self.events {
            if entries.len() + body.len() > ENTRIES_LEN {
                write_segment(&frame(head, &core::mem::take(&mut entries)), &mut out);
            }
            entries.extend(entry(kind::CARRIED, *time, body));
        }
        write_segment(&frame(head, &entries), &mut out);
        out
    }
}

impl<'a> Candidate<'a> {
    fn new(time: u64, body: &'a [u8], read: ReadEffect) -> Option<Self> {
        read(body).map(|(number, effect)| Self { number, time, effect, body })
    }
}

fn candidates<B: AsRef<[u8]>>(segments: &[Closed<B>], read: ReadEffect) -> impl Iterator<Item = Candidate<'_>> {
    segments.iter().flat_map(move |segment| {
        let events = split_entries(segment.parts().1).filter(|(kind, ..)| *kind == kind::EVENT);
        events.filter_map(move |(_, offset, body)| Candidate::new(segment.start + offset, body, read))
    })
}

/// Drops the events that a later one in the same stretch makes obsolete. `stretch_of` takes the number of an event.
fn keep_last(all: &mut Vec<Candidate<'_>>, stretch_of: impl Fn(u64) -> usize) {
    let mut obsolete = BTreeSet::new();
    all.reverse();
    all.retain(|it| {
        let stretch = stretch_of(it.number);
        let is_last = obsolete.insert((stretch, it.effect.clone()));
        if let Effect::Listed(name) | Effect::Gone(name) = &it.effect {
            let effects = [Effect::Listed, Effect::Gone, Effect::Condition];
            obsolete.extend(effects.map(|effect| (stretch, effect(name.clone()))));
        }
        is_last
    });
    all.reverse();
}

/// Drops the departures of members that no remaining event lists. Deploys with new names would fill the room with them.
fn drop_unlisted<'a>(all: &mut Vec<Candidate<'_>>, kept: impl Iterator<Item = Candidate<'a>>) {
    let mut listed = BTreeSet::new();
    let mut apply = |effect: &Effect| match effect {
        Effect::Listed(name) => {
            listed.insert(name.clone());
            true
        }
        Effect::Gone(name) => listed.remove(name),
        Effect::Condition(_) | Effect::Unknown => true,
    };

    let mut kept = kept.peekable();
    all.retain(|it| {
        while let Some(earlier) = kept.next_if(|earlier| earlier.number < it.number) {
            apply(&earlier.effect);
        }
        apply(&it.effect)
    });
}

/// How many of the last events fit into `len_max` bytes.
fn count_fitting(all: &[Candidate<'_>], len_max: usize) -> usize {
    let mut len = 0;
    let fitting = all.iter().rev().take_while(|it| {
        len += ENTRY_OVERHEAD + it.body.len();
        len <= len_max
    });
    fitting.count()
}

/// An entry whose body begins with a number.
fn entry(kind: u8, number: u64, rest: &[u8]) -> Vec<u8> {
    let len = (4 + 8 + rest.len()) as u16;
    [&[kind][..], &len.to_le_bytes(), &[0; 4], &number.to_le_bytes(), rest].concat()
}

/// The bytes that [`entry`] puts before the `rest`.
const ENTRY_OVERHEAD: usize = 1 + 2 + 4 + 8;
