//! Tests that `shutdown` first sends what the member has accepted.

use core::assert_matches;
use core::time::Duration;

use futures_lite::future::poll_once;
use swim_core::wire;
use swim_driver::{Cluster, Delivery, Event, Options, Query, QueryAnswer, Status, Transport, UserEventError};
use swim_sim::network::{Fault, Route};
use swim_sim::{Simulated, ms, secs};

use crate::members::{Members, NAMES, stories};

const OTHERS: [&str; 4] = ["a", "b", "c", "d"];

fn native(_: &mut Options) {}

fn serf(options: &mut Options) {
    options.config.wire = wire::Config::serf();
}

fn tcp(options: &mut Options) {
    options.config.transport = Transport::Tcp;
}

/// Shuts a member down, and returns how long that took.
async fn shutdown(all: &Members<'_>, name: &str) -> Duration {
    let began = all.sim.clock();
    all.at(name).shutdown().await;
    all.sim.crash(name);
    all.sim.clock() - began
}

fn heard(all: &Members<'_>, name: &str) -> usize {
    all.count(name, |event| matches!(event, Event::User { .. }))
}

fn say(cluster: &Cluster<Simulated>, count: usize, len: usize) {
    for number in 0..count {
        cluster.user_event(number.to_string().as_bytes(), Some(&vec![7; len]), false).expect("it is accepted");
    }
}

#[test]
#[ignore = "slow"]
fn events_arrive() {
    for (setup, loss) in [(native as fn(&mut Options), 0.0), (native, 0.1), (serf, 0.0), (serf, 0.05), (tcp, 0.0)] {
        stories(20, async |all, rng| {
            all.start(&NAMES, rng, setup).await;
            all.lose(loss);
            let count = if rng.chance(0.5) { 1 } else { 100 };
            say(&all.at("e"), count, 200);
            assert!(shutdown(all, "e").await < secs(1));
            // On Serf's wire, gossip may miss a member, which then has to wait for a full state exchange.
            all.sim.sleep(secs(if all.at("a").local().generation.is_some() { 1 } else { 90 })).await;
            assert_eq!(OTHERS.map(|name| heard(all, name)), [count; 4]);
        });
    }
}

/// TCP repeats a lost SYN after a second, when the sender has stopped.
#[test]
#[ignore = "heavy"]
fn an_event_arrives_if_the_tunnels_to_its_zone_stall() {
    stories(10, async |all, rng| {
        all.start(&NAMES, rng, |options| {
            tcp(options);
            options.config.zone = Some(if options.config.name.as_bytes()[0] < b'd' { "far" } else { "home" }.into());
        })
        .await;
        let far = ["a", "b", "c"].map(|name| all.sim.address(name));
        let route = Route::between(&[all.sim.address("e")], &far);
        all.sim.network().impose(route, Fault::TcpBlocked);
        say(&all.at("e"), 1, 10);
        poll_once(all.at("e").shutdown()).await;
        all.sim.sleep(ms(400)).await;
        assert_eq!(OTHERS.map(|name| heard(all, name)), [1; 4]);
    });
}

#[test]
#[ignore = "heavy"]
fn an_event_that_fits_no_packet_arrives() {
    for setup in [native, serf, tcp] {
        stories(5, async |all, rng| {
            all.start(&NAMES, rng, |options| {
                setup(options);
                options.config.serf.user_event_size_limit = 9000;
            })
            .await;
            say(&all.at("e"), 1, 5000);
            assert!(shutdown(all, "e").await < secs(1));
            all.sim.sleep(secs(1)).await;
            assert_eq!(OTHERS.map(|name| heard(all, name)), [1; 4]);
        });
    }
}

#[test]
#[ignore = "heavy"]
fn values_arrive() {
    for (setup, len) in [(native as fn(&mut Options), 10), (native, 4000), (tcp, 10), (tcp, 4000)] {
        stories(5, async |all, rng| {
            all.start(&NAMES, rng, |options| {
                setup(options);
                options.config.serf.value_size_limit = 4000;
            })
            .await;
            all.at("e").set("state", vec![7; len]).expect("it is accepted");
            assert!(shutdown(all, "e").await < secs(1));
            all.sim.sleep(secs(1)).await;
            for name in OTHERS {
                assert_eq!(all.at(name).member(b"e").expect("it is known").value("state").map(<[u8]>::len), Some(len));
            }
        });
    }
}

#[test]
#[ignore = "heavy"]
fn tags_and_a_leave_that_has_begun_arrive() {
    for setup in [native, serf, tcp] {
        stories(10, async |all, rng| {
            all.start(&NAMES, rng, setup).await;
            poll_once(all.at("e").set_tags([("state", "done")].into_iter().collect())).await;
            assert!(shutdown(all, "e").await < secs(1));
            poll_once(all.at("d").leave()).await;
            shutdown(all, "d").await;
            all.sim.sleep(secs(2)).await;
            for name in &OTHERS[..3] {
                assert_eq!(all.at(name).member(b"e").expect("it is known").tags().get("state"), Some("done"));
                assert_eq!(all.at(name).member(b"d").expect("it is known").status, Status::Left);
            }
        });
    }
}

