//! Tests how members detect failures with the native wire format: `docs/protocol/failures.md`.

use core::time::Duration;

use swim_core::wire::message::State;
use swim_core::{Event, MemberEvent};
use swim_sim::internal::{Puppet, Relay, Said};
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 5;
const TOLERANCE: Duration = secs(2);

/// The node `n1` and its scripted members: `b`, which does not answer pings, and `c1`, `c2`, …, which do. `others` is
/// the number of the latter. When `n1` asks them to ping `b`, they report that `b` does not answer.
fn silent_member(others: usize) -> (TestNet, Puppet, Vec<Puppet>) {
    let mut net = TestNet::bench_with(SEED, |config| {
        config.swim.stall_tolerance = Some(TOLERANCE);
        // These settings are for Serf's wire format, and must have no effect with the native one.
        (config.swim.buddy, config.swim.nacks, config.swim.suspicion_mult) = (false, false, 1);
    });
    let others: Vec<_> = (1..=others).map(|number| net.member(&format!("c{number}"))).collect();
    for other in &others {
        other.behave(|manner| manner.relay = Relay::Nack(ms(200)));
    }
    let b = net.member("b");
    b.behave(|manner| manner.ping = None);
    (net, b, others)
}

fn requests(puppets: &[Puppet], with_nack: bool) -> usize {
    let is_such = |said: &Said| matches!(said, Said::IndirectPing { nack, .. } if *nack == with_nack);
    puppets.iter().map(|puppet| puppet.messages_where(is_such).len()).sum()
}

fn is_told_of_death(puppet: &Puppet) -> bool {
    !puppet.messages_where(|said| matches!(said, Said::Dead { node, .. } if node == "b")).is_empty()
}

fn state_of_b(net: &TestNet) -> Option<(State, u32)> {
    net.state_at("n1", "b")
}

/// A member that does not answer is pinged repeatedly, also by other members. If the member is still silent after the
/// stall tolerance (the time that a member may be silent), and enough other members confirm this as witnesses, it is
/// declared dead, and all members learn of it (docs/protocol/failures.md 1, 2).
#[test]
fn a_silent_member_dies_when_others_confirm_it() {
    let (mut net, b, others) = silent_member(8);
    let first = net.run_until_pinged(&b, secs(20));
    net.run_to(first + (TOLERANCE - ms(1)));
    assert!((8..=12).contains(&b.pings().len()), "{} pings", b.pings().len());
    assert_eq!((requests(&others, false), requests(&others, true)), (9, 0), "three times three relays");
    assert_eq!((state_of_b(&net), net.stats("n1").members_silent), (Some((State::Alive, 1)), 1));
    net.run_to(first + TOLERANCE + ms(150));
    assert_eq!((requests(&others, true), state_of_b(&net)), (6, Some((State::Alive, 1))));
    net.run_to(first + TOLERANCE + ms(250));
    assert_eq!(state_of_b(&net), Some((State::Dead, 1)));
    net.run_for(ms(500));
    assert!(others.iter().any(is_told_of_death));
}

/// Only the first ping contains the address for the ack (`source`). Repeated pings leave it out, and get a shorter ack.
#[test]
fn repeated_pings_are_short() {
    let (mut net, b, _) = silent_member(1);
    net.run_until_pinged(&b, secs(20));
    net.run_for(ms(250));
    let sources: Vec<_> = b
        .messages_where(Said::is_ping)
        .into_iter()
        .filter_map(|(_, said)| if let Said::Ping { source, .. } = said { Some(source.is_some()) } else { None })
        .collect();
    assert_eq!(sources, [true, false, false]);
}

/// If no other member confirms that `b` is silent, `n1` does not declare `b` dead, however long it gets no answer: the
/// fault may be at `n1` (docs/protocol/failures.md 2).
#[test]
fn time_alone_kills_nobody() {
    let (mut net, b, others) = silent_member(8);
    for other in &others {
        other.behave(|manner| manner.relay = Relay::Silent);
    }
    net.run_until_pinged(&b, secs(20));
    net.run_for(secs(60));
    assert_eq!(state_of_b(&net), Some((State::Alive, 1)));
    assert_eq!(net.stats("n1").deaths_declared, 0);
}

