//! Tests nodes that adopt the wire format of the first member that they meet (`docs/protocol/membership.md` 4).

use core::time::Duration;

use swim_core::node::input::{CommandError, Reply};
use swim_core::wire::codec::Codec;
use swim_core::wire::{self, keyring::Key};
use swim_core::{Admission, Candidate, Refusal};
use swim_sim::{TestNet, secs};

const SEED: u64 = 1;

/// Nodes whose names begin with `s` use Serf's wire format, those with `m` the native one, and all others adopt the
/// format of the first member that they meet. Nodes whose names begin with `x` have a key that the others do not have.
fn net(sealed: bool) -> TestNet {
    TestNet::tuned(0, SEED, move |config| {
        match config.name.as_bytes() {
            [b's', ..] => config.wire = wire::Config::serf(),
            [b'm', ..] => config.wire = wire::Config::native(),
            _ => config.adopt_wire = true,
        }
        config.serf.snapshot = true;
        let has_own_key = config.name.as_bytes().starts_with(b"x");
        if sealed || has_own_key {
            let key = Key::new(&[if has_own_key { 8 } else { 7 }; 32]).expect("32 bytes are a key");
            config.wire.keyring.add(key).expect("there is room for the first");
        }
    })
}

fn codec(net: &TestNet, name: &str) -> Codec {
    net[name].config().wire.codec
}

#[test]
#[ignore = "heavy"]
fn a_joining_node_takes_over_the_format_of_the_seed() {
    for sealed in [false, true] {
        for (seed, expected) in [("s1", Codec::Serf), ("m1", Codec::Native), ("c", Codec::Native)] {
            let mut net = net(sealed);
            net.start(seed);
            net.start("a");
            net.start("b");
            let joins = [net.join("a", seed), net.join("b", seed)];
            net.run_until(TestNet::all_agree, secs(1));
            assert_eq!((codec(&net, "a"), codec(&net, "b")), (expected, expected), "{seed}, sealed: {sealed}");
            for (name, join) in ["a", "b"].into_iter().zip(joins) {
                assert_eq!(net.replies(name, join).last().map(|(_, reply)| reply.clone()), Some(Reply::Done(Ok(()))));
            }
            // User events and tag changes spread in the wire format that `a` and `b` have adopted.
            net.user_event("a", "deploy", "1");
            net.set_tag("b", "role", "web");
            net.run_for(secs(5));
            for name in [seed, "a", "b"] {
                assert_eq!(net.user_events(name).len(), 1, "{seed}: {name}");
                assert_eq!(
                    net[name].member(b"b").expect("b is a member").tags().get("role"),
                    Some("web"),
                    "{seed}: {name}"
                );
            }
            net.run_for(secs(120));
            assert!(net.all_agree(), "{net:?}");
        }
    }
}

/// A lone node adopts the wire format of the first node that joins it. It does so immediately: the newcomer's first
/// attempt to join succeeds.
#[test]
fn a_lone_node_takes_over_the_format_of_the_first_that_comes() {
    for sealed in [false, true] {
        for (newcomer, expected) in [("s1", Codec::Serf), ("m1", Codec::Native)] {
            let mut net = net(sealed);
            net.start("a");
            net.run_for(secs(20));
            net.start(newcomer);
            let join = net.join(newcomer, "a");
            net.run_until(TestNet::all_agree, Duration::from_millis(500));
            assert_eq!(codec(&net, "a"), expected);
            assert_eq!(net.replies(newcomer, join).last().map(|(_, reply)| reply.clone()), Some(Reply::Done(Ok(()))));
            // From now on, `a` keeps this format, so a node with the other format cannot join it.
            let other = if newcomer == "s1" { "m2" } else { "s2" };
            net.start(other);
            net.join(other, "a");
            net.run_for(secs(10));
            assert_eq!(codec(&net, "a"), expected);
            assert!(net["a"].member(other.as_bytes()).is_none());
        }
    }
}

/// A node does not yet adopt a wire format if no node runs at the address of its seed, or if a join fails because the
/// two nodes have different keys.
#[test]
fn only_an_answer_decides() {
    let mut net = net(true);
    net.start("a");
    let nobody = net.fresh_address();
    net.join_at("a", &[nobody]);
    net.start("x1");
    net.join("a", "x1");
    net.join("x1", "a");
    net.run_for(secs(20));
    assert_eq!(codec(&net, "a"), Codec::Native);
    net.start("s1");
    net.join("a", "s1");
    net.run_until(|net| net.agree(&["a".to_owned(), "s1".to_owned()]), secs(1));
    assert_eq!(codec(&net, "a"), Codec::Serf);
}

