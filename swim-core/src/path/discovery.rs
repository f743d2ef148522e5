//! Finds out what passes one path. This is the path MTU discovery of RFC 8899, extended to streams and to addresses.
//!
//! A *path discovery* has *rounds*. In each, it sends a few *path probes*: pings that travel in a given way, and whose
//! acks come back in the same way. They are not the probes of the failure detector. An answer proves that this way
//! works. That a way does not work can only be assumed: soon for sending packets, where a mistake costs little, and
//! after many rounds for telling the operator.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::ids::{CommandId, MemberId};
use crate::path::{Carrier, Transport};
use crate::rate::Backoff;
use crate::time::Instant;

/// Which traffic gets through between this node and another member. See [`Node::check_path`](crate::Node::check_path).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PathReport {
    /// The length in bytes of the longest datagram that reached the member, or 0 if no datagram was answered. It is at
    /// most [`datagram_len_max`](crate::wire::Config::datagram_len_max).
    pub datagram_len: usize,
    /// Whether the member answered on a stream, which is usually a TCP connection. `None` if no stream was tried,
    /// because the member does not run the native protocol, or because
    /// [`stream_probes`](crate::swim::config::Config::stream_probes) is off.
    pub stream: Option<bool>,
    /// Whether this node's advertised address is unreachable.
    ///
    /// This is true if the member's datagrams reach the source address of this node's datagrams, but not the advertised
    /// address. If no datagrams get through, it is true if this node's neighbours cannot dial the advertised address.
    pub advertise_unreachable: bool,
    /// The member's transport. If it is [`Transport::Tcp`], no datagrams are expected to get through. A member that
    /// uses [`Transport::UdpOnly`] is reported as [`Transport::Udp`].
    pub transport: Transport,
}

/// A path probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathProbe {
    /// A datagram that is padded to this length, unless it is [`BASE_LEN`]. The ack goes to our advertised address.
    Datagram(usize),
    /// A short datagram, whose ack goes to the address from which it came.
    Source,
    /// A packet in a tunnel.
    Stream,
}

/// What is wrong with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Streams pass, but no datagrams.
    Blocked,
    /// Long datagrams do not pass.
    Narrow,
    /// Datagrams pass, but no streams.
    NoStreams,
    /// Nothing passes.
    Cut,
    /// Datagrams reach the address from which ours come, but not the one that we advertise.
    Advertise,
}

/// The discovery of one path, and what it has found so far.
#[derive(Debug)]
pub(crate) struct Discovery {
    /// Longer packets travel in a tunnel. May be [`NO_DATAGRAMS`] or [`UNLIMITED`].
    len_max: usize,
    /// The length of the datagram that has to pass for the discovery to end. 0 if we knew at its creation that either
    /// side has chosen to use none. If we learn that later, only `is_chosen` is set.
    wanted: usize,
    /// The length of the longest datagram that has passed since `since`. 0 if none has.
    passed: usize,
    /// Whether a stream has to pass for the discovery to end, and whether one has passed since `since`.
    wants_stream: bool,
    has_stream: bool,
    /// Since when probes in a tunnel have had no answer.
    pub(crate) stream_asked: Option<Instant>,
    /// Number of answers to [`PathProbe::Source`] since `since`.
    source_answers: u32,
    /// The number of the next round. It is set back whenever a longer datagram has passed.
    round: u32,
    /// Whether a round has begun.
    has_begun: bool,
    /// When the discovery was created or restarted, or when its silence was last excused.
    since: Instant,
    /// When the next round begins.
    pub(crate) due: Instant,
    /// The member at the address, once it has been looked up.
    pub(crate) member: Option<MemberId>,
    /// Whether we may open a tunnel to the member.
    pub(crate) may_tunnel: bool,
    /// Whether the member is configured to use no datagrams, so that their absence is no fault.
    pub(super) is_chosen: bool,
    /// The faults that have been reported. Each is reported only once.
    reported: Vec<Fault>,
    /// A datagram to send again if it turns out to have been too long.
    held: Option<Vec<u8>>,
    /// The commands that wait for the result.
    pub(crate) commands: Vec<CommandId>,
}

