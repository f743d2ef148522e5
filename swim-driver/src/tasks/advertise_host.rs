//! Advertises the address of a host name, and follows the name to a new address.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::io;
use std::sync::Arc;

use futures_lite::future::or;
use tracing::debug;

use crate::net::bind::from_socket;
use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::tasks::join::look_up;

/// The addresses of `name` at which a member that listens on `bound` may be reached, the best first. Never empty.
pub(crate) async fn resolve<R: Runtime>(
    runtime: &R,
    name: &str,
    bound: SocketAddr,
    patience: Duration,
) -> io::Result<Vec<SocketAddr>> {
    let found = look_up(runtime, name, bound.port(), patience).await.map_err(io::Error::other)?;
    let ranked = ranked(found, bound.ip());
    if ranked.is_empty() {
        return Err(io::Error::other(format!("the name has no address of the same IP version as {}", bound.ip())));
    }
    Ok(ranked)
}

/// Resolves the name at intervals until the member stops.
pub(crate) async fn follow<R: Runtime>(shared: Arc<Shared<R>>, name: String) {
    let following = async {
        loop {
            shared.runtime.sleep_until(shared.after(INTERVAL)).await;
            revise(&shared, &name).await;
        }
    };
    or(shared.stopping.wait(), following).await;
}

async fn revise<R: Runtime>(shared: &Shared<R>, name: &str) {
    match resolve(&shared.runtime, name, shared.bound, shared.finish_timeout).await {
        // A resolver may answer with the name's loopback address while the network is down.
        Ok(found) if found.contains(&shared.advertised()) || found[0].ip().is_loopback() => {}
        Ok(found) => shared.set_advertise(found[0]),
        Err(error) => debug!(target: "swim_driver::advertise_host", %name, %error, "no new address to advertise"),
    }
}

fn ranked(found: Vec<SocketAddr>, bound: IpAddr) -> Vec<SocketAddr> {
    let mut found: Vec<_> = found.into_iter().map(from_socket).collect();
    let takes_both = bound.is_ipv6() && bound.is_unspecified();
    found.retain(|address| takes_both || address.is_ipv4() == bound.to_canonical().is_ipv4());
    // Debian gives a host's own name a loopback address, too.
    found.sort_by_key(|address| (address.ip() != bound, address.ip().is_loopback(), address.is_ipv6()));
    found
}

/// Time between two lookups.
const INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use futures_lite::future::block_on;

    use super::*;
    use crate::testing::shared;

    #[test]
    fn the_member_follows_the_name() {
        let shared = shared();
        let at = |ip: &str| SocketAddr::new(ip.parse().unwrap(), 7946);
        let steps =
            [("10.0.0.5 10.0.0.1", "10.0.0.1"), ("127.0.1.1", "10.0.0.1"), ("", "10.0.0.1"), ("10.0.0.5", "10.0.0.5")];
        for (found, advertised) in steps {
            shared.runtime.knows("a.example", found.split_whitespace().map(at).collect());
            block_on(revise(&shared, "a.example"));
            assert_eq!([shared.advertised(), shared.read(|node| node.local().address())], [at(advertised); 2]);
        }
    }

    #[test]
    fn the_best_address_comes_first() {
        let table = [
            ("0.0.0.0", "127.0.1.1 fd00::1 10.0.0.1", Some("10.0.0.1")),
            ("::", "fd00::1 10.0.0.1", Some("10.0.0.1")),
            ("::", "127.0.1.1 fd00::1", Some("fd00::1")),
            ("10.0.0.2", "10.0.0.1 10.0.0.2", Some("10.0.0.2")),
            ("127.0.0.1", "::1 127.0.0.1", Some("127.0.0.1")),
            ("0.0.0.0", "fd00::1", None),
        ];
        for (bound, found, best) in table {
            let addresses = found.split(' ').map(|ip| SocketAddr::new(ip.parse().unwrap(), 7)).collect();
            let first = ranked(addresses, bound.parse().unwrap()).first().map(|address| address.ip().to_string());
            assert_eq!(first.as_deref(), best, "{found} on {bound}");
        }
    }
}
