//! The *watch connection*: an idle tunnel to our successor on the hash ring, which the successor's kernel closes when
//! its process ends (docs/protocol/crashes.md). `swim/detector/witness/crash.rs` decides what that means.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::{Process, STALE_AFTER, State};
use crate::ids::{Generation, SequenceNumber, StreamId};
use crate::log::log_some;
use crate::node::Core;
use crate::node::stream::role::Role;
use crate::rate::Backoff;
use crate::time::Instant;
use crate::wire::tunnel::Record;

#[derive(Debug, Default)]
pub(crate) struct Watch {
    /// The address and the generation of the watched member.
    target: Option<(SocketAddr, Generation)>,
    /// When we may dial it next. `None` if a connection to this process would be of no use.
    due: Option<Instant>,
    /// Number of dials since a connection last stood.
    dials: u32,
}

impl Core {
    /// Opens or renews the watch connection. Must be called at each probe tick. The connection to a former successor
    /// is closed like any unused tunnel.
    pub(crate) fn keep_watch(&mut self, now: Instant) {
        let Some(member) = self.swim.watched().filter(|member| self.may_tunnel(Some(*member))) else { return };
        let (peer, generation) = (self.roster.address(member), self.roster.generation(member));
        if self.watch.target != Some((peer, generation)) {
            self.watch = Watch { target: Some((peer, generation)), due: Some(now), dials: 0 };
        }
        let Some(due) = self.watch.due.filter(|_| generation != Generation::NONE) else { return };
        let tunnel = self.tunnels.choose(peer).map(|id| &self.tunnels.open[&id]);
        match tunnel.filter(|tunnel| tunnel.state == State::Open).map(|tunnel| tunnel.process) {
            Some(Process::Named(named)) if named.is_same_process(generation) => {
                self.watch.dials = 0;
                if !self.keep_tunnel(now, peer, self.swim.config().probe_interval) {
                    self.open_idle_tunnel(now, peer);
                }
            }
            Some(Process::Unnamed) => {
                self.watch.due = None;
                let (cx, ..) = self.parts(now);
                log_some!(cx, INFO, "crash_detection_unavailable", member = cx.roster.slot(member).name, peer = peer);
            }
            // If there is a tunnel, its process is stopping, or was lost with its host, or is not the member yet.
            Some(Process::Named(_) | Process::Stopping) | None if now >= due => {
                self.watch.due = Some(now + REDIAL.pause(self.watch.dials));
                self.watch.dials = self.watch.dials.saturating_add(1);
                self.open_idle_tunnel(now, peer);
            }
            Some(Process::Named(_) | Process::Stopping) | None => {}
        }
    }

    /// Dials a tunnel without a packet for it, in place of the one that is open.
    fn open_idle_tunnel(&mut self, now: Instant, peer: SocketAddr) {
        if let Some(id) = self.tunnels.choose(peer).filter(|id| self.tunnels.open[id].state == State::Open) {
            self.close_tunnel(now, id, State::Closing);
        }
        if self.tunnels.choose(peer).is_none() {
            self.open_tunnel(now, peer);
        }
    }

    /// Makes both sides keep the tunnel to `peer` open for at least this `time`, even if it stays unused. Returns false
    /// if the peer has long not answered in it.
    fn keep_tunnel(&mut self, now: Instant, peer: SocketAddr, time: Duration) -> bool {
        let Some(id) = self.tunnels.choose(peer) else { return false };
        let Some(tunnel) = self.tunnels.open.get_mut(&id) else { return false };
        if tunnel.asked.is_some_and(|asked| now - asked >= self.swim.stall_tolerance().max(STALE_AFTER)) {
            return false;
        }
        if now + time - tunnel.used >= KEEPALIVE {
            tunnel.used = now;
            self.send_keepalive(now, id);
        }
        true
    }

    pub(super) fn on_keepalive(&mut self, id: StreamId, wants_answer: bool) {
        // Any waiting record serves as the answer.
        if wants_answer && self.tunnels.open.get(&id).is_some_and(|it| it.state == State::Open && it.queue.is_empty()) {
            self.tunnels.push(id, Record::Keepalive, &[]);
            self.write_tunnel(id);
        }
    }

    /// Tells the peers of all tunnels, also of later ones, that we stop on purpose.
    pub(crate) fn say_farewell(&mut self) {
        if !core::mem::replace(&mut self.tunnels.is_stopping, true) {
            for id in self.tunnels.usable.values().copied().collect::<Vec<_>>() {
                self.tunnels.push(id, Record::Farewell, &[]);
                self.write_tunnel(id);
            }
        }
    }

    /// Our generation, if the end of a tunnel may count as a sign of our crash.
    pub(super) fn generation_to_name(&self) -> Generation {
        if self.swim.config().crash_detection { self.roster.generation(self.swim.local()) } else { Generation::NONE }
    }

    /// Dials a member only to learn whether its port refuses.
    pub(in crate::node::stream) fn check_port(&mut self, now: Instant, seq: SequenceNumber, peer: SocketAddr) {
        let checks = self.streams.open.values().filter(|stream| matches!(stream.role, Role::PortCheck(_)));
        if checks.count() >= PORT_CHECKS_MAX {
            self.stats.streams_over_limit += 1;
        } else {
            let patience = PORT_CHECK_PATIENCE + self.swim.dissemination.rto() * 2;
            self.open_stream(peer, Role::PortCheck(seq), now + patience);
        }
    }
}

/// The longest silence in a tunnel that is to stay open. Firewalls and NATs forget idle connections after minutes.
const KEEPALIVE: Duration = Duration::from_secs(45);
const REDIAL: Backoff = Backoff::doubling(Duration::from_secs(1), Duration::from_secs(120));
/// Maximum number of port checks at a time, since other members can request them.
const PORT_CHECKS_MAX: usize = 64;
/// How long a port check waits, in addition to a few round trips.
const PORT_CHECK_PATIENCE: Duration = Duration::from_millis(500);
