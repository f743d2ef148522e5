//! The clusters that are measured.

use swim_core::Transport::{self, Tcp, Udp};

use crate::scenes::Scene::{self, *};
use crate::topology::Topology::{self, *};

/// A cluster, its load, and what happens to it.
#[derive(Clone, Copy)]
pub(crate) struct Deployment {
    pub(crate) name: &'static str,
    pub(crate) members: usize,
    pub(crate) topology: Topology,
    /// Whether the members are told their zones, if the topology has any.
    pub(crate) tells_zones: bool,
    pub(crate) transport: Transport,
    /// Events of 100 bytes per second, from random members.
    pub(crate) events: u32,
    /// Changes of a value of 32 bytes per second, at random members.
    pub(crate) values: u32,
    /// How many members take part in an election.
    pub(crate) voters: usize,
    /// They are played in this order, in one simulation.
    pub(crate) scenes: &'static [Scene],
    /// Whether `--quick` plays it.
    pub(crate) is_quick: bool,
}

impl Deployment {
    /// What no protocol could beat.
    pub(crate) fn limits(&self) -> String {
        let way = self.topology.longest_way().as_secs_f64() * 1e3;
        let content = f64::from(self.events) * 0.105 + f64::from(self.values) * 0.036;
        format!("limits: the longest way takes {way:.1} ms, the content {content:.1} kB/s")
    }

    /// Large clusters are played for less time, because a second of theirs costs much.
    pub(crate) fn is_large(&self) -> bool {
        self.members > 500
    }
}

#[rustfmt::skip]
pub(crate) const DEPLOYMENTS: &[Deployment] = &[
    Deployment { name: "lan-3",          members: 3,    voters: 3, scenes: SERVERS, ..QUICK },
    Deployment { name: "lan-5",          members: 5,    scenes: SERVERS, ..QUICK },
    Deployment { name: "az-30",          members: 30,   topology: Zones, scenes: PODS, ..QUICK },
    Deployment { name: "az-30-tcp",      members: 30,   topology: Zones, transport: Tcp, scenes: PODS, ..QUICK },
    Deployment { name: "az-150",         members: 150,  topology: Zones, scenes: PODS, ..USUAL },
    Deployment { name: "az-150-tcp",     members: 150,  topology: Zones, transport: Tcp, scenes: PODS, ..USUAL },
    Deployment { name: "gc-90",          members: 90,   topology: Zones, scenes: PAUSES, ..USUAL },
    Deployment { name: "gc-90-tcp",      members: 90,   topology: Zones, transport: Tcp, scenes: PAUSES, ..USUAL },
    Deployment { name: "busy-30",        members: 30,   topology: Zones, scenes: BUSY, ..USUAL },
    Deployment { name: "busy-30-flat",   members: 30,   topology: Zones, tells_zones: false, scenes: BUSY, ..USUAL },
    Deployment { name: "busy-30-tcp",    members: 30,   topology: Zones, transport: Tcp, scenes: BUSY, ..USUAL },
    Deployment { name: "load-300",       members: 300,  values: 60, scenes: &[Calm, Pause], ..USUAL },
    Deployment { name: "load-1000",      members: 1000, values: 100, scenes: &[Calm], ..USUAL },
    Deployment { name: "cache-30",       members: 30,   topology: Zones, scenes: &[Burst, BurstPause], ..QUICK },
    Deployment { name: "regions-0.1",    members: 60,   topology: Regions { loss: 0.001 }, scenes: REGIONS, ..USUAL },
    Deployment { name: "regions-1",      members: 60,   topology: Regions { loss: 0.01 }, scenes: LOSSY, ..USUAL },
    Deployment { name: "edge-40",        members: 40,   topology: WiFi, events: 2, scenes: DEVICES, ..QUICK },
    Deployment { name: "narrow-30",      members: 30,   topology: Narrow, events: 40, scenes: OUTAGES, ..USUAL },
    Deployment { name: "narrow-100-tcp", members: 100,  topology: Narrow, transport: Tcp, events: 20, scenes: OUTAGES, ..USUAL },
];

const USUAL: Deployment = Deployment {
    name: "",
    members: 30,
    topology: Lan,
    tells_zones: true,
    transport: Udp,
    events: 10,
    values: 5,
    voters: 5,
    scenes: &[],
    is_quick: false,
};
const QUICK: Deployment = Deployment { is_quick: true, ..USUAL };

const SERVERS: &[Scene] = &[Calm, Kill, PowerOff, Restarts, Pause, PauseLeader, KillLeader];
const PODS: &[Scene] = &[Calm, Kill, PowerOff, Deploy, Drain, Autoscale, KillLeader, ZoneBlip, ZoneCut, ZoneDown];
const PAUSES: &[Scene] = &[Pause, PauseImporter, PauseLeader, Hiccups, HiccupsPowerOff];
const BUSY: &[Scene] = &[Busy, BusyPowerOff];
const REGIONS: &[Scene] = &[Calm, Kill, PowerOff, Deploy, ZoneBlip, ZoneCut];
const LOSSY: &[Scene] = &[Calm, Hiccups, PowerOff, Burst];
const DEVICES: &[Scene] = &[Calm, Roam, PowerOff, KillLeader];
const OUTAGES: &[Scene] = &[Calm, ZoneBlip, ZoneCut];
