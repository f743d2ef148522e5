//! The status of each member, and everything that changes it.
//!
//! `records.rs` stores the statuses. `changes.rs` follows SWIM's states, and `intent.rs` the intents: the messages by
//! which a member announces that it joins or leaves. `leave.rs` is our own leave, `reap.rs` forgets members that are
//! gone, `push_pull.rs` is Serf's part of a full state exchange, and `name_conflict.rs` decides which of two nodes
//! keeps a name.

mod changes;
pub(super) mod intent;
pub(super) mod leave;
pub(super) mod name_conflict;
pub(crate) mod push_pull;
mod reap;
pub(crate) mod records;
