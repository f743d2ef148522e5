//! The rules for traffic and congestion.

use core::time::Duration;

use super::facts::{Facts, Process};
use super::{Duty, arrival};
use crate::history::{Message, Pid};
use crate::scenario::Topology;

pub(super) fn repair_ends(most: u64) -> Option<Duty> {
    Duty::of("repair-ends", move |facts| {
        let repairs = |it: &Process| it.growth(it.counters.iter().nth_back(1).map(|(at, _)| *at), |it| it.repairs);
        let count: u64 = facts.members().map(repairs).sum();
        (count > most).then(|| format!("members have compared, fetched or missed {count} times, though all is calm"))
    })
}

/// `idle-again` and `budget`
pub(super) fn above(facts: &Facts, most: f64) -> Option<String> {
    let rate = facts.traffic.last()?;
    (*rate > most).then(|| format!("the traffic is {rate:.0}, and {most:.0} is allowed"))
}

/// What was refused or is late at the end of a window.
pub(super) fn congestion(
    facts: &Facts,
    since: Duration,
    events: &[Message],
    (owner, key, version): (Pid, &str, u64),
) -> Option<String> {
    let refused = facts.refusals.iter().filter(|at| **at >= since).count();
    let owner = facts.processes[owner].name();
    let stale = |it: &Process| {
        (it.listed(owner)?.version(key).unwrap_or(0) < version).then(|| format!("lacks a value of {owner}"))
    };
    let refusal = (refused > 0).then(|| format!("{refused} events were refused"));
    refusal.or_else(|| arrival::lacking(facts, events, None)).or_else(|| facts.any(stale))
}

pub(super) fn flows(facts: &Facts) -> Option<Duty> {
    // Without retention, repair cannot make up for the random losses that the tree leaves to it.
    if !was_carried(facts) || facts.is_forgetful() && facts.setting.loss_percent > 0 {
        return None;
    }
    Duty::of("jam-ends", |facts| facts.windows.last()?.clone())
}

pub(super) fn none_refused(facts: &Facts, slow: Pid) -> Option<Duty> {
    let is_whole_zone = facts.setting.topology != Topology::Flat && !has_neighbour(facts, slow);
    if !was_carried(facts) || is_whole_zone || facts.setting.loss_percent > 1 {
        return None;
    }
    Duty::of("jam-ends", move |facts| {
        let (count, slow) = (facts.refusals.len(), facts.processes[slow].name());
        (count > 0).then(|| format!("{count} events were refused while {slow} was slow"))
    })
}

pub(super) fn link_clear(most: f64) -> Option<Duty> {
    Duty::of("jam-ends", move |facts| {
        let percent = facts.traffic.last().filter(|percent| **percent >= most)?;
        Some(format!("a link is offered {percent} % of its rate"))
    })
}

/// Whether another member is in the zone of this process.
pub(super) fn has_neighbour(facts: &Facts, id: Pid) -> bool {
    let own = &facts.processes[id];
    facts.members().any(|it| it.id != id && it.is_with(own) && it.start.zone == own.start.zone)
}

/// Whether the network has carried the load before the fault.
fn was_carried(facts: &Facts) -> bool {
    facts.windows.first() == Some(&None)
}
