//! Runs two members in virtual time, without sockets, threads or a clock. After 5 s one of them loses power, and the
//! other detects its silence.
//!
//! ```sh
//! cargo run -p swim-core --example virtual_time
//! ```
//!
//! The program finishes immediately. Its output is always the same, because this file determines both time and
//! randomness: `ant` sees `bee` alive at 0 s, and failed a little after 8 s.

use core::error::Error;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::HashMap;

use swim_core::{Config, Instant, Node, Status, StreamAction, StreamFailure, StreamInput};

fn main() -> Result<(), Box<dyn Error>> {
    let addresses: [SocketAddr; 2] = ["10.0.0.1:7946".parse()?, "10.0.0.2:7946".parse()?];
    let (mut now, death) = (Instant::ZERO, Instant::after_origin(Duration::from_secs(5)));
    let start = |name, index: usize| {
        let mut config = Config::lan(name, addresses[index]);
        config.trusts_all_hosts = true; // A real network needs a key, or `swim.allowed_networks`.
        Node::new(config, [index as u8 + 1; 32], now)
    };
    let mut nodes = [start("ant", 0)?, start("bee", 1)?];
    nodes[0].join(now, &addresses[1..], false);

    let (mut datagram, mut ends, mut shown) = (Vec::new(), HashMap::new(), None);
    loop {
        // Deliver all outputs of the live nodes without delay. A node may answer what it receives, so repeat this until
        // no node has any output left.
        let living = if now < death { 0..2 } else { 0..1 };
        let mut quiet = false;
        while !core::mem::replace(&mut quiet, true) {
            for from in living.clone() {
                let to = 1 - from;
                // Events and replies come first, because a command in response to one would queue packets. This program
                // reads the list of members below instead.
                while nodes[from].poll_event().is_some() || nodes[from].poll_reply().is_some() {}
                while nodes[from].poll_transmit(now, &mut datagram).is_some() {
                    quiet = false;
                    if living.contains(&to) {
                        nodes[to].handle_datagram(now, addresses[from], &mut datagram)?;
                    }
                }
                while let Some(action) = nodes[from].poll_stream() {
                    quiet = false;
                    match action {
                        // Only a live member accepts a stream. A node that dials a dead member gives up after a
                        // timeout.
                        StreamAction::Open { id, .. } if living.contains(&to) => {
                            let accepted = nodes[to].accept_stream(now, addresses[from]).ok_or("too many streams")?;
                            ends.extend([((from, id), accepted), ((to, accepted), id)]);
                            nodes[from].handle_stream(now, id, StreamInput::Opened);
                        }
                        StreamAction::Send { id, data } => {
                            nodes[to].handle_stream(now, ends[&(from, id)], StreamInput::Data(&data));
                            nodes[from].handle_stream(now, id, StreamInput::Sent);
                        }
                        StreamAction::Finish { id } | StreamAction::Abort { id } => {
                            let is_orderly = action == StreamAction::Finish { id };
                            let reset = StreamInput::Failed(StreamFailure::Reset);
                            let input = if is_orderly { StreamInput::Finished } else { reset };
                            if let Some(end) = ends.remove(&(from, id)) {
                                nodes[to].handle_stream(now, end, input);
                            }
                        }
                        StreamAction::Open { .. } => {}
                    }
                }
            }
        }

        let status = nodes[0].member(b"bee").map(|bee| (bee.status(), bee.state()));
        if let Some((status, Some(state))) = status.filter(|_| status != shown) {
            println!("{:6.3} s  ant sees bee {state:?}, so it is {status}", (now - Instant::ZERO).as_secs_f64());
            if status == Status::Failed {
                return Ok(());
            }
        }
        shown = status;
        // Advance to the next deadline of a live node.
        now = nodes[living].iter().filter_map(Node::poll_timeout).min().ok_or("a member always probes")?;
        nodes.iter_mut().for_each(|node| node.handle_timeout(now));
    }
}
