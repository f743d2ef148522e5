//! Keeps the work of two leaders apart, if it needs time to stop (docs/protocol/elections.md 5).
//!
//! A leader's work may go on for a *grace* after its lease. So each request of a leader says for how long its work can
//! last at most, and each participant passes the latest such time on. The majority of the next leader includes a member
//! that knows it, and that leader waits until then. It need not wait if it has heard that the work has ended.

use core::time::Duration;

use crate::time::Instant;
use crate::wire::election::WorkNews;

/// For the agent: how a member takes part in an election whose leader runs a command.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Role {
    /// For how long the work may outlast the lease.
    pub grace: Duration,
    /// Whether the member never becomes a candidate.
    pub only_votes: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Work {
    /// `None` if this member only passes on what it hears.
    role: Option<Role>,
    /// No work that this member has heard of lasts beyond this time.
    busy_until: Instant,
    /// All work with a token up to this one has ended.
    ended: u64,
    /// The last token that this member has chosen.
    term: Option<Term>,
}

#[derive(Clone, Copy, Debug)]
struct Term {
    token: u64,
    /// The highest token that an earlier leader can have had, or 0 if none is known.
    after: u64,
    /// When the work of all earlier leaders is over at the latest.
    free_at: Instant,
}

impl Work {
    /// An earlier process may have voted for a leader, and is taken to have known the same grace.
    pub(super) fn new(now: Instant, lease: Duration, role: Role) -> Self {
        Self { role: Some(role), busy_until: now + lasts(lease, role), ended: 0, term: None }
    }

    pub(super) const fn has_role(&self) -> bool {
        self.role.is_some()
    }

    pub(super) fn only_votes(&self) -> bool {
        self.role.is_some_and(|role| role.only_votes)
    }

    pub(super) const fn has_had_term(&self) -> bool {
        self.term.is_some()
    }

    pub(super) fn hear(&mut self, now: Instant, news: WorkNews) {
        self.ended = self.ended.max(news.ended);
        if !news.busy_for.is_zero() {
            self.busy_until = self.busy_until.max(now + news.busy_for);
        }
    }

    /// What our messages say. While we have a token, each of them may ask for this `lease`.
    pub(super) fn news(&self, now: Instant, lease: Option<Duration>) -> WorkNews {
        let own = lease.zip(self.role).map(|(lease, role)| lasts(lease, role)).unwrap_or_default();
        let (has_role, only_votes) = (self.role.is_some(), self.only_votes());
        WorkNews { has_role, only_votes, busy_for: own.max(self.busy_until - now), ended: self.ended }
    }

    /// Must be called when this member chooses a `token`, with the highest that it has known before. All earlier
    /// leases have ended by then. Our own grace counts too, because the voters that knew better may have restarted.
    pub(super) fn begin_term(&mut self, now: Instant, token: u64, after: u64) {
        let free_at = |role| self.busy_until.max(now + lasts(Duration::ZERO, role));
        self.term = self.role.map(|role| Term { token, after, free_at: free_at(role) });
    }

    /// From when the work with this token may run.
    pub(super) fn free_at(&self, token: u64) -> Option<Instant> {
        let term = self.term.filter(|term| term.token == token)?;
        Some(if (1..=self.ended).contains(&term.after) { Instant::ZERO } else { term.free_at })
    }

    /// Notes that our work with this token has ended, or will never begin. Returns whether that speaks for all earlier
    /// work too, which it does only if our own wait is over.
    pub(super) fn end(&mut self, now: Instant, token: u64) -> bool {
        let is_free = self.free_at(token).is_some_and(|at| at <= now);
        if is_free {
            self.ended = self.ended.max(token);
        }
        is_free
    }
}

/// For how long work can last after the request for a lease. The tenth is for clocks that run at different speeds, as
/// is the tenth by which a leader shortens its lease.
fn lasts(lease: Duration, role: Role) -> Duration {
    lease.saturating_add(role.grace.saturating_mul(11) / 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(3);

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    /// A member that has chosen the token 8 after 7, whose leader has a grace of 10 s and has asked at 20 s.
    fn successor() -> Work {
        let role = |seconds| Role { grace: Duration::from_secs(seconds), only_votes: false };
        let mut work = Work::new(at(0), LEASE, role(1));
        work.hear(at(20_000), Work::new(at(0), LEASE, role(10)).news(at(20_000), Some(LEASE)));
        work.begin_term(at(21_000), 8, 7);
        work
    }

    #[test]
    fn a_successor_waits_for_the_grace_of_the_last_leader_unless_its_work_has_ended() {
        for (ended, free_at) in [(0, 34_000), (6, 34_000), (7, 0)] {
            let mut work = successor();
            work.hear(at(21_000), WorkNews { ended, ..WorkNews::default() });
            assert_eq!((work.free_at(8), work.free_at(7)), (Some(at(free_at)), None), "{ended}");
        }
    }

    #[test]
    fn a_leader_that_still_waits_cannot_say_that_all_work_has_ended() {
        let mut work = successor();
        assert!(!work.end(at(33_999), 8) && !work.end(at(34_000), 9));
        assert_eq!(work.news(at(33_000), None).busy_for, Duration::from_secs(1));
        assert!(work.end(at(34_000), 8));
        assert_eq!(work.news(at(34_000), None).ended, 8);
    }

    #[test]
    fn a_leader_that_has_heard_of_no_work_waits_for_its_own_grace() {
        for (chosen, after, free_at) in [(3000, 0, 14_000), (60_000, 7, 71_000)] {
            let mut work = Work::new(at(0), LEASE, Role { grace: Duration::from_secs(10), only_votes: false });
            work.begin_term(at(chosen), 8, after);
            assert_eq!(work.free_at(8), Some(at(free_at)));
        }
    }
}
