//! Tests fencing tokens, the handover, and members whose settings differ.

use core::time::Duration;

use futures_lite::future::or;
use swim_driver::{ElectionProblem, Leader};
use swim_sim::{Simulated, ms, secs};

use crate::members::{Members, NAMES, stories};

fn elect(all: &Members<'_>, names: &[&str], size: usize) -> Vec<Leader<Simulated>> {
    names.iter().map(|name| all.at(name).elect_without_snapshot("job", size)).collect()
}

/// The index of the member that leads, and its token.
fn leading(leaders: &[Leader<Simulated>]) -> Option<(usize, u64)> {
    let leading: Vec<_> = (0..).zip(leaders).filter_map(|(index, leader)| Some((index, leader.token()?))).collect();
    assert!(leading.len() <= 1, "{leading:?} lead at once");
    leading.first().copied()
}

/// Lets time pass, and checks that at most one leads. Returns the last leader.
async fn watch(all: &Members<'_>, leaders: &[Leader<Simulated>], time: Duration) -> Option<(usize, u64)> {
    for _ in 0..time.as_millis() / 10 {
        all.sim.sleep(ms(10)).await;
        leading(leaders);
    }
    leading(leaders)
}

#[test]
#[ignore = "slow"]
fn the_handover_after_a_leave_takes_under_a_second_despite_loss() {
    stories(200, async |all, rng| {
        let names = &NAMES[..3 + rng.below(3) as usize];
        all.start(names, rng, |_| {}).await;
        all.lose(0.05);
        // With the larger size, the next leader needs every vote.
        let size = [names.len(), 2 * names.len() - 3][rng.below(2) as usize];
        let leaders = elect(all, names, size);
        all.sim.sleep(ms(4000 + rng.below(6000))).await;
        let (old, before) = leading(&leaders).expect("one leads");
        let leave = async {
            all.at(names[old]).leave().await.expect("it leaves");
            core::future::pending().await
        };
        let (new, after) = or(leave, watch(all, &leaders, ms(990))).await.expect("the next one leads");
        assert!(new != old && after > before);
    });
}

#[test]
#[ignore = "heavy"]
fn the_losers_vote_for_the_leader() {
    stories(30, async |all, rng| {
        all.start(&NAMES, rng, |_| {}).await;
        let mut leaders = elect(all, &NAMES[2..], 5);
        all.sim.sleep(ms(4000 + rng.below(2000))).await;
        all.sim.partition(&[&["a", "b"]]);
        leaders.splice(0..0, elect(all, &NAMES[..2], 5));
        all.sim.sleep(ms(3100 + rng.below(5000))).await;
        all.sim.heal();
        all.at("a").join(&["c"]).await.expect("c runs");
        let (leader, _) = watch(all, &leaders, secs(4)).await.expect("one leads");
        for member in &leaders {
            assert_eq!(member.name(), Some(NAMES[leader].into()));
        }
    });
}

#[test]
#[ignore = "heavy"]
fn a_leader_with_a_longer_stall_tolerance_is_gone_before_the_next_leads() {
    stories(20, async |all, rng| {
        all.start(&["a"], rng, |options| options.config.swim.stall_tolerance = Some(secs(10))).await;
        all.start(&["b", "c"], rng, |_| {}).await;
        let mut leaders = elect(all, &["a"], 3);
        all.sim.sleep(secs(10)).await;
        leaders.extend(elect(all, &["b", "c"], 3));
        all.sim.partition(&[&["c"]]);
        all.sim.sleep(secs(30)).await;
        all.sim.heal();
        let (leader, _) = watch(all, &leaders, secs(10)).await.expect("one leads");
        let problem = ElectionProblem::Disagreement { member: "a".into(), size: 3, lease: secs(10) };
        assert_eq!(leaders[1].problem(), Some(problem));
        all.sim.partition(&[&[NAMES[leader]]]);
        assert!(watch(all, &leaders, secs(20)).await.is_some_and(|(next, _)| next != leader));
    });
}

