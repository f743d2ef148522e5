//! Tests clusters whose members have zones: see `docs/protocol/broadcast.md` 7.

use core::cell::{Cell, RefCell};
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::rc::Rc;

use swim_core::{Config, Query, wire};
use swim_sim::network::{Latency, Matrix};
use swim_sim::world::Verdict;
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 311;
const PAYLOAD: &str = "a payload that a tap can find";
/// The one-way delays between three regions, in milliseconds.
const DELAYS: [[u64; 3]; 3] = [[0, 30, 100], [30, 0, 80], [100, 80, 0]];

/// The member `n7` has the address 10.0.0.7.
fn number(address: SocketAddr) -> usize {
    let IpAddr::V4(ip) = address.ip() else { unreachable!() };
    ip.octets()[3].into()
}

fn region(address: SocketAddr) -> usize {
    number(address) % 3
}

/// Members in three regions. Each has its region as its zone, unless `tune` changes that.
fn regions(members: usize, seed: u64, tune: impl Fn(&mut Config) + 'static) -> TestNet {
    let mut net = TestNet::tuned(members, seed, move |config| {
        config.zone = Some(format!("region-{}", region(config.advertise)));
        config.wire.compression = false;
        tune(config);
    });
    let mut matrix = Matrix::new(DELAYS.map(|row| row.map(ms).to_vec()).to_vec());
    net.names().iter().for_each(|name| matrix.put(net.address(name), region(net.address(name))));
    net.world_mut().network_mut().set_matrix(Some(matrix));
    net.set_latency(Latency::Uniform(Duration::from_micros(200), Duration::from_micros(400)));
    let mut net = net.converged();
    net.run_for(secs(30));
    net
}

fn names_in(net: &TestNet, wanted: impl Fn(usize) -> bool) -> Vec<String> {
    net.names().into_iter().filter(|name| wanted(region(net.address(name)))).collect()
}

/// Counts the copies of [`PAYLOAD`] that cross a border from now on.
fn count_crossings(net: &mut TestNet) -> Rc<Cell<usize>> {
    let count = Rc::new(Cell::new(0));
    let counted = Rc::clone(&count);
    net.world_mut().tap(move |_, from, to, datagram| {
        let copies = datagram.windows(PAYLOAD.len()).filter(|bytes| *bytes == PAYLOAD.as_bytes()).count();
        counted.set(counted.get() + if region(from) == region(to) { 0 } else { copies });
        Verdict::Pass
    });
    count
}

/// Sends a query, and returns how long it takes to the last of `members`. Unlike an event, a query that the tree misses
/// is never repaired.
fn time_to(net: &mut TestNet, origin: &str, members: &[String]) -> Duration {
    let name = format!("at {:?}", net.now());
    net.query(origin, Query { name: name.as_bytes(), ..Query::default() });
    net.run_until(|net| members.iter().all(|member| net.queries(member, &name) == 1), secs(10))
}

#[test]
#[ignore = "heavy"]
fn event_enters_each_zone_once() {
    let mut net = regions(120, SEED, |_| {});
    let (names, crossings) = (net.names(), count_crossings(&mut net));
    for (sent, origin) in (1..).zip(names.iter().step_by(7)) {
        let home = region(net.address(origin));
        net.user_event(origin, "event", PAYLOAD);
        let mut waited = Duration::ZERO;
        let mut by_distance = [0, 1, 2];
        by_distance.sort_by_key(|other| DELAYS[home][*other]);
        for other in by_distance {
            let limit = ms(DELAYS[home][other] + 2);
            net.run_for(limit - core::mem::replace(&mut waited, limit));
            let members = names_in(&net, |region| region == other);
            assert!(members.iter().all(|name| net.stats(name).user_events == sent), "from {origin} to region {other}");
        }
        net.run_for(secs(1));
        assert_eq!(crossings.take(), 2, "from {origin}");
    }
}

/// The retransmission timeout within a zone does not depend on the round trips to the others.
#[test]
#[ignore = "heavy"]
fn loss_within_a_zone_is_repaired_at_its_speed() {
    let mut net = regions(60, SEED, |_| {});
    let mut count = 0;
    net.world_mut().tap(move |_, from, to, _| {
        count += 1;
        if region(from) == region(to) && count % 20 == 0 { Verdict::Drop } else { Verdict::Pass }
    });
    let home = names_in(&net, |region| region == 0);
    let slowest = home.iter().map(|origin| {
        net.run_for(secs(1));
        time_to(&mut net, origin, &home)
    });
    let slowest = slowest.max().unwrap();
    assert!((ms(5)..ms(30)).contains(&slowest), "{slowest:?}");
}

