//! What a history has said so far.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::events::Inbox;
use super::kept::Kept;
use super::leaders::Term;
use super::members::Known;
use super::values::Values;
use crate::history::{Cause, Counters, Entry, Fault, Listed, Message, Pid, Start, Terms};
use crate::scenario::{Setting, Stop};

#[derive(Default)]
pub(super) struct Facts {
    pub(super) setting: Setting,
    pub(super) terms: Terms,
    pub(super) now: Duration,
    pub(super) processes: Vec<Process>,
    running: BTreeSet<Pid>,
    /// The processes that have had each name.
    by_name: BTreeMap<String, Vec<Pid>>,
    /// Each with its beginning.
    pub(super) faults: Vec<(Duration, Fault)>,
    /// When the present round began. `None` until the cluster has formed.
    pub(super) round: Option<Duration>,
    /// How many faults and stops the round has had.
    pub(super) disturbances: u32,
    /// The sender and the number of each user event.
    pub(super) origins: BTreeMap<Message, (Pid, u64)>,
    /// Until when each request may start. `None` if it was not sent, or has run.
    pub(super) requests: BTreeMap<Message, Option<Duration>>,
    /// When events were refused in this round, and how many of these refusals preceded the last accepted event.
    pub(super) refusals: Vec<Duration>,
    pub(super) refusals_overcome: usize,
    /// What was wrong in each window of this round's load.
    pub(super) windows: Vec<Option<String>>,
    pub(super) traffic: Vec<f64>,
    pub(super) leaderships: Vec<Term>,
    /// For each answer of `swim why`, its text if it names no cause.
    pub(super) explanations: Vec<Option<String>>,
}

#[derive(Default)]
pub(super) struct Process {
    pub(super) id: Pid,
    pub(super) start: Start,
    pub(super) started: Duration,
    /// When it, or an earlier process with its snapshot, was first part of a settled cluster, or was told of a member
    /// that had been.
    pub(super) joined: Option<Duration>,
    pub(super) stopping: Option<Duration>,
    pub(super) ended: Option<(Duration, Stop)>,
    /// The last sample of its list, sorted by name.
    pub(super) list: Vec<Listed>,
    pub(super) counters: Vec<(Duration, Counters)>,
    /// What it has told about each member.
    pub(super) known: BTreeMap<String, Known>,
    pub(super) is_isolated: bool,
    /// Its user events, with the times of their sending.
    pub(super) sent: Vec<(Duration, Message)>,
    /// The user events and queries that it has got.
    pub(super) heard: BTreeSet<Message>,
    pub(super) inbox: Inbox,
    pub(super) kept: Kept,
    pub(super) values: Values,
}

impl Facts {
    pub(super) fn new(setting: Setting, terms: Terms) -> Self {
        Self { setting, terms, ..Self::default() }
    }

    pub(super) fn begin_round(&mut self) {
        (self.round, self.disturbances) = (Some(self.now), 0);
        (self.refusals, self.refusals_overcome, self.windows) = Default::default();
        for id in &self.running {
            self.processes[*id].joined.get_or_insert(self.now);
        }
    }

    pub(super) fn start(&mut self, start: Start) {
        let id = self.processes.len();
        let mut earlier = start.resumes.map(|earlier| &mut self.processes[earlier]);
        let values = earlier.as_ref().filter(|_| start.keeps_values).map(|it| it.values.kept()).unwrap_or_default();
        let joined = earlier.as_ref().and_then(|it| it.joined);
        let kept = earlier.as_mut().map(|it| core::mem::take(&mut it.kept)).unwrap_or_default();
        let inbox = Inbox::resume(
            earlier.map(|it| core::mem::replace(&mut it.inbox, Inbox::resume(None, &it.start, self.now))),
            &start,
            self.now,
        );
        self.running.insert(id);
        self.by_name.entry(start.name.clone()).or_default().push(id);
        self.processes.push(Process {
            id,
            start,
            started: self.now,
            joined,
            inbox,
            kept,
            values,
            ..Process::default()
        });
    }

    pub(super) fn end(&mut self, id: Pid, how: Stop) {
        super::events::close(self, id, how);
        self.running.remove(&id);
        if how.is_sudden() {
            self.processes[id].kept.killed = Some(self.now);
        }
        self.processes[id].ended = Some((self.now, how));
    }

    pub(super) fn send(&mut self, id: Pid, event: Message) {
        let sent = &mut self.processes[id].sent;
        sent.push((self.now, event));
        self.origins.insert(event, (id, sent.len() as u64));
        self.refusals_overcome = self.refusals.len();
    }

    /// Whether a fault or a stop in the scenario's own cluster begins with this entry.
    pub(super) fn is_disturbed_by(&self, entry: &Entry) -> bool {
        if let Entry::Stopping(id) | Entry::Ended { process: id, .. } = entry {
            let process = &self.processes[*id];
            return process.stopping.is_none() && !process.start.is_stranger;
        }
        matches!(entry, Entry::Fault(_))
    }

    /// The processes that have not ended.
    pub(super) fn running(&self) -> impl Iterator<Item = &Process> + Clone {
        self.running.iter().map(|id| &self.processes[*id])
    }