/// Two are a majority of three, and the other three are a majority of five.
#[test]
#[ignore = "slow"]
fn members_with_different_sizes_go_by_the_larger() {
    stories(8, async |all, rng| {
        all.start(&NAMES, rng, |_| {}).await;
        let mut leaders = elect(all, &NAMES[..2], 3);
        assert!(watch(all, &leaders, secs(5)).await.is_some());
        leaders.extend(elect(all, &NAMES[2..], 5));
        assert!(watch(all, &leaders, secs(10)).await.is_some());
        all.sim.partition(&[&["a", "b"]]);
        assert!(watch(all, &leaders, secs(60)).await.is_some_and(|(leader, _)| leader >= 2));
        all.sim.heal();
        all.sim.sleep(secs(120)).await;

        all.at("e").leave().await.expect("it leaves");
        leaders.truncate(2);
        assert!(watch(all, &leaders, secs(40)).await.is_some(), "the others do not take part any more");
        assert_eq!(leaders[0].problem(), None);
    });
}

#[test]
#[ignore = "heavy"]
fn a_size_that_is_too_small_is_reported() {
    stories(10, async |all, rng| {
        all.start(&NAMES, rng, |_| {}).await;
        assert_eq!(all.at("a").elect_without_snapshot("other", 0).problem(), Some(ElectionProblem::SizeZero));
        let size = 1 + rng.below(3) as usize;
        let mut leaders = elect(all, &NAMES[..size], size);
        all.sim.sleep(secs(5)).await;
        assert_eq!(leaders[0].problem(), None);
        leaders.extend(elect(all, &NAMES[size..=size], size));
        assert!(watch(all, &leaders, secs(10)).await.is_some());
        for leader in &leaders {
            assert_eq!(leader.problem(), Some(ElectionProblem::TooMany { participants: size + 1, size }));
        }
        // If half of them resign, the others lead again when those have not answered for ten leases.
        leaders.pop();
        assert!(watch(all, &leaders, secs(if size == 1 { 35 } else { 5 })).await.is_some());
        assert_eq!(leaders[0].problem(), None);
    });
}

/// Deploys start a new name before or after they kill an old one.
#[test]
#[ignore = "heavy"]
fn surplus_participants_survive_deploys_and_never_lead_in_both_halves() {
    stories(10, async |all, rng| {
        all.start(&NAMES[..2], rng, |_| {}).await;
        let (mut names, mut leaders) = (Vec::new(), Vec::new());
        let join = async |names: &mut Vec<String>, leaders: &mut Vec<_>, number: u64| {
            let name = format!("p{number}");
            all.launch(&name, |_| {});
            all.sim.sleep(secs(2)).await;
            leaders.push(all.at(&name).elect_without_snapshot("job", 3));
            names.push(name);
            watch(all, leaders, secs(15)).await;
        };
        for number in 0..9 {
            let overlaps = number < 3 || rng.below(2) == 0;
            if overlaps {
                join(&mut names, &mut leaders, number).await;
            }
            if number >= 3 {
                all.sim.crash(&names.remove(0));
                drop(leaders.remove(0));
            }
            if !overlaps {
                join(&mut names, &mut leaders, number).await;
            }
            assert!(watch(all, &leaders, secs(10)).await.is_some() || number == 0, "after the deploy of p{number}");
        }

        all.sim.sleep(secs(60)).await;
        let victim = rng.below(3) as usize;
        all.sim.crash(&names.remove(victim));
        drop(leaders.remove(victim));
        assert!(watch(all, &leaders, secs(15)).await.is_some(), "the election survives a crash again");

        for number in 9..11 + 2 * rng.below(2) {
            join(&mut names, &mut leaders, number).await;
        }
        all.sim.partition(&[&Vec::from_iter(names[..names.len() / 2].iter().map(String::as_str))]);
        assert_eq!(watch(all, &leaders, secs(120)).await, None);
        all.sim.heal();
        assert!(watch(all, &leaders, secs(60)).await.is_some());
    });
}

#[test]
fn an_election_of_one_survives_an_overlapping_replacement_only_with_a_leave() {
    for leaves in [true, false] {
        stories(1, async |all, rng| {
            all.start(&NAMES[..3], rng, |_| {}).await;
            let mut leaders = elect(all, &NAMES[..2], 1);
            all.sim.sleep(secs(10)).await;
            if leaves {
                all.at("b").leave().await.expect("it runs");
            }
            all.sim.crash("b");
            leaders.truncate(1);
            if !leaves {
                assert_eq!(watch(all, &leaders, secs(45)).await, None);
                all.at("a").force_leave(b"b", false).await.expect("a runs");
            }
            assert!(watch(all, &leaders, secs(10)).await.is_some());
        });
    }
}

