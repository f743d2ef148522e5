//! Fuzzes one node with arbitrary network traffic, application commands and timing.
//!
//! This file reads the steps. `host.rs` has the commands and the invariants of a node, `network.rs` drives the nodes,
//! `damage.rs` changes their messages, and `setting.rs` has their configurations.

mod damage;
mod host;
mod network;
mod setting;

use alloc::vec::Vec;
use core::time::Duration;

use self::network::Network;
pub(super) use self::setting::keys;
use self::setting::{Setting, peer};
use super::bytes::Bytes;
use super::wrapping::NONCE;
use crate::node::input::{StreamFailure, StreamInput};
use crate::node::trace::Replay;
use crate::stats::Stats;
use crate::wire::frames::frame_with_nonce;
use crate::wire::tunnel::Record;

/// Sends datagrams, streams and commands to one node, and lets time pass. After each step, checks the invariants that
/// must hold whatever the network sends.
///
/// The first byte selects the configuration:
///
/// ```text
/// bit 0   Serf's wire format instead of the native one
/// bit 1   encryption: the bytes that a step sends to the node, by datagram or stream, are encrypted as a whole
/// bit 2   the application takes events only when a step says so
/// bit 3   the run is recorded; at the end, the recording is replayed and must give the same outputs
/// bit 4   the node writes records for a snapshot file
/// bit 5   the node answers requests to change keys only when a step reports that the keys are stored
/// bit 6   three other nodes run, `b`, `c` and `d`, as the peers 2 to 4; a second byte follows, with the bits 8 to 15
/// bit 7   the other nodes do not join the node when they start
/// bit 8   the node's transport is TCP
/// bit 9   the nodes are in two zones
/// bit 10  the nodes start with values
/// bit 11  the node starts with the native wire format, and adopts that of the others
/// bit 12  a label, short datagrams, and little room for user events
/// bit 13  the node hands off messages about members, as memberlist does
/// bit 14  `d` runs memberlist's protocol
/// bit 15  the transport of the other nodes is TCP
/// ```
///
/// The other nodes are real ones, so they send every kind of message when it is due, by datagram, stream and tunnel.
///
/// The rest is a sequence of steps. The low four bits of a step's first byte select what happens. The high four bits
/// select a peer, an open stream or a variant. The arguments follow. Names, payloads, values and errors are strings. A
/// string begins with its length, which takes one byte, or two bytes (little endian) for a long string.
///
/// ```text
/// +--------+---------+------------------------+----------------------------------------------------------------------+
/// | low    | high    | arguments              | what happens                                                         |
/// +--------+---------+------------------------+----------------------------------------------------------------------+
/// | 0 to 3 | peer    | long string            | The peer sends the string to the node as a datagram.                 |
/// | 4      | peer    | long string            | The same, but the string is the content, and is always wrapped.      |
/// | 5      | other   | step                   | One of the other nodes takes the step, if that is a command: 7, or   |
/// |        |         |                        | 12 to 15.                                                            |
/// | 6      | 0       | n(u8)                  | Between nodes, datagrams of 8n bytes or more are lost from now on.   |
/// |        |         |                        | With 255, none are.                                                  |
/// | 6      | 1       | n(u8)                  | The next n mod 32 datagrams between nodes are lost.                  |
/// | 6      | 2       | sides(u8)              | Only nodes whose bits are equal reach each other from now on.        |
/// | 6      | 3       | refuse(u8)             | If it is odd, dials between nodes are refused from now on.           |
/// | 6      | 4       | other(u8)              | The process of one of the other nodes ends.                          |
/// | 6      | 5       | other(u8), peer(u8)    | It starts again, at the address of the peer.                         |
/// | 6      | 6       | kind, n, at(u8), bytes | After n more messages of this kind from the other nodes to the node, |
/// |        |         |                        | the next has these bytes at this offset. If there are no bytes, it   |
/// |        |         |                        | ends there.                                                          |
/// | 6      | 7       | stream(u8), long str.  | The string arrives in a frame on this open stream.                   |
/// | 6      | 8 to 15 | stream(u8), long str.  | It arrives as a tunnel's record of the kind high - 8. If that is a   |
/// |        |         |                        | datagram, the string is its content.                                 |
/// | 7      | 0, 8    | peer(u8), peer(u8)     | The node joins the peers as seeds; with 8, it wants old events.      |
/// | 7      | 1, 9    | name                   | The node checks the path to the member with this name.               |
/// | 7      | 2, 10   | peer(u8)               | The node advertises the address of the peer.                         |
/// | 7      | 3, 11   |                        | The application asks to be told when all have answered its query.    |
/// | 7      | 4, 12   |                        | Messages about members have to wait (4), or are handled (12).        |
/// | 7      | 5, 13   | name, n(u8)            | The node publishes a value of 32n bytes under this name.             |
/// | 7      | 6, 14   | n(u8)                  | The application sends n mod 64 user events.                          |
/// | 7      | 7, 15   |                        | The node drains (7), or announces that it leaves (15).               |
/// | 8      | p       | n(u8)                  | 2^(n mod 20) milliseconds pass. Meanwhile, the peers with numbers    |
/// |        |         |                        | below p answer pings. They answer indirect pings, too: with an ack   |
/// |        |         |                        | if the target is one of them, otherwise with a nack.                 |
/// | 9      | peer    |                        | The peer opens a stream to the node.                                 |
/// | 10     | stream  | long string            | The string arrives on this open stream.                              |
/// | 11     | 0 to 14 |                        | This open stream ends, fails, or makes progress. The high bits,      |
/// |        |         |                        | modulo 5, also select which of these happens.                        |
/// | 11     | 15      | stream(u8), n(u8)      | The driver has written 2^(n mod 64) more bytes on this open stream.  |
/// | 12     | peer    |                        | The node joins the peer.                                             |
/// | 13     | 0 to 7  | string                 | The string becomes the value of the node's only tag.                 |
/// | 13     | 8       | n(u8)                  | The node keeps a journal of 256n bytes, which is read at the end.    |
/// | 13     | 9       | peer(u8), peer(u8)     | The peers become the seeds of the node.                              |
/// | 13     | 10      | n(u8)                  | The time of day is 2^(n mod 32) seconds ahead, as after a suspend.   |
/// | 13     | 11      |                        | The application reads all that the node shows.                       |
/// | 13     | 12      | any(u8), how(u8)       | Any of the nodes restarts. By the bits of `how`, it has its snapshot |
/// |        |         |                        | (0), coalesces events (1), asks for its first event again (2), and   |
/// |        |         |                        | has the transport udp-only (3).                                      |
/// | 13     | 13, 14  | any(u8)                | Its memory is saved (13) or restored (14), if the run is recorded.   |
/// | 13     | 15      | n(u8)                  | Only n datagrams pass between nodes in each 64 ms. With 0, all do.   |
/// | 14     | 0 to 10 | name                   | The node pings the member with this name.                            |
/// | 14     | 11      | peer(u8)               | The host has no route to the peer.                                   |
/// | 14     | 12      |                        | The cluster changes to the native wire format.                       |
/// | 14     | 13      | name, about, ages      | It asks that member for its journal. Each byte of `ages` is one.     |
/// | 14     | 14      | name, how(u8)          | The node takes part in this election, and stores its tokens. Bits 0  |
/// |        |         |                        | to 5 are the size. Bit 7 adds work, and then bit 6 makes a witness.  |
/// | 14     | 15      | name                   | The sync of its token and its work end. The node resigns, and plans  |
/// |        |         |                        | to return.                                                           |
/// | 15     | 0       | name, payload          | The application sends a user event.                                  |
/// | 15     | 1       | name, payload, how(u8) | The application sends a query. Bit 0 of `how` asks for acks, and     |
/// |        |         |                        | bits 1 and 2 are the relay factor. If bit 3 is set, another string   |
/// |        |         |                        | follows: the name of a member that should answer. If bit 4 is set,   |
/// |        |         |                        | an expression for the tag follows, and with bit 5 another name.      |
/// | 15     | 2       | payload                | The application answers the oldest query that is still open.         |
/// | 15     | 3       | name, prune(u8)        | The application marks the member as left and, if `prune` is odd, has |
/// |        |         |                        | it removed from the list of members.                                 |
/// | 15     | 4, 5, 6 | key(u8)                | The application installs the key in the cluster (4), makes it the    |
/// |        |         |                        | primary key (5), or removes it (6).                                  |
/// | 15     | 7       |                        | The application lists the keys of all members.                       |
/// | 15     | 8       | string                 | The node restores its state from the string, which contains lines of |
/// |        |         |                        | a snapshot file.                                                     |
/// | 15     | 9       |                        | The application takes up to sixteen events.                          |
/// | 15     | 10      |                        | The first two peers become the seeds of the node.                    |
/// | 15     | 11      | value                  | The node publishes the value. If it is empty, the node removes a     |
/// |        |         |                        | value instead.                                                       |
/// | 15     | 12      | n(u8), error           | The application reports that it has stored the keys, up to their nth |
/// |        |         |                        | change. If `error` is not empty, it reports that it could not store  |
/// |        |         |                        | them.                                                                |
/// | 15     | 13, 14  | name                   | The node sends a message to the member with this name, by datagram   |
/// |        |         |                        | (13) or stream (14). The name is also the payload.                   |
/// | 15     | 15      |                        | The node leaves the cluster.                                         |
/// +--------+---------+------------------------+----------------------------------------------------------------------+
/// ```
///
/// # Panics
///
/// If an invariant does not hold, or if a node finds a message malformed although the input has forged none.
pub fn run(bytes: &[u8]) {
    play(bytes);
}

