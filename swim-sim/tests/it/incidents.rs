//! The simulator knows why a member has failed. `swim-sim replay --why` must say the same, or that it does not know.
#![cfg(feature = "cli")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use core::cell::Cell;
use std::fs;
use std::rc::Rc;

use serde_json::Value;
use swim_core::{Event, Key, MemberEvent};
use swim_driver::Options;
use swim_sim::network::{Fault, Route};
use swim_sim::rng::Rng;
use swim_sim::{Recording, ms, run, secs};
use tempfile::TempDir;

use crate::replay::{text, write};
use crate::timeline::{NAMES, Scene, objects, printed, replay, serf_wire, without_udp};

#[rustfmt::skip]
const FAULTS: [&str; 12] = [
    "crashed", "stopped", "vanished", "paused", "not_receiving", "not_sending", "cut_off", "partition", "wrong_key",
    "missed_rotation", "rejected_incoming", "rejected",
];

/// Records a cluster with keys, in which `d` has the fault.
fn incident(seed: u64, directory: &TempDir, world: &'static str, fault: &str) {
    let (mut rng, key) = (Rng::new(seed), Rc::new(Cell::new(1)));
    let adjust = {
        let key = key.clone();
        move |options: &mut Options| {
            match world {
                "serf" => serf_wire(options),
                "tcp" => without_udp(options),
                _ => {}
            }
            options.config.wire.keyring.add(Key::new(&[key.get(); 32]).unwrap()).unwrap();
        }
    };
    run(seed, async |sim| {
        let scene = Scene::start(sim, directory, adjust).await;
        sim.network().default_link_mut().loss = if rng.chance(0.3) { 0.01 } else { 0.0 };
        sim.sleep(ms(rng.below(5000))).await;
        let address = sim.address("d");
        match fault {
            "wrong_key" => {
                scene.member("d").shutdown().await;
                key.set(2);
                sim.restart("d");
            }
            "missed_rotation" => {
                let a = scene.member("a");
                while !a.keys().install(&[2; 32]).await.unwrap().is_complete() {}
                while !a.keys().unchecked().use_key(&[2; 32]).await.unwrap().is_complete() {}
                // It comes back with the old key, which the others still accept.
                scene.member("d").shutdown().await;
                sim.restart("d");
            }
            "rejected" | "rejected_incoming" => {
                let incoming = Route::between(&["a", "b", "c", "e", "f"].map(|name| sim.address(name)), &[address]);
                let route = if fault == "rejected" { incoming.and_back() } else { incoming };
                sim.network().impose(route.clone(), Fault::UdpBlocked);
                sim.network().impose(route, Fault::TcpRejected);
            }
            _ => scene.break_d(fault).await,
        }
        sim.sleep(secs(46)).await;
    });
}

/// Whether a cause is true of a fault, even if it is not the whole truth.
fn is_true(cause: &str, fault: &str) -> bool {
    match (cause, fault) {
        ("ended", "crashed") | ("wrong_key", "missed_rotation") | ("cut_off", "rejected") => true,
        ("ended" | "stopped", "stopped" | "wrong_key" | "missed_rotation") => true,
        ("rejected" | "not_receiving", "rejected_incoming") => true,
        _ => cause == fault,
    }
}

/// Like [`ask`], and with all recordings, 19 of 20 causes must be named.
fn explain(seeds: impl Iterator<Item = u64> + Clone, subsets: usize) {
    let (unnamed, failures) = ask(seeds, subsets);
    assert!(unnamed.len() * 20 <= failures, "{}", unnamed.join("\n"));
}

/// Asks with all recordings of each incident, and with this many random subsets. No answer may be wrong. Returns the
/// vague answers, and the number of failures.
fn ask(seeds: impl Iterator<Item = u64> + Clone, subsets: usize) -> (Vec<String>, usize) {
    let (mut wrong, mut unnamed, mut failures) = (Vec::new(), Vec::new(), 0);
    for seed in seeds.clone() {
        let (fault, world) = (FAULTS[seed as usize % 12], ["native", "serf", "tcp"][seed as usize / 12 % 3]);
        let (directory, mut rng) = (TempDir::new().unwrap(), Rng::new(!seed));
        incident(seed, &directory, world, fault);
        write(&directory, "keys", KEYS);
        for share in [1.0].into_iter().chain([0.6, 0.3].into_iter().cycle().take(subsets)) {
            let mut files = Vec::new();
            for name in NAMES.into_iter().chain(["d.old"]).filter(|name| directory.path().join(name).exists()) {
                let file = if rng.chance(0.7) { format!("{name}.journal") } else { name.to_owned() };
                files.extend(rng.chance(share).then_some(file));
            }
            let files: Vec<_> = files.iter().map(String::as_str).collect();
            let output = replay(&directory, &files, &["--keyring=keys", "--why=d", "--json"]);
            let case = format!("{seed} {world} {fault} {files:?}");
            assert!(output.stdout.is_empty() || output.status.success(), "{case}: {output:?}");
            for (n, line) in text(&output.stdout).lines().enumerate() {
                let said: Value = serde_json::from_str(line).unwrap();
                let cause = said["cause"].as_str().unwrap();
                if cause != "unknown" && !is_true(cause, fault) {
                    wrong.push(format!("{case}: {said}"));
                }
                if share == 1.0 && n == 0 {
                    failures += 1;
                    let is_vague = ["unknown", "ended", "stopped"].contains(&cause) && cause != fault;
                    unnamed.extend(is_vague.then(|| format!("{case}: {said}")));
                }
            }
        }
    }
    println!("{failures} failures, {} not named, {} wrong", unnamed.len(), wrong.len());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(failures * 10 >= seeds.count() * 9, "most faults are failures");
    (unnamed, failures)
}

