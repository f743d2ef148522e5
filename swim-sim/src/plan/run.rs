//! Runs a plan: all nodes join, the steps happen, all faults end, and the cluster must recover.

mod delivery_check;
mod network_steps;
mod nodes;
mod steps;

use core::cell::{Cell, RefCell};
use core::net::{IpAddr, SocketAddr};
use core::panic::AssertUnwindSafe;
use core::time::Duration;
use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::rc::Rc;

use swim_core::ids::CommandId;
use swim_core::serf::config::Life;
use swim_core::serf::user_event::UserEvent;
use swim_core::wire::keyring::Key;
use swim_core::{Config, Instant, wire};

use self::network_steps::{NetworkSteps, Phase};
use self::nodes::PORT;
use super::network::NetworkStep;
use super::{Act, Plan, PlanError, Preset, Step};
use crate::checks::{Checks, Cluster, Running, Violation};
use crate::network::Latency;
use crate::rng::Rng;
use crate::shrink::panic_text;
use crate::world::{HostId, World};

/// The result of a run in which no rule was broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// A hash of everything that was sent and of all events.
    pub digest: u64,
    /// Length of the run in virtual time.
    pub lasted: Duration,
    /// Datagrams sent.
    pub datagrams: u64,
    /// Time from the end of the last fault until all nodes agreed on the members. The time that nodes get for joining
    /// again (`JOINING`) is not included.
    pub settled_in: Duration,
    /// Bytes per second that a node sent on average after the cluster had recovered, while nothing happened.
    pub quiet_rate: u64,
}

/// Why a run failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Failure {
    /// The plan cannot be run.
    #[error(transparent)]
    Plan(PlanError),
    /// A rule was broken.
    #[error("{0}")]
    Rule(Violation),
}

impl Plan {
    /// Runs the plan with all checkers.
    ///
    /// # Errors
    ///
    /// The first broken rule, or the reason why the plan cannot be run.
    pub fn run(&self) -> Result<Outcome, Failure> {
        self.check().map_err(Failure::Plan)?;
        self.run_on(None)
    }

    /// Runs the plan twice and checks that both runs are the same, byte for byte.
    ///
    /// # Errors
    ///
    /// As for [`Plan::run`].
    pub fn run_twice(&self) -> Result<Outcome, Failure> {
        same(self.run()?, self.run()?).map_err(Failure::Rule)
    }

    /// Runs a plan that has been checked, with the steps of a `NetworkPlan` if it is part of one.
    pub(super) fn run_on(&self, network: Option<&[NetworkStep]>) -> Result<Outcome, Failure> {
        let checks = Rc::new(RefCell::new(Checks::new(self.nodes)));
        let network = network.map(|steps| NetworkSteps::new(self, steps)).unwrap_or_default();
        guarded(&checks, || Stage { network, ..Stage::new(self, Rc::clone(&checks)) }.play()).map_err(Failure::Rule)
    }

    fn config(&self, number: u32, address: SocketAddr) -> Config {
        let name = format!("n{number}");
        let name = name.as_str();
        let mut config = match self.setting.preset {
            Preset::Lan => Config::lan(name, address),
            Preset::Wan => Config::wan(name, address),
            Preset::Local => Config::local(name, address),
        };
        if self.setting.serf_wire {
            config.wire = wire::Config::serf();
        }
        if self.setting.sealed {
            let key = Key::new(&[7; 32]).expect("32 bytes are a key");
            config.wire.keyring.add(key).expect("there is room for the first");
        }
        config.serf.snapshot = true;
        config.serf.value_size_limit = 32 << 10;
        config.tags.insert("role", "sim");
        if self.setting.mixed {
            // These settings depend only on the seed and the node's number, so that removing other nodes from the plan
            // does not change them.
            let mut rng = Rng::new(self.seed ^ u64::from(number) << 32);
            let mut one_in = |n| rng.below(n) == 0;
            config.wire.compression ^= one_in(3);
            config.serf.coordinates = !one_in(4);
            config.serf.protocol = if one_in(3) { 4 } else { 5 };
            config.swim.nacks = !one_in(4);
            config.swim.buddy = !one_in(4);
            config.swim.stream_probes = !one_in(4);
            config.swim.indirect_checks = if one_in(3) { 1 } else { 3 };
            config.swim.gossip_nodes = if one_in(3) { 2 } else { 3 };
            if one_in(4) {
                config.swim.probe_interval = config.swim.probe_interval * 3 / 2;
            }
            if self.seed % 2 == 1 {
                config.zone = [None, Some("a"), Some("b"), Some("c")][rng.below(4) as usize].map(String::from);
            }
        }
        if self.setting.serf_wire && self.nodes > LZW_NODES_MAX {
            config.wire.compression = false;
        }
        config
    }
}

