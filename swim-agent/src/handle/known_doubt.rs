//! The agent's doubt about its list, for requests that must not make it send anything. To find out whether it has
//! joined, an agent may ping a member. So a task does that, and requests get its last result.

use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::{Instant, sleep};

use crate::handle::Agent;
use crate::handle::ready::Outcome;

/// What the agent's join still lacked at the last look.
#[derive(Debug, Default)]
pub(crate) struct Unjoined {
    /// Why the agent had not joined.
    reason: Mutex<Option<String>>,
    /// Whether members of the snapshot may yet be listed as failed. Later, the node also seeks reaped members.
    is_snapshot_open: AtomicBool,
}

impl Unjoined {
    pub(crate) fn new(join: &Outcome) -> Self {
        let reason = (*join == Outcome::Open).then(|| "the agent has only just started".to_owned());
        Self { reason: Mutex::new(reason), is_snapshot_open: AtomicBool::new(true) }
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.reason.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Agent {
    /// Never ends, because a reload may give the agent its first seeds.
    pub(crate) async fn follow_join(self: Arc<Self>) {
        tokio::spawn(Arc::clone(&self).follow_snapshot());
        loop {
            sleep(LOOK_EVERY).await;
            let reason = self.joined().await.err();
            *self.unjoined.lock() = reason;
        }
    }

    pub(crate) async fn known_doubt(&self) -> Option<String> {
        let reason = self.unjoined.lock().clone();
        let doubt = if reason.is_some() { reason } else { self.doubt(false).await };
        let awaits_snapshot = || self.unjoined.is_snapshot_open.load(Ordering::Relaxed) && self.seeks_unlisted();
        doubt.or_else(|| awaits_snapshot().then(|| "the agent is still looking for members in its snapshot".to_owned()))
    }

    /// The node lists the absent members of its snapshot one reap interval after it has found company. If the snapshot
    /// is a copy, or was written by Serf, the node never lists them.
    async fn follow_snapshot(self: Arc<Self>) {
        let patience = self.cluster.config().serf.reap_interval.saturating_add(SNAPSHOT_STEP * 2);
        let mut last_alone = Instant::now();
        while self.seeks_unlisted() && last_alone.elapsed() < patience {
            sleep(SNAPSHOT_STEP).await;
            if self.cluster.standing().others == 0 {
                last_alone = Instant::now();
            }
        }
        self.unjoined.is_snapshot_open.store(false, Ordering::Relaxed);
    }

    /// Whether the node tries to reach members that are not in its list.
    fn seeks_unlisted(&self) -> bool {
        let standing = self.cluster.standing();
        standing.is_rejoining || standing.lost > self.cluster.summary().failed
    }
}

const LOOK_EVERY: Duration = Duration::from_secs(5);
const SNAPSHOT_STEP: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use swim_tokio::{Cluster, Options};
    use tokio::time::timeout;

    use super::*;

    /// The snapshot is in Serf's format, so the node keeps looking for `gone`, but never lists it.
    #[tokio::test]
    async fn the_doubt_about_a_member_that_is_never_listed_ends() {
        let b = Cluster::start(Options::local("b", ([127, 0, 0, 1], 0).into())).await.unwrap();
        let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let folder = tempfile::tempdir().unwrap();
        let snapshot = folder.path().join("snapshot");
        let lines = format!("alive: b {}\nalive: gone {}\n", b.advertised_address(), gone.local_addr().unwrap());
        std::fs::write(&snapshot, lines).unwrap();

        let mut options = Options::local("a", ([127, 0, 0, 1], 0).into());
        options.snapshot = Some(snapshot);
        options.config.serf.reap_interval = Duration::from_millis(100);
        let a = Agent::alone(options, "").await.unwrap();
        a.unjoined.is_snapshot_open.store(true, Ordering::Relaxed);
        let joined = async {
            while a.is_alone() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_mins(1), joined).await.unwrap();
        assert!(a.known_doubt().await.is_some_and(|doubt| doubt.contains("snapshot")));

        timeout(Duration::from_mins(1), Arc::clone(&a).follow_snapshot()).await.unwrap();
        assert!(a.seeks_unlisted());
        assert!(a.known_doubt().await.is_none_or(|doubt| !doubt.contains("snapshot")));
        a.cluster.shutdown().await;
    }
}
