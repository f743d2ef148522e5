//! What to do about the events that we lack: when to ask for them, and when to give up. `search.rs` says whom.

use alloc::vec::Vec;
use core::time::Duration;

use super::Logs;
use super::log::{Micros, Position, micros};
use super::search::{Search, Source};
use crate::ids::MemberId;
use crate::rate::Backoff;
use crate::roster::Roster;
use crate::serf::user_event::Cursor;
use crate::time::Instant;
use crate::wire::serf::event_log::{LogId, NUMBER_MAX, Request, Wanted};

/// Our wait for the next event of a log. It begins anew whenever the log moves on.
#[derive(Debug)]
pub(super) struct Gap {
    /// When to ask. Until the first time, we wait for the tree.
    due: Instant,
    search: Search,
    /// The highest number in our last request.
    asked_up_to: u64,
    /// Until then, the tree seems to be working off a backlog of this log.
    flows_until: Instant,
    /// How long we had waited at `counted`. The time for which our process stood still is not included.
    waited: Duration,
    counted: Instant,
    /// How long we had waited when the sender was last in reach, and had not said that it lacks the event.
    sender_seen: Duration,
    /// Whether the sender or the informant was in reach at our last look, and had not said that it lacks the event.
    has_source: bool,
    /// When a member of our zone has last said that it is fetching the event.
    pending: Option<Instant>,
    /// Whether our whole zone seems to lack the event.
    is_imported: bool,
    loss: Loss,
    /// We do not wait for the events up to this one. The flag says whether to report them.
    pub(super) given_up: Option<(Position, bool)>,
}

/// What speaks for the loss of the event.
#[derive(Debug, Default)]
struct Loss {
    /// Some members have gone past it. None of those has an event from ours up to this one.
    passed: Option<Position>,
    /// The one of them that has been in reach the longest.
    passed_by: Option<MemberId>,
    /// The sender, unless it is forgotten or has restarted.
    sender: Option<MemberId>,
    /// Whether the sender is among those that have gone past it.
    has_sender_passed: bool,
    /// Whether an importer that has declined is one of them.
    has_importer_passed: bool,
    /// Whether a member has it, but could not send it.
    is_stuck: bool,
}

/// A request for events.
#[derive(Debug)]
pub(crate) struct Ask {
    pub(crate) member: MemberId,
    pub(crate) wanted: Vec<Wanted>,
    /// Whether the member is to fetch them for our zone.
    pub(crate) is_import: bool,
}

impl Ask {
    /// The number of wanted events.
    pub(crate) fn count(&self) -> u64 {
        self.wanted.iter().fold(0, |count, wanted| count.saturating_add(wanted.last - wanted.first + 1))
    }
}

impl Gap {
    fn new(now: Instant, due: Instant) -> Self {
        Self {
            due,
            search: Search::default(),
            asked_up_to: 0,
            flows_until: now,
            waited: Duration::ZERO,
            counted: now,
            sender_seen: Duration::ZERO,
            has_source: true,
            pending: None,
            is_imported: false,
            loss: Loss::default(),
            given_up: None,
        }
    }

    /// Whether the event may still come. If not, each member has to find out for itself that nobody else has it.
    fn is_hopeful(&self) -> bool {
        self.has_source || self.waited < IMPORT_PAUSE_MAX / 2 && !self.loss.has_sender_passed
    }

    /// An importer that has gone past the event never asks its sender, so we have to once the witnesses have answered.
    fn needs_importer(&self) -> bool {
        self.is_hopeful()
            && (!self.loss.has_importer_passed || self.loss.has_sender_passed || !self.search.has_enough_witnesses())
    }

    fn note_lacking(&mut self, now: Instant, member: MemberId) {
        // If members are dropping the event, a pause can only make things worse.
        if self.search.note_lacking(member) && self.loss.passed.is_some() {
            self.due = now;
        }
    }
}

