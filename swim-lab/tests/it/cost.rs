//! What saves packets and bytes under load loses nothing.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::collections::BTreeMap;

use swim_core::Event;
use swim_sim::network::{Fault, Route};
use swim_sim::rng::Rng;
use swim_sim::{TestNet, ms, secs};

fn noise(rng: &mut Rng, len: usize) -> String {
    (0..len).map(|_| char::from(b'0' + rng.below(70) as u8)).collect()
}

#[test]
#[ignore = "heavy"]
fn batches_are_divided_for_a_narrow_path() {
    let (mut net, mut rng) = (TestNet::lan(6, 1).converged(), Rng::new(1));
    net.impose(Route::all(), Fault::TcpBlocked);
    for round in 0..400 {
        if round == 300 {
            net.impose(Route::all(), Fault::Mtu(576));
        }
        (0..8).for_each(|_| _ = net.user_event("n1", "e", &noise(&mut rng, 100)));
        net.run_for(ms(1));
    }
    net.run_for(secs(20));
    for name in net.names() {
        assert_eq!((net.stats(&name).user_events, net.stats(&name).news_dropped), (3200, 0), "{name}");
    }
}

#[test]
#[ignore = "heavy"]
fn many_changes_share_packets_and_a_lone_one_leaves_at_once() {
    let mut net = TestNet::lan(100, 2).converged();
    let names = net.names();
    let set = |net: &mut TestNet, name: &str, value| {
        net.on(name, |node, now| node.set_value(now, "k", &[value], None)).unwrap()
    };
    let all_have = |net: &TestNet, owner: &str, value| {
        names.iter().all(|name| net[&**name].member(owner.as_bytes()).unwrap().values().get("k") == Some(&[value]))
    };
    let packets = |net: &TestNet| names.iter().map(|name| net.stats(name).news_packets).sum::<u64>();
    let mut before = 0;
    for round in 0..3 {
        before = packets(&net);
        for name in &names {
            set(&mut net, name, round);
            net.run_for(ms(5));
        }
    }
    net.run_for(ms(100));
    assert!(names.iter().all(|owner| all_have(&net, owner, 2)));
    assert!(packets(&net) - before < 100 * 100 / 3, "{}", packets(&net) - before);
    net.run_for(secs(1));
    set(&mut net, "n7", 9);
    net.run_for(ms(10));
    assert!(all_have(&net, "n7", 9));
}

#[test]
#[ignore = "heavy"]
fn no_change_is_lost_with_its_collector() {
    for zones in [1, 2] {
        let zone = move |name: &[u8]| format!("z{}", name[name.len() - 1] % zones);
        let mut net = TestNet::tuned(60, 4, move |config| config.zone = Some(zone(config.name.as_bytes()))).converged();
        let mut names = net.names();
        let before: BTreeMap<_, _> =
            names.iter().map(|name| (name.clone(), net.stats(name).datagrams_received)).collect();
        for round in 0..6 {
            if round == 5 {
                let received = |name: &String| net.stats(name).datagrams_received - before[name];
                names.sort_by_key(received);
                let collector = names.pop().unwrap();
                assert!(received(&collector) > 2 * received(&names[30]));
                net.power_off(&collector);
                net.set_loss(0.02);
            }
            for name in &names {
                net.on(name, |node, now| node.set_value(now, "k", &[round], None)).unwrap();
                net.run_for(ms(5));
            }
        }
        net.run_for(secs(2)); // Less than the stall tolerance.
        for (name, owner) in names.iter().flat_map(|name| names.iter().map(move |owner| (name, owner))) {
            let member = net[&**name].member(owner.as_bytes()).unwrap();
            assert_eq!(member.values().get("k"), Some(&[5][..]), "{owner} at {name}, {zones} zones");
        }
    }
}

/// Most joiners of a storm get a partial state, which lacks the heads of some logs.
#[test]
#[ignore = "slow"]
fn joiners_are_not_sent_old_events_and_miss_no_new_one() {
    let (mut net, mut rng) = (TestNet::lan(140, 3).converged(), Rng::new(3));
    let senders = net.names();
    senders.iter().for_each(|name| _ = net.user_event(name, "old", &noise(&mut rng, 400)));
    net.run_for(secs(5));
    let joiners: Vec<_> = (0..12).map(|n| format!("j{n}")).collect();
    for name in &joiners {
        net.start(name);
        net.join(name, "n1");
    }
    net.run_for(ms(50));
    assert!(net.stats("j0").stream_bytes_received < 20_000);
    senders.iter().for_each(|name| _ = net.user_event(name, "new", ""));
    net.run_for(secs(10));
    for name in &joiners {
        assert_eq!(net.stats(name).user_events, 140, "{name}");
        assert!(!net.events(name).iter().any(|(_, event)| matches!(event, Event::Missed { .. })), "{name}");
    }
}

#[test]
fn a_long_key_needs_the_setting_only_at_its_owner() {
    let tune =
        |config: &mut swim_core::Config| config.serf.value_key_size_limit += 72 * usize::from(config.name == "n1");
    let (mut net, key) = (TestNet::tuned(2, 4, tune).converged(), "k".repeat(200));
    let is_set = ["n1", "n2"].map(|name| net.on(name, |node, now| node.set_value(now, &key, b"v", None)).is_ok());
    net.run_for(secs(1));
    assert!(is_set == [true, false] && net["n2"].member(b"n1").unwrap().values().get(&key).is_some());
}
