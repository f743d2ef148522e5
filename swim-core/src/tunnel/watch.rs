//! The *watch connection*: an idle tunnel to our successor on the hash ring, which the successor's kernel closes when
//! its process ends (docs/protocol/failures.md 9). `swim/detector/witness/crash.rs` decides what that means.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::{IsFit, Process, STALE_AFTER, State, Tunnels};
use crate::cx::Cx;
use crate::ids::{Generation, MemberId, StreamId};
use crate::log::log_some;
use crate::rate::Backoff;
use crate::time::Instant;
use crate::wire::tunnel::{CANNOT_DIAL, Record};

#[derive(Debug, Default)]
pub(crate) struct Watch {
    /// The address and the generation of the watched member.
    target: Option<(SocketAddr, Generation)>,
    /// When we may dial it next. `None` if a connection to this process would be of no use.
    due: Option<Instant>,
    /// Number of dials since a connection was last open.
    dials: u32,
}

impl Tunnels {
    /// Opens or renews the watch connection. Must be called once in each `interval`. The connection to a former
    /// successor is closed like any unused tunnel.
    pub(crate) fn keep_watch(
        &mut self,
        cx: &mut Cx<'_>,
        member: MemberId,
        (interval, tolerance): (Duration, Duration),
        is_fit: IsFit<'_>,
    ) {
        let peer = cx.roster.address(member);
        let generation = cx.roster.generation(member);
        if self.watch.target != Some((peer, generation)) {
            self.watch = Watch { target: Some((peer, generation)), due: Some(cx.now), dials: 0 };
        }
        let Some(due) = self.watch.due else { return };
        if generation == Generation::NONE {
            return;
        }

        let tunnel = self.choose(peer).map(|id| &self.open[&id]);
        match tunnel.filter(|tunnel| tunnel.state == State::Open).map(|tunnel| tunnel.process) {
            Some(Process::Named(named)) if named.is_same_process(generation) => {
                self.watch.dials = 0;
                if !self.keep(cx, peer, interval, tolerance) {
                    self.open_idle(cx, peer, is_fit);
                }
            }
            Some(Process::Unnamed) => {
                self.watch.due = None;
                log_some!(cx, INFO, "crash_detection_unavailable", member = cx.roster.slot(member).name, peer = peer);
            }
            // If there is a tunnel, its process is stopping, or was lost with its host, or is not the member yet.
            Some(Process::Named(_) | Process::Stopping) | None if cx.now >= due => {
                self.watch.due = Some(cx.now + REDIAL.pause(self.watch.dials));
                self.watch.dials = self.watch.dials.saturating_add(1);
                self.open_idle(cx, peer, is_fit);
            }
            Some(Process::Named(_) | Process::Stopping) | None => {}
        }
    }

    /// If all packets to a neighbour on the ring are tunnelled, each side sends in a tunnel of its own. Linux resets
    /// the connections in which a killed process had unread data, and in its own it has none.
    ///
    /// We dial in the first, fourth and seventh probe interval. If all three fail, we tell the neighbour. It could not
    /// notice a wrong address by itself, because all its packets pass in the tunnels that it has opened.
    pub(crate) fn keep_pair(&mut self, cx: &mut Cx<'_>, peer: SocketAddr, is_fit: IsFit<'_>) {
        let own = self.usable.get(&(peer, true)).map(|id| self.open[id].state);
        let Some(&id) = self.usable.get(&(peer, false)) else { return };
        if !cx.paths.is_tunnelled(cx.now, peer) {
            return;
        }
        let Some(theirs) = self.open.get_mut(&id) else { return };
        if own == Some(State::Open) {
            theirs.unpaired = 0;
            return;
        }

        // After the first interval, only those count in which the neighbour has used its tunnel.
        let was_heard = core::mem::take(&mut theirs.is_heard);
        if !was_heard && theirs.unpaired > 0 {
            return;
        }
        theirs.unpaired = theirs.unpaired.wrapping_add(1);

        let is_dial_due = matches!(theirs.unpaired, 4 | 7) || theirs.unpaired % PAIRING_INTERVAL == 1;
        if theirs.unpaired == PAIRING_TIME {
            self.push(id, Record::Keepalive, &[CANNOT_DIAL]);
            self.write(cx, id);
        } else if is_dial_due && own.is_none() {
            self.open_to(cx, peer, is_fit);
        }
    }

    /// Handles a neighbour's report that it cannot dial our `address`. Returns whether to warn: no open tunnel was
    /// dialled by another node, and we have not warned of this address yet.
    pub(crate) fn on_undialled(&mut self, address: SocketAddr) -> bool {
        self.open.values().all(|tunnel| tunnel.is_ours) && self.undialled.replace(address) != Some(address)
    }

    /// Dials a tunnel without a packet for it, in place of the one that is open.
    fn open_idle(&mut self, cx: &mut Cx<'_>, peer: SocketAddr, is_fit: IsFit<'_>) {
        if let Some(id) = self.choose(peer).filter(|id| self.open[id].state == State::Open) {
            self.close(cx, id, State::Closing);
        }
        if self.choose(peer).is_none() {
            self.open_to(cx, peer, is_fit);
        }
    }

    /// Makes both sides keep the tunnel to `peer` open for at least this `time`, even if it stays unused. Returns false
    /// if the peer has long not answered in it.
    fn keep(&mut self, cx: &mut Cx<'_>, peer: SocketAddr, time: Duration, tolerance: Duration) -> bool {
        let Some(id) = self.choose(peer) else { return false };
        let Some(tunnel) = self.open.get_mut(&id) else { return false };
        if tunnel.asked.is_some_and(|asked| cx.now - asked >= tolerance.max(STALE_AFTER)) {
            return false;
        }
        if cx.now + time - tunnel.used >= KEEPALIVE {
            tunnel.used = cx.now;
            tunnel.unanswered = None;
            self.send_keepalive(cx, id);
        }
        true
    }

    pub(crate) fn on_keepalive(&mut self, cx: &mut Cx<'_>, id: StreamId, wants_answer: bool) {
        // Any waiting record serves as the answer.
        if wants_answer && self.open.get(&id).is_some_and(|it| it.state == State::Open && it.queue.is_empty()) {
            self.push(id, Record::Keepalive, &[]);
            self.write(cx, id);
        }
    }

    /// Tells the peers of all tunnels, also of later ones, that we stop on purpose.
    pub(crate) fn say_farewell(&mut self, cx: &mut Cx<'_>) {
        if !core::mem::replace(&mut self.is_stopping, true) {
            for id in self.usable.values().copied().collect::<Vec<_>>() {
                self.push(id, Record::Farewell, &[]);
                self.write(cx, id);
            }
        }
    }
}

/// The longest silence in a tunnel that is to stay open. Firewalls and NATs forget idle connections after minutes.
const KEEPALIVE: Duration = Duration::from_secs(45);
const REDIAL: Backoff = Backoff::doubling(Duration::from_secs(1), Duration::from_mins(2));
/// After so many probe intervals and three dials, a neighbour cannot be dialled.
const PAIRING_TIME: u32 = 12;
/// It is then dialled again once in so many probe intervals.
const PAIRING_INTERVAL: u32 = 60;
