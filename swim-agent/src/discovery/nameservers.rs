//! Which nameservers to query, with which options, and which search domains to try. The nameservers are those given
//! with `-dns-server`. Without this flag, everything follows the rules of `resolv.conf(5)`.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use core::time::Duration;
use std::env;
use std::net::ToSocketAddrs;

use crate::platform;

/// The nameservers to query, and how to complete names that are not fully qualified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Nameservers {
    pub(crate) servers: Vec<SocketAddr>,
    /// The search domains, which are appended to names.
    pub(super) search: Vec<String>,
    /// The setting `ndots`. Names with fewer dots than this are first tried in the search domains, and then as they
    /// are.
    pub(super) dots: usize,
    /// Whether to use only TCP (`use-vc`).
    pub(super) only_tcp: bool,
    /// Time limit for one reply, over UDP or TCP.
    pub(crate) patience: Duration,
    /// How many times each nameserver is tried.
    pub(crate) attempts: usize,
}

impl Default for Nameservers {
    fn default() -> Self {
        let servers = Vec::new();
        let search = Vec::new();
        Self { servers, search, dots: 1, only_tcp: false, patience: PATIENCE, attempts: ATTEMPTS }
    }
}

impl Nameservers {
    /// Uses the nameservers in `servers`, in this order, and no search domains. The configuration allows at most
    /// [`SERVERS_MAX`] nameservers.
    pub(crate) fn given(servers: &[SocketAddr]) -> Self {
        Self { servers: servers.to_vec(), ..Self::default() }
    }

    /// Uses the system's nameservers and search domains. Reads them for every lookup, because they may change.
    pub(crate) fn of_system() -> Self {
        // Without a nameserver in the text, `configured` uses 127.0.0.1.
        let text = platform::resolver_configuration();
        let host = gethostname::gethostname().to_string_lossy().into_owned();
        let variable = |name| env::var(name).ok();
        Self::configured(&text, &host, variable("LOCALDOMAIN").as_deref(), variable("RES_OPTIONS").as_deref())
    }

    /// Reads the text of `resolv.conf`. `host` is the name of this host, whose domain is the default search domain.
    /// `domains` and `options` come from the environment: `domains` replaces the search domains of the file, and each
    /// option in `options` overrides only the same option of the file. Like other resolvers, skips what it cannot read.
    pub(crate) fn configured(text: &[u8], host: &str, domains: Option<&str>, options: Option<&str>) -> Self {
        let mut this = Self::default();
        this.search.extend(host.split_once('.').map(|(_, domain)| domain.to_owned()));
        for line in text.split(|byte| *byte == b'\n') {
            let line = String::from_utf8_lossy(line);
            let mut words = line.split_whitespace().take_while(|word| !word.starts_with(['#', ';']));
            match words.next() {
                Some("nameserver") => this.servers.extend(words.next().and_then(|word| with_zone(word, PORT))),
                Some("domain") => this.search = words.take(1).map(str::to_owned).collect(),
                Some("search") => this.search = words.map(str::to_owned).collect(),
                Some("options") => words.for_each(|word| this.set(word)),
                _ => {}
            }
        }
        if let Some(domains) = domains {
            this.search = domains.split_whitespace().map(str::to_owned).collect();
        }
        options.unwrap_or_default().split_whitespace().for_each(|word| this.set(word));
        if this.servers.is_empty() {
            this.servers.push(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PORT));
        }
        this.servers.truncate(SERVERS_MAX);
        this
    }

    /// Applies one option. The limits are those of glibc. `rotate` is ignored, because it would only spread the load.
    fn set(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        match (name, value.parse::<u64>()) {
            ("use-vc", _) => self.only_tcp = true,
            ("ndots", Ok(count)) => self.dots = count.min(15) as usize,
            ("timeout", Ok(seconds)) => self.patience = Duration::from_secs(seconds.clamp(1, 30)),
            ("attempts", Ok(count)) => self.attempts = count.clamp(1, 5) as usize,
            _ => {}
        }
    }

    /// The full names that `name` may stand for, in the order in which they are tried.
    pub(crate) fn candidates(&self, name: &str) -> Vec<String> {
        if let Some(full) = name.strip_suffix('.') {
            return vec![full.to_owned()];
        }
        // The search domain `.` is the root domain. Leave it out, because it adds nothing to `name`, which is tried
        // anyway.
        let domains = self.search.iter().map(|domain| domain.trim_matches('.')).filter(|domain| !domain.is_empty());
        let mut names: Vec<_> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let full_at = if name.matches('.').count() < self.dots { names.len() } else { 0 };
        names.insert(full_at, name.to_owned());
        names
    }
}

/// Parses an IP address, and adds `port`. An IPv6 address can have a zone, as in `fe80::1%eth0`: a link-local address
/// means nothing without the interface.
pub(super) fn with_zone(text: &str, port: u16) -> Option<SocketAddr> {
    let (ip, zone) = text.split_once('%').map_or((text, None), |(ip, zone)| (ip, Some(zone)));
    if zone.is_none() {
        return ip.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, port));
    }
    ip.parse::<Ipv6Addr>().ok()?;
    // Let the system's resolver read the zone, because it knows the interfaces. It sends no DNS query for an IP
    // address.
    (text, port).to_socket_addrs().ok()?.next()
}

