//! Binds a datagram socket and a listening socket to the same port, and chooses the address to advertise to other
//! members.

use core::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::io;

use swim_core::Transport;

use crate::runtime::Runtime;

/// The sockets of a node, and the address to which they are bound.
pub(crate) struct Bound<R: Runtime> {
    /// `None` with [`Transport::Tcp`].
    pub(crate) udp: Option<R::Udp>,
    pub(crate) tcp: R::Listener,
    pub(crate) address: SocketAddr,
}

#[derive(Debug)]
pub(crate) struct BindError {
    pub(crate) transport: &'static str,
    pub(crate) address: SocketAddr,
    pub(crate) source: io::Error,
}

/// Binds the sockets that the `transport` needs to `address`. If its port is 0, chooses a port that is free for all.
pub(crate) async fn bind<R: Runtime>(
    runtime: &R,
    address: SocketAddr,
    transport: Transport,
) -> Result<Bound<R>, BindError> {
    let attempts = if address.port() == 0 { FREE_PORT_ATTEMPTS } else { 1 };
    let mut attempt = 1;
    loop {
        let error = |transport, address| move |source: io::Error| BindError { transport, address, source };
        let (tcp, bound) = runtime.listen(address).await.map_err(error("TCP", address))?;
        if transport == Transport::Tcp {
            return Ok(Bound { udp: None, tcp, address: bound });
        }
        match runtime.bind_udp(bound).await {
            Ok((udp, _)) => return Ok(Bound { udp: Some(udp), tcp, address: bound }),
            // Windows denies access to ports that it has reserved, and reserves different ones for TCP and UDP.
            Err(source)
                if matches!(source.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied)
                    && attempt < attempts =>
            {
                attempt += 1
            }
            Err(source) => return Err(error("UDP", bound)(source)),
        }
    }
}

/// If nobody could reach a member on `0.0.0.0`, returns `[::]`, which has both families: the member advertises an IPv6
/// address, or its `host` has no other.
pub(crate) fn widened(
    bind: SocketAddr,
    advertise: Option<SocketAddr>,
    host: impl FnOnce() -> Vec<IpAddr>,
) -> Option<SocketAddr> {
    let both = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
    let needs_ipv6 = || match advertise {
        Some(address) => address.ip().to_canonical().is_ipv6(),
        None => {
            let host = host();
            own_address(bind.ip(), host.clone()).is_none() && own_address(both, host).is_some()
        }
    };
    (bind.is_ipv4() && bind.ip().is_unspecified() && needs_ipv6()).then(|| SocketAddr::new(both, bind.port()))
}

/// The addresses at which this member itself can be reached.
#[derive(Debug)]
pub(crate) struct OwnAddresses {
    bound: SocketAddr,
    advertised: SocketAddr,
    /// All addresses of this host if the sockets are bound to an unspecified one, such as 0.0.0.0. Otherwise empty.
    host: Vec<IpAddr>,
}

impl OwnAddresses {
    /// `host` returns the addresses of this host.
    pub(crate) fn new(bound: SocketAddr, advertised: SocketAddr, host: impl FnOnce() -> Vec<IpAddr>) -> Self {
        Self { bound, advertised, host: if bound.ip().is_unspecified() { host() } else { Vec::new() } }
    }

    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        let Self { bound, advertised, host } = self;
        let ip = address.ip();
        let is_of_host = || ip.is_unspecified() || ip.is_loopback() || host.contains(&ip);
        let gets = || bound.ip().is_unspecified() && (ip.is_ipv4() || bound.is_ipv6()) && is_of_host();
        address == *advertised || address == *bound || (address.port() == bound.port() && gets())
    }
}

/// Returns the address to advertise to other members. If `wanted` is given, this is `wanted`, with the bound port in
/// place of port 0. Otherwise, it is the bound address. If the bound address is unspecified, such as 0.0.0.0, one of
/// this host's addresses takes its place, chosen from those that `host` returns.
pub(crate) fn advertise(
    wanted: Option<SocketAddr>,
    bound: SocketAddr,
    host: impl FnOnce() -> Vec<IpAddr>,
) -> Option<SocketAddr> {
    let mut address = wanted.unwrap_or(bound);
    if address.port() == 0 {
        address.set_port(bound.port());
    }
    if wanted.is_none() && bound.ip().is_unspecified() {
        address.set_ip(own_address(bound.ip(), host())?);
    }
    Some(address)
}

