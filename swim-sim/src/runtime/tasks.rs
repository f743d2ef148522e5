//! The executor: it polls the tasks of all machines in one thread, and advances the clock when none is ready.

use core::cell::{Cell, RefCell, RefMut};
use core::fmt;
use core::net::IpAddr;
use core::pin::{Pin, pin};
use core::sync::atomic::{AtomicBool, Ordering};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Wake;

use swim_core::Instant;

use super::invariants::Invariants;
use super::kernel::{Action, Kernel, Machine, Process, ip};
use super::sockets::{LOOPBACK, Simulated};
use super::wire::{Card, PORTS};
use crate::network::{Latency, Link};
use crate::world::HostId;
use crate::{World, rng::Rng};

/// A set of simulated machines, their programs, and the network between them. See [`run`].
pub struct Simulation {
    kernel: Arc<Kernel>,
    world: RefCell<World>,
    tasks: RefCell<Tasks>,
    /// The time from which [`WAIT_MAX`] is counted: when the test was last polled, or the end of its current sleep.
    waits_since: Cell<Instant>,
    pub(super) invariants: Invariants,
}

pub(super) type Program = dyn Fn(Simulated) -> Pin<Box<dyn Future<Output = ()>>>;

#[derive(Default)]
struct Tasks {
    nodes: BTreeMap<String, Node>,
    /// The running processes. In [`World`], each of them is a host.
    processes: BTreeMap<Process, Running>,
    pauses: BTreeMap<Process, Pause>,
    tasks: BTreeMap<usize, Task>,
    started: usize,
    /// The number of addresses that machines have given up.
    moves: usize,
}

struct Node {
    ip: IpAddr,
    program: Rc<Program>,
    process: Option<Process>,
}

struct Running {
    host: HostId,
    /// The task that runs the program. When it ends, so does the process.
    main: usize,
}

struct Pause {
    until: Instant,
    /// Tasks that have been woken while the process is paused.
    woken: Vec<usize>,
}

struct Task {
    runtime: Simulated,
    work: Pin<Box<dyn Future<Output = ()>>>,
    waker: Arc<TaskWaker>,
}

struct TaskWaker {
    kernel: Arc<Kernel>,
    task: usize,
    /// Whether the task is already in the queue of ready tasks.
    is_ready: AtomicBool,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_ready.swap(true, Ordering::AcqRel) {
            self.kernel.make_ready(self.task);
        }
    }
}

/// Runs `test` in virtual time, which advances only when no task is ready to run.
///
/// The test starts programs on simulated machines, injects faults, and checks the result. The same seed always produces
/// the same run.
///
/// By default, packets take 0.25 to 1 ms and are never lost. Use [`Simulation::network`] to change this.
///
/// # Panics
///
/// Panics if the test or a program panics, if a program returns an error, or if the test spends a day of virtual time
/// waiting for something that does not happen. The seed is printed in each case.
pub fn run<T>(seed: u64, test: impl AsyncFnOnce(&Simulation) -> T) -> T {
    let _report = ReportSeed(seed);
    run_silently(seed, test)
}

/// Like [`run`], but does not print the seed.
pub(crate) fn run_silently<T>(seed: u64, test: impl AsyncFnOnce(&Simulation) -> T) -> T {
    let simulation = Simulation::new(seed);
    simulation.run(pin!(test(&simulation)), &|poll| poll())
}

/// Runs `program` to completion on a simulated machine. This is enough to test several members in one process. For
/// several machines, use [`run`].
///
/// ```
/// use swim_driver::{Cluster, Options};
/// use swim_sim::Simulated;
///
/// let alive = swim_sim::block_on(42, async {
///     let a = Cluster::<Simulated>::start(Options::lan("a", "127.0.0.1:0".parse()?)).await?;
///     let b = Cluster::<Simulated>::start(Options::lan("b", "127.0.0.1:0".parse()?)).await?;
///     b.join(&[a.bound_address().to_string()]).await?;
///     Ok::<_, Box<dyn std::error::Error>>(b.members().len())
/// })?;
/// assert_eq!(alive, 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Panics
///
/// See [`run`].
pub fn block_on<T>(seed: u64, program: impl Future<Output = T>) -> T {
    let _report = ReportSeed(seed);
    let simulation = Simulation::new(seed);
    // Start a machine whose own program never ends, so that the machine stays up. `program` takes the place of the
    // test, and is polled as a task of this machine.
    simulation.add("localhost", Rc::new(|_| Box::pin(core::future::pending())));
    let process = simulation.process("localhost").expect("it has just been started");
    let machine = Simulated { kernel: simulation.kernel.clone(), process };
    simulation.run(pin!(program), &|poll| machine.enter(poll))
}

