//! SWIM membership with Lifeguard and Serf's messages, as a pure state machine.
//!
//! [`Node`] is one member of a cluster. It reads no clock, opens no socket and starts no thread: time, datagrams and
//! stream input go in; datagrams, stream actions, replies, events and the next deadline come out. A node therefore runs
//! on any runtime, in a simulator with thousands of other nodes, under a fuzzer or from a recording, and behaves the
//! same everywhere.
//!
//! Most programs should use an adapter such as `swim-tokio`, which connects a node to real sockets.
//!
//! | To do this | Use |
//! |---|---|
//! | set a member up | [`Config`], [`Tags`], [`Key`] |
//! | read what it reports | [`Event`], [`MemberInfo`], [`Status`], [`Values`], [`Stats`] |
//! | divide keys among the members | [`Ring`] |
//! | write a driver | [`Node`], which lists its duties, with [`Transmit`], [`StreamAction`] and [`StreamInput`] |
//! | record and replay a run | [`node::trace`] |
//!
//! [`wire`] has the settings of the wire format. Its encoders and decoders are only for tools that read or write
//! packets themselves, so docs.rs omits them. `cargo doc` shows them.
//!
//! # A whole driver
//!
#![doc = concat!("````no_run\n", include_str!("../examples/bare.rs"), "````")]
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

// With `cfg_attr(docsrs, doc(hidden))`, docs.rs omits what only this project uses, and modules whose items are all at
// the root. These items stay public and promised. With the plain `doc(hidden)`, `compat/semver` would not check them.
mod cx;
mod election;
#[cfg(swim_fingerprint)]
#[path = "../../compat/fingerprint.rs"]
mod fingerprint;
#[cfg(any(test, feature = "fuzzing"))]
#[cfg_attr(docsrs, doc(hidden))]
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
#[cfg_attr(docsrs, doc(hidden))]
pub mod stats;
pub mod swim;
#[cfg(test)]
mod testing;
#[cfg_attr(docsrs, doc(hidden))]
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
pub use crate::path::discovery::PathReport;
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