impl PathProbe {
    pub(crate) const fn carrier(self) -> Carrier {
        match self {
            Self::Datagram(_) | Self::Source => Carrier::Datagram,
            Self::Stream => Carrier::Stream,
        }
    }
}

impl Discovery {
    /// A discovery that begins `at` that time, of a path that is assumed to pass `len_max` bytes.
    pub(super) fn new(now: Instant, at: Instant, len_max: usize, full: usize, has_datagrams: bool) -> Self {
        let wanted = if matches!(len_max, NO_DATAGRAMS | UNLIMITED) { BASE_LEN } else { full };
        Self {
            len_max,
            wanted: if has_datagrams { wanted } else { 0 },
            passed: 0,
            wants_stream: !has_datagrams,
            has_stream: false,
            stream_asked: None,
            source_answers: 0,
            round: FIRST_ROUND,
            has_begun: false,
            since: now,
            due: at,
            member: None,
            may_tunnel: true,
            is_chosen: false,
            reported: Vec::new(),
            held: None,
            commands: Vec::new(),
        }
    }

    pub(crate) const fn len_max(&self) -> usize {
        self.len_max
    }

    /// Whether no datagram is expected to pass, so that all packets take a tunnel.
    pub(crate) const fn is_tunnelled(&self) -> bool {
        self.len_max == NO_DATAGRAMS
    }

    /// Handles a packet of `len` bytes that has stayed unanswered. If it should have passed, the path has changed.
    pub(super) fn doubt(&mut self, now: Instant, len: usize) {
        self.want(len);
        let should_pass = if len <= self.len_max { len <= self.passed } else { self.has_stream };
        if should_pass && now - self.since >= RESTART_AFTER {
            self.restart(now);
        }
    }

    /// Whether an ack for `len` bytes makes the discovery needless: it has changed nothing yet, and doubts only a
    /// datagram of at most that length.
    pub(super) fn is_needless(&self, len: usize) -> bool {
        let is_watched = self.wants_stream || self.held.is_some() || self.is_degraded();
        !is_watched && self.len_max == UNLIMITED && self.wanted <= len
    }

    /// Whether a datagram of `len` bytes should be checked. On a path without a limit, that is so until one as long has
    /// passed or a copy is held. On any other, it is so when the result is old, because the MTU may have fallen again.
    pub(super) fn is_open(&self, now: Instant, len: usize) -> bool {
        match self.len_max {
            UNLIMITED => self.passed < len && self.held.is_none(),
            _ => self.round > REPORT_ROUND && now - self.since >= NARROW_TRUSTED_FOR,
        }
    }

    /// Checks that a datagram of `len` bytes passes. If it turns out to be too long, its `copy` is sent in a tunnel.
    pub(super) fn check(&mut self, now: Instant, len: usize, copy: Option<Vec<u8>>) {
        if self.len_max != UNLIMITED && self.has_begun {
            self.restart(now);
        }
        self.want(len);
        self.held = copy;
        if !self.has_begun && self.wanted == len {
            self.round = CHECK_ROUND;
        }
    }

    /// Sends everything by stream, as the peer does, until a datagram has passed. The peer probes the path as well, and
    /// each of its probes that arrives starts a round here. So we skip the early, frequent rounds.
    pub(super) fn follow(&mut self, now: Instant) {
        self.restart(now);
        self.len_max = NO_DATAGRAMS;
        self.has_stream = true;
        self.round = RESULT_ROUND;
        self.due = now + INTERVAL_MAX;
    }

    /// Probes datagrams of full length and streams anew, for a `command` of the application. Returns false if too many
    /// commands are waiting.
    pub(crate) fn inspect(&mut self, now: Instant, full: usize, command: CommandId) -> bool {
        if self.commands.len() >= COMMANDS_MAX {
            return false;
        }
        if self.commands.is_empty() {
            self.restart(now);
            self.want(full);
            self.wants_stream = true;
        }
        self.commands.push(command);
        true
    }

