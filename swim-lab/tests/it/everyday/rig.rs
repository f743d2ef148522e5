//! Programs on simulated machines, each with a log of what it is told.

use core::cell::RefCell;
use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use swim_core::Transport;
use swim_driver::{Cluster, Event, Options, Runtime as _};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, Simulation, for_seeds, ms, run, secs};

/// Plays a story with each seed, over UDP and over TCP.
pub(super) fn with_both_transports(seeds: Range<u64>, story: impl AsyncFn(&Rig<'_>, &mut Rng) + Sync) {
    for transport in [Transport::Udp, Transport::Tcp] {
        println!("with {transport:?}");
        for_seeds(seeds.clone(), |seed| {
            run(seed, async |sim| story(&Rig { sim, transport, processes: Rc::default() }, &mut Rng::new(seed)).await);
        });
    }
}

pub(super) struct Rig<'a> {
    pub(super) sim: &'a Simulation,
    pub(super) transport: Transport,
    /// The latest on each machine.
    processes: Rc<RefCell<BTreeMap<String, Process>>>,
}

struct Process {
    cluster: Cluster<Simulated>,
    log: Vec<(Instant, Event)>,
}

impl Rig<'_> {
    /// Starts members in three zones, about 10 ms apart, and returns their names. The first is the seed. `change` is
    /// applied at each start of a process.
    pub(super) async fn start(
        &self,
        count: usize,
        rng: &mut Rng,
        change: impl Fn(&mut Options) + Clone + 'static,
    ) -> Vec<String> {
        let names = Vec::from_iter((0..count).map(|place| format!("web-{:04x}-{place}", rng.below(1 << 16))));
        for (place, name) in names.iter().enumerate() {
            self.add(name, &names[0], place % 3, change.clone());
            self.sim.sleep(ms(1 + rng.below(20))).await;
        }
        names
    }

    pub(super) fn add(&self, name: &str, seed: &str, zone: usize, change: impl Fn(&mut Options) + 'static) {
        let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
        options.seeds = vec![seed.to_owned()];
        options.config.zone = Some(format!("zone-{zone}"));
        options.config.transport = self.transport;
        let processes = self.processes.clone();
        self.sim.node(name, move |runtime| {
            let mut options = options.clone();
            change(&mut options);
            member(runtime, options, processes.clone())
        });
    }

    pub(super) fn at(&self, name: &str) -> Cluster<Simulated> {
        self.processes.borrow()[name].cluster.clone()
    }

    pub(super) fn event(&self, name: &str, event: &str) {
        self.at(name).user_event(event.as_bytes(), None, false).expect("it is accepted");
    }

    /// When the last of these members had `count` matching events from `since` on. Panics if one has fewer.
    pub(super) fn all_told(
        &self,
        names: &[String],
        since: Instant,
        count: usize,
        is_meant: impl Fn(&Event) -> bool,
    ) -> Instant {
        let processes = self.processes.borrow();
        let told = |name: &String| {
            let mut meant = processes[name].log.iter().filter(|(at, event)| *at >= since && is_meant(event));
            meant.nth(count - 1).unwrap_or_else(|| panic!("{name} has fewer than {count} of the events")).0
        };
        names.iter().map(told).max().expect("there are members")
    }

    /// What a member has been told `since` then.
    pub(super) fn told(&self, name: &str, since: Instant) -> Vec<Event> {
        self.processes.borrow()[name].log.iter().filter(|(at, _)| *at >= since).map(|(_, it)| it.clone()).collect()
    }

    /// Waits until all these members have the value that `owner` has for this key, and returns how long that took.
    pub(super) async fn spread(&self, names: &[String], owner: &str, key: &str) -> Duration {
        let began = self.sim.clock();
        let own = self.at(owner).local();
        let lacks =
            |name: &String| self.at(name).member(owner.as_bytes()).is_none_or(|it| it.value(key) != own.value(key));
        while names.iter().any(lacks) {
            assert!(self.sim.clock() < began + secs(60), "the value of {owner} has not spread within a minute");
            self.sim.sleep(ms(10)).await;
        }
        self.sim.clock() - began
    }
}

async fn member(runtime: Simulated, options: Options, processes: Rc<RefCell<BTreeMap<String, Process>>>) {
    let name = options.config.name.to_string();
    let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
    let mut events = cluster.events();
    let earlier = processes.borrow_mut().insert(name.clone(), Process { cluster, log: Vec::new() });
    drop(earlier);
    while let Some(event) = events.next().await {
        processes.borrow_mut().get_mut(&name).expect("it has started").log.push((runtime.now(), event));
    }
}

pub(super) fn is_user_event(event: &Event) -> bool {
    matches!(event, Event::User { .. })
}

pub(super) fn is_value(event: &Event) -> bool {
    matches!(event, Event::Values { .. })
}
