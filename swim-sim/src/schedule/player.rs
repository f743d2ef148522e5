//! Carries out the steps of a schedule, and knows when the machines are calm.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::Step;
use crate::Simulation;

pub(super) struct Player<'a> {
    sim: &'a Simulation,
    usual_loss: f64,
    /// The machines to restart at the end.
    stopped: BTreeSet<&'static str>,
    paused_until: BTreeMap<&'static str, Instant>,
    /// When the last disturbance has ended, or will end. A fault of the network has no such time.
    calm_from: Instant,
    is_whole: bool,
}

impl<'a> Player<'a> {
    pub(super) fn new(sim: &'a Simulation) -> Self {
        let (usual_loss, (stopped, paused_until)) = (sim.network().default_link_mut().loss, Default::default());
        Self { sim, usual_loss, stopped, paused_until, calm_from: sim.clock(), is_whole: true }
    }

    pub(super) async fn take(&mut self, step: &Step, act: &mut impl AsyncFnMut(&'static str, &'static str)) {
        let sim = self.sim;
        match *step {
            Step::Wait(time) => return self.wait(time).await,
            Step::Settle => return self.settle().await,
            Step::Heal => return self.heal(),
            Step::Crash(name) => {
                sim.crash(name);
                self.stopped.insert(name);
            }
            Step::PowerOff(name) => {
                sim.power_off(name);
                self.stopped.insert(name);
            }
            Step::Restart(name) => {
                sim.crash(name);
                self.start(name);
            }
            Step::Add(name) => self.start(name),
            Step::Replace(old, new) => {
                sim.crash(old);
                self.stopped.remove(old);
                self.start(new);
            }
            Step::Move(name) => {
                sim.crash(name);
                sim.renumber(name);
                self.start(name);
            }
            Step::Stop(name) => {
                sim.stop(name).await;
                self.stopped.insert(name);
            }
            Step::Pause(name, time) => {
                sim.pause(name, time);
                self.note_pause(name, time);
            }
            Step::Suspend(name, time) => {
                sim.suspend(name, time);
                self.note_pause(name, time);
            }
            Step::Partition(ref group) => sim.partition(&[group]),
            Step::Cut(from, to) => sim.network().cut(sim.address(from), sim.address(to)),
            Step::Deafen(name) => sim.network().deafen(sim.address(name)),
            Step::Mute(name) => sim.network().mute(sim.address(name)),
            Step::Loss(percent) => sim.network().default_link_mut().loss = f64::from(percent.min(100)) / 100.0,
            Step::Action(action, name) => {
                if sim.is_running(name) && self.paused_until.get(name).is_none_or(|until| *until <= sim.clock()) {
                    act(action, name).await;
                }
            }
        }
        self.is_whole &=
            !matches!(step, Step::Partition(_) | Step::Cut(..) | Step::Deafen(_) | Step::Mute(_) | Step::Loss(_));
        self.calm_from = self.calm_from.max(sim.clock());
    }

    /// Ends all faults.
    pub(super) async fn finish(mut self) {
        self.settle().await;
        for name in self.stopped.iter().filter(|name| !self.sim.is_running(name)) {
            self.sim.restart(name);
            self.calm_from = self.calm_from.max(self.sim.clock());
        }
        if let Some(last) = self.paused_until.values().max() {
            self.sleep_until(*last).await;
        }
        self.wait_for_calm().await;
    }

    fn start(&mut self, name: &'static str) {
        if !self.sim.is_running(name) {
            self.sim.restart(name);
            self.stopped.remove(name);
            self.paused_until.remove(name);
        }
    }

    fn note_pause(&mut self, name: &'static str, time: Duration) {
        let until = self.paused_until.entry(name).or_insert(self.sim.clock());
        *until = (self.sim.clock() + time).max(*until);
        self.calm_from = self.calm_from.max(*until);
    }

    fn heal(&mut self) {
        self.sim.heal();
        self.sim.network().default_link_mut().loss = self.usual_loss;
        (self.is_whole, self.calm_from) = (true, self.calm_from.max(self.sim.clock()));
    }

    async fn settle(&mut self) {
        self.heal();
        self.wait_for_calm().await;
    }

    async fn wait_for_calm(&self) {
        if let Some(longest) = self.sim.calm_times().pop() {
            self.wait((self.calm_from + longest).saturating_duration_since(self.sim.clock())).await;
        }
    }

    /// Checks each invariant when the calm has lasted long enough for it, and again at the end of the `time`.
    async fn wait(&self, time: Duration) {
        let (start, end) = (self.sim.clock(), self.sim.clock() + time);
        let due = self.sim.calm_times().into_iter().map(|time| self.calm_from + time);
        for at in due.filter(|at| (start..end).contains(at)).chain([end]) {
            self.sleep_until(at).await;
            if self.is_whole && at >= self.calm_from {
                self.sim.check_calm(at - self.calm_from);
            }
        }
    }

    async fn sleep_until(&self, at: Instant) {
        self.sim.sleep(at.saturating_duration_since(self.sim.clock())).await;
    }
}
