//! Carries out the steps of a script.

use core::cell::{Cell, RefCell};
use core::ops::Range;
use core::pin::pin;
use core::sync::atomic::{AtomicU64, Ordering};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Instant;
use std::{env, fs, process};

use swim_core::{Codec, Transport};
use swim_driver::{Cluster, Event, Name};

use super::checks::{CRASH_DETECTION, DETECTION, MASS_DETECTION};
use super::observer::{CLUSTER, Launch, Observers, Process, VALUE, program};
use super::world::{Act, Call, Obstacle, Setting, Start, Transports, Unequal, World};
use super::{Back, Broken, Checked, Fault, Script, Step, Stop, forbid, forbid_if};
use crate::network::FaultId;
use crate::rng::Rng;
use crate::{Simulated, Simulation, ms, secs};

pub(super) const OURS: &str = "ours";
const THEIRS: &str = "theirs";
/// When a program that has started with only its snapshot joins its seeds.
pub(super) const LATE_JOIN: Duration = secs(60);

pub(super) struct Operator<'a> {
    pub(super) sim: &'a Simulation,
    pub(super) script: &'a Script,
    pub(super) all: Rc<RefCell<Observers>>,
    pub(super) has_other_cluster: bool,
    pub(super) has_seed_stopped: bool,
    places: Vec<Place>,
    pub(super) setting: Setting,
    scenes: &'a [(Act, Option<Obstacle>)],
    /// The fault of the network, and its end.
    pub(super) obstacle: Cell<Option<(FaultId, Instant)>>,
    /// Whether the current act has begun without such a fault.
    pub(super) is_clear: bool,
    /// Whether a proxy or a translation has been in the way. The connections that it has carried may still be open.
    was_proxied: bool,
    pub(super) border: Vec<FaultId>,
    /// Each with its number, in the order in which they were added.
    pub(super) machines: BTreeMap<String, usize>,
    /// The machines whose time of day is wrong.
    pub(super) wrong_clocks: BTreeSet<String>,
    /// The source of new names and values.
    count: u64,
    /// The directory of the snapshots.
    disks: PathBuf,
}

#[derive(Clone)]
struct Place {
    machine: String,
    name: String,
    disk: u64,
}

impl Place {
    fn new(name: String) -> Self {
        Self { machine: name.clone(), name, disk: 0 }
    }
}

impl Drop for Operator<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.machines.keys().for_each(|machine| self.kill(machine));
        }
        let _missing = fs::remove_dir_all(&self.disks);
    }
}

/// A run that was killed leaves its snapshots behind, and a later process may get the same id.
fn unused_directory() -> PathBuf {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    loop {
        let run = RUNS.fetch_add(1, Ordering::Relaxed);
        let path = env::temp_dir().join(format!("swim-operations-{}-{run}", process::id()));
        if !path.exists() {
            return path;
        }
    }
}

impl<'a> Operator<'a> {
    pub(super) fn new(sim: &'a Simulation, World { script, setting, scenes }: &'a World) -> Self {
        Self {
            sim,
            script,
            all: Rc::default(),
            has_other_cluster: false,
            has_seed_stopped: false,
            places: (0..script.members).map(|place| Place::new(format!("m{place}"))).collect(),
            setting: *setting,
            scenes,
            obstacle: Cell::new(None),
            is_clear: true,
            was_proxied: false,
            border: Vec::new(),
            machines: BTreeMap::new(),
            wrong_clocks: BTreeSet::new(),
            count: 0,
            disks: unused_directory(),
        }
    }

