//! Tests that ordinary tokio code runs in `with_tokio` as it does on tokio, and that its failures repeat.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use core::cell::{Cell, RefCell};
use std::panic::catch_unwind;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use swim_driver::{Cluster, Options, Runtime as _, SeedSource};
use swim_sim::schedule::{Faults, Schedule, Step};
use swim_sim::{Simulated, Simulation, block_on, ms, run, secs, with_tokio};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval, sleep, timeout};

/// The message with which the first of the schedules fails.
fn report(schedules: impl IntoIterator<Item = Schedule>, test: impl AsyncFn(&Simulation, &Schedule)) -> String {
    let check = |schedule: Schedule| catch_unwind(core::panic::AssertUnwindSafe(|| schedule.check(&test))).err();
    *schedules.into_iter().find_map(check).unwrap().downcast().unwrap()
}

/// If the stop comes during a step, the next tick is due as well, and `select!` may take that.
async fn no_step_begins_after_a_stop(sim: &Simulation, schedule: &Schedule) {
    sim.node("a", |runtime| {
        with_tokio(async move {
            let ((cancel, mut cancelled), stop) = (oneshot::channel::<()>(), runtime.stop_requested());
            let worker = tokio::spawn(async move {
                let mut due = interval(secs(2));
                loop {
                    tokio::select! {
                        _ = &mut cancelled => return,
                        _ = due.tick() => assert_eq!(cancelled.try_recv(), Err(oneshot::error::TryRecvError::Empty)),
                    }
                    sleep(secs(3)).await;
                }
            });
            stop.await;
            drop(cancel);
            worker.await.unwrap();
        })
    });
    schedule.play(sim).await;
}

/// `.ci/full api` runs it with the flag.
#[test]
#[ignore = "heavy"]
fn a_race_in_select_is_found_and_repeats_if_tokio_is_seeded() {
    let (faults, mut rng) = (Faults::new(&["a"]).with_stops(), swim_sim::rng::Rng::new(1));
    let schedules = core::iter::repeat_with(|| faults.schedule(&rng.seed())).take(1000);
    let report = report(schedules, no_step_begins_after_a_stop);
    assert!(report.contains("Step::Stop(\"a\")") && report.contains(" of 20 runs"), "{report}");
    if cfg!(tokio_unstable) {
        assert!(report.contains("in 20 of 20 runs") && report.contains("#[test]"), "{report}");
    } else {
        assert!(report.contains("in 20 of 20 runs") || report.contains("--cfg tokio_unstable"), "{report}");
    }
}

#[test]
fn a_report_says_how_often_the_shortest_schedule_fails() {
    let runs = Cell::new(0);
    let flaky = async |_: &Simulation, _: &Schedule| assert!(runs.replace(runs.get() + 1) % 4 == 3);
    let report = report([Schedule::new(0, [])], flaky);
    assert!(report.contains("in 15 of 20 runs") && report.contains("`HashMap`"), "{report}");
}

#[test]
fn time_waits_for_blocking_work_which_runs_in_order() {
    let order = Arc::new(Mutex::new(Vec::new()));
    let took = block_on(
        7,
        with_tokio(async {
            let (_other_timer, began) = (tokio::spawn(sleep(secs(3600))), Instant::now());
            let jobs = [20, 0, 5].map(|millis| {
                let order = order.clone();
                spawn_blocking(move || {
                    std::thread::sleep(ms(millis));
                    order.lock().unwrap().push(millis);
                })
            });
            for job in jobs {
                job.await.unwrap();
            }
            began.elapsed()
        }),
    );
    assert_eq!((took, order.lock().unwrap().as_slice()), (ms(0), &[20, 0, 5][..]));
}

