//! Tests how members immediately pass events, queries and membership changes on to all others, which they do only with
//! the native wire format. The protocol calls these messages news: see `docs/protocol/broadcast.md`.

use core::cell::RefCell;
use std::rc::Rc;

use swim_core::wire;
use swim_core::{Query, Stats};
use swim_sim::network::Latency;
use swim_sim::world::Verdict;
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 95;

fn cluster(n: usize, seed: u64) -> TestNet {
    TestNet::lan(n, seed).converged()
}

fn total(net: &TestNet, of: impl Fn(&Stats) -> u64) -> u64 {
    net.names().iter().map(|name| of(net.stats(name))).sum()
}

/// Sends `count` events, one every `every` milliseconds. The members in `from` take turns.
fn send_events(net: &mut TestNet, from: &[&str], count: usize, every: u64) {
    for event in 0..count {
        net.user_event(from[event % from.len()], &format!("event {event:4}"), "some payload");
        net.run_for(ms(every));
    }
}

/// Checks that the application of each member received each event exactly once.
fn assert_told_once(net: &TestNet, names: &[&str], count: usize, context: &str) {
    let expected: Vec<String> = (0..count).map(|event| format!("event {event:4}")).collect();
    for name in names {
        let mut told: Vec<String> = net.user_events(name).into_iter().map(|told| told.name).collect();
        told.sort();
        assert_eq!(told, expected, "{name}, {context}");
    }
}

fn as_strs(names: &[String]) -> Vec<&str> {
    names.iter().map(String::as_str).collect()
}

#[test]
#[ignore = "heavy"]
fn members_that_start_together_know_each_other_at_once() {
    for (members, bound) in [(30, ms(50)), (100, ms(50))] {
        for seed in SEED..SEED + 3 {
            let mut net = TestNet::lan(members, seed);
            for name in &net.names()[1..] {
                net.join(name, "n1");
            }
            let took = net.run_until(TestNet::all_agree, secs(30));
            assert!(took <= bound, "{members} members, seed {seed}: {took:?}");
        }
    }
}

/// A member restarts after the others have forgotten it. It announces itself with the same bytes as before its crash.
/// The others do not mistake this for a repetition, and all learn of it immediately.
#[test]
#[ignore = "heavy"]
fn who_comes_back_is_known_at_once() {
    let mut net = cluster(100, SEED);
    for run in 0..3 {
        net.crash("n7");
        net.run_for(secs(60));
        net.restart("n7");
        net.join("n7", "n1");
        let took = net.run_until(TestNet::all_agree, secs(30));
        assert!(took <= ms(100), "run {run}: {took:?}");
    }
}

/// An event reaches all members within milliseconds, and costs each member about one packet and one ack.
#[test]
#[ignore = "heavy"]
fn events_are_everywhere_in_milliseconds_and_cost_little() {
    let mut net = cluster(100, SEED);
    let names = net.names();
    let sent = net.world().datagrams_sent();
    for event in 0..20 {
        net.user_event(&names[event * 5], &format!("event {event:4}"), "some payload");
        net.run_for(ms(10));
        let heard = names.iter().filter(|name| net.stats(name).user_events == event as u64 + 1).count();
        assert_eq!(heard, 100, "event {event}");
    }
    let each = (net.world().datagrams_sent() - sent) as f64 / 2000.0;
    assert!(each < 2.5, "{each} datagrams a member and event");
    assert_told_once(&net, &as_strs(&names), 20, "");
    assert_eq!(total(&net, |stats| stats.news_dropped), 0);
}

#[test]
fn equal_events_of_two_members_are_told_twice() {
    let mut net = cluster(20, SEED);
    for _ in 0..5 {
        net.user_event("n3", "tick", "payload");
        net.user_event("n9", "tick", "payload");
        net.run_for(ms(100));
    }
    for name in net.names() {
        assert_eq!(net.user_events(&name).len(), 10, "{name}");
    }
}

/// With Serf's wire format, a node that hears of a new event gossips it immediately instead of at the next gossip tick.
/// It does so at most once per gossip interval.
#[test]
#[ignore = "slow"]
fn on_serfs_wire_most_members_know_events_at_once() {
    let run = |gossip_only| {
        let mut net = TestNet::tuned(100, SEED, move |config| {
            config.wire = wire::Config::serf();
            config.swim.baseline.gossip_only = gossip_only;
        })
        .converged();
        net.run_for(secs(60));
        let (names, sent) = (net.names(), net.world().datagrams_sent());
        let mut at_once = 0;
        for event in 0..10 {
            net.user_event(&names[event * 5], &format!("event {event:4}"), "some payload");
            net.run_for(ms(10));
            at_once += names.iter().filter(|name| net.stats(name).user_events == event as u64 + 1).count();
            net.run_for(secs(10));
        }
        assert_told_once(&net, &as_strs(&names), 10, "");
        (at_once / 10, net.world().datagrams_sent() - sent)
    };
    let (waiting, hurried) = (run(true), run(false));
    assert!(waiting.0 < 10 && hurried.0 > 85, "{waiting:?}, {hurried:?}");
    assert!(hurried.1 < waiting.1 * 11 / 10, "datagrams: {waiting:?}, {hurried:?}");
}

