//! Datagrams, in and out.
//!
//! `receive.rs` passes each message to the layer that handles it, and `transmit.rs` encodes datagrams at the last
//! moment. `ping.rs` decides how to answer a ping. `prefetch.rs` only makes all this faster. `report_limit.rs` limits
//! the reports about unreadable datagrams.

mod ping;
pub(super) mod prefetch;
pub(super) mod receive;
pub(super) mod report_limit;
mod transmit;
