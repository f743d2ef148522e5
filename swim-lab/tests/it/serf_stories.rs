//! Tests of Serf's layer in whole clusters: `docs/protocol/serf.md` sections 4 to 11.

use core::assert_matches;
use std::collections::BTreeSet;

use swim_core::ids::LamportTime;
use swim_core::node::input::{ExchangeError, Reply};
use swim_core::wire;
use swim_core::wire::codec::Codec;
use swim_core::{Config, Event, MemberEvent, Query, Status};
use swim_sim::{TestNet, ms, secs};

const SEED: u64 = 15;
const CODECS: [Codec; 2] = [Codec::Native, Codec::Serf];

fn cluster(n: usize, seed: u64, codec: Codec, tune: fn(&mut Config)) -> TestNet {
    let net = TestNet::tuned(n, seed, move |config| {
        if codec == Codec::Serf {
            config.wire = wire::Config::serf();
        }
        tune(config);
    });
    net.converged()
}

fn kinds(net: &TestNet, observer: &str, member: &str) -> Vec<MemberEvent> {
    net.member_events(observer, member).into_iter().map(|(_, kind)| kind).collect()
}

/// A new node has the name of a member. It cannot join, and all members keep the original member in their lists
/// (docs/protocol/failures.md 7).
#[test]
fn an_impostor_does_not_get_the_name() {
    for codec in CODECS {
        let mut net = cluster(8, SEED, codec, |_| {});
        let (bearer, home) = (net.host("n3"), net.address("n3"));
        net.start("n3");
        let impostor = net.host("n3");
        let join = net.join("n3", "n1");
        net.run_for(secs(30));
        let taken = Reply::SeedFailed(net.address("n1"), ExchangeError::NameTaken(home));
        assert_eq!(net.replies("n3", join)[0].1, taken, "{codec:?}");
        let lost = |host| {
            let events = net.world().events(host).iter();
            events.filter(|(_, event)| matches!(event, Event::NameLost { .. })).cloned().collect::<Vec<_>>()
        };
        assert_eq!(lost(bearer), [], "{codec:?}");
        net.world_mut().crash(impostor);
        net.run_for(secs(60));
        for name in ["n1", "n2", "n4", "n5", "n6", "n7", "n8"] {
            let member = net[name].member(b"n3").expect("n3 is still listed");
            assert_eq!((member.status(), member.address()), (Status::Alive, home), "{name}, {codec:?}");
            assert_eq!(kinds(&net, name, "n3"), [MemberEvent::Join], "{name}, {codec:?}");
        }
    }
}

/// A failed member is forced to leave. With `prune`, it is also forgotten. All members accept this, and none of them
/// tries to reach the failed member any more (docs/protocol/serf.md 6.2, 6.4, 7).
#[test]
#[ignore = "heavy"]
fn the_failed_are_made_to_leave() {
    use MemberEvent::{Failed, Join, Leave, Reap};
    for codec in CODECS {
        for prune in [false, true] {
            let mut net = cluster(8, SEED, codec, |_| {});
            net.crash("n4");
            net.run_until(|net| net.deaths().len() == 7, secs(90));
            net.run_for(secs(10));
            let command = net.force_leave("n2", "n4", prune);
            assert_matches!(net.replies("n2", command)[..], [(_, Reply::Done(Ok(())))]);
            net.run_for(secs(10));
            let reconnects = |net: &TestNet| net.names().iter().map(|name| net.stats(name).reconnects).sum::<u64>();
            let before = reconnects(&net);
            net.run_for(secs(300));
            assert_eq!(reconnects(&net), before);
            let expected: &[MemberEvent] = if prune { &[Join, Failed, Leave, Reap] } else { &[Join, Failed, Leave] };
            for name in net.names() {
                let row = format!("{name}, prune: {prune}, {codec:?}");
                assert_eq!(net.status_at(&name, "n4"), (!prune).then_some(Status::Left), "{row}");
                assert_eq!(kinds(&net, &name, "n4"), expected, "{row}");
            }
            // A member that was forced to leave may return.
            net.restart("n4");
            net.join("n4", "n1");
            net.run_until(TestNet::all_agree, secs(60));
        }
    }
}

