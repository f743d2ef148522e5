//! How long a member waits before it campaigns again. Safety needs only that it waits at all, so that its next request
//! does not have a lower `number` than its last `Release`.
//!
//! After giving up, a member backs off for a time that differs from member to member, so that the same candidates do
//! not split the votes again. A member that *keeps losing* probably cannot hear the leader. Many such members would
//! flood the others with requests, so each backs off for longer.

use core::time::Duration;

use crate::time::Instant;

/// In all methods, `others` is the number of other participants that this member knows.
#[derive(Clone, Debug)]
pub(super) struct CampaignBackoff {
    /// This member does not become a candidate before this time.
    until: Instant,
    /// When this member has last given up without a majority, and when before that. `note_rival` sets both.
    last_defeat: Option<Instant>,
    earlier_defeat: Option<Instant>,
}

impl CampaignBackoff {
    pub(super) const fn new(now: Instant) -> Self {
        Self { until: now, last_defeat: None, earlier_defeat: None }
    }

    /// Begins to back off for between a third of a lease and a whole one, as the random number `run` says. For a member
    /// that `keeps_losing`, that time is multiplied by the [`crowd_factor`].
    pub(super) fn begin(&mut self, now: Instant, lease: Duration, run: u64, others: usize, keeps_losing: bool) {
        let interval = lease / 3 + lease / 96 * (run % 64) as u32;
        let factor = if keeps_losing { crowd_factor(others) } else { 1 };
        self.until = now + interval * factor;
    }

    pub(super) const fn end(&mut self, now: Instant) {
        self.until = now;
    }

    pub(super) const fn note_defeat(&mut self, now: Instant) {
        self.earlier_defeat = self.last_defeat;
        self.last_defeat = Some(now);
    }

    /// Notes a sign of a rival that this member does not hear. It counts as two defeats.
    pub(super) const fn note_rival(&mut self, now: Instant) {
        self.earlier_defeat = Some(now);
        self.last_defeat = Some(now);
    }

    pub(super) const fn forget_defeats(&mut self) {
        self.earlier_defeat = None;
        self.last_defeat = None;
    }

    pub(super) const fn until(&self) -> Instant {
        self.until
    }

    /// Whether this member has lately had two defeats among many participants.
    pub(super) fn keeps_losing(&self, now: Instant, lease: Duration, others: usize) -> bool {
        others > FEW_MAX && self.earlier_defeat.is_some_and(|at| now - at < lease * 3 * crowd_factor(others))
    }
}

/// How many times as long a member backs off if it keeps losing. Among many, another one is soon ready to campaign.
fn crowd_factor(others: usize) -> u32 {
    (others / PARTICIPANTS_PER_FACTOR).clamp(1, FACTOR_MAX) as u32
}

/// With at most this many other participants, a member never counts as one that keeps losing.
const FEW_MAX: usize = 8;
const PARTICIPANTS_PER_FACTOR: usize = 16;
const FACTOR_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(960);

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn two_recent_defeats_among_many_mean_that_a_member_keeps_losing() {
        #[rustfmt::skip]
        let table = [
            // defeats, other participants, ms since the defeats; keeps losing
            (1, 9,  0,    false),
            (2, 8,  0,    false),
            (2, 9,  2879, true),
            (2, 9,  2880, false),
            (2, 32, 5759, true),
            (2, 32, 5760, false),
        ];
        for (defeats, others, millis, expected) in table {
            let mut backoff = CampaignBackoff::new(at(0));
            (0..defeats).for_each(|_| backoff.note_defeat(at(0)));
            assert_eq!(backoff.keeps_losing(at(millis), LEASE, others), expected, "{defeats} {others} {millis}");
        }
    }

    #[test]
    fn how_long_a_member_backs_off() {
        #[rustfmt::skip]
        let table = [
            // run, other participants, keeps losing; ms
            (64, 500, false, 320),
            (63, 500, false, 950),
            (0,  31,  true,  320),
            (0,  32,  true,  640),
            (0,  500, true,  2560),
        ];
        for (run, others, keeps_losing, millis) in table {
            let mut backoff = CampaignBackoff::new(at(0));
            backoff.begin(at(0), LEASE, run, others, keeps_losing);
            assert_eq!(backoff.until(), at(millis), "{run} {others} {keeps_losing}");
        }
    }
}
