//! The recipe of `docs/testing-programs.md`, tried on a service with ordinary tokio code and planted bugs.
#![expect(clippy::unwrap_used, reason = "the service is a part of the test")]

use core::cell::RefCell;
use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use swim_driver::{Cluster, Delivery, Event, Options, Runtime, Status};
use swim_sim::rng::Rng;
use swim_sim::schedule::{Faults, Schedule, Step};
use swim_sim::{Simulated, Simulation, ms, run, secs, with_tokio};
use tokio::time::{Instant, interval, sleep, timeout};

const ALL: [&str; 5] = ["a", "b", "c", "d", "e"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    /// The ring is rebuilt only when the number of members changes.
    Ring,
    /// A member that has restarted quickly is not greeted again.
    Greeting,
    /// The address of a member is looked up only once.
    Address,
    /// The leader finishes its batch without asking whether it still leads.
    Leader,
}

#[derive(Default)]
struct State {
    ring: BTreeSet<String>,
    addresses: BTreeMap<String, IpAddr>,
    greeted_by: BTreeSet<Vec<u8>>,
}

/// The token of the last write, and the highest.
type Storage = Arc<Mutex<(u64, u64)>>;

async fn serve(name: &'static str, state: Arc<Mutex<State>>, storage: Storage, bug: Option<Bug>) {
    let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
    options.seeds = ALL.map(String::from).into();
    let cluster = Cluster::<Simulated>::start(options).await.unwrap();
    let (mut events, inbox) = (cluster.events(), state.clone());
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let Event::Message { payload, .. } = event {
                inbox.lock().unwrap().greeted_by.insert(payload.to_vec());
            }
        }
    });
    tokio::spawn(write(cluster.clone(), storage, bug));
    let (mut greeted, mut tick) = (BTreeMap::new(), interval(secs(2)));
    loop {
        tick.tick().await;
        let members = Vec::from_iter(cluster.members().into_iter().filter(|member| member.status == Status::Alive));
        if bug != Some(Bug::Ring) || members.len() != state.lock().unwrap().ring.len() {
            state.lock().unwrap().ring = members.iter().map(|member| member.name.to_string()).collect();
        }
        greeted.retain(|known, _| members.iter().any(|member| member.name == *known));
        for member in members {
            let ip = member.address.ip();
            let renew = |known: &mut IpAddr| *known = if bug == Some(Bug::Address) { *known } else { ip };
            state.lock().unwrap().addresses.entry(member.name.to_string()).and_modify(renew).or_insert(ip);
            let process = member.generation.filter(|_| bug != Some(Bug::Greeting));
            let greeting = cluster.send(member.name.as_bytes(), name.as_bytes(), Delivery::Stream);
            if greeted.get(&member.name) != Some(&process) && matches!(timeout(secs(1), greeting).await, Ok(Ok(()))) {
                greeted.insert(member.name.clone(), process);
            }
        }
    }
}

async fn write(cluster: Cluster<Simulated>, storage: Storage, bug: Option<Bug>) {
    let leader = cluster.elect_without_snapshot("writer", ALL.len());
    while leader.elected().await {
        let Some(token) = leader.token() else { continue };
        for _ in (0..20).take_while(|_| bug == Some(Bug::Leader) || leader.token() == Some(token)) {
            let highest = storage.lock().unwrap().1.max(token);
            *storage.lock().unwrap() = (token, highest);
            sleep(ms(500)).await;
        }
    }
}

async fn service_works(sim: &Simulation, schedule: &Schedule, bug: Option<Bug>) {
    let (states, storage) = (Rc::new(RefCell::new(BTreeMap::new())), Storage::default());
    for name in ALL {
        let (states, storage) = (states.clone(), storage.clone());
        sim.node(name, move |_| {
            let state = Arc::new(Mutex::new(State::default()));
            states.borrow_mut().insert(name, state.clone());
            with_tokio(serve(name, state, storage.clone(), bug))
        });
    }
    ALL[3..].iter().for_each(|name| sim.power_off(name));
    sim.always(move |_| {
        let (last, highest) = *storage.lock().unwrap();
        assert_eq!(last, highest, "Leader");
    });
    sim.when_calm(secs(120), move |sim| {
        let running = BTreeSet::from_iter(ALL.into_iter().filter(|name| sim.is_running(name)).map(String::from));
        for (_, state) in states.borrow().iter().filter(|(name, _)| sim.is_running(name)) {
            let state = state.lock().unwrap();
            assert_eq!(state.ring, running, "Ring");
            assert!(running.iter().all(|name| state.greeted_by.contains(name.as_bytes())), "Greeting");
            assert!(running.iter().all(|name| state.addresses[name] == sim.address(name).ip()), "Address");
        }
    });
    schedule.play(sim).await;
}