#[test]
fn half_of_an_oversized_election_leads_only_when_the_others_are_known_to_be_gone() {
    for way in ["leave", "force-leave", "prune", "force-leave after the reap"] {
        stories(1, async |all, rng| {
            let kept = secs(if way.ends_with("reap") { 10 } else { 3600 });
            all.start(&NAMES[..4], rng, |options| options.config.serf.reconnect_timeout = kept).await;
            let mut leaders = elect(all, &NAMES[..4], 3);
            assert!(watch(all, &leaders, secs(5)).await.is_some());
            if way == "leave" {
                all.at("c").leave().await.expect("it runs");
            }
            ["c", "d"].iter().for_each(|name| all.sim.crash(name));
            leaders.truncate(2);
            if way != "leave" {
                assert_eq!(watch(all, &leaders, secs(45)).await, None, "{way}");
                assert_eq!(leaders[0].problem(), Some(ElectionProblem::TooMany { participants: 4, size: 3 }));
                all.at("a").force_leave(b"c", way == "prune").await.expect("a runs");
            }
            assert!(watch(all, &leaders, secs(10)).await.is_some(), "{way}");
            assert_eq!(leaders[0].problem(), None, "{way}");
        });
    }
}

#[test]
#[ignore = "heavy"]
fn a_replacement_is_not_reported() {
    stories(10, async |all, rng| {
        all.start(&NAMES[..4], rng, |_| {}).await;
        let mut leaders = elect(all, &NAMES[..3], 3);
        let (old, _) = watch(all, &leaders, secs(5)).await.expect("one leads");
        all.sim.crash(NAMES[old]);
        all.sim.sleep(ms(10)).await;
        leaders[old] = all.at("d").elect_without_snapshot("job", 3);
        for _ in 0..100 {
            all.sim.sleep(ms(100)).await;
            assert!(leaders.iter().all(|leader| leader.problem().is_none()));
        }
    });
}

#[test]
#[ignore = "heavy"]
fn the_token_grows_even_if_all_members_restart() {
    stories(10, async |all, rng| {
        let names = &NAMES[..3];
        all.start(names, rng, |_| {}).await;
        let mut last = 0;
        for _ in 0..3 {
            let (_, token) = watch(all, &elect(all, names, 3), secs(15)).await.expect("one leads");
            assert!(core::mem::replace(&mut last, token) < token);
            names.iter().for_each(|name| all.sim.crash(name));
            names.iter().for_each(|name| all.sim.restart(name));
            all.sim.sleep(ms(10)).await;
        }
    });
}

#[test]
fn a_second_call_changes_the_size() {
    stories(5, async |all, rng| {
        all.start(&NAMES[..3], rng, |_| {}).await;
        let leaders = elect(all, &NAMES[..3], 5);
        let first = watch(all, &leaders, secs(10)).await.expect("one leads");
        elect(all, &NAMES[..3], 3);
        all.sim.sleep(secs(1)).await;
        all.sim.crash(NAMES[(first.0 + 1) % 3]);
        assert_eq!(watch(all, &leaders, secs(10)).await, Some(first), "two of three are enough");
        assert_eq!(leaders[first.0].problem(), None);
        let _resized = all.at(NAMES[first.0]).elect_without_snapshot("job", 5);
        assert_eq!(leading(&leaders), None, "two of five are not");
    });
}

#[test]
#[ignore = "heavy"]
fn the_size_of_a_reaped_member_counts_until_it_is_forced_to_leave() {
    stories(3, async |all, rng| {
        all.start(&NAMES, rng, |options| options.config.serf.reconnect_timeout = secs(30)).await;
        let mut leaders = elect(all, &NAMES[..2], 3);
        leaders.extend(elect(all, &NAMES[2..], 5));
        all.sim.sleep(secs(10)).await;
        all.sim.partition(&[&["a", "b"]]);
        assert!(watch(all, &leaders, secs(100)).await.is_some_and(|(leader, _)| leader >= 2));
        assert_eq!(all.at("a").members().len(), 2);
        for name in &NAMES[2..] {
            all.sim.crash(name);
            all.at("a").force_leave(name.as_bytes(), false).await.expect("a runs");
        }
        assert!(watch(all, &leaders, secs(15)).await.is_some_and(|(leader, _)| leader < 2));
    });
}

