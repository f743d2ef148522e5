//! How a range of the hash ring is divided into subranges, each with the member that has to cover it
//! (docs/protocol/broadcast.md 2).
//!
//! Member `f` divides a range with twelve members into three parts. It cuts its own part around itself:
//!
//! ```text
//! members     a  b  c  d | e  f  g  h | i  j  k  l
//! subranges  [a  b  c  d] [e]   [g  h] [i  j  k  l]
//! rest                       [f]
//! ```
//!
//! The invariant: every hash of the range is in exactly one subrange or in the *rest*, which is the part in which we
//! know no other member. This includes the hashes between members, so a member that we do not know yet is in the range
//! of some receiver, or in the rest, for which we keep the message (`backlog.rs`). There are two exceptions:
//!
//! - Members with equal hashes cannot be separated, so several of them may get the same subrange.
//! - A part whose only member is [`Divider::except`] goes to no receiver.

use alloc::vec::Vec;

use super::hash_ring::within;
use super::neighbours::divide_among_neighbours;
use crate::ids::MemberId;
use crate::swim::dissemination::RingPosition;
use crate::wire::message::tree::Range;

/// What stays the same while the range of one message is divided.
pub(super) struct Divider<G> {
    /// The member that has to cover the range. It need not be in the range itself.
    pub(super) ours: RingPosition,
    /// A member that has failed to cover the range. It gets no subrange.
    pub(super) except: Option<MemberId>,
    pub(super) fanout: Fanout,
    /// Whether a member is a good choice to forward messages. Others are chosen only if their part has no good one.
    pub(super) is_good: G,
}

/// A part of a range of the hash ring, and the member that has to cover it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Subrange {
    pub(super) to: RingPosition,
    pub(super) range: Range,
}

/// How to divide a range of the hash ring into parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// A range, and the members that we know in it, sorted.
#[derive(Clone, Copy, Debug)]
struct Part<'a> {
    range: Range,
    members: &'a [RingPosition],
}

/// Where a range is cut, and into how many parts at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Split {
    /// The parts have about the same number of members.
    ByCount(usize),
    /// The cuts are at equal distances between the ends of the range, so they stay where they are while members join.
    ByHash(usize),
}

impl<G: Fn(MemberId) -> bool> Divider<G> {
    /// Divides `range` among `all` members, which are sorted, and adds the result to `subranges`. Returns the rest of
    /// the range, if any, in which we know no other member.
    pub(super) fn divide_by_hash(
        &self,
        all: &[RingPosition],
        range: Range,
        subranges: &mut Vec<Subrange>,
    ) -> Option<Range> {
        let mut rest = Part { range, members: within(all, range) };
        if self.fanout.by_neighbours && self.except.is_none() && rest.members.binary_search(&self.ours).is_ok() {
            let range = divide_among_neighbours(all, range, self.ours, &self.is_good, subranges);
            rest = Part { range, members: within(all, range) };
        }

        // Each round leaves fewer members than the one before, so the loop ends.
        while !rest.members.is_empty() && rest.members != [self.ours] {
            rest = self.divide_once(rest, subranges)?;
        }
        Some(rest.range)
    }

    /// The first good one of the `candidates`, or else the first of all. Never chooses `except`.
    pub(super) fn choose<'a, I: Iterator<Item = &'a RingPosition>>(
        &self,
        candidates: impl Fn() -> I,
    ) -> Option<RingPosition> {
        let allowed = || candidates().filter(|position| Some(position.member) != self.except);
        allowed().find(|position| (self.is_good)(position.member)).or_else(|| allowed().next()).copied()
    }