    pub(super) async fn play(mut self) -> Checked {
        let mut rng = Rng::new(!self.script.seed);
        let mut waiting: Vec<_> = (0..self.script.members).collect();
        if self.setting.is_from_serf {
            self.come_from_serf().await?;
        }
        self.sim.network().default_link_mut().loss = self.setting.loss();
        let gap = if rng.chance(0.5) { 10 } else { 3000 };
        while !waiting.is_empty() {
            self.start(waiting.swap_remove(rng.below(waiting.len() as u64) as usize)).await;
            self.wait(ms(rng.below(gap) * 12 / self.script.members.max(12) as u64)).await?;
        }
        self.settle().await?;
        let idle = if self.setting.is_drawn { Some(self.idle_rate().await?) } else { None };
        for (number, (act, obstacle)) in self.scenes.iter().enumerate() {
            let calm = rng.duration_between(secs(5), secs(15));
            let done = async {
                self.wait(calm).await?;
                self.is_clear = obstacle.is_none();
                self.was_proxied |=
                    matches!(obstacle, Some(Obstacle::Sidecar | Obstacle::OtherSource | Obstacle::BehindNat));
                if let Some(obstacle) = *obstacle {
                    self.obstruct(
                        obstacle,
                        &self.places[rng.below(self.places.len() as u64) as usize].machine,
                        &mut rng,
                    );
                }
                self.start_traffic(act).await?;
                self.act(act).await?;
                self.correct_clocks();
                if let Some(left) = self.obstacle_left() {
                    self.wait(left).await?;
                }
                self.settle().await?;
                if self.script.election && self.setting.is_drawn {
                    let bound = self.setting.with_tolerance(super::spells::ELECTION) + self.backlog();
                    self.within("has-leader", bound, || self.leaderless(&[])).await?;
                }
                self.catch_up().await
            };
            done.await.map_err(|Broken { rule, seen }| Broken { rule, seen: format!("in step {number}, {seen}") })?;
        }
        self.rest().await?;
        if let Some(idle) = idle {
            self.become_idle(idle).await?;
        }
        self.settle().await
    }

    /// Leaves the snapshots of a cluster that has had an event on Serf's wire, and has then changed to the native one.
    async fn come_from_serf(&mut self) -> Checked {
        let (mut members, mut readers) = (Vec::new(), Vec::new());
        for Place { machine, name, disk } in self.places.clone() {
            self.add_machine(&machine);
            let mut options = self.setting.options(&name, self.machines[&machine]);
            options.config.wire.codec = Codec::Serf;
            options.config.allow_wire_change = true;
            if options.config.transport == Transport::Tcp {
                options.config.transport = Transport::Udp;
            }
            options.snapshot = Some(self.snapshot(&name, disk));
            let member = Cluster::start_on(self.sim.runtime(&machine), options).await.expect("the options are valid");
            // It fails for the first member, which joins itself.
            let _failed = member.join(&[&self.places[0].machine]).await;
            readers.push(member.events());
            members.push(member);
        }
        self.sim.sleep(self.setting.bound(secs(10))).await;
        members[0].user_event(b"long ago", None, false).expect("the event is short");
        self.sim.sleep(self.setting.bound(secs(10))).await;
        forbid("one-cluster", members[0].use_native_wire().await.err().map(|error| error.to_string()))?;
        self.sim.sleep(secs(5)).await;
        for (member, mut events) in members.into_iter().zip(readers) {
            // An event that nobody has read would be reported to the next process. Gossip may have missed a member.
            let mut cx = Context::from_waker(Waker::noop());
            while let Poll::Ready(Some(_)) = pin!(events.next()).poll(&mut cx) {}
            member.shutdown().await;
        }
        self.machines.keys().for_each(|machine| self.sim.crash(machine));
        Ok(())
    }

