//! Counts the packets and exchanges that come from other clusters. While a node joins, or while two clusters merge,
//! members look foreign for a moment. So a sender counts only if it has not become a member a few seconds later.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::log::log_some;
use crate::node::Core;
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

impl Core {
    /// Records that we have ignored something because it seemed to come from another cluster.
    pub(super) fn note_stray(&mut self, now: Instant, from: SocketAddr, what: Ignored) {
        let datagrams = u64::from(what != Ignored::Exchange);
        let exchanges = u64::from(what == Ignored::Exchange);
        if let Some(known) = self.strays.0.iter_mut().find(|known| known.from == from) {
            known.datagrams += datagrams;
            known.exchanges += exchanges;
        } else if self.strays.0.len() < SENDERS_MAX {
            self.strays.0.push(ForeignSender { from, since: now, first: what, datagrams, exchanges });
        } else {
            self.count_foreign_sender(now, &ForeignSender { from, since: now, first: what, datagrams, exchanges });
        }
    }

    /// Counts the senders whose time is up. Called each time the node has handled its timers.
    pub(super) fn settle_strays(&mut self, now: Instant) {
        if self.swim.cluster_id.get() == 0 && self.serf.healer.seeds.points_anywhere() {
            return; // They may belong to the cluster that we are trying to join.
        }
        while self.strays.0.first().is_some_and(|sender| now - sender.since >= GRACE_PERIOD) {
            let sender = self.strays.0.remove(0);
            let named_our_cluster = sender.first == Ignored::Datagram(self.swim.cluster_id.hash());
            if !named_our_cluster && !self.swim.is_member_at(&self.roster, sender.from) {
                self.count_foreign_sender(now, &sender);
            }
        }
    }

    fn count_foreign_sender(&mut self, now: Instant, sender: &ForeignSender) {
        let (cx, ..) = self.parts(now);
        cx.stats.strays += sender.datagrams;
        cx.stats.foreign_clusters += sender.exchanges;
        if sender.exchanges > 0 {
            log_some!(cx, INFO, "foreign_cluster", peer = sender.from);
        }
    }
}

/// How long a sender has to become a member.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of senders that are given this time. Further ones count at once.
const SENDERS_MAX: usize = 256;
