//! The public state machine, [`Node`]. Only this module uses all layers.
//!
//! [`Node`] takes received datagrams, input from streams and the application's commands, each with the current time. It
//! returns datagrams, stream actions, replies, events and the next deadline. Read this file first: every call that can
//! change what the node sends passes through `Node::enter` or `Node::enter_with`.
//!
//! - `config.rs` has the settings, and `input.rs` the inputs and outputs as data.
//! - `commands/` is what the application calls, `outputs.rs` what the driver takes, and `views.rs` read-only access.
//! - `datagram/` and `stream/` receive and send.
//! - `paths.rs` decides whether a packet travels as a datagram or in a stream.
//! - `anti_entropy.rs` finds and repairs the differences in what two members know.
//! - `catch_up.rs` finds out when a node that has joined has all members and values.
//! - `event_fetch.rs` fetches the user events that we lack.
//! - `clock.rs` accounts for the time that a machine has slept.
//! - `spread.rs` finds out when all members have our leave.
//! - `drain.rs` sends what is left before the node stops.
//! - `wire_change.rs` leaves Serf's wire format together with the cluster.
//! - `identity.rs` holds packets while the identity of two merged clusters spreads.
//! - `strays.rs` counts foreign packets, which come from other clusters.
//! - `trace.rs` records the inputs, and replays them.

mod anti_entropy;
mod catch_up;
mod clock;
mod commands;
pub mod config;
mod datagram;
mod drain;
mod event_fetch;
mod identity;
pub mod input;
mod outputs;
mod paths;
mod spread;
#[doc(hidden)]
pub mod standing;
mod strays;
mod stream;
#[cfg(test)]
mod tests;
pub mod trace;
mod views;
mod wire_change;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;

pub use self::views::Summary;
use crate::cx::{Cx, Packet, Via};
use crate::election::Elections;
use crate::ids::StreamId;
use crate::log::{Lines, emit};
use crate::node::catch_up::CatchUp;
use crate::node::commands::Commands;
use crate::node::config::{Config, ConfigError};
use crate::node::datagram::receive::DatagramReceiver;
use crate::node::datagram::report_limit::{self, Reported};
use crate::node::drain::Drain;
use crate::node::event_fetch::EventFetch;
use crate::node::identity::HeldPackets;
use crate::node::input::{CommandError, Input, StreamInput};
use crate::node::spread::Spread;
use crate::node::strays::Strays;
use crate::node::stream::Streams;
use crate::node::stream::dial::Dials;
use crate::node::stream::fetch::Fetches;
use crate::node::stream::negotiation::{FirstContact, WireChoice};
use crate::node::trace::recorder::Recorder;
use crate::node::trace::tap::{Content, Tap};
use crate::outbox::Outbox;
use crate::path::{Paths, Transport};
use crate::rate::RateLimit;
use crate::rng::{Rng, Stream};
use crate::roster::Roster;
use crate::serf::Serf;
use crate::serf::event::Event;
use crate::stats::Stats;
use crate::swim::dissemination::queue::Notify;
use crate::swim::{Introduction, Swim};
use crate::time::Instant;
use crate::timers::{Timer, Timers};
use crate::tunnel::Tunnels;
use crate::versions::VersionRange;
use crate::wire;
use crate::wire::codec::Codec;
use crate::wire::envelope::{DatagramError, Envelope};

