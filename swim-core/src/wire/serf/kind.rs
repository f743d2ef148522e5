//! The kinds of Serf's messages. The first byte of every message is its kind. The numbers are the same in both wire
//! formats, but those from `DIRECT` on exist only in the native one.
#![allow(missing_docs, reason = "the names are the documentation")]

pub const LEAVE: u8 = 0;
pub const JOIN: u8 = 1;
pub const PUSH_PULL: u8 = 2;
pub const USER_EVENT: u8 = 3;
pub const QUERY: u8 = 4;
pub const QUERY_RESPONSE: u8 = 5;
pub const CONFLICT_RESPONSE: u8 = 6;
pub const KEY_REQUEST: u8 = 7;
pub const KEY_RESPONSE: u8 = 8;
pub const RELAY: u8 = 9;
pub const DIRECT: u8 = 10;
pub const DIRECT_ANSWER: u8 = 11;
pub const VALUES: u8 = 12;
pub const VALUES_CHANGED: u8 = 13;
pub const VALUES_WANTED: u8 = 14;
pub const VALUES_FOUND: u8 = 15;
pub(crate) const EVENTS_WANTED: u8 = 16;
pub(crate) const EVENTS_FOUND: u8 = 17;
pub(crate) const QUERY_CONFIRMATION: u8 = 18;
pub(crate) const JOURNAL_WANTED: u8 = 19;
pub(crate) const JOURNAL_FOUND: u8 = 20;
/// Only on Serf's wire.
pub(crate) const WIRE_NOTICE: u8 = 21;
