//! Starts programs on simulated machines, and keeps their handles. The tests of `swim-lab` use this file too.

use core::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use swim_driver::{Cluster, Options};
use swim_sim::{Simulated, Simulation};

/// The members that the programs have started, by name.
#[derive(Clone, Default)]
pub(crate) struct Members(Rc<RefCell<BTreeMap<String, Cluster<Simulated>>>>);

impl Members {
    /// Starts a program that joins the machine `m0`, and then runs `work`.
    pub(crate) fn start<F: Future<Output = ()> + 'static>(
        &self,
        sim: &Simulation,
        name: &str,
        change: impl Fn(&mut Options),
        work: impl Fn(Cluster<Simulated>) -> F + Clone + 'static,
    ) {
        let mut options = Options::lan(name, ([0; 4], 7946).into());
        options.seeds = vec!["m0".into()];
        change(&mut options);
        let members = self.clone();
        sim.node(name, move |_| {
            let (options, members, work) = (options.clone(), members.clone(), work.clone());
            async move {
                let name = options.config.name.to_string();
                let cluster = Cluster::start(options).await.expect("a free port");
                let _earlier = members.0.borrow_mut().insert(name, cluster.clone());
                work(cluster.clone()).await;
                cluster.stopped().await;
            }
        });
    }

    pub(crate) fn get(&self, name: &str) -> Cluster<Simulated> {
        self.0.borrow()[name].clone()
    }
}
