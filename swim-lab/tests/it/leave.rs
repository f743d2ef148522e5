//! Tests leaving, updating tags, and stopping without leaving: `docs/protocol/swim.md` section 11.

use core::assert_matches;

use swim_core::node::input::{CommandError, Reply};
use swim_core::serf::config::Life;
use swim_core::wire::message::State;
use swim_core::{MemberEvent, Status};
use swim_sim::internal::{Said, StreamSaid};
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 11;

fn own_leave() -> impl Fn(&Said) -> bool {
    |said| matches!(said, Said::Dead { node, from, .. } if node == "n1" && from == "n1")
}

/// A node leaves by sending a dead message in which it is both the dead member and the accuser, with its current
/// incarnation. From then on, the node lists itself as left (docs/protocol/swim.md 11, Leave).
#[test]
fn a_leave_is_announced() {
    let mut net = TestNet::bench(SEED);
    let (b, c) = (net.member("b"), net.member("c"));
    net.tell(&b, "n1", b.suspect("n1", 4));
    let command = net.leave("n1");
    assert_eq!(net["n1"].life(), Life::Leaving);
    net.run_for(secs(15));
    for puppet in [&b, &c] {
        let said = puppet.messages_where(own_leave());
        assert!(!said.is_empty(), "{puppet:?}");
        assert!(said.iter().all(|(_, said)| matches!(said, Said::Dead { incarnation: 5, .. })), "{said:?}");
    }
    assert_eq!(net.state_at("n1", "n1"), Some((State::Left, 5)));
    assert_eq!(net["n1"].life(), Life::Left);
    assert_matches!(net.replies("n1", command)[..], [(_, Reply::Done(Ok(())))]);
}

/// In a cluster of two members, a node sends each message four times, once per round of gossip. So the leave intent
/// takes four rounds, and SWIM's dead message takes four more. After that, the node waits another second, so that other
/// members can pass the messages on (docs/protocol/swim.md 11 "Duration"; docs/protocol/serf.md 7).
#[test]
fn a_leave_takes_as_long_as_its_news() {
    let mut net = TestNet::bench(SEED);
    net.member("b");
    net.run_for(secs(5));
    let asked = net.now();
    let command = net.leave("n1");
    net.run_for(secs(15));
    let (done, _) = net.replies("n1", command)[0];
    let took = done - asked;
    assert!((ms(1800)..=ms(3200)).contains(&took), "{took:?}");
}

/// A node that knows no other member leaves immediately, because there is no member to inform (docs/protocol/swim.md
/// 11, "if any other member is alive or suspect").
#[test]
fn who_is_alone_leaves_at_once() {
    let mut net = TestNet::bench(SEED);
    let command = net.leave("n1");
    net.run_for(ms(1100));
    let replies = net.replies("n1", command);
    assert_matches!(replies[..], [(_, Reply::Done(Ok(())))], "{replies:?}");
    assert_eq!(net["n1"].life(), Life::Left);
}

/// If a node cannot send the messages that announce its leave, it leaves anyway. It waits up to five seconds for the
/// leave intent to be sent, up to five more for the dead message, and then another second, as in every leave. A timeout
/// is not an error (docs/protocol/swim.md 15 "treat the timeout as a warning"; docs/protocol/serf.md 7, version 0.10).
#[test]
fn a_leave_that_nobody_hears_is_a_leave() {
    let mut net = TestNet::bench_with(SEED, |config| {
        config.swim.gossip_interval = secs(0);
        config.swim.probe_interval = secs(0);
    });
    net.member("b");
    let asked = net.now();
    let command = net.leave("n1");
    net.run_for(secs(12));
    assert_eq!(net.replies("n1", command), [(asked + secs(5 + 5 + 1), Reply::Done(Ok(())))]);
    assert_eq!(net["n1"].life(), Life::Left);
    assert_eq!(net.state_at("n1", "n1").map(|(state, _)| state), Some(State::Left));
}

/// If changed tags cannot be sent in time, the node keeps them, but the command fails with a timeout, because other
/// members may not know them (docs/protocol/swim.md 11, UpdateNode; docs/protocol/serf.md 4).
#[test]
fn changed_tags_that_nobody_hears_time_out() {
    let mut net = TestNet::bench_with(SEED, |config| {
        config.swim.gossip_interval = secs(0);
        config.swim.probe_interval = secs(0);
    });
    net.member("b");
    let asked = net.now();
    let command = net.set_tag("n1", "role", "web");
    net.run_for(secs(12));
    assert_eq!(net.replies("n1", command), [(asked + secs(5), Reply::Done(Err(CommandError::TimedOut)))]);
    assert_eq!(net["n1"].local().tags().get("role"), Some("web"));
}

/// A node that has left still answers pings, so that it is not declared dead before it stops. It lists itself as left
/// (docs/protocol/swim.md 11).
#[test]
fn who_has_left_still_answers() {
    let mut net = TestNet::bench(SEED);
    let b = net.member("b");
    net.leave("n1");
    net.run_for(secs(15));
    net.tell(&b, "n1", b.ping("n1", 500));
    assert_eq!(b.messages_where(|said| matches!(said, Said::Ack { seq: 500, .. })).len(), 1);
    let entries = vec![b.entry(1, State::Alive)];
    net.dial(&b, "n1", &StreamSaid::PushPull { join: false, entries, user_state: Vec::new() });
    net.run_for(ms(20));
    let said = b.stream_messages().pop().map(|(_, said)| said);
    let Some(StreamSaid::PushPull { entries, .. }) = said else { panic!("{said:?}") };
    let own = entries.iter().find(|entry| entry.name == "n1").expect("n1 lists itself");
    assert_eq!(own.state, Some(State::Left));
}

