//! Elects one member as the leader.
//!
//! Read `rules.rs` first: it is a pure state machine. `participants.rs` finds the other members that take part, and
//! compares their settings with ours. `wire.rs` encodes the messages. `task.rs` sends and receives them, and has the
//! handle that applications use.

#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
pub(crate) mod participants;
mod rules;
pub(crate) mod task;
mod wire;
