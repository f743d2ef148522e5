//! Finds out when a node that has joined has caught up with its cluster (docs/protocol/repair.md 9).
//!
//! The evidence is the digest in an ack. If it equals ours and comes from the member that we have known longest, which
//! is usually our seed, we have all that this member has. A later member may be as new as we are. In a cluster that
//! changes all the time, or whose members admit different nodes, digests may never be equal. So it is also enough that
//! several comparisons have found no further member, and no further owner of values. Members that join after us
//! come along the tree, and do not count.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::ids::MemberId;
use crate::node::{Core, Node};
use crate::roster::Roster;
use crate::serf::Serf;
use crate::serf::member::Member;
use crate::swim::Swim;
use crate::time::Instant;

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    is_over: bool,
    /// How many live members we knew at the first digest after the last discovery. We wait only for their values.
    awaited: Option<usize>,
    /// The weight of the digests since that one, of which [`QUIET_DIGESTS`] ends the wait. A digest counts only if it
    /// is late enough for the comparison before it to have ended.
    quiet: u32,
    /// When `quiet` was last changed.
    counted: Instant,
    /// The fingerprints that we lacked in the last list of values.
    wanted: Option<Vec<u32>>,
    /// Whether that list shows that we lack only changes that are on their way.
    keeps_up: bool,
}

/// Whether the sums of members and of values in a digest are ours.
#[derive(Clone, Copy, Debug)]
pub(super) struct Agreement {
    pub(super) has_members: bool,
    pub(super) has_values: bool,
}

impl CatchUp {
    /// Must be called when a comparison has brought a member, or the first values of one.
    pub(super) const fn on_discovery(&mut self) {
        self.awaited = None;
        self.keeps_up = false;
    }

    /// Must be called with the fingerprints that we lack in a member's list of values. That of a change on its way
    /// appears once. That of an owner whom we have missed appears in every list.
    pub(super) fn on_list(&mut self, wanted: Vec<u32>) {
        if !self.is_over {
            self.keeps_up = wanted.iter().all(|it| self.wanted.as_ref().is_some_and(|last| !last.contains(it)));
            self.wanted = Some(wanted);
        }
    }

    /// Must be called after a full state has been merged. That ends the wait if no other member runs the native
    /// protocol, because only those send digests.
    pub(super) fn on_state(&mut self, known: Known<'_>) {
        if !self.is_over && known.swim.active() > 0 && known.oldest_peer().is_none() {
            self.is_over = true;
        }
    }

    /// The member at `from`, if we wait for its digest. The ack to a ping of the application may then bring it.
    pub(super) fn awaits_digest_from(&self, known: Known<'_>, from: SocketAddr) -> Option<MemberId> {
        if self.is_over {
            return None;
        }
        known.oldest_peer().filter(|id| known.roster.address(*id) == from)
    }

    /// Must be called for each digest of a `member`.
    pub(super) fn on_digest(&mut self, now: Instant, known: Known<'_>, member: MemberId, agreement: Agreement) {
        if self.is_over {
            return;
        }

        let Agreement { has_members, has_values } = agreement;
        let records = known.serf.records();
        let awaited = self.awaited.unwrap_or_else(|| known.swim.active());
        let is_waiting = known.living().take(awaited).any(|id| records.awaits_values(known.roster, id));
        let agrees = has_members && has_values && known.oldest_peer() == Some(member);

        if self.awaited.is_none() {
            // This is the first digest since a discovery, so the count begins anew.
            self.awaited = Some(awaited);
            self.quiet = 0;
            self.counted = now;
        } else if now - self.counted >= known.swim.dissemination.settling_time() * 2 {
            self.quiet += QUIET_DIGESTS / self.digests_needed(has_members, has_values);
            self.counted = now;
        }
        self.is_over = !is_waiting && (agrees || self.quiet >= QUIET_DIGESTS);
    }

    /// How many digests of this kind end the wait. The flags say whether their sums of members and of values are ours.
    const fn digests_needed(&self, has_members: bool, has_values: bool) -> u32 {
        match (has_members, self.keeps_up) {
            (true, true) => 4,
            // We probably lack values. The wait still has an end, because they may exceed our limits.
            (true, false) if !has_values => QUIET_DIGESTS,
            _ => 16,
        }
    }
}

/// # Readiness
impl Node {
    /// Whether this node has met a cluster and received its live members and their values. Once true, the result stays
    /// true.
    ///
    /// The node learns that it is synced from the acks to its probes, within a few seconds. To speed this up,
    /// repeatedly [`ping`](Self::ping) the [`oldest_peer`](Self::oldest_peer). With Serf's protocol, the node is synced
    /// as soon as it has joined.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    /// while !a.is_synced() {
    ///     let peer = a.oldest_peer().expect("they have met").name().clone();
    ///     a.ping(now, peer.as_bytes());
    /// #   run(&mut now, [&mut a, &mut b], 1);
    /// }
    /// ```
    pub fn is_synced(&self) -> bool {
        self.core.catch_up.is_over
    }

    /// Returns the live peer that this node has known longest, among the members that run the native protocol.
    ///
    /// If the node has forgotten members in the meantime, the result may be a newer peer. See
    /// [`is_synced`](Self::is_synced) for an example.
    pub fn oldest_peer(&self) -> Option<Member<'_>> {
        let Core { roster, swim, serf, .. } = &self.core;
        Known { roster, swim, serf }.oldest_peer().map(|id| self.view(id))
    }
}

/// The members that the node knows.
#[derive(Clone, Copy)]
pub(super) struct Known<'a> {
    pub(super) roster: &'a Roster,
    pub(super) swim: &'a Swim,
    pub(super) serf: &'a Serf,
}

impl Known<'_> {
    pub(super) fn oldest_peer(self) -> Option<MemberId> {
        self.living().find(|id| self.swim.protocol.is_native_with(self.roster.capabilities(*id)))
    }

    /// The other live members.
    fn living(self) -> impl Iterator<Item = MemberId> {
        let others = self.serf.records().iter().filter(move |(id, _)| *id != self.swim.local());
        others.filter(|(_, record)| record.status.is_some_and(|status| status.is_there())).map(|(id, _)| id)
    }
}

/// Up to so many comparisons have to find nothing new. One is not enough, because its packets may be lost.
const QUIET_DIGESTS: u32 = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_is_long_until_lists_show_that_no_owner_is_missing() {
        let mut state = CatchUp::default();
        for (wanted, needed) in [(&[1, 2][..], 64), (&[1, 3], 64), (&[4, 5], 4), (&[5], 64), (&[], 4)] {
            state.on_list(wanted.to_vec());
            assert_eq!(state.digests_needed(true, false), needed, "{wanted:?}");
            assert_eq!(state.digests_needed(false, false), 16, "the owners may be members that we do not admit");
        }
        state.on_discovery();
        assert_eq!([false, true].map(|has_values| state.digests_needed(true, has_values)), [64, 16]);
    }
}
