//! The hash ring, and how a range of it is divided into subranges, each with the member that has to cover it.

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

/// A part of a range of the hash ring, and the member that has to cover it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Subrange {
    pub(super) to: RingPosition,
    pub(super) range: Range,
}

/// How to divide a range of the hash ring into parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fanout {
    /// Maximum number of parts into which a range is divided. Fewer parts are used if the message still reaches all
    /// members in the same number of steps.
    pub(super) width: usize,
    /// If true, the same members always pass messages on, whichever member the messages come from, and even while new
    /// members join. More messages then share a packet. If false, all members share the work of passing messages on.
    pub(super) steady: bool,
    /// Set if the members of a part take turns at passing messages on: the number of the current turn.
    pub(super) turn: Option<usize>,
    /// If true, a range with our own place is divided among our neighbours, whatever the other fields say.
    pub(super) by_neighbours: bool,
}

impl Fanout {
    /// The number of parts into which to divide a range with `len` members.
    fn parts(self, len: usize) -> usize {
        let even = parts_of(len, self.width);
        if self.turn.is_none() {
            return even;
        }
        // The origin works all the time, and a receiver only during its turn. So the receivers get larger parts.
        let direct = self.width * 5 / 4 + 1;
        if len <= direct { len } else { (even * 3 / 4).max(len.div_ceil(direct)).min(even) }
    }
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

/// Divides `range`, for which the member `ours` is responsible, among `all` members, which are sorted. Adds the parts
/// to `parts`, each with the member that has to cover it. Prefers `good` members, and never chooses `except`.
/// Returns the rest of the range, if any, in which we know no member other than `ours`.
pub(super) fn divide(
    all: &[RingPosition],
    range: Range,
    ours: RingPosition,
    except: Option<MemberId>,
    fan: Fanout,
    good: impl Fn(MemberId) -> bool,
    parts: &mut Vec<Subrange>,
) -> Option<Range> {
    let by_neighbours = fan.by_neighbours && except.is_none() && within(all, range).binary_search(&ours).is_ok();
    let range = if by_neighbours { super::neighbours::divide(all, range, ours, &good, parts) } else { range };
    let Range { mut low, mut high, zones } = range;
    let mut first = all.partition_point(|position| position.hash < low);
    let mut end = all.partition_point(|position| position.hash <= high);
    while let Some(places) = all.get(first..end).filter(|places| !places.is_empty()) {
        let own = places.binary_search(&ours).ok();
        if own.is_some() && places.len() == 1 {
            break;
        }
        let count = fan.parts(places.len());
        let steady_count = count.next_power_of_two();
        let bound = |part| u64::from(low) + (u64::from(high - low) + 1) * part as u64 / steady_count as u64;
        let place_at = |hash| places.partition_point(|position| u64::from(position.hash) < hash);
        let steady = fan.steady
            && places.len() > fan.width + 1
            && (1..steady_count).any(|part| (1..places.len()).contains(&place_at(bound(part))));
        let count = if steady { steady_count } else { count };
        let offset = if fan.steady { 0 } else { own.unwrap_or(ours.hash as usize) };
        let offset = offset.wrapping_add(fan.turn.unwrap_or(0));
        let mut rest = None;
        let mut from = 0;
        for part in 1..=count {
            let to = match steady {
                true => place_at(bound(part)),
                false => end_of_part(places, from, part * places.len() / count),
            };
            let Some(members) = places.get(from..to).filter(|members| !members.is_empty()) else { continue };
            let range = Range {
                low: if from == 0 { low } else { members[0].hash },
                high: places.get(to).map_or(high, |next| next.hash - 1),
                zones,
            };
            if own.is_none_or(|own| !(from..to).contains(&own)) || members.len() == places.len() {
                push_part(members, range, ours, except, offset, &good, parts);
            } else if fan.steady {
                rest = Some((first + from, first + to, range));
            } else {
                // Others cover our own part as well. It is cut at our place, because we would ignore a subrange
                // that came back to us.
                let (below, _) = members.split_at(members.partition_point(|other| other.hash < ours.hash));
                let (_, above) = members.split_at(members.partition_point(|other| other.hash <= ours.hash));
                let mut kept = range;
                if !below.is_empty() {
                    kept.low = ours.hash;
                    push_part(below, Range { high: ours.hash - 1, ..range }, ours, except, offset, &good, parts);
                }
                if let Some(next) = above.first() {
                    kept.high = next.hash - 1;
                    push_part(above, Range { low: next.hash, ..range }, ours, except, offset, &good, parts);
                }
                rest = Some((first + from + below.len(), first + to - above.len(), kept));
            }
            from = to;
        }
        let (from, to, range) = rest?;
        (first, end, low, high) = (from, to, range.low, range.high);
    }
    Some(Range { low, high, zones })
}

/// Those of `all` members, which are sorted, whose hashes are in `range`.
pub(super) fn within(all: &[RingPosition], range: Range) -> &[RingPosition] {
    let (_, rest) = all.split_at(all.partition_point(|position| position.hash < range.low));
    &rest[..rest.partition_point(|position| position.hash <= range.high)]
}

/// Up to this number of changes are applied one by one. For more, it is faster to sort all places again.
const FEW: usize = 16;

/// The index at which to end the part that starts at index `from`, as near to `wanted` as possible. Members with equal
/// hashes stay in one part, because the bounds of a part are hashes.
fn end_of_part(places: &[RingPosition], from: usize, wanted: usize) -> usize {
    let Some(&RingPosition { hash, .. }) = places.get(wanted) else { return wanted };
    let first = places.partition_point(|position| position.hash < hash);
    if first > from { first } else { places.partition_point(|position| position.hash <= hash) }
}

/// Assigns `range` to one of its members. If all of them have the same hash, assigns it to each of them, because the
/// range cannot be divided between them.
fn push_part(
    members: &[RingPosition],
    range: Range,
    ours: RingPosition,
    except: Option<MemberId>,
    offset: usize,
    good: &impl Fn(MemberId) -> bool,
    parts: &mut Vec<Subrange>,
) {
    let wanted = |position: &&RingPosition| Some(position.member) != except && **position != ours;
    if members.len() > 1
        && members.first().map(|position| position.hash) == members.last().map(|position| position.hash)
    {
        parts.extend(members.iter().filter(wanted).map(|to| Subrange { to: *to, range }));
        return;
    }
    let (before, after) = members.split_at(offset % members.len());
    let candidates = || after.iter().chain(before).filter(wanted);
    let to = candidates().find(|position| good(position.member)).or_else(|| candidates().next());
    parts.extend(to.map(|to| Subrange { to: *to, range }));
}

/// The number of parts into which to divide a range with `len` members: the smallest number with which a message needs
/// no more steps than with `fan` parts. For example, with 100 members and a `fan` of 32, this is 10, because a message
/// needs two steps with 10 parts as well as with 32. If there are at most `fan + 1` members, each gets a part of its
/// own. The range usually includes the local member, which already has the message, so at most `fan` messages are sent.
pub(super) fn parts_of(len: usize, fan: usize) -> usize {
    let fan = fan.max(2);
    if len <= fan + 1 {
        return len;
    }
    let (mut steps, mut reach) = (1, fan);
    while reach < len {
        reach = reach.saturating_mul(fan);
        steps += 1;
    }
    (2..fan).find(|parts| parts.saturating_pow(steps) >= len).unwrap_or(fan)
}

#[cfg(test)]
mod tests {
    use alloc::collections::{BTreeSet, VecDeque};
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn ring(hashes: impl IntoIterator<Item = u32>) -> HashRing {
        let mut ring = HashRing::default();
        for (id, hash) in hashes.into_iter().enumerate() {
            ring.insert(RingPosition { hash, member: MemberId(id as u32) });
        }
        ring
    }

