//! Counts the datagrams that the system has dropped because the receive buffer of the socket was full.
//!
//! Linux has this number in the last column of `/proc/net/udp`. The socket options `SO_MEMINFO` and `SO_RXQ_OVFL` have
//! it too, but need unsafe code, and a socket that [`Udp`](crate::Udp) does not expose. Reading the table makes the
//! kernel visit all sockets, so it is read only when the main loop has found a backlog, and otherwise rarely.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::sync::Arc;
use std::time::Instant;

use futures_lite::future::or;
use tracing::warn;

use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::sync::lock::lock;

/// Starts to count, if the system tells the number.
pub(crate) fn start<R: Runtime>(shared: &Arc<Shared<R>>) {
    // The sockets of a runtime in virtual time are not those of the system.
    if cfg!(target_os = "linux") && shared.runtime.has_threads() && open_table(shared.bound).is_some() {
        *lock(&shared.io.receive_drops) = Some(0);
        shared.spawn(|shared| async move { or(shared.stopping.wait(), watch(&shared)).await });
    }
}

async fn watch<R: Runtime>(shared: &Shared<R>) {
    let mut drops = Drops::default();
    let mut backlog = shared.backlog.listen();
    loop {
        or(backlog, shared.runtime.sleep_until(shared.after(INTERVAL_IDLE))).await;
        // Listen before reading, so that a backlog during the wait below causes another reading.
        backlog = shared.backlog.listen();
        if let Some(total) = open_table(shared.bound).and_then(|table| find_drops(table, shared.bound)) {
            let untold = drops.note(shared.runtime.now(), total);
            *lock(&shared.io.receive_drops) = Some(drops.count);
            if let Some(count) = untold {
                warn!(target: "swim_driver::overflow",
                    count,
                    "the system dropped datagrams because the receive buffer was full: raise net.core.rmem_max to \
                     2097152 and restart, or give this process more CPU time"
                );
            }
        }
        shared.runtime.sleep_until(shared.after(INTERVAL_BUSY)).await;
    }
}

#[derive(Default)]
struct Drops {
    /// The system's counter at the last reading. It wraps around.
    last: u32,
    count: u64,
    /// When the last warning was logged, and the count at that time.
    told: Option<(Instant, u64)>,
}

impl Drops {
    /// Takes a reading of the system's counter. If a warning is due, returns the number of drops since the last one.
    fn note(&mut self, now: Instant, total: u32) -> Option<u64> {
        let added = total.wrapping_sub(core::mem::replace(&mut self.last, total));
        self.count += u64::from(added);
        if added == 0 || self.told.is_some_and(|(at, _)| now.saturating_duration_since(at) < QUIET) {
            return None;
        }
        let before = self.told.replace((now, self.count));
        Some(self.count - before.map_or(0, |(_, count)| count))
    }
}

fn open_table(bound: SocketAddr) -> Option<impl BufRead> {
    // The link `/proc/net` is hidden from services with systemd's `ProcSubset=pid`.
    File::open(if bound.is_ipv4() { "/proc/self/net/udp" } else { "/proc/self/net/udp6" }).ok().map(BufReader::new)
}

/// The column `drops` of the socket at `bound`. The address identifies the socket, because it is bound without
/// `SO_REUSEADDR`.
fn find_drops(table: impl BufRead, bound: SocketAddr) -> Option<u32> {
    let wanted = as_in_table(bound);
    let line = table.lines().map_while(Result::ok).find(|line| line.split_whitespace().nth(1) == Some(&wanted))?;
    line.split_whitespace().nth(DROPS_COLUMN)?.parse().ok()
}

/// The table prints each four bytes of an IP address as a number in the byte order of the host.
fn as_in_table(address: SocketAddr) -> String {
    let octets = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = octets.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{:04X}", words.collect::<String>(), address.port())
}

const DROPS_COLUMN: usize = 12;
/// Minimum time between two readings.
const INTERVAL_BUSY: Duration = Duration::from_secs(1);
/// Time between two readings without a backlog. A small buffer, or long datagrams, can overflow without one.
const INTERVAL_IDLE: Duration = Duration::from_mins(5);
/// Minimum time between two warnings.
const QUIET: Duration = Duration::from_mins(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_are_added_up_and_told_once_a_minute() {
        let (mut drops, start) = (Drops::default(), Instant::now());
        let wrapped = u64::from(u32::MAX) + 1;
        #[rustfmt::skip]
        let table = [
            // second  system's counter  count        warning
            (0,        0,                0,           None),
            (1,        5,                5,           Some(5)),
            (60,       7,                7,           None),
            (61,       8,                8,           Some(3)),
            (200,      8,                8,           None),
            (201,      u32::MAX,         wrapped - 1, Some(wrapped - 9)),
            (202,      1,                wrapped + 1, None),
        ];
        for (second, total, count, warning) in table {
            assert_eq!((drops.note(start + Duration::from_secs(second), total), drops.count), (warning, count));
        }
    }

    /// Each datagram for a socket that nobody reads is either in its buffer or counted.
    #[cfg(target_os = "linux")]
    #[test]
    fn the_system_counts_for_each_socket() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            // Some hosts have no IPv6.
            let Ok(full) = crate::runtime::sockets::bind_udp(address.parse().unwrap()) else { continue };
            socket2::SockRef::from(&full).set_recv_buffer_size(4096).unwrap();
            let sender = std::net::UdpSocket::bind(address).unwrap();
            let [to, from] = [&full, &sender].map(|socket| socket.local_addr().unwrap());
            (0..100).for_each(|_| _ = sender.send_to(&[0; 1000], to).unwrap());
            // The table may skip a line while other sockets are being closed.
            let drops = |at| (0..10).find_map(|_| find_drops(open_table(at)?, at)).unwrap();
            let kept = core::iter::from_fn(|| full.recv(&mut [0; 1000]).ok()).count() as u32;
            assert!(kept < 100);
            assert_eq!((drops(to), drops(from)), (100 - kept, 0), "{address}");
        }
    }
}
