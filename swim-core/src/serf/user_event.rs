//! User events: messages that an application sends to all members (docs/protocol/serf.md 9). Each is reported once,
//! however often it is received. The native protocol numbers events for that (`user_event/logs/`). Events without a
//! number are recognised because `user_event/buffer.rs` remembers the recent ones.

mod buffer;
mod cursor;
mod digest;
mod lag;
pub(crate) mod logs;
mod numbered;
mod timeline;

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use self::buffer::UserEvents;
use self::buffer::Verdict;
pub(crate) use self::cursor::{Cursor, History};
use self::logs::micros;
use crate::cx::Cx;
use crate::ids::LamportTime;
use crate::log::{Escaped, log_some};
use crate::serf::coalesce::Sending;
use crate::serf::event::{Event, EventOrigin};
use crate::serf::queues::Queue;
use crate::serf::{Serf, broadcast};
use crate::swim::Swim;
use crate::swim::dissemination::{Path, Reach};
use crate::wire::message::Bytes;
use crate::wire::reader::Reader;
use crate::wire::serf::event_log::{Header, Reading, Stamp};
use crate::wire::serf::{Origin, PushPullState, UserEvent as Message, write_origin};

/// A message for the applications on all members. See [`Node::user_event`](crate::Node::user_event). Later versions
/// will not add fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserEvent<'a> {
    /// The name of the event; not necessarily UTF-8.
    #[serde(borrow, with = "serde_bytes")]
    pub name: &'a [u8],
    /// Additional data. HashiCorp's Serf does not distinguish an absent payload from an empty one.
    #[serde(borrow, with = "serde_bytes")]
    pub payload: Option<&'a [u8]>,
    /// Whether members may report only the last of several events with this name that arrive in quick succession.
    pub coalesce: bool,
}

/// The user event is too long and was not sent. `Display` writes the same text as HashiCorp's Serf.
///
/// ```
/// use swim_core::UserEvent;
/// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
/// # use pair::*;
/// # let (mut now, mut a, mut b) = two();
///
/// let payload = [0; 600];
/// let error = a.user_event(now, UserEvent { name: b"deploy", payload: Some(&payload), coalesce: true }).unwrap_err();
/// assert_eq!((error.len, error.max, error.configured), (606, 512, true));
/// assert_eq!(error.to_string(), "user event exceeds configured limit of 512 bytes before encoding");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventTooLarge {
    /// Length of the name and the payload in bytes. If `encoded` is set, the length of the whole encoded message.
    pub len: usize,
    /// The exceeded limit in bytes: either the configured one or [`USER_EVENT_LEN_MAX`].
    pub max: usize,
    /// Whether the name and the payload are short enough, and only the encoded message is too long.
    pub encoded: bool,
    /// Whether `max` is the configured limit.
    pub configured: bool,
}

impl fmt::Display for EventTooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { max, .. } = self;
        match (self.encoded, self.configured) {
            (false, true) => write!(f, "user event exceeds configured limit of {max} bytes before encoding"),
            (false, false) => write!(f, "user event exceeds sane limit of {max} bytes before encoding"),
            (true, true) => write!(f, "encoded user event exceeds configured limit of {max} bytes after encoding"),
            (true, false) => write!(f, "encoded user event exceeds reasonable limit of {max} bytes after encoding"),
        }
    }
}

impl core::error::Error for EventTooLarge {}

/// Maximum length of a user event in bytes, even if a higher limit is configured. HashiCorp's Serf never sends a longer
/// event, and we accept none.
pub const USER_EVENT_LEN_MAX: usize = 9 * 1024;

impl Serf {
    /// Sends a user event to all members. Returns its Lamport time.
    pub(crate) fn user_event(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        event: &UserEvent<'_>,
    ) -> Result<LamportTime, EventTooLarge> {
        let UserEvent { name, payload, coalesce } = *event;
        self.check_len(name.len() + payload.unwrap_or_default().len(), false)?;
        let ltime = self.event_clock.time();
        let event = Message { ltime, name, payload: payload.map(Bytes::from), coalesce };
        let mut encoded = Vec::with_capacity(name.len() + payload.unwrap_or_default().len() + buffer::EVENT_OVERHEAD);
        self.codec.encode_serf_user_event(&event, &mut encoded);
        self.check_len(encoded.len(), true)?;
        self.send_event(cx, swim, &event, encoded, false);
        Ok(ltime)
    }

