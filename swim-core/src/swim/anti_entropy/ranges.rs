//! Finds the differences between a set on one member and the same set on another, without sending the whole set.
//! Elements are compared by their fingerprints. The 32-bit numbers are divided into ranges of equal size. First, the
//! members compare the sum of the fingerprints in each range, and then, where the sums differ, the fingerprints
//! themselves.

use alloc::vec;
use alloc::vec::Vec;

use crate::wire::message::anti_entropy::{Fingerprints, List};

/// A set whose elements have fingerprints.
pub(crate) trait ReconciledSet {
    /// Identifies an element on this node.
    type Key: Copy;

    /// The elements of the set, with their fingerprints.
    fn present(&self) -> impl Iterator<Item = (u32, Self::Key)>;

    /// Elements that are no longer in the set, with their fingerprints. Other members may still have them.
    fn gone(&self) -> impl Iterator<Item = (u32, Self::Key)>;
}

/// The fingerprints of our elements in some ranges, and of elements in these ranges that we no longer have. `ranges`
/// has one bit for each range, which is set if the range is listed. See [`List`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) ranges: Vec<u8>,
    pub(crate) present: Vec<u32>,
    pub(crate) gone: Vec<u32>,
}

/// The differences between our set and another member's list.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Differences<K> {
    /// What the other member has missed: elements that we have and it lacks, and elements that we have removed and it
    /// still has.
    pub(crate) missing_at_peer: Vec<K>,
    /// What we have missed: the fingerprints of elements that the other member has and we lack, and of elements that it
    /// has removed and we still have.
    pub(crate) wanted: Vec<u32>,
}

/// Returns the number of ranges into which to divide a set of `len` elements. With more ranges, the message that
/// contains the sum of each range is longer. With fewer ranges, each range contains more elements that have to be
/// listed.
pub(crate) fn ranges_for(len: usize) -> usize {
    (len.isqrt() * 2).next_power_of_two().clamp(RANGES_MIN, RANGES_MAX)
}

/// Divides the fingerprints of a set's elements into `count` ranges, and returns the sum of the fingerprints in each
/// range.
pub(crate) fn sums(set: &impl ReconciledSet, count: usize) -> Vec<u32> {
    let mut sums = vec![0_u32; count];
    for (fingerprint, _) in set.present() {
        let sum = &mut sums[range_of(fingerprint, count)];
        *sum = sum.wrapping_add(fingerprint);
    }
    sums
}

/// Lists our fingerprints in the ranges whose sums differ from `theirs`, the sums of another member. Lists at most
/// `room` fingerprints; the next reconciliation finds the rest. The list begins with the range `start`. The caller has
/// to vary that, because a range may go on differing until a later one is repaired. Returns `None` if no sum differs.
pub(crate) fn list(set: &impl ReconciledSet, theirs: Fingerprints<'_>, room: usize, start: usize) -> Option<Listed> {
    let count = theirs.len().min(RANGES_MAX) / 8 * 8;
    if count == 0 {
        return None; // The message is invalid: members send at least `RANGES_MIN` sums.
    }
    let differs: Vec<bool> =
        sums(set, count).into_iter().zip(theirs.iter()).map(|(own, theirs)| own != theirs).collect();
    if !differs.contains(&true) {
        return None;
    }

    let mut lens = vec![0_usize; count];
    for (fingerprint, _) in set.present().chain(set.gone()) {
        lens[range_of(fingerprint, count)] += 1;
    }
    let mut ranges = vec![0_u8; count / 8];
    let mut left = room;
    for index in (start % count..count).chain(0..start % count).filter(|index| differs[*index]) {
        if let Some(rest) = left.checked_sub(lens[index]) {
            left = rest;
            ranges[index / 8] |= 1 << (index % 8);
        }
    }

    let listed = |(fingerprint, _): &(u32, _)| has(&ranges, range_of(*fingerprint, count));
    let present = set.present().filter(listed).map(|(fingerprint, _)| fingerprint).collect();
    let gone = set.gone().filter(listed).map(|(fingerprint, _)| fingerprint).collect();
    Some(Listed { present, gone, ranges })
}

/// Compares our set with another member's list, which contains the fingerprints of its elements.
pub(crate) fn differences<C: ReconciledSet>(set: &C, list: &List<'_>) -> Differences<C::Key> {
    let count = list.ranges.len() * 8;
    let sorted = |fingerprints: Fingerprints<'_>| {
        let mut fingerprints: Vec<u32> = fingerprints.iter().collect();
        fingerprints.sort_unstable();
        fingerprints
    };
    let present = sorted(list.present);
    let gone = sorted(list.gone);
    let is_in = |list: &[u32], fingerprint| list.binary_search(&fingerprint).is_ok();
    let listed = |(fingerprint, _): &(u32, _)| count > 0 && has(list.ranges, range_of(*fingerprint, count));

    let mut missing_at_peer = Vec::new();
    let mut known = Vec::new();
    let mut wanted = Vec::new();
    for (fingerprint, key) in set.present().filter(listed) {
        known.push(fingerprint);
        if is_in(&gone, fingerprint) {
            wanted.push(fingerprint);
        } else if !is_in(&present, fingerprint) {
            missing_at_peer.push(key);
        }
    }

    // Tell the other member about elements that we have removed and it still has. They are not `known`, so we ask for
    // them as well: a later process with the same name and address has the same fingerprint.
    for (fingerprint, key) in set.gone().filter(listed) {
        if is_in(&present, fingerprint) {
            missing_at_peer.push(key);
        }
    }

    known.sort_unstable();
    wanted.extend(present.iter().filter(|fingerprint| !is_in(&known, **fingerprint)));
    Differences { missing_at_peer, wanted }
}

