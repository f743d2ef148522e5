//! Declares a member dead at once if its host shows that the process has ended (docs/protocol/failures.md 9).
//!
//! A *crash check* is a part of a probe. It begins when the target's process seems to have closed a connection without
//! notice. The check dials the target's port. If that refuses, witnesses dial it too, and send a nack if it refuses
//! them and their pings stay unanswered. Any answer ends the probe. If the check ends without a verdict, the probe goes
//! on, and the stall tolerance decides.

use alloc::vec::Vec;
use core::time::Duration;

use super::WitnessDetector;
use super::pacing::WitnessTiming;
use super::probe::{Probe, Trigger};
use crate::cx::Cx;
use crate::ids::{MemberId, SequenceNumber};
use crate::outbox::Outgoing;
use crate::rate::Backoff;
use crate::swim::Exchange;
use crate::swim::detector::{Env, ProbeVerdict};
use crate::swim::members::table::Table;
use crate::time::Instant;
use crate::wire::message::State;

#[derive(Debug)]
pub(super) struct CrashCheck {
    /// When the next round is due.
    pub(super) due: Instant,
    /// Number of our dials or, once the port has refused us, of the times that we have asked witnesses.
    rounds: u32,
    /// Whether the target's port has refused us.
    is_refused: bool,
}

impl WitnessDetector {
    /// Begins a crash check, and a probe if none runs. Several members may have had a connection. The one that
    /// `watches` the member begins at once. The others wait a moment, in which the watcher's verdict usually arrives.
    pub(in crate::swim) fn check_crash(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, id: MemberId, watches: bool) {
        self.try_start(cx, env, id, Trigger::Crash);
        let Some(probe) = self.running.iter_mut().find(|probe| probe.target == id) else { return };
        if probe.crash.is_none() && !probe.is_overdue() {
            let delay = if watches { Duration::ZERO } else { (TIMING.timeout + env.dissemination.rto()) * 2 };
            probe.crash = Some(CrashCheck { due: cx.now + delay, rounds: 0, is_refused: false });
            self.arm(cx);
        }
    }

    /// Handles a dial that was refused. Returns false if no probe has this sequence number.
    pub(in crate::swim) fn on_refused(&mut self, cx: &mut Cx<'_>, seq: SequenceNumber) -> bool {
        let Some(probe) = self.running.iter_mut().find(|probe| probe.seq == seq) else { return false };
        if let Some(check) = &mut probe.crash
            && !check.is_refused
        {
            *check = CrashCheck { due: cx.now, rounds: 0, is_refused: true };
            self.arm(cx);
        }
        true
    }

    /// Whether the witness with this sequence number is to dial the target's port.
    pub(in crate::swim) fn asks_for_port_check(&self, seq: SequenceNumber) -> bool {
        let Some(index) = self.find(seq) else { return false };
        let probe = &self.running[index];
        let is_witness = probe.seq != seq;
        is_witness && probe.crash.is_some()
    }

    /// Keeps pinging a crashed member for as long as a probe would have without the verdict. A supervisor may restart
    /// the member at once, and if it is a seed without a snapshot, it knows no other member that it could contact.
    pub(super) fn await_restart(&mut self, now: Instant, env: &Env<'_>, member: MemberId) {
        self.crashed.retain(|(id, until)| *id != member && now < *until);
        self.crashed.push((member, now + env.config.detection_max(env.table.len())));
    }

    /// The crashed members to ping now.
    pub(in crate::swim) fn awaited(&mut self, now: Instant, table: &Table) -> Vec<MemberId> {
        self.crashed.retain(|(id, until)| now < *until && table.state(*id) == Some(State::Dead));
        self.crashed.iter().map(|(id, _)| *id).collect()
    }

    /// Dials the target, or asks witnesses once its port has refused us. If no member is left that could be a witness,
    /// our own unanswered pings decide.
    pub(super) fn run_crash_round(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>, index: usize) -> Option<ProbeVerdict> {
        let is_last_survivor = self.possible_witnesses(env.table) == 0;
        let probe = &mut self.running[index];
        let check = probe.crash.as_mut()?;
        if check.rounds >= ROUNDS_MAX {
            probe.end_crash_check();
            return None;
        }
        let round = check.rounds;
        check.rounds += 1;

        if !check.is_refused {
            check.due = cx.now + DIALS.pause(round);
            env.exchanges.push_back(Exchange::PortCheck { seq: probe.seq, peer: cx.roster.address(probe.target) });
            return None;
        }

        check.due = cx.now + TIMING.timeout + TIMING.interval + env.dissemination.rto();
        let are_pings_unanswered = round > 0 && probe.pings >= PINGS_ALONE && !probe.is_unsent;
        if is_last_survivor && are_pings_unanswered {
            let Probe { target, incarnation, .. } = *probe;
            return self.declare_dead(cx, env, target, incarnation, true).map(ProbeVerdict::Dead);
        }

        if !probe.is_unsent {
            probe.is_unsent = true;
            cx.outbox.push(Outgoing::Probe { seq: probe.seq });
        }
        self.ask_witnesses(cx, env, index);
        None
    }
}

impl Probe {
    /// Whether the target has closed its connection, and its port has refused us.
    pub(super) fn seems_crashed(&self) -> bool {
        self.crash.as_ref().is_some_and(|check| check.is_refused)
    }

    /// Ends the crash check, if there is one, and forgets its witnesses. Their nacks were about the port, and do not
    /// show that the target has been silent for the stall tolerance.
    pub(super) fn end_crash_check(&mut self) {
        if self.crash.take().is_some() {
            self.witnesses.clear();
        }
    }
}

/// How a witness pings the target after the port has refused. The refusal has taken a round trip, so the ping that was
/// sent with the dial has had its time even on a slow path.
pub(crate) const TIMING: WitnessTiming =
    WitnessTiming { interval: Duration::from_millis(15), timeout: Duration::from_millis(60) };
/// Number of witnesses that have to confirm a crash; in small clusters, fewer are enough.
pub(super) const QUORUM: usize = 3;
/// Without any witness, this many of our own pings have to stay unanswered.
const PINGS_ALONE: u32 = 4;
/// The intervals between our dials. TCP would repeat a lost SYN only after a second. The first dial may also reach the
/// port of a process whose sockets are just being closed.
const DIALS: Backoff = Backoff::doubling(Duration::from_millis(20), Duration::from_millis(160));
/// Maximum number of our dials, and of the times that we ask witnesses.
const ROUNDS_MAX: u32 = 10;
