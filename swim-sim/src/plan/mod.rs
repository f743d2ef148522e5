//! Plans, which describe a cluster and the faults that happen in it. A plan can be written as JSON, generated from a
//! seed, and run. If a run breaks a rule, the plan can be shortened to the steps that are needed to break it.
//!
//! `generate.rs` generates plans, `run.rs` runs them with all checkers (`../checks/`), `shrink.rs` shortens them, and
//! `paste.rs` prints them. Each step is one fault and also says when this fault ends, so that any subset of the steps
//! is a valid plan. `network/` has plans with firewalls, rate limits and the like.

mod generate;
mod network;
mod paste;
mod run;
mod shrink;

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::checks::Violation;
use crate::network::Latency;
use crate::world::First;

pub use self::network::NetworkPlan;
pub use self::run::{Failure, Outcome};
pub use self::shrink::Shrunk;

/// A cluster and its faults. Nodes are called `n1`, `n2`, …; steps refer to them by number.
///
/// ```
/// use swim_sim::plan::Plan;
///
/// let plan: Plan = r#"{ "seed": 7, "nodes": 3, "steps": [
///     { "at": 10000, "what": { "Crash": { "node": 2 } } },
///     { "at": 40000, "what": { "Restart": { "node": 2, "memory": "Nothing", "moved": false } } }
/// ] }"#.parse()?;
/// assert_eq!(plan.run(), Ok(plan.run()?));
///
/// let nobody = r#"{ "seed": 7, "nodes": 3, "steps": [ { "at": 1, "what": { "Crash": { "node": 4 } } } ] }"#;
/// let error = nobody.parse::<Plan>().unwrap_err();
/// assert_eq!(error.to_string(), "step 1 (Crash at 1 ms) names n4, but the nodes are n1 to n3");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The seed for all random numbers of the run.
    pub seed: u64,
    /// Number of nodes at the start.
    pub nodes: u32,
    /// The properties that all nodes share.
    #[serde(default, skip_serializing_if = "is_default")]
    pub setting: Setting,
    /// The faults, in any order.
    pub steps: Vec<Step>,
    /// Minimum length of the run in virtual seconds. The run takes longer if the cluster needs longer to recover.
    #[serde(default, skip_serializing_if = "is_default")]
    pub seconds: u32,
}

/// Properties that all nodes of a plan share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Setting {
    /// The latency of packets. The default is 0.2 to 1 ms.
    #[serde(skip_serializing_if = "is_default")]
    pub latency: Option<Latency>,
    /// The preset that the nodes' configurations start from.
    #[serde(skip_serializing_if = "is_default")]
    pub preset: Preset,
    /// Uses Serf's wire format instead of the native one.
    #[serde(skip_serializing_if = "is_default")]
    pub serf_wire: bool,
    /// Encrypts everything that is sent.
    #[serde(skip_serializing_if = "is_default")]
    pub sealed: bool,
    /// Makes the first three nodes seed nodes for all others. Nodes resolve the names of the seed nodes again when
    /// needed, so a node that has lost contact with the cluster rejoins on its own.
    #[serde(skip_serializing_if = "is_default")]
    pub seeds: bool,
    /// Gives some nodes other versions and settings than the rest, and zones if the seed is odd.
    #[serde(skip_serializing_if = "is_default")]
    pub mixed: bool,
}

/// The presets of the core that a plan can choose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preset {
    /// For a local network.
    #[default]
    Lan,
    /// For the internet.
    Wan,
    /// For one machine.
    Local,
}

/// A fault or command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// When the step begins, in milliseconds after all nodes have joined.
    pub at: u64,
    /// How long the step lasts in milliseconds; 0 for instantaneous steps, such as a crash.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lasts: u64,
    /// What happens in this step.
    pub what: Act,
}

