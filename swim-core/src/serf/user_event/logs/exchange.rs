//! What we tell other members about our logs: how far each has come, and the events that they ask for.

use alloc::vec::Vec;

use super::Logs;
use super::log::{Log, Micros, Position, micros};
use crate::ids::LamportTime;
use crate::roster::Roster;
use crate::swim::anti_entropy::ranges::ReconciledSet;
use crate::time::Instant;
use crate::wire::message::anti_entropy::fingerprint;
use crate::wire::serf::event_log::{Found, Header, LogId, Request, Wanted};

/// How far each log had come at a Lamport time, as a set that can be compared with that of another member.
pub(crate) struct Heads<'a> {
    logs: &'a Logs,
    now: Instant,
    cut: LamportTime,
}

impl ReconciledSet for Heads<'_> {
    type Key = LogId;

    fn present(&self) -> impl Iterator<Item = (u32, LogId)> {
        let counts = self.logs.compared(self.now).map(|(id, log)| (id, log.count_until(self.cut)));
        counts.filter(|(_, count)| *count > 0).map(|(id, count)| (fingerprint(&[&id.0, &count.to_le_bytes()]), id))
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

impl Logs {
    pub(crate) const fn heads(&self, now: Instant, cut: LamportTime) -> Heads<'_> {
        Heads { logs: self, now, cut }
    }

    /// The sum of the fingerprints of the [`heads`](Self::heads).
    pub(crate) fn sum(&mut self, now: Instant, cut: LamportTime) -> u32 {
        if let Some((_, _, sum)) = self.known_sum.filter(|(known, until, _)| *known == cut && micros(now) < *until) {
            return sum;
        }
        let sum = self.heads(now, cut).present().map(|(fingerprint, _)| fingerprint).fold(0, u32::wrapping_add);
        let oldest = self.compared(now).map(|(_, log)| log.done.sent).min();
        self.known_sum = Some((cut, oldest.map_or(Micros::MAX, |sent| sent + super::COMPARED_FOR), sum));
        sum
    }

    /// For each log that members compare or that may go on, the header of the last event that we are done with.
    pub(in crate::serf::user_event) fn headers<'a>(
        &'a self,
        now: Instant,
        roster: &'a Roster,
    ) -> impl Iterator<Item = Header<'a>> {
        let is_told =
            move |log: &&Log| log.done.sent > self.forgotten(now) || log.done.number > 0 && log.is_open(roster);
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
    pub(crate) fn answer(&self, now: Instant, request: &[u8], room: usize, out: &mut Vec<u8>) -> bool {
        let Some((request, mut ranges)) = Request::read(request) else { return false };
        let end = out.len() + room.min(request.room as usize).saturating_sub(1);
        let mut push = |part: Found<'_>| {
            let len = out.len();
            part.write(out);
            let fits = out.len() <= end;
            out.truncate(if fits { out.len() } else { len });
            fits.then_some(())
        };
        if ranges.try_for_each(|wanted| self.answer_range(now, &request, wanted, &mut push)).is_none() {
            Found::More.write(out);
        }
        true
    }

    /// Returns `None` as soon as `push` does.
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
        let is_unwanted =
            |at: Position| at.number < wanted.first || at.age(now) > request.age_max && at.ltime < request.replay_from;
        let start = log.retained.partition_point(|entry| is_unwanted(entry.position));
        let mut last = None;
        for index in start..=log.retained.len() {
            let before = log.before(index);
            if last != Some(before.number) {
                push(Found::After(log.header(now, before)))?;
            }
            let Some(entry) = log.retained.get(index).filter(|_| before.number < wanted.last) else { break };
            push(Found::Event(entry.content.at(entry.position.ltime), entry.position.age(now)))?;
            last = Some(entry.position.number);
        }
        Some(())
    }

    fn compared(&self, now: Instant) -> impl Iterator<Item = (LogId, &Log)> {
        let forgotten = self.forgotten(now);
        self.logs.iter().filter(move |(_, log)| log.done.sent > forgotten).map(|(id, log)| (*id, log))
    }
}
