//! The files that a member reads and writes.

pub(crate) mod platform;
pub(crate) mod snapshot;
pub(crate) mod trace;
