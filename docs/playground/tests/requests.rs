//! Asks the playground what the page asks it. `browser_test.py` tests the page itself.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use serde_json::{Value, json};
use swim_playground::Playground;

const SECOND: u64 = 1_000_000;
const SERF: usize = 0;
const NATIVE: usize = 1;
const MANUAL: &str = concat!(include_str!("../../how-it-works.md"), include_str!("../../playground.md"));

struct Page(Playground);

impl Page {
    fn new() -> Self {
        Self(Playground::default())
    }

    fn open(link: &str) -> Self {
        let mut page = Self::new();
        assert_eq!(page.ask(json!({ "open": link }))["error"], Value::Null);
        page
    }

    fn ask(&mut self, request: Value) -> Value {
        self.0.answer(request.to_string().as_bytes()).parse().unwrap()
    }

    fn error(&mut self, request: Value) -> String {
        self.ask(request)["error"].as_str().expect("it is refused").to_owned()
    }

    fn frame(&mut self, until: u64, selected: usize) -> Value {
        self.ask(json!({ "advance": { "until": until, "selected": selected } }))
    }

    fn study(&mut self, inputs: Value) -> Value {
        let mut report = self.ask(json!({ "study": inputs }));
        while report["measured"] != report["clusters"] {
            report = self.ask(json!("measure"));
        }
        report
    }
}

fn reached(frame: &Value, side: usize) -> usize {
    frame["sides"][side]["reached"].as_array().unwrap().len()
}

/// How long the last member has needed. All must have reached the goal.
fn took(frame: &Value, side: usize) -> u64 {
    assert_eq!(frame["sides"][side]["watched"], reached(frame, side));
    frame["sides"][side]["reached"][reached(frame, side) - 1][1].as_u64().unwrap()
}

fn without_packets(mut frame: Value) -> Value {
    for side in [SERF, NATIVE] {
        frame["sides"][side]["packets"].take();
    }
    frame
}

/// The run to which a page of the manual links with these words.
fn ready_made(words: &str) -> Page {
    let (_, rest) = MANUAL.split_once(&format!("[{words}](")).expect("the link exists");
    Page::open(rest.split_once(')').unwrap().0.split_once('#').unwrap().1)
}

#[test]
fn a_link_replays_the_run_whatever_the_sizes_of_the_frames() {
    let mut live = Page::open("members=10&seed=3&do=");
    let (mut now, mut link) = (0, Value::Null);
    for action in ["loss-20", "event-1", "kill-0", "unplug-9", "stall-3", "cut", "pause-4", "event-5", "heal"] {
        link = live.ask(json!({ "act": action }))["link"].take();
        for _ in 0..30 {
            now += 123_457;
            live.frame(now, 0);
        }
    }
    let replayed = Page::open(link.as_str().unwrap()).frame(now, 1);
    assert_eq!(without_packets(replayed), without_packets(live.frame(now, 1)));
}

#[test]
fn an_action_replaces_the_rest_of_the_link() {
    let mut page = Page::open("members=10&do=1-cut_9-heal");
    page.frame(5, 0);
    assert_eq!(page.ask(json!({ "act": "kill-2" }))["link"], "members=10&seed=1&do=1-cut_5-kill-2");
}

#[test]
fn impossible_requests_are_refused_and_change_nothing() {
    assert_eq!(Page::new().error(json!({ "act": "cut" })), "no run is open");
    assert_eq!(Page::new().error(json!("measure")), "no study has begun");

    let mut page = Page::open("members=10&do=0-kill-0_0-kill-0_0-event-0_0-pause-1");
    let before = without_packets(page.frame(SECOND, 2));
    assert!(page.error(json!({ "act": "event-0" })).contains("n0 has stopped"));
    assert!(page.error(json!({ "act": "kill-1" })).contains("n1 is paused"));
    assert!(page.error(json!({ "open": "members=5" })).contains("10, 30 or 100"));
    assert!(page.error(json!({ "advance": { "until": 0, "selected": 10 } })).contains("no member n10"));
    assert!(page.error(json!([1])).contains("malformed"));
    assert_eq!(without_packets(page.frame(0, 2)), before);

    (2..8).for_each(|member| _ = page.ask(json!({ "act": format!("kill-{member}") })));
    assert!(page.error(json!({ "act": "kill-8" })).contains("2 members must keep running"));
    (0..90).for_each(|_| _ = page.ask(json!({ "act": "cut" })));
    assert!(page.error(json!({ "act": "cut" })).contains("limited to 100 actions"));
}