    async fn act(&mut self, act: &Act) -> Checked {
        match *act {
            Act::Step(ref step) => return self.step(step).await,
            Act::UnderLoad(trouble) => self.under_load(trouble).await?,
            Act::Spells(ref spells) => self.cast(spells).await?,
            Act::Routine(routine) => self.routine(routine).await?,
            Act::Absence(place, absence) => self.absence(place, absence).await?,
            Act::Offline(place) => self.send_offline(place).await?,
            Act::Transfer(place, transfer) => self.transfer(place, transfer).await?,
            Act::LongQueue(queue) => self.fill_long_queue(queue).await?,
            Act::Wait(time) => self.wait(time).await?,
            Act::ZoneCut(time) => {
                self.cut(&self.zone(0), time);
                self.wait(time).await?;
            }
            Act::Bridge(place, time) => {
                let bridge = self.places[place].machine.as_str();
                let others = self.machines.keys().map(String::as_str).filter(|it| *it != bridge);
                let (east, west): (Vec<_>, Vec<_>) = others.partition(|it| self.zone_of(it) == 0);
                self.note_cut(&east, Some(bridge), time);
                for [a, b] in east.iter().flat_map(|a| west.iter().map(|b| [self.sim.address(a), self.sim.address(b)]))
                {
                    self.sim.network().cut(a, b);
                    self.sim.network().cut(b, a);
                }
                self.wait(time).await?;
            }
            Act::CutRestart(place) => {
                self.cut(&[&self.places[place].machine], secs(5));
                self.wait(secs(2)).await?;
                self.stop(place, Stop::Shutdown).await;
                self.bring_back(place, Back::Same).await;
                self.wait(secs(2)).await?;
            }
        }
        self.sim.heal();
        Ok(())
    }

    pub(super) fn cut(&self, machines: &[&str], time: Duration) {
        self.note_cut(machines, None, time);
        self.sim.partition(&[machines]);
    }

    async fn step(&mut self, step: &Step) -> Checked {
        match *step {
            Step::Restart(ref places, stop, down, back) => self.restart(places.clone(), stop, down, back, None).await,
            Step::RestartWithNewcomer(ref places, stop, down, back, lead) => {
                self.restart(places.clone(), stop, down, back, Some(lead)).await
            }
            Step::Roll(stop, down, back) => {
                for place in 0..self.turns() {
                    self.restart(place..place + 1, stop, down, back, None).await?;
                    self.settle().await?;
                }
                Ok(())
            }
            Step::Move(place, stop, down) => {
                self.start_other_cluster().await?;
                self.stop(place, stop).await;
                self.wait(down).await?;
                self.launch(self.places[place].clone(), THEIRS, false).await;
                self.within("clusters-apart", self.setting.with_tolerance(DETECTION), || self.ghost()).await?;
                self.bring_back(place, Back::Replaced).await;
                self.wait(secs(60)).await
            }
            Step::Stranger(place, back) => {
                self.start_other_cluster().await?;
                let seed = self.script.seeds - 1;
                self.stop(seed, Stop::Crash).await;
                self.wait(secs(20)).await?;
                let stranger = Place { name: format!("z{}", self.next()), ..self.places[seed].clone() };
                self.launch(stranger, THEIRS, false).await;
                self.wait(secs(20)).await?;
                self.restart(place..place + 1, Stop::Crash, ms(0), back, None).await?;
                self.wait(secs(70)).await?;
                self.restart(seed..seed + 1, Stop::Crash, secs(10), Back::Same, None).await
            }
            Step::Outage(place, fault, time, meanwhile) => self.outage(place, fault, time, meanwhile).await,
            Step::Join(place) => {
                for other in &self.places[..self.turns()] {
                    // It fails for the member's own address.
                    let _failed = self.cluster(&self.places[place].machine).join(&[&other.machine]).await;
                    self.wait(ms(300)).await?;
                    forbid_if(self.is_clear, "one-cluster", self.missing())?;
                }
                Ok(())
            }
            Step::Retire(place) => {
                let leads = |place: &Place| self.all.borrow().running[&place.machine].token().is_some();
                let (place, count) = (self.places.iter().position(leads).unwrap_or(place), self.next());
                self.has_seed_stopped |= place < self.script.seeds;
                self.retire(&self.places[place].machine, count.to_string().as_bytes()).await?;
                self.bring_back(place, Back::Same).await;
                Ok(())
            }
            Step::Talk(place) => {
                let (count, machine) = (self.next(), &self.places[place].machine);
                let cluster = self.cluster(machine);
                let mut tags = cluster.tags();
                tags.insert("release", count.to_string());
                cluster.set_tags(tags).await.expect("the tags are short");
                cluster.set(VALUE, count.to_be_bytes()).expect("the value is short");
                self.all.borrow_mut().running.entry(machine.clone()).and_modify(|it| it.value = count);
                self.broadcast(machine, count.to_string().as_bytes()).await
            }
        }
    }

