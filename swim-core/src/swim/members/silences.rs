//! How long each dead member had been silent when it was declared dead. The member that declares a death appends this
//! time to its `dead` message, in milliseconds.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::{Generation, MemberId};
use crate::wire::message::verdict::{Cause, Grounds};

#[derive(Debug, Default)]
pub(crate) struct Silences(BTreeMap<MemberId, Duration>);

impl Silences {
    /// Records the silence that we have measured ourselves.
    pub(crate) fn insert(&mut self, id: MemberId, silence: Duration) {
        self.0.insert(id, silence);
    }

    /// Records the silence that another member reports, unless one is known.
    pub(crate) fn insert_reported(&mut self, id: MemberId, silence: Duration) {
        self.0.entry(id).or_insert(silence);
    }

    pub(crate) fn forget(&mut self, id: MemberId) {
        self.0.remove(&id);
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<Duration> {
        self.0.get(&id).copied()
    }
}

/// Appends to the `dead` message of a leave or a notice the `generation` of the process that it is about, if that is
/// known.
pub(crate) fn write_about(generation: Generation, out: &mut Vec<u8>) {
    let silence = (generation != Generation::NONE).then_some(Duration::ZERO);
    Grounds { silence, generation, cause: Cause::Ended }.write(out);
}
