//! Records in the gaps what the answer to a request has shown: who has the missing events, who lacks them, and who has
//! gone past them (`loss.rs`). The events in an answer are accepted like any others.

use super::Logs;
use super::gaps::Gap;
use super::log::Position;
use super::requests::FetchRequest;
use crate::ids::MemberId;
use crate::roster::Roster;
use crate::serf::user_event::Cursor;
use crate::time::Instant;
use crate::wire::serf::event_log::{LogId, Wanted};

impl Gap {
    fn note_negative_reply(&mut self, now: Instant, member: MemberId) {
        // If members are dropping the event, a backoff can only make things worse.
        if self.search.note_lacking(member) && self.loss.passed.is_some() {
            self.due = now;
        }
    }
}

impl Logs {
    /// Handles [`Found::Pending`](crate::wire::serf::event_log::Found::Pending).
    pub(in crate::serf::user_event) fn note_pending(&mut self, now: Instant, id: LogId) {
        if let Some(gap) = self.gaps.get_mut(&id) {
            gap.pending = Some(now);
            gap.is_zone_wide = true;
        }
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
        let Some(gap) = self.gaps.get_mut(&id) else { return };
        let Some(log) = self.logs.get_mut(&id) else { return };
        if position.number < log.next() || log.has_next() {
            return;
        }

        // As zone fetcher, we pass the sender's word on. But the sender may still have events from before our join, and
        // only leave them out for us.
        if is_sender && !cursor.is_before_join(now, position) {
            log.dropped_by_sender = position;
            self.fetched = Some(now);
        }

        // Keep the lowest position, because that member may have the events after it. Keep the earliest time, because
        // an event is at least as old as any later one.
        let loss = &mut gap.loss;
        loss.passed = Some(match loss.passed {
            Some(earlier) => {
                let lowest = if earlier.number < position.number { earlier } else { position };
                Position { sent: earlier.sent.min(position.sent), ..lowest }
            }
            None => position,
        });
        if loss.passed_by.is_none_or(|earlier| self.reach.changed(by) < self.reach.changed(earlier)) {
            loss.passed_by = Some(by);
        }
        loss.has_sender_passed |= is_sender;
        loss.has_zone_fetcher_passed |= gap.search.has_declined(by);
        gap.note_negative_reply(now, by);
    }

    /// Looks up the sender of a log, of which a member has gone past events that we lack.
    pub(in crate::serf::user_event) fn find_sender(&mut self, id: LogId, roster: &Roster) {
        let Some(gap) = self.gaps.get_mut(&id) else { return };
        let Some(log) = self.logs.get(&id) else { return };
        gap.loss.sender = if log.is_open(roster) { roster.find(log.name.as_bytes()) } else { None };
    }

    /// Handles the end of the answer to a `request`. All its parts must have been handled, with the same `now`. If the
    /// member has more than it could send, `cut_short` is the log in which it has stopped.
    pub(crate) fn on_answered(
        &mut self,
        now: Instant,
        request: &FetchRequest,
        cut_short: Option<LogId>,
        has_brought_events: bool,
    ) {
        if has_brought_events {
            self.fetched = Some(now);
        }

        let member = request.member;
        for Wanted { log: id, first, last } in &request.wanted {
            let Some(gap) = self.gaps.get_mut(id) else { continue };
            let Some(log) = self.logs.get(id) else { continue };
            gap.search.note_answered();
            if has_brought_events && !request.is_to_zone_fetcher {
                gap.search.forget_declined(); // The zone fetchers may be fetching the rest by now.
            }

            // Only the range that begins with the log's next event says something about that event.
            let is_still_missing = *first == log.next() && !log.has_next();
            let is_pending = gap.pending == Some(now);
            if cut_short.is_none() && is_still_missing && !is_pending {
                // The answer is complete, so the member lacks the event. A zone fetcher has also declined to fetch it.
                gap.note_negative_reply(now, member);
                if request.is_to_zone_fetcher && gap.search.note_declined(member) {
                    gap.due = now;
                }
            } else if cut_short.is_some() && has_brought_events {
                // The member has more, so ask it again at once.
                gap.search.note_holder(member);
                gap.due = now;
            } else if cut_short == Some(*id) {
                // The answer had no room for a single event. The one that did not fit is the next of this log, unless
                // the member is known to lack that.
                gap.loss.is_stuck |= is_still_missing && !gap.search.lacks(member);
            } else if has_brought_events && gap.is_zone_wide && (*first..=*last).contains(&log.next()) {
                // Some of the range is still missing, and the tree has had its time for that as well.
                gap.due = gap.due.min(now + self.settling);
            }
        }
    }
}
