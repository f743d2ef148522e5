//! A node that requires no key listens only to its own host and to `allowed_networks` (docs/security.md, "Without a
//! key").
//!
//! What a stranger sends is no input: it is not recorded, and so a replay need not know this rule.

use core::net::IpAddr;

use crate::log::log;
use crate::node::Node;
use crate::node::config::{Config, ConfigError};
use crate::time::Instant;

impl Config {
    /// For the driver: fails if a node that listens at `ip` would obey every host that reaches it.
    #[doc(hidden)]
    pub fn check_closed(&self, ip: IpAddr) -> Result<(), ConfigError> {
        let has_list = self.swim.allowed_networks.iter().flatten().next().is_some();
        let is_local = self.listens_on_loopback || ip.to_canonical().is_loopback();
        (self.hears_all() || has_list || is_local).ok_or(ConfigError::Open)
    }

    /// Whether a node with these settings reads what comes from `host`. See
    /// [`trusts_all_hosts`](Self::trusts_all_hosts).
    pub fn hears(&self, host: IpAddr) -> bool {
        let mut allowed = self.swim.allowed_networks.iter().flatten();
        self.hears_all() || host.to_canonical().is_loopback() || allowed.any(|network| network.contains(host))
    }

    fn hears_all(&self) -> bool {
        self.trusts_all_hosts || self.wire.verify_incoming && !self.wire.keyring.is_empty()
    }
}

impl Node {
    /// For the driver, before a handshake of its own: whether the node does not [hear](Config::hears) this host. If so,
    /// counts and logs that.
    #[doc(hidden)]
    #[inline]
    pub fn refuses(&mut self, now: Instant, host: IpAddr) -> bool {
        if self.config.hears(host) {
            return false;
        }
        self.core.stats.refused_addresses += 1;
        if self.core.lines.is_first(now, "host_not_allowed") {
            log!(self.core, WARN, "host_not_allowed", ip = host);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::{DatagramError, Key};

    fn add_key(config: &mut Config) {
        config.wire.keyring.add(Key::new(&[7; 32]).unwrap()).unwrap();
    }

    fn offer_key(config: &mut Config) {
        add_key(config);
        config.wire.verify_incoming = false;
    }

    fn allow(config: &mut Config) {
        config.swim.allowed_networks = Some(["10.0.0.0/8".parse().unwrap()].into());
    }

    #[test]
    fn a_node_that_other_hosts_can_reach_needs_a_key_or_a_list() {
        type Change = fn(&mut Config);
        #[rustfmt::skip]
        let table: [(_, Change, _); 8] = [
            // its address, its settings, and whether it hears loopback, a private and a public host
            ("127.0.0.1:1", |_| {},                                           Some([true, false, false])),
            ("10.0.0.1:1",  |_| {},                                           None),
            ("10.0.0.1:1",  |it| it.swim.allowed_networks = Some(Vec::new()), None),
            ("10.0.0.1:1",  |it| it.listens_on_loopback = true,               Some([true, false, false])),
            ("10.0.0.1:1",  offer_key,                                        None),
            ("10.0.0.1:1",  allow,                                            Some([true, true, false])),
            ("10.0.0.1:1",  add_key,                                          Some([true; 3])),
            ("10.0.0.1:1",  |it| it.trusts_all_hosts = true,                  Some([true; 3])),
        ];
        for (row, (address, change, expected)) in table.into_iter().enumerate() {
            let (mut config, now) = (Config::lan("a", address.parse().unwrap()), Instant::ZERO);
            change(&mut config);
            let heard = Node::new(config, [7; 32], now).map(|mut node| {
                ["127.0.0.6:1", "[::ffff:10.0.0.2]:1", "203.0.113.7:1"].map(|from| {
                    let from = from.parse().unwrap();
                    let is_read = node.handle_datagram(now, from, &mut []) != Err(DatagramError::NotAllowed);
                    assert_eq!(node.accept_stream(now, from).is_some(), is_read, "row {row}");
                    is_read
                })
            });
            assert_eq!(heard, expected.ok_or(ConfigError::Open), "row {row}");
        }
    }
}