fn hand_over(size: usize) {
    stories(2, async |all, rng| {
        let names = crate::verdicts::names(size);
        all.start(&names, rng, |_| {}).await;
        let leaders = elect(all, &names, size);
        all.sim.sleep(secs(6)).await;
        let sent = || names.iter().map(|name| all.at(name).stats().datagrams_sent).sum::<u64>();
        let ((old, _), before) = (leading(&leaders).expect("one leads"), sent());
        all.at(names[old]).announce_leave();
        assert!(watch(all, &leaders, secs(1)).await.is_some_and(|(new, _)| new != old));
        assert!(sent() - before <= 50 * size as u64, "{} packets among {size}", sent() - before);
    });
}

#[test]
#[ignore = "slow"]
fn a_handover_costs_packets_in_proportion_to_the_participants() {
    [5, 20, 100].into_iter().for_each(hand_over);
}

#[test]
#[ignore = "heavy"]
fn unequal_settings_cost_packets_in_proportion_to_the_participants() {
    stories(1, async |all, rng| {
        let names = crate::verdicts::names(40);
        all.start(&names, rng, |_| {}).await;
        let _leaders = [elect(all, &names[..20], 40), elect(all, &names[20..], 41)];
        all.sim.sleep(secs(8)).await;
        let sent = || names.iter().map(|name| all.at(name).stats().datagrams_sent).sum::<u64>();
        let before = sent();
        all.sim.sleep(secs(20)).await;
        assert!(sent() - before <= 15 * 20 * 40, "{} packets", sent() - before);
    });
}

#[test]
#[ignore = "heavy"]
fn members_that_cannot_hear_the_leader_cause_no_storm() {
    stories(2, async |all, rng| {
        let mut names = crate::verdicts::names(40);
        all.start(&names, rng, |_| {}).await;
        names.sort_unstable();
        let leaders = elect(all, &names, 40);
        assert_eq!(watch(all, &leaders, secs(8)).await.map(|(index, _)| index), Some(0));
        let leader = all.sim.address(names[0]);
        for deaf in Vec::from_iter(names[1..5].iter().map(|name| all.sim.address(name))) {
            all.sim.network().cut(leader, deaf);
        }
        all.sim.sleep(secs(15)).await;
        let sent = || names.iter().map(|name| all.at(name).stats().datagrams_sent).sum::<u64>();
        let before = sent();
        assert!(watch(all, &leaders, secs(20)).await.is_some());
        assert!(sent() - before <= 12 * 20 * 40, "{} packets", sent() - before);
    });
}

#[test]
#[ignore = "heavy"]
fn many_voters_cost_little_and_find_a_leader_after_a_partition() {
    stories(1, async |all, rng| {
        let names = crate::verdicts::names(50);
        all.start(&names, rng, |_| {}).await;
        let leaders = elect(all, &names, 50);
        all.sim.sleep(secs(8)).await;
        let sent = || names.iter().map(|name| all.at(name).stats().datagrams_sent).sum::<u64>();
        let before = sent();
        all.sim.sleep(secs(10)).await;
        assert!(sent() - before <= 4 * 10 * 50, "{} packets", sent() - before);
        all.sim.partition(&[&names[..25]]);
        all.sim.sleep(secs(20)).await;
        all.sim.heal();
        assert!(watch(all, &leaders, secs(40)).await.is_some());
    });
}

#[test]
fn a_vote_changes_only_its_own_election() {
    let mut net = swim_sim::TestNet::lan(2, 1).converged();
    net.on("n1", |node, now| {
        for name in ["first", "second"] {
            node.elect(now, name, 2);
            assert!(node.poll_elections() && node.node().changed_elections().unwrap().eq([name]));
        }
    });
}

#[test]
#[ignore = "heavy"]
fn idle_members_keep_their_connections_with_rare_probes_and_a_missing_participant() {
    stories(1, async |all, rng| {
        let names = crate::verdicts::names(60);
        all.start(&names, rng, |options| {
            options.config = swim_core::Config::wan(options.config.name.clone(), options.config.advertise);
            (options.config.transport, options.config.swim.stall_tolerance) =
                (swim_core::Transport::Tcp, Some(secs(10)));
        })
        .await;
        let _leaders = elect(all, &names[..2], 3);
        all.sim.sleep(secs(150)).await;
        let count = || {
            let dials: u64 = names.iter().map(|name| all.at(name).stats().tunnels_opened).sum();
            (dials, all.at("a").stats().messages_direct_sent + all.at("b").stats().messages_direct_sent)
        };
        let before = count();
        all.sim.sleep(secs(100)).await;
        assert!(count().0 - before.0 < 60 && count().1 - before.1 < 150, "from {before:?} to {:?}", count());
    });
}
