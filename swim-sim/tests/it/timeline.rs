//! Records whole programs on simulated machines, and tests what `swim-sim replay` makes of the recordings: the merged
//! timeline, `--why` and `--html`.
#![cfg(feature = "cli")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use core::assert_matches;
use core::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::{Command, Output};
use std::rc::Rc;

use serde_json::Value;
use swim_core::{Codec, Delivery, Event, Key, MemberEvent, Query, Transport};
use swim_driver::{Cluster, Options, TraceOptions};
use swim_sim::{Recording, Simulated, Simulation, TestNet, for_seeds, ms, run, secs};
use tempfile::TempDir;

use crate::replay::{text, write};

pub(crate) const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

type Adjust = fn(&mut Options);

/// Six members that record into files with their names.
pub(crate) struct Scene<'a> {
    sim: &'a Simulation,
    members: Rc<RefCell<BTreeMap<&'static str, Cluster<Simulated>>>>,
}

impl<'a> Scene<'a> {
    pub(crate) async fn start(
        sim: &'a Simulation,
        directory: &TempDir,
        adjust: impl Fn(&mut Options) + Clone + 'static,
    ) -> Self {
        let members = Rc::new(RefCell::new(BTreeMap::new()));
        for name in NAMES {
            let (members, path, adjust) = (members.clone(), directory.path().join(name), adjust.clone());
            sim.node(name, move |_| {
                let mut options = Options::lan(name, ([0, 0, 0, 0], 7946).into());
                options.seeds = vec!["a".into()];
                options.trace = Some(TraceOptions { move_old: true, ..TraceOptions::new(&path) });
                adjust(&mut options);
                let members = members.clone();
                async move {
                    let cluster = Cluster::<Simulated>::start(options).await.unwrap();
                    let old = members.borrow_mut().insert(name, cluster.clone());
                    drop(old);
                    cluster.stopped().await;
                }
            });
            sim.sleep(ms(100)).await;
        }
        sim.sleep(secs(12)).await;
        Self { sim, members }
    }

    pub(crate) fn member(&self, name: &str) -> Cluster<Simulated> {
        self.members.borrow()[name].clone()
    }

    pub(crate) async fn break_d(&self, fault: &str) {
        let sim = self.sim;
        let address = sim.address("d");
        match fault {
            "crashed" => sim.crash("d"),
            "stopped" => self.member("d").shutdown().await,
            "vanished" => sim.power_off("d"),
            "paused" => sim.pause("d", secs(40)),
            "not_receiving" => self.deafen("d"),
            "not_sending" => sim.network().mute(address),
            "cut_off" => sim.partition(&[&["d"]]),
            "partition" => sim.partition(&[&["d", "e"], &["a", "b", "c", "f"]]),
            _ => panic!("there is no fault {fault}"),
        }
    }

    fn deafen(&self, name: &str) {
        let address = self.sim.address(name);
        self.sim.network().deafen(address);
    }
}

pub(crate) fn replay(directory: &TempDir, files: &[&str], arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_swim-sim"));
    command.current_dir(directory.path()).arg("replay").args(files).args(arguments).output().unwrap()
}

pub(crate) fn printed(directory: &TempDir, files: &[&str], arguments: &[&str]) -> String {
    let output = replay(directory, files, arguments);
    assert!(output.status.success(), "{files:?} {arguments:?}: {}", text(&output.stderr));
    text(&output.stdout).to_owned()
}

