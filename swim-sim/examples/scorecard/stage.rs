//! Runs the machines of a deployment, and does to them what the scenes ask for.
//!
//! A *slot* is a place in the deployment, which one process after another fills. The first three slots keep their
//! names, and are the seeds. The voters are in the first slots too.

use core::cell::{RefCell, RefMut};
use core::task::Poll;
use core::time::Duration;
use std::rc::Rc;

use futures_lite::future::{or, poll_fn};
use swim_driver::{Cluster, Leader, Options, Runtime as _};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, Simulation, ms, secs};

use crate::book::{Absence, Book, KEY, Kind, Process};
use crate::deployments::Deployment;
use crate::row::Row;
use crate::scenes::Scene;
use crate::topology::Wiring;

/// Plays the scenes in one simulation, and returns a row for each. Deliveries that take longer than `shown_above` are
/// printed.
pub(crate) fn play(deployment: Deployment, scenes: &[Scene], seed: u64, shown_above: Option<Duration>) -> Vec<Row> {
    swim_sim::run(seed, async |sim| {
        let stage = Stage::new(sim, deployment, seed, Book::new(sim.clock(), shown_above));
        stage.start(&Vec::from_iter(0..deployment.members), false).await;
        sim.sleep(secs(if deployment.is_large() { 10 } else { 30 })).await;
        let script = async {
            sim.sleep(secs(1)).await;
            for scene in scenes {
                stage.book.borrow_mut().begin_row(sim.clock());
                scene.play(&stage).await;
            }
            stage.book.borrow_mut().begin_row(sim.clock());
        };
        or(script, or(stage.keep_load(!seed), stage.watch_leader())).await;
        sim.sleep(secs(if deployment.is_large() { 2 } else { 10 })).await;
        stage.book.borrow_mut().close()
    })
}

/// A running deployment.
pub(crate) struct Stage<'a> {
    pub(crate) sim: &'a Simulation,
    pub(crate) deployment: Deployment,
    book: Rc<RefCell<Book>>,
    /// The present name of each slot.
    names: RefCell<Vec<String>>,
    wiring: RefCell<Wiring>,
    /// The load has a generator of its own, so that two versions meet the same faults as far as possible.
    rng: RefCell<Rng>,
}

impl<'a> Stage<'a> {
    fn new(sim: &'a Simulation, deployment: Deployment, seed: u64, book: Book) -> Self {
        let stage = Self {
            sim,
            deployment,
            book: Rc::new(book.into()),
            names: RefCell::default(),
            wiring: Wiring::new(deployment.topology, &mut sim.network()).into(),
            rng: Rng::new(seed).into(),
        };
        stage.names.replace((0..deployment.members * 2).map(|_| stage.new_name()).collect());
        stage
    }

    /// Starts members, about 10 ms apart.
    pub(crate) async fn start(&self, slots: &[usize], with_new_names: bool) {
        for &slot in slots {
            if with_new_names && slot >= SEEDS {
                self.names.borrow_mut()[slot] = self.new_name();
            }
            let name = self.name(slot);
            if self.book.borrow().latest(name.as_bytes()).is_some() {
                self.sim.restart(&name);
            } else {
                self.add_machine(slot);
            }
            self.sim.sleep(ms(1 + self.draw(20) as u64)).await;
        }
        self.wiring.borrow_mut().share_border(&mut self.sim.network());
    }

