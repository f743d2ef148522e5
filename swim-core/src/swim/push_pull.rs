//! Errors in a full state exchange, which is how a node joins a cluster.

pub use crate::swim::anti_entropy::push_pull::MergeError;
