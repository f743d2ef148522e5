//! Handles the claims that a member is suspect or dead (SWIM §4.2; docs/protocol/swim.md 3.3 and 3.4). `updates.rs` has
//! those that it is alive.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::{Generation, Incarnation, MemberId};
use crate::log::log;
use crate::outbox::Outgoing;
use crate::roster::Roster;
use crate::swim::anti_entropy::members::encode_announcement;
use crate::swim::detector::check::RemoteVerdict;
use crate::swim::dissemination::{Outcome, Path, Reach, Update};
use crate::swim::members::generation::Succession;
use crate::swim::members::precedence::supersede;
use crate::swim::members::silences;
use crate::swim::members::updates::name_len_max;
use crate::swim::trust::{Seen, Trust, Weight, weigh};
use crate::swim::{Change, Exchange, Swim};
use crate::timers::Timer;
use crate::wire::message::tree::ZoneId;
use crate::wire::message::verdict::{Cause, Grounds};
use crate::wire::message::{Accusation, State};

impl Swim {
    /// Appends what we know about a member, for the member itself: its last announcement, or that it is dead.
    pub(crate) fn encode_notice(&self, roster: &Roster, id: MemberId, out: &mut Vec<u8>) {
        if self.table.is_active(id) {
            encode_announcement(self.codec, roster, &self.table, id, out);
        } else {
            self.codec.encode_dead(&accusation_by(roster, self.local, id, self.table.record(id).incarnation), out);
            silences::write_about(roster.generation(id), out);
        }
    }

    /// Handles a `dead` message in a datagram. `more` is the rest of the message, after the known fields.
    pub(crate) fn handle_dead_from(
        &mut self,
        cx: &mut Cx<'_>,
        from: SocketAddr,
        accusation: &Accusation<'_>,
        more: &[u8],
        path: Path,
    ) -> Outcome {
        let grounds = Grounds::read(more);
        if !self.protocol.is_native() || self.left || !cx.roster.is_called(self.local, accusation.node) {
            return self.weigh_dead(cx, accusation, grounds, path);
        }

        // The message says that we, or an earlier process with our name, are dead.
        self.note_accusation(cx.roster, grounds.generation);
        let has_new_generation = self.succeed(cx, grounds.generation, accusation.incarnation);
        if !has_new_generation {
            self.handle_dead(cx, accusation);
        }

        // Our broadcast does not reach the accuser if we consider it dead in turn, as after a partition. So answer it
        // directly. If it knows only our predecessor, we may also know only its predecessor, at another address. Each
        // packet may make us send to an address of its sender's choice only once.
        let accuser = cx.find(accusation.from).filter(|id| !self.table.is_active(*id));
        let may_have_moved = has_new_generation && self.config.allows(from.ip());
        let is_answered = accuser.is_some_and(|id| may_have_moved || cx.roster.address(id) == from);
        if is_answered && !cx.packet.requested {
            cx.packet.requested = true;
            cx.outbox.push_answer(Outgoing::Notice { member: self.local, to: from });
        }
        Outcome::Known
    }

    /// Notes the claim that a process with our name has failed. One about an earlier process says nothing about us.
    pub(super) fn note_accusation(&mut self, roster: &Roster, generation: Generation) {
        if generation == roster.generation(self.local) {
            self.changes.push_back(Change::Accused);
        }
    }

    /// Handles another node's verdict that a member has died or left: ignores it, checks it first, or applies it.
    pub(super) fn weigh_dead(
        &mut self,
        cx: &mut Cx<'_>,
        accusation: &Accusation<'_>,
        grounds: Grounds,
        path: Path,
    ) -> Outcome {
        let Some(id) = self.accused(cx, accusation) else { return Outcome::Known };
        let Accusation { incarnation, node, from } = *accusation;
        let grounds = if from == node { Grounds { cause: Cause::Ended, ..grounds } } else { grounds };
        let verdict = RemoteVerdict { accuser: from.into(), incarnation, grounds, is_on_tree: path == Path::Tree };
        match self.weight(cx, id, &verdict) {
            Weight::Ignore => Outcome::Known,
            Weight::ShortCheck | Weight::LongCheck if self.can_check(cx.roster, id) => {
                Outcome::new_if(self.begin_check(cx, id, Some(verdict)))
            }
            Weight::ShortCheck | Weight::LongCheck | Weight::Apply => self.apply_verdict(cx, id, &verdict),
        }
    }

