//! Follows changes of the host's address, as by DHCP, for a member that has chosen its advertised address itself.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::sync::Arc;

use futures_lite::future::or;
use swim_core::Network;

use crate::net::bind::own_address;
use crate::runtime::Runtime;
use crate::state::shared::Shared;

/// Checks the addresses of the host until the member stops. `host` contains those that it had at the start.
pub(crate) async fn follow<R: Runtime>(shared: Arc<Shared<R>>, host: Vec<IpAddr>) {
    let allowed = shared.read(|node| node.config().swim.allowed_networks.clone()).unwrap_or_default();
    let mut choice =
        Choice { bound: shared.bound.ip(), allowed, ip: shared.advertised().ip(), host, is_stopgap: false };
    let mut pause = PAUSE;
    loop {
        or(shared.stopping.wait(), shared.runtime.sleep_until(shared.after(pause))).await;
        if shared.stopping.is_raised() {
            return;
        }
        let began = shared.runtime.now();
        let host = shared.runtime.host_addresses();
        // Listing the addresses takes milliseconds on Windows, and on hosts with many containers.
        pause = shared.runtime.now().saturating_duration_since(began).saturating_mul(1000).clamp(PAUSE, PAUSE_MAX);
        if let Some(ip) = choice.revise(host) {
            shared.set_advertise(SocketAddr::new(ip, shared.bound.port()));
        }
    }
}

/// Which address of the host is advertised.
struct Choice {
    /// `0.0.0.0` or `::`.
    bound: IpAddr,
    /// The other members probably refuse the same addresses as we do. Empty if all are allowed.
    allowed: Vec<Network>,
    ip: IpAddr,
    /// The addresses of the host at the last check, or when a stopgap was chosen.
    host: Vec<IpAddr>,
    /// Whether the host had `ip` already when we preferred another address. It may be that of a bridge for containers,
    /// which remains while the host waits for a new lease, and which other hosts cannot reach.
    is_stopgap: bool,
}

impl Choice {
    /// Takes the current addresses of the host. Returns the address to advertise if that has changed.
    fn revise(&mut self, mut host: Vec<IpAddr>) -> Option<IpAddr> {
        if host.is_empty() {
            return None; // The addresses could not be listed.
        }
        let is_gone = !host.contains(&self.ip);
        // With a stopgap, keep the list of the time when it was chosen: a new address may become the best one only
        // later, when it gets the default route.
        let before = if is_gone || !self.is_stopgap {
            core::mem::replace(&mut self.host, host.clone())
        } else {
            self.host.clone()
        };
        host.retain(|ip| self.allowed.is_empty() || self.allowed.iter().any(|network| network.contains(*ip)));
        if !is_gone {
            host.retain(|ip| self.is_stopgap && (*ip == self.ip || !before.contains(ip)));
        }
        self.ip = own_address(self.bound, host).filter(|best| *best != self.ip)?;
        self.is_stopgap = before.contains(&self.ip);
        Some(self.ip)
    }
}

/// Time between two checks. It is less than the stall tolerance of the preset `lan`, so that the member is not declared
/// failed at its old address.
const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step has the addresses of the host, that of the default route first, and the expected change.
    fn check(allowed: &[&str], steps: &[(&[&str], Option<&str>)]) {
        let ips = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<IpAddr>>();
        let (allowed, host) = (allowed.iter().map(|text| text.parse().unwrap()).collect(), ips(steps[0].0));
        let mut choice = Choice { bound: [0; 4].into(), allowed, ip: host[0], host, is_stopgap: false };
        for (n, (host, expected)) in steps.iter().enumerate() {
            assert_eq!(choice.revise(ips(host)), expected.map(|ip| ip.parse().unwrap()), "step {n}");
        }
    }

    #[test]
    fn an_address_is_kept_until_it_is_gone_and_there_is_another() {
        #[rustfmt::skip]
        check(&[], &[
            (&["10.0.0.1"],                            None),
            (&["10.0.0.2", "10.0.0.1"],                None),
            (&[],                                      None),
            (&["127.0.0.1", "169.254.0.1", "fd00::1"], None),
            (&["10.0.0.1"],                            None),
            (&["10.0.0.3"],                            Some("10.0.0.3")),
            (&["10.0.0.4", "10.0.0.3"],                None),
        ]);
    }

    #[test]
    fn a_bridge_is_advertised_only_until_there_is_a_new_lease() {
        #[rustfmt::skip]
        check(&[], &[
            (&["10.0.0.1", "172.17.0.1"],               None),
            (&["172.17.0.1"],                           Some("172.17.0.1")),
            (&["172.17.0.1"],                           None),
            (&["172.17.0.1", "10.0.0.2"],               None),
            (&["10.0.0.2", "172.17.0.1"],               Some("10.0.0.2")),
            (&["10.8.0.1", "10.0.0.2", "172.17.0.1"],   None),
        ]);
    }

    #[test]
    fn only_allowed_networks_count() {
        #[rustfmt::skip]
        check(&["10.0.0.0/8"], &[
            (&["10.0.0.1", "172.17.0.1"], None),
            (&["172.17.0.1"],             None),
            (&["172.17.0.1", "10.0.0.2"], Some("10.0.0.2")),
        ]);
    }
}