    /// Counts how often each member gets a message. Also returns the number of steps until all members have it.
    fn broadcast(ring: &mut HashRing, origin: RingPosition, fan: Fanout) -> (Vec<usize>, usize) {
        let mut heard = vec![0; ring.len()];
        let mut steps = 0;
        let mut waiting = VecDeque::from([(origin, Range::ALL, 0)]);
        heard[origin.member.index()] += 1;
        while let Some((ours, range, step)) = waiting.pop_front() {
            steps = steps.max(step);
            let mut parts = Vec::new();
            divide(ring.sorted(), range, ours, None, fan, |_| true, &mut parts);
            for Subrange { to, range } in parts {
                heard[to.member.index()] += 1;
                // A member that gets the message a second time does not pass it on again.
                if heard[to.member.index()] == 1 {
                    waiting.push_back((to, range, step + 1));
                }
            }
        }
        (heard, steps)
    }

    #[test]
    fn few_steps() {
        #[rustfmt::skip]
        let table = [
            // Columns: the number of members, the maximum number of parts, and the number of steps until all members
            // have the message.
            (1,    32, 0),
            (2,    32, 1),
            (33,   32, 1),
            (34,   32, 2),
            (1000, 32, 2),
            (1000, 4,  5),
        ];
        for (members, fan, steps) in table {
            let mut ring = ring((0..members).map(|n: u32| n.wrapping_mul(0x9e37_79b9)));
            for origin in [0, members as usize / 2, members as usize - 1] {
                let origin = ring.sorted()[origin];
                let (heard, taken) = broadcast(
                    &mut ring,
                    origin,
                    Fanout { by_neighbours: false, width: fan, steady: false, turn: None },
                );
                assert_eq!(taken, steps, "{members} members, fan {fan}");
                assert!(heard.iter().all(|times| *times == 1));
            }
        }
    }

