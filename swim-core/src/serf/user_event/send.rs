//! Hands user events to the tree, or else to gossip.

use super::logs::ForkStep;
use super::{EventTooLarge, UserEvent};
use crate::cx::Cx;
use crate::ids::{Incarnation, LamportTime};
use crate::serf::queues::Queue;
use crate::serf::{Serf, broadcast};
use crate::swim::Swim;
use crate::swim::dissemination::{Path, Reach};
use crate::wire::message::ProbeDigest;

/// A user event of ours that has been accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentEvent {
    pub(crate) ltime: LamportTime,
    pub(crate) spreads: Spreads,
}

/// How a user event reaches the other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spreads {
    InPackets,
    /// Some members need it by gossip, but it fits no packet.
    InFullStates,
}

impl Serf {
    /// Sends a user event to all members.
    pub(crate) fn user_event(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        event: &UserEvent<'_>,
    ) -> Result<SentEvent, EventTooLarge> {
        let ltime = self.user_events.time();
        let (events, serf) = &mut self.lend();
        let encoded = events.send(cx, serf, swim, event)?;
        let spreads = self.spread_user_event(cx, swim, &encoded, Path::Local);
        Ok(SentEvent { ltime, spreads })
    }

    /// Passes on an encoded user event that has come by this `path`.
    pub(in crate::serf) fn spread_user_event(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        encoded: &[u8],
        path: Path,
    ) -> Spreads {
        if broadcast(cx, swim, encoded, path) == Reach::Partial {
            return self.queue_user_event(cx, swim, encoded);
        }
        Spreads::InPackets
    }

    /// Queues an encoded user event for gossip.
    pub(in crate::serf) fn queue_user_event(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, encoded: &[u8]) -> Spreads {
        if !self.fits(cx, encoded) {
            return Spreads::InFullStates;
        }
        if swim.active() == 0 && self.user_events.has_logs() && self.user_events.cursor().has_met() {
            // Our cluster gets it by repair when we are back. Gossip would repeat it for minutes.
            return Spreads::InPackets;
        }
        self.event_gossip.insert(None, None, |buf| buf.extend_from_slice(encoded));
        self.bound(cx, Queue::UserEvents);
        swim.gossip_events(cx);
        Spreads::InPackets
    }

    /// Compares what a prober knows of our values and events with what we have sent.
    pub(crate) fn check_own_history(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, digest: &ProbeDigest<'_>) {
        self.user_events.check_own_log(cx, digest);
        if let Some((version, content)) = digest.values
            && self.values_fingerprints(cx.roster, self.local).is_some_and(|own| own.0 == version && own.1 != content)
        {
            swim.raise_generation(cx, cx.roster.generation(self.local), Incarnation::NONE);
        }
    }

    /// Acts on the news that a process was restored from a snapshot of its memory.
    #[cold]
    pub(crate) fn repair_fork(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, step: ForkStep) {
        match step {
            ForkStep::Tell(name) => {
                if let Some(member) = cx.roster.find(name.as_bytes()) {
                    swim.ping_once(cx, member);
                }
            }
            ForkStep::Repair(forked, fork) => {
                for content in self.user_events.leave_fork(cx, swim, forked, fork) {
                    let (events, serf) = &mut self.lend();
                    let encoded = events.send_again(cx, serf, swim, &content);
                    self.spread_user_event(cx, swim, &encoded, Path::Local);
                }
            }
        }
    }
}