#[test]
fn all_members_come_back_even_if_all_seeds_were_down() {
    let frame = Page::open("members=10&do=0-kill-0_0-kill-1_0-unplug-2_0-kill-7_30000000-heal").frame(150 * SECOND, 7);
    for side in [SERF, NATIVE] {
        assert!(took(&frame, side) > 0);
        assert_eq!(frame["sides"][side]["view"], json!(vec!["alive"; 10]));
    }
}

#[test]
fn a_cluster_is_not_called_whole_while_a_member_is_listed_as_failed() {
    let mut page = Page::open("members=10&do=0-pause-5_1000000-heal");
    assert_eq!(reached(&page.frame(9 * SECOND, 0), NATIVE), 0);
    let frame = page.frame(40 * SECOND, 0);
    assert!(took(&frame, NATIVE) >= 9 * SECOND && frame["sides"][NATIVE]["packets_needed"].as_u64() > Some(100));
}

#[test]
fn a_member_cannot_fail_again_before_all_list_it_as_alive() {
    let mut page = Page::open("members=10&do=0-cut_40000000-heal");
    page.frame(45 * SECOND, 0);
    assert!(page.error(json!({ "act": "stall-9" })).contains("do not list n9 as alive yet"));
    page.frame(150 * SECOND, 0);
    assert_eq!(page.ask(json!({ "act": "stall-9" }))["error"], Value::Null);
    assert_eq!(reached(&page.frame(150 * SECOND, 0), SERF), 0);
}

#[test]
fn a_link_plays_an_action_on_a_member_that_is_still_listed_as_failed() {
    let frame = Page::open("members=10&do=0-cut_40000000-heal_40000001-stall-9").frame(41 * SECOND, 0);
    assert_eq!((&frame["latest"][1], &frame["members"][9]), (&json!("stall-9"), &json!("paused")));
    // Only the other two members on its side of the cut listed it as alive.
    assert_eq!((reached(&frame, SERF), &frame["sides"][SERF]["watched"]), (0, &json!(2)));
}

#[test]
fn a_frame_names_the_next_action_and_a_skipped_one() {
    let mut page = Page::open("members=10&do=5-kill-1_9-event-1");
    let (before, after) = (page.frame(5, 0), page.frame(9, 0));
    assert_eq!((&before["next"], &before["skipped"]), (&json!([9, "event-1"]), &Value::Null));
    assert_eq!(after["next"], Value::Null);
    assert!(after["skipped"].as_str().unwrap().contains("n1 has stopped"));
}

#[test]
fn every_run_in_the_manual_has_a_valid_checksum() {
    let targets = MANUAL.split("](").skip(1).filter_map(|rest| rest.split_once(')')?.0.split_once('#'));
    let runs = Vec::from_iter(targets.map(|(_, fragment)| fragment).filter(|fragment| fragment.contains('=')));
    assert!(!runs.is_empty());
    for run in runs {
        assert!(run.starts_with("check="), "{run}");
        Page::open(run);
    }
}

#[test]
fn during_a_cut_only_the_own_side_counts() {
    let stalled = Page::open("members=10&do=0-cut_40000000-stall-0").frame(50 * SECOND, 0);
    assert_eq!((reached(&stalled, NATIVE), &stalled["sides"][NATIVE]["watched"]), (0, &json!(6)));
    let just_cut = Page::open("members=10&do=0-cut_0-loss-0").frame(40 * SECOND, 0);
    assert_eq!(reached(&just_cut, NATIVE), 0);
    let lossy = Page::open("members=30&do=0-cut_40000000-loss-60").frame(100 * SECOND, 0);
    assert!(reached(&lossy, SERF) > 0);
}

