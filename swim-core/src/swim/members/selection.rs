//! Chooses random members. In large clusters, this does not scan the whole table.

use alloc::vec::Vec;

use crate::ids::MemberId;
use crate::rng::Rng;
use crate::roster::Roster;
use crate::swim::members::table::Table;

/// Fills `chosen` with up to `k` different random members for which `accept` returns true (memberlist: `util.go`,
/// kRandomNodes).
///
/// Chooses among the members that are alive or suspect and, if `departed` is set, also among those that are dead or
/// left. Never chooses the local member. In a small cluster, all members are checked, so `k` members are chosen if
/// `accept` allows that many. In a large cluster, only a limited number of members is drawn at random, so fewer than
/// `k` may be chosen if `accept` allows only a few.
pub(crate) fn choose(
    table: &Table,
    rng: &mut Rng,
    k: usize,
    departed: bool,
    chosen: &mut Vec<MemberId>,
    mut accept: impl FnMut(MemberId) -> bool,
) {
    chosen.clear();
    let others = table.others(departed);
    if others <= k.saturating_mul(EXACT_MULT) {
        chosen.extend(table.iter_others(departed).filter(|id| accept(*id)));
        for index in 0..chosen.len().min(k) {
            let other = index + rng.below(chosen.len() - index);
            chosen.swap(index, other);
        }
        chosen.truncate(k);
        return;
    }

    for _ in 0..k.saturating_mul(DRAWS_MULT) {
        if chosen.len() >= k {
            return;
        }
        if let Some(id) = table.draw(departed, rng)
            && !chosen.contains(&id)
            && accept(id)
        {
            chosen.push(id);
        }
    }
}

/// Chooses among the members that are alive or suspect as [`choose`] does, but from as many zones as possible. The
/// members without a zone count as one zone.
pub(crate) fn choose_across_zones(
    table: &Table,
    roster: &Roster,
    rng: &mut Rng,
    k: usize,
    chosen: &mut Vec<MemberId>,
    accept: impl Fn(MemberId) -> bool,
) {
    choose(table, rng, k, false, chosen, &accept);
    if chosen.iter().chain([&table.local()]).all(|id| roster.zone(*id).is_none()) {
        return;
    }

    let is_among = |id, others: &[MemberId]| others.iter().any(|other| roster.zone(*other) == roster.zone(id));
    for index in 1..chosen.len() {
        if is_among(chosen[index], &chosen[..index]) {
            let Some(other) = choose_one(table, rng, |id| accept(id) && !is_among(id, chosen)) else { return };
            chosen[index] = other;
        }
    }
}

/// Chooses one member that is alive or suspect, as [`choose`] would, but without a list.
pub(crate) fn choose_one(table: &Table, rng: &mut Rng, accept: impl Fn(MemberId) -> bool) -> Option<MemberId> {
    if table.active() > EXACT_MULT {
        return (0..DRAWS_MULT).find_map(|_| table.draw(false, rng).filter(|id| accept(*id)));
    }
    let accepted = || table.iter_others(false).filter(|id| accept(*id));
    let count = accepted().count();
    if count == 0 { None } else { accepted().nth(rng.below(count)) }
}

