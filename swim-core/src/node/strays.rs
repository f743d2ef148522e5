//! Counts the packets and exchanges that come from other clusters. While a node joins, or while two clusters merge,
//! members look foreign for a moment. So a sender counts only if it has not become a member a few seconds later.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::log::log_some;
use crate::serf::Serf;
use crate::swim::Swim;
use crate::time::Instant;

/// Senders that may belong to another cluster, oldest first.
#[derive(Debug, Default)]
pub(super) struct Strays(Vec<ForeignSender>);

#[derive(Debug)]
struct ForeignSender {
    from: SocketAddr,
    since: Instant,
    first: Ignored,
    datagrams: u64,
    exchanges: u64,
}

/// What was ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ignored {
    /// A datagram with this hash of a cluster's identity.
    Datagram(u32),
    Exchange,
}

impl Strays {
    /// Records that we have ignored something because it seemed to come from another cluster.
    pub(super) fn note(&mut self, cx: &mut Cx<'_>, from: SocketAddr, what: Ignored) {
        let datagrams = u64::from(what != Ignored::Exchange);
        let exchanges = u64::from(what == Ignored::Exchange);
        let sender = ForeignSender { from, since: cx.now, first: what, datagrams, exchanges };
        if let Some(known) = self.0.iter_mut().find(|known| known.from == from) {
            known.datagrams += datagrams;
            known.exchanges += exchanges;
        } else if self.0.len() < SENDERS_MAX {
            self.0.push(sender);
        } else {
            sender.count(cx);
        }
    }

    /// Counts the senders whose time is up. Called each time the node has handled its timers.
    pub(super) fn settle(&mut self, cx: &mut Cx<'_>, swim: &Swim, serf: &Serf) {
        if swim.cluster_id.get() == 0 && serf.healer.seeds.points_anywhere() {
            return; // They may belong to the cluster that we are trying to join.
        }
        while self.0.first().is_some_and(|sender| cx.now - sender.since >= GRACE_PERIOD) {
            let sender = self.0.remove(0);
            let named_our_cluster = sender.first == Ignored::Datagram(swim.cluster_id.hash());
            if !named_our_cluster && !swim.is_member_at(cx.roster, sender.from) {
                sender.count(cx);
            }
        }
    }
}

impl ForeignSender {
    fn count(&self, cx: &mut Cx<'_>) {
        cx.stats.strays += self.datagrams;
        cx.stats.foreign_clusters += self.exchanges;
        if self.exchanges > 0 {
            log_some!(cx, INFO, "foreign_cluster", peer = self.from);
        }
    }
}

/// How long a sender has to become a member.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of senders that are given this time. Further ones count at once.
const SENDERS_MAX: usize = 256;
