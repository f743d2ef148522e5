//! Tests how gossip spreads updates: `docs/protocol/swim.md` section 9.

use std::collections::BTreeSet;

use swim_core::Instant;
use swim_sim::internal::Packet;
use swim_sim::internal::{Puppet, Said};
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 9;

/// A cluster of `n` members: the node `n1`, which has nothing left to gossip, and scripted members (puppets). `n1`
/// probes them only if `probing` is set, because updates also travel with pings and acks (piggyback), which would
/// disturb most tests.
fn quiet(n: usize, probing: bool) -> (TestNet, Vec<Puppet>) {
    let mut net = TestNet::bench_with(SEED, move |config| {
        if !probing {
            config.swim.probe_interval = secs(0);
        }
    });
    let puppets: Vec<Puppet> = (2..=n).map(|i| net.member(&format!("m{i}"))).collect();
    net.run_for(secs(30));
    assert_eq!(net["n1"].summary().update_queue, 0, "the initial state");
    for puppet in &puppets {
        puppet.forget();
    }
    net.record();
    (net, puppets)
}

fn about(packets: &[Packet], name: &str) -> usize {
    packets.iter().flat_map(|packet| &packet.said).filter(|said| said.is_about(name)).count()
}

/// While there is something to gossip, there is a round of gossip in every gossip interval. Otherwise there is none
/// (docs/protocol/swim.md 9.1).
#[test]
fn gossip_ticks_every_200_ms_while_there_is_news() {
    let (mut net, puppets) = quiet(2, false);
    net.run_for(secs(5));
    assert_eq!(net.packets_from("n1"), [], "nothing to gossip");
    // `n1` sends the update four times in total, and once in each round, because there is only one other member. So
    // there are four rounds.
    net.tell(&puppets[0], "n1", puppets[0].alive(2));
    net.run_for(secs(5));
    let rounds: Vec<_> = net.packets_from("n1").into_iter().map(|packet| packet.at).collect();
    assert_eq!(rounds.len(), 4);
    for pair in rounds.windows(2) {
        assert_eq!(pair[1] - pair[0], ms(200));
    }
}

/// A node sends an update 4 · ⌈log10(n + 1)⌉ times, counted over all receivers together (docs/protocol/swim.md 9.2).
#[test]
fn an_update_is_sent_as_often_as_the_retransmit_limit_says() {
    #[rustfmt::skip]
    let table = [
        // The size of the cluster, and how many times an update is sent:
        // members, transmissions
        (2,     4),
        (3,     4),
        (9,     4), // log10(10) is exactly 1
        (10,    8),
        (99,    8),
        (100,  12),
    ];
    for (n, times) in table {
        let (mut net, puppets) = quiet(n, false);
        net.tell(&puppets[0], "n1", puppets[0].alive(2));
        net.run_for(secs(10));
        assert_eq!(about(&net.packets_from("n1"), "m2"), times, "n = {n}");
    }
}

/// Pings, indirect pings, acks and nacks are followed by updates in the same packet. This counts as one transmission of
/// each of these updates (docs/protocol/swim.md 9.1, piggyback).
#[test]
fn piggyback_counts_as_transmission() {
    let mut net = TestNet::bench_with(SEED, |config| config.swim.gossip_interval = secs(0));
    let b = net.member("b");
    net.record();
    net.tell(&b, "n1", b.alive(2));
    for seq in 100..120 {
        net.tell(&b, "n1", b.ping("n1", seq));
    }
    net.run_for(secs(10));
    let packets = net.packets_from("n1");
    assert_eq!(about(&packets, "b"), 4, "acks and pings carry it, gossip is off");
    for packet in &packets {
        assert!(packet.said[0].subject().is_none(), "the message comes first: {:?}", packet.said);
        assert!(packet.said[1..].iter().all(|said| said.subject().is_some()), "{:?}", packet.said);
    }
}

/// The retransmit limit applies to the total number of times that an update is sent, by gossip and together with pings
/// and acks (docs/protocol/swim.md 9.1, 9.2).
#[test]
fn all_ways_together_keep_to_the_limit() {
    let (mut net, puppets) = quiet(3, true);
    net.tell(&puppets[0], "n1", puppets[0].alive(2));
    for seq in 100..110 {
        net.tell(&puppets[1], "n1", puppets[1].ping("n1", seq));
    }
    net.run_for(secs(10));
    assert_eq!(about(&net.packets_from("n1"), "m2"), 4);
}

/// At most one update about each member waits to be sent. A newer update replaces it, and is sent as often as any other
/// (docs/protocol/swim.md 9.3 insert).
#[test]
fn a_newer_update_takes_the_place_of_an_older_one() {
    let (mut net, puppets) = quiet(3, false);
    net.tell(&puppets[0], "n1", puppets[0].alive(2));
    net.tell(&puppets[0], "n1", puppets[1].suspect("m2", 2));
    net.tell(&puppets[0], "n1", puppets[0].alive(3));
    assert_eq!(net["n1"].summary().update_queue, 1);
    let before = net.packets_from("n1").len();
    net.run_for(secs(5));
    let packets = net.packets_from("n1");
    let newest = puppets[0].alive(3);
    let later: Vec<&Said> =
        packets[before..].iter().flat_map(|packet| &packet.said).filter(|said| said.is_about("m2")).collect();
    assert!(!later.is_empty());
    assert!(later.iter().all(|said| **said == newest), "{later:?}");
}

