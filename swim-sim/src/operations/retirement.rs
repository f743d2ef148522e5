//! A member that stops in good order: its last event must arrive, and if it leads, the next one must take over.

use core::pin::pin;
use core::task::{Context, Waker};

use super::delivery::say;
use super::ledger::note_kept;
use super::observer::Process;
use super::operator::{OURS, Operator};
use super::world::{Setting, Topology};
use super::{Checked, forbid};
use crate::{ms, secs};

impl Operator<'_> {
    /// The member on this machine sends an event and shuts down, after a burst or while 5 % of the packets are lost. If
    /// it leads, it begins to leave first.
    pub(super) async fn retire(&self, machine: &str, text: &[u8]) -> Checked {
        let cluster = self.cluster(machine);
        let leads = self.all.borrow().running[machine].token().is_some();
        let (loss, has_burst) = (self.setting.loss(), self.setting.ends_with_burst && self.is_wide());
        self.sim.network().default_link_mut().loss = if has_burst { loss } else { 0.05 };
        // Both calls go on without their futures.
        let cx = &mut Context::from_waker(Waker::noop());
        let _pending = leads.then(|| pin!(cluster.leave()).poll(cx));
        for _ in 0..if has_burst { BURST } else { 0 } {
            say(&mut self.all.borrow_mut(), &cluster, self.sim.clock(), true);
        }
        self.send(machine, text).await?;
        let began = self.sim.clock();
        let _pending = pin!(cluster.shutdown()).poll(cx);
        self.wait(ms(990)).await?;
        let leaderless = || self.all.borrow().running.values().all(|it| it.token().is_none());
        let is_late = leaderless();
        // All must have taken part for the stall tolerance, and those that remain must be a majority of any size.
        let is_ready = |it: &Process| began - it.started > self.setting.bound(self.setting.with_tolerance(secs(3)));
        let can_elect = self.script.members > 3 && self.all.borrow().running.values().all(is_ready);
        cluster.stopped().await;
        let took = self.sim.clock() - began;
        forbid("last-event", (took > ms(1001)).then(|| format!("the shutdown took {took:?}")))?;
        self.hand_down(machine, false).await;
        self.kill(machine);
        if leads && self.is_clear && can_elect {
            // TCP repeats a lost segment after 200 ms, and a lost SYN after a second.
            let more = self.setting.bound(secs(1)) - secs(self.setting.transport.has_only_datagrams().into());
            let end = self.sim.clock() + more + self.backlog();
            let wait_until = async |end| {
                while is_late && leaderless() && self.sim.clock() < end {
                    self.wait(ms(100)).await?;
                }
                Ok((is_late && leaderless()).then(|| "nobody leads".to_owned()))
            };
            let seen_at_bound = wait_until(end).await?;
            match wait_until(began + (end - began) * self.setting.grace(false)).await? {
                None => note_kept("quick-handover", seen_at_bound)?,
                seen => forbid("quick-handover", seen)?,
            }
        }
        let missed = |it: &Process| (it.side == OURS && !it.heard.contains(text)).then(|| "has missed it".to_owned());
        // What cannot cross a congested border within the second must be retained by a member on this side of it.
        let has_heir = self
            .zone(self.zone_of(machine))
            .iter()
            .any(|it| self.all.borrow().running.get(*it).is_some_and(|it| it.side == OURS));
        let is_congested = !self.backlog().is_zero() && self.script.traffic.is_some_and(|it| it.every <= ms(1));
        if self.is_clear && (!is_congested || has_heir && !self.all.borrow().is_forgetful) {
            self.within("last-event", secs(2) + self.backlog(), || self.any(missed)).await?;
        }
        self.sim.network().default_link_mut().loss = loss;
        Ok(())
    }

    /// Whether the network can carry a burst within the second of a shutdown.
    fn is_wide(&self) -> bool {
        let Setting { topology, transport, loss_percent, .. } = self.setting;
        self.is_clear && topology != Topology::NarrowBorder && (loss_percent == 0 || transport.has_only_datagrams())
    }
}

/// Nearly as many events as a member accepts at once.
const BURST: u32 = 900;