/// As [`run`], but no other nodes run: bit 6 of the first byte is ignored. That reaches less code, but is much faster.
///
/// # Panics
///
/// If an invariant does not hold.
pub fn run_alone(bytes: &[u8]) {
    let mut input = Bytes(bytes);
    steps(Setting::alone(input.u8()), &mut input).finish();
}

/// Runs a node with this input.
pub(super) fn play(bytes: &[u8]) -> End {
    let mut input = Bytes(bytes);
    steps(Setting::take(&mut input), &mut input).finish()
}

/// Runs a node with this input, but without encryption, and returns the trace.
pub(super) fn record(bytes: &[u8]) -> Vec<u8> {
    let mut input = Bytes(bytes);
    let mut run = steps(Setting::take(&mut input).recorded(), &mut input);
    let host = run.network.hosts.swap_remove(0);
    host.node.into_sink().or(host.memory).unwrap_or_default()
}

fn steps(setting: Setting, input: &mut Bytes<'_>) -> Run {
    let mut run = Run { network: Network::new(setting), has_forged: false };
    run.check();
    for _ in 0..STEPS_MAX {
        let Some(op) = input.byte() else { break };
        run.step(op & 0x0f, op >> 4, input);
        run.network.drain(0);
        run.check();
    }
    run
}