    pub(super) fn on_dial_failed(&mut self, now: Instant) {
        if self.has_stream {
            self.restart(now);
        }
        self.wants_stream = true;
    }

    pub(super) fn on_answer(&mut self, now: Instant, probe: PathProbe, full: usize) {
        match probe {
            PathProbe::Datagram(len) if len > self.passed => {
                self.passed = len;
                self.len_max = if len >= full || self.is_tunnelled() { UNLIMITED } else { self.len_max.max(len) };
                self.round = FIRST_ROUND;
                self.due = now;
            }
            PathProbe::Datagram(_) => {}
            PathProbe::Source => self.source_answers += 1,
            PathProbe::Stream => {
                // The rounds in which nothing at all has passed say nothing about datagrams.
                if self.is_cut() && self.round > NO_WAY_ROUND && self.commands.is_empty() {
                    self.round = NARROW_ROUND;
                    self.due = now;
                }
                self.has_stream = true;
                self.stream_asked = None;
                if self.needs_tunnel() {
                    self.len_max = NO_DATAGRAMS;
                }
                if self.is_over() {
                    self.due = now;
                }
            }
        }
    }

    /// Whether everything that was in doubt has passed.
    pub(crate) const fn is_over(&self) -> bool {
        self.passed >= self.wanted && !self.lacks_stream()
    }

    /// Begins a round, and returns its probes. A probe is lost if it has no answer after the `timeout`, or after
    /// [`INTERVAL_MAX`]: a tunnel that has stalled under loss leaves an estimate of many seconds, and late answers
    /// count.
    pub(crate) fn next_round(
        &mut self,
        now: Instant,
        to: SocketAddr,
        full: usize,
        timeout: Duration,
    ) -> [Option<PathProbe>; 3] {
        // This comes first, because it may raise the length that the probes ask for.
        self.update_mtu(full);
        let delay = self.round_delay(timeout);
        let [first, second] = self.datagram_probes(to);
        let probes_stream = self.probes_stream();

        self.round = self.round.saturating_add(1);
        self.due = now + delay;
        self.has_begun = true;
        if probes_stream {
            self.stream_asked.get_or_insert(now);
        } else {
            self.stream_asked = None;
        }
        [first, second, probes_stream.then_some(PathProbe::Stream)]
    }

    /// Lowers `len_max` if the rounds so far suggest that long datagrams, or all, do not pass.
    const fn update_mtu(&mut self, full: usize) {
        if self.passes_only_short() && self.round >= NARROW_ROUND {
            self.len_max = self.passed;
            // The discovery of a narrow path goes on until a datagram of full length passes.
            self.wanted = full;
        } else if self.needs_tunnel() {
            self.len_max = NO_DATAGRAMS;
        }
    }

    /// The time from the round that begins now to the next.
    fn round_delay(&self, timeout: Duration) -> Duration {
        let is_blocked_by_choice = self.is_chosen && self.is_blocked();
        if is_blocked_by_choice && self.commands.is_empty() {
            INTERVAL_NARROW
        } else if self.round < REPORT_ROUND {
            let doublings = self.round.saturating_sub(LAST_FAST_ROUND);
            Backoff::doubling(timeout.min(INTERVAL_MAX), INTERVAL_MAX).pause(doublings)
        } else if self.passed == 0 {
            INTERVAL_SILENT
        } else if self.lacks_stream() {
            INTERVAL_NO_STREAMS
        } else {
            INTERVAL_NARROW
        }
    }

    /// The datagrams of the round that begins now.
    fn datagram_probes(&self, to: SocketAddr) -> [Option<PathProbe>; 2] {
        if self.passed >= self.wanted {
            [None, None]
        } else if self.passed > 0 {
            let plateau = next_plateau(to, self.passed).filter(|len| *len < self.wanted);
            [Some(PathProbe::Datagram(self.wanted)), plateau.map(PathProbe::Datagram)]
        } else if self.round == CHECK_ROUND {
            [Some(PathProbe::Datagram(self.wanted)), None]
        } else {
            [Some(PathProbe::Datagram(BASE_LEN)), Some(PathProbe::Source)]
        }
    }

