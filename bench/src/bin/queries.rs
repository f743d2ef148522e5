//! Measures request and reply through the library: `queries MEMBERS SECONDS`. All members run in this process, on
//! loopback. Prints the requests a second and the packets per request.
//!
//! `bench/queries.py` also builds this file against earlier versions, so it uses no crates but `swim-tokio` and `tokio`.

use core::error::Error;
use core::time::Duration;
use std::time::Instant;

use swim_tokio::{Cluster, Event, Options, Query, QueryAnswer};
use tokio::time::{sleep, timeout};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [members, seconds] = &arguments[..] else { return Err("usage: queries MEMBERS SECONDS".into()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(measure(members.parse()?, Duration::try_from_secs_f64(seconds.parse()?)?))
}

async fn measure(size: usize, time: Duration) -> Result<(), Box<dyn Error>> {
    let members = timeout(PATIENCE, start(size)).await??;
    let [asker, .., owner] = &members[..] else { return Err("a request needs two members".into()) };
    let (mut events, responder, name) = (owner.events(), owner.clone(), owner.local().name);
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let Event::Query { id, .. } = event {
                responder.respond(id, b"value").expect("the answer is short and in time");
            }
        }
    });

    let packets = || members.iter().map(|member| member.stats().datagrams_sent).sum::<u64>();
    sleep(CALM).await;
    let before = packets();
    sleep(CALM).await;
    let idle_rate = (packets() - before) as f64 / CALM.as_secs_f64();

    let query = Query { name: b"get", payload: Some(b"key"), filter_nodes: &[name.as_bytes()], ..Query::default() };
    let (before, began, mut requests) = (packets(), Instant::now(), 0.0);
    while began.elapsed() < time {
        let Some(QueryAnswer::Response { .. }) = asker.query(query)?.until_all_answered().next().await else {
            return Err("a request was not answered".into());
        };
        requests += 1.0;
    }
    let rate = requests / began.elapsed().as_secs_f64();

    // A broadcast goes on after the answer.
    sleep(CALM).await;
    let cost = (packets() - before) as f64 - idle_rate * began.elapsed().as_secs_f64();
    println!("{rate} {}", cost / requests);
    Ok(())
}

/// Starts a cluster, and waits until all members list each other.
async fn start(size: usize) -> Result<Vec<Cluster>, Box<dyn Error>> {
    let mut members: Vec<Cluster> = Vec::new();
    for number in 0..size {
        let member = Cluster::start(Options::lan(format!("member-{number}"), ([127, 0, 0, 1], 0).into())).await?;
        if let Some(seed) = members.first() {
            member.join(&[seed.bound_address().to_string()]).await?;
        }
        members.push(member);
    }
    while members.iter().any(|member| member.members().len() < size) {
        sleep(Duration::from_millis(100)).await;
    }
    Ok(members)
}

const CALM: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(120);
