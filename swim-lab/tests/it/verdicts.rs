//! Which claims a member believes, and what it concludes from its own troubles.

use swim_core::{MemberEvent, Status, Transport};
use swim_driver::Event;
use swim_sim::{TestNet, ms, secs};

use crate::members::{Members, NAMES, stories};

/// So many names, beginning with those of the seeds.
pub(crate) fn names(count: usize) -> Vec<&'static str> {
    NAMES.into_iter().chain((5..).map(|place| &*format!("m{place}").leak())).take(count).collect()
}

/// How often these members were told that one of `about` has failed.
fn failures(members: &Members<'_>, told: &[&str], about: &[&str]) -> usize {
    let is_about = |event: &Event| {
        let Event::Member { kind: MemberEvent::Failed, member } = event else { return false };
        about.iter().any(|it| member.name == *it)
    };
    told.iter().map(|name| members.count(name, is_about)).sum()
}

fn alive(members: &Members<'_>, name: &str) -> usize {
    members.at(name).members().iter().filter(|member| member.status == Status::Alive).count()
}

#[test]
#[ignore = "heavy"]
fn a_shorter_tolerance_of_the_accuser_is_not_taken_for_a_crash() {
    stories(3, async |members, rng| {
        let all = names(30);
        let tolerance = |name: &[u8]| Some(secs(if name[name.len() - 1].is_multiple_of(2) { 3 } else { 10 }));
        members.start(&all, rng, |it| it.config.swim.stall_tolerance = tolerance(it.config.name.as_bytes())).await;
        members.sim.partition(&[&all[20..]]);
        members.sim.sleep(secs(5)).await;
        members.sim.heal();
        members.sim.sleep(secs(15)).await;
        assert_eq!(failures(members, &all[..20], &all[..20]), 0);
    });
}

#[test]
#[ignore = "heavy"]
fn what_a_member_saw_before_its_pause_confirms_no_verdict() {
    stories(4, async |members, rng| {
        let all = names(12);
        members.start(&all, rng, |_| {}).await;
        members.sim.pause("b", secs(8));
        members.sim.sleep(ms(2900)).await;
        all[2..6].iter().for_each(|name| members.sim.pause(name, secs(16)));
        members.sim.sleep(secs(25)).await;
        assert_eq!(failures(members, &all[2..6], &["b"]), 0);
    });
}

#[test]
#[ignore = "heavy"]
fn a_member_that_has_left_and_returned_during_a_pause_is_soon_alive() {
    stories(6, async |members, rng| {
        members.start(&names(8), rng, |_| {}).await;
        members.sim.pause("c", secs(25));
        let woke = members.sim.clock() + secs(25);
        members.at("e").leave().await.unwrap();
        members.at("e").shutdown().await;
        members.sim.sleep(secs(8)).await;
        members.sim.restart("e");
        members.sim.sleep(woke + secs(3) - members.sim.clock()).await;
        assert_eq!(alive(members, "c"), 8);
    });
}

#[test]
#[ignore = "slow"]
fn a_small_group_learns_that_it_is_cut_off_and_returns() {
    for (size, transport) in [(2, Transport::Udp), (5, Transport::Udp), (5, Transport::Tcp)] {
        stories(1, async |members, rng| {
            let all = names(45);
            members.start(&all, rng, |options| options.config.transport = transport).await;
            let (rest, group) = all.split_at(all.len() - size);
            members.sim.partition(&[group]);
            members.sim.sleep(secs(20)).await;
            let is_isolated = |name| members.count(name, |event| matches!(event, Event::Isolated { .. })) > 0;
            assert!(
                group.iter().all(|name| alive(members, name) == size || is_isolated(name)),
                "{size}, {transport:?}"
            );
            members.sim.sleep(secs(40)).await;
            members.sim.heal();
            members.sim.sleep(secs(10)).await;
            assert!(all.iter().all(|name| alive(members, name) == all.len()), "{size}, {transport:?}");
            assert_eq!(failures(members, rest, rest), 0);
        });
    }
}

#[test]
#[ignore = "heavy"]
fn an_outage_gives_no_warning_about_a_path() {
    stories(8, async |members, rng| {
        members.start(&NAMES, rng, |options| options.config.swim.stall_tolerance = Some(secs(5))).await;
        members.sim.partition(&[&["e"]]);
        for _ in 0..24 + rng.below(20) {
            members.at("e").user_event(b"tick", None, false).unwrap();
            members.sim.sleep(ms(500)).await;
        }
        members.sim.heal();
        members.sim.sleep(secs(20)).await;
        assert_eq!(NAMES.map(|name| members.at(name).stats()).map(|it| it.paths_blocked + it.paths_cut), [0; 5]);
    });
}

#[test]
fn a_member_that_is_killed_with_unread_data_is_known_at_once() {
    let mut net = TestNet::tuned(5, 1, |config| config.transport = Transport::Tcp).converged();
    net.run_for(secs(10));
    net.pause("n5", secs(1));
    let others = ["n1", "n2", "n3", "n4"];
    others.iter().for_each(|name| _ = net.user_event(name, "tick", ""));
    net.run_for(ms(300));
    net.crash("n5");
    net.run_until(|net| others.iter().all(|name| net[*name].summary().failed == 1), ms(200));
}

/// Each member gets the news of its own death in tunnels, which TCP tries again only after seconds.
#[test]
#[ignore = "heavy"]
fn over_tcp_a_member_is_back_soon_after_a_short_isolation() {
    stories(8, async |members, rng| {
        members.start(&NAMES, rng, |options| options.config.transport = Transport::Tcp).await;
        members.sim.partition(&[&["e"]]);
        members.sim.sleep(ms(7000 + rng.below(4000))).await;
        members.sim.heal();
        members.sim.sleep(secs(2)).await;
        assert_eq!(NAMES.map(|name| alive(members, name)), [5; 5]);
    });
}