/// A witness is a member that confirms that another one is silent. Each witness counts once, however often it is asked
/// (docs/protocol/failures.md 2).
#[test]
fn the_same_witness_does_not_count_twice() {
    let (mut net, b, others) = silent_member(8);
    for other in &others[2..] {
        other.behave(|manner| manner.relay = Relay::Silent);
    }
    let first = net.run_until_pinged(&b, secs(20));
    net.run_to(first + (TOLERANCE * 5 - ms(1)));
    assert!(requests(&others[..2], true) > 4, "they are asked again and again");
    assert_eq!(state_of_b(&net), Some((State::Alive, 1)));
    // When `b` has been silent for five times the stall tolerance (the time that a member may be silent), `n1` declares
    // `b` dead without enough witnesses, and does not tell the others (docs/protocol/failures.md 3).
    net.run_for(secs(2));
    assert_eq!(state_of_b(&net), Some((State::Dead, 1)));
    assert!(!others.iter().any(is_told_of_death));
}

/// A member that announces a new incarnation is not declared dead, even if it does not answer pings and other members
/// confirm that it is silent (docs/protocol/failures.md 2).
#[test]
fn a_new_incarnation_voids_the_verdict() {
    let (mut net, b, _) = silent_member(8);
    let first = net.run_until_pinged(&b, secs(20));
    net.run_to(first + TOLERANCE + ms(100));
    net.tell(&b, "n1", b.alive(2));
    net.run_for(ms(500));
    assert_eq!(state_of_b(&net), Some((State::Alive, 2)));
    assert_eq!(net.stats("n1").deaths_declared, 0);
}

/// A node that cannot send because its own socket is blocked declares no other member dead.
#[test]
fn a_blocked_socket_accuses_nobody() {
    let (mut net, b, _) = silent_member(8);
    b.behave(|manner| manner.ping = Some(ms(0)));
    let n1 = net.host("n1");
    net.world_mut().block_sending(n1, true);
    net.run_for(secs(10));
    net.world_mut().block_sending(n1, false);
    net.run_for(secs(5));
    assert_eq!((net.stats("n1").deaths_declared, net.stats("n1").isolations), (0, 0));
}

/// A witness is a member that is asked whether another one is silent. It pings the silent member twice, and then
/// reports that it got no answer. If the witness could not send its pings, it reports nothing
/// (docs/protocol/failures.md 2).
#[test]
fn a_blocked_witness_reports_nothing() {
    for blocked in [false, true] {
        let (mut net, b, others) = silent_member(1);
        let asker = &others[0];
        let n1 = net.host("n1");
        net.tell(asker, "n1", asker.indirect_ping("b", b.address(), 77, true));
        net.world_mut().block_sending(n1, blocked);
        let before = b.pings().len();
        net.run_for(if blocked { secs(3) } else { ms(250) });
        net.world_mut().block_sending(n1, false);
        net.run_for(ms(10));
        let nacks = asker.messages_where(|said| matches!(said, Said::Nack { seq: 77 })).len();
        assert_eq!(nacks, usize::from(!blocked));
        assert!(blocked || b.pings().len() > before, "it was pinged again");
    }
}

/// If a node receives nothing from any other member for longer than the stall tolerance (the time that a member may be
/// silent), it reports to its application that it is isolated. After five times the stall tolerance, it declares all
/// others dead at the same time, and does not tell them (docs/protocol/failures.md 3).
#[test]
fn who_hears_nobody_says_so() {
    let (mut net, b, others) = silent_member(8);
    others.iter().for_each(Puppet::mute);
    let began = net.now();
    net.run_for(secs(4));
    let isolated = |net: &TestNet| {
        let events = net.events("n1").iter();
        events.filter(|(_, event)| matches!(event, Event::Isolated { .. } | Event::IsolationOver { .. })).count()
    };
    assert_eq!((isolated(&net), net.stats("n1").isolations, net.deaths().len()), (1, 1, 0));
    net.run_until(|net| !net.deaths().is_empty(), secs(10));
    assert!(net.now() - began >= TOLERANCE * 5);
    assert_eq!(net.deaths().len(), 9, "all at once");
    net.tell(&b, "n1", b.alive(2));
    assert_eq!((isolated(&net), state_of_b(&net)), (1, Some((State::Alive, 2))), "it may still be mute");
    b.behave(|manner| *manner = Default::default());
    net.run_for(secs(1));
    assert_eq!(isolated(&net), 2);
}