/// Some members have no zone, and some run memberlist's protocol. All join through one of these.
#[test]
#[ignore = "heavy"]
fn members_with_and_without_zones_form_one_cluster() {
    for has_old_members in [false, true] {
        let mut net = regions(45, SEED, move |config| {
            let number = number(config.advertise);
            config.zone.take_if(|_| number % 4 == 1);
            config.swim.baseline.gossip_only = has_old_members && number % 8 == 1;
        });
        let names = net.names();
        for origin in ["n1", "n2", "n5", "n6"] {
            let took = time_to(&mut net, origin, &names);
            assert!(has_old_members || took < ms(300), "from {origin}: {took:?}");
        }
        net.set_tag("n2", "zone", "a tag");
        net.run_for(secs(5));
        for name in &names {
            let [with, without] = [b"n2", b"n5"].map(|member| net[name].member(member).unwrap());
            assert_eq!((with.zone(), without.zone()), (Some("region-2"), None), "at {name}");
            assert_eq!(with.tags().iter().collect::<Vec<_>>(), [("zone", "a tag")]);
        }
    }
}

#[test]
fn zones_are_announced_on_serfs_wire_too() {
    let net = regions(4, SEED, |config| config.wire = wire::Config::serf());
    assert_eq!(net["n1"].member(b"n2").unwrap().zone(), Some("region-2"));
}

/// Members restart one by one, too fast to be declared failed: first into a zone, then into another, then into none.
/// Meanwhile, the others disagree about their zones.
#[test]
#[ignore = "slow"]
fn changing_zones_under_traffic_loses_nothing() {
    for seed in SEED..SEED + 3 {
        let prefix = Rc::new(RefCell::new(None));
        let current = Rc::clone(&prefix);
        let mut net = regions(24, seed, move |config| {
            config.zone = current.borrow().map(|prefix: &str| format!("{prefix}-{}", region(config.advertise)));
        });
        let (names, mut sent) = (net.names(), 0);
        for next in [Some("old"), Some("new"), None] {
            prefix.replace(next);
            for (index, name) in names.iter().enumerate() {
                net.stop(name);
                net.restart(name);
                net.join(name, &names[(index + 1) % names.len()]);
                net.run_until(|net| net[name].members().count() == names.len(), secs(5));
                let first = sent;
                for origin in names.iter().cycle().skip(index).step_by(5).take(10) {
                    net.user_event(origin, &format!("{sent}"), "");
                    net.query(origin, Query { name: format!("{sent}").as_bytes(), ..Query::default() });
                    net.run_for(ms(25));
                    sent += 1;
                }
                net.run_for(secs(3));
                for member in &names {
                    let events = net.user_events(member);
                    for label in (first..sent).map(|number| number.to_string()) {
                        let times =
                            (events.iter().filter(|told| told.name == label).count(), net.queries(member, &label));
                        assert_eq!(
                            times,
                            (1, 1),
                            "{label} at {member}, after {name} has moved to {next:?}, seed {seed}"
                        );
                    }
                }
            }
        }
        assert_eq!(net.deaths(), []);
    }
}

/// The members that would receive a message for their zone are dead, but nobody knows it yet.
#[test]
#[ignore = "heavy"]
fn zone_is_reached_although_half_of_it_has_crashed() {
    let mut net = regions(90, SEED, |_| {});
    let crashed: Vec<_> = names_in(&net, |region| region == 1).into_iter().step_by(2).collect();
    let alive: Vec<_> = net.names().into_iter().filter(|name| !crashed.contains(name)).collect();
    crashed.iter().for_each(|name| net.power_off(name));
    for origin in names_in(&net, |region| region == 0).iter().take(6) {
        let took = time_to(&mut net, origin, &alive);
        assert!(took < ms(1500), "from {origin}: {took:?}");
    }
}

#[test]
#[ignore = "heavy"]
fn broken_border_is_bypassed_through_a_third_zone() {
    let mut net = regions(45, SEED, |_| {});
    let [near, far] = [0, 1].map(|wanted| names_in(&net, |region| region == wanted));
    for (a, b) in near.iter().flat_map(|a| far.iter().map(move |b| (a, b))) {
        let (a, b) = (net.address(a), net.address(b));
        net.cut(a, b);
        net.cut(b, a);
    }
    let names = net.names();
    for round in 0..60 {
        let took = time_to(&mut net, "n3", &names);
        assert!(took < ms(1000), "round {round}: {took:?}");
        net.run_for(ms(500));
    }
    assert_eq!(net.deaths(), []);
}

/// Messages for the other zones do not wait for the lost one, and its failure is known about as soon as without zones.
#[test]
#[ignore = "slow"]
fn loss_of_a_whole_zone_does_not_hold_up_the_others() {
    let time_to_notice = |has_zones: bool, seed| {
        let mut net = regions(60, seed, move |config| _ = config.zone.take_if(|_| !has_zones));
        let (lost, rest) = (names_in(&net, |region| region == 2), names_in(&net, |region| region != 2));
        lost.iter().for_each(|name| net.power_off(name));
        let took = time_to(&mut net, "n3", &rest);
        assert!(!has_zones || took <= ms(40), "{took:?}");
        let noticed = net.run_until(|net| rest.iter().all(|name| net[name].summary().failed == lost.len()), secs(60));
        assert!(net.agree(&rest));
        took + noticed
    };
    let [with, without] =
        [true, false].map(|has_zones| (SEED..SEED + 4).map(|seed| time_to_notice(has_zones, seed)).sum::<Duration>());
    assert!(with < without * 5 / 4, "{with:?} with zones, {without:?} without");
}
