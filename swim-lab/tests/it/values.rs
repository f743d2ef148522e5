//! Tests the values that members publish, in whole clusters: `docs/protocol/repair.md` 8.

use swim_core::serf::values::ValueError;
use swim_core::{Event, Node, Status, Transport, wire};
use swim_sim::network::{Fault, Route};
use swim_sim::{Latency, TestNet, for_seeds, ms, secs};

const SEED: u64 = 26;

fn cluster(n: usize) -> TestNet {
    TestNet::tuned(n, SEED, |config| {
        config.serf.value_size_limit = 64 << 10;
        config.serf.values_size_limit = 128 << 10;
    })
    .converged()
}

fn set(net: &mut TestNet, name: &str, key: &str, value: &[u8]) {
    net.on(name, |node, now| node.set_value(now, key, value, None)).expect("it is short enough");
}

fn node<'n>(net: &'n TestNet, name: &str) -> &'n Node {
    net.world().node(net.host(name)).expect("it runs")
}

/// The value that `member` has published under `key`, as far as `observer` knows.
fn value(net: &TestNet, observer: &str, member: &str, key: &str) -> Option<Vec<u8>> {
    node(net, observer).member(member.as_bytes())?.values().get(key).map(<[u8]>::to_vec)
}

/// Whether all members in `names` know that `member` has published the value `expected` under `key` (`None`: that it
/// has published nothing there).
fn all_know(net: &TestNet, names: &[String], member: &str, key: &str, expected: Option<&[u8]>) -> bool {
    names.iter().all(|observer| value(net, observer, member, key).as_deref() == expected)
}

#[test]
#[ignore = "heavy"]
fn a_change_is_at_all_in_milliseconds() {
    let mut net = cluster(100);
    let names = net.names();
    let sent = net.world().datagrams_sent();
    for round in 0..10_u8 {
        set(&mut net, "n7", "shards", &[round; 100]);
        net.run_for(ms(10));
        assert!(all_know(&net, &names, "n7", "shards", Some(&[round; 100])), "round {round}");
    }
    let each = (net.world().datagrams_sent() - sent) as f64 / 1000.0;
    assert!(each < 2.5, "{each} datagrams a member and change");
    net.run_for(secs(1)); // More changes at this rate would be batched.
    net.on("n7", |node, now| node.remove_value(now, "shards")).unwrap();
    net.run_for(ms(10));
    assert!(all_know(&net, &names, "n7", "shards", None));
    let told = net.events("n50").iter().filter(|(_, event)| matches!(event, Event::Values { .. })).count();
    assert_eq!(told, 11);
}

/// A value that does not fit into a packet is only announced. Each member then requests it from the member that sent it
/// the announcement.
#[test]
#[ignore = "slow"]
fn long_values_are_fetched_from_many_members() {
    let mut net = cluster(200);
    let names = net.names();
    let long = vec![7; 60_000];
    set(&mut net, "n1", "cert", &long);
    let took = net.run_until(|net| all_know(net, &names, "n1", "cert", Some(&long)), secs(10));
    assert!(took < ms(100), "{took:?}");
    let own = net.stats("n1").stream_bytes_sent;
    assert!(own < 50 * 60_000, "the others help: {own}");
    assert_eq!(names.iter().map(|name| net.stats(name).values_requests).sum::<u64>(), 199, "nobody asks twice");
}

#[test]
fn lost_changes_are_mended() {
    let mut net = cluster(30);
    let names = net.names();
    let others: Vec<&str> = names[1..].iter().map(String::as_str).collect();
    net.partition(&[&["n1"], &others]);
    set(&mut net, "n1", "a", b"1");
    set(&mut net, "n2", "b", b"1");
    net.run_for(secs(2));
    net.heal();
    net.set_loss(0.3);
    let agree =
        |net: &TestNet| all_know(net, &names, "n1", "a", Some(b"1")) && all_know(net, &names, "n2", "b", Some(b"1"));
    let took = net.run_until(agree, secs(60));
    assert!(took < secs(10), "{took:?}");
}