#[test]
#[ignore = "heavy"]
fn events_before_and_after_a_leave_arrive() {
    for setup in [native, serf, tcp] {
        stories(5, async |all, rng| {
            all.start(&NAMES, rng, setup).await;
            say(&all.at("e"), 1, 10);
            all.at("e").leave().await.expect("it leaves");
            say(&all.at("e"), 1, 20);
            assert!(shutdown(all, "e").await < secs(1));
            all.sim.sleep(secs(2)).await;
            assert_eq!(OTHERS.map(|name| heard(all, name)), [2; 4]);
        });
    }
}

#[test]
#[ignore = "heavy"]
fn messages_arrive() {
    for setup in [native, tcp] {
        for by in [Delivery::Datagram, Delivery::Stream] {
            stories(5, async |all, rng| {
                all.start(&NAMES, rng, setup).await;
                poll_once(all.at("e").send(b"c", b"done", by)).await;
                assert!(shutdown(all, "e").await < secs(1));
                all.sim.sleep(secs(1)).await;
                assert_eq!(all.count("c", |event| matches!(event, Event::Message { .. })), 1);
            });
        }
    }
}

#[test]
#[ignore = "heavy"]
fn answers_arrive() {
    for setup in [native, serf, tcp] {
        stories(5, async |all, rng| {
            all.start(&NAMES, rng, setup).await;
            let mut events = all.at("e").events();
            let mut answers = all.at("c").query(Query { name: b"stop", ..Query::default() }).expect("it is short");
            while let Some(event) = events.next().await {
                if let Event::Query { id, .. } = event {
                    all.at("e").respond(id, b"stopping").expect("the query is open");
                    assert!(shutdown(all, "e").await < secs(1));
                }
            }
            assert_matches!(answers.next().await, Some(QueryAnswer::Response { .. }));
        });
    }
}

/// The members that it stands for in the tree get the events long before anti-entropy would bring them.
#[test]
#[ignore = "slow"]
fn a_member_that_stops_in_a_flow_of_events_swallows_none() {
    stories(10, async |all, rng| {
        let many: Vec<_> = (0..25).map(|number| format!("m{number}")).collect();
        let names: Vec<_> = NAMES.into_iter().chain(many.iter().map(String::as_str)).collect();
        all.start(&names, rng, native).await;
        let (stopping, staying) = names[1..].split_at(8);
        for number in 0..100 {
            all.at("a").user_event([number], None, false).expect("it is accepted");
            all.sim.sleep(ms(2)).await;
            if number % 10 == 0
                && let Some(name) = stopping.get(usize::from(number / 10))
            {
                poll_once(all.at(name).shutdown()).await;
            }
        }
        all.sim.sleep(ms(300)).await;
        for name in staying {
            assert_eq!(heard(all, name), 100, "{name}");
        }
    });
}

#[test]
fn it_takes_no_time_with_nothing_to_send_and_a_second_without_answers() {
    stories(5, async |all, rng| {
        all.start(&NAMES, rng, native).await;
        assert!(shutdown(all, "e").await < ms(1));
        all.sim.partition(&[&["d"]]);
        say(&all.at("d"), 1, 10);
        assert!((secs(1)..ms(1001)).contains(&shutdown(all, "d").await));
    });
}

#[test]
fn it_refuses_new_events_and_goes_on_without_its_future_and_handle() {
    stories(5, async |all, rng| {
        all.start(&NAMES, rng, native).await;
        let e = all.take("e");
        say(&e, 1, 10);
        assert_eq!(poll_once(e.shutdown()).await, None);
        assert_eq!(e.user_event(b"late", None, false), Err(UserEventError::Stopped));
        drop(e);
        all.sim.sleep(secs(1)).await;
        assert!(!all.sim.is_running("e"));
        assert_eq!(OTHERS.map(|name| heard(all, name)), [1; 4]);
    });
}

#[test]
#[ignore = "heavy"]
fn an_event_that_nobody_can_have_got_is_not_drained() {
    for setup in [native, serf] {
        stories(2, async |all, rng| {
            all.start(&NAMES, rng, setup).await;
            say(&all.at("d"), 1, 10);
            all.sim.sleep(secs(5)).await;
            all.start(&["alone"], rng, |options| options.seeds.clear()).await;
            all.start(&["lost"], rng, |options| options.seeds = vec!["10.9.9.9".to_owned()]).await;
            all.sim.partition(&[&["d"], &["e"]]);
            all.sim.sleep(secs(120)).await;
            for (name, sends, is_drained) in
                [("alone", true, true), ("lost", true, false), ("d", false, true), ("e", true, false)]
            {
                say(&all.at(name), sends.into(), 10);
                // A member that has not joined yet waits a second for that.
                assert!(shutdown(all, name).await < ms(if name == "lost" { 1500 } else { 500 }), "{name}");
                assert_eq!(all.at(name).is_drained(), is_drained, "{name}");
            }
        });
    }
}
