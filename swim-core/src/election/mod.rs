//! Elects one member as the leader. The messages travel as direct messages, which applications do not see.
//!
//! Read `rules.rs` first. `rules/requests.rs` and `rules/backoff.rs` limit its traffic. `participants.rs` finds the
//! other members that take part, and compares their settings with ours. `storage.rs` keeps the fencing tokens in the
//! snapshot. `work.rs` keeps the commands of two leaders apart. This file holds the elections of one node, and connects
//! them to its members, timers and outbox.
//!
//! `search/` is a test that tries all orders of events in small clusters.

pub(crate) mod participants;
pub(crate) mod rules;
#[cfg(test)]
mod search;
mod storage;
#[cfg(test)]
mod tests;
pub(crate) mod work;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::cx::Cx;
use crate::election::participants::ElectionProblem;
use crate::election::rules::{Election, Send};
use crate::election::storage::{TokenSync, Tokens};
use crate::election::work::Role;
use crate::ids::Name;
use crate::log::{Escaped, log};
use crate::rng::{Rng, Stream};
use crate::serf::Serf;
use crate::serf::config::Life;
use crate::serf::direct::{Delivery, ElectionInput, SendError};
use crate::serf::member::Status;
use crate::swim::Swim;
use crate::time::{Instant, TimeOfDay};
use crate::timers::Timer;
use crate::wire::election::{Message, decode, encode};

/// A node's state in an election. See [`Node::elect`](crate::Node::elect).
///
/// [`lease`](Self::lease) and [`vote`](Self::vote) take the current time, so a lease expires on time even if the node
/// is not being driven.
///
/// A copy of this value is safe to use until [`Node::poll_elections`](crate::Node::poll_elections) returns true. You
/// must then replace the copy before you send another packet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    lease: Option<(u64, Instant)>,
    /// Whether the work of all earlier leaders is over.
    is_free: bool,
    vote: Option<(Name, Instant)>,
    problem: Option<ElectionProblem>,
    time_of_day: Option<TimeOfDay>,
}

impl Leadership {
    /// For the driver, whose handles may be asked before the node has learned of a suspend: `now`, plus the time slept.
    #[doc(hidden)]
    pub fn with_sleep(&self, now: Instant, since_epoch: Duration) -> Instant {
        now + self.time_of_day.map_or(Duration::ZERO, |known| TimeOfDay { since_epoch, at: now }.ahead_of(known))
    }

    /// If this node is the leader, returns its fencing token and the time at which its lease expires unless it is
    /// renewed.
    pub fn lease(&self, now: Instant) -> Option<(u64, Instant)> {
        self.lease.filter(|(_, until)| now < *until)
    }

    /// For the agent: like [`lease`](Self::lease), but only once the work of all earlier leaders is over.
    #[doc(hidden)]
    pub fn work_lease(&self, now: Instant) -> Option<(u64, Instant)> {
        self.lease(now).filter(|_| self.is_free)
    }

    /// Returns the member for which this node is voting. That member is usually the leader, or soon will be. However, a
    /// node that is cut off from the other participants votes for itself and does not win.
    pub fn vote(&self, now: Instant) -> Option<&Name> {
        self.vote.as_ref().filter(|(_, until)| now < *until).map(|(name, _)| name)
    }

    /// Returns the problem with the election's configuration, if this node has detected any. The node keeps trying
    /// despite the problem.
    pub fn problem(&self) -> Option<&ElectionProblem> {
        self.problem.as_ref()
    }
}

/// For the agent: who takes part in an election, as far as a node knows.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Electorate {
    /// The other participants, in the order of their names.
    pub others: Vec<Voter>,
    /// The votes that a leader needs, with its own.
    pub majority: usize,
    /// The member that has this node's vote, if it has a majority.
    pub leader: Option<Name>,
}

/// For the agent: a participant of an election.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub name: Name,
    pub is_alive: bool,
    /// The size that it was given, if it has told that.
    pub size: Option<usize>,
}