/// One member of a cluster, as a pure state machine.
///
/// # What a driver has to do
///
/// - **Sockets.** Listen for both UDP and TCP at the [advertised address](Config::advertise). Pass each datagram to
///   [`handle_datagram`](Self::handle_datagram), each accepted connection to [`accept_stream`](Self::accept_stream),
///   and all that happens on a connection to [`handle_stream`](Self::handle_stream).
/// - **Without streams, a node never joins.** A [`join`](Self::join) exchanges the full state over a stream, which is a
///   TCP connection. So carry out every [`StreamAction`](crate::StreamAction), and report its result.
/// - **Time.** Pass the time of a clock that never goes back. If it can pause, as in a suspend, also call
///   [`note_time_of_day`](Self::note_time_of_day) whenever you wake up.
/// - **Outputs.** After any call, take all that [`poll_transmit`](Self::poll_transmit),
///   [`poll_stream`](Self::poll_stream), [`poll_reply`](Self::poll_reply), [`poll_event`](Self::poll_event) and
///   [`poll_record`](Self::poll_record) have. Then wait for input, or until [`poll_timeout`](Self::poll_timeout). Only
///   events and records may be left for later: too many events are dropped and counted, and too many records become one
///   request to rewrite the snapshot. If seeds are host names, also call [`poll_resolve`](Self::poll_resolve).
/// - **Elections.** If you call [`elect`](Self::elect), also call [`poll_elections`](Self::poll_elections) before you
///   send any output. If it returns true, read each [`leadership`](Self::leadership) again. No event reports a change.
/// - **Input comes before timers.** Pass what has arrived before you call [`handle_timeout`](Self::handle_timeout).
///   After a stall, the ack that saves a member may be waiting in the socket.
/// - **Never block the loop.** The node also dials members that do not answer, and a blocking `connect` to such a host
///   can take minutes. Meanwhile the node answers no probes, so the others declare this healthy member failed. Connect,
///   write and resolve names without blocking, or on other threads. The node may abort a stream before it is open.
/// - **Dial from the advertised address** if the host has it. A peer takes a connection from another address for that
///   of a proxy, and learns nothing from its end. Also apply [`segment_len_max`](Self::segment_len_max).
/// - **Report a refused dial** as [`StreamFailure::Refused`](crate::StreamFailure::Refused), and no other error.
/// - **Tell an orderly close from a reset.** A read of 0 bytes is [`StreamInput::Finished`], and a reset is
///   [`StreamFailure::Reset`](crate::StreamFailure::Reset). A closed connection and a refusing port together are how
///   the node [knows of a crash](crate::swim::config::Config::crash_detection) without waiting for the stall tolerance.
/// - **Streams are long-lived.** Some stay open and idle for as long as the node runs. Keep reading each, also while a
///   write waits, and set no time limit of your own: the node ends them.
/// - **Leave, then drain.** To stop, call [`leave`](Self::leave), and go on driving the node until its
///   [`life`](Self::life) is [`Left`](crate::Life::Left). Then call [`drain`](Self::drain), and drive it until
///   [`is_drained`](Self::is_drained) or a deadline of your own. `drain` without `leave` ends as a failure: the others
///   declare the member failed after the stall tolerance, unless it is back by then. With neither, they see a crash.
/// - **Stop without `leave` after [`Event::NameLost`].** The name belongs to another member then.
///
/// The example `bare`, which the [documentation of the crate](crate#a-whole-driver) shows, is such a driver.
///
/// # Determinism
///
/// Two nodes with the same configuration and random seed that get the same calls at the same times produce the same
/// outputs, byte for byte.
///
/// See [`Node::join`] for an example. In the examples of the methods, hidden code delivers what `a` and `b` send to
/// each other.
///
/// `Debug` shows the node's name, address and state, but no secrets such as queued messages or the random numbers for
/// nonces.
pub struct Node {
    config: Config,
    envelope: Envelope,
    core: Core,
    recorder: Option<Box<Recorder>>,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { config, .. } = self;
        f.debug_struct("Node")
            .field("name", &config.name)
            .field("advertise", &config.advertise)
            .field("keys", &self.keyring().keys().collect::<Vec<_>>())
            .field("life", &self.life())
            .field("summary", &self.summary())
            .finish_non_exhaustive()
    }
}

