//! Counts what comes from other clusters. While a node joins, or while two clusters unite, members look like strangers
//! for a moment. So a sender counts only if it has not become a member a few seconds later.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::log::log_some;
use crate::node::Core;
use crate::time::Instant;

/// Senders that may belong to another cluster, oldest first.
#[derive(Debug, Default)]
pub(super) struct Strays(Vec<Stray>);

#[derive(Debug)]
struct Stray {
    from: SocketAddr,
    since: Instant,
    first: Ignored,
    datagrams: u64,
    exchanges: u64,
}

/// What was ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ignored {
    /// With this hash of a cluster's identity.
    Datagram(u32),
    Exchange,
}

impl Core {
    pub(super) fn note_stray(&mut self, now: Instant, from: SocketAddr, what: Ignored) {
        let datagrams = u64::from(what != Ignored::Exchange);
        let exchanges = u64::from(what == Ignored::Exchange);
        if let Some(known) = self.strays.0.iter_mut().find(|known| known.from == from) {
            known.datagrams += datagrams;
            known.exchanges += exchanges;
        } else if self.strays.0.len() < SENDERS_MAX {
            self.strays.0.push(Stray { from, since: now, first: what, datagrams, exchanges });
        } else {
            self.count_stray(now, &Stray { from, since: now, first: what, datagrams, exchanges });
        }
    }

    /// Counts the senders whose time is up. Called each time the node has handled its timers.
    pub(super) fn settle_strays(&mut self, now: Instant) {
        if self.swim.cluster_id.get() == 0 && self.serf.healer.seeds.points_anywhere() {
            return; // They may belong to the cluster that we are trying to join.
        }
        while self.strays.0.first().is_some_and(|stray| now - stray.since >= PATIENCE) {
            let stray = self.strays.0.remove(0);
            let named_our_cluster = stray.first == Ignored::Datagram(self.swim.cluster_id.hash());
            if !named_our_cluster && !self.swim.is_member_at(&self.roster, stray.from) {
                self.count_stray(now, &stray);
            }
        }
    }

    fn count_stray(&mut self, now: Instant, stray: &Stray) {
        let (cx, ..) = self.parts(now);
        cx.stats.strays += stray.datagrams;
        cx.stats.foreign_clusters += stray.exchanges;
        if stray.exchanges > 0 {
            log_some!(cx, INFO, "foreign_cluster", peer = stray.from);
        }
    }
}

/// How long a sender has to become a member.
const PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of senders that are given this time. Further ones count at once.
const SENDERS_MAX: usize = 256;