const KEYS: &str =
    r#"["AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=", "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI="]"#;

#[test]
#[ignore = "slow"]
fn no_cause_is_wrong() {
    explain(144..180, 2);
}

/// With only some of the recordings, a few packets or their absence were taken for proof.
#[test]
#[ignore = "slow"]
fn thin_evidence_names_no_wrong_cause() {
    explain([208_150_291, 208_150_389, 208_150_652, 208_150_713, 208_152_379].into_iter(), 2);
    ask([208_160_383, 208_161_739, 208_200_691, 208_201_207].into_iter(), 20);
}

/// On Serf's wire, only a member that has probed it sees the closed port.
#[test]
#[ignore = "heavy"]
fn a_crash_is_not_blamed_on_the_host_if_nobody_recorded_has_dialled() {
    for seed in 0..3 {
        let directory = TempDir::new().unwrap();
        run(seed, async |sim| {
            let adjust = |options: &mut Options| {
                serf_wire(options);
                if options.config.name.as_bytes() == b"b" {
                    options.config.swim.probe_interval = secs(3600);
                }
            };
            let _scene = Scene::start(sim, &directory, adjust).await;
            sim.crash("d");
            sim.sleep(secs(30)).await;
            sim.restart("d");
            sim.sleep(secs(15)).await;
        });
        let causes = ["d.old", "d"].map(|own| objects(&directory, &["b", own], &["--why=d"])[0]["cause"].clone());
        assert!(causes.iter().all(|cause| cause == "ended" || cause == "unknown"), "{causes:?}");
    }
}

/// Its journal has no gap, so what it did after the pause seems to have happened during it.
#[test]
fn a_machine_whose_clocks_all_stood_still_is_not_said_to_have_run() {
    let directory = TempDir::new().unwrap();
    run(1, async |sim| {
        let adjust = |options: &mut Options| (options.trace, options.journal_bytes_max) = (None, 128 << 10);
        let scene = Scene::start(sim, &directory, adjust).await;
        sim.sleep(secs(60)).await;
        sim.partition(&[&["d"]]);
        sim.freeze("d", secs(8));
        sim.sleep(secs(8)).await;
        sim.heal();
        sim.sleep(secs(10)).await;
        NAMES.into_iter().for_each(|name| _ = write(&directory, name, scene.member(name).journal().unwrap()));
    });
    let said = printed(&directory, &NAMES, &["--why=d"]);
    assert!(said.contains("paused virtual machine") && !said.contains("it ran"), "{said}");
}

#[test]
#[ignore = "slow: takes minutes"]
fn no_cause_is_wrong_in_a_thousand() {
    let first = std::env::var("SEED").map_or(0, |seed| seed.parse().unwrap());
    explain(first..first + 1080, 2);
}

/// A part of the evidence makes a partition look like other faults.
#[test]
#[ignore = "slow: takes minutes"]
fn no_cause_is_wrong_in_any_view_of_a_partition() {
    let first = std::env::var("SEED").map_or(0, |seed| seed.parse().unwrap());
    explain((first..first + 2160).filter(|seed| FAULTS[*seed as usize % 12] == "partition"), 20);
}

