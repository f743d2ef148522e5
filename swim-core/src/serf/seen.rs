//! Tells new user events from those that a program gets again after a restart.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::serf::event::{Event, EventOrigin};

/// Remembers which user events a program has applied, by their [origins](EventOrigin).
///
/// After a restart, the last events can come again. Store this value together with your state, in one write, and each
/// event counts once.
///
/// Only recent events come again, so the size is bounded: the value keeps 256 ranges of consecutive events for each
/// sender's name, and 4096 in all. It drops those that were used least recently. **Insert every event, before you
/// filter**: a process then takes one range, while each gap begins another.
///
/// ```
/// use swim_core::{Event, EventOrigin, SeenEvents};
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Logins {
///     count: u64,
///     seen: SeenEvents,
/// }
///
/// fn apply(logins: &mut Logins, event: &Event, origin: Option<&EventOrigin>) {
///     let is_new = logins.seen.insert(event, origin) > 0;
///     if is_new && matches!(event, Event::User { name, .. } if **name == *b"login") {
///         logins.count += 1;
///     }
/// }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SeenEvents {
    /// The most recently used comes last.
    runs: Vec<Run>,
}

/// The events of one process, from the number `first` to before `end`. Programs store this form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    member: String,
    process: u32,
    first: u64,
    end: u64,
}

impl SeenEvents {
    /// Notes an [`Event::User`], or the events that an [`Event::Missed`] reports. Returns how many of them are new, and
    /// 0 for any other kind of event. Without an origin, all count as new.
    pub fn insert(&mut self, event: &Event, origin: Option<&EventOrigin>) -> u64 {
        let mut count = if let Event::Missed { count } = event { *count } else { 0 };
        count += u64::from(matches!(event, Event::User { .. }));
        let Some(new) = origin.filter(|_| count > 0).map(|origin| Run::of(origin, count)) else { return count };

        // A report can overlap several runs, and follow later events.
        let (mut whole, runs) = (new.clone(), self.runs.len());
        for run in self.runs.extract_if(.., |run| run.touches(&new)) {
            count = count.saturating_sub(run.overlap(&new));
            (whole.first, whole.end) = (whole.first.min(run.first), whole.end.max(run.end));
        }
        if self.runs.len() == runs {
            self.make_room(&whole.member);
        }
        self.runs.push(whole);
        count
    }

    /// Whether the event with this origin has not been [inserted](Self::insert) yet.
    pub fn is_new(&self, origin: &EventOrigin) -> bool {
        let event = Run::of(origin, 1);
        !self.runs.iter().any(|run| run.touches(&event) && run.overlap(&event) > 0)
    }

    fn make_room(&mut self, member: &str) {
        let mut of_member = self.runs.iter().enumerate().rev().filter(|(_, run)| run.member == member);
        let surplus = of_member.nth(RUNS_PER_MEMBER_MAX - 1).map(|(index, _)| index);
        if let Some(index) = surplus.or((self.runs.len() >= RUNS_MAX).then_some(0)) {
            self.runs.remove(index);
        }
    }
}

impl Run {
    fn of(EventOrigin { member, generation, number }: &EventOrigin, count: u64) -> Self {
        let (member, process) = (member.to_string(), generation.process());
        Self { member, process, first: *number, end: number.saturating_add(count) }
    }

    fn touches(&self, other: &Self) -> bool {
        self.process == other.process
            && self.member == other.member
            && self.first <= other.end
            && other.first <= self.end
    }

    fn overlap(&self, other: &Self) -> u64 {
        self.end.min(other.end).saturating_sub(self.first.max(other.first))
    }
}

const RUNS_PER_MEMBER_MAX: usize = 256;
const RUNS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;
    use crate::ids::LamportTime;
    use crate::serf::event::origin;

    fn user() -> Event {
        Event::User { ltime: LamportTime(1), name: [].into(), payload: None, coalesce: false }
    }

    #[test]
    fn each_event_is_new_once() {
        let mut seen = SeenEvents::default();
        #[rustfmt::skip]
        let table = [
            // the event, the sender's generation, the number, and how many are new
            (user(),                     9,           1,        1),
            (user(),                     9,           1,        0),
            (user(),                     9 | 5 << 32, 1,        0),
            (user(),                     8,           1,        1),
            (user(),                     9,           7,        1),
            (Event::Missed { count: 7 }, 9,           1,        5),
            (user(),                     9,           4,        0),
            (user(),                     9,           8,        1),
            (Event::Missed { count: 2 }, 9,           u64::MAX, 2),
        ];
        for (row, (event, generation, number, new)) in table.into_iter().enumerate() {
            let origin = origin("a".into(), generation, number);
            assert!(event != user() || seen.is_new(&origin) == (new > 0), "row {row}");
            assert_eq!(seen.insert(&event, Some(&origin)), new, "row {row}");
        }
        assert_eq!([seen.insert(&user(), None), seen.insert(&Event::Missed { count: 3 }, None)], [1, 3]);
    }

    #[test]
    fn the_stored_form_stays() {
        let stored = r#"[{"member":"a","process":9,"first":1,"end":3}]"#;
        let seen: SeenEvents = serde_json::from_str(stored).unwrap();
        assert_eq!([2, 3].map(|number| seen.is_new(&origin("a".into(), 9, number))), [false, true]);
        assert_eq!(serde_json::to_string(&seen).unwrap(), stored);
    }

    #[test]
    fn restarts_of_senders_displace_no_recent_event() {
        for (names, max) in [(1, RUNS_PER_MEMBER_MAX + 1), (u64::MAX, RUNS_MAX)] {
            let mut seen = SeenEvents::default();
            for process in 1..4200 {
                seen.insert(&user(), Some(&origin(format!("m{}", process % names).into(), process, 1)));
                if process % 1000 == 1 {
                    seen.insert(&user(), Some(&origin("steady".into(), 1, 1 + process / 1000)));
                }
            }
            assert_eq!(seen.runs.len(), max);
            assert!(!seen.is_new(&origin("steady".into(), 1, 1)));
        }
    }
}
