//! Warns if the main loop has not run for so long that the others may declare the member failed.
//!
//! | name | level | fields | meaning |
//! |---|---|---|---|
//! | `member_paused` | WARN | `ms`, `cause` | this node did not run for `ms` milliseconds; it may be marked as failed |

use core::time::Duration;
use std::time::Instant;

use tracing::warn;

pub(super) struct Stalls {
    limit: Duration,
    warned: Option<Instant>,
}

impl Stalls {
    pub(super) fn new(tolerance: Option<Duration>) -> Self {
        // The loop may have slept for a second when the stall began.
        Self { limit: tolerance.map_or(Duration::from_secs(2), |it| it / 3 * 2), warned: None }
    }

    /// Must be called when the loop wakes, which it wanted to do by the `deadline`. Returns whether it has warned.
    pub(super) fn note_wake(&mut self, deadline: Option<Instant>, now: Instant) -> bool {
        let stall = deadline.map_or(Duration::ZERO, |deadline| now.saturating_duration_since(deadline));
        let is_news = stall > self.limit && self.warned.is_none_or(|at| now - at >= WARNING_INTERVAL);
        if is_news {
            self.warned = Some(now);
            let seconds = stall.as_secs_f64();
            warn!(
                name: "member_paused", target: "swim_driver::drive",
                ms = stall.as_millis(), cause = %CAUSE, runtime_hint = %RUNTIME_HINT,
                "this member was paused or starved of CPU for {seconds:.1} s, and may be marked as failed"
            );
        }
        is_news
    }
}

const CAUSE: &str = "the process was paused or starved of CPU";
const RUNTIME_HINT: &str = "a task may also block its runtime: see `Tokio::own_thread`";
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_stalls_are_reported_once_a_minute() {
        let (mut stalls, start) = (Stalls::new(Some(Duration::from_secs(9))), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let wakes = [(1, 0), (1, 6), (10, 17), (20, 30), (70, 80)];
        assert_eq!(wakes.map(|(due, now)| stalls.note_wake(Some(at(due)), at(now))), [false, false, true, false, true]);
    }
}