/// The elections in which a node takes part.
#[derive(Debug)]
pub(crate) struct Elections {
    by_name: BTreeMap<Arc<[u8]>, Participation>,
    by_due: BTreeSet<(Instant, Arc<[u8]>)>,
    /// The other live members in the order of their names, and the count of status changes at which that was true.
    peers: (Vec<Name>, u64),
    rng: Rng,
    /// The time since 1970 at some moment, if the driver has told it.
    pub(crate) time_of_day: Option<TimeOfDay>,
    /// The elections whose [`Leadership`] has changed since the driver last asked.
    changed: Changed,
    /// The elections that the driver was told of when it last found a change.
    pub(crate) polled: Changed,
    pub(crate) tokens: Tokens,
    /// Whether the driver syncs the records of tokens, and reports that.
    pub(crate) syncs_tokens: bool,
    /// When we last warned that a token was not stored.
    unstored_at: Option<Instant>,
    /// The elections from which we have lately resigned after a term with work, and when.
    served: BTreeMap<Arc<[u8]>, Instant>,
}

/// `None` stands for all, so that the names of elections that have ended need not be kept.
type Changed = Option<BTreeSet<Arc<[u8]>>>;

#[derive(Debug)]
struct Participation {
    name: Arc<[u8]>,
    election: Election,
    /// `None` if the tokens do not wait for a disk.
    sync: Option<TokenSync>,
    due: Instant,
    leadership: Leadership,
    /// The leader that was logged last, unless its loss has been logged since.
    leader: Option<Name>,
    /// When there last was a leader, or else when we began to take part.
    led_at: Instant,
    /// Whether we have logged since then that participants are missing.
    has_told_shortage: bool,
    /// When another problem was last logged.
    warned: Option<Instant>,
    /// Whether we have logged that no message can be sent.
    has_complained: bool,
}

/// The layers that know the members, and encode direct messages.
type Layers<'a> = (&'a Swim, &'a Serf);

impl Elections {
    pub(crate) fn new(seed: [u8; 32]) -> Self {
        let rng = Rng::new(seed, Stream::Elections);
        Self {
            by_name: BTreeMap::new(),
            peers: (Vec::new(), 0),
            rng,
            time_of_day: None,
            by_due: BTreeSet::new(),
            changed: Some(BTreeSet::new()),
            polled: None,
            tokens: Tokens::default(),
            syncs_tokens: false,
            unstored_at: None,
            served: BTreeMap::new(),
        }
    }

    /// Whether a [`Leadership`] may have changed since the last call. If so, `polled` says which.
    pub(crate) fn poll(&mut self) -> bool {
        let has_changed = self.changed.as_ref().is_none_or(|names| !names.is_empty());
        if has_changed {
            self.polled = self.changed.replace(BTreeSet::new());
        }
        has_changed
    }

    /// Begins to take part in an election, or changes its size. The `role` counts only at the beginning.
    pub(crate) fn enter(
        &mut self,
        cx: &mut Cx<'_>,
        layers @ (swim, serf): Layers<'_>,
        name: &[u8],
        size: usize,
        role: Option<Role>,
    ) {
        if serf.life() != Life::Alive {
            return;
        }

        let now = cx.now;
        let own = &cx.roster.slot(swim.local()).name;
        let lease = swim.config().detection_min(size);
        self.by_name.entry(name.into()).or_insert_with(|| {
            let mut election = Election::new(own.clone(), self.rng.next_u64() as u32, lease, size, now);
            if let Some(role) = role {
                // The work may have failed here, and may succeed on another host.
                let yields = self.served.remove(name).is_some_and(|at| now - at < SERVED_KEPT_FOR) && size > 1;
                election = election.with_role(role, yields);
            }
            Participation {
                name: name.into(),
                election: if self.syncs_tokens { election.with_disk(self.tokens.get(name)) } else { election },
                sync: self.syncs_tokens.then(|| TokenSync::new(now + lease)),
                due: now,
                leadership: Leadership::default(),
                leader: None,
                led_at: now,
                has_told_shortage: false,
                warned: None,
                has_complained: false,
            }
        });
        if let Some(names) = &mut self.changed {
            names.insert(name.into());
        }
        self.step(cx, layers, name, |election, _, _| election.resize(now, lease, size));
    }

