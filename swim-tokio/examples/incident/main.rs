//! A real run goes wrong, and its recording becomes a test.
//!
//! A router loses its route to a shard that has moved to another member. `PLANTED_BUG=1` switches the bug on.
//!
//! ```sh
//! PLANTED_BUG=1 cargo run -p swim-tokio --example incident -- router.trace   # three real members; prints "no route"
//! PLANTED_BUG=1 cargo test -p swim-tokio --example incident                  # fails
//! cargo test -p swim-tokio --example incident                                # passes
//! ```
//!
//! The test reads `router.trace` in this folder, which the first command has made.

mod routes;

use core::error::Error;
use core::time::Duration;

use swim_tokio::{Cluster, Options, TraceOptions};
use tokio::time::sleep;

#[test]
fn a_shard_that_has_moved_keeps_a_route() {
    let recording = swim_sim::Recording::open("examples/incident/router.trace").unwrap();
    let routes = swim_sim::block_on(1, async { routes::route(recording.play().unwrap().watch()).await });
    assert_eq!(routes.get("shard/7"), Some(&"store-2".into()));
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("usage: incident FILE, where FILE is for the recording")?;
    let options = |name| Options::local(name, ([127, 0, 0, 1], 0).into());
    let mut recorded = options("router");
    recorded.trace = Some(TraceOptions::new(path));
    let router = Cluster::start(recorded).await?;
    let routing = tokio::spawn(routes::route(router.watch()));

    let (old, new) = (Cluster::start(options("store-1")).await?, Cluster::start(options("store-2")).await?);
    for store in [&old, &new] {
        store.join(&[router.bound_address().to_string()]).await?;
        store.set("shard/7", "serving")?;
        sleep(Duration::from_millis(500)).await;
    }
    old.leave().await?;
    sleep(Duration::from_millis(500)).await;

    router.shutdown().await;
    match routing.await?.get("shard/7") {
        Some(member) => println!("shard/7 goes to {member}"),
        None => println!("there is no route to shard/7"),
    }
    Ok(())
}
