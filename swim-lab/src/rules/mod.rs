//! The rule book. `docs/reference/rules.md` describes each rule.
//!
//! A [`Judge`] reads a history, one entry after the other. Some rules hold at every moment, and are applied to each
//! entry. The others have a time bound: a [`Claim`] opens a *duty*, which is decided at the following looks.
//!
//! `facts.rs` keeps what the history has said so far. `told` and `duty` below lead to the file of each rule. `watch.rs`
//! makes the claims that follow from single faults, and `insides/` has the rules that look into a node.

mod alarms;
mod arrival;
mod causes;
mod events;
mod facts;
pub mod insides;
mod kept;
mod leaders;
mod lists;
mod load;
mod members;
mod queries;
#[cfg(test)]
mod tests;
mod values;
mod watch;

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

use self::facts::Facts;
use crate::history::{Claim, Entry, Head, News, Pid, Terms};
use crate::scenario::Setting;

/// The names of all rules, in the order of `docs/reference/rules.md`.
#[rustfmt::skip]
pub const RULES: &[&str] = &[
    "one-cluster", "clusters-apart", "one-name", "true-list", "quick-crash", "true-failed", "true-isolated",
    "true-conflict", "isolated-first", "quick-return", "quiet-restart", "restart-seen", "dead-stay-dead",
    "same-departure", "quick-leave", "clean-exit", "agreement", "events-give-list", "kept-list",
    "no-strays", "true-cause",
    "newest-value", "quick-values", "transfer-ends",
    "event-once", "event-order", "event-or-missed", "event-retained", "true-missed", "no-old-events", "last-event",
    "quick-events", "quick-catch-up", "query-answered", "query-once", "request-once",
    "one-leader", "token-grows", "has-leader", "quick-handover",
    "repair-ends", "idle-again", "budget", "jam-ends",
    "no-panic", "same-run", "parts-agree", "incarnation-rises", "lamport-time-rises", "return-is-newer", "owner-raises",
    "suspicion-ends", "deadline-ahead", "bounds", "events-tell-all", "memory-lasts", "paths-recover",
];

/// A rule that was not kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// One of [`RULES`].
    pub rule: &'static str,
    /// When, counted from the start of the run.
    pub at: Duration,
    /// What was seen.
    pub seen: String,
}

/// The verdict on a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// How often the conditions of each rule were met.
    pub applied: BTreeMap<&'static str, u64>,
    /// The first breach of each rule, so that one fault does not hide another.
    pub broken: Vec<Broken>,
    /// The first miss of each time bound that was kept within its limit.
    pub late: Vec<Broken>,
    /// The time of the latest entry.
    now: Duration,
}

/// Applies the rules to a history.
pub struct Judge {
    facts: Facts,
    duties: Vec<Open>,
    report: Report,
}

