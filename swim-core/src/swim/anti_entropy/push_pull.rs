//! Push/pull: full state exchanges, by which a node joins a cluster and later receives updates that gossip has not
//! delivered (docs/protocol/swim.md 10).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::ids::MemberId;
use crate::rng::Rng;
use crate::roster::Roster;
use crate::swim::admission::{Admission, Candidate, Refusal};
use crate::swim::members::cluster_id::ClusterId;
use crate::swim::members::selection::choose;
use crate::swim::members::table::Table;
use crate::swim::trust::{Contact, Trust, vouches};
use crate::versions::Versions;
use crate::wire::codec::Codec;
use crate::wire::message::seeding::Seeding;
use crate::wire::message::{Bytes, Entry, FromCluster, PushPull, PushPullHeader, State};

/// Why the full state of another node was refused. No part of the state was applied. See [`Admission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    /// No live member in the received state supports protocol versions that are compatible with this node's.
    #[error("incompatible versions: this member uses {ours}, but the peer uses {theirs}")]
    Versions {
        /// The protocol versions that this node supports.
        ours: Versions,
        /// The protocol versions of the first live member in the received state.
        theirs: Versions,
    },
    /// The application refused a member in the received state.
    #[error("refused: {0}")]
    Refused(Refusal),
}

/// What we know about the members, ready to be encoded as a push/pull message.
#[derive(Debug)]
pub(crate) struct FullState<'a> {
    pub(in crate::swim) table: &'a Table,
    pub(in crate::swim) cluster_id: &'a ClusterId,
    pub(in crate::swim) codec: Codec,
    pub(in crate::swim) roster: &'a Roster,
    pub(in crate::swim) seeding: Option<Seeding>,
    /// The receiver, if it would not be listed otherwise. Its entry shows it the incarnation and the generation of its
    /// earlier process, so that it can announce higher ones.
    pub(in crate::swim) receiver: Option<MemberId>,
    /// Decides for which records we vouch. The others are not listed.
    pub(in crate::swim) contact: Contact,
}