    /// Splits `whole`, and assigns its parts to other members. Returns the part that we keep, if any.
    fn divide_once<'a>(&self, whole: Part<'a>, subranges: &mut Vec<Subrange>) -> Option<Part<'a>> {
        let own_index = whole.members.binary_search(&self.ours).ok();
        // The offset depends on the sender, so that different senders choose different members of a part.
        let offset = if self.fanout.steady { 0 } else { own_index.unwrap_or(self.ours.hash as usize) };
        let offset = offset.wrapping_add(self.fanout.turn.unwrap_or(0));

        let mut kept = None;
        for part in Split::of(self.fanout, whole).parts(whole) {
            let is_ours = own_index.is_some() && (part.range.low..=part.range.high).contains(&self.ours.hash);
            // If the split has separated nothing, keeping the part would repeat this round forever.
            if !is_ours || part.members.len() == whole.members.len() {
                self.assign(part, offset, subranges);
            } else if self.fanout.steady {
                kept = Some(part);
            } else {
                kept = Some(self.split_around_self(part, offset, subranges));
            }
        }
        kept
    }

    /// Assigns what lies below and above our hash in our own `part` to other members, and returns what is left. A
    /// subrange must not include our hash: it would come back to us, and we would ignore it as a duplicate.
    fn split_around_self<'a>(&self, part: Part<'a>, offset: usize, subranges: &mut Vec<Subrange>) -> Part<'a> {
        let hash = self.ours.hash;
        let (below, others) = part.members.split_at(part.members.partition_point(|other| other.hash < hash));
        let (equal, above) = others.split_at(others.partition_point(|other| other.hash == hash));

        let mut kept = Part { range: part.range, members: equal };
        if !below.is_empty() {
            kept.range.low = hash;
            self.assign(Part { range: Range { high: hash - 1, ..part.range }, members: below }, offset, subranges);
        }
        if let Some(next) = above.first() {
            kept.range.high = next.hash - 1;
            self.assign(Part { range: Range { low: next.hash, ..part.range }, members: above }, offset, subranges);
        }
        kept
    }

    /// Assigns a part, which must have members, to one of them. The search for a good one begins at `offset`. If all of
    /// them have the same hash, assigns the part to each of them, because it cannot be divided between them.
    fn assign(&self, Part { range, members }: Part<'_>, offset: usize, subranges: &mut Vec<Subrange>) {
        if let [first, .., last] = members
            && first.hash == last.hash
        {
            for &to in members {
                if to != self.ours && Some(to.member) != self.except {
                    subranges.push(Subrange { to, range });
                }
            }
        } else if let Some(to) = self.choose(|| rotated(members, offset).filter(|other| **other != self.ours)) {
            subranges.push(Subrange { to, range });
        }
    }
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

impl Split {
    /// How to split `whole`, which must have members.
    fn of(fanout: Fanout, whole: Part<'_>) -> Self {
        let len = whole.members.len();
        let count = fanout.parts(len);
        if !fanout.steady || len <= fanout.width + 1 {
            return Self::ByCount(count);
        }

        // With a power of two, the cuts that exist stay when the number of parts grows. If the hashes are so close
        // together that no cut falls between them, a split by hash would not bring the message any further.
        let hash_count = count.next_power_of_two();
        let separates = (1..hash_count).any(|number| (1..len).contains(&whole.end_by_hash(number, hash_count)));
        if separates { Self::ByHash(hash_count) } else { Self::ByCount(count) }
    }

    /// The parts of `whole` that have members, in the order of the ring. Each reaches up to the first member of the
    /// next, so their ranges add up to that of `whole`.
    fn parts(self, whole: Part<'_>) -> impl Iterator<Item = Part<'_>> {
        let (Self::ByCount(count) | Self::ByHash(count)) = self;
        let mut start = 0;
        (1..count + 1).filter_map(move |number| {
            let end = match self {
                Self::ByCount(_) => whole.end_near(start, number * whole.members.len() / count),
                Self::ByHash(_) => whole.end_by_hash(number, count),
            };
            if end <= start {
                return None;
            }

            let members = &whole.members[start..end];
            let low = if start == 0 { whole.range.low } else { members[0].hash };
            let high = whole.members.get(end).map_or(whole.range.high, |next| next.hash - 1);
            start = end;
            Some(Part { range: Range { low, high, ..whole.range }, members })
        })
    }
}

impl Part<'_> {
    /// The number of members in the first `number` of `count` equally long pieces of the range.
    fn end_by_hash(&self, number: usize, count: usize) -> usize {
        let Range { low, high, .. } = self.range;
        let cut = u64::from(low) + (u64::from(high - low) + 1) * number as u64 / count as u64;
        self.members.partition_point(|position| u64::from(position.hash) < cut)
    }

    /// The index at which to end the part that begins at index `start`, as near to `wanted` as possible. Members with
    /// equal hashes stay in one part, because the bounds of a part are hashes.
    fn end_near(&self, start: usize, wanted: usize) -> usize {
        let Some(&RingPosition { hash, .. }) = self.members.get(wanted) else { return wanted };
        let first = self.members.partition_point(|position| position.hash < hash);
        if first > start { first } else { self.members.partition_point(|position| position.hash <= hash) }
    }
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

