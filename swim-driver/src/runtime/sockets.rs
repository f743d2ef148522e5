//! The sockets and addresses of the operating system, which a runtime uses unless it has its own.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::io;
use std::net::{TcpListener, UdpSocket};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tracing::debug;

/// A non-blocking listening socket.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // Without `SO_REUSEADDR`, a restarted node could not bind the port while connections of its previous run are in the
    // state TIME_WAIT. On Windows, the option has another meaning: it would let a second program take over the port.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    accept_both_families(&socket, address)?;
    socket.bind(&address.into())?;
    retransmit_soon(&socket);
    limit_unsent(&socket);
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Lowers the 200 ms that TCP adds to the round trip before it repeats a segment. Linux allows this since 6.15, and
/// then delays its own acks for less than that. Accepted connections inherit it from their listener.
#[cfg(target_os = "linux")]
pub(super) fn retransmit_soon(socket: &Socket) {
    // Less than two ticks is refused, and a tick has up to 10 ms.
    let _is_supported =
        [8_000, 20_000].iter().any(|micros| nix::sys::socket::setsockopt(socket, option::RtoMin, micros).is_ok());
}

#[cfg(not(target_os = "linux"))]
pub(super) fn retransmit_soon(_: &Socket) {}

/// Makes a write wait while [`UNSENT_MAX`] bytes have not been sent yet. Otherwise the send buffer takes a long message
/// at once, and its stream seems to stall while a slow link carries it. Accepted connections inherit the limit.
#[cfg(target_os = "linux")]
pub(super) fn limit_unsent(socket: &Socket) {
    let _unsupported = socket.set_tcp_notsent_lowat(UNSENT_MAX as u32);
}

#[cfg(not(target_os = "linux"))]
pub(super) fn limit_unsent(_: &Socket) {}

#[cfg(target_os = "linux")]
mod option {
    use nix::{getsockopt_impl, libc, setsockopt_impl, sockopt_impl};

    /// From `linux/tcp.h`.
    const TCP_RTO_MIN_US: libc::c_int = 45;

    sockopt_impl!(RtoMin, Both, libc::IPPROTO_TCP, TCP_RTO_MIN_US, usize);
}

/// A non-blocking datagram socket with large buffers.
pub(crate) fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    accept_both_families(&socket, address)?;
    socket.bind(&address.into())?;
    socket.set_nonblocking(true)?;
    // The receive buffer must have room for a burst of datagrams until the driver reads them.
    let received = ask_buffer(BUFFER, |size| SockRef::from(&socket).set_recv_buffer_size(size));
    // The send buffer must be large, too. Datagrams to an absent host on the local network stay in it for some seconds,
    // while the system asks for the host's hardware address. If they fill the buffer, no other datagram can be sent.
    let sent = ask_buffer(BUFFER, |size| SockRef::from(&socket).set_send_buffer_size(size));
    debug!(target: "swim_driver::bind", received, sent, "udp buffers");
    Ok(socket.into())
}

/// Makes a socket that is bound to `[::]` accept both IPv4 and IPv6, whatever the system's default is.
fn accept_both_families(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    match address.ip() {
        IpAddr::V6(ip) if ip.is_unspecified() => socket.set_only_v6(false),
        IpAddr::V4(_) | IpAddr::V6(_) => Ok(()),
    }
}

/// Asks the system for a socket buffer of `size` bytes. As long as the system refuses, halves the size and asks again,
/// but never for less than `BUFFER_LEAST`. Returns the accepted size, or a size below `BUFFER_LEAST` if the system
/// accepts none. The system may accept a size and then silently use a smaller buffer.
fn ask_buffer(mut size: usize, ask: impl Fn(usize) -> io::Result<()>) -> usize {
    while size >= BUFFER_LEAST && ask(size).is_err() {
        size /= 2;
    }
    size
}

/// The addresses of this host. If it has a default route, the source address of that route comes first. Addresses
/// that will soon be gone come last.
pub(crate) fn host_addresses() -> Vec<IpAddr> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
        debug!(target: "swim_driver::bind", %error, "cannot list the network interfaces");
        Vec::new()
    });
    let mut all = Vec::from_iter(default_route().into_iter().chain(interfaces.iter().map(if_addrs::Interface::ip)));
    if cfg!(target_os = "linux") && all.iter().filter(|ip| ip.is_ipv6() && !ip.is_loopback()).count() > 1 {
        let fleeting = fleeting(&std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default());
        all.sort_by_key(|ip| fleeting.contains(ip));
    }
    all
}

