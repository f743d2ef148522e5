//! Suppresses duplicates: remembers, for each recent message, which ranges we have covered with it.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::time::Duration;

use foldhash::quality::FixedState;
use hashbrown::HashTable;

use crate::rate::RateLimit;
use crate::time::Instant;
use crate::wire::message::tree::Range;

#[derive(Debug)]
pub(super) struct Seen {
    /// The remembered messages, from the oldest to the newest.
    order: VecDeque<Message>,
    /// The number of the oldest. Messages are numbered as they arrive, and the numbers wrap around.
    oldest: u16,
    /// The numbers of the messages, by their hashes. With so small entries, the table stays in the processor's cache.
    numbers: HashTable<u16>, // never iterated, so that its order cannot affect the node
    /// If a message arrives again, but for another range, that range is stored here, by the hash of the message. This
    /// is rare.
    more: BTreeMap<u64, Vec<Range>>,
    hasher: FixedState,
    /// See [`may_forward_known`](Self::may_forward_known).
    known: RateLimit<KNOWN_MAX>,
}

#[derive(Debug)]
struct Message {
    hash: u64,
    /// When the message first arrived, and for which range.
    since: Instant,
    range: Range,
}

/// Whether we have had a message before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sighting {
    First,
    /// We have had the message, but have not covered all of this range with it.
    NewRange,
    /// We have covered this range already, or the message has arrived for too many ranges.
    Duplicate,
}

impl Seen {
    pub(super) fn new(hash_seed: u64) -> Self {
        Self {
            order: VecDeque::new(),
            oldest: 0,
            numbers: HashTable::new(),
            more: BTreeMap::new(),
            hasher: FixedState::with_seed(hash_seed),
            known: RateLimit::default(),
        }
    }

    /// Records that we have to cover `range` with `message`.
    pub(super) fn insert(&mut self, now: Instant, message: &[u8], range: Range) -> Sighting {
        self.forget_old(now, REMEMBERED);
        let key = self.hasher.hash_one(message);
        if let Some(first) = self.find(key) {
            let more = self.more.get(&key).map_or(&[][..], Vec::as_slice);
            let is_known = first.covers(range) || more.iter().any(|known| known.covers(range));
            if is_known || more.len() >= RANGES_MAX {
                return Sighting::Duplicate;
            }
            self.more.entry(key).or_default().push(range);
            return Sighting::NewRange;
        }

        self.forget_old(now, REMEMBERED - 1);
        let Self { order, oldest, numbers, .. } = self;
        let number = oldest.wrapping_add(order.len() as u16);
        order.push_back(Message { hash: key, since: now, range });
        numbers.insert_unique(key, number, |number| order[usize::from(number.wrapping_sub(*oldest))].hash);
        Sighting::First
    }

    /// Whether to forward a message that contained nothing new for us. If we have not forwarded the message recently
    /// (it is not in `order`), an attacker may be replaying an old one. So at most [`KNOWN_MAX`] such messages per
    /// second are forwarded.
    pub(super) fn may_forward_known(&mut self, now: Instant, message: &[u8]) -> bool {
        self.forget_old(now, REMEMBERED);
        if self.find(self.hasher.hash_one(message)).is_some() {
            return true;
        }
        self.known.take(now)
    }

    /// Forgets messages that are older than [`REMEMBERED_FOR`], and the oldest ones if there are more than `count`.
    fn forget_old(&mut self, now: Instant, count: usize) {
        while let Some(&Message { hash, since, .. }) = self.order.front()
            && (self.order.len() > count || now - since > REMEMBERED_FOR)
        {
            self.order.pop_front();
            if let Ok(entry) = self.numbers.find_entry(hash, |number| *number == self.oldest) {
                entry.remove();
            }
            self.oldest = self.oldest.wrapping_add(1);
            self.more.remove(&hash);
        }
    }

    /// The first range of the message with this hash.
    fn find(&self, hash: u64) -> Option<Range> {
        let message = |number: &u16| &self.order[usize::from(number.wrapping_sub(self.oldest))];
        self.numbers.find(hash, |number| message(number).hash == hash).map(|number| message(number).range)
    }
}

