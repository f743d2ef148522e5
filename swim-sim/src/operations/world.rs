//! The world that each seed stands for: a set-up, a network, a load, and what happens to them.

use core::fmt::Debug;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::absence::Absence;
use super::clocks::{self, Clocks};
use super::everyday::Routine;
use super::ledger::{Report, report};
use super::load::Trouble;
use super::operator::Operator;
use super::reader::Reader;
use super::script::{pick, place, step};
use super::spells::{self, Spell};
use super::transfer::Transfer;
use super::{Back, Broken, Checked, Fault, RULES, Script, Step, Stop, Traffic};
use crate::rng::Rng;
use crate::shrink::{drop_steps, panic_text};
use crate::{ms, secs};

/// An operator's script together with its surroundings. Later versions may draw another world from the same seed,
/// so keep a world as [JSON](Self::to_json).
///
/// ```
/// let report = swim_sim::operations::World::generate(21).run();
/// assert!(report.applied["event-order"] > 0);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct World {
    /// Its steps are in `scenes`.
    pub(super) script: Script,
    pub(super) setting: Setting,
    pub(super) scenes: Vec<(Act, Option<Obstacle>)>,
}

/// The default is that of a bare [`Script`]. A new field must change nothing by default, or saved worlds change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Setting {
    pub(super) is_drawn: bool,
    pub(super) hours: u64,
    pub(super) transport: Transports,
    pub(super) is_wan: bool,
    pub(super) has_key: bool,
    pub(super) topology: Topology,
    pub(super) loss_percent: u8,
    pub(super) start: Start,
    pub(super) call: Call,
    pub(super) has_one_sender: bool,
    pub(super) reader: Reader,
    /// Whether the second reader has the policy of the agent's handlers.
    pub(super) is_reader_a_handler: bool,
    /// Whether a pause is a suspend, which stops the machine's clock and its network.
    pub(super) suspends: bool,
    /// Whether a suspend stops the time of day as well.
    pub(super) freezes: bool,
    /// Whether the snapshots are from a cluster that has begun on Serf's wire.
    pub(super) is_from_serf: bool,
    /// Whether a member that comes back at a new address brings its snapshot.
    pub(super) moves_disks: bool,
    /// Whether the last event of a member that retires follows a burst.
    pub(super) ends_with_burst: bool,
    pub(super) unequal: Unequal,
    /// Whether more than seven members may take part in the election.
    pub(super) all_vote: bool,
    /// Whether a narrow link or steady loss excuses a late result. Otherwise, every time bound is strict.
    pub(super) excuses_lateness: bool,
    /// Whether [`Unequal::Tolerance`] leaves those bounds as they are that do not depend on the tolerance.
    pub(super) has_tight_bounds: bool,
    /// Whether members also send queries that name their receivers.
    pub(super) asks_by_name: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) clocks: Option<Clocks>,
}

/// In what every third machine differs from the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Unequal {
    #[default]
    Nothing,
    Tolerance,
    Preset,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Transports {
    #[default]
    Udp,
    Tcp,
    Mixed,
    /// No seed draws this: see [`World::without_tcp`].
    UdpOnly,
}

impl Transports {
    /// Whether all packets normally travel as datagrams, so that none waits for TCP.
    pub(super) const fn has_only_datagrams(self) -> bool {
        matches!(self, Self::Udp | Self::UdpOnly)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Topology {
    #[default]
    Flat,
    /// Two zones, 30 ms apart.
    Zones,
    /// The same, and they share a narrow link.
    NarrowBorder,
    /// Three zones, 1 ms apart.
    NearZones,
}

/// How a process finds its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Start {
    #[default]
    Seeds,
    /// A process that has a snapshot is given no seeds for its first minute.
    Snapshot,
    Both,
}

/// What a program calls right after its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Call {
    #[default]
    Nothing,
    Join,
    JoinSeeds,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Act {
    Step(Step),
    /// The first zone, or half of a flat network, is cut off from the rest.
    ZoneCut(Duration),
    /// The same, but the member in this place reaches both.
    Bridge(usize, Duration),
    /// A member is cut off, and is restarted before that ends.
    CutRestart(usize),
    /// Nothing happens.
    Wait(Duration),
    UnderLoad(Trouble),
    Spells(Vec<Spell>),
    Routine(Routine),
    /// The member in this place misses events, and comes back.
    Absence(usize, Absence),
    /// The member in this place sends an event while it is cut off, after all others have been replaced.
    Offline(usize),
    /// The member in this place needs much data, and has a narrow link.
    Transfer(usize, Transfer),
    /// The first zone, or half of a flat network, is behind a link whose queues hold this time. The link fails briefly.
    LongQueue(Duration),
}

/// A fault of the network that overlaps with an act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Obstacle {
    UdpBlocked,
    TcpBlocked,
    TcpRejected,
    Mtu,
    PacketRate,
    Sidecar,
    OtherSource,
    BehindNat,
}

