use core::assert_matches;
use std::sync::OnceLock;

use swim_tokio::swim_core::ids::LamportTime;
use swim_tokio::swim_core::{Config, Instant, Node};

use super::*;

const SERFS: Policy = Policy { at_once: 1, limit: None, queue_max: usize::MAX, skip_busy: false };

fn event(n: u64) -> [Event; 1] {
    with_payload(n, 0)
}

fn with_payload(n: u64, len: usize) -> [Event; 1] {
    let payload = (len > 0).then(|| vec![b'x'; len].into());
    [Event::User { ltime: LamportTime(n), name: (*b"e").into(), payload, coalesce: false }]
}

fn member(name: &str) -> MemberInfo {
    static SOME: OnceLock<MemberInfo> = OnceLock::new();
    let config = || Config::lan("some", ([127, 0, 0, 1], 7946).into());
    let some = SOME.get_or_init(|| Node::new(config(), [7; 32], Instant::ZERO).unwrap().local().to_info());
    let mut member = some.clone();
    member.name = name.into();
    member
}

impl Queue {
    /// Publishes the events, and passes on the changes among them, as `Handlers` does.
    fn add(&mut self, events: &[Event]) {
        for event in events {
            let changes = self.inbox.stream(Instant::ZERO, Box::new(crate::events::Wanted(|_| true)), None);
            self.inbox.publish(event.clone(), None);
            if let (Event::Member { kind, member }, Some(entry)) = (event, changes.next_if(|_| true)) {
                self.begin(entry.order..=entry.order);
                self.add_changes(*kind, core::slice::from_ref(member));
            }
        }
    }
}

fn change(kind: MemberEvent, names: &[&str]) -> Vec<Event> {
    names.iter().map(|name| Event::Member { kind, member: member(name) }).collect()
}

fn handler(text: &str) -> Arc<Handler> {
    let mut handlers = Handler::parse(text).unwrap();
    assert_eq!(handlers.len(), 1);
    Arc::new(handlers.remove(0))
}

/// The script that runs next, followed by its event: the number of a user event, or the kind of change and the members.
fn next(queue: &mut Queue) -> Option<String> {
    let Run { handler, event, .. } = queue.next(Waker::noop())?;
    let what = match &event {
        AgentEvent::User { ltime, .. } => ltime.0.to_string(),
        AgentEvent::Members { kind, members } => {
            let names: Vec<_> = members.iter().map(|member| member.name.to_string()).collect();
            format!(" {} {}", kind.as_str().trim_start_matches("member-"), names.join(","))
        }
        AgentEvent::Restart(member) => format!(" {}", member.name),
        AgentEvent::Value { member, key, .. } => format!(" {member} {key}"),
        AgentEvent::Query { .. } | AgentEvent::Missed { .. } => panic!("{event:?}"),
    };
    Some(format!("{}{what}", handler.script))
}

/// Runs all scripts that wait, one after the other.
fn run_all(queue: &mut Queue) -> Vec<String> {
    let mut ran = Vec::new();
    while let Some(run) = next(queue) {
        ran.push(run);
        queue.running.clear();
    }
    ran
}

#[test]
fn one_at_a_time_in_order() {
    let (a, b) = (handler("a"), handler("b"));
    let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, vec![Arc::clone(&a), Arc::clone(&b)]);
    (1..=2).for_each(|n| queue.add(&event(n)));
    assert_eq!(queue.waiting(), 4);
    for (ran, expected) in [(&a, "a1"), (&b, "b1"), (&a, "a2"), (&b, "b2")] {
        assert_eq!(next(&mut queue).as_deref(), Some(expected));
        assert_eq!(next(&mut queue), None);
        queue.ended(ran);
    }
    assert_eq!(next(&mut queue), None);
}

#[test]
fn a_slow_one_holds_up_only_itself() {
    let (a, b) = (handler("a"), handler("b"));
    let mut queue = Queue::new(
        SharedInbox::alone(),
        Reporter::new().0,
        Policy { at_once: 2, ..SERFS },
        vec![Arc::clone(&a), Arc::clone(&b)],
    );
    (1..=3).for_each(|n| queue.add(&event(n)));
    assert_eq!(next(&mut queue).as_deref(), Some("a1"));
    for expected in ["b1", "b2", "b3"] {
        assert_eq!(next(&mut queue).as_deref(), Some(expected));
        assert_eq!(next(&mut queue), None);
        queue.ended(&b);
    }
    assert_eq!(next(&mut queue), None);
    queue.ended(&a);
    assert_eq!(next(&mut queue).as_deref(), Some("a2"));
}

