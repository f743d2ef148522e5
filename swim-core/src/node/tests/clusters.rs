//! Tests that two clusters whose members have the same names do not disturb each other if one cluster reuses an address
//! of the other (`docs/protocol/membership.md`).

use super::*;

/// Two clusters, each with the members `n1`, `n2` and `n3`. The first cluster has the addresses 1 to 3. Its `n3` has
/// just failed, and `n1` of the second cluster has taken over the address 3. The other members of the second cluster
/// have the addresses 12 and 13.
fn with_a_reused_address() -> Net {
    let member = |n, at| Config { advertise: address(at), ..config(n, wire::Config::native()) };
    let mut net = Net::new([member(1, 1), member(2, 2), member(3, 3), member(2, 12), member(3, 13)]);
    for (n, seed) in [(2, 1), (3, 1), (13, 12)] {
        net.join(n, seed);
    }
    net.run(Duration::from_secs(5));
    let tenant = TestNode::new(member(1, 3), [99; 32], net.now, Vec::new()).unwrap();
    net.nodes.insert(address(3), tenant);
    net.join(3, 12);
    net
}

/// Checks that the second cluster has ignored messages from the first one, and has considered its own members alive all
/// the time.
fn check_second_cluster(net: &mut Net) {
    net.run(Duration::from_secs(11));
    assert!(net.node(3).node().stats().strays > 0);
    for at in [3, 12, 13] {
        assert!((1..=3).all(|of| net.status(at, of) == Some(Status::Alive)), "at {at}");
        let events = net.events(at);
        assert!(events.iter().all(|(kind, _)| *kind == MemberEvent::Join), "at {at}: {events:?}");
    }
}

/// The first cluster declares its `n3` dead, and also tells the node at the address of `n3`, in case `n3` is still
/// alive. But this node now belongs to the second cluster, which must not believe that its own `n3` is dead.
#[test]
fn a_member_with_the_same_name_does_not_fail_as_well() {
    let mut net = with_a_reused_address();
    net.run(Duration::from_secs(10));
    assert_eq!(net.status(1, 3), Some(Status::Failed));
    check_second_cluster(&mut net);
}

/// HashiCorp's memberlist lists its members in random order, so the first entry of its state may be our own.
#[test]
fn a_rejoin_does_not_take_serf_for_ourselves() {
    use crate::ids::Incarnation;
    use crate::wire::envelope::Envelope;
    use crate::wire::frames::{Side, frame_with_nonce};
    use crate::wire::message::{Entry, PushPullHeader};

    for state in [State::Left, State::Alive] {
        let mut node = Node::new(config(1, wire::Config::serf()), [1; 32], Instant::ZERO).unwrap();
        node.restore(Instant::ZERO, &[Record::Alive { name: b"n2"[..].into(), address: address(2) }]);
        let mut answer = Vec::new();
        Codec::Serf.begin_push_pull(&PushPullHeader { join: false, entries: 2, user_state_len: 0 }, &mut answer);
        for (name, n, state) in [(b"n1", 1, state), (b"n2", 2, State::Alive)] {
            let (ip, versions) = (Some(address(n).ip()), Some(crate::testing::versions()));
            let entry =
                Entry { name, ip, port: 7946, meta: None, incarnation: Incarnation(1), state: Some(state), versions };
            Codec::Serf.push_pull_entry(&entry, &mut answer);
        }
        let answer = frame_with_nonce(&Envelope::new(wire::Config::serf()).unwrap(), Side::Acceptor, answer, &[0; 24]);
        while let Some(action) = node.poll_stream() {
            if let StreamAction::Open { id, .. } = action {
                node.handle_stream(Instant::ZERO, id, StreamInput::Opened);
                node.handle_stream(Instant::ZERO, id, StreamInput::Data(&answer));
            }
        }
        assert_eq!(node.members().count(), 2, "if Serf lists us as {state:?}");
    }
}

/// Before the first cluster notices that its `n3` has failed, its `n2` is forced to leave and is forgotten. The second
/// cluster keeps its own `n2`.
#[test]
fn a_member_with_the_same_name_is_not_forced_to_leave() {
    let mut net = with_a_reused_address();
    for _ in 0..4 {
        let now = net.now;
        net.node(1).force_leave(now, b"n2", true);
        net.run(Duration::from_millis(100));
    }
    net.run(Duration::from_secs(10));
    check_second_cluster(&mut net);
}
