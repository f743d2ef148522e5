//! Every other machine has a wrong time of day. That must change nothing, and neither must a step that corrects it.

use serde::{Deserialize, Serialize};

use super::delivery::{GAP_WAIT, say};
use super::observer::Process;
use super::operator::Operator;
use super::{Back, Checked, Stop};
use crate::secs;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Clocks {
    /// How many seconds the wrong clocks are ahead.
    pub(super) error: i32,
    /// Whether they are set after each act, and when a machine is back online. A restart makes them wrong again.
    pub(super) are_corrected: bool,
}

/// Seconds, hours, days and decades.
pub(super) const ERRORS: [i32; 4] = [20, 2 * 3600, 3 * 86_400, 50 * YEAR];

impl Operator<'_> {
    /// Must be called before the new process on this machine runs.
    pub(super) fn start_clock(&mut self, machine: &str) {
        let Some(clocks) = self.setting.clocks else { return };
        self.sim.step_clock(machine, TODAY);
        if self.machines[machine].is_multiple_of(2) {
            self.sim.step_clock(machine, clocks.error.into());
            self.wrong_clocks.insert(machine.to_owned());
        }
    }

    pub(super) fn correct_clocks(&mut self) {
        let Some(Clocks { error, are_corrected: true }) = self.setting.clocks else { return };
        for machine in core::mem::take(&mut self.wrong_clocks) {
            self.sim.step_clock(&machine, -i64::from(error));
        }
    }

    /// A member is offline while all others are replaced, and then sends an event. They must get it, or be told.
    pub(super) async fn send_offline(&mut self, place: usize) -> Checked {
        let away = self.machine_in(place).to_owned();
        let others = Vec::from_iter((0..self.script.members).filter(|other| *other != place));
        self.cut(&[&away], secs(40) * self.script.members as u32);
        self.wait(secs(10)).await?;
        for other in others {
            self.stop(other, Stop::Shutdown).await;
            self.bring_back(other, Back::Empty).await;
            self.wait(secs(30)).await?;
        }
        // A process that has met nobody yet is owed nothing.
        let has_joined = |it: &&Process| it.told.len() > 1;
        let owed = Vec::from_iter(self.all.borrow().running.values().filter(has_joined).map(|it| it.name.clone()));
        self.wait(secs(5)).await?;
        let sender = self.cluster(&away);
        say(&mut self.all.borrow_mut(), &sender, self.sim.clock(), false);
        self.wait(secs(3)).await?;
        let log = self.all.borrow().running[&away].sender().expect("the wire is native");
        let sent = self.all.borrow().running[&away].inbox.last_of(&log);
        self.correct_clocks();
        self.sim.heal();
        self.reunite().await?;
        let lacks = |it: &Process| {
            (owed.contains(&it.name) && it.inbox.last_of(&log) < sent)
                .then(|| format!("lacks event {sent} of {}", log.0))
        };
        self.within("event-or-missed", GAP_WAIT + secs(10), || self.any(lacks)).await
    }
}

const YEAR: i32 = 365 * 86_400;
/// The right time of day at the start, so that a clock can be behind.
const TODAY: i64 = 57 * YEAR as i64;
