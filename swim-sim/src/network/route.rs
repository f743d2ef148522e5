//! Selects the packets that a fault affects, by their sender and their receiver.

use core::net::SocketAddr;
use std::collections::BTreeSet;

/// The senders and receivers between which a [`Fault`](super::Fault) applies.
///
/// Hosts are identified by the addresses at which they were started, even if a fault translates those addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// `None` stands for all hosts, here and in `to`.
    from: Option<BTreeSet<SocketAddr>>,
    to: Option<BTreeSet<SocketAddr>>,
    is_two_way: bool,
}

impl Route {
    /// Selects all traffic between different hosts.
    pub fn all() -> Self {
        Self { from: None, to: None, is_two_way: false }
    }

    /// Selects the traffic that `host` sends.
    pub fn out_of(host: SocketAddr) -> Self {
        Self { from: Some([host].into()), ..Self::all() }
    }

    /// Selects the traffic that is sent to `host`.
    pub fn towards(host: SocketAddr) -> Self {
        Self { to: Some([host].into()), ..Self::all() }
    }

    /// Selects the traffic from any host in `from` to any host in `to`.
    pub fn between(from: &[SocketAddr], to: &[SocketAddr]) -> Self {
        let set = |hosts: &[SocketAddr]| Some(hosts.iter().copied().collect());
        Self { from: set(from), to: set(to), is_two_way: false }
    }

    /// Extends this route to include the opposite direction.
    #[must_use]
    pub fn and_back(self) -> Self {
        Self { is_two_way: true, ..self }
    }

    /// Whether a packet takes this route. What a host sends to itself does not cross the network, and takes none.
    pub(super) fn covers(&self, from: SocketAddr, to: SocketAddr) -> bool {
        let has = |hosts: &Option<BTreeSet<_>>, host| hosts.as_ref().is_none_or(|hosts| hosts.contains(&host));
        let leads = |from, to| has(&self.from, from) && has(&self.to, to);
        (leads(from, to) || self.is_two_way && leads(to, from)) && from != to
    }
}
