//! What happens every day to three zones on fast links. The bounds are the scorecard's figures, with some margin.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::delivery::say;
use super::observer::{Process, VALUE};
use super::operator::{OURS, Operator};
use super::script::place;
use super::{Back, Broken, Checked, Stop, forbid};
use crate::rng::Rng;
use crate::{ms, secs};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Routine {
    /// The first zone is cut off for 2 s, too briefly for a failure, while members set values and send events.
    ZoneBlip,
    /// The same for 15 s.
    ZoneCut,
    /// The member in this place stands still for 2 s, while the others send events.
    Pause(usize),
    /// It is killed, and is back with a new value a few seconds later.
    Restart(usize),
    /// It leaves, and is back at once.
    Leave(usize),
}

impl Routine {
    /// Each routine once, beginning with a random one.
    pub(super) fn draw(rng: &mut Rng, members: usize) -> [Self; 5] {
        let mut any = || place(rng, 0..members);
        let mut all = [Self::ZoneBlip, Self::Pause(any()), Self::ZoneCut, Self::Restart(any()), Self::Leave(any())];
        all.rotate_left(place(rng, 0..5));
        all
    }
}

impl Operator<'_> {
    pub(super) async fn routine(&mut self, routine: Routine) -> Checked {
        match routine {
            Routine::ZoneBlip => self.cut_zone(secs(2), secs(1)).await,
            Routine::ZoneCut => self.cut_zone(secs(15), secs(3)).await,
            Routine::Pause(place) => self.pause_one(place).await,
            Routine::Restart(place) => {
                self.stop(place, Stop::Crash).await;
                self.wait(ms(2500)).await?;
                self.bring_back(place, Back::Same).await;
                self.reunite().await?;
                self.within("quick-values", self.for_transport(ms(500)) + MARGIN, || self.stale()).await
            }
            Routine::Leave(place) => {
                let began = self.sim.clock();
                self.stop(place, Stop::Leave).await;
                let took = self.sim.clock() - began;
                forbid("quick-leave", (took > self.setting.bound(LEAVE)).then(|| format!("the leave took {took:?}")))?;
                self.bring_back(place, Back::Same).await;
                Ok(())
            }
        }
    }

    /// Over UDP, all should be current this long after the cut: the `target`.
    async fn cut_zone(&mut self, time: Duration, target: Duration) -> Checked {
        self.cut(&self.zone(0), time);
        let mut events = Vec::new();
        for turn in 0..TURNS {
            let machine = self.machine_in(turn as usize % self.script.members).to_owned();
            self.change_value(&machine);
            events.push(self.send_numbered(&machine).await?);
            self.wait(time / TURNS).await?;
        }
        self.sim.heal();
        if self.all.borrow().is_forgetful {
            events.clear();
        }
        let behind = || self.missing().or_else(|| self.stale()).or_else(|| self.any(|it| lacks(it, &events)));
        self.within("quick-catch-up", self.for_transport(target) + MARGIN, behind).await
    }

    async fn pause_one(&self, place: usize) -> Checked {
        self.wait(CALM).await?;
        let paused = self.machine_in(place);
        let name = self.cluster(paused).local().name;
        self.note_cut(&[paused], None, PAUSE);
        self.sim.pause(paused, PAUSE);
        let mut events = Vec::new();
        for sender in (0..self.script.members).filter(|sender| *sender != place).take(TURNS as usize) {
            events.push(self.send_numbered(self.machine_in(sender)).await?);
        }
        let bound = ms(if self.setting.transport.has_only_datagrams() { 50 } else { 200 });
        let behind = |it: &Process| if it.name == name { None } else { lacks(it, &events) };
        self.within("quick-events", bound, || self.any(behind)).await?;
        self.wait(PAUSE).await
    }

    /// Sends an event, and returns its name.
    async fn send_numbered(&self, machine: &str) -> Result<[u8; 8], Broken> {
        let cluster = self.cluster(machine);
        let refusal = || {
            let is_accepted = say(&mut self.all.borrow_mut(), &cluster, self.sim.clock(), false);
            (!is_accepted).then(|| format!("{machine} has refused an event"))
        };
        self.within("event-once", secs(3), refusal).await?;
        Ok((self.all.borrow().sent.len() as u64 - 1).to_be_bytes())
    }

    /// Publishes the next number as the value of the member on this machine.
    fn change_value(&mut self, machine: &str) {
        let count = self.next();
        self.cluster(machine).set(VALUE, count.to_be_bytes()).expect("the value is short");
        self.all.borrow_mut().running.entry(machine.to_owned()).and_modify(|it| it.value = count);
    }

    /// A connection that has lost a segment waits for its own timeout, so TCP gets twice the time.
    fn for_transport(&self, over_udp: Duration) -> Duration {
        if self.setting.transport.has_only_datagrams() { over_udp } else { over_udp * 2 }
    }
}

fn lacks(process: &Process, events: &[[u8; 8]]) -> Option<String> {
    let count = events.iter().filter(|name| !process.heard.contains(&name[..])).count();
    (process.side == OURS && count > 0).then(|| format!("lacks {count} events"))
}

/// How many events, and values, are sent in a routine.
const TURNS: u32 = 20;
const PAUSE: Duration = secs(2);
const LEAVE: Duration = secs(3);
/// Repair begins with the ack to a probe, whose target may lack the same. So it can be later than in the scorecard by a
/// probe interval.
const MARGIN: Duration = secs(1);
/// After this time without a fault, the tree no longer avoids the members that it has hit.
const CALM: Duration = secs(15);
