//! Counts the user events of a cluster exactly, however often a member is stopped or killed. Each line on standard
//! input sends one.
//!
//! In two terminals:
//!
//! ```sh
//! cargo run -p swim-tokio --example tally -- a 127.0.0.1:7301
//! cargo run -p swim-tokio --example tally -- b 127.0.0.1:7302 127.0.0.1:7301
//! ```
//!
//! The arguments are a name, an address, and addresses of members to join. The files are `NAME.snapshot` and
//! `NAME.json`.

mod counting;
mod signals;

use std::{fs, io};

use counting::Tally;
use swim_tokio::{Cluster, Options};

#[tokio::main]
async fn main() -> Result<(), Box<dyn core::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, seeds @ ..] = &arguments[..] else {
        return Err("usage: tally NAME ADDRESS [ADDRESS OF A MEMBER]...".into());
    };
    let (file, new_file) = (format!("{name}.json"), format!("{name}.json.new"));
    let mut tally: Tally =
        if fs::exists(&file)? { serde_json::from_slice(&fs::read(&file)?)? } else { Tally::default() };

    let mut options = Options::lan(name.as_str(), address.parse()?);
    options.seeds = seeds.to_vec();
    options.snapshot = Some(format!("{name}.snapshot").into());
    let cluster = Cluster::start(options).await?;
    let mut events = cluster.events();
    if !seeds.is_empty() {
        cluster.synced().await;
    }
    let stop = signals::stop()?;
    println!("members at {}", cluster.bound_address());
    let sender = cluster.clone();
    std::thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let _ = sender.user_event(line, None, false).inspect_err(|error| eprintln!("not sent: {error}"));
        }
    });

    let count = async {
        while let Some((event, origin)) = events.next_with_origin().await {
            if tally.apply(&event, origin.as_ref()) {
                // If this fails, the event stays unread. Also sync the file if it must outlast a power failure.
                fs::write(&new_file, serde_json::to_vec(&tally)?)?;
                fs::rename(&new_file, &file)?;
                println!("{} counted, {} missed", tally.count, tally.missed);
            }
        }
        Ok(())
    };
    tokio::try_join!(count, async { cluster.run_until(stop).await.map_err(Box::<dyn core::error::Error>::from) })?;
    Ok(())
}
