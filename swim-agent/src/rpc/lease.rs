//! The RPC commands `lead` and `end-work`. The member takes part in an election for as long as the session lasts.

use core::time::Duration;

use swim_tokio::swim_core::internal::Role;
use tokio::time::{Instant, sleep_until};

use crate::handle::elections::Seat;
use crate::rpc::messages::replies::LeaseReply;
use crate::rpc::messages::requests::{EndWork, Lead};
use crate::rpc::msgpack::encode;
use crate::rpc::session::{Session, SessionError};

/// A session's part in an election.
pub(super) struct Tenancy {
    /// `None` while another session has it, or if the agent is stopping.
    seat: Option<Seat>,
    /// The last reply's token with the end of its lease, or its reason.
    told: Result<(u64, Instant), String>,
}

impl Tenancy {
    /// When the client counts as gone if it has not asked again. One that hangs must not keep the lead.
    pub(super) fn silence_deadline(&self) -> Instant {
        let soon = Instant::now() + SILENCE_MAX;
        self.told.as_ref().map_or(soon, |(_, until)| soon.max(*until))
    }

    fn has_told(&self, standing: &Result<(u64, Instant), String>) -> bool {
        match (&self.told, standing) {
            (Ok((token, until)), Ok((new, end))) => token == new && (*until.max(end) - *until.min(end)) < RENEWAL_MIN,
            (told, _) => told == standing,
        }
    }
}

impl Session {
    /// Replies when the lease has changed, after a second, or as soon as the client sends more.
    pub(super) async fn lead(&mut self, seq: u64) -> Result<(), SessionError> {
        let Lead { name, size, grace, only_votes } = self.body().await?;
        let asked = Instant::now();
        let mut tenancy = self.tenancy.take().unwrap_or(Tenancy { seat: None, told: Err(String::new()) });
        let entered = match &tenancy.seat {
            Some(seat) if seat.name == name => Ok(()),
            Some(_) => Err("this connection already takes part in another election".to_owned()),
            None => {
                let role = Role { grace: Duration::from_nanos(grace), only_votes };
                self.agent.take_seat(&name, size, role).map(|seat| tenancy.seat = seat)
            }
        };
        if let Err(error) = entered {
            self.tenancy = tenancy.seat.is_some().then_some(tenancy);
            return self.reply(seq, &error, Some(encode(LeaseReply::default()))).await;
        }

        let (mut is_due, mut recall) = (false, self.agent.elections.is_recalled.subscribe());
        tenancy.told = loop {
            tenancy.seat.take_if(|seat| seat.is_spent());
            let changed = tenancy.seat.as_ref().map(|seat| seat.leader.next_change());
            // Read the clock before the lease, so that a pause in between shortens it.
            let now = Instant::now();
            let standing = match &tenancy.seat {
                Some(seat) => seat.lease().map(|(token, left)| (token, now + left)),
                None => Err(self.agent.elections.why_no_seat().to_owned()),
            };
            if is_due || !tenancy.has_told(&standing) {
                break standing;
            }
            is_due = tokio::select! {
                Some(()) = async { changed?.await; Some(()) } => false,
                Ok(()) = recall.changed() => false,
                () = sleep_until(asked + WAIT_MAX) => true,
                () = self.incoming.await_more() => true,
            };
        };

        let body = match &tenancy.told {
            Ok((token, until)) => {
                let remaining = u64::try_from((*until - asked).as_nanos()).unwrap_or(u64::MAX);
                LeaseReply { reason: String::new(), remaining, token: Some(*token) }
            }
            Err(reason) => LeaseReply { reason: reason.clone(), ..LeaseReply::default() },
        };
        self.tenancy = Some(tenancy);
        self.reply(seq, "", Some(encode(body))).await
    }

    pub(super) async fn end_work(&mut self, seq: u64) -> Result<(), SessionError> {
        let EndWork { name, token } = self.body().await?;
        self.agent.elections.end_work(&name, token);
        self.reply(seq, "", None).await
    }
}

const WAIT_MAX: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// A smaller change is only the time between two readings of the clock.
const RENEWAL_MIN: Duration = Duration::from_millis(5);
