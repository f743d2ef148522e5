//! Sends the output of scripts as the answers to queries.
//!
//! A script's background processes, such as a filter, may still print after the script has ended. The answer waits for
//! them, but other scripts do not.

use core::time::Duration;

use swim_tokio::swim_core::RespondError;
use swim_tokio::{AnswerError, Cluster};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

use crate::events::AgentEvent;
use crate::events::failures::{Failure, Reporter};
use crate::events::script::Printed;

/// Sends the answers of an agent. Each answer that waits holds a receiver. The value is whether the agent is about to exit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Responder(watch::Sender<bool>);

impl Responder {
    /// If `event` is a query, answers it once the script's output is closed, or after 80 % of the query's time. The
    /// rest of the time is for the way back.
    pub(super) fn send(&self, cluster: &Cluster, event: AgentEvent, mut printed: Printed, reporter: Reporter) {
        let AgentEvent::Query { id, name, received, deadline, .. } = &event else { return };
        let patience = patience(cluster.now() - *received, *deadline - cluster.now());
        let (id, name, cluster) = (*id, name.clone(), cluster.clone());
        let mut is_exiting = self.0.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = printed.closed() => {}
                () = sleep(patience) => {}
                _ = is_exiting.wait_for(|is_exiting| *is_exiting) => {}
            }
            let answer = printed.into_answer();
            if answer.is_empty() {
                reporter.report(&event, None);
            } else if let Err(error) = cluster.respond(id, &answer) {
                warn!(target: "agent", "Failed to respond to query 'query: {name}': failed to respond to key query: {error}");
                if let AnswerError::Respond(RespondError::TooLarge { .. }) = error {
                    reporter.report(&event, Some(Failure { reason: error.to_string(), output: answer }));
                }
            }
        });
    }

    /// Sends the answers that wait, and lets no later answer wait. Must be called before the member leaves or stops,
    /// because a script's background process may be what stops the agent.
    pub(crate) async fn flush(&self) {
        self.0.send_replace(true);
        self.0.closed().await;
    }
}

/// How much longer an answer may wait, if so much of the query's time has `passed`, and so much is `left`.
fn patience(passed: Duration, left: Duration) -> Duration {
    left.saturating_sub(passed.saturating_add(left) / 5)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fifth_of_the_whole_time_is_kept_back() {
        for (passed, left, expected) in [(0, 10, 8), (5, 5, 3), (9, 1, 0), (20, 0, 0)] {
            assert_eq!(patience(Duration::from_secs(passed), Duration::from_secs(left)).as_secs(), expected);
        }
    }
}
