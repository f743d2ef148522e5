//! A small program and its test. The leader of three members writes invoices, whose numbers must have no gaps and no
//! duplicates. With the environment variable `PLANTED_BUG`, the program has a bug.

use core::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use swim_driver::{Cluster, Options, Runtime, StartError};
use swim_sim::schedule::{Faults, Schedule};
use swim_sim::{Simulated, Simulation, secs};

const MACHINES: [&str; 3] = ["a", "b", "c"];

thread_local! {
    pub(crate) static HAS_BUG: Cell<bool> = Cell::new(std::env::var_os("PLANTED_BUG").is_some());
}

/// The program.
async fn write_invoices<R: Runtime>(cluster: &Cluster<R>, database: &Database) {
    let (leader, runtime) = (cluster.elect_without_snapshot("invoices", MACHINES.len()), cluster.runtime());
    let mut last = 0;
    while leader.elected().await {
        let Some(token) = leader.token() else { continue };
        let stored = database.take_over(token);
        // The bug: a member that has led before trusts its memory, although another may have led in between.
        if last == 0 || !HAS_BUG.get() {
            last = stored;
        }
        while leader.token() == Some(token) {
            // While the invoice is prepared, another member may take over. Then the database refuses the token.
            runtime.sleep(secs(1)).await;
            if database.insert(token, last + 1) {
                last += 1;
            }
        }
    }
}

/// Stands in for the database that all members share, and checks what they write.
#[derive(Default)]
struct Database {
    highest_token: Cell<u64>,
    last_number: Cell<u64>,
}

impl Database {
    /// Locks out all earlier leaders, and returns the number of the last invoice.
    fn take_over(&self, token: u64) -> u64 {
        self.highest_token.set(self.highest_token.get().max(token));
        self.last_number.get()
    }

    fn insert(&self, token: u64, number: u64) -> bool {
        let is_accepted = token == self.highest_token.get();
        if is_accepted {
            let last = self.last_number.replace(number);
            assert!(number == last + 1, "invoice {number} follows invoice {last}");
        }
        is_accepted
    }
}

pub(crate) fn faults() -> Faults {
    Faults::new(&MACHINES).with_actions(&["deploy"])
}

/// The test.
pub(crate) async fn numbers_are_unique(sim: &Simulation, schedule: &Schedule) {
    let (database, members) = (Rc::new(Database::default()), Rc::new(RefCell::new(BTreeMap::new())));
    for name in MACHINES {
        let (database, members) = (database.clone(), members.clone());
        sim.node(name, move |_| {
            let (database, members) = (database.clone(), members.clone());
            async move {
                let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
                options.seeds = MACHINES.map(String::from).into();
                let cluster = Cluster::<Simulated>::start(options).await?;
                members.borrow_mut().insert(name, cluster.clone());
                write_invoices(&cluster, &database).await;
                cluster.stopped().await;
                Ok::<_, StartError>(())
            }
        });
    }
    sim.sleep(secs(10)).await;

    let deploy = async |_action, name| {
        let cluster = members.borrow()[name].clone();
        // A member that is cut off cannot tell the others, and is replaced all the same.
        let _unheard = cluster.leave().await;
        sim.crash(name);
        sim.restart(name);
    };
    schedule.play_with(sim, deploy).await;

    let (before, deadline) = (database.last_number.get(), sim.clock() + secs(120));
    while database.last_number.get() < before + 10 {
        assert!(sim.clock() < deadline, "the work does not go on after the faults");
        sim.sleep(secs(1)).await;
    }
}

// As the fuzzer has printed it.
#[rustfmt::skip]
#[test]
fn numbers_are_unique_after_deafen_action() {
    use swim_sim::ms;
    use swim_sim::schedule::{Schedule, Step};
    let steps = [
        Step::Deafen("a"),
        Step::Wait(ms(10000)),
        Step::Action("deploy", "b"),
    ];
    Schedule::new(0, steps).run(numbers_are_unique);
}
