//! Fuzzes the segments that carry streams without TCP: their parser, and the state of their connections.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::fuzzing::bytes::Bytes;
use crate::ids::StreamId;
use crate::outbox::streams::StreamAction;
use crate::segments::{End, Progress, Segments};
use crate::time::Instant;
use crate::timers::{Timer, Timers};
use crate::wire::segment::{Key, Segment, fill_in_checksum};

/// Runs two hosts on a network that does what the input says. Afterwards the network is good, until all is delivered.
///
/// The low four bits of a step's first byte select what happens, and the high four are its argument, n. The nth end is
/// that of a stream, counted among those that either host has.
///
/// ```text
/// 0       n³ milliseconds pass
/// 1       the host n mod 2 dials the other one, or itself if n is 14 or 15
/// 2, 3    the nth end sends as many bytes as the next u16 says, if it is open and its last bytes have been sent
/// 4       the nth end finishes the stream if its last bytes have been sent
/// 5       the nth end aborts the stream
/// 6, 7    all datagrams that are under way arrive, but not their answers
/// 8       the same in reverse order, and each of them is lost with a chance of about n in 16
/// 9       the nth datagram that is under way arrives
/// 10      it arrives, and remains under way
/// 11      it is lost
/// 12      the nth of the datagrams that have arrived arrives again
/// 13      so does a copy from another source
/// 14      the same, but two more bytes say where the copy is changed, and how. It gets a new checksum
/// 15      a length (u8) and that many bytes follow, which the host n mod 2 gets from an outsider. If n is 8 or more,
///         they get a checksum
/// ```
///
/// # Panics
///
/// If a segment changes when it is read and written again, or a bound is exceeded, or an outsider opens a stream or
/// gets more bytes than it has sent. Unless the input has changed a copy: if a stream is accepted twice, delivers other
/// bytes than were sent, is reported as sent or finished before all bytes have arrived, or neither delivers its bytes
/// nor fails once the network is good.
pub fn run(bytes: &[u8]) {
    let mut run = Run::new();
    let input = &mut Bytes(bytes);
    for _ in 0..STEPS_MAX {
        let Some(step) = input.byte() else { break };
        run.step(step & 15, usize::from(step >> 4), input);
        run.transmit();
    }
    run.recover();
}

struct Run {
    now: Instant,
    hosts: [Host; 2],
    last_id: u64,
    /// The ends of all streams that there have been.
    ends: BTreeMap<StreamId, StreamEnd>,
    under_way: Vec<Datagram>,
    arrived: Vec<Datagram>,
    /// By how many bytes the outsider has sent more than it has got.
    outsiders_credit: usize,
    /// Whether someone who reads the traffic has changed a segment, and so may have spoiled a stream, as with TCP.
    is_tampered: bool,
}

struct Host {
    segments: Segments,
    timers: Timers,
}

#[derive(Clone)]
struct Datagram {
    from: SocketAddr,
    to: usize,
    bytes: Vec<u8>,
}

/// What the node would know about its end of a stream.
#[derive(Default)]
struct StreamEnd {
    host: usize,
    /// Known from its first segment on.
    key: Option<Key>,
    is_open: bool,
    is_sending: bool,
    /// Whether it has finished, aborted or failed.
    is_gone: bool,
    sent: usize,
    received: usize,
}

impl Run {
    fn new() -> Self {
        let now = Instant::ZERO;
        Self {
            now,
            hosts: [1, 2].map(|seed| Host { segments: Segments::new([seed; 32], now), timers: Timers::new(1) }),
            last_id: 0,
            ends: BTreeMap::new(),
            under_way: Vec::new(),
            arrived: Vec::new(),
            outsiders_credit: 0,
            is_tampered: false,
        }
    }