/// The state of a node at the end of a run, to compare with that of a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) members: usize,
    pub(super) stats: Stats,
}

struct Run {
    network: Network,
    /// Whether the input has made up or changed any bytes that a node has received.
    has_forged: bool,
}

impl Run {
    fn step(&mut self, what: u8, which: u8, input: &mut Bytes<'_>) {
        self.has_forged |= matches!((what, which), (0..=4 | 10, _) | (6, 6..));
        let network = &mut self.network;
        let now = network.now;
        let is_sealed = network.setting.is_sealed();
        match what {
            0..=4 => {
                let bytes = input.long();
                let mut datagram = if is_sealed || what == 4 { network.wrap(bytes) } else { bytes.to_vec() };
                let _counted = network.hosts[0].node.handle_datagram(now, peer(which), &mut datagram);
            }
            5 => {
                let op = input.u8();
                if let Some(index) = self.other(which) {
                    self.network.hosts[index].command(now, op & 0x0f, op >> 4, input);
                }
            }
            6 => self.disturb(which, input),
            8 => network.elapse(Duration::from_millis(1 << (input.u8() % 20)), which),
            9 => _ = network.accept(0, peer(which), None),
            10 => self.write(which, input.long(), is_sealed),
            11 if which == 15 => {
                let (stream, len) = (network.stream(input.u8()), 1_usize.checked_shl((input.u8() % 64).into()));
                if let Some(stream) = stream {
                    network.hosts[0].node.note_written(now, stream.end.1, len.unwrap_or(usize::MAX));
                }
            }
            11 => {
                let event = match which % 5 {
                    0 => StreamInput::Finished,
                    1 => StreamInput::Opened,
                    2 => StreamInput::Sent,
                    3 => StreamInput::Failed(StreamFailure::Reset),
                    _ => StreamInput::Failed(StreamFailure::Refused),
                };
                if let Some(stream) = network.stream(which) {
                    network.report(stream.end, event);
                }
            }
            13 if which == 15 => network.faults.rate = input.u8(),
            13 if which >= 12 => {
                let index = usize::from(input.u8()) % network.hosts.len();
                match which {
                    12 => {
                        let how = input.u8();
                        // A node with another transport finds segments malformed.
                        self.has_forged |= how & 8 != 0;
                        network.restart(index, how);
                    }
                    13 => network.hosts[index].save_memory(),
                    _ => network.restore_memory(index),
                }
            }
            _ => network.hosts[0].command(now, what, which, input),
        }
    }

