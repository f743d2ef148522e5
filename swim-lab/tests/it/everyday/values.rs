//! Values arrive quickly, and no member pays much more for them than the others.

use swim_core::Transport;
use swim_driver::{Event, Options};
use swim_sim::{ms, secs};

use super::rig::{is_value, with_both_transports};

fn with_load(options: &mut Options) {
    options.config.values.insert("load".into(), b"0".into());
}

/// The others pass 40 events a second. No other value is there to share a packet with.
#[test]
#[ignore = "heavy"]
fn events_do_not_delay_a_lone_value() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(150, rng, with_load).await;
        rig.sim.sleep(secs(10)).await;
        let mut delays = Vec::new();
        for owner in &names[..5] {
            let mut set_at = rig.sim.clock();
            for step in 0..20 {
                if step == 10 {
                    set_at = rig.sim.clock();
                    rig.at(owner).set("load", "1").expect("it is accepted");
                } else {
                    rig.event(&names[5 + rng.below(50) as usize], "evict");
                }
                rig.sim.sleep(ms(25)).await;
            }
            delays.push(rig.all_told(&names, set_at, 1, is_value) - set_at);
        }
        delays.sort();
        assert!(delays[2] < ms(15), "the values reached the last member after {delays:?}");
    });
}

/// The others change 100 values a second, so that changes wait for each other.
#[test]
#[ignore = "heavy"]
fn other_values_do_not_delay_an_event_that_follows_a_value() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(150, rng, with_load).await;
        rig.sim.sleep(secs(10)).await;
        let mut delays = Vec::new();
        for owner in &names[..7] {
            let mut set_at = rig.sim.clock();
            for step in 0..30 {
                if step == 15 {
                    set_at = rig.sim.clock();
                    rig.at(owner).set("load", "1").expect("it is accepted");
                    rig.event(owner, "reload");
                }
                rig.at(&names[7 + rng.below(140) as usize]).set("load", rng.seed()).expect("it is accepted");
                rig.sim.sleep(ms(10)).await;
            }
            delays.push(rig.all_told(&names, set_at, 1, |event| matches!(event, Event::User { .. })) - set_at);
        }
        delays.sort();
        let bound = ms(if rig.transport == Transport::Tcp { 20 } else { 12 });
        assert!(delays[5] < bound, "the events reached the last member after {delays:?}");
    });
}

/// Each of 300 members without zones publishes its load every 5 s.
#[test]
#[ignore = "slow"]
fn no_member_sends_much_more_for_values_than_the_others() {
    with_both_transports(0..1, async |rig, rng| {
        let without_zones = |options: &mut Options| {
            with_load(options);
            options.config.zone = None;
        };
        let names = rig.start(300, rng, without_zones).await;
        rig.sim.sleep(secs(10)).await;
        let sent = |name: &String| {
            let stats = rig.at(name).stats();
            stats.bytes_sent + 28 * stats.datagrams_sent + stats.stream_bytes_sent
        };
        let before = Vec::from_iter(names.iter().map(sent));
        for name in &names {
            rig.at(name).set("load", rng.seed()).expect("it is accepted");
            rig.sim.sleep(secs(5) / 300).await;
        }
        let rates = Vec::from_iter(names.iter().zip(before).map(|(name, before)| (sent(name) - before) / 5));
        let mean = rates.iter().sum::<u64>() / 300;
        let most = *rates.iter().max().expect("there are members");
        assert!(most < mean * 5, "a member sends {mean} B/s, the busiest {most}");
    });
}

/// The cluster grows by half. Each newcomer dials at once.
#[test]
#[ignore = "heavy"]
fn newcomers_are_listed_with_their_values_quickly() {
    with_both_transports(0..1, async |rig, rng| {
        let mut names = rig.start(90, rng, with_load).await;
        rig.sim.sleep(secs(10)).await;
        let mut starts = Vec::new();
        for place in 0..45 {
            let name = format!("new-{:04x}-{place}", rng.below(1 << 16));
            starts.push(rig.sim.clock());
            rig.add(&name, &names[0], place % 3, with_load);
            rig.sim.sleep(ms(1)).await;
            rig.at(&name).join_seeds(&names[..1], false).await.expect("the seed answers");
            rig.sim.sleep(ms(rng.below(12))).await;
            names.push(name);
        }
        rig.sim.sleep(secs(5)).await;
        for (place, started) in (90..).zip(starts) {
            let is_its = |event: &Event| matches!(event, Event::Values { member, .. } if *member == *names[place]);
            let took = rig.all_told(&names[..place], started, 1, is_its) - started;
            assert!(took < ms(500), "all had the value of {} after {took:?}", names[place]);
        }
    });
}