    fn step(&mut self, what: u8, n: usize, input: &mut Bytes<'_>) {
        match what {
            0 => self.elapse(Duration::from_millis((n * n * n) as u64)),
            1 => self.dial(n % 2, if n >= 14 { n % 2 } else { 1 - n % 2 }),
            2..=5 => {
                let len = if what <= 3 { input.u16().max(1) } else { 0 };
                let live = Vec::from_iter(self.ends.iter().filter(|(_, end)| !end.is_gone).map(|(id, _)| *id));
                if let Some(index) = n.checked_rem(live.len()) {
                    self.use_end(live[index], what, len.into());
                }
            }
            6 | 7 => self.deliver_all(),
            8 => {
                for (index, datagram) in core::mem::take(&mut self.under_way).into_iter().enumerate().rev() {
                    if (index * 7 + datagram.bytes.len()) % 16 >= n {
                        self.deliver(datagram);
                    }
                }
            }
            9..=11 => {
                let Some(at) = n.checked_rem(self.under_way.len()) else { return };
                let datagram = if what == 10 { self.under_way[at].clone() } else { self.under_way.remove(at) };
                if what != 11 {
                    self.deliver(datagram);
                }
            }
            12..=14 => {
                let Some(at) = n.checked_rem(self.arrived.len()) else { return };
                let mut copy = self.arrived[at].clone();
                if what == 13 {
                    copy.from = OUTSIDER;
                } else if what == 14 {
                    let at = usize::from(input.u8()) % copy.bytes.len();
                    copy.bytes[at] ^= input.u8();
                    fill_in_checksum(&mut copy.bytes);
                    self.is_tampered = true;
                }
                self.deliver(copy);
            }
            _ => {
                let mut bytes = input.short().to_vec();
                if n >= 8 {
                    fill_in_checksum(&mut bytes);
                }
                // A fuzzer that watches comparisons can learn a key and its token, which a real outsider cannot.
                let knows_key = |segment: Segment<'_>| self.ends.values().any(|end| end.key == Some(segment.key));
                self.is_tampered |= Segment::read(&bytes).is_ok_and(knows_key);
                self.deliver(Datagram { from: OUTSIDER, to: n % 2, bytes });
            }
        }
    }

    fn dial(&mut self, host: usize, peer: usize) {
        self.last_id += 1;
        let id = StreamId(self.last_id);
        self.ends.insert(id, StreamEnd { host, ..StreamEnd::default() });
        self.act(id, StreamAction::Open { id, peer: ADDRESSES[peer] });

        // Its `Open` is the last datagram, and shows the key.
        let before = self.under_way.len();
        self.transmit();
        let open = self.under_way.get(before).and_then(|datagram| Segment::read(&datagram.bytes).ok());
        self.end(id).key = Some(open.expect("a dial begins at once").key.other_end());
    }

    /// Sends `len` bytes, finishes or aborts, as far as the node would do that now.
    fn use_end(&mut self, id: StreamId, what: u8, len: usize) {
        let end = self.end(id);
        let is_idle = end.is_open && !end.is_sending;
        let action = match what {
            2 | 3 if is_idle => {
                let data = (end.sent..end.sent + len).map(|offset| byte_at(end.key, offset)).collect();
                end.sent += len;
                end.is_sending = true;
                StreamAction::Send { id, data }
            }
            4 if is_idle => StreamAction::Finish { id },
            5 => StreamAction::Abort { id },
            _ => return,
        };
        end.is_gone = what >= 4;
        self.act(id, action);
    }

    fn act(&mut self, id: StreamId, action: StreamAction) {
        let Host { segments, timers } = &mut self.hosts[self.ends[&id].host];
        segments.act(self.now, timers, action);
    }

    fn elapse(&mut self, time: Duration) {
        self.now += time;
        for Host { segments, timers } in &mut self.hosts {
            while let Some(Timer::Segments(id)) = timers.pop_due(self.now) {
                segments.on_timeout(id);
            }
        }
    }

    /// Puts all that the hosts have to send on its way.
    fn transmit(&mut self) {
        for (index, Host { segments, timers }) in self.hosts.iter_mut().enumerate() {
            let mut bytes = Vec::new();
            while let Some(destination) = segments.poll_transmit(self.now, timers, |_| Duration::ZERO, &mut bytes) {
                assert!(Segment::read(&bytes).is_ok());
                match ADDRESSES.iter().position(|address| *address == destination) {
                    Some(to) => self.under_way.push(Datagram { from: ADDRESSES[index], to, bytes: bytes.clone() }),
                    None if self.is_tampered => {}
                    None => {
                        let credit = self.outsiders_credit.checked_sub(bytes.len());
                        self.outsiders_credit = credit.expect("an outsider gets no more bytes than it has sent");
                    }
                }
            }
            assert!(timers.next().is_none_or(|due| due > self.now), "the node would never sleep");
            segments.check(timers, |id| !self.ends[&id].is_gone);
        }
    }

    fn deliver_all(&mut self) {
        for datagram in core::mem::take(&mut self.under_way) {
            self.deliver(datagram);
        }
    }

