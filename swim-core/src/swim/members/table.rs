//! The member table: what SWIM knows about each member, and the order in which members are probed.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::{Incarnation, MemberId};
use crate::rng::Rng;
use crate::roster::push_tight;
use crate::swim::trust::Trust;
use crate::time::Instant;
use crate::wire::message::State;

/// One record for each member, and two lists: the members to probe (alive or suspect) and the departed (dead or left).
///
/// The local member has a record but is in neither list.
#[derive(Debug)]
pub(crate) struct Table {
    records: Vec<Record>,
    /// The position of each member in `order` or `departed`, depending on its state.
    places: Vec<u32>,
    /// The members to probe, shuffled step by step during each round: the part before `next` has already been probed in
    /// this round (SWIM §4.3).
    order: Vec<MemberId>,
    next: usize,
    departed: Vec<MemberId>,
    local: MemberId,
}

/// What SWIM knows about one member. A record takes 16 bytes and is aligned, so that it never spans two cache lines.
#[derive(Clone, Copy, Debug)]
#[repr(align(16))]
pub(crate) struct Record {
    pub(crate) incarnation: Incarnation,
    /// The member's state, or `None` if SWIM does not know the member.
    pub(crate) state: Option<State>,
    /// The last state of a member that has been forgotten, if this record is its tombstone. A tombstone counts for as
    /// long as the Serf layer holds the member's slot.
    buried: Option<State>,
    pub(crate) trust: Trust,
    /// When the state last changed.
    pub(crate) since: Instant,
}

const _: () = assert!(size_of::<Record>() == 16);

const UNKNOWN: Record =
    Record { incarnation: Incarnation::NONE, state: None, buried: None, trust: Trust::Firm, since: Instant::ZERO };

impl Record {
    /// The state and the incarnation, also of a member that has only a tombstone.
    pub(crate) fn last_known(&self) -> Option<(State, Incarnation)> {
        Some((self.state.or(self.buried)?, self.incarnation))
    }
}

impl Table {
    pub(crate) fn new(local: MemberId) -> Self {
        let mut table =
            Self { records: Vec::new(), places: Vec::new(), order: Vec::new(), next: 0, departed: Vec::new(), local };
        table.grow(local);
        table.records[local.index()] = Record { state: Some(State::Alive), ..UNKNOWN };
        table
    }

    /// Adds a live member at a random position in the probing order (SWIM §4.3).
    pub(crate) fn insert(&mut self, id: MemberId, incarnation: Incarnation, now: Instant, rng: &mut Rng) {
        debug_assert!(self.state(id).is_none(), "{id:?} is in the table already");
        self.grow(id);
        self.records[id.index()] = Record { incarnation, state: Some(State::Alive), since: now, ..UNKNOWN };
        self.enlist(id, rng);
    }

    /// Changes the state and incarnation of a known member. `since` changes only with the state.
    pub(crate) fn set(&mut self, id: MemberId, state: State, incarnation: Incarnation, now: Instant, rng: &mut Rng) {
        let record = &mut self.records[id.index()];
        let before = record.state;
        debug_assert!(before.is_some(), "{id:?} is in the table");
        record.incarnation = incarnation;
        if before == Some(state) {
            return;
        }

        record.state = Some(state);
        record.since = now;
        if record.trust == Trust::Presumed {
            record.trust = Trust::Firm;
        }

        if id == self.local {
            return;
        }
        match (before.is_some_and(is_departed), is_departed(state)) {
            (false, true) => {
                self.delist(id);
                self.places[id.index()] = self.departed.len() as u32;
                self.departed.push(id);
            }
            (true, false) => {
                self.remove_departed(id);
                self.enlist(id, rng);
            }
            (false, false) | (true, true) => {}
        }
    }

    pub(crate) fn set_trust(&mut self, id: MemberId, trust: Trust) {
        self.records[id.index()].trust = trust;
    }

    /// Makes a record firm if it has this `trust`.
    pub(crate) fn settle(&mut self, id: MemberId, trust: Trust) {
        if self.record(id).trust == trust {
            self.set_trust(id, Trust::Firm);
        }
    }

    /// Forgets departed members whose state has not changed for longer than `time`, and passes each to `forget`. With
    /// `bury`, each leaves a tombstone.
    pub(crate) fn reap(&mut self, now: Instant, time: Duration, bury: bool, mut forget: impl FnMut(MemberId)) {
        let mut index = 0;
        while let Some(&id) = self.departed.get(index) {
            if now - self.records[id.index()].since > time {
                self.remove_departed(id);
                let record = &mut self.records[id.index()];
                // No member could outdo a tombstone with the highest incarnation, which anybody can forge.
                let bury = bury && record.incarnation != Incarnation::MAX;
                *record = if bury { Record { state: None, buried: record.state, ..*record } } else { UNKNOWN };
                forget(id);
            } else {
                index += 1;
            }
        }
        if self.departed.is_empty() {
            self.departed = Vec::new();
        }
    }

