//! Reads and writes msgpack in the way of Go's codec, which Serf and most of its clients use.
//!
//! `framer` splits a connection's bytes into values and enforces the limits. `decode` converts one such value to a
//! message, and `encode` converts a message to bytes.

mod decode;
mod encode;
mod framer;

pub(crate) use decode::{DecodeError, decode, parse};
pub(crate) use encode::{Published, Text, encode};
pub(crate) use framer::{Framer, Malformed};