    /// If messages come from different members, all members share the work of passing them on.
    #[test]
    fn loads_are_alike() {
        let mut ring = ring((0..1000).map(|n: u32| n.wrapping_mul(0x9e37_79b9)));
        let mut chosen = vec![0; 1000];
        for origin in ring.sorted().to_vec() {
            let mut parts = Vec::new();
            divide(
                ring.sorted(),
                Range::ALL,
                origin,
                None,
                Fanout { by_neighbours: false, width: 32, steady: false, turn: None },
                |_| true,
                &mut parts,
            );
            parts.iter().for_each(|part| chosen[part.to.member.index()] += 1);
        }
        let most = chosen.iter().max().unwrap();
        assert!(*most < 200, "one member got {most} of 1000 messages at first hand");
    }

    /// The origin of many messages sends each to few members, and all others share the rest of the work.
    #[test]
    fn receivers_take_turns() {
        let mut ring = ring((0..1000).map(|n: u32| n.wrapping_mul(0x9e37_79b9)));
        let (origin, mut chosen) = (ring.sorted()[500], vec![0; 1000]);
        for turn in 0..40 {
            let (fan, mut parts) =
                (Fanout { by_neighbours: false, width: 32, steady: false, turn: Some(turn) }, Vec::new());
            assert_eq!(broadcast(&mut ring, origin, fan), (vec![1; 1000], 2));
            divide(ring.sorted(), Range::ALL, origin, None, fan, |_| true, &mut parts);
            assert_eq!(parts.len(), 26);
            parts.iter().for_each(|part| chosen[part.to.member.index()] += 1);
        }
        assert!(chosen.iter().all(|turns| *turns <= 3), "{chosen:?}");
    }

    #[test]
    fn bad_members_are_avoided_where_others_can_do_the_work() {
        let mut ring = ring((0..100).map(|n| n * 1000));
        let ours = ring.sorted()[0];
        let mut parts = Vec::new();
        divide(
            ring.sorted(),
            Range::ALL,
            ours,
            None,
            Fanout { by_neighbours: false, width: 4, steady: false, turn: None },
            |member| member.0 % 2 == 0,
            &mut parts,
        );
        assert!(
            parts.iter().all(|part| part.to.member.0 % 2 == 0 || within(ring.sorted(), part.range).len() == 1),
            "{parts:?}"
        );
        parts.clear();
        let last = MemberId(99);
        divide(
            ring.sorted(),
            Range::ALL,
            ours,
            Some(last),
            Fanout { by_neighbours: false, width: 4, steady: false, turn: None },
            |_| true,
            &mut parts,
        );
        assert!(parts.iter().all(|part| part.to.member != last));
    }

    /// All members get a message even if their hashes are so close together that they all fall into the same part when
    /// the ring is divided into parts of equal length.
    #[test]
    fn crowded_members_are_reached() {
        let mut ring = ring([0, 0, 0, 0, 0, 0, 1]);
        let origin = ring.sorted()[0];
        let (heard, _) =
            broadcast(&mut ring, origin, Fanout { by_neighbours: false, width: 1, steady: true, turn: None });
        assert!(heard.iter().all(|times| *times > 0), "{heard:?}");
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
        /// Every member gets every message, and gets it only once unless hashes collide: members with the same hash may
        /// also get it from each other.
        #[test]
        fn everybody_hears_it(
            hashes in prop::collection::vec(0u32..300, 1..120),
            origin: prop::sample::Index,
            width in 1usize..40,
            steady: bool,
            turn: Option<usize>,
        ) {
            let mut ring = ring(hashes.iter().copied());
            let origin = ring.sorted()[origin.index(hashes.len())];
            let fan = Fanout { by_neighbours: width % 3 == 0, width, steady, turn: turn.filter(|_| !steady) };
            let (heard, _) = broadcast(&mut ring, origin, fan);
            for (member, times) in heard.iter().enumerate() {
                let same = hashes.iter().filter(|hash| **hash == hashes[member]).count();
                prop_assert!((1..=same).contains(times), "member {} of hash {} heard it {} times", member, hashes[member], times);
            }
        }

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
