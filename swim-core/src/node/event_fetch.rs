//! Carries the requests for user events that we lack, and their answers (docs/protocol/repair.md 5). A few events
//! travel in a packet, many in a stream. One request runs at a time.

mod sources;

use alloc::vec::Vec;
use core::time::Duration;

use self::sources::SourcePicker;
pub(super) use self::sources::zone_fetchers;
use crate::ids::MemberId;
use crate::node::Core;
use crate::node::input::ExchangeError;
use crate::node::stream::request;
use crate::node::stream::role::Role;
use crate::path::discovery::Discovery;
use crate::rate::Backoff;
use crate::serf::user_event::logs::{FetchRequest, Micros};
use crate::time::Instant;
use crate::wire::message::StreamMessage;
use crate::wire::message::anti_entropy::{self, Set};
use crate::wire::serf::event_log::{ClockSample, REQUEST_LEN_MAX, WANTED_LEN_MAX};
use crate::wire::serf::kind;

#[derive(Debug)]
pub(super) struct EventFetch {
    running: Option<Running>,
    /// How long an answer on a stream may be, from our zone and from others. It doubles while answers come quickly.
    rooms: [usize; 2],
    /// Whether the last answer had no room for all that we wanted.
    was_cut_short: bool,
    /// The number of streams that have failed in a row, and when to try the next.
    failures: u32,
    next_stream: Instant,
    /// After a slow answer, the next request waits until then, to leave room for other traffic.
    backoff_until: Instant,
}

#[derive(Debug)]
struct Running {
    request: FetchRequest,
    is_remote: bool,
    since: Instant,
    /// The time that we knew our clock to have lost in pauses when we sent the request.
    lost_time: Micros,
    /// When we stop waiting for a packet. `None` for a stream, which has its own timer.
    until: Option<Instant>,
}

impl Default for EventFetch {
    fn default() -> Self {
        Self {
            running: None,
            rooms: [ROOM_INITIAL, ROOM_MIN],
            was_cut_short: false,
            failures: 0,
            next_stream: Instant::ZERO,
            backoff_until: Instant::ZERO,
        }
    }
}

impl Core {
    /// Handles [`Timer::EventLogs`](crate::timers::Timer::EventLogs).
    pub(super) fn on_event_logs_timer(&mut self, now: Instant) {
        self.serf.user_events.on_timer(now, self.swim.is_mute());
        self.fetch_events(now);
    }

    /// Sends the next request, if one is due.
    fn fetch_events(&mut self, now: Instant) {
        self.event_fetch.running.take_if(|running| running.until.is_some_and(|until| until <= now));
        let is_backing_off = now < self.event_fetch.backoff_until;
        if self.event_fetch.running.is_none()
            && !is_backing_off
            && let Some(request) = self.next_request(now)
        {
            self.send_fetch_request(now, request);
        }

        let until = match self.event_fetch.running.as_ref().and_then(|running| running.until) {
            None if is_backing_off => Some(self.event_fetch.backoff_until),
            until => until,
        };
        let (mut cx, _, serf) = self.parts(now);
        let (events, serf) = &mut serf.lend();
        events.end_round(&mut cx, serf, until);
    }

    fn next_request(&mut self, now: Instant) -> Option<FetchRequest> {
        // The request may have to fit into a packet, together with the range that marks it for a zone fetcher.
        let ranges_max = (self.room_for_step().saturating_sub(REQUEST_LEN_MAX) / WANTED_LEN_MAX).max(2) - 1;
        let (cx, swim, serf) = self.parts(now);
        let mut picker = SourcePicker::new(now, cx.roster, swim, serf.coordinates.as_ref(), cx.targets);
        serf.user_events.next_request(now, ranges_max, |source, except| picker.pick(source, except))
    }

    fn send_fetch_request(&mut self, now: Instant, request: FetchRequest) {
        let is_remote = self.is_in_remote_zone(request.member);
        let is_beyond_packets = self.paths.iter().any(Discovery::is_beyond_packets);
        let prefers_stream = self.event_fetch.was_cut_short || is_beyond_packets || request.count() > FEW;

        let until = if prefers_stream && now >= self.event_fetch.next_stream {
            self.request_events_on_stream(now, &request, is_remote);
            None
        } else {
            Some(self.request_events_in_packet(now, &request))
        };

        let lost_time = self.serf.user_events.lost_time();
        self.event_fetch.running = Some(Running { request, is_remote, since: now, lost_time, until });
    }

    fn request_events_on_stream(&mut self, now: Instant, request: &FetchRequest, is_remote: bool) {
        // An answer that is given up has taken its bandwidth in vain. So across a strained border, wait at least as
        // long as after two failures.
        let is_strained = self.swim.dissemination.borders().is_strained(now, self.zone_of(request.member));
        let timeout = STREAM_BACKOFF.pause(self.event_fetch.failures.max(if is_strained { 2 } else { 0 }));
        let deadline = now + timeout + self.swim.dissemination.rto().min(QUICK * 2) * 4;

        // The member judges the ages of its events when the request arrives, which may be as late as the deadline.
        let mut message = request::begin(kind::EVENTS_WANTED, &self.swim);
        let room = self.event_fetch.rooms[usize::from(is_remote)];
        self.serf.user_events.encode_request(deadline, request, room, &mut message);
        let peer = self.roster.address(request.member);
        let (mut cx, streams) = self.stream_parts(now);
        streams.start_request(&mut cx, peer, Role::Events, deadline, message);
    }

