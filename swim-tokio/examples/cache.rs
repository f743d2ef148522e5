//! A cache that is divided among the members. Each key has one owner. Clients may send a request to any member, which
//! forwards it to the owner. `del KEY` invalidates a key on all members. The cache is emptied whenever such an
//! invalidation may have been lost. A forwarded line and its answer can each have about 900 bytes.
//!
//! In three terminals:
//!
//! ```sh
//! cargo run -p swim-tokio --example cache -- a 127.0.0.1:7301 127.0.0.1:8301
//! cargo run -p swim-tokio --example cache -- b 127.0.0.1:7302 127.0.0.1:8302 127.0.0.1:7301
//! (printf 'set user:42 Ada\nget user:42\n'; sleep 1) | nc 127.0.0.1 8301
//! ```
//!
//! The arguments are a name, the addresses for members and for clients, and addresses of members to join.

mod invalidation;
mod signals;

use core::time::Duration;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use swim_tokio::{Cluster, Event, Options, Ring};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

#[tokio::main]
async fn main() -> Result<(), Box<dyn core::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, clients, seeds @ ..] = &arguments[..] else {
        return Err("usage: cache NAME ADDRESS ADDRESS_FOR_CLIENTS [ADDRESS OF A MEMBER]...".into());
    };
    let stop = signals::stop()?;
    let clients = TcpListener::bind(clients).await?;
    println!("clients at {}", clients.local_addr()?);
    let mut options = Options::lan(name.as_str(), address.parse()?);
    options.seeds = seeds.to_vec();
    let cluster = Cluster::start(options).await?;
    println!("members at {}", cluster.bound_address());
    let cache = Arc::new(Cache { cluster: cluster.clone(), own: name.clone(), state: Mutex::default() });

    tokio::spawn(follow(cache.clone()));
    let serve = async {
        loop {
            match clients.accept().await {
                Ok((client, _)) => drop(tokio::spawn(answer(cache.clone(), client))),
                Err(error) => {
                    eprintln!("cannot accept clients: {error}");
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            }
        }
    };
    tokio::select! {
        () = serve => {}
        result = cluster.run_until(stop) => result?,
    }
    Ok(())
}

struct Cache {
    cluster: Cluster,
    own: String,
    // One lock for both, so that a value is stored only while the ring says that its key belongs to this member.
    state: Mutex<(Ring, HashMap<String, String>)>,
}

impl Cache {
    fn is_own(&self, ring: &Ring, key: &str) -> bool {
        ring.owner(key).is_some_and(|owner| owner.name == *self.own)
    }
}

/// Answers the other members, and removes the values that are invalid. When the members change, builds a new ring, and also removes the values whose
/// keys now belong to other members.
async fn follow(cache: Arc<Cache>) {
    let (mut events, mut members) = (cache.cluster.events(), cache.cluster.watch());
    loop {
        tokio::select! {
            biased;
            Some(event) = events.next() => {
                invalidation::invalidate(&mut cache.state.lock().expect("no panic").1, &event);
                if let Event::Query { id, name, payload, .. } = event
                    && name == "cache"
                    && let Err(error) = cache.cluster.respond(id, look_up(&cache, &String::from_utf8_lossy(&payload)))
                {
                    let _too_late = cache.cluster.fail(id, &error.to_string(), "");
                }
            }
            true = members.changed() => {
                let (ring, values) = &mut *cache.state.lock().expect("no panic");
                *ring = Ring::new(members.members());
                values.retain(|key, _| cache.is_own(ring, key));
                println!("{} members", members.members().len());
            }
            else => return,
        }
    }
}

/// Answers the requests of one client. Each line is one request.
async fn answer(cache: Arc<Cache>, client: TcpStream) -> std::io::Result<()> {
    let (questions, mut answers) = client.into_split();
    let mut questions = BufReader::new(questions).lines();
    while let Some(question) = questions.next_line().await? {
        let key = question.split(' ').nth(1).unwrap_or_default();
        let owner = cache.state.lock().expect("no panic").0.owner(key).cloned();
        let answer = match owner {
            Some(owner) if owner.name != *cache.own => {
                match cache.cluster.request(&owner.name, "cache", &question, Duration::from_secs(5)).await {
                    Ok(answer) => String::from_utf8_lossy_owned(answer.into()),
                    Err(error) => format!("error: {}: {error}", owner.name),
                }
            }
            Some(_) | None => look_up(&cache, &question),
        };
        answers.write_all(format!("{answer}\n").as_bytes()).await?;
    }
    Ok(())
}

fn look_up(cache: &Cache, question: &str) -> String {
    let mut state = cache.state.lock().expect("no panic");
    let (ring, values) = &mut *state;
    match question.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["get" | "set", key, ..] if !cache.is_own(ring, key) => "error: the members have changed, ask again".into(),
        ["get", key] => values.get(key).cloned().unwrap_or_default(),
        ["set", key, value] => {
            values.insert(key.into(), value.into());
            format!("kept by {}", cache.own)
        }
        ["del", key] => match cache.cluster.user_event("invalidate", Some(key.as_bytes()), false) {
            Ok(_) => "invalidated".into(),
            Err(error) => format!("error: {error}"),
        },
        _ => "error: get KEY, set KEY VALUE or del KEY".into(),
    }
}
