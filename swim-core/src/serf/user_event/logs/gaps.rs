//! The state of each *gap*, which is our wait for the next event of a log: how long it has lasted, and when a request
//! is due (docs/protocol/repair.md 5).
//!
//! A log has a gap exactly while we have heard of an event that we are not done with. The broadcast tree usually fills
//! it. Otherwise `requests.rs` asks the members that `search.rs` names, `answers.rs` records what they say, and
//! `loss.rs` decides when to give the event up.

use alloc::vec::Vec;
use core::time::Duration;

use super::Logs;
use super::loss::{GAP_WAIT_MAX, GivenUp, LossEvidence};
use super::search::SourceSearch;
use crate::ids::MemberId;
use crate::time::Instant;
use crate::wire::serf::event_log::{LogId, NUMBER_MAX, Wanted};

/// Our wait for the next event of a log. It begins anew whenever the log moves on.
#[derive(Debug)]
pub(super) struct Gap {
    /// When the next request is due. Before the first one, we wait for the tree.
    pub(super) due: Instant,
    pub(super) search: SourceSearch,
    /// The highest number of this log in our last request.
    pub(super) requested_up_to: u64,
    /// Until then, the tree seems to be working off a backlog of this log.
    pub(super) flows_until: Instant,
    /// How long we had waited at `counted`. A pause of our process adds at most two [`TICK`]s.
    pub(super) waited: Duration,
    counted: Instant,
    /// The value of `waited` when the sender was last in reach, and had not said that it lacks the event.
    pub(super) sender_seen: Duration,
    /// Whether the sender or the known holder was in reach at the last check, and had not said that it lacks the event.
    pub(super) has_source: bool,
    /// When a zone fetcher has last said that it is fetching the event.
    pub(super) pending: Option<Instant>,
    /// Whether our whole zone seems to lack the event: we fetch it for the zone, or a zone fetcher does so for us.
    pub(super) is_zone_wide: bool,
    pub(super) loss: LossEvidence,
    /// The last decision to give events up. It stays after the log has moved past them.
    pub(super) given_up: Option<GivenUp>,
}

impl Gap {
    pub(super) fn new(now: Instant, due: Instant) -> Self {
        Self {
            due,
            search: SourceSearch::default(),
            requested_up_to: 0,
            flows_until: now,
            waited: Duration::ZERO,
            counted: now,
            sender_seen: Duration::ZERO,
            has_source: true,
            pending: None,
            is_zone_wide: false,
            loss: LossEvidence::default(),
            given_up: None,
        }
    }

    /// Whether a zone fetcher may still get the event. If not, each member has to find out for itself that no other
    /// member has it.
    pub(super) fn is_hopeful(&self) -> bool {
        let is_early = self.waited < ZONE_FETCH_TIMEOUT / 2;
        self.has_source || is_early && !self.loss.has_sender_passed
    }

    /// The decision to give events up, if it covers the event with this `number`.
    pub(super) fn given_up_at(&self, number: u64) -> Option<GivenUp> {
        self.given_up.filter(|given_up| given_up.through.number >= number)
    }
}

impl Logs {
    /// Opens a gap in a log, unless it has one. The events are usually on their way, so the first request waits for the
    /// tree. But a known `holder` has shown us the events long after they were sent, so it is asked at once.
    pub(super) fn note_gap(&mut self, now: Instant, id: LogId, holder: Option<MemberId>) {
        if !self.gaps.contains_key(&id) {
            let due = now + self.reordering_window(now);
            self.gaps.insert(id, Gap::new(now, due));
            self.wake_at(due);
        }

        let Some(holder) = holder else { return };
        let Some(gap) = self.gaps.get_mut(&id) else { return };
        // A member that has lacked the events may have got them since. But once members have gone past the events, its
        // head may only show that it has done the same.
        if gap.loss.passed.is_some() && gap.search.lacks(holder) {
            return;
        }
        gap.search.note_holder(holder);
        gap.due = now;
        self.wake_at(now);
    }

    /// Acts as zone fetcher: opens a gap for the events that a member of our zone wants, so that we fetch them. Returns
    /// whether that member should wait for us.
    pub(super) fn fetch_for_zone(&mut self, now: Instant, Wanted { log: id, last, .. }: Wanted) -> bool {
        let Some(log) = self.logs.get_mut(&id) else { return false };
        if id == self.own || !(log.next()..=NUMBER_MAX).contains(&last) {
            return false;
        }

        log.known = log.known.max(last);
        self.note_gap(now, id, None);
        let Some(gap) = self.gaps.get_mut(&id) else { return false };
        gap.is_zone_wide = true;

        // An answer for any log counts as progress, and so does another zone fetcher's word that this one is pending.
        let last_progress = self.fetched.max(gap.pending);
        let stalled_for = last_progress.map_or(gap.waited, |at| gap.waited.min(now - at));
        gap.is_hopeful() && stalled_for < ZONE_FETCH_TIMEOUT
    }