/// A member that was paused while a value was removed does not bring the value back.
#[test]
fn nothing_removed_comes_back() {
    let mut net = cluster(10);
    let names = net.names();
    set(&mut net, "n1", "old", b"1");
    net.run_for(secs(1));
    net.pause("n9", secs(2));
    net.run_for(ms(100));
    net.on("n1", |node, now| node.remove_value(now, "old")).unwrap();
    for n in 0..50_u8 {
        set(&mut net, "n1", &n.to_string(), b"1");
        net.on("n1", |node, now| node.remove_value(now, &n.to_string())).unwrap();
    }
    net.run_for(secs(20));
    assert!(names.iter().all(|name| node(&net, name).member(b"n1").unwrap().values().is_empty()));
}

#[test]
fn a_restart_replaces_the_values_and_a_failed_member_keeps_them() {
    let mut net = cluster(10);
    let names: Vec<String> = net.names().into_iter().filter(|name| name != "n5").collect();
    set(&mut net, "n5", "a", b"1");
    set(&mut net, "n5", "b", b"1");
    net.run_for(secs(1));
    net.crash("n5");
    net.run_for(secs(20));
    assert_eq!(net.status_at("n1", "n5"), Some(Status::Failed));
    assert!(all_know(&net, &names, "n5", "a", Some(b"1")));
    net.restart("n5");
    set(&mut net, "n5", "b", b"2");
    net.join("n5", "n1");
    let took = net.run_until(
        |net| all_know(net, &names, "n5", "a", None) && all_know(net, &names, "n5", "b", Some(b"2")),
        secs(30),
    );
    assert!(took < secs(3), "{took:?}");
}

/// If the owner of long values dies before anybody has them, the others do not request them from each other forever.
/// When the owner comes back, they get its new values.
#[test]
#[ignore = "heavy"]
fn announced_values_may_never_come() {
    for seed in 0..6 {
        let mut net = TestNet::tuned(40, SEED + seed, |config| config.serf.value_size_limit = 64 << 10).converged();
        let names: Vec<String> = net.names().into_iter().filter(|name| name != "n5").collect();
        set(&mut net, "n5", "a", b"1");
        net.run_for(secs(1));
        set(&mut net, "n5", "b", &[1; 50_000]);
        net.run_for(ms(1));
        net.crash("n5");
        net.run_for(secs(60));
        let requests: u64 = names.iter().map(|name| net.stats(name).values_requests).sum();
        assert!(requests < 500, "seed {seed}: {requests} requests");

        net.restart("n5");
        set(&mut net, "n5", "a", b"2");
        net.join("n5", "n1");
        let agree =
            |net: &TestNet| all_know(net, &names, "n5", "a", Some(b"2")) && all_know(net, &names, "n5", "b", None);
        let took = net.run_until(agree, secs(60));
        assert!(took < secs(10), "seed {seed}: {took:?}");
    }
}

#[test]
#[ignore = "experiment"]
fn a_newcomer_gets_everything_at_once() {
    newcomer(150);
}

#[test]
#[ignore = "experiment: takes minutes and some 8 GB"]
fn a_newcomer_to_a_thousand_gets_everything_at_once() {
    newcomer(1000);
}

/// A joining member gets the values of all members within a second, in pieces that come from many of them.
fn newcomer(members: usize) {
    let mut net = cluster(members);
    let names = net.names();
    let mut state = SEED;
    for name in &names {
        for key in ["a", "b", "c", "d"] {
            // Random bytes, so that compression does not shorten the value.
            let value = core::array::from_fn::<u8, 1000, _>(|_| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 56) as u8
            });
            set(&mut net, name, key, &value);
        }
        net.run_for(ms(5));
    }
    net.run_for(secs(5));
    let before: Vec<u64> = names.iter().map(|name| net.stats(name).stream_bytes_sent).collect();
    net.start("new");
    net.join("new", "n1");
    let knows_all = |net: &TestNet| names.iter().all(|name| value(net, "new", name, "d").is_some());
    let took = net.run_until(knows_all, secs(30));
    assert!(took < secs(1), "{took:?}");
    let sent = names.iter().zip(before).map(|(name, before)| net.stats(name).stream_bytes_sent - before);
    let (most, all) = sent.fold((0, 0), |(most, all), one| (one.max(most), all + one));
    println!("everything after {took:?}; a member sent {} bytes on average, one of them {most}", all / members as u64);
    assert!(most <= 20 * all / members as u64, "{most} bytes from one member, of {all}");
}