impl Logs {
    /// Begins to wait, unless we do already. The events are usually on their way. But an `informant` has them, and has
    /// told us so long after they were sent.
    pub(super) fn note_gap(&mut self, now: Instant, id: LogId, informant: Option<MemberId>) {
        if !self.gaps.contains_key(&id) {
            let due = now + self.patience(now);
            self.gaps.insert(id, Gap::new(now, due));
            self.wake_at(due);
        }
        // One that has lacked the events may have got them since, unless they are gone.
        if let Some(gap) = self.gaps.get_mut(&id)
            && let Some(member) = informant.filter(|it| gap.loss.passed.is_none() || !gap.search.lacks(*it))
        {
            gap.search.note_informant(member);
            gap.due = now;
            self.wake_at(now);
        }
    }

    /// Makes the events that a member of our zone wants our own concern. Returns whether it should wait for us.
    pub(super) fn import(&mut self, now: Instant, Wanted { log: id, last, .. }: Wanted) -> bool {
        let Some(log) =
            self.logs.get_mut(&id).filter(|log| (log.next()..=NUMBER_MAX).contains(&last) && id != self.own)
        else {
            return false;
        };
        log.known = log.known.max(last);
        self.note_gap(now, id, None);
        let Some(gap) = self.gaps.get_mut(&id) else { return false };
        gap.is_imported = true;
        let moved = self.fetched.max(gap.pending).map_or(gap.waited, |at| gap.waited.min(now - at));
        gap.is_hopeful() && moved < IMPORT_PAUSE_MAX
    }

    /// Handles [`Found::Pending`](crate::wire::serf::event_log::Found::Pending).
    pub(in crate::serf::user_event) fn note_pending(&mut self, now: Instant, id: LogId) {
        self.gaps.entry(id).and_modify(|gap| (gap.pending, gap.is_imported) = (Some(now), true));
    }

    /// How long to leave a gap to the tree. Under congestion, events overtake each other by seconds, and requests would
    /// only add to it. So this adapts like the reordering window of RACK (RFC 8985).
    pub(in crate::serf::user_event) fn patience(&self, now: Instant) -> Duration {
        let (reordering, since) = self.reordering;
        self.settling.max(if now - since < REORDERING_LASTS { reordering * 2 } else { Duration::ZERO })
    }

    /// Like [`note_progress`](Self::note_progress), if the event has come by itself.
    pub(super) fn note_filled(&mut self, now: Instant, id: LogId) {
        let waited = self.gaps.get(&id).map(|gap| (gap.waited + (now - gap.counted)).min(REORDERING_MAX));
        if let Some(waited) = waited.filter(|waited| *waited * 4 > self.patience(now)) {
            self.reordering = (waited.max(self.patience(now) / 2), now);
        }
        self.note_progress(now, id);
        self.gaps.entry(id).and_modify(|gap| gap.flows_until = now + TICK);
    }

    pub(super) fn note_progress(&mut self, now: Instant, id: LogId) {
        let patience = self.patience(now);
        let Some(gap) = self.gaps.get_mut(&id) else { return };
        // If we have asked for the next event already, the tree has had its time, and the waits must not add up.
        let was_asked = self.logs.get(&id).is_some_and(|log| log.next() <= gap.asked_up_to);
        let due = now + if was_asked { self.settling } else { patience };
        *gap = Gap {
            asked_up_to: gap.asked_up_to,
            search: gap.search.for_next_event(was_asked),
            given_up: gap.given_up,
            is_imported: gap.is_imported,
            ..Gap::new(now, due)
        };
        self.wake_at(due);
    }

    /// The names of the senders for whose events we wait, although no member in reach seems to have them.
    pub(crate) fn awaited_senders(&self) -> impl Iterator<Item = &[u8]> {
        let stalled = self.gaps.iter().filter(|(_, gap)| !gap.has_source);
        stalled.filter_map(|(id, _)| Some(self.logs.get(id)?.name.as_bytes()))
    }

    /// The time until now does not count: the tree leaves gaps to a member that is not heard, which cannot ask either.
    pub(crate) fn pause_waits(&mut self, now: Instant) {
        self.gaps.values_mut().for_each(|gap| gap.counted = now);
    }

