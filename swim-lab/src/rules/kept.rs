//! The rule `kept-list`, for a handler that keeps a list of members across the restarts of its agent.

use core::time::Duration;
use std::collections::BTreeMap;

use swim_core::Status;

use super::Report;
use super::facts::{Facts, Process};
use crate::history::{Listed, Pid};

/// The list of a handler. It passes from a process to the one that resumes it.
#[derive(Default)]
pub(super) struct Kept {
    /// The last status of each member, and how many of its departures have come that no kill explains.
    members: BTreeMap<String, (Status, usize)>,
    /// When one of these processes was last killed.
    pub(super) killed: Option<Duration>,
}

/// Two departures in a row are no repetition if the member has stopped twice, because waiting changes are merged.
pub(super) fn apply(facts: &mut Facts, report: &mut Report, process: Pid, member: Listed) {
    let stops = Vec::from_iter(facts.named(&member.name).filter_map(Process::stopped));
    let Process { kept, start, .. } = &mut facts.processes[process];
    let (status, departures) = kept.members.entry(member.name.clone()).or_insert((Status::Alive, 0));
    let is_same = core::mem::replace(status, member.status) == member.status;
    if !member.is_live() && kept.killed <= stops.first().copied() {
        *departures += 1;
        let is_repeated = is_same && *departures > stops.len();
        report.forbid(
            "kept-list",
            is_repeated.then(|| format!("{} hears again that {} is gone", start.name, member.name)),
        );
    }
}

/// A difference between a handler's list and the members that run.
pub(super) fn untrue(facts: &Facts) -> Option<String> {
    facts.any(|it| {
        let members = Some(&it.kept.members).filter(|members| !members.is_empty())?;
        members.keys().map(String::as_str).chain(facts.members().map(Process::name)).find_map(|name| {
            let is_kept = members.get(name).is_some_and(|(status, _)| *status == Status::Alive);
            let verb = if is_kept { "keeps" } else { "lacks" };
            (is_kept != facts.peer(it, name).is_some()).then(|| format!("has a handler that {verb} {name}"))
        })
    })
}