pub(crate) fn objects(directory: &TempDir, files: &[&str], arguments: &[&str]) -> Vec<Value> {
    let lines = printed(directory, files, &[arguments, &["--json"]].concat());
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub(crate) fn serf_wire(options: &mut Options) {
    options.config.wire = swim_core::wire::Config::serf();
    options.config.adopt_wire = false;
}

pub(crate) fn without_udp(options: &mut Options) {
    options.config.transport = Transport::Tcp;
}

/// Records a cluster in which `d` has this fault for 40 s.
fn incident(seed: u64, directory: &TempDir, adjust: Adjust, fault: &str) {
    run(seed, async |sim| {
        let scene = Scene::start(sim, directory, adjust).await;
        sim.sleep(ms(seed * 617 % 5000)).await;
        scene.break_d(fault).await;
        sim.sleep(secs(40)).await;
        sim.heal();
        sim.sleep(secs(10)).await;
    });
}

#[test]
#[ignore = "slow"]
fn each_fault_has_its_explanation() {
    let all = ["crashed", "stopped", "vanished", "paused", "not_receiving", "not_sending", "cut_off", "partition"];
    // If TCP is cut in one direction, it stalls in both.
    let worlds: [(&str, Adjust, &[&str]); 3] =
        [("native", |_| {}, &all), ("serf", serf_wire, &all), ("tcp", without_udp, &[&all[..4], &all[6..]].concat())];
    for_seeds(0..2, |seed| {
        for (world, adjust, faults) in worlds {
            for fault in faults {
                let directory = TempDir::new().unwrap();
                incident(seed, &directory, adjust, fault);
                let found = objects(&directory, &NAMES, &["--why=d"]);
                assert_eq!(found[0]["cause"], *fault, "{world}: {}", printed(&directory, &NAMES, &["--why=d"]));
            }
        }
    });
}

#[test]
#[ignore = "heavy"]
fn an_explanation_says_what_its_recordings_show() {
    let directory = TempDir::new().unwrap();
    incident(3, &directory, |_| {}, "not_receiving");
    let whole = &objects(&directory, &NAMES, &["--why=d"])[0];
    let (accuser, details) = (whole["accuser"].as_str().unwrap(), &whole["details"]);
    let line = |label: &str| details[label].as_str().unwrap_or_else(|| panic!("no {label} in {whole}"));
    assert!(line("accuser").starts_with(&format!("{accuser}, after ")) && line("accuser").contains(" pings in 3."));
    let witnesses = line("witnesses").split_once(" could not reach it either").unwrap().0;
    assert!(witnesses.split(", ").count() >= 3 && !witnesses.contains(accuser), "{whole}");
    assert!(line("its_recording").contains("received 0;") && line("reported_by").starts_with("a, b, c, e, f, within"));
    assert!(line("last_heard") > line("last_answer") && line("alive_again").contains(" later"), "{whole}");

    let bystander = ["a", "b"].into_iter().find(|name| *name != accuser).unwrap();
    let partial = &objects(&directory, &[bystander], &["--why=d"])[0];
    assert_eq!((&partial["cause"], &partial["accuser"]), (&"not_receiving".into(), &whole["accuser"]), "{partial}");
    assert!(partial["details"]["its_recording"].as_str().unwrap().starts_with("not available"), "{partial}");
    assert_eq!(objects(&directory, &[accuser, "d"], &["--why=d"])[0]["cause"], "not_receiving");
    // The member that heard nothing has declared all others failed.
    let reverse = &objects(&directory, &NAMES, &["--why=a"])[0];
    assert_eq!((&reverse["cause"], &reverse["accuser"]), (&"accuser_cut_off".into(), &"d".into()), "{reverse}");

    for (arguments, error) in [
        (&["--why=z"][..], "no recorded member has reported \"z\" as failed\n"),
        (&["--why=d", "--to=5"], "as failed in this time\n"),
        (&["--from=9", "--to=5"], "--from is later than --to"),
        (&["--from=noon"], "expected seconds since the start"),
        (&["--dump"], "need exactly one recording"),
        (&["--dump", "--json"], "cannot be used with"),
        (&["--html=b"], "b: this is a recording"),
    ] {
        let output = replay(&directory, &NAMES, arguments);
        assert!(!output.status.success() && text(&output.stderr).contains(error), "{arguments:?}: {output:?}");
    }
}

#[test]
#[ignore = "heavy"]
fn the_healthy_are_not_blamed() {
    let cause = |directory: &TempDir, files: &[&str], why| objects(directory, files, &[why])[0]["cause"].clone();
    let directory = TempDir::new().unwrap();
    incident(4, &directory, serf_wire, "not_receiving");
    let victims = ["--why=a", "--why=b", "--why=c", "--why=e", "--why=f"];
    // A suspicion may also expire after the fault has ended, when its accuser is no longer cut off.
    let during_fault = victims.map(|why| [why, "--to=55"]);
    let accused = during_fault.iter().filter(|arguments| replay(&directory, &NAMES, *arguments).status.success());
    let causes: Vec<_> = accused.map(|arguments| objects(&directory, &NAMES, arguments)[0]["cause"].clone()).collect();
    assert!(!causes.is_empty() && causes.iter().all(|cause| cause == "accuser_cut_off"), "{causes:?}");

    let directory = TempDir::new().unwrap();
    run(4, async |sim| {
        let scene = Scene::start(sim, &directory, |_| {}).await;
        for name in &NAMES[2..] {
            scene.member(name).leave().await.unwrap();
            scene.member(name).shutdown().await;
        }
        scene.deafen("b");
        sim.sleep(secs(15)).await;
    });
    assert_eq!(["--why=a", "--why=b"].map(|why| cause(&directory, &["a", "b"], why)), ["partition"; 2]);
}

/// TCP delivers all packets when the cut ends.
#[test]
#[ignore = "heavy"]
fn packets_that_come_after_the_verdict_do_not_count() {
    let directory = TempDir::new().unwrap();
    run(4, async |sim| {
        let _scene = Scene::start(sim, &directory, without_udp).await;
        sim.partition(&[&["d"]]);
        sim.sleep(secs(6)).await;
        sim.heal();
        sim.sleep(secs(20)).await;
    });
    assert_eq!(objects(&directory, &NAMES, &["--why=d"])[0]["cause"], "cut_off");
    assert!(objects(&directory, &NAMES, &[]).iter().all(|entry| entry["delay_us"].as_i64().is_none_or(|us| us >= 0)));
}

#[test]
#[ignore = "heavy"]
fn recordings_that_do_not_belong_together() {
    let (one, other) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    incident(1, &one, |_| {}, "stopped");
    incident(2, &other, |_| {}, "paused");
    write(&one, "copy", fs::read(one.path().join("a")).unwrap());
    write(&one, "stranger", fs::read(other.path().join("c")).unwrap());
    for (files, error) in [
        (&["a", "b", "copy"][..], "copy: a is the same recording"),
        (&["a", "b", "stranger"], "seems to be of another cluster or run"),
        (&["d"], "a member never reports itself"),
    ] {
        let output = replay(&one, files, &["--why=d"]);
        assert!(!output.status.success() && text(&output.stderr).contains(error), "{files:?}: {output:?}");
    }
    let misspelt = replay(&one, &["a", "a", "b"], &["--kind=ping,member-failed"]);
    assert_eq!(text(&misspelt.stderr), "swim-sim: no entry has the kind \"member-failed\"\n");
}

#[test]
fn a_restarted_member_has_two_recordings() {
    let directory = TempDir::new().unwrap();
    run(1, async |sim| {
        let _scene = Scene::start(sim, &directory, |_| {}).await;
        sim.crash("d");
        sim.sleep(secs(2)).await;
        sim.restart("d");
        sim.sleep(secs(10)).await;
    });
    let new = &objects(&directory, &NAMES, &["--why=d"])[0];
    assert!(new["cause"] == "ended" && new["details"]["its_recording"].as_str().unwrap().contains(".old"), "{new}");
    assert_eq!(objects(&directory, &[&NAMES[..], &["d.old"]].concat(), &["--why=d"])[0]["cause"], "crashed");
}

/// The lost packets are those on the cut route, whether or not the clocks agree.
#[test]
#[ignore = "heavy"]
fn lost_packets_are_found() {
    let directory = TempDir::new().unwrap();
    run(5, async |sim| {
        let _scene = Scene::start(sim, &directory, |_| {}).await;
        let (from, to) = (sim.address("b"), sim.address("c"));
        sim.network().cut(from, to);
        sim.sleep(secs(30)).await;
    });
    let lost = |files: &[&str]| {
        let lost = objects(&directory, files, &["--kind=lost"]);
        // TCP needs both directions.
        let datagrams: Vec<_> = lost.iter().filter(|packet| packet["carrier"] == "datagram").collect();
        assert!(datagrams.iter().all(|packet| packet["member"] == "b" && packet["peer"] == "c"), "{datagrams:?}");
        datagrams.len()
    };
    let count = lost(&NAMES);
    assert!(count > 5, "{count}");
    let lines = printed(&directory, &NAMES, &["--member=c", "--kind=ping", "--from=00:00:13", "--to=40"]);
    assert!(
        lines.starts_with("1970-01-01, UTC\n00:00:1") && lines.lines().skip(1).all(|line| line.contains("ping seq="))
    );
    assert!(lines.lines().any(|line| line.contains(" b  -> c: ping seq=") && line.ends_with("[LOST]")), "{lines}");
    assert!(lines.lines().any(|line| line.contains(" c  <- a: ping seq=") && line.ends_with(" ms]")), "{lines}");

    // Set the clock of c ahead. Its first input has the time of day: a length, the time, the kind, and the seconds.
    let mut bytes = fs::read(directory.path().join("c")).unwrap();
    let first = 12 + u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize;
    bytes[first + 6] += 100;
    write(&directory, "ahead", bytes);
    assert_eq!(lost(&["a", "b", "ahead"]), count);
    let remark = replay(&directory, &["a", "b", "ahead"], &["--kind=start"]).stderr;
    assert_eq!(text(&remark), "swim-sim: ahead: its clock is 100.00 s ahead of a's; corrected\n");
}

#[test]
fn recordings_without_the_time_of_day_are_aligned_by_their_packets() {
    let directory = TempDir::new().unwrap();
    let mut net = TestNet::lan(1, 7);
    let early = net.start_recorded("n2");
    net.join("n2", "n1");
    net.run_for(secs(20));
    let late = net.start_recorded("n3");
    net.join("n3", "n1");
    net.run_for(secs(20));
    write(&directory, "early", net.world_mut().take_trace(early));
    write(&directory, "late", net.world_mut().take_trace(late));
    let starts = objects(&directory, &["late", "early"], &["--kind=start,lost"]);
    let times: Vec<_> = starts.iter().map(|start| start["seconds"].as_f64().unwrap().round()).collect();
    assert!(times == [0.0, 20.0] && starts[0]["time"].is_null(), "{starts:?}");
}

#[test]
#[ignore = "heavy"]
fn messages_are_decoded_but_keys_and_markup_stay_harmless() {
    let [first, second] = [*b"first key, of thirty-two bytes..", *b"second key, of thirty-two bytes."];
    let keyring = r#"["Zmlyc3Qga2V5LCBvZiB0aGlydHktdHdvIGJ5dGVzLi4=", "c2Vjb25kIGtleSwgb2YgdGhpcnR5LXR3byBieXRlcy4="]"#;
    for codec in [Codec::Native, Codec::Serf] {
        let directory = TempDir::new().unwrap();
        write(&directory, "keys", keyring);
        fn sealed(options: &mut Options) {
            options.config.wire.keyring.add(Key::new(b"first key, of thirty-two bytes..").unwrap()).unwrap();
            options.config.wire.label = "blue".into();
        }
        let adjust: Adjust = match codec {
            Codec::Native => sealed,
            Codec::Serf => |options| _ = (serf_wire(options), sealed(options)),
        };
        run(2, async |sim| {
            let scene = Scene::start(sim, &directory, adjust).await;
            let a = scene.member("a");
            a.user_event(b"</script><img src=x>", Some("\x1b[2J\u{202e} DATA".as_bytes()), false).unwrap();
            let _answers = a.query(Query { name: b"load", request_ack: true, ..Query::default() }).unwrap();
            if codec == Codec::Native {
                a.set("role", b"db").unwrap();
                a.send(b"b", b"hello", Delivery::Stream).await.unwrap();
            }
            // On Serf's wire, gossip sometimes misses a member.
            while !a.keys().install(&second).await.unwrap().is_complete() {}
            while !a.keys().list().await.unwrap().is_complete() {}
            while !a.keys().unchecked().use_key(&second).await.unwrap().is_complete() {}
            while !a.keys().remove(&first).await.unwrap().is_complete() {}
            scene.member("f").leave().await.unwrap();
            sim.sleep(secs(10)).await;
        });
        let all = objects(&directory, &NAMES, &["--keyring=keys"]);
        let messages = all.iter().filter_map(|entry| entry["messages"].as_array()).flatten();
        let kinds: BTreeSet<_> = messages.map(|message| message["kind"].as_str().unwrap()).collect();
        let both = "ping ack alive left full_state leave_intent user_event query query_ack query_answer";
        let native = if codec == Codec::Native { "news values direct direct_answer greeting" } else { "" };
        assert!(both.split(' ').chain(native.split_whitespace()).all(|kind| kinds.contains(kind)), "{kinds:?}");
        assert!(!kinds.contains("unreadable") && all.iter().all(|entry| entry["fate"] != "lost"), "{codec:?}");

        let lines = printed(&directory, &NAMES, &["--keyring=keys"]);
        assert!(
            lines.contains(r#"user_event name="</script><img src=x>" time=1 len=12 payload="\u{1b}[2J\u{202e} DATA""#)
        );
        assert!(
            lines.contains("INFO a member has joined (member_join) member=b ") && lines.contains("_serf_install-key")
        );
        assert!(["\x1b", "thirty-two", "c2Vjb25k", "115, 101, 99"].iter().all(|secret| !lines.contains(secret)));
        assert_eq!(printed(&directory, &NAMES, &["--keyring=keys", "--html=page"]), "");
        let page = fs::read_to_string(directory.path().join("page")).unwrap();
        assert!(page.matches("</script>").count() == 2 && !page.contains("<img") && !page.contains("http:"));
        let data = page.split_once("application/json\">").unwrap().1.split_once("</script>").unwrap().0;
        assert_eq!(serde_json::from_str::<Value>(data).unwrap()["entries"].as_array().unwrap().len(), all.len());
    }
}

#[test]
#[ignore = "heavy"]
fn a_recording_is_written_every_five_seconds_and_at_each_failure() {
    let directory = TempDir::new().unwrap();
    run(4, async |sim| {
        let scene = Scene::start(sim, &directory, |_| {}).await;
        sim.sleep(secs(180)).await;
        let recording = Recording::open(directory.path().join("a")).unwrap();
        let mut replay = recording.replay().unwrap();
        replay.run().unwrap();
        assert!(replay.now().as_nanos() > 186_000_000_000, "{:?}", replay.now());
        // No two of these are in the same second of the period.
        for victim in ["d", "f"] {
            sim.power_off(victim);
            let (mut alive, count) = (scene.member("a").watch(), if victim == "d" { 5 } else { 4 });
            while alive.members().len() != count {
                alive.changed().await;
            }
            sim.sleep(ms(1)).await;
            let (_, last) = Recording::open(directory.path().join("a")).unwrap().events().unwrap().pop().unwrap();
            assert_matches!(&last, Event::Member { kind: MemberEvent::Failed, member } if member.name == victim);
        }
    });
}

#[test]
#[ignore = "heavy"]
fn the_end_of_a_recording_is_counted() {
    let directory = TempDir::new().unwrap();
    run(4, async |sim| {
        let scene = Scene::start(sim, &directory, |options| options.trace.as_mut().unwrap().bytes_max = 20_000).await;
        assert_eq!(scene.member("a").io_stats(), Default::default());
        sim.sleep(secs(300)).await;
        let stats = scene.member("a").io_stats();
        assert_eq!((stats.recordings_full, stats.recordings_failed), (1, 0));
        sim.crash("d");
    });
}

/// The figures in the documentation of `TraceOptions::new`.
#[test]
#[ignore = "slow"]
fn the_growth_of_a_recording() {
    for (per_second, len, documented) in [(0, 0, 150), (10, 100, 3000), (100, 500, 110_000), (1000, 100, 240_000)] {
        let directory = TempDir::new().unwrap();
        run(6, async |sim| {
            let scene = Scene::start(sim, &directory, |_| {}).await;
            let mut rng = swim_sim::rng::Rng::new(6);
            let (size, seconds) =
                (|| fs::metadata(directory.path().join("b")).unwrap().len(), 20_000 / (per_second * 10 + 200) + 5);
            sim.sleep(secs(10)).await;
            let before = size();
            for _ in 0..per_second * seconds {
                let payload: Vec<_> = (0..len).map(|_| rng.below(256) as u8).collect();
                scene.member("a").user_event(b"e", Some(&payload), false).unwrap();
                sim.sleep(secs(1) / per_second as u32).await;
            }
            sim.sleep(secs(if per_second == 0 { seconds } else { 5 })).await;
            let rate = (size() - before) / seconds;
            assert!(rate.abs_diff(documented) < documented / 5, "{per_second} events a second: {rate} B/s");
        });
    }
}

#[test]
fn an_election_shows_in_the_timeline_and_not_among_the_messages() {
    let directory = TempDir::new().unwrap();
    let leader = run(1, async |sim| {
        let scene = Scene::start(sim, &directory, |_| {}).await;
        let leaders = ["a", "b", "c"].map(|name| scene.member(name).elect_without_snapshot("job", 3));
        scene.member("a").send(b"c", b"hello", Delivery::Stream).await.unwrap();
        sim.sleep(secs(20)).await;
        scene.member("c").shutdown().await;
        leaders[0].name().unwrap()
    });
    let events = Recording::open(directory.path().join("c")).unwrap().events().unwrap();
    assert_eq!(events.iter().filter(|(_, event)| matches!(event, Event::Message { .. })).count(), 1);
    let entries = objects(&directory, &["c"], &[]);
    let elected = entries.iter().find(|entry| entry["kind"] == "leader_elected").unwrap();
    assert_eq!(elected["fields"]["member"], leader.to_string());
    let mut messages = entries.iter().filter_map(|entry| entry["messages"].as_array()).flatten();
    assert!(messages.any(|message| message["kind"] == "vote" && message["fields"]["election"] == "job"));
}
