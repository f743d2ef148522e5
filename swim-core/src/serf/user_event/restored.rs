//! What a process does when it learns that it was restored from a snapshot of its memory (docs/protocol/restarts.md 5).

use alloc::vec::Vec;

use super::logs::{Fork, ForkStep, Position};
use crate::cx::Cx;
use crate::ids::{Incarnation, MemberId};
use crate::roster::Roster;
use crate::serf::Serf;
use crate::swim::Swim;
use crate::time::Instant;
use crate::wire::message::ProbeDigest;
use crate::wire::serf::event_log::{Header, LogId};

impl Serf {
    /// See [`ProbeDigest::fork`].
    pub(crate) fn fork_of(&self, now: Instant, roster: &Roster, member: MemberId) -> Option<(u64, Header<'_>)> {
        self.logs.as_ref()?.fork(now, || log_of(roster, member))
    }

    /// Compares what a prober knows of our values and events with what we have sent.
    pub(crate) fn check_own_history(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, digest: &ProbeDigest<'_>) {
        if let Some((first, head)) = &digest.fork
            && self.witness_event(cx, head.ltime)
            && let Some(logs) = &mut self.logs
        {
            let fork = Fork { first: *first, head: Position::of(cx.now, head) };
            logs.note_own_fork(LogId::of(head.stamp.name, head.stamp.generation), fork);
        }
        if let Some((version, content)) = digest.values
            && self.values_fingerprints(cx.roster, self.local).is_some_and(|own| own.0 == version && own.1 != content)
        {
            swim.raise_generation(cx, cx.roster.generation(self.local), Incarnation::NONE);
        }
    }

    #[cold]
    pub(crate) fn mend_fork(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, step: ForkStep) {
        match step {
            ForkStep::Tell(name) => {
                if let Some(member) = cx.roster.find(name.as_bytes()) {
                    swim.ping_once(cx, member);
                }
            }
            ForkStep::Mend(forked, fork) => {
                if forked == log_of(cx.roster, self.local) {
                    swim.become_new_process(cx);
                }
                let Some(logs) = &mut self.logs else { return };
                for content in logs.leave_fork(forked, fork, log_of(cx.roster, self.local)) {
                    let (event, mut encoded) = (content.at(self.event_clock.time()), Vec::new());
                    self.codec.encode_serf_user_event(&event, &mut encoded);
                    self.send_event(cx, swim, &event, encoded, true);
                }
            }
        }
    }
}

fn log_of(roster: &Roster, member: MemberId) -> LogId {
    LogId::of(roster.slot(member).name.as_bytes(), roster.generation(member))
}
