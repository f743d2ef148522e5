//! Tests the health score, Lifeguard's local health multiplier, against each row of the table in
//! `docs/protocol/swim.md` section 7. (The rows about pings that cannot be sent do not apply, because the core does not
//! learn when sending fails.)

use swim_core::versions::{VersionRange, Versions};
use swim_sim::internal::Manner;
use swim_sim::internal::Relay;
use swim_sim::internal::VERSIONS;
use swim_sim::{TestNet, ms, secs};

use crate::probing;

const SEED: u64 = 7;

/// Raises the health score of `n1`, the node under test, by `times`: each time, a host outside the cluster accuses
/// `n1`, which refutes the accusation.
fn unsettle(net: &mut TestNet, times: u32) {
    let stranger = net.puppet("stranger");
    for _ in 0..times {
        let (_, incarnation) = net.state_at("n1", "n1").expect("the local node is in its own table");
        net.tell(&stranger, "n1", stranger.suspect("n1", incarnation));
    }
}

/// Returns by how much `n1`'s health score changes during one probe of `b`. `target` is the behaviour of `b`, and
/// `relays` lists the highest protocol version and the behaviour of each relay.
fn delta(target: Manner, relays: &[(u8, Relay)]) -> i64 {
    let mut net = probing::bench(SEED);
    for (i, (pmax, relay)) in relays.iter().enumerate() {
        let puppet = net.puppet(&format!("relay-{i}"));
        let protocol = VersionRange { min: 1, max: *pmax, current: 2 };
        net.tell(&puppet, "n1", puppet.alive_with(1, b"", Some(Versions { protocol, ..VERSIONS })));
        puppet.behave(|manner| manner.relay = *relay);
    }
    let b = net.member("b");
    b.behave(|manner| *manner = target);
    let sent = net.run_until_pinged(&b, secs(10));
    // The health score is raised only after the probe has begun, because a high score would lengthen the probe. From 2,
    // the score can change in both directions.
    unsettle(&mut net, 2);
    assert_eq!(net.health("n1"), 2, "the initial state");
    net.run_to(sent + ms(1001));
    i64::from(net.health("n1")) - 2
}

/// How each kind of probe changes the health score (docs/protocol/swim.md 7, table).
#[test]
fn each_probe_moves_the_score_as_its_outcome_says() {
    let silent = Manner { ping: None, ..Manner::default() };
    let direct = Manner { ping: Some(ms(100)), ..Manner::default() };
    let late = Manner { ping: Some(ms(700)), ..Manner::default() };
    let by_stream = Manner { listens: true, stream_ping: Some(ms(0)), ..silent.clone() };
    let nack = Relay::Nack(ms(300));
    #[rustfmt::skip]
    let table = [
        // The kind of probe, how its target and the relays behave, and by how much the health score changes:
        // what                                   target      relays (highest version, reaction)            delta
        ("direct ack",                            &direct,    vec![],                                       -1),
        ("late ack",                              &late,      vec![],                                       -1),
        ("relayed ack",                           &silent,    vec![(5, Relay::Ack(ms(10)))],                -1),
        ("contact by stream only",                &by_stream, vec![],                                       -1),
        ("nobody to ask",                         &silent,    vec![],                                        1),
        ("a relay that knows no nacks",           &silent,    vec![(3, Relay::Silent)],                      1),
        ("a relay that owes a nack",              &silent,    vec![(4, Relay::Silent)],                      1),
        ("a relay that pays it",                  &silent,    vec![(4, nack)],                               0),
        ("one nack of two",                       &silent,    vec![(5, nack), (5, Relay::Silent)],           1),
        ("no nack of two",                        &silent,    vec![(5, Relay::Silent); 2],                   2),
        ("no nack of three",                      &silent,    vec![(5, Relay::Silent); 3],                   3),
        ("three nacks of three",                  &silent,    vec![(5, nack); 3],                            0),
        ("old relay silent, new one pays",        &silent,    vec![(3, Relay::Silent), (5, nack)],           0),
    ];
    for (what, target, relays, expected) in table {
        assert_eq!(delta(target.clone(), &relays), expected, "{what}");
    }
}

/// Every refutation adds one to the health score (docs/protocol/swim.md 7, last row; 3.5).
#[test]
fn a_refutation_adds_one() {
    let mut net = probing::bench(SEED);
    for expected in 1..=5 {
        unsettle(&mut net, 1);
        assert_eq!(net.health("n1"), expected);
    }
}

/// The health score stays between 0 and 7 (docs/protocol/swim.md 7, first line).
#[test]
fn the_score_has_a_floor_and_a_ceiling() {
    let mut net = probing::bench(SEED);
    unsettle(&mut net, 20);
    assert_eq!(net.health("n1"), 7);
    let _b = net.member("b");
    net.run_for(secs(30));
    assert_eq!(net.health("n1"), 0);
}

/// The highest health score is one less than the configured multiplier. With a multiplier of 1, the score is always 0,
/// which switches this part of Lifeguard off (docs/protocol/swim.md 7, 14).
#[test]
fn the_ceiling_is_configured() {
    for (multiplier, ceiling) in [(1, 0), (3, 2)] {
        let mut net = probing::bench_with(SEED, move |config| config.swim.awareness_max_multiplier = multiplier);
        unsettle(&mut net, 9);
        assert_eq!(net.health("n1"), ceiling);
    }
}

/// A high health score lengthens only the probe as a whole. Relays are still asked at the usual time, and the
/// suspicion, which begins when the probe ends, lasts as long as usual (docs/protocol/swim.md 7, second paragraph;
/// 4.2).
#[test]
fn the_score_stretches_the_probe_and_nothing_else() {
    let mut net = probing::bench(SEED);
    let b = net.member("b");
    b.behave(|manner| (manner.ping, manner.listens) = (None, true));
    unsettle(&mut net, 3);
    let sent = net.run_until_pinged(&b, secs(2));
    net.run_to(sent + ms(3999));
    assert_eq!(b.streams().first().expect("the fallback probe").at, sent + ms(501));
    assert_eq!(net.stats("n1").suspicions, 0);
    net.run_to(sent + ms(4000));
    assert_eq!(net.stats("n1").suspicions, 1);
    // With only two members, the suspicion lasts 4 s, whatever the health score is.
    net.run_to(sent + ms(7999));
    assert_eq!(net.deaths(), []);
    net.run_to(sent + ms(8000));
    assert_eq!(net.deaths().len(), 1);
}

/// The health score changes when a probe ends, not earlier (docs/protocol/swim.md 7, below the table).
#[test]
fn the_score_moves_when_the_probe_ends() {
    let mut net = probing::bench(SEED);
    let b = net.member("b");
    b.mute();
    let sent = net.run_until_pinged(&b, secs(2));
    net.run_to(sent + ms(999));
    assert_eq!(net.health("n1"), 0);
    net.run_to(sent + ms(1000));
    assert_eq!(net.health("n1"), 1);
}
