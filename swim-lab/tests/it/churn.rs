//! Tests what it costs when members come and go.

use std::collections::BTreeSet;

use swim_core::Status;
use swim_core::internal::serf::SerfMessage;
use swim_core::wire::codec::Codec;
use swim_core::wire::message::State;
use swim_sim::internal::VERSIONS;
use swim_sim::internal::{Said, StreamSaid};
use swim_sim::{TestNet, for_seeds, ms, secs};

/// Lets `n7` crash or leave, and waits until all others know. Returns how many of them have gossiped it.
fn gossipers_of_departure(net: &mut TestNet, status: Status) -> usize {
    let (address, others) = (net.address("n7"), net.names().into_iter().filter(|name| name != "n7"));
    let others: Vec<String> = others.collect();
    net.record();
    if status == Status::Left {
        net.leave("n7");
    } else {
        net.crash("n7");
    }
    let knows = |net: &TestNet, name: &String| net.status_at(name, "n7") == Some(status);
    net.run_until(|net| others.iter().any(|name| knows(net, name)), secs(10));
    net.run_until(|net| others.iter().all(|name| knows(net, name)), secs(2));
    net.run_for(secs(5));
    let is_news = |said: &Said| matches!(said, Said::Dead { node, .. } if node == "n7");
    let packets = net.packets().into_iter().filter(|packet| packet.from != address && packet.to != address);
    packets.filter(|packet| packet.said.iter().any(is_news)).map(|packet| packet.from).collect::<BTreeSet<_>>().len()
}

#[test]
#[ignore = "heavy"]
fn a_departure_that_the_tree_takes_to_all_is_gossiped_by_few() {
    for_seeds(0..3, |seed| {
        for status in [Status::Failed, Status::Left] {
            let gossipers = gossipers_of_departure(&mut TestNet::lan(30, seed).converged(), status);
            assert!(gossipers <= 5, "{status:?}: {gossipers}");
        }
    });
}

#[test]
#[ignore = "heavy"]
fn one_member_outside_the_tree_makes_all_gossip_a_departure() {
    for status in [Status::Failed, Status::Left] {
        let net = TestNet::tuned(30, 1, |config| config.swim.baseline.gossip_only = config.name.as_bytes() == b"n20");
        let gossipers = gossipers_of_departure(&mut net.converged(), status);
        assert!(gossipers >= 25, "{status:?}: {gossipers}");
    }
}

#[test]
#[ignore = "heavy"]
fn a_death_reaches_all_although_a_third_of_the_packets_are_lost() {
    for_seeds(0..3, |seed| {
        let mut net = TestNet::lan(40, seed).converged();
        net.set_loss(0.33);
        let gossipers = gossipers_of_departure(&mut net, Status::Failed);
        assert!(gossipers <= 20, "{gossipers}");
    });
}

/// The notice of its death waits in its socket, so it need not find out by a reconciliation.
#[test]
#[ignore = "heavy"]
fn a_member_that_was_declared_dead_in_a_pause_refutes_as_it_wakes() {
    for_seeds(0..3, |seed| {
        let mut net = TestNet::lan(60, seed).converged();
        net.pause("n7", secs(8));
        net.run_for(ms(7990));
        assert_eq!(net.status_at("n1", "n7"), Some(Status::Failed));
        net.run_until(TestNet::all_agree, ms(40));
    });
}

/// Starts a member, lets it join through `n1`, and returns the bytes that it has received for that.
fn join(net: &mut TestNet, name: &str) -> u64 {
    net.start(name);
    net.join(name, "n1");
    net.run_for(ms(200));
    net.stats(name).stream_bytes_received
}

#[test]
#[ignore = "heavy"]
fn a_join_after_much_churn_is_at_most_twice_as_long_as_without() {
    let mut net = TestNet::lan(30, 1).converged();
    let before = join(&mut net, "first");
    for round in 0..40 {
        let names: Vec<_> = (0..5_u64).map(|n| format!("{:x}", (round * 5 + n + 1) * 0x9e37_79b9 % 0xfffff)).collect();
        names.iter().for_each(|name| _ = join(&mut net, name));
        names[..3].iter().for_each(|name| _ = net.leave(name));
        net.run_for(secs(2));
        names.iter().for_each(|name| net.crash(name));
    }
    net.run_for(secs(120));
    let summary = net["n1"].summary();
    assert_eq!((summary.left, summary.failed), (120, 80));
    let after = join(&mut net, "last");
    assert!(after <= 2 * before, "{after} bytes, and {before} before");
}

/// The asker may have missed a leave however old it is, and must learn that it was a member itself.
#[test]
fn an_answer_has_the_departed_that_the_asker_lists_and_the_latest_leaves() {
    for codec in [Codec::Native, Codec::Serf] {
        let mut net = TestNet::bench_with(1, move |config| config.wire.codec = codec);
        let (herald, asker) = (net.member("herald"), net.member("asker"));
        net.tell(&herald, "n1", herald.dead("asker", 1));
        for n in 0..100 {
            let (name, address) = (format!("m{n}"), net.fresh_address());
            let alive =
                Said::Alive { incarnation: 1, node: name.clone(), address, meta: vec![], versions: Some(VERSIONS) };
            net.tell_all(&herald, "n1", &[alive, herald.dead(&name, 1)]);
            if n < 90 {
                net.tell(&herald, "n1", herald.leave_intent(&name, 10 + n));
            }
        }
        let user_state = asker.serf_state(1, &[("asker", 1), ("m3", 1), ("m95", 1)], &[]);
        let entries = vec![asker.entry(1, State::Alive)];
        net.dial(&asker, "n1", &StreamSaid::PushPull { join: true, entries, user_state });
        net.run_for(ms(20));

        let Some((_, StreamSaid::PushPull { user_state, .. })) = asker.stream_messages().pop() else { panic!() };
        let Ok(SerfMessage::PushPull(answer)) = codec.decode_serf(&user_state) else { panic!() };
        let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
        let left: BTreeSet<_> = answer.left.map(text).collect();
        let others: BTreeSet<_> = answer.statuses.map(|(name, _)| text(name)).filter(|n| !left.contains(n)).collect();
        let (first_left, failed) = if codec == Codec::Native { (58, 95..96) } else { (0, 90..100) };
        assert_eq!(left, (first_left..90).chain([3]).map(|n| format!("m{n}")).collect());
        assert_eq!(
            others,
            failed.map(|n| format!("m{n}")).chain(["n1", "herald", "asker"].map(String::from)).collect()
        );
        assert_eq!(net.stats("n1").state_over_limit, 0);
    }
}