    /// Returns until when to wait for the answer.
    fn request_events_in_packet(&mut self, now: Instant, request: &FetchRequest) -> Instant {
        let rto = self.swim.dissemination.rto();
        let room = self.room_for_step().saturating_sub(self.paths.shortfall(now, self.roster.address(request.member)));
        let mut message = Vec::new();
        self.serf.user_events.encode_request(now, request, room, &mut message);
        self.send_step(request.member, Set::NO_LOGS, |out| anti_entropy::fetch(&message, out));
        now + self.swim.dissemination.settling_time_with(rto)
    }

    /// Answers the request in a packet from `member`.
    pub(super) fn answer_event_packet(&mut self, now: Instant, member: MemberId, request: &[u8]) {
        let mut answer = Vec::new();
        let room = self.room_for_step();
        if self.answer_request(now, request, room, &mut answer) {
            self.send_step(member, Set::NO_LOGS, |out| anti_entropy::found(&answer, out));
        } else {
            self.stats.messages_malformed += 1;
        }
    }

    /// The answer to a request on a stream, or `None` if the message is not such a request of our cluster.
    pub(super) fn answer_event_stream(&mut self, now: Instant, message: &[u8]) -> Option<Vec<u8>> {
        let (is_ours, request) = request::read(kind::EVENTS_WANTED, &self.swim, message)?;
        let mut answer = alloc::vec![kind::EVENTS_FOUND];
        if !is_ours || !self.answer_request(now, request, ROOM_MAX, &mut answer) {
            return None;
        }
        Some(answer)
    }

    fn answer_request(&mut self, now: Instant, request: &[u8], room: usize, out: &mut Vec<u8>) -> bool {
        let (mut cx, _, serf) = self.parts(now);
        let (events, serf) = &mut serf.lend();
        events.answer(&mut cx, serf, request, room, out)
    }

    /// Handles the answer in a packet from `member`. It may come after we have stopped waiting for it.
    pub(super) fn handle_event_packet(&mut self, now: Instant, member: MemberId, answer: &[u8]) {
        let running =
            self.event_fetch.running.take_if(|running| running.until.is_some() && running.request.member == member);
        self.take_answer(now, member, answer, running);
    }

    pub(super) fn handle_event_stream(
        &mut self,
        now: Instant,
        answer: &StreamMessage<'_>,
    ) -> Result<(), ExchangeError> {
        let answer = &request::answer(kind::EVENTS_FOUND, answer)?[1..];
        let fetch = &mut self.event_fetch;
        let Some(running @ Running { is_remote, since, .. }) = fetch.running.take() else { return Ok(()) };
        fetch.failures = 0;

        let room = &mut fetch.rooms[usize::from(is_remote)];
        let is_slow = now - since > QUICK + self.swim.dissemination.rto().min(QUICK * 2) * 2;
        if is_slow {
            *room = (*room / 2).max(ROOM_MIN);
            fetch.backoff_until = now + QUICK;
        } else if answer.len() > *room / 2 {
            *room = (*room * 2).min(ROOM_MAX);
        }

        self.take_answer(now, running.request.member, answer, Some(running));
        Ok(())
    }

    /// After a failed stream, requests go in packets for a while. But a first refused connection only shows that this
    /// member has stopped, so the events are requested again at once.
    pub(super) fn on_event_stream_failed(&mut self, now: Instant, is_refused: bool) {
        let fetch = &mut self.event_fetch;
        match fetch.running.take() {
            Some(running) if is_refused && fetch.failures == 0 => {
                self.serf.user_events.ask_again(now, &running.request)
            }
            _ => {
                fetch.next_stream = now + STREAM_BACKOFF.pause(fetch.failures);
                fetch.rooms = [ROOM_MIN; 2];
            }
        }
        fetch.failures = fetch.failures.saturating_add(1);
        self.fetch_events(now);
    }

    fn take_answer(&mut self, now: Instant, member: MemberId, answer: &[u8], running: Option<Running>) {
        let (mut cx, _, serf) = self.parts(now);
        let (events, serf) = &mut serf.lend();
        events.compare_clocks(&mut cx, member, ClockSample::from_answer(answer));

        // If we have learnt of a pause since the request, perhaps just now, its age limit was too low. The answer then
        // does not show what the member lacks.
        let request = running.filter(|running| running.lost_time == events.lost_time()).map(|running| running.request);
        let brought = events.handle_found_events(&mut cx, serf, member, answer, request.as_ref());

        self.event_fetch.was_cut_short = brought.is_cut_short;
        self.fetch_events(now);
    }
}

/// More events than this are requested on a stream.
const FEW: u64 = 32;
/// Limits of [`EventFetch::rooms`], in bytes. The longest event fits into the minimum.
const ROOM_MIN: usize = 10 << 10;
const ROOM_INITIAL: usize = 32 << 10;
const ROOM_MAX: usize = 1 << 20;
/// An answer on a stream is slow if it takes longer than this, in addition to some round trips. We then back off for as
/// long.
const QUICK: Duration = Duration::from_millis(250);
/// How long a stream may take, and how long we do without streams after it has failed.
const STREAM_BACKOFF: Backoff = Backoff::doubling(Duration::from_secs(1), Duration::from_secs(8));
