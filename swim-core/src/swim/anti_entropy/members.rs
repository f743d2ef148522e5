//! The member table as a set that can be reconciled.

use alloc::vec::Vec;
use core::net::IpAddr;

use crate::ids::{Generation, MemberId};
use crate::roster::{Roster, Slot};
use crate::swim::anti_entropy::ranges::ReconciledSet;
use crate::swim::members::silences;
use crate::swim::members::table::Table;
use crate::swim::trust::Trust;
use crate::wire::codec::Codec;
use crate::wire::message::anti_entropy::fingerprint;
use crate::wire::message::tree::mix;
use crate::wire::message::{Accusation, Alive, Bytes, State, generation};

/// The fingerprints of the live members, and their sum, which is always up to date.
#[derive(Debug, Default)]
pub(crate) struct MemberFingerprints {
    /// The fingerprint of each member, indexed by the member's ID; 0 if the member is neither alive nor suspected.
    by_member: Vec<u32>,
    sum: u32,
    /// The sum of the fingerprints of their generations. It is kept apart, because the digest carries the two sums
    /// separately.
    generations: u32,
}

impl MemberFingerprints {
    pub(in crate::swim) const fn sum(&self) -> u32 {
        self.sum
    }

    pub(in crate::swim) const fn generations(&self) -> u32 {
        self.generations
    }

    /// Stores the generation of a member in the roster.
    pub(in crate::swim) fn set_generation(&mut self, roster: &mut Roster, id: MemberId, generation: Generation) {
        if roster.generation(id) != generation && self.has(id) {
            let before = fingerprint_of_generation(roster.generation(id));
            self.generations =
                self.generations.wrapping_sub(before).wrapping_add(fingerprint_of_generation(generation));
        }
        roster.set_generation(id, generation);
    }

    /// Whether a member is included in the sum, because it is alive or suspected.
    pub(in crate::swim) fn has(&self, id: MemberId) -> bool {
        self.by_member.get(id.index()).is_some_and(|fingerprint| *fingerprint != 0)
    }

    /// Must be called after a change of a member's state, address or metadata.
    pub(in crate::swim) fn note(&mut self, roster: &Roster, table: &Table, id: MemberId) {
        if self.by_member.len() <= id.index() {
            self.by_member.resize(id.index() + 1, 0);
        }

        let fingerprint = if table.is_active(id) { fingerprint_of(roster.slot(id)).max(1) } else { 0 };
        let before = core::mem::replace(&mut self.by_member[id.index()], fingerprint);
        self.sum = self.sum.wrapping_sub(before).wrapping_add(fingerprint);

        let counted = |fingerprint| if fingerprint == 0 { 0 } else { fingerprint_of_generation(roster.generation(id)) };
        self.generations = self.generations.wrapping_sub(counted(before)).wrapping_add(counted(fingerprint));
    }

    pub(in crate::swim) fn check(&self, roster: &Roster, table: &Table) {
        let fingerprints =
            table.iter().filter(|id| table.is_active(*id)).map(|id| fingerprint_of(roster.slot(id)).max(1));
        assert_eq!(self.sum, fingerprints.fold(0, u32::wrapping_add), "the sum is that of the live members");
        let generations =
            table.iter().filter(|id| table.is_active(*id)).map(|id| fingerprint_of_generation(roster.generation(id)));
        assert_eq!(self.generations, generations.fold(0, u32::wrapping_add), "and so is the sum of the generations");
    }
}

/// The members that we know, as a set that can be reconciled.
pub(crate) struct Members<'a> {
    pub(in crate::swim) table: &'a Table,
    pub(in crate::swim) fingerprints: &'a MemberFingerprints,
    pub(in crate::swim) codec: Codec,
    pub(in crate::swim) roster: &'a Roster,
}

impl ReconciledSet for Members<'_> {
    type Key = MemberId;

    fn present(&self) -> impl Iterator<Item = (u32, MemberId)> {
        let Self { table, fingerprints, .. } = self;
        table.iter().filter(|id| table.is_active(*id)).map(|id| (fingerprints.by_member[id.index()], id))
    }

    fn gone(&self) -> impl Iterator<Item = (u32, MemberId)> {
        let table = self.table;
        let gone = table.iter().filter(|id| !table.is_active(*id) && table.record(*id).trust != Trust::Presumed);
        gone.map(|id| (fingerprint_of(self.roster.slot(id)), id))
    }
}

