//! A member behind a narrow link needs more bytes than the link carries within the timeout of a stream.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::operator::Operator;
use super::{Back, Checked, Stop, forbid};
use crate::network::{Bandwidth, Fault, FaultId, Route};
use crate::rng::Rng;
use crate::{ms, secs};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Transfer {
    /// The member restarts, and lacks the large values that others have published meanwhile.
    Values,
    /// The member joins another, whose state is long because of its recent events.
    State,
}

impl Operator<'_> {
    pub(super) async fn transfer(&mut self, place: usize, transfer: Transfer) -> Checked {
        match transfer {
            Transfer::Values => self.transfer_values(place).await,
            Transfer::State => self.transfer_state(place).await,
        }
    }

    async fn transfer_values(&mut self, place: usize) -> Checked {
        self.stop(place, Stop::Shutdown).await;
        let others = (0..self.script.members).filter(|other| *other != place);
        let owners = Vec::from_iter(others.take(OWNERS_MAX).map(|other| self.cluster(self.machine_in(other))));
        let keys = Vec::from_iter((0..KEYS).map(|key| format!("large-{key}")));
        let mut rng = Rng::new(self.next());
        for owner in &owners {
            keys.iter().for_each(|key| owner.set(key, noise(&mut rng, VALUE_LEN)).expect("it is within the limits"));
            self.wait(secs(10)).await?;
        }

        let bound = link_time(owners.len() * KEYS * VALUE_LEN) * SLACK;
        let link = self.narrow(place, bound);
        self.bring_back(place, Back::Same).await;
        self.reunite().await?;
        let member = self.cluster(self.machine_in(place));
        let lacking = || {
            let owner = owners.iter().map(|owner| owner.local()).find(|owner| {
                let known = member.member(owner.name.as_ref());
                known.is_none_or(|known| keys.iter().any(|key| known.value(key) != owner.value(key)))
            })?;
            Some(format!("{} lacks values of {}", member.local().name, owner.name))
        };
        self.within("transfer-ends", bound, lacking).await?;
        self.sim.network().lift(link);
        Ok(())
    }

    async fn transfer_state(&mut self, place: usize) -> Checked {
        let mut rng = Rng::new(self.next());
        let seed = self.machine_in((place + 1) % self.script.members);
        for _ in 0..EVENTS {
            // A congested member may refuse some. The state is long without them.
            let _refused = self.cluster(seed).user_event(noise(&mut rng, 16), Some(&noise(&mut rng, EVENT_LEN)), false);
            self.wait(ms(100)).await?;
        }
        self.catch_up().await?;

        let link = self.narrow(place, link_time(EVENTS * EVENT_LEN) * SLACK);
        let joined = self.cluster(self.machine_in(place)).join(&[seed]).await;
        self.sim.network().lift(link);
        forbid("transfer-ends", joined.err().map(|error| format!("the join of {seed} has failed: {error}")))
    }

    /// Narrows the link to the member in this place. While the link is full, the member may seem cut off.
    fn narrow(&self, place: usize, time: Duration) -> FaultId {
        let machine = self.machine_in(place);
        self.note_cut(&[machine], None, self.setting.bound(time));
        let route = Route::towards(self.sim.address(machine));
        self.sim.network().impose(route, Fault::SharedLink(LINK))
    }
}

fn noise(rng: &mut Rng, len: usize) -> Vec<u8> {
    (0..len).map(|_| rng.next_u64() as u8).collect()
}

fn link_time(len: usize) -> Duration {
    ms(len as u64 * 1000 / LINK.rate)
}

/// 128 kbit/s.
const LINK: Bandwidth = Bandwidth { rate: 16_000, queue: 8_000 };
/// How many times the link's own time a transfer may take.
const SLACK: u32 = 3;
const OWNERS_MAX: usize = 4;
/// Each owner publishes 48 kB, which the default limits allow.
const KEYS: usize = 48;
const VALUE_LEN: usize = 1000;
/// These events make a state that needs about 15 s on the link.
const EVENTS: usize = 500;
const EVENT_LEN: usize = 440;
