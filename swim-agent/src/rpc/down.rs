//! What an agent can find out by itself about failed members that are still down, for `swim why`.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::io::ErrorKind;

use swim_driver::internal::explain::why::Dialled;
use swim_tokio::swim_core::Transport;
use swim_tokio::{Cluster, Status};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::rpc::messages::replies::Down;

impl Down {
    /// Dials those of the `wanted` members that the agent lists as failed, once each. `ages` are those of its reports.
    pub(super) async fn examine(
        cluster: &Cluster,
        wanted: &[String],
        ages: &BTreeMap<String, Duration>,
    ) -> BTreeMap<String, Self> {
        // Such members have no TCP port, so a refusal would prove nothing.
        if cluster.config().transport == Transport::UdpOnly {
            return BTreeMap::new();
        }

        let failed = cluster.members().into_iter().filter(|member| member.status == Status::Failed);
        let failed = BTreeMap::from_iter(failed.map(|member| (member.name.to_string(), member.address)));
        let dials = wanted.iter().filter_map(|name| Some((name, tokio::spawn(dial(*failed.get(name)?)))));
        let mut all = BTreeMap::new();
        for (name, dial) in Vec::from_iter(dials) {
            let Ok(Some(dialled)) = dial.await else { continue };
            let is_near = |other: &&String| {
                *other != name && ages.get(name).zip(ages.get(*other)).is_some_and(|(a, b)| a.abs_diff(*b) < TOGETHER)
            };
            all.insert(name.clone(), Self { dialled, together: failed.keys().filter(is_near).cloned().collect() });
        }
        all
    }
}

/// `None` if the dial has failed for a reason that says nothing about the member.
async fn dial(address: SocketAddr) -> Option<Dialled> {
    match timeout(PATIENCE, TcpStream::connect(address)).await.map(|result| result.map_err(|error| error.kind())) {
        Ok(Ok(_)) => Some(Dialled::Accepted),
        Ok(Err(ErrorKind::ConnectionRefused)) => Some(Dialled::Refused),
        Err(_) | Ok(Err(ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)) => {
            Some(Dialled::Silent)
        }
        Ok(Err(_)) => None,
    }
}

/// TCP repeats its first segment once in this time.
const PATIENCE: Duration = Duration::from_millis(1500);
/// Members that stop together are declared failed within this time of each other.
const TOGETHER: Duration = Duration::from_secs(10);