    /// Ceases to take part in an election, or in all, and gives the votes back.
    pub(crate) fn resign(&mut self, cx: &mut Cx<'_>, layers: Layers<'_>, only: Option<&[u8]>) {
        self.changed = None;
        self.served.retain(|_, at| cx.now - *at < SERVED_KEPT_FOR);
        self.by_name.retain(|name, participation| {
            let stays = only.is_some_and(|only| *only != **name);
            if !stays {
                self.by_due.remove(&(participation.due, name.clone()));
                participation.election.give_up(cx.now, &mut |to, message| _ = send(cx, layers, to, name, message));
                participation.log_leader(cx, name);
                if participation.election.work.has_had_term() {
                    self.served.insert(name.clone(), cx.now);
                }
            }
            stays
        });
    }

    /// Ceases to take part in all elections, and lets the votes expire.
    pub(crate) fn stop(&mut self) {
        self.by_name.clear();
        self.by_due.clear();
        self.changed = None;
    }

    #[inline(never)] // see `Core::settle`
    pub(crate) fn handle(&mut self, cx: &mut Cx<'_>, layers: Layers<'_>, input: ElectionInput) {
        match input {
            ElectionInput::Message { from, payload } => {
                let Some((name, message)) = decode(&payload) else { return };
                let now = cx.now;
                self.step(cx, layers, name, |election, peers, send| election.handle(now, &from, message, peers, send));
            }
            ElectionInput::Removed(member) => {
                for participation in self.by_name.values_mut() {
                    participation.election.participants.known.remove(&member);
                }
            }
        }
    }

    /// Tells the others that our work with this token has ended.
    pub(crate) fn end_work(&mut self, cx: &mut Cx<'_>, layers: Layers<'_>, name: &[u8], token: u64) {
        let now = cx.now;
        self.step(cx, layers, name, |election, peers, send| election.end_work(now, token, peers, send));
    }

    /// Handles the end of the sync of a token.
    pub(crate) fn on_synced(&mut self, cx: &mut Cx<'_>, layers: Layers<'_>, name: &[u8], token: u64, is_stored: bool) {
        let now = cx.now;
        let Some(Participation { election, sync: Some(sync), .. }) = self.by_name.get_mut(name) else { return };
        if !sync.awaits(token) {
            return;
        }
        sync.on_done(now, election.participants.lease_min(), token, is_stored);
        if !is_stored {
            warn_of_unstored_token(cx, &mut self.unstored_at, name, "the snapshot cannot be written");
        }
        self.step(cx, layers, name, |election, _, send| {
            if is_stored {
                election.note_stored(now, token, send);
            }
        });
    }

    pub(crate) fn has_unstored_token(&self, now: Instant) -> bool {
        let is_overdue = |it: &Participation| it.sync.as_ref().is_some_and(|sync| sync.is_late(now));
        self.unstored_at.is_some_and(|at| now < at + UNSTORED_SHOWN_FOR || self.by_name.values().any(is_overdue))
    }

    /// Handles [`Timer::Elections`].
    pub(crate) fn on_timeout(&mut self, cx: &mut Cx<'_>, layers: Layers<'_>) {
        let due = self.by_due.iter().take_while(|(due, _)| *due <= cx.now).map(|(_, name)| name.clone());
        for name in due.collect::<Vec<_>>() {
            self.step(cx, layers, &name, |_, _, _| {});
        }
        if let Some((due, _)) = self.by_due.first() {
            wake_by(cx, *due);
        }
    }

    pub(crate) fn leadership(&self, name: &[u8]) -> Option<&Leadership> {
        self.by_name.get(name).map(|participation| &participation.leadership)
    }