impl FullState<'_> {
    /// The same state, but only as far as we vouch for it with this `contact`. A join gets all, and passes `None`.
    pub(crate) fn vouched(self, contact: Option<Contact>) -> Self {
        Self { contact: contact.unwrap_or(self.contact), ..self }
    }

    /// The same state for a receiver with this address.
    pub(crate) fn for_peer(self, peer: SocketAddr) -> Self {
        let receiver = self.table.iter_departed().find(|id| self.roster.address(*id) == peer && !self.is_listed(*id));
        Self { receiver, ..self }
    }

    /// The same state for the node that has sent us `state`, in which it lists itself first.
    pub(crate) fn for_sender(self, state: &PushPull<'_>) -> Self {
        let sender = state.entries.first().and_then(|entry| self.roster.find(entry.name));
        let receiver = sender.filter(|id| !self.is_listed(*id) && self.table.record(*id).last_known().is_some());
        Self { receiver, ..self }
    }

    /// Upper bound for the length of a push/pull message with all members.
    pub(crate) fn len_max(&self) -> usize {
        let entries = self.listed().map(|id| {
            let slot = self.roster.slot(id);
            slot.name.as_bytes().len() + slot.meta.len() + ENTRY_OVERHEAD_MAX
        });
        HEADER_LEN_MAX + self.seeding.as_ref().map_or(0, Seeding::len_max) + entries.sum::<usize>()
    }

    /// Appends a push/pull message that lists no members. The other side answers with its own state, but does not learn
    /// about us.
    pub(crate) fn encode_empty(&self, codec: Codec, wants_seeds_only: bool, out: &mut Vec<u8>) {
        let header = PushPullHeader { join: false, entries: 0, user_state_len: 0 };
        let mut cluster = self.our_cluster(true);
        cluster.seeding = cluster.seeding.map(|seeding| Seeding { wants_seeds_only, ..seeding });
        codec.begin_push_pull_from(&header, &cluster, out);
    }

    /// Appends a push/pull message that lists only us, and the members that are or were at our seeds or at `theirs`.
    pub(crate) fn encode_seeds(&self, theirs: &Seeding, out: &mut Vec<u8>) {
        let seeds: BTreeSet<_> =
            self.seeding.iter().chain([theirs]).flat_map(|told| &told.seeds).map(|seed| seed.0).collect();
        let known = self.table.iter_others(false).chain(self.table.iter_departed());
        let chosen: Vec<_> =
            known.filter(|id| seeds.contains(&self.roster.address(*id))).take(2 * seeds.len()).collect();
        self.encode_some(false, &chosen, &[], out);
    }

    /// Appends a push/pull message of at most `len_max` bytes. The list of members begins with the local one and ends
    /// with the departed (dead or left) ones. `user_state` follows the list. If not all members fit, the last ones are
    /// left out, and the receiver learns of them by a later exchange or by gossip. Returns how many were left out.
    pub(crate) fn encode(
        &self,
        join: bool,
        automatic: bool,
        user_state: &[u8],
        len_max: usize,
        out: &mut Vec<u8>,
    ) -> u64 {
        let start = out.len();
        let all = self.listed().count();
        let entries_end = (start + len_max).saturating_sub(user_state.len());

        let mut count = all;
        let cluster = self.our_cluster(automatic);
        loop {
            let header = PushPullHeader { join, entries: count as u32, user_state_len: user_state.len() as u32 };
            self.codec.begin_push_pull_from(&header, &cluster, out);
            let fitting = self.push_entries(count, entries_end, out);
            if fitting == count {
                break;
            }
            // Not all entries fit. Start again with fewer, because the header in front of the entries contains their
            // number.
            out.truncate(start);
            count = fitting;
        }

        out.extend_from_slice(user_state);
        (all - count) as u64
    }

    /// Appends a push/pull message that lists only us, a few random live members, and what we know about the `joiner`:
    /// see `bootstrap.rs`.
    pub(crate) fn encode_partial(&self, rng: &mut Rng, joiner: &[u8], user_state: &[u8], out: &mut Vec<u8>) {
        let table = self.table;
        let mut chosen = Vec::new();
        choose(table, rng, PARTIAL_STATE_MEMBERS, false, &mut chosen, |id| {
            table.state(id) == Some(State::Alive) && self.is_listed(id)
        });
        if let Some(id) = self.roster.find(joiner)
            && id != table.local()
            && !chosen.contains(&id)
        {
            chosen.push(id);
        }
        self.encode_some(true, &chosen, user_state, out);
    }

    fn encode_some(&self, join: bool, others: &[MemberId], user_state: &[u8], out: &mut Vec<u8>) {
        let header = PushPullHeader { join, entries: 1 + others.len() as u32, user_state_len: user_state.len() as u32 };
        self.codec.begin_push_pull_from(&header, &self.our_cluster(!join), out);
        for id in core::iter::once(&self.table.local()).chain(others) {
            self.push_entry(*id, out);
        }
        out.extend_from_slice(user_state);
    }

    /// What the other side has to know about our cluster. `automatic` says whether we exchange states without being
    /// asked by the application. If so, the exchange must not merge two clusters.
    fn our_cluster(&self, automatic: bool) -> FromCluster {
        FromCluster {
            automatic,
            ids: self.cluster_id.ids().into(),
            seeding: self.seeding.clone(),
            ..FromCluster::default()
        }
    }

    fn listed(&self) -> impl Iterator<Item = MemberId> {
        self.table.iter().filter(|id| self.is_listed(*id)).chain(self.receiver)
    }

    fn is_listed(&self, id: MemberId) -> bool {
        let record = self.table.record(id);
        record.state.is_some()
            && (id == self.table.local() || vouches(self.contact, record.trust, self.table.is_active(id)))
    }

    /// Appends the first `count` entries, but stops once `out` is longer than `end`. Returns how many entries fit.
    fn push_entries(&self, count: usize, end: usize, out: &mut Vec<u8>) -> usize {
        for (index, id) in self.listed().take(count).enumerate() {
            self.push_entry(id, out);
            if out.len() > end {
                return index;
            }
        }
        count
    }

    fn push_entry(&self, id: MemberId, out: &mut Vec<u8>) {
        let slot = self.roster.slot(id);
        let record = self.table.record(id);
        let state = if record.trust == Trust::Presumed { None } else { record.last_known().map(|(state, _)| state) };
        let entry = Entry {
            name: slot.name.as_bytes(),
            ip: slot.ip,
            port: slot.port,
            meta: Some(Bytes::from(&*slot.meta)),
            incarnation: record.incarnation,
            state,
            versions: Some(self.roster.versions(id)),
        };
        self.codec.push_pull_entry_of(&entry, self.roster.generation(id), out);
    }
}

