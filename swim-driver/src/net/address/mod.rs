//! Chooses the address that a member advertises (docs/operating.md, "The address"). Nothing here looks at the system:
//! `state/address.rs` gathers the [`Facts`].

#[cfg(test)]
mod tests;

use core::cmp::Reverse;
use core::net::{IpAddr, SocketAddr};

use swim_core::Network;

/// What the settings say about the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Exactly(SocketAddr),
    /// That of this host name.
    Name(String),
    /// One of the host's addresses in this network.
    Within(Network),
    Any,
}

/// What is known about the host at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    /// Its addresses, in the order of [`Runtime::host_addresses`](crate::Runtime::host_addresses).
    pub(crate) host: Vec<IpAddr>,
    /// The source addresses of its default route, and of its routes to the seeds and to some members.
    pub(crate) default_route: Option<IpAddr>,
    pub(crate) routes: Vec<IpAddr>,
    /// For each member with which we have had a connection: the source of the route to it, and our end of the
    /// connection.
    pub(crate) contacts: Vec<IpAddr>,
    /// Whether a peer could not be dialled from our address, but from another one.
    pub(crate) has_fallen_back: bool,
    /// Whether the members have had the time to reach us at our first address, and none has done so.
    pub(crate) is_unreached: bool,
    /// Its addresses on bridges for containers. A dial from there passes through NAT, so its success proves nothing.
    pub(crate) bridges: Vec<IpAddr>,
    /// Whether a move could be neither completed nor undone: on Serf's wire, members take a new address only when the
    /// old one has stopped answering.
    pub(crate) is_binding: bool,
    /// The addresses of the wanted name, if it has just been resolved.
    pub(crate) named: Vec<SocketAddr>,
}

/// Why an address is advertised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Setting,
    Bound,
    Name,
    Network,
    Members,
    Seeds,
    Default,
}

#[derive(Clone, Debug)]
pub(crate) struct Choice {
    pub(crate) wanted: Wanted,
    bound: SocketAddr,
    /// The other members probably refuse the same addresses as we do. Empty if all are allowed.
    allowed: Vec<Network>,
    pub(crate) address: SocketAddr,
    pub(crate) reason: Reason,
    /// What we would have chosen at the start without a look at the routes. Other programs may rely on it.
    default: Option<IpAddr>,
    /// The addresses that have worked with members while we advertised them, oldest first.
    proven: Vec<IpAddr>,
    /// The addresses of the host when it last had ours. A bridge for containers is no substitute for a lost lease.
    passed_over: Vec<IpAddr>,
}

impl Wanted {
    pub(crate) fn of(advertise: Option<SocketAddr>, host: Option<&str>) -> Self {
        match host {
            Some(text) => text.parse().map_or_else(|_| Self::Name(text.to_owned()), Self::Within),
            None => advertise.map_or(Self::Any, Self::Exactly),
        }
    }
}

impl Reason {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Setting => "it is set",
            Self::Bound => "the member listens on it",
            Self::Name => "the advertised name has it",
            Self::Network => "it is in the advertised network",
            Self::Members => "members are reached from it",
            Self::Seeds => "the seeds are reached from it",
            Self::Default => "it is the host's first suitable address",
        }
    }
}

impl Choice {
    /// The first choice, or `None` if no address fits.
    pub(crate) fn new(wanted: Wanted, bound: SocketAddr, allowed: Vec<Network>, facts: &Facts) -> Option<Self> {
        let (proven, passed_over) = (Vec::new(), Vec::new());
        let mut choice =
            Self { wanted, bound, allowed, address: bound, reason: Reason::Bound, default: None, proven, passed_over };
        (choice.address, choice.reason) = match choice.wanted {
            Wanted::Exactly(it) if it.port() == 0 => ((it.ip(), bound.port()).into(), Reason::Setting),
            Wanted::Exactly(it) => (it, Reason::Setting),
            Wanted::Name(_) => (choice.best_named(facts)?, Reason::Name),
            Wanted::Within(_) | Wanted::Any if choice.is_free() => {
                // If no address is allowed, `options/settings.rs` warns.
                let any = Self { allowed: Vec::new(), ..choice.clone() };
                choice.default = [&choice, &any].iter().find_map(|it| it.candidates(facts).first().copied());
                ((choice.default?, bound.port()).into(), choice.fallback())
            }
            Wanted::Within(network) => (Some(bound).filter(|it| network.contains(it.ip()))?, Reason::Network),
            Wanted::Any => (bound, Reason::Bound),
        };
        choice.revise(facts);
        Some(choice)
    }

    /// Whether the settings leave a choice among the addresses of the host.
    pub(crate) const fn is_free(&self) -> bool {
        matches!(self.wanted, Wanted::Within(_) | Wanted::Any) && self.bound.ip().is_unspecified()
    }

    /// The address on which the member depends, if the host has it or has had it. Behind NAT, there may be none.
    pub(crate) fn anchor(&self) -> Option<IpAddr> {
        Some(self.local()).filter(|ip| self.passed_over.contains(ip))
    }

    /// A route that leaves from another address, if none leaves from the one that we have guessed.
    pub(crate) fn doubt(&self, facts: &Facts) -> Option<IpAddr> {
        let is_guess = self.reason == Reason::Default && self.proven.is_empty();
        facts
            .routes
            .iter()
            .copied()
            .find(|ip| is_guess && is_reachable(*ip) && (facts.has_fallen_back || !is_private(*ip)))
    }