    /// The next member to probe. Returns `None` at the end of a round; the next call starts a new round. The order is
    /// random and new in each round: every call draws one of the remaining members.
    pub(crate) fn next_in_round(&mut self, rng: &mut Rng) -> Option<MemberId> {
        if self.next >= self.order.len() {
            self.next = 0;
            return None;
        }
        let chosen = self.next + rng.below(self.order.len() - self.next);
        self.swap(self.next, chosen);
        self.next += 1;
        Some(self.order[self.next - 1])
    }

    /// Returns a random member that is alive or suspect. If `departed` is set, members that are dead or left can be
    /// chosen as well. Never returns the local member. Call this only if there is a member to choose, because otherwise
    /// a departed one may be returned.
    pub(crate) fn draw(&self, departed: bool, rng: &mut Rng) -> Option<MemberId> {
        let index = rng.below(self.others(departed));
        self.order.get(index).or_else(|| self.departed.get(index.checked_sub(self.order.len())?)).copied()
    }

    /// Number of members that [`draw`](Self::draw) can return.
    pub(crate) fn others(&self, departed: bool) -> usize {
        self.order.len() + if departed { self.departed.len() } else { 0 }
    }

    /// The record of a member. If SWIM does not know the member, `state` is `None`.
    pub(crate) fn record(&self, id: MemberId) -> &Record {
        self.records.get(id.index()).unwrap_or(&UNKNOWN)
    }

    pub(crate) fn state(&self, id: MemberId) -> Option<State> {
        self.record(id).state
    }

    /// Whether a member is alive or suspect.
    pub(crate) fn is_active(&self, id: MemberId) -> bool {
        matches!(self.state(id), Some(State::Alive | State::Suspect))
    }

    pub(crate) const fn local(&self) -> MemberId {
        self.local
    }

    /// Number of records, including the local one and the dead: the n in the formulas of docs/protocol/swim.md.
    pub(crate) fn len(&self) -> usize {
        1 + self.order.len() + self.departed.len()
    }

    /// Number of other members that are alive or suspect.
    pub(crate) fn active(&self) -> usize {
        self.order.len()
    }

    /// All members, beginning with the local one.
    pub(crate) fn iter(&self) -> impl Iterator<Item = MemberId> {
        core::iter::once(self.local).chain(self.iter_others(true))
    }

    /// All members that [`draw`](Self::draw) can return.
    pub(crate) fn iter_others(&self, departed: bool) -> impl Iterator<Item = MemberId> {
        let departed = if departed { self.departed.as_slice() } else { &[] };
        self.order.iter().chain(departed).copied()
    }

    /// The members that are dead or have left, and those that have a tombstone. The slots of the latter may be free.
    pub(crate) fn iter_departed(&self) -> impl Iterator<Item = MemberId> {
        let buried = (0..).map(MemberId).zip(&self.records).filter(|(_, record)| record.buried.is_some());
        self.departed.iter().copied().chain(buried.map(|(id, _)| id))
    }

    /// Drops the tombstones and makes all records firm. Only the native protocol uses either.
    pub(crate) fn forget_tombstones(&mut self) {
        for record in &mut self.records {
            record.buried = None;
            record.trust = Trust::Firm;
        }
    }

    fn grow(&mut self, id: MemberId) {
        while self.records.len() <= id.index() {
            push_tight(&mut self.records, UNKNOWN);
            push_tight(&mut self.places, 0);
        }
    }

    /// Puts `id` at a random position in the probing order, possibly among the members already probed in this round.
    fn enlist(&mut self, id: MemberId, rng: &mut Rng) {
        let last = self.order.len();
        push_tight(&mut self.order, id);
        self.places[id.index()] = last as u32;
        if rng.below(last + 1) < self.next {
            self.swap(last, self.next);
            self.next += 1;
        }
    }

    fn delist(&mut self, id: MemberId) {
        let mut place = self.places[id.index()] as usize;
        if place < self.next {
            // Fill the gap with a member that was already probed in this round, so that no member is skipped or probed
            // twice.
            self.next -= 1;
            self.swap(place, self.next);
            place = self.next;
        }
        self.swap(place, self.order.len() - 1);
        self.order.pop();
    }

