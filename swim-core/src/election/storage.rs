//! Keeps the fencing tokens in the snapshot, so that they do not fall when members restart.
//!
//! `rules.rs` holds back a vote or the lead until its token is stored. [`Tokens`] has the records for that, and
//! [`TokenSync`] follows the disk, to repeat a write that has failed and to warn of one that hangs.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use crate::serf::snapshot::Record;
use crate::time::Instant;

/// The highest token of each election in which this node or an earlier process has taken part.
#[derive(Debug, Default)]
pub(crate) struct Tokens {
    by_election: BTreeMap<Arc<[u8]>, u64>,
    /// The elections whose token the driver has not fetched yet.
    unwritten: BTreeSet<Arc<[u8]>>,
}

impl Tokens {
    /// Takes over the tokens of the snapshot.
    pub(crate) fn restore(&mut self, restored: BTreeMap<Arc<[u8]>, u64>) {
        let mut all = Vec::from_iter(restored);
        all.sort_by_key(|(_, token)| Reverse(*token));
        self.by_election = all.into_iter().take(ELECTIONS_MAX).collect();
        self.unwritten.clear();
    }

    pub(super) fn get(&self, election: &[u8]) -> u64 {
        self.by_election.get(election).copied().unwrap_or(0)
    }

    /// Queues a record. If there is no room, it replaces the lowest token, which is usually the oldest.
    pub(super) fn write(&mut self, election: &Arc<[u8]>, token: u64) {
        if self.by_election.len() >= ELECTIONS_MAX
            && !self.by_election.contains_key(election)
            && let Some(lowest) = self.by_election.iter().min_by_key(|(_, token)| **token).map(|(name, _)| name.clone())
        {
            self.by_election.remove(&lowest);
            self.unwritten.remove(&lowest);
        }
        self.by_election.insert(election.clone(), token);
        self.unwritten.insert(election.clone());
    }

    pub(crate) fn poll(&mut self) -> Option<Record<'static>> {
        let election = self.unwritten.pop_first()?;
        Some(Record::Token { election: Cow::Owned(election.to_vec()), token: self.get(&election) })
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.by_election
            .iter()
            .map(|(election, token)| Record::Token { election: Cow::Borrowed(election), token: *token })
    }
}

/// The wait for the disk in one election.
#[derive(Debug)]
pub(super) struct TokenSync {
    /// When the member may first vote. Until then, nothing waits for the disk, which is busy with the start.
    begins: Instant,
    /// The highest token that we have asked the driver to sync.
    asked: u64,
    /// When the disk counts as slow. It stays in the past while the disk hangs.
    deadline: Option<Instant>,
    /// When to ask again, if the last sync has failed.
    retry_at: Option<Instant>,
}

impl TokenSync {
    pub(super) const fn new(begins: Instant) -> Self {
        Self { begins, asked: 0, deadline: None, retry_at: None }
    }

    /// Whether this token has to be written now.
    pub(super) fn ask(&mut self, now: Instant, lease: Duration, token: u64) -> bool {
        let is_due = token > self.asked || self.retry_at.is_some_and(|at| at <= now);
        if is_due {
            self.asked = token;
            self.retry_at = None;
            self.deadline.get_or_insert(now.max(self.begins) + wait_max(lease));
        }
        is_due
    }

    /// Handles the end of a sync. If a later token waits, its sync begins only now.
    pub(super) fn on_done(&mut self, now: Instant, lease: Duration, token: u64, is_stored: bool) {
        self.deadline = (token < self.asked).then(|| now.max(self.begins) + wait_max(lease));
        self.retry_at = (token == self.asked && !is_stored).then(|| now + lease);
    }

    /// Whether we have asked for this token, and have not heard of the latest one yet.
    pub(super) fn awaits(&self, token: u64) -> bool {
        self.deadline.is_some() && token <= self.asked
    }

    pub(super) fn is_late(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|at| at <= now)
    }

    /// When [`ask`](Self::ask) or [`is_late`](Self::is_late) next has news.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        self.retry_at.or(self.deadline.filter(|at| now < *at))
    }
}

fn wait_max(lease: Duration) -> Duration {
    lease / 3
}

/// Maximum number of elections whose tokens the snapshot keeps.
const ELECTIONS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn name(n: usize) -> Arc<[u8]> {
        format!("e{n}").as_bytes().into()
    }

    #[test]
    fn the_lowest_tokens_make_room() {
        let mut tokens = Tokens::default();
        tokens.restore((1..=ELECTIONS_MAX + 1).map(|n| (name(n), n as u64)).collect());
        assert_eq!([1, 2].map(|n| tokens.get(&name(n))), [0, 2]);

        tokens.write(&name(2), 3);
        tokens.write(&name(3), 9000);
        assert_eq!(tokens.records().count(), ELECTIONS_MAX, "known elections need no room");
        tokens.write(&name(1), 1);
        assert_eq!([1, 2, 3].map(|n| tokens.get(&name(n))), [1, 0, 9000]);
        assert_eq!((tokens.records().count(), core::iter::from_fn(|| tokens.poll()).count()), (ELECTIONS_MAX, 2));
    }

    #[test]
    fn a_failed_write_is_repeated_after_a_lease() {
        let (lease, at) = (Duration::from_secs(3), |millis| Instant::ZERO + Duration::from_millis(millis));
        let mut sync = TokenSync::new(at(0));
        assert!(sync.ask(at(0), lease, 1));
        sync.on_done(at(10), lease, 1, false);
        assert_eq!(sync.due(at(10)), Some(at(3010)));
        assert_eq!([3009, 3010, 3011].map(|millis| sync.ask(at(millis), lease, 1)), [false, true, false]);
    }

    #[test]
    fn each_sync_gets_a_third_of_the_lease() {
        let (lease, at) = (Duration::from_secs(3), |millis| Instant::ZERO + Duration::from_millis(millis));
        let mut sync = TokenSync::new(at(0));
        assert!(sync.ask(at(0), lease, 1) && !sync.ask(at(0), lease, 1) && sync.ask(at(500), lease, 2));
        assert_eq!((sync.deadline, sync.awaits(2), sync.awaits(3)), (Some(at(1000)), true, false));
        sync.on_done(at(800), lease, 1, true);
        assert_eq!(sync.deadline, Some(at(1800)));
        sync.on_done(at(900), lease, 2, true);
        assert_eq!((sync.deadline, sync.awaits(2)), (None, false));

        let mut sync = TokenSync::new(at(3000));
        assert!(sync.ask(at(0), lease, 1) && sync.ask(at(100), lease, 2));
        assert_eq!(sync.deadline, Some(at(4000)), "the wait begins when the member may first vote");
        sync.on_done(at(1800), lease, 1, true);
        assert_eq!(sync.deadline, Some(at(4000)));
    }
}