/// A live member that is forced to leave refutes the leave intent, and all others consider it alive again. In about one
/// case in a hundred, gossip does not bring the leave intent to the member itself. The member then learns of the intent
/// in a full state exchange, and still refutes it. In this case, a member that runs HashiCorp's Serf would not refute
/// it: the others would never stop listing the member as leaving, and its failure would count as a leave
/// (docs/protocol/serf.md 7, force-leave).
#[test]
#[ignore = "slow"]
fn the_living_stay() {
    let mut late = 0;
    for seed in 0..100 {
        for codec in CODECS {
            // This test needs leave intents that do not reach the member that they are about. That happens now and then
            // with gossip, but not when members pass intents on immediately (`docs/protocol/broadcast.md`).
            let mut net = cluster(8, seed, codec, |config| config.swim.baseline.gossip_only = true);
            net.force_leave("n2", "n4", false);
            assert_eq!(net.status_at("n2", "n4"), Some(Status::Leaving));
            net.run_for(secs(10));
            late += u32::from(net.status_at("n2", "n4") == Some(Status::Leaving));
            net.run_for(secs(80));
            assert!(net.all_agree(), "seed {seed}, {codec:?}\n{net:?}");
            for name in net.names() {
                assert_eq!(kinds(&net, &name, "n4"), [MemberEvent::Join], "{name}, {codec:?}");
            }
        }
    }
    assert!((1..20).contains(&late), "the rare case is among them: {late}");
}

/// With memberlist's protocol, if a live member is forced to leave with `prune`, the others forget it after six seconds
/// (`broadcast_timeout` plus `leave_propagate_delay`), although it refutes the leave. A member that has not received the
/// leave intent still lists it. If the member is declared dead and then returns, all list it again
/// (docs/protocol/serf.md 6.2, prune).
#[test]
fn the_living_can_be_forgotten() {
    for codec in CODECS {
        let mut net =
            cluster(8, SEED, codec, |config| config.swim.baseline.gossip_only |= config.wire.codec == Codec::Native);
        net.force_leave("n2", "n4", true);
        net.run_for(ms(5_900));
        assert!(net.names().iter().all(|name| net.status_at(name, "n4").is_some()), "not yet");
        net.run_for(secs(5));
        let names = net.names();
        let forgotten: Vec<_> = names.iter().filter(|name| net.status_at(name, "n4").is_none()).collect();
        assert!((6..=7).contains(&forgotten.len()), "gossip may miss one: {forgotten:?}");
        for name in forgotten {
            assert_eq!(kinds(&net, name, "n4"), [MemberEvent::Join, MemberEvent::Reap], "{name}, {codec:?}");
        }
        assert_eq!(net.status_at("n4", "n4"), Some(Status::Alive));
        net.crash("n4");
        net.run_for(secs(60));
        net.restart("n4");
        net.join("n4", "n1");
        net.run_until(TestNet::all_agree, secs(60));
    }
}

/// A partition lasts so long that SWIM's layer has forgotten the members on the other side. The two sides still find
/// each other without a join, because members try to reach a failed member every half minute (docs/protocol/serf.md
/// 6.4).
#[test]
#[ignore = "heavy"]
fn a_long_partition_heals_by_itself() {
    for seed in SEED..SEED + 3 {
        for codec in CODECS {
            let mut net = cluster(10, seed, codec, |_| {});
            let (left, right) = (["n1", "n2", "n3"], ["n4", "n5", "n6", "n7", "n8", "n9", "n10"]);
            net.partition(&[&left, &right]);
            net.run_for(secs(300));
            assert_eq!(net.deaths().len(), 2 * 3 * 7, "each member declares all on the other side");
            assert_eq!(net.state_at("n1", "n4"), None, "forgotten by SWIM");
            net.heal();
            let took = net.run_until(TestNet::all_agree, secs(180));
            net.run_for(secs(60));
            assert!(net.all_agree(), "{took:?}, seed {seed}, {codec:?}");
            let intents: usize = net.names().iter().map(|name| net[name.as_str()].summary().failed).sum();
            assert_eq!(intents, 0);
        }
    }
}

/// Each member forgets failed and left members after the configured time, and only once: full state exchanges with
/// members that still remember them do not bring them back (docs/protocol/serf.md 6.3, 8).
#[test]
#[ignore = "heavy"]
fn the_forgotten_stay_forgotten() {
    use MemberEvent::{Failed, Join, Leave, Reap};
    for codec in CODECS {
        let mut net = cluster(12, SEED, codec, |config| {
            // Members check at different intervals whether there are failed and left members to forget. So for a while,
            // only some members have forgotten them.
            config.serf.reap_interval = secs(if config.name.as_bytes().len() == 2 { 15 } else { 400 });
            config.serf.reconnect_timeout = secs(100);
            config.serf.tombstone_timeout = secs(200);
        });
        net.leave("n7");
        net.run_for(secs(15));
        net.crash("n7");
        net.crash("n4");
        net.run_for(secs(800));
        for member in ["n4", "n7"] {
            let reaped = |name: &String| net.last_event(name, member, Reap);
            let reaped: BTreeSet<_> = net.names().iter().map(|name| reaped(name).expect("forgotten")).collect();
            let (first, last) = (reaped.first().expect("not empty"), reaped.last().expect("not empty"));
            assert!(*last - *first > secs(120), "for a while, only some knew the member: {reaped:?}");
        }
        for name in net.names() {
            assert_eq!(net.status_at(&name, "n4"), None, "{name}, {codec:?}");
            assert_eq!(net.status_at(&name, "n7"), None, "{name}, {codec:?}");
            assert_eq!(kinds(&net, &name, "n4"), [Join, Failed, Reap], "{name}, {codec:?}");
            let left = kinds(&net, &name, "n7");
            // Sometimes the leave intent arrives after SWIM's dead message (docs/protocol/serf.md 6.2, quirk).
            let late = left == [Join, Failed, Leave, Reap];
            assert!(late || left == [Join, Leave, Reap], "{left:?}, {name}, {codec:?}");
        }
    }
}