/// Updates that were sent less often go first, so a new update overtakes older ones (docs/protocol/swim.md 9.3 order).
#[test]
fn news_go_before_what_was_sent_already() {
    let (mut net, puppets) = quiet(3, false);
    net.tell(&puppets[0], "n1", puppets[0].alive(2));
    net.run_until(|net| !net.packets_from("n1").is_empty(), secs(1));
    let before = net.packets_from("n1").len();
    net.tell(&puppets[1], "n1", puppets[1].alive(2));
    net.run_for(ms(250));
    let packets = net.packets_from("n1");
    let first = packets[before..].first().expect("another round");
    assert!(first.said[0].is_about("m3"), "{:?}", first.said);
    assert!(first.said[1..].iter().any(|said| said.is_about("m2")), "both fit: {:?}", first.said);
}

/// Among updates that were sent equally often, longer ones go first (docs/protocol/swim.md 9.3 order).
#[test]
fn longer_updates_go_first() {
    let (mut net, puppets) = quiet(4, false);
    let short = puppets[0].alive_with(2, b"", Some(swim_sim::internal::VERSIONS));
    let long = puppets[1].alive_with(2, &[b'x'; 100], Some(swim_sim::internal::VERSIONS));
    let middle = puppets[2].alive_with(2, &[b'x'; 50], Some(swim_sim::internal::VERSIONS));
    net.tell_all(&puppets[0], "n1", &[short.clone(), long.clone(), middle.clone()]);
    net.run_until(|net| !net.packets_from("n1").is_empty(), secs(1));
    assert_eq!(net.packets_from("n1")[0].said, [long, middle, short]);
}

/// A packet contains an update at most once, and never exceeds the maximum packet size, however much there is to send
/// (docs/protocol/swim.md 9.3 fetch; docs/protocol/memberlist-wire.md 12).
#[test]
fn packets_keep_to_the_budget() {
    let mut net = TestNet::bench_with(SEED, |config| config.wire.compression = false);
    let listener = net.member("listener");
    net.record();
    for chunk in 0..20 {
        let said: Vec<Said> = (0..10)
            .map(|i| {
                net.puppet(&format!("member-{chunk}-{i}")).alive_with(
                    1,
                    &[b'm'; 40],
                    Some(swim_sim::internal::VERSIONS),
                )
            })
            .collect();
        net.tell_all(&listener, "n1", &said);
    }
    net.run_for(secs(60));
    let mut told = BTreeSet::new();
    let mut fullest = 0;
    for packet in net.packets_from("n1") {
        assert!(packet.len <= 1400, "{} bytes", packet.len);
        fullest = fullest.max(packet.len);
        let subjects: Vec<&str> = packet.said.iter().filter_map(Said::subject).collect();
        let different: BTreeSet<&str> = subjects.iter().copied().collect();
        assert_eq!(different.len(), subjects.len(), "one update per member");
        told.extend(subjects.into_iter().map(str::to_owned));
    }
    assert!(fullest > 1200, "no packet is nearly full: {fullest}");
    assert!((0..20).all(|chunk| (0..10).all(|i| told.contains(&format!("member-{chunk}-{i}")))), "each update is sent");
}

/// A long update that does not fit into a packet behind other updates is not lost, but sent later
/// (docs/protocol/swim.md 9.3 fetch, last line).
#[test]
fn what_does_not_fit_waits() {
    let (mut net, puppets) = quiet(2, false);
    let said: Vec<Said> = (0..5)
        .map(|i| net.puppet(&format!("big-{i}")).alive_with(1, &[b'm'; 500], Some(swim_sim::internal::VERSIONS)))
        .collect();
    for said in said {
        net.tell(&puppets[0], "n1", said);
    }
    net.run_for(secs(20));
    for i in 0..5 {
        assert_eq!(about(&net.packets_from("n1"), &format!("big-{i}")), 4);
    }
}

/// In a round of gossip, a node chooses the updates for each target separately, and each packet counts as one
/// transmission of the updates in it (docs/protocol/swim.md 9.1 "for each one separately").
#[test]
fn each_target_of_a_round_has_its_own_fetch() {
    let (mut net, puppets) = quiet(4, false);
    net.tell(&puppets[0], "n1", puppets[0].alive(2));
    net.run_for(secs(5));
    // An update is sent four times in total, and each round has three targets. So the first round sends the update
    // three times, and the second round sends it once.
    let packets = net.packets_from("n1");
    let mut per_round: Vec<usize> = Vec::new();
    let mut last = None;
    for packet in packets {
        if last == Some(packet.at) {
            *per_round.last_mut().expect("a round is counted from its first packet") += 1;
        } else {
            per_round.push(1);
        }
        last = Some(packet.at);
    }
    assert_eq!(per_round, [3, 1]);
}