/// Draws without replacement among the seeds of one scale, so that even the rare scales meet every value.
struct Dealer {
    scale: u64,
    round: u64,
    dimension: u64,
    /// By dimension: all values, and those that were drawn.
    values: BTreeMap<&'static str, [BTreeSet<String>; 2]>,
}

impl Dealer {
    fn deal<T: Copy + Debug>(&mut self, name: &'static str, deck: &[T]) -> T {
        self.dimension += 1;
        let len = deck.len() as u64;
        let mut rng = Rng::new((self.round / len) << 16 | self.dimension << 8 | self.scale);
        let value = deck[((self.round + rng.below(len)) % len) as usize];
        self.note(name, deck, value)
    }

    fn note<T: Copy + Debug>(&mut self, name: &'static str, deck: &[T], value: T) -> T {
        let [all, drawn] = self.values.entry(name).or_default();
        let text = |value: &T| format!("{name}={value:?}").replace('"', "");
        all.extend(deck.iter().map(text));
        drawn.insert(text(&value));
        value
    }

    fn pairs(&self, which: usize) -> BTreeSet<String> {
        let values = || self.values.iter().flat_map(|(name, sets)| sets[which].iter().map(move |value| (name, value)));
        values().flat_map(|a| values().filter(move |b| a.0 < b.0).map(move |b| format!("{} {}", a.1, b.1))).collect()
    }
}

impl World {
    /// The world of this seed.
    pub fn generate(seed: u64) -> Self {
        Self::draw(seed).0
    }

    /// For `swarm --udp-only`: the same world, but all members use that transport.
    #[doc(hidden)]
    #[must_use]
    pub fn without_tcp(mut self) -> Self {
        self.setting.transport = Transports::UdpOnly;
        for (_, obstacle) in &mut self.scenes {
            // That would be a partition, and not a fault that the members can work around.
            obstacle.take_if(|obstacle| *obstacle == Obstacle::UdpBlocked);
        }
        self
    }

