//! What we tell other members about our logs: how far each has come, and the events that they ask for.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::Logs;
use super::log::{Log, Micros, Position, micros};
use crate::ids::LamportTime;
use crate::roster::Roster;
use crate::swim::anti_entropy::ranges::ReconciledSet;
use crate::time::Instant;
use crate::wire::message::anti_entropy::fingerprint;
use crate::wire::serf::event_log::{FOR_ZONE, Found, Header, LogId, Request, Wanted};

/// How far each log had come at a Lamport time, as a set that can be compared with that of another member.
pub(crate) struct Heads<'a> {
    logs: &'a Logs,
    now: Instant,
    cut: LamportTime,
}

impl ReconciledSet for Heads<'_> {
    type Key = LogId;

    fn present(&self) -> impl Iterator<Item = (u32, LogId)> {
        self.logs.compared(self.now).filter_map(|(id, log)| Some((fingerprint_at(id, log, self.cut)?, id)))
    }

    fn gone(&self) -> impl Iterator<Item = (u32, LogId)> {
        core::iter::empty()
    }
}

impl Heads<'_> {
    /// Appends the header of the last event of a log that we are done with.
    pub(crate) fn encode(&self, id: LogId, out: &mut Vec<u8>) {
        if let Some(log) = self.logs.logs.get(&id) {
            log.header(self.now, log.done).write(out);
        }
    }
}

fn fingerprint_at(id: LogId, log: &Log, cut: LamportTime) -> Option<u32> {
    let count = log.count_until(cut);
    (count > 0).then(|| fingerprint(&[&id.0, &count.to_le_bytes()]))
}

/// Lets [`Logs::digest`] hash only the logs that have had events lately.
#[derive(Debug, Default)]
pub(super) struct CachedDigest {
    /// The logs that are hashed each time. If there are more than `moving_max`, the digest is computed anew.
    moving: BTreeSet<LogId>,
    moving_max: usize,
    /// The sum for all other logs whose last event was sent after `forgotten`.
    resting: u32,
    forgotten: Micros,
    /// From which cut on, and until when, that sum is right.
    cut_min: LamportTime,
    until: Micros,
}

impl CachedDigest {
    /// Moves a log from `resting` to `moving`. Must be called before it gets an event, while it has its old
    /// fingerprint.
    pub(super) fn take_out(&mut self, id: LogId, log: &Log) {
        if self.moving.insert(id) && log.sent_min(log.done) > self.forgotten {
            self.resting = self.resting.wrapping_sub(fingerprint_at(id, log, log.done.ltime).unwrap_or(0));
        }
    }
}