/// Chooses the address to advertise for sockets that are bound to `unspecified`, which is `0.0.0.0` or `[::]`. `host`
/// contains the addresses of this host. Prefers private addresses to public ones, and then IPv4 addresses to IPv6
/// addresses. Of several equally good addresses, takes the first one.
pub(crate) fn own_address(unspecified: IpAddr, mut host: Vec<IpAddr>) -> Option<IpAddr> {
    host.retain(|ip| is_reachable(*ip) && (ip.is_ipv4() || unspecified.is_ipv6()));
    host.into_iter().min_by_key(|ip| (!is_private(*ip), ip.is_ipv6()))
}

/// Whether the address is private: RFC 1918 and RFC 6598 (carrier-grade NAT) for IPv4, RFC 4193 for IPv6.
fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || (ip.octets()[0] == 100 && ip.octets()[1] & 0xc0 == 64),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

/// Whether other hosts can reach the address. This is false for an address that is valid only on this host or on one
/// link. Such an address must not be advertised, even if the host has just started and has no other address yet.
fn is_reachable(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !(ip.is_unspecified() || ip.is_loopback() || ip.is_link_local() || ip.is_multicast()),
        IpAddr::V6(ip) => !(ip.is_unspecified() || ip.is_loopback() || ip.is_unicast_link_local() || ip.is_multicast()),
    }
}

/// The destination in the form that a socket bound to `bound` needs. An IPv6 socket reaches an IPv4 host at its
/// IPv4-mapped address, such as `::ffff:10.0.0.1`.
pub(crate) fn for_socket(to: SocketAddr, bound: SocketAddr) -> SocketAddr {
    match to.ip() {
        IpAddr::V4(ip) if bound.is_ipv6() => SocketAddr::new(ip.to_ipv6_mapped().into(), to.port()),
        IpAddr::V4(_) | IpAddr::V6(_) => to,
    }
}

/// The reverse of [`for_socket`]: converts an IPv4-mapped address to the IPv4 address, so that a host does not appear
/// under two addresses.
pub(crate) fn from_socket(from: SocketAddr) -> SocketAddr {
    match from.ip() {
        IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some() => SocketAddr::new(ip.to_canonical(), from.port()),
        IpAddr::V4(_) | IpAddr::V6(_) => from,
    }
}

/// Maximum number of attempts to find a TCP port that is also free for UDP (memberlist: 10).
const FREE_PORT_ATTEMPTS: u32 = 16;

#[cfg(test)]
mod tests {
    use futures_lite::future::block_on;

    use super::*;

    #[test]
    fn ipv6_is_added_only_if_ipv4_reaches_nobody() {
        #[rustfmt::skip]
        let table = [
            ("0.0.0.0:7",  "",            "127.0.0.1 fd00::1", true),
            ("0.0.0.0:7",  "[fd00::1]:7", "10.0.0.1",          true),
            ("0.0.0.0:7",  "",            "192.0.2.1 fd00::1", false),
            ("0.0.0.0:7",  "10.0.0.1:7",  "fd00::1",           false),
            ("0.0.0.0:7",  "",            "::1 fe80::1",       false),
            ("10.0.0.1:7", "[fd00::1]:7", "fd00::1",           false),
        ];
        for row @ (bind, advertise, host, is_widened) in table {
            let host = || host.split(' ').map(|ip| ip.parse().unwrap()).collect();
            let expected = is_widened.then(|| "[::]:7".parse().unwrap());
            assert_eq!(widened(bind.parse().unwrap(), advertise.parse().ok(), host), expected, "{row:?}");
        }
    }
    use crate::runtime::sockets::host_addresses;
    use crate::testing::Scripted;

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    fn bind_here(to: &str) -> Result<Bound<Scripted>, BindError> {
        block_on(bind(&Scripted::default(), address(to), Transport::Udp))
    }

    #[test]
    fn one_port_for_both() {
        let bound = bind_here("127.0.0.1:0").unwrap();
        assert_ne!(bound.address.port(), 0);
        assert_eq!(bound.udp.unwrap().socket.unwrap().local_addr().unwrap(), bound.address);
        assert_eq!(bound.tcp.socket.unwrap().local_addr().unwrap(), bound.address);
    }

    #[test]
    fn a_taken_port_is_named() {
        let first = bind_here("127.0.0.1:0").unwrap();
        let taken = first.address.to_string();
        let error = bind_here(&taken).err().unwrap();
        assert_eq!((error.transport, error.address), ("TCP", first.address));

        let Bound { udp, tcp, .. } = first;
        drop(tcp);
        let error = bind_here(&taken).err().unwrap();
        assert_eq!((error.transport, error.address), ("UDP", first.address));
        drop(udp);
        assert!(bind_here(&taken).is_ok());
    }

