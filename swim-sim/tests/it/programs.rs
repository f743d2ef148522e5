//! Tests programs that use `swim-driver`, on simulated machines (`swim_sim::run`).

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use swim_driver::{Cluster, Leader, Options, Runtime as _};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, Simulation, for_seeds, ms, run, secs};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

type Leaders = Arc<Mutex<BTreeMap<&'static str, Leader<Simulated>>>>;

/// Runs a node that takes part in the election of a leader among five nodes.
async fn stand(name: &'static str, leaders: Leaders) {
    let mut options = Options::lan(name, "0.0.0.0:7946".parse().expect("an address"));
    options.seeds = NAMES.map(String::from).to_vec();
    let cluster = Cluster::<Simulated>::start(options).await.expect("a free port");
    let old = leaders.lock().expect("no panic").insert(name, cluster.elect_without_snapshot("job", NAMES.len()));
    drop(old);
    cluster.stopped().await;
}

fn leading(leaders: &Leaders) -> Vec<&'static str> {
    leaders.lock().expect("no panic").iter().filter(|(_, leader)| leader.is_local()).map(|(name, _)| *name).collect()
}

/// Causes one random fault, or ends one.
fn disturb(sim: &Simulation, rng: &mut Rng) {
    let name = NAMES[rng.below(5) as usize];
    match rng.below(7) {
        0 | 1 => {
            let cut = rng.below(32);
            let group: Vec<_> = (0..5).filter(|n| cut >> n & 1 == 1).map(|n| NAMES[n]).collect();
            sim.partition(&[&group]);
            if rng.chance(0.5) && sim.is_running(name) {
                sim.crash(name);
                sim.restart(name);
            }
        }
        2 => sim.heal(),
        3 => sim.crash(name),
        4 if !sim.is_running(name) => sim.restart(name),
        4 | 5 => sim.pause(name, ms(rng.below(8000))),
        _ => sim.network().default_link_mut().loss = rng.below(4) as f64 / 10.0,
    }
}

#[test]
#[ignore = "slow"]
fn no_two_lead_at_once() {
    one_leads(0..10);
}

#[test]
#[ignore = "experiment"]
fn no_two_lead_in_many_more_seeds() {
    one_leads(10..100);
}

fn one_leads(seeds: core::ops::Range<u64>) {
    for_seeds(seeds, |seed| {
        run(seed, async |sim| {
            let leaders = Leaders::default();
            for name in NAMES {
                let leaders = leaders.clone();
                sim.node(name, move |_| stand(name, leaders.clone()));
            }
            let mut rng = Rng::new(seed);
            let (mut next, mut last) = (secs(12), (0, ""));
            for step in 0..8000 {
                let at = ms(10 * step);
                if at >= next {
                    disturb(sim, &mut rng);
                    next = at + ms(rng.below(12_000));
                }
                sim.sleep(ms(10)).await;
                let leading = leading(&leaders);
                assert!(leading.len() <= 1, "{leading:?} lead at once after {at:?}");
                if let [name] = leading[..] {
                    let now = (leaders.lock().expect("no panic")[name].token().expect("it leads"), name);
                    assert!(now == last || now.0 > last.0, "{now:?} leads after {last:?}");
                    last = now;
                }
            }
            sim.heal();
            sim.network().default_link_mut().loss = 0.0;
            for name in NAMES {
                if !sim.is_running(name) {
                    sim.restart(name);
                }
            }
            sim.sleep(Duration::from_secs(90)).await;
            assert_eq!(leading(&leaders).len(), 1, "somebody leads in the end");
        });
    });
}

/// Spawns a task when it is dropped. The task owns the `Arc`, and never ends.
struct Heir(Simulated, Arc<()>);

impl Drop for Heir {
    fn drop(&mut self) {
        let owned = (self.0.clone(), self.1.clone());
        self.0.spawn(async move {
            let _owned = owned;
            core::future::pending().await
        });
    }
}

#[test]
fn no_task_outlives_its_process_or_the_simulation() {
    let token = Arc::new(());
    run(1, async |sim| {
        let weak = Arc::downgrade(&token);
        sim.node("a", move |runtime| {
            let heir = Heir(runtime, weak.upgrade().expect("the test has it"));
            async move {
                let _heir = heir;
                core::future::pending::<()>().await;
            }
        });
        let runtime = sim.runtime("a");
        sim.crash("a");
        assert_eq!(Arc::strong_count(&token), 1);
        drop(Heir(runtime, token.clone()));
    });
    assert_eq!(Arc::strong_count(&token), 1);
}
