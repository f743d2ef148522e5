//! The kinds of messages. The first byte of every message is its kind (memberlist: `net.go`). The numbers are the same
//! in both wire formats.
#![allow(missing_docs, reason = "the names are the documentation")]

pub const PING: u8 = 0;
pub const INDIRECT_PING: u8 = 1;
pub const ACK: u8 = 2;
pub const SUSPECT: u8 = 3;
pub const ALIVE: u8 = 4;
pub const DEAD: u8 = 5;
pub const PUSH_PULL: u8 = 6;
pub const COMPOUND: u8 = 7;
pub const USER: u8 = 8;
pub const COMPRESS: u8 = 9;
pub const ENCRYPT: u8 = 10;
pub const NACK: u8 = 11;
pub const CHECKSUM: u8 = 12;
pub const ERROR: u8 = 13;
/// A packet of messages that all members should get (docs/protocol/broadcast.md). Exists only in the native wire
/// format.
pub const NEWS: u8 = 14;
/// Compares what two members know, and repairs the differences (docs/protocol/repair.md). Exists only in the native
/// wire format.
pub const COMPARE: u8 = 15;
/// Turns a stream into a tunnel for packets (docs/protocol/paths.md). Exists only in the native wire format.
pub(crate) const TUNNEL: u8 = 16;
/// Several messages that travel along the tree as one.
pub(crate) const BATCH: u8 = 17;
pub const LABEL: u8 = 244;
