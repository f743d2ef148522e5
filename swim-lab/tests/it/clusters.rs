//! Two clusters stay apart when a member of one gets an address that used to belong to a member of the other
//! (`docs/protocol/membership.md`). Only a deliberate join unites them.

use core::net::SocketAddr;
use core::time::Duration;

use swim_core::serf::snapshot::Record;
use swim_core::wire;
use swim_core::{Config, Status};
use swim_sim::{TestNet, secs};

const SEED: u64 = 1;
const HOUR: Duration = secs(3600);

/// How a member stops, and so frees its address: it leaves the cluster first, or it fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Leaves,
    Fails,
}

fn net(nodes: usize, serf_wire: bool) -> TestNet {
    TestNet::tuned(nodes, SEED, move |config: &mut Config| {
        config.serf.snapshot = true;
        config.wire = if serf_wire { wire::Config::serf() } else { wire::Config::native() };
    })
}

fn names(of: &[&str]) -> Vec<String> {
    of.iter().map(|name| (*name).to_owned()).collect()
}

/// Makes `n1` the seed of all nodes, and then makes it leave or crash. Returns its address.
fn vacate(net: &mut TestNet, end: End) -> SocketAddr {
    for name in net.names() {
        net.set_seeds(&name, &["n1"]);
    }
    net.run_for(secs(5));
    let address = net.address("n1");
    if end == End::Leaves {
        net.leave("n1");
        net.run_for(secs(10));
    }
    net.crash("n1");
    address
}

/// Another cluster, of one or two nodes, starts at the address of a member that has left or failed. The old and the new
/// cluster do not unite, although the address is a seed of the old one.
#[test]
#[ignore = "slow"]
fn a_reused_address_does_not_unite_clusters() {
    for serf_wire in [false, true] {
        for end in [End::Leaves, End::Fails] {
            for (at_once, others) in [(true, 1), (false, 1), (false, 2)] {
                let what = format!("Serf's wire: {serf_wire}, {end:?}, at once: {at_once}, {others} others");
                let mut net = net(4, serf_wire).converged();
                let address = vacate(&mut net, end);
                if !at_once {
                    // Members gossip to the address of a dead member for 30 seconds. Wait until this is over.
                    net.run_for(secs(60));
                }
                net.start_at("x1", address);
                if others == 2 {
                    net.start("x2");
                    net.join("x2", "x1");
                }
                // Members gossip the tag changes below. As long as they believe that `n1` is alive, they also gossip
                // them to its address, where `x1` now runs. With the native wire format, `x1` recognises and ignores
                // gossip from another cluster. With Serf's wire format, gossip does not say which cluster it is for, so
                // wait until the members know that `n1` is gone.
                net.run_for(secs(if serf_wire { 15 } else { 0 }));
                for second in 0..40 {
                    net.set_tag("n2", "second", &second.to_string());
                    net.set_tag("x1", "second", &second.to_string());
                    net.run_for(secs(1));
                }
                net.run_for(HOUR);
                let xs = names(&["x1", "x2"][..others]);
                assert!(net.agree(&names(&["n2", "n3", "n4"])) && net.agree(&xs), "{what}\n{net:?}");
                assert_eq!(net.status_at("x1", "n2"), None, "{what}");
                assert_eq!(net.status_at("n2", "x1"), None, "{what}");
            }
        }
    }
}

/// A host moves to another cluster and keeps its name and address. This must not unite its old cluster with the new
/// one.
#[test]
#[ignore = "heavy"]
fn a_member_that_moved_to_another_cluster_does_not_unite_the_two() {
    let mut net = net(4, false).converged();
    vacate(&mut net, End::Fails);
    net.run_for(secs(60));
    net.start("x1");
    net.restart("n1");
    net.set_seeds_at("n1", &[]);
    net.join("n1", "x1");
    net.run_for(HOUR);
    assert!(net.agree(&names(&["n1", "x1"])), "{net:?}");
    assert!(net.agree(&names(&["n2", "n3", "n4"])), "{net:?}");
    assert!(net.stats("n2").foreign_clusters + net.stats("n3").foreign_clusters + net.stats("n4").foreign_clusters > 0);
}

