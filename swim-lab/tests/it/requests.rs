//! Tests that a request runs at most once, does not start late, and ends with an answer or a reason.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use core::time::Duration;

use futures_lite::future::{or, poll_once, zip};
use swim_core::Codec;
use swim_driver::{AskError, Cluster, Event, Events, Query, QueryAnswer, QueryId, RequestError};
use swim_sim::{Simulated, ms, secs};

use crate::durable::{Scene, story};

async fn three(scene: &Scene<'_>) -> [Cluster<Simulated>; 3] {
    [scene.start("a", &[]).await, scene.start("b", &["a"]).await, scene.start("c", &["a"]).await]
}

async fn next_query(events: &mut Events) -> QueryId {
    loop {
        if let Event::Query { id, .. } = events.next().await.unwrap() {
            return id;
        }
    }
}

/// How many queries a reader gets in this time.
async fn runs(scene: &Scene<'_>, events: &mut Events, time: Duration) -> usize {
    let mut count = 0;
    let read = async {
        loop {
            next_query(events).await;
            count += 1;
        }
    };
    or(read, scene.sim.sleep(time)).await;
    count
}

#[test]
fn a_request_ends_with_the_answer_or_the_failure() {
    story(async |scene| {
        let [a, b, _c] = three(scene).await;
        let (mut events, began) = (b.events(), a.now());
        let answer = async { b.respond(next_query(&mut events).await, "Ada").unwrap() };
        assert_eq!(*zip(a.request("b", "get", "1", secs(9)), answer).await.0.unwrap(), *b"Ada");

        let long = [&[b'x'; 5000][..], b"disk full"].concat();
        let fail = async { b.fail(next_query(&mut events).await, "exit status 3", &long).unwrap() };
        let (Err(RequestError::Failed { reason, details }), ()) = zip(a.request("b", "get", "2", secs(9)), fail).await
        else {
            panic!("it has not failed")
        };
        assert!(reason == "exit status 3" && details.len() > 900 && details.ends_with(b"xdisk full"));
        assert!(a.now() - began < ms(100));

        assert_eq!(a.request("b", "get", "3", secs(1)).await, Err(RequestError::Unanswered));
        assert_eq!(a.request("z", "get", "4", secs(1)).await, Err(RequestError::NotSent(AskError::NotAlive)));
    });
}

#[test]
fn a_sender_that_has_not_asked_for_failures_gets_the_later_answer() {
    story(async |scene| {
        let [a, b, _c] = three(scene).await;
        let mut events = b.events();
        let mut answers = a.query(Query { name: b"get", filter_nodes: &[b"b"], ..Query::default() }).unwrap();
        let id = next_query(&mut events).await;
        b.fail(id, "not here", "").unwrap();
        b.respond(id, "Ada").unwrap();
        assert!(matches!(answers.next().await, Some(QueryAnswer::Response { .. })));
    });
}

#[test]
fn a_request_fails_as_soon_as_its_receiver_is_gone_and_its_successor_does_not_run_it() {
    for loses_power in [false, true] {
        story(async |scene| {
            let [a, _b, _c] = three(scene).await;
            if loses_power {
                scene.sim.power_off("b");
                scene.sim.restart("b");
            } else {
                scene.kill("b");
            }
            let began = a.now();
            let ask = async { (a.request("b", "get", "", secs(60)).await, a.now() - began) };
            let restart = async {
                let b = scene.launch("b", &["a"]).await;
                runs(scene, &mut b.events(), secs(20)).await
            };
            let ((result, took), runs) = zip(ask, restart).await;
            assert_eq!((result, runs), (Err(RequestError::Unanswered), 0));
            assert!(took < secs(2), "{took:?}");
        });
    }
}

#[test]
fn a_request_does_not_start_after_its_timeout() {
    for delay in ["pause", "partition", "busy reader"] {
        story(async |scene| {
            let [a, b, _c] = three(scene).await;
            let mut events = b.events();
            match delay {
                "pause" => scene.sim.pause("b", secs(3)),
                "partition" => scene.sim.partition(&[&["b"]]),
                _ => {}
            }
            assert_eq!(a.request("b", "get", "", secs(1)).await, Err(RequestError::Unanswered));
            scene.sim.sleep(ms(10)).await;
            scene.sim.heal();
            assert_eq!(runs(scene, &mut events, secs(20)).await, 0, "{delay}");
        });
    }
}

