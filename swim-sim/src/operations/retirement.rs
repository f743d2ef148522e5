//! A member that stops in good order: its last event must arrive, and if it leads, the next one must take over.

use core::pin::pin;
use core::task::{Context, Waker};

use super::observer::Process;
use super::operator::{OURS, Operator};
use super::{Checked, forbid, forbid_if};
use crate::{ms, secs};

impl Operator<'_> {
    /// The member on this machine sends an event and shuts down, while 5 % of the packets are lost. If it leads, it
    /// begins to leave first.
    pub(super) async fn retire(&self, machine: &str, text: &[u8]) -> Checked {
        let (cluster, began) = (self.cluster(machine), self.sim.clock());
        let leads = self.all.borrow().running[machine].token().is_some();
        let loss = core::mem::replace(&mut self.sim.network().default_link_mut().loss, 0.05);
        // Both calls go on without their futures.
        let cx = &mut Context::from_waker(Waker::noop());
        let _pending = leads.then(|| pin!(cluster.leave()).poll(cx));
        cluster.user_event(text, None, false).expect("the event is short");
        let _pending = pin!(cluster.shutdown()).poll(cx);
        self.wait(ms(990)).await?;
        let has_leader = self.all.borrow().running.values().any(|it| it.token().is_some());
        // All must have taken part for the stall tolerance, and those that remain must be a majority of any size.
        let is_ready = |it: &Process| began - it.started > self.setting.bound(secs(3));
        let can_elect = self.script.members > 3 && self.all.borrow().running.values().all(is_ready);
        forbid_if(
            leads && self.is_clear && can_elect,
            "quick-handover",
            (!has_leader).then(|| "nobody leads after a second".to_owned()),
        )?;
        cluster.stopped().await;
        let took = self.sim.clock() - began;
        forbid("last-event", (took > ms(1001)).then(|| format!("the shutdown took {took:?}")))?;
        self.hand_down(machine).await;
        self.kill(machine);
        let missed = |it: &Process| (it.side == OURS && !it.heard.contains(text)).then(|| "has missed it".to_owned());
        // Members that retain almost nothing cannot make up for a congested border.
        if self.is_clear && (self.backlog().is_zero() || !self.all.borrow().is_forgetful) {
            self.within("last-event", secs(2) + self.backlog(), || self.any(missed)).await?;
        }
        self.sim.network().default_link_mut().loss = loss;
        Ok(())
    }
}
