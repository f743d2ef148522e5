//! Tests queries that are sent only to the members that they name: `docs/protocol/serf.md` section 10.8.

use core::assert_matches;
use core::time::Duration;

use swim_core::{Codec, CommandId, Event, Query, Reply, Transport};
use swim_sim::network::{Fault, Route};
use swim_sim::rng::Rng;
use swim_sim::{Latency, TestNet, ms, secs};

use crate::queries::cluster;

const SEED: u64 = 1;
const STEP: Duration = Duration::from_micros(100);

fn ask(net: &mut TestNet, from: &str, to: &[&str]) -> CommandId {
    ask_for(net, from, to, None)
}

fn ask_for(net: &mut TestNet, from: &str, to: &[&str], timeout: Option<Duration>) -> CommandId {
    let names = Vec::from_iter(to.iter().map(|name| name.as_bytes()));
    net.query(from, Query { name: b"get", filter_nodes: &names, timeout, ..Query::default() })
}

fn answers(net: &TestNet, asker: &str, query: CommandId) -> usize {
    net.replies(asker, query).iter().filter(|(_, reply)| matches!(reply, Reply::Response { .. })).count()
}

/// Asks one member, and returns how long its answer took.
fn request(net: &mut TestNet, from: &str, to: &str) -> Duration {
    let (start, query) = (net.now(), ask(net, from, &[to]));
    while answers(net, from, query) == 0 {
        assert!(net.now() - start < secs(3), "{to} has not answered {from}");
        net.run_for(STEP);
    }
    net.now() - start
}

/// The last query that the application of `name` has received.
fn last_query(net: &TestNet, name: &str) -> swim_core::QueryId {
    let mut newest_first = net.events(name).iter().rev();
    let id = newest_first.find_map(|(_, event)| if let Event::Query { id, .. } = event { Some(*id) } else { None });
    id.expect("a query has arrived")
}

#[test]
fn a_request_costs_a_few_packets_and_one_round_trip() {
    let mut net = cluster(40, SEED, Codec::Native);
    net.set_latency(Latency::Constant(STEP * 2));
    net.run_for(secs(60));
    let before = net.world().datagrams_sent();
    let time = (0..200).map(|_| request(&mut net, "n1", "n2")).sum::<Duration>() / 200;
    let packets = (net.world().datagrams_sent() - before) / 200;
    assert!(packets <= 4 && time <= STEP * 6, "{packets} packets, {time:?}");
}

/// On such a short path, the window of the tree fills up before a delayed ack leaves.
#[test]
fn consecutive_requests_do_not_wait_for_delayed_acks() {
    let mut net = cluster(3, SEED, Codec::Native);
    net.set_latency(Latency::Constant(STEP / 4));
    let slowest = (0..200).map(|_| request(&mut net, "n1", "n2")).max();
    assert_eq!(slowest, Some(STEP));
}

/// If the pair advanced its clock, it would take the queries of the others for old ones.
#[test]
fn a_busy_pair_costs_the_others_no_answer() {
    let mut net = cluster(12, SEED, Codec::Native);
    let mut others = Vec::new();
    for name in ["n3", "n4", "n5"] {
        for _ in 0..600 {
            ask(&mut net, "n1", &["n2"]);
            net.run_for(STEP * 5);
        }
        others.push((name, ask(&mut net, name, &["n2"]), ask(&mut net, name, &[])));
    }
    net.run_for(secs(1));
    for (name, one, all) in others {
        assert_eq!((answers(&net, name, one), answers(&net, name, all)), (1, 12), "{name}");
    }
}

#[test]
fn quick_requests_do_not_end_a_slow_one() {
    let mut net = TestNet::lan(3, SEED).converged();
    net.answer_queries("n2");
    let slow = ask_for(&mut net, "n1", &["n3"], Some(secs(60)));
    for _ in 0..5000 {
        ask(&mut net, "n1", &["n2"]);
        net.run_for(STEP * 2);
    }
    let id = last_query(&net, "n3");
    net.on("n3", |node, now| node.respond(now, id, b"done")).unwrap();
    net.run_for(secs(1));
    assert_eq!(answers(&net, "n1", slow), 1);
    assert_eq!([net.stats("n1").queries_over_limit, net.stats("n2").queries_over_limit], [0, 0]);
}

#[test]
fn a_late_answer_does_not_fit_the_next_query() {
    let mut net = TestNet::lan(3, SEED).converged();
    net.set_latency(Latency::Constant(ms(20)));
    net.answer_queries("n2");
    ask_for(&mut net, "n1", &["n3"], Some(secs(60)));
    ask_for(&mut net, "n1", &["n2"], Some(ms(30)));
    net.run_for(ms(35));
    let next = ask(&mut net, "n1", &["n3"]);
    net.run_for(secs(1));
    assert_eq!((answers(&net, "n1", next), net.stats("n1").query_responses_unmatched), (0, 1));
}