pub(crate) const PORT: u16 = 53;
/// Maximum number of nameservers that are queried, as in resolv.conf(5).
pub(crate) const SERVERS_MAX: usize = 3;
/// Time limit for one reply. It is shorter than that of resolv.conf(5), because the agent retries joins anyway.
const PATIENCE: Duration = Duration::from_secs(2);
const ATTEMPTS: usize = 2;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Nameservers {
        Nameservers::configured(text.as_bytes(), "host", None, None)
    }

    #[test]
    fn the_systems_nameservers() {
        let found = read(
            "# c\nnameserver 10.0.0.1 # first\r\nnameserver fe80::1%nope0\nbogus\n  nameserver\t::1\n\
             options ndots:5 edns0 rotate\nsearch a.example b.example\nnameserver 10.0.0.2\nnameserver 10.0.0.3\n",
        );
        let expected = ["10.0.0.1:53", "[::1]:53", "10.0.0.2:53"].map(|server| server.parse().unwrap());
        assert_eq!(found.servers, expected);
        assert_eq!(found.candidates("x"), ["x.a.example", "x.b.example", "x"]);
        assert_eq!(found.dots, 5);
        assert_eq!(read("").servers, ["127.0.0.1:53".parse().unwrap()]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_nameserver_on_an_interface() {
        let lo = std::fs::read_to_string("/sys/class/net/lo/ifindex").unwrap();
        let expected = format!("[fe80::1%{}]:53", lo.trim()).parse().unwrap();
        for text in ["fe80::1%lo", &format!("fe80::1%{}", lo.trim())] {
            assert_eq!(read(&format!("nameserver {text}")).servers, [expected], "{text}");
        }
        for bad in ["10.0.0.1%lo", "fe80::1%", "fe80::1%nope0", "host%lo", "example.org"] {
            assert_eq!(with_zone(bad, PORT), None, "{bad}");
        }
    }

    #[test]
    fn where_names_are_searched() {
        let many: Vec<_> = (0..50).map(|n| format!("d{n}.example")).collect();
        let all = many.join(" ");
        #[rustfmt::skip]
        let table: [(&str, &str, Option<&str>, &[&str]); 8] = [
            // resolv.conf               host            LOCALDOMAIN   searched
            ("",                         "a",            None,         &[]),
            ("",                         "a.b.example",  None,         &["b.example"]),
            ("domain c.example",         "a.b.example",  None,         &["c.example"]),
            ("search c. d",              "a.b.example",  None,         &["c", "d"]),
            ("search c\ndomain d",       "a",            None,         &["d"]),
            ("search c d",               "a",            Some("e f"),  &["e", "f"]),
            ("search .",                 "a.b.example",  None,         &[]),
            ("search c d",               "a",            Some(""),     &[]),
        ];
        for (text, host, domains, searched) in table {
            let found = Nameservers::configured(text.as_bytes(), host, domains, None).candidates("x");
            let mut expected: Vec<_> = searched.iter().map(|domain| format!("x.{domain}")).collect();
            expected.push("x".to_owned());
            assert_eq!(found, expected, "{text}, {host}, {domains:?}");
        }
        // There is no limit on the number of search domains.
        assert_eq!(read(&format!("search {all}")).candidates("x").len(), many.len() + 1);
    }

    #[test]
    fn options_that_count() {
        let options = |text: &str, variable| {
            let found = Nameservers::configured(text.as_bytes(), "", None, variable);
            (found.only_tcp, found.patience.as_secs(), found.attempts, found.dots)
        };
        #[rustfmt::skip]
        let table = [
            ("",                                              None,                    (false, 2, 2, 1)),
            ("options use-vc timeout:5\noptions attempts:1",  None,                    (true, 5, 1, 1)),
            ("options timeout:0 attempts:0 ndots:0",          None,                    (false, 1, 1, 0)),
            ("options timeout:99 attempts:99 ndots:99",       None,                    (false, 30, 5, 15)),
            ("options timeout:x timeout ndots:-1 timeout:7",  None,                    (false, 7, 2, 1)),
            ("options timeout:5 ndots:3",                     Some("use-vc ndots:2"),  (true, 5, 2, 2)),
        ];
        for (text, variable, expected) in table {
            assert_eq!(options(text, variable), expected, "{text}, {variable:?}");
        }
    }

    #[test]
    fn what_a_name_can_mean() {
        let search = vec!["a".to_owned(), "b".to_owned()];
        #[rustfmt::skip]
        let table: [(&str, usize, &[&str]); 4] = [
            // name        dots  tried
            ("_x._tcp.c.", 5,    &["_x._tcp.c"]),
            ("_x._tcp.c",  1,    &["_x._tcp.c", "_x._tcp.c.a", "_x._tcp.c.b"]),
            ("_x._tcp.c",  5,    &["_x._tcp.c.a", "_x._tcp.c.b", "_x._tcp.c"]),
            ("_x",         1,    &["_x.a", "_x.b", "_x"]),
        ];
        for (name, dots, tried) in table {
            let servers = Nameservers { search: search.clone(), dots, ..Nameservers::default() };
            assert_eq!(servers.candidates(name), tried, "{name}, {dots}");
        }
    }
}