/// A member restarts at its old address. It remembers no other member and joins nobody, but its old cluster finds it
/// there and takes it back.
#[test]
fn a_member_that_restarts_alone_is_found() {
    for serf_wire in [false, true] {
        let mut net = net(4, serf_wire).converged();
        vacate(&mut net, End::Fails);
        net.run_for(secs(60));
        net.restart("n1");
        net.run_until(TestNet::all_agree, secs(600));
    }
}

/// A join unites two clusters. All members then have the same cluster identity, so that they find each other again
/// after a later partition.
#[test]
fn a_join_unites_clusters() {
    let mut net = net(6, false);
    for (name, via) in [("n2", "n1"), ("n3", "n1"), ("n5", "n4"), ("n6", "n4")] {
        net.join(name, via);
    }
    net.run_for(secs(10));
    assert!(net.agree(&names(&["n1", "n2", "n3"])) && net.agree(&names(&["n4", "n5", "n6"])));
    net.join("n2", "n5");
    net.run_until(TestNet::all_agree, secs(10));
    net.run_for(secs(20));
    let identity = |net: &TestNet, name: &str| {
        let mut found = None;
        for record in net[name].records() {
            if let Record::Cluster(id) = record {
                found = Some(id);
            }
        }
        found.expect("a member of a cluster has an identity")
    };
    let first = identity(&net, "n1");
    assert!(net.names().iter().all(|name| identity(&net, name) == first));
    net.partition(&[&["n1", "n2", "n4"], &["n3", "n5", "n6"]]);
    net.run_for(secs(60));
    assert_eq!(net.status_at("n1", "n6"), Some(Status::Failed));
    net.heal();
    net.run_until(TestNet::all_agree, secs(600));
}

/// The network splits while two clusters unite, so some members may not learn the identity of the united cluster. When
/// the network is whole again, they are still recognised as members of the same cluster.
#[test]
#[ignore = "heavy"]
fn a_part_with_a_former_identity_is_found() {
    for cut in [0, 1, 2, 5, 10, 50, 200, 1000] {
        let mut net = net(6, false);
        for (name, via) in [("n2", "n1"), ("n3", "n1"), ("n5", "n4"), ("n6", "n4")] {
            net.join(name, via);
        }
        net.run_for(secs(10));
        net.join("n2", "n5");
        net.run_for(Duration::from_millis(cut));
        net.partition(&[&["n1", "n2", "n4", "n5"], &["n3", "n6"]]);
        net.run_for(secs(300));
        net.heal();
        net.run_until(TestNet::all_agree, secs(1800));
    }
}

/// Nodes that start together with the same seeds may first meet in pairs. They still become one cluster.
#[test]
fn nodes_that_first_meet_in_pairs_become_one_cluster() {
    let mut net = net(8, false);
    net.partition(&[&["n1", "n2"], &["n3", "n4"], &["n5", "n6"], &["n7", "n8"]]);
    for name in net.names() {
        net.set_seeds(&name, &["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"]);
    }
    net.run_for(secs(60));
    assert!(net.agree(&names(&["n7", "n8"])), "{net:?}");
    net.heal();
    net.run_until(TestNet::all_agree, secs(1800));
}

/// While nodes start together, members look like strangers for a moment. None of them is counted as one.
#[test]
#[ignore = "heavy"]
fn a_cluster_that_forms_counts_no_foreign_clusters() {
    for seed in 0..10 {
        let mut net = TestNet::lan(8, seed);
        for name in net.names() {
            net.set_seeds(&name, &["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"][..1 + seed as usize % 8]);
        }
        net.run_until(TestNet::all_agree, secs(60));
        net.run_for(secs(30));
        assert!(net.names().iter().all(|name| net.stats(name).foreign_clusters + net.stats(name).strays == 0));
    }
}
