//! The rules of docs/protocol/failures.md, with the default configuration: a stall tolerance of 3 s.

use core::net::SocketAddr;

use super::*;
use crate::swim::trust::Contact;
use crate::swim::{Exchange, Swim};
use crate::testing::{Parts, accusation, address, alive, heard};
use crate::wire::message::{IndirectPing, Source, State};

/// A node that probes the member `m2`, which does not answer.
struct Scene {
    parts: Parts,
    swim: Swim,
    target: MemberId,
    start: Instant,
    /// How many of the witnesses send a nack, each time that they are asked.
    confirming: usize,
    /// Whether other members go on sending to the node.
    hears_others: bool,
    /// The sequence number of each ping.
    pings: Vec<SequenceNumber>,
    relays_asked: usize,
    witnesses: Vec<(SocketAddr, SequenceNumber)>,
}

impl Scene {
    fn new(others: u8) -> Self {
        let mut parts = Parts::new();
        let swim = parts.cluster(others);
        let (target, start) = (parts.roster.find(b"m2").unwrap(), parts.now);
        let (pings, witnesses) = (Vec::new(), Vec::new());
        let mut scene =
            Self { parts, swim, target, start, confirming: 0, hears_others: true, pings, relays_asked: 0, witnesses };
        scene.probe();
        scene
    }

    fn probe(&mut self) {
        let cx = &mut self.parts.cx();
        self.swim.detect(|detector, env| detector.witness().unwrap().probe_now(cx, env, self.target));
    }

    /// Runs until so many ms after the start, or until the probe has ended. Returns the ms of the last step.
    fn run(&mut self, millis: u64) -> u128 {
        let end = self.start + Duration::from_millis(millis);
        self.transmit();
        while let Some(due) = self.parts.timers.deadline(Timer::ProbeRetry).filter(|due| *due <= end) {
            self.parts.now = due;
            if self.hears_others {
                self.swim.on_any_message(due);
            }
            self.swim.on_probe_timeout(&mut self.parts.cx(), Timer::ProbeRetry);
            self.transmit();
            self.swim.check(&self.parts.roster, &self.parts.timers);
        }
        (self.parts.now - self.start).as_millis()
    }

    fn transmit(&mut self) {
        while let Some(outgoing) = self.parts.outbox.pop() {
            if let Outgoing::Probe { seq } = outgoing {
                self.pings.push(seq);
                self.swim.ping_sent(&mut self.parts.cx(), seq);
            } else if let Outgoing::Indirect { seq, relay, nack, .. } = outgoing {
                assert_ne!(relay, address(2), "the target is not asked about itself");
                self.relays_asked += usize::from(!nack);
                if nack && self.witnesses.iter().all(|(known, _)| *known != relay) {
                    self.witnesses.push((relay, seq));
                }
                if nack && self.witnesses.iter().take(self.confirming).any(|(known, _)| *known == relay) {
                    self.swim.handle_nack(&mut self.parts.cx(), seq);
                }
            }
        }
    }

    fn is_dead(&self) -> bool {
        self.swim.state(self.target) == Some(State::Dead)
    }
}

#[test]
fn probe_escalates_from_pings_to_relays_to_witnesses() {
    #[rustfmt::skip]
    let table = [
        // ms   pings  requests to relays  witnesses  streams  silent
        (0,     1,     0,                  0,         0,       false),
        (300,   4,     0,                  0,         0,       false), // the first pings follow each other quickly
        (749,   5,     0,                  0,         0,       false),
        (1050,  6,     3,                  0,         1,       true),  // the first ping after T/4
        (2999,  11,    9,                  0,         1,       true),
        (3000,  12,    9,                  6,         1,       true),
        (3375,  13,    9,                  9,         1,       true),  // those not yet asked come first
    ];
    let (mut scene, mut streams_seen) = (Scene::new(10), 0);
    for (millis, pings, relays, witnesses, streams, is_silent) in table {
        scene.run(millis);
        while let Some(Exchange::Probe { .. }) = scene.swim.poll_exchange() {
            streams_seen += 1;
        }
        let seen = (scene.pings.len(), scene.relays_asked, scene.witnesses.len(), streams_seen);
        assert_eq!(seen, (pings, relays, witnesses, streams), "after {millis} ms");
        assert_eq!(scene.swim.detector.is_silent(scene.target), is_silent, "after {millis} ms");
    }
}