    /// The names of the rules that are checked: [`RULES`], and more. `docs/reference/rules.md` describes each.
    pub fn rules() -> impl Iterator<Item = &'static str> {
        RULES.into_iter().chain([
            "true-failed",
            "true-isolated",
            "true-conflict",
            "true-missed",
            "idle-again",
            "reader-once",
            "jam-ends",
            "transfer-ends",
            "has-leader",
            "quick-catch-up",
            "quick-events",
            "quick-values",
            "quick-leave",
            "query-once",
        ])
    }

    /// Each pair of values that can occur together, and whether it does in the world of one of these seeds.
    pub fn coverage(seeds: impl IntoIterator<Item = u64>) -> BTreeMap<String, bool> {
        let mut pairs: BTreeMap<_, _> = Self::draw(0).1.pairs(0).into_iter().map(|pair| (pair, false)).collect();
        pairs.extend(seeds.into_iter().flat_map(|seed| Self::draw(seed).1.pairs(1)).map(|pair| (pair, true)));
        pairs
    }

    /// Starts the cluster, and plays all that happens to it.
    pub fn run(&self) -> Report {
        report(|| self.play())
    }

    /// Whether the world has a narrow link or steady loss, so that it may miss a time bound. One in 200 such worlds may.
    pub fn may_be_late(&self) -> bool {
        let is_narrow = |act: &Act| matches!(act, Act::UnderLoad(trouble) if trouble.has_narrow_link(self.setting));
        self.setting.grace(self.scenes.iter().any(|(act, _)| is_narrow(act))) > 1
    }

    /// Drops each step, and each part of the surroundings, without which `rule` is still broken.
    #[must_use]
    pub fn shrink(mut self, rule: &str) -> Self {
        let breaks = |world: &Self| world.run().broken.iter().any(|broken| broken.rule == rule);
        drop_steps(self.scenes.clone(), |scenes| {
            let shorter = Self { scenes, ..self.clone() };
            breaks(&shorter).then(|| self = shorter).is_some()
        });
        for simplify in SIMPLIFICATIONS {
            let mut simpler = self.clone();
            simplify(&mut simpler);
            if simpler != self && breaks(&simpler) {
                self = simpler;
            }
        }
        self
    }

    pub(super) fn around(script: &Script) -> Self {
        let scenes = script.steps.iter().map(|step| (Act::Step(step.clone()), None)).collect();
        Self { script: script.clone(), setting: Setting::default(), scenes }
    }

    pub(super) fn play(&self) -> Checked {
        let run = || crate::run(self.script.seed, async |sim| Operator::new(sim, self).play().await);
        std::panic::catch_unwind(run).unwrap_or_else(|panic| Err(Broken { rule: "panic", seen: panic_text(&*panic) }))
    }

    fn draw(seed: u64) -> (Self, Dealer) {
        use Obstacle::{BehindNat, Mtu, OtherSource, PacketRate, Sidecar, TcpBlocked, TcpRejected, UdpBlocked};
        let rng = &mut Rng::new(seed);
        let mut dealer = Dealer { scale: seed % 200, round: seed / 200, dimension: 0, values: BTreeMap::new() };
        let (_, scale, sizes, hours) = SCALES.iter().rfind(|it| it.0 <= dealer.scale).expect("the first is 0").clone();
        dealer.note("scale", &SCALES.map(|it| it.1), scale);
        let members = place(rng, sizes);
        let seeds = pick(rng, &[1, 2, 3]).min(members - 1);
        let mut setting = Setting {
            is_drawn: true,
            hours,
            transport: dealer.deal("transport", &[Transports::Udp, Transports::Tcp, Transports::Mixed]),
            is_wan: dealer.deal("wan", &[false, false, true]),
            has_key: dealer.deal("key", &[false, true]),
            topology: dealer
                .deal("topology", &[Topology::Flat, Topology::Zones, Topology::NarrowBorder, Topology::NearZones]),
            loss_percent: dealer.deal("loss", &[0, 0, 1, 5]),
            start: dealer.deal("start", &[Start::Seeds, Start::Snapshot, Start::Both]),
            call: dealer.deal("call", &[Call::Nothing, Call::Join, Call::JoinSeeds]),
            has_one_sender: dealer.deal("one-sender", &[false, false, true]),
            reader: dealer.deal("reader", &[Reader::None, Reader::Late, Reader::Slow]),
            suspends: dealer.deal("suspends", &[false, true]),
            moves_disks: dealer.deal("moves-disks", &[false, true]),
            ends_with_burst: dealer.deal("last-burst", &[false, true]),
            unequal: dealer.deal(
                "unequal",
                &[Unequal::Nothing, Unequal::Nothing, Unequal::Nothing, Unequal::Tolerance, Unequal::Preset],
            ),
            all_vote: true,
            excuses_lateness: true,
            has_tight_bounds: true,
            asks_by_name: true,
            ..Setting::default()
        };
        let every = dealer.deal("event-every", &[None, Some(secs(1)), Some(ms(20)), Some(ms(1))]);
        let is_forgetful = rng.chance(0.15);
        let script = Script {
            seed,
            members,
            seeds,
            snapshots: setting.start != Start::Seeds,
            coalescing: dealer.deal("coalescing", &[false, false, true]),
            election: dealer.deal("election", &[false, false, false, true]),
            traffic: every.map(|every| Traffic { every, count: (6000 / members as u64).min(600), is_forgetful }),
            steps: Vec::new(),
        };
        let obstacles = [UdpBlocked, TcpBlocked, TcpRejected, Mtu, PacketRate, Sidecar, OtherSource, BehindNat];
        let mut scenes = Vec::new();
        for obstacle in [None, Some(dealer.deal("obstacle", &obstacles))] {
            scenes.push((act(dealer.deal("act", &ACTS), rng, &script), obstacle));
        }
        scenes.swap(0, place(rng, 0..2));
        if dealer.deal("spells", &[false, false, true]) {
            scenes.push((Act::Spells(spells::draw(rng, members)), None));
        }
        let trouble = match dealer.deal("load", &["none", "none", "none", "outage", "slow-member"]) {
            "outage" => Some(Trouble::Outage(secs(pick(rng, &[3, 10, 30])))),
            "slow-member" => Some(Trouble::SlowMember(place(rng, 0..members))),
            _ => None,
        };
        scenes.extend(trouble.map(|trouble| (Act::UnderLoad(trouble), None)));
        if hours > 0 {
            let (time, any) = (secs(hours * 3600), place(rng, 0..members));
            let (fault, meanwhile) =
                pick(rng, &[(Fault::Cut, None), (Fault::Pause, Some(((any + 1) % members, Stop::Leave)))]);
            let outage = Act::Step(Step::Outage(any, fault, time, meanwhile));
            scenes.insert(1, (if rng.chance(0.5) { outage } else { Act::Wait(time) }, None));
            let restart = Step::Restart(0..1, Stop::Shutdown, ms(0), pick(rng, &[Back::Same, Back::Empty]));
            let last = [Act::Step(restart), Act::Step(Step::Retire(members - 1)), Act::Wait(secs(2 * 3600))];
            scenes.extend(last.map(|act| (act, None)));
        }
        // A lease needs a clock that runs.
        setting.freezes = dealer.deal("freezes", &[false, true]) && !script.election;
        setting.is_from_serf = dealer.deal("from-serf", &[false, false, true]) && script.snapshots;
        let absences =
            [None, Some(Absence::FrozenInDeploy), Some(Absence::Stopped), Some(Absence::Frozen), Some(Absence::CutOff)];
        if let Some(absence) = dealer.deal("absence", &absences).filter(|it| it.suits(&script)) {
            scenes.insert(0, (Act::Absence(seed as usize % members, absence), None));
        }
        let mut world = Self { script, setting, scenes };
        let sign = dealer.deal("clocks", &[0, 0, 0, 1, -1]);
        let error = sign * dealer.deal("clock-error", &clocks::ERRORS);
        let are_corrected = dealer.deal("clock-steps", &[false, true]);
        if error != 0 {
            world.set_clocks(Clocks { error, are_corrected });
        }
        let transfer = dealer.deal("transfer", &[None, None, None, Some(Transfer::Values), Some(Transfer::State)]);
        // It comes last, because its data would stretch the bounds of later acts.
        let transfer = transfer.filter(|_| members <= 12).map(|it| Act::Transfer(seed as usize % members, it));
        world.scenes.extend(transfer.map(|act| (act, None)));
        let queue = dealer.deal("long-queue", &[None, None, None, None, Some(secs(2)), Some(secs(4))]);
        world.scenes.extend(queue.map(|queue| (Act::LongQueue(queue), None)));
        world.setting.is_reader_a_handler = dealer.deal("handler", &[false, true]);
        if EVERYDAY.contains(&dealer.scale) {
            world.make_everyday(rng);
            // It no longer has all the values that were dealt.
            dealer.values.clear();
        }
        if world.setting.is_everyday() {
            let routines = Routine::draw(rng, world.script.members);
            world.scenes.extend(routines.map(|routine| (Act::Routine(routine), None)));
        }
        (world, dealer)
    }

    /// Also adds the scenes in which a wrong clock looks most like a pause: members meet that do not know each other.
    fn set_clocks(&mut self, clocks: Clocks) {
        let Script { members, seeds, election, .. } = self.script;
        // The rule `token-grows` demands right clocks.
        if election {
            return;
        }
        self.setting.clocks = Some(clocks);
        if members <= 6 {
            let new_seeds = Step::Restart(0..seeds, Stop::Leave, secs(1), Back::Empty);
            self.scenes.insert(0, (Act::Offline(members - 1), None));
            self.scenes.push((Act::Step(new_seeds), None));
        }
    }

    /// Large zones on fast links are what most clusters have, but the decks would seldom deal them.
    fn make_everyday(&mut self, rng: &mut Rng) {
        self.script.members = pick(rng, &[30, 60, 90]);
        self.script.traffic = None;
        self.setting.topology = Topology::NearZones;
        self.setting.loss_percent = 0;
        self.setting.is_wan = false;
        self.setting.unequal = pick(rng, &[Unequal::Nothing, Unequal::Nothing, Unequal::Tolerance]);
        self.scenes.clear();
    }
}