/// Membership changes and user events are handled in the order in which they arrived. Consecutive changes of the same
/// kind are passed to one run of the script.
#[test]
fn changes_keep_their_place_among_events() {
    use MemberEvent::{Failed, Join};
    let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, vec![handler("a")]);
    queue.add(&event(1));
    queue.add(&change(Join, &["m"]));
    queue.add(&change(Join, &["l", "n"]));
    queue.add(&event(2));
    queue.add(&change(Join, &["o"]));
    queue.add(&change(Failed, &["m"]));
    assert_eq!(run_all(&mut queue), ["a1", "a join l,m,n", "a2", "a join o", "a failed m"]);
}

/// Each row: the changes to a member while a script runs, and the changes that the handler gets afterwards.
#[test]
fn waiting_changes_are_merged() {
    use MemberEvent::{Failed, Join, Leave, Reap, Update};
    #[rustfmt::skip]
    let table = [
        (&[Join, Update, Update, Update][..],      "join,update"),
        (&[Failed, Join],                          "failed,join"),
        (&[Failed, Join, Failed],                  "failed"),
        (&[Join, Failed, Join, Failed, Join],      "join"),
        (&[Update, Failed, Join, Update],          "update,failed,join"),
        (&[Failed, Leave, Reap],                   "failed,leave,reap"),
        (&[Failed, Reap, Join, Leave],             "failed,reap,join,leave"),
    ];
    for (changes, expected) in table {
        let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, vec![handler("a")]);
        changes.iter().for_each(|kind| queue.add(&change(*kind, &["m"])));
        let handled = run_all(&mut queue);
        let kinds: Vec<_> = handled.iter().map(|run| run.split(' ').nth(1).unwrap()).collect();
        assert_eq!(kinds.join(","), expected, "{changes:?}");
    }
}

/// A waiting change is handled with the latest data of its member.
#[test]
fn the_latest_data_counts() {
    let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, vec![handler("a")]);
    for meta in [b"1", b"2"] {
        let mut member = member("m");
        member.meta = (*meta).into();
        queue.add(&[Event::Member { kind: MemberEvent::Update, member }]);
    }
    let Run { event, .. } = queue.next(Waker::noop()).unwrap();
    assert_matches!(&event, AgentEvent::Members { members, .. } if *members[0].meta == *b"2");
}

/// If a join waits while the member's tags change, a handler that gets only joins gets the new tags. The same is true
/// for a waiting update if the member joins again.
#[test]
fn the_latest_data_counts_for_handlers_of_one_kind() {
    use MemberEvent::{Join, Update};
    for (waiting, other) in [(Join, Update), (Update, Join)] {
        let mut queue = Queue::new(
            SharedInbox::alone(),
            Reporter::new().0,
            SERFS,
            vec![handler(&format!("{}=a", waiting.as_str()))],
        );
        queue.add(&change(waiting, &["m"]));
        let mut latest = member("m");
        latest.meta = (*b"new").into();
        queue.add_changes(other, &[latest]);
        let Run { event, .. } = queue.next(Waker::noop()).unwrap();
        assert_matches!(&event, AgentEvent::Members { members, .. } if *members[0].meta == *b"new");
    }
}

/// Each row: the changes to a member, the changes that are handled if only one script may run at a time, and those that
/// are handled if several may. Each kind of change has its own handler, and all changes wait before the first is
/// handled.
#[test]
fn changes_cancel_out_across_handlers() {
    use MemberEvent::{Failed, Join, Leave, Reap, Update};
    #[rustfmt::skip]
    let table = [
        (&[Join, Update, Failed, Join][..],        "join",    "join"),
        (&[Failed, Join, Update, Failed],          "failed",  "failed"),
        (&[Update, Failed, Join, Update],          "update,failed,join", "update,failed,join"),
        (&[Leave, Join, Failed, Leave],            "leave",   "leave,failed"),
        (&[Reap, Join, Update, Failed, Reap],      "reap",    "reap,failed"),
    ];
    for (changes, one, several) in table {
        for (at_once, expected) in [(1, one), (2, several)] {
            let list = [Join, Update, Leave, Failed, Reap].map(|kind| handler(&format!("{}=a", kind.as_str())));
            let mut queue =
                Queue::new(SharedInbox::alone(), Reporter::new().0, Policy { at_once, ..SERFS }, list.to_vec());
            changes.iter().for_each(|kind| queue.add(&change(*kind, &["m"])));
            let handled = run_all(&mut queue);
            let kinds: Vec<_> = handled.iter().map(|run| run.split(' ').nth(1).unwrap()).collect();
            assert_eq!(kinds.join(","), expected, "{changes:?}, {at_once} at once");
        }
    }
}