/// The kinds of steps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "most fields explain themselves, and the others have a comment")]
pub enum Act {
    /// The process stops without leaving.
    Crash { node: u32 },
    /// A stopped process is started again.
    Restart {
        node: u32,
        memory: Memory,
        /// Whether the process gets a new address.
        moved: bool,
    },
    /// A second process starts at another address under the name of a node. This step is ignored if too few other nodes
    /// are left to settle the conflict.
    Impostor { node: u32 },
    /// Another cluster, of two nodes, uses the address of a stopped node until this step ends or the node starts again.
    /// This step is ignored if the node runs when the step begins, or if any running node knows no other member,
    /// because such a node might join the other cluster.
    Tenant { node: u32 },
    /// The process is frozen. `first` says what it handles first when it resumes: the messages that have arrived or the
    /// timers that are due.
    Freeze { node: u32, first: First },
    /// The node handles one message at a time, and takes `service_us` microseconds for each.
    Slow { node: u32, service_us: u64 },
    /// The node's clock runs fast by `ppm` parts per million, or slow if `ppm` is negative.
    Drift { node: u32, ppm: i32 },
    /// The node's clock jumps ahead by `by` milliseconds.
    Jump { node: u32, by: u64 },
    /// The node cannot send, because its socket has no room for another datagram.
    BlockSending { node: u32 },
    /// The node receives nothing.
    Deaf { node: u32 },
    /// Nothing that the node sends arrives.
    Mute { node: u32 },
    /// One or both directions between two nodes are cut.
    Cut { from: u32, to: u32, both: bool },
    /// The nodes in `group` can only reach each other.
    Partition { group: Vec<u32> },
    /// Each packet is lost with the probability `rate`, independently of other packets.
    Loss { rate: f64 },
    /// Packets are lost in bursts. During a burst, each packet is lost with probability `rate`. On average, a burst
    /// lasts `last` ms, and there are `every` ms between two bursts.
    Bursts { every: u64, last: u64, rate: f64 },
    /// Each datagram arrives twice with the probability `rate`.
    Duplication { rate: f64 },
    /// Each datagram is delayed with the probability `rate`, by up to `by` ms.
    Reordering { rate: f64, by: u64 },
    /// Each datagram is corrupted with the probability `rate`. Only encryption detects this reliably.
    Corruption { rate: f64 },
    /// Each direction of a link carries `rate` bytes per second and buffers up to `queue` bytes.
    Bandwidth { rate: u64, queue: u64 },
    /// Datagrams longer than `bytes` are dropped.
    Mtu { bytes: usize },
    /// All packets have this latency.
    Delay { latency: Latency },
    /// The node's application sends a user event with a payload of this many bytes.
    UserEvent { node: u32, bytes: usize },
    /// The node's application sends a query to all members.
    Query { node: u32 },
    /// The node's application changes a tag.
    SetTag { node: u32, value: u32 },
    /// The node's application publishes a value of this many bytes, or removes it if `bytes` is 0.
    SetValue { node: u32, key: u32, bytes: usize },
    /// The node's application sends a message to another member.
    Send { node: u32, to: u32, by_stream: bool },
    /// The node leaves the cluster, and its process stops when the node has left.
    Leave { node: u32 },
    /// The node forces a member to leave. A live member refutes this.
    ForceLeave { node: u32, member: u32 },
    /// The node joins the cluster through another node.
    Join { node: u32, via: u32 },
}

/// What a restarted process remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Memory {
    /// The process has no snapshot.
    Nothing,
    /// The process has its whole snapshot.
    Snapshot,
    /// The process has only the first half of its snapshot, as if the file were an old copy.
    OldSnapshot,
}

