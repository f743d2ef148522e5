//! Checks the code in the guides: `cargo test -p swim-guides` compiles every Rust block in them and in the README, and
//! runs those that are not marked `no_run`.
//!
//! This is a separate crate because the guides are outside the published crates, and `include_str!` in a published
//! crate must not read files outside its package.

#[cfg(doctest)]
#[doc = include_str!("testing-programs.md")]
mod testing_programs {}

#[cfg(doctest)]
#[doc = include_str!("security.md")]
mod security {}

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