/// Leaving is final: a node that has left cannot join again, and sends nothing if the application calls `leave` a
/// second time (docs/protocol/swim.md 11).
#[test]
fn there_is_no_way_back() {
    let mut net = TestNet::bench(SEED);
    let b = net.member("b");
    net.leave("n1");
    net.run_for(secs(15));
    b.forget();
    let join = net.join_at("n1", &[b.address()]);
    let leave = net.leave("n1");
    net.run_for(secs(15));
    let replies: Vec<Reply> = net.replies("n1", join).into_iter().map(|(_, reply)| reply).collect();
    assert_eq!(replies, [Reply::Done(Err(CommandError::NotAlive))]);
    assert_eq!(net.replies("n1", leave).len(), 1);
    assert_eq!(b.messages_where(own_leave()), []);
    assert_eq!(net.state_at("n1", "n1").map(|(state, _)| state), Some(State::Left));
}

/// In a cluster of real nodes, a member that leaves is listed by all others as left, not as failed, whether its leave
/// intent or its dead message arrives first (docs/protocol/swim.md 11; docs/protocol/serf.md 6.2, quirk).
#[test]
fn everybody_learns_of_a_leave() {
    let mut net = TestNet::lan(12, SEED).converged();
    net.leave("n5");
    net.run_for(secs(15));
    net.crash("n5");
    net.run_for(secs(60));
    for name in net.names() {
        assert_eq!(net.status_at(&name, "n5"), Some(Status::Left), "{name}");
        let told: Vec<_> = net.member_events(&name, "n5").into_iter().map(|(_, kind)| kind).collect();
        assert_eq!(told.last(), Some(&MemberEvent::Leave), "{name}: {told:?}");
    }
}

/// Several members can leave at the same time (docs/protocol/swim.md 11).
#[test]
fn several_may_leave_at_once() {
    let mut net = TestNet::lan(12, SEED).converged();
    for name in ["n2", "n5", "n9"] {
        net.leave(name);
    }
    net.run_for(secs(15));
    for name in ["n2", "n5", "n9"] {
        net.crash(name);
    }
    net.run_for(secs(30));
    for observer in net.names() {
        for name in ["n2", "n5", "n9"] {
            assert_eq!(net.status_at(&observer, name), Some(Status::Left), "{observer} of {name}");
        }
    }
}

/// When a node changes its tags, it raises its incarnation by one, and announces the new tags with the new incarnation.
/// This is not a refutation, so the node's health score stays at 0 (docs/protocol/swim.md 11, UpdateNode;
/// docs/protocol/serf.md 4).
#[test]
fn changed_tags_are_announced_with_the_next_incarnation() {
    let mut net = TestNet::bench(SEED);
    let b = net.member("b");
    net.run_for(secs(3));
    b.forget();
    let command = net.set_tag("n1", "role", "web");
    assert_eq!(net.state_at("n1", "n1"), Some((State::Alive, 2)));
    net.run_for(secs(3));
    let local = net["n1"].local().meta().to_vec();
    let said = b.messages_where(|said| said.is_about("n1"));
    assert!(!said.is_empty());
    for (_, said) in said {
        assert_matches!(&said, Said::Alive { incarnation: 2, meta, .. } if *meta == local, "{said:?}");
    }
    assert_eq!(net.health("n1"), 0);
    assert_matches!(net.replies("n1", command)[..], [(_, Reply::Done(Ok(())))]);
}

/// When a member changes its tags, all members learn the new tags and get one event about them (docs/protocol/swim.md
/// 11, 3.2 step 11).
#[test]
fn everybody_learns_of_changed_tags() {
    let mut net = TestNet::lan(10, SEED).converged();
    net.set_tag("n4", "role", "db");
    net.run_for(secs(10));
    for name in net.names() {
        let member = net[name.as_str()].member(b"n4").expect("a known member");
        assert_eq!(member.tags().get("role"), Some("db"), "{name}");
        let updates = net.member_events(&name, "n4");
        let updates = updates.iter().filter(|(_, kind)| *kind == MemberEvent::Update).count();
        assert_eq!(updates, 1, "{name}");
    }
}

/// A node that stops without leaving sends no datagram. The other members find out by probing it (docs/protocol/swim.md
/// 11, Shut-down).
#[test]
fn a_shutdown_is_silent_and_found_out() {
    let mut net = TestNet::lan(6, SEED).converged();
    net.record();
    let from = net.address("n2");
    net.stop("n2");
    net.run_until(|net| net.deaths().len() == 5, secs(60));
    assert_eq!(net.packets().iter().filter(|packet| packet.from == from).count(), 0);
    assert!(net.deaths().iter().all(|death| death.member == "n2"));
}

/// A node that leaves also gets an event about its own leave (docs/protocol/swim.md 11).
#[test]
fn the_leaver_is_told_of_its_own_leave() {
    let mut net = TestNet::bench(SEED);
    net.member("b");
    net.leave("n1");
    assert_eq!(net.status_at("n1", "n1"), Some(Status::Leaving));
    net.run_for(secs(15));
    assert_eq!(net.status_at("n1", "n1"), Some(Status::Left));
    let told: Vec<_> = net.member_events("n1", "n1").into_iter().map(|(_, kind)| kind).collect();
    assert_eq!(told.last(), Some(&MemberEvent::Leave), "{told:?}");
}

/// A node that has left keeps probing others until it stops (docs/protocol/swim.md 11 "listeners and tickers go on").
#[test]
fn who_has_left_still_probes() {
    let mut net = TestNet::bench(SEED);
    let b = net.member("b");
    net.leave("n1");
    net.run_for(secs(15));
    b.forget();
    net.run_for(secs(5));
    assert!(b.pings().len() >= 4);
}