impl Act {
    /// The name of this kind of step in JSON.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Crash { .. } => "Crash",
            Self::Restart { .. } => "Restart",
            Self::Impostor { .. } => "Impostor",
            Self::Tenant { .. } => "Tenant",
            Self::Freeze { .. } => "Freeze",
            Self::Slow { .. } => "Slow",
            Self::Drift { .. } => "Drift",
            Self::Jump { .. } => "Jump",
            Self::BlockSending { .. } => "BlockSending",
            Self::Deaf { .. } => "Deaf",
            Self::Mute { .. } => "Mute",
            Self::Cut { .. } => "Cut",
            Self::Partition { .. } => "Partition",
            Self::Loss { .. } => "Loss",
            Self::Bursts { .. } => "Bursts",
            Self::Duplication { .. } => "Duplication",
            Self::Reordering { .. } => "Reordering",
            Self::Corruption { .. } => "Corruption",
            Self::Bandwidth { .. } => "Bandwidth",
            Self::Mtu { .. } => "Mtu",
            Self::Delay { .. } => "Delay",
            Self::UserEvent { .. } => "UserEvent",
            Self::Query { .. } => "Query",
            Self::SetTag { .. } => "SetTag",
            Self::SetValue { .. } => "SetValue",
            Self::Send { .. } => "Send",
            Self::Leave { .. } => "Leave",
            Self::ForceLeave { .. } => "ForceLeave",
            Self::Join { .. } => "Join",
        }
    }

    /// The numbers of the nodes that the step refers to.
    pub fn nodes(&self) -> Vec<u32> {
        match self {
            Self::Crash { node }
            | Self::Restart { node, .. }
            | Self::Impostor { node }
            | Self::Tenant { node }
            | Self::Freeze { node, .. }
            | Self::Slow { node, .. }
            | Self::Drift { node, .. }
            | Self::Jump { node, .. }
            | Self::BlockSending { node, .. }
            | Self::Deaf { node, .. }
            | Self::Mute { node, .. }
            | Self::UserEvent { node, .. }
            | Self::Query { node }
            | Self::SetTag { node, .. }
            | Self::SetValue { node, .. }
            | Self::Leave { node } => vec![*node],
            Self::Cut { from, to, .. } => vec![*from, *to],
            Self::Send { node, to, .. } => vec![*node, *to],
            Self::ForceLeave { node, member } => vec![*node, *member],
            Self::Join { node, via } => vec![*node, *via],
            Self::Partition { group, .. } => group.clone(),
            Self::Loss { .. }
            | Self::Bursts { .. }
            | Self::Duplication { .. }
            | Self::Reordering { .. }
            | Self::Corruption { .. }
            | Self::Bandwidth { .. }
            | Self::Mtu { .. }
            | Self::Delay { .. } => Vec::new(),
        }
    }

    /// Whether the step may cause a member to be declared failed, rightly or wrongly.
    pub fn harms(&self) -> bool {
        match self {
            Self::Tenant { .. }
            | Self::UserEvent { .. }
            | Self::Query { .. }
            | Self::SetTag { .. }
            | Self::SetValue { .. }
            | Self::Send { .. }
            | Self::Join { .. }
            | Self::Duplication { .. } => false,
            Self::Crash { .. }
            | Self::Restart { .. }
            | Self::Impostor { .. }
            | Self::Freeze { .. }
            | Self::Slow { .. }
            | Self::Drift { .. }
            | Self::Jump { .. }
            | Self::BlockSending { .. }
            | Self::Deaf { .. }
            | Self::Mute { .. }
            | Self::Cut { .. }
            | Self::Partition { .. }
            | Self::Loss { .. }
            | Self::Bursts { .. }
            | Self::Reordering { .. }
            | Self::Corruption { .. }
            | Self::Bandwidth { .. }
            | Self::Mtu { .. }
            | Self::Delay { .. }
            | Self::Leave { .. }
            | Self::ForceLeave { .. } => true,
        }
    }
}