/// All parts of a node except the envelope, which encrypts, compresses and checks packets. The core and the envelope
/// are separate because received messages borrow from the envelope while the core handles them.
struct Core {
    swim: Swim,
    serf: Serf,
    elections: Elections,
    streams: Streams,
    tunnels: Tunnels,
    dials: Dials,
    fetches: Fetches,
    event_fetch: EventFetch,
    commands: Commands,
    catch_up: CatchUp,
    drain: Drain,
    spread: Spread,
    /// Whether our wire format can still change. With `adopt_wire`, we take over the format of the first member that we
    /// meet.
    wire_choice: WireChoice,
    first_contact: Option<FirstContact>,
    /// Limits the answers to datagrams in the wire format that the cluster has left.
    reminders: RateLimit<64>,
    /// Whether we have a label that is not empty, and can talk only to nodes that have the same.
    has_label: bool,
    strays: Strays,
    held: HeldPackets,
    rejected: Reported,
    refused: Reported,
    timers: Timers,
    outbox: Outbox,
    paths: Paths,
    stats: Stats,
    roster: Roster,
    lines: Lines,
    targets: Rng,
    jitter: Rng,
    datagram_nonces: Rng,
    stream_nonces: Rng,
    /// Scratch space for the payload of acks.
    ack_payload: Vec<u8>,
    packet: Packet,
    tap: Tap,
    /// The time of the last input, for views that are given no time.
    last_input: Instant,
}

