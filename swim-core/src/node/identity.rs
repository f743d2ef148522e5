//! Holds packets while two clusters merge, until the identity that wins has spread (docs/protocol/membership.md 2).
//!
//! Clusters also merge in a deploy, if a restarted seed meets a newcomer before its cluster. Until a member has the new
//! identity, the packets of all newcomers seem foreign to it.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::time::Instant;

/// The last packets of the tree that had another identity. They may have overtaken the news that it is ours now.
#[derive(Debug, Default)]
pub(super) struct HeldPackets(VecDeque<Packet>);

#[derive(Debug)]
struct Packet {
    received: Instant,
    from: SocketAddr,
    cluster: u32,
    body: Vec<u8>,
}

impl HeldPackets {
    pub(super) fn push(&mut self, now: Instant, from: SocketAddr, cluster: u32, body: &[u8]) {
        if self.0.len() == HELD_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Packet { received: now, from, cluster, body: body.to_vec() });
    }

    /// Drops all packets, and returns the senders and bodies of the recent ones of this `cluster`.
    pub(super) fn take(&mut self, now: Instant, cluster: u32) -> Vec<(SocketAddr, Vec<u8>)> {
        let wanted = self.0.drain(..).filter(|it| it.cluster == cluster && now - it.received < HELD_FOR);
        wanted.map(|it| (it.from, it.body)).collect()
    }
}

/// Maximum number of packets that are held. A further one replaces the oldest.
const HELD_MAX: usize = 8;
/// How long a held packet is of use. After this time, its sender has repeated it.
const HELD_FOR: Duration = Duration::from_secs(1);
