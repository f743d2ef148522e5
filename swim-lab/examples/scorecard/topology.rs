//! The networks of the deployments.

use core::net::SocketAddr;
use core::time::Duration;

use swim_sim::ms;
use swim_sim::network::{Bandwidth, Fault, FaultId, Latency, Matrix, Network, Route};

/// A kind of network.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Topology {
    /// 0.2 ms, no zones.
    Lan,
    /// Three availability zones, 1 ms apart.
    Zones,
    /// Three zones, 35 to 75 ms apart, which lose this share of the packets between them.
    Regions { loss: f64 },
    /// No zones, 3 % loss, and mostly 8 ms, but over 80 ms for one packet in a hundred.
    WiFi,
    /// Two zones, 10 ms apart, which share 250 kbit/s in each direction, with a queue of 200 ms.
    Narrow,
}

impl Topology {
    /// The zone of a slot. The zones take turns.
    pub(crate) fn zone(self, slot: usize) -> Option<usize> {
        match self {
            Self::Lan | Self::WiFi => None,
            Self::Zones | Self::Regions { .. } => Some(slot % 3),
            Self::Narrow => Some(slot % 2),
        }
    }

    /// The usual latency between the two members that are farthest apart.
    pub(crate) fn longest_way(self) -> Duration {
        let own_links = if self == Self::WiFi { ms(8) } else { Duration::from_micros(200) };
        own_links + self.between(1, 2)
    }

    /// The latency between two zones, without that of the hosts' own links.
    fn between(self, a: usize, b: usize) -> Duration {
        if a == b {
            return Duration::ZERO;
        }
        match self {
            Self::Lan | Self::WiFi => Duration::ZERO,
            Self::Zones => Duration::from_micros(800),
            Self::Regions { .. } => ms([[0, 35, 45], [35, 0, 75], [45, 75, 0]][a][b]),
            Self::Narrow => ms(10),
        }
    }
}

/// Keeps the simulator's network in the shape of a topology while machines are added.
pub(crate) struct Wiring {
    topology: Topology,
    matrix: Matrix,
    /// The machines of each zone.
    zones: [Vec<SocketAddr>; 3],
    shared_links: Vec<FaultId>,
}

impl Wiring {
    pub(crate) fn new(topology: Topology, network: &mut Network) -> Self {
        let link = network.default_link_mut();
        if topology == Topology::WiFi {
            link.latency = Latency::LogNormal { median: ms(8), sigma: 1.0 };
            link.loss = 0.03;
        } else {
            link.latency = Latency::Uniform(Duration::from_micros(150), Duration::from_micros(250));
        }
        let matrix = Matrix::new((0..3).map(|a| (0..3).map(|b| topology.between(a, b)).collect()).collect());
        Self { topology, matrix, zones: Default::default(), shared_links: Vec::new() }
    }

    /// Puts a new machine into the zone of its slot.
    pub(crate) fn add(&mut self, network: &mut Network, machine: SocketAddr, slot: usize) {
        let Some(zone) = self.topology.zone(slot) else { return };
        self.zones[zone].push(machine);
        self.matrix.put(machine, zone);
        network.set_matrix(Some(self.matrix.clone()));
        if let Topology::Regions { loss } = self.topology {
            for &other in (0..3).filter(|other| *other != zone).flat_map(|other| &self.zones[other]) {
                network.link_mut(machine, other).loss = loss;
                network.link_mut(other, machine).loss = loss;
            }
        }
    }

    /// Sends the traffic of all machines so far through the narrow link, if there is one. A route cannot grow, so this
    /// replaces the link.
    pub(crate) fn share_border(&mut self, network: &mut Network) {
        if self.topology != Topology::Narrow {
            return;
        }
        for link in self.shared_links.drain(..) {
            network.lift(link);
        }
        let [east, west, _] = &self.zones;
        for route in [Route::between(east, west), Route::between(west, east)] {
            self.shared_links.push(network.impose(route, Fault::SharedLink(NARROW)));
        }
    }
}

const NARROW: Bandwidth = Bandwidth { rate: 31_250, queue: 6_250 };