impl Node {
    /// Creates a node that knows no other members.
    ///
    /// The seed determines all random choices, and tells this process from others with the same name. Take it from the
    /// operating system's random number generator. Use fixed seeds only for tests and replays.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Config::validate`].
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Config, Instant, Node};
    ///
    /// let config = Config::lan("web-1", "10.0.0.7:7946".parse()?);
    /// # let from_the_operating_system = || [7; 32];
    /// let node = Node::new(config, from_the_operating_system(), Instant::ZERO)?;
    /// assert_eq!(*node.local().name(), "web-1");
    /// assert_eq!(node.members().count(), 1);
    ///
    /// let nameless = Config::lan("", "10.0.0.7:7946".parse()?);
    /// assert!(Node::new(nameless, [8; 32], Instant::ZERO).is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn new(config: Config, seed: [u8; 32], now: Instant) -> Result<Self, ConfigError> {
        config.validate()?;
        let mut envelope = Envelope::new(config.wire.clone()).map_err(ConfigError::Wire)?;
        let wire::Config { codec, verify_incoming, verify_outgoing, ref keyring, .. } = config.wire;
        if !keyring.is_empty() && (!verify_incoming || !verify_outgoing) {
            emit!(
                WARN,
                "encryption_not_enforced",
                incoming = if verify_incoming { "sealed" } else { "sealed or plain" },
                outgoing = if verify_outgoing { "sealed" } else { "plain" },
            );
        }

        let mut hashing = Rng::new(seed, Stream::Hashing);
        let mut timers = Timers::new(hashing.next_u64());
        let mut outbox = Outbox::default();
        let mut stats = Stats::default();
        let mut roster = Roster::new(hashing.next_u64());
        let mut lines = Lines::default();
        let mut targets = Rng::new(seed, Stream::Targets);
        let mut jitter = Rng::new(seed, Stream::Jitter);
        let mut packet = Packet::default();
        let has_probes = !config.swim.probe_interval.is_zero();
        let mut paths = Paths::new(config.transport, config.wire.datagram_len_max, has_probes);
        let mut cx = Cx {
            now,
            targets: &mut targets,
            jitter: &mut jitter,
            timers: &mut timers,
            outbox: &mut outbox,
            paths: &mut paths,
            stats: &mut stats,
            roster: &mut roster,
            lines: &mut lines,
            packet: &mut packet,
        };

        let adopts_wire = config.adopt_wire && config.transport == Transport::Udp;
        let (low, high) = config::SERF_PROTOCOLS;
        let mut identity = Rng::new(seed, Stream::Identity);
        let cluster_id = identity.next_u64();
        let introduction = Introduction {
            name: config.name.as_bytes(),
            advertise: config.advertise,
            meta: config.tags.encode_with(config.serf.protocol, config.zone.as_deref()),
            application: VersionRange { min: low, max: high, current: config.serf.protocol },
            process: identity.next_u64() as u32,
            adopts_wire,
            has_values: !config.values.is_empty(),
        };
        let mut swim = Swim::new(
            &mut cx,
            config.swim.clone(),
            codec,
            config.admission,
            introduction,
            hashing.next_u64(),
            cluster_id,
        );
        let mut serf = Serf::new(&mut cx, config.serf.clone(), codec, config.tags.clone(), &swim, seed);
        serf.start_with_values(cx.roster, &config.values);
        fit(&mut envelope, &mut swim, &mut serf);

        let mut core = Core {
            swim,
            serf,
            elections: Elections::new(seed),
            streams: Streams::new(config.streams_max, config.stream_bytes_max, config.swim.stream_timeout),
            tunnels: Tunnels::new(config.swim.stream_timeout, config.swim.probe_interval),
            dials: Dials::default(),
            fetches: Fetches::default(),
            event_fetch: EventFetch::default(),
            commands: Commands::default(),
            catch_up: CatchUp::default(),
            drain: Drain::default(),
            spread: Spread::Sent(now),
            wire_choice: if adopts_wire { WireChoice::Open } else { WireChoice::Settled },
            first_contact: None,
            reminders: RateLimit::default(),
            has_label: config.wire.label.header_len() > 0 && config.wire.second_label.is_none(),
            strays: Strays::default(),
            held: HeldPackets::default(),
            last_input: now,
            rejected: Reported::new(report_limit::REJECTED_MAX),
            refused: Reported::new(report_limit::REFUSED_MAX),
            timers,
            outbox,
            paths,
            stats,
            roster,
            lines,
            targets,
            jitter,
            datagram_nonces: Rng::new(seed, Stream::PacketNonces),
            stream_nonces: Rng::new(seed, Stream::FrameNonces),
            ack_payload: Vec::new(),
            packet,
            tap: None,
        };
        core.settle(now);
        let mut node = Self { config, envelope, core, recorder: None };
        node.review_consent();
        Ok(node)
    }

    /// Processes a received datagram. The datagram is decrypted in place, so do not use the contents of the buffer
    /// afterwards.
    ///
    /// # Errors
    ///
    /// Returns an error if the whole datagram is dropped. The node then only counts the datagram, so the caller can
    /// ignore the error. If the cause may be a configuration mismatch, the sender's address is also reported as
    /// [`Event::Rejected`]. A bad message in a good datagram is not an error: it is counted, and the other messages are
    /// processed.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::DatagramError;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    /// # let (mut buf, from, socket) = (Vec::new(), a.local().address(), "127.0.0.1:80".parse()?);
    ///
    /// a.ping(now, b"b");
    /// while a.poll_transmit(now, &mut buf).is_some() {
    ///     // Over the network, and on the other node:
    ///     b.handle_datagram(now, from, &mut buf)?;
    /// }
    /// # assert!(b.poll_transmit(now, &mut buf).is_some_and(|transmit| transmit.destination == from));
    /// let stray = b.handle_datagram(now, socket, &mut b"GET / HTTP/1.1".to_vec());
    /// assert_eq!(stray, Err(DatagramError::Garbage));
    /// assert_eq!(b.stats().datagrams_malformed, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn handle_datagram(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &mut [u8],
    ) -> Result<(), DatagramError> {
        let record =
            |recorder: &mut Recorder, datagram: &&mut [u8]| recorder.input(now, &Input::Datagram { from, datagram });
        self.enter_with(now, datagram, record, |node, datagram| {
            node.core.stats.datagrams_received += 1;
            node.core.stats.bytes_received += datagram.len() as u64;
            let sender = node.core.paths.on_datagram(now, from);
            let via = if sender == from { Via::Datagram } else { Via::OtherSource(from) };
            node.receive(now, sender, via, datagram)
        })
    }

    /// Handles a packet from the node that answers at `from`.
    #[inline]
    fn receive(&mut self, now: Instant, from: SocketAddr, via: Via, packet: &mut [u8]) -> Result<(), DatagramError> {
        let Self { envelope, core, config, .. } = self;
        let codec = config.wire.codec;
        core.packet = Packet { from: Some(from), via, ..Packet::default() };
        core.tap(false, from, || match via {
            Via::Datagram | Via::OtherSource(_) => Content::Datagram(packet.to_vec()),
            Via::Tunnel { .. } => Content::Tunnelled(packet.to_vec()),
        });

        let refused = core.stats.refusals();
        let arrival = core.lines.journal.as_ref().map(|journal| journal.arrival(packet));
        let opened = envelope.open_for(packet, &mut DatagramReceiver::new(core, codec, now, from));
        if let Some(journal) = &mut core.lines.journal
            && let Some(arrival) = arrival
        {
            journal.received(codec, (from, matches!(via, Via::Tunnel { .. })), arrival, opened.err());
        }

        core.stats.datagrams_unsealed = envelope.unsealed();
        core.take_in_handed_off(codec, now);
        if let Err(error) = opened {
            core.reject(now, from, error);
        }
        core.log_refused(now, from, refused);
        opened
    }

    /// Simulates a busy node of HashiCorp's memberlist. In memberlist, the worker that handles messages about members
    /// has to wait while the packet reader works through a backlog. Call this method with `waits` set to true when the
    /// backlog begins, and with false when it ends. The node then handles the messages that have queued up. At most
    /// 1024 alive messages and 1024 other messages can queue up; further ones are lost.
    ///
    /// This is only for measurements, and has no effect unless
    /// [`Baseline::newest_first_handoff`](crate::swim::config::Baseline::newest_first_handoff) is set.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let now = swim_core::Instant::ZERO;
    /// # let mut node = node(config("a", 7946), now);
    /// # let backlog: [(std::net::SocketAddr, Vec<u8>); 0] = [];
    /// node.hold_handed_off(now, true);
    /// for (from, mut datagram) in backlog {
    ///     node.handle_datagram(now, from, &mut datagram)?;
    /// }
    /// node.hold_handed_off(now, false);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn hold_handed_off(&mut self, now: Instant, waits: bool) {
        let codec = self.config.wire.codec;
        let input = || Input::HoldHandedOff { waits };
        self.enter(now, input, |core| {
            if let Some(handoff) = &mut core.swim.handoff {
                handoff.waits = waits;
            }
            core.take_in_handed_off(codec, now);
        });
    }

    /// Handles all timers that are due. If none is due, the call is cheap.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let now = swim_core::Instant::ZERO;
    /// # let mut node = node(config("a", 7946), now);
    /// let due = node.poll_timeout().expect("a member always probes");
    /// node.handle_timeout(now); // too early: nothing happens
    /// assert_eq!(node.poll_timeout(), Some(due));
    /// node.handle_timeout(due);
    /// assert!(node.poll_timeout() > Some(due));
    /// ```
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        let record = |recorder: &mut Recorder, (): &()| recorder.input(now, &Input::Timeout);
        self.enter_with(now, (), record, |node, ()| {
            while let Some(timer) = node.core.timers.pop_due(now) {
                let core = &mut node.core;
                let (mut cx, swim, serf) = core.parts(now);
                let cx = &mut cx;
                match timer {
                    Timer::ProbeDirect | Timer::ProbeEnd | Timer::ProbeRetry => swim.on_probe_timeout(cx, timer),
                    Timer::Relay(seq) => swim.on_relay_timeout(cx, seq),
                    Timer::Ping(seq) => swim.on_ping_timeout(cx, seq),
                    Timer::Suspicion(member) => swim.on_suspicion_timeout(cx, member),
                    Timer::Stream(id) => core.stream_timed_out(now, id),
                    Timer::Query(ltime, id) => serf.on_query_timeout(cx, swim, ltime, id),
                    Timer::PendingQuery(id) => serf.on_pending_query_timeout(id),
                    Timer::Response(ltime, id, is_answer) => serf.on_response_due(cx, swim, (ltime, id, is_answer)),
                    Timer::Leave => core.continue_leave(now),
                    Timer::Update => core.commands.end_updates(Err(CommandError::TimedOut)),
                    Timer::Spread => core.check_spread(now),
                    Timer::Prune(member) => serf.on_prune(cx, swim, member),
                    Timer::Reap => serf.on_reap(cx, swim),
                    Timer::Reconnect => serf.on_reconnect(cx, swim),
                    Timer::Heal => serf.healer.on_tick(cx, &serf.records, swim.active() == 0),
                    Timer::QueueCheck => serf.on_queue_check(cx),
                    Timer::FlushMembers => serf.flush_members(cx),
                    Timer::FlushUserEvents => serf.flush_user_events(cx),
                    Timer::Snapshot => serf.follow_clock(cx),
                    Timer::TreeFlush(_) | Timer::Pace => {
                        if let Some(reliable) = swim.dissemination.reliable() {
                            reliable.on_timer(cx, timer);
                        }
                    }
                    Timer::Batch => swim.send_batch(cx),
                    Timer::Paths => core.discover_paths(now),
                    Timer::RetryPeer => swim.on_retry_peer(cx),
                    Timer::Congestion => {
                        swim.on_review(cx, serf.config().event_retention, serf.config().event_retention_bytes)
                    }
                    Timer::Retransmit(number) => swim.on_retransmit(cx, number),
                    Timer::Compare => core.start_comparison(now),
                    Timer::Bootstrap => core.bootstrap_round(now),
                    Timer::ValuesFetch => core.fetch_values(now),
                    Timer::ValuesExpire => serf.on_values_expired(cx, swim),
                    Timer::EventLogs => core.on_event_logs_timer(now),
                    Timer::Elections => {
                        let (mut cx, layers, elections) = core.election_parts(now);
                        elections.on_timeout(&mut cx, layers);
                    }
                    Timer::Dial => core.dial_again(now),
                    Timer::Budget => node.on_budget_timer(now),
                    Timer::ProbeTick => {
                        swim.on_probe_tick(cx);
                        serf.seek_return(cx, swim);
                        serf.expire_events(cx);
                        if serf.has_broadcasts() {
                            swim.arm_gossip(cx); // They may have been queued while we knew no member.
                        }
                        core.keep_watch(now);
                        core.look_for_stalls(now);
                        core.look_at_probed();
                    }
                    Timer::PushPullTick => swim.on_push_pull_tick(cx),
                    Timer::GossipTick => swim.on_gossip_tick(cx, serf.has_broadcasts()),
                }
                node.core.settle(now);
            }
            node.core.settle_strays(now);
            node.core.lines.tell_held_back(now);
        });
    }

    /// Accepts a stream that a peer has opened. Returns the stream's id, which [`handle_stream`](Self::handle_stream)
    /// needs. If `streams_max` accepted streams are already open, the node aborts the one that least deserves its
    /// place. If all deserve it, returns `None`; close the new stream then.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let now = swim_core::Instant::ZERO;
    /// # let (first, second) = ("127.0.0.1:5001".parse()?, "127.0.0.1:5002".parse()?);
    /// let mut config = config("a", 7946);
    /// config.streams_max = 1;
    /// let mut node = node(config, now);
    /// assert!(node.accept_stream(now, first).is_some());
    /// assert_eq!(node.accept_stream(now, second), None);
    /// assert_eq!(node.stats().streams_over_limit, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn accept_stream(&mut self, now: Instant, from: SocketAddr) -> Option<StreamId> {
        self.enter(now, || Input::AcceptStream { from }, |core| core.accept_stream(now, from))
    }

    /// Handles what the driver reports about a stream, such as received data. Input for a stream that the node has
    /// finished or aborted is ignored.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let now = swim_core::Instant::ZERO;
    /// # let (mut node, seed) = (node(config("a", 7946), now), "127.0.0.1:7947".parse()?);
    /// use swim_core::{ExchangeError, Reply, StreamAction, StreamFailure, StreamInput};
    ///
    /// let command = node.join(now, &[seed], false);
    /// let Some(StreamAction::Open { id, .. }) = node.poll_stream() else { panic!("nobody is dialled") };
    /// // The driver could not connect.
    /// node.handle_stream(now, id, StreamInput::Failed(StreamFailure::Refused));
    /// let error = ExchangeError::Stream(StreamFailure::Refused);
    /// assert_eq!(node.poll_reply(), Some((command, Reply::SeedFailed(seed, error))));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn handle_stream(&mut self, now: Instant, id: StreamId, input: StreamInput<'_>) {
        let record =
            |recorder: &mut Recorder, &input: &StreamInput<'_>| recorder.input(now, &Input::Stream { id, input });
        self.enter_with(now, input, record, |node, input| {
            node.core.tap_end(id, input);
            node.handle_any_stream(now, id, input);
        });
    }

    /// The entry point for every call that can change what the node sends. Records the input if there is a recorder,
    /// runs `act`, and lets the SWIM and Serf layers handle the resulting changes.
    fn enter<'i, T>(&mut self, now: Instant, input: impl FnOnce() -> Input<'i>, act: impl FnOnce(&mut Core) -> T) -> T {
        self.enter_with(now, (), |recorder, ()| recorder.input(now, &input()), |node, ()| act(&mut node.core))
    }

    /// Like [`enter`](Self::enter), but for calls that need more of the node than its core, or that modify their input.
    /// The input is recorded before the call can modify it.
    fn enter_with<A, T>(
        &mut self,
        now: Instant,
        given: A,
        record: impl FnOnce(&mut Recorder, &A),
        act: impl FnOnce(&mut Self, A) -> T,
    ) -> T {
        if let Some(mut recorder) = self.recorder.take() {
            recorder.follow(self);
            record(&mut recorder, &given);
            self.recorder = Some(recorder);
        }
        self.core.last_input = now;
        trace::journal::write::advance(&mut self.core, now);

        if self.core.swim.has_slept(now) {
            let (mut cx, swim, _) = self.core.parts(now);
            swim.wake_up(&mut cx, now);
        }

        let result = act(self, given);
        self.settle(now);
        result
    }

    /// Lets the SWIM and Serf layers handle all pending changes. Only then carries out the key changes that members
    /// have requested, because keys must not change while a datagram is being read.
    fn settle(&mut self, now: Instant) {
        if let Some(identity) = self.core.serf.wire_change.due.take() {
            self.change_wire(now, identity, wire_change::NOTICES);
        }
        self.core.settle(now);

        while self.core.serf.has_key_tasks() {
            let Self { envelope, core, .. } = self;
            let (mut cx, swim, serf) = core.parts(now);
            // Without enforced encryption, requests to list or change keys are refused. With Serf's wire format, they
            // are accepted even then, because Serf agents also change keys while encryption is still being rolled out.
            let enforced = envelope.is_enforcing() || swim.codec() == Codec::Serf;
            serf.run_key_tasks(&mut cx, swim, envelope.keyring_mut(), enforced);
            core.settle(now);
            self.review_consent();
        }
    }
}

