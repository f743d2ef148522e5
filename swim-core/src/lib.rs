//! SWIM membership with Lifeguard and Serf's messages, as a pure state machine.
//!
//! [`Node`] is one member of a cluster. It reads no clock, opens no socket and starts no thread: time, datagrams and
//! stream input go in; datagrams, stream actions, replies, events and the next deadline come out. A node therefore runs
//! on any runtime, in a simulator with thousands of other nodes, under a fuzzer or from a recording, and behaves the
//! same everywhere.
//!
//! Most programs should use an adapter such as `swim-tokio`, which connects a node to real sockets. This example does
//! what an adapter does, but for two nodes in one process, without sockets:
//!
//! ```
//! use std::net::SocketAddr;
//! use std::time::Duration;
//! use swim_core::{Config, Instant, Node, StreamAction, StreamInput};
//!
//! let addresses: [SocketAddr; 2] = ["127.0.0.1:7946".parse()?, "127.0.0.1:7947".parse()?];
//! let mut now = Instant::ZERO;
//! // The seed also determines the nonces of encryption: outside tests, take it from the operating system.
//! let mut a = Node::new(Config::lan("a", addresses[0]), [1; 32], now)?;
//! let mut b = Node::new(Config::lan("b", addresses[1]), [2; 32], now)?;
//! a.join(now, &[addresses[1]], false);
//!
//! let mut buf = Vec::new();
//! let mut dialled = None; // the only stream here, from a to b
//! while now < Instant::after_origin(Duration::from_secs(5)) {
//!     // Drain the outputs of both.
//!     while let Some(transmit) = a.poll_transmit(now, &mut buf) {
//!         assert_eq!(transmit.destination, addresses[1]);
//!         b.handle_datagram(now, addresses[0], &mut buf)?;
//!     }
//!     while let Some(transmit) = b.poll_transmit(now, &mut buf) {
//!         assert_eq!(transmit.destination, addresses[0]);
//!         a.handle_datagram(now, addresses[1], &mut buf)?;
//!     }
//!     while let Some(action) = a.poll_stream() {
//!         match action {
//!             StreamAction::Open { id, .. } => {
//!                 dialled = b.accept_stream(now, addresses[0]).map(|accepted| (id, accepted));
//!                 a.handle_stream(now, id, StreamInput::Opened);
//!             }
//!             StreamAction::Send { id, data } => {
//!                 if let Some((_, accepted)) = dialled {
//!                     b.handle_stream(now, accepted, StreamInput::Data(&data));
//!                 }
//!                 a.handle_stream(now, id, StreamInput::Sent);
//!             }
//!             StreamAction::Finish { .. } | StreamAction::Abort { .. } => dialled = None,
//!         }
//!     }
//!     while let Some(action) = b.poll_stream() {
//!         if let (StreamAction::Send { id, data }, Some((dialler, _))) = (action, dialled) {
//!             a.handle_stream(now, dialler, StreamInput::Data(&data));
//!             b.handle_stream(now, id, StreamInput::Sent);
//!         }
//!     }
//!     // Wait for a packet or for the next deadline. This example has no outside input.
//!     now = [a.poll_timeout(), b.poll_timeout()].into_iter().flatten().min().expect("a member always probes");
//!     a.handle_timeout(now);
//!     b.handle_timeout(now);
//! }
//! assert_eq!(a.members().count(), 2);
//! assert_eq!(b.member(b"a").expect("b has met a").address(), addresses[0]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! See [`node`] for the whole interface, [`Config`] for the settings, [`node::trace`] for recording and replay, and
//! [`wire`] for the two wire formats.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod cx;
mod election;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod ids;
mod journal;
mod log;
pub mod node;
mod outbox;
mod path;
mod rate;
mod ring;
mod rng;
mod roster;
pub mod serf;
pub mod stats;
pub mod swim;
#[cfg(test)]
mod testing;
pub mod time;
mod timers;
mod tunnel;
pub mod versions;
pub mod wire;

// What most programs need, re-exported at the crate root. The modules export these items as well.
pub use crate::election::Leadership;
pub use crate::election::participants::ElectionProblem;
pub use crate::ids::{CommandId, Generation, KeyringChange, LamportTime, Name, QueryId, StreamId};
pub use crate::node::config::{Config, ConfigError};
pub use crate::node::input::{CommandError, ExchangeError, Reply, StreamAction, StreamFailure, StreamInput, Transmit};
pub use crate::node::{Node, Summary};
pub use crate::path::Transport;
pub use crate::path::search::PathReport;
pub use crate::ring::{Ring, WEIGHT_MAX};
// For the driver and the agent only, and not covered by semantic versioning.
#[doc(hidden)]
pub use crate::rate::Backoff;
pub use crate::serf::config::Life;
pub use crate::serf::coordinate::Coordinate;
pub use crate::serf::direct::{Delivery, SendError};
pub use crate::serf::event::{Event, EventOrigin, MemberEvent};
pub use crate::serf::member::{Member, MemberInfo, Status};
pub use crate::serf::query::{Query, QueryError, RespondError};
pub use crate::serf::tags::{Tags, TagsTooLarge};
pub use crate::serf::user_event::{EventTooLarge, UserEvent};
pub use crate::serf::values::{ValueError, Values};
pub use crate::stats::Stats;
pub use crate::swim::admission::{Admission, Candidate, Refusal};
pub use crate::swim::config::Network;
pub use crate::time::Instant;
pub use crate::wire::codec::Codec;
pub use crate::wire::envelope::DatagramError;
pub use crate::wire::key_text::KeyText;
pub use crate::wire::keyring::{Key, KeyId, Keyring};
pub use crate::wire::label::Label;
