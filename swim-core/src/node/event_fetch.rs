//! Carries the requests for user events that we lack, and their answers (docs/protocol/repair.md 4). A few events
//! travel in a packet, many in a stream. One request runs at a time.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::MemberId;
use crate::node::Core;
use crate::node::input::ExchangeError;
use crate::node::stream::request;
use crate::node::stream::role::Role;
use crate::path::search::Search;
use crate::rate::Backoff;
use crate::serf::user_event::logs::{Ask, GAP_WAIT_MAX, Source};
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::StreamMessage;
use crate::wire::message::anti_entropy::{self, Set};
use crate::wire::serf::event_log::{REQUEST_LEN_MAX, WANTED_LEN_MAX};
use crate::wire::serf::kind;

#[derive(Debug)]
pub(super) struct EventFetch {
    running: Option<Running>,
    /// How long an answer on a stream may be. It doubles while answers come quickly.
    room: usize,
    /// Whether the last answer had no room for all that we wanted.
    was_cut_short: bool,
    /// The number of streams that have failed in a row, and when to try the next.
    failures: u32,
    next_stream: Instant,
    /// When a member of our zone has last sent us events.
    fed: Instant,
}

#[derive(Debug)]
struct Running {
    ask: Ask,
    since: Instant,
    /// When we stop waiting for a packet. `None` for a stream, which has its own timer.
    until: Option<Instant>,
}

impl Default for EventFetch {
    fn default() -> Self {
        Self {
            running: None,
            room: ROOM_INITIAL,
            was_cut_short: false,
            failures: 0,
            next_stream: Instant::ZERO,
            fed: Instant::ZERO,
        }
    }
}

impl Core {
    /// Handles [`Timer::EventLogs`].
    pub(super) fn on_event_logs_timer(&mut self, now: Instant) {
        if let Some(logs) = &mut self.serf.logs {
            logs.on_timer(now);
        }
        self.fetch_events(now);
    }

    /// Sends the next request, if one is due.
    fn fetch_events(&mut self, now: Instant) {
        self.event_fetch.running.take_if(|running| running.until.is_some_and(|until| until <= now));
        if self.event_fetch.running.is_none()
            && let Some(ask) = self.next_ask(now)
        {
            let member = self.importer(now, &ask).unwrap_or(ask.member);
            // A second copy across a border would only delay the first.
            let is_home = self.roster.zone(member) == self.roster.zone(self.swim.local());
            let runs = |name: &[u8]| self.roster.find(name).is_some_and(|id| self.swim.is_active(id));
            if is_home || !self.serf.logs.as_ref().is_some_and(|logs| logs.is_on_its_way(now, &ask, runs)) {
                self.send_ask(now, Ask { member, ..ask });
            }
        }
        let until = self.event_fetch.running.as_ref().and_then(|running| running.until);
        let (mut cx, _, serf) = self.parts(now);
        if let Some(until) = until.filter(|until| cx.timers.deadline(Timer::EventLogs).is_none_or(|at| *until < at)) {
            cx.timers.arm(Timer::EventLogs, until);
        }
        serf.follow_logs(&mut cx);
    }

    fn next_ask(&mut self, now: Instant) -> Option<Ask> {
        let ranges_max = (self.room_for_step().saturating_sub(REQUEST_LEN_MAX) / WANTED_LEN_MAX).max(1);
        let (cx, swim, serf) = self.parts(now);
        let (logs, coordinates) = (serf.logs.as_mut()?, serf.coordinates.as_ref());
        let distance = |id| coordinates.and_then(|all| Some(all.get(id)?.distance_to(&all.own())));
        let is_abroad = |id| cx.roster.zone(id) != cx.roster.zone(swim.local());
        logs.next_ask(now, &serf.cursor, ranges_max, |source, lacking| {
            let is_fit = |id: MemberId| cx.roster.capabilities(id).generations && !lacking.contains(&id);
            let preferred = match source {
                Source::Informant(id) => Some(id),
                Source::Near => {
                    let some = swim.choose(cx.targets, NEAREST_OF, is_fit);
                    some.into_iter().min_by_key(|id| (is_abroad(*id), distance(*id).unwrap_or(Duration::MAX)))
                }
                Source::Sender(name) => cx.roster.find(name),
                // A few draws usually find one. If they do not, look at all members.
                Source::Any => {
                    [1, swim.active()].iter().find_map(|count| swim.choose(cx.targets, *count, is_fit).pop())
                }
            };
            preferred.filter(|id| *id != swim.local() && swim.is_active(*id) && is_fit(*id))
        })
    }

    /// A backlog should cross a border only once. So the member with the lowest name fetches it for its zone, and the
    /// others ask that member instead, for as long as events keep coming.
    fn importer(&mut self, now: Instant, ask: &Ask) -> Option<MemberId> {
        let is_patient = ask.waited.min(now - self.event_fetch.fed) < IMPORT_PAUSE_MAX && ask.waited < GAP_WAIT_MAX;
        let (cx, swim, _) = self.parts(now);
        let is_home = |id| cx.roster.zone(id) == cx.roster.zone(swim.local());
        if ask.count() <= FEW || is_home(ask.member) || !is_patient {
            return None;
        }
        let home = swim.choose(cx.targets, swim.active(), |id| is_home(id) && cx.roster.capabilities(id).generations);
        let name = |id: &MemberId| &cx.roster.slot(*id).name;
        home.into_iter().min_by_key(name).filter(|id| name(id) < name(&swim.local()))
    }

