//! Tests that a recording gives a program the watches and events that it has had.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use futures_lite::StreamExt as _;
use futures_lite::future::zip;
use swim_core::node::trace::journal::segments;
use swim_driver::{Cluster, Event, Events, Key, Options, Runtime as _, TraceOptions, Watch};
use swim_sim::{Recording, Simulated, block_on, ms, run, secs};
use tempfile::TempDir;

use crate::started::Members;

type Seen<T> = Vec<(Duration, T)>;
type Observed = ((Seen<String>, Seen<String>), Seen<Event>);

async fn lists(mut watch: Watch<Simulated>) -> Seen<String> {
    let (runtime, mut seen) = (Simulated::current().unwrap(), Seen::new());
    let start = runtime.now();
    while let Some(members) = watch.next().await {
        let list = Vec::from_iter(members.iter().map(|it| (&it.name, it.address, it.tags(), &it.values)));
        // A slow reader may skip the lists within one instant.
        seen.pop_if(|(time, _)| *time == runtime.now() - start);
        seen.push((runtime.now() - start, format!("{list:?}")));
    }
    seen
}

async fn observe([all, staying]: [Watch<Simulated>; 2], mut events: Events) -> Observed {
    let events = async {
        let (runtime, mut seen) = (Simulated::current().unwrap(), Seen::new());
        let start = runtime.now();
        while let Some(event) = events.next().await {
            seen.push((runtime.now() - start, event));
        }
        seen
    };
    zip(zip(lists(all), lists(staying.without_leaving())), events).await
}

/// `b` changes its values and tags, restarts with the same first value, and leaves slowly. `c` crashes.
fn incident(directory: &TempDir, is_coalesced: bool) -> (Recording, Observed) {
    let (path, observed) = (directory.path().join(format!("{is_coalesced}.trace")), Rc::new(RefCell::new(None)));
    let options = |name: &str| {
        let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
        options.seeds = vec!["a".into()];
        options.config.wire.keyring.add(Key::new(&[7; 32]).unwrap()).unwrap();
        options.config.values.insert("first".into(), name.into());
        options
    };
    run(1, async |sim| {
        let (file, slot) = (path.clone(), observed.clone());
        sim.node("a", move |runtime| {
            let (mut options, slot, stop) = (options("a"), slot.clone(), runtime.stop_requested());
            options.trace = Some(TraceOptions::new(&file));
            if is_coalesced {
                (options.config.serf.coalesce_period, options.config.serf.quiescent_period) = (secs(3), secs(1));
            }
            async move {
                let cluster = Cluster::<Simulated>::start(options).await.unwrap();
                let observing = observe([cluster.watch(), cluster.watch()], cluster.events());
                let acting = async {
                    runtime.sleep_until(runtime.now() + secs(4)).await;
                    cluster.set("own", "1").unwrap();
                    stop.await;
                    cluster.shutdown().await;
                };
                slot.replace(Some(zip(observing, acting).await.0));
            }
        });
        for name in ["b", "c"] {
            sim.node(name, move |runtime| async move {
                let cluster = Cluster::<Simulated>::start(options(name)).await.unwrap();
                let pause = || runtime.sleep_until(runtime.now() + secs(5));
                pause().await;
                cluster.set("load", "high").unwrap();
                cluster.user_event(b"deploy", Some(name.as_bytes()), false).unwrap();
                cluster.set_tags([("role", "web")].into_iter().collect()).await.unwrap();
                pause().await;
                cluster.remove("load").unwrap();
                pause().await;
                cluster.announce_leave();
                pause().await;
                cluster.leave().await.unwrap();
            });
        }
        sim.sleep(secs(12)).await;
        sim.crash("b");
        sim.restart("b");
        sim.power_off("c");
        sim.sleep(secs(40)).await;
        sim.stop("a").await;
    });
    (Recording::open(&path).unwrap(), observed.take().unwrap())
}

#[test]
fn watches_and_events_are_as_they_were_and_come_at_their_times() {
    let directory = TempDir::new().unwrap();
    for is_coalesced in [false, true] {
        let (recording, ((all, staying), events)) = incident(&directory, is_coalesced);
        assert!(all.len() > 10 && all != staying, "{all:#?}");
        let played = block_on(2, async {
            let playback = recording.play().unwrap();
            assert!(playback.lacks().is_empty());
            observe([playback.watch(), playback.watch()], playback.events()).await
        });
        assert_eq!(played.0.0, all);
        assert_eq!(played.0.1, staying);
        assert_eq!(played.1, events);
    }
}