/// In a packet, messages of Serf's layer come after SWIM's membership updates (docs/protocol/swim.md 9.4, which calls
/// Serf's layer the application).
#[test]
fn membership_comes_before_the_application() {
    let mut net = TestNet::lan(4, SEED).converged();
    net.record();
    net.leave("n2");
    net.set_tag("n3", "role", "web");
    net.run_for(secs(10));
    let mut seen = 0;
    for packet in net.packets() {
        let first_user = packet.said.iter().position(|said| matches!(said, Said::User(_)));
        let last_update = packet.said.iter().rposition(|said| said.subject().is_some());
        if let (Some(user), Some(update)) = (first_user, last_update) {
            assert!(update < user, "{:?}", packet.said);
        }
        seen += usize::from(first_user.is_some());
    }
    assert!(seen > 0, "the leave was announced by an intent");
}

/// While the packets of a gossip tick wait because the socket is blocked, further ticks are skipped. So there is no
/// burst of packets when the socket is free again. (memberlist has no such rule: see docs/protocol/swim.md 9.1.)
#[test]
fn a_blocked_socket_brings_no_burst() {
    let (mut net, puppets) = quiet(8, true);
    let host = net.host("n1");
    net.world_mut().block_sending(host, true);
    net.run_for(secs(30));
    let before = net.packets_from("n1").len();
    net.tell(&puppets[0], "n1", puppets[0].alive(2));
    net.run_for(secs(30));
    assert_eq!(net.packets_from("n1").len(), before, "no packet is sent");
    net.world_mut().block_sending(host, false);
    let burst = net.packets_from("n1").len() - before;
    // At most six packets are possible: one probe (a ping, or requests to three relays), and one round of gossip to
    // three targets.
    assert!(burst <= 6, "one probe and one round of gossip at most, not {burst} packets");
    let stats = net.stats("n1");
    assert!(stats.gossip_ticks_skipped > 100 && stats.probe_ticks_skipped > 20, "{stats:?}");
    assert_eq!(stats.probes_failed, 0, "a member that was not pinged is not accused");
}

/// There is no gossip if the gossip interval or the number of targets is 0 (docs/protocol/swim.md 9.1).
#[test]
fn gossip_can_be_turned_off() {
    for no_interval in [true, false] {
        let mut net = TestNet::bench_with(SEED, move |config| {
            config.swim.probe_interval = secs(0);
            if no_interval {
                config.swim.gossip_interval = secs(0);
            } else {
                config.swim.gossip_nodes = 0;
            }
        });
        let b = net.member("b");
        net.run_for(secs(10));
        assert_eq!(b.heard(), []);
    }
}

/// The multiplier in the retransmit limit can be configured. In the preset for clusters on one machine, it is 2 instead
/// of 4, so updates are sent half as often (docs/protocol/swim.md 9.2, second column; 14).
#[test]
fn the_retransmit_multiplier_is_configured() {
    for (n, times) in [(2, 2), (9, 2), (10, 4)] {
        let preset = |name: &str, at| swim_core::Config::local(name, at);
        let mut net = TestNet::bench_preset(SEED, preset, |config| config.swim.probe_interval = secs(0));
        let puppets: Vec<Puppet> = (2..=n).map(|i| net.member(&format!("m{i}"))).collect();
        net.run_for(secs(30));
        net.record();
        net.tell(&puppets[0], "n1", puppets[0].alive(2));
        net.run_for(secs(10));
        assert_eq!(about(&net.packets_from("n1"), "m2"), times, "n = {n}");
    }
}

/// The retransmit limit depends on the size of the cluster when each packet is sent (docs/protocol/swim.md 9.2, last
/// line).
#[test]
fn the_limit_follows_the_size() {
    let (mut net, puppets) = quiet(9, false);
    net.tell(&puppets[0], "n1", puppets[0].alive(2));
    // With nine members, the update is sent four times in total, and with ten members, eight times. The tenth member
    // joins after the update has been sent three times.
    net.run_until(|net| about(&net.packets_from("n1"), "m2") == 3, secs(1));
    net.member("m10");
    net.run_for(secs(10));
    assert_eq!(about(&net.packets_from("n1"), "m2"), 8);
}

/// A node's gossip ticks begin at a random moment. They keep the same phase, even after a pause in which there was
/// nothing to gossip (docs/protocol/swim.md 9.1: a ticker).
#[test]
fn rounds_keep_their_phase() {
    let (mut net, puppets) = quiet(2, false);
    for (incarnation, pause) in (2..).zip([37, 120, 55, 199, 1]) {
        net.tell(&puppets[0], "n1", puppets[0].alive(incarnation));
        net.run_for(secs(5) + ms(pause));
    }
    let phases: BTreeSet<u128> =
        net.packets_from("n1").iter().map(|packet| (packet.at - Instant::ZERO).as_nanos() % 200_000_000).collect();
    assert_eq!(phases.len(), 1, "{phases:?}");
}
