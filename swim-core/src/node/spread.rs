//! Ends a step of the leave, or a change of tags, when the tree has spread its message (docs/protocol/broadcast.md 6).
//!
//! Both also wait for gossip, which takes several ticks. Whichever is first ends the wait.

use core::time::Duration;

use crate::node::commands::Commands;
use crate::node::drain::Drain;
use crate::path::Paths;
use crate::serf::Serf;
use crate::swim::Swim;
use crate::swim::dissemination::{Path, Reach};
use crate::time::Instant;

/// How far the message of the current step has come, together with all that we have sent before it, and since when.
#[derive(Clone, Copy, Debug)]
pub(super) enum Spread {
    Sent(Instant),
    /// Our own receivers have it, and pass it on.
    Acknowledged(Instant),
}

impl Spread {
    /// Whether the tree can end the current step of a leave, or the wait for new tags.
    pub(super) fn is_awaited(swim: &Swim, serf: &Serf, commands: &Commands) -> bool {
        (serf.is_spreading_leave() || commands.has_updates()) && swim.reach_of(Path::Tree) == Reach::All
    }

    /// Returns whether the step can end.
    pub(super) fn advance(&mut self, now: Instant, swim: &Swim, serf: &Serf, drain: &Drain, paths: &Paths) -> bool {
        match *self {
            Self::Sent(at) => {
                if swim.dissemination.is_acknowledged_up_to(at) {
                    *self = Self::Acknowledged(now);
                }
                false
            }
            // An asker stops waiting for a member that has left, so our answers to open queries have to arrive first.
            Self::Acknowledged(_) if serf.is_spreading_leave() && serf.owes_answer() => false,
            Self::Acknowledged(_) if serf.is_spreading_leave() && has_sent_beside_tree(now, serf, drain) => false,
            Self::Acknowledged(at) => swim.dissemination.has_settled(now, at, paths.has_datagrams()),
        }
    }
}

/// Whether an event or values of ours were too long for the tree, so that its acks say nothing about them.
fn has_sent_beside_tree(now: Instant, serf: &Serf, drain: &Drain) -> bool {
    serf.event_queue_len() > 0 || serf.has_sent_long_values(now) || drain.has_long_event(now)
}

pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(10);
