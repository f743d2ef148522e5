use swim_core::internal::origin;
use swim_core::serf::direct::Delivery;

use super::ledger::LedgerReader;
use super::*;

/// An inbox, and the ledger that its notes add up to.
struct Scene {
    inbox: Inbox,
    ledger: Ledger,
    host: Host,
}

/// The first letters of the names that it wants. `!` stands for reports.
#[derive(Debug)]
struct Letters(&'static str);

impl Interest for Letters {
    fn wants(&self, entry: &Entry) -> bool {
        self.0.as_bytes().contains(if let Body::User { name, .. } = &entry.body { &name[0] } else { &b'!' })
    }
}

impl Scene {
    fn without_snapshot(bytes_max: usize) -> Self {
        Self { inbox: Inbox::new(bytes_max), ledger: Ledger::default(), host: Host::Program }
    }

    /// The snapshot has these lines, and counts the events up to the number 1000 as delivered if any wait.
    fn restarted(host: Host, lines: &str) -> Self {
        let mut reader = LedgerReader::default();
        lines.lines().for_each(|line| reader.note_comment(line.as_bytes()));
        let mut scene = Self { ledger: reader.finish(), host, ..Self::without_snapshot(0) };
        scene.inbox.restore(scene.ledger.clone(), host, true, |_, _, _| Some(1000));
        scene
    }

    fn lines(&mut self) -> String {
        self.inbox.out.notes.drain(..).for_each(|note| self.ledger.apply(&note));
        let mut lines = Vec::new();
        self.ledger.write_all(&mut lines);
        String::from_utf8(lines).unwrap()
    }

    fn kill(&mut self) {
        *self = Self::restarted(self.host, &self.lines());
    }

    fn send(&mut self, names: &str) {
        names.bytes().for_each(|name| self.inbox.publish(user(name, 0), None));
    }

    /// An event of the member `a`, whose Lamport time is its number.
    fn send_numbered(&mut self, name: u8, number: u64) {
        self.inbox.publish(user(name, number), Some(origin("a".into(), 9, number)));
    }

    fn next(&mut self, id: Id) -> Option<(Arc<Entry>, Care)> {
        if let Poll::Ready(next) = self.inbox.take(id, Waker::noop()) { next } else { None }
    }

    fn drain(&mut self, id: Id) -> Vec<Event> {
        core::iter::from_fn(|| self.next(id)).map(|(entry, _)| Entry::clone(&entry).into_event().0).collect()
    }

    /// The names of the user events, and the counts of the reports in brackets.
    fn text(&mut self, id: Id) -> String {
        self.drain(id).iter().map(show).collect()
    }

    fn handlers(&mut self, wanted: &[&'static str]) -> Vec<Id> {
        let handler = |(account, letters): (u64, &&'static str)| Handler {
            account,
            continues: None,
            interest: Box::new(Letters(letters)),
            count_max: usize::MAX,
        };
        self.inbox.set_handlers((100..).zip(wanted).map(handler).collect())
    }

    fn stream(&mut self, letters: &'static str, client: u64) -> Id {
        self.inbox.subscribe_stream(Box::new(Letters(letters)), Some(Claimant { client, filter: letters.into() }))
    }

    /// What a new stream begins with.
    fn first(&mut self, letters: &'static str, client: u64) -> String {
        let id = self.stream(letters, client);
        let text = self.text(id);
        self.inbox.close(id);
        text
    }
}

fn show(event: &Event) -> String {
    match event {
        Event::User { name, .. } => String::from_utf8_lossy(name).into_owned(),
        Event::Missed { count } => format!("[{count}]"),
        Event::Query { .. } => "?".into(),
        Event::Conflict { .. } | _ => ".".into(),
    }
}

fn user(name: u8, ltime: u64) -> Event {
    Event::User { ltime: LamportTime(ltime), name: [name].into(), payload: None, coalesce: false }
}

fn news(number: usize) -> Event {
    Event::IsolationOver { after: Duration::from_secs(number as u64) }
}

#[test]
fn the_join_to_a_large_cluster_fits() {
    let mut scene = Scene::without_snapshot(0);
    let reader = scene.inbox.subscribe_reader(false);
    scene.inbox.learn(Facts { members: 10_000, joined: LamportTime(0), is_leaving: false });
    (0..20_000).for_each(|n| scene.inbox.publish(news(n), None));
    assert_eq!(scene.drain(reader), Vec::from_iter((0..20_000).map(news)));
}

#[test]
fn the_report_stands_where_the_gap_is() {
    let mut scene = Scene::without_snapshot(0);
    let reader = scene.inbox.subscribe_reader(false);
    (0..EVENTS_MAX + 3).for_each(|n| scene.inbox.publish(news(n), None));
    // The report takes the first place that becomes free.
    for n in EVENTS_MAX + 3..EVENTS_MAX + 5 {
        scene.next(reader);
        scene.inbox.publish(news(n), None);
    }
    scene.inbox.publish(Event::Missed { count: 10 }, None);

    let mut expected = Vec::from_iter((2..EVENTS_MAX).map(news));
    expected.extend([Event::Missed { count: 4 }, news(EVENTS_MAX + 4), Event::Missed { count: 10 }]);
    assert_eq!(scene.drain(reader), expected);
}

#[test]
fn user_events_fit_as_far_as_they_are_retained() {
    for (bytes_max, fit) in [(0, EVENTS_MAX), (113 * 5000, 5000)] {
        let mut scene = Scene::without_snapshot(bytes_max);
        let reader = scene.inbox.subscribe_reader(false);
        scene.send(&"x".repeat(fit + 2));
        assert_eq!(scene.text(reader), "x".repeat(fit) + "[2]");
    }
}

#[test]
fn news_overtake_only_a_long_backlog_and_queries_never_do() {
    let (id, from, deadline) = (swim_core::QueryId(1), "a".into(), Instant::ZERO);
    let query = Event::Query { id, ltime: LamportTime(1), from, name: "q".into(), payload: [].into(), deadline };
    for (ahead, expected) in [(EVENTS_MAX, "{}.?"), (EVENTS_MAX + 1, ".{}?")] {
        let mut scene = Scene::without_snapshot(usize::MAX);
        let reader = scene.inbox.subscribe_reader(false);
        scene.send(&"x".repeat(ahead));
        scene.inbox.publish(news(0), None);
        scene.inbox.publish(query.clone(), None);
        assert_eq!(scene.text(reader), expected.replace("{}", &"x".repeat(ahead)));
    }
}

/// When their limit is reached, other events are still queued.
#[test]
fn messages_are_bounded_by_their_bytes() {
    let mut scene = Scene::without_snapshot(0);
    let reader = scene.inbox.subscribe_reader(false);
    let message = |len| Event::Message { from: "n".into(), payload: vec![0; len].into(), by: Delivery::Stream };
    let half = message(MESSAGE_BYTES_MAX / 2);
    [half.clone(), half.clone(), message(1), news(1)].into_iter().for_each(|it| scene.inbox.publish(it, None));
    scene.next(reader);
    scene.inbox.publish(message(1), None);
    assert_eq!(scene.drain(reader), [half, Event::Missed { count: 1 }, news(1), message(1)]);
    scene.inbox.publish(message(MESSAGE_BYTES_MAX + 1), None);
    assert_eq!(scene.text(reader), ".", "one always fits");
}

#[test]
fn each_has_its_own_queue_and_its_end() {
    let mut scene = Scene::without_snapshot(0);
    let [first, second] = [(); 2].map(|()| scene.inbox.subscribe_reader(false));
    scene.send("x");
    assert_eq!(scene.text(second), "x");
    scene.inbox.close(second);
    scene.send("y");
    assert_eq!(scene.inbox.consumers.len(), 1);
    scene.inbox.stop(Stage::Stopped);
    assert_eq!(scene.text(first), "xy");
    assert_eq!(scene.inbox.take(first, Waker::noop()), Poll::Ready(None));
}

#[test]
fn when_an_event_counts_as_read() {
    type Then = fn(&mut Scene, Id);
    let table: [(Then, _); 5] = [
        (|_, _| (), true),
        (|scene, reader| _ = scene.next(reader), false),
        (|scene, reader| scene.inbox.acknowledge(reader), false),
        (|scene, reader| scene.inbox.close(reader), true),
        (|scene, _| scene.inbox.stop(Stage::Ended), true),
    ];
    for (row, (then, waits)) in table.into_iter().enumerate() {
        for event in [user(b'x', 1), Event::Missed { count: 1 }] {
            let mut scene = Scene::restarted(Host::Program, "");
            let reader = scene.inbox.subscribe_reader(false);
            scene.inbox.publish(event, Some(origin("a".into(), 9, 1)));
            scene.next(reader);
            then(&mut scene, reader);
            assert_eq!(scene.lines(), if waits { "# waits: 0 1 9 1 61\n# tries: 0 1 9 1 61\n" } else { "" }, "{row}");
        }
    }
}

/// The events of another sender come first each time.
#[test]
fn an_event_that_ends_every_process_becomes_a_report_that_stays() {
    let table = [("# waits: 0 1 9 5 61", "x x [1] [1] [1] [1]"), ("# waits: 0 3", "[3] [3] [3] [3] [3] [3]")];
    for (lines, expected) in table {
        let mut scene = Scene::restarted(Host::Program, lines);
        let mut got = Vec::new();
        for _ in 0..6 {
            let reader = scene.inbox.subscribe_reader(false);
            for number in (1..2000).filter(|_| scene.inbox.waiting(reader) == 0).collect::<Vec<_>>() {
                scene.inbox.publish(user(b'o', 1), Some(origin("b".into(), 9, number)));
                scene.next(reader);
            }
            if scene.lines().contains(" 9 5 61") {
                scene.send_numbered(b'x', 5);
            }
            let next = scene.next(reader).inspect(|(_, care)| assert_eq!(*care, Care::Written));
            got.push(next.map_or("-".into(), |(entry, _)| show(&Entry::clone(&entry).into_event().0)));
            scene.kill();
        }
        assert_eq!(got.join(" "), expected);
    }
}

#[test]
fn only_events_from_before_the_start_wait_for_the_file() {
    for (host, expected) in [(Host::Program, "WWWWWWWWNN"), (Host::Agent, "SSWSWWWSWW")] {
        let mut scene = Scene::restarted(host, "");
        let id = if host == Host::Agent { scene.handlers(&["x"])[0] } else { scene.inbox.subscribe_reader(false) };
        scene.inbox.learn(Facts { members: 2, joined: LamportTime(9), is_leaving: false });
        (1..=10).for_each(|number| scene.send_numbered(b'x', number));
        let cares = core::iter::from_fn(|| scene.next(id)).map(|(_, care)| format!("{care:?}").remove(0));
        assert_eq!(String::from_iter(cares), expected);
    }
}

#[test]
fn the_first_event_of_a_first_start_waits_for_the_file() {
    let mut scene = Scene::without_snapshot(0);
    scene.inbox.restore(Ledger::default(), Host::Program, false, |_, _, _| None);
    let reader = scene.inbox.subscribe_reader(false);
    scene.send("xy");
    assert_eq!([(); 2].map(|()| scene.next(reader).unwrap().1), [Care::Written, Care::None]);
}

/// Each handler has waited for every second event, or the second has been removed.
#[test]
fn many_lost_events_run_one_command() {
    let lines = String::from_iter((1..300).map(|number| format!("# waits: {} 1 9 {number} 61\n", 100 + number % 2)));
    let mut scene = Scene::restarted(Host::Agent, &lines);
    let ids = scene.handlers(&["x", "y", "!"]);
    scene.inbox.publish(Event::Missed { count: 299 }, Some(origin("a".into(), 9, 1)));
    assert_eq!(scene.text(ids[2]), "[299]");

    let mut scene = Scene::restarted(Host::Agent, &lines);
    let ids = scene.handlers(&["x", "!"]);
    (1..300).for_each(|number| scene.send_numbered(b"xy"[number as usize % 2], number));
    assert!(scene.lines().ends_with("# waits: 101 150\n"), "their numbers are not consecutive");
    assert_eq!([scene.text(ids[0]), scene.text(ids[1])], ["x".repeat(149), "[150]".into()]);

    for (count, number) in [(2, 1001), (3, 1003)] {
        scene.inbox.publish(Event::Missed { count }, Some(origin("a".into(), 9, number)));
    }
    assert!(scene.lines().starts_with("# waits: 101 5 9 1001 61\n"));
}

#[test]
fn what_cannot_come_again_is_reported_to_handlers_and_streams() {
    let lines = "# waits: 0 1\n# waits: 100 20\n# waits: 101 10\n# waits: 102 300\n# waits: 65536 4000";
    let mut scene = Scene::restarted(Host::Agent, lines);
    let ids = scene.handlers(&["x", "y", "!"]);
    assert_eq!(scene.inbox.report_lost(), 4320);
    assert_eq!(scene.lines(), "# waits: 102 4320\n");
    assert_eq!([scene.text(ids[2]), scene.first("!", 1)], ["[4320]", "[4001]"]);
}

#[test]
fn a_first_start_keeps_nothing_for_streams() {
    let mut scene = Scene::without_snapshot(0);
    scene.inbox.restore(Ledger::default(), Host::Agent, false, |_, _, _| None);
    scene.send("xy");
    assert_eq!(scene.first("xy!", 1), "");
}

#[test]
fn each_kept_event_is_taken_once_and_reported_once() {
    let mut scene = Scene::restarted(Host::Agent, "");
    scene.send("xyzx");
    let table = [("!", ""), ("x", "xx"), ("y!", "y"), ("xyz!", "[3]z"), ("xyz!", "[1]"), ("xyz!", "")];
    for (client, (letters, expected)) in (1..).zip(table) {
        assert_eq!(scene.first(letters, client), expected, "{letters}");
    }
    scene.send("x");
    scene.inbox.advance(Instant::ZERO + SUBSCRIBED_WITHIN);
    assert_eq!(scene.first("x", 9), "");
}

#[test]
fn an_onlooker_gives_back_what_it_has_taken() {
    let mut scene = Scene::restarted(Host::Agent, "");
    scene.send("xy");
    assert_eq!([scene.first("x", 1), scene.first("xy", 2)], ["x", "y"]);
    scene.inbox.give_back(2);
    assert_eq!(scene.first("xy", 3), "y");
}

#[test]
fn an_open_stream_takes_the_events_that_it_gets_live() {
    let mut scene = Scene::restarted(Host::Agent, "");
    scene.inbox.subscribe_stream(Box::new(Letters("xy")), None);
    scene.stream("xy", 1);
    scene.inbox.give_back(1);
    let job = scene.stream("x", 2);
    scene.send("xxy");
    scene.inbox.close(job);
    scene.send("x");
    assert_eq!(scene.first("xy!", 3), "[2]yx");
}

#[test]
fn an_open_stream_of_another_program_leaves_its_live_events_to_a_later_one() {
    #[rustfmt::skip]
    let table = [
        // the filter of client 1, whether its stream is still open, who opens the next, and what that gets
        ("xy", true,  2, "xx"),
        ("xy", false, 2, ""),
        ("xy", true,  1, ""),
        ("x",  true,  2, ""),
    ];
    for (letters, is_open, next, expected) in table {
        let mut scene = Scene::restarted(Host::Agent, "");
        let logging = scene.stream(letters, 1);
        scene.send("xyx");
        if !is_open {
            scene.inbox.close(logging);
        }
        assert_eq!(scene.first("x", next), expected, "{letters} {is_open} {next}");
    }
}

#[test]
fn an_exit_counts_the_events_that_no_stream_has_got() {
    for (is_read, expected) in [(true, "# waits: 0 1\n"), (false, "# waits: 0 2\n")] {
        let mut scene = Scene::restarted(Host::Agent, "");
        let logging = scene.stream("x", 1);
        scene.send("xxy");
        while is_read && scene.next(logging).is_some() {}
        scene.inbox.save_streams();
        assert_eq!(scene.lines(), expected);
    }
}

#[test]
fn kept_events_beyond_the_limit_are_counted() {
    let mut scene = Scene::restarted(Host::Agent, "");
    let long = Event::User {
        ltime: LamportTime(1),
        name: (*b"x").into(),
        payload: Some(vec![0; 1 << 20].into()),
        coalesce: false,
    };
    (0..35).for_each(|_| scene.inbox.publish(long.clone(), None));
    assert_eq!(scene.first("x!", 1), "x".repeat(32) + "[3]");
}

#[test]
fn many_streams_share_their_room() {
    for (streams, fit) in [(8, 4096), (9, 2048), (520, 1024)] {
        let mut scene = Scene::without_snapshot(0);
        let behind = scene.stream("x!", 1);
        (1..streams).for_each(|_| _ = scene.stream("", 1));
        scene.send(&"x".repeat(fit + 1));
        assert_eq!(scene.text(behind), "x".repeat(fit) + "[1]");
    }
}