fn schedules(seed: u8) -> impl Iterator<Item = Schedule> {
    use proptest::strategy::{Strategy as _, ValueTree as _};
    use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
    let strategy = Faults::new(&ALL[..3]).with_bursts().with_churn(&ALL[3..]).strategy();
    let mut runner = TestRunner::new_with_rng(Config::default(), TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]));
    core::iter::repeat_with(move || strategy.new_tree(&mut runner).unwrap().current()).take(256)
}

/// The message with which the first failing schedule is reported.
fn search(mut schedules: impl Iterator<Item = Schedule>, bug: Option<Bug>) -> Option<String> {
    let test = async move |sim: &Simulation, schedule: &Schedule| service_works(sim, schedule, bug).await;
    let panic = schedules.find_map(|schedule| std::panic::catch_unwind(|| schedule.check(test)).err())?;
    Some(*panic.downcast().unwrap())
}

#[test]
#[ignore = "experiment: takes minutes"]
fn each_planted_bug_is_found_and_shrunk() {
    for bug in [Bug::Ring, Bug::Greeting, Bug::Address, Bug::Leader] {
        for seed in 1..=3 {
            let (began, report) = (std::time::Instant::now(), search(schedules(seed), Some(bug)).unwrap());
            let steps = report.matches("Step::").count();
            println!("{bug:?}, seed {seed}: {steps} steps after {:.0?}", began.elapsed());
            assert!(report.contains(&format!("{bug:?}")) && report.contains("#[test]"), "{report}");
        }
    }
}

#[test]
#[ignore = "experiment: takes minutes"]
fn without_a_planted_bug_the_service_passes() {
    assert_eq!(search(schedules(1), None), None);
}

#[test]
#[ignore = "heavy"]
fn invariants_are_checked_during_faults_and_before_restarts() {
    let isolations = ALL[..3].iter().flat_map(|name| [Step::Partition(vec![name]), Step::Wait(secs(13))]);
    for (bug, steps) in [
        (Bug::Ring, vec![Step::Wait(ms(10_050)), Step::Crash("c"), Step::Add("d")]),
        (Bug::Address, vec![Step::Wait(secs(10)), Step::Move("c")]),
        (
            Bug::Leader,
            [Step::Wait(secs(9)), Step::Add("d"), Step::Wait(secs(9))].into_iter().chain(isolations).collect(),
        ),
    ] {
        let schedule = Schedule::new(0, steps);
        let test = || schedule.run(async |sim, schedule| service_works(sim, schedule, Some(bug)).await);
        assert!(std::panic::catch_unwind(test).is_err(), "{bug:?}");
    }
}

#[test]
#[ignore = "heavy"]
fn a_run_with_tokio_repeats_exactly() {
    let (schedule, seed) =
        (schedules(9).find(|it| (10..20).contains(&it.steps.len())).unwrap(), Rng::new(1).next_u64());
    let digest = async |sim: &Simulation| (service_works(sim, &schedule, None).await, sim.digest());
    assert_eq!(run(seed, digest), run(seed, digest));
}

#[test]
fn tokios_clock_is_the_machines_and_its_tasks_wake_at_once() {
    swim_sim::block_on(
        1,
        with_tokio(async {
            let (machine, began) = (Simulated::current().unwrap(), Instant::now());
            let waiting = tokio::spawn(async move { machine.sleep_until(machine.now() + ms(1003)).await });
            timeout(secs(5), waiting).await.unwrap().unwrap();
            assert_eq!(began.elapsed(), ms(1003));
        }),
    );
}

#[test]
#[should_panic(expected = "in a task")]
fn a_panic_in_a_tokio_task_fails_the_test() {
    swim_sim::block_on(1, with_tokio(async { _ = tokio::spawn(async { panic!("in a task") }).await }));
}