    /// Lets these members leave and shut down, side by side.
    pub(crate) async fn leave(&self, slots: &[usize]) {
        let leave = async |slot| {
            let began = self.sim.clock();
            self.process(slot).ended = Some(began);
            let cluster = self.process(slot).cluster.clone();
            // A leave that is not confirmed shows in its time, and in `gone`.
            let _ = cluster.leave().await;
            self.book.borrow_mut().row().leave.note(self.sim.clock() - began);
            cluster.shutdown().await;
            self.sim.crash(&self.name(slot));
        };
        let mut all = Vec::from_iter(slots.iter().map(|slot| Box::pin(leave(*slot))));
        poll_fn(|cx| {
            all.retain_mut(|one| one.as_mut().poll(cx).is_pending());
            if all.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Ends these members with `end`, and starts their successors after `time`.
    pub(crate) async fn replace(&self, slots: &[usize], end: fn(&Simulation, &str), time: Duration) {
        for &slot in slots {
            self.process(slot).ended = Some(self.sim.clock());
            end(self.sim, &self.name(slot));
        }
        self.sim.sleep(time).await;
        self.start(slots, true).await;
    }

    pub(crate) fn pause(&self, slot: usize, time: Duration) {
        let now = self.sim.clock();
        self.process(slot).absences.push(Absence { time: now..now + time, is_pause: true });
        self.sim.pause(&self.name(slot), time);
    }

    /// Separates these members from the others for some time.
    pub(crate) async fn cut(&self, slots: &[usize], time: Duration) {
        let now = self.sim.clock();
        for &slot in slots {
            self.process(slot).absences.push(Absence { time: now..now + time, is_pause: false });
        }
        let names = Vec::from_iter(slots.iter().map(|slot| self.name(*slot)));
        self.sim.partition(&[&Vec::from_iter(names.iter().map(String::as_str))]);
        self.sim.sleep(time).await;
        self.sim.heal();
    }

    /// Sends events as fast as they are accepted, for a minute at most. Their delays count from the start of the burst.
    pub(crate) async fn burst(&self, slot: usize, count: usize) {
        let sender = self.id(slot);
        let began = self.sim.clock();
        for _ in 0..count {
            while !self.book.borrow_mut().send(began, sender, Kind::Event) {
                if self.sim.clock() >= began + secs(60) {
                    self.book.borrow_mut().row().refused += 1;
                    break;
                }
                self.sim.sleep(ms(1)).await;
            }
        }
    }

    pub(crate) fn draw(&self, below: usize) -> usize {
        self.rng.borrow_mut().below(below as u64) as usize
    }

    pub(crate) fn name(&self, slot: usize) -> String {
        self.names.borrow()[slot].clone()
    }

    /// The process in a slot, if it is ready and runs at this moment.
    pub(crate) fn running(&self, slot: usize) -> Option<usize> {
        let book = self.book.borrow();
        let id = book.latest(self.names.borrow()[slot].as_bytes())?;
        book.processes[id].is_running(self.sim.clock()).then_some(id)
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        (0..self.deployment.voters).find(|slot| self.leads(*slot))
    }

    /// A random slot that does not lead.
    pub(crate) fn follower(&self) -> usize {
        let slot = self.draw(self.deployment.members);
        (slot + usize::from(self.leads(slot))) % self.deployment.members
    }

    fn leads(&self, slot: usize) -> bool {
        self.running(slot).is_some() && self.process(slot).leader.as_ref().is_some_and(Leader::is_local)
    }

    fn id(&self, slot: usize) -> usize {
        self.book.borrow().latest(self.names.borrow()[slot].as_bytes()).expect("the slot has been started")
    }

    fn process(&self, slot: usize) -> RefMut<'_, Process> {
        let id = self.id(slot);
        RefMut::map(self.book.borrow_mut(), |book| &mut book.processes[id])
    }

    fn new_name(&self) -> String {
        format!("web-{:010x}", self.rng.borrow_mut().below(1 << 40))
    }

    fn add_machine(&self, slot: usize) {
        let Deployment { topology, transport, voters, tells_zones, .. } = self.deployment;
        let name = self.name(slot);
        let mut options = Options::lan(name.as_str(), ([0, 0, 0, 0], 7946).into());
        options.seeds = self.names.borrow()[..SEEDS].to_vec();
        options.config.transport = transport;
        if tells_zones {
            options.config.zone = topology.zone(slot).map(|zone| format!("zone-{zone}"));
        }
        let voters = (slot < voters).then_some(voters);
        let book = self.book.clone();
        self.sim.node(&name, move |runtime| member(runtime, book.clone(), options.clone(), voters));
        let address = self.sim.address(&name);
        self.wiring.borrow_mut().add(&mut self.sim.network(), address, slot);
    }

    /// Sends events and changes values at random times. Never returns.
    async fn keep_load(&self, seed: u64) {
        let Deployment { members, events, values, .. } = self.deployment;
        let rate = f64::from(events + values);
        if rate == 0.0 {
            return core::future::pending().await;
        }
        let mut rng = Rng::new(seed);
        loop {
            self.sim.sleep(Duration::from_secs_f64(rng.exponential() / rate)).await;
            let slot = rng.below(members as u64) as usize;
            let kind = if rng.chance(f64::from(events) / rate) { Kind::Event } else { Kind::Value };
            let Some(sender) = self.running(slot) else { continue };
            let mut book = self.book.borrow_mut();
            if !book.send(self.sim.clock(), sender, kind) {
                book.row().refused += 1;
            }
        }
    }

    /// Adds up the time without a leader. Never returns.
    async fn watch_leader(&self) {
        const STEP: Duration = ms(5);
        let mut leader = None;
        loop {
            self.sim.sleep(STEP).await;
            if !leader.is_some_and(|slot| self.leads(slot)) {
                leader = self.leader();
            }
            if leader.is_none() {
                self.book.borrow_mut().row().leaderless += STEP;
            }
        }
    }
}

/// The program of a member.
async fn member(runtime: Simulated, book: Rc<RefCell<Book>>, mut options: Options, voters: Option<usize>) {
    options.config.values.insert(KEY.into(), book.borrow().initial_value().into());
    let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
    let mut events = cluster.events();
    let leader = voters.map(|size| cluster.elect_without_snapshot("leader", size));
    let own = book.borrow_mut().add(runtime.now(), cluster.clone(), leader);
    let become_ready = async {
        cluster.synced().await;
        book.borrow_mut().processes[own].ready = Some(runtime.now());
        core::future::pending().await
    };
    let listen = async {
        while let Some(event) = events.next().await {
            book.borrow_mut().note(runtime.now(), own, event);
        }
    };
    or(become_ready, listen).await;
}

const SEEDS: usize = 3;
