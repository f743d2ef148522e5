//! Carries the requests for user events that we lack, and their answers (docs/protocol/repair.md 5). A few events
//! travel in a packet, many in a stream. One request runs at a time.

mod sources;

use alloc::vec::Vec;
use core::time::Duration;

use self::sources::SourcePicker;
pub(super) use self::sources::zone_fetchers;
use crate::cx::Cx;
use crate::ids::MemberId;
use crate::node::anti_entropy::step::{room_for_step, send_step};
use crate::node::input::ExchangeError;
use crate::node::stream::env::Env;
use crate::node::stream::request;
use crate::node::stream::role::Role;
use crate::path::discovery::Discovery;
use crate::rate::Backoff;
use crate::serf::Serf;
use crate::serf::user_event::logs::{FetchRequest, Micros};
use crate::swim::Swim;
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

impl EventFetch {
    /// Handles [`Timer::EventLogs`](crate::timers::Timer::EventLogs).
    pub(super) fn on_timer(&mut self, env: &mut Env<'_>) {
        env.serf.user_events.on_timer(env.cx.now, env.swim.is_mute());
        self.fetch(env);
    }

    /// Sends the next request, if one is due.
    fn fetch(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now;
        self.running.take_if(|running| running.until.is_some_and(|until| until <= now));
        let is_backing_off = now < self.backoff_until;
        if self.running.is_none()
            && !is_backing_off
            && let Some(request) = next_request(env)
        {
            self.send(env, request);
        }

        let until = match self.running.as_ref().and_then(|running| running.until) {
            None if is_backing_off => Some(self.backoff_until),
            until => until,
        };
        let (events, serf) = &mut env.serf.lend();
        events.end_round(&mut env.cx, serf, until);
    }

    fn send(&mut self, env: &mut Env<'_>, request: FetchRequest) {
        let now = env.cx.now;
        let is_remote = env.swim.is_in_remote_zone(env.cx.roster, request.member);
        let is_beyond_packets = env.cx.paths.iter().any(Discovery::is_beyond_packets);
        let prefers_stream = self.was_cut_short || is_beyond_packets || request.count() > FEW;

        let until = if prefers_stream && now >= self.next_stream {
            self.send_on_stream(env, &request, is_remote);
            None
        } else {
            Some(send_in_packet(env, &request))
        };

        let lost_time = env.serf.user_events.lost_time();
        self.running = Some(Running { request, is_remote, since: now, lost_time, until });
    }

    fn send_on_stream(&self, env: &mut Env<'_>, request: &FetchRequest, is_remote: bool) {
        let Env { cx, swim, serf, streams } = env;
        // An answer that is given up has taken its bandwidth in vain. So across a strained border, wait at least as
        // long as after two failures.
        let is_strained = swim.dissemination.borders().is_strained(cx.now, swim.zone_of(cx.roster, request.member));
        let timeout = STREAM_BACKOFF.pause(self.failures.max(if is_strained { 2 } else { 0 }));
        let deadline = cx.now + timeout + swim.dissemination.rto().min(QUICK * 2) * 4;

        // The member judges the ages of its events when the request arrives, which may be as late as the deadline.
        let mut message = request::begin(kind::EVENTS_WANTED, swim);
        serf.user_events.encode_request(deadline, request, self.rooms[usize::from(is_remote)], &mut message);
        streams.start_request(cx, cx.roster.address(request.member), Role::Events, deadline, message);
    }

    /// Handles the answer in a packet from `member`. It may come after we have stopped waiting for it.
    pub(super) fn on_packet(&mut self, env: &mut Env<'_>, member: MemberId, answer: &[u8]) {
        let running = self.running.take_if(|running| running.until.is_some() && running.request.member == member);
        self.take_answer(env, member, answer, running);
    }

