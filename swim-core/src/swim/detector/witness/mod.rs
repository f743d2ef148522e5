//! The failure detector of the native protocol (docs/protocol/failures.md).
//!
//! A probe repeats its ping until the target answers; `pacing.rs` sets the pauses. After a quarter of the stall
//! tolerance, relays are asked to ping the target as well. After the whole tolerance, *witnesses* are asked: relays
//! that ping the target several times, and send a nack if it answers none of them. If a *quorum* of witnesses does so,
//! the target is declared dead, and only then is the cluster told. Our own timer alone would not be enough, because our
//! own connection might be broken.
//!
//! `crash.rs` does not wait for the tolerance if the target's host shows that its process has ended.
//! `sweep.rs` probes the members whose watchers are silent.
//! `isolation.rs` decides when there are too few witnesses, and `flap_damping.rs` gives more time to a member that
//! keeps coming back. `degraded.rs` looks the other way: it notices when most of our own packets are lost.

mod border;
pub(super) mod crash;
pub(crate) mod degraded;
mod flap_damping;
pub(super) mod isolation;
pub(super) mod pacing;
mod sweep;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::{Cx, Via};
use crate::ids::{Incarnation, MemberId, SequenceNumber};
use crate::log::log;
use crate::outbox::Outgoing;
use crate::path::search::{Question, Search};
use crate::roster::Roster;
use crate::swim::Change;
use crate::swim::detector::witness::crash::CrashCheck;
use crate::swim::detector::witness::flap_damping::FlapDamping;
use crate::swim::detector::witness::isolation::{Evidence, Unconfirmed};
use crate::swim::detector::witness::pacing::{PINGS_MIN, Pacing, WitnessTiming};
use crate::swim::detector::{Death, Env, Tick, Verdict};
use crate::swim::members::selection::{choose, choose_across_zones};
use crate::swim::members::table::Table;
use crate::swim::trust::Contact;
use crate::time::Instant;
use crate::timers::{Timer, Timers};
use crate::wire::message::tree::ZoneId;
use crate::wire::message::{EarlierPings, State, verdict};

#[derive(Debug, Default)]
pub(crate) struct WitnessDetector {
    running: Vec<Probe>,
    pacing: Pacing,
    /// The derived stall tolerance that was last logged.
    tolerance_logged: Duration,
    /// Number of probes in a row in which only a repeated ping was answered, and when that last started a search.
    first_pings_lost: u32,
    doubted: Option<Instant>,
    pub(in crate::swim) flaps: FlapDamping,
    /// The members whose crash we have declared, and until when we look for their next process.
    crashed: Vec<(MemberId, Instant)>,
    canvass_due: Option<Instant>,
    /// The last relay that has reached a member which we could not. It may be the only one between two sites.
    bridge: Option<SocketAddr>,
    /// How many probes have ended whose target was [silent](Self::is_silent).
    pub(super) silences_ended: u64,
}

/// What the next tick does.
#[derive(Debug)]
pub(super) struct Schedule {
    /// The number of the next probe. Odd ones go to the member that follows us on the hash ring.
    turn: usize,
    /// When the table was last cleared of members that had died or left long ago.
    reaped: Instant,
}

/// A member that has been pinged and has not answered yet.
#[derive(Debug)]
struct Probe {
    target: MemberId,
    /// The sequence number of all our pings to the target, and of the requests to relays. Each witness gets a number of
    /// its own.
    seq: SequenceNumber,
    /// The target's incarnation when the probe began. If its incarnation is higher by now, the target is alive.
    incarnation: Incarnation,
    stage: Stage,
    cause: Cause,
    crash: Option<CrashCheck>,
    /// When the first ping was sent.
    first: Option<Instant>,
    pings: u32,
    /// Whether a ping is still waiting to be sent.
    is_unsent: bool,
    /// When to ping again.
    due: Instant,
    /// When to ask relays or witnesses (again), as the time since the first ping.
    ask_after: Duration,
    witnesses: Vec<Witness>,
}

