//! How long each dead member had been silent when it was declared dead. The member that declares a death appends this
//! time to its `dead` message, in milliseconds.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::{Generation, MemberId};
use crate::wire::message::generation;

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

/// Length of an encoded silence, in bytes.
pub(crate) const LEN: usize = 4;

/// Appends a silence to a `dead` message.
pub(crate) fn write(silence: Duration, out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(silence.as_millis()).unwrap_or(u32::MAX).to_le_bytes());
}

/// Appends a silence and the process that a `dead` message is about, if that is known.
pub(crate) fn write_about(silence: Duration, process: Generation, out: &mut Vec<u8>) {
    if process != Generation::NONE {
        write(silence, out);
        generation::write(process, out);
    }
}

/// Reads a silence from the bytes after the known fields of a `dead` message.
pub(crate) fn read(more: &[u8]) -> Option<Duration> {
    more.first_chunk().map(|millis| Duration::from_millis(u32::from_le_bytes(*millis).into()))
}
