//! Pauses and cuts of whole groups, which may overlap, or begin before the last one has healed.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::ledger::note_kept;
use super::operator::Operator;
use super::script::{pick, place};
use super::{Checked, forbid};
use crate::rng::Rng;
use crate::{ms, secs};

/// For some time, the members in these places stand still, or are cut off together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Spell {
    pub(super) places: Range<usize>,
    pub(super) is_pause: bool,
    /// Counted from the beginning of the act.
    pub(super) during: Range<Duration>,
}

pub(super) fn draw(rng: &mut Rng, members: usize) -> Vec<Spell> {
    let (mut start, count) = (Duration::ZERO, place(rng, 1..4));
    let spell = |_| {
        let len = place(rng, 1..(members / 2).min(6) + 1);
        let (first, time) = (place(rng, 0..members - len + 1), secs(pick(rng, &[4, 6, 12, 25])));
        let during = start..start + time;
        start += ms(rng.below(time.as_millis() as u64 + 2000));
        Spell { places: first..first + len, is_pause: rng.chance(0.5), during }
    };
    (0..count).map(spell).collect()
}

impl Operator<'_> {
    pub(super) async fn cast(&self, spells: &[Spell]) -> Checked {
        let machines = |spell: &Spell| Vec::from_iter(spell.places.clone().map(|place| self.machine_in(place)));
        let (mut last, mut away) = (Duration::ZERO, Vec::new());
        for now in BTreeSet::from_iter(spells.iter().flat_map(|it| [it.during.start, it.during.end])) {
            self.wait(now - last).await?;
            let bound = self.setting.bound(self.setting.with_tolerance(ELECTION)) + self.backlog();
            if self.is_clear && now - last >= bound {
                let judge = if now - last >= bound * self.setting.grace(false) { forbid } else { note_kept };
                judge("has-leader", self.leaderless(&away))?;
            }
            let running = Vec::from_iter(spells.iter().filter(|it| it.during.contains(&now)));
            for spell in running.iter().filter(|it| it.during.start == now) {
                let (group, time) = (machines(spell), spell.during.end - now);
                self.note_cut(&group, None, time);
                for machine in group.into_iter().filter(|_| spell.is_pause) {
                    self.note_cut(&[machine], None, time);
                    self.sim.pause(machine, time);
                }
            }
            let groups = Vec::from_iter(running.iter().filter(|it| !it.is_pause).map(|it| machines(it)));
            self.sim.heal();
            self.sim.partition(&Vec::from_iter(groups.iter().map(Vec::as_slice)));
            (last, away) = (now, running.into_iter().flat_map(machines).collect());
        }
        Ok(())
    }

    /// A complaint if the participants that are not `away` list each other and are a majority, but none leads.
    pub(super) fn leaderless(&self, away: &[&str]) -> Option<String> {
        let all = self.all.borrow();
        let present =
            all.running.iter().filter(|(machine, it)| it.leader.is_some() && !away.contains(&machine.as_str()));
        let present = Vec::from_iter(present.map(|(_, it)| it));
        // Some were given a size that is larger by one.
        let is_owed = present.len() * 2 > self.voters() + 1
            && present.iter().all(|it| it.token().is_none())
            && present.iter().all(|it| present.iter().all(|other| it.told.contains_key(&other.name)));
        is_owed.then(|| format!("none of {} participants leads", present.len()))
    }
}

/// The time within which a majority has a leader: the old lease ends, and the votes may be split once.
pub(super) const ELECTION: Duration = secs(10);
