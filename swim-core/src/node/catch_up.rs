//! Finds out when a node that has joined has caught up with its cluster (docs/protocol/repair.md 8).
//!
//! The evidence is the digest in an ack. If it equals ours and comes from the member that we have known longest, which
//! is usually our seed, we have all that this member has. A later member may be as new as we are. In a cluster that
//! changes all the time, or whose members admit different nodes, digests may never be equal. So it is also enough that
//! several comparisons have found no further member, and no further owner of values. Members that join after us
//! come along the tree, and do not count.

use core::net::SocketAddr;

use crate::ids::MemberId;
use crate::node::{Core, Node};
use crate::serf::member::Member;
use crate::time::Instant;

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    is_over: bool,
    /// How many live members we knew at the first digest after the last discovery. We wait only for their values.
    awaited: Option<usize>,
    /// Number of digests since that one, each late enough for the comparison before it to have ended.
    quiet: u32,
    /// Whether a comparison of values is known to have run to its end since `quiet` was last changed.
    has_compared: bool,
    /// When `quiet` was last changed.
    counted: Instant,
}

impl CatchUp {
    /// Must be called when a comparison has brought something. It `is_discovery` if that is a member, or the first
    /// values of one.
    pub(super) fn on_repair(&mut self, is_discovery: bool, has_values: bool) {
        self.awaited.take_if(|_| is_discovery);
        self.has_compared = !is_discovery && (self.has_compared || has_values);
    }

    /// Must be called when a member lists as many owners of values as we know. The comparison may end there: if values
    /// change within a round trip, the versions that we ask for no longer exist.
    pub(super) const fn on_no_further_owner(&mut self) {
        self.has_compared = true;
    }
}

impl Node {
    /// Whether this node has met a cluster, and has its live members and their values. Once true, it stays true.
    ///
    /// The node learns this from the acks to its probes, within some seconds. To learn it as soon as possible,
    /// [`ping`](Self::ping) the [`oldest_peer`](Self::oldest_peer) repeatedly. On Serf's wire, a join is enough.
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

    /// Of the other live members that run the native protocol, the one that this node has known longest, unless members
    /// have been forgotten since. See [`is_synced`](Self::is_synced) for an example.
    pub fn oldest_peer(&self) -> Option<Member<'_>> {
        self.core.oldest_peer().map(|id| self.view(id))
    }
}

impl Core {
    /// Must be called after a full state has been merged. Members without the native protocol have nothing else.
    pub(super) fn catch_up_by_state(&mut self) {
        self.catch_up.is_over = self.catch_up.is_over || self.swim.active() > 0 && self.oldest_peer().is_none();
    }

    /// Handles the digest in the ack to a ping of the application.
    pub(super) fn catch_up_by_ping(&mut self, now: Instant, from: SocketAddr, digest: &[u8]) {
        if !self.catch_up.is_over
            && !digest.is_empty()
            && let Some(peer) = self.oldest_peer().filter(|id| self.roster.address(*id) == from)
        {
            self.read_digest(now, peer, digest);
        }
    }

    /// Must be called for each digest. The flags say whether its sums of members and of values are ours.
    pub(super) fn catch_up_by_digest(&mut self, now: Instant, member: MemberId, has_members: bool, has_values: bool) {
        if self.catch_up.is_over {
            return;
        }
        let records = self.serf.records();
        let awaited = self.catch_up.awaited.unwrap_or_else(|| self.swim.active());
        let is_waiting = self.living().take(awaited).any(|id| records.awaits_values(&self.roster, id));
        let agrees = has_members && has_values && self.oldest_peer() == Some(member);
        let state = &mut self.catch_up;
        if state.awaited.replace(awaited).is_none() {
            (state.quiet, state.counted) = (0, now);
        } else if now - state.counted >= self.swim.dissemination.settling_time() * 2 {
            let is_certain = core::mem::take(&mut state.has_compared) && has_members;
            (state.quiet, state.counted) = (state.quiet + if is_certain { QUIET_DIGESTS / 4 } else { 1 }, now);
        }
        state.is_over = !is_waiting && (agrees || state.quiet >= QUIET_DIGESTS);
    }

    fn oldest_peer(&self) -> Option<MemberId> {
        self.living().find(|id| self.swim.protocol.is_native_with(self.roster.capabilities(*id)))
    }

    /// The other live members.
    fn living(&self) -> impl Iterator<Item = MemberId> {
        let others = self.serf.records().iter().filter(|(id, _)| *id != self.swim.local());
        others.filter(|(_, record)| record.status.is_some_and(|status| status.is_there())).map(|(id, _)| id)
    }
}

/// So many comparisons have to find nothing new. One is not enough, because its packets may be lost.
const QUIET_DIGESTS: u32 = 16;
