//! Members leave, change their tags and join.

use core::assert_matches;
use core::time::Duration;

use futures_lite::future::zip;
use swim_core::{MemberEvent, Tags};
use swim_driver::{Event, Query, QueryAnswer};
use swim_sim::network::Latency;
use swim_sim::{ms, secs};

use super::rig::{Rig, is_user_event, is_value, with_both_transports};

fn is_leave(event: &Event) -> bool {
    matches!(event, Event::Member { kind: MemberEvent::Leave, .. })
}

/// Lets a member leave, and checks that the `others` get its last message first.
async fn leave(rig: &Rig<'_>, name: &str, others: &[String], is_last: fn(&Event) -> bool) {
    let began = rig.sim.clock();
    rig.at(name).leave().await.expect("it leaves");
    rig.at(name).shutdown().await;
    rig.sim.crash(name);
    rig.sim.sleep(secs(2)).await;
    for other in others {
        let is_in_order = rig.told(other, began).iter().take_while(|it| !is_leave(it)).any(is_last);
        assert!(is_in_order, "at {other}, the leave of {name} has overtaken its last message");
    }
}

/// Changes the tags of a member, checks that the `others` have them, and returns how long the call took.
async fn set_tags(rig: &Rig<'_>, name: &str, others: &[String]) -> Duration {
    let (began, tags) = (rig.sim.clock(), Tags::from_iter([("state", "draining")]));
    rig.at(name).set_tags(tags.clone()).await.expect("they are announced");
    for other in others {
        assert_eq!(rig.at(other).member(name.as_bytes()).expect("it is listed").tags(), tags, "of {name} at {other}");
    }
    rig.sim.clock() - began
}

#[test]
fn tags_wait_for_acks_and_not_for_gossip() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(12, rng, |_| {}).await;
        rig.sim.sleep(secs(20)).await;
        let took = set_tags(rig, &names[0], &names).await;
        // A young member without datagrams allows for TCP's slow repair of a loss.
        let has_datagrams = rig.at(&names[0]).stats().datagrams_sent > 0;
        assert!(took < ms(100) || !has_datagrams, "the tags took {took:?}");

        // The sender sees only the acks of its own receivers, so pause all that could be among them.
        names[..11].iter().for_each(|name| rig.sim.pause(name, ms(150)));
        set_tags(rig, &names[11], &names).await;
    });
}

#[test]
#[ignore = "heavy"]
fn a_leave_does_not_wait_for_gossip() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(150, rng, |_| {}).await;
        rig.sim.sleep(secs(20)).await;
        for name in &names[1..4] {
            let began = rig.sim.clock();
            rig.at(name).leave().await.expect("it leaves");
            let (known, call) = (rig.all_told(&names[4..], began, 1, is_leave) - began, rig.sim.clock() - began);
            assert!(
                known < ms(200) && (secs(1)..ms(1300)).contains(&call),
                "known after {known:?}, over after {call:?}"
            );
        }
    });
}

/// The changes overtake the member's first value, and the event waits for all of them.
#[test]
#[ignore = "heavy"]
fn a_leave_does_not_overtake_the_first_values() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(30, rng, |_| {}).await;
        rig.sim.sleep(secs(20)).await;
        for name in &names[1..5] {
            (0..20).for_each(|key| rig.at(name).set(&key.to_string(), rng.seed()).expect("it is accepted"));
            rig.event(name, "last");
            leave(rig, name, &names[5..], is_user_event).await;
        }
    });
}

/// A query tells a member to restart, and its handler answers when the leave has begun.
#[test]
fn a_leave_does_not_overtake_a_prompt_answer() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(12, rng, |_| {}).await;
        rig.sim.sleep(secs(20)).await;
        let (began, leaver) = (rig.sim.clock(), rig.at(&names[1]));
        let query = Query { name: b"restart", filter_nodes: &[names[1].as_bytes()], ..Query::default() };
        let mut answers = rig.at(&names[0]).query(query).expect("it is sent").until_all_answered();
        rig.sim.sleep(ms(20)).await;
        let [Event::Query { id, .. }] = rig.told(&names[1], began)[..] else { panic!("the query has not come") };
        let answer = async {
            rig.sim.sleep(ms(150)).await;
            leaver.respond(id, b"ok")
        };
        assert_matches!(zip(leaver.leave(), answer).await, (Ok(()), Ok(())));
        assert_matches!(answers.next().await, Some(QueryAnswer::Response { .. }));
    });
}

