//! Two members compare what they know, to find and repair differences (`docs/protocol/repair.md`). These tests are
//! about the limits for such comparisons, and about unusual messages. Whether a comparison repairs the differences is
//! tested in `swim-lab`.

use core::assert_matches;

use super::*;
use crate::testing::accusation;
use crate::wire::message::Source;
use crate::wire::message::anti_entropy::{self, Set, Span};

/// Encodes a datagram in which `sender` compares its member list with ours. `write` appends the content of the message.
fn datagram(sender: &str, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    datagram_about(Set::Members, sender, write)
}

fn datagram_about(set: Set, sender: &str, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    datagram_from(0, set, sender, write)
}

/// Encodes a datagram from `sender` with one step of a comparison. `cluster` is the identity of the sender's cluster,
/// or 0 if it has none.
fn datagram_from(cluster: u64, set: Set, sender: &str, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut envelope = Envelope::new(wire::Config::native()).unwrap();
    let mut datagram = Vec::new();
    let mut packet = envelope.begin(&mut datagram, true);
    packet.push(|out| {
        anti_entropy::begin(sender.as_bytes(), cluster, set, out);
        write(out);
    });
    packet.finish(&mut Rng::new([9; 32], Stream::PacketNonces));
    datagram
}

impl Net {
    /// Passes a datagram to the first node. Returns the destinations of the datagrams that the node sends immediately.
    fn answers(&mut self, mut datagram: Vec<u8>) -> Vec<SocketAddr> {
        let (now, mut buf) = (self.now, Vec::new());
        let node = self.node(1);
        node.handle_datagram(now, address(99), &mut datagram).unwrap();
        core::iter::from_fn(|| node.poll_transmit(now, &mut buf)).map(|transmit| transmit.destination).collect()
    }
}

/// In a cluster without keys, anyone can forge a request for a comparison. So a node sends answers only to the
/// addresses of known members, and only a limited number of answers per second.
#[test]
fn comparisons_are_answered_within_bounds() {
    let mut net = Net::of(2, &wire::Config::native());
    net.join(2, 1);
    net.run(Duration::from_secs(5));
    let request = |sender: &str| datagram(sender, |out| anti_entropy::sums(&[7; 16], out));
    for stranger in ["nobody", "n1", ""] {
        assert_eq!(net.answers(request(stranger)), [], "{stranger:?}");
    }
    assert_eq!(net.node(1).node().stats().messages_unknown, 3);
    for _ in 0..2 {
        net.run(Duration::from_secs(1));
        let before = net.node(1).node().stats().compares_over_limit;
        let sent: Vec<_> = (0..1000).flat_map(|_| net.answers(request("n2"))).collect();
        assert!((200..=256).contains(&sent.len()), "{}", sent.len());
        assert!(sent.iter().all(|to| *to == address(2)), "not to the sender's address");
        assert_eq!(net.node(1).node().stats().compares_over_limit - before + sent.len() as u64, 1000);
    }
}

/// Another cluster may have members with the same names, so a comparison from an unknown address does not change the
/// identity of our cluster. But the sender may also be our own member with a translated address, if two clusters have
/// just been merged. So the node exchanges full states with its own member of this name.
#[test]
fn comparisons_of_another_cluster_are_ignored() {
    let mut net = Net::of(2, &wire::Config::native());
    net.join(2, 1);
    net.run(Duration::from_secs(5));
    let before = net.node(1).node().core.swim.cluster_id.get();
    assert_eq!(net.answers(datagram_from(1, Set::Members, "n2", |out| anti_entropy::sums(&[7; 16], out))), []);
    let node = net.node(1);
    assert_matches!(node.poll_stream(), Some(StreamAction::Open { peer, .. }) if peer == address(2));
    net.run(Duration::from_secs(11));
    let node = net.node(1).node();
    assert_eq!((node.core.swim.cluster_id.get(), node.stats().strays), (before, 1));
}

/// At the end of a comparison, a member sends a list of messages (`items`) that the other member lacked. If the list
/// contains a message for a single member, such as a ping, this message is ignored and causes no answer.
#[test]
fn items_cause_no_answers() {
    let mut net = Net::of(2, &wire::Config::native());
    net.join(2, 1);
    net.run(Duration::from_secs(5));
    let ping = Ping { seq: crate::ids::SequenceNumber(1), node: b"n1", source: Source::default() };
    let mut message = Vec::new();
    Codec::Native.encode_ping(&ping, &mut message);
    let datagram = datagram("n2", |out| {
        anti_entropy::items(out);
        anti_entropy::item(&message, out);
    });
    let before = net.node(1).node().stats().messages_unknown;
    assert_eq!(net.answers(datagram), []);
    assert_eq!(net.node(1).node().stats().messages_unknown, before + 1);
}

/// A comparison shows a node that another member has left, but does not transfer that member's leave intent. If the
/// node has missed the intent, it still reports a leave, not a failure.
#[test]
fn a_leave_that_was_missed_is_no_failure() {
    let mut net = Net::of(3, &wire::Config::native());
    net.join(2, 1);
    net.join(3, 1);
    net.run(Duration::from_secs(5));
    net.events(1);
    let mut message = Vec::new();
    Codec::Native.encode_dead(&accusation("n3", 9, "n3"), &mut message);
    net.answers(datagram("n2", |out| {
        anti_entropy::items(out);
        anti_entropy::item(&message, out);
    }));
    assert_eq!(net.status(1, 3), Some(Status::Left));
    assert_eq!(net.events(1), [(MemberEvent::Leave, "n3".into())]);
}

/// A node does not panic on comparison requests of unusual lengths, neither for members nor for events, even if the
/// requested range of Lamport times ends before it begins.
#[test]
fn odd_requests_are_survived() {
    let mut net = Net::of(2, &wire::Config::native());
    net.join(2, 1);
    net.say(1, "event", None);
    net.run(Duration::from_secs(5));
    let span = |from, to| Set::Events(Span { from: LamportTime(from), to: LamportTime(to) });
    for set in [Set::Members, span(0, 9), span(9, 0), span(0, u64::MAX), span(u64::MAX, u64::MAX)] {
        for len in (0..20).chain([255, 256, 257, 300]) {
            let numbers = alloc::vec![7; len];
            let ranges = alloc::vec![0xff; len.min(32)];
            net.answers(datagram_about(set, "n2", |out| anti_entropy::sums(&numbers, out)));
            net.answers(datagram_about(set, "n2", |out| anti_entropy::wanted(&numbers, out)));
            net.answers(datagram_about(set, "n2", |out| anti_entropy::list(&ranges, &numbers, &numbers, out)));
        }
        net.run(Duration::from_secs(1));
    }
}
