//! Tests queries in whole clusters: `docs/protocol/serf.md` section 10.

use std::collections::BTreeSet;

use swim_core::Query;
use swim_core::ids::CommandId;
use swim_core::internal::serf::{flag, kind};
use swim_core::node::input::Reply;
use swim_core::wire;
use swim_core::wire::codec::Codec;
use swim_sim::internal::Said;
use swim_sim::{Latency, TestNet, ms, secs};

const SEED: u64 = 100;
const CODECS: [Codec; 2] = [Codec::Native, Codec::Serf];

/// A cluster in which every application answers queries with the name of its node.
pub(crate) fn cluster(n: usize, seed: u64, codec: Codec) -> TestNet {
    let tuned = TestNet::tuned(n, seed, move |config| {
        if codec == Codec::Serf {
            config.wire = wire::Config::serf();
        }
    });
    let mut net = tuned.converged();
    for name in net.names() {
        net.answer_queries(&name);
    }
    net
}

/// Returns the members that have acked a query, the members that have answered it, and whether the query is over.
/// Checks that no member has acked or answered twice, and that the answers are correct.
pub(crate) fn outcome(net: &TestNet, asker: &str, command: CommandId) -> (BTreeSet<String>, BTreeSet<String>, bool) {
    let (mut acked, mut answered, mut over) = (BTreeSet::new(), BTreeSet::new(), false);
    for (_, reply) in net.replies(asker, command) {
        assert!(!over, "nothing comes afterwards: {reply:?}");
        match reply {
            Reply::Ack { from } => assert!(acked.insert(from.to_string()), "{from} acks twice"),
            Reply::Response { from, payload } => {
                assert_eq!(*payload, *from.as_bytes(), "each answers with its name");
                assert!(answered.insert(from.to_string()), "{from} answers twice");
            }
            Reply::Done(result) => {
                assert_eq!(result, Ok(()));
                over = true;
            }
            other @ (Reply::SeedReached(_)
            | Reply::SeedFailed(..)
            | Reply::Pong(_)
            | Reply::Members(_)
            | Reply::Key { .. }
            | _) => panic!("{other:?}"),
        }
    }
    (acked, answered, over)
}

/// A query with the default settings goes to a thousand members. All of them, including the sender, ack and answer in
/// time, and no limit is exceeded (docs/protocol/serf.md 10.1).
#[test]
#[ignore = "experiment"]
fn a_thousand_answer_in_time() {
    const N: usize = 1000;
    let mut net = TestNet::tuned(N, SEED, |config| config.swim.probe_interval = secs(0)).acquainted();
    net.world_mut().forget_events();
    for name in net.names() {
        net.answer_queries(&name);
    }
    let command = net.query("n500", Query { name: b"load", request_ack: true, ..Query::default() });
    // The default timeout is 12.8 s: 16 gossip intervals of 200 ms, times ⌈log10(1001)⌉ = 4.
    net.run_for(ms(12_799));
    let (acked, answered, over) = outcome(&net, "n500", command);
    assert_eq!((acked.len(), answered.len(), over), (N, N, false));
    net.run_for(ms(1));
    assert!(outcome(&net, "n500", command).2, "the default timeout");
    let stats = net.stats("n500");
    assert_eq!((stats.query_acks, stats.query_responses), (N as u64, N as u64));
    let refused = stats.query_responses_over_limit + stats.query_responses_unmatched + stats.query_duplicate_responses;
    assert_eq!(refused, 0);
    for name in net.names() {
        let stats = net.stats(&name);
        assert_eq!(stats.user_messages_over_limit + stats.queries_over_limit + stats.events_dropped, 0, "{name}");
        assert_eq!(net.queries(&name, "load"), 1, "{name}");
    }
}

/// Queries that repeat a tag filter are not limited by the budget for compiling regular expressions.
#[test]
fn a_stream_of_queries_with_a_tag_filter_is_acknowledged() {
    let tagged = TestNet::tuned(3, SEED, |config| {
        if config.name == "n1" {
            config.tags.insert("role", "web");
        }
    });
    let mut net = tagged.converged();
    let query = Query { name: b"load", filter_tags: &[("role", "^web$")], request_ack: true, ..Query::default() };
    let commands = Vec::from_iter((0..500).map(|_| {
        net.run_for(ms(1));
        net.query("n2", query)
    }));
    net.run_for(secs(1));
    for command in commands {
        assert_eq!(Vec::from_iter(outcome(&net, "n2", command).0), ["n1"]);
    }
}

