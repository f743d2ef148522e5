//! Chooses the member that each tick probes (docs/protocol/failures.md 1).

use core::time::Duration;

use super::probe::Trigger;
use super::{PROBES_MAX, WitnessDetector, border};
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::log::log;
use crate::swim::detector::{Env, Tick};
use crate::swim::members::table::Table;
use crate::time::Instant;

/// What the next tick does.
#[derive(Debug)]
pub(in crate::swim::detector) struct Schedule {
    /// The number of the next probe. Odd ones go to the member that follows us on the hash ring.
    turn: usize,
    /// When the table was last cleared of members that had died or left long ago.
    reaped: Instant,
}

impl Schedule {
    pub(in crate::swim::detector) const fn new(now: Instant) -> Self {
        Self { turn: 0, reaped: now }
    }
}

impl WitnessDetector {
    pub(in crate::swim::detector) fn on_tick(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) -> Tick {
        if env.observer.tolerance.is_none() {
            self.log_tolerance(cx, env);
        }
        // memberlist reaps after each round of probes, but rounds are long in large clusters.
        if cx.now - env.observer.schedule.reaped >= REAP_INTERVAL {
            env.observer.schedule.reaped = cx.now;
            return Tick::ReapFirst;
        }
        self.probe_next(cx, env);
        Tick::Done
    }

    /// Probes the next member: alternately the one that follows us on the hash ring, and a random one. So each member
    /// is probed by the one before it on the ring at least every second tick, and by each of the others now and then.
    pub(in crate::swim::detector) fn probe_next(&mut self, cx: &mut Cx<'_>, env: &mut Env<'_>) {
        let is_socket_blocked = self.running.iter().any(|probe| probe.first_ping.is_none());
        if is_socket_blocked || !self.has_room(Trigger::Tick) {
            cx.stats.probe_ticks_skipped += 1;
            return;
        }

        let turn = env.observer.schedule.turn;
        env.observer.schedule.turn = turn.wrapping_add(1);
        if let Some(target) = preferred_target(cx, env, turn)
            && !self.is_probed(target)
            && !border::is_left_to_its_zone(cx, env, target)
        {
            self.start(cx, env, target, Trigger::Tick);
        } else if let Some(target) = self.next_unprobed(cx, env.table)
            && !border::is_left_to_its_zone(cx, env, target)
        {
            self.start(cx, env, target, Trigger::Tick);
        }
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

    /// The next member of the shuffled round through all members that is not being probed.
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
}

/// The member whose `turn` it is. `None` if the shuffled round decides, as it does in the even turns of all nodes but
/// those that keep to their neighbours to save connections.
fn preferred_target(cx: &Cx<'_>, env: &mut Env<'_>, turn: usize) -> Option<MemberId> {
    if turn % 2 == 1 {
        return env.dissemination.successor();
    }
    let neighbour = env.dissemination.neighbour(cx, turn / 2);
    if turn.is_multiple_of(RANDOM_EVERY) { None } else { neighbour }
}

/// How often members that have been dead or gone for a long time are removed from the table.
const REAP_INTERVAL: Duration = Duration::from_secs(5);
/// A node that keeps to its neighbours probes a random member at one in so many ticks, for its coordinate.
const RANDOM_EVERY: usize = 128;
