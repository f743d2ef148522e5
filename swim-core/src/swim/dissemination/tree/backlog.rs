//! Keeps recent messages for new members. When we cover a range with a message, there may be a part of this range in
//! which we know no other member. This file remembers the message and that part for a second. If a new member appears
//! there, we send it the message. Without this, it would miss the message, because the members that passed the message
//! on did not know the new member yet.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::time::Duration;

use crate::swim::dissemination::Urgency;
use crate::swim::dissemination::reliable::peer::Undelivered;
use crate::time::Instant;
use crate::wire::message::tree::{Range, ZoneId};

#[derive(Debug, Default)]
pub(super) struct Backlog {
    entries: VecDeque<BacklogEntry>,
    /// The messages, one after another. So they need no allocations of their own.
    bytes: VecDeque<u8>,
}

#[derive(Debug)]
pub(super) struct BacklogEntry {
    since: Instant,
    len: usize,
    pub(super) urgency: Urgency,
    /// The range that we had to cover, but in which we knew no other member.
    pub(super) range: Range,
}

impl Backlog {
    pub(super) fn add(&mut self, now: Instant, message: &[u8], urgency: Urgency, range: Range) {
        self.make_room(now, 1, message.len());
        self.bytes.extend(message);
        self.entries.push_back(BacklogEntry { since: now, len: message.len(), urgency, range });
    }

    /// Keeps the recent messages for a member that was declared dead before it acknowledged them. It may refute that at
    /// once, and anti-entropy would not bring it the queries among them.
    pub(super) fn keep_undelivered(&mut self, now: Instant, undelivered: &Undelivered) {
        for delivery in undelivered.deliveries.iter().filter(|delivery| now - delivery.since <= KEPT_FOR) {
            self.add(now, &delivery.message, delivery.urgency, Range::place(undelivered.receiver.hash));
        }
    }

    /// Drops old messages, and frees the memory when none are left.
    pub(super) fn shrink(&mut self, now: Instant) {
        self.make_room(now, 0, 0);
        if self.entries.is_empty() {
            *self = Self::default();
        }
    }

    /// Recent messages that a new member of a zone, whose name has this hash, may have missed.
    pub(super) fn missed(
        &mut self,
        now: Instant,
        zone: ZoneId,
        hash: u32,
    ) -> impl Iterator<Item = (Arc<[u8]>, &mut BacklogEntry)> {
        let bytes = &self.bytes;
        let mut end = 0;
        self.entries.iter_mut().filter_map(move |entry| {
            end += entry.len;
            let is_missed = entry.range.contains(zone, hash) && now - entry.since <= KEPT_FOR;
            is_missed.then(|| (bytes.range(end - entry.len..end).copied().collect(), entry))
        })
    }

    /// Drops old messages, and as many others as it takes for `count` more with `len` bytes to fit.
    fn make_room(&mut self, now: Instant, count: usize, len: usize) {
        while let Some(oldest) = self.entries.front()
            && (self.bytes.len() + len > LEN_MAX
                || self.entries.len() + count > COUNT_MAX
                || now - oldest.since > KEPT_FOR)
        {
            self.bytes.drain(..oldest.len);
            self.entries.pop_front();
        }
    }
}

/// How long messages are kept for members that join soon after. This is longer than it takes until all members know a
/// new member.
const KEPT_FOR: Duration = Duration::from_secs(1);
const COUNT_MAX: usize = 4096;
const LEN_MAX: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_is_bounded_by_age_count_and_length() {
        let mut backlog = Backlog::default();
        let range = Range::new(10, 20);
        let at = |millis| Instant::after_origin(Duration::from_millis(millis));
        let message: Arc<[u8]> = [0; 1024].into();
        backlog.add(at(0), &message, Urgency::Immediate, range);
        backlog.add(at(600), &message, Urgency::Immediate, range);
        for (now, hash, count) in [(600, 10, 2), (600, 9, 0), (600, 21, 0), (1000, 20, 2), (1001, 20, 1), (1601, 20, 0)]
        {
            assert_eq!(backlog.missed(at(now), ZoneId::NONE, hash).count(), count, "{now} ms, place {hash}");
        }
        for _ in 0..2 * COUNT_MAX {
            backlog.add(at(601), &message, Urgency::Immediate, range);
        }
        assert_eq!((backlog.entries.len(), backlog.bytes.len()), (LEN_MAX / 1024, LEN_MAX));
        let short: Arc<[u8]> = [0].into();
        for _ in 0..2 * COUNT_MAX {
            backlog.add(at(602), &short, Urgency::Immediate, range);
        }
        assert_eq!((backlog.entries.len(), backlog.bytes.len()), (COUNT_MAX, COUNT_MAX));
        backlog.shrink(at(1603));
        assert_eq!((backlog.entries.capacity(), backlog.bytes.len()), (0, 0));
    }

    #[test]
    fn messages_come_back_as_they_were() {
        let (mut backlog, message) = (Backlog::default(), |n: u32| alloc::vec![n as u8; 900 + n as usize % 7]);
        (0..1000).for_each(|n| backlog.add(Instant::ZERO, &message(n), Urgency::Immediate, Range::place(n % 100)));
        let missed = backlog.missed(Instant::ZERO, ZoneId::NONE, 42).map(|(message, _)| message.to_vec());
        assert!(missed.eq([742, 842, 942].map(message)));
    }
}