/// The timeouts for acks follow the measured round trips, even if these suddenly become much longer. So the same
/// settings suit a loopback interface and links between continents.
#[test]
#[ignore = "heavy"]
fn far_members_get_events_as_fast_as_the_network_allows() {
    for one_way in [ms(1), ms(40), ms(150)] {
        let mut net = cluster(50, SEED);
        net.set_latency(Latency::Uniform(one_way * 9 / 10, one_way * 11 / 10));
        net.run_for(secs(60));
        let names = net.names();
        let mut before = [0; 2];
        for event in 0..150 {
            if event == 100 {
                before = [total(&net, |stats| stats.news_repeats), total(&net, |stats| stats.compares_started)];
            }
            net.user_event(&names[event % 50], &format!("event {event:4}"), "some payload");
            net.run_for(ms(50));
        }
        let took = net.run_until(|net| names.iter().all(|name| net.stats(name).user_events == 150), secs(5));
        assert!(took <= one_way * 4, "{one_way:?}: {took:?}");
        assert_told_once(&net, &as_strs(&names), 150, "");
        let after = [total(&net, |stats| stats.news_repeats), total(&net, |stats| stats.compares_started)];
        // No packet is lost. So hardly any of the 2500 packets for the last 50 events should be resent, and nodes
        // should hardly ever find a difference in what they know.
        assert!(after[0] - before[0] < 150 && after[1] - before[1] < 5, "{one_way:?}: {before:?} to {after:?}");
    }
}

#[test]
#[ignore = "heavy"]
fn loss_costs_milliseconds() {
    for loss in [0.1, 0.3] {
        let mut net = cluster(50, SEED);
        net.set_loss(loss);
        net.set_duplication(0.1);
        send_events(&mut net, &["n1", "n20", "n33"], 100, 10);
        net.run_for(ms(150));
        assert_told_once(&net, &as_strs(&net.names()), 100, &format!("loss {loss}"));
    }
}

/// If a member crashes before it has passed a message on, other members deliver the message to those that should have
/// got it from the crashed member.
#[test]
#[ignore = "slow"]
fn crashes_lose_nothing() {
    for seed in SEED..SEED + 5 {
        let mut net = cluster(100, seed);
        let (crashed, left): (Vec<String>, Vec<String>) =
            net.names().into_iter().partition(|name| ["n10", "n20", "n30", "n40", "n50"].contains(&&**name));
        for (event, name) in crashed.iter().enumerate() {
            net.user_event("n1", &format!("event {event:4}"), "");
            net.power_off(name);
        }
        net.run_for(ms(500));
        assert_told_once(&net, &as_strs(&left), crashed.len(), &format!("seed {seed}"));
        let packets = total(&net, |stats| stats.news_packets + stats.news_repeats);
        net.run_for(secs(20));
        let more = total(&net, |stats| stats.news_packets + stats.news_repeats) - packets;
        assert!(more < 2000, "{more} packets for five members that are gone");
    }
}

/// A frozen member gets all events when it resumes, however many there are.
#[test]
#[ignore = "heavy"]
fn news_waits_for_a_member_that_stands_still() {
    let mut net = cluster(40, SEED);
    net.pause("n7", secs(2));
    send_events(&mut net, &["n1", "n2"], 1500, 1);
    net.run_for(secs(2));
    assert_told_once(&net, &as_strs(&net.names()), 1500, "");
}

/// While members send events, all packets are lost for a second. Afterwards, all members get all events.
#[test]
#[ignore = "heavy"]
fn an_outage_loses_nothing() {
    let mut net = cluster(40, SEED);
    let names = net.names();
    net.set_loss(1.0);
    send_events(&mut net, &["n1", "n2", "n3"], 500, 2);
    net.set_loss(0.0);
    net.run_for(secs(2));
    assert_told_once(&net, &as_strs(&names), 500, "");
}

