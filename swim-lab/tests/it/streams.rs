//! Tests streams as the only transport, or beside datagrams: `docs/protocol/paths.md` 2 and 4.

use swim_core::{Delivery, Event, Transport, UserEvent};
use swim_sim::network::{Bandwidth, Fault, Route};
use swim_sim::{TestNet, ms, secs};

const BOTH: [Transport; 2] = [Transport::Udp, Transport::Tcp];

fn noise(net: &mut TestNet, len: usize) -> Vec<u8> {
    (0..len).map(|_| net.world_mut().rng_mut().below(256) as u8).collect()
}

#[test]
#[ignore = "slow"]
fn a_burst_is_refused_fails_nobody_and_ends() {
    const RATE: u64 = 31_250;
    for transport in BOTH {
        let mut net = TestNet::tuned(12, 1, move |config| {
            config.transport = transport;
            config.zone = Some(format!("z{}", config.name.as_bytes().last().unwrap() % 2));
        })
        .converged();
        let names = net.names();
        let [east, west] = [0, 1].map(|zone| Vec::from_iter(names[zone..].iter().step_by(2).map(|it| net.address(it))));
        let link = Fault::SharedLink(Bandwidth { rate: RATE, queue: 6250 });
        let border = net.impose(Route::between(&east, &west), link);
        net.impose(Route::between(&west, &east), link);
        let mut accepted = 0;
        for name in names.iter().cycle().take(9000) {
            let payload = noise(&mut net, 400);
            let event = UserEvent { name: b"e", payload: Some(&payload), coalesce: false };
            accepted +=
                u64::from(net.on(name, |node, now| !node.node().is_congested() && node.user_event(now, event).is_ok()));
            net.run_for(secs(1) / 300);
        }
        assert!((2000..7000).contains(&accepted), "{transport:?}: {accepted}");
        net.run_for(secs(20));
        let offered = |net: &mut TestNet| net.world_mut().network_mut().usage(border).unwrap().bytes_offered;
        let before = offered(&mut net);
        names.iter().for_each(|name| assert_eq!(net.user_events(name).len() as u64, accepted, "{transport:?}"));
        net.run_for(secs(10));
        assert!(offered(&mut net) - before < RATE, "{transport:?}: more than a tenth of the link is still in use");
        assert_eq!(net.deaths(), [], "{transport:?}");
    }
}

#[test]
fn a_black_hole_delays_a_long_value_once() {
    for transport in BOTH {
        let mut net =
            TestNet::tuned(4, 1, move |config| (config.transport, config.serf.value_size_limit) = (transport, 4096))
                .converged();
        net.run_for(secs(5));
        net.impose(Route::all(), Fault::BlackHole(1400));
        for bound in [secs(10), ms(100)] {
            let value = noise(&mut net, 3000);
            net.on("n1", |node, now| node.set_value(now, "cert", &value, None)).unwrap();
            net.run_for(bound);
            for name in net.names() {
                let values = net.on(&name, |node, _| node.node().member(b"n1").unwrap().values());
                assert!(values.get("cert") == Some(&value), "{transport:?}: {name} after {bound:?}");
            }
        }
        assert_eq!(net.deaths(), []);
    }
}

#[test]
fn a_black_hole_is_reported_for_as_long_as_it_lasts() {
    let mut net = TestNet::tuned(2, 1, |config| config.serf.value_size_limit = 4096).converged();
    let (hole, value) = (net.impose(Route::all(), Fault::BlackHole(1400)), noise(&mut net, 3000));
    net.on("n1", |node, now| node.set_value(now, "cert", &value, None)).unwrap();
    let degraded = |net: &mut TestNet, time| {
        net.run_for(secs(time));
        net.on("n2", |node, _| node.node().summary().paths_degraded)
    };
    assert_eq!([degraded(&mut net, 20), degraded(&mut net, 200)], [1, 1]);
    net.lift(hole);
    assert_eq!(degraded(&mut net, 65), 0);
}

#[test]
fn a_second_fall_of_the_mtu_is_found() {
    let mut net = TestNet::lan(3, 1).converged();
    net.impose(Route::all(), Fault::Mtu(1400));
    net.on("n1", |node, now| node.check_path(now, b"n2"));
    net.run_for(secs(60));
    net.impose(Route::all(), Fault::Mtu(1280));
    for _ in 0..20 {
        let payload = noise(&mut net, 1250);
        net.send("n1", "n2", &payload, Delivery::Datagram).unwrap();
        net.run_for(secs(10));
    }
    assert!(net.events("n2").iter().filter(|(_, event)| matches!(event, Event::Message { .. })).count() >= 19);
}

#[test]
#[ignore = "heavy"]
fn members_without_datagrams_do_not_take_them_from_others() {
    let mut net = TestNet::tuned(6, 1, |config| config.transport = BOTH[usize::from(config.name.as_bytes()[1] > b'4')])
        .converged();
    net.run_for(secs(1800));
    let before = net.stats("n1").probes_acked_directly;
    net.run_for(secs(100));
    assert!(net.stats("n1").probes_acked_directly >= before + 25);
}

#[test]
#[ignore = "heavy"]
fn connections_last_while_all_members_send() {
    let mut net = TestNet::tuned(64, 1, |config| config.transport = Transport::Tcp).converged();
    net.run_for(secs(120));
    let dials = |net: &TestNet| net.names().iter().map(|name| net.stats(name).tunnels_opened).sum::<u64>();
    let before = dials(&net);
    for name in net.names() {
        net.user_event(&name, "e", &name);
        net.run_for(secs(1));
    }
    net.names().iter().for_each(|name| assert_eq!(net.user_events(name).len(), 64));
    assert!(dials(&net) - before < 64 * 64 / 20, "{}", dials(&net) - before);
}