/// The generations of the live members, as a set that can be reconciled.
pub(crate) struct Generations<'a>(pub(crate) &'a Members<'a>);

impl ReconciledSet for Generations<'_> {
    type Key = MemberId;

    fn present(&self) -> impl Iterator<Item = (u32, MemberId)> {
        let generations = self.0.present().map(|(_, id)| (self.0.roster.generation(id), id));
        generations
            .filter(|(known, _)| *known != Generation::NONE)
            .map(|(known, id)| (fingerprint_of_generation(known), id))
    }

    fn gone(&self) -> impl Iterator<Item = (u32, MemberId)> {
        core::iter::empty()
    }
}

impl Members<'_> {
    /// The fingerprint of a member, or `None` if the member is neither alive nor suspected.
    pub(crate) fn fingerprint(&self, id: MemberId) -> Option<u32> {
        self.fingerprints.by_member.get(id.index()).copied().filter(|fingerprint| *fingerprint != 0)
    }

    /// Appends a message that says what we know about a member. For a failed member, the message only says that the
    /// member is suspected, so that the member can refute this if it has come back.
    pub(crate) fn encode(&self, id: MemberId, out: &mut Vec<u8>) {
        let Self { table, codec, roster, .. } = self;
        let Some((state, incarnation)) = table.record(id).last_known() else { return };
        let node = roster.slot(id).name.as_bytes();
        match state {
            // We do not vouch for a member that has yet to answer our check.
            State::Alive | State::Suspect if table.record(id).trust == Trust::Doubted => {}
            State::Alive | State::Suspect => encode_announcement(*codec, roster, table, id, out),
            State::Dead => {
                let from = roster.slot(table.local()).name.as_bytes();
                codec.encode_suspect(&Accusation { incarnation, node, from }, out);
            }
            State::Left => {
                codec.encode_dead(&Accusation { incarnation, node, from: node }, out);
                silences::write_about(roster.generation(id), out);
            }
        }
    }
}

/// Appends the `alive` message with which a member has last announced itself.
pub(in crate::swim) fn encode_announcement(
    codec: Codec,
    roster: &Roster,
    table: &Table,
    id: MemberId,
    out: &mut Vec<u8>,
) {
    let slot = roster.slot(id);
    let incarnation = table.record(id).incarnation;
    let node = slot.name.as_bytes();
    let meta = Some(Bytes::from(&*slot.meta));
    let versions = Some(roster.versions(id));
    codec.encode_alive(&Alive { incarnation, node, ip: slot.ip, port: slot.port, meta, versions }, out);
    generation::write(roster.generation(id), out);
}

/// The fingerprint of a generation; 0 for [`Generation::NONE`].
fn fingerprint_of_generation(generation: Generation) -> u32 {
    mix(generation.process() ^ mix(generation.count()))
}

/// Computes the fingerprint of a member from its name, address and metadata. The incarnation is left out, because it
/// changes with each refutation. If it were included, the sums of two members would differ until both have received the
/// refutation.
fn fingerprint_of(slot: &Slot) -> u32 {
    let mut address = [0; 18];
    let len = match slot.ip.map(|ip| ip.to_canonical()) {
        Some(IpAddr::V4(ip)) => {
            address[..4].copy_from_slice(&ip.octets());
            4
        }
        Some(IpAddr::V6(ip)) => {
            address[..16].copy_from_slice(&ip.octets());
            16
        }
        None => 0,
    };
    address[len..len + 2].copy_from_slice(&slot.port.to_le_bytes());
    fingerprint(&[slot.name.as_bytes(), &address[..len + 2], &slot.meta])
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_bit_of_a_generation_changes_its_fingerprint() {
        let generations = (0..32).flat_map(|bit| [Generation::new(1 << bit, 0), Generation::new(3, 1 << bit)]);
        assert_eq!(generations.map(fingerprint_of_generation).collect::<BTreeSet<_>>().len(), 64);
    }
}
