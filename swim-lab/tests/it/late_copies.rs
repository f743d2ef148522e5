//! Tests that copies of old datagrams run no query again, and deliver no message again.

use core::cell::RefCell;
use core::net::SocketAddr;
use std::rc::Rc;

use swim_core::serf::snapshot::Record;
use swim_core::{Delivery, Event, Key, Query, Reply};
use swim_sim::world::Verdict;
use swim_sim::{TestNet, ms, secs};

type Datagram = (SocketAddr, SocketAddr, Vec<u8>);

fn encrypted(members: usize, seed: u64) -> TestNet {
    let key = Key::new(&[7; 32]).expect("32 bytes are a key");
    let tuned = TestNet::tuned(members, seed, move |config| {
        config.wire.keyring.add(key.clone()).expect("there is room");
        config.serf.snapshot = true;
    });
    tuned.converged()
}

/// The datagrams that are sent during `act`.
fn record(net: &mut TestNet, act: impl FnOnce(&mut TestNet)) -> Vec<Datagram> {
    let tape = Rc::new(RefCell::new(Vec::new()));
    let recorded = Rc::clone(&tape);
    net.world_mut().tap(move |_, from, to, datagram| {
        recorded.borrow_mut().push((from, to, datagram.to_vec()));
        Verdict::Pass
    });
    act(net);
    tape.take()
}

/// Delivers the datagrams once more, and returns the queries and messages that the applications get.
fn play(net: &mut TestNet, datagrams: &[Datagram]) -> Vec<(String, Event)> {
    net.world_mut().forget_events();
    for (from, to, datagram) in datagrams {
        net.world_mut().inject(*from, *to, datagram);
        net.run_for(ms(5));
    }
    net.run_for(secs(30));
    let mut got = Vec::new();
    for name in net.names() {
        got.extend(net.events(&name).iter().map(|(_, event)| (name.clone(), event.clone())));
    }
    got.retain(|(_, event)| matches!(event, Event::Query { .. } | Event::Message { .. }));
    got
}

#[test]
fn nothing_runs_again_on_a_newcomer_or_after_a_restart_without_a_snapshot() {
    for seed in 0..3 {
        let mut net = encrypted(8, seed);
        let old = record(&mut net, |net| {
            for name in net.names() {
                net.query(&name, Query { name: b"reboot", ..Query::default() });
                net.query(&name, Query { name: b"drain", filter_nodes: &[b"n3", b"n4"], ..Query::default() });
                for to in ["n3", "n4"] {
                    net.send(&name, to, b"pay", Delivery::Datagram).unwrap();
                }
                net.run_for(ms(300));
            }
            net.on("n1", |node, now| node.install_key(now, &[8; 32])).unwrap();
            net.run_for(secs(10));
        });
        net.on("n1", |node, now| node.remove_key(now, &[8; 32])).unwrap();
        net.run_for(secs(60));

        net.power_off("n3");
        net.restart("n3");
        net.start("n9");
        // The first full state that each of the two sees comes from the other, and shows no query.
        net.join("n9", "n3");
        net.run_for(ms(100));
        net.join("n3", "n1");
        net.run_for(secs(240));

        assert_eq!(play(&mut net, &old), [], "seed {seed}");
        assert!(net.names().iter().all(|name| net[name.as_str()].keyring().keys().len() == 1), "seed {seed}");
    }
}

#[test]
fn a_query_from_during_a_restart_is_answered_unless_it_names_the_member() {
    let named = &[&b"n3"[..]][..];
    for (filter_nodes, restores) in [(&[][..], false), (named, false), (named, true)] {
        let mut net = encrypted(8, 1);
        net.query("n2", Query { name: b"load", filter_nodes, ..Query::default() });
        net.run_for(ms(100));
        let snapshot = net.world().snapshot(net.host("n3")).to_vec();
        net.power_off("n3");
        let query = net.query("n2", Query { name: b"load", filter_nodes, ..Query::default() });
        net.run_for(ms(200));
        let host = net.restart("n3");
        if restores {
            net.world_mut().restore(host, &snapshot);
        }
        net.answer_queries("n3");
        net.join("n3", "n1");
        net.run_for(secs(5));
        let replies = net.replies("n2", query);
        let is_answered = replies.iter().any(|(_, reply)| matches!(reply, Reply::Response { .. }));
        assert_eq!(is_answered, filter_nodes.is_empty(), "{filter_nodes:?} {restores}");
    }
}

#[test]
fn a_query_does_not_run_again_right_after_a_restart_with_a_snapshot() {
    let mut net = encrypted(3, 1);
    let old = record(&mut net, |net| {
        net.query(
            "n1",
            Query { name: b"restart", filter_nodes: &[b"n2"], timeout: Some(secs(60)), ..Query::default() },
        );
        net.run_for(ms(100));
    });
    assert_eq!(net.queries("n2", "restart"), 1);
    // The first restart reads the lines that were appended, and the second those of a rewritten file.
    let mut records = net.world().snapshot(net.host("n2")).to_vec();
    for _ in 0..2 {
        let mut file = Vec::new();
        records.iter().for_each(|record| record.write_line(&mut file));
        let lines = file.split(|byte| *byte == b'\n');
        let snapshot: Vec<_> = lines.filter_map(|line| Record::parse_line(line).unwrap()).collect();
        net.crash("n2");
        let host = net.restart("n2");
        net.world_mut().restore(host, &snapshot);
        net.run_for(secs(1));
        records = net["n2"].records().map(Record::into_owned).collect();
        assert_eq!(play(&mut net, &old), []);
    }
}
