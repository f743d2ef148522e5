//! Tells the application when all live members to which its query is addressed have answered (docs/protocol/serf.md
//! 10.7).

use super::{Asker, Running};
use crate::cx::Cx;
use crate::ids::{CommandId, MemberId, Name};
use crate::serf::Serf;
use crate::serf::member::Status;
use crate::serf::reply::Reply;

impl Serf {
    /// Starts to wait for the members that a query addresses. Does nothing if the query is over or already tracked.
    pub(crate) fn track_answers(&mut self, cx: &Cx<'_>, command: CommandId) {
        let mut running = self.queries.running.iter().rev();
        let Some((&key, running)) = running.find(|(_, running)| running.asker == Asker::Application(command)) else {
            return;
        };
        if running.awaited.is_some() {
            return;
        }
        let live = self.records.iter().filter(|(_, record)| record.status.is_some_and(Status::is_there));
        let mut awaited = live.map(|(id, _)| id).filter(|id| !running.has_heard(&cx.roster.slot(*id).name)).collect();
        self.retain_addressed(cx.roster, &running.filters, &mut awaited);
        if awaited.is_empty() {
            self.queries.tell(command, Reply::AllAnswered);
        }
        self.queries.running.entry(key).and_modify(|running| running.awaited = Some(awaited));
    }

    /// Stops waiting for a member that has failed or left.
    pub(in crate::serf) fn stop_awaiting(&mut self, member: MemberId) {
        for running in self.queries.running.values_mut() {
            self.queries.answers.extend(running.stop_awaiting(member));
        }
    }
}

impl Running {
    /// Notes that an ack or an answer from this member has been accepted. Returns the reply if that was the last one.
    pub(super) fn note_heard(&mut self, cx: &Cx<'_>, name: &Name) -> Option<(CommandId, Reply)> {
        if self.awaited.is_none() || !self.has_heard(name) {
            return None;
        }
        self.stop_awaiting(cx.roster.find(name.as_bytes())?)
    }

    fn stop_awaiting(&mut self, member: MemberId) -> Option<(CommandId, Reply)> {
        let (Some(awaited), Asker::Application(command)) = (&mut self.awaited, self.asker) else { return None };
        (awaited.remove(&member) && awaited.is_empty()).then_some((command, Reply::AllAnswered))
    }

    /// Whether a member has sent all that the query asks for.
    fn has_heard(&self, name: &Name) -> bool {
        self.answered.contains(name) && (!self.request_ack || self.acked.contains(name))
    }
}
