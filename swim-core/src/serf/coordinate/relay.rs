//! Passes coordinates on in acks. A member without datagrams probes only its neighbours, and would otherwise have no
//! estimate for the others (docs/protocol/paths.md 2).

use alloc::vec::Vec;

use super::{Coordinate, Coordinates};
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::roster::Roster;
use crate::serf::status::records::Records;
use crate::time::Instant;
use crate::wire::serf::{RelayedCoordinate, WireCoordinate};

impl Coordinates {
    /// Appends the coordinates of the next [`PER_ACK`] members, round-robin, to the `payload` of an ack. Skips those
    /// that would make it longer than `len_max`.
    pub(crate) fn relay(&mut self, now: Instant, roster: &Roster, len_max: usize, payload: &mut Vec<u8>) {
        for _ in 0..PER_ACK.min(self.peers.len()) {
            self.relayed = (self.relayed + 1) % self.peers.len();
            let peer = &self.peers[self.relayed];
            let Coordinate { vec, error, adjustment, height } = peer.coordinate;
            let coordinate = WireCoordinate { vec, error, adjustment, height };
            let name = roster.slot(peer.member).name.as_bytes();
            let age = ticks(now).wrapping_sub(peer.sent);

            let len_before = payload.len();
            RelayedCoordinate { name, age, coordinate }.write(payload);
            if payload.len() > len_max {
                payload.truncate(len_before);
            }
        }
    }

    /// Stores the relayed coordinates in an ack of `sender`, if they are newer than those that we know of these
    /// members. They do not move our own coordinate.
    pub(super) fn take_relayed(&mut self, cx: &Cx<'_>, records: &Records, sender: MemberId, payload: &[u8]) {
        let now = ticks(cx.now);
        self.peer_mut(sender).sent = now;
        for RelayedCoordinate { name, age, coordinate } in RelayedCoordinate::all(payload) {
            let WireCoordinate { vec, error, adjustment, height } = coordinate;
            // Round up, so that a coordinate never becomes younger on its way.
            let age = age.saturating_add(1);
            if let Some(id) = records.find_other(cx.roster, self.local, name)
                && self.find(id).is_none_or(|at| age < now.wrapping_sub(self.peers[at].sent))
                && let Ok(coordinate) = Coordinate::from_parts(&vec, error, adjustment, height)
            {
                let peer = self.peer_mut(id);
                peer.coordinate = coordinate;
                peer.sent = now.wrapping_sub(age);
            }
        }
    }
}

/// The time in units of 4 s. It wraps after three days, by which time a live member has sent newer coordinates.
fn ticks(now: Instant) -> u16 {
    (now.as_nanos() / 4_000_000_000) as u16
}

/// Number of relayed coordinates in one ack. With this many, a member learns those of all others about as soon as if it
/// probed them in turn.
const PER_ACK: usize = 3;