/// An update that waits for a busy handler must not keep another handler from learning that the member has come back.
#[test]
fn a_waiting_update_hides_no_return() {
    use MemberEvent::{Failed, Join, Update};
    let [u, j, f] = ["member-update=u", "member-join=j", "member-failed=f"].map(handler);
    let list = vec![Arc::clone(&u), Arc::clone(&j), Arc::clone(&f)];
    let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, Policy { at_once: 3, ..SERFS }, list);
    queue.add(&change(Update, &["m"]));
    assert_eq!(next(&mut queue).as_deref(), Some("u update m")); // keeps running
    queue.add(&change(Join, &["x"]));
    assert_eq!(next(&mut queue).as_deref(), Some("j join x"));
    queue.add(&change(Update, &["m"])); // waits
    queue.add(&change(Failed, &["m"]));
    assert_eq!(next(&mut queue).as_deref(), Some("f failed m"));
    queue.ended(&f);
    queue.add(&change(Join, &["m"]));
    queue.add(&change(Update, &["m"]));
    queue.ended(&j);
    assert_eq!(next(&mut queue).as_deref(), Some("j join m"));
}

/// If one script adds members to a list and another one removes them, the list is right in the end, no matter how the
/// members change, or how many scripts run between two changes. A third script, which handles all events, also ends up
/// with the right list.
#[test]
fn scripts_end_up_with_the_real_state() {
    let mut state = 1_u64;
    let mut draw = move |below: u64| {
        // A linear congruential generator is random enough for this purpose.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    };
    for round in 0..2000 {
        let mut queue = Queue::new(
            SharedInbox::alone(),
            Reporter::new().0,
            SERFS,
            vec![handler("all"), handler("member-join=add"), handler("member-failed=del")],
        );
        let names = ["m", "n"];
        let (mut real, mut listed, mut heard) = ([false; 2], [false; 2], [false; 2]);
        let mut handle = |run: String| {
            let (script, what) = run.split_once(' ').unwrap();
            let (kind, members) = what.split_once(' ').unwrap();
            for member in members.split(',') {
                let index = names.iter().position(|name| *name == member).unwrap();
                *if script == "all" { &mut heard[index] } else { &mut listed[index] } = kind == "join";
            }
        };
        for _ in 0..12 {
            let index = draw(2) as usize;
            real[index] = !real[index];
            let kind = if real[index] { MemberEvent::Join } else { MemberEvent::Failed };
            queue.add(&change(kind, &[names[index]]));
            if draw(3) == 0
                && let Some(run) = next(&mut queue)
            {
                queue.running.clear();
                handle(run);
            }
        }
        assert!(queue.waiting() <= 2 * 4, "each kind of change waits at most once for each member and handler");
        run_all(&mut queue).into_iter().for_each(&mut handle);
        assert_eq!((listed, heard), (real, real), "round {round}");
    }
}

/// Queuing a change to a member stays fast while changes to thousands of other members wait. If each new change led to
/// a search of all waiting ones, this test would take minutes.
#[test]
#[ignore = "alone: needs the machine for itself"]
fn changes_are_queued_quickly_while_many_wait() {
    let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, ["a", "b"].map(handler).to_vec());
    let members: Vec<_> = (0..20_000).map(|n| member(&format!("m{n}"))).collect();
    let start = std::time::Instant::now();
    for _ in 0..2 {
        for member in &members {
            for kind in [MemberEvent::Failed, MemberEvent::Join] {
                queue.add_changes(kind, core::slice::from_ref(member));
            }
        }
    }
    assert!(start.elapsed().as_secs() < 20, "{:?}", start.elapsed());
    assert_eq!(queue.waiting(), 2 * 2 * members.len());
}