    let mut steps = 1;
    let mut reach = fan;
    while reach < len {
        reach = reach.saturating_mul(fan);
        steps += 1;
    }
    (2..fan).find(|parts| parts.saturating_pow(steps) >= len).unwrap_or(fan)
}

/// All `items`, which must not be empty, beginning with the one at `offset`.
pub(super) fn rotated<T>(items: &[T], offset: usize) -> impl Iterator<Item = &T> {
    let (before, after) = items.split_at(offset % items.len());
    after.iter().chain(before)
}

#[cfg(test)]
pub(super) mod tests {
    use alloc::collections::VecDeque;
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;
    use crate::swim::dissemination::tree::hash_ring::HashRing;
    use crate::swim::dissemination::tree::hash_ring::tests::ring;

    /// For a member to which all others are good.
    pub(in crate::swim::dissemination::tree) fn divider(
        ours: RingPosition,
        fanout: Fanout,
    ) -> Divider<fn(MemberId) -> bool> {
        Divider { ours, except: None, fanout, is_good: |_| true }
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
            divider(ours, fan).divide_by_hash(ring.sorted(), range, &mut parts);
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
            let fanout = Fanout { by_neighbours: false, width: 32, steady: false, turn: None };
            let divider = Divider { ours: origin, except: None, fanout, is_good: |_| true };
            divider.divide_by_hash(ring.sorted(), Range::ALL, &mut parts);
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
            divider(origin, fan).divide_by_hash(ring.sorted(), Range::ALL, &mut parts);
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
        let fanout = Fanout { by_neighbours: false, width: 4, steady: false, turn: None };
        let divider = Divider { ours, except: None, fanout, is_good: |member: MemberId| member.0.is_multiple_of(2) };
        divider.divide_by_hash(ring.sorted(), Range::ALL, &mut parts);
        assert!(
            parts.iter().all(|part| part.to.member.0 % 2 == 0 || within(ring.sorted(), part.range).len() == 1),
            "{parts:?}"
        );
        parts.clear();
        let last = MemberId(99);
        let fanout = Fanout { by_neighbours: false, width: 4, steady: false, turn: None };
        let divider = Divider { ours, except: Some(last), fanout, is_good: |_| true };
        divider.divide_by_hash(ring.sorted(), Range::ALL, &mut parts);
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

    #[test]
    fn only_steady_routes_are_split_by_hash() {
        let spread = [10, 20, 30, 40, 50, 60, 70, 80, 90];
        #[rustfmt::skip]
        let table = [
            // hashes in 0..=99          width  steady  split              members in each part
            (&spread[..],                3,     false,  Split::ByCount(3), &[3, 3, 3][..]),
            (&spread,                    3,     true,   Split::ByHash(4),  &[2, 2, 3, 2]),
            (&spread[..4],               3,     true,   Split::ByCount(4), &[1, 1, 1, 1]), // one step reaches all
            (&[1, 2, 3, 4, 5, 6],        3,     true,   Split::ByCount(3), &[2, 2, 2]),    // all below the first cut
            (&[1, 2, 3, 4, 5, 99],       3,     true,   Split::ByHash(4),  &[5, 1]),
            (&[10, 20, 20, 20, 30, 40],  3,     false,  Split::ByCount(3), &[1, 3, 2]),    // equal hashes stay together
        ];
        for (hashes, width, steady, split, lens) in table {
            let mut ring = ring(hashes.iter().copied());
            let whole = Part { range: Range::new(0, 99), members: ring.sorted() };
            assert_eq!(Split::of(Fanout { width, steady, turn: None, by_neighbours: false }, whole), split);
            assert_eq!(Vec::from_iter(split.parts(whole).map(|part| part.members.len())), lens, "{hashes:?}");
        }
    }

    /// The example at the top of this file. The members have the hashes 10 to 120, and `f` has 60.
    #[test]
    fn the_own_part_is_cut_around_the_sender() {
        let mut ring = ring((1..=12).map(|n| n * 10));
        let fanout = Fanout { width: 3, steady: false, turn: None, by_neighbours: false };
        let mut subranges = Vec::new();
        let rest = divider(ring.sorted()[5], fanout).divide_by_hash(ring.sorted(), Range::new(0, 200), &mut subranges);
        let subranges = Vec::from_iter(subranges.iter().map(|it| (it.to.hash, it.range.low, it.range.high)));
        assert_eq!(subranges, [(20, 0, 49), (50, 50, 59), (80, 70, 89), (100, 90, 200)]);
        assert_eq!(rest, Some(Range::new(60, 69)));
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
    }
}
