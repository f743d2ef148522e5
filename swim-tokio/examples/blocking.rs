//! A program without async. Each member has a thread of its own, and `block_on` waits for the few calls that take time.
//!
//! ```sh
//! cargo run -p swim-tokio --example blocking
//! ```

use futures_lite::future::block_on;
use swim_tokio::{Cluster, Event, Options, Tokio};

fn main() -> Result<(), Box<dyn core::error::Error>> {
    let address = "127.0.0.1:0".parse()?;
    let left = block_on(Cluster::start_on(Tokio::own_thread()?, Options::lan("left", address)))?;
    let right = block_on(Cluster::start_on(Tokio::own_thread()?, Options::lan("right", address)))?;
    let mut events = left.events();
    block_on(right.join(&[left.bound_address().to_string()]))?;

    right.user_event(b"hello", None, false)?;
    while let Some(event) = block_on(events.next()) {
        if let Event::User { name, .. } = event {
            println!("left has got {}", name.escape_ascii());
            break;
        }
    }
    for member in [left, right] {
        block_on(member.shutdown());
    }
    Ok(())
}
