//! Tests that acks and answers arrive, and that the asker can learn when all have: `docs/protocol/serf.md` 10.6, 10.7.

use core::cell::Cell;
use core::time::Duration;
use std::rc::Rc;

use swim_core::ids::CommandId;
use swim_core::internal::serf::{flag, kind};
use swim_core::wire::codec::Codec;
use swim_core::{Instant, Query, Reply};
use swim_sim::internal::{Puppet, Said, VERSIONS};
use swim_sim::network::{Bandwidth, Fault, Route};
use swim_sim::world::Verdict;
use swim_sim::{TestNet, ms, secs};

use crate::queries::{cluster, outcome};

const SEED: u64 = 410;

fn load() -> Query<'static> {
    Query { name: b"load", request_ack: true, ..Query::default() }
}

/// Lets `n1` send a query, and returns how many members have acked and answered it by its deadline.
fn ask(net: &mut TestNet, query: Query<'_>) -> (usize, usize) {
    let command = net.query("n1", query);
    net.run_for(secs(13));
    let (acked, answered, over) = outcome(net, "n1", command);
    assert!(over);
    (acked.len(), answered.len())
}

/// The numbers of repeats and of responses that were given up, in the whole cluster.
fn overdue(net: &TestNet) -> (u64, u64) {
    let stats: Vec<_> = net.names().iter().map(|name| net.stats(name)).collect();
    let repeated = stats.iter().map(|stats| stats.query_responses_repeated).sum();
    (repeated, stats.iter().map(|stats| stats.query_responses_unconfirmed).sum())
}

/// Every ack and every answer of a large cluster arrives: through a small socket buffer, through loss, and through a
/// slow link.
#[test]
#[ignore = "heavy"]
fn all_of_many_answers_arrive() {
    const N: usize = 200;
    let mut net = TestNet::tuned(N, SEED, |config| config.swim.probe_interval = secs(0)).acquainted();
    for name in net.names() {
        net.answer_queries(&name);
    }
    // The asker reads a packet every 5 µs, and its buffer holds `room` packets.
    let (asker, room) = (net.address("n1"), Rc::new(Cell::new(100)));
    let (limit, mut free_at, read) = (Rc::clone(&room), Instant::ZERO, Duration::from_micros(5));
    net.world_mut().tap(move |now, _, to, _| {
        if to == asker {
            if free_at - now > read * limit.get() {
                return Verdict::Drop;
            }
            free_at = free_at.max(now) + read;
        }
        Verdict::Pass
    });
    assert_eq!(ask(&mut net, load()), (N, N));
    assert_eq!(ask(&mut net, Query { relay_factor: 1, ..load() }), (N, N));
    assert_eq!(overdue(&net), (0, 0), "pacing alone is enough");

    room.set(2);
    assert_eq!(ask(&mut net, load()), (N, N));
    assert!(overdue(&net).0 > 0);

    room.set(100);
    net.set_loss(0.05);
    assert_eq!(ask(&mut net, load()), (N, N));

    net.set_loss(0.0);
    let before = overdue(&net).0;
    net.impose(Route::towards(asker), Fault::SharedLink(Bandwidth { rate: 32_000, queue: 4000 }));
    assert_eq!(ask(&mut net, load()), (N, N));
    assert!(overdue(&net).0 - before < 2 * N as u64 * 6, "the members back off: {:?}", overdue(&net));
    assert_eq!((overdue(&net).1, net.stats("n1").query_responses_unmatched), (0, 0));
}

/// Responses and confirmations pass where datagrams do not: in tunnels, or through relays.
#[test]
fn answers_arrive_without_direct_datagrams() {
    let mut net = cluster(8, SEED, Codec::Native);
    net.impose(Route::towards(net.address("n1")).and_back(), Fault::UdpBlocked);
    net.run_for(secs(60));
    assert_eq!((ask(&mut net, load()), overdue(&net).1), ((8, 8), 0));

    let mut net = cluster(8, SEED, Codec::Native);
    net.cut(net.address("n2"), net.address("n1"));
    net.set_loss(0.1);
    for _ in 0..5 {
        assert_eq!(ask(&mut net, Query { relay_factor: 1, ..load() }), (8, 8));
    }
}

/// A repeat that comes after the end of its query is confirmed, and is not mistaken for a late answer.
#[test]
fn a_repeat_after_the_end_is_confirmed() {
    let mut net = cluster(2, SEED, Codec::Native);
    let (asker, other) = (net.address("n1"), net.address("n2"));
    // The query is slow, so the deadline of `n2` is later than that of `n1`.
    net.world_mut().network_mut().link_mut(asker, other).latency = swim_sim::Latency::Constant(ms(150));
    let command = net.query("n1", Query { timeout: Some(ms(160)), ..load() });
    net.run_for(secs(1));
    assert_eq!(outcome(&net, "n1", command).1.len(), 2);
    let (repeated, given_up) = overdue(&net);
    assert!(repeated > 0 && given_up == 0, "{repeated} {given_up}");
    assert_eq!(net.stats("n1").query_responses_unmatched, 0);
}

