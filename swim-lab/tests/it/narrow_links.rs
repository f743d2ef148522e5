//! Tests long transfers over narrow links: `docs/protocol/paths.md` 5, and `docs/protocol/repair.md` 5 and 8.

use core::time::Duration;

use swim_core::{Config, Delivery, Reply, Transport, UserEvent};
use swim_sim::network::{Bandwidth, Fault, FaultId, Route};
use swim_sim::world::Interruption;
use swim_sim::{TestNet, for_seeds, ms, secs};

use crate::delivery::{assert_heard, missed};

const TRANSPORTS: [Transport; 3] = [Transport::Udp, Transport::Tcp, Transport::UdpOnly];
/// 256 kbit/s, with a queue of one second.
const LINK: Bandwidth = Bandwidth { rate: 32_000, queue: 32_000 };

fn cluster(members: usize, seed: u64, transport: Transport, tune: fn(&mut Config)) -> TestNet {
    TestNet::tuned(members, seed, move |config| {
        config.transport = transport;
        config.serf.snapshot = true;
        (config.serf.value_size_limit, config.serf.user_event_size_limit) = (60_000, 9216);
        tune(config);
    })
    .converged()
}

fn forgetful(config: &mut Config) {
    config.serf.event_retention = secs(3);
}

fn narrow(net: &mut TestNet, towards: &str) -> FaultId {
    net.impose(Route::towards(net.address(towards)), Fault::SharedLink(LINK))
}

fn carried(net: &mut TestNet, link: FaultId) -> u64 {
    net.world_mut().network_mut().usage(link).expect("the link is there").bytes_passed
}

fn noise(net: &mut TestNet, len: usize) -> Vec<u8> {
    (0..len).map(|_| net.world_mut().rng_mut().below(256) as u8).collect()
}

fn publish(net: &mut TestNet, owner: &str, len: usize) {
    let value = noise(net, len);
    net.on(owner, |node, now| node.set_value(now, "long", &value, None)).expect("it is within the limits");
}

fn has_value(net: &TestNet, observer: &str, owner: &str, len: usize) -> bool {
    net[observer].member(owner.as_bytes()).is_some_and(|it| it.values().get("long").map(<[u8]>::len) == Some(len))
}

/// `n1` sends events whose names are their numbers.
fn send(net: &mut TestNet, count: u64, len: usize) {
    for number in 0..count {
        let (name, payload) = (number.to_string(), noise(net, len));
        let event = UserEvent { name: name.as_bytes(), payload: Some(&payload), coalesce: false };
        net.on("n1", |node, now| node.user_event(now, event)).expect("it is within the limits");
        net.run_for(ms(20));
    }
}

/// Restarts a member that has stopped, with its snapshot.
fn restore(net: &mut TestNet, name: &str) {
    let records = net.world().snapshot(net.host(name)).to_vec();
    let host = net.restart(name);
    net.world_mut().restore(host, &records);
}

#[test]
fn a_newcomer_fetches_long_values_about_once() {
    const LEN: usize = 387_000;
    for transport in TRANSPORTS {
        for_seeds(0..2, |seed| {
            let mut net = cluster(8, seed, transport, |_| {});
            let owners = net.names();
            owners.iter().for_each(|owner| publish(&mut net, owner, LEN / 8));
            net.run_for(secs(3));

            net.start("new");
            let link = narrow(&mut net, "new");
            net.join("new", "n1");
            let took = net.run_until(|net| owners.iter().all(|it| has_value(net, "new", it, LEN / 8)), secs(60));
            net.run_for(secs(5));
            let (bytes, link_time) = (carried(&mut net, link), Duration::from_secs(LEN as u64) / LINK.rate as u32);
            // Segments have longer headers than TCP, and only a timeout repeats a lost one.
            let bound = link_time * if transport == Transport::UdpOnly { 17 } else { 15 } / 10;
            assert!(bytes <= LEN as u64 * 13 / 10 && took <= bound, "{transport:?}: {bytes} bytes in {took:?}");
        });
    }
}

#[test]
fn a_source_that_hangs_does_not_hold_up_a_newer_value() {
    for_seeds(0..4, |seed| {
        let mut net = cluster(4, seed, Transport::Udp, |_| {});
        let link = narrow(&mut net, "n4");
        publish(&mut net, "n1", 60_000);
        net.run_for(ms(500));
        assert!(!has_value(&net, "n4", "n1", 60_000) && net.stats("n4").values_requests == 1);

        net.lift(link);
        let host = net.host("n4");
        net.world_mut().interrupt_streams(host, Interruption::Forget);
        publish(&mut net, "n1", 5000);
        net.run_until(|net| has_value(net, "n4", "n1", 5000), secs(4));
    });
}

#[test]
fn a_state_may_take_longer_than_the_stream_timeout() {
    for transport in TRANSPORTS {
        let mut net = cluster(2, 1, transport, |_| {});
        send(&mut net, 80, 9000);
        net.start("new");
        narrow(&mut net, "new");
        let join = net.join_and_replay("new", "n1");
        let took = net.run_until(|net| !net.replies("new", join).is_empty(), secs(40));
        assert_eq!(net.replies("new", join)[0].1, Reply::SeedReached(net.address("n1")), "{transport:?}");
        assert!(took > secs(20), "{transport:?}: {took:?}");
        net.run_for(secs(5));
        assert_heard(&net, "new", 0..80);
    }
}

#[test]
fn without_tcp_a_message_may_take_longer_than_the_stream_timeout() {
    let mut net = cluster(2, 1, Transport::UdpOnly, |_| {});
    narrow(&mut net, "n2");
    let payload = noise(&mut net, 700_000);
    let command = net.send("n1", "n2", &payload, Delivery::Stream).expect("n2 is alive");
    net.run_until(|net| !net.replies("n1", command).is_empty(), secs(40));
    assert_eq!(net.replies("n1", command)[0].1, Reply::Done(Ok(())));
}

#[test]
fn long_expired_events_stay_out_of_a_state_and_are_reported_as_missed() {
    for transport in [Transport::Udp, Transport::UdpOnly] {
        let mut net = cluster(3, 1, transport, forgetful);
        net.stop("n3");
        send(&mut net, 40, 9000);
        net.run_for(secs(30));

        let link = narrow(&mut net, "n3");
        restore(&mut net, "n3");
        net.run_until(TestNet::all_agree, secs(2));
        net.run_for(secs(40));
        assert_eq!(missed(&net, "n3"), 40, "{transport:?}");
        assert!(carried(&mut net, link) < 50_000, "{transport:?}");
    }
}

#[test]
fn short_expired_events_reach_a_member_that_was_away() {
    let mut net = cluster(3, 1, Transport::Udp, forgetful);
    net.stop("n3");
    send(&mut net, 201, 20);
    net.run_for(secs(30));

    restore(&mut net, "n3");
    net.run_for(secs(40));
    assert_heard(&net, "n3", 0..201);
}

#[test]
fn two_survivors_of_an_outage_meet_although_most_dials_hang() {
    for transport in TRANSPORTS {
        for_seeds(0..2, |seed| {
            let mut net = cluster(12, seed, transport, |_| {});
            net.names().iter().for_each(|name| net.power_off(name));
            let pair = ["n1", "n2"].map(String::from);
            pair.iter().for_each(|name| restore(&mut net, name));
            net.run_until(|net| net.agree(&pair), secs(3));
        });
    }
}