/// Size of the largest cluster that compresses messages with Serf's wire format. In larger clusters, LZW compression
/// would take half of a run's time, and the smaller clusters test it already.
const LZW_NODES_MAX: u32 = 16;

/// Calls `play`, and reports a panic in it as the violation of a rule.
fn guarded(checks: &RefCell<Checks>, play: impl FnOnce() -> Result<Outcome, Violation>) -> Result<Outcome, Violation> {
    // `AssertUnwindSafe` is correct here: after a panic, only the checkers are used, and they still have the state from
    // before the panic.
    catch_unwind(AssertUnwindSafe(play)).unwrap_or_else(|panic| {
        let checks = checks.borrow();
        let rule = if checks.was_looking_inside() { "parts_agree" } else { "no_panic" };
        Err(Violation { rule, at: checks.last_step(), what: panic_text(&*panic) })
    })
}

pub(super) fn same(first: Outcome, second: Outcome) -> Result<Outcome, Violation> {
    if first == second {
        return Ok(first);
    }
    let what = format!("the first run: {first:?}; the second: {second:?}");
    Err(Violation { rule: "same_seed_same_hash", at: Instant::ZERO + second.lasted, what })
}

struct Stage<'a> {
    plan: &'a Plan,
    network: NetworkSteps<'a>,
    world: World,
    checks: Rc<RefCell<Checks>>,
    /// Indexed by the nodes' numbers, which begin at 1; index 0 is not used.
    nodes: Vec<Name>,
    /// The nodes of the other clusters that `let_address` has started, each with the number of the stopped node whose
    /// address its cluster uses.
    tenants: Vec<(u32, HostId)>,
    /// For each newcomer, its call of `join` that has not ended yet.
    joins: BTreeMap<HostId, Rc<Cell<Option<CommandId>>>>,
    addresses: u32,
    events: u32,
    values: u32,
    /// The moment from which the times of the steps are counted.
    began: Instant,
    /// The steps that are in effect, by index in the plan, with the host that each of them affects.
    active: BTreeMap<usize, Option<HostId>>,
    /// Number of steps so far that may cause failures (`Act::harms`). `harm_until` is when the last of these steps
    /// ends.
    harms: u64,
    harm_until: Instant,
    /// For each crash that all nodes must notice in time: when they must know of it, the number of the crashed node,
    /// and the value of `harms` at the time of the crash. If `harms` has increased since, the crash is not checked,
    /// because another fault may have delayed its detection.
    news: Vec<(Instant, u32, u64)>,
    next_look: Instant,
}

/// Something that happens for the step with this index.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Moment {
    Step { index: usize, begins: bool },
    Network { index: usize, phase: Phase },
}

/// The processes that run, or have run, under one node name.
#[derive(Clone, Debug)]
struct Name {
    /// The running processes. An impostor (another process with the same name) comes after the first one.
    running: Vec<HostId>,
    last: Option<HostId>,
    address: SocketAddr,
    frozen_until: Instant,
    /// Whether the node was restarted, or an impostor has taken its place. If so, this node and the other nodes may not
    /// know each other.
    lost: bool,
}

impl<'a> Stage<'a> {
    fn new(plan: &'a Plan, checks: Rc<RefCell<Checks>>) -> Self {
        let mut world = World::new(plan.seed, plan.latency());
        world.set_keeping(false);
        world.watch(Rc::clone(&checks));
        let nobody = Name {
            running: Vec::new(),
            last: None,
            address: SocketAddr::new(IpAddr::from([0, 0, 0, 0]), PORT),
            frozen_until: Instant::ZERO,
            lost: false,
        };
        Self {
            plan,
            network: NetworkSteps::default(),
            world,
            checks,
            nodes: vec![nobody; plan.nodes as usize + 1],
            tenants: Vec::new(),
            joins: BTreeMap::new(),
            addresses: 0,
            events: 0,
            values: 0,
            began: Instant::ZERO,
            active: BTreeMap::new(),
            harms: 0,
            harm_until: Instant::ZERO,
            news: Vec::new(),
            next_look: Instant::ZERO,
        }
    }

