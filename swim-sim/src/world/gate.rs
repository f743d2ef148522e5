//! Simulates slow agents as the Lifeguard paper does (§V-A), with a gate between an agent and its sockets. While the
//! gate is closed, the agent's packets wait, but its timers keep running.
//!
//! The gate is right before each send and right after each receive. While it is closed:
//!
//! - `poll_transmit` is not called, as if the node's sender waited at the gate with its next message. Probes and rounds
//!   of gossip that are due in the meantime are skipped or postponed, depending on the node's configuration
//!   (`Baseline`).
//! - The reader (the task that reads the datagram socket) holds the last datagram it received. Further ones wait in the
//!   socket buffer, and those that do not fit are lost.
//! - Each stream has its own task, which waits at the gate with the data that it has received or wants to send. Kernels
//!   still establish connections, and deadlines still expire.
//!
//! When the gate opens, sending and the streams continue immediately. The reader works through the datagrams that have
//! waited (its backlog), in order, one datagram per [`READING_TIME`], and stops where it is if the gate closes again.
//! Another task processes the membership messages that the reader has read. It runs when the reader has nothing left to
//! read, is stopped by the gate, or has read for [`TURN`].

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;

use swim_core::Instant;
use swim_core::node::input::StreamAction;

use super::host::{Arrival, Role};
use super::streams::News;
use super::{HostId, SOCKET_BUFFER, Scheduled, World};

/// The gate between a host and its sockets, and what waits at it.
#[derive(Default)]
pub(super) struct Gate {
    closed: bool,
    /// The datagram that the reader (the task that reads the socket) holds, followed by those in the socket buffer.
    backlog: VecDeque<(SocketAddr, Vec<u8>)>,
    buffered: usize,
    /// Whether the task that reads the socket has already scheduled its next read.
    reading: bool,
    /// While the task that reads the socket works through a backlog of datagrams: the time at which it must let other
    /// tasks run.
    turn: Option<Instant>,
    received: VecDeque<Arrival>,
    unsent: VecDeque<StreamAction>,
}

impl World {
    /// Closes or opens the gate between a node and its sockets. While it is closed, packets wait, but the node's timers
    /// keep running.
    pub fn set_gate(&mut self, id: HostId, closed: bool) {
        let host = self.host_mut(id);
        let gate = host.gate.get_or_insert_default();
        if gate.closed == closed {
            return;
        }
        gate.closed = closed;
        host.blocked = closed;
        if closed {
            self.end_turn(id);
            return;
        }
        let (unsent, received) = (core::mem::take(&mut gate.unsent), core::mem::take(&mut gate.received));
        self.drain(id);
        for action in unsent {
            self.act(id, None, action);
        }
        for arrival in received {
            self.deliver(id, arrival);
            self.drain(id);
        }
        self.read_on(id);
    }

    /// Sets how long a node takes to read each datagram that has waited at its gate, instead of [`READING_TIME`].
    pub fn set_reading_time(&mut self, time: Duration) {
        self.reading_time = time;
    }

    /// Returns the arrival if the node gets it now. Returns `None` if it must wait at the gate, which is closed or
    /// still holds earlier datagrams. Also returns `None` if the arrival is lost because the socket buffer is full.
    pub(super) fn pass_gate(&mut self, id: HostId, arrival: Arrival) -> Option<Arrival> {
        let Some(gate) = self.host_mut(id).gate.as_deref_mut() else { return Some(arrival) };
        match arrival {
            Arrival::Datagram { from, datagram } => {
                if !gate.closed && gate.backlog.is_empty() {
                    return Some(Arrival::Datagram { from, datagram });
                }
                // The first datagram takes no room in the socket buffer, because the task that reads the socket already
                // holds it.
                let buffered = gate.buffered + if gate.backlog.is_empty() { 0 } else { datagram.len() };
                if buffered > SOCKET_BUFFER {
                    self.datagrams_lost += 1;
                    return None;
                }
                gate.buffered = buffered;
                gate.backlog.push_back((from, datagram));
                None
            }
            Arrival::Stream { news: News::Data(_) | News::Finished, .. } if gate.closed => {
                gate.received.push_back(arrival);
                None
            }
            Arrival::Stream { id: stream, ref news } => {
                // If data of this stream still waits at the gate, the stream's failure must wait behind it.
                let behind = |held: &Arrival| matches!(held, Arrival::Stream { id, .. } if *id == stream);
                if matches!(news, News::Failed(_)) && gate.received.iter().any(behind) {
                    gate.received.push_back(arrival);
                    return None;
                }
                Some(arrival)
            }
            Arrival::Accept { .. } | Arrival::Alarm => Some(arrival),
        }
    }