    fn remove_departed(&mut self, id: MemberId) {
        let place = self.places[id.index()] as usize;
        self.departed.swap_remove(place);
        if let Some(moved) = self.departed.get(place) {
            self.places[moved.index()] = place as u32;
        }
    }

    fn swap(&mut self, a: usize, b: usize) {
        self.order.swap(a, b);
        self.places[self.order[a].index()] = a as u32;
        self.places[self.order[b].index()] = b as u32;
    }

    /// Asserts that the lists match the records. Called after each step of a test.
    pub(crate) fn check(&self) {
        assert!(self.next <= self.order.len());
        for (list, departed) in [(&self.order, false), (&self.departed, true)] {
            for (place, id) in list.iter().enumerate() {
                assert_eq!(self.places[id.index()] as usize, place, "{id:?} knows its place");
                assert_eq!(self.state(*id).map(is_departed), Some(departed), "{id:?} is in the right list");
                assert_ne!(*id, self.local, "the local member is in no list");
            }
        }
        let known = self.records.iter().filter(|record| record.state.is_some()).count();
        assert_eq!(known, self.len(), "every record is in one list");
    }
}

fn is_departed(state: State) -> bool {
    match state {
        State::Alive | State::Suspect => false,
        State::Dead | State::Left => true,
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::rng::{Rng, Stream};

    const LOCAL: MemberId = MemberId(0);
    const ONE: Incarnation = Incarnation::FIRST;

    fn rng() -> Rng {
        Rng::new([7; 32], Stream::Targets)
    }

    #[test]
    fn a_round_probes_each_once() {
        let mut rng = rng();
        let mut table = Table::new(LOCAL);
        for id in 1..=20 {
            table.insert(MemberId(id), ONE, Instant::ZERO, &mut rng);
        }
        while table.next_in_round(&mut rng).is_some() {}
        let mut orders = Vec::new();
        for _ in 0..3 {
            let order: Vec<_> = core::iter::from_fn(|| table.next_in_round(&mut rng)).collect();
            let mut sorted = order.clone();
            sorted.sort_unstable();
            assert_eq!(sorted, (1..=20).map(MemberId).collect::<Vec<_>>());
            orders.push(order);
        }
        assert!(orders[0] != orders[1] && orders[1] != orders[2], "each round has its own order");
    }

    #[test]
    fn the_dead_are_remembered_for_a_while() {
        let mut rng = rng();
        let mut table = Table::new(LOCAL);
        let second = |n| Instant::after_origin(Duration::from_secs(n));
        for id in 1..=3 {
            table.insert(MemberId(id), ONE, second(0), &mut rng);
        }
        table.set(MemberId(1), State::Dead, ONE, second(10), &mut rng);
        table.set(MemberId(2), State::Left, ONE, second(11), &mut rng);
        let mut gone = Vec::new();
        table.reap(second(40), Duration::from_secs(30), true, |id| gone.push(id));
        assert_eq!(gone, [], "not before more than the time has passed");
        table.reap(second(41), Duration::from_secs(30), true, |id| gone.push(id));
        assert_eq!(gone, [MemberId(1)]);
        assert_eq!(table.state(MemberId(1)), None);
        assert_eq!(table.record(MemberId(1)).last_known(), Some((State::Dead, ONE)));
        assert_eq!(table.len(), 3);
    }

    proptest! {
        /// After any sequence of changes, the lists match the records, and no member is probed twice in a round.
        #[test]
        fn lists_and_records_agree(ops in prop::collection::vec((1u32..12, 0u8..6), 1..300)) {
            let mut rng = rng();
            let mut table = Table::new(LOCAL);
            let mut probed: BTreeMap<MemberId, u32> = BTreeMap::new();
            for (tick, (id, op)) in ops.into_iter().enumerate() {
                let (id, now) = (MemberId(id), Instant::from_nanos(tick as u64));
                let known = table.state(id).is_some();
                match op {
                    0 if !known => table.insert(id, ONE, now, &mut rng),
                    1 if known => table.set(id, State::Suspect, ONE, now, &mut rng),
                    2 if known => { table.set(id, State::Dead, ONE, now, &mut rng); probed.remove(&id); }
                    3 if known => table.set(id, State::Alive, ONE, now, &mut rng),
                    4 => table.reap(now, Duration::from_nanos(20), id.0 % 2 == 0, |id| { probed.remove(&id); }),
                    _ => match table.next_in_round(&mut rng) {
                        Some(id) => {
                            let times = probed.entry(id).or_default();
                            *times += 1;
                            prop_assert!(*times <= 1, "{:?} probed twice in a round", id);
                        }
                        None => probed.clear(),
                    },
                }
                table.check();
            }
        }
    }
}