    fn play(mut self) -> Result<Outcome, Violation> {
        self.meet()?;
        self.befall()?;
        let settled_in = self.recover()?;
        self.deliver_floods()?;
        self.tell_all()?;
        self.until_paths_recover()?;
        let quiet_rate = self.be_quiet()?;
        let mut digest = crate::digest::Digest::default();
        digest.add_word(self.world.digest());
        digest.add_word(self.checks.borrow().digest());
        Ok(Outcome {
            digest: digest.value(),
            lasted: self.world.now() - Instant::ZERO,
            datagrams: self.world.datagrams_sent(),
            settled_in,
            quiet_rate,
        })
    }

    fn meet(&mut self) -> Result<(), Violation> {
        for number in 1..=self.plan.nodes {
            let address = self.fresh_address();
            self.start(number, address, &[]);
            self.run_for(if self.plan.nodes > 100 { 5 } else { 20 })?;
        }
        self.checks.borrow_mut().set_calm(Some(Instant::ZERO));
        self.until_agreed(self.scaled(MEETING_MAX))?;
        self.began = self.world.now();
        Ok(())
    }

    fn befall(&mut self) -> Result<(), Violation> {
        let mut moments: Vec<(u64, Moment)> = Vec::new();
        for (index, Step { at, lasts, .. }) in self.plan.steps.iter().enumerate() {
            moments.push((*at, Moment::Step { index, begins: true }));
            if *lasts > 0 {
                moments.push((at + lasts, Moment::Step { index, begins: false }));
            }
        }
        let network = self.network_moments().into_iter();
        moments.extend(network.map(|(at, index, phase)| (at, Moment::Network { index, phase })));
        moments.sort_unstable();
        for (at, moment) in moments {
            self.run_to(self.began + Duration::from_millis(at))?;
            match moment {
                Moment::Step { index, begins: true } => self.begin(index),
                Moment::Step { index, begins: false } => self.end(index),
                Moment::Network { index, phase } => self.network_step(index, phase)?,
            }
        }
        Ok(())
    }

    /// Ends all faults and waits until all nodes have found each other.
    fn recover(&mut self) -> Result<Duration, Violation> {
        self.world.network_mut().heal();
        (1..=self.plan.nodes).for_each(|number| self.take_address_back(number));
        let joins = |Step { at, what, .. }: &Step| matches!(what, Act::Join { .. }).then_some(*at);
        let mut last_join =
            self.plan.steps.iter().filter_map(joins).max().map(|at| self.began + Duration::from_millis(at));
        if self.plan.setting.seeds {
            self.look_up_seeds();
        } else {
            self.rejoin();
            last_join = Some(self.world.now());
        }
        if let Some(last) = last_join {
            // Wait until the last join has ended, because a joining node misses user events that are sent before or
            // during its join.
            self.run_to(last + JOINING)?;
        }
        let settled_in = self.until_agreed(self.scaled(SETTLING_MAX))?;
        if self.plan.steps.iter().any(|step| matches!(step.what, Act::Impostor { .. })) {
            // When two processes claim a name, each asks the other members which of the two owns it. If there are no
            // other members, both give up the name, one after the other. Wait until this has happened and all nodes
            // agree again.
            self.run_for(self.scaled(ASKING).as_millis() as u64)?;
            self.until_agreed(self.scaled(SETTLING_MAX))?;
        }
        Ok(settled_in)
    }

    /// Lets time pass without faults, and checks that the nodes send little.
    fn be_quiet(&mut self) -> Result<u64, Violation> {
        if self.cluster().len() == 1 {
            // Nobody takes a last survivor's gossip, so it goes on telling the dead, until it gives them up.
            self.run_to(self.world.now() + self.scaled(GOSSIP_TO_THE_DEAD))?;
        } else {
            self.until_gossip_ends()?;
        }
        let (began, sent) = (self.world.now(), self.cluster().bytes_sent());
        let end = (self.began + Duration::from_secs(self.plan.seconds.into())).max(began + self.scaled(QUIET_MIN));
        self.run_to(began + self.scaled(QUIET_MIN) / 2)?;
        let compared = self.comparisons();
        self.run_to(end)?;
        let again = self.comparisons().saturating_sub(compared);
        // Nodes compare what they know if their digests differ. A few such comparisons are normal: nodes do not add a
        // new user event to their digests at the same moment, so the digests may differ for a short time.
        if again > 1 + u64::from(self.plan.nodes) / 4 {
            return self.fail("repairs_end", format!("{again} comparisons, though nothing has happened"));
        }
        let cluster = self.cluster();
        let Some(bytes) = cluster.bytes_sent().checked_sub(sent) else {
            return self.fail("one_name_one_node", "a process ended while nothing happened".into());
        };
        let nodes = cluster.len();
        if let Some((rule, what)) = cluster.disagreement() {
            return self.fail(rule, what);
        }
        let time = end - began;
        self.checks.borrow_mut().budget(end, bytes, nodes, time, self.budget());
        self.look_at_all();
        self.world.check();
        self.violation()?;
        Ok((bytes as f64 / (nodes.max(1) as f64 * time.as_secs_f64())) as u64)
    }