    /// Sends an event with the current Lamport time. Our own application gets it too, unless it `is_told` already.
    fn send_event(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        event: &Message<'_>,
        mut encoded: Vec<u8>,
        is_told: bool,
    ) {
        self.event_clock.increment();
        let origin = Some(Origin::of(cx.roster.slot(swim.local()).name.as_bytes()));
        write_origin(self.codec, origin, &mut encoded);
        if self.logs.is_some() {
            self.number_own_event(cx, event, is_told, &mut encoded);
            let len = encoded.len();
            // Later events stay behind this one anyway.
            let version = self.records.values.take_own_change();
            if let Some(pause) = event.coalesce.then(|| self.user_coalescer.note_own_event(cx.now)).flatten() {
                Header::write_version(version.unwrap_or(0), &mut encoded);
                Header::write_pause(pause, &mut encoded);
            } else if let Some(version) = version {
                Header::write_version(version, &mut encoded);
            }
            if encoded.len() > swim.dissemination.body_len_max() {
                encoded.truncate(len);
            }
        } else {
            self.handle_user_event(cx, event, origin);
        }
        if broadcast(cx, swim, &encoded, Path::Local) == Reach::Partial {
            self.queue_user_event(cx, swim, &encoded);
        }
    }

    fn check_len(&self, len: usize, encoded: bool) -> Result<(), EventTooLarge> {
        for (max, configured) in [(self.config.user_event_size_limit, true), (USER_EVENT_LEN_MAX, false)] {
            if len > max {
                return Err(EventTooLarge { len, max, encoded, configured });
            }
        }
        Ok(())
    }

    /// Handles a received user event, whose fields are followed by `rest`. Returns whether the event is new and should
    /// be passed on. If it is already known, this costs only a look-up.
    pub(super) fn receive_user_event(
        &mut self,
        cx: &mut Cx<'_>,
        event: &Message<'_>,
        rest: &mut Reader<'_>,
        path: Path,
    ) -> bool {
        let origin = Origin::read(self.codec, rest);
        if self.logs.is_none() {
            return self.handle_user_event(cx, event, origin);
        }
        match Stamp::read(rest) {
            Some(stamp) => {
                // Gossip does not name its cluster, and may be meant for a node that had our address. If the event is
                // one of ours after all, repair brings it.
                let is_known = |id| cx.roster.generation(id).is_same_process(stamp.generation);
                let is_stranger = |from| self.records.iter().all(|(id, _)| cx.roster.address(id) != from);
                if path == Path::Gossip
                    && !cx.roster.find(stamp.name).is_some_and(is_known)
                    && cx.packet.from.is_some_and(is_stranger)
                {
                    return false;
                }
                let header = Header { stamp, ltime: event.ltime, age: Header::read_age(rest) };
                if let Some(version) = Header::read_version(rest)
                    && let Some(sender) = cx.roster.find(stamp.name).filter(|id| is_known(*id))
                    && self.records.version_of(cx.roster, sender) < version
                {
                    self.logs.iter_mut().for_each(|logs| logs.await_values(cx.now, &stamp, version));
                }
                self.handle_numbered(cx, event, &header, Header::read_pause(rest), path)
            }
            None => self.handle_user_event(cx, event, origin),
        }
    }

    /// Handles a user event without a number from any member, including ourselves. Returns whether it is new.
    pub(super) fn handle_user_event(&mut self, cx: &mut Cx<'_>, event: &Message<'_>, origin: Option<Origin>) -> bool {
        let Message { ltime, name, .. } = *event;
        if !self.witness_event(cx, ltime) {
            return false;
        }
        let current = self.event_clock.time();
        match self.user_events.remember(&self.config, (cx.now, current), event, origin, None) {
            Verdict::New => {
                self.cursor.note_unmarked(ltime);
                self.snapshot.on_user_event(cx.stats, ltime);
                self.tell_user(cx, event, None, Sending { time: micros(cx.now), pause: Duration::ZERO });
                true
            }
            Verdict::Known | Verdict::KnownWithoutNumber | Verdict::Unwanted => false,
            Verdict::TooOld => {
                log_some!(cx, WARN, "user_event_old", event = Escaped(name), time = ltime, current = current);
                cx.stats.user_events_old += 1;
                false
            }
            Verdict::OverLimit => {
                cx.stats.user_events_over_limit += 1;
                false
            }
        }
    }