#[test]
fn values_end_and_limits_hold() {
    let mut net = cluster(3);
    let names = net.names();
    net.on("n1", |node, now| node.set_value(now, "lease", b"1", Some(secs(10)))).unwrap();
    net.run_for(secs(9));
    assert!(all_know(&net, &names, "n1", "lease", Some(b"1")));
    net.run_for(secs(2));
    assert!(all_know(&net, &names, "n1", "lease", None));

    let mut attempt = |key: &str, len: usize| net.on("n1", |node, now| node.set_value(now, key, &vec![0; len], None));
    assert_eq!(attempt("", 1), Err(ValueError::Key { len: 0 }));
    assert_eq!(attempt("k", 65537), Err(ValueError::TooLong { len: 65537, limit: 65536 }));
    assert_eq!(attempt("a", 65536), Ok(()));
    assert_eq!(attempt("b", 65536), Err(ValueError::TooMuch { len: 2 * (65536 + 65), limit: 131_072 }));
    assert_eq!(attempt("a", 65000), Ok(()), "it replaces the first one");

    let mut serf = TestNet::tuned(2, SEED, |config| config.wire = wire::Config::serf()).converged();
    assert_eq!(serf.on("n1", |node, now| node.set_value(now, "k", b"1", None)), Err(ValueError::SerfWire));
}

/// Nobody can fetch the long value, so the members give it up, and have the changes before and after it.
#[test]
fn values_with_a_gap_are_not_passed_on() {
    let mut net = cluster(6);
    let firewall = net.impose(Route::towards(net.address("n1")), Fault::TcpRejected);
    for (key, len) in [("before", 1), ("long", 5000), ("after", 1)] {
        set(&mut net, "n1", key, &vec![1; len]);
        net.run_for(secs(5));
    }
    assert_eq!(["long", "after"].map(|key| value(&net, "n2", "n1", key).is_some()), [false, true]);
    net.start("new");
    net.join("new", "n2");
    net.run_for(secs(120));
    assert_eq!(net.stats("new").messages_malformed, 0);
    net.lift(firewall);
    net.run_until(|net| all_know(net, &net.names(), "n1", "long", Some(&[1; 5000])), secs(60));
}

#[test]
#[ignore = "heavy"]
fn a_synced_member_has_all_values_despite_loss() {
    for_seeds(0..8, |seed| catch_up_under_loss(seed, [1, 2, 4].map(|bit| seed & bit != 0)));
}

/// Only in a few runs do several comparisons in a row lose the same owner's values.
#[test]
#[ignore = "experiment: takes minutes"]
fn no_member_is_synced_early_in_many_seeds() {
    for_seeds(0..400, |seed| catch_up_under_loss(seed, [false; 3]));
}

/// Half of the members change their values all the time, so the sums of the newcomer seldom equal those of its seed.
fn catch_up_under_loss(seed: u64, [is_tcp, has_zones, has_small_mtu]: [bool; 3]) {
    let mut net = TestNet::tuned(16, seed, move |config| {
        config.transport = if is_tcp { Transport::Tcp } else { Transport::Udp };
        config.zone = config.name.as_bytes().last().filter(|_| has_zones).map(|digit| format!("z{}", digit % 2));
    })
    .converged();
    net.set_latency(Latency::Uniform(ms(38), ms(42)));
    let owners = net.names();
    owners.iter().for_each(|name| set(&mut net, name, "cert", &[1; 600]));
    if has_small_mtu {
        net.impose(Route::all(), Fault::Mtu(576));
    }
    net.run_for(secs(20));
    net.start("new");
    net.set_seeds("new", &["n1"]);
    net.set_loss(0.3);
    let mut step = 0_usize;
    while !node(&net, "new").is_synced() {
        assert!(step < 3600, "not synced after 90 s");
        step += 1;
        set(&mut net, &owners[step % 8], "load", &step.to_le_bytes());
        if step.is_multiple_of(10) {
            net.ping("new", "n1");
        }
        net.run_for(ms(25));
    }
    owners.iter().for_each(|name| assert!(value(&net, "new", name, "cert").is_some(), "{name}"));
}
