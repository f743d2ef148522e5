//! The agent's doubt about its list, for requests that must not make it send anything. To find out whether it has
//! joined, an agent may ping a member. So a task does that, and requests get its last result.

use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::sleep;

use crate::handle::Agent;
use crate::handle::ready::Outcome;

/// Why the agent had not joined at the last look.
#[derive(Debug, Default)]
pub(crate) struct Unjoined(Mutex<Option<String>>);

impl Unjoined {
    pub(crate) fn new(join: &Outcome) -> Self {
        Self(Mutex::new((*join == Outcome::Open).then(|| "the agent has only just started".to_owned())))
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Agent {
    /// Never ends, because a reload may give the agent its first seeds.
    pub(crate) async fn follow_join(self: Arc<Self>) {
        loop {
            sleep(LOOK_EVERY).await;
            let reason = self.joined().await.err();
            *self.unjoined.lock() = reason;
        }
    }

    pub(crate) async fn known_doubt(&self) -> Option<String> {
        let reason = self.unjoined.lock().clone();
        if reason.is_some() { reason } else { self.doubt(false).await }
    }
}

const LOOK_EVERY: Duration = Duration::from_secs(5);