/// At most `REMEMBERED` messages are remembered, each with the first range for which it arrived and up to `RANGES_MAX`
/// further ones. If a message arrives for yet another range, we do not cover that range.
const REMEMBERED: usize = 4096;
const RANGES_MAX: usize = 16;
/// How long a message is remembered. After that, the same bytes count as a new message: a restarted member begins with
/// the same incarnation as before, so it announces itself with the same message. The others accept that message once
/// they have forgotten the member's death. With the presets, this takes at least 15 s (`gossip_to_the_dead_time`).
const REMEMBERED_FOR: Duration = Duration::from_secs(15);
/// Maximum number of messages per second that are forwarded although they contained nothing new for us. Many such
/// messages are normal while members join.
const KNOWN_MAX: u32 = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_covered_once() {
        let mut seen = Seen::new(1);
        let range = Range::new;
        let now = Instant::ZERO;
        assert_eq!(seen.insert(now, b"a", range(10, 20)), Sighting::First);
        assert_eq!(seen.insert(now, b"a", range(10, 20)), Sighting::Duplicate);
        assert_eq!(seen.insert(now, b"a", range(12, 13)), Sighting::Duplicate);
        assert_eq!(seen.insert(now, b"a", range(12, 30)), Sighting::NewRange, "a part of it is new");
        assert_eq!(seen.insert(now, b"a", range(21, 30)), Sighting::Duplicate);
        assert_eq!(seen.insert(now, b"b", range(10, 20)), Sighting::First);
        for n in 0..REMEMBERED as u32 {
            seen.insert(now, &n.to_le_bytes(), Range::ALL);
        }
        assert_eq!(seen.insert(now, b"a", range(10, 20)), Sighting::First, "forgotten");
        assert_eq!((seen.numbers.len(), seen.more.len()), (REMEMBERED, 0));
    }

    #[test]
    fn the_numbers_wrap_around() {
        let mut seen = Seen::new(1);
        for n in 0..u32::from(u16::MAX) + 2 * REMEMBERED as u32 {
            assert_eq!(seen.insert(Instant::ZERO, &n.to_le_bytes(), Range::ALL), Sighting::First);
            let oldest = n.saturating_sub(REMEMBERED as u32 - 1);
            assert_eq!(seen.insert(Instant::ZERO, &oldest.to_le_bytes(), Range::ALL), Sighting::Duplicate);
        }
        assert_eq!(seen.numbers.len(), REMEMBERED);
    }

    /// A member that was forgotten and comes back announces itself with the same bytes as before.
    #[test]
    fn a_message_is_new_again_after_a_while() {
        let mut seen = Seen::new(1);
        let second = |n| Instant::after_origin(Duration::from_secs(n));
        assert_eq!(seen.insert(second(0), b"a", Range::ALL), Sighting::First);
        assert_eq!(seen.insert(second(10), b"b", Range::ALL), Sighting::First);
        assert_eq!(seen.insert(second(15), b"a", Range::ALL), Sighting::Duplicate);
        assert_eq!(seen.insert(second(16), b"a", Range::ALL), Sighting::First);
        assert_eq!(seen.insert(second(16), b"b", Range::ALL), Sighting::Duplicate);
        assert_eq!((seen.order.len(), seen.numbers.len()), (2, 2));
    }

    /// An attacker who replays old messages cannot make us send all of them to the whole cluster.
    #[test]
    fn few_known_messages_are_forwarded() {
        let mut seen = Seen::new(1);
        let second = |n| Instant::after_origin(Duration::from_secs(n));
        seen.insert(second(0), b"new", Range::ALL);
        for now in [second(1), second(2)] {
            let passed = (0..5 * KNOWN_MAX).filter(|n| seen.may_forward_known(now, &n.to_le_bytes())).count();
            assert_eq!(passed, KNOWN_MAX as usize);
            assert!(seen.may_forward_known(now, b"new"), "it may have come with another range");
        }
    }
}
