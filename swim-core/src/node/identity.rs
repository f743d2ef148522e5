//! Spreads the identity that wins when two clusters unite (docs/protocol/membership.md 2).
//!
//! That also happens in a deploy, if a restarted seed meets a newcomer before its cluster. Until a member has the new
//! identity, it takes all newcomers for strangers.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::node::Core;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::message::anti_entropy::{self, Set};

/// The last packets of the tree that had another identity. They may have overtaken the news that it is ours now.
#[derive(Debug, Default)]
pub(super) struct Held(VecDeque<Packet>);

#[derive(Debug)]
struct Packet {
    received: Instant,
    from: SocketAddr,
    cluster: u32,
    body: Vec<u8>,
}

impl Held {
    pub(super) fn push(&mut self, now: Instant, from: SocketAddr, cluster: u32, body: &[u8]) {
        if self.0.len() == HELD_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Packet { received: now, from, cluster, body: body.to_vec() });
    }
}

impl Core {
    /// Must be called after we have heard another member's identity, with the one that we had `before`.
    pub(super) fn spread_identity(&mut self, now: Instant, before: u64) {
        if before == 0 || before == self.swim.cluster_id.get() {
            return;
        }
        let (mut cx, swim, _) = self.parts(now);
        for member in swim.choose_for_flood(&mut cx) {
            // Each step of a comparison names the identity. This one asks for nothing.
            self.send_step(member, Set::Members, |out| anti_entropy::wanted(&[], out));
        }
        for Packet { received, from, cluster, body } in core::mem::take(&mut self.held.0) {
            if cluster == self.swim.cluster_id.hash() && now - received < HELD_FOR {
                self.handle_tree_packet(Codec::Native, now, from, &body);
            }
        }
    }
}

const HELD_MAX: usize = 8;
/// By then, the sender has repeated a packet.
const HELD_FOR: Duration = Duration::from_secs(1);