    pub(crate) fn electorate(&self, now: Instant, name: &[u8], is_alive: impl Fn(&Name) -> bool) -> Option<Electorate> {
        let election = &self.by_name.get(name)?.election;
        let others = election.participants.known.iter().map(|(name, participant)| Voter {
            name: name.clone(),
            is_alive: is_alive(name),
            size: participant.parameters.map(|parameters| parameters.size),
        });
        Some(Electorate {
            others: others.collect(),
            majority: election.participants.votes_needed(now) + 1,
            leader: election.leader(now).cloned(),
        })
    }

    /// Takes a new sample of the system's clock. It shows that this machine may have been suspended for the time
    /// `slept`.
    pub(crate) fn set_time_of_day(&mut self, cx: &mut Cx<'_>, layers: Layers<'_>, new: TimeOfDay, slept: Duration) {
        self.time_of_day = Some(new);
        for name in self.by_name.keys().cloned().collect::<Vec<_>>() {
            self.step(cx, layers, &name, |election, _, _| election.shorten_lease(new.at, slept));
        }
    }

    /// Applies `act` to an election, does what is due in it, and reports what has changed.
    fn step(
        &mut self,
        cx: &mut Cx<'_>,
        layers @ (swim, serf): Layers<'_>,
        name: &[u8],
        act: impl FnOnce(&mut Election, &[Name], &mut Send<'_>),
    ) {
        let now = cx.now;
        let records = serf.records();
        let token_min = self.time_of_day.map_or(0, |time| time.project(now).as_micros() as u64);
        let Some(it) = self.by_name.get_mut(name) else { return };
        self.by_due.remove(&(it.due, it.name.clone()));

        let (peers, seen) = &mut self.peers;
        if *seen != records.changes {
            *seen = records.changes;
            let live = records.iter().filter(|(id, it)| *id != swim.local() && it.status.is_some_and(Status::is_there));
            *peers = live.map(|(id, _)| cx.roster.slot(id).name.clone()).collect();
            peers.sort_unstable();
        }
        it.election.participants.forget_departed(|member| records.get(cx.roster.find(member.as_bytes())?).status);

        let mut send = |to: &Name, message: Message<'_>| {
            if let Err(error @ (SendError::SerfWire | SendError::TooLong { .. })) = send(cx, layers, to, name, message)
                && !it.has_complained
            {
                it.has_complained = true;
                log!(cx, ERROR, "election_impossible", election = Escaped(name), error = error);
            }
        };
        act(&mut it.election, peers, &mut send);
        it.due = it.election.tick(now, token_min, peers, &mut send);

        if let Some(sync) = &mut it.sync {
            let token = it.election.token();
            if sync.ask(now, it.election.participants.lease_min(), token) {
                self.tokens.write(&it.name, token);
            }
            it.due = sync.due(now).map_or(it.due, |due| due.min(it.due));
            if sync.is_late(now) {
                warn_of_unstored_token(cx, &mut self.unstored_at, name, "the disk is too slow");
            }
        }

        let disks = it.election.awaits_disks(now).then_some(ElectionProblem::SlowDisks);
        let Election { participants, work, .. } = &it.election;
        let idler = || work.has_role().then(|| participants.without_role(peers)).flatten();
        let mistake = disks.or_else(|| participants.problem(now)).or_else(idler);
        if let Some(problem) = &mistake
            && it.warned.is_none_or(|at| now >= at + WARNING_INTERVAL)
        {
            it.warned = Some(now);
            log!(cx, WARN, "election_problem", election = Escaped(name), problem = problem);
        }
        let shortage = it.review_shortage(cx, swim, peers);

        let lease = it.election.leads(now);
        let free_at = lease.and_then(|(token, _)| it.election.work.free_at(token));
        let leadership = Leadership {
            lease,
            is_free: free_at.is_some_and(|at| at <= now),
            vote: it.election.choice(now).map(|(holder, until)| (holder.clone(), until)),
            problem: mistake.or(shortage),
            time_of_day: self.time_of_day,
        };

        // Wake when our lease ends at the latest, so that its end is reported.
        if let Some((_, until)) = leadership.lease {
            it.due = it.due.min(until);
        }
        if let Some(at) = free_at.filter(|at| now < *at) {
            it.due = it.due.min(at);
        }
        self.by_due.insert((it.due, it.name.clone()));
        if let Some(names) = &mut self.changed
            && it.leadership != leadership
        {
            names.insert(it.name.clone());
        }
        it.leadership = leadership;
        it.log_leader(cx, name);
        wake_by(cx, it.due);
    }
}

