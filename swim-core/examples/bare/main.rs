//! Runs two members on plain sockets and threads, without an async runtime. Each member has a loop that does everything
//! that the core needs.
//!
//! ```sh
//! cargo run -p swim-core --example bare
//! ```
//!
//! The program ends after four seconds. The members are called `left` and `right`. Each prints a line for every member
//! that joins, including itself, such as `left: member-join right`. At the end it prints how many members it knows:
//! `left: 2 members`.

mod threads;

use core::error::Error;
use core::hash::BuildHasher as _;
use core::net::SocketAddr;
use core::time::Duration;
use std::hash::RandomState;
use std::net::{TcpListener, UdpSocket};
use std::sync::{Arc, mpsc};
use std::thread::spawn;

use swim_core::{Config, Event, Instant, Node};
use threads::{News, Streams};

fn main() -> Result<(), Box<dyn Error>> {
    let (left, right) = (TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?);
    let seed = left.local_addr()?;
    let other = spawn(move || run("right", right, &[seed]).map_err(|error| error.to_string()));
    run("left", left, &[])?;
    Ok(other.join().map_err(|_| "the other member panicked")??)
}

fn run(name: &str, listener: TcpListener, seeds: &[SocketAddr]) -> Result<(), Box<dyn Error>> {
    // A member has one address for both datagrams and streams.
    let address = listener.local_addr()?;
    let socket = Arc::new(UdpSocket::bind(address)?);
    let (report, news) = mpsc::channel::<News>();
    let (receiver, receives, accepts) = (socket.clone(), report.clone(), report.clone());
    spawn(move || threads::receive(&receiver, &receives));
    spawn(move || threads::accept(&listener, &accepts));

    // This seed is random enough to tell two members apart. With encryption, take all 32 bytes from the operating
    // system's random generator, because the nonces of the encryption are derived from the seed.
    let seed = core::array::from_fn(|n| RandomState::new().hash_one(n) as u8);
    let origin = std::time::Instant::now();
    let now = || Instant::after_origin(origin.elapsed());
    let mut node = Node::new(Config::local(name, address), seed, now())?;
    if !seeds.is_empty() {
        node.join(now(), seeds, false);
    }

    let (mut streams, mut datagram) = (Streams::new(), Vec::new());
    let mut is_stopping = false;
    while !(is_stopping && node.is_drained(now())) && origin.elapsed() < Duration::from_secs(5) {
        if origin.elapsed() >= Duration::from_secs(4) && !core::mem::replace(&mut is_stopping, true) {
            node.drain(now());
        }
        // Take all outputs of the node, one kind after the other.
        while let Some(transmit) = node.poll_transmit(now(), &mut datagram) {
            let _loss_is_normal = socket.send_to(&datagram, transmit.destination);
        }
        while let Some(action) = node.poll_stream() {
            threads::act(action, &mut streams, report.clone());
        }
        while let Some(event) = node.poll_event() {
            if let Event::Member { kind, member } = event {
                println!("{name}: {} {}", kind.as_str(), member.name);
            }
        }
        while node.poll_reply().is_some() {} // the result of the join is among these

        // Then wait for input or for the node's next deadline, but at most 0.1 s, so that this program ends in time.
        let due = node.poll_timeout().map_or(Duration::MAX, |at| at - now());
        let first = news.recv_timeout(due.min(Duration::from_millis(100))).ok();
        // Handle all input before the timers: it may contain the ack that keeps a member from being suspected.
        for tell in first.into_iter().chain(news.try_iter()) {
            tell(&mut node, now(), &mut streams);
        }
        node.handle_timeout(now());
    }
    println!("{name}: {} members", node.members().count());
    Ok(())
}
