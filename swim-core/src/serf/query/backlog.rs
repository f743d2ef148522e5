//! Tells how long a query may have waited in the socket while our process was paused.

use core::time::Duration;

use crate::stats::Stats;
use crate::time::Instant;

/// The last pause of this process.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlog {
    pause: Duration,
    woke: Instant,
    /// How many of our probes had been answered by then.
    answered: u64,
}

impl Backlog {
    pub(super) const fn after(pause: Duration, now: Instant, stats: &Stats) -> Self {
        Self { pause, woke: now, answered: stats.probes_acked_directly }
    }

    /// The whole pause, until the socket has given up all that had waited. The answer to a probe that we have sent
    /// since comes after that.
    pub(super) fn wait(&self, now: Instant, stats: &Stats) -> Duration {
        let is_over = stats.probes_acked_directly > self.answered || now - self.woke >= READ_WITHIN;
        if is_over { Duration::ZERO } else { self.pause }
    }
}

/// If no probe is answered, the backlog ends after this time.
const READ_WITHIN: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_ends_with_an_answered_probe_or_after_a_moment() {
        let (pause, woke, mut stats) = (Duration::from_secs(5), Instant::from_nanos(9), Stats::default());
        let backlog = Backlog::after(pause, woke, &stats);
        assert_eq!(backlog.wait(woke + READ_WITHIN / 2, &stats), pause);
        assert_eq!(backlog.wait(woke + READ_WITHIN, &stats), Duration::ZERO);
        stats.probes_acked_directly += 1;
        assert_eq!(backlog.wait(woke, &stats), Duration::ZERO);
    }
}
