//! What the agent needs to know to tell whether its list of members can be trusted.

use crate::node::Node;

/// How a node stands with its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The number of other live members.
    pub others: usize,
    /// Whether nobody has answered for the stall tolerance.
    pub is_isolated: bool,
    /// Whether it knows of members that have failed, or that it has not met since it read its snapshot.
    pub misses_members: bool,
    /// Whether it still tries the members of its snapshot.
    pub is_rejoining: bool,
    /// How many seeds and former members have answered its last dial, but could not read it.
    pub unreadable: usize,
    /// How many seeds its joins are still trying.
    pub pending: usize,
}

impl Node {
    #[doc(hidden)]
    pub fn standing(&self) -> Standing {
        let core = &self.core;
        let is_rejoining = core.dials.is_rejoining();
        let is_stranger = |address: &&_| core.swim.member_at(&core.roster, **address).is_none();
        Standing {
            others: core.swim.active(),
            is_isolated: core.swim.is_isolated(),
            misses_members: is_rejoining || core.serf.healer.misses_any() || !core.serf.records().failed().is_empty(),
            is_rejoining,
            unreadable: core.dials.unreadable.iter().filter(is_stranger).count(),
            pending: core.commands.joins.values().map(|join| join.pending()).sum(),
        }
    }

    /// How many live members are known to take part in an election, this one included.
    #[doc(hidden)]
    pub fn participants(&self, election: &str) -> usize {
        let core = &self.core;
        let is_alive = |name: &[u8]| core.roster.find(name).is_some_and(|id| core.swim.is_active(id));
        1 + core.elections.participants(election.as_bytes()).filter(|name| is_alive(name.as_bytes())).count()
    }
}