    async fn restart(
        &mut self,
        places: Range<usize>,
        stop: Stop,
        down: Duration,
        back: Back,
        lead: Option<Duration>,
    ) -> Checked {
        let old: Vec<_> = places.clone().map(|place| self.cluster(&self.places[place].machine).local()).collect();
        if stop == Stop::Crash {
            self.wait(secs(2)).await?; // The member before it on the ring may have started just now.
        }
        let (since, mut stopped) = (self.sim.clock(), Vec::new());
        for place in places.clone() {
            self.stop(place, stop).await;
            stopped.push(self.sim.clock());
        }
        let end = self.sim.clock() + down - lead.unwrap_or_default().min(down);
        let bound = self.setting.with_tolerance(if places.len() > 1 { MASS_DETECTION } else { DETECTION });
        if stop == Stop::Crash
            && places.len() == 1
            && self.is_clear
            && !self.was_proxied
            && self.setting.transport != Transports::UdpOnly
            && end >= self.sim.clock() + self.setting.bound(CRASH_DETECTION + self.backlog())
        {
            self.within("quick-crash", CRASH_DETECTION + self.backlog(), || self.ghost()).await?;
        }
        if end >= self.sim.clock() + self.setting.bound(bound) {
            self.within("true-list", bound, || self.ghost()).await?;
        }
        self.wait(end.saturating_duration_since(self.sim.clock())).await?;
        if let Some(lead) = lead {
            let newcomer = Place::new(format!("new{}", self.next()));
            self.launch(newcomer, OURS, false).await;
            self.wait(lead).await?;
        }
        let returned = self.sim.clock();
        for place in places {
            self.bring_back(place, back).await;
        }
        if stop != Stop::Leave && down <= secs(1) && matches!(back, Back::Same | Back::Empty) {
            if !self.is_clear {
                self.settle().await?; // The fault may have kept it from joining.
            }
            for (old, stopped) in old.iter().zip(stopped) {
                // They stop one after the other, so the first may be down for longer than the stall tolerance.
                let is_quick = returned - stopped < secs(3);
                self.notice_restart(old, since, stop != Stop::Crash && self.is_clear && is_quick).await?;
            }
        }
        Ok(())
    }

