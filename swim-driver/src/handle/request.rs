//! Asks one member, and returns its answer or the reason why there is none.

use core::time::Duration;

use swim_core::{Query, Status};

use crate::handle::cluster::Cluster;
use crate::handle::errors::AskError;
use crate::handle::query::{Answers, QueryAnswer};
use crate::runtime::Runtime;
use crate::state::shared::CommandFailure;
use crate::state::waiters::Wanted;

/// Why a [request](Cluster::request) has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request has not run and never will, so a retry is safe.
    #[error("the request was not sent: {0}")]
    NotSent(AskError),
    /// The receiver has answered with [a failure](Cluster::fail).
    #[error("the request has failed: {}", reason.escape_debug())]
    Failed {
        /// Its reason, in one line.
        reason: String,
        /// The end of what else it has told, such as the output of a handler.
        details: Box<[u8]>,
    },
    /// The request may have run, and may still start until its timeout. The timeout has passed, the receiver has failed,
    /// left or restarted, or this member has stopped.
    #[error("the receiver is gone or silent, and may have run the request")]
    Unanswered,
}

/// # Requests
impl<R: Runtime> Cluster<R> {
    /// Sends a query to the member `to` alone, and waits at most `timeout` for its answer. The receiver gets an
    /// [`Event::Query`](crate::Event::Query), and calls [`respond`](Self::respond) or [`fail`](Self::fail).
    ///
    /// The request runs at most once. Lost packets are repeated. On Serf's protocol, it travels by gossip like any query,
    /// and no failure comes back.
    ///
    /// Requests share Lamport times, so the receiver must identify a request by its `id`.
    ///
    /// This method is cancel-safe. The first poll sends the request. If the future is dropped after that, the request
    /// may still run until its timeout.
    ///
    /// # Errors
    ///
    /// See [`RequestError`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// use core::time::Duration;
    /// use swim_tokio::{Event, RequestError};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("web-2", "127.0.0.1:0".parse()?)).await?;
    /// let (mut events, server) = (cluster.events(), cluster.clone());
    /// tokio::spawn(async move {
    ///     while let Some(event) = events.next().await {
    ///         let _too_late = match event {
    ///             Event::Query { id, payload, .. } if *payload == *b"user:42" => server.respond(id, "Ada"),
    ///             Event::Query { id, .. } => server.fail(id, "no such key", ""),
    ///             _ => continue,
    ///         };
    ///     }
    /// });
    ///
    /// let timeout = Duration::from_secs(30);
    /// assert_eq!(*cluster.request("web-2", "get", "user:42", timeout).await?, *b"Ada");
    /// assert!(matches!(cluster.request("web-2", "get", "user:7", timeout).await, Err(RequestError::Failed { .. })));
    /// assert!(matches!(cluster.request("web-9", "get", "user:7", timeout).await, Err(RequestError::NotSent(_))));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn request(
        &self,
        to: impl AsRef<[u8]>,
        name: impl AsRef<[u8]>,
        payload: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Box<[u8]>, RequestError> {
        let mut answers = self.send_request(to.as_ref(), name.as_ref(), payload.as_ref(), timeout)?;
        match answers.next().await {
            Some(QueryAnswer::Response { payload, .. }) => Ok(payload),
            Some(QueryAnswer::Failure { reason, details, .. }) => Err(RequestError::Failed { reason, details }),
            Some(QueryAnswer::Ack { .. } | QueryAnswer::AllAnswered) | None => Err(RequestError::Unanswered),
        }
    }

    fn send_request(
        &self,
        to: &[u8],
        name: &[u8],
        payload: &[u8],
        timeout: Duration,
    ) -> Result<Answers<R>, RequestError> {
        let query = Query {
            name,
            payload: Some(payload),
            filter_nodes: &[to],
            request_failures: true,
            // Zero would select the default.
            timeout: Some(timeout.max(Duration::from_nanos(1))),
            ..Query::default()
        };
        let sent = self.shared().command(Wanted::EachReply, |node, now| {
            let is_live = node.member(to).is_some_and(|it| matches!(it.status(), Status::Alive | Status::Leaving));
            is_live.ok_or(AskError::NotAlive)?;
            let id = node.query(now, query).map_err(AskError::Query)?;
            node.track_answers(now, id);
            Ok(id)
        });
        match sent {
            Ok(id) => Ok(Answers::new(self.shared().clone(), id)),
            Err(CommandFailure::Refused(error)) => Err(RequestError::NotSent(error)),
            Err(CommandFailure::Stopped) => Err(RequestError::NotSent(AskError::Stopped)),
        }
    }
}
