//! Tests members that come back under their name at another address, and nodes that share a name.

use core::assert_matches;
use core::time::Duration;

use swim_core::node::input::{CommandError, ExchangeError, Reply};
use swim_core::{Event, Status};
use swim_sim::network::{Fault, Route};
use swim_sim::{Latency, TestNet, ms, secs};

const SEED: u64 = 1;

/// After a crash, a container often restarts at another address. With the defaults, all members know the new address
/// within ten seconds, whether or not they have noticed the crash.
#[test]
#[ignore = "heavy"]
fn a_member_is_back_at_another_address_within_ten_seconds() {
    for nodes in [2, 3, 5, 30] {
        for pause in [0, 500, 2_900, 3_100, 5_000, 20_000, 60_000] {
            let mut net = TestNet::lan(nodes, SEED).converged();
            net.power_off("n2");
            net.run_for(Duration::from_millis(pause));
            net.start("n2");
            let join = net.join("n2", "n1");
            let address = net.address("n2");
            let names = net.names();
            let is_back = |net: &TestNet| {
                let sees = |name: &String| net[name].member(b"n2").map(|member| (member.address(), member.status()));
                names.iter().all(|name| sees(name) == Some((address, Status::Alive)))
            };
            let took = net.run_until(is_back, secs(10));
            net.run_for(secs(120));
            let what = format!("{nodes} nodes, {pause} ms, back after {took:?}\n{net:?}");
            assert!(is_back(&net) && net.all_agree(), "{what}");
            assert_eq!(
                net.replies("n2", join).last().map(|(_, reply)| reply.clone()),
                Some(Reply::Done(Ok(()))),
                "{what}"
            );
            let is_lost = |(_, event): &(_, Event)| matches!(event, Event::NameLost { .. } | Event::Conflict { .. });
            assert!(!names.iter().any(|name| net.events(name).iter().any(is_lost)), "{what}");
        }
    }
}

/// A machine is cloned, and the clone joins the cluster of the original. The join fails immediately, and the original
/// stays a member.
#[test]
fn a_clone_is_refused() {
    for others in [0, 1, 2, 5] {
        let mut net = TestNet::lan(1 + others, SEED);
        if others > 0 {
            net = net.converged();
        }
        let original = net.host("n1");
        let address = net.address("n1");
        net.start("n1");
        let before = net.now();
        let join = net.join_at("n1", &[address]);
        net.run_for(secs(1));
        let replies = net.replies("n1", join);
        assert_matches!(replies[..],
                [(_, Reply::SeedFailed(_, ExchangeError::NameTaken(at))), (_, Reply::Done(Err(CommandError::NoSeed)))] if at == address,
            "{others} others: {replies:?}");
        assert!(replies[1].0 - before < Duration::from_millis(100));
        net.run_for(secs(120));
        let world = net.world();
        let lost = |host| world.events(host).iter().any(|(_, event)| matches!(event, Event::NameLost { .. }));
        assert!(!lost(original), "{others} others\n{net:?}");
        for n in 2..=1 + others {
            let seen = net[&*format!("n{n}")].member(b"n1").map(|member| (member.address(), member.status()));
            assert_eq!(seen, Some((address, Status::Alive)), "{others} others");
        }
    }
}

/// A clone is also refused if an answer takes longer than the pause between two pings, which is 250 ms.
#[test]
fn a_distant_clone_is_refused() {
    let mut net = TestNet::wan(3, SEED).converged();
    net.set_latency(Latency::Uniform(ms(150), ms(151)));
    let original = net.address("n1");
    net.start("n1");
    let join = net.join("n1", "n2");
    net.run_for(secs(10));
    let replies = net.replies("n1", join);
    assert_matches!(replies[..], [(_, Reply::SeedFailed(_, ExchangeError::NameTaken(at))), _] if at == original,
        "{replies:?}");
}

#[test]
fn a_clone_is_refused_where_no_datagrams_pass() {
    let mut net = TestNet::lan(3, SEED).converged();
    net.impose(Route::all(), Fault::UdpBlocked);
    let original = net.address("n1");
    net.start("n1");
    let join = net.join("n1", "n2");
    net.run_for(secs(1));
    let replies = net.replies("n1", join);
    assert_matches!(replies[..], [(_, Reply::SeedFailed(_, ExchangeError::NameTaken(at))), _] if at == original,
        "{replies:?}");
}

/// The new instance of a service starts while the old one still runs, and is refused. Once the old one has left, the
/// new one can join, and keeps its name.
#[test]
fn a_refused_node_joins_later() {
    let mut net = TestNet::lan(3, SEED).converged();
    let old = net.host("n1");
    net.start("n1");
    let join = net.join("n1", "n2");
    net.run_for(secs(1));
    assert_eq!(
        net.replies("n1", join).last().map(|(_, reply)| reply.clone()),
        Some(Reply::Done(Err(CommandError::NoSeed)))
    );
    assert!(net["n1"].has_lost_name());
    net.world_mut().leave(old);
    net.run_for(secs(10));
    net.join("n1", "n2");
    net.run_for(secs(2));
    let address = net.address("n1");
    let seen = net["n2"].member(b"n1").map(|member| (member.address(), member.status()));
    assert_eq!(seen, Some((address, Status::Alive)));
    assert!(!net["n1"].has_lost_name());
}

/// A member is cut off, so it cannot object when a new node takes its name. When the network is whole again, one of the
/// two gives way.
#[test]
fn one_of_two_namesakes_gives_way_after_a_partition() {
    for cut in [2, 6, 30] {
        let mut net = TestNet::lan(6, SEED).converged();
        let original = net.host("n5");
        net.partition(&[&["n1", "n5"], &["n2", "n3", "n4", "n6"]]);
        net.start("n5");
        let (impostor, address) = (net.host("n5"), net.address("n5"));
        net.partition(&[&["n1"], &["n2", "n3", "n4", "n6", "n5"]]);
        let old = net.world().address(original);
        for name in ["n2", "n3", "n4", "n6", "n5"] {
            let other = net.address(name);
            net.cut(old, other);
            net.cut(other, old);
        }
        let join = net.join("n5", "n2");
        net.run_for(secs(cut));
        net.heal();
        net.run_for(secs(120));
        let is_refused =
            matches!(net.replies("n5", join)[..], [(_, Reply::SeedFailed(_, ExchangeError::NameTaken(_))), ..]);
        let lost = |host| net.world().events(host).iter().any(|(_, event)| matches!(event, Event::NameLost { .. }));
        let gave_way = [is_refused, lost(original), lost(impostor)];
        assert_eq!(
            gave_way.iter().filter(|gone| **gone).count(),
            1,
            "{cut} s: {gave_way:?}, {old} and {address}\n{net:?}"
        );
    }
}
