//! The files that a member reads and writes. What is public here is for the agent only, and not covered by semantic
//! versioning.
//!
//! `replace.rs` writes the small files, such as that of `keyring.rs`. `snapshot.rs` and `trace.rs` append to theirs.
//! `whole_file.rs` reads a file with a size limit.

mod claim;
pub mod journal;
pub mod keyring;
pub(crate) mod platform;
pub mod replace;
pub(crate) mod snapshot;
pub(crate) mod trace;
pub mod whole_file;

pub use self::claim::{Claim, Predecessor};
pub use self::platform::{NewVersion, create_private, open_shared};
