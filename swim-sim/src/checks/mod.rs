//! The rules that every simulated run must keep, and the checkers that look for violations after each step of a node.
//!
//! After each step, `vitals.rs` checks a few numbers of the node, `messages.rs` the user events that its application
//! received, and `table.rs` what the node knows about the members. In clusters of more than `THOROUGH_MAX` nodes,
//! `table.rs` checks only the members that the step's events are about. `cluster.rs` compares the nodes with each other
//! when they have had time to agree. Each rule has a test that breaks it. Two rules need no checker: `no_panic`,
//! because a panic ends the run, and `same_seed_same_hash`, because `plan/run.rs` compares the results of two runs.

mod cluster;
mod messages;
mod table;
mod vitals;

use core::fmt;

use swim_core::{Event, Instant, Node};

use crate::application::{Step, Watcher};
use crate::digest::Digest;
use crate::world::HostId;

pub use self::cluster::{Cluster, Running};
pub use self::table::Seen;
pub use self::vitals::Vitals;

/// A rule that was broken, with the time and a description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The rule's name, one of [`RULES`].
    pub rule: &'static str,
    /// When the rule was broken, on the world's clock.
    pub at: Instant,
    /// A description of what was observed.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:?}: {}", self.rule, self.at, self.what)
    }
}

/// All rules, each with its name and its meaning.
#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    ("no_panic",                "no node panics"),
    ("parts_agree",             "the parts of a node are consistent: for example, every suspicion has a timer"),
    ("incarnation_rises",       "no incarnation falls, neither a node's own nor the one that it has for a member"),
    ("lamport_time_rises",      "no Lamport clock goes back"),
    ("return_is_newer",         "a member that is suspect, dead or left comes back only with a higher incarnation or generation"),
    ("owner_raises",            "no node has a higher incarnation for a member than the member itself has ever had"),
    ("suspicion_ends",          "no member is suspected for longer than a suspicion can last"),
    ("deadline_ahead",          "after each step of a node, its next deadline is not in the past"),
    ("bounds",                  "queues and tables stay within their limits"),
    ("events_tell_all",         "the events tell an application which members its node lists, and their status"),
    ("memory_lasts",            "a member that has failed or left is remembered for a day"),
    ("event_at_most_once",      "no application receives a user event twice"),
    ("event_at_least_once",     "a user event reaches all connected nodes"),
    ("news_at_once",            "on the native wire, events, queries and new tags reach all nodes within a second on a LAN"),
    ("news_despite_fault",      "on the native wire, events and queries get around a firewall or a small MTU"),
    ("jam_ends",                "a narrow link is not full once its cluster has had time to recover"),
    ("paths_recover",           "no node reports a degraded path for long after the fault has ended"),
    ("repairs_end",             "nodes with the same state stop comparing it"),
    ("no_death_without_cause",  "no running member is declared failed unless there is a fault"),
    ("completeness",            "all nodes know of a crash within the time limit"),
    ("nobody_stays_dead",       "all nodes consider a member alive again once it runs and can be reached"),
    ("agreement",               "after a quiet period, all nodes have the same view of all members"),
    ("values_agree",            "after a quiet period, all nodes have the latest values of each member"),
    ("budget",                  "a node in a quiet cluster sends no more bytes than allowed"),
    ("clusters_stay_apart",     "clusters stay separate when a node of one gets an address that the other has used"),
    ("one_name_one_node",       "if two nodes have the same name, one of them gives it up"),
    ("same_seed_same_hash",     "the same plan gives the same run, byte for byte"),
];

/// All checkers of one run.
#[derive(Debug, Default)]
pub struct Checks {
    violation: Option<Violation>,
    /// For each name, what is known about the nodes that have used it. Entry 12 is for the name `n12`.
    owners: Vec<Owner>,
    hosts: Vec<Option<Host>>,
    /// Whether to check, after each step of a node, all members that the node lists, and not only those that the step's
    /// events are about.
    thorough: bool,
    /// The time from which it is a violation if a running node is declared failed, because no fault has an effect any
    /// more.
    calm_since: Option<Instant>,
    /// The hash of all events that applications have received.
    digest: Digest,
    looking_inside: bool,
    /// The time of the latest step of any node.
    at: Instant,
    lost: Vec<HostId>,
    scratch: Vec<Seen>,
}

/// What is known about all nodes that have used the same name.
#[derive(Clone, Copy, Debug, Default)]
struct Owner {
    /// The highest incarnation that a node with this name has had.
    incarnation: u32,
    running: bool,
}

/// What is known about one host since its start. A restarted node is a new host.
#[derive(Debug, Default)]
struct Host {
    name: u32,
    vitals: Option<Vitals>,
    members: Vec<table::Memory>,
    /// Whether the application has received all events so far, so that it should know what the node knows.
    told_all: bool,
    /// The members whose failure an earlier process has told, according to its snapshot.
    failed_before: Vec<u32>,
    is_isolated: bool,
    events: messages::Told,
}

impl Checks {
    /// Creates the checkers for `nodes` nodes with the names `n1`, `n2`, ….
    pub fn new(nodes: u32) -> Self {
        Self { owners: vec![Owner::default(); nodes as usize + 1], thorough: nodes <= THOROUGH_MAX, ..Self::default() }
    }

    /// The first violation that was found, if there is one.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Reports a broken rule. Only the first report counts, because later violations may be consequences of the first.
    pub fn report(&mut self, rule: &'static str, at: Instant, what: impl FnOnce() -> String) {
        debug_assert!(RULES.iter().any(|(name, _)| *name == rule), "{rule} is in the list");
        if self.violation.is_none() {
            self.violation = Some(Violation { rule, at, what: what() });
        }
    }

