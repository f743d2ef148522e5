//! Keeps the first events of a process for consumers that subscribe a moment later.
//!
//! A program's member joins its seeds at once, so readers get the events of that join. An agent that restarts gets the
//! user events that it has missed before any client has connected again, so each goes to the first stream that wants
//! it. The second is told that it has missed it. No further one is, because a client may answer with a new stream.

use core::time::Duration;
use std::sync::Arc;

use swim_core::{Event, Instant};

use super::consumer::{Consumer, Id, Policy};
use super::entry::{Entry, OVERHEAD};
use super::{Inbox, is_starting};

#[derive(Debug)]
pub(super) struct Early {
    is_for_streams: bool,
    /// Whether the member has known another one.
    pub(super) has_company: bool,
    kept: Vec<Kept>,
    bytes: usize,
}

#[derive(Debug)]
struct Kept {
    entry: Arc<Entry>,
    claim: Claim,
    /// The streams with a claimant that have got it live.
    live: Vec<Id>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    None,
    /// A stream of this client has begun with it.
    Taken(u64),
    Reported,
}

impl Early {
    pub(super) const fn for_streams() -> Self {
        Self { is_for_streams: true, has_company: false, kept: Vec::new(), bytes: 0 }
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        if self.is_for_streams { !is_starting(now) } else { now - Instant::ZERO > FIRST_JOIN_KEPT_FOR }
    }

    /// How many user events no stream has got.
    pub(super) fn unclaimed(&self) -> u64 {
        let unclaimed = self.kept.iter().filter(|it| it.claim == Claim::None && it.live.is_empty());
        unclaimed.map(|it| it.entry.user_events()).fold(0, u64::saturating_add)
    }

    /// Beyond the limit, one more entry counts the rest.
    fn keep(&mut self, mut entry: Arc<Entry>, mut live: Vec<Id>, bytes_max: usize) {
        if self.bytes > bytes_max {
            let is_rest = |last: &mut Kept| last.claim == Claim::None && last.entry.is_report() && last.live.is_empty();
            let earlier = self.kept.pop_if(is_rest).map_or(0, |rest| rest.entry.user_events());
            entry = Arc::new(Entry::report(entry.order, earlier.saturating_add(entry.user_events().max(1)), None));
            live.clear();
        }
        let boxed = entry.other().map_or(0, size_of_val);
        self.bytes = self.bytes.saturating_add(OVERHEAD + boxed + entry.len() + size_of_val(&*live));
        self.kept.push(Kept { entry, claim: Claim::None, live });
    }
}

impl Inbox {
    /// Must be called at the start of a member that joins its seeds at once.
    pub(crate) fn keep_first_join(&mut self) {
        self.early = Some(Early { is_for_streams: false, ..Early::for_streams() });
    }

    /// Must be called when the program joins by itself. It expects no earlier events then.
    pub(crate) fn forget_first_join(&mut self) {
        self.early.take_if(|early| !early.is_for_streams);
    }

    /// Keeps the events of this client's streams again, because it has turned out to be an onlooker.
    pub(crate) fn give_back(&mut self, client: u64) {
        let mut streams = Vec::new();
        for (id, consumer) in &mut self.consumers {
            if let Policy::Stream(claimant) = &mut consumer.policy {
                streams.extend(claimant.take_if(|it| it.client == client).map(|_| *id));
            }
        }
        for kept in self.early.iter_mut().flat_map(|early| &mut early.kept) {
            kept.live.retain(|id| !streams.contains(id));
            if kept.claim == Claim::Taken(client) {
                kept.claim = Claim::None;
            }
        }
    }

    pub(super) fn keep_early(&mut self, entry: &Arc<Entry>) {
        let Some(early) = &mut self.early else { return };
        let is_of_users = entry.user_events() > 0;
        let is_kept = if early.is_for_streams {
            is_of_users
        } else {
            // With a snapshot, the user events wait in the places of their readers.
            let is_done_elsewhere = self.readers.has_work_begun || is_of_users && self.owed.is_some();
            early.has_company && (describes_members(entry) || !is_done_elsewhere)
        };
        if is_kept {
            let is_live = |it: &Consumer| matches!(it.policy, Policy::Stream(Some(_))) && it.interest.wants(entry);
            let live = self.consumers.iter().filter(|(_, it)| is_live(it)).map(|(id, _)| *id).collect();
            early.keep(entry.clone(), live, self.limits.bytes.max(BYTES_MIN));
        }
    }

    /// Work must not be done twice, so once it may have begun, a reader gets only what describes members.
    pub(super) fn repeat_first_join(&mut self, id: Id) {
        let (Some(early), Some(reader)) = (&self.early, self.consumers.get_mut(&id)) else { return };
        for Kept { entry, .. } in early.kept.iter().filter(|_| !early.is_for_streams) {
            if !self.readers.has_work_begun || describes_members(entry) || entry.is_report() {
                reader.offer(entry, self.limits, &mut self.out);
            }
        }
    }

    /// Lets a new stream begin with the kept events that it wants. A stream that has got an event live is the first
    /// for it, except towards one that is clearly another program's.
    pub(super) fn claim_early(&mut self, id: Id) {
        let (Some(early), Some(stream)) = (&mut self.early, self.consumers.get(&id)) else { return };
        let Policy::Stream(Some(claimant)) = &stream.policy else { return };
        let is_of_other_program = |live: &Id| match self.consumers.get(live).map(|it| &it.policy) {
            Some(Policy::Stream(Some(other))) => other.client != claimant.client && other.filter != claimant.filter,
            _ => false,
        };

        let wants_reports = stream.interest.wants(&Entry::report(0, 1, None));
        let (mut taken, mut missed) = (Vec::new(), 0_u64);
        for kept in early.kept.iter_mut().filter(|kept| stream.interest.wants(&kept.entry)) {
            if kept.claim == Claim::None && kept.live.iter().all(is_of_other_program) {
                kept.claim = Claim::Taken(claimant.client);
                taken.push(kept.entry.clone());
            } else if kept.claim != Claim::Reported && wants_reports {
                kept.claim = Claim::Reported;
                missed = missed.saturating_add(kept.entry.user_events());
            }
        }

        let Some(stream) = self.consumers.get_mut(&id) else { return };
        let report = (missed > 0).then(|| Arc::new(Entry::report(0, missed, None)));
        report.into_iter().chain(taken).for_each(|entry| stream.queue.push(entry, &mut self.out.notes));
    }
}

fn describes_members(entry: &Entry) -> bool {
    matches!(entry.other(), Some(Event::Member { .. } | Event::Values { .. }))
}

/// For how long after the start a new reader gets the events of the first join.
const FIRST_JOIN_KEPT_FOR: Duration = Duration::from_millis(1500);
/// So much is kept even if little is retained, because the join to a large cluster must fit.
const BYTES_MIN: usize = 32 << 20;
