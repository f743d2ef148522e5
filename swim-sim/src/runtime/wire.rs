//! Carries the traffic between simulated machines over a [`World`](crate::World). There, each machine is a single host
//! with port 0, so every datagram and every connection begins with the actual ports of the sender and the receiver.

use core::net::{IpAddr, SocketAddr};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use swim_core::ids::StreamId;
use swim_core::node::input::{StreamFailure, StreamInput};

use super::kernel::{Action, Connection, Kernel, Process, State};
use crate::script::{Scene, Script};

/// A machine's network card: it puts what arrives into the buffers of the machine's ports.
pub(super) struct Card {
    pub(super) kernel: Arc<Kernel>,
    pub(super) process: Process,
    /// Incoming connections whose port is not known yet, because their first bytes (see [`introduction`]) have not all
    /// arrived. Each has the address of the machine that opened it, and the bytes received so far.
    pub(super) nameless: BTreeMap<StreamId, (IpAddr, Vec<u8>)>,
}

/// A datagram as it is sent through [`World`](crate::World): the sender's port, the receiver's port, and `bytes`.
pub(super) fn datagram(from: u16, to: u16, bytes: &[u8]) -> Vec<u8> {
    [&from.to_be_bytes()[..], &to.to_be_bytes(), bytes].concat()
}

/// The first bytes on a connection: the sender's port, the receiver's port, and the sender's id for this connection.
pub(super) fn introduction(from: u16, to: u16, id: StreamId) -> Vec<u8> {
    datagram(from, to, &id.0.to_be_bytes())
}

/// Length of the two ports at the beginning of a datagram, in bytes.
pub(super) const PORTS: usize = 4;
const INTRODUCTION: usize = PORTS + 8;

fn ports(bytes: &[u8]) -> Option<(u16, u16)> {
    let (from, rest) = bytes.split_first_chunk()?;
    Some((u16::from_be_bytes(*from), u16::from_be_bytes(*rest.first_chunk()?)))
}

impl Script for Card {
    fn on_datagram(&mut self, _: &mut Scene, from: SocketAddr, bytes: &[u8]) {
        let Some((from_port, port)) = ports(bytes) else { return };
        let mut state = self.kernel.lock();
        if let Ok(machine) = state.machine(self.process) {
            machine.receive(port, SocketAddr::new(from.ip(), from_port), &bytes[PORTS..]);
        }
    }

    fn listens(&self) -> bool {
        true
    }

    fn on_accept(&mut self, _: &mut Scene, id: StreamId, from: SocketAddr) {
        self.nameless.insert(id, (from.ip(), Vec::new()));
    }

    fn on_stream(&mut self, scene: &mut Scene, id: StreamId, input: StreamInput<'_>) {
        let kernel = self.kernel.clone();
        let mut state = kernel.lock();
        let Some((from, begun)) = self.nameless.get_mut(&id) else {
            return enter(&mut state, scene, id, input);
        };
        let StreamInput::Data(bytes) = input else {
            self.nameless.remove(&id);
            return scene.abort(id);
        };
        begun.extend_from_slice(bytes);
        if begun.len() < INTRODUCTION {
            return;
        }
        let (from, begun) = (*from, core::mem::take(begun));
        self.nameless.remove(&id);
        if self.accept(&mut state, id, from, &begun).is_none() {
            scene.abort(id);
        }
    }
}

impl Card {
    /// Puts a connection into the backlog of its port, once the introduction has arrived. Returns `None` if the port
    /// does not take the connection, for example because its backlog is full.
    fn accept(&self, state: &mut State, id: StreamId, from: IpAddr, begun: &[u8]) -> Option<()> {
        let (from_port, port) = ports(begun)?;
        let (peer, data) = begun[PORTS..].split_first_chunk()?;
        let peer = StreamId(u64::from_be_bytes(*peer));
        let machine = state.machine(self.process).ok()?;
        let is_local = from == machine.ip;
        let local = SocketAddr::new(machine.ip, port);
        let backlog = machine.listeners.get_mut(&port)?;
        if backlog.waiting.len() >= BACKLOG || (backlog.is_loopback && !is_local) {
            return None;
        }
        backlog.waiting.push_back(id);
        let acceptor = backlog.acceptor.take();
        let mut connection = Connection::new(self.process, local, SocketAddr::new(from, from_port));
        connection.is_open = true;
        connection.peer = Some(peer);
        connection.received.extend(data);
        state.connections.insert(id, connection);
        if let Some(dialler) = state.connections.get_mut(&peer) {
            dialler.peer = Some(id);
        }
        if let Some(acceptor) = acceptor {
            acceptor.wake();
        }
        Some(())
    }
}

/// Updates a connection after an event on its stream.
fn enter(state: &mut State, scene: &mut Scene, id: StreamId, input: StreamInput<'_>) {
    let Some((local, remote)) = state.connections.get(&id).map(|it| (it.local, it.remote)) else { return };
    // In `World`, machines have no ports and accept every connection. So check here whether a program listens on the
    // port.
    let is_refused =
        matches!(input, StreamInput::Opened) && !scene.is_from_sidecar && !state.listens(remote, local.ip());
    let Some(connection) = state.connections.get_mut(&id) else { return };
    match input {
        StreamInput::Opened if is_refused => {
            scene.abort(id);
            connection.failure = Some(io::ErrorKind::ConnectionRefused);
        }
        StreamInput::Opened => {
            connection.is_open = true;
            scene.write(core::time::Duration::ZERO, id, introduction(local.port(), remote.port(), id));
        }
        StreamInput::Data(bytes) => connection.received.extend(bytes),
        StreamInput::Finished => connection.is_finished = true,
        StreamInput::Failed(failure) => {
            // The only other failure that `World` reports is a reset.
            let kinds = [
                (StreamFailure::Refused, io::ErrorKind::ConnectionRefused),
                (StreamFailure::TimedOut, io::ErrorKind::TimedOut),
            ];
            let kind = kinds.iter().find(|(known, _)| *known == failure).map(|(_, kind)| *kind);
            connection.failure = Some(kind.unwrap_or(io::ErrorKind::ConnectionReset));
        }
        _ => return,
    }
    connection.wake();
}

impl Action {
    /// Carries out the action in `world`, where `host` is the machine that acts.
    pub(super) fn perform(self, world: &mut crate::World, host: crate::world::HostId) {
        use crate::script::Cue;
        let machine = |ip| SocketAddr::new(ip, 0);
        match self {
            Self::Send { to, datagram } => world.perform(host, Cue::Send { to: machine(to), datagram }),
            Self::Connect { id, to, mss } => world.open_stream(host, id, machine(to), mss),
            Self::Write { id, bytes } => world.perform(host, Cue::Write { id, bytes }),
            Self::Finish { id } => world.close_write_half(host, id),
            Self::Close { id } => world.perform(host, Cue::Finish { id }),
            Self::Reset { id } => world.perform(host, Cue::Abort { id }),
        }
    }
}

/// Maximum number of connections that wait to be accepted at one port. Further connections are reset, so that a test
/// notices a full backlog. Linux's limit is 4096.
const BACKLOG: usize = 1024;
