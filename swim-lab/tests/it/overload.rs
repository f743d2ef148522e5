//! What becomes of events and values if a member or a path cannot keep up. `borders.rs` has the links between zones.

use swim_core::Transport;
use swim_driver::Event;
use swim_sim::network::{Bandwidth, Fault, Matrix, Route};
use swim_sim::rng::Rng;
use swim_sim::{ms, secs};

use crate::members::{Members, NAMES, stories};

const TRANSPORTS: [Transport; 2] = [Transport::Udp, Transport::Tcp];
const NARROW: Fault = Fault::SharedLink(Bandwidth { rate: 16_000, queue: 8_000 });

fn noise(rng: &mut Rng) -> Vec<u8> {
    (0..50).flat_map(|_| rng.next_u64().to_le_bytes()).collect()
}

fn is_user(event: &Event) -> bool {
    matches!(event, Event::User { .. })
}

/// Returns how many of the events were accepted.
fn burst(members: &Members<'_>, rng: &mut Rng, count: usize) -> usize {
    (0..count).filter(|_| members.at("e").user_event(b"purge", Some(&noise(rng)), false).is_ok()).count()
}

#[test]
#[ignore = "slow"]
fn a_slow_member_holds_nobody_up_and_catches_up_later() {
    for transport in TRANSPORTS {
        stories(1, async |members, rng| {
            let all = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "slow"];
            members.start(&all, rng, |options| options.config.transport = transport).await;
            let route = Route::towards(members.sim.address("slow"));
            let link = members.sim.network().impose(route, NARROW);
            for (round, name) in (0..200).flat_map(|round| all[..11].iter().map(move |name| (round, name))) {
                members.at(name).set("load", noise(rng)).unwrap();
                if round % 5 == 0 {
                    members.at(name).user_event(b"e", Some(&noise(rng)), false).unwrap();
                }
                members.sim.sleep(ms(9)).await;
            }
            // The link needs 11 s for the events. The rule `jam-ends` allows three times that, plus 20 s.
            members.sim.sleep(secs(45)).await;
            assert_eq!(members.count("slow", is_user), 440, "{transport:?}");
            assert_eq!(members.at("slow").member(b"a").unwrap().value("load"), members.at("a").local().value("load"));
            let passed = || members.sim.network().usage(link).unwrap().bytes_passed;
            let before = passed();
            members.sim.sleep(secs(10)).await;
            assert!(passed() - before < 20_000, "{transport:?}: {}", passed() - before);
        });
    }
}

#[test]
#[ignore = "heavy"]
fn a_slow_sender_is_refused_and_learns_what_its_shutdown_has_left() {
    for transport in TRANSPORTS {
        stories(2, async |members, rng| {
            members.start(&NAMES, rng, |options| options.config.transport = transport).await;
            let route = Route::out_of(members.sim.address("e"));
            members.sim.network().impose(route, NARROW);
            assert_eq!(burst(members, rng, 300), 300);
            members.sim.sleep(secs(4)).await;
            assert_eq!(burst(members, rng, 1), 0, "{transport:?}");
            members.at("e").shutdown().await;
            assert!(!members.at("e").is_drained());
        });
    }
}

#[test]
#[ignore = "heavy"]
fn a_distant_sender_sends_all_that_it_has_accepted() {
    for (transport, delay) in TRANSPORTS.into_iter().flat_map(|it| [(it, ms(40)), (it, ms(120))]) {
        stories(1, async |members, rng| {
            members.start(&NAMES, rng, |options| options.config.transport = transport).await;
            let mut matrix = Matrix::new(vec![vec![ms(0), delay], vec![delay, ms(0)]]);
            matrix.put(members.sim.address("e"), 1);
            members.sim.network().set_matrix(Some(matrix));
            members.sim.sleep(secs(30)).await;
            let accepted = burst(members, rng, 2000);
            members.at("e").shutdown().await;
            let is_drained = members.at("e").is_drained();
            members.sim.sleep(secs(5)).await;
            assert_eq!((members.count("a", is_user), is_drained), (accepted, true), "{transport:?}, {delay:?}");
        });
    }
}

/// A member's first value takes another route than its events, and a long one has to be fetched.
#[test]
#[ignore = "heavy"]
fn an_event_does_not_overtake_a_value_of_its_sender() {
    stories(1, async |members, rng| {
        let names = Vec::from_iter((0..50).map(|place| format!("m{place}")));
        let all = Vec::from_iter(NAMES.into_iter().chain(names.iter().map(String::as_str)));
        members.start(&all, rng, |options| options.config.serf.value_size_limit = 4000).await;
        for step in 0..160 {
            members.at(&names[step % 50]).set("load", step.to_string()).unwrap();
            if let 70 | 100 | 130 = step {
                members.at("c").set("config", noise(rng).repeat(if step == 130 { 10 } else { 1 })).unwrap();
                members.at("c").user_event(b"reload", None, false).unwrap();
            }
            members.sim.sleep(ms(15)).await;
        }
        let is_of_c =
            |event: &&Event| is_user(event) || matches!(event, Event::Values { member, .. } if *member == "c");
        for name in all {
            assert_eq!(Vec::from_iter(members.log(name).iter().filter(is_of_c).map(is_user)), [false, true].repeat(3));
        }
    });
}

/// The tree leaves it gaps, and it cannot ask for them.
#[test]
#[ignore = "heavy"]
fn a_member_that_is_not_heard_gives_nothing_up() {
    stories(2, async |members, rng| {
        members.start(&NAMES, rng, |_| {}).await;
        let (address, mut accepted) = (members.sim.address("c"), 0);
        members.sim.network().mute(address);
        for _ in 0..300 {
            accepted += burst(members, rng, 1);
            members.sim.sleep(ms(10)).await;
        }
        members.sim.sleep(secs(50)).await;
        members.sim.heal();
        members.sim.sleep(secs(10)).await;
        assert_eq!(members.count("c", is_user), accepted);
    });
}

/// The outage is shorter than the stall tolerance, but longer than the retention.
#[test]
#[ignore = "heavy"]
fn a_short_retention_loses_nothing_in_a_short_outage() {
    for transport in TRANSPORTS {
        stories(2, async |members, rng| {
            let configure = move |options: &mut swim_driver::Options| {
                options.config.transport = transport;
                options.config.serf.event_retention = secs(2);
            };
            members.start(&NAMES, rng, configure).await;
            for number in 0..100 {
                match number {
                    20 => members.sim.partition(&[&["b"]]),
                    45 => members.sim.heal(),
                    _ => {}
                }
                members.at("a").user_event(b"tick", None, false).unwrap();
                members.sim.sleep(ms(100)).await;
            }
            members.sim.sleep(secs(60)).await;
            assert_eq!(members.count("b", is_user), 100, "{transport:?}");
        });
    }
}