#[test]
fn only_a_quorum_of_witnesses_makes_a_death_public() {
    #[rustfmt::skip]
    let table = [
        // others  confirming  dead after ms  announced
        (10,       5,          Some(3000),    true),
        (10,       4,          Some(15_000),  false), // however often each of them confirms
        (10,       1,          Some(15_000),  false),
        (10,       0,          None,          false), // our own timer alone kills nobody
        (7,        4,          Some(3000),    true),  // two thirds of six
        (7,        3,          Some(15_000),  false),
        (4,        2,          Some(3000),    true),
        (4,        1,          Some(15_000),  false),
        (2,        1,          Some(3000),    true),
        (1,        0,          Some(3200),    false), // nobody could be a witness
    ];
    for (others, confirming, dead_after, is_announced) in table {
        let mut scene = Scene { confirming, ..Scene::new(others) };
        let millis = scene.run(60_000);
        let row = (others, confirming);
        assert_eq!(scene.is_dead().then_some(millis), dead_after, "{row:?}");
        assert_eq!(scene.swim.silence(scene.target).map(|silence| silence.as_millis()), dead_after, "{row:?}");
        assert_eq!(scene.swim.dissemination.queue.has(scene.target), is_announced, "{row:?}");
        assert_eq!(scene.swim.active(), usize::from(others) - usize::from(scene.is_dead()), "{row:?}");
        let is_unconfirmed = scene.is_dead() && !is_announced;
        assert_eq!(scene.swim.health_score(), u32::from(is_unconfirmed), "{row:?}");
        assert_eq!(
            scene.swim.observer.isolation.keeps_the_dead(scene.parts.now),
            is_unconfirmed && others > 1,
            "{row:?}"
        );
    }
}

#[test]
fn any_sign_of_life_ends_the_probe() {
    #[derive(Debug)]
    enum Sign {
        Ack { has_digest: bool },
        AckOfAnotherPing,
        AckThroughWitness,
        StreamAck,
        Alive { incarnation: u32 },
    }
    #[rustfmt::skip]
    let table = [
        // ms  what comes                       round trip in ms  survives
        (40,   Sign::Ack { has_digest: false }, Some(40),         true),
        (140,  Sign::Ack { has_digest: false }, None,             true), // it may answer either of two pings
        (140,  Sign::Ack { has_digest: true },  Some(140),        true),
        (40,   Sign::AckOfAnotherPing,          None,             false),
        (3040, Sign::AckThroughWitness,         None,             true),
        (1100, Sign::StreamAck,                 None,             true),
        (3040, Sign::Alive { incarnation: 2 },  None,             true),
        (3040, Sign::Alive { incarnation: 1 },  None,             false),
    ];
    for (millis, sign, rtt, survives) in table {
        let mut scene = Scene::new(10);
        scene.run(millis);
        scene.parts.now = scene.start + Duration::from_millis(millis);
        let (swim, cx, seq) = (&mut scene.swim, &mut scene.parts.cx(), scene.pings[0]);
        let mut answered = None;
        match sign {
            Sign::Ack { has_digest } => answered = swim.handle_ack(cx, seq, if has_digest { &[0] } else { &[] }),
            Sign::AckOfAnotherPing => answered = swim.handle_ack(cx, seq.next(), &[]),
            Sign::AckThroughWitness => answered = swim.handle_ack(cx, scene.witnesses[0].1, &[]),
            Sign::StreamAck => swim.handle_stream_ack(cx, seq),
            Sign::Alive { incarnation } => {
                _ = swim.handle_alive(cx, &alive("m2", incarnation, address(2), b""), heard())
            }
        }
        assert_eq!(answered.map(|answered| answered.rtt.as_millis()), rtt, "{sign:?}");
        assert_eq!(scene.swim.detector.target(seq).is_none(), survives, "{sign:?}");
        scene.confirming = 10;
        scene.run(60_000);
        assert_eq!(scene.is_dead(), !survives, "{sign:?}");
    }
}

#[test]
fn flapping_member_gets_a_longer_tolerance() {
    for (flaps, dead_after) in [(0, 3000), (1, 3000), (2, 6000), (3, 12_000)] {
        let mut scene = Scene { confirming: 5, ..Scene::new(10) };
        for incarnation in 1..=flaps {
            scene.swim.handle_dead(&mut scene.parts.cx(), &accusation("m2", incarnation, "m3"));
            scene.swim.handle_alive(&mut scene.parts.cx(), &alive("m2", incarnation + 1, address(2), b""), heard());
        }
        scene.probe();
        assert_eq!((scene.run(60_000), scene.is_dead()), (dead_after, true), "{flaps} flaps");
    }
}

/// With a tolerance below the probe interval, the verdict can come before the last round of the connectivity check.
#[test]
fn one_of_two_reports_its_isolation_before_the_failure() {
    for hears_others in [false, true] {
        let mut scene = Scene { hears_others, ..Scene::new(1) };
        scene.swim.config.probe_interval = Duration::from_secs(6);
        while scene.swim.poll_change().is_some() {}
        scene.run(60_000);
        assert!(scene.is_dead());
        assert_eq!(scene.swim.poll_change(), Some(Change::Isolated(scene.start)));
    }
}

