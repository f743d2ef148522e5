//! Tests that a wrong time of day, and a step that corrects it, pass for no pause: `docs/protocol/repair.md` 7.

use swim_sim::rng::Rng;
use swim_sim::{ms, secs};

use crate::frozen::{heard_by, send, stop};
use crate::members::{Members, stories};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const TODAY: i64 = 20_000 * DAY;
const ERRORS: [i64; 4] = [-TODAY, -3 * DAY, 2 * HOUR, 3 * DAY];

/// Starts members. The clocks of those among the letters `wrong` are ahead by `error` seconds.
async fn start(members: &Members<'_>, names: &[&str], (wrong, error): (&str, i64), rng: &mut Rng) {
    for name in names {
        members.launch(name, |_| ());
        members.sim.step_clock(name, TODAY + if wrong.contains(name) { error } else { 0 });
        members.sim.sleep(ms(1 + rng.below(1000))).await;
    }
    members.sim.sleep(secs(10)).await;
}

#[test]
#[ignore = "heavy"]
fn seeds_that_restart_together_repeat_no_events() {
    for clocks in ["a", "ab", "c", "cd"].into_iter().flat_map(|wrong| ERRORS.map(|error| (wrong, error))) {
        stories(4, async |members, rng| {
            start(members, &["a", "b", "c", "d"], clocks, rng).await;
            send(members, "d", "old");
            members.sim.sleep(secs(100)).await;
            stop(members, &["a", "b"]).await;
            members.sim.partition(&[&["a", "b"]]);
            start(members, &["a", "b"], clocks, rng).await;
            if rng.below(2) == 0 {
                clocks.0.split_inclusive(|_| true).for_each(|name| members.sim.step_clock(name, -clocks.1));
            }
            send(members, "c", "x");
            send(members, "a", "y");
            members.sim.heal();
            members.sim.sleep(secs(90)).await;
            assert_eq!(["a", "b", "c"].map(|name| heard_by(members, name)), ["xy", "xy", "oldxy"], "{clocks:?}");
        });
    }
}

#[test]
#[ignore = "heavy"]
fn an_event_of_an_offline_device_arrives() {
    let deploys: [&[&[&str]]; 3] = [&[], &[&["a"], &["b"]], &[&["a", "b"]]];
    for (error, step) in ERRORS.into_iter().flat_map(|error| [(error, 0), (error, -error)]).chain([(0, 3 * DAY)]) {
        for deploy in deploys {
            stories(2, async |members, rng| {
                let sim = members.sim;
                start(members, &["a", "b", "c"], ("c", error), rng).await;
                sim.partition(&[&["c"]]);
                sim.sleep(secs(20)).await;
                (0..3).for_each(|_| send(members, "a", ""));
                for group in deploy {
                    stop(members, group).await;
                    start(members, group, ("", 0), rng).await;
                }
                send(members, "c", "x");
                sim.sleep(secs(3)).await;
                sim.step_clock("c", step);
                sim.heal();
                sim.sleep(secs(90)).await;
                assert_eq!(["a", "b"].map(|name| heard_by(members, name)), ["x"; 2], "{error} {step} {deploy:?}");
            });
        }
    }
}

#[test]
#[ignore = "heavy"]
fn newcomers_run_no_deploy_of_yesterday() {
    stories(1, async |members, rng| {
        let sim = members.sim;
        start(members, &["a", "b"], ("", 0), rng).await;
        send(members, "b", "old");
        stop(members, &["b"]).await;
        sim.sleep(secs(26 * 3600)).await;
        // `c` stays behind, `d` is set, and the seed is ahead for a while.
        start(members, &["c", "d", "e"], ("cd", -3 * DAY), rng).await;
        sim.step_clock("d", 3 * DAY);
        sim.step_clock("a", 3 * DAY);
        sim.sleep(secs(100)).await;
        for name in ["c", "d", "e"] {
            members.at(name).join(&["a"]).await.expect("the seed answers");
        }
        sim.step_clock("a", -3 * DAY);
        sim.sleep(secs(100)).await;
        assert_eq!(["c", "d", "e"].map(|name| heard_by(members, name)), [""; 3]);
    });
}

#[test]
fn only_the_member_with_the_wrong_clock_shows_a_skew_until_it_is_set() {
    for wrong in ["a", "c"] {
        stories(3, async |members, rng| {
            let names = ["a", "b", "c"];
            start(members, &names, (wrong, -2 * HOUR), rng).await;
            for name in names {
                members.at(name).join(&names).await.expect("the others answer");
            }
            let minutes = || names.map(|name| (members.at(name).summary().clock_skew.as_secs() + 30) / 60);
            assert_eq!(minutes(), names.map(|name| if name == wrong { 120 } else { 0 }));
            members.sim.step_clock(wrong, 2 * HOUR);
            members.sim.sleep(secs(2)).await;
            assert_eq!(minutes(), [0; 3]);
        });
    }
}

/// The cluster time follows the fastest host, so the others count its gain as time that they have lost.
#[test]
fn a_clock_that_runs_fast_makes_no_other_show_a_skew() {
    stories(2, async |members, rng| {
        let names = ["a", "b", "c", "d"];
        start(members, &names, ("", 0), rng).await;
        for _ in 0..16 {
            ["a", "b", "c"].iter().for_each(|name| members.sim.freeze(name, secs(5)));
            members.sim.sleep(secs(7)).await;
            for name in names {
                members.at(name).join(&names).await.expect("the others answer");
            }
        }
        let skews = names.map(|name| members.at(name).summary().clock_skew.as_secs());
        assert!(skews[..3].iter().all(|skew| *skew < 10), "{skews:?}");
    });
}

#[test]
fn the_only_member_that_was_never_paused_shows_no_skew() {
    stories(1, async |members, rng| {
        let names = ["a", "b", "c"];
        start(members, &names, ("", 0), rng).await;
        for (paused, seconds) in [("b", 100), ("c", 200)] {
            members.sim.freeze(paused, secs(seconds));
            members.sim.sleep(secs(seconds + 10)).await;
            for name in names {
                members.at(name).join(&names).await.expect("the others answer");
            }
        }
        let skews = names.map(|name| members.at(name).summary().clock_skew.as_secs());
        assert!(skews[0] < 10 && skews[1] > 60 && skews[2] > 60, "{skews:?}");
    });
}
