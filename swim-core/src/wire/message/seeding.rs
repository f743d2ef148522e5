//! What a node says about its seeds and its past in the header of a push/pull message, so that the other side can tell
//! whether the two are meant to be one cluster (docs/protocol/membership.md). Only the native wire format has this.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::wire::native;
use crate::wire::reader::Reader;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Seeding {
    /// The sender's seeds, including its own address if that is one, and the addresses that it was told to join. Each
    /// has the fingerprint of the name of the last member there, or 0 if none was ever known.
    pub(crate) seeds: Vec<(SocketAddr, u32)>,
    /// Whether the sender has a seed whose name has no address yet.
    pub(crate) has_unresolved: bool,
    /// Whether the sender is alone, and has started so recently that it may not have tried its seeds.
    pub(crate) is_starting: bool,
    pub(crate) history: History,
    /// Whether the answer need only list the members at the seeds of the two sides.
    pub(crate) wants_seeds_only: bool,
    /// The sender's stall tolerance in milliseconds, if it tells it (`node/tolerance.rs`).
    pub(crate) tolerance_ms: Option<u32>,
}

/// What has happened in a cluster. A node takes this over from each node whose state it merges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// Whether the cluster is past the time in which its first members find each other.
    pub(crate) is_old: bool,
    /// Whether a member has failed or left, so that its address may have been reused.
    pub(crate) has_lost_members: bool,
}

impl Seeding {
    /// Decodes the bytes after the identities in a header. `None` if there are none, or if they are malformed.
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let flags = reader.u8().ok()?;
        let [has_unresolved, is_starting, is_old, has_lost_members, wants_seeds_only] =
            [0, 1, 2, 3, 4].map(|bit| flags >> bit & 1 != 0);
        let count = native::varint_u16(reader).filter(|count| usize::from(*count) <= SEEDS_TOLD_MAX)?;
        let mut seed = || {
            let address = SocketAddr::new(native::ip(reader)?.to_canonical(), native::varint_u16(reader)?);
            Some((address, reader.u32_le().ok()?))
        };
        let seeds = (0..count).map(|_| seed()).collect::<Option<_>>()?;
        let history = History { is_old, has_lost_members };
        let tolerance_ms = native::varint_u32(reader);
        Some(Self { seeds, has_unresolved, is_starting, history, wants_seeds_only, tolerance_ms })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let Self { ref seeds, has_unresolved, is_starting, history, wants_seeds_only, tolerance_ms } = *self;
        let History { is_old, has_lost_members } = history;
        let flags = [has_unresolved, is_starting, is_old, has_lost_members, wants_seeds_only];
        out.push(flags.into_iter().rev().fold(0, |bits, flag| bits << 1 | u8::from(flag)));
        native::write(&(seeds.len() as u16), out);
        for (address, name) in seeds {
            native::write(&(address.ip(), address.port()), out);
            out.extend_from_slice(&name.to_le_bytes());
        }
        if let Some(tolerance_ms) = tolerance_ms {
            native::write(&tolerance_ms, out);
        }
    }

    /// Upper bound for the encoded length, in bytes.
    pub(crate) fn len_max(&self) -> usize {
        self.seeds.len().saturating_add(1).saturating_mul(SEED_LEN_MAX)
    }
}

const SEEDS_TOLD_MAX: usize = 512;
const SEED_LEN_MAX: usize = 17 + 3 + 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tolerance_comes_last() {
        let seeding = Seeding { tolerance_ms: Some(500), ..Seeding::default() };
        let mut out = Vec::new();
        seeding.write(&mut out);
        assert_eq!(out, b"\0\0\xfb\xf4\x01");
        assert_eq!(Seeding::read(&mut Reader::new(&out)), Some(seeding));
        out.pop();
        assert_eq!(Seeding::read(&mut Reader::new(&out)), Some(Seeding::default()));
    }

    #[test]
    fn bytes() {
        let seeding = Seeding {
            seeds: [(([10, 0, 0, 1], 7946).into(), 0x0403_0201)].into(),
            is_starting: true,
            history: History { has_lost_members: true, ..History::default() },
            ..Seeding::default()
        };
        let mut out = Vec::new();
        seeding.write(&mut out);
        assert_eq!(out, b"\x0a\x01\0\x0a\0\0\x01\xfb\x0a\x1f\x01\x02\x03\x04");
        assert!(out.len() <= seeding.len_max());
        assert_eq!(Seeding::read(&mut Reader::new(&out)), Some(seeding));
        while out.pop().is_some() {
            assert_eq!(Seeding::read(&mut Reader::new(&out)), None, "{out:?}");
        }
    }
}