    #[test]
    fn what_is_advertised() {
        let bound = address("10.1.2.3:7946");
        assert_eq!(advertise(None, bound, Vec::new).unwrap(), bound);
        assert_eq!(advertise(Some(address("192.0.2.9:1")), bound, Vec::new).unwrap(), address("192.0.2.9:1"));
        assert_eq!(advertise(Some(address("192.0.2.9:0")), bound, Vec::new).unwrap(), address("192.0.2.9:7946"));
        if let Some(found) = advertise(None, address("0.0.0.0:7946"), host_addresses) {
            assert!(is_reachable(found.ip()) && found.is_ipv4() && found.port() == 7946, "{found}");
        }
    }

    #[test]
    fn the_best_address_of_a_host() {
        type Row<'a> = (&'a str, &'a [&'a str], Option<&'a str>);
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        #[rustfmt::skip]
        let table: [Row<'_>; 10] = [
            // bound     addresses                                found
            ("0.0.0.0", &["10.0.0.1", "192.168.0.1", "10.0.0.1"], Some("10.0.0.1")),
            ("0.0.0.0", &["8.8.8.8", "8.8.8.8", "192.168.0.1"],   Some("192.168.0.1")),
            ("0.0.0.0", &["8.8.4.4", "8.8.8.8", "8.8.4.4"],       Some("8.8.4.4")),
            ("0.0.0.0", &["127.0.0.1", "169.254.1.1", "8.8.8.8"], Some("8.8.8.8")),
            ("0.0.0.0", &["169.254.1.1", "2001:db8::1"],          None),
            ("::",      &["fe80::1", "2001:db8::1"],              Some("2001:db8::1")),
            ("::",      &["2001:db8::1", "8.8.8.8"],              Some("8.8.8.8")),
            ("::",      &["8.8.8.8", "fd00::1"],                  Some("fd00::1")),
            ("0.0.0.0", &["127.0.0.1"],                           None),
            ("0.0.0.0", &[],                                      None),
        ];
        for (bound, host, expected) in table {
            assert_eq!(
                own_address(ip(bound), host.iter().copied().map(ip).collect()),
                expected.map(ip),
                "{bound} {host:?}"
            );
        }
    }

    #[test]
    fn addresses_of_the_member_itself() {
        #[rustfmt::skip]
        let table = [
            // bound        to               own?
            ("0.0.0.0:7",   "127.0.0.9:7",   true),
            ("0.0.0.0:7",   "127.0.0.9:8",   false),
            ("0.0.0.0:7",   "10.9.9.9:8",    true), // advertised
            ("0.0.0.0:7",   "192.0.2.1:7",   false), // for documentation: no host has it
            ("0.0.0.0:7",   "[::1]:7",       false),
            ("[::]:7",      "[::1]:7",       true),
            ("[::]:7",      "127.0.0.1:7",   true),
            ("127.0.0.1:7", "127.0.0.1:7",   true),
            ("127.0.0.1:7", "127.0.0.2:7",   false),
        ];
        for (bound, to, expected) in table {
            let own = OwnAddresses::new(address(bound), address("10.9.9.9:8"), host_addresses);
            assert_eq!(own.contains(address(to)), expected, "{bound} {to}");
        }
    }

    #[test]
    fn private_addresses() {
        for yes in ["10.0.0.1", "172.31.255.1", "192.168.1.1", "100.64.0.1", "100.127.0.1", "fd00::1"] {
            assert!(is_private(yes.parse().unwrap()), "{yes}");
        }
        for no in ["127.0.0.1", "172.32.0.1", "100.128.0.1", "8.8.8.8", "169.254.1.1", "::1", "fe80::1"] {
            assert!(!is_private(no.parse().unwrap()), "{no}");
        }
    }

    #[test]
    fn one_host_has_one_address() {
        let (v4, v6, any) = (address("192.0.2.1:5"), address("[2001:db8::1]:5"), address("[::]:7"));
        assert_eq!(for_socket(v4, any), address("[::ffff:192.0.2.1]:5"));
        assert_eq!(from_socket(for_socket(v4, any)), v4);
        assert_eq!(for_socket(v6, any), v6);
        assert_eq!(from_socket(v6), v6);
        assert_eq!(for_socket(v4, v4), v4);
    }
}
