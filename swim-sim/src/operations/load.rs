//! A load that goes on during a fault and after it. A jam that feeds itself ends when its load does, so no other act
//! would find one.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::delivery::{padding, say};
use super::ledger::note_kept;
use super::operator::{OURS, Operator};
use super::world::{Setting, Topology};
use super::{Broken, Checked, forbid, forbid_if};
use crate::network::{Bandwidth, Fault, Route};
use crate::{ms, secs};

/// What happens while the load goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Trouble {
    /// The border is down for this time. Between distant zones, the load takes a quarter of it.
    Outage(Duration),
    /// The member in this place is behind a link that carries a third of the load.
    SlowMember(usize),
}

impl Trouble {
    pub(super) fn has_narrow_link(self, setting: Setting) -> bool {
        match self {
            Self::Outage(_) => matches!(setting.topology, Topology::Zones | Topology::NarrowBorder),
            Self::SlowMember(_) => true,
        }
    }
}

/// Members that take turns at sending an event or changing a value.
struct Load {
    senders: Vec<String>,
    every: Duration,
    /// Of each five messages, so many are changes of values.
    values: usize,
    turn: usize,
    refused: u64,
}

impl Operator<'_> {
    pub(super) async fn under_load(&self, trouble: Trouble) -> Checked {
        let ours = |all: &super::observer::Observers| {
            Vec::from_iter(all.running.iter().filter(|(_, it)| it.side == OURS).map(|(machine, _)| machine.clone()))
        };
        let senders = ours(&self.all.borrow());
        let load = &mut Load { senders, every: ms(40), values: 1, turn: 0, refused: 0 };
        match trouble {
            Trouble::Outage(time) => self.cut_border(load, time).await,
            Trouble::SlowMember(place) => self.slow_down(load, place).await,
        }
    }

    async fn cut_border(&self, load: &mut Load, time: Duration) -> Checked {
        let [east, west] = [0, 1].map(|zone| Vec::from_iter(self.zone(zone).iter().map(|it| self.sim.address(it))));
        let is_narrow = Trouble::Outage(time).has_narrow_link(self.setting);
        let links = is_narrow.then(|| {
            let routes = [Route::between(&east, &west), Route::between(&west, &east)];
            routes.map(|route| self.sim.network().impose(route, Fault::SharedLink(BORDER)))
        });
        let was_carried = self.measure(load).await?.is_none();
        self.cut(&self.zone(0), time);
        self.keep_up(load, time).await?;
        self.sim.heal();
        // The spare three quarters of the border carry one copy of the backlog in a third of that time.
        self.recover(load, was_carried, time, is_narrow).await?;
        links.into_iter().flatten().for_each(|link| self.sim.network().lift(link));
        Ok(())
    }

    async fn slow_down(&self, load: &mut Load, place: usize) -> Checked {
        let slow = load.senders.remove(place);
        (load.every, load.values) = (ms(10), 4);
        let was_carried = self.measure(load).await?.is_none();
        let link = self.sim.network().impose(Route::towards(self.sim.address(&slow)), Fault::SharedLink(SLOW_LINK));
        self.note_cut(&[&slow], None, SLOW_FOR);
        self.keep_up(load, SLOW_FOR).await?;
        self.sim.network().lift(link);
        let is_neighbour = |it: &String| self.zone_of(it) == self.zone_of(&slow);
        let is_whole_zone = self.setting.topology != Topology::Flat && !load.senders.iter().any(is_neighbour);
        let refused = (load.refused > 0).then(|| format!("{} events were refused while {slow} was slow", load.refused));
        forbid_if(was_carried && !is_whole_zone && self.setting.loss_percent <= 1, "jam-ends", refused)?;
        self.recover(load, was_carried, Duration::ZERO, true).await
    }

    async fn recover(&self, load: &mut Load, was_carried: bool, backlog: Duration, is_narrow: bool) -> Checked {
        let (began, bound) = (self.sim.clock(), self.setting.bound(RECOVERY) + backlog);
        // Without retention, repair cannot make up for the random losses that the tree leaves to it.
        if !was_carried || self.all.borrow().is_forgetful && self.setting.loss_percent > 0 {
            return Ok(());
        }
        let limit = bound * self.setting.grace(is_narrow);
        let mut seen_at_bound = None;
        loop {
            let waited = self.sim.clock() - began;
            let Some(seen) = self.measure(load).await? else { return note_kept("jam-ends", seen_at_bound) };
            if waited >= limit {
                return forbid("jam-ends", Some(format!("after {limit:?}, {seen}")));
            }
            if waited >= bound {
                seen_at_bound.get_or_insert(format!("after {bound:?}, {seen}"));
            }
        }
    }

    /// Goes on with the load for a few seconds, and tells what was refused or late.
    async fn measure(&self, load: &mut Load) -> Result<Option<String>, Broken> {
        let sent = || self.all.borrow().sent.len() as u64;
        let (first, refused) = (sent(), load.refused);
        self.keep_up(load, secs(2)).await?;
        let (end, owner) = (sent(), self.cluster(&load.senders[load.turn % load.senders.len()]).local());
        self.keep_up(load, secs(2)).await?;
        if load.refused > refused {
            return Ok(Some(format!("{} events were refused", load.refused - refused)));
        }
        Ok(self.any(|it| {
            let known = it.cluster.member(owner.name.as_ref()).filter(|_| it.side == OURS)?;
            let late = (first..end).filter(|serial| !it.heard.contains(&serial.to_be_bytes()[..])).count();
            let is_stale = known.value(KEY) < owner.value(KEY);
            (late > 0 || is_stale).then(|| format!("lacks {late} events and {} values", u8::from(is_stale)))
        }))
    }

    async fn keep_up(&self, load: &mut Load, time: Duration) -> Checked {
        let end = self.sim.clock() + time;
        while self.sim.clock() < end {
            load.turn += 1;
            let count = load.senders.len();
            let cluster = self.cluster(&load.senders[load.turn % count]);
            if (load.turn % count + load.turn / count) % 5 < load.values {
                let value = Vec::from_iter(load.turn.to_be_bytes().into_iter().chain(padding(!load.turn as u64)));
                cluster.set(KEY, value).expect("the value is short");
            } else {
                load.refused += u64::from(!say(&mut self.all.borrow_mut(), &cluster, self.sim.clock(), true));
            }
            self.wait(load.every).await?;
        }
        Ok(())
    }
}

/// The key of a value that grows in the order of its bytes.
const KEY: &str = "load";
/// 250 kbit/s in each direction.
const BORDER: Bandwidth = Bandwidth { rate: 31_250, queue: 6_250 };
/// 128 kbit/s.
const SLOW_LINK: Bandwidth = Bandwidth { rate: 16_000, queue: 8_000 };
const SLOW_FOR: Duration = secs(15);
const RECOVERY: Duration = secs(20);