/// Refuses a state only if none of its live members is compatible with us. If only some members are incompatible,
/// they are skipped. memberlist refuses the whole state because of a single incompatible member, even if this
/// member is dead, or was already known and is not in the received state (`memberlist.go`, verifyProtocol). With
/// that rule, a single made-up member would stop all joins.
pub(in crate::swim) fn check_versions(ours: Versions, entries: &[Entry<'_>]) -> Result<(), MergeError> {
    let living = entries.iter().filter(|entry| entry.state == Some(State::Alive));
    let mut announced = living.map(|entry| entry.versions.unwrap_or_default());
    match announced.next() {
        Some(theirs) if !theirs.fit(&ours) && !announced.any(|theirs| theirs.fit(&ours)) => {
            Err(MergeError::Versions { ours, theirs })
        }
        Some(_) | None => Ok(()),
    }
}

/// Refuses a state if the application refuses any of its members.
pub(in crate::swim) fn check_admission(admission: Admission, entries: &[Entry<'_>]) -> Result<(), MergeError> {
    for entry in entries {
        let Some(ip) = entry.ip else { continue };
        let candidate = Candidate {
            name: entry.name,
            address: SocketAddr::new(ip.to_canonical(), entry.port),
            meta: entry.meta.as_deref().unwrap_or_default(),
            versions: entry.versions,
            joining: true,
        };
        (admission.admit)(&candidate).map_err(MergeError::Refused)?;
    }
    Ok(())
}

/// How long to wait before the next full state exchange. The time grows with the cluster, because otherwise the traffic
/// would grow with the square of the cluster's size (memberlist: `util.go`, pushPullScale). `members` is the number of
/// all members in the table, including the dead.
pub(super) fn push_pull_wait(interval: Duration, members: usize) -> Duration {
    if members <= SCALE_THRESHOLD {
        return interval;
    }
    let log_ceiling = (members - 1).ilog2() + 1;
    interval.saturating_mul(log_ceiling - SCALE_THRESHOLD.ilog2() + 1)
}

/// Maximum number of members, besides the local one, in a partial state.
pub(super) const PARTIAL_STATE_MEMBERS: usize = 5;
/// Maximum length of the header of a push/pull message, in bytes, in either wire format.
const HEADER_LEN_MAX: usize = 128;
/// Maximum length of an entry without its name and metadata, in bytes, in either wire format. Includes the names of the
/// fields if the format has them.
const ENTRY_OVERHEAD_MAX: usize = 96;
/// Up to this number of members, the interval between exchanges is not lengthened.
const SCALE_THRESHOLD: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests the numbers in docs/protocol/swim.md 10.1. Each row: the number of members, and the wait in seconds.
    #[test]
    fn waits_by_size() {
        #[rustfmt::skip]
        let table = [
            (1, 30), (32, 30), (33, 60), (64, 60), (65, 90), (128, 90), (129, 120), (256, 120), (257, 150), (512, 150),
            (1000, 180), (1024, 180), (1025, 210), (2048, 210), (10_000, 300),
        ];
        for (members, seconds) in table {
            let wait = push_pull_wait(Duration::from_secs(30), members);
            assert_eq!(wait, Duration::from_secs(seconds), "{members}");
        }
    }
}
