//! Sends what the node has accepted before it stops (docs/protocol/broadcast.md).

use core::time::Duration;

use crate::node::input::Input;
use crate::node::stream::role::{Dial, Initiator, Role};
use crate::node::{Core, Node};
use crate::outbox::Outgoing;
use crate::serf::user_event::send::Spreads;
use crate::swim::Swim;
use crate::time::Instant;

/// Keeps track of what the node has sent, but will get no ack for.
#[derive(Debug, Default)]
pub(super) struct Drain {
    /// Until when a packet may still be in a tunnel.
    tunnelled_until: Instant,
    /// Until when our last user event that fits no packet may be known to this node alone.
    long_event_until: Instant,
    /// Whether full state exchanges have been started to pass that event on.
    pub(super) is_exchanging: bool,
    /// When we have accepted our last user event.
    pub(super) last_event: Option<Instant>,
}

impl Drain {
    pub(super) fn has_long_event(&self, now: Instant) -> bool {
        now < self.long_event_until
    }

    /// Must be called after the application has sent a user event.
    pub(super) fn note_event(&mut self, now: Instant, spreads: Spreads) {
        self.last_event = Some(now);
        if spreads == Spreads::InFullStates {
            self.long_event_until = now + LONG_EVENT_SPREADS;
        }
    }

    /// Must be called after a packet has been put into a tunnel, which may still have to connect.
    pub(super) fn note_tunnelled(&mut self, now: Instant, swim: &Swim, outgoing: &Outgoing) {
        if let Outgoing::User { .. } | Outgoing::Direct { .. } | Outgoing::Gossip { .. } | Outgoing::Events { .. } =
            outgoing
        {
            self.tunnelled_until = now + swim.dissemination.settling_time() * 2;
        }
    }
}

/// # Stopping
impl Node {
    /// Prepares the node to stop. This cannot be undone.
    ///
    /// Keep driving the node until [`is_drained`](Self::is_drained) returns true or your own deadline passes. Do not
    /// give it any more commands. While it drains, the node:
    ///
    /// - gossips every 10 ms;
    /// - does not acknowledge messages that it would have to forward, so that their senders choose another member;
    /// - exchanges its full state with up to eight members, if it has just sent a user event that is too long for a
    ///   packet;
    /// - announces on its open connections that it is stopping on purpose. A node that stops without this call [counts
    ///   as crashed](crate::swim::config::Config::crash_detection).
    ///
    /// Draining does not leave the cluster. Complete a [`leave`](Self::leave) first, or the other members mark this
    /// member as failed.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::UserEvent;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// a.user_event(now, UserEvent { name: b"done", payload: None, coalesce: false })?;
    /// a.drain(now);
    /// assert!(!a.is_drained(now));
    /// # run(&mut now, [&mut a, &mut b], 1);
    /// // After the event has been sent and acknowledged:
    /// assert!(a.is_drained(now));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn drain(&mut self, now: Instant) {
        let input = || Input::Drain;
        self.enter(now, input, |core| {
            if let Some(journal) = &mut core.lines.journal {
                journal.head.has_stopped = true;
            }
            core.elections.stop();
            let (mut cx, _, tunnels) = core.tunnel_parts(now);
            tunnels.say_farewell(&mut cx);

            let has_long_event = core.drain.has_long_event(now);
            core.drain.long_event_until = Instant::ZERO;
            core.drain.is_exchanging |= has_long_event;
            let (mut cx, swim, serf) = core.parts(now);
            let (events, parts) = &mut serf.lend();
            events.stop_coalescing(&mut cx, parts);
            swim.drain(&mut cx, if has_long_event { EXCHANGES } else { 0 });
        });
    }

    /// Whether everything that the node has accepted has been sent, and no acknowledgement is outstanding.
    ///
    /// This covers user events, queries and their answers, values, tags, messages, the node's leave, and anything that
    /// it must forward for other members.
    ///
    /// Always wait with a deadline: an unresponsive member keeps the result false until that member is marked as
    /// failed. Poll every few milliseconds, because the result can become true as time passes, without any of the
    /// node's timers firing. See [`drain`](Self::drain) for an example.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (now, mut a, b) = two();
    /// a.set_value(now, "shards", b"1-9", None)?;
    /// assert!(!a.is_drained(now));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_drained(&self, now: Instant) -> bool {
        let Core { swim, serf, streams, commands, outbox, drain, tunnels, .. } = &self.core;
        let has_stream = streams.open.values().any(|stream| match stream.role {
            Role::Message(_) => true,
            Role::PushPull { dial: Dial { initiator: Initiator::AntiEntropy, .. }, .. } => drain.is_exchanging,
            Role::PushPull { .. }
            | Role::Accepted
            | Role::Probe(_)
            | Role::PortCheck(_)
            | Role::Trial { .. }
            | Role::Fetch(_)
            | Role::Events
            | Role::Journal(_) => false,
        });
        let has_broadcast = swim.dissemination.has_unacknowledged()
            || serf.has_unsent(now)
            || serf.has_unconfirmed_responses()
            || commands.has_updates()
            || drain.has_long_event(now);
        let is_waiting = has_stream || now < drain.tunnelled_until || (has_broadcast && swim.active() > 0);
        outbox.is_empty() && !self.has_segments_to_send() && tunnels.is_flushed() && !is_waiting
    }

    /// For the driver: whether we have accepted a user event while our cluster was out of reach, and the cluster is
    /// still out of reach. Waiting would not help then, so [`is_drained`](Self::is_drained) is true all the same.
    #[doc(hidden)]
    pub fn has_stranded_event(&self) -> bool {
        let Core { swim, serf, drain, .. } = &self.core;
        let has_cluster = !serf.records().failed().is_empty() || serf.healer.seeds.awaits_members();
        has_cluster && swim.active() == 0 && drain.last_event.is_some_and(|sent| !swim.has_been_heard_since(sent))
    }
}

/// How many members get a user event that fits no packet directly. The others get it from these.
const EXCHANGES: usize = 8;
/// After this time, we assume that the periodic full state exchanges have passed such an event on.
const LONG_EVENT_SPREADS: Duration = Duration::from_secs(300);
