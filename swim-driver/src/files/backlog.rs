//! The user events that consumers have not taken when their process ends in order (docs/protocol/repair.md 7).
//!
//! Their numbers are the last lines of the snapshot. The next process has the node fetch the events again, and gives
//! each only to the consumers that lack it. The lines count only while no other follows, so a crash repeats nothing.
//!
//! ```text
//! # unread: CONSUMER COUNT GENERATION FIRST MEMBER   so many events of one process; the name is hexadecimal
//! # unread: CONSUMER COUNT                           so many events that cannot be fetched
//! # read: CONSUMER COUNT                             it has taken so many of the above after the shutdown
//! ```

use core::fmt::Write as _;
use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use swim_core::{EventOrigin, Name};

use crate::files::claim::Claim;
use crate::files::snapshot::SnapshotFile;

/// For so long after its start, a member with a snapshot keeps user events for consumers that have yet to subscribe.
pub const SUBSCRIBED_WITHIN: Duration = Duration::from_secs(60);

/// A number by which the next process knows the same reader or handler.
pub type Consumer = u64;

/// Consecutive events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The sender, its generation, and the first number.
    from: Option<(Name, u64, u64)>,
    count: u64,
}

impl Run {
    /// `count` events, beginning with that of `origin`.
    pub fn new(origin: Option<&EventOrigin>, count: u64) -> Self {
        Self { from: origin.map(|it| (it.member.clone(), it.generation.0, it.number)), count }
    }
}

/// What each consumer has not taken, in the order of its queue.
pub type Unread = BTreeMap<Consumer, VecDeque<Run>>;

/// What the consumers of the earlier process are still owed. If it is dropped, that is saved for the next one.
#[derive(Debug)]
pub struct Backlog {
    file: Arc<SnapshotFile>,
    /// Keeps the next process waiting. `None` once the backlog is saved.
    claim: Option<Arc<Claim>>,
    /// By sender, and the part of its generation that never changes.
    repeats: BTreeMap<(Name, u32), Repeat>,
    /// Each consumer of the earlier process, with the number of its events that cannot come again.
    lost: BTreeMap<Consumer, u64>,
    is_restart: bool,
}

/// The events of one process that come again.
#[derive(Debug, Default)]
struct Repeat {
    generation: u64,
    /// From this number on, they are new to all consumers.
    new_from: u64,
    /// In ascending order.
    wanted: BTreeMap<Consumer, VecDeque<Range<u64>>>,
}

impl Backlog {
    /// `rewind` is `Node::rewind_events`.
    pub(crate) fn new(
        (file, claim): (Arc<SnapshotFile>, Arc<Claim>),
        unread: Unread,
        is_restart: bool,
        mut rewind: impl FnMut(&[u8], u64, u64) -> Option<u64>,
    ) -> Self {
        let mut repeats = BTreeMap::<_, Repeat>::new();
        let mut lost = BTreeMap::<_, u64>::new();
        for (consumer, runs) in unread {
            let lost = lost.entry(consumer).or_default();
            for Run { from, count } in runs {
                let Some((member, generation, first)) = from else {
                    *lost = lost.saturating_add(count);
                    continue;
                };
                let repeat = repeats.entry((member, generation as u32)).or_default();
                repeat.generation = generation;
                repeat.wanted.entry(consumer).or_default().push_back(first..first.saturating_add(count));
            }
        }

        repeats.retain(|(member, _), repeat| {
            // Coalescing changes the order.
            for runs in repeat.wanted.values_mut() {
                runs.make_contiguous().sort_by_key(|run| run.start);
            }
            let first = repeat.wanted.values().filter_map(|runs| Some(runs.front()?.start)).min();
            let head = first.and_then(|first| rewind(member.as_bytes(), repeat.generation, first));
            let Some(head) = head else { return false };
            repeat.new_from = head + 1;
            true
        });
        Self { file, claim: Some(claim), repeats, lost, is_restart }
    }

    /// Each consumer of the earlier process, and how many events it must be told that it has missed.
    pub fn take_lost(&mut self) -> BTreeMap<Consumer, u64> {
        core::mem::take(&mut self.lost)
    }

    /// Divides `count` delivered or missed events among the consumers, where `None` stands for all. Returns `None` if
    /// all the events are new.
    pub fn share(&mut self, origin: &EventOrigin, count: u64) -> Option<Vec<(Option<Consumer>, EventOrigin, u64)>> {
        if self.repeats.is_empty() {
            return None;
        }
        let sender = (origin.member.clone(), origin.generation.0 as u32);
        let repeat = self.repeats.get_mut(&sender)?;
        let end = origin.number + count;

        let mut shares = Vec::new();
        let mut give = |consumer, part: Range<u64>| {
            let mut first = origin.clone();
            first.number = part.start.max(origin.number);
            let count = part.end.saturating_sub(first.number);
            if count > 0 {
                shares.push((consumer, first, count));
            }
        };

        for (consumer, runs) in &mut repeat.wanted {
            while let Some(run) = runs.front_mut().filter(|run| run.start < end) {
                give(Some(*consumer), run.start..run.end.min(end).min(repeat.new_from));
                run.start = end;
                if run.end <= end {
                    runs.pop_front();
                }
            }
        }

        give(None, repeat.new_from..end);
        if end >= repeat.new_from {
            self.repeats.remove(&sender);
        }
        Some(shares)
    }