    fn disturb(&mut self, which: u8, input: &mut Bytes<'_>) {
        let faults = &mut self.network.faults;
        match which {
            0 => faults.too_long = Some(input.u8()).filter(|len| *len < u8::MAX).map(|len| 8 * usize::from(len)),
            1 => faults.losses = input.u8() % 32,
            2 => faults.sides = input.u8(),
            3 => faults.refuses_streams = input.flag(),
            4 => {
                if let Some(index) = self.other(input.u8()) {
                    self.network.stop(index);
                }
            }
            5 => {
                if let (Some(index), address) = (self.other(input.u8()), peer(input.u8())) {
                    self.network.start(index, address);
                }
            }
            6 => faults.damages.add(input),
            7 => self.write(input.u8(), input.long(), true),
            _ => {
                let stream = input.u8();
                let bytes = input.long();
                let mut data = Vec::new();
                let Ok(Some((record, _))) = Record::read(&mut &mut [which - 8, 0, 0][..]) else { return };
                let is_packet = matches!(record, Record::Packet | Record::PacketBlocked | Record::PacketByChoice);
                record.write(&if is_packet { self.network.wrap(bytes) } else { bytes.to_vec() }, &mut data);
                self.write(stream, &data, false);
            }
        }
    }

    fn write(&mut self, which: u8, data: &[u8], in_frame: bool) {
        let Some(stream) = self.network.stream(which) else { return };
        let frame = in_frame.then(|| frame_with_nonce(&self.network.peers, stream.peer_side, data.to_vec(), &NONCE));
        self.network.report(stream.end, StreamInput::Data(frame.as_deref().unwrap_or(data)));
    }

    fn check(&mut self) {
        self.network.check();
        if self.has_forged {
            return;
        }
        for stats in self.network.hosts.iter().map(|host| host.node.node().stats()) {
            let malformed = (stats.datagrams_malformed, stats.datagrams_bad_checksum, stats.messages_malformed);
            assert_eq!(malformed, (0, 0, 0), "one node cannot read what another has sent");
        }
    }

    /// Replays the trace, if the run was recorded, and checks that the node ends in the same state.
    fn finish(mut self) -> End {
        let mut node = self.network.hosts.swap_remove(0).node;
        node.save_journal(self.network.now).inspect(|journal| super::journal::run(journal));
        let end = End { members: node.node().members().count(), stats: node.node().stats().clone() };
        if let Some(trace) = node.into_sink() {
            let keyring = self.network.setting.config(0, peer(1)).wire.keyring;
            let mut replay = Replay::new(&trace, keyring, None).expect("it has just been recorded").with_keys(keys());
            replay.run().expect("what was recorded can be replayed");
            assert_eq!(replay.rest(), 0, "the replay ends with the recording");
            let node = replay.node();
            assert_eq!(End { members: node.members().count(), stats: node.stats().clone() }, end);
        }
        end
    }

    /// The index of one of the other nodes, if there are any.
    fn other(&self, which: u8) -> Option<usize> {
        Some(1 + usize::from(which).checked_rem(self.network.hosts.len() - 1)?)
    }
}

const STEPS_MAX: usize = 512;
