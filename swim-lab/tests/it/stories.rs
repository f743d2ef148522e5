//! Tests of failure detection in whole clusters: stalls, crashes, partitions, loss and returns.

use core::assert_matches;
use core::time::Duration;
use std::collections::BTreeMap;

use swim_core::ids::Incarnation;
use swim_core::node::input::Reply;
use swim_core::wire;
use swim_core::wire::message::State;
use swim_core::{MemberEvent, Status};
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 1;

/// If a member is frozen for no longer than the stall tolerance (how long a member may be silent), no member accuses
/// it, and it accuses no other member when it resumes (docs/protocol/failures.md).
#[test]
#[ignore = "heavy"]
fn short_stalls_kill_nobody_whatever_the_seed() {
    for seed in 0..40 {
        let mut net = TestNet::lan(4 + seed as usize % 13, seed).converged();
        net.pause("n3", secs(3));
        net.run_for(secs(30));
        assert_eq!(net.deaths(), [], "seed {seed}");
        assert!(net.all_agree(), "seed {seed}");
        assert_eq!(net["n3"].local().incarnation(), Incarnation::FIRST, "seed {seed}: nothing to refute");
    }
}

/// If many members are frozen for a short time, one after the other, no member is declared dead.
#[test]
fn many_short_stalls_kill_nobody() {
    let mut net = TestNet::lan(16, SEED).converged();
    for round in 0..20 {
        net.pause(&format!("n{}", 1 + round * 7 % 16), ms(2500));
        net.run_for(secs(4));
    }
    net.run_for(secs(30));
    assert_eq!(net.deaths(), []);
    assert!(net.all_agree());
}

/// A node is frozen for 25 seconds. When it resumes, it handles the packets that wait in its socket before the timers
/// that are due, so it does not suspect members whose acks are among these packets. Meanwhile, the others have declared
/// it dead. It learns of this, and returns.
#[test]
fn a_long_sleeper_comes_back_and_accuses_nobody() {
    let mut net = TestNet::lan(8, SEED).converged();
    net.pause("n3", secs(25));
    net.run_for(secs(25));
    net.run_until(TestNet::all_agree, secs(60));
    net.run_for(secs(60));
    assert!(net.deaths().iter().all(|death| death.member == "n3"), "{:?}", net.deaths());
    assert!(net.all_agree());
}

/// The time until all members know of a power failure is at most the stall tolerance (how long a member may be silent),
/// plus the time until the next ping, plus the time that other members take to confirm the failure.
#[test]
#[ignore = "heavy"]
fn a_silent_member_is_known_dead_by_all_within_the_bound() {
    for seed in SEED..SEED + 10 {
        const N: usize = 16;
        let mut net = TestNet::lan(N, seed).converged();
        net.power_off("n7");
        let crashed = net.now();
        // The member before `n7` on the hash ring (`docs/protocol/broadcast.md`) pings `n7` every other second.
        net.run_until(|net| net.deaths().len() == N - 1, secs(3) + secs(2) + ms(500));
        for death in net.deaths() {
            assert_eq!(death.member, "n7");
            assert!(death.at - crashed >= secs(3), "the stall tolerance");
        }
        assert!(net.all_agree());
    }
}

/// Several simultaneous crashes are all detected, and no other member is declared dead.
#[test]
fn several_crashes_at_once_are_found_out() {
    let mut net = TestNet::lan(20, SEED).converged();
    let crashed = ["n2", "n5", "n11", "n17", "n20"];
    for name in crashed {
        net.crash(name);
    }
    net.run_until(TestNet::all_agree, secs(90));
    assert!(net.deaths().iter().all(|death| crashed.contains(&death.member.as_str())), "{:?}", net.deaths());
}

/// A partition of two seconds causes no deaths, because it is shorter than the stall tolerance of three seconds, which
/// is how long a member may be silent (docs/protocol/failures.md).
#[test]
#[ignore = "heavy"]
fn a_short_partition_kills_nobody() {
    for seed in SEED..SEED + 10 {
        let mut net = TestNet::lan(10, seed).converged();
        net.partition(&[&["n1", "n2", "n3", "n4", "n5"]]);
        net.run_for(secs(2));
        net.heal();
        net.run_for(secs(60));
        assert_eq!(net.deaths(), [], "seed {seed}");
        assert!(net.all_agree());
    }
}