/// What a claim demands, if its conditions are met. All of its parts must be true at the same look.
struct Duty(Vec<(&'static str, Goal)>);

/// Tells what is still wrong.
type Goal = Box<dyn Fn(&Facts) -> Option<String>>;

struct Open {
    duty: Duty,
    deadline: Deadline,
    /// What was wrong at the first look after the bound.
    miss: Option<(&'static str, String)>,
    /// Whether it is the latest claim of the player.
    is_awaited: bool,
}

/// When a claim is decided.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    /// From when its times count.
    pub began: Duration,
    /// It is late after this time.
    pub bound: Duration,
    /// It is broken after this time.
    pub limit: Duration,
}

impl Judge {
    /// A judge for a cluster with this setting.
    pub fn new(setting: Setting, terms: Terms) -> Self {
        Self { facts: Facts::new(setting, terms), duties: Vec::new(), report: Report::default() }
    }

    /// Judges a whole history.
    pub fn read(head: &Head, entries: impl IntoIterator<Item = (Duration, Entry)>) -> Report {
        let mut judge = Self::new(head.scenario.setting, head.terms);
        entries.into_iter().for_each(|(at, entry)| judge.note(at, entry));
        let Self { facts, duties, mut report } = judge;
        for (rule, goal) in duties.iter().flat_map(|open| &open.duty.0) {
            report.forbid(rule, goal(&facts).map(|seen| format!("at the end, {seen}")));
        }
        causes::mostly_known(&facts, &mut report);
        if facts.setting.traffic.is_some_and(|it| it.count > 0) && facts.processes.iter().all(|it| it.heard.is_empty())
        {
            report.forbid("event-once", Some("no consumer has got any event".to_owned()));
        }
        report
    }

    /// Reads the next entry.
    ///
    /// # Panics
    ///
    /// If the entry names a process that has not started, or a consumer that its process lacks.
    pub fn note(&mut self, at: Duration, entry: Entry) {
        (self.facts.now, self.report.now) = (at, at);
        if self.facts.terms.watched.is_some() {
            // If no look has come in time, the last samples count.
            let is_overdue = |it: Deadline| !it.limit.is_zero() && at.saturating_sub(it.began) > it.limit;
            self.duties.retain_mut(|open| !is_overdue(open.deadline) || !open.decide(&self.facts, &mut self.report));
        }
        if self.facts.is_disturbed_by(&entry) {
            self.facts.disturbances += 1;
            // No bound holds through a further fault.
            for open in core::mem::take(&mut self.duties) {
                open.miss.into_iter().for_each(|(rule, seen)| self.report.note_late(rule, seen));
            }
        }
        if let Some(bounds) = self.facts.terms.watched {
            for (claim, delay, bound) in watch::claims(&self.facts, &entry, bounds) {
                self.open(&claim, Deadline { began: at.saturating_add(delay), bound, limit: bound }, false);
            }
        }
        let Self { facts, report, .. } = self;
        match entry {
            Entry::Round => facts.begin_round(),
            Entry::Started(start) => facts.start(start),
            Entry::Stopping(process) => facts.processes[process].stopping = Some(at),
            Entry::Ended { process, how, exit_code } => {
                members::clean_exit(facts, report, process, exit_code);
                facts.end(process, how);
            }
            Entry::Fault(fault) => facts.faults.push((at, fault)),
            Entry::Sent { process, event } => facts.send(process, event),
            Entry::Refused(_) => facts.refusals.push(at),
            Entry::Published { process, key, version } => values::publish(facts, process, key, version),
            Entry::Told(process, news) => told(facts, report, process, news),
            Entry::Got { process, consumer, receipt } => events::receive(facts, report, process, consumer, receipt),
            Entry::Applied(process, member) => kept::apply(facts, report, process, member),
            Entry::Requested { request, timeout, is_sent } => {
                facts.requests.insert(request, is_sent.then(|| at.saturating_add(timeout)));
            }
            Entry::Asked(query) => queries::answered(facts, report, query),
            Entry::Leads { process, token, since } => leaders::sight(facts, report, process, token, since),
            Entry::Lists(process, list) => members::sample(facts, report, process, list),
            Entry::Counted(process, counters) => facts.processes[process].counters.push((at, counters)),
            Entry::Traffic(rate) => facts.traffic.push(rate),
            Entry::Window { since, events, owner, key, version } => {
                let congestion = load::congestion(facts, since, &events, (owner, &key, version));
                facts.windows.push(congestion);
            }
            Entry::Explained { fault, is_still_down, cause, took, text } => {
                causes::true_cause(facts, report, (fault, is_still_down), &cause, took, text);
            }
            Entry::Due { claim, bound, limit } => {
                self.duties.iter_mut().for_each(|open| open.is_awaited = false);
                self.open(&claim, Deadline { began: at, bound, limit }, true);
            }
            Entry::Measured(..) => {}
            Entry::Look => self.duties.retain_mut(|open| !open.decide(facts, report)),
        }
    }

    /// The deadline of the latest [`Entry::Due`], until a look has decided it. A player waits for that.
    pub fn pending(&self) -> Option<Deadline> {
        self.duties.iter().find(|open| open.is_awaited).map(|open| open.deadline)
    }

    /// Applies one of the rules that no history can show, such as those about a node's insides.
    pub fn forbid(&mut self, at: Duration, rule: &'static str, seen: Option<String>) {
        self.report.now = at;
        self.report.forbid(rule, seen);
    }

    /// The verdict so far.
    pub fn report(&self) -> &Report {
        &self.report
    }

    fn open(&mut self, claim: &Claim, deadline: Deadline, is_awaited: bool) {
        let duty = duty(&self.facts, claim);
        self.duties.extend(duty.map(|duty| Open { duty, deadline, miss: None, is_awaited }));
    }
}

/// Applies the rules that hold at every moment to what a process tells.
fn told(facts: &mut Facts, report: &mut Report, process: Pid, news: News) {
    match news {
        News::Query(query) => queries::once(facts, report, process, query),
        News::Value { member, key, version } => values::never_older(facts, report, process, (member, key), version),
        News::Isolated => alarms::true_isolated(facts, report, process),
        News::Generation { member, generation } => members::watch(facts, process, member, generation),
        News::IsolationOver => facts.processes[process].is_isolated = false,
        News::Conflict => alarms::true_conflict(facts, report, process),
        News::Join(ref member)
        | News::Update(ref member)
        | News::Leave(ref member)
        | News::Failed(ref member)
        | News::Reap(ref member)
        | News::Restarted(ref member) => {
            events::meet(facts, process, member);
            values::not_inherited(facts, report, process, member);
            members::hear(facts, report, process, member, &news);
        }
    }
}

/// What a claim demands. `None` if its conditions are not met.
fn duty(facts: &Facts, claim: &Claim) -> Option<Duty> {
    match claim.clone() {
        Claim::OneCluster => Duty::of("one-cluster", lists::missing),
        Claim::TrueList { silent } => Duty::of("true-list", move |facts| lists::ghost(facts, silent.as_deref())),
        Claim::Moved => Duty::of("clusters-apart", |facts| lists::ghost(facts, None)),
        Claim::QuickCrash => lists::quick_crash(facts),
        Claim::QuickReturn => lists::quick_return(facts),
        Claim::NoRefutation { except, since } => lists::no_refutation(facts, except, since),
        Claim::Agreement => lists::agreement(),
        Claim::Tags(owners) => lists::tags(owners),
        Claim::SameDeparture(process) => lists::same_departure(facts, process),
        Claim::ListsAsTold => Duty::of("events-give-list", members::untold),
        Claim::KeptLists => Duty::of("kept-list", kept::untrue),
        Claim::RestartSeen(process) => members::restart_seen(facts, process),
        Claim::QuietRestart(process) => members::quiet_restart(facts, process),
        Claim::QuickLeave(took) => members::quick_leave(took),
        Claim::NoStrays(since) => members::no_strays(facts, since),
        Claim::Values => Duty::of("newest-value", values::stale(facts)),
        Claim::QuickValues => Duty::of("quick-values", values::stale(facts)),
        Claim::Transferred { process, owners, error } => values::transfer_ends(process, owners, error),
        Claim::Accepted => Duty::of("event-once", arrival::refused),
        Claim::Arrived(messages) => Duty::of("event-once", move |facts| arrival::lacking(facts, &messages, None)),
        Claim::QuickEvents { events, paused } => {
            Duty::of("quick-events", move |facts| arrival::lacking(facts, &events, Some(paused)))
        }
        Claim::QuickCatchUp(events) => arrival::quick_catch_up(facts, events),
        Claim::QuickShutdown(took) => arrival::quick_shutdown(took),
        Claim::LastEvent(process) => arrival::last_event(facts, process),
        Claim::Accounted { sender, by } => events::accounted(sender, by),
        Claim::CaughtUp { all_consumers } => events::caught_up(all_consumers),
        Claim::RepairEnds(most) => load::repair_ends(most),
        Claim::IdleAgain => Duty::of("idle-again", |facts| load::above(facts, facts.traffic.first()? * 2.0)),
        Claim::Budget(most) => Duty::of("budget", move |facts| load::above(facts, most)),
        Claim::LoadFlows => load::flows(facts),
        Claim::NoneRefused { slow } => load::none_refused(facts, slow),
        Claim::LinkClear(most) => load::link_clear(most),
        Claim::HasLeader { away } => leaders::has_leader(facts, away),
        Claim::QuickHandover { leader, ready_after } => leaders::quick_handover(facts, leader, ready_after),
    }
}

impl Duty {
    /// The result is never `None`, so that a rule can end with this call.
    fn of(rule: &'static str, goal: impl Fn(&Facts) -> Option<String> + 'static) -> Option<Self> {
        Some(Self(vec![(rule, Box::new(goal))]))
    }
}

impl Open {
    /// Returns whether this look decides the duty.
    fn decide(&mut self, facts: &Facts, report: &mut Report) -> bool {
        let Some(waited) = facts.now.checked_sub(self.deadline.began) else { return false };
        let Some((rule, seen)) = self.duty.0.iter().find_map(|(rule, goal)| Some((*rule, goal(facts)?))) else {
            self.duty.0.iter().for_each(|(rule, _)| report.forbid(rule, None));
            self.miss.take().into_iter().for_each(|(rule, seen)| report.note_late(rule, seen));
            return true;
        };
        let seen = if waited.is_zero() { seen } else { format!("after {waited:.2?}, {seen}") };
        if waited >= self.deadline.limit {
            report.forbid(rule, Some(seen));
            return true;
        }
        if waited >= self.deadline.bound {
            self.miss.get_or_insert((rule, seen));
        }
        false
    }
}

impl Report {
    /// Applies `rule`, which is broken if something wrong was seen.
    fn forbid(&mut self, rule: &'static str, seen: Option<String>) {
        debug_assert!(RULES.contains(&rule), "{rule}");
        *self.applied.entry(rule).or_default() += 1;
        seen.into_iter().for_each(|seen| add_first(&mut self.broken, Broken { rule, at: self.now, seen }));
    }

    fn note_late(&mut self, rule: &'static str, seen: String) {
        add_first(&mut self.late, Broken { rule, at: self.now, seen });
    }
}

fn add_first(list: &mut Vec<Broken>, new: Broken) {
    if list.iter().all(|known| known.rule != new.rule) {
        list.push(new);
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:.3?}: {}", self.rule, self.at, self.seen)
    }
}

impl fmt::Debug for Judge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Judge").field("report", &self.report).finish_non_exhaustive()
    }
}
