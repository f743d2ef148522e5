//! The two sides of a short partition find each other at once, and the search for them costs little
//! (`docs/protocol/failures.md` 3).

use core::cell::Cell;
use core::net::SocketAddr;
use core::time::Duration;
use std::rc::Rc;

use swim_core::{Stats, Status};
use swim_sim::network::{Fault, Route};
use swim_sim::world::Verdict;
use swim_sim::{TestNet, for_seeds, secs};

const GROUP: [&str; 4] = ["n6", "n7", "n8", "n9"];

/// Nine members that have started at the same moment.
fn nine(seed: u64) -> TestNet {
    TestNet::lan(9, seed).converged()
}

/// Cuts the power of these members, waits until the others have noticed, and returns their addresses.
fn lose(net: &mut TestNet, lost: &[&str]) -> Vec<SocketAddr> {
    lost.iter().for_each(|name| net.power_off(name));
    let has_noticed = |net: &TestNet, name: &str| net[name].summary().failed == lost.len();
    net.run_until(|net| net.names().iter().all(|name| has_noticed(net, name)), secs(60));
    lost.iter().map(|name| net.address(name)).collect()
}

/// Lets time pass, and counts the datagrams to these addresses.
fn datagrams_to(net: &mut TestNet, addresses: &[SocketAddr], time: Duration) -> u64 {
    let (count, addresses) = (Rc::new(Cell::new(0)), addresses.to_vec());
    let counter = Rc::clone(&count);
    net.world_mut().tap(move |_, _, to, _| {
        counter.set(counter.get() + u64::from(addresses.contains(&to)));
        Verdict::Pass
    });
    net.run_for(time);
    count.get()
}

fn total(net: &TestNet, names: &[String], of: fn(&Stats) -> u64) -> u64 {
    names.iter().map(|name| of(net.stats(name))).sum()
}

#[test]
fn members_that_started_together_merge_within_seconds() {
    for_seeds(0..6, |seed| {
        let mut net = nine(seed);
        net.run_for(secs(5 * seed));
        net.partition(&[&GROUP]);
        net.run_for(secs(12));
        assert_eq!(net.status_at("n1", "n9"), Some(Status::Failed));
        net.heal();
        net.run_until(TestNet::all_agree, secs(5));
    });
}

/// No pings seek the other side after this long, so the phases of the reconnect timers decide.
#[test]
#[ignore = "heavy"]
fn after_a_long_partition_they_do_not_all_wait_for_the_same_moment() {
    let wait_after = |cut| {
        let mut net = nine(cut);
        net.partition(&[&GROUP]);
        net.run_for(secs(cut));
        net.heal();
        net.run_until(TestNet::all_agree, secs(120))
    };
    let mean = (200..230).step_by(3).map(wait_after).sum::<Duration>() / 10;
    assert!(mean < secs(8), "{mean:?}");
}

#[test]
fn a_lost_group_gets_three_pings_a_second_for_a_limited_time() {
    for (lost, expected) in [(&GROUP[..], 120..240), (&GROUP[..1], 0..1)] {
        let mut net = nine(1);
        let addresses = lose(&mut net, lost);
        // Gossip goes to dead members for 30 s.
        net.run_for(secs(60));
        let pings = datagrams_to(&mut net, &addresses, secs(60));
        assert!(expected.contains(&pings), "{pings} datagrams in a minute to {lost:?}");
        net.run_for(secs(35));
        assert_eq!(datagrams_to(&mut net, &addresses, secs(30)), 0);
    }
}

#[test]
fn if_only_udp_comes_back_the_answers_cause_few_dials() {
    let mut net = nine(1);
    let names = net.names();
    let addresses = Vec::from_iter(names.iter().map(|name| net.address(name)));
    net.partition(&[&GROUP]);
    net.run_for(secs(20));
    net.heal();
    net.impose(Route::between(&addresses[..5], &addresses[5..]).and_back(), Fault::TcpRejected);
    let regular = |net: &TestNet| total(net, &names, |stats| stats.reconnects);
    let failed = |net: &TestNet| total(net, &names, |stats| stats.push_pulls_failed);
    let before = (failed(&net), regular(&net));
    net.run_for(secs(60));
    let dials = (failed(&net) - before.0) - (regular(&net) - before.1);
    assert!(dials <= 9 * 7, "{dials} in a minute");
}

#[test]
fn a_successor_at_the_address_gets_no_pings_for_its_predecessor() {
    let mut net = nine(1);
    let addresses = lose(&mut net, &GROUP);
    net.start_at("successor", addresses[0]);
    net.join("successor", "n1");
    net.run_for(secs(10));
    let before = net.stats("successor").misaddressed_pings;
    net.run_for(secs(60));
    assert_eq!(net.stats("successor").misaddressed_pings, before);
}

/// Its nodes answer the pings, because they have the right names. But they are other processes.
#[test]
fn a_foreign_cluster_with_the_same_names_and_addresses_gets_only_the_regular_reconnects() {
    for_seeds(0..2, |seed| {
        let mut net = nine(seed);
        lose(&mut net, &GROUP);
        let ours = net.names();
        net.run_for(secs(30));
        let reconnects = total(&net, &ours, |stats| stats.reconnects);
        // TCP keeps trying for this long, so attempts from now on may still get through.
        net.run_for(net["n1"].config().swim.stream_timeout);
        net.start("their-seed");
        for name in GROUP {
            net.restart(name);
            net.join(name, "their-seed");
        }
        net.run_for(secs(120));

        let theirs = Vec::from_iter(GROUP.into_iter().chain(["their-seed"]).map(str::to_owned));
        assert!(net.agree(&ours) && net.agree(&theirs), "{net:?}");
        assert_eq!((net.status_at("n1", "n9"), net.status_at("n9", "n1")), (Some(Status::Failed), None));
        let refusals = total(&net, &ours, |stats| stats.foreign_clusters);
        let regular = total(&net, &ours, |stats| stats.reconnects) - reconnects;
        assert!((1..=regular).contains(&refusals), "{refusals} connections, but {regular} regular attempts");
    });
}