/// A member that hears somebody just before it would give up on all others does not blame them for its own outage
/// (docs/protocol/failures.md 3).
#[test]
fn after_an_isolation_the_others_get_time_to_answer() {
    let (mut net, _, others) = silent_member(4);
    others.iter().for_each(Puppet::mute);
    net.run_for(TOLERANCE * 5 - ms(500));
    net.tell(&others[0], "n1", others[0].alive(1));
    net.run_for(TOLERANCE - ms(100));
    assert_eq!(net.deaths().len(), 0);
    net.run_until(|net| !net.deaths().is_empty(), secs(1));
}

/// A member that answers pings over a stream is not declared dead, even if its datagrams are lost
/// (docs/protocol/failures.md 1).
#[test]
fn contact_by_stream_saves_the_member() {
    let (mut net, b, _) = silent_member(8);
    b.behave(|manner| (manner.listens, manner.stream_ping) = (true, Some(ms(0))));
    net.run_until_pinged(&b, secs(20));
    net.run_for(secs(30));
    assert!(net.stats("n1").probes_acked_by_stream > 0);
    assert_eq!(state_of_b(&net), Some((State::Alive, 1)));
}

/// If a member is declared dead and returns more than once within two minutes, it may be silent for longer before it is
/// declared dead again: for twice the stall tolerance (the time that a member may be silent), then for four and eight
/// times (docs/protocol/failures.md 4).
#[test]
fn a_flapping_member_gets_more_time() {
    let (mut net, b, _) = silent_member(8);
    let mut took = Vec::new();
    for incarnation in 2..7 {
        b.forget();
        let first = net.run_until_pinged(&b, secs(20));
        net.run_until(|net| state_of_b(net).is_some_and(|(state, _)| state == State::Dead), secs(20));
        took.push((net.now() - first).as_secs());
        net.tell(&b, "n1", b.alive(incarnation));
    }
    assert_eq!(took, [2, 2, 4, 8, 16]);
}

/// Members of earlier versions send suspicions. A suspected member that answers pings is not declared dead, even if it
/// never refutes the suspicion (docs/protocol/failures.md 5).
#[test]
fn a_suspicion_alone_kills_nobody() {
    let (mut net, b, others) = silent_member(8);
    b.behave(|manner| manner.ping = Some(ms(0)));
    for other in &others {
        net.tell(other, "n1", other.suspect("b", 1));
    }
    net.run_for(secs(30));
    assert_eq!(state_of_b(&net), Some((State::Suspect, 1)));
    let is_told = |said: &Said| matches!(said, Said::Suspect { node, .. } if node == "b");
    assert!(!b.messages_where(is_told).is_empty(), "it is told, and may refute");
    b.behave(|manner| manner.ping = None);
    net.run_for(secs(8));
    assert_eq!(state_of_b(&net), Some((State::Dead, 1)));
}

/// If 80 % of what a member sends is lost, all members report it as degraded, not as failed, until the loss ends. No
/// member is reported as degraded if 40 % of all packets in the network are lost (docs/protocol/failures.md 6).
#[test]
#[ignore = "heavy"]
fn a_member_that_is_hardly_heard_is_degraded() {
    let conditions = |net: &TestNet, name: &str| -> Vec<(String, bool)> {
        let events = net.events(name).iter();
        let of = |event: &Event| {
            let Event::Condition { member, degraded } = event else { return None };
            Some((member.to_string(), *degraded))
        };
        events.filter_map(|(_, event)| of(event)).collect()
    };
    let mut net = TestNet::lan(10, SEED).converged();
    let (ill, others) = (net.address("n3"), net.names());
    let set_loss = |net: &mut TestNet, loss| {
        for other in others.iter().filter(|name| *name != "n3") {
            let to = net.address(other);
            net.world_mut().network_mut().link_mut(ill, to).loss = loss;
        }
    };
    set_loss(&mut net, 0.8);
    net.run_for(secs(180));
    assert!(net["n1"].member(b"n3").is_some_and(|member| member.is_degraded()));
    assert!(net["n3"].summary().degraded);
    set_loss(&mut net, 0.0);
    net.run_for(secs(120));
    for name in &others {
        let expected = [("n3".to_owned(), true), ("n3".to_owned(), false)];
        assert_eq!(conditions(&net, name), expected, "{name}");
    }
    net.set_loss(0.4);
    net.run_for(secs(600));
    assert!(others.iter().all(|name| conditions(&net, name).len() == 2));
    assert_eq!(net.deaths(), []);
}

