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
//! # The files
//!
//! ```text
//! cluster, views     the handle: what an application can do, and what it can look at
//! watch, serve       the handle: waiting for changes of the members, and for the end
//! synced, change     waiting until a join is complete; the differences between two lists of members
//! values             publishing values about this member
//! ring               divides keys among the members
//! leader, election   elects one member that leads
//! start              sockets, files, the node, then the tasks
//! settings           refuses settings that cannot work
//! keyring_file       reads the keys, and writes them when they change
//! advertise_host     resolves the host name to advertise
//! tasks              counts tasks and threads, so that a cluster knows when it has ended
//!
//! drive              the loop: sends, waits (readable, due, called), receives, then handles due timers
//! streams            accepts; one task per stream carries bytes between a connection and the node
//! tls, refusal       mutual TLS around each connection, and why one has failed
//! heal               resolves the names of the seeds whenever the node asks for it
//!
//! shared             the node behind its lock, and how handles and tasks call it
//! waiters            the replies that calls wait for
//! mailbox            the node's instructions for each stream
//! names              the seeds' names and their last addresses
//! events             one bounded queue per consumer
//! changes            wakes those who watch the members
//! snapshot, trace    the files, each written by its own thread
//! ```
//!
//! `shared` owns the state that is defined in the files listed below it. Those files do not use `shared`, but the files
//! listed above it do, except `ring` and `election`.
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

mod advertise_host;
mod backoff;
mod bind;
mod cancel;
mod change;
mod clock;
mod cluster;
#[cfg(feature = "conformance")]
pub mod conformance;
mod connection;
mod drive;
mod errors;
mod events;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod host_address;
mod join;
mod keyring_file;
mod keys;
mod latch;
mod leader;
mod leaderships;
mod lock;
mod mailbox;
mod member_version;
// For the agent only, and not covered by semantic versioning.
#[doc(hidden)]
pub mod metric_table;
#[cfg(feature = "metrics")]
mod metrics;
mod offload;
mod options;
mod options_file;
mod overflow;
mod platform;
mod query;
mod refusal;
mod run_until;
mod runtime;
mod seeds;
mod sender;
mod settings;
mod shared;
mod snapshot;
mod start;
mod streams;
mod synced;
mod tasks;
#[cfg(test)]
mod testing;
#[cfg(feature = "tls-no-provider")]
mod tls;
mod tls_stats;
mod trace;
mod values;
mod views;
mod waiters;
mod watch;

pub use crate::change::{Change, MemberValue};
pub use crate::cluster::Cluster;
pub use crate::errors::{
    AnswerError, AskError, LeaveError, MessageError, PingError, SetTagsError, SetValueError, UserEventError,
};
pub use crate::events::{EVENTS_MAX, Events, MESSAGE_BYTES_MAX};
pub use crate::join::{JoinError, JoinErrorKind, Joined, SeedError, SeedFailure};
pub use crate::keys::{KeyReport, Keys, KeysError};
pub use crate::leader::Leader;
pub use crate::options::{Options, StartError};
pub use crate::query::{Answers, QueryAnswer};
pub use crate::run_until::RunError;
pub use crate::runtime::{Listener, Runtime, Udp};
pub use crate::shared::IoStats;
#[cfg(feature = "tls-no-provider")]
pub use crate::tls::{Tls, TlsError};
pub use crate::tls_stats::{TlsMode, TlsStats};
pub use crate::trace::TraceOptions;
pub use crate::watch::Watch;
#[cfg(feature = "tls-no-provider")]
pub use rustls;
pub use swim_core;
// The types that occur in the API of `Cluster`. All other types are in `swim_core`.
pub use swim_core::{
    CommandError, Config, Coordinate, Delivery, ElectionProblem, Event, EventOrigin, ExchangeError, Generation, Key,
    KeyText, LamportTime, Life, MemberEvent, MemberInfo as Member, Name, PathReport, Query, QueryId, Ring, Stats,
    Status, Summary, Tags, Transport, UserEvent, ValueError, Values, WEIGHT_MAX,
};
