//! Whether the agent is ready, for `swim ready` and `GET /ready`.

use core::time::Duration;
use std::sync::{Mutex, PoisonError};

use swim_tokio::Status;
use tokio::time::timeout;

use crate::handle::Agent;

/// What the agent's joins have shown so far.
#[derive(Debug, Default)]
pub(crate) struct Joins(Mutex<Outcome>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Outcome {
    #[default]
    Open,
    Failed(String),
    /// Its seeds have named only the agent itself, so there was no cluster to catch up with.
    First,
}

impl Joins {
    pub(super) fn note(&self, outcome: Outcome) {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if *last != Outcome::First {
            *last = outcome;
        }
    }
}

impl Agent {
    /// Succeeds if the agent has caught up with its cluster, and lists so many live `members`. Otherwise says why not.
    pub(crate) async fn ready(&self, members: u64) -> Result<(), String> {
        let joins = self.joins.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let is_synced = joins == Outcome::First || timeout(MOMENT, self.cluster.synced()).await == Ok(true);
        if is_synced && members == 0 {
            return Ok(());
        }
        let alive = self.cluster.members().iter().filter(|member| member.status == Status::Alive).count() as u64;
        match joins {
            _ if is_synced && alive >= members => Ok(()),
            _ if is_synced => Err(format!("it lists {alive} of {members} members as alive")),
            _ if alive > 1 => Err("it has joined, and is catching up with the members and their values".into()),
            Outcome::Failed(error) => Err(format!("its last join has failed: {}", error.trim_end())),
            Outcome::Open | Outcome::First => Err("it has not met another member".into()),
        }
    }
}

/// A member that has caught up finds that out with one ping.
const MOMENT: Duration = Duration::from_millis(100);