    /// Whether the round that begins now sends a probe in a tunnel.
    const fn probes_stream(&self) -> bool {
        if self.has_stream || !self.may_tunnel {
            return false;
        }
        // If only our advertised address is at fault, a tunnel of ours would hide that from some members, but not from
        // all. So leave it to the peer to open one.
        let suspects_own_address = self.passed == 0 && self.source_answers > 0;
        let lacks_datagrams = self.round >= STREAM_ROUND && self.passed < self.wanted;
        self.wants_stream || (lacks_datagrams && !suspects_own_address)
    }

    /// If everything travels in a tunnel that works, and no command waits, puts off the next round and returns true.
    pub(crate) fn postpone(&mut self, now: Instant) -> bool {
        let may_wait = self.is_tunnelled() && self.has_stream && self.commands.is_empty();
        if may_wait {
            self.due = now + INTERVAL_MAX;
        }
        may_wait
    }

    /// The datagram that was kept, if it has turned out to be too long.
    pub(crate) fn take_too_long(&mut self) -> Option<Vec<u8>> {
        self.held.take_if(|held| held.len() > self.len_max)
    }

    /// Whether the peer answers, but a packet longer than [`len_max`](Self::len_max) can reach it in no way.
    pub(crate) const fn has_no_way(&self) -> bool {
        self.passed > 0 && !self.has_stream && self.round > NO_WAY_ROUND
    }

    /// Whether neither a datagram nor a stream is known to pass.
    pub(crate) const fn is_unknown(&self) -> bool {
        self.passed == 0 && !self.has_stream
    }

    /// Whether we can open streams to the peer, but its packets reach us in no way.
    pub(crate) const fn is_beyond_packets(&self) -> bool {
        let passes_only_plain_streams = self.passed == 0 && self.has_stream && !self.may_tunnel;
        passes_only_plain_streams || (self.is_advertise_unreachable() && !self.is_tunnelled())
    }

    /// Whether no datagram has passed, although enough were sent.
    pub(crate) const fn is_silent(&self) -> bool {
        self.passed == 0 && self.round > NO_WAY_ROUND
    }

    /// The next fault to report, if enough rounds have shown it. A peer that stays silent may have failed, so that is
    /// a fault of the path only after `cut_after`.
    pub(crate) fn take_fault(&mut self, now: Instant, cut_after: Duration, has_tcp: bool) -> Option<Fault> {
        let has_rounds = self.round > REPORT_ROUND;
        // Without TCP, streams are datagrams too, so only chance lets one kind pass and not the other.
        let compares_carriers = has_rounds && has_tcp;
        let faults = [
            (Fault::Advertise, has_rounds && self.is_advertise_unreachable()),
            (Fault::Blocked, compares_carriers && self.is_blocked() && !self.is_chosen && self.source_answers == 0),
            (Fault::Narrow, has_rounds && self.passes_only_short()),
            (Fault::NoStreams, compares_carriers && self.passed > 0 && self.has_tried_stream() && !self.has_stream),
            (Fault::Cut, has_rounds && self.is_cut() && now - self.since >= cut_after),
        ];
        let (fault, _) = faults.into_iter().find(|(fault, is_there)| *is_there && !self.reported.contains(fault))?;
        self.reported.push(fault);
        Some(fault)
    }

    /// Keeps the silence so far from counting towards [`Fault::Cut`], because it is not the fault of this path.
    pub(crate) fn excuse(&mut self, now: Instant) {
        if self.is_cut() {
            self.since = now;
        }
    }

    /// Whether a fault has been reported.
    pub(crate) fn is_degraded(&self) -> bool {
        !self.reported.is_empty()
    }

    /// Whether the commands have waited long enough.
    pub(crate) const fn has_result(&self) -> bool {
        self.round > RESULT_ROUND
    }