    async fn outage(
        &mut self,
        place: usize,
        fault: Fault,
        time: Duration,
        meanwhile: Option<(usize, Stop)>,
    ) -> Checked {
        let (began, Place { machine, name, .. }) = (self.sim.clock(), self.places[place].clone());
        let (name, address) = (Name::from(name), self.sim.address(&machine));
        let refutations = |it: &Process| (it.name.clone(), it.cluster.stats().refutations);
        let before: BTreeMap<_, _> = self.all.borrow().running.values().map(refutations).collect();
        self.note_cut(&[&machine], None, time);
        match fault {
            Fault::Pause if self.setting.suspends => {
                self.sim.partition(&[&[&machine]]);
                let stop = if self.setting.freezes { Simulation::freeze } else { Simulation::suspend };
                stop(self.sim, &machine, time);
            }
            Fault::Pause => self.sim.pause(&machine, time),
            Fault::Cut => self.sim.partition(&[&[&machine]]),
            Fault::Deaf => self.sim.network().deafen(address),
            Fault::Mute => self.sim.network().mute(address),
            Fault::Halves => {
                let half = self.places.iter().cycle().skip(place).take(self.places.len() / 2);
                self.cut(&half.map(|place| place.machine.as_str()).collect::<Vec<_>>(), time);
            }
        }
        self.wait(time / 6).await?;
        if self.setting.suspends {
            let sender = self.cluster(&self.places[(place + 2) % self.places.len()].machine);
            super::delivery::say(&mut self.all.borrow_mut(), &sender, self.sim.clock(), false);
        }
        if let Some((other, stop)) = meanwhile {
            self.stop(other, stop).await;
        }
        let ended = self.sim.clock();
        self.wait((began + time).saturating_duration_since(ended)).await?;
        self.sim.heal();
        if matches!(fault, Fault::Cut | Fault::Deaf | Fault::Mute) {
            let isolated =
                self.all.borrow().running[&machine].first(began, |event| matches!(event, Event::Isolated { .. }));
            let early = |it: &Process| {
                let failed = it.told_failed(began, &name).filter(|failed| isolated.is_none_or(|at| at > *failed))?;
                let isolated = isolated.map(|at| at - began);
                Some(format!(
                    "was told after {:?} that {name} failed; it was `Isolated` after {isolated:?}",
                    failed - began
                ))
            };
            forbid_if(self.is_clear && self.setting.unequal == Unequal::Nothing, "isolated-first", self.any(early))?;
        }
        let returns_quickly = fault == Fault::Cut && self.is_clear && (time <= secs(600) || !self.setting.is_drawn);
        if returns_quickly {
            self.within("quick-return", secs(2), || self.missing()).await?;
        }
        self.wait(DETECTION).await?;
        self.settle().await?;
        if returns_quickly {
            let refuted = |it: &Process| {
                (it.name != name && before[&it.name] != refutations(it).1).then(|| "had to refute".to_owned())
            };
            forbid("quick-return", self.any(refuted))?;
        }
        if let Some((other, _)) = meanwhile {
            self.agree(&self.places[other].name.as_str().into(), ended).await?;
            self.wait(secs(15)).await?;
            self.bring_back(other, Back::Same).await;
        }
        Ok(())
    }

    pub(super) fn machine_in(&self, place: usize) -> &str {
        &self.places[place].machine
    }

    pub(super) fn cluster(&self, machine: &str) -> Cluster<Simulated> {
        self.all.borrow().running[machine].cluster.clone()
    }

    /// How many places take their turn in a step for all. In a large world, a few stand for the rest.
    fn turns(&self) -> usize {
        if self.setting.is_drawn && self.places.len() > 12 { 4 } else { self.places.len() }
    }

    /// How many of the first places take part in an election.
    pub(super) fn voters(&self) -> usize {
        if self.setting.is_drawn && !self.setting.all_vote { self.places.len().min(7) } else { self.places.len() }
    }

