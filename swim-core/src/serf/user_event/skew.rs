//! How far our time of day is from that of the other members. Only the operator needs to know.

use alloc::vec::Vec;
use core::time::Duration;

use super::clock::Clock;
use super::logs::Micros;
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::log::log;

#[derive(Debug, Default)]
pub(super) struct Skew {
    /// The clocks of the members that we have heard last, as they would be if we had lost no time.
    peers: Vec<(MemberId, [Micros; 2])>,
    has_warned: bool,
}

impl Skew {
    /// Notes the possible `origins` of a member's time of day, and warns if ours has become wrong.
    pub(super) fn note(&mut self, cx: &mut Cx<'_>, clock: &Clock, member: MemberId, origins: [Micros; 2]) {
        self.peers.retain(|(peer, _)| *peer != member);
        self.peers.truncate(PEERS_MAX - 1);
        self.peers.insert(0, (member, origins.map(|origin| origin - clock.lost())));

        let skew = self.get(clock);
        if skew > WARNED_ABOVE && !self.has_warned {
            log!(cx, WARN, "clock_differs", member = cx.roster.slot(member).name, seconds = skew.as_secs());
        }
        self.has_warned = skew > WARNED_ABOVE;
    }

    /// The distance to the nearest of the other clocks, so that one wrong host does not make all others complain. If we
    /// have heard only one member, the cluster time stands in for a second member. That time may come from the same
    /// host, so the warning names the member.
    pub(super) fn get(&self, clock: &Clock) -> Duration {
        let second = (self.peers.len() == 1).then(|| clock.cluster_time());
        let others =
            self.peers.iter().flat_map(|(_, origins)| origins).map(|origin| origin + clock.lost()).chain(second);
        let micros = others.map(|other| other.abs_diff(clock.time_of_day())).min().unwrap_or(0);
        Duration::from_secs(micros / 1_000_000)
    }
}

const PEERS_MAX: usize = 5;
const WARNED_ABOVE: Duration = Duration::from_mins(1);
