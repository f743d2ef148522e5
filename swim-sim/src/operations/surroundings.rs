//! Builds the network and the options of a world, and derives the bounds of the rules from them.

use core::net::SocketAddr;
use core::time::Duration;

use swim_core::{Key, Transport};
use swim_driver::Options;

use super::operator::Operator;
use super::world::{Obstacle, Setting, Topology, Transports, Unequal};
use crate::network::{Bandwidth, Fault, Matrix, Route};
use crate::rng::Rng;
use crate::{ms, secs};

impl Setting {
    /// The options of a member on the machine with this number.
    pub(super) fn options(self, name: &str, machine: usize) -> Options {
        let unequal = if machine % 3 == 1 { self.unequal } else { Unequal::Nothing };
        let preset = if self.is_wan != (unequal == Unequal::Preset) { Options::wan } else { Options::lan };
        let mut options = preset(name, ([0, 0, 0, 0], 7946).into());
        let config = &mut options.config;
        if self.transport == Transports::Tcp || self.transport == Transports::Mixed && machine.is_multiple_of(3) {
            config.transport = Transport::Tcp;
        }
        if unequal == Unequal::Tolerance {
            config.swim.stall_tolerance = Some(secs(10));
        }
        if self.has_key {
            config.wire.keyring.add(Key::new(&[7; 32]).expect("the length is valid")).expect("it is the first key");
        }
        config.zone = (self.topology != Topology::Flat).then(|| format!("zone-{}", machine % 2));
        options.rejoin_after_leave = self.is_drawn;
        options
    }

    /// Whether some member has a longer stall tolerance than that of the LAN preset.
    pub(super) fn is_patient(self) -> bool {
        self.is_wan || self.unequal != Unequal::Nothing
    }

    pub(super) fn loss(self) -> f64 {
        f64::from(self.loss_percent) / 100.0
    }

    /// What a bound for a LAN without loss becomes: it grows with the stall tolerance, and allows for ten round trips,
    /// and for a second of retransmissions with each percent of loss.
    pub(super) fn bound(self, on_lan: Duration) -> Duration {
        let round_trip = if self.topology == Topology::Flat { Duration::ZERO } else { BORDER_DELAY * 2 };
        on_lan * if self.is_patient() { 5 } else { 1 } + round_trip * 10 + secs(self.loss_percent.into())
    }

    /// How long these bytes need to cross the border.
    pub(super) fn transfer(self, bytes: u64) -> Duration {
        ms(if self.topology == Topology::NarrowBorder { bytes * 1000 / BORDER.rate } else { 0 })
    }
}

impl Operator<'_> {
    /// The machines of zone 0 or 1.
    pub(super) fn zone(&self, zone: usize) -> Vec<&str> {
        self.machines.iter().filter(|(_, number)| *number % 2 == zone).map(|(name, _)| name.as_str()).collect()
    }

    /// Must be called when a machine was added.
    pub(super) fn connect_zones(&mut self) {
        if self.setting.topology == Topology::Flat {
            return;
        }
        let [east, west] = [0, 1].map(|zone| Vec::from_iter(self.zone(zone).iter().map(|it| self.sim.address(it))));
        let mut matrix = Matrix::new(vec![vec![ms(0), BORDER_DELAY], vec![BORDER_DELAY, ms(0)]]);
        west.iter().for_each(|address| matrix.put(*address, 1));
        let mut network = self.sim.network();
        network.set_matrix(Some(matrix));
        if self.setting.topology == Topology::NarrowBorder {
            self.border.drain(..).for_each(|link| network.lift(link));
            let routes = [Route::between(&east, &west), Route::between(&west, &east)];
            self.border.extend(routes.map(|route| network.impose(route, Fault::SharedLink(BORDER))));
        }
    }

    /// Imposes a fault around this machine or on the whole network. [`wait`](Self::wait) lifts it when it is over.
    pub(super) fn obstruct(&self, obstacle: Obstacle, machine: &str, rng: &mut Rng) {
        let (host, source) = (self.sim.address(machine), SocketAddr::from(([172, 16, 0, 1], 0)));
        let scope = if rng.chance(0.5) { Route::all() } else { Route::out_of(host).and_back() };
        let (route, fault) = match obstacle {
            Obstacle::UdpBlocked => (scope, Fault::UdpBlocked),
            Obstacle::TcpBlocked => (scope, Fault::TcpBlocked),
            Obstacle::TcpRejected => (Route::towards(host), Fault::TcpRejected),
            Obstacle::Mtu if self.script.seed.is_multiple_of(3) => (scope, Fault::BlackHole(1280)),
            Obstacle::Mtu => (scope, Fault::Mtu(if rng.chance(0.5) { 576 } else { 1280 })),
            Obstacle::PacketRate => (Route::out_of(host), Fault::PacketRate(25 << rng.below(3))),
            Obstacle::Sidecar => (Route::all(), Fault::Sidecar),
            Obstacle::OtherSource => (Route::out_of(host), Fault::OtherSource(source)),
            Obstacle::BehindNat => (Route::out_of(host), Fault::BehindNat { host, source }),
        };
        let end = self.sim.clock() + rng.duration_between(secs(5), secs(45));
        self.obstacle.set(Some((self.sim.network().impose(route, fault), end)));
        self.all.borrow_mut().obstructed_until = Some(end + self.setting.bound(AFTERMATH));
    }

    /// Notes that these machines cannot reach the others for this time, except the `bridge`.
    pub(super) fn note_cut(&self, machines: &[&str], bridge: Option<&str>, time: Duration) {
        let end = self.sim.clock() + time + self.setting.bound(AFTERMATH);
        self.all.borrow_mut().cuts.push((
            machines.iter().map(|name| (*name).to_owned()).collect(),
            bridge.map(str::to_owned),
            end,
        ));
    }

    /// How long a fault of the network still lasts.
    pub(super) fn obstacle_left(&self) -> Option<Duration> {
        self.obstacle.get().map(|(_, end)| end.saturating_duration_since(self.sim.clock()))
    }
}

const BORDER_DELAY: Duration = ms(30);
/// 1 Mbit/s in each direction.
const BORDER: Bandwidth = Bandwidth { rate: 125_000, queue: 64_000 };
/// For this long after a fault, members may still report what it has caused.
const AFTERMATH: Duration = secs(10);