    /// Returns the stream action if it takes effect now. Returns `None` if it must wait, because the gate between the
    /// node and its sockets is closed.
    pub(super) fn leave_gate(&mut self, id: HostId, action: StreamAction) -> Option<StreamAction> {
        let Some(gate) = self.host_mut(id).gate.as_deref_mut().filter(|gate| gate.closed) else { return Some(action) };
        let same = |id| move |held: &StreamAction| matches!(held, StreamAction::Send { id: of, .. } if *of == id);
        match action {
            StreamAction::Send { .. } => gate.unsent.push_back(action),
            StreamAction::Finish { id } if gate.unsent.iter().any(same(id)) => gate.unsent.push_back(action),
            StreamAction::Abort { id } => {
                gate.unsent.retain(|held| !same(id)(held));
                return Some(action);
            }
            StreamAction::Open { .. } | StreamAction::Finish { .. } => return Some(action),
        }
        None
    }

    /// Called when the task that reads the socket has finished reading a datagram. Begins to read the next one.
    pub(super) fn read_next(&mut self, id: HostId) {
        if let Some(gate) = self.host_mut(id).gate.as_deref_mut() {
            gate.reading = false;
            self.read_on(id);
        }
    }

    fn read_on(&mut self, id: HostId) {
        let now = self.now;
        let host = self.host_mut(id);
        if matches!(host.role, Role::Gone) {
            return;
        }
        let Some(gate) = host.gate.as_deref_mut().filter(|gate| !gate.closed && !gate.reading) else { return };
        let Some((from, datagram)) = gate.backlog.pop_front() else { return };
        // The task that reads the socket already held this datagram. It now takes the next one out of the socket
        // buffer.
        gate.buffered -= gate.backlog.front().map_or(0, |(_, next)| next.len());
        gate.reading = true;
        let is_last = gate.backlog.is_empty();
        let turn = gate.turn;
        if turn.is_some_and(|end| now >= end) {
            self.end_turn(id);
        }
        if !is_last && turn.is_none_or(|end| now >= end) {
            self.begin_turn(id);
        }
        self.deliver(id, Arrival::Datagram { from, datagram });
        if is_last {
            self.end_turn(id);
        }
        self.drain(id);
        self.schedule(now + self.reading_time, Scheduled::Read(id));
    }

    fn begin_turn(&mut self, id: HostId) {
        let end = self.now + TURN;
        if let Some(gate) = self.host_mut(id).gate.as_deref_mut() {
            gate.turn = Some(end);
            self.hold_handed_off(id, true);
        }
    }

    /// Called when the task that reads the socket lets other tasks run. The node then processes the membership messages
    /// that have been read.
    fn end_turn(&mut self, id: HostId) {
        let turn = self.host_mut(id).gate.as_deref_mut().and_then(|gate| gate.turn.take());
        if turn.is_some() {
            self.hold_handed_off(id, false);
            self.drain(id);
        }
    }

    fn hold_handed_off(&mut self, id: HostId, waits: bool) {
        let now = self.local_time(id);
        if let Role::Node(node) = &mut self.host_mut(id).role {
            node.hold_handed_off(now, waits);
        }
    }
}

/// The time that a node takes to receive, decode and pass on one datagram of a backlog. In a measurement with 15 000
/// datagrams on a dedicated core of a current CPU, Serf 0.9.4 used 70 to 130 µs of CPU time for each datagram (99 for a
/// ping, 127 for a compressed compound message with twelve updates).
pub const READING_TIME: Duration = Duration::from_micros(100);

/// How long the task that reads the socket runs before other tasks get a turn, on a machine with one core. Go preempts
/// a goroutine after this time (`runtime/proc.go`, forcePreemptNS).
pub const TURN: Duration = Duration::from_millis(10);
