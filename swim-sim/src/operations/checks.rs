//! The rules that have a bound: the operator waits until all is right, or the time is over.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use swim_driver::{Member, Name, Query, QueryAnswer, Status};

use super::ledger::note_kept;
use super::observer::{Process, value_of};
use super::operator::{LATE_JOIN, Operator};
use super::{Broken, Checked, forbid, forbid_if};
use crate::{ms, secs};

/// The stall tolerance of the LAN preset, and time for the news to spread.
pub(super) const DETECTION: Duration = secs(6);
/// The same, if several members crash together.
pub(super) const MASS_DETECTION: Duration = secs(20);
/// For news among members that reach each other.
pub(super) const NEWS: Duration = secs(10);
/// For members that only the timers for reconnecting and healing bring together. These choose by chance.
pub(super) const REUNION: Duration = secs(180);
/// After a day, only the timer for healing is left, whose pauses have grown to eight minutes.
const REUNION_OF_FORGOTTEN: Duration = secs(1800);

fn is_live(member: &Member) -> bool {
    matches!(member.status, Status::Alive | Status::Leaving)
}

fn strays(process: &Process) -> u64 {
    let stats = process.cluster.stats();
    stats.strays + stats.foreign_clusters
}

impl Operator<'_> {
    /// The first complaint about any running process.
    pub(super) fn any(&self, complaint: impl Fn(&Process) -> Option<String>) -> Option<String> {
        self.all.borrow().running.values().find_map(|it| Some(format!("{} {}", it.name, complaint(it)?)))
    }

    /// The first complaint of any running process about one of its cluster.
    pub(super) fn any_pair(&self, complaint: impl Fn(&Process, &Process) -> Option<String>) -> Option<String> {
        let all = self.all.borrow();
        self.any(|it| all.running.values().filter(|other| other.side == it.side).find_map(|other| complaint(it, other)))
    }

    /// Lets time pass, and checks the rules that always hold.
    pub(super) async fn wait(&self, time: Duration) -> Checked {
        let end = self.sim.clock() + time;
        self.all.borrow_mut().waits_until = self.setting.is_drawn.then_some(end);
        loop {
            let left = end.saturating_duration_since(self.sim.clock());
            let pause = if self.script.election && left < secs(3600) { ms(100) } else { secs(10) };
            self.sim.sleep(left.min(pause).min(self.obstacle_left().unwrap_or(pause))).await;
            if self.obstacle_left() == Some(Duration::ZERO)
                && let Some((fault, _)) = self.obstacle.take()
            {
                self.sim.network().lift(fault);
            }
            let mut all = self.all.borrow_mut();
            all.broken.clone().map_or(Ok(()), Err)?;
            all.check_leaders()?;
            if self.sim.clock() >= end {
                return Ok(());
            }
        }
    }

    /// Waits until nothing is `wrong`. That must happen within the bound, or in some worlds a few times as late.
    pub(super) async fn within(
        &self,
        rule: &'static str,
        bound: Duration,
        wrong: impl Fn() -> Option<String>,
    ) -> Checked {
        let (began, bound) = (self.sim.clock(), self.setting.bound(bound) + self.obstacle_left().unwrap_or_default());
        let limit = bound * self.setting.grace(false);
        let mut seen_at_bound = None;
        while let Some(seen) = wrong() {
            let waited = self.sim.clock() - began;
            if waited >= limit {
                return forbid(rule, Some(format!("after {limit:?}, {seen}")));
            }
            if waited >= bound {
                seen_at_bound.get_or_insert(format!("after {bound:?}, {seen}"));
            }
            let next = if waited < bound { bound } else { limit };
            self.wait((waited / 4).clamp(ms(100), secs(10)).min(next - waited)).await?;
        }
        note_kept(rule, seen_at_bound)
    }

    /// For a rule that takes as long to `measure` as its bound. A world that may be late is measured again.
    pub(super) async fn in_time(
        &self,
        rule: &'static str,
        measure: impl AsyncFn() -> Result<Option<String>, Broken>,
    ) -> Checked {
        let Some(first) = measure().await? else { return forbid(rule, None) };
        for _ in 1..self.setting.grace(false) {
            if measure().await?.is_none() {
                return note_kept(rule, Some(first));
            }
        }
        forbid(rule, Some(first))
    }

    /// A running member that another one does not list as alive.
    pub(super) fn missing(&self) -> Option<String> {
        self.any_pair(|it, other| {
            let listed = it.cluster.member(other.name.as_ref()).map(|member| (member.status, member.address));
            let is_right = listed == Some((Status::Alive, other.cluster.advertised_address()));
            (!is_right).then(|| format!("lists {} as {listed:?}", other.name))
        })
    }

    /// A member that is listed as alive, but does not run in that cluster.
    pub(super) fn ghost(&self) -> Option<String> {
        let all = self.all.borrow();
        self.any(|it| {
            let runs =
                |member: &Member| all.running.values().any(|other| other.name == member.name && other.side == it.side);
            let ghost = it.cluster.members().into_iter().find(|member| is_live(member) && !runs(member))?;
            Some(format!("lists {} as {}", ghost.name, ghost.status))
        })
    }

    /// A member that lacks the last value of another.
    pub(super) fn stale(&self) -> Option<String> {
        self.any_pair(|it, other| {
            let value = it.watched.iter().find(|member| member.name == other.name).and_then(value_of);
            (value != Some(other.value)).then(|| format!("has value {value:?} of {}, not {}", other.name, other.value))
        })
    }

    /// Waits until each cluster is one.
    pub(super) async fn reunite(&self) -> Checked {
        // The timers are the same with every preset.
        let reunion = if self.setting.hours >= 24 { REUNION_OF_FORGOTTEN } else { REUNION };
        self.within("one-cluster", reunion / if self.setting.is_patient() { 5 } else { 1 }, || self.missing()).await
    }

    /// Waits until each cluster is one, and all that its members show is true.
    pub(super) async fn settle(&self) -> Checked {
        let is_leaving = |it: &Process, other: &Process| {
            let listed = it.cluster.member(other.name.as_ref())?;
            (listed.status == Status::Leaving && other.is(&listed)).then(|| format!("lists {} as leaving", other.name))
        };
        if self.setting.is_drawn {
            self.wait(secs(2)).await?;
            forbid("true-failed", self.any_pair(is_leaving))?;
        }
        self.reunite().await?;
        self.within("true-list", self.setting.with_tolerance(NEWS), || self.ghost()).await?;
        self.within("newest-value", secs(60), || self.stale()).await?;
        let differs = |it: &Process| {
            let live = it.cluster.members().into_iter().filter(is_live);
            let listed: BTreeMap<_, _> = live.map(|member| (member.name, (member.address, member.meta))).collect();
            let name = listed.keys().chain(it.told.keys()).find(|name| listed.get(*name) != it.told.get(*name))?;
            Some(format!("lists {name} as {:?}, but was told {:?}", listed.get(name), it.told.get(name)))
        };
        self.within("events-give-list", NEWS, || self.any(differs)).await?;
        forbid_if(!self.has_seed_stopped && !self.has_other_cluster, "no-strays", self.new_strays(&BTreeMap::new()))
    }

    /// Seeds that restart may form a cluster of their own for a moment. Once that is over, the counters must rest.
    pub(super) async fn rest(&self) -> Checked {
        // All members may still hold back events behind one that was lost with its sender.
        if self.setting.is_drawn {
            self.wait(super::delivery::GAP_WAIT).await?;
            self.catch_up().await?;
        }
        self.wait(self.setting.bound(NEWS)).await?;
        let before = self.all.borrow().running.values().map(|it| (it.name.clone(), strays(it))).collect();
        self.end_repair().await?;
        forbid_if(!self.has_other_cluster, "no-strays", self.new_strays(&before))
    }

    /// The packet rate of a cluster that has just formed. Forming strains a narrow border, and large zones then probe
    /// less than idle ones for a while.
    pub(super) async fn idle_rate(&self) -> Result<u64, Broken> {
        if self.setting.topology == super::world::Topology::NarrowBorder && self.script.members > 20 {
            self.wait(self.setting.bound(secs(40))).await?;
        }
        self.packet_rate().await
    }

    /// How many packets a member sends in 20 probe intervals, on average.
    async fn packet_rate(&self) -> Result<u64, Broken> {
        let sent = || -> u64 {
            let all = self.all.borrow();
            all.running.values().map(|it| it.cluster.stats()).map(|it| it.datagrams_sent + it.tunnel_packets_sent).sum()
        };
        let before = sent();
        self.wait(secs(if self.setting.is_patient() { 100 } else { 20 })).await?;
        Ok((sent() - before) / self.all.borrow().running.len() as u64)
    }

    /// Traffic must return to at most twice what it was before anything happened.
    pub(super) async fn become_idle(&self, idle: u64) -> Checked {
        // A cluster is not calm while programs still call for joins.
        let last_start = self.all.borrow().running.values().map(|it| it.started).max();
        if let Some(started) = last_start.filter(|_| self.setting.start == super::world::Start::Snapshot) {
            self.wait((started + LATE_JOIN + NEWS).saturating_duration_since(self.sim.clock())).await?;
        }
        let measure = async || {
            let rate = self.packet_rate().await?;
            Ok((rate > idle * 2).then(|| format!("members send {rate} packets instead of {idle}")))
        };
        self.in_time("idle-again", measure).await
    }

    fn new_strays(&self, before: &BTreeMap<Name, u64>) -> Option<String> {
        let counted = |it: &Process| {
            let new = strays(it) - before.get(&it.name).unwrap_or(&0);
            (new > 0).then(|| format!("has counted {new} strays and foreign clusters"))
        };
        self.any(counted)
    }

    /// All that ran before `ended` must agree on how the member `name` has gone.
    pub(super) async fn agree(&self, name: &Name, ended: Instant) -> Checked {
        let status = |it: &Process| Some(it.cluster.member(name.as_ref()).filter(|_| it.started < ended)?.status);
        let differs = |it: &Process, other: &Process| {
            let (ours, theirs) = (status(it)?, status(other)?);
            (ours != theirs).then(|| format!("lists {name} as {ours}, and {} as {theirs}", other.name))
        };
        self.within("same-departure", NEWS, || self.any_pair(differs)).await
    }

    /// The members that ran before `since` must notice the restart of `old`, but not as a failure.
    pub(super) async fn notice_restart(&self, old: &Member, since: Instant, is_quiet: bool) -> Checked {
        let is_witness = |it: &Process| it.started < since && it.side == super::operator::OURS;
        let unaware = |it: &Process| {
            (is_witness(it) && !it.saw_restart(since, old)).then(|| format!("has not seen {} restart", old.name))
        };
        self.within("restart-seen", NEWS, || self.any(unaware)).await?;
        self.wait(DETECTION).await?;
        let alarmed = |it: &Process| {
            it.told_failed(since, &old.name)
                .filter(|_| is_witness(it))
                .map(|_| format!("was told that {} failed", old.name))
        };
        forbid_if(is_quiet, "quiet-restart", self.any(alarmed))
    }

    /// Sends a user event. Like any program, tries again after `TooFast`.
    pub(super) async fn send(&self, machine: &str, text: &[u8]) -> Checked {
        let refusal =
            || self.cluster(machine).user_event(text, None, false).err().map(|error| format!("{machine}: {error}"));
        self.within("event-once", secs(3), refusal).await
    }

    /// A user event and a query from this machine must reach its whole cluster.
    pub(super) async fn broadcast(&self, machine: &str, text: &[u8]) -> Checked {
        let cluster = self.cluster(machine);
        self.send(machine, text).await?;
        if !self.is_clear {
            return Ok(());
        }
        if self.setting.asks_by_name {
            self.ask_one(machine, text).await?;
        }
        let began = self.sim.clock();
        let bound = self.setting.bound(secs(3)) + self.backlog();
        let query = Query { name: text, timeout: Some(bound * self.setting.grace(false)), ..Query::default() };
        let loss = if self.script.seed.is_multiple_of(2) { 0.05 } else { self.setting.loss() };
        self.sim.network().default_link_mut().loss = loss;
        let mut answers = cluster.query(query).expect("the query is short").until_all_answered();
        let (mut answered, mut is_complete) = (BTreeSet::new(), false);
        while let Some(answer) = answers.next().await {
            is_complete |= answer == QueryAnswer::AllAnswered;
            if let QueryAnswer::Response { from, .. } = answer {
                forbid("query-answered", answered.replace(from).map(|from| format!("{from} has answered twice")))?;
            }
        }
        self.sim.network().default_link_mut().loss = self.setting.loss();
        forbid("query-answered", (!is_complete).then(|| "the asker was not told that all have answered".to_owned()))?;
        let took = self.sim.clock() - began;
        if is_complete && took > bound {
            note_kept("query-answered", Some(format!("the answers took {took:?} instead of {bound:?}")))?;
        }
        let ours = |it: &Process, is_done: bool, what: &str| {
            (it.side == super::operator::OURS && !is_done).then(|| what.to_owned())
        };
        forbid("query-answered", self.any(|it| ours(it, answered.contains(&it.name), "has not answered")))?;
        self.within("event-once", secs(3) + self.backlog(), || {
            self.any(|it| ours(it, it.heard.contains(text), "has missed the event"))
        })
        .await
    }
}
/// The time within which all know that one process was killed.
pub(super) const CRASH_DETECTION: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::super::ledger::report;
    use super::super::world::{Setting, Topology};
    use super::super::{Script, World};
    use super::*;

    /// How many rules are late and broken if one with a bound of 10 s holds after this many percent of its bound.
    fn judge(setting: Setting, percent: u32) -> (usize, usize) {
        let world = World { setting, ..World::around(&Script::generate(1)) };
        let play = async |sim: &crate::Simulation| {
            let end = sim.clock() + setting.bound(NEWS) * percent / 100;
            Operator::new(sim, &world).within("true-list", NEWS, || (sim.clock() < end).then(String::new)).await
        };
        let report = report(|| crate::run(1, play));
        (report.late.len(), report.broken.len())
    }

    #[test]
    fn only_a_narrow_link_or_loss_excuses_a_missed_bound_and_only_up_to_three_times() {
        let fast = Setting { excuses_lateness: true, topology: Topology::NearZones, ..Setting::default() };
        let lossy = Setting { loss_percent: 1, ..fast };
        let narrow = Setting { topology: Topology::NarrowBorder, ..fast };
        for setting in [lossy, narrow] {
            let verdicts = [100, 101, 300, 301].map(|percent| judge(setting, percent));
            assert_eq!(verdicts, [(0, 0), (1, 0), (1, 0), (0, 1)], "{setting:?}");
        }
        for strict in [fast, Setting { excuses_lateness: false, ..narrow }] {
            assert_eq!([100, 101].map(|percent| judge(strict, percent)), [(0, 0), (0, 1)], "{strict:?}");
        }
    }
}