/// If a member returns within a minute after it was declared dead, all others count it as flapping. If it returns
/// later, none of them does (docs/protocol/serf.md 6.2).
#[test]
fn a_quick_return_is_a_flap_for_everybody() {
    for codec in CODECS {
        for (away, flaps) in [(secs(5), 1), (secs(75), 0)] {
            let mut net = cluster(8, SEED, codec, |_| {});
            net.crash("n5");
            net.run_until(|net| net.deaths().len() == 7, secs(90));
            net.run_for(away);
            net.restart("n5");
            net.join("n5", "n1");
            net.run_until(TestNet::all_agree, secs(30));
            for name in net.names().iter().filter(|name| *name != "n5") {
                assert_eq!(net.stats(name).member_flaps, flaps, "{name}, away for {away:?}, {codec:?}");
                let expected = [MemberEvent::Join, MemberEvent::Failed, MemberEvent::Join];
                assert_eq!(kinds(&net, name, "n5"), expected, "{name}");
            }
        }
    }
}

/// All members change their tags repeatedly while a fifth of all packets is lost. In the end, all members know the
/// latest tags of all others. No member ever gets older tags after newer ones (docs/protocol/serf.md 4).
#[test]
#[ignore = "heavy"]
fn tags_get_through_loss() {
    for codec in CODECS {
        let mut net = cluster(24, SEED, codec, |_| {});
        net.set_loss(0.2);
        for version in 1..=3 {
            for name in net.names() {
                net.set_tag(&name, "version", &version.to_string());
                net.run_for(ms(50));
            }
        }
        let names = net.names();
        let all_know = |net: &TestNet| {
            names.iter().all(|observer| {
                let mut members = net[observer.as_str()].members();
                members.all(|member| member.tags().get("version") == Some("3"))
            })
        };
        net.run_until(all_know, secs(300));
        for observer in &names {
            let mut last = std::collections::BTreeMap::new();
            for (_, event) in net.events(observer) {
                if let Event::Member { member, .. } = event {
                    let version = member.tag("version").map_or(String::new(), |version| version.into_owned());
                    let before = last.insert(member.name.clone(), version.clone());
                    assert!(before.is_none_or(|before| before <= version), "{observer} of {}", member.name);
                }
            }
        }
    }
}

/// Some members coalesce events, with the same periods as the agent of HashiCorp's Serf. If several events come in
/// quick succession, these members report only the latest event of each name and the latest change of each member. The
/// other members report every event (docs/protocol/serf.md 11).
#[test]
fn some_want_it_in_one_piece() {
    let patient = |name: &str| name.len() == 3;
    for codec in CODECS {
        let mut net = cluster(18, SEED, codec, |config| {
            if config.name.as_bytes().len() == 3 {
                let serf = &mut config.serf;
                (serf.coalesce_period, serf.quiescent_period) = (secs(3), secs(1));
                (serf.user_coalesce_period, serf.user_quiescent_period) = (secs(3), secs(1));
            }
        });
        net.run_for(secs(10));
        let start = net.now();
        for version in ["v1", "v2", "v3"] {
            net.user_event("n1", "deploy", version);
            net.user_event("n2", "backup", version);
            net.set_tag("n3", "version", version);
            net.run_for(ms(150));
        }
        net.run_for(secs(10));
        for name in net.names() {
            let told: Vec<(String, String)> =
                net.user_events(&name).into_iter().map(|told| (told.name, told.payload)).collect();
            let updates: Vec<_> = net
                .member_events(&name, "n3")
                .into_iter()
                .filter(|(at, kind)| *at >= start && *kind == MemberEvent::Update)
                .collect();
            let of = |event: &str| told.iter().filter(|(name, _)| name == event).count();
            if patient(&name) {
                let expected = [("backup".to_owned(), "v3".to_owned()), ("deploy".to_owned(), "v3".to_owned())];
                assert_eq!(told, expected, "{name}, {codec:?}");
                assert_eq!(updates.len(), 1, "{name}, {codec:?}");
                assert!(updates[0].0 - start >= secs(1), "{name}, {codec:?}");
            } else {
                assert_eq!((of("deploy"), of("backup")), (3, 3), "{name}, {codec:?}");
                assert!(!updates.is_empty(), "{name}, {codec:?}");
            }
            let member = net[name.as_str()].member(b"n3").expect("a known member");
            assert_eq!(member.tags().get("version"), Some("v3"));
        }
    }
}