    /// Moves the event clock past `time`. Returns false if the time is implausible.
    fn witness_event(&mut self, cx: &mut Cx<'_>, time: LamportTime) -> bool {
        let is_plausible = self.event_clock.witness(time);
        cx.stats.lamport_times_refused += u64::from(!is_plausible);
        is_plausible
    }

    /// Merges the user events in the state of the member `sender` into ours. Before this call, our event clock must
    /// have caught up with the event clock in that state.
    pub(super) fn merge_user_events(
        &mut self,
        cx: &mut Cx<'_>,
        sender: &[u8],
        state: &PushPullState<'_>,
        history: History,
    ) {
        let sender = cx.roster.find(sender).filter(|id| *id != self.local);
        let rest = &mut Reader::new(if self.logs.is_some() { state.rest() } else { &[] });
        self.follow_cursor(cx);
        let has_logs = rest.remaining() > 0;
        let is_first = sender.is_some() && self.cursor.meet(cx.now, self.event_clock.time(), has_logs);
        let skips = match history {
            History::Skipped | History::SkippedBefore => true,
            History::Replayed => false,
            History::Brought if state.events.clone().next().is_some() => false,
            // Our cluster has found us. Version 0.1.2 would bring us its day-old events, without their numbers.
            History::Usual | History::Brought => is_first && has_logs && !self.cursor.resumes(),
        };
        // If the other node's event clock is still ahead of ours, we have refused its time as implausible.
        if skips && state.clocks.event <= self.event_clock.time() {
            let last = LamportTime(state.clocks.event.0.saturating_sub(1));
            self.user_events.ignore_before(state.clocks.event);
            self.snapshot.on_user_event(cx.stats, last);
            if is_first && !has_logs {
                self.cursor.pass(last);
            }
        }
        let mut heads: Vec<_> = core::iter::from_fn(|| Header::read_optional(rest)).collect();
        let mut numbered = Vec::new();
        for slot in state.events.clone() {
            for event in slot.events {
                let event = Message { ltime: slot.ltime, name: event.name, payload: event.payload, coalesce: false };
                match Header::read_optional(rest) {
                    Some(header) => numbered.push((event, Header { ltime: slot.ltime, ..header })),
                    None => _ = self.handle_user_event(cx, &event, None),
                }
            }
        }
        let reading = Reading::read(rest);
        self.cursor.compare_clocks(cx.now, reading);
        for header in heads.iter_mut().chain(numbered.iter_mut().map(|(_, header)| header)) {
            *header = self.dated(cx.now, *header, reading);
        }
        self.merge_logs(cx, sender, &heads, numbered, history);
    }

    /// Queues an encoded user event for gossip.
    pub(super) fn queue_user_event(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, encoded: &[u8]) {
        if !self.fits(cx, encoded) {
            return; // Full state exchanges will deliver it.
        }
        if swim.active() == 0 && self.logs.is_some() && self.cursor.has_met() {
            return; // Our cluster gets it by repair when we are back. Gossip would repeat it for minutes.
        }
        self.user_events.broadcasts.insert(None, None, |buf| buf.extend_from_slice(encoded));
        self.bound(cx, Queue::UserEvents);
        swim.gossip_events(cx);
    }

    /// Reports a user event to the application, immediately or after coalescing.
    fn tell_user(&mut self, cx: &mut Cx<'_>, event: &Message<'_>, origin: Option<EventOrigin>, sent: Sending) {
        let Message { ltime, name, coalesce, .. } = *event;
        let payload = event.payload.as_deref();
        cx.stats.user_events += 1;
        let Self { events, user_coalescer, .. } = self;
        if coalesce && user_coalescer.is_on() {
            user_coalescer.hold(cx, events, event, origin, sent);
            return;
        }
        let event = || Event::User { ltime, name: name.into(), payload: payload.map(Into::into), coalesce };
        events.push_from(cx.stats, origin, event);
    }
}

#[cfg(test)]
mod tests;
