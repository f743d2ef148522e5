//! The members of the hash ring by zone, and how a range is divided so that a message enters each zone once.

use alloc::vec::Vec;

use crate::ids::MemberId;
use crate::swim::dissemination::RingPosition;
use crate::swim::dissemination::tree::hash_ring::{self, Fanout, Subrange, parts_of, within};
use crate::wire::message::tree::{Range, ZoneId, ZoneRange};

/// Empty until the first member with a zone appears. From then on it has all members of the hash ring.
#[derive(Debug, Default)]
pub(super) struct Zones {
    /// The zones that have members, sorted by their IDs.
    zones: Vec<Zone>,
    /// Indexed by the member's ID.
    placements: Vec<Option<Placement>>,
    /// Number of members that do not understand zones.
    unaware: usize,
    /// Scratch space for [`divide`](Self::divide): indices into `zones`.
    occupied: Vec<usize>,
}

#[derive(Debug)]
struct Zone {
    id: ZoneId,
    /// Sorted.
    places: Vec<RingPosition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placement {
    pub(super) zone: ZoneId,
    /// Whether the member understands ranges that are limited to some zones.
    pub(super) is_aware: bool,
}

impl Zones {
    /// Adds or moves a member, or removes it if it has no `placement`. Returns the placement that it had.
    pub(super) fn place(&mut self, position: RingPosition, placement: Option<Placement>) -> Option<Placement> {
        let index = position.member.index();
        if self.placements.len() <= index {
            self.placements.resize(index + 1, None);
        }
        let before = core::mem::replace(&mut self.placements[index], placement);
        if before == placement {
            return before;
        }
        if let Some(Placement { zone, is_aware }) = before
            && let Ok(index) = self.find(zone)
        {
            self.unaware -= usize::from(!is_aware);
            self.zones[index].places.retain(|other| *other != position);
            if self.zones[index].places.is_empty() {
                self.zones.remove(index);
            }
        }
        if let Some(Placement { zone, is_aware }) = placement {
            self.unaware += usize::from(!is_aware);
            let index = self.find(zone).unwrap_or_else(|index| {
                self.zones.insert(index, Zone { id: zone, places: Vec::new() });
                index
            });
            let places = &mut self.zones[index].places;
            places.insert(places.partition_point(|other| *other < position), position);
        }
        before
    }

    /// Like [`hash_ring::divide`], but divides by zone first. Each other zone is left to one of its members.
    pub(super) fn divide(
        &mut self,
        mut range: Range,
        ours: RingPosition,
        except: Option<MemberId>,
        fan: Fanout,
        good: impl Fn(MemberId) -> bool,
        parts: &mut Vec<Subrange>,
    ) -> Option<Range> {
        let (home, indices) = (self.of(ours.member), self.indices(range.zones));
        let Self { zones, occupied, .. } = self;
        let is_wanted = |position: &&RingPosition| Some(position.member) != except;
        occupied.clear();
        occupied.extend(indices.filter(|zone| within(&zones[*zone].places, range).iter().any(|at| is_wanted(&at))));
        let offset = if fan.steady { 0 } else { ours.hash as usize };
        let hand_over = |group: &[usize], range| {
            let members = |zone: &usize| {
                // Our successor there stays the same while others come and go, and so does our connection.
                let places = within(&zones[*zone].places, range);
                rotated(places, places.partition_point(|place| (place.hash as usize) < offset))
            };
            let candidates = || rotated(group, offset).flat_map(members).filter(is_wanted);
            let to = candidates().find(|position| good(position.member)).or_else(|| candidates().next());
            to.map(|to| Subrange { to: *to, range })
        };
        let mut left = &occupied[..];
        // If there are more zones than parts, a part has several. Its receiver divides it again, as we do with ours.
        while left.len() > 1 {
            let (count, mut rest) = (parts_of(left.len(), fan.width.max(DIRECT_MIN)), None);
            for part in 0..count {
                let (from, to) = (part * left.len() / count, (part + 1) * left.len() / count);
                let first = if from == 0 { range.zones.first } else { zones[left[from]].id };
                let last = left.get(to).map_or(range.zones.last, |next| ZoneId(zones[*next].id.0 - 1));
                let (group, range) = (&left[from..to], Range { zones: ZoneRange { first, last }, ..range });
                if group.iter().any(|zone| zones[*zone].id == home) {
                    rest = Some((group, range));
                    continue;
                }
                parts.extend(hand_over(group, range));
            }
            (left, range) = rest?;
        }
        let Some(zone) = left.first().map(|zone| &zones[*zone]) else { return Some(range) };
        if zone.id == home {
            return hash_ring::divide(&zone.places, range, ours, except, fan, good, parts);
        }
        parts.extend(hand_over(left, range));
        None
    }

    pub(super) fn is_empty(&self) -> bool {
        self.zones.is_empty()
    }

    /// Whether to divide `range` by zone. A member that does not understand zones would cover its part in all of them,
    /// so none are used while there is such a member, unless the sender of the range has done so already.
    pub(super) fn applies_to(&self, range: Range) -> bool {
        !self.is_empty() && (self.unaware == 0 || range.is_limited())
    }

    pub(super) fn len_of(&self, zone: ZoneId) -> usize {
        self.find(zone).map_or(0, |index| self.zones[index].places.len())
    }

    /// The zone of a member of the ring.
    pub(super) fn of(&self, member: MemberId) -> ZoneId {
        self.placements.get(member.index()).copied().flatten().map_or(ZoneId::NONE, |placement| placement.zone)
    }