/// If a member coalesces events, it reports many joins together, at the same moment and ordered by name
/// (docs/protocol/serf.md 11).
#[test]
fn a_crowd_comes_as_one() {
    let mut net = TestNet::tuned(12, SEED, |config| {
        (config.serf.coalesce_period, config.serf.quiescent_period) = (secs(3), secs(1));
    });
    for i in 2..=12 {
        net.join(&format!("n{i}"), "n1");
    }
    net.run_for(secs(10));
    for name in net.names() {
        let joins: Vec<_> = net.events(&name).iter().collect();
        assert_eq!(joins.len(), 12, "{name}");
        let moments: BTreeSet<_> = joins.iter().map(|(at, _)| *at).collect();
        assert_eq!(moments.len(), 1, "{name}");
        let told = joins.iter().map(|(_, event)| {
            let Event::Member { kind: MemberEvent::Join, member } = event else { panic!("{event:?}") };
            &member.name
        });
        assert!(told.is_sorted(), "{name}");
    }
}

/// All three Lamport clocks (for intents, events and queries) are advanced into the upper half of their range, and
/// continue from there. Messages with times that are too far ahead even of these clocks are rejected. Events, queries
/// and leaves work as before, for new members too (docs/protocol/serf.md 5; `lamport.rs`).
#[test]
fn clocks_near_the_end_of_time_go_on() {
    const FAR: u64 = 1 << 63;
    for codec in CODECS {
        let mut net = cluster(6, SEED, codec, |_| {});
        let y = net.puppet("y");
        net.tell_all(&y, "n1", &[y.join_intent("stranger", FAR), y.user_event("far", FAR), y.query("far", FAR, 1, 0)]);
        net.run_for(secs(10));
        let times = |net: &TestNet, name: &str| {
            let summary = net[name].summary();
            [summary.member_time, summary.event_time, summary.query_time]
        };
        for name in net.names() {
            assert_eq!(times(&net, &name), [LamportTime(FAR + 1); 3], "{name}, {codec:?}");
        }
        // The first time is one beyond the limit, and the second is the highest possible time.
        for time in [FAR + 1 + (1 << 32) + 1, u64::MAX] {
            net.tell_all(
                &y,
                "n2",
                &[y.leave_intent("n3", time), y.user_event("further", time), y.query("further", time, 2, 0)],
            );
        }
        net.run_for(secs(10));
        assert_eq!(net.stats("n2").lamport_times_refused, 6);
        for name in net.names() {
            assert_eq!(times(&net, &name), [LamportTime(FAR + 1); 3], "{name}, {codec:?}");
        }

        net.start("n7");
        net.join("n7", "n4");
        net.run_until(TestNet::all_agree, secs(30));
        for name in net.names() {
            net.answer_queries(&name);
        }
        let mut replies = 0;
        for (round, name) in (1..).zip(net.names()) {
            let time = net.user_event(&name, &format!("of {name}"), "");
            // A member that has missed an event may use a Lamport time that others have already used.
            assert!(time > LamportTime(FAR) && time <= LamportTime(FAR + round), "{time}, {codec:?}");
            let command = net.query(&name, Query { name: b"load", timeout: Some(secs(4)), ..Query::default() });
            net.run_for(secs(5));
            replies += net.replies(&name, command).len() - 1;
        }
        assert!((46..=49).contains(&replies), "gossip misses few members: {replies} of 49, {codec:?}");
        net.run_for(secs(60));
        for name in net.names() {
            let mut told: Vec<String> = net.user_events(&name).into_iter().map(|told| told.name).collect();
            told.sort();
            let first = if name == "n7" { None } else { Some("far".to_owned()) };
            let expected: Vec<String> = first.into_iter().chain((1..=7).map(|i| format!("of n{i}"))).collect();
            assert_eq!(told, expected, "{name}, {codec:?}");
        }
        net.leave("n5");
        net.run_for(secs(15));
        net.crash("n5");
        for name in net.names() {
            assert_eq!(net.status_at(&name, "n5"), Some(Status::Left), "{name}, {codec:?}");
        }
    }
}
