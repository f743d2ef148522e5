//! Tells the application when all live members to which its query is addressed have answered (docs/protocol/serf.md
//! 10.7).

use alloc::collections::BTreeSet;

use super::filter::retain_addressed;
use super::{Asker, Queries, QueryParts, Running};
use crate::cx::Cx;
use crate::ids::{CommandId, MemberId, Name};
use crate::serf::member::Status;
use crate::serf::reply::Reply;

impl Queries {
    /// Starts to wait for the members that a query addresses. Does nothing if the query is over or already tracked.
    pub(super) fn track_answers(&mut self, cx: &Cx<'_>, serf: &QueryParts<'_>, command: CommandId) {
        let mut newest_first = self.running.values_mut().rev();
        let Some(running) = newest_first.find(|running| running.asker == Asker::Application(command)) else { return };
        if running.awaited.is_some() {
            return;
        }

        let live = serf.records.iter().filter(|(_, record)| record.status.is_some_and(Status::is_there));
        let mut awaited = live.map(|(id, _)| id).filter(|id| !running.has_heard(&cx.roster.slot(*id).name)).collect();
        retain_addressed(serf.codec, cx.roster, &running.filters, &mut awaited);

        let is_complete = awaited.is_empty();
        running.awaited = Some(awaited);
        if is_complete {
            self.tell(command, Reply::AllAnswered);
        }
    }

    /// Stops waiting for a member that has failed or left.
    pub(super) fn stop_awaiting(&mut self, member: MemberId) {
        for running in self.running.values_mut() {
            if let Asker::Application(command) = running.asker
                && running.stop_awaiting(member)
            {
                self.replies.push_back((command, Reply::AllAnswered));
            }
        }
    }
}

impl Running {
    /// Whether all members that the query names, or all that we have awaited, have responded.
    pub(super) fn is_complete(&self) -> bool {
        let heard = if self.request_ack { self.answered.len().min(self.acked.len()) } else { self.answered.len() };
        (1..=heard).contains(&self.named) || self.awaited.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Must be called after a response from this member has been accepted. Returns whether it was the last one that we
    /// awaited.
    pub(super) fn note_heard(&mut self, cx: &Cx<'_>, name: &Name) -> bool {
        if self.awaited.is_none() || !self.has_heard(name) {
            return false;
        }
        let Some(member) = cx.roster.find(name.as_bytes()) else { return false };
        self.stop_awaiting(member)
    }

    /// Returns whether `member` was the last one that we awaited.
    fn stop_awaiting(&mut self, member: MemberId) -> bool {
        let Some(awaited) = &mut self.awaited else { return false };
        let was_awaited = awaited.remove(&member);
        was_awaited && awaited.is_empty()
    }

    /// Whether a member has sent all that the query asks for.
    fn has_heard(&self, name: &Name) -> bool {
        self.answered.contains(name) && (!self.request_ack || self.acked.contains(name))
    }
}