/// The loss drives paths into tunnels, where no ping has to be repeated.
#[test]
#[ignore = "heavy"]
fn tunnels_do_not_make_a_degraded_member_look_well() {
    for seed in [35, 46, 51, 52, 53, 57] {
        let mut net = TestNet::lan(10, seed).converged();
        for other in net.names().iter().filter(|name| *name != "n3") {
            let (from, to) = (net.address("n3"), net.address(other));
            net.world_mut().network_mut().link_mut(from, to).loss = 0.8;
        }
        net.run_for(secs(180));
        let changes = net.events("n3").iter().filter(|(_, event)| matches!(event, Event::Condition { .. })).count();
        assert_eq!(changes, 1, "seed {seed}");
    }
}

/// When a member has failed, all members learn how long it had been silent.
#[test]
fn a_failure_tells_how_long_the_member_was_silent() {
    let mut net = TestNet::lan(10, SEED).converged();
    net.power_off("n4");
    net.run_for(secs(8));
    for name in net.names() {
        let failed = net.events(&name).iter().find_map(|(_, event)| {
            let Event::Member { kind: MemberEvent::Failed, member } = event else { return None };
            member.silence
        });
        assert!(failed.is_some_and(|silence| silence > secs(3) && silence < secs(4)), "{name}: {failed:?}");
    }
}

/// A member of a large cluster crashes, and comes back at another address after 45 seconds. By then, the others have
/// forgotten it: this takes `gossip_to_the_dead_time` (30 s), however large the cluster is. They accept the member at
/// its new address within a second, and would also do so if they still remembered it.
#[test]
#[ignore = "heavy"]
fn a_member_of_a_large_cluster_returns_with_a_new_address() {
    let mut net = TestNet::lan(150, SEED).converged();
    net.power_off("n4");
    net.run_for(secs(45));
    let address = net.fresh_address();
    net.start_at("n4", address);
    net.join("n4", "n1");
    let took = net.run_until(TestNet::all_agree, secs(10));
    assert!(took < secs(1), "{took:?}");
}

/// Members that run memberlist's protocol detect failures by probes and suspicions. In a cluster with both protocols,
/// crashes are still detected within seconds, and no member is declared dead because of a short stall
/// (docs/protocol/failures.md 5).
#[test]
#[ignore = "heavy"]
fn old_and_new_members_detect_failures_together() {
    let is_old = |name: &str| name.ends_with(['1', '3', '5', '7', '9']);
    for seed in SEED..SEED + 5 {
        let mut net = TestNet::tuned(20, seed, move |config| {
            config.swim.baseline.gossip_only = config.name.as_str().is_some_and(is_old);
        })
        .converged();
        for name in ["n4", "n5"] {
            net.pause(name, secs(3));
            net.run_for(secs(20));
            assert_eq!(net.deaths(), [], "seed {seed}");
        }
        for (name, left) in [("n8", 19), ("n9", 18)] {
            let before = net.deaths().len();
            net.power_off(name);
            let took = net.run_until(|net| net.deaths().len() == before + left, secs(30));
            // Those with memberlist's protocol are not on the ring (`docs/protocol/broadcast.md`). So the others ping
            // these members only at random, and these members learn of deaths only by gossip.
            assert!(took < secs(12), "seed {seed}: {name} after {took:?}");
        }
        assert!(net.all_agree(), "seed {seed}");
    }
}
