//! Finds the causes of failed joins that involve the transport `udp-only`.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use core::time::Duration;

use swim_tokio::swim_core::internal::{answers_knock, knock};
use swim_tokio::swim_core::{ExchangeError, StreamFailure, Transport};
use swim_tokio::{Cluster, SeedError, SeedFailure};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Looks for a seed that has refused TCP because it uses `udp-only`, and describes it. Such a seed runs, so this agent
/// is not the first of its cluster.
pub(super) async fn seed_without_tcp(cluster: &Cluster, failed: &[SeedFailure]) -> Option<String> {
    // The transport `tcp`, which TLS uses, promises to send no datagrams.
    if cluster.config().transport == Transport::Tcp {
        return None;
    }
    let bound = cluster.bound_address().ip();
    // A firewall may also drop TCP silently.
    let failures = [StreamFailure::Refused, StreamFailure::TimedOut, StreamFailure::Unreachable];
    let errors = failures.map(ExchangeError::Stream).into_iter().chain([ExchangeError::TimedOut]);
    let refusing = errors.flat_map(|error| seeds_with(failed, error));
    let knocks: JoinSet<_> = refusing.take(KNOCKS_MAX).map(|seed| knock_at(bound, seed)).collect();
    let seed = knocks.join_all().await.into_iter().flatten().min()?;
    Some(if cluster.config().transport == Transport::UdpOnly {
        format!("{seed} is running, but the join did not finish. Check the path for packet loss or a small MTU")
    } else {
        format!("{seed} refuses TCP because it uses -transport=udp-only, but this agent does not")
    })
}

/// Describes the two addresses if our datagrams to a silent seed leave from another address of this host than the
/// advertised one. Sending from the advertised address is no cure: it breaks joins to seeds on other networks.
pub(super) async fn other_source(cluster: &Cluster, failed: &[SeedFailure]) -> Option<String> {
    let (bound, advertised) = (cluster.bound_address().ip(), cluster.advertised_address().ip());
    for seed in seeds_with(failed, ExchangeError::NoOffer) {
        let Some(socket) = socket_to(bound, seed).await else { continue };
        let source = socket.local_addr().ok()?.ip().to_canonical();
        if source != advertised && source.is_ipv4() == advertised.is_ipv4() {
            // Behind NAT, the advertised address is not the host's, so `-bind` cannot help.
            UdpSocket::bind((advertised, 0)).await.ok()?;
            return Some(format!(
                "Datagrams to {seed} leave from {source} instead of the advertised address {advertised}, so a firewall \
                 may drop them or their answers. Set -bind={advertised}, and do the same on other hosts with several \
                 addresses"
            ));
        }
    }
    None
}

fn seeds_with(failed: &[SeedFailure], error: ExchangeError) -> impl Iterator<Item = SocketAddr> {
    failed.iter().filter(move |it| it.error == SeedError::Exchange(error)).filter_map(|it| it.address)
}

/// Returns `seed` if it answers a [`knock`].
async fn knock_at(bound: IpAddr, seed: SocketAddr) -> Option<SocketAddr> {
    let socket = socket_to(bound, seed).await?;
    socket.send(&knock()).await.ok()?;
    // A connected socket also learns that the port is closed, so a seed that is down costs only a round trip.
    timeout(KNOCK_TIME, socket.ready(Interest::READABLE | Interest::ERROR)).await.ok()?.ok()?;
    let mut answer = [0; 64];
    let len = socket.try_recv(&mut answer).ok()?;
    answers_knock(&answer[..len]).then_some(seed)
}

/// A socket that is connected to `seed`, with the same source address as the member's datagrams.
async fn socket_to(bound: IpAddr, seed: SocketAddr) -> Option<UdpSocket> {
    let source = match (bound, seed) {
        (IpAddr::V4(_), SocketAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        (IpAddr::V6(_), SocketAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
        _ => bound,
    };
    let socket = UdpSocket::bind((source, 0)).await.ok()?;
    socket.connect(seed).await.ok()?;
    Some(socket)
}

/// How long to wait for the answer to a knock.
const KNOCK_TIME: Duration = Duration::from_millis(500);
/// Maximum number of seeds that get a knock after one join.
const KNOCKS_MAX: usize = 16;
