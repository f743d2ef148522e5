//! Tests what the snapshot of a bare node keeps across a kill and a stop.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use core::net::SocketAddr;
use core::time::Duration;

use swim_core::serf::snapshot::{Record, Step};
use swim_core::{Codec, Config, Event, Instant, Node, Transport, UserEvent};

/// The nodes `a` and `b`, and the snapshot of `b`.
struct Pair {
    nodes: [Node; 2],
    now: Instant,
    file: Vec<u8>,
}

fn address(index: usize) -> SocketAddr {
    ([127, 0, 0, 1], 7000 + index as u16).into()
}

fn node(index: usize, seed: u8, now: Instant, change: fn(&mut Config)) -> Node {
    let mut config = Config::lan(["a", "b"][index], address(index));
    (config.transport, config.serf.snapshot) = (Transport::UdpOnly, true);
    change(&mut config);
    Node::new(config, [seed; 32], now).unwrap()
}

impl Pair {
    fn new(change: fn(&mut Config)) -> Self {
        let now = Instant::ZERO;
        let mut pair = Self { nodes: [node(0, 1, now, change), node(1, 2, now, change)], now, file: Vec::new() };
        pair.nodes[1].join(now, &[address(0)], false);
        pair.run(5);
        pair.poll(usize::MAX);
        pair
    }

    fn run(&mut self, seconds: u64) {
        let Self { nodes, now, file } = self;
        let (end, mut packet) = (*now + Duration::from_secs(seconds), Vec::new());
        loop {
            while let Some(step) = nodes[1].poll_record() {
                match step {
                    Step::Append(record) => record.write_line(file),
                    Step::Rewrite => *file = rewritten(&nodes[1]),
                }
            }
            if let Some(from) = (0..2).find(|index: &usize| nodes[*index].poll_transmit(*now, &mut packet).is_some()) {
                _ = nodes[1 - from].handle_datagram(*now, address(from), &mut packet);
            } else if let Some(next) = nodes.iter().filter_map(Node::poll_timeout).min().filter(|next| *next <= end) {
                *now = next;
                nodes.iter_mut().for_each(|node| node.handle_timeout(*now));
            } else {
                return *now = end;
            }
        }
    }

    fn send(&mut self, names: &str, coalesce: bool) {
        for name in names.as_bytes().chunks(1) {
            self.nodes[0].user_event(self.now, UserEvent { name, payload: None, coalesce }).unwrap();
            self.run(1);
        }
    }

    /// The names of at most so many user events of `b`.
    fn poll(&mut self, count: usize) -> String {
        let events = core::iter::from_fn(|| self.nodes[1].poll_event());
        let name = |event| if let Event::User { name, .. } = event { Some(char::from(name[0])) } else { None };
        events.filter_map(name).take(count).collect()
    }

    /// The new process has no seeds.
    fn restart(&mut self, change: fn(&mut Config)) {
        self.nodes[1] = node(1, 3, self.now, change);
        let lines = self.file.split(|byte| *byte == b'\n');
        self.nodes[1].restore(self.now, &Vec::from_iter(lines.filter_map(|line| Record::parse_line(line).ok()?)));
        self.run(20);
    }
}

fn rewritten(node: &Node) -> Vec<u8> {
    let mut file = Vec::new();
    node.records().for_each(|record| record.write_line(&mut file));
    file
}

#[test]
fn an_event_counts_as_done_once_it_is_polled() {
    let wires: [fn(&mut Config); 2] = [|_| {}, |config| config.wire.codec = Codec::Serf];
    for (wire, polled, is_rewritten) in (0..24).map(|case| (wires[case % 2], case / 2 % 6, case >= 12)) {
        let mut pair = Pair::new(wire);
        pair.send("vwxyz", false);
        let before = pair.poll(polled);
        pair.run(1);
        if is_rewritten {
            pair.file = rewritten(&pair.nodes[1]);
        }
        pair.restart(wire);
        assert_eq!(before + &pair.poll(usize::MAX), "vwxyz", "{polled} {is_rewritten}");
    }
}

#[test]
fn an_event_that_coalescing_delays_is_not_done() {
    let mut pair = Pair::new(|config| {
        config.serf.user_coalesce_period = Duration::from_secs(5);
        config.serf.user_quiescent_period = Duration::from_secs(5);
    });
    pair.send("x", true);
    assert_eq!(pair.poll(usize::MAX), "");
    pair.restart(|_| {});
    assert_eq!(pair.poll(usize::MAX), "x");
}

#[test]
fn an_event_that_a_full_queue_has_dropped_is_not_done_before_its_report() {
    let mut pair = Pair::new(|config| config.serf.event_queue_max = 2);
    pair.send("wxyz", false);
    assert_eq!(pair.poll(2), "wx");
    pair.run(1);
    pair.restart(|_| {});
    assert_eq!(pair.poll(usize::MAX), "yz");
}

#[test]
fn a_stop_keeps_the_members_and_a_leave_forgets_them() {
    for (leaves_first, expected) in [(false, true), (true, false)] {
        let mut pair = Pair::new(|_| {});
        if leaves_first {
            pair.nodes[1].leave(pair.now);
        }
        pair.nodes[1].stop(pair.now);
        pair.run(5);
        pair.restart(|_| {});
        assert_eq!(pair.nodes[1].member(b"a").is_some(), expected);
    }
}
