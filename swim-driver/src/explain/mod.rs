//! Makes one timeline of several members' journals, and explains their failures. It serves `swim why` and
//! `swim-sim replay`, and is not covered by semantic versioning.
//!
//! A *lane* is the recording of one member's process. The *fate* of a packet is its delivery status.
//!
//! `lane/` turns one [`Source`] into the entries of `entry.rs`. `survey.rs` reads all lanes once, to align their clocks
//! and to find out which packets have arrived. `merged.rs` reads them again, in the order of time, for `why/`.
//! `clock.rs` writes and reads times, and `printable.rs` escapes text.
#![allow(missing_debug_implementations, reason = "no program gets these types")]

pub mod clock;
pub mod entry;
pub mod lane;
pub mod merged;
pub mod printable;
pub mod survey;
pub mod why;

use self::clock::Time;
use self::lane::Inputs;

/// An error, ready to print.
pub type Failure = String;

/// What one process has recorded.
pub trait Source {
    /// The name by which errors and remarks refer to it.
    fn name(&self) -> String;

    /// The bytes of its journal, which may be empty. They are static because entries borrow names from them.
    fn journal(&self) -> &'static [u8];

    /// The replay of its inputs, if it has any. The arguments are those of [`Lane::new`](lane::Lane::new).
    fn inputs(
        &self,
        _lane: usize,
        _decodes_from: Time,
        _is_exact: bool,
    ) -> Result<Option<Box<dyn Inputs + '_>>, Failure> {
        Ok(None)
    }

    /// Puts the name of this source before the text of a `fault`.
    fn at(&self, fault: &str) -> Failure {
        format!("{}: {fault}", self.name())
    }
}