/// A list of members that would exceed the maximum length is split into several runs.
#[test]
fn runs_for_many_members_are_split() {
    let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, vec![handler("a")]);
    let members = (0..=MEMBERS_MAX).map(|n| member(&format!("m{n}")));
    queue.add_changes(MemberEvent::Join, &members.collect::<Vec<_>>());
    let lens: Vec<_> = run_all(&mut queue).iter().map(|run| run.split(',').count()).collect();
    assert_eq!(lens, [MEMBERS_MAX, 1]);
}

/// User events and queries are limited, by their number and by their memory. Membership changes are never dropped.
#[test]
fn queues_are_bounded_and_the_busy_can_be_skipped() {
    let a = handler("a");
    let new = |policy| Queue::new(SharedInbox::alone(), Reporter::new().0, policy, vec![Arc::clone(&a)]);
    let mut queue = new(Policy { queue_max: 3, ..SERFS });
    (1..=5).for_each(|n| queue.add(&event(n)));
    queue.add(&change(MemberEvent::Failed, &["m"]));
    assert_eq!(run_all(&mut queue), ["a1", "a2", "a3", "a failed m"]);

    let mut queue = new(Policy { skip_busy: true, ..SERFS });
    (1..=2).for_each(|n| queue.add(&event(n)));
    assert_eq!((next(&mut queue).as_deref(), queue.waiting()), (Some("a1"), 0));
    queue.add(&event(3));
    queue.add(&change(MemberEvent::Failed, &["m"]));
    assert_eq!(queue.waiting(), 1);
    queue.ended(&a);
    assert_eq!(run_all(&mut queue), ["a failed m"]);

    let mut queue = new(SERFS);
    let fit = (32 << 20) / (112 + 1 + 512);
    (0..=fit as u64).for_each(|n| queue.add(&with_payload(n, 512)));
    assert_eq!(queue.waiting(), fit);
    assert_eq!(next(&mut queue).as_deref(), Some("a0"));
    queue.add(&with_payload(1, 512));
    assert_eq!(queue.waiting(), fit, "there is room for one more");
}

/// A handler that is configured both before and after a reload keeps its queued events, and its script still counts as
/// running. If the handler occurs more often than before, the additional ones start without events.
#[test]
fn handlers_that_stay_are_known_again() {
    let mut queue = Queue::new(
        SharedInbox::alone(),
        Reporter::new().0,
        Policy { at_once: 9, ..SERFS },
        ["a", "b", "a"].map(handler).to_vec(),
    );
    queue.add(&event(1));
    assert_eq!([next(&mut queue), next(&mut queue)], [Some("a1".into()), Some("b1".into())]);
    queue.add(&event(2));
    queue.replace(["c", "a", "a", "a"].map(handler).to_vec());
    // `c` gets the event that waits for `b`. The first `a` is still running, the second one gets its first event, and
    // the third one is new and has no events.
    let mut ran: Vec<_> = core::iter::from_fn(|| next(&mut queue)).collect();
    ran.sort();
    assert_eq!(ran, ["a1", "c2"]);
}

/// If a reload removes a handler, the events that wait for it go to the new handler with the same filter. If there is
/// none, they go to every new handler whose filter matches them.
#[test]
fn new_handlers_take_over() {
    use MemberEvent::{Failed, Join};
    #[rustfmt::skip]
    let table = [
        (&["user=old"][..],             &["user=new"][..],              &["new2", "new3"][..]),
        (&["user=a", "user=b"],         &["user=c", "user=d"],          &["d1", "c2", "d2", "c3", "d3"]),
        (&["old"],                      &["user=new", "member-join=j"], &["new2", "j join m", "new3"]),
        (&["user=a", "user:e=b"],       &["new"],                       &["new1", "new2", "new3"]),
        (&["user=a", "member-failed=b"], &["member-join=new"],          &[]),
        (&["old"],                      &[],                            &[]),
    ];
    for (before, after, expected) in table {
        let list = |texts: &[&str]| texts.iter().map(|text| handler(text)).collect::<Vec<_>>();
        let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, list(before));
        queue.add(&event(1));
        next(&mut queue).unwrap();
        queue.running.clear();
        queue.add(&event(2));
        queue.add(&change(Join, &["m"]));
        queue.add(&event(3));
        queue.add(&change(Failed, &["n"]));
        queue.replace(list(after));
        let ran = run_all(&mut queue);
        assert_eq!(ran, expected, "{before:?} to {after:?}");
        queue.add(&event(4));
        assert_eq!(run_all(&mut queue).len(), after.iter().filter(|text| !text.starts_with("member")).count());
    }
}