    pub(super) fn next(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    async fn start_other_cluster(&mut self) -> Checked {
        if !core::mem::replace(&mut self.has_other_cluster, true) {
            for name in ["x", "y"] {
                self.launch(Place::new(name.to_owned()), THEIRS, false).await;
            }
            self.wait(secs(10)).await?;
        }
        self.settle().await
    }

    pub(super) async fn bring_back(&mut self, index: usize, back: Back) {
        let count = self.next();
        let place = &mut self.places[index];
        if back != Back::Same && !(back == Back::NewAddress && self.setting.moves_disks) {
            place.disk = count;
        }
        if matches!(back, Back::NewName | Back::Replaced) {
            place.name = format!("m{index}-{count}");
        }
        if matches!(back, Back::NewAddress | Back::Replaced) && index >= self.script.seeds {
            place.machine = format!("host{count}");
        }
        self.start(index).await;
    }

    async fn start(&mut self, place: usize) {
        self.launch(self.places[place].clone(), OURS, self.script.election && place < self.voters()).await;
    }

    async fn launch(&mut self, Place { machine, name, disk }: Place, side: &str, votes: bool) {
        let number = self.machines.get(&machine).copied().unwrap_or(self.machines.len());
        let mut options = self.setting.options(&name, number);
        options.config.tags.insert(CLUSTER, side);
        options.seeds = vec!["x".to_owned()];
        if side == OURS {
            options.seeds = self.places[..self.script.seeds].iter().map(|seed| seed.machine.clone()).collect();
            if self.script.snapshots {
                options.snapshot = Some(self.snapshot(&name, disk));
            }
        }
        if self.script.coalescing {
            (options.config.serf.coalesce_period, options.config.serf.quiescent_period) = (secs(3), secs(1));
        }
        // As in the agent. Only an absence has events that ask for it.
        options.config.serf.user_coalesce_period = secs(3);
        options.config.serf.user_quiescent_period = secs(1);
        if self.script.traffic.is_some_and(|traffic| traffic.is_forgetful) {
            (options.config.serf.event_retention, options.config.serf.event_retention_bytes) = (secs(5), 12_000);
            self.all.borrow_mut().is_forgetful = true;
        }
        let senders = if self.setting.has_one_sender { 1 } else { self.script.members as u32 };
        let sends = !self.setting.has_one_sender || machine == self.places[1].machine;
        let traffic = self.script.traffic.filter(|_| sends).map(|traffic| (traffic, senders));
        let (seeds, mut call) = (options.seeds.clone(), (self.setting.call, ms(0)));
        if self.setting.start == Start::Snapshot && options.snapshot.as_ref().is_some_and(|path| path.exists()) {
            (options.seeds, call) = (Vec::new(), (Call::JoinSeeds, LATE_JOIN));
        } else if call.0 == Call::Join && self.has_other_cluster {
            call.0 = Call::JoinSeeds; // `join` is meant to unite clusters.
        }
        self.all.borrow_mut().is_drawn = self.setting.is_drawn;
        // In every other script, some processes are given a larger size.
        let size = self.voters() + usize::from(self.script.seed % 2 == 1 && self.count.is_multiple_of(3));
        let launch = Launch {
            setting: self.setting,
            options,
            seeds,
            call,
            traffic,
            voters: votes.then_some(size),
            value: self.next(),
        };
        self.all.borrow_mut().launches.insert(machine.clone(), launch);
        if self.machines.contains_key(&machine) {
            self.sim.restart(&machine);
        } else {
            self.add_machine(&machine);
        }
        self.start_clock(&machine);
        while !self.all.borrow().running.contains_key(&machine) {
            self.sim.sleep(ms(1)).await;
        }
    }

    fn add_machine(&mut self, machine: &str) {
        self.machines.insert(machine.to_owned(), self.machines.len());
        let (all, host) = (self.all.clone(), machine.to_owned());
        self.sim.node(machine, move |runtime| program(all.clone(), host.clone(), runtime));
        self.connect_zones();
    }

    fn snapshot(&self, name: &str, disk: u64) -> PathBuf {
        fs::create_dir_all(&self.disks).expect("the temporary directory is writable");
        self.disks.join(format!("{name}.{disk}"))
    }

    pub(super) async fn stop(&mut self, place: usize, stop: Stop) {
        self.has_seed_stopped |= place < self.script.seeds;
        let machine = &self.places[place].machine;
        match stop {
            Stop::Crash => {}
            Stop::PowerOff => self.sim.power_off(machine),
            Stop::Shutdown => self.cluster(machine).shutdown().await,
            Stop::Leave => {
                let cluster = self.cluster(machine);
                // It fails if nobody hears it. The process ends all the same.
                let _unheard = cluster.leave().await;
                cluster.shutdown().await;
            }
        }
        if stop == Stop::PowerOff {
            self.note_outage(machine);
        } else {
            self.hand_down(machine, stop == Stop::Crash).await;
        }
        self.kill(machine);
    }

    pub(super) fn kill(&self, machine: &str) {
        self.sim.crash(machine);
        let process = self.all.borrow_mut().running.remove(machine);
        drop(process);
    }
}