/// Members that run memberlist's protocol cannot pass events on immediately (`docs/protocol/broadcast.md`), and get
/// everything by gossip.
#[test]
fn old_members_are_told_by_gossip() {
    let is_old = |name: &str| name.bytes().last().is_some_and(|digit| digit % 2 == 0);
    let mut net = TestNet::tuned(20, SEED, move |config| {
        config.swim.baseline.gossip_only = is_old(&config.name.to_string());
    })
    .converged();
    send_events(&mut net, &["n1", "n2", "n3", "n4"], 20, 100);
    net.set_tag("n5", "role", "web");
    net.set_tag("n6", "role", "db");
    for name in net.names() {
        net.answer_queries(&name);
    }
    net.query("n1", Query { name: b"from a new one", ..Query::default() });
    net.query("n2", Query { name: b"from an old one", ..Query::default() });
    net.run_for(secs(5));
    let names = net.names();
    assert_told_once(&net, &as_strs(&names), 20, "");
    for name in &names {
        assert_eq!((net.queries(name, "from a new one"), net.queries(name, "from an old one")), (1, 1), "{name}");
        for (member, role) in [("n5", "web"), ("n6", "db")] {
            let member = net[name.as_str()].member(member.as_bytes()).unwrap();
            assert_eq!(member.tags().get("role"), Some(role), "{name}");
        }
        let packets = net.stats(name).news_packets;
        assert_eq!(packets == 0, is_old(name), "{name}: {packets}");
    }
}

/// A member changes to memberlist's protocol and back, while the others send events. It gets the events with either.
#[test]
fn a_member_may_be_rolled_back() {
    let old = Rc::new(RefCell::new(Vec::<String>::new()));
    let olds = Rc::clone(&old);
    let mut net = TestNet::tuned(10, SEED, move |config| {
        config.swim.baseline.gossip_only = olds.borrow().contains(&config.name.to_string());
    })
    .converged();
    let others: Vec<String> = net.names().into_iter().filter(|name| name != "n3").collect();
    for is_old in [true, false] {
        if is_old {
            old.borrow_mut().push("n3".into());
        } else {
            old.borrow_mut().clear();
        }
        net.stop("n3");
        net.restart("n3");
        net.join("n3", "n1");
        net.run_for(secs(1));
        for event in 0..10 {
            net.user_event("n1", &format!("{is_old} {event}"), "");
            net.run_for(ms(100));
        }
        net.run_for(secs(3));
        assert_eq!(net.user_events("n3").len(), 10, "old: {is_old}");
        assert_eq!(net.stats("n3").news_packets + net.stats("n3").news_acks == 0, is_old);
    }
    for name in &others {
        assert_eq!(net.user_events(name).len(), 20, "{name}");
    }
}

/// A member announces that it supports the messages that pass events on immediately (`docs/protocol/broadcast.md`), but
/// neither sends nor acknowledges any. So it gets user events by gossip.
#[test]
#[ignore = "heavy"]
fn who_never_acknowledges_news_is_told_by_gossip() {
    let mut net = TestNet::tuned(10, SEED, |config| config.wire.compression = false).converged();
    let acks = net.stats("n3").news_acks;
    let deaf = net.address("n3");
    net.world_mut().tap(move |_, from, to, datagram| {
        // An unencrypted packet begins with a header of 6 bytes (format, flags, checksum). After it comes a single
        // message, or a compound of several messages, which is kind 7. Messages that pass events on immediately are
        // kind 14.
        let content = &datagram[6..];
        let kind = if content[0] == 7 { content[2 + 2 * usize::from(content[1])] } else { content[0] };
        if [from, to].contains(&deaf) && kind == 14 { Verdict::Drop } else { Verdict::Pass }
    });
    send_events(&mut net, &["n1", "n2"], 30, 200);
    net.run_for(secs(20));
    assert_told_once(&net, &as_strs(&net.names()), 30, "");
    assert_eq!(net.stats("n3").news_acks, acks);
}

/// If an application sends events too fast, its node reports that it is congested. The events that were sent until then
/// still arrive.
#[test]
#[ignore = "heavy"]
fn who_is_too_fast_is_told() {
    let mut net = cluster(40, SEED);
    let mut sent = 0;
    while !net["n1"].is_congested() {
        net.user_event("n1", &format!("event {sent:4}"), &"x".repeat(400));
        sent += 1;
        assert!(sent < 100_000, "never");
    }
    assert!(sent > 500, "only {sent} at once");
    net.run_for(secs(2));
    assert!(!net["n1"].is_congested());
    assert_told_once(&net, &as_strs(&net.names()), sent, "");
}

/// Two members that cannot reach each other get each other's events and queries through a third member.
#[test]
fn news_finds_a_way_around_a_broken_connection() {
    let mut net = cluster(10, SEED);
    let (a, b) = (net.address("n3"), net.address("n8"));
    net.cut(a, b);
    net.cut(b, a);
    send_events(&mut net, &["n3", "n8"], 40, 50);
    net.run_for(ms(100));
    assert_told_once(&net, &as_strs(&net.names()), 40, "");
    net.query("n3", Query { name: b"where", ..Query::default() });
    net.run_for(ms(100));
    assert_eq!(net.queries("n8", "where"), 1);
}
