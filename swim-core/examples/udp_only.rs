//! A complete member on one socket. It joins the address in its argument, by default 127.0.0.1:7946, and prints events.
//!
//! ```sh
//! cargo run -- agent -dev -transport=udp-only
//! cargo run -p swim-core --example udp_only
//! ```
//!
//! The README and the crate's documentation show this program, and a test checks that they have the same code.

use core::{error::Error, hash::BuildHasher, time::Duration};
use std::{hash::RandomState, net::UdpSocket, time::UNIX_EPOCH};
use swim_core::{Config, Instant, Node, Reply, Transport};

fn main() -> Result<(), Box<dyn Error>> {
    let seeds = [std::env::args().nth(1).unwrap_or("127.0.0.1:7946".into()).parse()?];
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let mut config = Config::lan(format!("bare-{}", std::process::id()), socket.local_addr()?);
    config.transport = Transport::UdpOnly;
    // Forked processes can repeat this seed. With encryption, take it from the system, for example with getrandom.
    let random = core::array::from_fn(|n| RandomState::new().hash_one(n) as u8);
    let origin = std::time::Instant::now();
    let now = || Instant::after_origin(origin.elapsed());
    let mut node = Node::new(config, random, now())?;
    node.note_time_of_day(now(), UNIX_EPOCH.elapsed()?);
    node.set_seeds(now(), &seeds); // keeps trying them
    node.join_seeds(now(), &seeds, false); // tries at once, and replies with the result
    let (mut outgoing, mut incoming) = (Vec::new(), [0; 65_535]);
    loop {
        node.note_time_of_day(now(), UNIX_EPOCH.elapsed()?);
        socket.set_nonblocking(true)?; // take all that has arrived, then run the timers
        while let Ok((len, from)) = socket.recv_from(&mut incoming) {
            _ = node.handle_datagram(now(), from, &mut incoming[..len]);
        }
        node.handle_timeout(now());
        // Handle events and replies before packets, because reacting to them may queue more packets.
        core::iter::from_fn(|| node.poll_event()).for_each(|event| println!("{event:?}"));
        while let Some((_, reply)) = node.poll_reply() {
            if let Reply::SeedFailed(seed, error) = reply {
                println!("cannot join {seed}: {error}");
            }
        }
        while let Some(transmit) = node.poll_transmit(now(), &mut outgoing) {
            if let Err(error) = socket.send_to(&outgoing, transmit.destination) {
                println!("cannot send to {}: {error}", transmit.destination);
                println!("to reach other hosts, put this host's address into the line with `UdpSocket::bind`");
            }
        }
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(node.poll_timeout().map(|at| (at - now()).max(Duration::from_millis(1))))?;
        _ = socket.peek_from(&mut incoming); // waits for a datagram or the next timer
    }
}
