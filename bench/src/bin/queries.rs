//! Measures request and reply through the library: `queries named|failing|broadcast|tag MEMBERS SECONDS`. All members
//! run in this process, on loopback. Prints the answered requests a second, the share of requests without an answer,
//! and the packets per request. `queries nats PORT SECONDS` prints the first two for a `nats-server` on loopback.
//!
//! `bench/queries.py` builds this file without the other benchmarks, so it uses only `swim-tokio` and `tokio`.

use core::error::Error;
use core::time::Duration;
use std::time::Instant;

use swim_tokio::{Cluster, Event, Options, Query, QueryAnswer, RequestError};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

type Result<T> = core::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [kind, number, seconds] = &arguments[..] else { return Err(USAGE.into()) };
    let time = Duration::try_from_secs_f64(seconds.parse()?)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match kind.as_str() {
        "named" | "failing" | "broadcast" | "tag" => runtime.block_on(measure(kind, number.parse()?, time)),
        "nats" => runtime.block_on(measure_nats(number.parse()?, time)),
        _ => Err(USAGE.into()),
    }
}

async fn measure(kind: &str, size: usize, time: Duration) -> Result<()> {
    let members = timeout(PATIENCE, start(size)).await??;
    let [asker, .., owner] = &members[..] else { return Err("a request needs two members".into()) };
    let fails = kind == "failing";
    for member in &members {
        let (mut events, responder) = (member.events(), member.clone());
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                if let Event::Query { id, .. } = event {
                    // The asker notices if an answer is too late.
                    _ = if fails { responder.fail(id, "no such key", "") } else { responder.respond(id, b"value") };
                }
            }
        });
    }

    let packets = || members.iter().map(|member| member.stats().datagrams_sent).sum::<u64>();
    sleep(CALM).await;
    let before = packets();
    sleep(CALM).await;
    let idle_rate = (packets() - before) as f64 / CALM.as_secs_f64();

    let (name, query) = (owner.local().name, Query { name: b"get", payload: Some(b"key"), ..Query::default() });
    let (before, began) = (packets(), Instant::now());
    let (rate, requests, unanswered) = match kind {
        "named" | "failing" => named(asker, name.as_bytes(), fails, time).await?,
        "broadcast" => in_turn(asker, query, size, time).await?,
        _ => paced(asker, Query { filter_tags: &[("role", "^owner$")], timeout: Some(TIMEOUT), ..query }, time).await?,
    };

    // A broadcast goes on after the answer.
    sleep(CALM).await;
    let cost = (packets() - before) as f64 - idle_rate * began.elapsed().as_secs_f64();
    println!("{rate} {} {}", unanswered / requests, cost / requests);
    Ok(())
}

/// The answered requests a second, the number of requests, and the number of those without an answer.
type Outcome = (f64, f64, f64);

/// Sends each request when the previous one has been answered.
async fn named(asker: &Cluster, to: &[u8], fails: bool, time: Duration) -> Result<Outcome> {
    let (began, mut requests) = (Instant::now(), 0.0);
    while began.elapsed() < time {
        match asker.request(to, "get", "key", TIMEOUT).await {
            Ok(_) if !fails => requests += 1.0,
            Err(RequestError::Failed { .. }) if fails => requests += 1.0,
            other => return Err(format!("unexpected: {other:?}").into()),
        }
    }
    Ok((requests / began.elapsed().as_secs_f64(), requests, 0.0))
}

/// Sends each query when the previous one has this number of `answers`.
async fn in_turn(asker: &Cluster, query: Query<'_>, answers: usize, time: Duration) -> Result<Outcome> {
    let (began, mut requests) = (Instant::now(), 0.0);
    while began.elapsed() < time {
        let mut running = asker.query(query)?.until_all_answered();
        for _ in 0..answers {
            let Some(QueryAnswer::Response { .. }) = running.next().await else {
                return Err("a request was not answered".into());
            };
        }
        requests += 1.0;
    }
    Ok((requests / began.elapsed().as_secs_f64(), requests, 0.0))
}

/// Sends a query every [`PACE`], whether or not the earlier ones have been answered.
async fn paced(asker: &Cluster, query: Query<'_>, time: Duration) -> Result<Outcome> {
    let (began, mut ticks, mut running) = (Instant::now(), interval(PACE), JoinSet::new());
    while began.elapsed() < time {
        ticks.tick().await;
        let mut answers = asker.query(query)?;
        running.spawn(async move { answers.next().await.is_some() });
    }
    let (seconds, requests) = (began.elapsed().as_secs_f64(), running.len() as f64);
    let answered = running.join_all().await.into_iter().filter(|is_answered| *is_answered).count() as f64;
    Ok((answered / seconds, requests, requests - answered))
}

/// Starts a cluster, and waits until all members list each other.
async fn start(size: usize) -> Result<Vec<Cluster>> {
    let mut members: Vec<Cluster> = Vec::new();
    for number in 0..size {
        let mut options = Options::lan(format!("member-{number}"), ([127, 0, 0, 1], 0).into());
        options.config.tags.insert("role", if number == size - 1 { "owner" } else { "other" });
        let member = Cluster::start(options).await?;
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

/// Like the kind `named`, with two clients of a broker in place of the members.
async fn measure_nats(port: u16, time: Duration) -> Result<()> {
    let (mut asker, mut owner) = (Client::connect(port, "inbox").await?, Client::connect(port, "get").await?);
    let answer = async {
        loop {
            owner.message().await?;
            owner.send("PUB inbox 5\r\nvalue\r\n").await?;
        }
    };
    let ask = async {
        let (began, mut requests) = (Instant::now(), 0.0);
        while began.elapsed() < time {
            asker.send("PUB get inbox 3\r\nkey\r\n").await?;
            asker.message().await?;
            requests += 1.0;
        }
        println!("{} 0", requests / began.elapsed().as_secs_f64());
        Ok(())
    };
    tokio::select! {
        result = answer => result,
        result = ask => result,
        () = sleep(time + PATIENCE) => Err("a request was not answered".into()),
    }
}

/// A client of NATS that does the minimum that the protocol allows.
struct Client {
    stream: BufReader<TcpStream>,
    line: String,
}

impl Client {
    /// Returns when the broker has registered the subscription to `subject`.
    async fn connect(port: u16, subject: &str) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let mut client = Self { stream: BufReader::new(stream), line: String::new() };
        client.send(&format!("CONNECT {{\"verbose\":false}}\r\nSUB {subject} 1\r\nPING\r\n")).await?;
        client.skip_to("PONG").await?;
        Ok(client)
    }

    async fn send(&mut self, text: &str) -> Result<()> {
        Ok(self.stream.write_all(text.as_bytes()).await?)
    }

    /// Waits for a message whose payload is one line.
    async fn message(&mut self) -> Result<()> {
        self.skip_to("MSG").await?;
        self.skip_to("").await
    }

    /// Reads lines until one begins with `start`.
    async fn skip_to(&mut self, start: &str) -> Result<()> {
        loop {
            self.line.clear();
            if self.stream.read_line(&mut self.line).await? == 0 || self.line.starts_with("-ERR") {
                return Err(format!("the broker has closed the connection: {}", self.line).into());
            } else if self.line.starts_with(start) {
                return Ok(());
            } else if self.line.starts_with("PING") {
                self.send("PONG\r\n").await?;
            }
        }
    }
}

const USAGE: &str = "usage: queries named|failing|broadcast|tag MEMBERS SECONDS, or queries nats PORT SECONDS";
const CALM: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(120);
/// The interval between two queries with a tag filter, and how long each waits for its answer.
const PACE: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(2);
