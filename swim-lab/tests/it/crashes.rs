//! Tests that a crashed process is known at once, and that nothing else is taken for one: `docs/protocol/failures.md`
//! 9.

use core::ops::Range;
use core::time::Duration;

use swim_core::{Config, Event, Status, Transport};
use swim_sim::network::{Fault, Route};
use swim_sim::world::Interruption;
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 42;

/// A cluster whose watch connections are open.
fn watched(members: usize, seed: u64, tune: impl Fn(&mut Config) + 'static) -> TestNet {
    let mut net = TestNet::tuned(members, seed, tune).converged();
    net.run_for(secs(6));
    net
}

/// The time until all running members list these as failed.
fn known_after(net: &mut TestNet, gone: &[&str]) -> Duration {
    let observers = net.names();
    let has_failed = |net: &TestNet, at: &str, name: &str| {
        net[at].member(name.as_bytes()).is_none_or(|member| member.status() == Status::Failed)
    };
    net.run_until(|net| observers.iter().all(|at| gone.iter().all(|name| has_failed(net, at, name))), secs(100))
}

fn crashes_detected(net: &TestNet) -> u64 {
    net.names().iter().map(|name| net.stats(name).crashes_detected).sum()
}

#[test]
#[ignore = "heavy"]
fn a_killed_process_is_known_at_once() {
    for transport in [Transport::Udp, Transport::Tcp] {
        for members in [2, 3, 4, 30] {
            let mut net = watched(members, SEED, move |config| config.transport = transport);
            net.run_for(secs(200)); // Longer than an unused tunnel lasts.
            net.crash("n2");
            let took = known_after(&mut net, &["n2"]);
            assert!(took < ms(if members == 2 { 300 } else { 100 }), "{transport:?}, {members} members: {took:?}");
            assert_eq!(crashes_detected(&net), 1, "{transport:?}, {members} members");
        }
    }
}

#[test]
#[ignore = "heavy"]
fn a_killed_process_is_known_within_a_second_despite_loss() {
    let time = |seed| {
        let mut net = watched(30, seed, |_| {});
        net.set_loss(0.3);
        net.run_for(secs(10));
        net.crash("n2");
        known_after(&mut net, &["n2"])
    };
    let mut times: Vec<_> = (SEED..SEED + 11).map(time).collect();
    times.sort();
    assert!(times[5] < secs(1) && times[10] < secs(8), "{times:?}");
}

#[test]
fn the_last_of_three_knows() {
    for seed in SEED..SEED + 10 {
        let mut net = watched(3, seed, |_| {});
        ["n2", "n3"].into_iter().for_each(|name| net.crash(name));
        let took = known_after(&mut net, &["n2", "n3"]);
        assert!(took < ms(500), "seed {seed}: {took:?}");

        let mut net = watched(3, seed, |_| {});
        ["n2", "n3"].into_iter().for_each(|name| net.power_off(name));
        let took = known_after(&mut net, &["n2", "n3"]);
        assert!(took > secs(6) && took < secs(8), "seed {seed}: {took:?}");
    }
}