    /// Gathers what we have seen of the accused member `id` and of its accuser, and lets [`weigh`] decide.
    pub(in crate::swim) fn weight(
        &self,
        cx: &Cx<'_>,
        id: MemberId,
        RemoteVerdict { accuser, grounds, .. }: &RemoteVerdict,
    ) -> Weight {
        let is_in_touch =
            |id| self.table.is_active(id) && self.table.record(id).trust == Trust::Firm && !self.detector.is_silent(id);
        let accuser = cx.roster.find(accuser.as_bytes()).filter(|id| is_in_touch(*id));
        let seen = match accuser {
            _ if self.detector.is_silent(id) => Seen::AccusedSilent,
            Some(accuser) if self.speaks_for_our_zone(cx, accuser, id) => Seen::AccusedSilent,
            Some(_) => Seen::Nothing,
            None => Seen::AccuserDoubted,
        };
        weigh(Succession::of(cx.roster.generation(id), grounds.generation), grounds.cause, self.contact(cx.now), seen)
    }

    /// Whether the accuser's verdict counts like our own. It does if the accuser is in our zone, that zone is large,
    /// the link to the zone of the accused is a bottleneck, and that zone does not answer us either. The checks of all
    /// members of our zone would overload this link (docs/protocol/failures.md 5).
    fn speaks_for_our_zone(&self, cx: &Cx<'_>, accuser: MemberId, accused: MemberId) -> bool {
        let zone = ZoneId::of(cx.roster.zone(accused));
        self.dissemination.borders().shares_verdicts(cx.now, zone, self.stall_tolerance() / 2)
            && cx.roster.zone(accuser) == cx.roster.zone(self.local)
    }

    /// Applies another node's verdict about the member `id`, which has passed its check or needs none.
    pub(in crate::swim) fn apply_verdict(&mut self, cx: &mut Cx<'_>, id: MemberId, verdict: &RemoteVerdict) -> Outcome {
        let node = cx.roster.slot(id).name.clone();
        let from = verdict.accuser.as_bytes();
        let accusation = Accusation { incarnation: verdict.incarnation, node: node.as_bytes(), from };
        let outcome = self.handle_dead(cx, &accusation);

        if let Some(silence) = verdict.grounds.silence
            && self.table.state(id) == Some(State::Dead)
        {
            self.silences.insert_reported(id, silence);
        }
        if outcome == Outcome::New && verdict.is_on_tree && id != self.local {
            self.leave_to_tree(cx, id);
        }
        outcome
    }

    /// Takes a `dead` message that came along the tree out of the gossip queue, if the tree reaches all members. A
    /// member that misses the message learns of the death by anti-entropy, so this also requires that probes are on.
    fn leave_to_tree(&mut self, cx: &mut Cx<'_>, id: MemberId) {
        if self.reach_of(Path::Tree) == Reach::Partial || self.config.probe_interval.is_zero() {
            return;
        }
        self.dissemination.queue.forget(id);

        // Gossip also goes to the dead, so that they can refute, but the tree does not. So a few random members send
        // the dead one a notice, and fewer do if the link to its zone is congested.
        let throttle_factor =
            self.dissemination.borders().throttle_under_strain(cx.now, ZoneId::of(cx.roster.zone(id)));
        let odds = self.table.active() * throttle_factor as usize;
        if self.table.state(id) == Some(State::Dead) && cx.targets.below(odds) < DEAD_NOTICES {
            cx.outbox.push_answer(Outgoing::Notice { member: id, to: cx.roster.address(id) });
        }
    }

    /// Answers a member whose own announcement has too low an incarnation to change its state in our table, as happens
    /// after a restart. Without an answer, it would stay dead or suspect until the next full state exchange (memberlist
    /// issue 311). So repeat the accusation, which the member can then refute, unless it is still being gossiped.
    pub(super) fn accuse_again(&mut self, cx: &mut Cx<'_>, id: MemberId, (state, incarnation): (State, Incarnation)) {
        if self.dissemination.queue.has(id) || self.config.baseline.ignore_stale {
            return;
        }
        match state {
            State::Suspect => {
                // Repeat the suspicion in the name of the first accuser. In our own name, it would count as an
                // independent confirmation.
                let Some(from) = self.suspicions.accuser(id).cloned() else { return };
                let node = cx.roster.slot(id).name.clone();
                let accusation = Accusation { incarnation, node: node.as_bytes(), from: from.as_bytes() };
                self.broadcast_suspicion(cx, id, &accusation);
            }
            State::Dead => {
                let codec = self.codec;
                let local = self.local;
                self.broadcast_update(cx, Update::Accusation(id), |roster, out| {
                    codec.encode_dead(&accusation_by(roster, local, id, incarnation), out);
                });
            }
            State::Alive | State::Left => {}
        }
    }