    /// Whether there has been an earlier process.
    pub const fn is_restart(&self) -> bool {
        self.is_restart
    }

    /// Ends the snapshot with what waits for the consumers, and with what has not come again yet.
    pub fn save(&mut self, mut unread: Unread) {
        let Some(_claim) = self.claim.take() else { return };

        for ((member, _), Repeat { generation, wanted, .. }) in &self.repeats {
            for (consumer, runs) in wanted {
                let run = |it: &Range<u64>| Run {
                    from: Some((member.clone(), *generation, it.start)),
                    count: it.end - it.start,
                };
                unread.entry(*consumer).or_default().extend(runs.iter().map(run));
            }
        }

        for (consumer, count) in self.take_lost() {
            unread.entry(consumer).or_default().push_back(Run::new(None, count));
        }
        self.file.append_last(text(&unread).as_bytes());
    }

    /// Notes that a consumer has taken the first `count` of its events after they were saved.
    pub(crate) fn note_read(&self, consumer: Consumer, count: u64) {
        self.file.append_last(format!("# read: {consumer} {count}\n").as_bytes());
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.save(Unread::new());
    }
}

fn text(unread: &Unread) -> String {
    let mut text = String::new();
    for (consumer, runs) in unread {
        let mut runs = runs.iter().peekable();
        while let Some(Run { from, count }) = runs.next() {
            let mut count = *count;
            let after =
                |count| from.clone().map(|(name, generation, first)| (name, generation, first.saturating_add(count)));
            while let Some(next) = runs.next_if(|next| next.from == after(count)) {
                count = count.saturating_add(next.count);
            }

            _ = write!(text, "# unread: {consumer} {count}");
            if let Some((member, generation, first)) = from {
                _ = write!(text, " {generation} {first} ");
                for byte in member.as_bytes() {
                    _ = write!(text, "{byte:02x}");
                }
            }
            text.push('\n');
        }
    }
    text
}

/// Reads the lines at the end of a snapshot.
pub(crate) fn parse(snapshot: &[u8]) -> Unread {
    let lines: Vec<_> = snapshot.trim_ascii_end().rsplit(|byte| *byte == b'\n').map_while(parse_line).collect();
    let mut unread = Unread::new();
    for (is_read, consumer, mut run) in lines.into_iter().rev() {
        let runs = unread.entry(consumer).or_default();
        if !is_read {
            runs.push_back(run);
            continue;
        }

        while run.count > 0
            && let Some(front) = runs.front_mut()
        {
            let taken = run.count.min(front.count);
            run.count -= taken;
            front.count -= taken;
            if let Some((_, _, first)) = &mut front.from {
                *first = first.saturating_add(taken);
            }
            if front.count == 0 {
                runs.pop_front();
            }
        }
    }
    unread
}

fn parse_line(line: &[u8]) -> Option<(bool, Consumer, Run)> {
    let words: Vec<_> = str::from_utf8(line).ok()?.splitn(7, ' ').collect();
    let ["#", kind @ ("unread:" | "read:"), consumer, count, ref rest @ ..] = words[..] else { return None };
    let from = match rest {
        [] => None,
        [generation, first, hex] => {
            let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
            Some((Name::from(&*bytes.collect::<Option<Vec<_>>>()?), generation.parse().ok()?, first.parse().ok()?))
        }
        _ => return None,
    };
    Some((kind == "read:", consumer.parse().ok()?, Run { from, count: count.parse().ok()? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_lines_count() {
        let run = |first, count| Run { from: Some(("a b".into(), 9, first)), count };
        let lines = text(&[(1, [run(3, 1), run(4, 2), Run::new(None, 7), run(8, 1)].into())].into());
        assert_eq!(lines, "# unread: 1 3 9 3 612062\n# unread: 1 7\n# unread: 1 1 9 8 612062\n");
        let parsed = |last: &str| parse(format!("clock: 1\n{lines}{last}\n").as_bytes()).remove(&1).unwrap_or_default();
        assert_eq!(parsed("# read: 1 1"), [run(4, 2), Run::new(None, 7), run(8, 1)]);
        assert_eq!(parsed("# read: 1 10"), [run(8, 1)]);
        for last in ["clock: 2", "# unread: 1 1 9 8 6", "# unread: 1 1 9 8 6\u{e9}1", "# read: 1 18446744073709551615"]
        {
            assert_eq!(parsed(last), [], "{last}");
        }
    }
}