    /// Handles the answer on a stream.
    pub(super) fn on_stream(&mut self, env: &mut Env<'_>, answer: &StreamMessage<'_>) -> Result<(), ExchangeError> {
        let now = env.cx.now;
        let answer = &request::answer(kind::EVENTS_FOUND, answer)?[1..];
        let Some(running @ Running { is_remote, since, .. }) = self.running.take() else { return Ok(()) };
        self.failures = 0;

        let room = &mut self.rooms[usize::from(is_remote)];
        let is_slow = now - since > QUICK + env.swim.dissemination.rto().min(QUICK * 2) * 2;
        if is_slow {
            *room = (*room / 2).max(ROOM_MIN);
            self.backoff_until = now + QUICK;
        } else if answer.len() > *room / 2 {
            *room = (*room * 2).min(ROOM_MAX);
        }

        self.take_answer(env, running.request.member, answer, Some(running));
        Ok(())
    }

    /// After a failed stream, requests go in packets for a while. But a first refused connection only shows that this
    /// member has stopped, so the events are requested again at once.
    pub(super) fn on_stream_failed(&mut self, env: &mut Env<'_>, is_refused: bool) {
        let now = env.cx.now;
        match self.running.take() {
            Some(running) if is_refused && self.failures == 0 => env.serf.user_events.ask_again(now, &running.request),
            _ => {
                self.next_stream = now + STREAM_BACKOFF.pause(self.failures);
                self.rooms = [ROOM_MIN; 2];
            }
        }
        self.failures = self.failures.saturating_add(1);
        self.fetch(env);
    }

    fn take_answer(&mut self, env: &mut Env<'_>, member: MemberId, answer: &[u8], running: Option<Running>) {
        let (events, serf) = &mut env.serf.lend();
        events.compare_clocks(&mut env.cx, member, ClockSample::from_answer(answer));

        // If we have learnt of a pause since the request, perhaps just now, its age limit was too low. The answer then
        // does not show what the member lacks.
        let request = running.filter(|running| running.lost_time == events.lost_time()).map(|running| running.request);
        let brought = events.handle_found_events(&mut env.cx, serf, member, answer, request.as_ref());

        self.was_cut_short = brought.is_cut_short;
        self.fetch(env);
    }
}

fn next_request(Env { cx, swim, serf, .. }: &mut Env<'_>) -> Option<FetchRequest> {
    // The request may have to fit into a packet, together with the range that marks it for a zone fetcher.
    let ranges_max = (room_for_step(swim).saturating_sub(REQUEST_LEN_MAX) / WANTED_LEN_MAX).max(2) - 1;
    let mut picker = SourcePicker::new(cx.now, cx.roster, swim, serf.coordinates.as_ref(), cx.targets);
    serf.user_events.next_request(cx.now, ranges_max, |source, except| picker.pick(source, except))
}

/// Returns until when to wait for the answer.
fn send_in_packet(Env { cx, swim, serf, .. }: &mut Env<'_>, request: &FetchRequest) -> Instant {
    let room = room_for_step(swim).saturating_sub(cx.paths.shortfall(cx.now, cx.roster.address(request.member)));
    let mut message = Vec::new();
    serf.user_events.encode_request(cx.now, request, room, &mut message);
    send_step(cx, swim, request.member, Set::NO_LOGS, |out| anti_entropy::fetch(&message, out));
    cx.now + swim.dissemination.settling_time()
}

/// Answers the request in a packet from `member`.
pub(super) fn answer_packet(cx: &mut Cx<'_>, swim: &Swim, serf: &mut Serf, member: MemberId, request: &[u8]) {
    let mut answer = Vec::new();
    let (events, serf) = &mut serf.lend();
    if events.answer(cx, serf, request, room_for_step(swim), &mut answer) {
        send_step(cx, swim, member, Set::NO_LOGS, |out| anti_entropy::found(&answer, out));
    } else {
        cx.stats.messages_malformed += 1;
    }
}

/// The answer to a request on a stream, or `None` if the message is not such a request of our cluster.
pub(super) fn answer_stream(cx: &mut Cx<'_>, swim: &Swim, serf: &mut Serf, message: &[u8]) -> Option<Vec<u8>> {
    let (is_ours, request) = request::read(kind::EVENTS_WANTED, swim, message)?;
    let mut answer = alloc::vec![kind::EVENTS_FOUND];
    let (events, serf) = &mut serf.lend();
    (is_ours && events.answer(cx, serf, request, ROOM_MAX, &mut answer)).then_some(answer)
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