struct ReportSeed(u64);

impl Drop for ReportSeed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the simulation failed with seed {}", self.0);
        }
    }
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let latency = Latency::Uniform(Duration::from_micros(250), Duration::from_millis(1));
        let mut seeds = Rng::new(seed);
        let (mut world, kernel) = (World::new(seeds.next_u64(), latency), Kernel::new(seeds.next_u64()));
        world.set_datagram_overhead(PORTS);
        Self {
            kernel,
            world: RefCell::new(world),
            tasks: RefCell::default(),
            waits_since: Cell::new(Instant::ZERO),
            invariants: Invariants::default(),
        }
    }

    /// Runs all tasks until `test` completes. To poll `test`, calls `enter` with a function that polls it once. `enter`
    /// must call this function, and may do so as a task of a machine.
    fn run<T>(&self, mut test: Pin<&mut dyn Future<Output = T>>, enter: &dyn Fn(&mut dyn FnMut())) -> T {
        let waker = Arc::new(TaskWaker { kernel: self.kernel.clone(), task: TEST, is_ready: AtomicBool::new(false) });
        waker.wake_by_ref();
        let mut polls = 0_u32;
        loop {
            while let Some(task) = self.kernel.next_ready() {
                if task == TEST {
                    waker.is_ready.store(false, Ordering::Release);
                    let waker = Waker::from(waker.clone());
                    self.waits_since.set(self.kernel.now());
                    let mut polled = Poll::Pending;
                    enter(&mut || polled = test.as_mut().poll(&mut Context::from_waker(&waker)));
                    if let Poll::Ready(outcome) = polled {
                        return outcome;
                    }
                } else {
                    self.poll(task);
                }
                self.carry_out();
                polls += 1;
                assert!(polls < POLLS_MAX, "virtual time does not advance, because tasks keep waking each other");
            }
            if polls > 0 {
                self.check_always();
                self.carry_out();
            }
            self.advance();
            polls = 0;
        }
    }

    pub(super) fn world(&self) -> RefMut<'_, World> {
        self.world.try_borrow_mut().expect("the value returned by `Simulation::network` must be dropped first")
    }

    /// Records that the test sleeps until this time, so that the sleep does not count towards [`WAIT_MAX`].
    pub(super) fn sleeps_until(&self, time: Instant) {
        self.waits_since.set(time);
    }

    /// A runtime for the test itself, which runs on no machine.
    pub(super) fn outside(&self) -> Simulated {
        Simulated { kernel: self.kernel.clone(), process: Process::MAX }
    }

    pub(super) fn add(&self, name: &str, program: Rc<Program>) {
        let mut tasks = self.tasks.borrow_mut();
        assert!(!tasks.nodes.contains_key(name), "there already is a machine {name:?}");
        let ip = ip(tasks.nodes.len() + tasks.moves);
        self.kernel.lock().names.insert(name.to_owned(), ip);
        tasks.nodes.insert(name.to_owned(), Node { ip, program, process: None });
        drop(tasks);
        self.start(name);
    }

    /// Gives a stopped machine, and its name, an address that none has had.
    pub(crate) fn renumber(&self, name: &str) {
        let Tasks { nodes, moves, .. } = &mut *self.tasks.borrow_mut();
        let ip = ip(nodes.len() + *moves);
        *moves += 1;
        nodes.entry(name.to_owned()).and_modify(|node| node.ip = ip);
        self.kernel.lock().names.insert(name.to_owned(), ip);
    }

    pub(super) fn start(&self, name: &str) {
        let process = {
            let mut tasks = self.tasks.borrow_mut();
            tasks.started += 1;
            tasks.started
        };
        let runtime = Simulated { kernel: self.kernel.clone(), process };
        let program = {
            let mut tasks = self.tasks.borrow_mut();
            let Tasks { nodes, processes, .. } = &mut *tasks;
            let node = nodes.get_mut(name).unwrap_or_else(|| panic!("there is no machine {name:?}"));
            assert!(node.process.is_none(), "the program on {name:?} is already running");
            node.process = Some(process);
            let card = Card { kernel: self.kernel.clone(), process, nameless: BTreeMap::new() };
            let address = core::net::SocketAddr::new(node.ip, 0);
            let host = self.world().stage(address, Box::new(card));
            // What a machine sends to itself does not cross the network, so it is never lost, and takes only `LOOPBACK`
            // to arrive.
            *self.world().network_mut().link_mut(address, address) = Link::new(Latency::Constant(LOOPBACK));
            self.kernel.lock().machines.insert(process, Machine::new(node.ip));
            processes.insert(process, Running { host, main: 0 });
            node.program.clone()
        };
        let work = runtime.enter(|| program(runtime.clone()));
        let main = self.spawn(runtime, work);
        if let Some(running) = self.tasks.borrow_mut().processes.get_mut(&process) {
            running.main = main;
        }
    }

    pub(super) fn process(&self, name: &str) -> Option<Process> {
        self.tasks.borrow().nodes.get(name).unwrap_or_else(|| panic!("there is no machine {name:?}")).process
    }

    pub(super) fn ip(&self, name: &str) -> IpAddr {
        self.tasks.borrow().nodes.get(name).unwrap_or_else(|| panic!("there is no machine {name:?}")).ip
    }

    fn spawn(&self, runtime: Simulated, work: Pin<Box<dyn Future<Output = ()>>>) -> usize {
        let mut tasks = self.tasks.borrow_mut();
        tasks.started += 1;
        let task = tasks.started;
        let waker = Arc::new(TaskWaker { kernel: self.kernel.clone(), task, is_ready: AtomicBool::new(false) });
        waker.wake_by_ref();
        tasks.tasks.insert(task, Task { runtime, work, waker });
        task
    }

    fn poll(&self, id: usize) {
        // Take the task out of the map, so that `tasks` is not borrowed while the task runs.
        let mut task = {
            let mut tasks = self.tasks.borrow_mut();
            let Tasks { pauses, tasks, .. } = &mut *tasks;
            let Some(task) = tasks.get(&id) else { return };
            if let Some(pause) = pauses.get_mut(&task.runtime.process) {
                pause.woken.push(id);
                return;
            }
            tasks.remove(&id).expect("it was just found")
        };
        task.waker.is_ready.store(false, Ordering::Release);
        let waker = Waker::from(task.waker.clone());
        let runtime = task.runtime.clone();
        let executor = self.kernel.lock().executors.values().rfind(|it| it.process() == runtime.process).cloned();
        let mut polled = Poll::Pending;
        let mut poll = || polled = task.work.as_mut().poll(&mut Context::from_waker(&waker));
        runtime.enter(|| if let Some(executor) = executor { executor.enter(&mut poll) } else { poll() });
        if polled.is_pending() {
            self.tasks.borrow_mut().tasks.insert(id, task);
            return;
        }
        runtime.enter(|| drop(task));
        self.carry_out();
        let is_main = self.tasks.borrow().processes.get(&runtime.process).is_some_and(|running| running.main == id);
        if is_main {
            self.end(Some(runtime.process), End::Exit);
        }
    }

    /// Starts the tasks that the last poll has spawned, and carries out the actions that it has queued.
    fn carry_out(&self) {
        loop {
            let (spawned, actions) = {
                let mut state = self.kernel.lock();
                (core::mem::take(&mut state.spawned), core::mem::take(&mut state.actions))
            };
            if spawned.is_empty() && actions.is_empty() {
                return;
            }
            for (process, work) in spawned {
                let runtime = Simulated { kernel: self.kernel.clone(), process };
                if self.tasks.borrow().processes.contains_key(&process) {
                    self.spawn(runtime, work);
                } else {
                    runtime.enter(|| drop(work));
                }
            }
            for (process, action) in actions {
                let host = self.tasks.borrow().processes.get(&process).map(|running| running.host);
                if let Some(host) = host {
                    action.perform(&mut self.world(), host);
                }
            }
        }
    }

    /// Moves the clock to the next instant at which something happens.
    fn advance(&self) {
        let resumes = self.tasks.borrow().pauses.values().map(|pause| pause.until).min();
        let (timer, local) = {
            let state = self.kernel.lock();
            let first = (state.timers.first_key_value(), state.local.first_key_value());
            (first.0.map(|((at, _), _)| *at), first.1.map(|((at, _), _)| *at))
        };
        let next = [self.world().next_event(), timer, local, resumes].into_iter().flatten().min();
        let next = next.expect("the test waits, but nothing is left that could wake it").max(self.kernel.now());
        let waits_since =
            self.waits_since.get().max(Instant::from_nanos(self.kernel.plays_until.load(Ordering::Relaxed)));
        assert!(
            next - waits_since < WAIT_MAX,
            "the test has waited for {WAIT_MAX:?} for something that does not happen"
        );
        self.kernel.set_now(next);
        // Deliver the data that arrives at this instant before the due timers fire, because on a real machine, it would
        // already be in the socket buffers.
        self.world().run_to(next);
        self.kernel.lock().deliver_local(next);
        loop {
            let mut state = self.kernel.lock();
            let Some(timer) = state.timers.first_entry().filter(|timer| timer.key().0 <= next) else { break };
            let waker = timer.remove();
            drop(state);
            waker.wake();
        }
        self.tasks.borrow_mut().pauses.retain(|_, pause| {
            let is_over = pause.until <= next;
            if is_over {
                pause.woken.drain(..).for_each(|task| self.kernel.make_ready(task));
            }
            !is_over
        });
    }

    pub(super) fn pause_process(&self, process: Process, time: Duration) {
        let until = self.kernel.now() + time;
        let mut tasks = self.tasks.borrow_mut();
        if tasks.processes.contains_key(&process) {
            let pause = tasks.pauses.entry(process).or_insert(Pause { until, woken: Vec::new() });
            pause.until = pause.until.max(until);
        }
    }

    /// Ends a process: drops its tasks, closes its sockets and breaks its connections.
    pub(super) fn end(&self, process: Option<Process>, end: End) {
        let Some(process) = process else { return };
        self.carry_out();
        loop {
            // Remove one task at a time, because dropping it may wake or drop other tasks.
            let task = {
                let mut tasks = self.tasks.borrow_mut();
                let id = tasks.tasks.iter().find(|(_, task)| task.runtime.process == process).map(|(id, _)| *id);
                id.and_then(|id| tasks.tasks.remove(&id))
            };
            let Some(task) = task else { break };
            task.runtime.clone().enter(|| drop(task));
        }
        // Tasks that destructors have spawned must not outlive the process.
        while let Some(work) = self.kernel.take_spawned(process) {
            Simulated { kernel: self.kernel.clone(), process }.enter(|| drop(work));
        }
        // A process that is killed runs no destructors, so nothing that they have written may arrive.
        self.kernel.lock().actions.retain(|(owner, action)| match end {
            _ if *owner != process => true,
            End::Exit => true,
            End::Kill => matches!(action, Action::Close { .. } | Action::Reset { .. }),
            End::PowerOff => false,
        });
        // When a real process ends, the kernel still sends what the process has written, and closes its connections.
        self.carry_out();
        let running = {
            let mut tasks = self.tasks.borrow_mut();
            tasks.nodes.values_mut().filter(|node| node.process == Some(process)).for_each(|node| node.process = None);
            tasks.pauses.remove(&process);
            tasks.processes.remove(&process)
        };
        let left = self.kernel.lock().end(process);
        drop(left);
        if let Some(Running { host, .. }) = running {
            if end == End::PowerOff { self.world().power_off(host) } else { self.world().crash(host) }
        }
    }
}

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Exit,
    Kill,
    PowerOff,
}

impl Drop for Simulation {
    fn drop(&mut self) {
        let processes: Vec<_> = self.tasks.borrow().processes.keys().copied().collect();
        processes.into_iter().for_each(|process| self.end(Some(process), End::Exit));
        // A task that waits to be started usually has a runtime, and so would keep itself and the kernel in memory.
        self.carry_out();
    }
}

impl fmt::Debug for Simulation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation").field("now", &self.kernel.now()).finish_non_exhaustive()
    }
}

/// The task number that stands for the test's own future. Other tasks have higher numbers.
const TEST: usize = 0;

/// Longest virtual time for which a test may wait, not counting its sleeps. After that, the run fails.
const WAIT_MAX: Duration = Duration::from_hours(24);

/// Maximum number of polls at one instant of virtual time. If there are more, the run fails, because tasks that wake
/// each other forever would keep the time from advancing.
const POLLS_MAX: u32 = 10_000_000;
