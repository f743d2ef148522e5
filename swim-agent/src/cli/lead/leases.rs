//! Follows the agent's lease, through its restarts. The member takes part in the election while this is connected.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::sync::Arc;
use std::thread;

use tokio::sync::watch;

use super::machine::Lease;
use crate::platform::suspend_aware_time;
use crate::rpc::client::{Client, ClientError, Stream};
use crate::rpc::messages::replies::LeaseReply;
use crate::rpc::messages::requests::Lead;

/// The latest that is known.
#[derive(Clone, Debug)]
pub(super) enum News {
    Lease(Lease),
    /// There is none, for this reason.
    Waiting(String),
    /// There never will be one.
    Error(String),
}

pub(super) struct Agent {
    address: String,
    auth: String,
    request: Lead,
    /// The last token whose work has ended. Only a new entry into the election brings another.
    released: AtomicU64,
}

impl Agent {
    /// Starts a thread, which runs until the process ends or it has sent an error.
    pub(super) fn follow(address: String, auth: String, request: Lead) -> (Arc<Self>, watch::Receiver<News>) {
        let agent = Arc::new(Self { address, auth, request, released: AtomicU64::new(0) });
        let (news, receiver) = watch::channel(News::Waiting(String::new()));
        let follower = Arc::clone(&agent);
        thread::spawn(move || {
            loop {
                match follower.listen(&news) {
                    Ok(()) => drop(news.send_replace(News::Waiting("standing for election again".to_owned()))),
                    Err(error) if error.is_final() => {
                        return drop(news.send_replace(News::Error(format!("{error}{}", error.advice()))));
                    }
                    Err(error) => {
                        news.send_replace(News::Waiting(format!("the connection to the agent failed: {error}")));
                        thread::sleep(REDIAL_PAUSE);
                    }
                }
            }
        });
        (agent, receiver)
    }

    /// Says that the work with this token has ended. If the agent does not hear it, the next leader only waits longer.
    pub(super) fn release(&self, token: u64) {
        // The other connection may be waiting for a reply.
        let _unheard = self.connect(RELEASE_PATIENCE).and_then(|mut client| client.end_work(&self.request.name, token));
        self.released.store(token, Ordering::Relaxed);
    }

    fn connect(&self, patience: Duration) -> Result<Client<Box<dyn Stream>>, ClientError> {
        Client::connect_within(&self.address, &self.auth, patience)
    }

    /// Returns if the member still leads with a token that has been released.
    fn listen(&self, news: &watch::Sender<News>) -> Result<(), ClientError> {
        let mut client = self.connect(PATIENCE)?;
        loop {
            // The agent counts from the arrival of the request, so no delay makes the lease seem longer.
            let asked = suspend_aware_time();
            let LeaseReply { reason, remaining, token } = client.lead(&self.request)?;
            if token.is_some_and(|token| token == self.released.load(Ordering::Relaxed)) {
                return Ok(());
            }
            let remaining = Duration::from_nanos(remaining);
            let lease = token.map(|token| Lease { token, until: asked + remaining });
            news.send_replace(lease.map_or(News::Waiting(reason), News::Lease));
            client.set_patience(remaining.max(PATIENCE))?;
        }
    }
}

/// The agent replies at least once a second.
const PATIENCE: Duration = Duration::from_secs(3);
const RELEASE_PATIENCE: Duration = Duration::from_millis(500);
const REDIAL_PAUSE: Duration = Duration::from_millis(200);
