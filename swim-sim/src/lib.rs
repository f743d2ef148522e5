//! Simulates whole clusters in one thread, in virtual time.
//!
//! | To do this | Use |
//! |---|---|
//! | run your program on simulated machines | [`run`], [`Simulation`] and [`Simulated`]; [`runtime`] has an example |
//! | let it use the tasks and timers of tokio | `with_tokio`, of the feature `tokio` |
//! | say what must hold | [`Simulation::always`], [`Simulation::when_calm`] |
//! | let proptest or a fuzzer choose the faults | [`schedule`] |
//! | try many seeds | [`for_seeds`] |
//! | add latency, loss and firewalls | [`network`] |
//! | test with the members, values and events of a real incident | [`Recording`] |
//!
//! `docs/testing-programs.md` in the repository is the guide.
//!
//! # Testing the protocol
//!
//! All other items are for tests of the protocol itself.
//!
//! `swim-core` is a pure state machine, so a cluster can run without sockets and clocks. `World` keeps the time,
//! carries the bytes, and calls a node when data arrives or a timer is due. The same seed gives the same run, byte for
//! byte. The nodes run the real code of `swim-core`; this crate does not reimplement the protocol.
//!
//! ```
//! use swim_core::serf::member::Status;
//! use swim_sim::{TestNet, secs};
//!
//! let mut net = TestNet::lan(2, 42);
//! net.join("n2", "n1");
//! let took = net.run_until(TestNet::all_agree, secs(5));
//! assert_eq!(net.status_at("n1", "n2"), Some(Status::Alive));
//! println!("they know each other after {took:?} of virtual time");
//! ```

// Read `world/mod.rs` first: it has the clock, the queue of future events and the hosts. `world/streams.rs` has the
// streams. `network/` has latency, loss and partitions. `application.rs` is for logic that runs on a node, `script.rs`
// for hosts that are not nodes. `puppet.rs` is a script that poses as a member, and `speech.rs` has its messages. The
// tests in `tests/` use `test_net/`. `plan/` generates lists of faults from seeds, runs them with the checkers in
// `checks/`, and shortens those that break a rule. `experiments/` has measurements, and `report/` shows their results.
// `cli/` is the command-line program, and `fuzzing.rs` turns a fuzzer's input into plans. `operations/` plays
// what operators do to whole programs, and checks the guarantees. `runtime/` runs such programs, and `schedule/` lets
// a fuzzer choose their faults. `recording.rs` opens a member's recording, and `playback.rs` plays it to a program.
pub mod application;
pub mod checks;
pub mod digest;
pub mod experiments;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod network;
pub mod operations;
pub mod plan;
mod playback;
pub mod puppet;
mod recording;
pub mod report;
pub mod rng;
pub mod runtime;
pub mod schedule;
pub mod script;
mod shrink;
pub mod speech;
pub mod test_net;
pub mod world;

pub use crate::network::Latency;
pub use crate::playback::Playback;
pub use crate::puppet::{Puppet, Relay};
pub use crate::recording::Recording;
#[cfg(feature = "tokio")]
pub use crate::runtime::with_tokio::with_tokio;
#[doc(inline)]
pub use crate::runtime::{Simulated, Simulation, block_on, for_seeds, run};
pub use crate::speech::{EntrySaid, Said, StreamSaid, VERSIONS};
pub use crate::test_net::{TestNet, ms, secs};
pub use crate::world::World;