#[test]
fn a_request_does_not_start_after_a_short_pause_whatever_the_clocks_say() {
    for seconds in [0, -1, 1, -3600, 3600] {
        story(async |scene| {
            let [a, b, _c] = three(scene).await;
            let mut events = b.events();
            scene.sim.step_clock("b", seconds);
            scene.sim.sleep(secs(5)).await;
            scene.sim.pause("b", ms(700));
            assert_eq!(a.request("b", "get", "", ms(400)).await, Err(RequestError::Unanswered));
            assert_eq!(runs(scene, &mut events, secs(5)).await, 0, "{seconds}");

            let answer = async { b.respond(next_query(&mut events).await, "Ada").unwrap() };
            assert_eq!(*zip(a.request("b", "get", "", ms(400)), answer).await.0.unwrap(), *b"Ada", "{seconds}");
        });
    }
}

#[test]
fn a_request_to_a_wrong_clock_goes_around_a_cut() {
    story(async |scene| {
        let [a, b, _c] = three(scene).await;
        let mut events = b.events();
        scene.sim.step_clock("b", 3600);
        scene.sim.sleep(secs(5)).await;
        let (from, to) = (scene.sim.address("a"), scene.sim.address("b"));
        scene.sim.network().cut(from, to);
        // The question about one request must not keep the next from its relay.
        for round in 0..5 {
            let query = Query { name: b"get", filter_nodes: &[b"b"], timeout: Some(secs(4)), ..Query::default() };
            let _answers = a.query(query).unwrap();
            assert_eq!(runs(scene, &mut events, secs(4)).await, 1, "{round}");
        }
    });
}

#[test]
fn a_request_does_not_start_on_a_member_that_was_listed_as_failed() {
    story(async |scene| {
        let [a, b, _c] = three(scene).await;
        let (mut events, began) = (b.events(), a.now());
        scene.sim.pause("b", secs(15));
        assert_eq!(a.request("b", "get", "", secs(600)).await, Err(RequestError::Unanswered));
        assert!(a.now() - began < secs(15));
        assert_eq!(runs(scene, &mut events, secs(60)).await, 0);
    });
}

#[test]
fn a_request_that_is_sent_late_in_a_long_pause_still_runs() {
    story(async |scene| {
        let start = async |name| {
            let mut options = scene.options(name, &["a"]);
            options.config.swim.stall_tolerance = Some(secs(20));
            Cluster::start_on(scene.sim.runtime(name), options).await.unwrap()
        };
        let (a, b) = (start("a").await, start("b").await);
        let mut events = b.events();
        scene.sim.sleep(secs(10)).await;
        scene.sim.pause("b", secs(6));
        scene.sim.sleep(secs(5)).await;
        let answer = async { b.respond(next_query(&mut events).await, "Ada").unwrap() };
        assert_eq!(*zip(a.request("b", "get", "", secs(3)), answer).await.0.unwrap(), *b"Ada");
    });
}

#[test]
fn a_pause_within_the_stall_tolerance_counts_too() {
    story(async |scene| {
        let start = async |name| {
            let mut options = scene.options(name, &["a"]);
            options.config.swim.stall_tolerance = Some(secs(20));
            Cluster::start_on(scene.sim.runtime(name), options).await.unwrap()
        };
        let (a, b) = (start("a").await, start("b").await);
        let mut events = b.events();
        scene.sim.sleep(secs(10)).await;
        scene.sim.pause("b", secs(5));
        assert_eq!(a.request("b", "get", "", secs(1)).await, Err(RequestError::Unanswered));
        assert_eq!(runs(scene, &mut events, secs(20)).await, 0);
    });
}

#[test]
fn a_restarted_member_repeats_no_query_on_the_wire_of_serf() {
    story(async |scene| {
        let start = async |name| {
            let mut options = scene.options(name, &["a"]);
            (options.config.wire.codec, options.snapshot) = (Codec::Serf, None);
            let cluster = Cluster::start_on(scene.sim.runtime(name), options).await.unwrap();
            (cluster.events(), cluster)
        };
        let ((_, a), _c, mut b) = (start("a").await, start("c").await, start("b").await);
        for _ in 0..10 {
            scene.sim.sleep(secs(10)).await;
            a.query(Query { name: b"deploy", ..Query::default() }).unwrap();
            next_query(&mut b.0).await;
            scene.kill("b");
            b = start("b").await;
            assert_eq!(runs(scene, &mut b.0, secs(5)).await, 0);
        }
        assert!(poll_once(next_query(&mut b.0)).await.is_none());
    });
}
