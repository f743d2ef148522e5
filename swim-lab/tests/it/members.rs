//! Members on simulated machines, for the tests of whole programs.

use core::cell::RefCell;
use core::ops::Range;
use std::collections::BTreeMap;
use std::rc::Rc;

use swim_driver::{Cluster, Event, Options};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, Simulation, for_seeds, ms, run, secs};

pub(crate) const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

type Process = (Cluster<Simulated>, Vec<Event>);

pub(crate) struct Members<'a> {
    pub(crate) sim: &'a Simulation,
    running: Rc<RefCell<BTreeMap<String, Process>>>,
    options: Rc<RefCell<BTreeMap<String, Options>>>,
}

/// Runs a story once for each seed.
pub(crate) fn stories(seeds: u64, story: impl AsyncFn(&Members<'_>, &mut Rng) + Sync) {
    stories_of(0..seeds, story);
}

pub(crate) fn stories_of(seeds: Range<u64>, story: impl AsyncFn(&Members<'_>, &mut Rng) + Sync) {
    for_seeds(seeds, |seed| {
        run(seed, async |sim| {
            story(&Members { sim, running: Rc::default(), options: Rc::default() }, &mut Rng::new(seed)).await
        });
    });
}

impl Members<'_> {
    /// Starts members at different times, with `a` and `b` as seeds, and lets them meet.
    pub(crate) async fn start(&self, names: &[&str], rng: &mut Rng, change: impl Fn(&mut Options)) {
        for &name in names {
            self.launch(name, &change);
            self.sim.sleep(ms(1 + rng.below(if names.len() > 500 { 50 } else { 1000 }))).await;
        }
        self.sim.sleep(secs(10)).await;
    }

    /// Starts a member, or restarts it with other options.
    pub(crate) fn launch(&self, name: &str, change: impl Fn(&mut Options)) {
        let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
        options.seeds = vec!["a".to_owned(), "b".to_owned()];
        change(&mut options);
        self.launch_with(name, options);
    }

    /// This is not generic, so that it is compiled only once.
    fn launch_with(&self, name: &str, options: Options) {
        if self.options.borrow_mut().insert(name.to_owned(), options).is_some() {
            return self.sim.restart(name);
        }
        let (running, name, options) = (self.running.clone(), name.to_owned(), self.options.clone());
        self.sim.node(&name.clone(), move |_| {
            let (running, name, options) = (running.clone(), name.clone(), options.borrow()[&name].clone());
            async move {
                let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
                let mut events = cluster.events();
                let old = running.borrow_mut().insert(name.clone(), (cluster, Vec::new()));
                drop(old);
                while let Some(event) = events.next().await {
                    running.borrow_mut().entry(name.clone()).and_modify(|(_, log)| log.push(event));
                }
            }
        });
    }

    pub(crate) fn at(&self, name: &str) -> Cluster<Simulated> {
        self.running.borrow()[name].0.clone()
    }

    /// Gives away the only handle of a member.
    pub(crate) fn take(&self, name: &str) -> Cluster<Simulated> {
        self.running.borrow_mut().remove(name).expect("it was started").0
    }

    /// How many events of this kind a member has got.
    pub(crate) fn count(&self, name: &str, is_wanted: impl Fn(&Event) -> bool) -> usize {
        self.running.borrow()[name].1.iter().filter(|event| is_wanted(event)).count()
    }

    pub(crate) fn log(&self, name: &str) -> Vec<Event> {
        self.running.borrow()[name].1.clone()
    }

    pub(crate) fn lose(&self, share: f64) {
        self.sim.network().default_link_mut().loss = share;
    }
}