    /// Handles a suspicion about a member (docs/protocol/swim.md 3.3).
    pub(crate) fn handle_suspect(&mut self, cx: &mut Cx<'_>, accusation: &Accusation<'_>, path: Path) {
        let Some(id) = self.accused(cx, accusation) else { return };
        if !self.detector.may_suspect(accusation.incarnation) {
            cx.stats.refused_incarnations += 1;
            return;
        }

        if self.suspicions.is_running(id) {
            if let Some(deadline) = self.suspicions.confirm(id, accusation.from) {
                cx.stats.suspicions_confirmed += 1;
                self.detector.on_confirmation(cx, id, deadline);
                self.broadcast_suspicion(cx, id, accusation);
            }
            return;
        }

        let record = self.table.record(id);
        let Some(state) = record.state else { return };
        if supersede((state, record.incarnation), (State::Suspect, accusation.incarnation)).is_none() {
            return;
        }
        if id == self.local {
            self.refute(cx, "suspect", accusation.from, accusation.incarnation);
            return;
        }

        self.table.set(id, State::Suspect, accusation.incarnation, cx.now, cx.targets);
        let members = self.table.len();
        let deadline = self.suspicions.start(cx.now, id, accusation.from, &self.config, members);
        cx.stats.suspicions += 1;

        // Anti-entropy reports a failed member as suspected, and only to this node.
        let is_ours_alone = path == Path::Repair || accusation.from == cx.roster.slot(self.local).name.as_bytes();
        self.detect(|detector, env| detector.on_suspicion(cx, env, id, deadline, is_ours_alone));
        self.broadcast_suspicion(cx, id, accusation);
    }

    fn broadcast_suspicion(&mut self, cx: &mut Cx<'_>, id: MemberId, accusation: &Accusation<'_>) {
        let codec = self.codec;
        self.broadcast_update(cx, Update::Accusation(id), |_, out| codec.encode_suspect(accusation, out));
    }

    /// Handles the claim that a member has died or left (docs/protocol/swim.md 3.4).
    pub(crate) fn handle_dead(&mut self, cx: &mut Cx<'_>, accusation: &Accusation<'_>) -> Outcome {
        let Some(id) = self.accused(cx, accusation) else { return Outcome::Known };
        let record = self.table.record(id);
        let Some(state) = record.state else { return Outcome::Known };
        let told = if accusation.from == accusation.node { State::Left } else { State::Dead };
        if supersede((state, record.incarnation), (told, accusation.incarnation)).is_none() {
            return Outcome::Known;
        }
        if id == self.local && !self.left {
            self.refute(cx, "dead", accusation.from, accusation.incarnation);
            return Outcome::Known;
        }
        self.depart(cx, id, told, accusation.incarnation, Some(accusation));
        Outcome::New
    }

    /// Handles a suspicion that has not been refuted in time (docs/protocol/swim.md 6.3).
    pub(crate) fn on_suspicion_timeout(&mut self, cx: &mut Cx<'_>, id: MemberId) {
        if !self.detect(|detector, env| detector.on_suspicion_timeout(cx, env, id)) {
            return;
        }
        let confirmations = self.suspicions.confirmations(id);
        if !self.suspicions.end(id) || self.table.state(id) != Some(State::Suspect) {
            return;
        }

        cx.stats.deaths_declared += 1;
        log!(cx, INFO, "suspicion_over", member = cx.roster.slot(id).name, confirmations = confirmations);
        self.depart(cx, id, State::Dead, self.incarnation(id), None);
    }

