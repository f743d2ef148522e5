//! The driver's conformance tests on a simulated host of turmoil, in virtual time. Those that need real sockets or
//! threads are left out. Also tests that runs repeat.

use core::cell::{Cell, RefCell};
use core::pin::Pin;
use core::time::Duration;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::SystemTime;

use swim_driver::conformance::Harness;
use swim_driver::conformance::support::wait_with;
use swim_driver::{Options, Runtime as _};
use swim_tokio::turmoil::{Cluster, Turmoil};

struct InTurmoil;

impl Harness for InTurmoil {
    type Runtime = Turmoil;

    const EVERYWHERE: bool = false;

    fn block_on<T>(_: impl Future<Output = T>) -> T {
        unimplemented!("turmoil runs only what borrows nothing")
    }

    fn run(case: impl Future<Output = ()> + 'static) {
        wait_with(sleep);
        let mut sim = turmoil::Builder::new().simulation_duration(Duration::from_mins(10)).build();
        sim.client("host", async {
            case.await;
            Ok(())
        });
        sim.run().expect("the case ends in time");
    }
}

fn sleep(time: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(tokio::time::sleep(time))
}

swim_driver::conformance_tests_in_virtual_time!(crate::InTurmoil);

/// What the programs of a run have drawn and seen.
#[derive(Debug, Default, PartialEq)]
struct Seen {
    random: Vec<[u8; 8]>,
    log: Vec<String>,
}

async fn serve(name: &str, seen: Rc<RefCell<Seen>>) -> turmoil::Result {
    let mut options = Options::lan(name, "0.0.0.0:7946".parse()?);
    options.advertise = Some((turmoil::lookup(name), 0).into());
    options.seeds = vec!["a".into(), "b".into()];
    let cluster = Cluster::start(options).await?;
    for runtime in [cluster.runtime(), cluster.runtime(), &Turmoil::current()?] {
        let mut bytes = [0; 8];
        runtime.fill_random(&mut bytes)?;
        seen.borrow_mut().random.push(bytes);
    }
    let leader = cluster.elect_without_snapshot("job", 3);
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let (members, token, stats) = (cluster.members(), leader.token(), cluster.stats());
        seen.borrow_mut().log.push(format!("{name} {token:?} {members:?} {stats:?}"));
    }
}

/// Runs three members, and restarts one of them twice.
fn run_with_restarts() -> (turmoil::Sim<'static>, Seen) {
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(7).epoch(SystemTime::UNIX_EPOCH).tick_duration(Duration::from_millis(5));
    let (mut sim, seen) = (builder.build(), Rc::<RefCell<Seen>>::default());
    for name in ["a", "b", "c"] {
        let seen = seen.clone();
        sim.host(name, move || serve(name, seen.clone()));
    }
    for step in 0..2000 {
        if step == 1 || step == 400 {
            sim.bounce("c");
        }
        sim.step().expect("no program fails");
    }
    (sim, seen.take())
}

#[test]
fn runs_in_one_thread_are_equal() {
    let (kept, first) = run_with_restarts();
    assert!(first.log.iter().any(|line| line[2..].starts_with("Some")), "a token is compared, too");
    let second = run_with_restarts().1;
    let difference = first.log.iter().zip(&second.log).find(|(first, second)| first != second);
    assert!(second == first, "while the first simulation exists: {difference:#?}");
    drop(kept);
    assert!(run_with_restarts().1 == first);
}

#[test]
fn hosts_and_restarts_get_other_random_numbers() {
    let random = run_with_restarts().1.random;
    assert_eq!(random.iter().collect::<BTreeSet<_>>().len(), 5 * 3);
}

/// tokio catches the panics of the tasks that it drops, so only the hook sees them.
#[test]
fn a_simulation_ends_without_a_panic() {
    thread_local! {
        static PANICS: Cell<usize> = const { Cell::new(0) };
    }
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICS.set(PANICS.get() + 1);
        usual(info);
    }));
    drop(run_with_restarts());
    assert_eq!(PANICS.get(), 0);
}