    pub(crate) fn report(&self) -> PathReport {
        PathReport {
            datagram_len: self.passed,
            stream: self.may_tunnel.then_some(self.has_stream),
            advertise_unreachable: self.is_advertise_unreachable(),
            transport: if self.is_chosen && self.passed == 0 { Transport::Tcp } else { Transport::Udp },
        }
    }

    const fn is_advertise_unreachable(&self) -> bool {
        self.passed == 0 && self.source_answers >= SOURCE_ANSWERS_MIN
    }

    const fn is_blocked(&self) -> bool {
        self.passes_only_streams() && !self.is_advertise_unreachable()
    }

    const fn needs_tunnel(&self) -> bool {
        self.passes_only_streams() && self.may_tunnel && self.round > STREAM_ROUND
    }

    const fn passes_only_short(&self) -> bool {
        self.passed > 0 && self.passed < self.wanted
    }

    const fn passes_only_streams(&self) -> bool {
        self.passed == 0 && self.wanted > 0 && self.has_stream
    }

    const fn is_cut(&self) -> bool {
        self.is_unknown() && self.source_answers == 0
    }

    const fn has_tried_stream(&self) -> bool {
        self.may_tunnel && (self.wants_stream || self.passed < self.wanted)
    }

    const fn lacks_stream(&self) -> bool {
        self.wants_stream && self.may_tunnel && !self.has_stream
    }

    /// Raises the length that has to pass, unless the discovery wants no datagram at all.
    fn want(&mut self, len: usize) {
        if self.wanted > 0 {
            self.wanted = self.wanted.max(len);
        }
    }

    /// Forgets what has passed, and begins the rounds anew. `len_max` stays until the rounds change it.
    fn restart(&mut self, now: Instant) {
        self.passed = 0;
        self.has_stream = false;
        self.source_answers = 0;
        self.round = FIRST_ROUND;
        self.since = now;
        self.due = now;
    }
}

/// The next length above `passed` at which networks commonly end.
fn next_plateau(to: SocketAddr, passed: usize) -> Option<usize> {
    let headers = if to.is_ipv4() { 20 + 8 } else { 40 + 8 };
    PLATEAUS.into_iter().map(|mtu| mtu - headers).find(|len| *len > passed)
}

/// The `len_max` of a good path.
pub(crate) const UNLIMITED: usize = usize::MAX;
/// The `len_max` of a path that passes no datagrams. Every packet is longer, and so takes a tunnel.
pub(crate) const NO_DATAGRAMS: usize = 0;
/// If any datagram passes, one of this length does: 576 bytes (RFC 791), less the longest IP header and that of UDP.
pub(crate) const BASE_LEN: usize = 508;
/// Lengths of IP packets.
const PLATEAUS: [usize; 4] = [1200, 1280, 1400, 1500];

/// This round probes only the wanted length. It is skipped unless the path is probably good.
const CHECK_ROUND: u32 = 0;
const FIRST_ROUND: u32 = 1;
/// From this round on, a stream is tried.
const STREAM_ROUND: u32 = 2;
/// From this round on, longer packets than have passed travel in a tunnel.
const NARROW_ROUND: u32 = 3;
/// After this round, the interval between rounds begins to double.
const LAST_FAST_ROUND: u32 = 3;
/// After this round, we stop waiting for a tunnel.
const NO_WAY_ROUND: u32 = 6;
/// After this round, the application gets the result of its check.
const RESULT_ROUND: u32 = 8;
/// After this round, a fault is reported, and the rounds become rare. With 30 % of random loss in each direction, all
/// rounds until then fail in one discovery of 10 000.
const REPORT_ROUND: u32 = 14;
/// Our advertised address counts as unreachable if no ack has reached it, while this many acks have reached the address
/// from which our datagrams come.
const SOURCE_ANSWERS_MIN: u32 = 4;