/// The elements whose fingerprints another member has requested.
pub(crate) fn find<C: ReconciledSet>(set: &C, wanted: Fingerprints<'_>) -> Vec<C::Key> {
    let mut wanted: Vec<u32> = wanted.iter().collect();
    wanted.sort_unstable();
    let is_wanted = |(fingerprint, _): &(u32, _)| wanted.binary_search(fingerprint).is_ok();
    set.present().chain(set.gone()).filter(is_wanted).map(|(_, key)| key).collect()
}

fn range_of(fingerprint: u32, count: usize) -> usize {
    ((u64::from(fingerprint) * count as u64) >> 32) as usize
}

/// Whether the bit of the range with this `index` is set.
fn has(ranges: &[u8], index: usize) -> bool {
    ranges.get(index / 8).is_some_and(|byte| byte & 1 << (index % 8) != 0)
}

const RANGES_MIN: usize = 16;
pub(crate) const RANGES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::wire::message::anti_entropy::{self, Compare, Set, Step};

    #[derive(Clone, Debug, Default)]
    struct Known {
        present: BTreeSet<u32>,
        gone: BTreeSet<u32>,
    }

    impl ReconciledSet for Known {
        type Key = u32;

        fn present(&self) -> impl Iterator<Item = (u32, u32)> {
            self.present.iter().map(|fingerprint| (*fingerprint, *fingerprint))
        }

        fn gone(&self) -> impl Iterator<Item = (u32, u32)> {
            self.gone.iter().map(|fingerprint| (*fingerprint, *fingerprint))
        }
    }

    /// `asker` sends the sums of its set, and `known` answers with a list. Returns this list, and the message that
    /// contains it.
    fn listed(known: &Known, asker: &Known, count: usize, room: usize) -> Option<(Listed, Vec<u8>)> {
        let mut out = Vec::new();
        anti_entropy::begin(b"", 0, Set::Members, &mut out);
        anti_entropy::sums(&sums(asker, count), &mut out);
        let Ok(Compare { step: Step::Sums(theirs), .. }) = Compare::read(&out[1..]) else { panic!("these are sums") };
        let listed = list(known, theirs, room, 0)?;
        let mut out = Vec::new();
        anti_entropy::begin(b"", 0, Set::Members, &mut out);
        anti_entropy::list(&listed.ranges, &listed.present, &listed.gone, &mut out);
        Some((listed, out))
    }

    fn compare(known: &Known, asker: &Known, count: usize, room: usize) -> Option<Differences<u32>> {
        let (_, out) = listed(known, asker, count, room)?;
        let Ok(Compare { step: Step::List(list), .. }) = Compare::read(&out[1..]) else { panic!("this is a list") };
        Some(differences(asker, &list))
    }

    #[test]
    fn the_number_of_ranges_grows_slowly() {
        for (len, count) in [(0, 16), (30, 16), (100, 32), (1000, 64), (5000, 256), (1_000_000, 256)] {
            assert_eq!(ranges_for(len), count, "{len} elements");
        }
    }

    #[test]
    fn who_is_gone_is_asked_about() {
        let there = Known { present: [1, 2, 3 << 30].into(), gone: [].into() };
        let gone = Known { present: [2, 3 << 30].into(), gone: [1].into() };
        assert_eq!(compare(&there, &there, 16, 99), None);
        // The second argument is the asker. If the asker has removed element 1 and the other member still has it, the
        // asker has to tell the other member (`missing_at_peer`). In both cases it requests the element (`wanted`),
        // because the other member may know something later.
        assert_eq!(
            compare(&there, &gone, 16, 99),
            Some(Differences { missing_at_peer: [1].into(), wanted: [1].into() })
        );
        assert_eq!(
            compare(&gone, &there, 16, 99),
            Some(Differences { missing_at_peer: [].into(), wanted: [1].into() })
        );
    }

    #[test]
    fn a_long_list_is_cut_between_ranges() {
        let known = Known { present: (0..100).map(|n| n << 25).collect(), gone: [].into() };
        let (list, _) = listed(&known, &Known::default(), 16, 20).unwrap();
        assert_eq!(list.present.len(), 20, "two ranges of 8 and the last one");
        let (list, _) = listed(&known, &Known::default(), 16, 100).unwrap();
        assert_eq!(list.present.len(), 100);
    }

    proptest! {
        /// A reconciliation finds all differences between two sets and nothing else, unless differences cancel each
        /// other out in a sum.
        #[test]
        fn differences_are_found(
            both in prop::collection::btree_set(any::<u32>(), 0..50),
            ours in prop::collection::btree_set(any::<u32>(), 0..10),
            theirs in prop::collection::btree_set(any::<u32>(), 0..10),
        ) {
            let with = |more: &BTreeSet<u32>| Known { present: both.union(more).copied().collect(), gone: [].into() };
            let (asker, known) = (with(&ours), with(&theirs));
            let missing_at_peer: Vec<u32> = asker.present.difference(&known.present).copied().collect();
            let wanted: Vec<u32> = known.present.difference(&asker.present).copied().collect();
            match compare(&known, &asker, 32, usize::MAX) {
                Some(found) => {
                    prop_assert_eq!(&found, &Differences { missing_at_peer, wanted });
                    let mut out = Vec::new();
                    anti_entropy::begin(b"", 0, Set::Members, &mut out);
                    anti_entropy::wanted(&found.wanted, &mut out);
                    let Ok(Compare { step: Step::Wanted(wanted), .. }) = Compare::read(&out[1..]) else { panic!() };
                    prop_assert_eq!(find(&known, wanted), found.wanted);
                }
                None => prop_assert!(missing_at_peer.is_empty() && wanted.is_empty()),
            }
        }
    }
}