    fn deliver(&mut self, datagram: Datagram) {
        let Datagram { from, to, ref bytes } = datagram;
        if from == OUTSIDER {
            self.outsiders_credit += bytes.len();
        }
        let Ok(segment) = Segment::read(bytes) else { return };
        let mut again = Vec::new();
        segment.write(&mut again);
        assert_eq!(again, *bytes);

        let Self { now, hosts, last_id, ends, is_tampered, .. } = self;
        let Host { segments, timers } = &mut hosts[to];
        segments.accept(*now, from, &segment, || {
            // With its own token, the outsider is a dialler like any other. The input can have that only by chance.
            *is_tampered |= from == OUTSIDER && ends.values().all(|end| end.key != Some(segment.key.other_end()));
            assert!(*is_tampered || from != OUTSIDER, "a copy from another source has opened a stream");
            assert!(*is_tampered || ends.values().all(|end| end.key != Some(segment.key)), "accepted twice");
            *last_id += 1;
            let end = StreamEnd { host: to, key: Some(segment.key), is_open: true, ..StreamEnd::default() };
            ends.insert(StreamId(*last_id), end);
            Some(StreamId(*last_id))
        });
        if let Some(progress) = segments.receive(*now, timers, from, &segment) {
            self.note(&progress);
        }
        if from != OUTSIDER {
            self.arrived.truncate(ARRIVED_MAX - 1);
            self.arrived.insert(0, datagram);
        }
    }

    fn note(&mut self, progress: &Progress) {
        let Progress { id, is_opened, is_sent, ref data, end: ended, .. } = *progress;
        let end = self.end(id);
        assert!(!end.is_gone && end.is_open != is_opened && (end.is_sending || !is_sent), "{progress:?}");
        let offset = end.received;
        end.is_open = true;
        end.is_sending &= !is_sent;
        end.received += data.len();
        end.is_gone = ended == Some(End::Reset);
        if self.is_tampered {
            return;
        }

        let end = &self.ends[&id];
        let (other_key, other) = (end.key.map(Key::other_end), self.other_end(end));
        let (they_sent, they_received) = other.map_or((0, 0), |other| (other.sent, other.received));
        assert!(
            data.iter().copied().eq((offset..end.received).map(|offset| byte_at(other_key, offset))),
            "other bytes"
        );
        assert!(end.received <= they_sent, "more bytes than were sent");
        assert!(!is_sent || they_received == end.sent, "sent, but not received");
        assert!(ended != Some(End::Finished) || end.received == they_sent, "finished, but bytes are missing");
    }

    /// Lets the network be good, and checks that each stream then delivers its bytes or fails.
    fn recover(&mut self) {
        for _ in 0..ROUNDS_MAX {
            if self.under_way.is_empty() {
                let Some(due) = self.hosts.iter().filter_map(|host| host.timers.next()).min() else { break };
                self.elapse(due - self.now);
            }
            self.deliver_all();
            self.transmit();
        }
        let is_settled = |end: &StreamEnd| end.is_gone || (end.is_open && !end.is_sending);
        assert!(self.is_tampered || self.ends.values().all(is_settled), "a stream hangs");
    }

    fn end(&mut self, id: StreamId) -> &mut StreamEnd {
        self.ends.get_mut(&id).expect("ends are never removed")
    }

    fn other_end(&self, end: &StreamEnd) -> Option<&StreamEnd> {
        self.ends.values().find(|other| other.key == end.key.map(Key::other_end))
    }
}

/// The byte that the end with this key sends at this offset. It also differs between segments that are swapped.
fn byte_at(key: Option<Key>, offset: usize) -> u8 {
    (key.map_or(0, |key| key.0 as usize % 251) + offset + offset / 256 * 7) as u8
}

const fn address(host: u8) -> SocketAddr {
    SocketAddr::new(core::net::IpAddr::V4(core::net::Ipv4Addr::new(10, 0, 0, host)), 7946)
}

const ADDRESSES: [SocketAddr; 2] = [address(1), address(2)];
const OUTSIDER: SocketAddr = address(9);
const STEPS_MAX: usize = 128;
/// How many of the latest datagrams can arrive again.
const ARRIVED_MAX: usize = 16;
/// Enough for the longest message with the smallest window, after the longest backoff.
const ROUNDS_MAX: usize = 400;