    /// Whether all earlier steps that may cause failures have ended, and their effects are over. Steps that begin at
    /// `now` or later do not count, because `crash` calls this method for a crash that happens at `now`.
    fn harms_are_over(&self, now: Instant) -> bool {
        let time = |millis| self.began + Duration::from_millis(millis);
        self.harmful_steps().all(|(begin, end)| time(begin) >= now || time(end) + self.scaled(GRACE) <= now)
    }

    /// Start and end, in milliseconds, of all steps that may cause failures.
    fn harmful_steps(&self) -> impl Iterator<Item = (u64, u64)> {
        let harmful = self.plan.steps.iter().filter(|step| step.what.harms());
        harmful.map(|step| (step.at, step.at + step.lasts)).chain(self.network.harms())
    }

    fn user_event(&mut self, host: HostId, bytes: usize) -> String {
        self.events += 1;
        let name = format!("e{}", self.events);
        let payload = vec![b'x'; bytes.min(EVENT_BYTES_MAX)];
        let event = UserEvent { name: name.as_bytes(), payload: Some(&payload), coalesce: false };
        self.world.user_event(host, event).expect("it is short");
        name
    }

    fn run_for(&mut self, millis: u64) -> Result<(), Violation> {
        self.run_to(self.world.now() + Duration::from_millis(millis))
    }

    fn run_to(&mut self, until: Instant) -> Result<(), Violation> {
        while self.world.now() < until {
            let next = (self.world.now() + SLICE).min(until);
            self.world.run_to(next);
            self.violation()?;
            self.dismiss();
            self.ask_for_news()?;
            if next >= self.next_look {
                self.next_look = next + if self.plan.nodes > 100 { 4 * LOOK_EVERY } else { LOOK_EVERY };
                self.look_at_all();
                self.violation()?;
            }
        }
        Ok(())
    }

    fn ask_for_news(&mut self) -> Result<(), Violation> {
        let now = self.world.now();
        let harms = self.harms;
        let (due, later): (Vec<_>, Vec<_>) = self.news.iter().partition(|(at, ..)| *at <= now);
        self.news = later;
        for (_, number, harms_then) in due {
            if harms == harms_then
                && self.nodes[number as usize].running.is_empty()
                && let Some(believer) = self.cluster().believer(number)
            {
                return self.fail("completeness", believer);
            }
        }
        Ok(())
    }

    fn until_agreed(&mut self, bound: Duration) -> Result<Duration, Violation> {
        let began = self.world.now();
        loop {
            let twins = self.nodes.iter().position(|name| name.running.len() > 1);
            let wrong = match twins {
                Some(number) => Some(("one_name_one_node", format!("two processes still run as n{number}"))),
                None => self.cluster().disagreement(),
            };
            let now = self.world.now();
            match wrong {
                None => return Ok(now - began),
                Some((rule, what)) if now - began >= bound => return self.fail(rule, what),
                Some(_) => self.run_for(if now - began < Duration::from_secs(10) { 100 } else { 1000 })?,
            }
        }
    }

    fn look_at_all(&mut self) {
        let at = self.world.now();
        for host in self.nodes.iter().flat_map(|name| &name.running) {
            if let Some(node) = self.world.node(*host) {
                self.checks.borrow_mut().look(at, self.world.local_time(*host), *host, node);
            }
        }
    }

    fn violation(&self) -> Result<(), Violation> {
        self.checks.borrow().violation().cloned().map_or(Ok(()), Err)
    }

    fn fail<T>(&self, rule: &'static str, what: String) -> Result<T, Violation> {
        Err(Violation { rule, at: self.world.now(), what })
    }