#[test]
fn a_paused_member_is_followed_apart_from_the_result() {
    let mut page = Page::open("members=10&do=0-stall-3_0-event-0");
    let (during, after) = (page.frame(1_900_000, 0), page.frame(60 * SECOND, 0));
    for side in [SERF, NATIVE] {
        assert_eq!(during["sides"][side]["exempt"], json!([{ "member": 3, "reason": "paused", "took": null }]));
        assert!(after["sides"][side]["exempt"][0]["took"].as_u64() >= Some(2 * SECOND));
        assert_eq!((reached(&after, side), took(&after, side)), (9, took(&during, side)));
    }
}

#[test]
fn the_run_on_gossip_shows_rounds_beside_a_tree() {
    let frame = ready_made("Watch an event spread").frame(5 * SECOND, 0);
    assert!(took(&frame, SERF) > 200_000 && took(&frame, NATIVE) < 10_000);
    let packets = |side: usize| frame["sides"][side]["packets_needed"].as_u64().unwrap();
    assert!(packets(NATIVE) >= 29 && packets(SERF) > packets(NATIVE), "{frame}");
}

#[test]
fn the_run_on_indirect_probes_shows_them_without_a_failure() {
    let frame = ready_made("Watch indirect probes").frame(10 * SECOND, 0);
    for side in [SERF, NATIVE] {
        assert!(frame["sides"][side]["packets"].as_array().unwrap().iter().any(|it| it["purpose"] == "indirect"));
        assert_eq!(reached(&frame, side), 0);
    }
}

#[test]
fn the_run_on_suspicion_shows_a_refutation() {
    let mut page = ready_made("Watch a suspicion and its refutation");
    let during = page.frame(2_400_000, 0);
    assert_eq!(during["sides"][SERF]["reputations"][0], "suspected");
    let after = page.frame(20 * SECOND, 0);
    assert_eq!(after["sides"][SERF]["reputations"][0], "alive");
    assert!(after["sides"][SERF]["refutations"].as_u64() > during["sides"][SERF]["refutations"].as_u64());
    assert_eq!((reached(&after, SERF), reached(&after, NATIVE)), (0, 0));
}

#[test]
fn the_run_on_a_partition_splits_and_merges() {
    let mut page = ready_made("Watch a partition");
    let healed_at = 45 * SECOND;
    let (apart, merged) = (page.frame(healed_at - 1, 0), page.frame(healed_at + 60 * SECOND, 0));
    assert_eq!((&apart["latest"][1], &merged["latest"]), (&json!("cut"), &json!([healed_at, "heal"])));
    assert!(took(&apart, NATIVE) < took(&apart, SERF) && took(&merged, NATIVE) < took(&merged, SERF));
}

#[test]
fn the_run_on_a_long_pause_shows_where_the_native_protocol_loses() {
    let frame = ready_made("a pause of 10 s").frame(20 * SECOND, 0);
    let first_of_serf = frame["sides"][SERF]["reached"][0][1].as_u64().unwrap_or(u64::MAX);
    assert!(took(&frame, NATIVE) < first_of_serf);
}

#[test]
fn the_chart_has_measured_curves_beside_the_formula() {
    let report = Page::new().study(json!({ "interval": 200, "fanout": 3, "members": 10, "loss": 0, "failed": 0 }));
    let most = |curve: &str| report[curve]["most"].as_u64().unwrap();
    assert!(most("native") < 10_000 && 100_000 < most("gossip") && most("gossip") < most("formula"), "{report}");
    assert_eq!((&report["native"]["events"], &report["native"]["complete"]), (&json!(20), &json!(20)));
    assert_eq!(report["native"]["points"][240], json!([100_000_000, 1.0]));
}

#[test]
fn the_chart_refuses_inputs_outside_its_limits_and_measures_those_at_them() {
    let inputs =
        |members, failed| json!({ "interval": 2000, "fanout": 1, "members": members, "loss": 90, "failed": failed });
    for failed in [50, 90] {
        assert!(Page::new().error(json!({ "study": inputs(2, failed) })).contains("nobody is left to receive"));
    }
    assert_eq!(Page::new().error(json!({ "study": inputs(301, 0) })), "the number of members must be from 2 to 300");
    assert_eq!(Page::new().study(inputs(2, 0))["gossip"]["events"], 20);
    assert_eq!(Page::new().study(inputs(10, 50))["gossip"]["most"], Value::Null);
}
