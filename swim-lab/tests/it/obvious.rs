//! Programs that copy the documentation, or make the obvious call, get a right result.

use core::assert_matches;
use core::cell::RefCell;
use std::rc::Rc;

use futures_lite::future::{or, poll_once};
use swim_driver::{
    AskError, Cluster, Delivery, ElectError, ElectionProblem, Event, Key, KeyReport, MemberInfo, Options, Query, Ring,
    Runtime as _,
};
use swim_sim::{Simulated, for_seeds, ms, run, secs};

use crate::members::{NAMES, stories};

#[derive(Default)]
struct Store {
    fence: u64,
    writer: &'static str,
    accepted: u32,
}

/// The guide's loop, with steps of ten seconds. Without `compares_token`, it only asks whether it still leads.
async fn back_up(name: &'static str, store: Rc<RefCell<Store>>, compares_token: bool) {
    let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
    options.seeds = vec!["a".into(), "b".into()];
    let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
    let (leader, runtime) = (cluster.elect_without_snapshot("backup", 3), cluster.runtime());
    let job = async {
        while leader.elected().await {
            let Some(token) = leader.token() else { continue };
            while if compares_token { leader.token() == Some(token) } else { leader.is_local() } {
                if token >= store.borrow().fence {
                    store.replace_with(|old| Store { fence: token, writer: name, accepted: old.accepted + 1 });
                }
                runtime.sleep_until(runtime.now() + secs(10)).await;
            }
        }
        core::future::pending().await
    };
    or(cluster.run_until(runtime.stop_requested()), job).await.expect("it leaves");
}

/// The leader pauses, its successor writes and is deployed, and the first leads again before its step has ended.
#[test]
fn a_leader_that_regains_the_lead_within_a_step_takes_its_new_token() {
    for compares_token in [true, false] {
        for_seeds(0..3, |seed| {
            run(seed, async |sim| {
                let store = Rc::new(RefCell::new(Store::default()));
                for name in ["a", "b", "c"] {
                    let store = store.clone();
                    sim.node(name, move |_| back_up(name, store.clone(), compares_token));
                }
                while store.borrow().accepted < 2 {
                    sim.sleep(ms(50)).await;
                }
                let first = store.borrow().writer;
                sim.pause(first, secs(5));
                sim.sleep(secs(6)).await;
                let second = store.borrow().writer;
                sim.stop(second).await;
                sim.restart(second);
                sim.sleep(secs(20)).await;
                store.borrow_mut().accepted = 0;
                sim.sleep(secs(30)).await;
                assert_eq!(store.borrow().accepted > 0, compares_token);
            });
        });
    }
}

#[test]
fn missing_participants_are_reported_until_they_come() {
    stories(3, async |all, rng| {
        all.start(&NAMES[..3], rng, |_| {}).await;
        let leaders = ["a", "b"].map(|name| all.at(name).elect_without_snapshot("job", 5));
        let misspelt = all.at("c").elect_without_snapshot("jobs", 5);
        all.sim.sleep(secs(5)).await;
        assert_eq!(leaders[0].problem(), None, "the others may be about to start");

        all.sim.sleep(secs(10)).await;
        for leader in &leaders {
            assert_eq!(leader.problem(), Some(ElectionProblem::TooFew { participants: 2, missing: 1 }));
            assert_eq!(leader.name(), None);
        }
        assert_eq!(misspelt.problem(), Some(ElectionProblem::TooFew { participants: 1, missing: 2 }));

        let _third = all.at("c").elect_without_snapshot("job", 5);
        all.sim.sleep(secs(10)).await;
        assert!(leaders.iter().all(|leader| leader.problem().is_none() && leader.name().is_some()));
    });
}

#[test]
fn participants_that_have_dropped_their_leader_are_missing() {
    stories(3, async |all, rng| {
        all.start(&NAMES[..3], rng, |options| options.journal_bytes_max = 1 << 20).await;
        let [kept, dropped @ ..] = ["c", "a", "b"].map(|name| all.at(name).elect_without_snapshot("job", 3));
        all.sim.sleep(secs(5)).await;
        drop(dropped);
        all.sim.sleep(secs(30)).await;
        for _ in 0..200 {
            assert_eq!(kept.problem(), Some(ElectionProblem::TooFew { participants: 1, missing: 1 }));
            all.sim.sleep(ms(500)).await;
        }
        let journal = all.at("c").journal().expect("it keeps one");
        assert_eq!(String::from_utf8_lossy(&journal).matches("1 present, 1 missing").count(), 1);
    });
}

#[test]
fn a_member_that_has_left_owns_no_key() {
    stories(1, async |all, rng| {
        all.start(&NAMES[..3], rng, |_| {}).await;
        all.at("c").run_until(async {}).await.expect("it leaves");
        let members: Vec<MemberInfo> = all.at("a").members();
        assert_eq!((members.len(), Ring::new(&members).owners("key", 3).len()), (3, 2));
        assert_eq!(all.at("a").watch().members().len(), 2);
    });
}

#[test]
fn a_member_joins_its_seeds_at_once_although_no_task_waits() {
    for sets_them_later in [false, true] {
        stories(3, async |all, rng| {
            all.start(&["a"], rng, |_| {}).await;
            all.sim.node("new", |_| core::future::pending::<()>());
            let mut options = Options::lan("new", ([0, 0, 0, 0], 7946).into());
            options.seeds = if sets_them_later { Vec::new() } else { vec!["a".into()] };
            let new = Cluster::start_on(all.sim.runtime("new"), options).await.expect("the options are valid");
            if sets_them_later {
                all.sim.sleep(ms(100)).await;
                new.set_seeds(&["a"]);
            }
            all.sim.sleep(ms(100)).await;
            assert_eq!(new.members().len(), 2);
            let first = poll_once(new.events().next()).await.flatten();
            assert_matches!(first, Some(Event::Member { .. }), "a late reader gets the join, not {first:?}");
        });
    }
}