/// If a node learns of a member by gossip before it has joined any node, it keeps its wire format from then on.
#[test]
fn a_node_that_knows_a_member_keeps_its_format() {
    let mut net = net(false);
    net.start("a");
    let stranger = net.puppet("m9");
    net.tell(&stranger, "a", stranger.alive(1));
    assert!(net["a"].member(b"m9").is_some());
    net.start("s1");
    net.join("s1", "a");
    net.run_for(secs(60));
    assert_eq!(codec(&net, "a"), Codec::Native);
    assert!(net["a"].member(b"s1").is_none());
}

/// `s1` and `s2` look for the failed `s3` at its old address, and find the new node `a` there. This does not make `a`
/// adopt their wire format.
#[test]
#[ignore = "heavy"]
fn a_search_for_lost_members_decides_nothing() {
    let mut net = net(false);
    for name in ["s1", "s2", "s3"] {
        net.start(name);
        net.join(name, "s1");
    }
    net.run_until(TestNet::all_agree, secs(10));
    let address = net.address("s3");
    net.crash("s3");
    // Members gossip to the address of a dead member for 30 seconds. Wait until this is over.
    net.run_for(secs(120));
    net.start_at("a", address);
    net.run_for(secs(3600));
    assert_eq!(codec(&net, "a"), Codec::Native);
    assert!(net["a"].member(b"s1").is_none());
}

/// If the address of a seed is the node's own, the node neither adopts a wire format nor gets a cluster identity.
#[test]
fn a_node_that_reaches_itself_is_as_before() {
    let mut net = net(false);
    net.start("a");
    let join = net.join("a", "a");
    net.run_for(secs(1));
    let reply = net.replies("a", join).last().map(|(_, reply)| reply.clone());
    assert_eq!(reply, Some(Reply::Done(Err(CommandError::NoSeed))));
    net.start("s1");
    net.join("a", "s1");
    net.run_until(TestNet::all_agree, secs(1));
    assert_eq!(codec(&net, "a"), Codec::Serf);
}

/// A seed answers, but the join fails, because the joining node admits nobody whose name begins with `m`. So the
/// joining node does not adopt the seed's wire format, and can still adopt that of another node.
#[test]
fn a_failed_join_decides_nothing() {
    let admit = |candidate: &Candidate<'_>| if candidate.name[0] == b'm' { Err(Refusal("native")) } else { Ok(()) };
    let mut net = TestNet::tuned(0, SEED, move |config| match config.name.as_bytes() {
        b"a" => (config.adopt_wire, config.admission) = (true, Some(Admission { name: "not-native", admit })),
        b"s1" => config.wire = wire::Config::serf(),
        _ => {}
    });
    net.start("m1");
    net.start("a");
    let join = net.join("a", "m1");
    net.run_for(secs(1));
    let reply = net.replies("a", join).last().map(|(_, reply)| reply.clone());
    assert_eq!(reply, Some(Reply::Done(Err(CommandError::NoSeed))));
    net.start("s1");
    net.join("a", "s1");
    net.run_until(|net| net.agree(&["a".to_owned(), "s1".to_owned()]), secs(1));
    assert_eq!(codec(&net, "a"), Codec::Serf);
}

/// Nodes that have only guessed the native format follow a seed that answers later in Serf's. They do not if one of
/// their members has a fixed format, or has published a value.
#[test]
fn a_late_seed_on_serfs_wire_is_followed() {
    for (second, expected) in [("b", Codec::Serf), ("m1", Codec::Native), ("v", Codec::Native)] {
        let mut net = net(false);
        let late = net.fresh_address();
        let names = ["a", second, "c"];
        names.iter().for_each(|name| _ = net.start(name));
        let seeds = [net.address("a"), net.address(second), late];
        names.iter().for_each(|name| net.set_seeds_at(name, &seeds));
        net.run_until(TestNet::all_agree, secs(10));
        if second == "v" {
            net.on(second, |node, now| node.set_value(now, "k", b"v", None)).unwrap();
        }
        net.start_at("s1", late);
        net.run_for(secs(120));
        assert_eq!(names.map(|name| codec(&net, name)), [expected; 3]);
        assert_eq!(net.all_agree(), expected == Codec::Serf, "{net:?}");
    }
}
