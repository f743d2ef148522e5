//! Replaces service names in a list of seeds (the members to join) with addresses. For example,
//! `_serf._tcp.example.org` stands for the current targets of its SRV records.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::sync::Arc;

use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::discovery::dns::{self, Service};
use crate::discovery::nameservers::{self, Nameservers, with_zone};
use crate::printable::printable;

/// Resolves service names to addresses of members.
#[derive(Clone, Debug, Default)]
pub(crate) struct Services {
    /// The configured nameservers. If there are none, the system's nameservers are used.
    nameservers: Vec<SocketAddr>,
}

/// The seeds of a join after service names have been replaced with addresses.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Expanded {
    pub(crate) seeds: Vec<String>,
    /// One error line for each name that could not be resolved.
    pub(crate) failed: Vec<String>,
    /// Whether this member itself was among the targets. Its addresses are not in `seeds`.
    pub(crate) met_itself: bool,
    /// The other targets of the names that have this member among theirs.
    pub(crate) sharing_our_name: Vec<SocketAddr>,
    /// Each name that could be resolved, with all its addresses as one seed, those of this member included.
    pub(crate) targets: Vec<(String, String)>,
}

fn as_one_seed(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")
}

impl Services {
    pub(crate) fn new(nameservers: Vec<SocketAddr>) -> Self {
        Self { nameservers }
    }

    /// Replaces each service name with the addresses of its targets. `bound` is the address at which this member
    /// listens. `drop_own` removes the addresses of this member itself, because a join that reached only this member
    /// would count as a success.
    pub(crate) async fn expand(
        &self,
        seeds: &[String],
        bound: IpAddr,
        drop_own: impl Fn(&mut Vec<SocketAddr>),
    ) -> Expanded {
        let mut lookups = JoinSet::new();
        for (index, seed) in seeds.iter().enumerate().filter(|(_, seed)| is_service(seed)).take(NAMES_MAX) {
            let this = self.clone();
            let seed = seed.clone();
            lookups.spawn(async move { (index, this.targets(&seed, bound).await) });
        }

        let mut found = Vec::new();
        while let Some(Ok(one)) = lookups.join_next().await {
            found.push(one);
        }

        let mut expanded = Expanded::default();
        for (index, seed) in seeds.iter().enumerate() {
            if !is_service(seed) {
                expanded.seeds.push(seed.clone());
                continue;
            }
            let targets = match found.iter().position(|(of, _)| *of == index) {
                Some(place) => found.swap_remove(place).1,
                None => Err(format!(": more than {NAMES_MAX} names of services at once")),
            };
            let others = targets.map(|mut targets| {
                let count = targets.len();
                expanded.targets.push((seed.clone(), as_one_seed(&targets)));
                drop_own(&mut targets);
                if targets.len() < count {
                    expanded.met_itself = true;
                    expanded.sharing_our_name.extend(&targets);
                }
                targets
            });
            match others {
                Ok::<Vec<SocketAddr>, _>(others) if others.is_empty() => {
                    expanded.failed.push(line(seed, ONLY_ITSELF));
                }
                // Put all addresses into one seed, separated by commas. A join tries a few addresses of a seed at a
                // time, and stops when at least one is reached, which is enough.
                Ok(others) => expanded.seeds.push(as_one_seed(&others)),
                Err(why) => expanded.failed.push(line(seed, &why)),
            }
        }
        expanded
    }