    /// How long to leave a gap to the tree. Under congestion, events overtake each other by seconds, and requests would
    /// only add to it. So this adapts like the reordering window of RACK (RFC 8985).
    pub(in crate::serf::user_event) fn reordering_window(&self, now: Instant) -> Duration {
        let (reordering, since) = self.reordering;
        if now - since < REORDERING_LASTS { self.settling.max(reordering * 2) } else { self.settling }
    }

    /// Like [`note_progress`](Self::note_progress), if the event has come without a request. The time that it has taken
    /// feeds the [`reordering_window`](Self::reordering_window).
    pub(super) fn note_filled(&mut self, now: Instant, id: LogId) {
        let Some(gap) = self.gaps.get(&id) else { return };
        let waited = (gap.waited + (now - gap.counted)).min(REORDERING_MAX);
        let window = self.reordering_window(now);
        // A wait of more than a quarter of the window renews it, and one of more than half widens it.
        if waited * 4 > window {
            self.reordering = (waited.max(window / 2), now);
        }

        self.note_progress(now, id);
        if let Some(gap) = self.gaps.get_mut(&id) {
            gap.flows_until = now + TICK;
        }
    }

    /// Must be called when a log has moved on. Begins the wait for its next event, if it has a gap.
    pub(super) fn note_progress(&mut self, now: Instant, id: LogId) {
        let window = self.reordering_window(now);
        let Some(gap) = self.gaps.get_mut(&id) else { return };
        // If we have requested the next event already, the tree has had its time, and the waits must not add up.
        let was_requested = self.logs.get(&id).is_some_and(|log| log.next() <= gap.requested_up_to);
        let due = now + if was_requested { self.settling } else { window };

        *gap = Gap {
            requested_up_to: gap.requested_up_to,
            search: gap.search.for_next_event(was_requested),
            given_up: gap.given_up,
            is_zone_wide: gap.is_zone_wide,
            ..Gap::new(now, due)
        };
        self.wake_at(due);
    }

    /// The names of the senders for whose events we wait, although no member in reach seems to have them.
    pub(crate) fn awaited_senders(&self) -> impl Iterator<Item = &[u8]> {
        let stalled = self.gaps.iter().filter(|(_, gap)| !gap.has_source);
        stalled.filter_map(|(id, _)| Some(self.logs.get(id)?.name.as_bytes()))
    }

    /// Leaves the time since the last count out of all waits. This is for a member whose own packets are lost: the tree
    /// leaves it with gaps, and its requests do not arrive either.
    pub(crate) fn pause_waits(&mut self, now: Instant) {
        for gap in self.gaps.values_mut() {
            gap.counted = now;
        }
    }

    /// Delivers what is due, and counts how long each gap has lasted. While there are gaps, it asks to be called again
    /// within a [`TICK`], so a gap that is due is checked that often without a timer of its own.
    pub(crate) fn on_timer(&mut self, now: Instant) {
        for id in self.gaps.keys().copied().collect::<Vec<_>>() {
            self.release(now, id);
            let Some(gap) = self.gaps.get_mut(&id) else { continue };

            let was_early = gap.waited < GAP_WAIT_MAX;
            // The timer fires each tick, so a much longer interval means that our process was paused.
            gap.waited += (now - gap.counted).min(TICK * 2);
            gap.counted = now;

            // A gap is given up only in its turn for a request, so the end of the wait cuts its backoff short.
            let left = GAP_WAIT_MAX.saturating_sub(gap.waited);
            if was_early && left.is_zero() {
                gap.due = now;
            }
            let interval = if left.is_zero() { TICK } else { left.clamp(Duration::from_millis(1), TICK) };
            self.wake_at(now + interval);
        }
    }
}

/// A zone fetcher that has got nothing for this long no longer tells its zone to wait for it. If it knows no source, it
/// stops after half this time.
const ZONE_FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit of a measured reordering, and how long it is remembered.
const REORDERING_MAX: Duration = Duration::from_secs(2);
const REORDERING_LASTS: Duration = Duration::from_secs(10);
/// The longest interval of the timer, and the longest backoff between two requests for the same events.
pub(super) const TICK: Duration = Duration::from_secs(1);
