//! Runs ordinary async programs on simulated machines, in virtual time.
//!
//! The programs use [`swim_driver::Cluster`] on the runtime [`Simulated`], as they would on tokio, and get any other
//! connections and timers that they need from the same [`Runtime`](swim_driver::Runtime). So the program that is
//! shipped can be tested with crashes, partitions and lost packets, many times faster than in real time. The same seed
//! gives the same run.
//!
//! ```
//! use swim_driver::{Cluster, Options, Runtime};
//! use swim_sim::{run, secs};
//!
//! /// The program: joins the others and serves until it is stopped.
//! async fn serve<R: Runtime>(name: &str) -> Result<(), Box<dyn std::error::Error>> {
//!     let mut options = Options::lan(name, "0.0.0.0:7946".parse()?);
//!     options.seeds = vec!["a".into()];
//!     let cluster = Cluster::<R>::start(options).await?;
//!     let mut members = cluster.watch();
//!     while members.changed().await {
//!         println!("{name} sees {} members", members.members().len());
//!     }
//!     Ok(())
//! }
//!
//! run(42, async |sim| {
//!     for name in ["a", "b", "c"] {
//!         sim.node(name, move |_| serve::<swim_sim::Simulated>(name));
//!     }
//!     sim.sleep(secs(10)).await;
//!     sim.partition(&[&["a"], &["b", "c"]]);
//!     sim.sleep(secs(60)).await;
//! });
//! ```
//!
//! `kernel.rs` has the state of the machines, and `sockets.rs` the runtime with its sockets. `wire.rs` connects the
//! machines to the network in `World`, and `tasks.rs` is the executor.

mod invariants;
mod kernel;
mod seeds;
mod sockets;
mod tasks;
mod wire;
#[cfg(feature = "tokio")]
pub(crate) mod with_tokio;

use core::cell::RefMut;
use core::net::SocketAddr;
use core::time::Duration;

use swim_driver::Runtime as _;

#[cfg_attr(docsrs, doc(hidden))]
pub use self::seeds::for_seeds;
#[cfg_attr(docsrs, doc(hidden))]
pub use self::sockets::Simulated;
pub use self::sockets::{SimulatedListener, SimulatedStream, SimulatedUdp};
pub(crate) use self::tasks::run_silently;
#[cfg_attr(docsrs, doc(hidden))]
pub use self::tasks::{Simulation, block_on, run};
use crate::network::Network;

/// What a program may return: nothing, or a [`Result`].
pub trait Outcome {
    /// The error, if there is one.
    fn error(self) -> Option<String>;
}

impl Outcome for () {
    fn error(self) -> Option<String> {
        None
    }
}

impl<E: core::fmt::Debug> Outcome for Result<(), E> {
    fn error(self) -> Option<String> {
        self.err().map(|error| format!("{error:?}"))
    }
}

