//! Tests the swarm's worlds, and plays those in `tests/worlds`, each of which has once broken a rule.

use std::fs;
use std::path::Path;

use serde_json::Value;
use swim_sim::operations::World;

fn play_all(folder: &str) {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).expect("the folder exists");
    let paths = Vec::from_iter(entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file()));
    assert!(!paths.is_empty());
    std::thread::scope(|scope| {
        for half in paths.chunks(paths.len().div_ceil(2)) {
            scope.spawn(move || half.iter().for_each(|path| play(path)));
        }
    });
}

fn play(path: &Path) {
    let world: World = fs::read_to_string(path).expect("it is text").parse().expect("it is a world");
    let report = world.run();
    assert_eq!(report.broken, [], "{}", path.display());
    report.late.iter().for_each(|late| println!("{} is late: {late}", path.display()));
}

#[test]
#[ignore = "worlds"]
fn worlds_that_have_broken_a_rule() {
    play_all("tests/worlds");
}

#[test]
#[ignore = "long-worlds: simulates days, and a hundred members over TCP"]
fn long_worlds_that_have_broken_a_rule() {
    play_all("tests/worlds/long");
}

/// Whether the bound holds depends on which packets are lost, so one seed is not enough. No world may lose the event.
/// About one in 75 is late, after several losses in a row. By chance, one run in 100 has more than six.
#[test]
#[ignore = "long-worlds: simulates 180 shutdowns under load"]
fn the_last_event_is_in_time_behind_a_backlog() {
    let mut plan: Value = include_str!("../worlds/last-event-behind-a-backlog.json").parse().expect("it is JSON");
    plan["script"]["members"] = 12.into();
    plan["setting"]["excuses_lateness"] = true.into();
    let mut late = Vec::new();
    for (seed, transport) in (5000..5180).zip(["Udp", "Tcp", "Mixed"].into_iter().cycle()) {
        (plan["script"]["seed"], plan["setting"]["transport"]) = (seed.into(), transport.into());
        let world: World = plan.to_string().parse().expect("it is a world");
        let report = world.run();
        assert_eq!(report.broken, [], "seed {seed}, {transport}");
        late.extend(report.late.iter().map(|rule| format!("seed {seed}, {transport}: {rule}")));
    }
    assert!(late.len() <= 6, "{late:#?}");
}

#[test]
#[ignore = "heavy"]
fn two_thousand_worlds_cover_every_pair_of_values() {
    assert_eq!(World::coverage(0..2000).into_iter().find(|(_, is_covered)| !is_covered), None);
    assert!(World::coverage(0..1).values().any(|is_covered| !is_covered));
}

#[test]
fn a_world_that_was_saved_before_lateness_was_excused_stays_strict() {
    let saved = include_str!("../worlds/last-events-beyond-border.json");
    let excused = saved.replace(r#""is_drawn":true"#, r#""is_drawn":true,"excuses_lateness":true"#);
    assert_eq!([saved, &excused].map(|text| text.parse::<World>().unwrap().may_be_late()), [false, true]);
}

#[test]
fn a_saved_world_is_the_same_world() {
    for world in (0..400).map(World::generate) {
        assert_eq!(world.to_json().parse(), Ok(world));
    }
}

#[test]
fn a_world_that_cannot_be_played_is_refused() {
    let good = r#"{"script": {"seed": 1, "members": 4, "seeds": 1, "snapshots": false, "coalescing": false,
        "election": false}, "setting": {}, "scenes": [[{"CutRestart": 3}, null]]}"#;
    assert_eq!(good.parse::<World>().unwrap().run().broken, []);
    for (old, new, expected) in [
        (": 3", ": 4", "step 0 names place 4"),
        (": 4", ": 4000", "3 to 1000 members"),
        (r#""seeds": 1"#, r#""seeds": 0"#, "must be seeds"),
        ("{}", r#"{"los": 1}"#, "unknown field `los`"),
        (r#""CutRestart": 3"#, r#""Wait": {"secs": 999999999999, "nanos": 0}"#, "more than a week"),
    ] {
        let error = good.replace(old, new).parse::<World>().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
