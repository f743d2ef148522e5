//! What a program calls: [`Cluster`](cluster::Cluster), and the handles that it gives out.
//!
//! `basics.rs` has the first calls, and `start.rs` puts a member together. `cluster.rs` has the commands, and
//! `views.rs` what can be read. Each of the other files adds one subject to `Cluster`.

// The order matters: the API page of `Cluster` lists its methods in the order of the modules. The empty lines keep
// rustfmt from sorting them. The pages of the adapters' aliases go by file name, so `basics` must also sort first.
mod basics;
pub(crate) mod synced;

pub(crate) mod request;
pub(crate) mod run_until;

pub(crate) mod cluster;
pub(crate) mod query;
pub(crate) mod values;

pub(crate) mod leader;
pub(crate) mod views;

pub(crate) mod change;
mod check;
pub(crate) mod errors;
pub(crate) mod feed;
#[cfg(feature = "explain")]
mod journals;
pub(crate) mod keys;
pub(crate) mod lockout;
#[doc(hidden)]
pub mod metric_table;
#[cfg(feature = "metrics-0-25")]
pub(crate) mod metrics;
mod own_streams;
pub(crate) mod start;
pub(crate) mod tag_filter;
pub(crate) mod tls;
pub(crate) mod watch;
pub(crate) mod wire;