/// [`choose`] checks all members if their number is at most `k` times this value. Otherwise it draws members at random.
const EXACT_MULT: usize = 8;
/// When [`choose`] draws members at random, the number of draws is at most `k` times this value.
const DRAWS_MULT: usize = 32;

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use core::time::Duration;

    use super::*;
    use crate::ids::Incarnation;
    use crate::rng::Stream;
    use crate::time::Instant;
    use crate::wire::message::State;

    fn table(others: u32, rng: &mut Rng) -> Table {
        let mut table = Table::new(MemberId(0));
        for id in 1..=others {
            table.insert(MemberId(id), Incarnation::FIRST, Instant::ZERO, rng);
        }
        table
    }

    #[test]
    fn small_clusters_get_all_there_are() {
        let mut rng = Rng::new([1; 32], Stream::Targets);
        let mut chosen = Vec::new();
        for others in 0..8 {
            let table = table(others, &mut rng);
            choose(&table, &mut rng, 3, false, &mut chosen, |_| true);
            assert_eq!(chosen.len(), (others as usize).min(3));
            choose(&table, &mut rng, 3, false, &mut chosen, |id| id.0 % 2 == 1);
            assert_eq!(chosen.len(), (others as usize).div_ceil(2).min(3));
        }
    }

    #[test]
    fn zones_are_mixed() {
        let mut rng = Rng::new([6; 32], Stream::Targets);
        for (others, zones) in [(3, 1), (6, 2), (8, 3), (60, 1), (60, 2), (60, 3), (60, 5)] {
            let (table, mut roster, mut chosen) = (table(others, &mut rng), Roster::new(1), Vec::new());
            for member in 0..=others as u8 {
                let id = roster.admit(&[member]);
                roster.slot_mut(id).meta = [0xff, 0x80, 0xa1, b'a' + member % zones].into();
            }
            for _ in 0..20 {
                choose_across_zones(&table, &roster, &mut rng, 3, &mut chosen, |id| others == 3 || id.0 != 1);
                let members: BTreeSet<_> = chosen.iter().filter(|id| others == 3 || id.0 != 1).collect();
                let found: BTreeSet<_> = chosen.iter().map(|id| roster.zone(*id)).collect();
                assert_eq!((members.len(), found.len()), (3, zones.min(3).into()), "{others} in {zones} zones");
            }
        }
    }

    #[test]
    fn choosing_one_draws_the_same_numbers() {
        for (others, every) in [(0, 1), (1, 1), (8, 3), (8, 99), (9, 3), (100, 50), (100, 999)] {
            let [mut one, mut many] = [(); 2].map(|()| Rng::new([4; 32], Stream::Targets));
            let (table, mut chosen) = (table(others, &mut Rng::new([5; 32], Stream::Targets)), Vec::new());
            for _ in 0..20 {
                choose(&table, &mut many, 1, false, &mut chosen, |id| id.0 % every == 0);
                assert_eq!(choose_one(&table, &mut one, |id| id.0 % every == 0), chosen.pop(), "{others} others");
            }
            assert_eq!(one.next_u64(), many.next_u64(), "{others} others");
        }
    }

    #[test]
    fn everybody_is_chosen_about_equally_often() {
        let mut rng = Rng::new([2; 32], Stream::Targets);
        for others in [5u32, 100] {
            let table = table(others, &mut rng);
            let mut counts = alloc::vec![0u32; others as usize + 1];
            let mut chosen = Vec::new();
            let rounds = 400 * others;
            for _ in 0..rounds {
                choose(&table, &mut rng, 3, false, &mut chosen, |_| true);
                for id in &chosen {
                    counts[id.index()] += 1;
                }
            }
            assert_eq!(counts[0], 0, "never the local one");
            let mean = 3 * rounds / others;
            for (id, count) in counts.iter().enumerate().skip(1) {
                assert!(count.abs_diff(mean) < mean / 4, "{id} of {others}: {count} times, mean {mean}");
            }
        }
    }

    #[test]
    fn the_departed_are_drawn_only_when_asked_for() {
        let mut rng = Rng::new([3; 32], Stream::Targets);
        let mut table = table(40, &mut rng);
        for id in 1..=40 {
            table.set(MemberId(id), State::Dead, Incarnation::FIRST, Instant::after_origin(Duration::ZERO), &mut rng);
        }
        let mut chosen = Vec::new();
        choose(&table, &mut rng, 3, false, &mut chosen, |_| true);
        assert_eq!(chosen, []);
        choose(&table, &mut rng, 3, true, &mut chosen, |_| true);
        assert_eq!(chosen.len(), 3);
    }
}
