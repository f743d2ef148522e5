//! Hosts that lack processors delay answers as a narrow border would.

use futures_lite::future::or;
use swim_driver::Event;
use swim_sim::rng::Rng;
use swim_sim::{ms, secs};

use super::rig::{Rig, with_both_transports};

/// Lets each member stand still for about a third of the time. Never returns.
async fn keep_busy(rig: &Rig<'_>, names: &[String], mut rng: Rng) {
    for name in names.iter().cycle() {
        if rig.sim.is_running(name) {
            rig.sim.pause(name, ms(rng.below(150)));
        }
        rig.sim.sleep(ms(rng.below(450 / names.len() as u64))).await;
    }
}

#[test]
#[ignore = "heavy"]
fn busy_hosts_do_not_make_events_wait_for_a_dead_member() {
    with_both_transports(0..2, async |rig, rng| {
        let names = rig.start(12, rng, |_| {}).await;
        let (others, doomed) = names.split_at(9);
        rig.sim.sleep(secs(10)).await;
        let mut sent = Vec::new();
        let load = async {
            for sender in others.iter().cycle() {
                rig.event(sender, &sent.len().to_string());
                sent.push(rig.sim.clock());
                rig.sim.sleep(ms(200)).await;
            }
        };
        let faults = async {
            rig.sim.sleep(secs(20)).await;
            for name in doomed {
                rig.sim.power_off(name);
                rig.sim.sleep(secs(9)).await;
            }
        };
        or(faults, or(load, keep_busy(rig, &names, Rng::new(rng.next_u64())))).await;
        let summary = rig.at(&names[0]).summary();
        assert_eq!([summary.borders_wide, summary.borders_narrow, summary.borders_strained], [2, 0, 0]);
        rig.sim.sleep(secs(5)).await;
        for (number, at) in sent.into_iter().enumerate() {
            let number = number.to_string();
            let is_meant = |event: &Event| matches!(event, Event::User { name, .. } if **name == *number.as_bytes());
            let took = rig.all_told(others, at, 1, is_meant) - at;
            assert!(took < secs(2), "event {number} took {took:?}");
        }
    });
}
