//! Checks that a node allocates no memory in a steady state, and none for user events that it has received before.
#![allow(missing_docs, reason = "tests are not an API")]

#[path = "../benches/scene/mod.rs"]
#[allow(dead_code, reason = "the benchmarks use the rest")]
mod scene;

use allocation_counter::measure;
use swim_core::ids::LamportTime;
use swim_core::internal::message::Bytes;
use swim_core::internal::serf::UserEvent;
use swim_core::node::trace::{Replay, ReplayError, Traced};
use swim_core::wire::codec::Codec;
use swim_core::{Config, Instant};

/// Runs a node for ten thousand steps and checks that it allocates no memory. The steps consist of probes, acks, gossip
/// timers without updates to send, and received packets whose updates the node already knows.
#[test]
fn a_steady_state_allocates_nothing() {
    let members = 200;
    let mut node = scene::node(members);
    let mut now = scene::quiet(&mut node);
    let mut buf = Vec::with_capacity(2048);
    let known = scene::packet((0..scene::BATCH).map(|member| 1 + member), 1);
    let mut datagram = known.clone();
    let mut step = |node: &mut swim_core::Node, n: usize| {
        now = node.poll_timeout().expect("there is always a next probe");
        scene::step(node, now, &mut buf);
        if n.is_multiple_of(3) {
            datagram.copy_from_slice(&known);
            node.handle_datagram(now, scene::address(1), &mut datagram).expect("the packet is good");
        }
    };
    // In the first steps, buffers grow to their final size. These steps are not measured.
    for n in 0..100 {
        step(&mut node, n);
    }
    let exchanges = node.stats().push_pulls_started;
    // A full state exchange may allocate memory, so do not count the steps that start one.
    let (mut quiet_steps, mut allocations) = (0, 0);
    for n in 0..10_000 {
        let before = node.stats().push_pulls_started;
        let spent = measure(|| step(&mut node, n));
        if node.stats().push_pulls_started == before {
            quiet_steps += 1;
            allocations += spent.count_total;
        }
    }
    assert!(node.stats().push_pulls_started > exchanges, "time has passed");
    assert!(quiet_steps > 9_000, "{quiet_steps} steps without an exchange");
    assert_eq!(allocations, 0);
}

/// A member receives each user event many times. It may allocate memory only when it receives the event for the first
/// time.
#[test]
fn a_known_user_event_allocates_nothing() {
    let mut node = scene::node(20);
    let now = scene::quiet(&mut node);
    let event = |time, name| {
        let event =
            UserEvent { ltime: LamportTime(time), name, payload: Some(Bytes::from(&b"v1"[..])), coalesce: true };
        scene::user_packet(|buf| Codec::Native.encode_serf_user_event(&event, buf))
    };
    // All events have the same Lamport time, so that the node has to search for each of them among the others.
    let names: Vec<String> = (0..100).map(|n| format!("event-{n}")).collect();
    let known: Vec<Vec<u8>> = names.iter().map(|name| event(7, name.as_bytes())).collect();
    let mut datagram = Vec::new();
    let mut hear_all = |node: &mut swim_core::Node| {
        for packet in &known {
            datagram.clone_from(packet);
            node.handle_datagram(now, scene::address(1), &mut datagram).expect("the packet is good");
        }
    };
    hear_all(&mut node);
    assert_eq!(node.stats().user_events, 100);
    assert_eq!(measure(|| hear_all(&mut node)).count_total, 0);
    assert_eq!(node.stats().user_events, 100);
}

#[test]
fn recording_a_value_does_not_copy_the_others() {
    let allocations = |keys: usize| {
        let (config, now) = (Config::lan("a", scene::address(0)), Instant::ZERO);
        let mut node = Traced::new(config, [7; 32], now, Vec::new()).expect("a good configuration");
        let mut set = |key: usize, value| node.set_value(now, &key.to_string(), &[value], None).expect("it fits");
        (0..keys).for_each(|key| set(key, 0));
        measure(|| (1..=100).for_each(|value| set(0, value))).count_total
    };
    let (few, many) = (allocations(2), allocations(400));
    assert!(many < few + 100, "{few} allocations with 2 values, and {many} with 400");
}

/// The header of a recording in format 2 begins with a text, for which the decoder reserves the announced length.
#[test]
fn a_record_cannot_claim_more_memory_than_its_limit() {
    const MIB: u32 = 1 << 20;
    let reserved = |announced: u32, record_len: usize| {
        let mut header = [&b"\x02\xfc"[..], &announced.to_le_bytes()].concat();
        header.resize(record_len, 0);
        let trace = [&b"swimtrc1"[..], &(record_len as u32).to_le_bytes(), &header].concat();
        measure(|| assert_eq!(Replay::key_ids(&trace), Err(ReplayError::NoTrace))).bytes_max
    };
    let (short, long) = (64 << 10, (64 << 10) + 1);
    assert!(reserved(MIB - 100, short) > 1_000_000);
    assert!(reserved(MIB, short) < 1000);
    assert!(reserved(MIB, long) > 1_000_000);
    assert!(reserved(1024 * MIB, long) < 1000);
}
