//! The ages of events on a machine whose monotonic clock has stood still.
//!
//! If our time of day jumps ahead (`node/clock.rs`), our machine may have slept. Our events are then older than they
//! seem, and would pass for new with members that have forgotten them. If its clock was only set, they are not, and
//! must stay retained. So each log has a *doubt* until the cluster settles it. Meanwhile, a log that may be forgotten
//! is treated as forgotten.
//!
//! A machine whose time of day has stood still as well sees no jump. Then the others correct the ages that it tells.

use core::cmp::Ordering;
use core::time::Duration;

use super::log::{Log, Micros, Position, micros};
use super::{COMPARED_FOR, Logs};
use crate::serf::user_event::Cursor;
use crate::time::Instant;
use crate::wire::serf::event_log::{Header, Reading};

/// The events of a log up to the number `until` may be older by `slept`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Doubt {
    slept: Micros,
    until: u64,
}

impl Log {
    /// The earliest time at which an event may have been sent.
    pub(super) const fn sent_min(&self, at: Position) -> Micros {
        at.sent.saturating_sub(if at.number <= self.doubt.until { self.doubt.slept } else { 0 })
    }

    /// The age of an event, as we tell it to others.
    pub(super) fn age_of(&self, now: Instant, at: Position) -> u64 {
        // The buffer of recent events has its own copies of positions. No event is younger than a later one.
        let later = if at.number <= self.dropped.number { self.dropped } else { self.done };
        let at = Position { sent: if at.number <= later.number { at.sent.min(later.sent) } else { at.sent }, ..at };
        let oldest = Position { sent: self.sent_min(at), ..at };
        if oldest.sent < micros(now) - COMPARED_FOR { oldest.age(now) } else { at.age(now) }
    }

    /// Settles the doubt if another member tells the age of our last event, or if a later one is clearly older than
    /// that seems. An event that `is_here` may have come along the tree, which tells no ages. Returns whether it did.
    pub(super) fn compare_age(&mut self, theirs: Position, is_here: bool) -> bool {
        let (Doubt { slept, until }, older) = (self.doubt, self.done.sent.saturating_sub(theirs.sent));
        match theirs.number.cmp(&self.done.number) {
            _ if slept == 0 || self.done.number > until => return false,
            Ordering::Equal if !is_here => self.settle_doubt(older.clamp(0, slept)),
            Ordering::Greater if older > CONFIRMED_WITHIN.as_micros() as Micros => self.settle_doubt(slept),
            Ordering::Less | Ordering::Equal | Ordering::Greater => return false,
        }
        true
    }

    fn settle_doubt(&mut self, slept: Micros) {
        let until = core::mem::take(&mut self.doubt).until;
        let retained = self.retained.iter_mut().chain(self.held.values_mut()).map(|entry| &mut entry.position);
        let all =
            retained.chain(&mut self.pauses).chain([&mut self.done, &mut self.dropped, &mut self.dropped_by_sender]);
        all.filter(|at| at.number <= until).for_each(|at| at.sent = (at.sent - slept).max(Position::START.sent));
    }
}

impl Logs {
    /// `refutations` is how often we have had to refute our death so far.
    pub(in crate::serf) fn on_sleep(&mut self, now: Instant, slept: Micros, refutations: u64) {
        // An earlier jump that nothing has confirmed was no sleep.
        let adds_up = self.woke.is_some();
        for log in self.logs.values_mut() {
            let slept = if adds_up { (log.doubt.slept + slept).min(SLEEP_MAX) } else { slept };
            log.doubt = Doubt { slept, until: log.held.keys().last().copied().unwrap_or(log.done.number) };
        }
        (self.woke, self.known_sum) = (Some((now, refutations)), None);
    }

    /// Corrects the age in a header that has come with this `reading`.
    ///
    /// A member that was paused for more than a day has logs that we have never known, or have forgotten, and takes
    /// them for new. As its clock may merely be wrong, the Lamport time of the event has to be old too.
    pub(crate) fn dated<'a>(
        &self,
        now: Instant,
        cursor: &Cursor,
        header: Header<'a>,
        reading: Option<Reading>,
    ) -> Header<'a> {
        let lag = reading.map(|reading| cursor.lag.of_other(now, reading));
        let Some(lag) = lag.filter(|lag| *lag > COMPARED_FOR) else { return header };
        let is_old = header.ltime < cursor.joined_ltime || header.ltime <= self.evicted_ltime;
        if is_old && !cursor.is_before_join(now, Position::of(now, &header)) {
            Header { age: header.age.saturating_add_signed(lag), ..header }
        } else {
            header
        }
    }

    /// If the others have declared us failed around the jump, we have indeed slept.
    pub(in crate::serf) fn confirm_sleep(&mut self, now: Instant, refutations: u64) {
        self.woke.take_if(|(at, _)| now - *at > CONFIRMED_WITHIN);
        if self.woke.take_if(|(_, before)| refutations > *before).is_some() {
            self.logs.values_mut().for_each(|log| log.settle_doubt(log.doubt.slept));
            self.known_sum = None;
        }
    }
}

/// Nothing is remembered for so long, so a longer sleep makes no difference.
pub(in crate::serf) const SLEEP_MAX: Micros = 1000 * COMPARED_FOR;
const CONFIRMED_WITHIN: Duration = Duration::from_secs(120);