    pub(crate) fn revise(&mut self, facts: &Facts) {
        if self.is_free() {
            self.follow_host(facts);
        } else if !facts.named.contains(&self.address) {
            // A resolver may answer with the name's loopback address while the network is down.
            self.address = self.best_named(facts).filter(|it| is_reachable(it.ip())).unwrap_or(self.address);
        }
        if facts.host.contains(&self.local()) {
            self.passed_over.clone_from(&facts.host);
        }
    }

    fn follow_host(&mut self, facts: &Facts) {
        let (current, mut candidates) = (self.address.ip(), self.candidates(facts));
        let may_be_public = self.wanted != Wanted::Any || !self.allowed.is_empty() || !is_private(current);
        candidates.retain(|ip| may_be_public || is_private(*ip));
        let present = Some(current).filter(|ip| candidates.contains(ip));
        self.default = self.default.filter(|ip| candidates.contains(ip) && present.is_some());

        let is_local =
            |ip: &IpAddr| facts.bridges.contains(ip) && facts.default_route != Some(*ip) && !facts.routes.contains(ip);
        let contacts = |ip: IpAddr| if is_local(&ip) { 0 } else { uses(&facts.contacts, ip) };
        // Neither routes nor failed dials speak against the default: the hosts may share both networks, and filter
        // the sources in each.
        let may_work = self.default == present && !facts.is_unreached;
        // On a host with two stacks, seeds with IPv6 addresses say nothing against IPv4.
        let routes = |ip: IpAddr| match facts.default_route == Some(current) && ip.is_ipv6() {
            true => 0,
            false => uses(&facts.routes, ip),
        };
        let is_used = |ip: &IpAddr| contacts(*ip) + routes(*ip) > 0;
        let is_new = |ip: &IpAddr| facts.default_route == Some(*ip) || !self.passed_over.contains(ip);
        let preferences = [
            present.filter(|ip| (may_work || facts.is_binding) && !is_local(ip)),
            self.default.filter(|ip| contacts(*ip) >= contacts(current).max(1)),
            self.proven.iter().copied().find(|ip| candidates.contains(ip)),
            self.default.into_iter().chain(present).find(is_used),
            candidates.iter().copied().filter(is_used).min_by_key(|ip| Reverse((contacts(*ip), routes(*ip)))),
            present,
            candidates.iter().copied().find(is_new),
        ];
        let Some(ip) = preferences.into_iter().flatten().next() else { return };
        if ip != current || self.reason == Reason::Default {
            self.reason = match (contacts(ip), routes(ip)) {
                (1.., _) => Reason::Members,
                (0, 1..) => Reason::Seeds,
                (0, 0) => self.fallback(),
            };
        }
        self.address.set_ip(ip);
        if contacts(ip) > 0 && !self.proven.contains(&ip) {
            self.proven.retain(|it| !candidates.contains(it));
            self.proven.drain(..self.proven.len().saturating_sub(LOST_MAX));
            self.proven.push(ip);
        }
    }

    /// The addresses of the host that the settings admit: private ones first, and then those of IPv4.
    fn candidates(&self, facts: &Facts) -> Vec<IpAddr> {
        let mut all = facts.host.clone();
        all.retain(|ip| ip.is_ipv4() || self.bound.is_ipv6());
        all.retain(|ip| match self.wanted {
            Wanted::Within(network) => network.contains(*ip),
            Wanted::Exactly(_) | Wanted::Name(_) | Wanted::Any => {
                is_reachable(*ip) && (self.allowed.is_empty() || self.allowed.iter().any(|it| it.contains(*ip)))
            }
        });
        all.sort_by_key(|ip| (!is_reachable(*ip), !is_private(*ip), ip.is_ipv6()));
        all
    }

    fn best_named(&self, facts: &Facts) -> Option<SocketAddr> {
        let bound = self.bound.ip();
        let takes_both = bound.is_ipv6() && bound.is_unspecified();
        let usable = facts.named.iter().filter(|it| takes_both || it.is_ipv4() == bound.to_canonical().is_ipv4());
        // Debian gives a host's own name a loopback address, too.
        usable.min_by_key(|it| (it.ip() != bound, it.ip().is_loopback(), it.is_ipv6())).copied()
    }

    const fn local(&self) -> IpAddr {
        if self.bound.ip().is_unspecified() { self.address.ip() } else { self.bound.ip() }
    }

    fn fallback(&self) -> Reason {
        if self.wanted == Wanted::Any { Reason::Default } else { Reason::Network }
    }
}

/// How many of the `sources` speak for `ip`. With IPv6, packets leave from a temporary address (RFC 8981), which stands
/// for the stable one in its network.
fn uses(sources: &[IpAddr], ip: IpAddr) -> usize {
    let is_alike = |source: &&IpAddr| match (source, ip) {
        (IpAddr::V6(source), IpAddr::V6(ip)) => source.segments()[..4] == ip.segments()[..4],
        _ => **source == ip,
    };
    sources.iter().filter(is_alike).count()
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
pub(crate) fn is_reachable(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !(ip.is_unspecified() || ip.is_loopback() || ip.is_link_local() || ip.is_multicast()),
        IpAddr::V6(ip) => !(ip.is_unspecified() || ip.is_loopback() || ip.is_unicast_link_local() || ip.is_multicast()),
    }
}

/// How many lost addresses are remembered, in case they come back.
const LOST_MAX: usize = 8;
