//! The identity of a cluster, which keeps two clusters apart when a member of one gets the former address of a member
//! of the other (docs/protocol/membership.md).
//!
//! An identity is a random number. The first member of a cluster chooses it, and members that join adopt it. If two
//! clusters are merged on purpose, the smaller number becomes the identity of the merged cluster.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::roster::Roster;
use crate::swim::members::table::Table;
use crate::wire::message::tree::mix;

#[derive(Clone, Debug)]
pub(crate) struct ClusterId {
    /// The identity of our cluster, followed by those of the clusters that were merged into it. Empty until we have met
    /// another member.
    ids: Vec<u64>,
    /// The identity that we choose if we are the first member of a cluster.
    own: u64,
    /// A hash of the current identity; 0 if there is none.
    hash: u32,
}

impl ClusterId {
    pub(crate) fn new(own: u64) -> Self {
        Self { ids: Vec::new(), own, hash: 0 }
    }

    /// The identity of our cluster, followed by those of the clusters that were merged into it.
    pub(crate) fn ids(&self) -> &[u64] {
        &self.ids
    }

    /// The identity of our cluster; 0 if it has none.
    pub(crate) fn get(&self) -> u64 {
        self.current().unwrap_or(0)
    }

    /// A hash of our cluster's identity, or 0 if it has none. Datagrams carry it, and so does the digest.
    pub(crate) const fn hash(&self) -> u32 {
        self.hash
    }

    /// Whether a node belongs to another cluster. `theirs` contains the current and the former identities of that
    /// node's cluster. `None` if either side has no identity yet.
    pub(crate) fn is_foreign(&self, theirs: &[u64]) -> Option<bool> {
        if self.ids.is_empty() || theirs.is_empty() {
            return None;
        }
        Some(!theirs.iter().any(|id| self.ids.contains(id)))
    }

    /// Whether a datagram that contains this `hash` of a cluster identity comes from another cluster. False for
    /// datagrams from the address of a known member, even if the hash differs: for a moment after two clusters have
    /// been merged, their members still have different identities.
    pub(in crate::swim) fn is_foreign_datagram(
        &self,
        table: &Table,
        roster: &Roster,
        from: SocketAddr,
        hash: u32,
    ) -> bool {
        hash != 0 && hash != self.hash && !table.iter_others(true).any(|id| roster.address(id) == from)
    }

    /// Handles the identity that another member of our cluster has sent. It can differ from ours for a moment after two
    /// clusters have been merged. Returns whether the other member still has to learn ours.
    pub(crate) fn note(&mut self, theirs: u64) -> bool {
        if theirs != 0 && theirs != self.get() {
            self.join(&[theirs]);
        }
        self.get() != theirs
    }

    /// Merges our cluster with that of another member. `theirs` contains the identities of that cluster, and is empty
    /// if it has none yet. Returns whether the identity of our cluster has changed.
    pub(in crate::swim) fn join(&mut self, theirs: &[u64]) -> bool {
        let before = self.current();
        if self.ids.is_empty() && theirs.is_empty() {
            self.ids.push(self.own);
        }
        for id in theirs {
            self.add(*id);
        }
        self.note_hash();
        self.current() != before
    }

    /// Takes over the identity that was stored in a snapshot.
    pub(in crate::swim) fn restore(&mut self, id: u64) {
        self.ids.clear();
        self.add(id);
        self.note_hash();
    }

    fn current(&self) -> Option<u64> {
        self.ids.first().copied()
    }

    fn note_hash(&mut self) {
        self.hash = self.current().map_or(0, hash_of);
    }

    /// Adds an identity: as the current one if it is smaller than that, and otherwise as the latest former one.
    fn add(&mut self, id: u64) {
        if id == 0 || self.ids.contains(&id) {
            return; // 0 means that there is no identity.
        }
        let is_smaller = self.current().is_none_or(|current| id < current);
        let index = if is_smaller { 0 } else { 1 };
        self.ids.insert(index, id);
        self.ids.truncate(IDS_MAX);
    }
}

/// The identity of a cluster that leaves Serf's wire format. Its upper 32 bits are 1, by which later members recognise
/// it. That also makes it smaller than nearly all random identities, so it wins when two clusters merge.
pub(crate) const fn of_changed_wire(hash: u32) -> u64 {
    1 << 32 | hash as u64
}

pub(crate) const fn is_of_changed_wire(id: u64) -> bool {
    id >> 32 == 1
}

pub(crate) fn hash_of(id: u64) -> u32 {
    mix((id ^ id >> 32) as u32)
}

/// Maximum number of cluster identities that a node remembers and sends: the current one and former ones. Former ones
/// matter only if a part of the cluster was cut off before it had learned the current one.
const IDS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joining_member_takes_the_identity_of_the_cluster() {
        let (mut first, mut second) = (ClusterId::new(7), ClusterId::new(3));
        assert_eq!((first.ids(), first.hash()), (&[][..], 0));
        assert!(first.join(&[]), "the first member chooses");
        assert!(second.join(first.ids()));
        assert_eq!((first.ids(), second.ids()), (&[7][..], &[7][..]));
        assert!(!second.join(&[7]) && !second.join(&[]));
        assert_ne!(first.hash(), 0);
    }

    #[test]
    fn joined_clusters_agree_on_the_smaller_identity() {
        let mut members = [ClusterId::new(7), ClusterId::new(3)];
        members.iter_mut().for_each(|member| _ = member.join(&[]));
        assert_eq!(members[0].is_foreign(members[1].ids()), Some(true));
        let theirs = members[0].ids().to_vec();
        assert!(!members[1].join(&theirs), "3 is smaller");
        assert!(members[0].join(&[3]));
        assert_eq!(members.each_ref().map(|member| member.ids()), [[3, 7]; 2]);
        // The cluster's identity has changed from 7 to 3. A member that was cut off during the change still has 7, and
        // belongs to the cluster all the same.
        assert_eq!([&[7][..], &[8], &[]].map(|theirs| members[0].is_foreign(theirs)), [Some(false), Some(true), None]);
    }

    #[test]
    fn few_former_identities_are_kept() {
        let mut member = ClusterId::new(100);
        for id in (0..50).rev() {
            member.join(&[id]);
        }
        assert_eq!((member.current(), member.ids().len()), (Some(1), IDS_MAX), "0 stands for none");
    }
}
