//! Selects the segments of a journal that `swim why` needs to explain a failure.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::journal::{AFTERMATH, Closed, Journal, kind, write_segment};

impl Journal {
    /// At most `len_max` bytes: the newest segment, and those nearest to the failures that were `ages` microseconds
    /// ago. Without ages, the latest segments that report the failure of the member `about`, or of any member if that
    /// is empty.
    pub(crate) fn excerpt(&mut self, about: &[u8], ages: &[u64], len_max: usize) -> Vec<u8> {
        self.add(kind::SAVED, |_| {});
        self.close();

        // The sort is stable, so of equal ranks the newer segment comes first.
        let mut ranked = self.rank_segments(about, ages, len_max * SEARCHED_MULT);
        ranked.sort_by_key(|(rank, _)| *rank);
        let mut len = 0;
        ranked.retain(|(_, segment)| {
            len += segment.bytes.len();
            len <= len_max
        });

        ranked.sort_by_key(|(_, segment)| segment.number);
        let mut out = Vec::new();
        for (_, segment) in ranked {
            write_segment(&segment.bytes, &mut out);
        }
        out
    }

    /// The segments that matter, the newest first, each with its rank. Those with the lowest ranks are needed most.
    fn rank_segments(&self, about: &[u8], ages: &[u64], searched_len_max: usize) -> Vec<(u64, &Closed<Box<[u8]>>)> {
        let report = failure_report(about);
        // Ages count by the time of day, which goes on during a suspend.
        let now = self.head.span.1.saturating_add_signed(self.head.origin.unwrap_or(0));
        let age_of_end = |segment: &Closed<_>| now.saturating_sub(segment.end.saturating_add_signed(segment.origin));

        let mut ranked = Vec::new();
        let mut searched_len = 0;
        for (index, segment) in self.closed.iter().enumerate().rev() {
            // The node does nothing else meanwhile, so a long journal is searched only in part.
            let mut has_report = false;
            if ages.is_empty() && segment.incident.is_some() && searched_len < searched_len_max {
                searched_len += segment.bytes.len();
                has_report = contains_report(&segment.bytes, &report);
            }

            // A segment also stands for any gap between it and the one before.
            let start_age = self.closed[..index].last().map_or(u64::MAX, age_of_end);
            let is_newest = index + 1 == self.closed.len();
            if is_newest || has_report {
                ranked.push((RANK_FIRST, segment));
            } else if let Some(rank) = rank_by_age(start_age, age_of_end(segment), ages, self.prelude) {
                ranked.push((rank, segment));
            }
        }
        ranked
    }
}

/// The rank of a segment that began `start_age` and ended `end_age` ago: how long before the next failure it ends.
///
/// That is [`RANK_FIRST`] if it contains a failure, or begins within [`AFTERMATH`] after one. `None` if it ends more
/// than `prelude` before the next failure, or if none follows.
fn rank_by_age(start_age: u64, end_age: u64, failure_ages: &[u64], prelude: u64) -> Option<u64> {
    let not_long_over = failure_ages.iter().filter(|age| age.saturating_sub(start_age) <= AFTERMATH);
    let lead = not_long_over.map(|age| end_age.saturating_sub(*age)).min()?;
    if lead <= prelude { Some(lead) } else { None }
}

/// The bytes that [`Journal::log`] writes for the failure of `member`, or of any member if that is empty.
fn failure_report(member: &[u8]) -> Vec<u8> {
    let terminator: &[u8] = if member.is_empty() { b"" } else { b"\0" };
    [&b"\0member_failed\0member\0"[..], member, terminator].concat()
}

fn contains_report(segment: &[u8], report: &[u8]) -> bool {
    // The second byte of each report is `m`. Testing it first spares most comparisons of the whole.
    segment.windows(report.len()).any(|part| part[1] == b'm' && part == report)
}

const RANK_FIRST: u64 = 0;
/// The search for reports ends after this many times the length of an excerpt.
const SEARCHED_MULT: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_rank_by_their_time_before_a_failure() {
        const SECOND: u64 = 1_000_000;
        // The segment began 100 s ago and ended 90 s ago. The prelude is 30 s.
        let table: [(&[u64], Option<u64>); 9] = [
            (&[], None),
            (&[95], Some(0)),
            (&[105], Some(0)),
            (&[106], None),
            (&[89], Some(1)),
            (&[60], Some(30)),
            (&[59], None),
            (&[60, 80], Some(10)),
            (&[106, 80], Some(10)),
        ];
        for (seconds, rank) in table {
            let ages = Vec::from_iter(seconds.iter().map(|age| age * SECOND));
            let found = rank_by_age(100 * SECOND, 90 * SECOND, &ages, 30 * SECOND);
            assert_eq!(found, rank.map(|rank| rank * SECOND), "{seconds:?}");
        }
    }

    #[test]
    fn a_report_names_the_whole_member() {
        let segment = b"warn\0member_failed\0member\0web-12\0accuser\0a";
        for (member, is_found) in [("web-12", true), ("web-1", false), ("", true)] {
            assert_eq!(contains_report(segment, &failure_report(member.as_bytes())), is_found, "{member}");
        }
    }
}
