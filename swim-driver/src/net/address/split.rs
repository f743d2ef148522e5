//! Notices when the members that a join has brought cannot be reached at their addresses. They fail within seconds, and
//! none has ever answered a probe, not even the other party of the join, which has just shown that it runs.

use core::net::IpAddr;
use core::time::Duration;

use swim_core::Instant;

#[derive(Debug, Default)]
pub(crate) struct Split {
    /// Our end of the latest connection with a new peer, if that is not our advertised address. Taken by a trial.
    source: Option<IpAddr>,
    trial: Option<Trial>,
}

/// The time after a join in which its members fail if we cannot reach them.
#[derive(Clone, Copy, Debug)]
struct Trial {
    source: IpAddr,
    began: Instant,
    unreached: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Census {
    /// The other members that are alive or have failed.
    pub(crate) others: usize,
    /// Those that have failed, and have never answered a probe of ours.
    pub(crate) unreached: usize,
    /// Whether one of those has exchanged states with us through another address than it advertises.
    pub(crate) has_partner: bool,
    pub(crate) stall_tolerance: Duration,
}

impl Split {
    pub(crate) const fn note_new_peer(&mut self, source: IpAddr) {
        self.source = Some(source);
    }

    /// Returns our end of the join whose members have failed. The `census` is taken only during a trial.
    pub(crate) fn check(&mut self, now: Instant, census: impl FnOnce() -> Census) -> Option<IpAddr> {
        if self.trial.is_none() && self.source.is_none() {
            return None;
        }

        let Census { others, unreached, has_partner, stall_tolerance } = census();
        self.trial.take_if(|trial| now - trial.began > stall_tolerance.saturating_add(TRIAL));
        if self.trial.is_none() {
            self.trial = self.source.take().map(|source| Trial { source, began: now, unreached });
        }

        let trial = self.trial?;
        let failed = unreached.saturating_sub(trial.unreached);
        // A site has at least two members: one that nobody reaches moves to another address. And in a large cluster,
        // most members have not been probed by us yet when they crash.
        let is_split = has_partner && failed >= 2 && failed * 4 >= others;
        if is_split { Some(trial.source) } else { None }
    }
}

const TRIAL: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_members_that_fail_right_after_a_join_show_a_split() {
        #[rustfmt::skip]
        let table = [
            // other members, the unreached ones at the join, the time of the next check, the unreached ones then, and
            // whether the other party of the join is among them
            ("two sites",                  3,  0, 6,  2, true,  true),
            ("the seed crashes",           3,  0, 6,  1, true,  false),
            ("two others had crashed",     3,  0, 6,  2, false, false),
            ("failures before the join",   3,  2, 6,  2, true,  false),
            ("failures long after it",     3,  0, 60, 2, true,  false),
            ("crashes in a large cluster", 50, 0, 6,  3, true,  false),
        ];
        let (source, at) = (IpAddr::from([10, 8, 0, 1]), |seconds| Instant::after_origin(Duration::from_secs(seconds)));
        for (story, others, before, seconds, after, has_partner, expected) in table {
            let census = |unreached| move || Census { others, unreached, has_partner, stall_tolerance: Duration::ZERO };
            let mut split = Split::default();
            split.note_new_peer(source);
            assert_eq!(split.check(at(0), census(before)), None, "{story}");
            assert_eq!(split.check(at(seconds), census(after)), expected.then_some(source), "{story}");
        }
        assert_eq!(Split::default().check(at(0), || unreachable!("no join has used another address")), None);
    }
}