impl Plan {
    /// Checks whether the plan can be run.
    ///
    /// # Errors
    ///
    /// The first problem found.
    pub fn check(&self) -> Result<(), PlanError> {
        if self.nodes == 0 || self.nodes > NODES_MAX {
            return Err(PlanError::Nodes(self.nodes));
        }
        if u64::from(self.seconds) * 1000 > TIME_MAX {
            return Err(PlanError::Length(self.seconds));
        }
        if self.steps.len() > STEPS_MAX {
            return Err(PlanError::Steps(self.steps.len()));
        }
        for (index, step) in self.steps.iter().enumerate() {
            let place = || Place { number: index + 1, name: step.what.name(), at: step.at };
            if let Some(node) = step.what.nodes().into_iter().find(|node| *node == 0 || *node > self.nodes) {
                return Err(PlanError::Nobody { place: place(), node, nodes: self.nodes });
            }
            if step.at.saturating_add(step.lasts) > TIME_MAX {
                return Err(PlanError::Late { place: place() });
            }
            if let Some(rate) = step.what.rate().filter(|rate| !(0.0..=1.0).contains(rate)) {
                return Err(PlanError::Rate { place: place(), rate });
            }
        }
        Ok(())
    }

    /// The plan as JSON, with one step per line.
    pub fn to_json(&self) -> String {
        paste::json(self)
    }

    /// The source code of a test for `tests/it/regressions.rs`, with a name that contains the rule in `violation`. The
    /// test runs the plan, and fails as long as the plan breaks any rule.
    pub fn to_test(&self, violation: &Violation) -> String {
        paste::test("Plan", &self.to_json(), self.seed, violation)
    }
}

impl Act {
    fn rate(&self) -> Option<f64> {
        let (Self::Loss { rate }
        | Self::Bursts { rate, .. }
        | Self::Duplication { rate }
        | Self::Reordering { rate, .. }
        | Self::Corruption { rate }) = self
        else {
            return None;
        };
        Some(*rate)
    }
}

impl core::str::FromStr for Plan {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        let plan: Self = serde_json::from_str(text).map_err(|error| PlanError::Json(error.to_string()))?;
        plan.check()?;
        Ok(plan)
    }
}

/// What is wrong with a plan.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    /// The text is not valid JSON, or the JSON is not a plan.
    #[error("this is not the JSON of a plan: {0}")]
    Json(String),
    /// The plan has too many nodes, or none.
    #[error("a plan has 1 to {NODES_MAX} nodes, this one {0}")]
    Nodes(u32),
    /// The run would take too long.
    #[error("a run takes at most {max} seconds, not {0}", max = TIME_MAX / 1000)]
    Length(u32),
    /// The plan has too many steps.
    #[error("a plan has at most {STEPS_MAX} steps, this one {0}")]
    Steps(usize),
    /// A step refers to a node that does not exist.
    #[error("{place} names n{node}, but the nodes are n1 to n{nodes}")]
    Nobody {
        /// Which step it is.
        place: Place,
        /// The number of the node to which the step refers.
        node: u32,
        /// The number of nodes in the plan.
        nodes: u32,
    },
    /// A step ends later than a run may last.
    #[error("{place} is not over within {} seconds", TIME_MAX / 1000)]
    Late {
        /// Which step it is.
        place: Place,
    },
    /// A step's rate is not a probability.
    #[error("{place} has the rate {rate}, which is not between 0 and 1")]
    Rate {
        /// Which step it is.
        place: Place,
        /// The rate of the step.
        rate: f64,
    },
}

/// Identifies a step of a plan in an error message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    number: usize,
    name: &'static str,
    at: u64,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "step {} ({} at {} ms)", self.number, self.name, self.at)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Maximum number of nodes in a plan.
pub const NODES_MAX: u32 = 20_000;
/// Maximum number of steps in a plan.
pub const STEPS_MAX: usize = 100_000;
/// One day, in milliseconds. All steps of a plan must end by this time, and `Plan::seconds` must not be longer.
const TIME_MAX: u64 = 24 * 3600 * 1000;

#[cfg(test)]
mod tests;