    /// The addresses of the targets of `name`, in order of priority. Returns at least one, or an error. The error text
    /// is printed after "lookup NAME".
    async fn targets(&self, name: &str, bound: IpAddr) -> Result<Vec<SocketAddr>, String> {
        let deadline = Instant::now() + LIMIT;
        let late = || format!(": no answer within {LIMIT:?}");
        let nameservers = match &*self.nameservers {
            [] => Nameservers::of_system(),
            given => Nameservers::given(given),
        };
        let services = timeout_at(deadline, nameservers.services(name)).await.map_err(|_| late())?;
        let services = services.map_err(|error| error.to_string())?;

        // Look up the targets concurrently. Leave out those whose lookup takes too long.
        let look_up = Arc::new(Targets { nameservers, are_given: !self.nameservers.is_empty(), bound });
        let mut addresses: Vec<Vec<IpAddr>> = vec![Vec::new(); services.len()];
        let mut waiting = services.iter().enumerate();
        let mut lookups = JoinSet::new();
        let mut failure = None;
        loop {
            while lookups.len() < LOOKUPS_MAX
                && let Some((index, service)) = waiting.next()
            {
                let look_up = Arc::clone(&look_up);
                let service = service.clone();
                lookups.spawn(async move { (index, look_up.addresses(&service).await) });
            }
            match timeout_at(deadline, lookups.join_next()).await {
                Ok(Some(Ok((index, Ok(found))))) => addresses[index] = found,
                Ok(Some(Ok((_, Err(why))))) => failure = Some(why),
                Ok(Some(Err(_))) => {}
                Ok(None) => break,
                Err(_) => {
                    failure = Some(late());
                    break;
                }
            }
        }
        let found: Vec<_> = services
            .iter()
            .zip(addresses)
            .flat_map(|(service, ips)| ips.into_iter().map(|ip| SocketAddr::new(ip, service.port)))
            .collect();
        if found.is_empty() { Err(failure.unwrap_or_default()) } else { Ok(found) }
    }
}

/// Looks up the addresses of targets.
struct Targets {
    nameservers: Nameservers,
    /// Whether these nameservers were given with `-dns-server`.
    are_given: bool,
    /// The address at which this member listens.
    bound: IpAddr,
}

impl Targets {
    async fn addresses(&self, service: &Service) -> Result<Vec<IpAddr>, String> {
        let Service { target, port, addresses, .. } = service;
        if target.is_empty() || *port == 0 {
            return Err(": the service is said not to exist".to_owned());
        }
        if self.is_enough(addresses) {
            return Ok(addresses.clone());
        }
        match self.ask(target, *port).await {
            Ok(mut found) => {
                found.extend(addresses.iter().filter(|ip| !found.contains(ip)).copied().collect::<Vec<_>>());
                Ok(found)
            }
            Err(_) if !addresses.is_empty() => Ok(addresses.clone()),
            Err(why) => Err(format!(": lookup {target}{why}")),
        }
    }

    /// Whether `addresses` has an address of every family that this member can use.
    fn is_enough(&self, addresses: &[IpAddr]) -> bool {
        let v4 = addresses.iter().any(IpAddr::is_ipv4);
        let v6 = addresses.iter().any(IpAddr::is_ipv6);
        match self.bound {
            IpAddr::V4(_) => v4,
            IpAddr::V6(ip) => v6 && (v4 || !ip.is_unspecified()),
        }
    }

    async fn ask(&self, target: &str, port: u16) -> Result<Vec<IpAddr>, String> {
        if let Ok(ip) = target.parse() {
            // The target of an SRV record should be a name. Accept an IP address as well, because its meaning is clear.
            return Ok(vec![ip]);
        }
        if self.are_given {
            // The configured nameservers know the targets of their own records. The system's nameservers may not know
            // such names, for example `web.node.consul`.
            return self.nameservers.addresses(target).await.map_err(|error| error.to_string());
        }
        // The trailing dot keeps the system from trying search domains.
        let found = lookup_host((format!("{target}."), port)).await.map_err(|_| ": no such host".to_owned())?;
        let mut ips: Vec<_> = found.map(|address| address.ip().to_canonical()).take(dns::ADDRESSES_MAX).collect();
        ips.dedup();
        Ok(ips)
    }
}

/// Whether a seed is the name of a service. Such a name begins with an underscore, which host names do not, and has no
/// port.
pub(crate) fn is_service(seed: &str) -> bool {
    seed.starts_with('_') && seed.contains('.') && !seed.contains([':', '/'])
}

/// Parses the configured nameservers.
pub(crate) fn nameservers(texts: &[String]) -> Result<Vec<SocketAddr>, String> {
    if let Some(beyond) = texts.get(nameservers::SERVERS_MAX) {
        return Err(format!("'{beyond}' is one too many: no more than {} are asked", nameservers::SERVERS_MAX));
    }
    let parse = |text: &String| nameserver(text).ok_or(format!("'{text}' is no IP address, with or without a port"));
    texts.iter().map(parse).collect()
}