    fn cluster(&self) -> Cluster<'_> {
        let mut running = Vec::new();
        for (number, name) in (0..).zip(&self.nodes) {
            if let Some(host) = name.running.first()
                && let Some(node) = self.world.node(*host)
                && node.life() == Life::Alive
            {
                running.push(Running { number, address: self.world.address(*host), node });
            }
        }
        Cluster::new(running)
    }

    /// The processes of all running nodes that have not left.
    fn hosts(&self) -> Vec<HostId> {
        self.cluster().numbers().filter_map(|number| self.host(number)).collect()
    }

    fn host(&self, number: u32) -> Option<HostId> {
        self.nodes[number as usize].running.first().copied()
    }

    /// The node's process. `None` while the process is frozen, because its application cannot give commands then.
    fn awake(&self, number: u32) -> Option<HostId> {
        self.host(number).filter(|_| self.nodes[number as usize].frozen_until < self.world.now())
    }

    fn name_of(&self, host: HostId) -> String {
        let number = self.nodes.iter().position(|name| name.running.contains(&host));
        number.map_or_else(|| format!("{host:?}"), |number| format!("n{number}"))
    }

    /// Lengthens a time for the WAN preset, in which everything is slower.
    fn scaled(&self, time: Duration) -> Duration {
        match self.plan.setting.preset {
            Preset::Lan | Preset::Local => time,
            Preset::Wan => time * 5,
        }
    }

    /// The longest time until all nodes know of a crash, with the LAN preset.
    ///
    /// With the native wire format, this is the stall tolerance (how long a node may be silent without being declared
    /// failed) plus up to 10 s for pings and for the confirmations of other nodes. The tolerance is 3 s or, if
    /// `Plan::config` changes the probe interval, the minimum length of a suspicion, up to 6 s × log10(nodes). If a
    /// node is declared failed and comes back several times, each return after the first doubles its tolerance, at most
    /// three times. As an upper bound, each step that may cause failures counts as a return, except the crash itself.
    ///
    /// With Serf's wire format, the worst case is a node whose probe interval is 1.5 s instead of 1 s (see
    /// `Plan::config`). Two rounds of its probes take 3 s for each node in the cluster. At most 50 nodes are counted,
    /// because in larger clusters another node notices the crash sooner. Then follow a suspicion without confirmations,
    /// which takes 36 s × log10(nodes), and up to 20 s of gossip.
    fn completeness(&self) -> Duration {
        let nodes = f64::from(self.plan.nodes.max(10));
        if !self.plan.setting.serf_wire {
            let tolerance = if self.plan.setting.mixed { 6.0 * libm::log10(nodes) } else { 3.0 };
            let returns = self.harmful_steps().count().saturating_sub(2);
            return Duration::from_secs_f64(tolerance * f64::from(1 << returns.min(3)) + 10.0);
        }
        let probes = 3 * self.plan.nodes.min(50);
        Duration::from_secs(u64::from(probes) + 20) + Duration::from_secs_f64(36.0 * libm::log10(nodes))
    }

    /// The most bytes per second that a quiet node may send for its probes and for full state exchanges. The length of
    /// an exchange is proportional to the cluster's size.
    fn budget(&self) -> u64 {
        450 + 12 * u64::from(self.plan.nodes)
    }
}

impl Plan {
    fn latency(&self) -> Latency {
        let lan = Latency::Uniform(Duration::from_micros(200), Duration::from_millis(1));
        self.setting.latency.unwrap_or(lan)
    }
}

/// How often to look for broken rules, and for processes that must be stopped because they have left or lost their
/// name.
const SLICE: Duration = Duration::from_secs(1);
/// How often to check the whole member list of every node. In clusters of more than 100 nodes, this happens a quarter
/// as often.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// How long to wait for the end of a join that a step of the plan, or `Stage::rejoin`, has started.
const JOINING: Duration = Duration::from_secs(15);
/// Maximum time that a node needs to ask the other members who owns its name.
const ASKING: Duration = Duration::from_secs(10);
/// Maximum time from the start of a run until all nodes know each other.
const MEETING_MAX: Duration = Duration::from_mins(2);
/// Maximum time from the end of the last fault until all nodes know each other again. The comment on `SOON` in
/// `tests/it/healing.rs` explains the value.
const SETTLING_MAX: Duration = Duration::from_mins(27);
/// `gossip_to_the_dead_time` of the LAN preset.
const GOSSIP_TO_THE_DEAD: Duration = Duration::from_secs(30);
/// Minimum time over which the traffic of quiet nodes is measured.
const QUIET_MIN: Duration = Duration::from_secs(30);
/// How long after the end of a fault a member may still be suspected or declared failed because of it.
const GRACE: Duration = Duration::from_secs(90);
const EVENT_BYTES_MAX: usize = 400;

#[cfg(test)]
mod tests;