/// No application gets a query twice, and the sender counts no answer twice, even though the network loses a tenth of
/// the packets, duplicates half of them, and reorders them (docs/protocol/serf.md 10.1, 10.2).
#[test]
fn a_query_is_heard_and_counted_once() {
    for codec in CODECS {
        let mut net = cluster(20, SEED, codec);
        net.set_loss(0.1);
        net.set_duplication(0.5);
        net.set_latency(Latency::Uniform(ms(1), ms(150)));
        for round in 0..5 {
            let query = Query { name: b"load", request_ack: true, relay_factor: 2, ..Query::default() };
            let command = net.query(&format!("n{}", 1 + round * 4), query);
            net.run_for(secs(7));
            let (acked, answered, over) = outcome(&net, &format!("n{}", 1 + round * 4), command);
            assert!(over);
            assert!(acked.len() >= 18 && answered.len() >= 18, "{acked:?} {answered:?} {codec:?}");
        }
        for name in net.names() {
            assert_eq!(net.stats(&name).queries as usize, net.queries(&name, "load"), "{name}");
            assert!(net.queries(&name, "load") <= 5, "{name}");
        }
        let heard: usize = net.names().iter().map(|name| net.queries(name, "load")).sum();
        assert!(heard >= 98, "gossip misses few members: {heard} of 100");
    }
}

/// The fraction of answers that arrive if 30 % of all packets are lost, and each answer is also sent through
/// `relay_factor` other members (relays).
fn share_answered(codec: Codec, relay_factor: u8) -> f64 {
    const N: usize = 20;
    const ROUNDS: usize = 8;
    let (mut answered, mut asked) = (0, 0);
    for seed in SEED..SEED + 5 {
        let mut net = cluster(N, seed, codec);
        for round in 0..ROUNDS {
            net.set_loss(0.3);
            let asker = format!("n{}", 1 + round * 2);
            let command = net.query(&asker, Query { name: b"load", relay_factor, ..Query::default() });
            net.run_for(secs(7));
            let (_, names, over) = outcome(&net, &asker, command);
            assert!(over);
            asked += N - 1;
            answered += names.len() - 1; // without the sender itself
            net.set_loss(0.0);
            net.run_until(TestNet::all_agree, secs(60));
        }
    }
    answered as f64 / asked as f64
}

/// With 30 % loss, an answer that is sent once arrives with probability 0.7. A copy through a relay takes two packets,
/// and arrives with probability 0.7². So if the answer is also sent through three relays, at least one of the four
/// copies arrives with probability 1 - 0.3 · (1 - 0.7²)³ = 0.96. The test measures the fraction of 760 answers that
/// arrive, without relays and with three. The standard deviation of this fraction is 1.7 % without relays and 0.7 %
/// with three. Each bound in the test is at least five standard deviations away from the expected fraction
/// (docs/protocol/serf.md 10.4). With the native wire format, answers are repeated, so they arrive either way.
#[test]
#[ignore = "slow"]
fn relays_help_answers_through_loss() {
    for codec in CODECS {
        let (straight, relayed) = (share_answered(codec, 0), share_answered(codec, 3));
        let expected = if codec == Codec::Serf { 0.61..=0.79 } else { 0.99..=1.0 };
        assert!(expected.contains(&straight), "{straight} straight, {codec:?}");
        assert!(relayed > 0.92, "{relayed} with relays, {codec:?}");
    }
}

