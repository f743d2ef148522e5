//! A limit on log lines that other members can cause in large numbers. For example, one packet can carry thousands of
//! user events. Lines over the limit are only counted. A few seconds later, one line reports their number, with the
//! first of these lines as an example.

use core::time::Duration;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use tokio::runtime::Handle;
use tokio::time::sleep;

/// Limits the number of log lines of one kind. The core limits its own log lines in the same way (`swim_core::log`).
#[derive(Debug)]
pub(crate) struct Quota {
    /// Maximum number of lines per minute.
    times_max: u32,
    /// Logs a line of this kind.
    say: fn(&str),
    said: Mutex<Said>,
}

#[derive(Debug)]
struct Said {
    /// Start of the minute in which lines are currently counted.
    since: Option<Instant>,
    times: u32,
    /// The first line that was left out since the last report, and the number of lines left out.
    left_out: Option<(String, u64)>,
}

impl Quota {
    pub(crate) const fn new(times_max: u32, say: fn(&str)) -> Self {
        Self { times_max, say, said: Mutex::new(Said { since: None, times: 0, left_out: None }) }
    }

    /// Logs a line, or counts it if there were too many in this minute. `text` is called only if its result is needed.
    pub(crate) fn say(&'static self, text: impl FnOnce() -> String) {
        match self.count(Instant::now(), text) {
            Verdict::Say(text) => (self.say)(&text),
            Verdict::LeaveOut { is_first } => {
                if is_first && let Ok(runtime) = Handle::try_current() {
                    runtime.spawn(async {
                        sleep(TOLD_AFTER).await;
                        self.tell_left_out();
                    });
                }
            }
        }
    }

    /// Logs how many lines were left out since the last report, if any. [`say`](Self::say) schedules this for a few
    /// seconds after the first line that it leaves out. Also call this function before the process exits, so that no
    /// report is lost.
    pub(crate) fn tell_left_out(&self) {
        let left_out = self.said.lock().unwrap_or_else(PoisonError::into_inner).left_out.take();
        if let Some((text, count)) = left_out {
            (self.say)(&left_out_like(&text, count));
        }
    }

    fn count(&self, now: Instant, text: impl FnOnce() -> String) -> Verdict {
        let mut said = self.said.lock().unwrap_or_else(PoisonError::into_inner);
        if said.since.is_none_or(|since| now.saturating_duration_since(since) >= QUIET) {
            said.since = Some(now);
            said.times = 0;
        }
        said.times = said.times.saturating_add(1);
        if said.times <= self.times_max {
            return Verdict::Say(text());
        }
        let is_first = said.left_out.is_none();
        said.left_out.get_or_insert_with(|| (text(), 0)).1 += 1;
        Verdict::LeaveOut { is_first }
    }
}

enum Verdict {
    Say(String),
    LeaveOut { is_first: bool },
}

/// The line that is logged in place of `count` lines like `text`.
pub(crate) fn left_out_like(text: &str, count: impl core::fmt::Display) -> String {
    format!("{text} (left out: {count} like this)")
}

const QUIET: Duration = Duration::from_mins(1);
/// Time from the first line that is left out to the report of how many were left out.
const TOLD_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn so_many_in_a_minute() {
        let (quota, begin) = (Quota::new(1024, |_| {}), Instant::now());
        let may_say = |after: u64, times: u32| {
            let now = begin + Duration::from_millis(after);
            (0..times).filter(|_| matches!(quota.count(now, String::new), Verdict::Say(_))).count()
        };
        assert_eq!(may_say(0, 1000), 1000);
        assert_eq!(may_say(59_999, 30_000), 24, "in the same minute");
        assert_eq!(may_say(60_000, 30_000), 1024, "in the next minute");
    }

    /// Each line is either logged, or counted in exactly one report.
    #[tokio::test(start_paused = true)]
    async fn what_is_left_out_is_told_as_a_number() {
        static HEARD: Mutex<Vec<String>> = Mutex::new(Vec::new());
        static QUOTA: Quota = Quota::new(2, |text| HEARD.lock().unwrap().push(text.to_owned()));
        (1..=5).for_each(|n| QUOTA.say(|| format!("event {n}")));
        assert_eq!(*HEARD.lock().unwrap(), ["event 1", "event 2"]);
        sleep(TOLD_AFTER * 2).await;
        QUOTA.say(|| "event 6".to_owned());
        QUOTA.tell_left_out();
        QUOTA.tell_left_out();
        let reports = ["event 3 (left out: 3 like this)", "event 6 (left out: 1 like this)"];
        assert_eq!(HEARD.lock().unwrap()[2..], reports);
    }
}
