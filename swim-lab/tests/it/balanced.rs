//! Tests that members whose seed is their load balancer form one cluster: `docs/protocol/membership.md` 1.

use core::net::SocketAddr;
use core::ops::Range;

use futures_lite::future::zip;
use futures_lite::{AsyncWriteExt as _, io};
use swim_driver::{Listener as _, Runtime as _};
use swim_sim::rng::Rng;
use swim_sim::{Simulated, secs};

use crate::members::stories_of;

/// Gives each connection to one of the servers at random, as a Service of Kubernetes does.
async fn balance(runtime: Simulated, servers: Vec<SocketAddr>, mut rng: Rng) {
    let (mut listener, _) = runtime.listen(([0, 0, 0, 0], 7946).into()).await.expect("the port is free");
    while let Ok((client, _)) = listener.accept().await {
        let dialler = runtime.clone();
        let server = servers[rng.below(servers.len() as u64) as usize];
        runtime.spawn(async move {
            let Ok(server) = dialler.connect(server).await else { return };
            let (from_client, mut to_client) = io::split(client);
            let (from_server, mut to_server) = io::split(server);
            let there = async { _ = (io::copy(from_client, &mut to_server).await, to_server.close().await) };
            let back = async { _ = (io::copy(from_server, &mut to_client).await, to_client.close().await) };
            zip(there, back).await;
        });
    }
}

fn six_start_together(seeds: Range<u64>) {
    stories_of(seeds, async |members, rng| {
        let names = ["a", "b", "c", "d", "e", "f"];
        for name in names {
            members.launch(name, |options| options.seeds = vec!["balancer".into()]);
        }
        let servers = names.map(|name| SocketAddr::new(members.sim.address(name).ip(), 7946));
        let seed = rng.below(1 << 32);
        members.sim.node("balancer", move |runtime| balance(runtime, servers.to_vec(), Rng::new(seed)));
        for _ in 0..60 {
            members.sim.sleep(secs(1)).await;
            if names.iter().all(|name| members.at(name).members().len() == names.len()) {
                return;
            }
        }
        panic!("after a minute, they list {:?} members", names.map(|name| members.at(name).members().len()));
    });
}

#[test]
fn members_that_start_together_behind_a_balancer_become_one_cluster() {
    six_start_together(0..12);
}

#[test]
#[ignore = "heavy"]
fn so_they_do_in_many_starts() {
    six_start_together(12..200);
}

/// The seed knows no other member, so only their dials can bring it back.
#[test]
fn a_seed_behind_a_forwarded_port_returns_soon_if_it_restarts_while_the_cluster_is_young() {
    stories_of(0..3, async |members, rng| {
        let start_seed = || members.launch("a", |options| options.seeds.clear());
        start_seed();
        for name in ["b", "c", "d"] {
            members.launch(name, |options| options.seeds = vec!["forwarder".into()]);
        }
        let (server, seed) = (SocketAddr::new(members.sim.address("a").ip(), 7946), rng.below(1 << 32));
        members.sim.node("forwarder", move |runtime| balance(runtime, vec![server], Rng::new(seed)));
        members.sim.sleep(secs(30)).await;
        members.at("a").leave().await.expect("the others run");
        members.sim.crash("a");
        members.sim.sleep(secs(5)).await;
        start_seed();
        members.sim.sleep(secs(90)).await;
        assert_eq!(members.at("a").members().len(), 4);
    });
}
