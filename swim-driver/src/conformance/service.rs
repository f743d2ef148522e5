//! Tests of the life of a service: it starts with values, becomes ready, follows changes, and drains.

use core::assert_matches;
use std::sync::OnceLock;

use swim_core::{Admission, Delivery, Status, wire};

use crate::Runtime;
use crate::conformance::Harness;
use crate::conformance::support::*;
use crate::handle::change::{Change, MemberValue};
use crate::handle::watch::Watch;
use crate::options::{Options, StartError};

fn with_values(name: &str, values: &[(&str, &str)]) -> Options {
    let mut options = options(name);
    options.config.values = values.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    options
}

/// The next changes of the values with the prefix `shard/`, as text.
async fn shards<R: Runtime>(watch: &mut Watch<R>) -> Vec<String> {
    let text = |it: &MemberValue| format!("{} {}={}", it.member, it.key, String::from_utf8_lossy(&it.value));
    let changes = within("changes of values", watch.value_changes("shard/")).await.expect("the member runs");
    let texts = changes.iter().map(|change| match change {
        Change::Added(new) => format!("+{}", text(new)),
        Change::Changed { old, new } => format!("{} > {}", text(old), text(new)),
        Change::Removed(old) => format!("-{}", text(old)),
    });
    texts.collect()
}

pub(super) async fn values_come_as_a_snapshot_and_changes<H: Harness>() {
    let a: ClusterOn<H> = start_with(with_values("a", &[("shard/1", "x"), ("shard/2", "y"), ("shards", "2")])).await;
    let b = start::<H>("b").await;
    assert!(given_up_after(1, b.synced()).await.is_none(), "it is alone");
    join(&b, &a).await;
    assert!(within("synced", b.synced()).await);
    let mut watch = b.watch();
    assert_eq!(shards(&mut watch).await, ["+a shard/1=x", "+a shard/2=y"]);

    for (key, value) in [("shards", "3"), ("shard/1", "z"), ("shard/3", "")] {
        a.set(key, value).expect("it fits");
    }
    a.remove("shard/2").expect("a is alive");
    eventually("b has all", || b.member(b"a").is_some_and(|member| member.values == a.local().values)).await;
    let mut changes = Vec::new();
    while changes.len() < 3 {
        changes.extend(shards(&mut watch).await);
    }
    assert_eq!(changes, ["a shard/1=x > a shard/1=z", "-a shard/2=y", "+a shard/3="]);

    within("leave", a.leave()).await.expect("b hears it");
    assert_eq!(shards(&mut watch).await, ["-a shard/1=z", "-a shard/3="]);
    assert_eq!(shards(&mut b.watch()).await, [""; 0], "an empty snapshot comes at once");
    within("shutdown", b.shutdown()).await;
    assert_eq!(within("the end", watch.value_changes("shard/")).await, None);
}

pub(super) async fn synced_on_serfs_wire_and_after_the_end<H: Harness>() {
    let serf = |name| {
        let mut options = options(name);
        options.config.wire = wire::Config::serf();
        start_with::<H::Runtime>(options)
    };
    let (a, b, alone) = (serf("a").await, serf("b").await, serf("c").await);
    let waiting = [a.clone(), alone.clone()].map(|it| aside::<H::Runtime, _>(async move { it.synced().await }));
    join(&b, &a).await;
    assert_eq!(given_up_after(1, b.synced()).await, Some(true));
    within("shutdown", alone.shutdown()).await;
    for (synced, expected) in waiting.into_iter().zip([true, false]) {
        assert_eq!(within("synced", synced).await, expected);
    }
}