    /// Delivers what is due, and counts how long each gap has lasted.
    pub(crate) fn on_timer(&mut self, now: Instant) {
        for id in self.gaps.keys().copied().collect::<Vec<_>>() {
            self.release(now, id);
            let Some(gap) = self.gaps.get_mut(&id) else { continue };
            let was_early = gap.waited < GAP_WAIT_MAX;
            gap.waited += (now - core::mem::replace(&mut gap.counted, now)).min(TICK * 2);
            let left = GAP_WAIT_MAX.saturating_sub(gap.waited);
            if was_early && left.is_zero() {
                gap.due = now;
            }
            self.wake_at(now + if left.is_zero() { TICK } else { left.clamp(Duration::from_millis(1), TICK) });
        }
    }

    /// Gives up the next events of a log, which we cannot get, if we have waited long enough. Returns whether it did.
    fn give_up(&mut self, now: Instant, cursor: &Cursor, id: LogId) -> bool {
        let (Some(gap), Some(log)) = (self.gaps.get_mut(&id), self.logs.get_mut(&id)) else { return false };
        // We may have had the events of a log that we have forgotten.
        let is_promised = |lost: Position| {
            log.has_had || (log.has_begun || lost.sent > self.evicted) && cursor.is_promised(now, lost)
        };
        // Others may have waited for the event before we heard of it. We would fare no better, unless we have only
        // just met them or lost the sender.
        let mut parties = gap.loss.passed_by.into_iter().chain(gap.loss.sender);
        let is_steady = parties.all(|member| now >= self.reach.changed(member) + GAP_WAIT_MAX);
        let age_max = if is_steady { self.retention.min(GAP_WAIT_MAX.as_micros() as Micros) } else { self.retention };
        let is_expired = gap.loss.passed.is_some_and(|passed| micros(now) - passed.sent > age_max);
        let is_certain =
            (gap.loss.has_sender_passed || is_expired) && (gap.waited >= REUNION || gap.given_up.is_some());
        let mut lost = gap.loss.passed.filter(|passed| is_certain || !is_promised(*passed));
        if lost.is_none() {
            if gap.waited < GAP_WAIT_MAX || gap.waited < gap.sender_seen + SENDER_ABSENCE && !gap.loss.is_stuck {
                return false;
            }
            if log.rewound().is_some() && cursor.awaits_cluster() {
                return false;
            }
            let rewound = log.rewound().map(|it| Position { number: it.number, ltime: it.ltime, sent: micros(now) });
            // Give up all holes before the events that have been held for a while, or the waits would add up.
            let mut held = log.held.values().map(|entry| entry.position);
            let first = held.next();
            let held = held.take_while(|held| held.age(now) >= REUNION.as_micros() as u64).last().or(first);
            let next = Position { number: log.next(), sent: micros(now), ..log.done };
            lost = held.map(Position::before).or(gap.loss.passed).or(gap.loss.is_stuck.then_some(next)).or(rewound);
        }
        match lost {
            Some(lost) => gap.given_up = Some((lost, is_promised(lost))),
            // Nothing is held back, and no member with the events is in reach. A later digest shows them.
            None => log.known = log.done.number,
        }
        self.release(now, id);
        true
    }

