//! Checks the code in the guides: `cargo test -p swim-guides` compiles every Rust block in them and in the README, and
//! runs those that are not marked `no_run`.
//!
//! This is a separate crate because the guides are outside the published crates, and `include_str!` in a published
//! crate must not read files outside its package.

#[cfg(doctest)]
#[doc = include_str!("embedding.md")]
mod embedding {}

#[cfg(doctest)]
#[doc = include_str!("values.md")]
mod values {}

#[cfg(doctest)]
#[doc = include_str!("configuration.md")]
mod configuration {}

#[cfg(doctest)]
#[doc = include_str!("testing-programs.md")]
mod testing_programs {}

#[cfg(doctest)]
#[doc = include_str!("fuzzing-programs.md")]
mod fuzzing_programs {}

#[cfg(doctest)]
#[doc = include_str!("replay.md")]
mod replay {}

#[cfg(doctest)]
#[doc = include_str!("security.md")]
mod security {}

#[cfg(doctest)]
#[doc = include_str!("tls.md")]
mod tls {}

#[cfg(doctest)]
#[doc = include_str!("migrating.md")]
mod migrating {}

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
