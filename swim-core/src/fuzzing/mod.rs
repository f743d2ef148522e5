//! The bodies of the fuzz targets. They are part of the crate so that ordinary test runs compile them and replay their
//! corpus.
//!
//! One file per target. `node.rs` runs whole nodes: read it first. `datagram.rs` and `stream.rs` decode received bytes
//! as a node would. `round_trip.rs` and `codecs.rs` test the two codecs. `decompression.rs` and `lzw.rs` test
//! compression. `keyring.rs` tests keys and the label. `snapshot.rs` tests snapshot files, and `replay.rs` trace files.
//! `segments.rs` tests the streams that travel in datagrams.
//! `bytes.rs`, `wrapping.rs` and `restate.rs` are shared by several targets.
//!
//! Each body checks specific properties, not just that nothing panics. Its input is a byte string that can be written
//! by hand, in the format that the body's documentation describes. Targets that run several nodes are in `swim-lab`,
//! those for the agent's files in `swim-agent`.

mod bytes;
pub mod codecs;
pub mod datagram;
#[cfg(feature = "compression")]
pub mod decompression;
pub mod election;
pub mod journal;
pub mod keyring;
#[cfg(feature = "compression")]
pub mod lzw;
pub mod node;
pub mod replay;
mod restate;
pub mod round_trip;
pub mod segments;
pub mod snapshot;
pub mod stream;
mod wrapping;

#[cfg(test)]
mod tests;

/// The body of a fuzz target. Panics if a property does not hold.
pub type Body = fn(&[u8]);

/// Every fuzz target of this crate, by name. The corpus of each is in `fuzz/corpus/NAME`.
///
/// ```
/// let (_, body) = swim_core::fuzzing::TARGETS.iter().find(|(name, _)| *name == "snapshot").expect("it is one of them");
/// body(b"alive: web-1 10.0.0.7:7946\n");
/// ```
pub const TARGETS: &[(&str, Body)] = &[
    ("codecs", codecs::run),
    ("datagram", datagram::run),
    #[cfg(feature = "compression")]
    ("decompression", decompression::run),
    ("election", election::run),
    ("journal", journal::run),
    ("keyring", keyring::run),
    ("lone_node", node::run_alone),
    #[cfg(feature = "compression")]
    ("lzw", lzw::run),
    ("node", node::run),
    ("replay", replay::run),
    ("round_trip", round_trip::run),
    ("segments", segments::run),
    ("snapshot", snapshot::run),
    ("stream", stream::run),
];