/// The longest interval between the rounds before [`REPORT_ROUND`], and the intervals after it.
const INTERVAL_MAX: Duration = Duration::from_secs(1);
const INTERVAL_SILENT: Duration = Duration::from_secs(8);
const INTERVAL_NO_STREAMS: Duration = Duration::from_secs(30);
const INTERVAL_NARROW: Duration = Duration::from_mins(2);
/// A long datagram restarts the discovery of a narrow path only if the discovery is at least this old.
const NARROW_TRUSTED_FOR: Duration = Duration::from_secs(40);
/// A lost packet restarts a discovery only if the discovery is at least this old.
const RESTART_AFTER: Duration = Duration::from_secs(1);
/// Maximum number of commands that wait for the same discovery.
const COMMANDS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::PathProbe::{Datagram, Source, Stream};
    use super::*;
    use crate::testing::address;

    const FULL: usize = 1400;

    /// A path that is in doubt for 1300 bytes. This `round` is next, and a datagram of `passed` bytes has passed.
    fn path(round: u32, passed: usize) -> Discovery {
        Discovery { round, passed, wanted: 1300, ..Discovery::new(Instant::ZERO, Instant::ZERO, UNLIMITED, FULL, true) }
    }

    #[test]
    fn what_a_round_concludes_and_sends() {
        let with_stream = |round, passed| Discovery { has_stream: true, ..path(round, passed) };
        let needs_stream = |round| Discovery { wants_stream: true, ..path(round, 1300) };
        let no_tunnel = |path| Discovery { may_tunnel: false, ..path };
        let chosen = |path| Discovery { is_chosen: true, ..path };
        let short = [Datagram(BASE_LEN), Source];
        let all = [Datagram(BASE_LEN), Source, Stream];
        #[rustfmt::skip]
        let table: [(Discovery, usize, u64, &[PathProbe]); 18] = [
            // the path; its new `len_max`, ms until the next round, the probes
            (path(0, 0),                                 UNLIMITED,    50,      &[Datagram(1300)]),
            (path(1, 0),                                 UNLIMITED,    50,      &short),
            (path(2, 0),                                 UNLIMITED,    50,      &all),
            (path(4, 0),                                 UNLIMITED,    100,     &all),
            (path(13, 0),                                UNLIMITED,    1000,    &all),
            (path(14, 0),                                UNLIMITED,    8000,    &all),
            (Discovery { source_answers: 1, ..path(2, 0) }, UNLIMITED,    50,      &short),
            (no_tunnel(path(2, 0)),                      UNLIMITED,    50,      &short),
            (with_stream(2, 0),                          UNLIMITED,    50,      &short),
            (with_stream(3, 0),                          NO_DATAGRAMS, 50,      &short),
            (no_tunnel(with_stream(3, 0)),               UNLIMITED,    50,      &short),
            (chosen(with_stream(3, 0)),                  NO_DATAGRAMS, 120_000, &short),
            (path(1, 508),                               UNLIMITED,    50,      &[Datagram(1300), Datagram(1172)]),
            (path(2, 1252),                              UNLIMITED,    50,      &[Datagram(1300), Stream]),
            (with_stream(3, 1252),                       1252,         50,      &[Datagram(FULL), Datagram(1372)]),
            (with_stream(14, 1252),                      1252,         120_000, &[Datagram(FULL), Datagram(1372)]),
            (needs_stream(1),                            UNLIMITED,    50,      &[Stream]),
            (needs_stream(14),                           UNLIMITED,    30_000,  &[Stream]),
        ];
        for (row, (mut path, len_max, millis, expected)) in table.into_iter().enumerate() {
            let probes = path.next_round(Instant::ZERO, address(2), FULL, Duration::from_millis(50));
            assert_eq!(Vec::from_iter(probes.into_iter().flatten()), expected, "row {row}");
            assert_eq!(path.len_max, len_max, "row {row}");
            assert_eq!(path.due - Instant::ZERO, Duration::from_millis(millis), "row {row}");
            assert_eq!(path.stream_asked.is_some(), expected.contains(&Stream), "row {row}");
        }
    }
}
