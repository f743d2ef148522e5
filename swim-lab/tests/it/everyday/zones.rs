//! Three availability zones with fast links: the rules for narrow borders must not slow them down.

use core::cell::Cell;
use std::rc::Rc;

use swim_sim::{ms, secs};

use super::rig::{is_user_event, is_value, with_both_transports};

/// The cut is too short for any failure. Meanwhile, 20 members each set a value and send an event.
#[test]
#[ignore = "heavy"]
fn all_is_current_soon_after_a_zone_was_cut_off_briefly() {
    with_both_transports(0..2, async |rig, rng| {
        let names = rig.start(90, rng, |options| _ = options.config.values.insert("state".into(), b"up".into())).await;
        rig.sim.sleep(secs(20)).await;
        let began = rig.sim.clock();
        rig.sim.partition(&[&Vec::from_iter(names.iter().skip(1).step_by(3).map(String::as_str))]);
        for sender in &names[..20] {
            rig.at(sender).set("state", "draining").expect("it is accepted");
            rig.event(sender, "evict");
            rig.sim.sleep(ms(100)).await;
        }
        rig.sim.heal();
        let healed = rig.sim.clock();
        rig.sim.sleep(secs(15)).await;
        let values = rig.all_told(&names, began, 20, is_value) - healed;
        let events = rig.all_told(&names, began, 20, is_user_event) - healed;
        assert!(values.max(events) < secs(2), "the last value came after {values:?}, the last event after {events:?}");
    });
}

/// Each process publishes another port. The others find the new process before it dials its seed.
#[test]
#[ignore = "heavy"]
fn the_initial_values_of_a_restarted_member_spread_like_those_of_a_new_one() {
    with_both_transports(0..2, async |rig, rng| {
        let port = Rc::new(Cell::new(0_u16));
        let names = rig
            .start(90, rng, move |options| {
                port.set(port.get() + 1);
                options.config.values.insert("port".into(), port.get().to_be_bytes().into());
            })
            .await;
        rig.sim.sleep(secs(20)).await;
        for victim in &names[1..5] {
            rig.sim.crash(victim);
            rig.sim.sleep(ms(2000 + rng.below(1000))).await;
            rig.sim.restart(victim);
            rig.sim.sleep(ms(1)).await;
            let took = rig.spread(&names, victim, "port").await;
            assert!(took < secs(2), "all had the port of {victim} after {took:?}");
            rig.sim.sleep(secs(5)).await;
        }
    });
}

/// Repair would have to wait for a probe.
#[test]
#[ignore = "heavy"]
fn the_tree_delivers_what_a_brief_cut_has_held_up() {
    with_both_transports(0..3, async |rig, rng| {
        let names = rig.start(30, rng, |_| {}).await;
        rig.sim.sleep(secs(30)).await;
        let began = rig.sim.clock();
        rig.sim.partition(&[&Vec::from_iter(names.iter().skip(1).step_by(3).map(String::as_str))]);
        for sender in names.iter().cycle().take(40) {
            rig.event(sender, "evict");
            rig.event(&names[0], "evict");
            rig.sim.sleep(ms(50)).await;
        }
        rig.sim.heal();
        let healed = rig.sim.clock();
        rig.sim.sleep(secs(4)).await;
        let took = rig.all_told(&names, began, 80, is_user_event) - healed;
        // TCP has doubled its timeout meanwhile.
        let bound = ms(if rig.transport == swim_core::Transport::Tcp { 2000 } else { 500 });
        assert!(took < bound, "the last event came after {took:?}");
    });
}

/// Six times, one member stands still for 2 s, as for a garbage collection, while 24 others send an event.
#[test]
#[ignore = "heavy"]
fn a_paused_member_does_not_stall_its_zone() {
    with_both_transports(0..3, async |rig, rng| {
        let names = rig.start(30, rng, |_| {}).await;
        rig.sim.sleep(secs(60)).await;
        let (victims, others) = names.split_at(6);
        for victim in victims {
            let began = rig.sim.clock();
            rig.sim.pause(victim, secs(2));
            for name in others {
                rig.event(name, "evict");
            }
            rig.sim.sleep(secs(12)).await;
            let took = rig.all_told(others, began, others.len(), is_user_event) - began;
            // Timeouts are longer in a tunnel.
            let bound = ms(if rig.transport == swim_core::Transport::Tcp { 80 } else { 50 });
            assert!(took < bound, "while {victim} was paused, the others had all events after {took:?}");
        }
    });
}

/// The late acks of the first pause look like a queue, for which the senders would then wait in the second.
#[test]
#[ignore = "heavy"]
fn a_pause_does_not_make_the_next_one_last() {
    with_both_transports(0..1, async |rig, rng| {
        let names = rig.start(12, rng, |_| {}).await;
        rig.sim.sleep(secs(30)).await;
        let (victims, others) = names.split_at(6);
        let mut send = || {
            let payload = Vec::from_iter((0..14).flat_map(|_| rng.seed()));
            for name in others.iter().flat_map(|name| [name; 3]) {
                rig.at(name).user_event(b"evict", Some(&payload), false).expect("it is accepted");
            }
        };
        for _ in 0..5 {
            send();
            rig.sim.sleep(secs(1)).await;
        }
        for victim in victims {
            let began = rig.sim.clock();
            rig.sim.pause(victim, secs(1));
            send();
            rig.sim.sleep(secs(2)).await;
            let took = rig.all_told(others, began, others.len() * 3, is_user_event) - began;
            assert!(took < ms(200), "while {victim} was paused, the others had all events after {took:?}");
        }
    });
}

/// Without the pause, the 10 000 events take a quarter of a second.
#[test]
#[ignore = "slow"]
fn a_paused_member_does_not_hold_up_a_burst() {
    with_both_transports(0..6, async |rig, rng| {
        let names = rig.start(30, rng, |_| {}).await;
        rig.sim.sleep(secs(40)).await;
        rig.sim.pause(&names[1], secs(2));
        let began = rig.sim.clock();
        let sender = rig.at(&names[0]);
        for _ in 0..10_000 {
            let key = [rng.seed(), rng.seed(), rng.seed()].concat();
            while sender.user_event(b"evict", Some(&key), false).is_err() {
                assert!(rig.sim.clock() < began + secs(30), "events are still refused");
                rig.sim.sleep(ms(1)).await;
            }
        }
        rig.sim.sleep(secs(15)).await;
        let took = rig.all_told(&names[2..], began, 10_000, is_user_event) - began;
        // A tunnel times out later. The events behind the gap are held meanwhile, and then come at 10 000 a second.
        let bound = secs(if rig.transport == swim_core::Transport::Tcp { 2 } else { 1 });
        assert!(took < bound, "the others had all events after {took:?}");
    });
}