/// A restart replaces all values at once, and so removes keys that no message names.
#[test]
fn values_that_end_with_their_process_are_not_played_beyond_it() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("trace");
    run(1, async |sim| {
        let members = Members::default();
        members.start(sim, "m0", |options| options.trace = Some(TraceOptions::new(&path)), async |_| {});
        let first = |options: &mut Options| _ = options.config.values.insert("first".into(), vec![1]);
        members.start(sim, "m1", first, async |_| {});
        sim.sleep(secs(5)).await;
        members.get("m1").set("second", "2").unwrap();
        sim.sleep(secs(5)).await;
        sim.power_off("m1");
        sim.restart("m1");
        sim.sleep(secs(20)).await;
        members.get("m0").shutdown().await;
    });
    let lists: Vec<_> = block_on(1, async { Recording::open(&path).unwrap().play().unwrap().watch().collect().await });
    let mut counts = Vec::from_iter(lists.iter().filter_map(|list| Some(list.get(1)?.values.len())));
    counts.dedup();
    assert_eq!(counts, [1, 2, 1]);
}

#[test]
fn older_recordings_and_journals_give_their_members_and_say_what_they_lack() {
    for file in ["with_events.trace", "version1.journal"] {
        let recording = Recording::open(format!("../swim-core/src/node/trace/recordings/{file}")).unwrap();
        let (lacks, (lists, events)) = block_on(1, async {
            let playback = recording.play().unwrap();
            let sizes = playback.watch().map(|members| members.len()).collect::<Vec<_>>();
            (playback.lacks().join("\n"), zip(sizes, playback.events().collect::<Vec<_>>()).await)
        });
        assert!(lacks.contains("before 0.1.5") && lists.iter().any(|size| *size > 1), "{file}: {lacks}, {lists:?}");
        assert_eq!(events, Vec::from_iter(recording.events().unwrap().into_iter().map(|(_, event)| event)));
    }
}

#[test]
fn a_reader_that_comes_after_the_end_does_not_wait() {
    let recording = Recording::open("../swim-core/src/node/trace/recordings/with_events.trace").unwrap();
    block_on(1, async {
        let (playback, runtime) = (recording.play().unwrap(), Simulated::current().unwrap());
        playback.watch().count().await;
        runtime.sleep_until(runtime.now() + ms(1)).await;
        assert_eq!((playback.events().count().await, playback.watch().count().await), (0, 1));
    });
}

#[test]
fn the_lists_in_a_recording_of_0_1_5_keep_opening() {
    let recording = Recording::open("../compat/files/40f5d258/recording").unwrap();
    let (lacks, lists) = block_on(1, async {
        let playback = recording.play().unwrap();
        (playback.lacks().join("\n"), playback.watch().collect::<Vec<_>>().await)
    });
    assert!(!lacks.contains("before 0.1.5") && lists.iter().any(|list| list.len() == 4), "{lacks}");
    let last = Vec::from_iter(lists.last().unwrap().iter().map(|it| (it.name.to_string(), it.value("shards"))));
    assert_eq!(last, [("a".to_owned(), Some(&b"1-9"[..])), ("b".to_owned(), None)]);
}

/// The journal has dropped the part in which `a` and `b` joined. In the rest, `c` crashes again and again.
#[test]
fn the_members_in_a_full_journal_of_0_1_6_keep_opening() {
    let recording = Recording::open("../compat/files/e8ea7fb6/full-journal").unwrap();
    let (lacks, lists) = block_on(1, async {
        let playback = recording.play().unwrap();
        let lists = playback.watch().map(|list| Vec::from_iter(list.iter().map(|it| it.name.to_string())).join(" "));
        (playback.lacks().join("\n"), lists.collect::<Vec<_>>().await)
    });
    assert!(lacks.contains("dropped old parts") && !lacks.contains("wrong members"), "{lacks}");
    assert_eq!(lists.last().unwrap(), "a b");
}

/// A deploy replaces a member with two new ones. When the journal has dropped that, one of them crashes.
#[test]
#[ignore = "heavy"]
fn a_full_journal_plays_the_right_members_or_says_that_it_cannot() {
    let journal = run(1, async |sim| {
        let members = Members::default();
        let start = |name| members.start(sim, name, |options| options.journal_bytes_max = 128 << 10, async |_| {});
        ["m0", "old"].into_iter().for_each(start);
        sim.sleep(secs(120)).await;
        ["new-1", "new-2"].into_iter().for_each(start);
        sim.sleep(secs(10)).await;
        members.get("old").user_event(b"deploy", None, false).unwrap();
        members.get("old").leave().await.unwrap();
        sim.sleep(secs(1800)).await;
        sim.power_off("new-2");
        sim.sleep(secs(40)).await;
        members.get("m0").journal().unwrap()
    });
    let play = |journal: Vec<u8>| {
        block_on(1, async {
            let playback = Recording::from(journal).play().unwrap();
            let lists =
                playback.watch().map(|list| Vec::from_iter(list.iter().map(|it| it.name.to_string())).join(" "));
            (playback.lacks().join("\n"), lists.collect::<Vec<_>>().await)
        })
    };
    let (lacks, lists) = play(journal.clone());
    assert_eq!(lists[lists.len() - 2..], ["m0 new-1 new-2", "m0 new-1"]);
    assert!(lacks.contains("dropped old parts") && !lacks.contains("wrong members"), "{lacks}");

    let mut as_in_0_1_5 = Vec::from_iter(segments(&journal));
    as_in_0_1_5.dedup_by_key(|segment| segment.head.number);
    let (lacks, lists) = play(as_in_0_1_5.iter().flat_map(|segment| segment.bytes).copied().collect());
    assert_eq!(lists.last().unwrap(), "m0 old");
    assert!(lacks.contains("wrong members") && lacks.contains("before 0.1.6"), "{lacks}");
}

