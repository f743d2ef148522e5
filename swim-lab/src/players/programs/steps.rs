//! Plays the timed steps. The operator looks at the members all the time, so the judge makes most claims itself.

use core::pin::Pin;
use core::task::{Context, Waker};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::{Operator, Played};
use crate::history::{Cause, Entry};
use crate::players::network;
use crate::scenario::{Act, Back, Memory, Step, Stop};
use swim_sim::network::Link;
use swim_sim::{ms, secs};

/// What goes on between the steps.
struct Underway {
    /// The processes that are stopping in good order, by machine.
    stopping: BTreeMap<String, (Stop, Stopped)>,
    /// When each lasting step ceases to affect the network, by its index. A step that waits, such as a restart after a
    /// leave, delays the later ones, but must not make a fault last longer than the judge was told.
    ends: BTreeMap<usize, Instant>,
    usual: Link,
}

type Stopped = Pin<Box<dyn Future<Output = ()>>>;

impl Operator<'_> {
    pub(super) async fn take_steps(&mut self) -> Played {
        let steps = &self.scenario.steps;
        if steps.iter().any(|step| matches!(step.what, Act::Tenant { .. })) {
            self.start_other_cluster().await?;
        }
        self.note(Entry::Round);
        self.record.borrow_mut().events_left = self.setting.traffic.map_or(0, |traffic| traffic.count);
        self.record.borrow_mut().is_troubled = true;

        let usual = *self.sim.network().default_link_mut();
        let underway = &mut Underway { stopping: BTreeMap::new(), ends: BTreeMap::new(), usual };
        let (mut active, mut began) = (BTreeSet::new(), self.sim.clock());
        for (at, index, begins) in moments(steps) {
            self.watch_until(began + ms(at), underway).await?;
            let Step { lasts, what, .. } = &steps[index];
            if !begins {
                active.remove(&index);
                if let Act::Tenant { node } = *what {
                    self.evict(node as usize - 1).await;
                }
            } else if *what != Act::Settle {
                self.begin(what, ms(*lasts), &active, underway).await?;
                active.extend((*lasts > 0).then_some(index));
                underway.ends.extend((*lasts > 0).then(|| (index, self.sim.clock() + ms(*lasts))));
            } else if active.is_empty() {
                self.finish_stops(underway).await?;
                self.settle().await?;
                self.note(Entry::Round);
            }
            began = self.sim.clock() - ms(at);
            self.shape_network(underway);
        }

        self.watch_until(self.sim.clock() + self.setting.bound(secs(10)), underway).await?;
        self.finish_stops(underway).await?;
        for place in 0..self.places.len() {
            self.revive(place, Back::Same).await;
        }
        self.settle().await?;
        self.note(Entry::Round);
        Ok(())
    }

    async fn begin(&mut self, act: &Act, lasts: Duration, active: &BTreeSet<usize>, underway: &mut Underway) -> Played {
        let nodes = act.nodes();
        let machines = Vec::from_iter(nodes.iter().map(|node| self.machine_in(*node as usize - 1).to_owned()));
        let machines = Vec::from_iter(machines.iter().map(String::as_str));
        let (place, machine) =
            (nodes.first().map_or(0, |node| *node as usize - 1), machines.first().map_or("", |it| it));
        let is_paused = |index: &usize| {
            let what = &self.scenario.steps[*index].what;
            matches!(what, Act::Freeze { .. } | Act::Suspend { .. }) && what.nodes() == nodes
        };
        let runs = self.ours().iter().any(|it| it == machine);
        let is_awake = runs && !underway.stopping.contains_key(machine) && !active.iter().any(is_paused);
        #[expect(clippy::wildcard_enum_match_arm, reason = "the others are skipped, or were refused before the run")]
        match *act {
            Act::Crash { .. } | Act::PowerOff { .. } if runs => {
                underway.stopping.remove(machine);
                self.end(machine, if let Act::Crash { .. } = act { Stop::Crash } else { Stop::PowerOff }).await;
            }
            Act::Shutdown { .. } | Act::Leave { .. } if is_awake => {
                let stop = if let Act::Leave { .. } = act { Stop::Leave } else { Stop::Shutdown };
                underway.stopping.insert(machine.to_owned(), (stop, Box::pin(self.begin_stop(machine, stop))));
                self.end_stopped(underway).await;
            }
            Act::Restart { memory, moved, .. } => {
                self.finish_stop(machine, underway).await?;
                let back = if memory == Memory::Snapshot { Back::Same } else { Back::Empty };
                if moved && !runs && place >= self.scenario.seed_count() {
                    self.evict(place).await;
                    self.places[place].machine = format!("host{}", self.next());
                }
                self.revive(place, back).await;
            }
            Act::Tenant { .. } => {
                self.finish_stop(machine, underway).await?;
                if !self.record.borrow().running.contains_key(machine) {
                    self.let_address(place).await;
                }
            }
            Act::Freeze { .. } if is_awake => self.pause(machine, lasts),
            Act::Suspend { .. } if is_awake => {
                self.note_fault(Cause::Pause, &machines, None, lasts);
                self.sim.suspend(machine, lasts);
            }
            Act::Suspend { .. } => self.note_fault(Cause::Other, &machines, None, lasts),
            Act::Deaf { .. } => self.note_fault(Cause::Deaf, &machines, None, lasts),
            Act::Mute { .. } => self.note_fault(Cause::Mute, &machines, None, lasts),
            Act::Partition { .. } => self.note_fault(Cause::Cut, &machines, None, lasts),
            Act::Loss { rate } => self.note_fault(Cause::Loss((rate * 100.0).round() as u8), &[], None, lasts),
            Act::Cut { .. } => self.note_fault(Cause::Other, &[], None, lasts),
            Act::UserEvent { bytes, .. } if is_awake => _ = self.record.borrow_mut().say(machine, bytes > 100),
            Act::UserEvents { count, .. } if is_awake => {
                (0..count).for_each(|_| _ = self.record.borrow_mut().say(machine, false));
            }
            _ => {}
        }
        Ok(())
    }

    fn shape_network(&self, underway: &mut Underway) {
        underway.ends.retain(|_, end| *end > self.sim.clock());
        let lasting = || underway.ends.keys().map(|index| &self.scenario.steps[*index].what);
        // A machine that sleeps is off the network.
        let mut acts = Vec::from_iter(lasting().cloned());
        for act in lasting() {
            if let Act::Suspend { node } = *act {
                acts.extend([Act::Deaf { node }, Act::Mute { node }]);
            }
        }
        let addresses = Vec::from_iter(self.places.iter().map(|place| self.sim.address(&place.machine)));
        network::apply(&mut self.sim.network(), underway.usual, acts.iter(), |node| addresses[node as usize - 1]);
    }

    /// Starts the member in this place, unless it runs.
    async fn revive(&mut self, place: usize, back: Back) {
        self.evict(place).await;
        if !self.record.borrow().running.contains_key(self.machine_in(place)) {
            self.bring_back(place, back).await;
        }
    }

    /// Ends the member of the other cluster on the machine of this place, if there is one.
    async fn evict(&self, place: usize) {
        if self.record.borrow().running.get(self.machine_in(place)).is_some_and(|it| it.is_stranger) {
            self.end(self.machine_in(place), Stop::Crash).await;
        }
    }

    async fn watch_until(&self, end: Instant, underway: &mut Underway) -> Played {
        while self.sim.clock() < end {
            self.wait((end - self.sim.clock()).min(LOOK_EVERY)).await?;
            self.end_stopped(underway).await;
            self.look();
            if underway.ends.values().any(|end| *end <= self.sim.clock()) {
                self.shape_network(underway);
            }
        }
        Ok(())
    }

    async fn finish_stop(&self, machine: &str, underway: &mut Underway) -> Played {
        while underway.stopping.contains_key(machine) {
            self.watch_until(self.sim.clock() + LOOK_EVERY, underway).await?;
        }
        Ok(())
    }

    async fn finish_stops(&self, underway: &mut Underway) -> Played {
        while let Some(machine) = underway.stopping.keys().next().cloned() {
            self.finish_stop(&machine, underway).await?;
        }
        Ok(())
    }

    /// Ends the processes that have done their part of a stop.
    async fn end_stopped(&self, underway: &mut Underway) {
        let cx = &mut Context::from_waker(Waker::noop());
        let done = Vec::from_iter(underway.stopping.extract_if(.., |_, (_, stop)| stop.as_mut().poll(cx).is_ready()));
        for (machine, (how, _)) in done {
            self.end(&machine, how).await;
        }
    }
}

/// When each step begins and ends, in order: the time, the step's index, and whether it begins. Steps end first.
fn moments(steps: &[Step]) -> Vec<(u64, usize, bool)> {
    let mut moments = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        moments.push((step.at, index, true));
        moments.extend((step.lasts > 0).then_some((step.at + step.lasts, index, false)));
    }
    moments.sort_unstable_by_key(|(at, index, begins)| (*at, *begins, *index));
    moments
}

const LOOK_EVERY: Duration = ms(100);
