//! A machine is set back to a snapshot of its memory. Nodes are deterministic, so the same run once more gives a copy.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

#[allow(
    dead_code,
    unreachable_pub,
    clippy::all,
    clippy::std_instead_of_core,
    clippy::wildcard_enum_match_arm,
    reason = "written for examples"
)]
mod pair {
    include!("../doc/pair.rs");
}

use core::time::Duration;

use pair::{run, two_with};
use swim_core::{Delivery, Event, Instant, Node, Query, Tags, UserEvent};

fn send(now: Instant, node: &mut Node, name: &str) {
    node.user_event(now, UserEvent { name: name.as_bytes(), payload: None, coalesce: false }).unwrap();
}

fn told(node: &mut Node) -> Vec<String> {
    let name = |event| if let Event::User { name, .. } = event { String::from_utf8(name.to_vec()).ok() } else { None };
    core::iter::from_fn(|| node.poll_event()).filter_map(name).collect()
}

/// The machine and its peer at the time of the snapshot.
fn snapshot() -> (Instant, Node, Node) {
    let (mut now, mut vm, mut peer) = two_with(|config| {
        config.serf.event_retention = Duration::from_secs(100);
        (config.serf.value_size_limit, config.serf.values_size_limit) = (3000, 1 << 16);
    });
    send(now, &mut vm, "before");
    vm.set_value(now, "state", b"before", None).unwrap();
    run(&mut now, [&mut vm, &mut peer], 1);
    assert_eq!([told(&mut vm), told(&mut peer)], [["before"]; 2]);
    (now, vm, peer)
}

#[test]
#[ignore = "heavy"]
fn each_life_gets_its_events_across_once() {
    // How long a life lasts, how long the machine is then off, and how long its network takes to come up.
    for times @ (lasts, off, unplugged) in [(20, 0, 0), (200, 0, 0), (20, 30, 0), (20, 0, 1), (20, 0, 30)] {
        for counts in [[1, 1, 1], [5, 2, 0], [2, 5, 9], [3, 0, 3], [0, 3, 1]] {
            let (mut now, _, mut peer) = snapshot();
            for (life, count) in counts.into_iter().enumerate() {
                let (_, mut vm, _) = snapshot();
                let mut sent: Vec<_> = (0..count).map(|n| format!("{life}.{n}")).collect();
                sent.iter().for_each(|name| send(now, &mut vm, name));
                if unplugged > 0 {
                    run(&mut now.clone(), [&mut vm], unplugged);
                    run(&mut now, [&mut peer], unplugged);
                }
                run(&mut now, [&mut vm, &mut peer], 40);
                sent.push(format!("{life}.last"));
                send(now, &mut vm, &sent[count]);
                run(&mut now, [&mut vm, &mut peer], lasts);
                let mut got = told(&mut peer);
                got.sort();
                assert_eq!(got, sent, "{times:?} {counts:?}");
                let own = told(&mut vm).into_iter().filter(|name| name.starts_with(&life.to_string()));
                assert_eq!(own.collect::<Vec<_>>(), sent, "{times:?} {counts:?}");
                run(&mut now, [&mut peer], off);
            }
        }
    }
}

#[test]
fn values_and_tags_are_those_of_the_last_life() {
    for len in [1, 3000] {
        for counts in [[1, 1, 1], [5, 2, 0], [2, 5, 9], [0, 3, 3]] {
            let (mut now, _, mut peer) = snapshot();
            for (life, count) in counts.into_iter().enumerate() {
                let (_, mut vm, _) = snapshot();
                for n in 0..count {
                    vm.set_value(now, &n.to_string(), &vec![life as u8; len], None).unwrap();
                    vm.set_tags(now, &Tags::from_iter([("life", format!("{life}.{n}"))])).unwrap();
                }
                run(&mut now, [&mut vm, &mut peer], 10);
                let (seen, own) = (peer.member(b"a").unwrap(), vm.local());
                assert!(seen.values().iter().eq(own.values().iter()), "{len} {counts:?} {life}");
                assert_eq!(seen.tags(), own.tags(), "{counts:?} {life}");
            }
        }
    }
}

#[test]
fn each_life_gets_its_messages_and_named_queries_across() {
    for does_clock_jump in [true, false] {
        let (taken, _, mut peer) = snapshot();
        let mut now = taken;
        for life in 0..3 {
            let (_, mut vm, _) = snapshot();
            let mut woke = if does_clock_jump { now } else { taken };
            vm.note_time_of_day(taken, Duration::ZERO);
            vm.note_time_of_day(woke, now - taken);
            vm.send(woke, b"b", b"hello", Delivery::Datagram).unwrap();
            // The query must outlast the step to the peer's time.
            let timeout = Some(Duration::from_secs(60));
            vm.query(woke, Query { name: b"get", filter_nodes: &[b"b"], timeout, ..Query::default() }).unwrap();
            woke = woke.max(now);
            run(&mut woke, [&mut vm, &mut peer], 20);
            now = woke;
            let got = core::iter::from_fn(|| peer.poll_event());
            let got = got.filter(|event| matches!(event, Event::Message { .. } | Event::Query { .. }));
            assert_eq!(got.count(), 2, "life {life}, {does_clock_jump}");
        }
    }
}

#[cfg(feature = "encryption")]
#[test]
fn different_messages_get_different_nonces() {
    use swim_core::node::input::{StreamAction, StreamInput};
    use swim_core::{Key, wire};

    // Where the nonce begins in a datagram and in a frame.
    for (wire, places) in [(wire::Config::native(), [2, 6]), (wire::Config::serf(), [1, 6])] {
        let life = |event| {
            let (mut now, mut vm, peer) = two_with(|config| {
                config.wire = wire.clone();
                config.wire.keyring.add(Key::new(&[7; 32]).unwrap()).unwrap();
            });
            send(now, &mut vm, event);
            let mut datagram = Vec::new();
            while vm.poll_transmit(now, &mut datagram).is_none() {
                now = vm.poll_timeout().unwrap();
                vm.handle_timeout(now);
            }
            vm.join(now, &[peer.local().address()], false);
            let Some(StreamAction::Open { id, .. }) = vm.poll_stream() else { panic!("a join dials") };
            vm.handle_stream(now, id, StreamInput::Opened);
            let Some(StreamAction::Send { data, .. }) = vm.poll_stream() else { panic!("the dialler begins") };
            [datagram[places[0]..][..12].to_vec(), data[places[1]..][..12].to_vec()]
        };
        let (first, second) = (life("version 2"), life("version 3"));
        assert_eq!(life("version 2"), first, "a replay is exact");
        assert!(first[0] != second[0] && first[1] != second[1], "{first:?} {second:?}");
    }
}