#[test]
fn blocking_work_without_an_end_does_not_hang_a_test() {
    run(1, async |sim| {
        sim.node("reads", |_| {
            with_tokio(async {
                let (jobs, mut queue) = mpsc::channel::<()>(1);
                spawn_blocking(move || while queue.blocking_recv().is_some() {});
                tokio::spawn(async move { jobs.closed().await }).await.unwrap();
            })
        });
        sim.node("polls", |_| {
            with_tokio(async { while spawn_blocking(|| std::thread::sleep(ms(5))).await.is_ok() {} })
        });
        sim.node("sleeps", |_| with_tokio(async { spawn_blocking(|| std::thread::sleep(secs(3600))).await.unwrap() }));
        sim.sleep(secs(60)).await;
        assert!(["reads", "polls", "sleeps"].iter().all(|name| sim.is_running(name)));
    });
}

#[test]
#[ignore = "heavy"]
fn a_task_that_spins_fails_with_its_schedule() {
    async fn spin() {
        let (_, mut jobs) = mpsc::channel::<()>(1);
        while jobs.recv().await.is_none() {}
    }
    for is_spawned in [true, false] {
        let test = async |sim: &Simulation, schedule: &Schedule| {
            sim.node("a", move |runtime| {
                with_tokio(async move {
                    runtime.stop_requested().await;
                    if is_spawned { tokio::spawn(spin()).await.unwrap() } else { spin().await }
                })
            });
            schedule.play(sim).await;
        };
        let report = report([Schedule::new(0, [Step::Wait(ms(1)), Step::Stop("a"), Step::Heal])], test);
        assert!(report.contains("never waits") && report.contains("Step::Stop(\"a\")"), "{report}");
    }
}

#[test]
fn a_source_of_seeds_has_tokios_timers() {
    let program = async {
        let start = |name, port| Cluster::<Simulated>::start(Options::lan(name, ([0, 0, 0, 0], port).into()));
        let (web, seed) = (start("web", 7946).await.unwrap(), start("seed", 7947).await.unwrap());
        let address = seed.advertised_address();
        web.set_seed_sources(&[SeedSource::new(move || async move {
            timeout(secs(1), sleep(ms(500))).await.ok().map(|()| vec![address.to_string()])
        })]);
        sleep(secs(100)).await;
        web.members().len()
    };
    assert_eq!(block_on(1, with_tokio(program)), 2);
}

#[test]
fn the_times_of_the_runtime_are_valid_for_tokio_whenever_a_machine_starts() {
    for start in [ms(0), secs(100)] {
        let took = Rc::new(Cell::new(None));
        run(1, async |sim| {
            sim.sleep(start).await;
            let took = took.clone();
            sim.node("a", move |runtime| {
                let took = took.clone();
                with_tokio(async move {
                    let began = runtime.now();
                    tokio::time::sleep_until((began + secs(1)).into()).await;
                    took.set(Some(runtime.now() - began));
                })
            });
            sim.sleep(secs(200)).await;
        });
        assert!(took.get().is_some_and(|took| (secs(1)..=ms(1020)).contains(&took)), "{took:?}");
    }
}

#[test]
fn a_stop_waits_for_a_program_that_handles_it_but_not_forever() {
    run(1, async |sim| {
        for (name, work, expected) in [("plain", None, 0), ("slow", Some(5), 5), ("stuck", Some(99), 30)] {
            sim.node(name, move |runtime| async move {
                let Some(work) = work else { return core::future::pending().await };
                runtime.stop_requested().await;
                runtime.sleep_until(runtime.now() + secs(work)).await;
            });
            sim.sleep(secs(1)).await;
            let began = sim.clock();
            sim.stop(name).await;
            assert_eq!(((sim.clock() - began).as_secs(), sim.is_running(name)), (expected, false), "{name}");
        }
    });
}

#[test]
fn a_suspend_in_a_schedule_stops_the_clock_of_its_machine() {
    let behind = RefCell::new(Vec::new());
    for step in [Step::Pause("a", secs(9)), Step::Suspend("a", secs(9))] {
        Schedule::new(0, [step]).run(async |sim, schedule| {
            sim.node("a", |_| core::future::pending::<()>());
            schedule.play(sim).await;
            behind.borrow_mut().push(sim.clock() - sim.runtime("a").now());
        });
    }
    assert_eq!(behind.take(), [secs(0), secs(9)]);
}
