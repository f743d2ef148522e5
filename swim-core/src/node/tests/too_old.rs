//! Tests the refusal of members that announce only a part of the native protocol.

use super::*;
use crate::ids::Incarnation;
use crate::swim::protocol::Protocol;
use crate::versions::Versions;
use crate::wire::frames::{FrameReader, Side, frame_with_nonce};
use crate::wire::message::{Alive, Entry, PushPullHeader, StreamMessage};

/// The features that 0.1.1, 0.1.2 and 0.1.8 announce.
const TOO_OLD: [u32; 3] = [0b001, 0b101, 0b1000_0101];

fn versions(net: &mut Net, features: u32) -> Option<Versions> {
    Some(Versions { features, ..net.node(1).node().local().versions() })
}

/// The full state of `n9`.
fn state_with(net: &mut Net, features: u32) -> Vec<u8> {
    let from = address(9);
    let entry = Entry {
        name: b"n9",
        ip: Some(from.ip()),
        port: from.port(),
        meta: None,
        incarnation: Incarnation(1),
        state: Some(State::Alive),
        versions: versions(net, features),
    };
    let mut state = Vec::new();
    Codec::Native.begin_push_pull(&PushPullHeader { join: true, entries: 1, user_state_len: 0 }, &mut state);
    Codec::Native.push_pull_entry(&entry, &mut state);
    state
}

/// Makes `n9` join `n1`. Returns the text of the answer, if it is an error.
fn join_with(net: &mut Net, features: u32) -> Option<Vec<u8>> {
    let (now, from, envelope) = (net.now, address(9), Envelope::new(wire::Config::native()).unwrap());
    let state = state_with(net, features);
    let node = net.node(1);
    let id = node.accept_stream(now, from).unwrap();
    node.handle_stream(now, id, StreamInput::Data(&frame_with_nonce(&envelope, Side::Dialler, state, &[0; 24])));
    let Some(StreamAction::Send { data, .. }) = node.poll_stream() else { panic!("no answer") };
    let answer = FrameReader::new(Side::Acceptor).push(&envelope, &data).unwrap().unwrap();
    let StreamMessage::Error(text) = Codec::Native.decode_stream(&answer).unwrap() else { return None };
    Some(text.to_vec())
}

/// Tells `n1` of `n9` by gossip.
fn announce_with(net: &mut Net, features: u32) {
    let (now, from, versions) = (net.now, address(9), versions(net, features));
    let alive = Alive {
        incarnation: Incarnation(1),
        node: b"n9",
        ip: Some(from.ip()),
        port: from.port(),
        meta: None,
        versions,
    };
    let mut envelope = Envelope::new(wire::Config::native()).unwrap();
    let mut datagram = Vec::new();
    let mut packet = envelope.begin(&mut datagram, true);
    packet.push(|buf| Codec::Native.encode_alive(&alive, buf));
    packet.finish_with_nonce(&[9; 24]);
    net.node(1).handle_datagram(now, from, &mut datagram).unwrap();
}

#[test]
fn the_join_of_an_old_member_is_answered_with_an_error() {
    for features in TOO_OLD {
        let mut net = Net::of(1, &wire::Config::native());
        assert_eq!(join_with(&mut net, features).unwrap(), b"too old; upgrade to 0.2.0 first");
        assert_eq!(net.status(1, 9), None);
    }
    for features in [0, Protocol::Native.features()] {
        let mut net = Net::of(1, &wire::Config::native());
        assert_eq!(join_with(&mut net, features), None);
        assert_eq!(net.status(1, 9), Some(Status::Alive));
    }
}

/// Otherwise the seed would count as absent, and the joiner would begin a cluster of its own.
#[test]
fn a_join_of_an_old_seed_fails() {
    for features in TOO_OLD {
        let mut net = Net::of(1, &wire::Config::native());
        let (now, envelope) = (net.now, Envelope::new(wire::Config::native()).unwrap());
        let answer = frame_with_nonce(&envelope, Side::Acceptor, state_with(&mut net, features), &[0; 24]);
        let node = net.node(1);
        node.join(now, &[address(9)], false);
        let Some(StreamAction::Open { id, .. }) = node.poll_stream() else { panic!("no dial") };
        node.handle_stream(now, id, StreamInput::Opened);
        node.handle_stream(now, id, StreamInput::Data(&answer));
        let Some((_, Reply::SeedFailed(_, error))) = node.poll_reply() else { panic!("the seed is accepted") };
        assert!(alloc::format!("{error}").contains("upgrade it to 0.2.0"), "{error}");
    }
}

#[test]
fn the_announcement_of_an_old_member_is_ignored() {
    for features in TOO_OLD {
        let mut net = Net::of(1, &wire::Config::native());
        announce_with(&mut net, features);
        assert_eq!(net.status(1, 9), None);
    }
}