#[test]
fn isolated_node_reports_it_once_and_then_loses_everybody() {
    let mut scene = Scene { hears_others: false, ..Scene::new(10) };
    for (millis, isolations, active) in [(2999, 0, 10), (3000, 1, 10), (14_999, 0, 10), (15_000, 0, 0)] {
        scene.run(millis);
        let changes = core::iter::from_fn(|| scene.swim.poll_change());
        let reported = changes.filter(|change| *change == Change::Isolated(scene.start)).count();
        assert_eq!((reported, scene.swim.active()), (isolations, active), "after {millis} ms");
    }
    assert!(!scene.swim.dissemination.queue.has(scene.target), "nobody is told");
    scene.swim.on_answer(&scene.parts.cx());
    assert_eq!(scene.swim.poll_change(), Some(Change::IsolationOver(Duration::from_secs(15))));
}

/// Two tolerances are enough only if the third member seems to have failed as well.
#[test]
fn one_of_three_waits_five_tolerances_while_the_third_may_be_a_witness() {
    let mut scene = Scene { hears_others: false, ..Scene::new(2) };
    scene.run(14_999);
    assert!(!scene.is_dead());
    scene.run(15_000);
    assert!(scene.is_dead());
}

#[test]
fn paused_node_pings_again_before_it_reports_isolation() {
    let mut scene = Scene { hears_others: false, ..Scene::new(10) };
    scene.transmit();
    scene.parts.now += Duration::from_secs(10);
    scene.swim.on_probe_timeout(&mut scene.parts.cx(), Timer::ProbeRetry);
    for (millis, is_isolated) in [(11_374, false), (11_375, true)] {
        scene.run(millis);
        assert_eq!(scene.swim.is_isolated(), is_isolated, "after {millis} ms");
    }
}

#[test]
fn search_for_the_presumed_dead_ends_unless_the_node_is_alone() {
    let mut isolation = isolation::Isolation::new(Instant::ZERO);
    isolation.set_searching(Instant::ZERO, true);
    for (seconds, is_alone, is_searching) in [(29, false, true), (31, false, false), (31, true, true)] {
        let now = Instant::after_origin(Duration::from_secs(seconds));
        assert_eq!(isolation.is_searching(now, is_alone), is_searching, "after {seconds} s, alone: {is_alone}");
    }
}

#[test]
fn many_probes_at_once_ping_less_often() {
    for (probes, pings) in [(1, 11), (7, 11), (8, 7)] {
        let mut parts = Parts::new();
        let (mut swim, end) = (parts.cluster(10), parts.now + Duration::from_secs(3));
        for id in swim.table.iter_others(false).take(probes).collect::<Vec<_>>() {
            swim.detect(|detector, env| detector.witness().unwrap().probe_now(&mut parts.cx(), env, id));
        }
        let mut sent = 0;
        while parts.now < end {
            swim.on_probe_timeout(&mut parts.cx(), Timer::ProbeRetry);
            while let Some(outgoing) = parts.outbox.pop() {
                if let Outgoing::Probe { seq } = outgoing {
                    swim.ping_sent(&mut parts.cx(), seq);
                    sent += 1;
                }
            }
            parts.now = parts.timers.deadline(Timer::ProbeRetry).unwrap();
        }
        assert_eq!(sent, probes * pings, "{probes} probes");
    }
}

#[test]
fn blocked_socket_accuses_nobody() {
    for sent in [false, true] {
        let mut scene = Scene::new(1);
        if sent {
            scene.transmit();
        }
        for _ in 0..1000 {
            scene.parts.now = scene.parts.timers.deadline(Timer::ProbeRetry).unwrap();
            scene.swim.on_probe_timeout(&mut scene.parts.cx(), Timer::ProbeRetry);
        }
        let waiting = core::iter::from_fn(|| scene.parts.outbox.pop()).count();
        assert_eq!((scene.is_dead(), waiting), (false, 1), "the first ping was sent: {sent}");
    }
}

#[test]
fn ticks_start_a_bounded_number_of_probes() {
    let mut parts = Parts::new();
    let mut swim = parts.cluster(20);
    let mut targets = Vec::new();
    for _ in 0..PROBES_MAX + 2 {
        swim.on_probe_tick(&mut parts.cx());
        if let Some(Outgoing::Probe { seq }) = parts.outbox.pop() {
            swim.ping_sent(&mut parts.cx(), seq);
            targets.extend(swim.detector.target(seq));
        }
    }
    assert!(targets[..2].contains(&swim.dissemination.successor().unwrap()), "every second probe is the successor's");
    targets.sort_unstable();
    targets.dedup();
    assert_eq!((targets.len(), parts.stats.probe_ticks_skipped), (PROBES_MAX, 2));
}