/// Each side of a partition declares the members on the other side dead. Afterwards, a single join unites the two
/// sides: the members that were declared dead refute this, whether or not SWIM's layer still remembers them
/// (docs/protocol/swim.md 10.3, 3.5).
#[test]
fn a_partition_heals_with_one_join() {
    for length in [secs(25), secs(120)] {
        let mut net = TestNet::lan(10, SEED).converged();
        let (left, right) = (["n1", "n2", "n3", "n4", "n5"], ["n6", "n7", "n8", "n9", "n10"]);
        net.partition(&[&left, &right]);
        net.run_for(length);
        for side in [left, right] {
            let side = side.map(str::to_owned);
            assert!(net.agree(&side), "after {length:?}\n{net:?}");
        }
        assert_eq!(net.deaths().len(), 50, "each member declares all on the other side");
        net.heal();
        net.join("n1", "n6");
        net.run_until(TestNet::all_agree, secs(60));
    }
}

/// If a connection is broken in one direction, no member is declared dead, because other members can still reach both
/// ends (SWIM §3.1).
#[test]
fn relays_go_around_a_broken_link() {
    let mut net = TestNet::lan(8, SEED).converged();
    let (a, b) = (net.address("n2"), net.address("n3"));
    net.cut(a, b);
    net.run_for(secs(120));
    assert_eq!(net.deaths(), []);
    assert!(net.stats("n2").probes_acked_late > 0);
}

/// Two hundred nodes join through the same member within two seconds. Soon after, all of them agree on the members, and
/// no live member was declared failed.
#[test]
#[ignore = "heavy"]
fn a_join_storm_ends_in_agreement() {
    const N: usize = 200;
    let mut net = TestNet::lan(N, SEED);
    let joins: Vec<_> = (2..=N)
        .map(|i| {
            let name = format!("n{i}");
            let command = net.join(&name, "n1");
            net.run_for(ms(10));
            (name, command)
        })
        .collect();
    let took = net.run_until(TestNet::all_agree, secs(60));
    assert!(took < secs(30), "{took:?}");
    for (name, command) in joins {
        assert_matches!(net.replies(&name, command).last(), Some((_, Reply::Done(Ok(())))), "{name}");
    }
    assert_eq!(net.deaths(), []);
}

/// With a tenth of all packets lost, no member is declared dead in five minutes.
#[test]
#[ignore = "heavy"]
fn loss_kills_nobody() {
    for seed in SEED..SEED + 3 {
        let mut net = TestNet::lan(32, seed).converged();
        net.set_loss(0.1);
        net.run_for(secs(300));
        assert_eq!(net.deaths(), [], "seed {seed}");
        net.set_loss(0.0);
        net.run_until(TestNet::all_agree, secs(60));
    }
}

/// With a fifth of all packets lost, live members are hardly ever declared dead. Pings are repeated until they are
/// answered, and other members must confirm that a member is silent (docs/protocol/failures.md 1, 2). The test allows
/// ten false deaths in five runs of five minutes. At most three members may consider the same member dead, and all must
/// agree again soon after the loss ends.
#[test]
#[ignore = "heavy"]
fn heavy_loss_kills_hardly_anybody() {
    let mut deaths = 0;
    for seed in SEED..SEED + 5 {
        let mut net = TestNet::lan(32, seed).converged();
        net.set_loss(0.2);
        net.run_for(secs(300));
        let mut believers = BTreeMap::<String, usize>::new();
        for death in net.deaths() {
            *believers.entry(death.member).or_default() += 1;
        }
        assert!(believers.values().all(|believers| *believers <= 3), "seed {seed}: {:?}", net.deaths());
        deaths += net.deaths().len();
        net.set_loss(0.0);
        net.run_until(TestNet::all_agree, secs(60));
    }
    assert!(deaths <= 10, "{deaths} false deaths");
}

/// A node that crashed and restarts under its old name and address is accepted again. It begins at incarnation 1,
/// learns during the join that the others have a higher incarnation on record, and then uses one that is higher still
/// (docs/protocol/swim.md 15, first row).
#[test]
fn a_restarted_node_is_accepted_again() {
    for away in [ms(100), secs(20), secs(100)] {
        let mut net = TestNet::lan(8, SEED).converged();
        // The tag change raises the incarnation of `n5`, so `n5` restarts with a lower one than the others have on
        // record.
        net.set_tag("n5", "role", "web");
        net.run_for(secs(5));
        net.crash("n5");
        net.run_for(away);
        net.restart("n5");
        net.join("n5", "n2");
        let took = net.run_until(TestNet::all_agree, secs(30));
        net.run_for(secs(60));
        assert!(net.all_agree(), "away for {away:?}, agreed after {took:?}\n{net:?}");
    }
}

/// Members forget a failed member at different times, at the earliest 30 s after its death. If it restarts when only
/// some have forgotten it, those that still remember its death do not make the others declare it failed again
/// (docs/protocol/failures.md 4).
#[test]
#[ignore = "heavy"]
fn who_is_back_while_others_forget_it_does_not_fail_again() {
    for step in 0..80 {
        let mut net = TestNet::lan(8, SEED + step).converged();
        net.crash("n7");
        net.run_for(ms(33_000 + step * 100));
        net.restart("n7");
        let back = net.now();
        net.join("n7", "n1");
        net.run_for(secs(5));
        for name in net.names() {
            let failed = net.last_event(&name, "n7", MemberEvent::Failed);
            assert!(failed.is_none_or(|at| at < back), "step {step}: {name}");
        }
        assert!(net.all_agree(), "step {step}");
    }
}

