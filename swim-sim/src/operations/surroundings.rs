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
        } else if self.transport == Transports::UdpOnly {
            config.transport = Transport::UdpOnly;
        }
        if unequal == Unequal::Tolerance {
            config.swim.stall_tolerance = Some(secs(10));
        }
        if self.has_key {
            config.wire.keyring.add(Key::new(&[7; 32]).expect("the length is valid")).expect("it is the first key");
        }
        config.zone = (self.topology != Topology::Flat).then(|| format!("zone-{}", self.zone_of(machine)));
        options.rejoin_after_leave = self.is_drawn;
        options
    }

    /// The zone of the machine with this number. A flat network has two halves instead.
    pub(super) fn zone_of(self, machine: usize) -> usize {
        machine % self.zones()
    }

    /// Whether all bounds are five times as long, because some member has the WAN preset.
    pub(super) fn is_patient(self) -> bool {
        match self.unequal {
            Unequal::Nothing => self.is_wan,
            Unequal::Tolerance => self.is_wan || !self.has_tight_bounds,
            Unequal::Preset => true,
        }
    }

    /// Whether the network and the timers are those for which `everyday.rs` has bounds.
    pub(super) fn is_everyday(self) -> bool {
        self.topology == Topology::NearZones && self.loss_percent == 0 && !self.is_patient()
    }

    /// Within how many times its bound a rule must hold. An act may bring a narrow link of its own.
    pub(super) fn grace(self, has_narrow_link: bool) -> u32 {
        let is_hard = has_narrow_link || self.topology == Topology::NarrowBorder || self.loss_percent > 0;
        if self.excuses_lateness && is_hard { 3 } else { 1 }
    }

    /// Stretches a time that depends on the stall tolerance, unless [`bound`](Self::bound) does.
    pub(super) fn with_tolerance(self, on_lan: Duration) -> Duration {
        if self.unequal == Unequal::Tolerance && !self.is_patient() { on_lan * 5 } else { on_lan }
    }

    pub(super) fn loss(self) -> f64 {
        f64::from(self.loss_percent) / 100.0
    }

    /// What a bound for a LAN without loss becomes: it grows with the preset, and allows for ten round trips,
    /// and for a second of retransmissions with each percent of loss.
    pub(super) fn bound(self, on_lan: Duration) -> Duration {
        let round_trip = self.border_delay() * 2;
        on_lan * if self.is_patient() { 5 } else { 1 } + round_trip * 10 + secs(self.loss_percent.into())
    }

    /// How long these bytes need to cross the border.
    pub(super) fn transfer(self, bytes: u64) -> Duration {
        ms(if self.topology == Topology::NarrowBorder { bytes * 1000 / BORDER.rate } else { 0 })
    }

    /// For how long after a fault members may still report what it has caused.
    fn aftermath(self) -> Duration {
        self.bound(self.with_tolerance(AFTERMATH))
    }

    fn zones(self) -> usize {
        if self.topology == Topology::NearZones { 3 } else { 2 }
    }

    fn border_delay(self) -> Duration {
        match self.topology {
            Topology::Flat => Duration::ZERO,
            Topology::NearZones => ms(1),
            Topology::Zones | Topology::NarrowBorder => ms(30),
        }
    }
}

impl Operator<'_> {
    /// The machines of a zone.
    pub(super) fn zone(&self, zone: usize) -> Vec<&str> {
        self.machines.keys().map(String::as_str).filter(|machine| self.zone_of(machine) == zone).collect()
    }

    pub(super) fn zone_of(&self, machine: &str) -> usize {
        self.setting.zone_of(self.machines[machine])
    }

    /// Must be called when a machine was added.
    pub(super) fn connect_zones(&mut self) {
        if self.setting.topology == Topology::Flat {
            return;
        }
        let zones = 0..self.setting.zones();
        let delay = |a, b| if a == b { Duration::ZERO } else { self.setting.border_delay() };
        let mut matrix = Matrix::new(zones.clone().map(|a| zones.clone().map(|b| delay(a, b)).collect()).collect());
        for machine in self.machines.keys() {
            matrix.put(self.sim.address(machine), self.zone_of(machine));
        }
        let [east, west] = [0, 1].map(|zone| Vec::from_iter(self.zone(zone).iter().map(|it| self.sim.address(it))));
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
        self.all.borrow_mut().obstructed_until = Some(end + self.setting.aftermath());
    }

    /// Notes that these machines cannot reach the others for this time, except the `bridge`.
    pub(super) fn note_cut(&self, machines: &[&str], bridge: Option<&str>, time: Duration) {
        let end = self.sim.clock() + time + self.setting.aftermath();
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

/// 1 Mbit/s in each direction.
const BORDER: Bandwidth = Bandwidth { rate: 125_000, queue: 64_000 };
/// With the stall tolerance of the LAN preset.
const AFTERMATH: Duration = secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unequal_tolerances_stretch_only_the_bounds_that_depend_on_them() {
        #[rustfmt::skip]
        let table = [
            // unequal           WAN    tight  independent, dependent
            (Unequal::Nothing,   false, true,  [1, 1]),
            (Unequal::Tolerance, false, true,  [1, 5]),
            (Unequal::Tolerance, true,  true,  [5, 5]),
            (Unequal::Preset,    false, true,  [5, 5]),
            (Unequal::Tolerance, false, false, [5, 5]), // as saved by 0.1.4
        ];
        for (unequal, is_wan, has_tight_bounds, expected) in table {
            let setting = Setting { unequal, is_wan, has_tight_bounds, ..Setting::default() };
            let bounds = [secs(1), setting.with_tolerance(secs(1))].map(|time| setting.bound(time));
            assert_eq!(bounds, expected.map(secs), "{setting:?}");
        }
    }
}