/// Parses an IP address with or without a port. Accepts no host names, because resolving one would already need a
/// nameserver.
fn nameserver(text: &str) -> Option<SocketAddr> {
    let port = |text: &str| text.parse().ok().filter(|port| *port != 0);
    if let Some((ip, after)) = text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        let port = if after.is_empty() { nameservers::PORT } else { port(after.strip_prefix(':')?)? };
        return with_zone(ip, port);
    }
    match text.split_once(':') {
        Some((ip, after)) if !after.contains(':') => with_zone(ip, port(after)?),
        _ => with_zone(text, nameservers::PORT),
    }
}

fn line(seed: &str, why: &str) -> String {
    let seed = printable(seed);
    format!("Failed to resolve {seed}: lookup {seed}{why}")
}

/// Maximum number of service names resolved for one join.
const NAMES_MAX: usize = 16;
/// Time limit for resolving one service name and all its targets.
const LIMIT: Duration = Duration::from_secs(15);
/// Maximum number of targets of one service that are looked up at once.
const LOOKUPS_MAX: usize = 16;

/// How the error of a service's name ends if this member is its only target.
pub(crate) const ONLY_ITSELF: &str = ": nobody but this member";

#[cfg(test)]
mod tests {
    use core::net::Ipv4Addr;

    use super::*;

    const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    /// Up to [`NAMES_MAX`] service names are looked up in one join, and a further name is refused. No nameserver
    /// answers in this test, so all lookups fail.
    #[tokio::test(start_paused = true)]
    async fn names_are_bounded() {
        let services = Services::new(vec!["127.0.0.1:1".parse().unwrap()]);
        for (count, refused) in [(NAMES_MAX, 0), (NAMES_MAX + 1, 1)] {
            let expanded = services.expand(&vec!["_a._tcp.example".to_owned(); count], LOCALHOST, |_| {}).await;
            let too_many = expanded.failed.iter().filter(|line| line.contains("more than 16 names"));
            assert_eq!((expanded.failed.len(), too_many.count()), (count, refused));
        }
    }

    #[test]
    fn ways_to_write_a_nameserver() {
        #[rustfmt::skip]
        let table = [
            ("10.0.0.1",        Some("10.0.0.1:53")),
            ("10.0.0.1:8600",   Some("10.0.0.1:8600")),
            ("::1",             Some("[::1]:53")),
            ("[::1]",           Some("[::1]:53")),
            ("[::1]:8600",      Some("[::1]:8600")),
            ("fe80::1%1",       Some("[fe80::1%1]:53")),
            ("[fe80::1%1]:54",  Some("[fe80::1%1]:54")),
            ("10.0.0.1:0",      None),
            ("10.0.0.1:",       None),
            ("[::1]x",          None),
            ("[::1",            None),
            ("ns.example",      None),
            ("",                None),
        ];
        for (text, expected) in table {
            assert_eq!(nameserver(text), expected.map(|address| address.parse().unwrap()), "{text}");
        }
    }

    /// If the reply with the SRV records already contains addresses of the target, they are enough only if they cover
    /// each address family that this member can use. Otherwise, the target is looked up as well.
    #[test]
    fn addresses_that_are_enough() {
        let (v4, v6) = (LOCALHOST, "::1".parse().unwrap());
        #[rustfmt::skip]
        let table: [(&str, &[IpAddr], bool); 9] = [
            // bound     known       enough
            ("0.0.0.0",  &[],        false),
            ("0.0.0.0",  &[v4],      true),
            ("0.0.0.0",  &[v6],      false),
            ("fd00::1",  &[v4],      false),
            ("fd00::1",  &[v6],      true),
            ("::",       &[],        false),
            ("::",       &[v4],      false),
            ("::",       &[v6],      false),
            ("::",       &[v4, v6],  true),
        ];
        for (bound, known, enough) in table {
            let targets =
                Targets { nameservers: Nameservers::default(), are_given: true, bound: bound.parse().unwrap() };
            assert_eq!(targets.is_enough(known), enough, "{bound}, {known:?}");
        }
    }
}