#[test]
#[ignore = "heavy"]
fn a_flood_displaces_nothing_and_leaves_no_payload() {
    let directory = TempDir::new().unwrap();
    run(1, async |sim| {
        let adjust = |options: &mut Options| (options.trace, options.journal_bytes_max) = (None, 128 << 10);
        let scene = Scene::start(sim, &directory, adjust).await;
        scene.member("d").set("key", b"confidential").unwrap();
        sim.sleep(secs(200)).await;
        sim.pause("d", secs(10));
        sim.sleep(secs(1500)).await;
        for _ in 0..3000 {
            scene.member("a").user_event(b"e", Some(b"confidential"), false).unwrap();
            sim.sleep(ms(10)).await;
        }
        for name in NAMES {
            let journal = scene.member(name).journal().unwrap();
            assert!(journal.len() <= 128 << 10 && !journal.windows(12).any(|part| part == b"confidential"));
            write(&directory, name, journal);
        }
    });
    assert_eq!(objects(&directory, &NAMES, &["--why=d"])[0]["cause"], "paused");
    let gaps = objects(&directory, &NAMES, &["--kind=gap,lost", "--from=250"]);
    assert!(gaps.len() == 6 && gaps.iter().all(|gap| gap["kind"] == "gap"), "{gaps:?}");
    let events = Recording::open(directory.path().join("b")).unwrap().events().unwrap();
    assert!(events.iter().any(|(_, event)| matches!(event, Event::Member { kind: MemberEvent::Failed, .. })));
    let late = events.iter().filter(|(time, _)| *time > secs(1000));
    assert_eq!(late.map(|(_, it)| if let Event::Missed { count } = it { *count } else { 0 }).sum::<u64>(), 3000);

    printed(&directory, &NAMES, &["--why=d", "--html=page"]);
    assert!(fs::read_to_string(directory.path().join("page")).unwrap().contains(r#""focus":[21"#));
}

#[test]
#[ignore = "heavy"]
fn a_reboot_is_named_from_two_saves_of_each_journal() {
    for (is_reboot, cause) in [(true, "rebooted"), (false, "unknown")] {
        let directory = TempDir::new().unwrap();
        run(1, async |sim| {
            let adjust = |options: &mut Options| (options.trace, options.journal_bytes_max) = (None, 128 << 10);
            let scene = Scene::start(sim, &directory, adjust).await;
            write(&directory, "earlier", scene.member("a").journal().unwrap());
            sim.partition(&[&["d"]]);
            sim.sleep(secs(15)).await;
            if is_reboot {
                sim.power_off("d");
                sim.restart("d");
            }
            sim.heal();
            sim.sleep(secs(40)).await;
            // A restart after its return explains nothing.
            sim.power_off("d");
            sim.restart("d");
            sim.sleep(secs(5)).await;
            NAMES.iter().for_each(|name| _ = write(&directory, name, scene.member(name).journal().unwrap()));
        });
        assert_eq!(objects(&directory, &[&["earlier"], &NAMES[..]].concat(), &["--why=d"])[0]["cause"], cause);
    }
}

/// A member is paused `before` the end, long after the recordings have reached their limit.
fn outlast(bytes_max: u64, seconds: u64, before: u64) {
    let directory = TempDir::new().unwrap();
    run(2, async |sim| {
        let adjust = move |options: &mut Options| options.trace.as_mut().unwrap().bytes_max = bytes_max;
        let scene = Scene::start(sim, &directory, adjust).await;
        NAMES[4..].iter().for_each(|name| sim.crash(name));
        sim.sleep(secs(seconds - before)).await;
        assert_eq!(scene.member("a").io_stats().recordings_full, 1);
        sim.pause("d", secs(10));
        sim.sleep(secs(before)).await;
    });
    assert_eq!(objects(&directory, &NAMES, &["--why=d"])[0]["cause"], "paused");
    let used: u64 =
        ["a", "a.journal"].iter().map(|name| fs::metadata(directory.path().join(name)).unwrap().len()).sum();
    assert!(used <= bytes_max + 2000, "{used}: only the last write may exceed the limit");
    assert!(Recording::open(directory.path().join("a")).unwrap().replay().unwrap().run().unwrap() > 1000);
}

#[test]
#[ignore = "slow"]
fn a_full_recording_goes_on_as_a_journal() {
    outlast(400_000, 4000, 1000);
}

#[test]
#[ignore = "experiment: takes half an hour"]
fn a_failure_on_the_thirtieth_day_is_explained() {
    outlast(16 << 20, 30 * 86_400, 23 * 3600);
}

#[test]
#[ignore = "heavy"]
fn a_crash_loop_keeps_its_first_crash() {
    let directory = TempDir::new().unwrap();
    run(3, async |sim| {
        let _scene = Scene::start(sim, &directory, |_| {}).await;
        for uptime in [0, 700] {
            sim.sleep(secs(uptime)).await;
            let first = fs::read(directory.path().join("d")).unwrap();
            for _ in 0..5 {
                sim.crash("d");
                sim.sleep(secs(1)).await;
                sim.restart("d");
                sim.sleep(secs(3)).await;
            }
            assert!(fs::read(directory.path().join("d.crash")).unwrap().starts_with(&first));
            assert!(directory.path().join("d.crash.journal").exists());
        }
    });
}

/// With another seed in its header, a recording diverges as it would with another version.
#[test]
#[ignore = "heavy"]
fn another_version_reads_the_same() {
    let directory = TempDir::new().unwrap();
    incident(4, &directory, "native", "not_receiving");
    write(&directory, "keys", KEYS);
    let open = || Recording::open(directory.path().join("a")).unwrap().with_keys(Key::new(&[1; 32]));
    let read =
        || (open().events().unwrap(), objects(&directory, &NAMES, &["--keyring=keys", "--why=d"])[0]["cause"].clone());
    let before = read();
    for name in NAMES {
        let mut bytes = fs::read(directory.path().join(name)).unwrap();
        let last_digit = bytes.windows(9).position(|part| part == br#"],"start""#).unwrap() - 1;
        bytes[last_digit] ^= 1;
        write(&directory, name, bytes);
    }
    assert!(open().replay().unwrap().run().is_err());
    assert_eq!(read(), before);
    assert_eq!(objects(&directory, &NAMES, &["--why=d"])[0]["cause"], "not_receiving", "a journal needs no key");
}