    /// Those of them that have not been told to stop.
    pub(super) fn members(&self) -> impl Iterator<Item = &Process> + Clone {
        self.running().filter(|it| it.stopping.is_none())
    }

    /// The processes with this name, from the latest on.
    pub(super) fn named(&self, name: &str) -> impl Iterator<Item = &Process> {
        self.by_name.get(name).into_iter().flatten().rev().map(|id| &self.processes[*id])
    }

    /// The member with this name in the cluster of `observer`.
    pub(super) fn peer(&self, observer: &Process, name: &str) -> Option<&Process> {
        self.named(name).find(|it| it.is_member() && it.is_with(observer))
    }

    /// The first complaint about any member.
    pub(super) fn any(&self, complaint: impl Fn(&Process) -> Option<String>) -> Option<String> {
        self.members().find_map(|it| Some(format!("{} {}", it.name(), complaint(it)?)))
    }

    /// The first complaint of any member about one of its cluster.
    pub(super) fn any_pair(&self, complaint: impl Fn(&Process, &Process) -> Option<String>) -> Option<String> {
        self.any(|it| self.members().filter(|other| other.is_with(it)).find_map(|other| complaint(it, other)))
    }

    /// The faults that have begun in this round.
    pub(super) fn faults_of_round(&self) -> impl Iterator<Item = &(Duration, Fault)> {
        self.faults.iter().filter(|(began, _)| Some(*began) >= self.round)
    }

    /// Whether this round has had a fault of the whole network.
    pub(super) fn is_obstructed(&self) -> bool {
        self.faults_of_round().any(|(_, fault)| fault.machines.is_empty())
    }

    /// Whether every fault that may have kept `a` from hearing `b` is well over. Its own pause is none.
    pub(super) fn hears(&self, a: &Process, b: &Process) -> bool {
        let machines = [&a.start.machine, &b.start.machine];
        let separates = |fault: &Fault| {
            let [a, b] = machines.map(|machine| fault.machines.contains(machine));
            let is_bridged = machines.iter().any(|machine| fault.bridge.as_ref() == Some(machine));
            match fault.cause {
                Cause::Pause => b && fault.lasts >= self.terms.tolerance,
                Cause::Loss(percent) => percent > LOSS_PERCENT_MAX || self.recent_faults().count() > 1,
                Cause::Detour => false,
                Cause::Crash
                | Cause::PowerOff
                | Cause::Cut
                | Cause::Partition
                | Cause::Deaf
                | Cause::Mute
                | Cause::Proxy
                | Cause::Other => fault.machines.is_empty() || !is_bridged && a != b,
            }
        };
        !self.recent_faults().any(separates)
    }

    /// The faults of which members may still report something.
    pub(super) fn recent_faults(&self) -> impl Iterator<Item = &Fault> {
        let age = |began: &Duration, fault: &Fault| self.now.saturating_sub(*began).saturating_sub(fault.lasts);
        self.faults.iter().filter(move |(began, fault)| age(began, fault) <= self.terms.aftermath).map(|(_, it)| it)
    }

    /// Whether the guarantees apply, which are only for the native protocol.
    pub(super) fn is_native(&self) -> bool {
        !self.setting.serf_wire
    }

    pub(super) const fn is_from_serf(&self) -> bool {
        self.setting.is_from_serf
    }

    /// Whether members retain events for only a moment.
    pub(super) fn is_forgetful(&self) -> bool {
        self.setting.traffic.is_some_and(|traffic| traffic.is_forgetful)
    }
}

impl Process {
    pub(super) fn name(&self) -> &str {
        &self.start.name
    }

    pub(super) fn is_member(&self) -> bool {
        self.stopping.is_none() && self.ended.is_none()
    }

    /// Whether both are meant for the same cluster.
    pub(super) fn is_with(&self, other: &Self) -> bool {
        self.start.is_stranger == other.start.is_stranger
    }

    /// Whether the history has its news, and the guarantees apply to them.
    pub(super) fn is_witness(&self) -> bool {
        !self.start.is_mute && !self.start.is_old
    }

    /// When it was told to stop, or has ended without that.
    pub(super) fn stopped(&self) -> Option<Duration> {
        self.stopping.or(self.ended.map(|(at, _)| at))
    }

    /// Its entry for a member.
    pub(super) fn listed(&self, name: &str) -> Option<&Listed> {
        self.list.binary_search_by(|it| it.name.as_str().cmp(name)).ok().map(|at| &self.list[at])
    }

    /// Its entry for itself.
    pub(super) fn local(&self) -> Option<&Listed> {
        self.listed(self.name())
    }

    /// By how much one of its counters has grown since the last sample up to `since`, or since its start.
    pub(super) fn growth(&self, since: Option<Duration>, counter: fn(&Counters) -> u64) -> u64 {
        let before = self.counters.iter().rfind(|(at, _)| Some(*at) <= since);
        let [now, before] = [self.counters.last(), before].map(|sample| sample.map_or(0, |(_, it)| counter(it)));
        now.saturating_sub(before)
    }
}

/// Up to this loss of packets, members still hear each other, unless there is another fault.
const LOSS_PERCENT_MAX: u8 = 25;
