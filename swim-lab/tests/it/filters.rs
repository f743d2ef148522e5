//! Tests of watches that filter by the health of members.

use std::sync::mpsc::{Receiver, channel};

use futures_lite::StreamExt as _;
use swim_driver::{Member, Runtime as _};
use swim_sim::{Recording, Simulation, block_on, ms, run, secs};

use crate::started::Members;

/// Starts `count` members. Also returns the sizes of the lists that `m0` sees through the filter.
async fn watched(sim: &Simulation, count: usize, is_wanted: fn(&Member) -> bool) -> (Members, Receiver<usize>) {
    let members = Members::default();
    for n in 0..count {
        members.start(sim, &format!("m{n}"), |options| options.journal_bytes_max = 1 << 20, async |_| {});
    }
    sim.sleep(secs(20)).await;
    let (seen, sizes) = channel();
    let watch = members.get("m0").watch().filter(is_wanted);
    sim.runtime("m0").spawn(watch.for_each(move |list| _ = seen.send(list.len())));
    (members, sizes)
}

#[test]
fn a_member_is_listed_again_when_its_silence_ends() {
    run(1, async |sim| {
        let (members, sizes) = watched(sim, 3, |member| !member.is_silent).await;
        'silent: for _ in 0..20 {
            sim.pause("m1", secs(2));
            for _ in 0..53 {
                sim.sleep(ms(100)).await;
                if !members.get("m0").unhealthy_members().is_empty() {
                    break 'silent;
                }
            }
        }
        members.get("m0").set("load", "7").unwrap();
        sim.sleep(secs(3)).await;
        assert_eq!(Vec::from_iter(sizes.try_iter()), [3, 2, 3]);
        assert_eq!(members.get("m0").stats().member_failures, 0);
    });
}

#[test]
fn the_end_of_a_short_outage_removes_nobody() {
    run(1, async |sim| {
        let (members, sizes) = watched(sim, 6, |member| !member.is_silent).await;
        let set_loss = |loss| {
            for n in 1..6 {
                let (from, to) = (sim.address(&format!("m{n}")), sim.address("m0"));
                sim.network().link_mut(from, to).loss = loss;
            }
        };
        set_loss(1.0);
        sim.sleep(ms(2900)).await;
        assert!(members.get("m0").unhealthy_members().len() > 1);
        set_loss(0.0);
        sim.sleep(secs(10)).await;
        assert_eq!(Vec::from_iter(sizes.try_iter()), [6]);
    });
}

#[test]
#[ignore = "heavy"]
fn a_member_is_left_out_while_it_is_degraded_also_in_a_playback() {
    let is_well = |member: &Member| !member.is_degraded;
    let journal = run(1, async |sim| {
        let (members, sizes) = watched(sim, 20, is_well).await;
        for (loss, expected) in [(0.0, 20), (0.8, 19), (0.0, 20)] {
            for n in 0..20 {
                let (from, to) = (sim.address(&format!("m{n}")), sim.address("m3"));
                sim.network().link_mut(from, to).loss = loss;
            }
            sim.sleep(secs(90)).await;
            assert_eq!(Vec::from_iter(sizes.try_iter()), [expected], "with a loss of {loss}");
        }
        assert_eq!(members.get("m0").stats().member_failures, 0);
        members.get("m0").journal().unwrap()
    });
    let sizes: Vec<_> = block_on(1, async {
        Recording::from(journal).play().unwrap().watch().filter(is_well).map(|list| list.len()).collect().await
    });
    assert!(sizes.ends_with(&[20, 19, 20]), "{sizes:?}");
}