    pub(super) fn members(&self, range: Range) -> impl Iterator<Item = &RingPosition> {
        self.zones[self.indices(range.zones)].iter().flat_map(move |zone| within(&zone.places, range))
    }

    fn find(&self, zone: ZoneId) -> Result<usize, usize> {
        self.zones.binary_search_by_key(&zone, |zone| zone.id)
    }

    fn indices(&self, range: ZoneRange) -> core::ops::Range<usize> {
        let start = self.zones.partition_point(|zone| zone.id < range.first);
        start..self.zones.partition_point(|zone| zone.id <= range.last).max(start)
    }
}

/// All `items`, which must not be empty, beginning with the one at `offset`.
fn rotated<T>(items: &[T], offset: usize) -> impl Iterator<Item = &T> {
    let (before, after) = items.split_at(offset % items.len());
    after.iter().chain(before)
}

/// So many other zones get a message directly however small the fan-out is, because a detour between zones is slow.
const DIRECT_MIN: usize = 8;

#[cfg(test)]
mod tests {
    use alloc::collections::VecDeque;
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn position(member: usize) -> RingPosition {
        RingPosition { hash: (member as u32).wrapping_mul(0x9e37_79b9), member: MemberId(member as u32) }
    }

    fn placement(zone: u32) -> Option<Placement> {
        Some(Placement { zone: ZoneId(zone * 1000), is_aware: true })
    }

    #[test]
    fn zones_are_unused_while_a_member_does_not_understand_them() {
        let mut zones = Zones::default();
        let limited = Range { zones: ZoneRange { first: ZoneId(1), last: ZoneId(5000) }, ..Range::ALL };
        zones.place(position(0), placement(1));
        for (is_aware, applies) in [(false, [false, true]), (true, [true, true]), (false, [false, true])] {
            zones.place(position(1), Some(Placement { zone: ZoneId::NONE, is_aware }));
            assert_eq!([Range::ALL, limited].map(|range| zones.applies_to(range)), applies);
        }
        zones.place(position(1), None);
        assert!(zones.applies_to(Range::ALL) && zones.len_of(ZoneId::NONE) == 0);
    }

    #[test]
    fn a_growing_zone_is_mostly_entered_through_the_same_member() {
        let (mut zones, mut parts) = (Zones::default(), Vec::new());
        let fan = Fanout { by_neighbours: false, width: 32, steady: false, turn: None };
        zones.place(position(77), placement(1));
        for member in 0..50 {
            zones.place(position(member), placement(2));
            zones.divide(Range::ALL, position(77), None, fan, |_| true, &mut parts);
        }
        parts.dedup_by_key(|part| part.to.member);
        assert!((1..10).contains(&parts.len()), "{}", parts.len());
    }

    proptest! {
        /// Each member gets a message once, each zone is entered once, and for a member that is not known yet, in any
        /// zone, exactly one member keeps the message.
        #[test]
        fn each_zone_is_entered_once(
            of in (1u32..60).prop_flat_map(|zones| prop::collection::vec(0..zones, 1..150)),
            origin: prop::sample::Index,
            (width, steady, turn) in (1usize..40, any::<bool>(), any::<Option<usize>>()),
            (new_zone, new_hash) in (0u32..70_000, any::<u32>()),
        ) {
            let mut zones = Zones::default();
            for (member, zone) in of.iter().enumerate() {
                zones.place(position(member), placement(zone + 1));
                zones.place(position(member), placement(*zone));
            }
            let (origin, fan) = (origin.index(of.len()), Fanout { by_neighbours: width % 3 == 0, width, steady, turn });
            let (mut heard, mut entered, mut kept) = (vec![0; of.len()], [0; 60], 0);
            entered[of[origin] as usize] = 1;
            let mut waiting = VecDeque::from([Subrange { to: position(origin), range: Range::ALL }]);
            while let Some(Subrange { to: ours, range }) = waiting.pop_front() {
                heard[ours.member.index()] += 1;
                prop_assert_eq!(heard[ours.member.index()], 1);
                let mut parts = Vec::new();
                let rest = zones.divide(range, ours, None, fan, |_| true, &mut parts);
                kept += usize::from(rest.is_some_and(|rest| rest.contains(ZoneId(new_zone), new_hash)));
                for part in parts {
                    let zone = of[part.to.member.index()];
                    entered[zone as usize] += usize::from(zone != of[ours.member.index()]);
                    waiting.push_back(part);
                }
            }
            prop_assert!(heard.iter().all(|times| *times == 1));
            prop_assert!(of.iter().all(|zone| entered[*zone as usize] == 1));
            prop_assert_eq!(kept, 1);
        }

        /// Ranges come from the network, and may be empty or reversed.
        #[test]
        fn any_range_is_divided_within_itself(low: u32, high: u32, first in 0u32..6000, last in 0u32..6000) {
            let mut zones = Zones::default();
            (0..40).for_each(|member| _ = zones.place(position(member), placement(member as u32 % 5)));
            let range = Range { low, high, zones: ZoneRange { first: ZoneId(first), last: ZoneId(last) } };
            let (fan, mut parts) = (Fanout { by_neighbours: false, width: 4, steady: false, turn: None }, Vec::new());
            zones.divide(range, position(0), None, fan, |_| true, &mut parts);
            let covered: usize = parts.iter().map(|part| zones.members(part.range).count()).sum();
            prop_assert_eq!(covered, zones.members(range).filter(|other| **other != position(0)).count());
            prop_assert!(parts.iter().all(|part| range.covers(part.range)));
        }
    }
}