/// In a small group that is cut off, each member decides for itself which of the others are dead, and they decide at
/// different times. None of them learns from another that a dead member is alive (docs/protocol/failures.md 3).
#[test]
#[ignore = "heavy"]
fn the_dead_do_not_come_back_in_a_small_group() {
    let mut net = TestNet::lan(33, SEED).converged();
    let names = net.names();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let (group, others) = names.split_at(3);
    let start = net.now();
    net.partition(&[group, others]);
    net.run_for(secs(180));
    for (name, other) in group.iter().flat_map(|name| others.iter().map(move |other| (*name, *other))) {
        assert_eq!(net.status_at(name, other), Some(Status::Failed), "{other} at {name}");
        let joined = net.last_event(name, other, MemberEvent::Join);
        assert!(joined.is_none_or(|at| at < start), "{other} at {name}");
    }
    net.heal();
    net.run_until(TestNet::all_agree, secs(120));
}

/// A member that has left can immediately return with the same name at another address (docs/protocol/swim.md 3.1,
/// addresses: left).
#[test]
fn who_left_may_come_back_elsewhere() {
    let mut net = TestNet::lan(6, SEED).converged();
    net.leave("n4");
    net.run_for(secs(15));
    net.crash("n4");
    net.start("n4");
    let moved = net.address("n4");
    net.join("n4", "n1");
    net.run_until(TestNet::all_agree, secs(30));
    for name in net.names() {
        assert_eq!(net[name.as_str()].member(b"n4").expect("a known member").address(), moved);
    }
}

/// With Serf's wire format, a crashed member can return with the same name at another address only after the reclaim
/// time (docs/protocol/swim.md 3.1, addresses: dead).
#[test]
fn who_crashed_may_come_back_elsewhere_after_the_reclaim_time() {
    let mut net = TestNet::tuned(6, SEED, |config| {
        config.wire = wire::Config::serf();
        config.swim.dead_node_reclaim_time = secs(10);
    });
    net = net.converged();
    net.crash("n4");
    net.run_until(|net| net.deaths().len() == 5, secs(60));
    net.start("n4");
    net.join("n4", "n1");
    net.run_for(secs(2));
    let old = net["n1"].member(b"n4").map(|member| member.status());
    assert_eq!(old, Some(Status::Failed), "too early");
    net.run_for(secs(10));
    net.join("n4", "n1");
    net.run_until(TestNet::all_agree, secs(30));
}

/// If a live node is declared dead, it soon refutes this, and all members accept it again (docs/protocol/swim.md 3.5).
/// On the native wire, the claim is checked first, and changes nothing.
#[test]
fn a_false_death_is_refuted_at_once() {
    for (codec, state) in [(swim_core::Codec::Serf, State::Dead), (swim_core::Codec::Native, State::Alive)] {
        let mut net = TestNet::tuned(8, SEED, move |config| config.wire.codec = codec).converged();
        let liar = net.puppet("liar");
        net.tell(&liar, "n1", liar.dead("n5", 1));
        assert_eq!(net.state_at("n1", "n5"), Some((state, 1)));
        // Members still gossip to members that were declared dead recently, so `n5` hears of its own death.
        net.run_for(secs(10));
        assert!(net.all_agree());
        assert_eq!(net.deaths().is_empty(), state == State::Alive);
    }
}

/// In an hour in which nothing happens, there are no suspicions, refutations or failed probes, and no traffic except
/// probes and full state exchanges (docs/protocol/swim.md 4, 9.1, 10.1).
#[test]
#[ignore = "slow"]
fn a_quiet_hour_is_quiet() {
    const N: u64 = 32;
    let mut net = TestNet::lan(N as usize, SEED).converged();
    net.run_for(secs(10));
    let before = net.world().datagrams_sent();
    net.run_for(Duration::from_hours(1));
    let sent = net.world().datagrams_sent() - before;
    for name in net.names() {
        let stats = net.stats(&name);
        assert_eq!((stats.suspicions, stats.refutations, stats.probes_failed), (0, 0, 0), "{name}");
        assert_eq!(stats.push_pulls_failed, 0, "{name}");
        assert!((3600..3700).contains(&stats.probes), "{name}: {}", stats.probes);
        assert_eq!(net.health(&name), 0, "{name}");
    }
    assert_eq!(net.deaths(), []);
    assert!((N * 3599 * 2..N * 3601 * 2 + N).contains(&sent), "a ping and an ack per node and second, not {sent}");
}