#[test]
fn witness_pings_twice_before_its_nack() {
    #[rustfmt::skip]
    let table = [
        // asked as a witness  socket free  pings at ms    nack at ms
        (true,                 true,        &[0, 100][..], Some(200)),
        (true,                 false,       &[0],          None), // it cannot tell whether the target is silent
        (false,                true,        &[0],          None),
    ];
    for (nack, is_free, pings, nack_at) in table {
        let mut parts = Parts::new();
        let (mut swim, start) = (parts.cluster(2), parts.now);
        let (target, source) = (address(2).ip(), Source::default());
        let request = IndirectPing { seq: SequenceNumber(77), target, port: 0, node: b"m2", nack, source };
        swim.handle_indirect_ping(&mut parts.cx(), address(3), &request, false);
        let (mut pinged, mut nacked, mut own) = (Vec::new(), None, SequenceNumber(0));
        loop {
            let millis = (parts.now - start).as_millis();
            while let Some(outgoing) = parts.outbox.pop() {
                if let Outgoing::RelayPing { seq } = outgoing {
                    own = seq;
                    pinged.push(millis);
                    assert!(!is_free || swim.relays.send(parts.now, seq).is_some());
                } else {
                    assert_eq!((outgoing, nacked), (Outgoing::Nack { to: address(3), seq: request.seq }, None));
                    nacked = Some(millis);
                }
            }
            let Some(due) = parts.timers.deadline(Timer::Relay(own)) else { break };
            parts.now = due;
            parts.timers.disarm(Timer::Relay(own));
            swim.on_relay_timeout(&mut parts.cx(), own);
        }
        assert_eq!((&pinged[..], nacked), (pings, nack_at), "witness: {nack}, free: {is_free}");
    }
}

#[test]
fn the_relay_that_has_helped_is_asked_again_but_only_once() {
    for (others, bridge) in [(4, 3), (4, 4), (4, 5), (40, 7)] {
        let mut scene = Scene::new(others);
        scene.run(1100);
        scene.swim.detector.witness().unwrap().bridge = Some(address(bridge));
        scene.run(1900);
        let asked = scene.swim.observer.chosen.iter().filter(|id| scene.parts.roster.address(**id) == address(bridge));
        assert_eq!(asked.count(), 1);
    }
}

#[test]
fn without_relays_a_tunnelled_probe_tries_further_streams() {
    for (others, streams) in [(1, 3), (4, 1)] {
        let mut scene = Scene::new(others);
        scene.parts.paths.note_choice(address(2), true);
        scene.run(2999);
        let exchanges = core::iter::from_fn(|| scene.swim.poll_exchange());
        assert_eq!(exchanges.filter(|it| matches!(it, Exchange::Probe { .. })).count(), streams);
    }
}

#[test]
fn a_pause_ends_our_probes_and_a_long_one_voids_the_packets_that_have_waited() {
    let packet = crate::wire::message::tree::TreePacket::read(&[0; 11]).unwrap();
    for (seconds, is_refused) in [(3, false), (7200, true)] {
        let mut scene = Scene::new(10);
        scene.run(2000);
        scene.swim.on_probe_tick(&mut scene.parts.cx());
        scene.parts.now += Duration::from_secs(seconds);
        let (now, swim, cx) = (scene.parts.now, &mut scene.swim, &mut scene.parts.cx());
        assert!(swim.has_slept(now));
        swim.wake_up(cx, now);
        assert!(!swim.detector.is_silent(scene.target));
        assert_eq!(
            [5, 6].map(|later| swim.contact(now + Duration::from_secs(later))),
            [Contact::Unsure, Contact::InTouch]
        );
        assert_eq!(swim.refuses_tree_packet(cx, address(3), &packet), is_refused);
    }
}

#[test]
fn a_state_revives_the_presumed_dead_only_while_most_are_missing() {
    use crate::wire::message::{Entry, PushPull};
    for (back, active) in [(0, 10), (7, 7)] {
        let mut scene = Scene { hears_others: false, ..Scene::new(10) };
        scene.run(15_000);
        let names = Vec::from_iter((2..12).map(|n| (alloc::format!("m{n}"), address(n))));
        for (name, at) in &names[..back] {
            scene.swim.handle_alive(&mut scene.parts.cx(), &alive(name, 2, *at, b""), heard());
        }
        let entries = names.iter().map(|(name, at)| {
            let crate::wire::message::Alive { incarnation, node, ip, port, meta, versions } = alive(name, 1, *at, b"");
            Entry { name: node, ip, port, meta, incarnation, state: Some(State::Alive), versions }
        });
        let state = PushPull { join: false, entries: entries.collect(), user_state: b"" };
        scene.swim.merge(&mut scene.parts.cx(), &state, &[]).unwrap();
        assert_eq!(scene.swim.active(), active);
    }
}