#[test]
fn without_evidence_the_stall_tolerance_decides() {
    type Case = (&'static str, fn(&mut Config), fn(&mut TestNet));
    let table: [Case; 5] = [
        ("an orderly stop", |_| {}, |net| net.stop("n2")),
        ("a power failure", |_| {}, |net| net.power_off("n2")),
        ("the member's switch", |config| config.swim.crash_detection = config.name != "n2", |net| net.crash("n2")),
        ("the others' switch", |config| config.swim.crash_detection = config.name == "n2", |net| net.crash("n2")),
        ("no streams", |config| config.swim.stream_probes = false, |net| net.crash("n2")),
    ];
    for (case, tune, end) in table {
        let mut net = watched(6, SEED, tune);
        end(&mut net);
        let took = known_after(&mut net, &["n2"]);
        assert!(took > secs(3) && took < secs(6) && crashes_detected(&net) == 0, "{case}: {took:?}");
    }
}

#[test]
fn an_interrupted_watch_connection_is_replaced() {
    for how in [Interruption::Reset, Interruption::Close, Interruption::Forget] {
        let mut net = watched(6, SEED, |_| {});
        let host = net.host("n2");
        net.world_mut().interrupt_streams(host, how);
        net.run_for(secs(if how == Interruption::Forget { 120 } else { 3 }));
        net.crash("n2");
        let took = known_after(&mut net, &["n2"]);
        assert!(took < ms(100), "{how:?}: {took:?}");
    }
}

/// The connection to the first process is never closed.
#[test]
fn the_process_after_a_power_failure_is_watched() {
    let mut net = watched(6, SEED, |_| {});
    net.power_off("n2");
    net.restart("n2");
    net.join("n2", "n1");
    net.run_for(secs(3));
    assert_eq!(net.deaths(), []);
    net.crash("n2");
    assert!(known_after(&mut net, &["n2"]) < ms(100));
}

#[test]
fn a_crashed_seed_that_knows_nobody_is_found_within_seconds() {
    for down in [ms(200), secs(4)] {
        let mut net = watched(6, SEED, |_| {});
        net.crash("n1");
        net.run_for(down);
        assert_eq!(net.deaths().len(), 5);
        net.restart("n1");
        let took = net.run_until(TestNet::all_agree, secs(60));
        // A node without seeds first gets a few seconds in which it may be told to join another cluster.
        assert!(took < secs(5), "{down:?}: {took:?}");
    }
}

/// One thing that looks like a crash to some degree, and is over within the stall tolerance.
fn mislead(net: &mut TestNet, has_proxies: bool) {
    let mut below = |bound| net.world_mut().rng_mut().below(bound);
    let (choice, time, how, is_local) = (below(5), ms(100 + below(1900)), below(3), below(3) == 0);
    let (pick, names) = (below(1000) as usize, net.names());
    let name = &names[pick % names.len()];
    let (host, address) = (net.host(name), net.address(name));
    let route = if is_local { Route::out_of(address).and_back() } else { Route::towards(address) };
    // Only a proxy closes a connection for a process that runs.
    let close = if has_proxies { Interruption::Close } else { Interruption::Reset };
    // Without datagrams, a forgotten connection is itself a silence, which would add to that of the other fault.
    let has_datagrams = net[name.as_str()].config().transport == Transport::Udp;
    let forget = if has_datagrams { Interruption::Forget } else { Interruption::Reset };
    let how = [Interruption::Reset, forget, close][how as usize];
    let (faults, how, pauses): (&[Fault], _, _) = match choice {
        0 => (&[], how, true),
        1 => (&[Fault::TcpRejected], how, true),
        2 => (&[Fault::TcpRejected, Fault::UdpBlocked], how, false),
        // A proxy for TCP that keeps the source address restarts, so only the pings show that the member is alive.
        3 if has_datagrams => (&[Fault::TcpRejected], Interruption::Close, false),
        // The accept queue is full.
        _ => (&[Fault::TcpBlocked], how, true),
    };
    let imposed: Vec<_> = faults.iter().map(|fault| net.impose(route.clone(), *fault)).collect();
    net.world_mut().interrupt_streams(host, how);
    if pauses {
        net.pause(name, time);
    }
    net.run_for(time);
    imposed.into_iter().for_each(|fault| net.lift(fault));
    net.run_for(secs(8));
}

fn nobody_fails(seeds: Range<u64>) {
    for seed in seeds {
        let (members, has_proxies) = ([2, 3, 4, 5, 8][(seed % 5) as usize], seed % 3 == 0);
        let transport = if seed % 7 == 0 { Transport::Tcp } else { Transport::Udp };
        let mut net = TestNet::tuned(members, seed, move |config| config.transport = transport);
        if has_proxies {
            net.impose(Route::all(), Fault::Sidecar);
        }
        let mut net = net.converged();
        // TCP repeats a lost SYN only after a second, which would take some faults beyond the stall tolerance.
        net.set_loss(if transport == Transport::Tcp { 0.0 } else { [0.0, 0.0, 0.01, 0.1][(seed % 4) as usize] });
        net.run_for(secs(3));
        for round in 0..6 {
            mislead(&mut net, has_proxies);
            assert_eq!(net.deaths(), [], "seed {seed}, round {round}");
        }
    }
}

#[test]
#[ignore = "heavy"]
fn firewalls_proxies_and_pauses_kill_nobody() {
    nobody_fails(0..120);
}

#[test]
#[ignore = "long: takes minutes"]
fn firewalls_proxies_and_pauses_kill_nobody_in_5000_seeds() {
    nobody_fails(10_000..15_000);
}

#[test]
#[ignore = "heavy"]
fn neighbours_that_lose_power_together_are_found_together() {
    let mut net = watched(120, SEED, |_| {});
    let gone: Vec<_> = net.names().into_iter().skip(60).collect();
    gone.iter().for_each(|name| net.power_off(name));
    let took = known_after(&mut net, &gone.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(took < secs(8), "{took:?}");
    assert_eq!(net.deaths().len(), 60 * 60);
}

#[test]
#[ignore = "heavy"]
fn a_member_that_hardly_hears_is_degraded() {
    let conditions = |net: &TestNet| -> Vec<(String, bool)> {
        let of = |event: &Event| {
            let Event::Condition { member, degraded } = event else { return None };
            Some((member.to_string(), *degraded))
        };
        net.events("n1").iter().filter_map(|(_, event)| of(event)).collect()
    };
    let time = |seed| {
        let mut net = watched(20, seed, |_| {});
        let set_loss = |net: &mut TestNet, loss| {
            for other in net.names() {
                let (from, to) = (net.address(&other), net.address("n3"));
                net.world_mut().network_mut().link_mut(from, to).loss = loss;
            }
        };
        set_loss(&mut net, 0.8);
        let took = net.run_until(|net| !conditions(net).is_empty(), secs(120));
        net.run_for(secs(60));
        set_loss(&mut net, 0.0);
        net.run_for(secs(60));
        assert_eq!(conditions(&net), [("n3".to_owned(), true), ("n3".to_owned(), false)], "seed {seed}");
        took
    };
    let mut times: Vec<_> = (SEED..SEED + 11).map(time).collect();
    times.sort();
    assert!(times[5] < secs(25) && times[10] < secs(60), "{times:?}");
}
