//! Tests of members that get another address while they run (`docs/protocol/failures.md` 8).

use super::*;
use crate::ids::{Generation, Incarnation};
use crate::swim::members::updates::{Announcement, ClaimOrigin};
use crate::wire::message::Alive;

/// Three members that have met, and have no events or snapshot records left to report.
fn three(wire: &wire::Config) -> Net {
    let mut net = Net::new((1..=3).map(|n| {
        let mut config = config(n, wire.clone());
        config.serf.snapshot = true;
        config
    }));
    net.join(2, 1);
    net.join(3, 1);
    net.run(Duration::from_secs(5));
    for n in 1..=3 {
        net.events(n);
        while net.node(n).poll_record().is_some() {}
    }
    net
}

impl Net {
    fn move_host(&mut self, from: u8, to: u8) {
        let mut node = self.nodes.remove(&address(from)).unwrap();
        node.set_advertise(self.now, address(to)).unwrap();
        self.nodes.insert(address(to), node);
    }

    /// Checks that the nodes at these addresses list `n3` as alive at `expected`.
    fn assert_listed(&mut self, nodes: [u8; 3], expected: u8) {
        for at in nodes {
            let member = self.node(at).node().member(b"n3").unwrap();
            assert_eq!((member.status(), member.address()), (Status::Alive, address(expected)), "at {at}");
        }
    }
}

/// Gives `node` an announcement of `n3` at the address `at`. This is not recorded.
fn tell(node: &mut Node, now: Instant, at: u8, incarnation: Incarnation, generation: Generation) {
    let (mut cx, swim, _) = node.core.parts(now);
    let versions = Some(cx.roster.versions(swim.local()));
    let alive = Alive { incarnation, node: b"n3", ip: Some(address(at).ip()), port: 7946, meta: None, versions };
    swim.handle_alive(&mut cx, Announcement { alive: &alive, generation }, ClaimOrigin::Datagram(address(2)));
    node.settle(now);
}

fn identity(node: &Node) -> (Incarnation, Generation) {
    let Core { swim, roster, .. } = &node.core;
    (swim.incarnation(swim.local()), roster.generation(swim.local()))
}

#[test]
fn a_move_is_an_update_and_no_failure() {
    let mut net = three(&wire::Config::native());
    for (from, to) in [(3, 9), (9, 3), (3, 8)] {
        net.move_host(from, to);
        net.run(Duration::from_millis(100));
        net.assert_listed([1, 2, to], to);
        net.run(Duration::from_mins(1));
        for at in [1, 2, to] {
            assert_eq!(net.events(at), [(MemberEvent::Update, "n3".into())], "at {at}");
            let node = net.node(at);
            let records: Vec<_> = core::iter::from_fn(|| node.poll_record()).collect();
            assert!(alloc::format!("{records:?}").contains(&alloc::format!("{}", address(to))), "{records:?}");
            assert_eq!((node.node().stats().conflicts, node.node().stats().refutations), (0, 0));
        }
    }
    assert_eq!(net.node(8).node().config().advertise, address(8));

    let trace = net.nodes.remove(&address(8)).unwrap().into_sink();
    let mut replay = Replay::new(&trace, Keyring::new(), None).unwrap();
    replay.run().unwrap();
    assert_eq!(replay.node().local().address(), address(8));
}

#[test]
fn news_for_the_old_address_follows_the_member() {
    let mut net = three(&wire::Config::native());
    net.say(1, "deploy", None);
    net.move_host(3, 9);
    net.run(Duration::from_millis(100));
    assert_eq!(net.user_events(9).len(), 1);
    net.sent.clear();
    net.run(Duration::from_secs(10));
    assert!(net.sent.iter().all(|(_, to, _)| *to != address(3)));
}

/// Members of earlier versions pass announcements on without their generations.
#[test]
fn outdated_announcements_change_nothing() {
    let mut net = three(&wire::Config::native());
    let (incarnation, generation) = identity(net.node(3).node());
    net.move_host(3, 9);
    net.run(Duration::from_secs(1));
    for generation in [generation, Generation::NONE] {
        for at in [1, 9] {
            let now = net.now;
            tell(net.node(at).node_mut(), now, 3, incarnation, generation);
        }
        net.run(Duration::from_secs(20));
        net.assert_listed([1, 2, 9], 9);
        for at in [1, 9] {
            let stats = net.node(at).node().stats();
            assert_eq!((stats.conflicts, stats.refutations), (0, 0), "at {at}, {generation:?}");
        }
    }
}

#[test]
fn a_move_that_first_comes_without_a_generation_is_no_conflict() {
    let mut net = three(&wire::Config::native());
    net.move_host(3, 9);
    let (now, (incarnation, _)) = (net.now, identity(net.node(9).node()));
    tell(net.node(1).node_mut(), now, 9, incarnation, Generation::NONE);
    net.run(Duration::from_secs(20));
    net.assert_listed([1, 2, 9], 9);
    assert_eq!(net.node(1).node().stats().conflicts, 0);
}

#[test]
fn a_member_that_had_no_address_for_a_while_returns() {
    let mut net = three(&wire::Config::native());
    let mut away = Net { nodes: net.nodes.split_off(&address(3)), now: net.now, ..Net::new([]) };
    net.run(Duration::from_mins(2));
    away.run(Duration::from_mins(2));
    assert_eq!((net.status(1, 3), away.status(3, 1)), (Some(Status::Failed), Some(Status::Failed)));
    net.nodes.append(&mut away.nodes);
    net.move_host(3, 9);
    net.run(Duration::from_secs(5));
    net.assert_listed([1, 2, 9], 9);
    assert_eq!(net.status(9, 1), Some(Status::Alive));
}

#[test]
fn on_serfs_wire_a_move_is_like_a_restart() {
    let mut net = three(&wire::Config::serf());
    net.move_host(3, 9);
    net.run(Duration::from_mins(2));
    net.assert_listed([1, 2, 9], 9);
    assert_eq!(net.events(1), [(MemberEvent::Failed, "n3".into()), (MemberEvent::Join, "n3".into())]);
    assert!(!net.node(9).node().has_lost_name());
}

#[test]
fn some_addresses_change_nothing() {
    let mut net = three(&wire::Config::native());
    let (now, before) = (net.now, identity(net.node(3).node()));
    for bad in ["0.0.0.0:7946", "127.0.0.9:0"].map(|text| text.parse().unwrap()) {
        assert_eq!(net.node(3).set_advertise(now, bad), Err(ConfigError::Advertise(bad)));
    }
    assert_eq!(net.node(3).set_advertise(now, address(3)), Ok(()));
    assert_eq!(identity(net.node(3).node()), before);

    net.node(3).leave(now);
    net.run(Duration::from_secs(15));
    net.move_host(3, 9);
    net.run(Duration::from_secs(5));
    assert_eq!((net.status(1, 3), net.node(9).node().config().advertise), (Some(Status::Left), address(3)));
}
