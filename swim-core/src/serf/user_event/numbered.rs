//! Connects the logs of numbered events (`logs/`) with the rest of the Serf layer: with the clock, the snapshot, the
//! application, and the buffer of recent events, which serves the members that do not number theirs.

use alloc::vec::Vec;
use core::time::Duration;

use super::buffer::{Numbered, Verdict, first_in_ring};
use super::logs::{Ask, Content, Entry, Fork, ForkStep, Logs, Micros, Output, Position, SLEEP_MAX, micros};
use super::{History, USER_EVENT_LEN_MAX};
use crate::cx::Cx;
use crate::ids::{Generation, Incarnation, MemberId};
use crate::log::{emit, log_some};
use crate::roster::Roster;
use crate::serf::Serf;
use crate::serf::coalesce::Sending;
use crate::serf::event::Event;
use crate::serf::snapshot::mark::Head;
use crate::swim::Swim;
use crate::swim::dissemination::Path;
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::ProbeDigest;
use crate::wire::reader::Reader;
use crate::wire::serf::UserEvent as Message;
use crate::wire::serf::event_log::{Found, Header, LogId, NO_HEADER, Reading, Stamp};

/// What the answer to a request for events has brought.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Brought {
    pub(crate) has_events: bool,
    pub(crate) is_cut_short: bool,
}

impl Serf {
    /// Begins with empty logs if we run the native protocol, and does without them otherwise.
    pub(in crate::serf) fn reset_logs(&mut self, cx: &Cx<'_>) {
        let (name, generation) = (cx.roster.slot(self.local).name.as_bytes(), cx.roster.generation(self.local));
        self.logs = (generation != Generation::NONE).then(|| Logs::new(cx.now, &self.config, name, generation));
    }

    /// Delivers an event of ours unless it `is_told` already, and appends its stamp to the `encoded` event.
    pub(super) fn number_own_event(
        &mut self,
        cx: &mut Cx<'_>,
        event: &Message<'_>,
        is_told: bool,
        encoded: &mut Vec<u8>,
    ) {
        let (name, generation) = (cx.roster.slot(self.local).name.as_bytes(), cx.roster.generation(self.local));
        let stamp = Stamp { name, generation, number: self.logs.as_ref().map_or(1, Logs::own_next) };
        stamp.write(encoded);
        let entry = self.make_entry(cx.now, event, &Header { stamp, ltime: event.ltime, age: 0 });
        if let Some(logs) = &mut self.logs {
            logs.append_own(cx.now, &stamp, Entry { is_told, ..entry });
        }
        self.follow_logs(cx);
    }

    /// Handles a numbered event of another member. Returns whether it is new.
    pub(super) fn handle_numbered(
        &mut self,
        cx: &mut Cx<'_>,
        event: &Message<'_>,
        header: &Header<'_>,
        pause: u32,
        path: Path,
    ) -> bool {
        if !self.is_acceptable(cx, event) {
            return false;
        }
        let log = self.logs.as_mut().and_then(|logs| logs.hear_of(cx.now, &mut self.cursor, header, None, true));
        if let (Some(logs), None) = (&mut self.logs, log) {
            logs.check_copy(cx.now, header, event);
        }
        // A comparison of recent events ends only if we also remember those that we leave out.
        let entry = (log.is_some() || path == Path::Repair).then(|| self.make_entry(cx.now, event, header));
        if let (Some(logs), Some(log), Some(mut entry)) = (&mut self.logs, log, entry) {
            entry.content.pause = pause;
            logs.accept(cx.now, log, entry, path != Path::Repair);
        }
        self.follow_logs(cx);
        log.is_some()
    }

    fn is_acceptable(&mut self, cx: &mut Cx<'_>, event: &Message<'_>) -> bool {
        let is_too_long = event.name.len() + event.payload.as_deref().unwrap_or_default().len() > USER_EVENT_LEN_MAX;
        cx.stats.user_events_over_limit += u64::from(is_too_long);
        !is_too_long && self.witness_event(cx, event.ltime)
    }

    /// Also puts the event into the buffer of recent events, which knows whether it has come without its number.
    fn make_entry(&mut self, now: Instant, event: &Message<'_>, header: &Header<'_>) -> Entry {
        let log = LogId::of(header.stamp.name, header.stamp.generation);
        let (position, content) = (Position::of(now, header), Content::of(event));
        let (times, numbered) = ((now, self.event_clock.time()), Some((Numbered { log, position }, &content)));
        let verdict = self.user_events.remember(&self.config, times, event, Some(log.origin()), numbered);
        Entry { position, content, is_told: verdict == Verdict::KnownWithoutNumber }
    }

