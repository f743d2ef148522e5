//! The receiving direction of a connection: puts segments in order, and says which have arrived.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::wire::segment::{Ack, SPAN};

#[derive(Debug)]
pub(super) struct Receiver {
    /// The number of the next segment for the node.
    expected: u32,
    /// The segments that have come before their turn. They are within [`SPAN`] of `expected`, so less than 30 kB.
    held: BTreeMap<u32, Vec<u8>>,
    owed_acks: u8,
}

impl Receiver {
    pub(super) const fn new() -> Self {
        Self { expected: 1, held: BTreeMap::new(), owed_acks: 0 }
    }

    /// Takes the data of a segment. Returns the bytes that are in order now.
    pub(super) fn on_data(&mut self, number: u32, data: &[u8]) -> Vec<u8> {
        // An ack gets no ack. A copy of an earlier segment does, because it shows that our ack was lost.
        if data.is_empty() {
            return Vec::new();
        }
        self.owed_acks = OWED_ACKS_MAX.min(self.owed_acks + 1);
        if (self.expected..self.expected.saturating_add(SPAN)).contains(&number) {
            self.held.entry(number).or_insert_with(|| data.to_vec());
        }

        let mut in_order = Vec::new();
        while let Some(data) = self.held.remove(&self.expected) {
            in_order.extend(data);
            self.expected += 1;
        }
        in_order
    }

    /// Whether we owe an ack. It then counts as sent.
    pub(super) const fn take_owed_ack(&mut self) -> bool {
        let is_owed = self.owed_acks > 0;
        self.owed_acks = self.owed_acks.saturating_sub(1);
        is_owed
    }

    pub(super) fn ack(&self) -> Ack {
        let held = self.held.keys().fold(0, |bits, number| bits | 1 << (number - self.expected));
        Ack { expected: self.expected, held }
    }

    pub(super) const fn has_received(&self) -> bool {
        self.expected > 1
    }

    pub(super) fn check(&self) {
        assert!(self.held.keys().all(|number| (1..SPAN).contains(&(number - self.expected))));
    }
}

/// A driver may pass in a whole window of segments before it sends anything. That needs only one ack, but if a single
/// one were lost, the peer would repeat all.
const OWED_ACKS_MAX: u8 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_delivered_once_and_in_order() {
        #[rustfmt::skip]
        let table: [(u32, &str, &str, (u32, u64)); 8] = [
            // number  data  delivered  ack
            (1,        "a",  "a",       (2, 0)),
            (1,        "x",  "",        (2, 0)),
            (4,        "d",  "",        (2, 0b100)),
            (4,        "x",  "",        (2, 0b100)),
            (3,        "c",  "",        (2, 0b110)),
            (66,       "x",  "",        (2, 0b110)), // It is beyond the span.
            (65,       "z",  "",        (2, 0b110 | 1 << 63)),
            (2,        "b",  "bcd",     (5, 1 << 60)),
        ];
        let mut receiver = Receiver::new();
        for (number, data, delivered, (expected, held)) in table {
            assert_eq!(receiver.on_data(number, data.as_bytes()), delivered.as_bytes(), "{number}");
            assert_eq!(receiver.ack(), Ack { expected, held }, "{number}");
        }
    }

    #[test]
    fn there_are_never_more_acks_than_segments_with_data() {
        for (segments, data, acks) in [(1, "", 0), (1, "a", 1), (2, "a", 2), (300, "a", 3)] {
            let mut receiver = Receiver::new();
            (1..=segments).for_each(|number| _ = receiver.on_data(number, data.as_bytes()));
            assert_eq!(core::iter::from_fn(|| receiver.take_owed_ack().then_some(())).count(), acks);
        }
    }
}