/// The addresses in Linux's `if_inet6` that have the flag `IFA_F_TEMPORARY` or `IFA_F_DEPRECATED`.
fn fleeting(table: &str) -> Vec<IpAddr> {
    let read = |line: &str| {
        let mut fields = line.split_whitespace().map(|field| u128::from_str_radix(field, 16).ok());
        let address = fields.next()??;
        let flags = fields.nth(3)??;
        (flags & (0x01 | 0x20) != 0).then(|| IpAddr::V6(address.into()))
    };
    table.lines().filter_map(read).collect()
}

/// The addresses of bridges for containers, and those of the other interfaces that are down.
pub(crate) fn bridges_and_down() -> (Vec<IpAddr>, Vec<IpAddr>) {
    let mut bridges = Vec::new();
    let mut down = Vec::new();
    for interface in if_addrs::get_if_addrs().into_iter().flatten() {
        if is_bridge_for_guests(&interface.name) {
            bridges.push(interface.ip());
        } else if !interface.is_oper_up() {
            down.push(interface.ip());
        }
    }
    (bridges, down)
}

/// Whether Docker, Podman, CNI, libvirt, LXC or LXD has chosen this name. People call their own bridges `br-lan`, too.
fn is_bridge_for_guests(name: &str) -> bool {
    let is_network_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let stem = name.trim_end_matches(|it: char| it.is_ascii_digit());
    let stems = ["docker", "docker_gwbridge", "podman", "cni", "cni-podman", "virbr", "lxcbr", "lxdbr"];
    stems.contains(&stem) || name.strip_prefix("br-").is_some_and(is_network_id)
}

/// The source address of the default route of IPv4.
pub(crate) fn default_route() -> Option<IpAddr> {
    route_source((DOCUMENTATION_ADDRESS, 9).into())
}

/// The source address of the route to `peer`. Connecting a datagram socket sends nothing, but makes the system choose.
pub(crate) fn route_source(peer: SocketAddr) -> Option<IpAddr> {
    let socket = Socket::new(Domain::for_address(peer), Type::DGRAM, Some(Protocol::UDP)).ok()?;
    socket.connect(&peer.into()).ok()?;
    Some(socket.local_addr().ok()?.as_socket()?.ip())
}

/// How many bytes a connection may take before it can send them.
#[cfg(target_os = "linux")]
const UNSENT_MAX: usize = 16 << 10;
/// Maximum number of TCP connections that wait to be accepted.
const BACKLOG: i32 = 1024;
/// Requested size of each UDP socket buffer, in bytes (memberlist: `net_transport.go`, udpRecvBufSize).
const BUFFER: usize = 2 << 20;
const BUFFER_LEAST: usize = 64 << 10;
/// An address that is reserved for documentation (RFC 5737). No host has it, so packets to it take the default route.
const DOCUMENTATION_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

#[cfg(test)]
mod tests {
    #[cfg(target_os = "linux")]
    #[test]
    fn both_ends_of_a_connection_retransmit_soon_and_buffer_little() {
        use core::assert_matches;

        use crate::runtime::dial::{Dial, Source};

        let listener = super::listen(([127, 0, 0, 1], 0).into()).unwrap();
        listener.set_nonblocking(false).unwrap();
        let dial = Dial { peer: listener.local_addr().unwrap(), segment_len_max: None, source: Source::Any };
        for end in [dial.start().unwrap(), listener.accept().unwrap().0] {
            let micros = nix::sys::socket::getsockopt(&end, super::option::RtoMin);
            assert_matches!(micros, Ok(..=20_000) | Err(nix::Error::ENOPROTOOPT));
            assert_eq!(socket2::SockRef::from(&end).tcp_notsent_lowat().unwrap() as usize, super::UNSENT_MAX);
        }
    }

    #[test]
    fn only_generated_names_are_those_of_bridges_for_guests() {
        for name in ["docker0", "docker_gwbridge", "br-3f2a9c0d17be", "cni-podman1", "virbr12", "lxdbr0"] {
            assert!(super::is_bridge_for_guests(name), "{name}");
        }
        for name in ["br0", "br-mgmt", "br-ex", "br-100", "cnic0", "eth0"] {
            assert!(!super::is_bridge_for_guests(name), "{name}");
        }
    }

    #[test]
    fn temporary_and_deprecated_addresses_are_fleeting() {
        let table = "fd000000000000000000000000000001 02 40 00 80     eth0\n\
                     fd000000000000000000000000000002 02 40 00 01     eth0\n\
                     fd000000000000000000000000000003 02 40 00 a0     eth0\n\
                     damaged\n";
        assert_eq!(format!("{:?}", super::fleeting(table)), "[fd00::2, fd00::3]");
    }
}