impl Logs {
    pub(crate) const fn heads(&self, now: Instant, cut: LamportTime) -> Heads<'_> {
        Heads { logs: self, now, cut }
    }

    /// The digest of the [`heads`](Self::heads), which is the sum of their fingerprints.
    pub(crate) fn digest(&mut self, now: Instant, cut: LamportTime) -> u32 {
        let is_usable =
            |it: &CachedDigest| it.cut_min <= cut && micros(now) < it.until && it.moving.len() <= it.moving_max;
        let cached = self.cached_digest.take().filter(is_usable).unwrap_or_else(|| self.digest_anew(now, cut));

        let moving = cached.moving.iter().filter_map(|id| {
            let log = self.logs.get(id).filter(|log| log.sent_min(log.done) > self.forgotten(now))?;
            fingerprint_at(*id, log, cut)
        });
        let sum = moving.fold(cached.resting, u32::wrapping_add);
        debug_assert!(
            self.logs.len() > 1000 || sum == self.heads(now, cut).present().map(|it| it.0).fold(0, u32::wrapping_add)
        );

        self.cached_digest = Some(cached);
        sum
    }

    fn digest_anew(&self, now: Instant, cut: LamportTime) -> CachedDigest {
        let mut cached = CachedDigest { forgotten: self.forgotten(now), until: Micros::MAX, ..CachedDigest::default() };
        for (id, log) in self.compared(now) {
            if log.done.ltime > cut {
                cached.moving.insert(id);
            } else {
                cached.resting = cached.resting.wrapping_add(fingerprint_at(id, log, cut).unwrap_or(0));
                cached.cut_min = cached.cut_min.max(log.done.ltime);
                cached.until = cached.until.min(log.sent_min(log.done) + super::COMPARED_FOR);
            }
        }
        CachedDigest { moving_max: cached.moving.len() + self.logs.len() / 32, ..cached }
    }

    /// For each log that members compare or that may go on, the header of the last event that we are done with.
    pub(in crate::serf::user_event) fn headers<'a>(
        &'a self,
        now: Instant,
        roster: &'a Roster,
    ) -> impl Iterator<Item = Header<'a>> {
        let is_told = move |log: &&Log| {
            log.sent_min(log.done) > self.forgotten(now) || log.done.number > 0 && log.is_open(roster)
        };
        self.logs.values().filter(is_told).map(move |log| log.header(now, log.done))
    }

    /// The header of an event; `None` if its log had to make room.
    pub(in crate::serf::user_event) fn header(&self, now: Instant, id: LogId, at: Position) -> Option<Header<'_>> {
        self.logs.get(&id).map(|log| log.header(now, at))
    }

    /// Whether an event that we have got can be fetched, once it is delivered.
    pub(in crate::serf::user_event) fn retains(&self, id: LogId, at: Position) -> bool {
        self.logs.get(&id).is_some_and(|log| at.number > log.dropped.number)
    }

    /// Appends the answer to a request, of at most `room` bytes. Returns false if the request is malformed.
    pub(crate) fn answer(&mut self, now: Instant, request: &[u8], room: usize, out: &mut Vec<u8>) -> bool {
        let Some((request, ranges)) = Request::read(request) else { return false };
        let ranges = Vec::from_iter(ranges);

        // As zone fetcher, we take on all wanted events, also those for which the answer has no room.
        let for_zone = ranges.strip_prefix(&[FOR_ZONE]).unwrap_or_default();
        let mut pending = BTreeSet::new();
        for wanted in for_zone {
            if self.fetch_for_zone(now, *wanted) {
                pending.insert(wanted.log);
            }
        }

        // Appends a part, or returns `None` if it does not fit. One byte is kept for `Found::More`.
        let end = out.len() + room.min(request.room as usize).saturating_sub(1);
        let mut push = |part: Found<'_>| {
            let len = out.len();
            part.write(out);
            if out.len() > end {
                out.truncate(len);
                return None;
            }
            Some(())
        };
        let mut push_all = || {
            for wanted in &ranges {
                if !for_zone.is_empty()
                    && let Some(log) = self.logs.get(&wanted.log)
                    && wanted.first <= log.dropped_by_sender.number
                {
                    push(Found::Dropped(log.header(now, log.dropped_by_sender)))?;
                }
                self.answer_range(now, &request, *wanted, &mut push)?;
            }
            pending.iter().try_for_each(|id| push(Found::Pending(*id)))
        };

        if push_all().is_none() {
            Found::More.write(out);
        }
        true
    }

    /// Pushes the parts of the answer for one range. Returns `None` as soon as `push` does.
    fn answer_range(
        &self,
        now: Instant,
        request: &Request,
        wanted: Wanted,
        push: &mut impl FnMut(Found<'_>) -> Option<()>,
    ) -> Option<()> {
        let Some(log) = self.logs.get(&wanted.log).filter(|log| log.done.number >= wanted.first) else {
            return Some(());
        };
        let is_unwanted = |at: Position| {
            at.number < wanted.first || log.age_of(now, at) > request.age_max && at.ltime < request.replay_from
        };

        // If we have dropped events that the member wants, first name the last known one that is too old for it. It
        // then does not report the events up to that one as missed.
        if let Some(at) = log.burst_ends.iter().find(|at| at.number >= wanted.first && is_unwanted(**at))
            && !is_unwanted(log.dropped)
        {
            push(Found::After(log.header(now, *at)))?;
        }

        // A `Found::After` begins each run of consecutive events. One also ends the range if we are done with later
        // events than the last one sent, and do not have the next.
        let start = log.retained.partition_point(|entry| is_unwanted(entry.position));
        let mut last = None;
        for index in start..=log.retained.len() {
            let before = log.before(index);
            if last != Some(before.number) {
                push(Found::After(log.header(now, before)))?;
            }
            if before.number >= wanted.last {
                break;
            }
            let Some(entry) = log.retained.get(index) else { break };
            let content = self.contents.get(entry);
            push(Found::Event(content.at(entry.position.ltime), log.age_of(now, entry.position)))?;
            last = Some(entry.position.number);
        }
        Some(())
    }

    /// The logs that members compare. See [`forgotten`](Self::forgotten).
    fn compared(&self, now: Instant) -> impl Iterator<Item = (LogId, &Log)> {
        let forgotten = self.forgotten(now);
        self.logs.iter().filter(move |(_, log)| log.sent_min(log.done) > forgotten).map(|(id, log)| (*id, log))
    }
}