    /// See [`Logs::dated`].
    pub(crate) fn dated<'a>(&self, now: Instant, header: Header<'a>, reading: Option<Reading>) -> Header<'a> {
        self.logs.as_ref().map_or(header, |logs| logs.dated(now, &self.cursor, header, reading))
    }

    /// Handles the news that `informant` is done with the event of this header.
    pub(crate) fn handle_header(&mut self, cx: &mut Cx<'_>, header: &Header<'_>, informant: Option<MemberId>) {
        if self.witness_event(cx, header.ltime)
            && let Some(logs) = &mut self.logs
        {
            logs.hear_of(cx.now, &mut self.cursor, header, informant, false);
            self.follow_logs(cx);
        }
    }

    /// Handles the answer of `member` to a request for events; to the one in `ask`, if we still wait for that.
    pub(crate) fn handle_found_events(
        &mut self,
        cx: &mut Cx<'_>,
        member: MemberId,
        answer: &[u8],
        ask: Option<&Ask>,
    ) -> Brought {
        let (reader, mut brought) = (&mut Reader::new(answer), Brought::default());
        let (mut last, mut log) = (None, None);
        while let Some(part) = Found::read(reader) {
            match (part, last) {
                (Found::After(header), _) => {
                    self.handle_header(cx, &header, None);
                    let id = LogId::of(header.stamp.name, header.stamp.generation);
                    if let Some(logs) = self.logs.as_mut().filter(|_| ask.is_some()) {
                        let by = (member, cx.roster.is_called(member, header.stamp.name));
                        logs.note_passed(cx.now, &self.cursor, id, by, Position::of(cx.now, &header));
                        logs.find_sender(id, cx.roster);
                    }
                    (last, log) = (Some(header.stamp), Some(id));
                }
                (Found::Event(event, age), Some(before)) => {
                    let stamp = Stamp { number: before.number + 1, ..before };
                    let is_new =
                        self.handle_numbered(cx, &event, &Header { stamp, ltime: event.ltime, age }, 0, Path::Repair);
                    cx.stats.user_events_fetched += u64::from(is_new);
                    (last, brought.has_events) = (Some(stamp), true);
                }
                (Found::Event(..), None) => cx.stats.messages_malformed += 1,
                (Found::Pending(id), _) => self.logs.iter_mut().for_each(|logs| logs.note_pending(cx.now, id)),
                (Found::Dropped(header), _) => {
                    self.handle_header(cx, &header, None);
                    if let (Some(logs), Some(sender)) = (&mut self.logs, cx.roster.find(header.stamp.name)) {
                        let id = LogId::of(header.stamp.name, header.stamp.generation);
                        logs.note_passed(cx.now, &self.cursor, id, (sender, true), Position::of(cx.now, &header));
                    }
                }
                (Found::More, _) => brought.is_cut_short = true,
                (Found::Reading(_), _) => {}
            }
        }
        if let (Some(logs), Some(ask)) = (&mut self.logs, ask) {
            let cut_short = log.or(ask.wanted.first().map(|wanted| wanted.log)).filter(|_| brought.is_cut_short);
            logs.on_answered(cx.now, ask, cut_short, brought.has_events);
        }
        brought
    }

    /// What follows the fields of our state in a full exchange: how far each log has come.
    ///
    /// If it `is_brief`, it has only the newest. A joiner tells by their age that other logs' events are not for it.
    pub(in crate::serf) fn encode_logs(&self, now: Instant, roster: &Roster, is_brief: bool) -> Vec<u8> {
        let mut out = Vec::new();
        if let Some(logs) = &self.logs {
            let mut heads: Vec<_> = logs.headers(now, roster).collect();
            if is_brief && heads.len() > BRIEF_HEADS_MAX {
                heads.select_nth_unstable_by_key(BRIEF_HEADS_MAX, |head| {
                    (head.age, head.stamp.name, head.stamp.generation)
                });
                heads.truncate(BRIEF_HEADS_MAX);
                heads.sort_by_key(|head| (head.stamp.name, head.stamp.generation));
            }
            heads.iter().for_each(|header| header.write(&mut out));
            out.push(NO_HEADER);
        }
        out
    }

    /// Appends the header of each recent event in our state, in the same order.
    pub(in crate::serf) fn encode_event_headers(&self, now: Instant, out: &mut Vec<u8>) {
        let Some(logs) = &self.logs else { return };
        let slots = self.user_events.ring(&self.config, self.event_clock.time()).flatten();
        for numbered in slots.flat_map(|(_, slot)| slot.numbers()) {
            match numbered.and_then(|Numbered { log, position }| logs.header(now, log, position)) {
                Some(header) => header.write(out),
                None => out.push(NO_HEADER),
            }
        }
    }

    /// Whether every member can fetch all our recent events, so that a state for one of them needs only the heads.
    pub(crate) fn are_events_fetchable(&self, now: Instant, roster: &Roster) -> bool {
        let Some(logs) = &self.logs else { return false };
        let slots = || self.user_events.ring(&self.config, self.event_clock.time()).flatten();
        // With a short retention, each state of a reunion would otherwise take all recent events across the border.
        // Many old events would not pass a narrow one within the time of a stream.
        let (has_zone, are_many) = (roster.zone(self.local).is_some(), slots().count() > OLD_EVENTS_MAX);
        let is_spared = |at: Position| has_zone && (are_many || micros(now) - at.sent < SHORT_RETENTION);
        slots()
            .flat_map(|(_, slot)| slot.numbers())
            .all(|it| it.is_some_and(|it| logs.retains(it.log, it.position) || is_spared(it.position)))
            && self.records.iter().all(|(id, _)| roster.capabilities(id).generations)
    }

    /// Merges the logs in the state of the member `sender`, and those of its recent events that have a number.
    pub(super) fn merge_logs(
        &mut self,
        cx: &mut Cx<'_>,
        sender: Option<MemberId>,
        heads: &[Header<'_>],
        mut events: Vec<(Message<'_>, Header<'_>)>,
        history: History,
    ) {
        for header in heads.iter().chain(events.iter().map(|(_, header)| header)) {
            if self.cursor.is_outdated(Position::of(cx.now, header)) {
                self.cursor.last_outdated = self.cursor.last_outdated.max(header.ltime);
            }
        }
        for head in heads.iter().filter(|_| history == History::Skipped) {
            if self.witness_event(cx, head.ltime)
                && let Some(logs) = &mut self.logs
            {
                logs.begin_after(cx.now, &mut self.cursor, head);
            }
        }
        // A snapshot says more exactly which of the earlier events are wanted.
        let takes_recent = matches!(history, History::Brought | History::Replayed) && !self.cursor.resumes();
        if history == History::Replayed {
            // The state of a busy seed has no events, so they may have to be fetched.
            self.cursor.replay(first_in_ring(&self.config, self.event_clock.time()));
        }
        events.sort_by_key(|(event, _)| event.ltime);
        for (event, header) in &events {
            if takes_recent && self.witness_event(cx, event.ltime) {
                self.logs.iter_mut().for_each(|logs| logs.begin_with(cx.now, &mut self.cursor, header));
            }
            self.handle_numbered(cx, event, header, 0, Path::Repair);
        }
        heads.iter().for_each(|head| self.handle_header(cx, head, sender));
        self.follow_logs(cx);
    }

    /// Tells the application what the logs have for it, and sets their timer.
    pub(crate) fn follow_logs(&mut self, cx: &mut Cx<'_>) {
        while let Some(output) = self.logs.as_mut().and_then(Logs::poll) {
            match output {
                Output::Event(origin, Entry { position, content, .. }) => {
                    let sent = Sending { time: position.sent, pause: Duration::from_millis(content.pause.into()) };
                    self.tell_user(cx, &content.at(position.ltime), Some(origin), sent);
                }
                // The earlier process has counted and coalesced it.
                Output::Repeat(origin, Entry { position, content, .. }) => {
                    let (Message { ltime, coalesce, .. }, (name, payload)) =
                        (content.at(position.ltime), content.parts());
                    let event = || Event::User { ltime, name: name.into(), payload: payload.map(Into::into), coalesce };
                    self.events.push_from(cx.stats, Some(origin), event);
                }
                Output::Missed(origin, count) => {
                    log_some!(cx, WARN, "user_events_missed", member = origin.member, count = count);
                    cx.stats.user_events_missed = cx.stats.user_events_missed.saturating_add(count);
                    // The report must not overtake the events before the gap.
                    self.user_coalescer.close(cx, &mut self.events);
                    self.events.push_missed(cx.stats, origin, count);
                }
                Output::Done(id, head) => self.snapshot.on_head(cx.stats, id, head),
                Output::Evicted(time) => self.cursor.note_unmarked(time),
            }
        }
        if let Some(at) = self.logs.as_mut().and_then(Logs::take_wake)
            && cx.timers.deadline(Timer::EventLogs).is_none_or(|armed| at < armed)
        {
            cx.timers.arm(Timer::EventLogs, at);
        }
    }

    /// Keeps the snapshot's cursor up to date, and notices if the one that we began with was stale.
    pub(in crate::serf) fn follow_cursor(&mut self, cx: &mut Cx<'_>) {
        let own = cx.roster.generation(self.local);
        if self.cursor.drop_if_stale(own) {
            self.drop_heads("another process has run since");
        }
        if self.snapshot.follows_events()
            && self.logs.is_some()
            && let Some(kept) = self.cursor.to_keep(own)
        {
            self.snapshot.on_cursor(cx.stats, cx.roster.slot(self.local).name.as_bytes(), kept);
        }
    }

    /// Does without the heads of a snapshot that our last process has not written.
    pub(in crate::serf) fn drop_heads(&mut self, reason: &'static str) {
        emit!(WARN, "snapshot_stale", reason = reason);
        self.logs.iter_mut().for_each(Logs::doubt_resumed);
        self.snapshot.rewrite();
    }

    /// Where we stand in each log.
    pub(in crate::serf) fn heads(&self) -> impl Iterator<Item = (LogId, Head)> {
        self.cursor.heads().chain(self.logs.iter().flat_map(Logs::done))
    }

    /// Forgets the events and the logs that nobody needs any more.
    pub(crate) fn expire_events(&mut self, cx: &Cx<'_>) {
        let Some(logs) = &mut self.logs else { return };
        let buffered = first_in_ring(&self.config, self.event_clock.time());
        logs.confirm_sleep(cx.now, cx.stats.refutations);
        logs.expire(cx.now);
        logs.sweep(cx.now, cx.roster, buffered, |name| self.healer.misses(name));
        if self.cursor.expire(cx.now, || logs.last_aged(cx.now)) {
            self.snapshot.rewrite();
        }
    }

    /// Our clock may have stood still for this long.
    pub(crate) fn on_sleep(&mut self, cx: &Cx<'_>, slept: Duration) {
        let slept = slept.as_micros().min(SLEEP_MAX as u128) as Micros;
        self.cursor.on_sleep(slept);
        self.logs.iter_mut().for_each(|logs| logs.on_sleep(cx.now, slept, cx.stats.refutations));
    }

    /// See [`Logs::rewind`].
    pub(crate) fn rewind(&mut self, cx: &mut Cx<'_>, first: &Stamp<'_>) -> Option<u64> {
        let head = self.logs.as_mut()?.rewind(cx.now, &mut self.cursor, first);
        self.follow_logs(cx);
        head
    }

    /// See [`ProbeDigest::fork`].
    pub(crate) fn fork_of(&self, now: Instant, roster: &Roster, member: MemberId) -> Option<(u64, Header<'_>)> {
        self.logs.as_ref()?.fork(now, || log_of(roster, member))
    }

    /// Compares what a prober knows of our values and events with what we have sent.
    pub(crate) fn check_own_history(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, digest: &ProbeDigest<'_>) {
        if let Some((first, head)) = &digest.fork
            && self.witness_event(cx, head.ltime)
            && let Some(logs) = &mut self.logs
        {
            let fork = Fork { first: *first, head: Position::of(cx.now, head) };
            logs.note_own_fork(LogId::of(head.stamp.name, head.stamp.generation), fork);
        }
        if let Some((version, content)) = digest.values
            && self.values_fingerprints(cx.roster, self.local).is_some_and(|own| own.0 == version && own.1 != content)
        {
            swim.raise_generation(cx, cx.roster.generation(self.local), Incarnation::NONE);
        }
    }

    /// Acts on the news that a process was restored from a snapshot of its memory.
    #[cold]
    pub(crate) fn mend_fork(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, step: ForkStep) {
        match step {
            ForkStep::Tell(name) => {
                if let Some(member) = cx.roster.find(name.as_bytes()) {
                    swim.ping_once(cx, member);
                }
            }
            ForkStep::Mend(forked, fork) => {
                if forked == log_of(cx.roster, self.local) {
                    swim.become_new_process(cx);
                }
                let Some(logs) = &mut self.logs else { return };
                for content in logs.leave_fork(forked, fork, log_of(cx.roster, self.local)) {
                    let (event, mut encoded) = (content.at(self.event_clock.time()), Vec::new());
                    self.codec.encode_serf_user_event(&event, &mut encoded);
                    self.send_event(cx, swim, &event, encoded, true);
                }
            }
        }
    }
}

fn log_of(roster: &Roster, member: MemberId) -> LogId {
    LogId::of(roster.slot(member).name.as_bytes(), roster.generation(member))
}

const BRIEF_HEADS_MAX: usize = 128;
const SHORT_RETENTION: Micros = 1_800_000_000;
const OLD_EVENTS_MAX: usize = 128;
