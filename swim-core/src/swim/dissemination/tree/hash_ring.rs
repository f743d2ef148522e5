//! The hash ring: the members of the tree, in the order of the hashes of their names.

use alloc::vec::Vec;

use crate::ids::MemberId;
use crate::swim::dissemination::RingPosition;
use crate::wire::message::tree::Range;

/// The members that take part in the tree, including the local one.
#[derive(Debug, Default)]
pub(super) struct HashRing {
    /// The places of the members, sorted by hash. Several members may have the same hash. The changes in `changed` are
    /// still missing: use [`sorted`](Self::sorted).
    places: Vec<RingPosition>,
    /// Places that have been added or removed. They wait here until the order is needed, because each change in the
    /// middle of a long list moves half of it, and a node may learn of thousands of members at once.
    changed: Vec<RingPosition>,
    /// Whether each member is on the ring, indexed by the member's ID.
    present: Vec<bool>,
    /// Number of members on the ring.
    len: usize,
}

impl HashRing {
    /// Adds a member. Returns false if it was already on the ring.
    pub(super) fn insert(&mut self, position: RingPosition) -> bool {
        if self.has(position.member) {
            return false;
        }
        let index = position.member.index();
        if self.present.len() <= index {
            self.present.resize(index + 1, false);
        }
        self.present[index] = true;
        self.len += 1;
        self.changed.push(position);
        true
    }

    /// Removes a member. Returns false if it was not on the ring.
    pub(super) fn remove(&mut self, position: RingPosition) -> bool {
        if !self.has(position.member) {
            return false;
        }
        self.present[position.member.index()] = false;
        self.len -= 1;
        self.changed.push(position);
        if self.changed.len() > self.len + FEW {
            self.sorted(); // Otherwise, `changed` would grow until the order is needed again.
        }
        true
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn has(&self, member: MemberId) -> bool {
        self.present.get(member.index()).is_some_and(|is_present| *is_present)
    }

    /// The places of all members, sorted by hash.
    pub(super) fn sorted(&mut self) -> &[RingPosition] {
        if self.changed.len() <= FEW {
            for position in self.changed.drain(..) {
                match self.places.binary_search(&position) {
                    Ok(index) => _ = self.places.remove(index),
                    Err(index) => self.places.insert(index, position),
                }
            }
            return &self.places;
        }
        let mut all = core::mem::replace(&mut self.places, Vec::with_capacity(self.len + 1));
        all.extend(core::mem::take(&mut self.changed));
        all.sort(); // The stable sort is the faster one if most places are in order already.
        for position in all {
            // Each change adds a copy of the place. So a member is on the ring if the number of copies is odd.
            if self.places.last() == Some(&position) {
                self.places.pop();
            } else {
                self.places.push(position);
            }
        }
        &self.places
    }

    /// The next member on the ring after `ours`.
    pub(super) fn successor(&mut self, ours: RingPosition) -> Option<MemberId> {
        self.successors(ours).next()
    }

    /// The other members on the ring, beginning with the next one after `ours`.
    pub(super) fn successors(&mut self, ours: RingPosition) -> impl DoubleEndedIterator<Item = MemberId> {
        let places = self.sorted();
        let (before, after) = places.split_at(places.partition_point(|position| *position <= ours));
        after.iter().chain(before).filter(move |position| **position != ours).map(|position| position.member)
    }
}

/// Those of `all` members, which are sorted, whose hashes are in `range`.
pub(super) fn within(all: &[RingPosition], range: Range) -> &[RingPosition] {
    let (_, rest) = all.split_at(all.partition_point(|position| position.hash < range.low));
    &rest[..rest.partition_point(|position| position.hash <= range.high)]
}

/// Up to this number of changes are applied one by one. For more, it is faster to sort all places again.
const FEW: usize = 16;

#[cfg(test)]
pub(super) mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    pub(in crate::swim::dissemination::tree) fn ring(hashes: impl IntoIterator<Item = u32>) -> HashRing {
        let mut ring = HashRing::default();
        for (id, hash) in hashes.into_iter().enumerate() {
            ring.insert(RingPosition { hash, member: MemberId(id as u32) });
        }
        ring
    }

    /// If many members join or leave at once, they are sorted together when the order is needed, and not one by one.
    #[test]
    fn many_members_are_sorted_together() {
        let mut ring = ring((0..1000).rev());
        assert_eq!((ring.len(), ring.places.len()), (1000, 0));
        assert_eq!((ring.sorted().len(), ring.changed.len()), (1000, 0));
        for id in 0..400 {
            ring.remove(RingPosition { hash: 999 - id, member: MemberId(id) });
        }
        assert_eq!((ring.len(), ring.places.len()), (600, 1000));
        assert_eq!(ring.sorted().len(), 600);
    }

    proptest! {
        /// After any changes, the ring has the right members in the right order, however often the order was needed.
        #[test]
        fn changes_are_sorted_in(changes in prop::collection::vec((0u32..60, any::<bool>(), 0u8..20), 1..300)) {
            let (mut ring, mut expected) = (HashRing::default(), BTreeSet::new());
            for (id, joins, need) in changes {
                let position = RingPosition { hash: id / 2 * 7 % 30, member: MemberId(id) };
                let (is_new, is_expected) = match joins {
                    true => (ring.insert(position), expected.insert(position)),
                    false => (ring.remove(position), expected.remove(&position)),
                };
                prop_assert_eq!((is_new, ring.len()), (is_expected, expected.len()));
                if need == 0 {
                    prop_assert!(ring.sorted().iter().eq(&expected));
                }
            }
            prop_assert!(ring.sorted().iter().eq(&expected));
        }
    }
}
