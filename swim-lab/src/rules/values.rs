//! The rules for values.

use std::collections::BTreeMap;

use super::facts::{Facts, Process};
use super::{Duty, Report};
use crate::history::{Listed, Pid};

/// The values of one process, and those that it has seen.
#[derive(Default)]
pub(super) struct Values {
    /// For each key, its first and its last version.
    published: BTreeMap<String, (u64, u64)>,
    /// For each member and key, the newest version, and whether it is still there.
    seen: BTreeMap<(String, String), (u64, bool)>,
}

impl Values {
    /// What a successor has that keeps the values.
    pub(super) fn kept(&self) -> Self {
        Self { published: self.published.clone(), seen: BTreeMap::new() }
    }
}

pub(super) fn publish(facts: &mut Facts, id: Pid, key: String, version: u64) {
    let (_, last) = facts.processes[id].values.published.entry(key).or_insert((version, version));
    *last = version.max(*last);
}

/// `newest-value`: an older value never replaces a newer one.
pub(super) fn never_older(facts: &mut Facts, report: &mut Report, id: Pid, place: (String, String), new: Option<u64>) {
    let (observer, owner) = (&facts.processes[id], facts.named(&place.0).next());
    let newest = observer.values.seen.get(&place).map(|(version, _)| *version);
    let may_be_removed = new.is_none() && owner.is_none_or(|it| !it.start.keeps_values);
    if !observer.start.is_old && owner.is_none_or(|it| !it.start.is_old) && !may_be_removed {
        let seen = || format!("{} sees {}/{} go from {newest:?} to {new:?}", observer.name(), place.0, place.1);
        report.forbid("newest-value", (new < newest).then(seen));
    }
    facts.processes[id].values.seen.insert(place, (new.max(newest).unwrap_or(0), new >= newest));
}

/// `newest-value`: a process that starts without values inherits none.
pub(super) fn not_inherited(facts: &Facts, report: &mut Report, id: Pid, member: &Listed) {
    let Some(owner) = member.process.map(|it| &facts.processes[it]) else { return };
    for (key, (first, _)) in &owner.values.published {
        let seen = || format!("{} saw {} with a value of its predecessor", facts.processes[id].name(), owner.name());
        report.forbid("newest-value", member.version(key).is_some_and(|version| version < *first).then(seen));
    }
}

/// Tells of a member that lacks a value which another has published by now.
pub(super) fn stale(facts: &Facts) -> impl Fn(&Facts) -> Option<String> + use<> {
    let mut wanted = Vec::new();
    for owner in facts.members() {
        let published = owner.values.published.iter();
        wanted.extend(published.map(|(key, (_, last))| (owner.id, (owner.name().to_owned(), key.clone()), *last)));
    }
    move |facts| {
        facts.any(|it| {
            let mut ours = wanted.iter().filter(|(owner, ..)| facts.processes[*owner].is_with(it));
            ours.find_map(|(_, place, last)| {
                let seen = it.values.seen.get(place).and_then(|(version, is_there)| is_there.then_some(*version));
                (seen < Some(*last)).then(|| format!("has version {seen:?} of {}/{}, not {last}", place.0, place.1))
            })
        })
    }
}

pub(super) fn transfer_ends(process: Pid, owners: Vec<Pid>, error: Option<String>) -> Option<Duty> {
    Duty::of("transfer-ends", move |facts| {
        let receiver = &facts.processes[process];
        let lacks =
            |owner: &&Process| receiver.listed(owner.name()).map(|it| it.values) != owner.local().map(|it| it.values);
        let owner = owners.iter().map(|id| &facts.processes[*id]).find(lacks);
        let lacking = owner.map(|owner| format!("{} lacks values of {}", receiver.name(), owner.name()));
        lacking.or_else(|| Some(format!("the join of {} has failed: {}", receiver.name(), error.as_ref()?)))
    })
}