#[test]
fn work_that_arrives_before_the_first_subscription_is_done_once() {
    stories(3, async |all, rng| {
        all.start(&["a"], rng, |_| {}).await;
        all.sim.node("new", |_| core::future::pending::<()>());
        let mut options = Options::lan("new", ([0, 0, 0, 0], 7946).into());
        options.seeds = vec!["a".into()];
        let new = Cluster::start_on(all.sim.runtime("new"), options).await.expect("the options are valid");
        all.sim.sleep(ms(100)).await;
        all.at("a").send("new", "hello", Delivery::Stream).await.expect("it has joined");
        all.at("a").user_event("hello", None, false).expect("it is short");
        all.sim.sleep(ms(200)).await;

        let work = async |mut events: swim_driver::Events| {
            let mut count = 0;
            while let Some(event) = poll_once(events.next()).await.flatten() {
                count += usize::from(matches!(event, Event::Message { .. } | Event::User { .. }));
            }
            count
        };
        let (first, second) = (new.events(), new.events());
        assert_eq!([work(first).await, work(second).await, work(new.events()).await], [2, 2, 0]);
    });
}

/// The node limits the replies that wait, but a task must never lose one.
#[test]
fn any_number_of_calls_can_begin_before_the_member_runs() {
    stories(1, async |all, rng| {
        all.start(&["a"], rng, |_| {}).await;
        let a = all.at("a");
        let mut pings = Vec::from_iter((0..17_000).map(|_| Box::pin(a.ping("nobody"))));
        for ping in &mut pings {
            assert!(poll_once(ping).await.is_none());
        }
        all.sim.sleep(ms(10)).await;
        assert!(poll_once(&mut pings[0]).await.is_some());
    });
}

#[test]
fn names_and_payloads_may_be_text_or_bytes() {
    stories(1, async |all, rng| {
        all.start(&NAMES[..2], rng, |_| {}).await;
        let (a, name, text) = (all.at("a"), all.at("b").local().name, String::from("b"));
        let found = [a.member(&name), a.member(&text), a.member("b"), a.member(b"b"), a.member(name.as_bytes())];
        assert!(found.iter().all(Option::is_some));
        a.user_event("text", None, false).expect("it is short");
        a.user_event(b"bytes", Some(b"literal"), false).expect("it is short");
        a.send(&name, "text", Delivery::Stream).await.expect("b runs");
        #[allow(clippy::needless_borrows_for_generic_args, reason = "existing programs borrow")]
        for sent in [a.send(b"b", &[], Delivery::Stream).await, a.send(b"b", &[0; 9], Delivery::Stream).await] {
            sent.expect("b runs");
        }
    });
}

#[test]
fn an_election_needs_a_snapshot() {
    stories(1, async |all, rng| {
        all.start(&["a"], rng, |_| {}).await;
        assert_eq!(all.at("a").elect("job", 1).err(), Some(ElectError::NoSnapshot));
    });
}

#[test]
fn a_filter_must_match_the_whole_tag() {
    stories(1, async |all, rng| {
        all.start(&["a"], rng, |options| options.config.tags.insert("env", "prod")).await;
        all.start(&["b"], rng, |options| options.config.tags.insert("env", "preprod")).await;
        let ask =
            |pattern| all.at("a").query(Query { name: b"q", filter_tags: &[("env", pattern)], ..Query::default() });
        for (pattern, expected) in [("prod", [1, 0]), ("prod$", [2, 1])] {
            ask(pattern).unwrap();
            all.sim.sleep(secs(1)).await;
            assert_eq!(["a", "b"].map(|name| all.count(name, |event| matches!(event, Event::Query { .. }))), expected);
        }
        assert_eq!(["", "("].map(|pattern| ask(pattern).err()), [Some(AskError::Filter); 2]);
    });
}

#[test]
fn a_key_is_not_used_if_that_would_lock_a_member_out() {
    stories(1, async |all, rng| {
        let (old, new, files) = (Key::new(&[1; 32]).unwrap(), [2; 32], tempfile::tempdir().unwrap());
        for name in ["a", "b", "c"] {
            let change = |options: &mut Options| {
                options.config.wire.keyring.add(old.clone()).unwrap();
                options.keyring_file = (name != "c").then(|| files.path().join(name));
            };
            all.start(&[name], rng, change).await;
        }
        let a = all.at("a");
        let is_refused = |report: KeyReport, member: &str, reason: &str| {
            assert!(!report.is_complete() && report.messages[member.as_bytes()].contains(reason), "{report:?}");
            assert_eq!(all.at("b").keys().keyring()[0], old.id());
        };
        is_refused(a.keys().use_key(&new).await.unwrap(), "a", "only 0 of 3");
        assert!(a.keys().install(&new).await.unwrap().is_complete());
        is_refused(a.keys().use_key(&new).await.unwrap(), "c", "does not store");

        all.sim.power_off("c");
        assert!(!a.keys().use_key(&new).await.unwrap().is_complete(), "c does not answer");
        all.sim.sleep(secs(10)).await;
        is_refused(a.keys().use_key(&new).await.unwrap(), "c", "is down");
        a.force_leave(b"c", false).await.unwrap();
        is_refused(a.keys().use_key(&new).await.unwrap(), "c", "is down");
        is_refused(a.keys().remove(&new).await.unwrap(), "c", "is down");
        let report = a.keys().ignoring_down().use_key(&new).await.unwrap();
        assert!(report.is_complete() && report.left_behind == ["c"], "{report:?}");
        assert_ne!(all.at("b").keys().keyring()[0], old.id());
    });
}
