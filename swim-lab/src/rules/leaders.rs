//! The rules for elections.

use core::time::Duration;

use super::facts::{Facts, Process};
use super::{Duty, Report};
use crate::history::Pid;

/// A process has led with one token, from `first` at the latest until `last` at the earliest.
pub(super) struct Term {
    process: Pid,
    token: u64,
    first: Duration,
    last: Duration,
}

pub(super) fn sight(facts: &mut Facts, report: &mut Report, process: Pid, token: u64, since: Duration) {
    let terms = &mut facts.leaderships;
    let index = terms.iter().rposition(|it| (it.process, it.token) == (process, token)).unwrap_or_else(|| {
        terms.push(Term { process, token, first: facts.now, last: since });
        terms.len() - 1
    });
    terms[index].last = since;

    let (new, others) = (&terms[index], || terms.iter().filter(|it| (it.process, it.token) != (process, token)));
    let text = |term: &Term| format!("{} with token {}", facts.processes[term.process].name(), term.token);
    let rival = others().find(|it| it.process != process && it.first <= new.last && new.first <= it.last);
    report.forbid("one-leader", rival.map(|it| format!("{} leads beside {}", text(new), text(it))));
    if terms.len() > 1 {
        let earlier = others().find(|it| it.first < new.last && it.token >= token);
        report.forbid("token-grows", earlier.map(|it| format!("{} leads after {}", text(new), text(it))));
    }
}

pub(super) fn has_leader(facts: &Facts, away: Vec<String>) -> Option<Duty> {
    let opened = facts.now;
    Duty::of("has-leader", move |facts| {
        let is_present = |it: &&Process| it.start.votes.is_some() && !away.contains(&it.start.machine);
        let present = Vec::from_iter(facts.members().filter(is_present));
        let size = facts.processes.iter().filter_map(|it| it.start.votes).max()?;
        let knows = |it: &Process, other: &Process| {
            it.start.is_mute || it.id == other.id || it.known.get(other.name()).is_some_and(|it| it.live.is_some())
        };
        let is_owed = present.len() * 2 > size && present.iter().all(|it| present.iter().all(|other| knows(it, other)));
        // Those that were away may be back at a later look.
        let mut leaders = leaders(facts, facts.now.saturating_sub(facts.terms.leader_lag));
        let is_led = leaders.any(|it| is_present(&it) || facts.now > opened);
        (is_owed && !is_led).then(|| format!("none of {} participants leads", present.len()))
    })
}

pub(super) fn quick_handover(facts: &Facts, leader: Pid, ready_after: Duration) -> Option<Duty> {
    let since = facts.processes[leader].stopped()?;
    let is_ready =
        facts.running().chain([&facts.processes[leader]]).all(|it| since.saturating_sub(it.started) > ready_after);
    // Those that remain must be a majority of any size that a participant was given.
    if facts.is_obstructed() || !is_ready || facts.members().filter(|it| it.start.votes.is_some()).count() < 3 {
        return None;
    }
    Duty::of("quick-handover", move |facts| leaders(facts, since).next().is_none().then(|| "nobody leads".to_owned()))
}

/// The running processes that have led since then.
fn leaders(facts: &Facts, since: Duration) -> impl Iterator<Item = &Process> {
    let terms = facts.leaderships.iter().filter(move |term| term.last >= since);
    terms.map(|term| &facts.processes[term.process]).filter(|it| it.ended.is_none())
}
