//! A member for the chaos test in `.ci/chaos`. It embeds the library as the guide shows, on any of the three runtimes.
//!
//! Its files are in the working directory. It takes commands on standard input, and leaves when that ends:
//!
//! ```text
//! event NAME                              replies whether the user event was accepted
//! set KEY VALUE                           replies whether the value was accepted
//! members                                 replies NAME,STATUS,ADDRESS,GENERATION[,KEY=VERSION ...] ...
//! shutdown                                stops without a leave, and exits with 1 as the agent does
//! ```
//!
//! It reports on standard output:
//!
//! ```text
//! reply TEXT                              the reply to the next command
//! user NAME MEMBER GENERATION NUMBER      the reader has got a user event
//! missed COUNT [MEMBER GENERATION NUMBER] the reader has got `Event::Missed`
//! leads TOKEN FROM TO                     it led at some moment between these two times of the system's clock
//! ```

use core::error::Error;
use core::time::Duration;
use std::time::UNIX_EPOCH;

use futures_lite::FutureExt as _;
use swim_driver::{Cluster, Event, Leader, MemberInfo, Options, Runtime, Tls};

const USAGE: &str = "usage: tokio|smol|async-std NAME ADDRESS key|tls TOLERANCE_SECONDS VOTERS SEED ...";
/// Time that the reader needs for a user event. After a burst, events therefore wait for it.
const WORK: Duration = Duration::from_millis(30);
/// Each value begins with its version, which has this many digits.
const VERSION_LEN: usize = 9;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [runtime, name, address, security, tolerance, voters, seeds @ ..] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let mut options = Options::lan(name.as_str(), address.parse()?);
    options.seeds = seeds.to_vec();
    options.snapshot = Some("snapshot".into());
    options.rejoin_after_leave = true;
    options.journal_bytes_max = 1 << 20;
    options.config.wire.label = "chaos".into();
    options.config.swim.stall_tolerance = Some(Duration::from_secs(tolerance.parse()?));
    match security.as_str() {
        "key" => options.keyring_file = Some("keyring".into()),
        "tls" => options.tls = Some(Tls::new("ca.pem", "cert.pem", "key.pem")),
        _ => return Err(USAGE.into()),
    }
    let voters = voters.parse()?;
    match runtime.as_str() {
        "tokio" => tokio::runtime::Runtime::new()?.block_on(serve::<swim_tokio::Tokio>(options, voters)),
        "smol" => async_io::block_on(serve::<swim_smol::Smol>(options, voters)),
        "async-std" => async_std::task::block_on(serve::<swim_asyncstd::AsyncStd>(options, voters)),
        _ => Err(USAGE.into()),
    }
}

async fn serve<R: Runtime>(options: Options, voters: usize) -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::<R>::start(options).await?;
    if voters > 0 {
        cluster.runtime().spawn(lead(cluster.clone(), cluster.elect("job", voters)?));
    }

    let (input_open, input_ended) = async_std::channel::bounded::<()>(1);
    let commanded = cluster.clone();
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            println!("reply {}", execute(&commanded, &line));
        }
        drop(input_open);
    });

    // The reader runs in this task, so the process cannot end between taking an event and reporting it.
    let reading = async {
        let _alone = cluster.runtime().timeout(Duration::from_secs(30), cluster.synced()).await;
        read(&cluster).await;
        core::future::pending().await
    };
    Ok(cluster.run_until(input_ended.recv()).or(reading).await?)
}

async fn read<R: Runtime>(cluster: &Cluster<R>) {
    let mut events = cluster.events();
    while let Some((event, origin)) = events.next_with_origin().await {
        let origin = origin.map(|it| format!("{} {} {}", it.member, it.generation.0, it.number)).unwrap_or_default();
        if let Event::User { name, .. } = event {
            println!("user {} {origin}", name.escape_ascii());
            // A shutdown may end this task during the work.
            events.acknowledge().await;
            cluster.runtime().sleep(WORK).await;
        } else if let Event::Missed { count } = event {
            println!("missed {count} {origin}");
        }
    }
}

async fn lead<R: Runtime>(cluster: Cluster<R>, leader: Leader<R>) {
    let time = || UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    while leader.elected().await {
        // The process may be paused at any point, so read the clock before and after the token.
        while let (from, Some(token), to) = (time(), leader.token(), time()) {
            println!("leads {token} {from} {to}");
            cluster.runtime().sleep(Duration::from_millis(50)).await;
        }
    }
}

fn execute<R: Runtime>(cluster: &Cluster<R>, command: &str) -> String {
    match command.split(' ').collect::<Vec<_>>()[..] {
        ["event", name] => cluster.user_event(name.as_bytes(), Some(b"payload"), false).is_ok().to_string(),
        ["set", key, value] => cluster.set(key, value).is_ok().to_string(),
        ["members"] => cluster.members().iter().map(describe).collect::<Vec<_>>().join(" "),
        ["shutdown"] => {
            let stopping = cluster.clone();
            cluster.runtime().spawn(async move { stopping.shutdown().await });
            String::new()
        }
        _ => format!("unknown command: {command}"),
    }
}

fn describe(member: &MemberInfo) -> String {
    let generation = member.generation.map_or(0, |it| it.0);
    let values = member.values.iter().map(|(key, value)| format!(",{key}={}", value[..VERSION_LEN].escape_ascii()));
    format!("{},{},{},{generation}{}", member.name, member.status.as_str(), member.address, String::from_iter(values))
}