    /// Records the start of a host whose node is called `n{number}`.
    pub fn started(&mut self, host: HostId, number: u32) {
        let index = host.index();
        if self.hosts.len() <= index {
            self.hosts.resize_with(index + 1, || None);
        }
        self.hosts[index] = Some(Host { name: number, told_all: true, ..Host::default() });
        self.owners[number as usize].running = true;
    }

    /// Records that a host has stopped. `others` says whether another running host has the same name.
    pub fn ended(&mut self, host: HostId, others: bool) {
        if let Some(host) = self.hosts.get_mut(host.index()).and_then(Option::take) {
            self.owners[host.name as usize].running = others;
        }
    }

    /// Sets the time from which it is a violation if a running node is declared failed. With `None`, it is never a
    /// violation.
    pub fn set_calm(&mut self, since: Option<Instant>) {
        self.calm_since = since;
    }

    /// The hosts whose nodes have lost their names to other members since the last call of this method.
    pub fn take_lost(&mut self) -> Vec<HostId> {
        core::mem::take(&mut self.lost)
    }

    /// Whether a panic that ended the run came from a node's check of its own consistency, and not from the node's
    /// normal work.
    pub fn was_looking_inside(&self) -> bool {
        self.looking_inside
    }

    /// The time of the latest step of any node.
    pub fn last_step(&self) -> Instant {
        self.at
    }

    /// The hash of all events that applications have received.
    pub fn digest(&self) -> u64 {
        self.digest.value()
    }

    /// Checks all members that a node lists, and the node's own consistency.
    pub fn look(&mut self, at: Instant, local: Instant, host: HostId, node: &Node) {
        let mut seen = core::mem::take(&mut self.scratch);
        table::read(node, &mut seen);
        self.table(at, local, host, &seen);
        self.scratch = seen;
        self.look_inside(|| node.check());
    }

    /// Calls `check`, in which a node checks itself and panics if its parts are inconsistent. After such a panic,
    /// `was_looking_inside` returns true, so that it is reported as a violation of the rule `parts_agree` and not of
    /// `no_panic`.
    pub(crate) fn look_inside(&mut self, check: impl FnOnce()) {
        self.looking_inside = true;
        check();
        self.looking_inside = false;
    }

    fn told(&mut self, at: Instant, host: HostId, event: &Event) {
        match event {
            Event::Member { kind, member } => {
                self.digest.add_word(*kind as u64);
                self.digest.add(member.name.as_bytes());
                self.digest.add_word(u64::from(member.incarnation.0));
                if member.name.as_bytes().starts_with(TENANT.as_bytes()) {
                    let name = self.number(host);
                    self.report("clusters_stay_apart", at, || {
                        format!("n{name} knows {} of another cluster", member.name)
                    });
                }
                self.told_member(at, host, *kind, member.name.as_bytes());
            }
            Event::User { ltime, name, payload, .. } => {
                self.digest.add_word(ltime.0);
                self.digest.add(name);
                self.digest.add(payload.as_deref().unwrap_or_default());
                self.told_user_event(at, host, name);
            }
            Event::Restarted { member } => {
                self.digest.add_word(1);
                self.told_restart(host, member.name.as_bytes());
            }
            Event::Isolated { .. } | Event::IsolationOver { .. } => {
                self.digest.add_word(1);
                if let Some(host) = self.host_mut(host) {
                    host.is_isolated = matches!(event, Event::Isolated { .. });
                }
            }
            Event::NameLost { .. } => self.lost.push(host),
            Event::Missed { .. } => {
                if let Some(host) = self.hosts.get_mut(host.index()).and_then(Option::as_mut) {
                    host.told_all = false;
                }
            }
            // Each of these events adds only a constant to the hash. Their contents need not be added, because they
            // follow from the packets, which are hashed in `World::digest`.
            Event::Conflict { .. }
            | Event::Query { .. }
            | Event::Message { .. }
            | Event::KeyringChanged { .. }
            | Event::Rejected { .. }
            | _ => self.digest.add_word(1),
        }
    }

    fn host_mut(&mut self, host: HostId) -> Option<&mut Host> {
        self.hosts.get_mut(host.index()).and_then(Option::as_mut)
    }

    fn number(&self, host: HostId) -> u32 {
        self.hosts.get(host.index()).and_then(Option::as_ref).map_or(0, |host| host.name)
    }
}

impl Watcher for Checks {
    fn on_step(&mut self, step: &Step<'_>) {
        let Step { at, local, host, node, events, busy } = *step;
        if self.hosts.get(host.index()).is_none_or(Option::is_none) {
            return; // this is the node's first step, before the call of `started`
        }
        self.at = at;
        let vitals = Vitals::of(node, local);
        self.vitals(at, host, Vitals { deadline: vitals.deadline.filter(|_| !busy), ..vitals });
        for event in events {
            self.told(at, host, event);
        }
        if self.thorough {
            self.look(at, local, host, node);
            return;
        }
        for event in events {
            if let Event::Member { member, .. } = event
                && let Some(seen) = node.member(member.name.as_bytes()).and_then(Seen::of)
            {
                self.member(at, local, host, &seen);
            }
        }
    }
}

/// The number in a name like `n12`; `None` for other names.
fn number(name: &[u8]) -> Option<u32> {
    core::str::from_utf8(name.strip_prefix(b"n")?).ok()?.parse().ok()
}

/// The first letter of the names of nodes that belong to another cluster (`Act::Tenant`). The names of all other nodes
/// begin with `n`.
pub(crate) const TENANT: &str = "x";
/// In clusters of up to this number of nodes, each step of a node is followed by a check of all members that the node
/// lists. In larger clusters, the check covers only the members that the step's events are about.
const THOROUGH_MAX: u32 = 8;

#[cfg(test)]
mod tests;
