use alloc::string::ToString as _;
use core::assert_matches;
use core::time::Duration;

use super::*;
use crate::node::trace::Traced;
use crate::{Config, Instant};

/// The journal of a node that refuses a packet each second, and logs a failure in the given seconds.
fn journal(seconds: u64, failures: &[u64], len_max: usize) -> Vec<u8> {
    node_with(seconds, failures, len_max).save_journal(Instant::ZERO).unwrap()
}

fn node_with(seconds: u64, failures: &[u64], len_max: usize) -> Traced<()> {
    let (address, mut now) = (([10, 0, 0, 1], 7946).into(), Instant::ZERO);
    let config = Config { trusts_all_hosts: true, ..Config::lan("a", address) };
    let mut node = Traced::new(config, [7; 32], now, ()).unwrap();
    node.keep_journal(now, len_max);
    for second in 0..seconds {
        now = Instant::after_origin(Duration::from_secs(second));
        while let Some(due) = node.poll_timeout().filter(|due| *due <= now) {
            node.handle_timeout(due);
        }
        node.handle_datagram(now, address, &mut []).unwrap_err();
        if failures.contains(&second) {
            node.node.core.lines.journal.as_mut().unwrap().log("INFO", "member_failed", &[("member", &second)]);
        }
    }
    node
}

fn seconds(journal: &[u8]) -> Vec<u64> {
    let entries = segments(journal).flat_map(|segment| segment.entries());
    entries.filter(|(_, entry)| matches!(entry, Entry::Packet(_))).map(|(time, _)| time / 1_000_000).collect()
}

#[test]
fn incidents_outlast_ordinary_segments() {
    let whole = journal(20_000, &[3000], usize::MAX);
    assert!(seconds(&whole).into_iter().eq(0..20_000));
    for kept in [journal(20_000, &[3000], 40_000), compact(&whole, 40_000)] {
        let seconds = seconds(&kept);
        assert!(kept.len() <= 40_000 && !seconds.contains(&10_000));
        assert!((2960..3005).chain(19_500..20_000).all(|second| seconds.contains(&second)));
    }
}

#[test]
fn later_incidents_displace_earlier_ones_but_not_the_present() {
    let failures: Vec<_> = (1..16).map(|n| n * 1000).collect();
    let seconds = seconds(&journal(20_000, &failures, 40_000));
    assert_eq!([1000, 15_000, 19_900].map(|second| seconds.contains(&second)), [false, true, true]);
}

#[test]
fn damage_costs_only_its_segment() {
    let whole = journal(700, &[], usize::MAX);
    let all: Vec<_> = segments(&whole).collect();
    let (start, end) = (all[0].bytes.len(), all[0].bytes.len() + all[1].bytes.len());
    for at in (start..start + 80).chain((start..end).step_by(97)) {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        for damaged in [flipped, [&whole[..at], &whole[end..]].concat()] {
            assert!(segments(&damaged).eq(all.iter().filter(|it| it.head.number != 1).cloned()), "{at}");
        }
    }
}

/// An agent of 0.1.3 has written these files. Later versions must read the same from them.
#[test]
fn version_1_is_read() {
    let entries = segments(include_bytes!("../recordings/version1.journal")).flat_map(|segment| segment.entries());
    let (mut kinds, mut events) = (Vec::new(), Vec::new());
    for (_, entry) in entries {
        match entry {
            Entry::Log(_, name, _) => kinds.push(name),
            Entry::Stall(..) => kinds.push("stall"),
            Entry::Saved => kinds.push("saved"),
            Entry::Packet(Packet { messages, .. }) | Entry::ConnectionEnd(_, messages) => {
                kinds.extend(messages.iter().map(|message| message.kind));
            }
            Entry::Event(number, event) => events.push((number, event)),
        }
    }
    for kind in "member_failed stall saved ping ack unreadable connection_closed connection_failed".split(' ') {
        assert!(kinds.contains(&kind), "{kind}");
    }
    let all = events_of(include_bytes!("../recordings/with_events.trace")).unwrap();
    assert_eq!(events[0], (0, all[0].1.clone()));
    assert!(all.iter().any(|(_, it)| matches!(it, Event::User { payload: Some(payload), .. } if **payload == *b"1.2")));
    let Some((_, Event::Member { kind, member })) = all.last() else { panic!("{all:?}") };
    assert_eq!((kind.as_str(), &*member.name.to_string()), ("member-failed", "b"));
    assert_eq!(fingerprint(b"a packet of any length"), [22, 0, 90, 117, 85, 207]);
}

#[test]
fn an_excerpt_has_the_wanted_failures_within_its_limit() {
    let mut node = node_with(20_000, &[3000, 9000], usize::MAX);
    let mut excerpt = |ages: &[u64]| node.journal_excerpt(Instant::ZERO, b"", ages).unwrap();
    let has = |journal: &[u8]| [3000, 6000, 9000].map(|second| seconds(journal).contains(&second));
    assert_eq!(has(&excerpt(&[])), [true, false, true]);
    assert_eq!(has(&excerpt(&[17_000_000_000, u64::MAX])), [true, false, false]);
    let most = excerpt(&Vec::from_iter((0..64).map(|n| n * 300_000_000)));
    assert!((250 << 10..=256 << 10).contains(&most.len()), "{}", most.len());
    assert_matches!(segments(&most).last().unwrap().entries().last(), Some((_, Entry::Saved)));
}
