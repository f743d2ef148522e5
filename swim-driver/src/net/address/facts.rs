//! What the choice of the address depends on. `state/address.rs` gathers it.

use core::net::{IpAddr, SocketAddr};

use swim_core::Instant;

/// What is known about the host and the member at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    pub(crate) now: Instant,
    /// The host's addresses, in the order of [`Runtime::host_addresses`](crate::Runtime::host_addresses).
    pub(crate) host: Vec<IpAddr>,
    /// Those on bridges for containers. A dial from there passes through NAT, so its success proves nothing.
    pub(crate) bridges: Vec<IpAddr>,
    /// Those on other interfaces that are down.
    pub(crate) down: Vec<IpAddr>,
    /// The source addresses of the default route, and of the routes to the seeds and to some members.
    pub(crate) default_route: Option<IpAddr>,
    pub(crate) routes: Vec<IpAddr>,
    /// For each member with which we have had a connection: the source of the route to it, and our end of the
    /// connection.
    pub(crate) contacts: Vec<IpAddr>,
    /// The addresses of the wanted name, if it has just been resolved.
    pub(crate) named: Vec<SocketAddr>,
    pub(crate) has_seeds_elsewhere: bool,
    /// Whether a peer could not be dialled from our address, but from another one.
    pub(crate) has_fallen_back: bool,
    pub(crate) trial: Trial,
    /// Whether a member has ever reached us at our address.
    pub(crate) was_reached: bool,
    /// Whether a member has answered a probe since the last check.
    pub(crate) has_new_acks: bool,
    /// Whether some other members have private addresses, and some public ones. Known only just after a loss.
    pub(crate) has_mixed_members: bool,
    pub(crate) is_alone: bool,
    /// Whether we know of members that have failed.
    pub(crate) misses_members: bool,
    /// Whether the members have had the time to answer since our start.
    pub(crate) is_late: bool,
    /// On Serf's wire, members take a new address only when the old one has stopped answering.
    pub(crate) is_on_serfs_wire: bool,
}

/// The time in which the members reach us at our first address if they can.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Trial {
    /// We have met no member yet.
    #[default]
    NotBegun,
    Running,
    Over,
}

impl Facts {
    /// Whether the members have had the time to reach us at our first address, and none has done so.
    pub(super) fn is_unreached(&self) -> bool {
        !self.was_reached && (self.trial == Trial::Over || self.has_fallen_back && self.has_no_cluster())
    }

    /// Whether our first address is to be given up. On Serf's wire, a member that knows it would take our next one for
    /// that of another member with the same name.
    pub(super) fn has_failed_trial(&self) -> bool {
        self.is_unreached() && (!self.is_on_serfs_wire || self.trial == Trial::NotBegun)
    }

    /// Whether a move could be neither completed nor undone.
    pub(super) fn is_binding(&self) -> bool {
        self.is_on_serfs_wire && !self.has_no_cluster()
    }

    pub(super) fn has_no_cluster(&self) -> bool {
        self.is_late && self.is_alone
    }

    /// Whether our `present` address behaves like one on a bridge for containers, whatever its interface is called: no
    /// route leaves from it, and dials from it succeed, but no member reaches us there.
    pub(crate) fn is_masqueraded(&self, present: IpAddr) -> bool {
        self.has_failed_trial() && self.contacts.contains(&present) && !self.is_routed(present)
    }

    /// Whether this is a bridge for containers that has no seed or member behind it.
    pub(super) fn is_idle_bridge(&self, ip: IpAddr) -> bool {
        self.bridges.contains(&ip) && !self.is_routed(ip)
    }

    /// Whether the interface of this address is down. While it only lacks its carrier, the system still routes through
    /// it, so another address would do no better.
    pub(super) fn is_down(&self, ip: IpAddr) -> bool {
        self.down.contains(&ip) && !self.is_routed(ip)
    }

    fn is_routed(&self, ip: IpAddr) -> bool {
        self.default_route == Some(ip) || self.routes.contains(&ip)
    }
}