/// The [`Cx`] of a core. A method would borrow all of the core, and not only the shared parts.
macro_rules! cx {
    ($core:ident, $now:ident) => {{
        let Core { timers, outbox, paths, stats, roster, lines, packet, targets, jitter, .. } = $core;
        Cx { now: $now, targets, jitter, timers, outbox, paths, stats, roster, lines, packet }
    }};
}

impl Core {
    /// Splits the core into the SWIM layer, the Serf layer, and the shared parts that the methods of both layers may
    /// use.
    fn parts(&mut self, now: Instant) -> (Cx<'_>, &mut Swim, &mut Serf) {
        (cx!(self, now), &mut self.swim, &mut self.serf)
    }

    fn tunnel_parts(&mut self, now: Instant) -> (Cx<'_>, &mut Swim, &mut Tunnels) {
        (cx!(self, now), &mut self.swim, &mut self.tunnels)
    }

    fn election_parts(&mut self, now: Instant) -> (Cx<'_>, (&Swim, &Serf), &mut Elections) {
        (cx!(self, now), (&self.swim, &self.serf), &mut self.elections)
    }

    /// Passes changes, requests and results between the layers until none are left.
    ///
    /// The order of the branches is their priority. Each turn does one piece of work from the first branch that has
    /// any, and then starts again at the top, because that work can cause more. So:
    ///
    /// - The Serf layer has handled all membership changes before any other branch runs. Replies, exchanges and
    ///   elections therefore see the same members in both layers.
    /// - The block at the end runs once, when nothing else is left. It records the final clocks for the snapshot, and
    ///   sends what the turns have queued for the tree, so that the messages for one peer share packets.
    /// - Another order would change the order of outputs and of random draws, and recorded traces could diverge.
    ///
    /// This runs after every input. Keep rare work in functions that are `#[inline(never)]` or `#[cold]`: if the
    /// compiler inlines it, every call pays for setting up its operands.
    fn settle(&mut self, now: Instant) {
        loop {
            let (mut cx, swim, serf) = self.parts(now);
            let cx = &mut cx;
            if let Some(change) = swim.poll_change() {
                serf.handle_change(cx, swim, change);
            } else if let Some(notify) = swim.dissemination.queue.poll_finished().or_else(|| serf.poll_finished()) {
                match notify {
                    Notify::Update(id) => self.commands.update_sent(id),
                    Notify::Leave | Notify::LeaveIntent => {
                        if serf.is_leave_waiting_for(notify) {
                            self.continue_leave(now);
                        }
                    }
                }
            } else if let Some(ping) = swim.pings.poll_outcome() {
                self.commands.ping_over(ping);
            } else if let Some(exchange) = swim.poll_exchange() {
                self.start_exchange(now, exchange);
            } else if let Some(peer) = serf.healer.poll_attempt() {
                self.start_heal(now, peer);
            } else if swim.has_address_results() {
                match swim.address_changes.poll_found() {
                    Some(found) => self.on_name_checked(now, found),
                    None => swim.readmit(cx),
                }
            } else if let Some((id, answer)) = serf.poll_answer() {
                self.commands.answered(id, answer);
            } else if let Some(input) = serf.election_inputs.pop_front() {
                let (mut cx, layers, elections) = self.election_parts(now);
                elections.handle(&mut cx, layers, input);
            } else if let Some(step) = serf.user_events.poll_fork() {
                serf.repair_fork(cx, swim, step);
            } else if serf.has_new_wants() {
                self.fetch_values(now);
            } else if !serf.resolve_conflict(cx, swim) {
                serf.follow_clock(cx);
                if let Some(reliable) = swim.dissemination.reliable() {
                    reliable.flush_ready(cx);
                }
                if self.paths.take_changed() {
                    self.arm_paths();
                }
                return;
            }
        }
    }

    /// Reports the sender of an unreadable datagram to the application, if the cause may be a configuration mismatch.
    /// Reports each sender at most once a minute. Returns whether it did.
    fn report_rejected(&mut self, now: Instant, from: SocketAddr, error: DatagramError) -> bool {
        if error == DatagramError::ForeignWire && self.is_changing_wire(from) {
            return false;
        }
        let is_due = report_limit::may_be_misconfiguration(error) && self.rejected.should_report(now, from.ip());
        if is_due {
            self.serf.report(&mut self.stats, || Event::Rejected { from, error });
        }
        is_due
    }
}

/// Tells both layers how many bytes of messages fit into a datagram in the wire format of `envelope`.
fn fit(envelope: &mut Envelope, swim: &mut Swim, serf: &mut Serf) {
    let room = envelope.begin(&mut Vec::new(), true).room();
    // Each Serf message is preceded by one byte for the message kind.
    serf.set_message_len_max(room.saturating_sub(1));
    if let Some(reliable) = swim.dissemination.reliable() {
        reliable.set_packet_len_max(room);
    }
}
