//! What a journal tells of the segments that it has dropped. `src/journal/carried.rs` chooses these events.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::journal::carried::{Carried, Effect};
use crate::journal::segments;
use crate::node::trace::events::Decoded;
use crate::node::trace::format::decode;
use crate::serf::event::Event;

/// The parts that a journal lacks.
#[derive(Debug, Default)]
pub struct Dropped {
    /// The events about members that were carried over from them, each with its time and its number.
    pub events: Vec<(u64, u64, Event)>,
    /// Whether there are such parts.
    pub has_gaps: bool,
    /// Whether the `events` may fail to give the right members after a gap: there was no room for them, the journal is
    /// damaged or an excerpt, or it is from before 0.1.6.
    pub lacks_members: bool,
}

impl Dropped {
    /// Reads a whole journal.
    pub fn of(journal: &[u8]) -> Self {
        let all = Vec::from_iter(segments(journal));
        let numbers = BTreeSet::from_iter(all.iter().filter(|it| !it.is_carrier()).map(|it| it.head.number));
        let Some(last) = numbers.last() else { return Self::default() };
        let missing = last - (numbers.len() as u64 - 1);
        let carried = Carried::read(&all);
        let events = carried.events.iter().filter_map(|(time, body)| {
            let (number, Decoded(event)) = decode(body)?;
            Some((*time, number, event))
        });
        Self { events: events.collect(), has_gaps: missing > 0, lacks_members: missing > carried.segments }
    }
}

/// What a ring of `len_max` bytes would keep of a journal.
pub fn compact(journal: &[u8], len_max: usize) -> Vec<u8> {
    crate::journal::compact(journal, len_max, read_effect)
}

