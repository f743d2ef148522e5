//! What a program calls: [`Cluster`](cluster::Cluster), and the handles that it gives out.
//!
//! `basics.rs` has the first calls, and `start.rs` puts a member together. `cluster.rs` has the commands, and
//! `views.rs` what can be read. Each of the other files adds one subject to `Cluster`.

mod basics;
pub(crate) mod change;
mod check;
pub(crate) mod cluster;
pub(crate) mod errors;
pub(crate) mod feed;
#[cfg(feature = "explain")]
mod journals;
pub(crate) mod keys;
pub(crate) mod leader;
#[doc(hidden)]
pub mod metric_table;
#[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
pub(crate) mod metrics;
mod own_streams;
pub(crate) mod query;
pub(crate) mod run_until;
pub(crate) mod start;
pub(crate) mod synced;
pub(crate) mod tls;
pub(crate) mod values;
pub(crate) mod views;
pub(crate) mod watch;
pub(crate) mod wire;