/// What has started a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Tick,
    /// A suspicion, or another doubt about the target.
    Doubt,
    /// The members between us and the target on the hash ring are silent, so nobody may be watching it.
    Sweep,
    /// The target's process has closed a connection without notice.
    Crash,
}

/// Who pings the target of a probe, apart from us.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Direct,
    Relays,
    /// The stall tolerance is over. If this node was stalled itself, that may happen before any relay was asked.
    Witnesses {
        after_relays: bool,
    },
}

#[derive(Debug)]
struct Witness {
    member: MemberId,
    seq: SequenceNumber,
    has_confirmed: bool,
}

impl Schedule {
    pub(super) const fn new(now: Instant) -> Self {
        Self { turn: 0, reaped: now }
    }
}

impl WitnessDetector {
    pub(super) fn on_tick(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Tick {
        if env.observer.tolerance.is_none() {
            self.log_tolerance(cx, env);
        }
        // memberlist reaps after each round of probes, but rounds are long in large clusters.
        if cx.now - env.observer.schedule.reaped >= REAP_PAUSE {
            env.observer.schedule.reaped = cx.now;
            return Tick::ReapFirst;
        }
        self.probe_next(cx, env);
        Tick::Done
    }

    /// Logs a stall tolerance that follows from other settings and grows with the cluster, which the operator may not
    /// expect: at first, and whenever it has changed by more than a tenth.
    fn log_tolerance(&mut self, cx: &mut Cx<'_>, env: &Env<'_>) {
        let tolerance = env.stall_tolerance();
        if tolerance.abs_diff(self.tolerance_logged) > self.tolerance_logged / 10 {
            self.tolerance_logged = tolerance;
            log!(cx, INFO, "stall_tolerance_derived", ms = tolerance.as_millis(), members = env.table.len());
        }
    }

    /// Probes the next member: alternately the one that follows us on the hash ring, and a random one. So each member
    /// is probed by the one before it on the ring at least every second tick, and by each of the others now and then.
    pub(super) fn probe_next(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) {
        let is_blocked = self.running.iter().any(|probe| probe.first.is_none());
        if is_blocked || !self.has_room(Cause::Tick) {
            cx.stats.probe_ticks_skipped += 1;
            return;
        }
        let turn = env.observer.schedule.turn;
        env.observer.schedule.turn = turn.wrapping_add(1);
        let preferred = match turn % 2 {
            1 => env.dissemination.successor(),
            _ => env.dissemination.neighbour(cx, turn / 2).filter(|_| !turn.is_multiple_of(RANDOM_EVERY)),
        };
        let preferred = preferred.filter(|id| !self.is_probed(*id) && !border::is_spared(cx, env, *id));
        let other = || self.next_unprobed(cx, env.table).filter(|id| !border::is_spared(cx, env, *id));
        if let Some(target) = preferred.or_else(other) {
            self.start(cx, env, target, Cause::Tick);
        }
    }

    /// Probes a member out of turn, unless this member, or the maximum number of members, is being probed already.
    pub(in crate::swim) fn probe_now(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, id: MemberId) {
        self.probe_for(cx, env, id, Cause::Doubt);
    }

    fn probe_for(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, id: MemberId, cause: Cause) {
        if !self.is_probed(id) && self.has_room(cause) && env.table.is_active(id) {
            self.start(cx, env, id, cause);
        }
    }

    /// Probes of our neighbours on the ring have a limit of their own, so that they do not hold up the others.
    fn has_room(&self, cause: Cause) -> bool {
        let is_of_ring = |cause| matches!(cause, Cause::Sweep | Cause::Crash);
        let alike = self.running.iter().filter(|probe| is_of_ring(probe.cause) == is_of_ring(cause));
        alike.count() < if is_of_ring(cause) { sweep::PROBES_MAX } else { PROBES_MAX }
    }

    /// Ends the probe of a member, if there is one, without a verdict.
    pub(in crate::swim) fn end(&mut self, cx: &mut Cx<'_>, id: MemberId) {
        if let Some(index) = self.running.iter().position(|probe| probe.target == id) {
            let probe = self.running.remove(index);
            self.silences_ended += u64::from(probe.has_asked_relays());
            self.arm(cx);
        }
    }

    /// Ends all probes without a verdict.
    pub(in crate::swim) fn end_all(&mut self, cx: &mut Cx<'_>) {
        self.silences_ended += self.running.drain(..).filter(Probe::has_asked_relays).count() as u64;
        self.arm(cx);
    }

    /// Retries the probes that are due, up to the first one that ends with a verdict.
    pub(super) fn on_timeout(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Option<Verdict> {
        self.detect_isolation(cx, env);
        while let Some(index) = self.running.iter().position(|probe| probe.next_due() <= cx.now) {
            let is_retry = self.running[index].due <= cx.now;
            let verdict = if is_retry { self.retry(cx, env, index) } else { self.run_crash_round(cx, env, index) };
            if verdict.is_some() {
                return verdict;
            }
        }
        self.arm(cx);
        None
    }

    pub(super) fn on_ping_sent(&mut self, now: Instant, seq: SequenceNumber) {
        if let Some(probe) = self.running.iter_mut().find(|probe| probe.seq == seq) {
            probe.first.get_or_insert(now);
            probe.is_unsent = false;
            probe.pings += 1;
        }
    }

    pub(super) fn on_ack(
        &mut self,
        cx: &mut Cx<'_>,
        env: &mut Env<'_>,
        seq: SequenceNumber,
        has_digest: bool,
    ) -> Option<Verdict> {
        let probe = &self.running[self.find(seq)?];
        let (member, first, is_prompt) = (probe.target, probe.first?, probe.pings == 1);
        if probe.stage != Stage::Direct && !has_digest && cx.packet.from != Some(cx.roster.address(member)) {
            doubt(cx, member); // Only a relay has reached it.
            self.bridge = cx.packet.from;
        }
        let (counter, sent) = match cx.packet.via {
            // The time that it took to open the tunnel is not part of the round trip.
            Via::Tunnel { connected } => (&mut cx.stats.probes_acked_by_stream, first.max(connected)),
            Via::Datagram | Via::OtherSource(_) if is_prompt => (&mut cx.stats.probes_acked_directly, first),
            Via::Datagram | Via::OtherSource(_) => (&mut cx.stats.probes_acked_late, first),
        };
        *counter += 1;
        env.dissemination.note_probe(cx.now, cx.now - sent);
        if let Some(borders) =
            env.dissemination.borders_mut().filter(|_| cx.packet.from == Some(cx.roster.address(member)))
        {
            borders.note_heard(cx.now, ZoneId::of(cx.roster.zone(member)));
        }
        // If loss has driven the path into a tunnel, TCP hides that loss.
        if !matches!(cx.packet.via, Via::Tunnel { .. }) || !cx.paths.has_just_restored(cx.now) {
            env.observer.degraded.note_probe(if has_digest { 0 } else { probe.pings.saturating_sub(1) });
        }
        self.pacing.note(is_prompt || has_digest && sent > first);
        self.end(cx, member);
        env.observer.awareness.apply(-1);
        // An ack with a digest answers the first ping even if more pings have been sent.
        let is_first_answered = is_prompt || has_digest;
        self.note_first_ping(cx, member, is_first_answered);
        Some(Verdict::Alive { member, rtt: is_first_answered.then(|| cx.now - sent) })
    }

    /// The ack to a first ping goes to our advertised address, and that to a repeated one goes to where the ping came
    /// from. So if only repeated pings are answered, the advertised address may be wrong.
    fn note_first_ping(&mut self, cx: &mut Cx<'_>, member: MemberId, is_answered: bool) {
        if is_answered && self.first_pings_lost >= FIRST_PINGS_LOST_MAX {
            cx.paths.on_reachable(cx.now);
        }
        self.first_pings_lost = if is_answered { 0 } else { self.first_pings_lost.saturating_add(1) };
        if self.first_pings_lost >= FIRST_PINGS_LOST_MAX && self.doubted.is_none_or(|at| cx.now - at >= DOUBT_PAUSE) {
            self.doubted = Some(cx.now);
            doubt(cx, member);
        }
    }

    pub(super) fn on_stream_ack(&mut self, cx: &mut Cx<'_>, seq: SequenceNumber) -> Option<Verdict> {
        let member = self.target(seq)?;
        cx.stats.probes_acked_by_stream += 1;
        // If the member can use a tunnel, the search reports the fault, and only once.
        if !cx.roster.capabilities(member).generations {
            log!(cx, WARN, "only_stream_answers", member = cx.roster.slot(member).name);
        }
        doubt(cx, member);
        cx.paths.on_answer(cx.now, cx.roster.address(member), Question::Stream);
        self.end(cx, member);
        Some(Verdict::Alive { member, rtt: None })
    }

    /// Handles the nack by which a witness confirms that the target does not answer.
    pub(super) fn on_nack(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, seq: SequenceNumber) -> Option<Verdict> {
        let others = self.possible_witnesses(env.table);
        // In a small cluster, two thirds of the other members are enough, because the rest may be unable to send their
        // pings, and then they send no nacks either.
        let quorum = |probe: &Probe| {
            let full = if probe.seems_crashed() { crash::QUORUM } else { WITNESS_QUORUM };
            full.min(others - others / 3).max(1)
        };
        let confirmed = self.find(seq).and_then(|index| {
            let probe = &mut self.running[index];
            probe.witnesses.iter_mut().find(|witness| witness.seq == seq)?.has_confirmed = true;
            Some((probe.target, probe.incarnation, probe.confirmations() >= quorum(probe)))
        });
        let Some((target, incarnation, has_quorum)) = confirmed else {
            cx.stats.unknown_acks += 1;
            return None;
        };
        // The target's zone may have come back since the witnesses were asked.
        if !has_quorum || self.is_excused(cx, env, self.find(seq)?) {
            return None;
        }
        self.declare_dead(cx, env, target, incarnation, true).map(Verdict::Dead)
    }

    pub(super) fn timing(&self, env: &Env<'_>) -> WitnessTiming {
        self.pacing.witness_timing(env.stall_tolerance(), env.dissemination.rto())
    }

    pub(super) fn target(&self, seq: SequenceNumber) -> Option<MemberId> {
        Some(self.running[self.find(seq)?].target)
    }

    pub(super) fn latest_target(&self) -> Option<MemberId> {
        self.running.last().map(|probe| probe.target)
    }

    pub(super) fn earlier_pings(&self, seq: SequenceNumber) -> Option<EarlierPings> {
        let probe = self.running.iter().find(|probe| probe.seq == seq && probe.pings > 0)?;
        Some(EarlierPings(u8::try_from(probe.pings).unwrap_or(u8::MAX)))
    }

    /// Whether most of our recent probes needed more than one ping.
    pub(in crate::swim) fn misses_most_answers(&self) -> bool {
        self.pacing.misses_most_answers()
    }

    pub(super) fn is_silent(&self, id: MemberId) -> bool {
        self.running.iter().any(|probe| probe.target == id && probe.has_asked_relays())
    }

    pub(super) fn check(&self, table: &Table, timers: &Timers) {
        assert!(self.running.len() <= PROBES_MAX + sweep::PROBES_MAX, "{} probes", self.running.len());
        assert_eq!(timers.deadline(Timer::ProbeRetry), self.next_due(), "the earliest ping has the timer");
        assert!(self.running.iter().all(|probe| table.is_active(probe.target)), "only active members are probed");
    }

    fn next_unprobed(&self, cx: &mut Cx<'_>, table: &mut Table) -> Option<MemberId> {
        for _ in 0..=self.running.len().max(PROBES_MAX) {
            // `next_in_round` returns `None` once at the end of each round. Called again, it starts a new round.
            let target = table.next_in_round(cx.targets).or_else(|| table.next_in_round(cx.targets))?;
            if !self.is_probed(target) {
                return Some(target);
            }
        }
        None
    }

    fn start(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, target: MemberId, cause: Cause) {
        let (seq, tolerance) = (env.observer.sequence.next(), env.stall_tolerance());
        let shortest = Pacing::shortest_pause(tolerance, env.dissemination.rto());
        self.running.push(Probe {
            target,
            seq,
            incarnation: env.table.record(target).incarnation,
            stage: Stage::Direct,
            cause,
            crash: None,
            first: None,
            pings: 0,
            is_unsent: true,
            due: cx.now + shortest * 2,
            ask_after: tolerance * self.flaps.factor(cx.now, target) / 4,
            witnesses: Vec::new(),
        });
        if self.running.len() == 1 {
            self.detect_isolation(cx, env);
        }
        self.arm(cx);
        cx.outbox.push(Outgoing::Probe { seq });
        cx.stats.probes += 1;
    }

    /// Pings a target again and, if it has not answered for long enough, asks others to ping it.
    fn retry(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, index: usize) -> Option<Verdict> {
        let (shortest, usual) = self.pacing.pauses(env.stall_tolerance(), env.dissemination.rto());
        let witness_timeout = self.timing(env).timeout;
        let restraint = self.restraint(cx, env, index);
        let crowd = (self.running.len() as u32 / 4).max(1);
        let probe = &mut self.running[index];
        let tolerance = env.stall_tolerance() * self.flaps.factor(cx.now, probe.target).max(restraint.tolerance);
        let usual = if degraded::is_degraded(cx.roster, probe.target) { shortest } else { usual };
        let pause = if probe.pings < PINGS_QUICK { usual.min(shortest * 2) } else { usual * crowd };
        probe.due = cx.now + pause.max(env.stall_tolerance() / 16 * (restraint.pace - 1));
        let first = probe.first.filter(|_| !probe.is_unsent)?; // Otherwise our own socket is blocked.
        let silence = cx.now - first;
        if silence < tolerance {
            probe.due = probe.due.min(first + tolerance);
        }
        probe.is_unsent = true;
        cx.outbox.push(Outgoing::Probe { seq: probe.seq });
        if silence >= tolerance && !probe.is_overdue() {
            probe.end_crash_check();
            probe.stage = Stage::Witnesses { after_relays: probe.stage == Stage::Relays };
            probe.ask_after = silence;
            cx.stats.suspicions += 1;
        }
        if silence >= probe.ask_after.max(if probe.is_overdue() { tolerance } else { tolerance / 4 }) {
            if probe.is_overdue() {
                probe.ask_after = silence + witness_timeout * 3 / 2 * restraint.pace.min(2);
                self.ask_witnesses(cx, env, index);
            } else {
                probe.ask_after = probe.ask_after.max(tolerance / 4) + tolerance / 4;
                // If answers wait in long queues, the pings of many relays only make these longer.
                if env.table.active() <= WITNESSES || silence >= (env.dissemination.rto() * 2).min(tolerance * 3 / 4) {
                    self.ask_relays(cx, env, index, restraint.pace);
                }
            }
        }
        if silence < tolerance {
            return None;
        }
        let limit = match env.table.active() {
            ..=1 => tolerance + witness_timeout,
            2 if self.possible_witnesses(env.table) == 0 => tolerance * LAST_OF_THREE_AFTER,
            _ => tolerance * UNCONFIRMED_AFTER,
        };
        let probe = &mut self.running[index];
        if silence < tolerance * 2 && !env.observer.isolation.is_isolated() {
            // If many members have failed, so have many witnesses. The next ones need not wait for our next ping.
            probe.due = probe.due.min(first + probe.ask_after);
        }
        if silence < limit {
            probe.due = probe.due.min(first + limit);
        }
        // Our probes would take minutes to get through so many members.
        if silence >= tolerance * OUTNUMBERED_AFTER
            && probe.witnesses.len() > PROBES_MAX + WITNESS_QUORUM
            && probe.confirmations() < WITNESS_QUORUM
            && env.observer.isolation.worsen(cx.now, tolerance, Contact::Outnumbered)
        {
            return Some(Verdict::Outnumbered);
        }
        if silence < limit || probe.pings < PINGS_MIN {
            return None;
        }
        self.declare_unconfirmed(cx, env, index, limit)
    }

    /// Finds out whether we are isolated, while a probe has no answer.
    fn detect_isolation(&mut self, cx: &Cx<'_>, env: &mut Env<'_>) {
        let (tolerance, rto) = (env.stall_tolerance(), env.dissemination.rto());
        let Some(&Probe { first, .. }) = self.running.first() else { return };
        let overdue = first.unwrap_or(cx.now) + rto.clamp(tolerance / 60, tolerance / 24);
        let isolation = &mut env.observer.isolation;
        if isolation.canvass_due(overdue, tolerance).is_some_and(|due| due <= cx.now)
            && isolation.canvass(cx.now, tolerance, env.config.probe_interval)
        {
            env.changes.push_back(Change::Isolated(isolation.last_answered()));
        }
        self.canvass_due = env.observer.isolation.canvass_due(overdue, tolerance);
    }

    /// Asks relays to ping the target. The first time, also tries a stream.
    fn ask_relays(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, index: usize, pace: u32) {
        let Probe { seq, target, .. } = self.running[index];
        choose(
            env.table,
            cx.targets,
            env.config.indirect_checks.div_ceil(pace as usize),
            false,
            &mut env.observer.chosen,
            |id| id != target && self.may_ask(env.table, id),
        );
        if let Some(at) = self.bridge.filter(|_| self.running[index].stage == Stage::Relays)
            && let Some(bridge) = env.table.iter_others(false).find(|id| cx.roster.address(*id) == at && *id != target)
            && !env.observer.chosen.contains(&bridge)
            && let Some(first) = env.observer.chosen.first_mut()
        {
            *first = bridge;
        }
        for &relay in &env.observer.chosen {
            let checksum = cx.roster.capabilities(relay).checksum;
            cx.outbox.push(Outgoing::Indirect { seq, relay: cx.roster.address(relay), nack: false, checksum });
        }
        let is_tunnelled = cx.paths.len_max(cx.now, cx.roster.address(target)) == 0;
        if core::mem::replace(&mut self.running[index].stage, Stage::Relays) == Stage::Direct {
            cx.stats.members_silent += 1;
            log!(DEBUG, "member_silent", member = cx.roster.slot(target).name);
            env.probe_by_stream(cx, seq, target);
            if is_tunnelled {
                doubt(cx, target); // The tunnel may be broken, and datagrams may pass again.
            }
            if env.dissemination.rto() < env.stall_tolerance() / 4 {
                self.sweep(cx, env, target);
            }
        } else if is_tunnelled && env.observer.chosen.is_empty() {
            // All our pings wait behind one lost segment, and no relay offers another way.
            env.probe_by_stream(cx, seq, target);
        }
    }

    /// Asks some witnesses. Prefers members that have not been asked yet. If there are none, asks some members again.
    fn ask_witnesses(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, index: usize) {
        // If we are patient because of our border, the members on our side of it see no better.
        let home = (self.restraint(cx, env, index).tolerance > 1).then(|| cx.roster.zone(env.table.local()));
        let (probe, mut chosen) = (&self.running[index], Vec::new());
        for again in [false, true] {
            choose_across_zones(env.table, cx.roster, cx.targets, WITNESSES, &mut chosen, |id| {
                let is_fresh = again || !probe.witnesses.iter().any(|witness| witness.member == id);
                is_fresh && home != Some(cx.roster.zone(id)) && self.may_witness(cx.roster, env.table, probe, id)
            });
            if !chosen.is_empty() {
                break;
            }
        }
        let witnesses = &mut self.running[index].witnesses;
        for member in chosen {
            let next = env.observer.sequence.next();
            let seq = match witnesses.iter().find(|witness| witness.member == member) {
                Some(known) => known.seq,
                None => {
                    witnesses.push(Witness { member, seq: next, has_confirmed: false });
                    next
                }
            };
            let checksum = cx.roster.capabilities(member).checksum;
            cx.outbox.push(Outgoing::Indirect { seq, relay: cx.roster.address(member), nack: true, checksum });
        }
    }

    /// Decides about a target that has been silent for `limit` without a quorum of witnesses.
    fn declare_unconfirmed(
        &mut self,
        cx: &mut Cx<'_>,
        env: &mut Env<'_>,
        index: usize,
        limit: Duration,
    ) -> Option<Verdict> {
        let probe = &self.running[index];
        let others = self.possible_witnesses(env.table);
        // Members of earlier versions cannot be witnesses if no datagrams reach them.
        let has_witness = probe.confirmations() > 0 || cx.paths.iter().any(Search::is_beyond_packets);
        let evidence = Evidence { limit, tolerance: env.stall_tolerance(), others, has_witness };
        let isolation = &mut env.observer.isolation;
        let decision = isolation.decide(cx.now, evidence);
        // With the last member, the canvass ends too, even if it still lacks some rounds.
        let is_last = env.table.active() <= 1 && cx.now - isolation.last_answered() >= evidence.tolerance;
        if (decision == Unconfirmed::Everybody || decision == Unconfirmed::Target && is_last) && isolation.begin() {
            env.changes.push_back(Change::Isolated(isolation.last_answered()));
        }
        match decision {
            Unconfirmed::Nobody => None,
            Unconfirmed::Target => {
                self.declare_dead(cx, env, probe.target, probe.incarnation, false).map(Verdict::Dead)
            }
            Unconfirmed::Everybody => {
                let all: Vec<_> =
                    env.table.iter_others(false).map(|id| (id, env.table.record(id).incarnation)).collect();
                let deaths =
                    all.into_iter().filter_map(|(id, incarnation)| self.declare_dead(cx, env, id, incarnation, false));
                Some(Verdict::CutOff(deaths.collect()))
            }
        }
    }

    /// Ends the probe of a member. Returns its death, unless it no longer has this `incarnation`, and so is alive.
    pub(in crate::swim) fn declare_dead(
        &mut self,
        cx: &mut Cx<'_>,
        env: &mut Env<'_>,
        member: MemberId,
        incarnation: Incarnation,
        is_confirmed: bool,
    ) -> Option<Death> {
        let probe = self.running.iter().find(|probe| probe.target == member);
        let silence = cx.now - probe.and_then(|probe| probe.first).unwrap_or(env.observer.isolation.last_heard());
        let (confirmations, is_crash) = probe.map_or((0, false), |it| (it.confirmations(), it.seems_crashed()));
        self.end(cx, member);
        if incarnation != env.table.record(member).incarnation {
            return None;
        }
        cx.stats.probes_failed += 1;
        cx.stats.deaths_declared += 1;
        let name = &cx.roster.slot(member).name;
        log!(cx, INFO, "probe_failed", member = name);
        if is_confirmed && is_crash {
            cx.stats.crashes_detected += 1;
            self.await_restart(cx.now, env, member);
            log!(cx, INFO, "crash_confirmed", member = name);
        }
        if is_confirmed {
            log!(cx, INFO, "silence_confirmed", member = name, confirmations = confirmations);
        } else {
            log!(cx, WARN, "silence_unconfirmed", member = name, confirmations = confirmations);
            env.observer.awareness.apply(1); // Perhaps our own connection is broken.
        }
        let cause = if is_crash { verdict::Cause::Ended } else { verdict::Cause::Silent };
        Some(Death { member, incarnation, silence, cause, is_confirmed })
    }

    fn arm(&self, cx: &mut Cx<'_>) {
        match self.next_due() {
            Some(due) => cx.timers.arm(Timer::ProbeRetry, due),
            None => _ = cx.timers.disarm(Timer::ProbeRetry),
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let due = self.running.iter().map(Probe::next_due).min()?;
        Some(due.min(self.canvass_due.unwrap_or(due)))
    }

    /// The index of the probe that uses this sequence number, for its pings or for a witness.
    fn find(&self, seq: SequenceNumber) -> Option<usize> {
        let is_ours = |probe: &Probe| probe.seq == seq || probe.witnesses.iter().any(|witness| witness.seq == seq);
        self.running.iter().position(is_ours)
    }

    pub(super) fn is_probed(&self, id: MemberId) -> bool {
        self.running.iter().any(|probe| probe.target == id)
    }

    /// Whether a member may be a relay or a witness: it is alive, and has not left many of our pings unanswered.
    fn may_ask(&self, table: &Table, id: MemberId) -> bool {
        table.state(id) == Some(State::Alive)
            && !self.running.iter().any(|probe| probe.target == id && probe.pings > PINGS_UNANSWERED_MAX)
    }

    /// Members before 0.1.2 cannot check a port.
    fn may_witness(&self, roster: &Roster, table: &Table, probe: &Probe, id: MemberId) -> bool {
        id != probe.target && self.may_ask(table, id) && (probe.crash.is_none() || roster.capabilities(id).generations)
    }

    /// Number of other active members, without those that seem to have crashed, or have been silent for longer than the
    /// stall tolerance.
    fn possible_witnesses(&self, table: &Table) -> usize {
        table
            .active()
            .saturating_sub(self.running.iter().filter(|probe| probe.is_overdue() || probe.seems_crashed()).count())
    }
}

/// Lets a search find out what passes the path to a member.
fn doubt(cx: &mut Cx<'_>, member: MemberId) {
    cx.paths.doubt(cx.now, cx.roster.address(member), 0, cx.now);
}

impl Probe {
    const fn has_asked_relays(&self) -> bool {
        matches!(self.stage, Stage::Relays | Stage::Witnesses { after_relays: true })
    }

    const fn is_overdue(&self) -> bool {
        matches!(self.stage, Stage::Witnesses { .. })
    }

    fn next_due(&self) -> Instant {
        self.crash.as_ref().map_or(self.due, |check| check.due.min(self.due))
    }

    fn confirmations(&self) -> usize {
        self.witnesses.iter().filter(|witness| witness.has_confirmed).count()
    }
}

/// Maximum number of probes that run at once. More members are silent at the same time only if a large part of the
/// cluster has failed, or if our own connection is broken.
const PROBES_MAX: usize = 8;
/// At the beginning of a probe, this many pings follow each other quickly, because a missing answer usually means only
/// that a single packet was lost.
const PINGS_QUICK: u32 = 3;
/// A member that has left more pings than this unanswered is not asked to ping others.
const PINGS_UNANSWERED_MAX: u32 = 5;
/// If the first pings of this many probes in a row are not answered, a path is searched, at most once in
/// [`DOUBT_PAUSE`].
const FIRST_PINGS_LOST_MAX: u32 = 5;
const DOUBT_PAUSE: Duration = Duration::from_secs(60);
/// Number of witnesses that are asked at a time.
const WITNESSES: usize = 6;
/// The target is declared dead when this many of all witnesses asked so far have got no answer; in small clusters,
/// fewer are enough. With a lower number, a member could be declared dead although only some connections to it are
/// broken.
const WITNESS_QUORUM: usize = 5;
/// After a silence of this many stall tolerances, a member can be declared dead without a quorum.
const UNCONFIRMED_AFTER: u32 = 5;
const OUTNUMBERED_AFTER: u32 = UNCONFIRMED_AFTER - 1;
/// The same if there are only two other members, and both are silent. Serf, too, decides early in so small a cluster.
const LAST_OF_THREE_AFTER: u32 = 2;
/// How often members that have been dead or gone for a long time are removed from the table.
const REAP_PAUSE: Duration = Duration::from_secs(5);
/// A node that keeps to its neighbours probes a random member at one in so many ticks, for its coordinate.
const RANDOM_EVERY: usize = 128;
