//! The names and payloads of the retained events of all logs, in one ring buffer. With an allocation for each event,
//! the allocator would keep the memory of a burst after its events have expired.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;

use super::log::{Content, ENTRY_OVERHEAD, Entry, Layout, Position};

/// What a log retains of an event. A busy member has a few hundred thousand.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retained {
    pub(super) position: Position,
    /// Where its bytes begin in the [`Contents`], counting those that have been dropped.
    start: u64,
    len: u16,
    layout: Layout,
}

impl Retained {
    /// See [`Entry::size`].
    pub(super) fn size(&self) -> usize {
        usize::from(self.len) + ENTRY_OVERHEAD
    }
}

/// The contents in the order of delivery, without gaps.
#[derive(Debug, Default)]
pub(super) struct Contents {
    bytes: VecDeque<u8>,
    /// How many bytes have been dropped at the front.
    dropped: u64,
}

impl Contents {
    pub(super) fn push(&mut self, Entry { position, content }: &Entry) -> Retained {
        let start = self.dropped + self.bytes.len() as u64;
        let bytes = content.bytes();
        if self.bytes.len() + bytes.len() > self.bytes.capacity() {
            // Smaller steps than in `push`, because these bytes are most of the retention.
            self.bytes.reserve_exact(self.bytes.len() / 32 + bytes.len());
        }
        self.bytes.extend(bytes);
        Retained { position: *position, start, len: bytes.len() as u16, layout: content.layout() }
    }

    pub(super) fn get(&self, event: &Retained) -> Content {
        let Range { start, end } = self.range(event);
        let (front, back) = self.bytes.as_slices();
        let in_front = &front[start.min(front.len())..end.min(front.len())];
        let in_back = &back[start.saturating_sub(front.len())..end.saturating_sub(front.len())];
        Content::joined(in_front, in_back, event.layout)
    }

    /// Drops the content of the `oldest` event.
    pub(super) fn pop(&mut self, oldest: &Retained) {
        debug_assert_eq!(oldest.start, self.dropped);
        self.bytes.drain(..usize::from(oldest.len));
        self.dropped += u64::from(oldest.len);
        shrink(&mut self.bytes);
    }

    /// Drops all contents but those of these `events`, and closes the gaps. Otherwise one old event at the front would
    /// keep the bytes of any number of forgotten logs behind it.
    pub(super) fn keep_only<'a>(&mut self, events: impl Iterator<Item = &'a mut Retained>) {
        let mut events = Vec::from_iter(events);
        // An empty event begins where the next one does.
        events.sort_unstable_by_key(|event| (event.start, event.len));

        let mut len = 0;
        for event in events {
            let range = self.range(event);
            self.bytes.make_contiguous().copy_within(range, len);
            event.start = self.dropped + len as u64;
            len += usize::from(event.len);
        }
        self.bytes.truncate(len);
        shrink(&mut self.bytes);
    }

    /// The number of bytes of all names and payloads.
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    fn range(&self, event: &Retained) -> Range<usize> {
        let start = (event.start - self.dropped) as usize;
        start..start + usize::from(event.len)
    }
}

/// Grows by an eighth. A ring buffer touches all its memory in time, so doubling would exceed the retention by far.
pub(super) fn push<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.len() == queue.capacity() {
        queue.reserve_exact(queue.len() / 8 + 1);
    }
    queue.push_back(item);
}

/// Gives memory back after a burst.
pub(super) fn shrink<T>(queue: &mut VecDeque<T>) {
    if queue.len() * 3 < queue.capacity() * 2 {
        queue.shrink_to(queue.len() + queue.len() / 8);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::ids::LamportTime;
    use crate::rng::{Rng, Stream};
    use crate::serf::user_event::USER_EVENT_LEN_MAX;
    use crate::wire::serf::UserEvent;

    /// An event of `len` bytes, whose bytes and flags depend on its `number`.
    fn entry(number: usize, len: usize) -> Entry {
        let bytes = Vec::from_iter((number..number + len).map(|it| it as u8));
        let (name, payload) = bytes.split_at(len / 3);
        let payload = (len > 0 || number.is_multiple_of(3)).then(|| payload.into());
        let event = UserEvent { ltime: LamportTime(0), name, payload, coalesce: number.is_multiple_of(2) };
        Entry { position: Position::START, content: Content::of(&event) }
    }

    #[test]
    fn contents_come_back_unchanged_after_any_pushes_pops_and_removals() {
        let mut rng = Rng::new([1; 32], Stream::Jitter);
        let mut contents = Contents::default();
        let mut kept: VecDeque<(Retained, Entry)> = VecDeque::new();
        for number in 0..2000 {
            match rng.below(40) {
                0 => {
                    kept.retain(|_| rng.below(4) > 0);
                    contents.keep_only(kept.iter_mut().rev().map(|(retained, _)| retained));
                }
                1..18 => kept.pop_front().iter().for_each(|(oldest, _)| contents.pop(oldest)),
                _ => {
                    let entry = entry(number, [0, 0, 1, 40, 300, USER_EVENT_LEN_MAX][rng.below(6)]);
                    kept.push_back((contents.push(&entry), entry));
                }
            }
            for (retained, entry) in &kept {
                assert_eq!(contents.get(retained).at(LamportTime(0)), entry.content.at(LamportTime(0)));
            }
            assert_eq!(contents.len(), kept.iter().map(|(_, entry)| entry.content.bytes().len()).sum::<usize>());
        }
    }

    #[test]
    fn one_event_that_outlives_a_burst_keeps_only_its_own_memory() {
        let mut contents = Contents::default();
        let burst = vec![entry(0, 200); 10_000];
        let burst = Vec::from_iter(burst.iter().map(|entry| contents.push(entry)));
        let last = contents.push(&entry(1, USER_EVENT_LEN_MAX));
        assert!(contents.bytes.capacity() <= contents.len() * 33 / 32 + USER_EVENT_LEN_MAX);

        burst.iter().for_each(|oldest| contents.pop(oldest));
        assert!(contents.bytes.capacity() <= USER_EVENT_LEN_MAX * 3 / 2, "{}", contents.bytes.capacity());
        contents.pop(&last);
        assert_eq!(contents.bytes.capacity(), 0);
    }
}
