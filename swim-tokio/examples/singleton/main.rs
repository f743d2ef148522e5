//! A job that exactly one of three processes runs. If that process exits, another one takes over.
//!
//! In three terminals:
//!
//! ```sh
//! cargo run -p swim-tokio --example singleton -- a 127.0.0.1:7301
//! cargo run -p swim-tokio --example singleton -- b 127.0.0.1:7302 127.0.0.1:7301
//! cargo run -p swim-tokio --example singleton -- c 127.0.0.1:7303 127.0.0.1:7301
//! ```
//!
//! The arguments are a name, the address to listen on, and addresses of members to join. Never run more than three
//! processes at a time: a leader needs only two votes, so among four processes, there could be two leaders at the same
//! time.
//!
//! Then stop the process that runs the job. Another one takes over, at once after Ctrl-C or SIGTERM, and a few seconds
//! after `kill -9`. The job is in `job.rs`, and runs unchanged in the simulator, where
//! `cargo run --release -p swim-sim --example partition` tests it.

mod job;
#[path = "../signals/mod.rs"]
mod signals;

use swim_tokio::{Options, Tokio};

#[tokio::main]
async fn main() -> Result<(), Box<dyn core::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, seeds @ ..] = &arguments[..] else {
        return Err("usage: singleton NAME ADDRESS [ADDRESS OF A MEMBER]...".into());
    };
    let mut options = Options::lan(name.as_str(), address.parse()?);
    options.seeds = seeds.to_vec();
    job::serve::<Tokio>(options, 3, |name| println!("{name} works"), signals::stop()?).await
}
