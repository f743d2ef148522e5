//! With the native wire format, members compare digests of their members and user events, to find what one of them has
//! missed: `docs/protocol/repair.md`.

use swim_core::wire::message::State;
use swim_core::{Stats, Status};
use swim_sim::internal::Said;
use swim_sim::world::Verdict;
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 96;

/// The only messages that the member `deaf` of [`with_deaf`] can send and receive, by the number of their kind: ping,
/// ack, and comparison of digests.
const PINGS_AND_COMPARISONS: [u8; 3] = [0, 2, 15];

/// Forms a cluster. From then on, its member `deaf` sends and receives only pings, acks and comparisons, so it misses
/// gossip, and the news that members pass on immediately (`docs/protocol/broadcast.md`).
fn with_deaf(members: usize, seed: u64, deaf: &str) -> TestNet {
    let mut net = TestNet::tuned(members, seed, |config| config.wire.compression = false).converged();
    net.run_for(secs(5));
    let deaf = net.address(deaf);
    net.world_mut().tap(move |_, from, to, datagram| {
        // An unencrypted packet begins with a header of 6 bytes (format, flags, checksum). After it comes a single
        // message, or a compound of several messages, which is kind 7. This filter checks only the first message of a
        // compound.
        let content = &datagram[6..];
        let kind = if content[0] == 7 { content[2 + 2 * usize::from(content[1])] } else { content[0] };
        let passes = PINGS_AND_COMPARISONS.contains(&kind) || ![from, to].contains(&deaf);
        if passes { Verdict::Pass } else { Verdict::Drop }
    });
    net
}

#[test]
#[ignore = "heavy"]
fn events_that_news_did_not_deliver_arrive_once() {
    for seed in SEED..SEED + 3 {
        let mut net = with_deaf(20, seed, "n7");
        for event in 0..50 {
            // The two events have the same Lamport time, name and payload, and differ only in their sender.
            for sender in ["n1", "n2"] {
                net.user_event(sender, &format!("event {event}"), "payload");
            }
            net.run_for(ms(20));
        }
        let took = net.run_until(|net| net.user_events("n7").len() == 100, secs(30));
        assert!(took < secs(4), "seed {seed}: {took:?}");
        net.run_for(secs(10));
        for name in net.names() {
            assert_eq!(net.user_events(&name).len(), 100, "{name}, seed {seed}");
        }
        assert_eq!(net.stats("n7").push_pulls_merged, 1, "only to join");
    }
}

/// A member ignores user events from before its join. So when other members compare their events with those of this
/// member, they must not count the earlier events as missing.
#[test]
fn events_from_before_a_join_are_no_difference() {
    let mut net = TestNet::lan(10, SEED).converged();
    for event in 0..20 {
        net.user_event("n1", &format!("event {event}"), "payload");
        net.run_for(ms(100));
    }
    for name in ["late-1", "late-2"] {
        net.start(name);
        net.join(name, "n1");
    }
    net.run_for(ms(100));
    let repairs = |net: &TestNet| {
        let names = net.names();
        let stats = names.iter().map(|name| net.stats(name));
        stats.map(|stats| stats.compares_started + stats.push_pulls_started).sum::<u64>()
    };
    let before = repairs(&net);
    net.run_for(secs(120));
    assert_eq!(repairs(&net), before);
    assert_eq!(net.user_events("late-1"), []);
}

#[test]
#[ignore = "heavy"]
fn members_and_tags_that_news_did_not_deliver_arrive() {
    for seed in SEED..SEED + 3 {
        let mut net = with_deaf(20, seed, "n7");
        net.set_tag("n5", "role", "web");
        net.start("n21");
        net.join("n21", "n1");
        let is_web =
            |net: &TestNet| net["n7"].member(b"n5").is_some_and(|member| member.tags().get("role") == Some("web"));
        let took = net.run_until(|net| net.all_agree() && is_web(net), secs(30));
        assert!(took < secs(4), "seed {seed}: {took:?}");
    }
}

/// If a member of a large cluster has missed a join, it finds the difference by comparing sums of hashes with another
/// member. Neither of the two sends a list of all members.
#[test]
#[ignore = "experiment"]
fn one_member_of_many_is_found_for_little() {
    let mut net = with_deaf(300, SEED, "n7");
    let before = net.stats("n7").bytes_received;
    net.start("n301");
    net.join("n301", "n1");
    let took = net.run_until(TestNet::all_agree, secs(30));
    assert!(took < secs(4), "{took:?}");
    let bytes = net.stats("n7").bytes_received - before;
    assert!(bytes < 4000, "{bytes} bytes to learn of one member");
}

/// A member that others wrongly believe to have left gets no gossip from them. It finds out what they believe by
/// comparing digests with them.
#[test]
fn who_is_thought_to_have_left_finds_out() {
    for seed in SEED..SEED + 3 {
        let mut net = TestNet::lan(20, seed).converged();
        let others: Vec<String> = net.names().into_iter().filter(|name| name != "n7").collect();
        let liar = net.puppet("liar");
        net.partition(&[&["n7"]]);
        let left = Said::Dead { incarnation: 9, node: "n7".into(), from: "n7".into() };
        net.tell(&liar, "n1", left);
        net.run_for(secs(2));
        assert!(others.iter().all(|name| net.state_at(name, "n7") == Some((State::Left, 9))));
        net.heal();
        let took =
            net.run_until(|net| others.iter().all(|name| net.status_at(name, "n7") == Some(Status::Alive)), secs(60));
        assert!(took < secs(4), "seed {seed}: {took:?}");
    }
}

/// Members exchange full states to join, and after that only about once an hour.
#[test]
#[ignore = "slow"]
fn a_calm_cluster_exchanges_no_full_states() {
    let mut net = TestNet::lan(40, SEED).converged();
    net.run_for(secs(5));
    let total = |net: &TestNet, of: fn(&Stats) -> u64| net.names().iter().map(|name| of(net.stats(name))).sum::<u64>();
    let exchanges = |net: &TestNet| total(net, |stats| stats.push_pulls_started);
    let comparisons = |net: &TestNet| total(net, |stats| stats.compares_started);
    let before = (exchanges(&net), comparisons(&net));
    net.run_for(secs(600));
    assert_eq!((exchanges(&net), comparisons(&net)), before, "nothing differs");
    net.run_for(secs(3600));
    let after = exchanges(&net) - before.0;
    assert!((40..=80).contains(&after), "{after} exchanges of 40 members in an hour");
}