pub(super) async fn a_member_drains<H: Harness>() {
    let (a, b) = pair::<H>().await;
    let mut working = a.watch().without_leaving();
    let snapshot = within("the snapshot", working.changes()).await.expect("a runs");
    assert_matches!(&snapshot[..], [Change::Added(a), Change::Added(b)] if a.name == "a" && b.name == "b");
    within("set_tags", b.set_tags([("role", "db")].into_iter().collect())).await.expect("the tags fit");
    let changes = within("new tags", working.changes()).await.expect("a runs");
    assert_matches!(&changes[..], [Change::Changed { old, new }] if old.tag("role").is_none() && new.tag("role").is_some());

    b.announce_leave();
    let changes = within("b drains", working.changes()).await.expect("a runs");
    assert_matches!(&changes[..], [Change::Removed(b)] if b.name == "b", "{changes:?}");
    assert!(within("the default watch still has b", a.wait_for(2)).await);
    b.set("handed over", "yes").expect("b still serves");
    eventually("a has the value", || a.member(b"b").is_some_and(|b| !b.values.is_empty())).await;
    for (from, to) in [(&a, b"b"), (&b, b"a")] {
        within("send", from.send(to, b"hello", Delivery::Stream)).await.expect("b still serves");
    }
    assert_eq!(status(&a, "b"), Some(Status::Leaving));
    within("leave", b.leave()).await.expect("a hears it");
    eventually("b has left", || status(&a, "b") == Some(Status::Left)).await;
}

pub(super) async fn a_host_name_is_advertised<H: Harness>() {
    let named = |host: &str| Options { bind: LOCALHOST, advertise_host: Some(host.into()), ..options("a") };
    let a: ClusterOn<H> = start_with(named("localhost")).await;
    assert_eq!(a.advertised_address().port(), a.bound_address().port());
    let mapped: ClusterOn<H> = aside::<H::Runtime, _>(start_with(named("localhost:7"))).await;
    assert_eq!(mapped.local().address, (a.advertised_address().ip(), 7).into());
    let error = within("start", ClusterOn::<H>::start(named("localhost:http"))).await.expect_err("no port");
    assert_eq!(error.to_string(), "cannot advertise localhost:http: port is not a number");
}

pub(super) async fn settings_that_cannot_work_are_refused<H: Harness>() {
    type Row = (fn(&mut Options), &'static str);
    let table: [Row; 9] = [
        (|o| o.config.swim.stream_timeout = core::time::Duration::ZERO, "swim.stream_timeout"),
        (|o| o.config.stream_bytes_max = 0, "stream_bytes_max"),
        (|o| o.config.stream_bytes_max = 64, "stream_bytes_max"),
        (|o| o.config.swim.members_max = 1, "swim.members_max"),
        (|o| o.config.swim.protocol.current = 9, "swim.protocol"),
        (|o| o.advertise = Some(([224, 0, 0, 1], 7946).into()), "advertise"),
        (
            |o| (o.config.wire, o.config.swim.probe_timeout) = (wire::Config::serf(), Default::default()),
            "probe_timeout",
        ),
        (|o| o.config.values = [("long".into(), vec![0; 1025])].into(), "\"long\": value of 1025 bytes"),
        (
            |o| (o.config.wire, o.config.values) = (wire::Config::serf(), [("k".into(), vec![])].into()),
            "support values",
        ),
    ];
    for (change, expected) in table {
        let mut options = options("a");
        change(&mut options);
        let error = within("start", ClusterOn::<H>::start(options)).await.expect_err(expected);
        assert!(matches!(error, StartError::Config(_)) && error.to_string().contains(expected), "{error}");
    }
}

/// The member stops, and its getters work afterwards.
pub(super) async fn an_admission_function_that_calls_its_member_does_not_hang<H: Harness>() {
    static CALL: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();
    let mut options = options("a");
    options.config.admission = Some(Admission {
        name: "reenters",
        admit: |_| {
            CALL.get().inspect(|call| call());
            Ok(())
        },
    });
    let (a, b): (ClusterOn<H>, _) = (start_with(options).await, start::<H>("b").await);
    let inner = a.clone();
    assert!(CALL.set(Box::new(move || drop(inner.members()))).is_ok(), "this case runs once in a process");
    let _either_way = within("join", b.join(&[address(&a)])).await;
    within("a stops", a.stopped()).await;
    assert_eq!(a.members().len(), 1);
}