/// Only a known member that can confirm gets repeats, and only a few, until the deadline.
#[test]
fn only_members_that_confirm_get_repeats() {
    let mut net = TestNet::bench(SEED);
    let features = net["n1"].local().versions().features;
    let [stranger, old, new] = ["stranger", "old", "new"].map(|name| net.puppet(name));
    for (puppet, features) in [(&old, 0), (&new, features)] {
        let mut versions = VERSIONS;
        versions.features = features;
        net.tell(puppet, "n1", puppet.alive_with(1, b"", Some(versions)));
    }
    let elsewhere = net.fresh_address();
    let namesake = net.puppet_at("new", elsewhere);
    for (id, (puppet, copies)) in (1..).zip([(&stranger, 1..=1), (&old, 1..=1), (&namesake, 1..=1), (&new, 2..=16)]) {
        net.tell(puppet, "n1", puppet.query("load", 1, id, flag::ACK | flag::NO_BROADCAST));
        net.run_for(secs(30));
        assert!(copies.contains(&responses(puppet)), "{} at {}", responses(puppet), puppet.name());
    }
    assert_eq!(overdue(&net), (responses(&new) as u64 - 1, 1));
}

fn responses(puppet: &Puppet) -> usize {
    puppet.messages_where(|said| matches!(said, Said::User(bytes) if bytes[0] == kind::QUERY_RESPONSE)).len()
}

fn track(net: &mut TestNet, query: Query<'_>) -> CommandId {
    let command = net.query("n1", query);
    net.on("n1", |node, now| node.track_answers(now, command));
    command
}

/// The number of replies before the outcome, which must not come twice, and whether that is `AllAnswered`.
fn completion(net: &TestNet, command: CommandId) -> Option<(usize, bool)> {
    let replies = net.replies("n1", command);
    let mut places = (0..replies.len()).filter(|at| [Reply::AllAnswered, Reply::Unanswered].contains(&replies[*at].1));
    places.next().inspect(|_| assert_eq!(places.next(), None)).map(|at| (at, replies[at].1 == Reply::AllAnswered))
}

/// The asker learns that the members that match the filters have acked and answered, long before the deadline.
#[test]
fn the_asker_learns_that_all_have_answered() {
    for codec in [Codec::Native, Codec::Serf] {
        let mut net = cluster(5, SEED, codec);
        net.set_tag("n2", "role", "web");
        net.set_tag("n3", "role", "web");
        net.run_for(secs(5));
        #[rustfmt::skip]
        let table = [
            (load(),                                                                          10),
            (Query { request_ack: false, ..load() },                                          5),
            (Query { filter_nodes: &[b"n2", b"n2", b"nobody"], ..load() },                    2),
            (Query { filter_tags: &[("role", "web")], ..load() },                             4),
            (Query { filter_tags: &[("role", "^$")], ..load() },                              6),
            (Query { filter_nodes: &[b"n1", b"n3"], filter_tags: &[("role", "b")], ..load() }, 2),
            (Query { filter_tags: &[("role", "(")], ..load() },                               0),
        ];
        for (query, replies) in table {
            let command = track(&mut net, query);
            net.run_for(if codec == Codec::Native { ms(20) } else { secs(2) });
            let is_whole = replies > 0 && !query.filter_nodes.contains(&&b"nobody"[..]);
            assert_eq!(completion(&net, command), Some((replies, is_whole)), "{query:?} {codec:?}");
            net.on("n1", |node, now| node.track_answers(now, command));
            net.run_for(secs(4));
            assert_eq!(net.replies("n1", command).len(), replies + 2, "only the end follows");
        }
    }
}

/// The asker waits for a live member that does not answer, but not for one that fails or leaves.
#[test]
fn only_live_members_are_waited_for() {
    let mut net = TestNet::lan(5, SEED).converged();
    for name in ["n1", "n2", "n3"] {
        net.answer_queries(name);
    }
    let unanswered = track(&mut net, load());
    net.run_for(secs(4));
    let command = track(&mut net, Query { timeout: Some(secs(120)), ..load() });
    net.run_for(secs(1));
    net.leave("n4");
    net.run_for(secs(20));
    assert_eq!(completion(&net, command), None);
    net.crash("n5");
    net.run_for(secs(60));
    assert_eq!((completion(&net, unanswered), completion(&net, command)), (None, Some((8, false))));
}
