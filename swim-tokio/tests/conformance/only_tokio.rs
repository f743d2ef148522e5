//! Tests for tokio only: its two flavours of runtime, and runtimes that end before their clusters.

use swim_driver::conformance::support::*;
use swim_driver::conformance::{Harness, cases};
use swim_tokio::{LeaveError, Tokio};

use crate::harness::OnTokio;

/// A tokio runtime with several threads.
struct OnThreads;

impl Harness for OnThreads {
    type Runtime = Tokio;

    const EVERYWHERE: bool = false;

    fn block_on<T>(work: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        runtime.expect("a runtime").block_on(work)
    }
}

#[test]
fn three_agree_on_several_threads() {
    cases::members::three_agree::<OnThreads>();
}

#[test]
fn shutdown_while_busy_on_several_threads() {
    cases::life::shutdown_while_busy::<OnThreads>();
}

#[test]
fn giving_up_anywhere_is_safe_on_several_threads() {
    cases::cancel::giving_up_anywhere_is_safe::<OnThreads>();
}

/// Checks that the handles to a cluster still work after its runtime has been dropped, and report that the cluster has
/// stopped.
#[test]
fn the_end_of_the_runtime_is_an_end() {
    let first = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let (cluster, mut events) = first.block_on(async {
        let cluster = start::<OnTokio>("a").await;
        let events = cluster.events();
        (cluster, events)
    });
    drop(first);
    OnTokio::block_on(async {
        within("stopped", cluster.stopped()).await;
        within("events end", async { while events.next().await.is_some() {} }).await;
        assert_eq!(within("leave", cluster.leave()).await, Err(LeaveError::Stopped));
        released(cluster.bound_address()).await;
    });
    assert_eq!(cluster.members().len(), 1);
}

/// A worker that wakes the member's task and then blocks would keep that task in its own slot.
#[test]
fn a_member_on_another_runtime_answers_while_the_service_blocks() {
    use futures_lite::future::block_on;
    use swim_tokio::{Cluster, Delivery, Options};

    let runtime = |workers| tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build();
    let start = |runtime, name| Cluster::start_on(runtime, Options::lan(name, ([127, 0, 0, 1], 0).into()));
    let other = runtime(1).unwrap();
    for (workers, own) in [(1, other.handle().clone().into()), (8, Tokio::own_thread().unwrap())] {
        let (service, peer) =
            (runtime(workers).unwrap(), block_on(start(Tokio::own_thread().unwrap(), "peer")).unwrap());
        let web = service.block_on(start(own, "web")).unwrap();
        block_on(peer.join(&[web.bound_address().to_string()])).unwrap();
        let handler = service.spawn(async move {
            web.set("state", "compacting").unwrap();
            block_on(peer.send(b"web", b"hello", Delivery::Stream)).unwrap();
            assert!((0..30).any(|_| block_on(peer.ping(b"web")).is_ok()));
        });
        block_on(handler).unwrap();
    }
}

#[test]
fn an_own_thread_ends_with_its_member() {
    use std::sync::mpsc::{RecvTimeoutError, channel};

    use swim_driver::Runtime as _;

    let (runtime, (running, ended)) = (Tokio::own_thread().unwrap(), channel::<()>());
    runtime.spawn(async move { _ = (running, core::future::pending::<()>().await) });
    drop(futures_lite::future::block_on(swim_tokio::Cluster::start_on(runtime, options("a"))).unwrap());
    assert_eq!(ended.recv_timeout(core::time::Duration::from_mins(1)), Err(RecvTimeoutError::Disconnected));
}
