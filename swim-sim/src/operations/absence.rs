//! One member is away while another sends events. Back again, it must get each of them, or be told.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::delivery::{GAP_WAIT, say};
use super::operator::Operator;
use super::{Back, Checked, Script, Stop};
use crate::secs;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Absence {
    /// It is stopped in good order. All others restart meanwhile, so that nobody retains the events.
    Stopped,
    /// All its clocks stand still, for longer than it has been a member.
    Frozen,
    /// The same, but all others restart before the events, so that nobody remembers the member or accuses it.
    FrozenInDeploy,
    /// It is cut off. The events may be merged, but are too far apart for that.
    CutOff,
}

impl Absence {
    pub(super) fn suits(self, script: &Script) -> bool {
        let is_possible = match self {
            Self::Stopped => script.snapshots,
            // A lease needs a clock that runs.
            Self::Frozen | Self::FrozenInDeploy => !script.election,
            Self::CutOff => true,
        };
        is_possible && script.members <= 12
    }
}

impl Operator<'_> {
    pub(super) async fn absence(&mut self, place: usize, absence: Absence) -> Checked {
        let away = self.machine_in(place).to_owned();
        let sending = (place + 1) % self.script.members;
        let pause = self.sim.clock() - self.all.borrow().running[&away].started + secs(120);
        let others = Vec::from_iter((0..self.script.members).filter(|other| *other != place));
        match absence {
            Absence::Stopped => {
                self.stop(place, Stop::Shutdown).await;
                self.renew(sending).await?;
            }
            Absence::Frozen => {
                self.cut(&[&away], pause);
                self.sim.freeze(&away, pause);
                self.wait(secs(10)).await?;
            }
            Absence::FrozenInDeploy => {
                let pause = pause + DEPLOY_STEP * others.len() as u32;
                self.cut(&[&away], pause);
                self.sim.freeze(&away, pause);
                self.wait(secs(10)).await?;
                for &other in &others {
                    self.stop(other, Stop::Shutdown).await;
                    self.bring_back(other, Back::Same).await;
                    self.wait(DEPLOY_STEP).await?;
                }
            }
            Absence::CutOff => self.cut(&[&away], secs(20)),
        }
        let sender = self.cluster(self.machine_in(sending));
        for _ in 0..4 {
            if absence == Absence::CutOff {
                let payload = format!("{} {}", sender.local().name, self.next());
                sender.user_event(PURGE, Some(payload.as_bytes()), true).expect("the event is short");
            } else {
                say(&mut self.all.borrow_mut(), &sender, self.sim.clock(), false);
            }
            self.wait(secs(5)).await?;
        }
        let (log, sent) = {
            let process = &self.all.borrow().running[self.machine_in(sending)];
            let log = process.sender().expect("the wire is native");
            (log.clone(), process.inbox.last_of(&log))
        };
        match absence {
            Absence::Stopped => {
                for other in others {
                    self.renew(other).await?;
                }
                self.bring_back(place, Back::Same).await;
            }
            Absence::Frozen | Absence::FrozenInDeploy => self.wait(pause - secs(30)).await?,
            Absence::CutOff => {}
        }
        self.sim.heal();
        self.reunite().await?;
        let lacking = || {
            let process = &self.all.borrow().running[&away];
            let last = process.inbox.last_of(&log);
            (last < sent).then(|| format!("{} is at event {last} of {}, which has sent {sent}", process.name, log.0))
        };
        self.within("event-or-missed", GAP_WAIT + secs(10), lacking).await
    }

    /// Restarts a member in good order, and gives it time to hear of all logs.
    async fn renew(&mut self, place: usize) -> Checked {
        self.stop(place, Stop::Shutdown).await;
        self.bring_back(place, Back::Same).await;
        self.reunite().await?;
        self.wait(secs(5)).await
    }
}

const DEPLOY_STEP: Duration = Duration::from_secs(30);
/// The name of the events that may be merged.
pub(super) const PURGE: &[u8] = b"purge";
