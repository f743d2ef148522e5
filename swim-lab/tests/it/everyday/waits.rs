//! The methods of `Cluster` that wait return when their work is done. `--nocapture` shows the times.

use core::time::Duration;

use swim_core::{Delivery, Key, Tags, Transport};
use swim_driver::{Options, Query};
use swim_sim::{ms, secs};

use super::rig::{Rig, with_both_transports};

async fn within<T>(rig: &Rig<'_>, bound: Duration, name: &str, call: impl Future<Output = T>) -> T {
    let began = rig.sim.clock();
    let result = call.await;
    let took = rig.sim.clock() - began;
    println!("{name}: {took:.0?}");
    // A young member without datagrams allows for TCP's slow repair of a loss.
    let allowance = if name == "set_tags" && rig.transport == Transport::Tcp { ms(500) } else { Duration::ZERO };
    assert!(took <= bound + allowance, "{name} took {took:?}");
    result
}

#[test]
#[ignore = "heavy"]
fn no_method_outwaits_its_result() {
    let (old, new, quick) = ([1; 32], [2; 32], ms(100));
    let with_key = move |options: &mut Options| _ = options.config.wire.keyring.add(Key::new(&old).unwrap());
    for size in [3, 30] {
        println!("{size} members");
        with_both_transports(0..1, async |rig, rng| {
            let names = rig.start(size - 1, rng, with_key).await;
            rig.add("new", &names[0], 0, move |options| {
                with_key(options);
                options.seeds.clear();
            });
            rig.sim.sleep(secs(20)).await;
            let (cluster, other) = (rig.at("new"), names[1].as_bytes());
            within(rig, quick, "join", cluster.join(&names[..1])).await.unwrap();
            assert!(within(rig, quick, "wait_for", cluster.wait_for(size)).await);
            assert!(within(rig, quick, "synced", cluster.synced()).await);
            rig.sim.sleep(secs(20)).await;

            within(rig, quick, "ping", cluster.ping(other)).await.unwrap();
            within(rig, quick, "check_path", cluster.check_path(other)).await.unwrap();
            within(rig, quick, "send", cluster.send(other, b"hello", Delivery::Stream)).await.unwrap();
            within(rig, quick, "set_tags", cluster.set_tags(Tags::from_iter([("a", "1")]))).await.unwrap();
            within(rig, quick, "use_native_wire", cluster.use_native_wire()).await.unwrap();
            assert!(within(rig, quick, "keys.list", cluster.keys().list()).await.unwrap().is_complete());
            assert!(within(rig, quick, "keys.install", cluster.keys().install(&new)).await.unwrap().is_complete());
            assert!(
                within(rig, quick, "keys.use_key", cluster.keys().unchecked().use_key(&new))
                    .await
                    .unwrap()
                    .is_complete()
            );
            assert!(within(rig, quick, "keys.remove", cluster.keys().remove(&old)).await.unwrap().is_complete());
            within(rig, quick, "force_leave", cluster.force_leave(b"gone", true)).await.unwrap();
            let mut answers = cluster.query(Query { name: b"unanswered", ..Query::default() }).unwrap();
            within(rig, secs(7), "query", async { while answers.next().await.is_some() {} }).await;
            assert!(within(rig, secs(5), "elected", cluster.elect_without_snapshot("job", 1).elected()).await);
            within(rig, ms(1500), "leave", cluster.leave()).await.unwrap();
            within(rig, quick, "shutdown", cluster.shutdown()).await;
        });
    }
}