fn act(kind: &str, rng: &mut Rng, &Script { members, seeds, .. }: &Script) -> Act {
    match kind {
        "zone-cut" if rng.chance(0.3) => Act::Bridge(place(rng, 0..members), secs(pick(rng, &[10, 30]))),
        "zone-cut" => Act::ZoneCut(secs(pick(rng, &[2, 5, 10, 60]))),
        "cut-restart" => Act::CutRestart(place(rng, 0..members)),
        "retire" => Act::Step(Step::Retire(place(rng, 0..members))),
        "deploy" => {
            let (first, stop) = (place(rng, 0..members - members / 3), pick(rng, &[Stop::Shutdown, Stop::Leave]));
            let back = pick(rng, &[Back::Same, Back::Same, Back::Empty, Back::NewAddress]);
            Act::Step(Step::Restart(first..first + members / 3, stop, secs(pick(rng, &[1, 4, 10])), back))
        }
        _ => loop {
            let step = step(rng, members, seeds);
            let drawn = match step {
                Step::Restart(..) | Step::RestartWithNewcomer(..) => "restart",
                Step::Roll(..) => "roll",
                Step::Move(..) | Step::Stranger(..) => "other-cluster",
                Step::Outage(..) => "outage",
                Step::Join(_) => "join",
                Step::Talk(_) | Step::Retire(_) => "talk",
            };
            if drawn == kind {
                break Act::Step(step);
            }
        },
    }
}