    /// Returns the request that is due, with at most `ranges_max` ranges. `choose` returns a live member of the
    /// given source that can be asked and is not among the given ones. Gives up the events that nobody has.
    pub(crate) fn next_ask(
        &mut self,
        now: Instant,
        cursor: &Cursor,
        ranges_max: usize,
        mut choose: impl FnMut(Source<'_>, &[MemberId]) -> Option<MemberId>,
    ) -> Option<Ask> {
        let is_full = self.held_bytes >= self.held_bytes_max();
        let mut due: Vec<_> = self.gaps.iter().map(|(id, gap)| (gap.due, *id)).collect();
        due.sort_unstable();
        let mut ask: Option<Ask> = None;
        for (at, id) in due {
            // A request across a border takes long, so it is for all that our zone lacks.
            if at > now && !(ask.is_some() && self.gaps.get(&id).is_some_and(|gap| gap.is_imported)) {
                self.wake_at(at);
                continue;
            }
            let (Some(gap), Some(log)) = (self.gaps.get_mut(&id), self.logs.get(&id)) else { continue };
            if now < gap.flows_until && log.held.is_empty() {
                continue;
            }
            let sender = log.name.as_bytes();
            let has_sender = gap.search.has_sender(sender, &mut choose);
            if has_sender {
                gap.sender_seen = gap.waited;
            }
            gap.has_source = has_sender || gap.search.has_informant(&mut choose);
            let is_given_up = gap.given_up.is_some_and(|(lost, _)| lost.number >= log.next());
            if log.lacking() == 0 || is_given_up || is_full && log.has_next() {
                continue;
            }
            let is_left_out = ask.as_ref().is_some_and(|ask| {
                !ask.is_import && gap.search.lacks(ask.member)
                    || gap.search.has_declined(ask.member)
                    || ask.wanted.len() >= ranges_max
            });
            let mut member = ask.as_ref().map(|ask| ask.member);
            let is_overdue = gap.waited >= GAP_WAIT_MAX;
            if member.is_none() || gap.loss.passed.is_some() || is_overdue {
                let fresh = gap.search.next_member(sender, &mut choose);
                let is_hopeless = fresh.is_none() || gap.loss.is_stuck && is_overdue;
                // One more witness is no use, and must not cost the gap its turn: there may be thousands of senders.
                let is_for_another = |ask: &Ask| !ask.is_import && fresh.is_some_and(|fresh| fresh != ask.member);
                if !is_hopeless && gap.search.has_enough_witnesses() && ask.as_ref().is_some_and(is_for_another) {
                    continue;
                }
                if is_hopeless && !log.has_next() && self.give_up(now, cursor, id) {
                    continue;
                }
                member = member.or(fresh);
            }
            let (Some(gap), Some(log), false) = (self.gaps.get(&id), self.logs.get(&id), is_left_out) else { continue };
            let member = member.or_else(|| choose(Source::Any, &[]));
            if let Some(member) = member {
                let importer = gap.needs_importer().then(|| gap.search.importer_from(member, &mut choose)).flatten();
                if importer.is_some() && ask.is_some() {
                    continue;
                }
                let instead = || (!gap.has_source).then(|| gap.search.witness_instead_of(member, &mut choose))?;
                let (member, is_import) = (importer.or_else(instead).unwrap_or(member), importer.is_some());
                let Ask { wanted, .. } = ask.get_or_insert_with(|| Ask { member, wanted: Vec::new(), is_import });
                let holes = log.holes().take((ranges_max - wanted.len()).min(if is_full { 1 } else { HOLES_MAX }));
                wanted.extend(holes.map(|(first, last)| Wanted { log: id, first, last }));
            }
            let pause = Backoff::doubling(self.settling, TICK).pause(gap.search.tries());
            self.gaps.entry(id).and_modify(|gap| {
                gap.due = now + pause;
                gap.search.note_asked(ask.as_ref().map(|ask| ask.member));
                gap.asked_up_to = ask.as_ref().and_then(|ask| ask.wanted.last()).map_or(0, |wanted| wanted.last);
            });
            self.wake_at(now + pause);
        }
        ask
    }

    /// The beginning of a request for the `wanted` events, whose answer may have `room` bytes.
    pub(crate) fn request(&self, now: Instant, cursor: &Cursor, wanted: &[Wanted], room: usize) -> Request {
        let since_join = cursor.since_join(now);
        // A log that has begun may go on with events from before our join, if our seed was behind.
        let age_max = since_join + since_join / 16 + AGE_MARGIN.as_micros() as u64;
        let room = room.min(self.held_bytes_max().saturating_sub(self.held_bytes).max(ROOM_MIN));
        let had = wanted.iter().filter_map(|it| self.logs.get(&it.log)).filter(|log| log.has_had);
        let replay_from = had.map(|log| log.done.ltime).fold(cursor.past_from().min(cursor.later_from()), Ord::min);
        Request { room: room as u32, age_max, replay_from }
    }

    /// Handles a member's word that it does not have the events of a log up to `position`, of those that we wanted.
    /// Call this after the events before that word have been accepted.
    pub(in crate::serf::user_event) fn note_passed(
        &mut self,
        now: Instant,
        cursor: &Cursor,
        id: LogId,
        (by, is_sender): (MemberId, bool),
        position: Position,
    ) {
        let (Some(gap), Some(log)) = (self.gaps.get_mut(&id), self.logs.get_mut(&id)) else { return };
        if position.number < log.next() || log.has_next() {
            return;
        }
        // It may still have events from before our join, and only leave them out for us.
        if is_sender && !cursor.is_before_join(now, position) {
            (log.dropped_by_sender, self.fetched) = (position, Some(now));
        }
        // An event is at least as old as any later one.
        let sent = gap.loss.passed.map_or(position.sent, |passed| passed.sent.min(position.sent));
        let first = gap.loss.passed.filter(|passed| passed.number < position.number).unwrap_or(position);
        gap.loss.passed = Some(Position { sent, ..first });
        gap.loss.passed_by =
            gap.loss.passed_by.into_iter().chain([by]).min_by_key(|member| self.reach.changed(*member));
        gap.loss.has_sender_passed |= is_sender;
        gap.loss.has_importer_passed |= gap.search.has_declined(by);
        gap.note_lacking(now, by);
    }

    /// Looks up the sender of a log, of which a member has gone past events that we lack.
    pub(in crate::serf::user_event) fn find_sender(&mut self, id: LogId, roster: &Roster) {
        if let (Some(gap), Some(log)) = (self.gaps.get_mut(&id), self.logs.get(&id)) {
            gap.loss.sender = roster.find(log.name.as_bytes()).filter(|_| log.is_open(roster));
        }
    }

    /// Makes the next request for the events of `ask` due no later than `at`.
    pub(crate) fn ask_again_by(&mut self, at: Instant, ask: &Ask) {
        for wanted in &ask.wanted {
            self.gaps.entry(wanted.log).and_modify(|gap| gap.due = gap.due.min(at));
        }
    }

    /// Handles the end of the answer to `ask`. If the member has more, `cut_short` is the log in which it has stopped.
    pub(crate) fn on_answered(&mut self, now: Instant, ask: &Ask, cut_short: Option<LogId>, has_brought_events: bool) {
        self.fetched = has_brought_events.then_some(now).or(self.fetched);
        for Wanted { log: id, first, last } in &ask.wanted {
            let (Some(gap), Some(log)) = (self.gaps.get_mut(id), self.logs.get(id)) else { continue };
            gap.search.note_answered();
            if has_brought_events && !ask.is_import {
                gap.search.forget_declined(); // They may be fetching the rest by now.
            }
            let is_still_next = *first == log.next() && !log.has_next();
            if cut_short.is_none() && is_still_next && gap.pending != Some(now) {
                gap.note_lacking(now, ask.member);
                if ask.is_import && gap.search.note_declined(ask.member) {
                    gap.due = now;
                }
            } else if cut_short.is_some() && has_brought_events {
                gap.search.note_informant(ask.member);
                gap.due = now;
            } else if cut_short == Some(*id) {
                gap.loss.is_stuck |= is_still_next && !gap.search.lacks(ask.member);
            } else if has_brought_events && gap.is_imported && (*first..=*last).contains(&log.next()) {
                // The tree has had its time for the rest as well.
                gap.due = gap.due.min(now + self.settling);
            }
        }
    }
}

/// How long we wait for an event that no member in reach has, if its log does not move in the meantime.
pub(crate) const GAP_WAIT_MAX: Duration = Duration::from_secs(30);
/// The sender must have been out of reach for this long, because a congested link can make it look failed.
const SENDER_ABSENCE: Duration = Duration::from_secs(20);
/// A member that has got nothing for this long no longer asks its zone to wait for it.
const IMPORT_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long we wait if it has been dropped. Right after an outage, we may not know which members are alive.
const REUNION: Duration = Duration::from_secs(2);
/// The limit of the remembered reordering, and how long it is remembered.
const REORDERING_MAX: Duration = Duration::from_secs(2);
const REORDERING_LASTS: Duration = Duration::from_secs(10);
/// The longest pause between two requests for the same events.
const TICK: Duration = Duration::from_secs(1);
/// Maximum number of ranges of one log in a request.
const HOLES_MAX: usize = 256;
const AGE_MARGIN: Duration = Duration::from_secs(1);
/// We make this much room for an answer even if we hold too much, so that the longest event fits.
const ROOM_MIN: usize = 10 << 10;
