//! A member finds its cluster despite bad sources of seeds, many dead members, or a namesake.

use swim_driver::{Event, SeedSource, Status};
use swim_sim::{TestNet, ms, secs};

use crate::members::{Members, NAMES, stories};

fn alive(members: &Members<'_>, name: &str) -> usize {
    members.at(name).members().iter().filter(|member| member.status == Status::Alive).count()
}

#[test]
fn a_source_that_hangs_or_panics_holds_no_other_up() {
    stories(2, async |members, rng| {
        members.start(&["a", "b"], rng, |options| options.seeds.clear()).await;
        let calls = core::sync::atomic::AtomicU32::new(0);
        let at_second_call = SeedSource::new(move || {
            let is_ready = calls.fetch_add(1, core::sync::atomic::Ordering::Relaxed) > 0;
            async move { is_ready.then(|| vec!["a".to_owned()]) }
        });
        let broken = SeedSource::new(async || std::panic::resume_unwind(Box::new("a bug")));
        members.at("b").set_seed_sources(&[SeedSource::new(core::future::pending), broken, at_second_call]);
        members.sim.sleep(secs(8)).await;
        assert_eq!(alive(members, "b"), 2);
    });
}

#[test]
#[ignore = "slow"]
fn dead_machines_do_not_slow_a_reunion() {
    stories(2, async |members, rng| {
        members.start(&NAMES, rng, |_| {}).await;
        for round in 0..40 {
            let spots = [0, 1, 2].map(|place| format!("spot-{round}-{place}"));
            members.start(&spots.each_ref().map(String::as_str), rng, |_| {}).await;
            spots.iter().for_each(|name| members.sim.power_off(name));
        }
        members.sim.sleep(secs(60)).await;
        members.sim.partition(&[&NAMES[2..]]);
        members.sim.sleep(secs(900) + ms(rng.below(300_000))).await;
        members.sim.heal();
        members.sim.sleep(secs(60)).await;
        assert_eq!(NAMES.map(|name| alive(members, name)), [5; 5]);
    });
}

#[test]
fn a_successor_that_keeps_trying_its_seeds_waits_for_its_name() {
    let mut net = TestNet::tuned(3, 1, |config| {
        if config.name == "successor" {
            config.name = "n3".into();
        }
    })
    .converged();
    let (old, seeds) = (net.host("n3"), [net.address("n1")]);
    let new = net.start("successor");
    net.world_mut().on(new, |node, now| (node.set_seeds(now, &seeds), node.join_seeds(now, &seeds, false)));
    net.run_for(secs(20));
    net.world_mut().on(old, |node, now| node.leave(now));
    net.run_for(secs(120));
    assert!(!net.world().events(new).iter().any(|(_, event)| matches!(event, Event::NameLost { .. })));
    assert_eq!(net.status_at("n1", "n3"), Some(Status::Alive));
}