const SIMPLIFICATIONS: &[fn(&mut World)] = &[
    |world| world.scenes.iter_mut().for_each(|scene| scene.1 = None),
    |world| world.script.traffic = None,
    |world| world.script.election = false,
    |world| world.script.coalescing = false,
    |world| world.setting.transport = Transports::Udp,
    |world| world.setting.topology = Topology::Flat,
    |world| world.setting.loss_percent = 0,
    |world| world.setting.is_wan = false,
    |world| world.setting.has_key = false,
    |world| world.setting.call = Call::Nothing,
    |world| world.setting.reader = Reader::None,
    |world| world.setting.is_reader_a_handler = false,
    |world| world.setting.suspends = false,
    |world| world.setting.clocks = None,
    |world| world.setting.freezes = false,
    |world| world.setting.is_from_serf = false,
    |world| world.setting.moves_disks = false,
    |world| world.setting.ends_with_burst = false,
    |world| world.setting.asks_by_name = false,
    |world| world.setting.unequal = Unequal::Nothing,
];

const ACTS: [&str; 10] =
    ["restart", "roll", "deploy", "other-cluster", "outage", "zone-cut", "cut-restart", "join", "talk", "retire"];

/// Which of each 200 seeds are everyday clusters, in place of small ones.
const EVERYDAY: [u64; 5] = [9, 37, 65, 93, 121];

/// From which of each 200 seeds on a scale applies, its name, its numbers of members, and the hours that pass.
const SCALES: [(u64, &str, core::ops::Range<usize>, u64); 8] = [
    (0, "3-6", 3..7, 0),
    (140, "7-12", 7..13, 0),
    (188, "33-40", 33..41, 0),
    (191, "30", 30..31, 0),
    (194, "100", 100..101, 0),
    (195, "2h", 3..6, 2),
    (198, "25h", 3..4, 25),
    (199, "49h", 3..4, 49),
];