impl Participation {
    /// Returns the problem if too few members take part to elect a leader. Logs it once, until there has been a leader.
    fn review_shortage(&mut self, cx: &mut Cx<'_>, swim: &Swim, peers: &[Name]) -> Option<ElectionProblem> {
        let now = cx.now;
        if self.election.leader(now).is_some() {
            self.led_at = now;
            self.has_told_shortage = false;
        }
        // With Serf's protocol, `election_impossible` names the cause.
        if now < self.led_at + self.election.participants.patience() || !swim.protocol.is_native() {
            return None;
        }

        // Between two campaigns, we learn nothing new.
        let Some((holder, _)) = self.election.choice(now) else {
            return self.leadership.problem.clone().filter(|it| matches!(it, ElectionProblem::TooFew { .. }));
        };
        let is_candidate = *holder == cx.roster.slot(swim.local()).name;
        let shortage = self.election.participants.shortage(now, peers, is_candidate)?;
        if !core::mem::replace(&mut self.has_told_shortage, true) {
            log!(cx, WARN, "election_lacks_majority", election = Escaped(&self.name), problem = shortage);
        }
        Some(shortage)
    }

    fn log_leader(&mut self, cx: &mut Cx<'_>, name: &[u8]) {
        let leader = self.election.leader(cx.now);
        match (&self.leader, leader) {
            (old, Some(new)) if old.as_ref() != Some(new) => {
                cx.stats.leader_changes += 1;
                log!(cx, INFO, "leader_elected", election = Escaped(name), member = new);
            }
            (Some(old), None) => log!(cx, INFO, "leader_lost", election = Escaped(name), member = old),
            _ => return,
        }
        self.leader = leader.cloned();
    }
}

fn send(
    cx: &mut Cx<'_>,
    (swim, serf): Layers<'_>,
    to: &Name,
    name: &[u8],
    message: Message<'_>,
) -> Result<(), SendError> {
    let (id, bytes) = serf.encode_direct(cx.roster, swim, to.as_bytes(), &encode(name, message), Delivery::Datagram)?;
    if cx.outbox.push_direct(cx.roster.address(id), None, false, bytes) { Ok(()) } else { Err(SendError::Busy) }
}

/// All elections share one disk, so they share one limit for this warning.
fn warn_of_unstored_token(cx: &mut Cx<'_>, last: &mut Option<Instant>, name: &[u8], cause: &str) {
    if last.is_none_or(|at| cx.now >= at + WARNING_INTERVAL) {
        *last = Some(cx.now);
        log!(cx, WARN, "token_not_stored", election = Escaped(name), cause = cause);
    }
}

/// Makes the timer fire no later than `due`.
fn wake_by(cx: &mut Cx<'_>, due: Instant) {
    if cx.timers.deadline(Timer::Elections).is_none_or(|at| due < at) {
        cx.timers.arm(Timer::Elections, due);
    }
}

/// Minimum time between two warnings about an election.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// A member that enters an election again within this time after its term lets the others go first.
const SERVED_KEPT_FOR: Duration = Duration::from_mins(1);
/// How long an unstored token counts as recent. That is long enough for an alert to fire.
const UNSTORED_SHOWN_FOR: Duration = Duration::from_mins(5);
