//! A fixed amount of work for three members on loopback, to count with valgrind what a journal costs. See README.md.

use core::time::Duration;

use anyhow::{Context as _, Result};
use swim_tokio::{Cluster, Event, Key, Options};
use tokio::time::sleep;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let numbers: Vec<u64> = std::env::args().skip(1).map(|word| word.parse()).collect::<Result<_, _>>()?;
    let [bytes, probes, events] = numbers[..].try_into().context("usage: journal BYTES PROBES EVENTS")?;
    let mut members: Vec<Cluster> = Vec::new();
    for name in ["a", "b", "c"] {
        let mut options = Options::lan(name, ([127, 0, 0, 1], 0).into());
        options.journal_bytes_max = bytes as usize;
        options.config.wire.keyring.add(Key::new(&[7; 32])?)?;
        if probes > 0 {
            options.config.swim.probe_interval = Duration::from_millis(50);
            options.config.swim.probe_timeout = Duration::from_millis(45);
            options.config.swim.stall_tolerance = Some(Duration::from_millis(200));
        }
        options.seeds.extend(members.first().map(|first| first.advertised_address().to_string()));
        members.push(Cluster::start(options).await?);
    }
    let _all = members[0].wait_for(3).await;
    let mut received = members[2].events();
    for _ in 0..events {
        members[0].user_event(b"e", Some(&[7; 200]), false)?;
        while !matches!(received.next().await, Some(Event::User { .. }) | None) {}
    }
    let done = || members.iter().map(|member| member.stats().probes).sum::<u64>();
    while done() < probes {
        sleep(Duration::from_secs(1)).await;
    }
    println!("{} probes", done());
    Ok(())
}