/// Two deploys replace both servers, and each new one starts before an old one leaves. The journal forgets those in
/// between, so its events, one by one, would leave no server.
#[test]
#[ignore = "heavy"]
fn a_full_journal_plays_no_outage_that_never_was() {
    let journal = run(1, async |sim| {
        let members = Members::default();
        let start = |name: &str| {
            members.start(sim, name, |options| options.journal_bytes_max = 128 << 10, async |_| {});
        };
        ["m0", "v0-a", "v0-b"].into_iter().for_each(start);
        for version in 1..=2 {
            sim.sleep(secs(300)).await;
            for server in ["a", "b"] {
                start(&format!("v{version}-{server}"));
                sim.sleep(secs(5)).await;
                members.get(&format!("v{}-{server}", version - 1)).leave().await.unwrap();
            }
        }
        sim.sleep(secs(1800)).await;
        members.get("m0").journal().unwrap()
    });
    let servers = block_on(1, async {
        Recording::from(journal).play().unwrap().watch().map(|list| list.len() - 1).collect::<Vec<_>>().await
    });
    assert!(servers.iter().skip_while(|count| **count < 2).all(|count| *count >= 2), "{servers:?}");
    assert_eq!(servers.last(), Some(&2));
}

/// The lists end with a member whose join and leave the journal has both dropped.
#[test]
#[ignore = "heavy"]
fn a_full_recording_ends_without_a_member_that_its_journal_has_forgotten() {
    let directory = TempDir::new().unwrap();
    let mut trace = TraceOptions::new(directory.path().join("trace"));
    trace.bytes_max = 1 << 20;
    run(1, async |sim| {
        let members = Members::default();
        let record = |options: &mut Options| {
            options.journal_bytes_max = 128 << 10;
            options.trace = Some(trace.clone());
        };
        members.start(sim, "m0", record, async |_| {});
        for name in ["m1", "m2"] {
            sim.sleep(secs(100)).await;
            members.start(sim, name, |_| {}, async |_| {});
        }
        for _ in 0..3000 {
            sim.sleep(ms(50)).await;
            members.get("m0").user_event(b"fill", Some(&[7; 400]), false).unwrap();
        }
        members.get("m2").leave().await.unwrap();
        sim.sleep(secs(3000)).await;
        members.get("m0").shutdown().await;
    });
    let (lacks, lists) = block_on(1, async {
        let playback = Recording::open(&trace.path).unwrap().play().unwrap();
        let lists = playback.watch().map(|list| Vec::from_iter(list.iter().map(|it| it.name.to_string())).join(" "));
        (playback.lacks().join("\n"), lists.collect::<Vec<_>>().await)
    });
    assert_eq!(lists[lists.len() - 2..], ["m0 m1 m2", "m0 m1"]);
    assert!(lacks.contains("ends as a journal") && !lacks.contains("wrong members"), "{lacks}");
}

#[test]
fn events_are_played_with_their_origins_and_a_missing_shutdown_is_named() {
    async fn origins(mut events: Events) -> Vec<swim_core::EventOrigin> {
        let mut origins = Vec::new();
        while let Some((_, origin)) = events.next_with_origin().await {
            origins.extend(origin);
        }
        origins
    }

    let directory = TempDir::new().unwrap();
    let path = directory.path().join("trace");
    let got = run(1, async |sim| {
        let members = Members::default();
        members.start(sim, "m0", |options| options.trace = Some(TraceOptions::new(&path)), async |_| {});
        members.start(sim, "m1", |_| {}, async |_| {});
        sim.sleep(secs(5)).await;
        let events = members.get("m0").events();
        for name in ["m1", "m0", "m1"] {
            members.get(name).user_event("login", None, false).unwrap();
        }
        sim.sleep(secs(5)).await;
        members.get("m0").shutdown().await;
        origins(events).await
    });
    assert_eq!(got.len(), 3);

    let whole = std::fs::read(&path).unwrap();
    block_on(1, async {
        let playback = Recording::from(whole.clone()).play().unwrap();
        assert_eq!((playback.lacks(), origins(playback.events()).await), (&[][..], got));
        let cut = Recording::from(whole[..whole.len() / 2].to_vec()).play().unwrap();
        assert!(cut.lacks().concat().contains("without a shutdown"));
        let old = Recording::open("../compat/files/45be6586/recording").unwrap().play().unwrap();
        assert!(old.lacks().concat().contains("no origins"), "{:?}", old.lacks());
    });
}