pub(super) fn read_effect(body: &[u8]) -> Option<(u64, Effect)> {
    let (number, Decoded(event)) = decode(body)?;
    let effect = match event {
        Event::Member { member, .. } | Event::Restarted { member } => match member.status.is_there() {
            true => Effect::Listed(member.name),
            false => Effect::Gone(member.name),
        },
        Event::Condition { member, .. } => Effect::Condition(member),
        Event::Missed { .. } => Effect::Unknown,
        Event::User { .. }
        | Event::Query { .. }
        | Event::Message { .. }
        | Event::Values { .. }
        | Event::Conflict { .. }
        | Event::KeyringChanged { .. }
        | Event::NameLost { .. }
        | Event::Rejected { .. }
        | Event::Isolated { .. }
        | Event::IsolationOver { .. } => return None,
    };
    Some((number, effect))
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;
    use core::time::Duration;

    use super::*;
    use crate::node::trace::Traced;
    use crate::{Config, Instant, MemberEvent, MemberInfo, Status};

    const LEN_MAX: usize = 80_000;

    /// A step takes a minute and fills a segment. `+a` joins, `-a` leaves, `~a` is degraded, `?` is a missed event, and
    /// `!` an incident. Quiet steps come before and after each, and at the end enough to fill the journal.
    fn journal(script: &str, len_max: usize) -> Vec<u8> {
        let mut now = Instant::ZERO;
        let mut node = Traced::new(Config::lan("me", ([127, 0, 0, 1], 7946).into()), [7; 32], now, ()).unwrap();
        node.keep_journal(now, len_max);
        let own = node.node().local().to_info();
        let journal = node.node.core.lines.journal.as_mut().unwrap();
        for step in script.split(' ').flat_map(|step| [".", ".", step, "."]).chain(["."; 30]) {
            now += Duration::from_mins(1);
            journal.advance(now, || None);
            for word in step.split(',') {
                let (sign, name) = word.split_at(1);
                let member = |status| MemberInfo { name: name.into(), status, ..own.clone() };
                match sign {
                    "+" => journal.event(&Event::Member { kind: MemberEvent::Join, member: member(Status::Alive) }),
                    "-" => journal.event(&Event::Member { kind: MemberEvent::Leave, member: member(Status::Left) }),
                    "~" => journal.event(&Event::Condition { member: name.into(), degraded: true }),
                    "?" => journal.event(&Event::Missed { count: 1 }),
                    "!" => journal.log("INFO", "member_failed", &[]),
                    _ => {}
                }
            }
            journal.add(u8::MAX, |out| out.extend([0; 3000]));
            journal.export(u64::MAX, &mut Vec::new());
        }
        journal.save()
    }

    /// The journal of a ring, and that of a file which is compacted twice.
    fn full_journals(script: &str) -> [Vec<u8>; 2] {
        let both = [journal(script, LEN_MAX), compact(&compact(&journal(script, usize::MAX), LEN_MAX + 9000), LEN_MAX)];
        assert!(both.iter().all(|journal| journal.len() <= LEN_MAX));
        both
    }

    fn carried(journal: &[u8]) -> String {
        let events = Carried::read(&Vec::from_iter(segments(journal))).events;
        let words = events.iter().map(|(_, body)| match read_effect(body).unwrap().1 {
            Effect::Listed(name) => format!("+{name}"),
            Effect::Gone(name) => format!("-{name}"),
            Effect::Condition(name) => format!("~{name}"),
            Effect::Unknown => "?".into(),
        });
        Vec::from_iter(words).join(" ")
    }

    fn joins(count: usize) -> String {
        Vec::from_iter((0..count).map(|n| format!("+m{n}"))).join(",")
    }

    #[test]
    fn what_is_carried() {
        #[rustfmt::skip]
        let table = [
            (".",             ""),
            ("+a +b +a",      "+b +a"),
            ("+a +b -a",      "+b"),       // nothing lists it any more
            ("+a,! -a",       "-a"),       // a kept segment does
            ("+a ! -a",       "+a -a"),    // it is a member during the incident
            ("+a ! -a ! -a",  "+a -a"),
            ("+a ~a ~a",      "+a ~a"),
            ("+a ~a -a",      ""),
            ("? +a ?",        "+a ?"),
        ];
        for (script, expected) in table {
            for journal in full_journals(script) {
                let dropped = Dropped::of(&journal);
                assert_eq!(
                    (&*carried(&journal), dropped.has_gaps, dropped.lacks_members),
                    (expected, true, false),
                    "{script}"
                );
            }
        }
        assert_eq!(Dropped::of(&journal("+a", LEN_MAX)).events[0].0, 180_000_000, "it keeps its time");
        assert!(!Dropped::of(&journal("+a", usize::MAX)).has_gaps);
    }

    #[test]
    fn deploys_with_new_names_do_not_fill_the_room() {
        let script = Vec::from_iter((0..400).map(|n| format!("+m{},-m{n}", n + 1))).join(" ");
        for journal in full_journals(&script) {
            assert_eq!((&*carried(&journal), Dropped::of(&journal).lacks_members), ("+m400", false));
        }
    }

    #[test]
    fn beyond_the_room_the_latest_members_stay_and_the_lack_is_known() {
        for journal in full_journals(&joins(1000)) {
            let events = Carried::read(&Vec::from_iter(segments(&journal))).events;
            assert!(events.iter().map(|(_, body)| body.len()).sum::<usize>() <= LEN_MAX / 8);
            assert!(Dropped::of(&journal).lacks_members && carried(&journal).ends_with("+m999"));
        }
        for journal in full_journals(&format!("+first {0} ! {0}", joins(110))) {
            assert!(Dropped::of(&journal).lacks_members && carried(&journal).starts_with("+first"));
        }
    }

    #[test]
    fn each_lost_segment_is_noticed() {
        let whole = journal(&joins(110), LEN_MAX);
        let all = Vec::from_iter(segments(&whole));
        assert!(all[2].head == all[0].head && !Dropped::of(&whole).lacks_members);
        for lost in &all[..all.len() - 1] {
            let damaged = Vec::from_iter(all.iter().filter(|it| *it != lost).flat_map(|it| it.bytes).copied());
            assert!(Dropped::of(&damaged).lacks_members, "{:?}", lost.head);
        }
    }
}