/// A published value that changes again while it waits is handled once. After a reload, it waits for the new handler.
#[test]
fn values_wait_once() {
    let mut queue =
        Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, vec![handler("value:cert=x"), handler("user=u")]);
    for (member, key) in [("a", "cert"), ("b", "cert"), ("a", "cert"), ("a", "shards")] {
        queue.add_value(&member.into(), key);
    }
    assert_eq!(queue.waiting(), 2);
    queue.replace(vec![handler("value=y")]);
    assert_eq!(run_all(&mut queue), ["y a cert", "y b cert"]);
    queue.add_value(&"a".into(), "cert");
    assert_eq!(run_all(&mut queue), ["y a cert"]);
}

#[test]
fn a_full_queue_runs_the_handlers_for_missed() {
    let mut queue = Queue::new(
        SharedInbox::alone(),
        Reporter::new().0,
        Policy { queue_max: 2, ..SERFS },
        vec![handler("user=a"), handler("missed=b")],
    );
    (1..=9).for_each(|n| queue.add(&event(n)));
    (0..3).for_each(|_| queue.add(&[Event::Missed { count: 10 }]));
    let mut counts = Vec::new();
    while let Some(Run { handler, event, .. }) = queue.next(Waker::noop()) {
        let count = if let AgentEvent::Missed { count, .. } = event { count } else { 1 };
        counts.push(format!("{}{count}", handler.script));
        queue.ended(&handler);
    }
    assert_eq!(counts, ["a1", "a1", "b37"]);
}

fn at_port(port: u16) -> [MemberInfo; 1] {
    let mut member = member("m");
    member.address.set_port(port);
    [member]
}

fn move_port(queue: &mut Queue, old: u16, new: u16) {
    queue.add_moves(&at_port(old), &at_port(new));
    queue.add_changes(MemberEvent::Update, &at_port(new));
}

/// Ends the running scripts, and starts all that may start. Shows the kind and the port of each.
fn next_round(queue: &mut Queue) -> String {
    queue.running.clear();
    let show = |Run { event, .. }| {
        let AgentEvent::Members { kind, members } = &event else { panic!("{event:?}") };
        format!("{kind:?}{}", members[0].address.port())
    };
    core::iter::from_fn(|| queue.next(Waker::noop())).map(show).collect()
}

#[test]
fn a_waiting_update_hides_no_move() {
    let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, SERFS, vec![handler("a")]);
    queue.add_changes(MemberEvent::Update, &at_port(1));
    move_port(&mut queue, 1, 2);
    assert_eq!([(); 4].map(|()| next_round(&mut queue)), ["Update2", "Leave1", "Join2", ""]);
}

#[test]
fn the_join_of_a_move_waits_for_its_leave() {
    type Meanwhile = fn(&mut Queue);
    let table: [(Meanwhile, _); 4] = [
        (|_| (), ["Join2", ""]),
        (|queue| move_port(queue, 2, 3), ["Leave2", "Join3"]),
        (|queue| queue.add_changes(MemberEvent::Update, &at_port(9)), ["Join9", ""]),
        (|queue| queue.add_changes(MemberEvent::Failed, &at_port(2)), ["Failed2", ""]),
    ];
    for (meanwhile, expected) in table {
        let list = ["member-join=j", "member-leave=l", "member-failed=f"].map(handler);
        let mut queue =
            Queue::new(SharedInbox::alone(), Reporter::new().0, Policy { at_once: 4, ..SERFS }, list.to_vec());
        move_port(&mut queue, 1, 2);
        assert_eq!(next_round(&mut queue), "Leave1");
        queue.add(&change(MemberEvent::Join, &["other"]));
        assert_eq!(next(&mut queue).as_deref(), Some("j join other"));
        meanwhile(&mut queue);
        assert_eq!([(); 2].map(|()| next_round(&mut queue)), expected);
    }
}

#[test]
fn two_moves_in_a_row_take_back_the_first_address() {
    for at_once in [1, 4] {
        let list = ["member-join=j", "member-leave=l"].map(handler);
        let mut queue = Queue::new(SharedInbox::alone(), Reporter::new().0, Policy { at_once, ..SERFS }, list.to_vec());
        move_port(&mut queue, 1, 2);
        move_port(&mut queue, 2, 3);
        assert_eq!([(); 3].map(|()| next_round(&mut queue)), ["Leave1", "Join3", ""]);
    }
}