    fn send_ask(&mut self, now: Instant, ask: Ask) {
        let (fetch, rto, peer) = (&self.event_fetch, self.swim.dissemination.rto(), self.roster.address(ask.member));
        let Some(logs) = &self.serf.logs else { return };
        let mut request = Vec::new();
        let is_beyond_packets = self.paths.iter().any(Search::is_beyond_packets);
        let until = if (fetch.was_cut_short || is_beyond_packets || ask.count() > FEW) && now >= fetch.next_stream {
            request = request::begin(kind::EVENTS_WANTED, &self.swim);
            logs.request(now, &self.serf.cursor, fetch.room).write(&ask.wanted, &mut request);
            self.start_request(peer, Role::Events, now + STREAM_BACKOFF.pause(fetch.failures) + rto * 4, request);
            None
        } else {
            let room = self.room_for_step().saturating_sub(self.paths.shortfall(now, peer));
            logs.request(now, &self.serf.cursor, room).write(&ask.wanted, &mut request);
            self.send_step(ask.member, Set::NO_LOGS, |out| anti_entropy::fetch(&request, out));
            Some(now + self.swim.dissemination.settling_time())
        };
        self.event_fetch.running = Some(Running { ask, since: now, until });
    }

    /// Answers the request in a packet from `member`.
    pub(super) fn answer_event_packet(&mut self, now: Instant, member: MemberId, request: &[u8]) {
        let (mut answer, room) = (Vec::new(), self.room_for_step());
        if self.serf.logs.as_ref().is_some_and(|logs| logs.answer(now, request, room, &mut answer)) {
            self.send_step(member, Set::NO_LOGS, |out| anti_entropy::found(&answer, out));
        } else {
            self.stats.messages_malformed += 1;
        }
    }

    /// The answer to a request on a stream, or `None` if the message is not such a request of our cluster.
    pub(super) fn answer_event_stream(&self, now: Instant, message: &[u8]) -> Option<Vec<u8>> {
        let (is_ours, request) = request::read(kind::EVENTS_WANTED, &self.swim, message)?;
        let mut answer = alloc::vec![kind::EVENTS_FOUND];
        (is_ours && self.serf.logs.as_ref()?.answer(now, request, ROOM_MAX, &mut answer)).then_some(answer)
    }

    /// Handles the answer in a packet from `member`. It may come after we have stopped waiting for it.
    pub(super) fn handle_event_packet(&mut self, now: Instant, member: MemberId, answer: &[u8]) {
        let running =
            self.event_fetch.running.take_if(|running| running.until.is_some() && running.ask.member == member);
        self.take_answer(now, member, answer, running.as_ref().map(|running| &running.ask));
    }

    pub(super) fn handle_event_stream(
        &mut self,
        now: Instant,
        answer: &StreamMessage<'_>,
    ) -> Result<(), ExchangeError> {
        let answer = &request::answer(kind::EVENTS_FOUND, answer)?[1..];
        let fetch = &mut self.event_fetch;
        let Some(Running { ask, since, .. }) = fetch.running.take() else { return Ok(()) };
        fetch.failures = 0;
        if now - since > QUICK + self.swim.dissemination.rto() * 2 {
            fetch.room = (fetch.room / 2).max(ROOM_MIN);
        } else if answer.len() > fetch.room / 2 {
            fetch.room = (fetch.room * 2).min(ROOM_MAX);
        }
        self.take_answer(now, ask.member, answer, Some(&ask));
        Ok(())
    }

    /// Goes on with packets for a while.
    pub(super) fn on_event_stream_failed(&mut self, now: Instant) {
        let fetch = &mut self.event_fetch;
        fetch.next_stream = now + STREAM_BACKOFF.pause(fetch.failures);
        (fetch.running, fetch.room, fetch.failures) = (None, ROOM_MIN, fetch.failures.saturating_add(1));
        self.fetch_events(now);
    }

    fn take_answer(&mut self, now: Instant, member: MemberId, answer: &[u8], ask: Option<&Ask>) {
        let (mut cx, _, serf) = self.parts(now);
        let brought = serf.handle_found_events(&mut cx, member, answer, ask);
        self.event_fetch.was_cut_short = brought.is_cut_short;
        if brought.has_events && self.roster.zone(member) == self.roster.zone(self.swim.local()) {
            self.event_fetch.fed = now;
        }
        self.fetch_events(now);
    }
}

/// If our zone brings us no events for this long, we cross the border ourselves.
const IMPORT_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A near member is the nearest of this many.
const NEAREST_OF: usize = 32;
/// More events than this are requested on a stream.
const FEW: u64 = 32;
/// Limits of [`EventFetch::room`], in bytes. The longest event fits into the minimum.
const ROOM_MIN: usize = 10 << 10;
const ROOM_INITIAL: usize = 32 << 10;
const ROOM_MAX: usize = 1 << 20;
const QUICK: Duration = Duration::from_millis(250);
/// How long a stream may take, and how long we do without streams after it has failed.
const STREAM_BACKOFF: Backoff = Backoff::doubling(Duration::from_secs(1), Duration::from_secs(8));
