//! Ends a step of the leave when the tree has spread its message (docs/protocol/broadcast.md 6).
//!
//! The step also waits for gossip, which takes several ticks. Whichever is first ends it. A change of tags waits for
//! gossip alone: its caller relies on the slowest member, of which the acks of our own receivers say nothing.

use core::time::Duration;

use crate::node::Core;
use crate::swim::dissemination::{Path, Reach};
use crate::time::Instant;
use crate::timers::Timer;

/// How far the message has come, with all that we have sent before it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Spread {
    Sent(Instant),
    /// Our own receivers have it, and pass it on.
    Acknowledged(Instant),
}

impl Core {
    /// Must be called when a step of the leave has begun.
    #[inline(never)] // see `Core::settle`
    pub(super) fn await_spread(&mut self, now: Instant) {
        self.spread = Spread::Sent(now);
        if self.awaits_tree() {
            self.timers.arm(Timer::Spread, now + CHECK_INTERVAL);
        }
    }

    /// Handles [`Timer::Spread`].
    pub(super) fn check_spread(&mut self, now: Instant) {
        if !self.awaits_tree() {
            return;
        }
        let dissemination = &self.swim.dissemination;
        match self.spread {
            Spread::Sent(at) if dissemination.is_acknowledged_up_to(at) => self.spread = Spread::Acknowledged(now),
            // An asker stops waiting for a member that has left.
            Spread::Acknowledged(_) if self.serf.owes_answer() => {}
            Spread::Acknowledged(at)
                if dissemination.has_settled(now, at, self.paths.has_datagrams())
                    && !self.has_sent_beside_tree(now) =>
            {
                return self.continue_leave(now);
            }
            Spread::Sent(_) | Spread::Acknowledged(_) => {}
        }
        self.timers.arm(Timer::Spread, now + CHECK_INTERVAL);
    }

    fn awaits_tree(&self) -> bool {
        self.serf.is_spreading_leave() && self.swim.reach_of(Path::Tree) == Reach::All
    }

    /// Whether an event or values of ours were too long for the tree, so that its acks say nothing about them.
    fn has_sent_beside_tree(&self, now: Instant) -> bool {
        self.serf.event_queue_len() > 0 || self.serf.has_sent_long_values(now) || self.drain.has_long_event(now)
    }
}

const CHECK_INTERVAL: Duration = Duration::from_millis(10);
