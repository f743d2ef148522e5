//! Times what a program needs around a restart: `SeenEvents`, and the departures that the snapshot has kept.

use core::error::Error;
use core::hint::black_box;
use core::time::Duration;
use std::path::Path;
use std::time::Instant;

use swim_tokio::swim_core::LamportTime;
use swim_tokio::swim_core::internal::origin;
use swim_tokio::{Cluster, Event, MemberEvent, Options, SeenEvents, Status};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

type Result<T> = core::result::Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    for senders in [30, 300, 3000] {
        println!("`SeenEvents::insert` with {senders} senders: {:.2?}", insertion(senders));
    }
    for count in [20, 200] {
        let folder = std::env::temp_dir().join(format!("swim-restarts-{}", std::process::id()));
        std::fs::create_dir(&folder)?;
        let time = timeout(PATIENCE, departures(count, &folder.join("snapshot"))).await;
        std::fs::remove_dir_all(folder)?;
        println!("a start, until {count} unread leaves have come again: {:.2?}", time??);
    }
    Ok(())
}

/// The senders take turns, so each event extends the range that was used least recently.
fn insertion(senders: u32) -> Duration {
    let event = Event::User { ltime: LamportTime(1), name: [].into(), payload: None, coalesce: false };
    let mut origins = Vec::from_iter((1..=senders).map(|it| origin(format!("member-{it}").into(), it.into(), 0)));
    let (mut seen, began) = (SeenEvents::default(), Instant::now());
    for _ in 0..INSERTIONS / senders {
        for origin in &mut origins {
            origin.number += 1;
            black_box(seen.insert(&event, Some(origin)));
        }
    }
    began.elapsed() / INSERTIONS
}

/// Members leave while a program reads nothing. Returns the time until its next process has read all their leaves.
/// That includes its join, because a member repeats departures once it has news from the cluster.
async fn departures(count: usize, snapshot: &Path) -> Result<Duration> {
    let loopback = ([127, 0, 0, 1], 0).into();
    let seed = Cluster::start(Options::lan("seed", loopback)).await?;
    let options = |name: &str, address, snapshot: Option<&Path>| {
        let mut options = Options::lan(name, address);
        options.seeds.push(seed.bound_address().to_string());
        options.snapshot = snapshot.map(Path::to_owned);
        options
    };
    let reader = Cluster::start(options("reader", loopback, Some(snapshot))).await?;
    let (address, _unread) = (reader.bound_address(), reader.events());
    let listed = async |status, count| {
        while reader.members().iter().filter(|member| member.status == status).count() < count {
            sleep(Duration::from_millis(100)).await;
        }
    };

    let mut members = Vec::new();
    for number in 0..count {
        members.push(Cluster::start(options(&format!("member-{number}"), loopback, None)).await?);
    }
    listed(Status::Alive, count + 2).await;
    let leaves = JoinSet::from_iter(members.into_iter().map(async |member| member.leave().await));
    leaves.join_all().await.into_iter().collect::<core::result::Result<(), _>>()?;
    listed(Status::Left, count).await;
    reader.shutdown().await;
    if std::fs::read_to_string(snapshot)?.matches("# gone:").count() < count {
        return Err("the snapshot lacks some of the leaves".into());
    }

    let began = Instant::now();
    let reader = Cluster::start(options("reader", address, Some(snapshot))).await?;
    let (mut events, mut read) = (reader.events(), 0);
    while read < count {
        let event = events.next().await.ok_or("the member has stopped")?;
        read += usize::from(matches!(event, Event::Member { kind: MemberEvent::Leave, .. }));
    }
    let time = began.elapsed();
    reader.shutdown().await;
    Ok(time)
}

const INSERTIONS: u32 = 300_000;
const PATIENCE: Duration = Duration::from_secs(120);
