//! Tests the requests for missed events.

use super::*;
use crate::node::stream::role::Role;

fn open_request(node: &TestNode) -> Option<StreamId> {
    node.node().core.streams.open.iter().find(|(_, stream)| matches!(stream.role, Role::Events)).map(|(id, _)| *id)
}

#[test]
fn only_the_first_refused_stream_is_followed_by_another_at_once() {
    for (failure, expected) in [(StreamFailure::Refused, 2), (StreamFailure::Reset, 1)] {
        let mut net = Net::of(2, &wire::Config::native());
        net.join(2, 1);
        net.run(Duration::from_secs(5));
        let mut receiver = net.nodes.remove(&address(2)).unwrap();
        let (now, sender, mut packet) = (net.now, net.node(1), Vec::new());
        for _ in 0..100 {
            sender.user_event(now, UserEvent { name: &[b'e'; 100], payload: None, coalesce: false }).unwrap();
        }
        let packets = core::iter::from_fn(|| sender.poll_transmit(now, &mut packet).map(|_| packet.clone()));
        receiver.handle_datagram(now, address(1), &mut packets.last().unwrap()).unwrap();
        let now = net.now + Duration::from_millis(500);
        receiver.handle_timeout(now);
        let fail = || open_request(&receiver).map(|id| receiver.handle_stream(now, id, StreamInput::Failed(failure)));
        assert_eq!(core::iter::from_fn(fail).take(9).count(), expected, "{failure:?}");
    }
}