#[test]
fn only_a_query_to_a_few_live_members_is_not_broadcast() {
    let all = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8", "n9"];
    let mut net = cluster(12, SEED, Codec::Native);
    net.crash("n11");
    net.run_for(secs(30));
    for (names, answered, is_broadcast) in [
        (&all[..8], 8, false),
        (&all[..], 9, true),
        (&["n1"], 1, false),
        (&["n2", "n2"], 1, false),
        (&["n2", "n11"], 1, true),
        (&["n2", "unknown"], 1, true),
    ] {
        let before = net.stats("n12").queries;
        let query = ask(&mut net, "n1", names);
        net.run_for(secs(1));
        assert_eq!(answers(&net, "n1", query), answered, "{names:?}");
        assert_eq!(net.stats("n12").queries - before, u64::from(is_broadcast), "{names:?}");
    }
}

#[test]
fn each_query_of_a_burst_arrives_once_despite_loss_and_copies() {
    for (transport, members) in [(Transport::Udp, 6), (Transport::Tcp, 36)] {
        let mut net = TestNet::tuned(members, SEED, move |config| config.transport = transport).converged();
        net.names().iter().for_each(|name| net.answer_queries(name));
        net.set_loss(0.1);
        net.set_duplication(0.2);
        let queries = Vec::from_iter((0..200).map(|_| ask_for(&mut net, "n1", &["n2", "n3"], Some(secs(10)))));
        net.run_for(secs(10));
        assert_eq!(["n2", "n3", "n4"].map(|name| net.queries(name, "get")), [200, 200, 0], "{transport:?}");
        assert!(queries.iter().all(|query| answers(&net, "n1", *query) == 2), "{transport:?}");
    }
}

#[test]
fn a_relay_takes_a_query_around_a_cut() {
    let mut net = cluster(6, SEED, Codec::Native);
    net.cut(net.address("n1"), net.address("n2"));
    for _ in 0..5 {
        request(&mut net, "n1", "n2");
    }
    net.run_for(secs(5));
    assert_eq!(net.queries("n2", "get"), 5);
}

/// The query takes the direct way, whereas events and values go along the tree.
#[test]
fn a_query_stays_behind_events_and_values() {
    for loss in [0.0, 0.1] {
        let mut net = cluster(40, SEED, Codec::Native);
        net.set_loss(loss);
        for round in 0..40_u8 {
            let to = format!("n{}", 2 + round / 2);
            net.world_mut().forget_events();
            if round % 2 == 0 {
                net.user_event("n1", "deploy", "");
            } else {
                net.on("n1", |node, now| node.set_value(now, "config", &[round], None)).unwrap();
            }
            assert!(request(&mut net, "n1", &to) < ms(200) || loss > 0.0);
            let events = net.events(&to);
            assert_matches!(events, [_, (_, Event::Query { .. })]);
            net.run_for(secs(1));
        }
    }
}

#[test]
fn a_new_process_waits_for_nothing_from_before_its_join() {
    for age in [secs(1), secs(2 * 3600)] {
        let mut net = cluster(3, SEED, Codec::Native);
        net.user_event("n1", "deploy", "");
        net.on("n1", |node, now| node.set_value(now, "short", b"lived", Some(ms(100)))).unwrap();
        net.on("n1", |node, now| node.set_value(now, "config", b"old", None)).unwrap();
        net.on("n1", |node, now| node.remove_value(now, "config")).unwrap();
        net.run_for(age);
        net.crash("n2");
        net.restart("n2");
        net.start("new");
        for name in ["n2", "new"] {
            net.answer_queries(name);
            net.join(name, "n3");
            net.run_for(secs(1));
            let took = request(&mut net, "n1", name);
            assert!(took < ms(100), "{name} after {age:?}: {took:?}");
        }
    }
}

/// If an event does not arrive, one query waits for a quarter of its timeout, and the next query does not wait.
#[test]
fn queries_wait_once_for_a_gap() {
    for (timeout, first_wait) in [(secs(2), ms(500)), (secs(60), secs(1))] {
        let mut net = cluster(4, SEED, Codec::Native);
        net.impose(Route::towards(net.address("n2")), Fault::BlackHole(300));
        let mut rng = Rng::new(SEED);
        let payload: String = (0..450).map(|_| char::from(b' ' + rng.below(90) as u8)).collect();
        net.user_event("n1", "long", &payload);

        for (count, wait) in [(1, first_wait), (2, ms(0))] {
            ask_for(&mut net, "n1", &["n2"], Some(timeout));
            let took = net.run_until(|net| net.queries("n2", "get") == count, secs(2));
            assert!((wait..wait + ms(50)).contains(&took), "{took:?}");
        }
    }
}