/// TCP repeats a lost segment only after 200 ms, also further down the tree.
#[test]
#[ignore = "slow"]
fn a_leave_allows_for_lost_packets() {
    for (loss, age) in [(0.005, 20), (0.02, 150)] {
        with_both_transports(0..4, async |rig, rng| {
            rig.sim.network().default_link_mut().loss = loss;
            let names = rig.start(30, rng, |_| {}).await;
            rig.sim.sleep(secs(age)).await;
            for name in &names[1..7] {
                rig.event(name, "last");
                leave(rig, name, &names[7..], is_user_event).await;
            }
        });
    }
}

#[test]
fn a_leave_waits_for_a_receiver_that_stands_still() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(3, rng, |_| {}).await;
        rig.sim.sleep(secs(20)).await;
        let began = rig.sim.clock();
        rig.sim.pause(&names[2], ms(150));
        rig.at(&names[0]).leave().await.expect("it leaves");
        assert!(rig.sim.clock() - rig.all_told(&names[1..], began, 1, is_leave) >= secs(1), "it has stopped too soon");
    });
}

/// Each member fetches such a value before it passes the announcement on.
#[test]
#[ignore = "slow"]
fn a_leave_does_not_overtake_a_long_value() {
    with_both_transports(0..1, async |rig, rng| {
        rig.sim.network().default_link_mut().latency = Latency::Uniform(ms(10), ms(11));
        let names = rig.start(45, rng, |options| options.config.wire.datagram_len_max = 800).await;
        rig.sim.sleep(secs(150)).await;
        let value = Vec::from_iter((0..32).flat_map(|_| rng.seed()));
        rig.at(&names[1]).set("state", value).expect("it is accepted");
        leave(rig, &names[1], &names[2..], is_value).await;
    });
}

/// The seed meets the newcomers first, and chooses an identity for the cluster, which may win.
#[test]
#[ignore = "slow"]
fn a_restarted_seed_does_not_hide_newcomers() {
    let about = |micros| Latency::Uniform(Duration::from_micros(micros), Duration::from_micros(micros + 50));
    with_both_transports(0..40, async |rig, rng| {
        let names = Vec::from_iter((0..28).map(|place| format!("web-{:04x}-{place}", rng.below(1 << 16))));
        let (old, new) = names.split_at(24);
        let add = |name: &str, zone| {
            let second_seed = old[1].clone();
            rig.add(name, &old[0], zone, move |options| options.seeds.push(second_seed.clone()));
        };
        rig.sim.network().default_link_mut().latency = about(1000);
        for (place, name) in old.iter().enumerate() {
            add(name, place % 3);
            rig.sim.sleep(ms(1 + rng.below(20))).await;
        }
        rig.sim.sleep(secs(10)).await;
        rig.at(&old[0]).leave().await.expect("it leaves");
        rig.at(&old[0]).shutdown().await;
        rig.sim.restart(&old[0]);
        rig.sim.sleep(ms(1)).await;
        let began = rig.sim.clock();
        for name in new {
            add(name, 0);
            let [seed, own] = [&old[0], name].map(|it| rig.sim.address(it));
            rig.sim.network().link_mut(seed, own).latency = about(150);
            rig.sim.network().link_mut(own, seed).latency = about(150);
            rig.sim.sleep(ms(10)).await;
        }
        rig.sim.sleep(secs(3)).await;
        let is_new =
            |event: &Event| matches!(event, Event::Member { member, .. } if new.contains(&member.name.to_string()));
        let took = rig.all_told(old, began, new.len(), is_new) - began;
        assert!(took < ms(200), "all listed the newcomers after {took:?}");
    });
}