impl Simulation {
    /// Starts a program on a machine of its own. The name of the machine is also its host name, so that others can
    /// [`join`](swim_driver::Cluster::join) it by that name.
    ///
    /// When the program's future completes, its process exits and all of its tasks are dropped, as at the end of
    /// `main`.
    ///
    /// # Panics
    ///
    /// If there already is a machine with this name. If the program later returns an error, the simulation panics.
    pub fn node<F>(&self, name: &str, program: impl Fn(Simulated) -> F + 'static)
    where
        F: Future<Output: Outcome> + 'static,
    {
        let machine = name.to_owned();
        self.add(
            name,
            std::rc::Rc::new(move |runtime| {
                let (running, machine) = (program(runtime), machine.clone());
                Box::pin(async move {
                    if let Some(error) = running.await.error() {
                        panic!("the program on {machine:?}{PROGRAM_FAILED}{error}");
                    }
                })
            }),
        );
    }

    /// The runtime of a machine. With it, the test can act on this machine, for example connect to others as a client.
    ///
    /// # Panics
    ///
    /// If no program runs on the machine. If only the test is to act there, start the machine with a program that does
    /// nothing: `|_| core::future::pending::<()>()`.
    pub fn runtime(&self, name: &str) -> Simulated {
        let process = self.process(name).unwrap_or_else(|| panic!("nothing runs on {name:?}"));
        Simulated { process, ..self.outside() }
    }

    /// Kills the program on a machine, as `kill -9` does. Destructors run, but nothing that they send arrives. If no
    /// program runs there, this does nothing.
    ///
    /// The machine itself keeps running: it closes the program's connections and refuses new ones.
    pub fn crash(&self, name: &str) {
        self.end(self.process(name), tasks::End::Kill);
    }

    /// Stops the program on a machine in good order, as a deploy does with `SIGTERM`, and waits until it has ended.
    ///
    /// A program that has called [`Simulated::stop_requested`] gets 30 s for that, and is then killed. Any other ends
    /// at once, as if its `main` had returned.
    pub async fn stop(&self, name: &str) {
        let Some(process) = self.process(name) else { return };
        let is_handled = self.outside().kernel.lock().machine(process).is_ok_and(|machine| {
            machine.stop.is_raised = true;
            machine.stop.waiting.drain(..).for_each(core::task::Waker::wake);
            machine.stop.is_handled
        });
        if !is_handled {
            return self.end(Some(process), tasks::End::Exit);
        }
        let deadline = self.clock() + GRACE_PERIOD;
        while self.process(name) == Some(process) && self.clock() < deadline {
            self.sleep(crate::ms(10)).await;
        }
        self.end(self.process(name).filter(|running| *running == process), tasks::End::Kill);
    }

    /// Like [`crash`](Self::crash), but nothing answers at the machine's address until it is restarted.
    pub fn power_off(&self, name: &str) {
        self.end(self.process(name), tasks::End::PowerOff);
    }

    /// Starts the program on a machine again, after it has ended or crashed.
    ///
    /// # Panics
    ///
    /// If the program still runs.
    pub fn restart(&self, name: &str) {
        self.start(name);
    }

    /// Whether the program on this machine runs.
    pub fn is_running(&self, name: &str) -> bool {
        self.process(name).is_some()
    }

    /// Stops the program on a machine for some time, as `kill -STOP` and `kill -CONT` do. Data that arrives in the
    /// meantime waits in the machine's buffers.
    pub fn pause(&self, name: &str, time: Duration) {
        if let Some(process) = self.process(name) {
            self.pause_process(process, time);
        }
    }

    /// Like [`pause`](Self::pause), but the machine's monotonic clock stands still as well, as on a laptop that sleeps.
    /// Its time of day goes on. To lose what arrives in the meantime, also [`partition`](Self::partition) the network.
    pub fn suspend(&self, name: &str, time: Duration) {
        if let Some(process) = self.process(name) {
            self.pause_process(process, time);
            self.outside().kernel.stop_clock(process, time);
        }
    }

    /// Like [`suspend`](Self::suspend), but the time of day stands still too, as when a hypervisor pauses a machine. It
    /// stays behind afterwards.
    pub fn freeze(&self, name: &str, time: Duration) {
        if let Some(process) = self.process(name) {
            self.suspend(name, time);
            self.outside().kernel.step_time_of_day(process, -(time.as_nanos() as i128));
        }
    }

    /// For our own tests: sets the time of day of the running program ahead, or back. It begins in 1970.
    #[doc(hidden)]
    pub fn step_clock(&self, name: &str, seconds: i64) {
        if let Some(process) = self.process(name) {
            self.outside().kernel.step_time_of_day(process, i128::from(seconds) * 1_000_000_000);
        }
    }

    /// The virtual time, on the clock that programs see unless they have been suspended.
    pub fn clock(&self) -> std::time::Instant {
        self.outside().now()
    }

    /// Lets virtual time pass.
    pub async fn sleep(&self, time: Duration) {
        let (runtime, until) = (self.outside(), self.clock() + time);
        self.sleeps_until(runtime.kernel.time_of(until));
        runtime.sleep_until(until).await;
    }

    /// Splits the network into groups of machines that reach only each other. All machines that are not listed form
    /// another group.
    pub fn partition(&self, groups: &[&[&str]]) {
        let groups: Vec<Vec<SocketAddr>> =
            groups.iter().map(|group| group.iter().map(|name| self.address(name)).collect()).collect();
        self.network().partition(groups.iter().map(Vec::as_slice));
    }

    /// Undoes all partitions and cuts.
    pub fn heal(&self) {
        self.network().heal();
    }

    /// The network, for all other faults, such as latency, loss and cuts in one direction. It knows each machine by the
    /// address that [`address`](Self::address) returns.
    ///
    /// Drop the returned value before the next `await`, and before you call another method of the simulation. Otherwise
    /// the simulation may panic, because the network is still borrowed.
    pub fn network(&self) -> RefMut<'_, Network> {
        RefMut::map(self.world(), crate::World::network_mut)
    }

    /// The address of a machine in the [`network`](Self::network). Its port is 0, because the network does not
    /// distinguish ports.
    ///
    /// # Panics
    ///
    /// If there is no machine with this name.
    pub fn address(&self, name: &str) -> SocketAddr {
        SocketAddr::new(self.ip(name), 0)
    }

    /// A hash of everything sent so far. Two runs with the same hash are identical.
    pub fn digest(&self) -> u64 {
        self.world().digest()
    }
}

/// The default of Kubernetes.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// What precedes the error of a program in the message of the panic.
pub(crate) const PROGRAM_FAILED: &str = " has failed: ";