/// Only members that match a query's filters for names and tags answer it, but the others pass the query on. When a
/// member changes its tags, the filters immediately apply to the new ones (docs/protocol/serf.md 3, query filters; 4,
/// last paragraph).
#[test]
fn only_those_meant_answer() {
    type Names = &'static [&'static [u8]];
    type Tags = &'static [(&'static str, &'static str)];
    #[rustfmt::skip]
    let table: [(Names, Tags, &[&str]); 9] = [
        // The query's filters for names and for tags, and the members that answer:
        // names              tags                                     answers
        (&[],                 &[],                                     &["n1", "n2", "n3", "n4", "n5", "n6"]),
        (&[b"n2", b"n5", b"nobody"], &[],                              &["n2", "n5"]),
        (&[b"N2"],            &[],                                     &[]),
        (&[],                 &[("role", "web")],                      &["n1", "n2", "n3"]), // not anchored
        (&[],                 &[("role", "^web$")],                    &["n1", "n2"]),
        (&[],                 &[("role", "^(web|db)$"), ("zone", "b")], &["n2", "n4"]),
        (&[b"n1", b"n4"],     &[("role", "db")],                       &["n4"]),
        (&[],                 &[("role", "^$")],                       &["n5", "n6"]), // a missing tag counts as empty
        (&[],                 &[("role", "(")],                        &[]),
    ];
    for codec in CODECS {
        let mut net = cluster(6, SEED, codec);
        let roles = [("n1", "web"), ("n2", "web"), ("n3", "webmail"), ("n4", "db"), ("n5", "")];
        for (name, role) in roles {
            net.set_tag(name, "role", role);
        }
        for name in ["n2", "n4", "n6"] {
            net.set_tag(name, "zone", "b");
        }
        for (names, tags, who) in table {
            let query =
                Query { name: b"who", filter_nodes: names, filter_tags: tags, request_ack: true, ..Query::default() };
            // `n6` sends the query, even if the filters exclude `n6` itself.
            let command = net.query("n6", query);
            net.run_for(ms(3300));
            let (acked, answered, over) = outcome(&net, "n6", command);
            let who: BTreeSet<String> = who.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!((acked, answered, over), (who.clone(), who, true), "{names:?} {tags:?} {codec:?}");
        }
        for name in net.names() {
            // With the native protocol, the query to `n1` and `n4` is sent only to them.
            let unheard = usize::from(codec == Codec::Native && name != "n1" && name != "n4");
            // The query to `n2`, `n5` and `nobody` is broadcast, so its receivers ask whether `n6` still waits.
            let asked = if codec == Codec::Native && name == "n6" { 2 } else { 0 };
            let heard = (table.len() - unheard + asked) as u64;
            assert_eq!(net.stats(&name).queries, heard, "{name} has heard the other queries");
        }
    }
}

/// A query with the flag `NO_BROADCAST` reaches only the members to which it is sent directly. Without the flag, the
/// query reaches all members (docs/protocol/serf.md 3, flags; 10.2).
#[test]
fn a_query_may_be_for_one_only() {
    for codec in CODECS {
        let mut net = cluster(5, SEED, codec);
        let y = net.puppet("y");
        let queries = |said: &Said| matches!(said, Said::User(bytes) if bytes[0] == kind::QUERY);
        for (flags, heard) in [(flag::NO_BROADCAST | flag::ACK, 1), (flag::ACK, 5)] {
            y.forget();
            net.record();
            let news = net.stats("n1").news_packets;
            let name = format!("flags {flags}");
            net.tell(&y, "n1", y.query(&name, 9, flags, flags));
            net.run_for(secs(5));
            let told: usize = net.names().iter().map(|node| net.queries(node, &name)).sum();
            assert_eq!(told, heard, "{codec:?}");
            let gossiped = net.packets_from("n1").iter().flat_map(|packet| &packet.said).any(queries);
            let passed_on = gossiped || net.stats("n1").news_packets > news;
            assert_eq!(passed_on, heard > 1, "{codec:?}");
            // Each member that gets the query sends an ack and an answer.
            assert_eq!(y.messages_where(|said| matches!(said, Said::User(_))).len(), 2 * heard, "{codec:?}");
        }
    }
}

/// A node remembers recent queries in a ring buffer. It ignores a query that is too old for the buffer, because it can
/// no longer tell whether it has received this query before (docs/protocol/serf.md 10.2).
#[test]
fn old_queries_are_not_heard_again() {
    for codec in CODECS {
        let mut net = cluster(3, SEED, codec);
        let y = net.puppet("y");
        let first = y.query("first", 9, 1, 0);
        net.tell(&y, "n1", first.clone());
        net.run_for(secs(5));
        for time in [10, 521, 522] {
            // After the query with time 10, the ring buffer still contains the first query, so its repetition is
            // ignored. The query with time 521 advances the clock to 522. From then on, the repetition is ignored
            // because its time, 9, is too old: 9 < 522 − 512.
            net.tell(&y, "n2", y.query("more", time, 2, 0));
            net.tell(&y, "n2", first.clone());
            net.run_for(secs(5));
        }
        for name in net.names() {
            assert_eq!((net.queries(&name, "first"), net.queries(&name, "more")), (1, 3), "{name}, {codec:?}");
        }
        assert_eq!(net.stats("n2").queries_old, 2, "{codec:?}");
    }
}

#[test]
fn a_key_is_never_sent_in_clear() {
    let (mut net, key) = (TestNet::lan(2, 1).converged(), core::array::from_fn::<u8, 32, _>(|at| 100 + at as u8));
    net.world_mut().tap(move |_, _, _, bytes| {
        assert!(bytes.windows(key.len()).all(|window| window != key));
        swim_sim::world::Verdict::Pass
    });
    let sent = net.stats("n2").queries;
    net.on("n1", |node, now| node.install_key(now, &key)).unwrap();
    net.run_for(secs(5));
    assert_eq!(net.stats("n2").queries, sent + 1, "the other member is still asked");
}
