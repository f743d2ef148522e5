//! The code that swim's runtime adapters share.
//!
//! [`swim_core::Node`] is a state machine without a clock, sockets or threads. This crate supplies them. One task sends
//! and receives datagrams and calls the node whenever one of its timers is due. Each stream has a task that carries
//! bytes between its connection and the node. Applications control their member through the handle [`Cluster`]. All of
//! this is generic over a small trait, [`Runtime`]. Applications depend on the crate for their runtime, such as
//! `swim-tokio`, whose `Cluster` is an alias of this crate's `Cluster` for that runtime.
//!
//! ```
//! use swim_driver::{Cluster, Events, Options, Runtime};
//! use swim_driver::swim_core::Event;
//!
//! /// Prints events until `web-2` joins.
//! async fn watch<R: Runtime>(cluster: &Cluster<R>, events: &mut Events) {
//!     while let Some(event) = events.next().await {
//!         match event {
//!             Event::Member { member, .. } if member.name == "web-2" => return println!("{} is there", member.name),
//!             Event::Missed { .. } => println!("now {} members", cluster.members().len()),
//!             _ => {}
//!         }
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut options = Options::local("web-1", "127.0.0.1:0".parse()?);
//! options.config.tags.insert("role", "web");
//! let first = Cluster::<swim_tokio::Tokio>::start(options).await?;
//! let mut events = first.events();
//! let second = swim_tokio::Cluster::start(Options::local("web-2", "127.0.0.1:0".parse()?)).await?;
//! second.join(&[first.bound_address().to_string()]).await?;
//! watch(&first, &mut events).await;
//! assert_eq!(first.members().len(), 2);
//! # Ok(())
//! # }
//! ```
//!
//! Failure detection never waits for the application: events go to bounded queues, one for each [`Events`], and a
//! reader that is too slow learns how many events it has missed.
//!
//! # Logs
//!
//! The protocol logs `tracing` events with the target `swim`. Each has a stable name, fields, and a message that ends
//! with the name, so any subscriber will do. `tracing_subscriber::fmt::init()` prints:
//!
//! ```text
//! INFO swim: a member has failed (member_failed) member=web-2 ip=10.0.0.8 accuser=web-3
//! ```
//!
//! A subscriber must not call methods of [`Cluster`], and neither must an [admission function](swim_core::Admission):
//! both run while the member is locked. Such a call panics with a message that says so, and the member stops.
//!
//! # Features
//!
//! The feature `tls` adds `Options::tls`: mutual TLS with rustls and *ring*. A program that uses rustls with another
//! provider of cryptography takes `tls-no-provider` instead, because rustls has no default if two are compiled in.
//!
//! With the feature `metrics`, a member publishes every counter of [`swim_core::stats::Stats`] and [`IoStats`], and the
//! gauges of [`swim_core::node::Summary`], through the crate `metrics` every ten seconds. They have the names, labels
//! and descriptions that the agent serves to Prometheus, such as `swim_member_events_total{kind="join"}`, so the same
//! alerts work. Most are also published under the names of their fields, such as `swim_member_joins`.
//!
//! The label `node` is the name of the member. If two members in one process have the same name, for example in
//! different clusters, their counters are added up, and their gauges overwrite each other. Install the recorder of the
//! crate `metrics` before starting members, or their first counts are lost.

// Each folder uses only those below it in `tests/layers.rs`. Log events name their targets, which filters rely on.
#[cfg(feature = "conformance")]
pub mod conformance;
#[doc(hidden)]
pub mod files;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod handle;
mod net;
mod options;
mod runtime;
mod state;
mod sync;
mod tasks;
#[cfg(test)]
mod testing;

// For the agent only, and not covered by semantic versioning.
pub use crate::files::trace::TraceOptions;
pub use crate::handle::change::{Change, MemberValue};
pub use crate::handle::cluster::Cluster;
pub use crate::handle::errors::{
    AnswerError, AskError, LeaveError, MessageError, PingError, SetTagsError, SetValueError, UserEventError,
};
pub use crate::handle::keys::{KeyReport, Keys, KeysError};
pub use crate::handle::leader::Leader;
#[doc(hidden)]
pub use crate::handle::metric_table;
pub use crate::handle::query::{Answers, QueryAnswer};
pub use crate::handle::run_until::RunError;
pub use crate::handle::watch::Watch;
#[cfg(feature = "tls-no-provider")]
pub use crate::net::tls::{Tls, TlsError};
pub use crate::net::tls_stats::{TlsMode, TlsStats};
pub use crate::options::{Options, StartError};
pub use crate::runtime::dial::Dial;
pub use crate::runtime::{Listener, Runtime, Udp};
pub use crate::state::events::{EVENTS_MAX, Events, MESSAGE_BYTES_MAX};
pub use crate::state::seed_source::SeedSource;
pub use crate::state::shared::IoStats;
pub use crate::tasks::join::{JoinError, JoinErrorKind, Joined, SeedError, SeedFailure};
#[cfg(feature = "tls-no-provider")]
pub use rustls;
pub use swim_core;
// The types that occur in the API of `Cluster`. All other types are in `swim_core`.
pub use swim_core::{
    CommandError, Config, Coordinate, Delivery, ElectionProblem, Event, EventOrigin, ExchangeError, Generation, Key,
    KeyText, LamportTime, Life, MemberEvent, MemberInfo as Member, Name, PathReport, Query, QueryId, Ring, Stats,
    Status, Summary, Tags, Transport, UserEvent, ValueError, Values, WEIGHT_MAX,
};
