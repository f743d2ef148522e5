//! An idle cluster spans a link with long queues, as on mobile or DSL lines. A short outage fills them. The members
//! then see round trips of many seconds, and must not keep the queues full with their repeats.

use core::time::Duration;

use super::operator::Operator;
use super::{Broken, Checked, forbid};
use crate::network::{Bandwidth, Fault, FaultId, Route};
use crate::secs;

impl Operator<'_> {
    /// Each direction of the link holds packets for the time `queue`.
    pub(super) async fn fill_long_queue(&self, queue: Duration) -> Checked {
        let meters = self.share_link(UNLIMITED);
        let rate = (self.offered_rate(meters).await? * HEADROOM).max(RATE_MIN);
        self.lift_link(meters);

        let links = self.share_link(Bandwidth { rate, queue: rate * queue.as_millis() as u64 / 1000 });
        let (outage, recovery) = (self.setting.bound(OUTAGE), self.setting.bound(RECOVERY));
        // While the queues are full, the halves may seem cut off from each other.
        self.note_cut(&self.zone(0), None, outage + recovery);
        self.cut(&self.zone(0), outage);
        self.wait(outage).await?;
        self.sim.heal();
        self.wait(recovery).await?;

        let percent = self.offered_rate(links).await? * 100 / rate;
        self.lift_link(links);
        let jam = (percent >= 50).then(|| format!("after {recovery:?}, the link is offered {percent} % of its rate"));
        forbid("jam-ends", jam)
    }

    /// Puts a link in each direction between the first zone and the other machines.
    fn share_link(&self, bandwidth: Bandwidth) -> [FaultId; 2] {
        let [near, far] = [true, false].map(|is_near| {
            let machines = self.machines.keys().filter(|machine| (self.zone_of(machine) == 0) == is_near);
            Vec::from_iter(machines.map(|machine| self.sim.address(machine)))
        });
        let routes = [Route::between(&near, &far), Route::between(&far, &near)];
        routes.map(|route| self.sim.network().impose(route, Fault::SharedLink(bandwidth)))
    }

    fn lift_link(&self, links: [FaultId; 2]) {
        links.into_iter().for_each(|link| self.sim.network().lift(link));
    }

    /// Waits, and returns the bytes per second that the busier direction was offered meanwhile.
    async fn offered_rate(&self, links: [FaultId; 2]) -> Result<u64, Broken> {
        let offered = || links.map(|link| self.sim.network().usage(link).expect("it is imposed").bytes_offered);
        let before = offered();
        self.wait(MEASURED_FOR).await?;
        let after = offered();
        Ok((after[0] - before[0]).max(after[1] - before[1]) / MEASURED_FOR.as_secs())
    }
}

/// A link that only counts bytes.
const UNLIMITED: Bandwidth = Bandwidth { rate: 1 << 40, queue: 1 << 40 };
/// The link carries so many times the traffic of the idle cluster.
const HEADROOM: u64 = 10;
/// 32 kbit/s. A shorter queue than that of such a link would hold only a few full packets.
const RATE_MIN: u64 = 4000;
const OUTAGE: Duration = secs(4);
const RECOVERY: Duration = secs(40);
const MEASURED_FOR: Duration = secs(10);
