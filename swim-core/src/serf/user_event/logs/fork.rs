//! A *fork*: a process that was restored from a snapshot of its memory gives new events the numbers of others
//! (docs/protocol/membership.md 9). This file notices that, and finds the events that have to be sent again.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use super::Logs;
use super::log::{Content, Micros, Position, micros};
use crate::ids::{LamportTime, Name};
use crate::time::Instant;
use crate::wire::message::anti_entropy::fingerprint;
use crate::wire::serf::UserEvent;
use crate::wire::serf::event_log::{Header, LogId};

#[derive(Debug, Default)]
pub(super) struct Forks {
    /// The forks in the logs of other members, and when we noticed them.
    pub(super) others: BTreeMap<LogId, (Fork, Instant)>,
    /// Another member is known to have our events up to this number.
    confirmed: u64,
    /// How many of our events another member had at the last equal digest. Unlike `confirmed`, this does not wait for
    /// signs of a fork.
    pub(super) agreed: u64,
    /// The next value of `confirmed`, and since when it waits: equal counts prove nothing if a sign of a fork follows.
    matched: Option<(u64, Instant)>,
    /// The log that we have given up last, and the numbers of its events that we have sent again.
    former: Option<(LogId, BTreeSet<u64>)>,
    steps: VecDeque<ForkStep>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Fork {
    /// The lowest number that is known to be used twice. If none is known, it lies beyond `head`.
    pub(crate) first: u64,
    /// The last event of the branch that came first.
    pub(crate) head: Position,
}

#[derive(Debug)]
pub(crate) enum ForkStep {
    /// This member has to hear that its log has forked.
    Tell(Name),
    /// A log of ours has forked.
    Repair(LogId, Fork),
}

pub(super) fn event_fingerprint(event: &UserEvent<'_>) -> u32 {
    fingerprint(&[&event.ltime.0.to_le_bytes(), event.name, event.payload.as_deref().unwrap_or_default()])
}

impl Logs {
    /// Checks that an event whose number we have had is indeed a copy. If it differs, its log has forked: we repair our
    /// own log, and tell the sender of any other.
    pub(in crate::serf) fn check_copy(&mut self, now: Instant, header: &Header<'_>, event: &UserEvent<'_>) {
        let id = LogId::of(header.stamp.name, header.stamp.generation);
        let first = header.stamp.number;
        let Some(log) = self.logs.get(&id) else { return };
        let known = log.retained.binary_search_by_key(&first, |entry| entry.position.number);
        let differs = match known.map(|index| &log.retained[index]) {
            Ok(known) => {
                let content = self.contents.get(known);
                (known.position.ltime, content.parts()) != (event.ltime, (event.name, event.payload.as_deref()))
            }
            Err(_) => {
                log.last_dropped.is_some_and(|(number, known)| number == first && known != event_fingerprint(event))
            }
        };
        if !differs {
            return;
        }

        if self.is_or_was_own(id) {
            self.note_own_fork(id, Fork { first, head: Position::of(now, header) });
        } else {
            // Events of the new branch may have overtaken this one.
            let earlier = log.retained.partition_point(|entry| entry.position.sent < micros(now) - RESTORE_TAKES);
            let new = Fork { first: u64::MAX, head: log.before(earlier) };
            let (fork, noticed) = self.forks.others.entry(id).or_insert((new, now));
            if now - *noticed > ONE_RESTORE {
                *fork = new;
                *noticed = now;
            }

            if !(fork.first..=fork.head.number).contains(&first) {
                fork.first = fork.first.min(first);
                fork.head.number = fork.head.number.max(first);
                self.forks.steps.push_back(ForkStep::Tell(log.name.clone()));
            }
        }
    }

    fn is_or_was_own(&self, id: LogId) -> bool {
        id == self.own || self.forks.former.as_ref().is_some_and(|(former, _)| *former == id)
    }

    pub(in crate::serf) fn note_own_fork(&mut self, id: LogId, fork: Fork) {
        if self.is_or_was_own(id) {
            self.forks.steps.push_back(ForkStep::Repair(id, fork));
        }
    }

    /// What the sender of a log has to hear, if that has forked.
    pub(in crate::serf) fn fork(&self, now: Instant, id: impl FnOnce() -> LogId) -> Option<(u64, Header<'_>)> {
        if self.forks.others.is_empty() {
            return None;
        }
        let id = id();
        let (fork, _) = self.forks.others.get(&id)?;
        Some((fork.first, self.header(now, id, fork.head)?))
    }

    /// Notes that another member has as many events as we have, up to this Lamport time.
    pub(crate) fn confirm_own(&mut self, now: Instant, cut: LamportTime) {
        let Forks { confirmed, matched, agreed, .. } = &mut self.forks;
        let count = self.logs.get(&self.own).map(|log| log.count_until(cut));
        *agreed = count.unwrap_or(0);
        if let Some((number, _)) = matched.take_if(|(_, since)| now - *since >= SIGN_WITHIN) {
            *confirmed = number.max(*confirmed);
        }
        if matched.is_none() {
            *matched = count.map(|count| (count, now));
        }
    }

    #[inline]
    pub(crate) fn poll_fork(&mut self) -> Option<ForkStep> {
        self.forks.steps.pop_front()
    }

    /// Goes on in the log `own`, and returns the events of the `forked` one that the others take for copies.
    pub(in crate::serf) fn leave_fork(
        &mut self,
        forked: LogId,
        Fork { first, head }: Fork,
        own: LogId,
    ) -> Vec<Content> {
        let mut confirmed = u64::MAX;
        if own != self.own {
            confirmed = core::mem::take(&mut self.forks.confirmed);
            self.forks.matched = None;
            self.forks.former = Some((self.own, BTreeSet::new()));
            self.own = own;
        }

        let former = self.forks.former.as_mut().filter(|(former, _)| *former == forked);
        let (Some((_, resent)), Some(log)) = (former, self.logs.get(&forked)) else { return Vec::new() };

        // We cannot tell when we were restored, but it was after the last event of the other branch.
        let is_lost = |at: Position| {
            at.number <= head.number && (at.number >= first || at.number > confirmed && at.sent > head.sent)
        };
        let mut lost = Vec::new();
        for entry in &log.retained {
            if is_lost(entry.position) && resent.insert(entry.position.number) {
                lost.push(self.contents.get(entry));
            }
        }
        lost
    }
}

/// A sign of a fork that comes later than this is taken for another restore of the same snapshot.
const ONE_RESTORE: Duration = Duration::from_secs(10);
/// An equal count is confirmed after this time, unless we have left the log because of a fork.
const SIGN_WITHIN: Duration = Duration::from_secs(2);
/// No restore is quicker, so events that were sent longer ago than this belong to the first branch.
const RESTORE_TAKES: Micros = 100_000;
