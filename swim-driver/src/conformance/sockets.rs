//! Tests of socket errors, which the driver must survive.

use core::net::SocketAddr;
use std::io::ErrorKind;

use swim_core::serf::member::Status;

use crate::conformance::Harness;
use crate::conformance::support::*;
use crate::conformance::watched::{Trouble, Watched, watch};
use crate::handle::cluster::Cluster;

/// Starts two members that know each other. The test can make the sockets of the first one fail. The suspicion timeout
/// is so long that neither member declares the other one failed during the test.
async fn pair_with_trouble<H: Harness>() -> (Cluster<Watched<H::Runtime>>, ClusterOn<H>) {
    let patient = |name| {
        let mut patient = options(name);
        patient.config.swim.suspicion_mult = 100;
        patient
    };
    let (a, b) = (start_with(patient("a")).await, start_with(patient("b")).await);
    meet(&a, &b).await;
    (a, b)
}

async fn as_before<H: Harness>(a: &Cluster<Watched<H::Runtime>>, b: &ClusterOn<H>) {
    watch(a).trouble(|trouble| *trouble = Trouble::default());
    // The first ping may fail, because the driver may still be pausing after the last socket error.
    within("b is reached again", async { while a.ping(b"b").await.is_err() {} }).await;
    within("a is reached again", async { while b.ping(b"a").await.is_err() {} }).await;
    assert_eq!((status(a, "b"), status(b, "a")), (Some(Status::Alive), Some(Status::Alive)));
    let c = start::<H>("c").await;
    join(&c, a).await;
}

pub(super) async fn a_socket_that_fails_to_receive<H: Harness>() {
    let (a, b) = pair_with_trouble::<H>().await;
    watch(&a).trouble(|trouble| trouble.receiving = Some(ErrorKind::NetworkDown));
    let before = a.io_stats().receive_errors;
    eventually("the error is counted repeatedly", || a.io_stats().receive_errors >= before + 5).await;
    within("ping", a.ping(b"b")).await.expect_err("a is deaf");
    assert!(a.io_stats().receive_errors < before + 200, "the pauses grow");
    as_before::<H>(&a, &b).await;
}

pub(super) async fn a_socket_that_fails_to_send<H: Harness>() {
    let (a, b) = pair_with_trouble::<H>().await;
    watch(&a).trouble(|trouble| trouble.sending = Some(ErrorKind::NetworkUnreachable));
    let before = a.io_stats().send_errors;
    within("ping", a.ping(b"b")).await.expect_err("a is mute");
    assert!(a.io_stats().send_errors > before);
    as_before::<H>(&a, &b).await;
}

pub(super) async fn a_socket_that_fails_to_accept<H: Harness>() {
    let (a, b) = pair_with_trouble::<H>().await;
    watch(&a).trouble(|trouble| trouble.accepting = Some(ErrorKind::OutOfMemory));
    let c = start::<H>("c").await;
    for failures in 1..=3 {
        within("join", c.join(&[address(&a)])).await.expect_err("a accepts no connection");
        eventually("the error is counted", || a.io_stats().accept_errors >= failures).await;
    }
    reaches(&a, b"b").await;
    as_before::<H>(&a, &b).await;
}

/// Checks that a member keeps working when its listening socket is broken. The test breaks the socket by shutting it
/// down, which works only on Linux.
pub(super) async fn a_listener_that_dies<H: Harness>() {
    let (a, b) = pair_with_trouble::<H>().await;
    let listener = watch(&a).listener().expect("the listener was kept");
    let dead = socket2::SockRef::from(&listener).shutdown(std::net::Shutdown::Both);
    if dead.is_err() || !cfg!(target_os = "linux") {
        return;
    }
    eventually("the error is counted repeatedly", || a.io_stats().accept_errors >= 5).await;
    let now = a.io_stats().accept_errors;
    assert!(now < 200, "the pauses grow: {now}");
    for _ in 0..10 {
        reaches(&a, b"b").await;
        reaches(&b, b"a").await;
    }
    let at: SocketAddr = a.bound_address();
    within("join", b.join(&[at.to_string()])).await.expect_err("nothing listens");
    within("leave", a.leave()).await.expect("b hears it");
    within("shutdown", a.shutdown()).await;
    drop(listener);
    released(at).await;
}