    /// Marks a member as dead or left, and gossips this. `told` is the received message that says so, which is passed
    /// on unchanged. If it is `None`, we make the claim in our own name.
    pub(crate) fn depart(
        &mut self,
        cx: &mut Cx<'_>,
        id: MemberId,
        state: State,
        incarnation: Incarnation,
        told: Option<&Accusation<'_>>,
    ) {
        self.end_suspicion(cx, id);
        self.end_probe(cx, id);
        if state == State::Dead
            && self.dissemination.borders().throttle_under_strain(cx.now, ZoneId::of(cx.roster.zone(id))) > 1
        {
            // End our tunnels to the dead member. What all members of a large zone have queued in theirs would fill the
            // congested link between the zones as soon as it works again.
            self.exchanges.push_back(Exchange::GiveUp { peer: cx.roster.address(id), after: Duration::ZERO });
        }

        self.table.set(id, state, incarnation, cx.now, cx.targets);
        self.note_fingerprint(cx.roster, id);

        let codec = self.codec;
        let local = self.local;
        let update = if id == local { Update::OwnLeave } else { Update::Accusation(id) };
        self.broadcast_update(cx, update, |roster, out| {
            codec.encode_dead(told.unwrap_or(&accusation_by(roster, local, id, incarnation)), out);
            if state == State::Left {
                silences::write_about(roster.generation(id), out);
            }
        });

        let accuser = told.map_or_else(|| cx.roster.slot(local).name.clone(), |told| told.from.into());
        self.changes.push_back(Change::Departed(id, accuser));
        // If we leave, we stay on our own hash ring, because the others keep us on theirs until they get the message.
        self.dissemination.on_member_change(cx, &self.table, id);
    }

    /// Returns the accused member. Returns `None` if we do not know it, or if the accusation is outdated or refused.
    fn accused(&mut self, cx: &mut Cx<'_>, accusation: &Accusation<'_>) -> Option<MemberId> {
        let id = cx.find(accusation.node)?;
        let record = self.table.record(id);
        record.state?;
        if accusation.from.len() > name_len_max(self.codec) {
            // Without this check, we would store the accuser's long name, and the accusation might not fit into any
            // packet.
            cx.stats.refused_names += 1;
            return None;
        }
        if accusation.incarnation < record.incarnation {
            if id == self.local {
                self.refute_again(cx);
            }
            return None;
        }
        if id == self.local && accusation.incarnation == Incarnation::MAX {
            // No incarnation is higher, so we could not refute the accusation, and would be excluded for good.
            cx.stats.refused_incarnations += 1;
            return None;
        }
        Some(id)
    }

    pub(super) fn end_suspicion(&mut self, cx: &mut Cx<'_>, id: MemberId) {
        if self.suspicions.end(id) {
            cx.timers.disarm(Timer::Suspicion(id));
        }
    }

    /// Ends the probe and the check of a member, if any are running.
    pub(super) fn end_probe(&mut self, cx: &mut Cx<'_>, id: MemberId) {
        if let Some(witness) = self.detector.witness() {
            witness.end(cx, id);
        }
        self.end_check(cx, id);
    }

    /// How long a dead member had been silent when it was declared dead, if this is known.
    pub(crate) fn silence(&self, id: MemberId) -> Option<Duration> {
        if self.table.state(id) == Some(State::Dead) { self.silences.get(id) } else { None }
    }

    /// Asserts that the timers and the suspicions match the member table. Called after each step of a test.
    pub(crate) fn check(&self, roster: &Roster, timers: &crate::timers::Timers) {
        self.table.check();
        self.dissemination.check(roster, &self.table, timers);
        if self.protocol.is_native() {
            self.fingerprints.check(roster, &self.table);
        }
        self.detector.check(&self.table, timers);

        let mut suspects = 0;
        for id in self.table.iter() {
            if self.table.state(id) == Some(State::Suspect) {
                suspects += 1;
                assert!(self.suspicions.is_running(id), "every suspect has its suspicion");
                assert!(timers.deadline(Timer::Suspicion(id)).is_some(), "every suspicion has its timer");
            }
        }
        assert_eq!(self.suspicions.len(), suspects, "every suspicion has its suspect");
    }
}

/// An accusation of the member `id` in the name of the member `from`.
pub(crate) fn accusation_by(roster: &Roster, from: MemberId, id: MemberId, incarnation: Incarnation) -> Accusation<'_> {
    Accusation { incarnation, node: roster.slot(id).name.as_bytes(), from: roster.slot(from).name.as_bytes() }
}

/// How many members, on average, tell a member that the tree has reported its death.
const DEAD_NOTICES: usize = 8;
