//! Generates plans with faults of the network from seeds.

use super::{NetworkAct, NetworkPlan, NetworkStep, Scope};
use crate::plan::{Act, Plan, Preset};
use crate::rng::Rng;
use crate::world::Interruption;

impl NetworkPlan {
    /// The plan for a seed. Of all plans, 98 % have 3 to 8 nodes, and the others 32.
    pub fn generate(seed: u64) -> Self {
        let is_large = Rng::new(seed ^ SIZES).below(50) == 0;
        Self::generate_for(seed, if is_large { 32 } else { 3 + (seed % 6) as u32 })
    }

    /// The plan for this seed with the given number of nodes.
    ///
    /// A quarter of the plans add one to three faults of the network to the seed's ordinary plan. The others use the
    /// native wire format and keep only the commands and crashes of that plan, so that more rules apply.
    pub fn generate_for(seed: u64, nodes: u32) -> Self {
        let mut rng = Rng::new(seed ^ DOMAIN);
        Self::draw(Plan::generate_for(seed, nodes), &mut |bound| rng.below(bound))
    }

    /// Adds faults of the network to `plan`. Each call of `below` makes a choice: a number below its argument.
    pub(crate) fn draw(mut plan: Plan, below: &mut dyn FnMut(u64) -> u64) -> Self {
        if below(4) > 0 {
            (plan.setting.serf_wire, plan.setting.mixed) = (false, false);
            let is_kept =
                |act: &Act| matches!(act, Act::Crash { .. }) || !(act.harms() || matches!(act, Act::Tenant { .. }));
            plan.steps.retain(|step| is_kept(&step.what));
        }
        let slowness = if plan.setting.preset == Preset::Wan { 5 } else { 1 };
        let mut draw = Draw { below, nodes: plan.nodes, steps: Vec::new() };
        for _ in 0..=draw.below(3) {
            let (at, lasts) = (draw.below(120_000), slowness * (20_000 + draw.below(100_000)));
            draw.fault(at, lasts);
        }
        if draw.below(3) == 0 {
            draw.interference();
        }
        if plan.setting.serf_wire {
            // Serf's full state exchanges carry all recent events, so after a flood they always exceed the budget.
            draw.steps.retain(|step| !matches!(step.what, NetworkAct::Flood { .. }));
        }
        draw.steps.sort_by_key(|step| step.at);
        Self { plan, network: draw.steps }
    }
}

struct Draw<'a> {
    below: &'a mut dyn FnMut(u64) -> u64,
    nodes: u32,
    steps: Vec<NetworkStep>,
}

impl Draw<'_> {
    fn below(&mut self, bound: u64) -> u64 {
        (self.below)(bound)
    }

    fn fault(&mut self, at: u64, lasts: u64) {
        let (on, node) = (self.scope(), self.node());
        let what = match self.below(16) {
            0..4 => NetworkAct::UdpBlocked { on },
            4 => {
                self.steps.push(NetworkStep { at, lasts, what: NetworkAct::Sidecars });
                NetworkAct::UdpBlocked { on: Scope::All }
            }
            5..8 => NetworkAct::Mtu { on, bytes: [576, 1000, 1200, 1280][self.below(4) as usize] },
            8 | 9 => NetworkAct::TcpBlocked { on },
            10 | 11 => NetworkAct::OtherSource { node },
            12 => NetworkAct::BehindNat { node },
            13 | 14 => {
                let on = if self.below(2) == 0 { Scope::OutOf(node) } else { Scope::Towards(node) };
                NetworkAct::PacketRate { on, per_second: 25 << self.below(3) }
            }
            _ => {
                let group = (1..=self.nodes).filter(|_| self.below(2) == 0).collect();
                let rate = 16_000 << self.below(4);
                NetworkAct::Border { group, rate, queue: (rate / 10).max(3000) }
            }
        };
        let is_limit = matches!(what, NetworkAct::PacketRate { .. } | NetworkAct::Border { .. });
        self.steps.push(NetworkStep { at, lasts, what });
        if is_limit || self.below(3) == 0 {
            let node = if self.below(2) == 0 { node } else { self.node() };
            let what = NetworkAct::Flood { node, per_second: 10 << self.below(4) };
            let (at, lasts) = (at + self.below(5000), 2000 + self.below(13_000));
            self.steps.push(NetworkStep { at, lasts, what });
        }
    }

    /// What looks like a crash on a connection.
    fn interference(&mut self) {
        let (at, lasts, node) = (self.below(120_000), 100 + self.below(20_000), self.node());
        if self.below(2) == 0 {
            self.steps.push(NetworkStep { at, lasts, what: NetworkAct::TcpRejected { on: Scope::Towards(node) } });
        }
        let how = [Interruption::Reset, Interruption::Close, Interruption::Forget][self.below(3) as usize];
        self.steps.push(NetworkStep { at, lasts, what: NetworkAct::Interrupt { node, how } });
    }

    fn scope(&mut self) -> Scope {
        match self.below(7) {
            0..3 => Scope::All,
            3 => Scope::Node(self.node()),
            4 => Scope::OutOf(self.node()),
            5 => Scope::Towards(self.node()),
            _ => Scope::Pair(self.node(), self.node()),
        }
    }

    fn node(&mut self) -> u32 {
        1 + self.below(self.nodes.into()) as u32
    }
}

/// Combined with the seed by XOR, so that the faults and the size do not use the random numbers of the ordinary plan.
const DOMAIN: u64 = 0x6e65_7477_6f72_6b73;
const SIZES: u64 = 0x6e65_7473_697a_6573;
