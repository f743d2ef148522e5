//! A machine is suspended, so that only its time of day shows how much time has passed.

#[path = "../doc/pair.rs"]
#[expect(dead_code, unreachable_pub, clippy::std_instead_of_core, reason = "it is written for the documentation")]
mod pair;

use core::time::Duration;

use pair::{run, two_with};
use swim_core::{Event, MemberEvent, Node, Status};

fn reports_failure(node: &mut Node) -> bool {
    core::iter::from_fn(|| node.poll_event())
        .any(|event| matches!(event, Event::Member { kind: MemberEvent::Failed, .. }))
}

#[test]
fn a_coalesced_failure_waits_another_period_after_a_suspend() {
    for (slept, seconds_to_report) in [(0, 2), (60, 10)] {
        let (mut now, mut a, mut b) = two_with(|config| {
            config.serf.coalesce_period = Duration::from_secs(10);
            config.serf.quiescent_period = Duration::from_secs(2);
        });
        let start = now;
        a.note_time_of_day(now, Duration::ZERO);
        run(&mut now, [&mut a, &mut b], 10);

        let has_failed = (0..600).any(|_| {
            run(&mut now, [&mut a], 1);
            a.member(b"b").is_some_and(|b| b.status() == Status::Failed)
        });
        assert!(has_failed && !reports_failure(&mut a));

        a.note_time_of_day(now, now - start + Duration::from_secs(slept));
        run(&mut now, [&mut a], seconds_to_report - 2);
        assert!(!reports_failure(&mut a), "{slept}");
        run(&mut now, [&mut a], 2);
        assert!(reports_failure(&mut a), "{slept}");
    }
}
