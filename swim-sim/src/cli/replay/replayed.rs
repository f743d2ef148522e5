//! Replays one recording, and turns it into entries.

use core::hash::BuildHasher as _;
use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};

use foldhash::quality::FixedState;
use swim_core::internal::describe::Describer;
use swim_core::internal::tap::{Content, Traffic};
use swim_core::node::input::Input;
use swim_core::node::trace::journal::{self, fingerprint};
use swim_core::node::trace::{Output, Replay, ReplayError, Step};
use swim_core::{Instant, Member, Node, Status};
use swim_driver::internal::explain::clock::{Time, micros};
use swim_driver::internal::explain::entry::{Class, Entry, Fate, Name, Note, Packet, What, event_text};
use swim_driver::internal::explain::lane::{Inputs, Summary, clock_jump, hash_of, stall};
use swim_driver::internal::explain::printable::printable;

use crate::cli::Failure;
use crate::cli::replay::check::{build, cut_off_text, damage_text};
use crate::cli::replay::{Source, log};

/// The entries of one recording, at the times of its own clock.
pub(super) struct Replayed<'a> {
    replay: Replay<'a>,
    number: usize,
    pub(super) summary: Summary,
    /// The time that belongs to the origin of the node's clock.
    origin: Time,
    /// Packets before this time are not decoded.
    pub(super) decodes_from: Time,
    describer: Option<Describer>,
    directory: Directory,
    ready: VecDeque<Entry>,
    is_over: bool,
}

impl<'a> Replayed<'a> {
    pub(super) fn new(source: &'a Source, number: usize) -> Result<Self, Failure> {
        log::take();
        let mut replay = source.replay()?;
        replay.tap();
        let (now, local) = (replay.now(), replay.node().local());
        let origin = replay.peek().and_then(|(at, input)| origin_by(at, &input));
        let start = origin.map_or(0, |origin| origin + time_of(now));
        let summary = Summary {
            member: printable(&local.name().to_string()).into(),
            address: local.address(),
            start,
            end: start,
            has_time_of_day: origin.is_some(),
            has_stopped: false,
            is_exact: true,
            faults: Vec::new(),
            is_copy: false,
            inputs_end: Some(start),
            spans: Vec::new(),
        };
        let text = format!("starts at {}, version {}", summary.address, build(replay.build(), replay.commit()));
        let mut lane = Self {
            replay,
            number,
            summary,
            origin: start - time_of(now),
            decodes_from: Time::MAX,
            describer: None,
            directory: Directory::default(),
            ready: VecDeque::new(),
            is_over: false,
        };
        lane.note(Note::new(Class::Process, "start", text));
        log::take().into_iter().for_each(|note| lane.note(note));
        Ok(lane)
    }

    fn note(&mut self, note: Note) {
        self.push(What::Note(note));
    }

    fn push(&mut self, what: What) {
        let Summary { member, end, .. } = &self.summary;
        self.ready.push_back(Entry { time: *end, lane: self.number, member: member.clone(), what });
    }

    fn step(&mut self) {
        if let Some((at, input)) = self.replay.peek() {
            self.note_stall(at);
            self.note_input(at, &input);
        }
        // Before the step, which may remove the key of the packet that it receives.
        let decodes = self.summary.end >= self.decodes_from;
        if decodes && !self.describer.as_ref().is_some_and(|describer| describer.is_current(self.replay.node())) {
            self.describer = Describer::of(self.replay.node());
        }
        // Another build may report other events although it sends the same packets, so prefer the recorded event.
        let mut event = self.replay.peek_event();
        let step = self.replay.step(|output| {
            if let Output::Event(rerun) = output {
                event.get_or_insert(rerun);
            }
        });
        let event = event.map(|event| Note::new(Class::Event, "event", printable(&event_text(&event))));
        let (sent, received): (Vec<_>, Vec<_>) = self.replay.tap().into_iter().partition(|traffic| traffic.is_sent);
        received.iter().for_each(|traffic| self.note_traffic(traffic));
        log::take().into_iter().chain(event).for_each(|note| self.note(note));
        sent.iter().for_each(|traffic| self.note_traffic(traffic));
        match step {
            Ok(Step::Input(_) | Step::Checkpoint) => {}
            Ok(Step::End) => self.end(cut_off_text(&self.replay)),
            Err(error @ ReplayError::Diverged { .. }) => {
                if core::mem::take(&mut self.summary.is_exact) {
                    let recorder = build(self.replay.build(), self.replay.commit());
                    self.summary.faults.push(format!(
                        "{error}. From there on, what it sends and logs is what this build would do; \
                         replay it with {recorder}"
                    ));
                }
            }
            Err(error) => self.end(Some(damage_text(&self.replay, &error))),
        }
    }

    /// Notes that the member did not run, if its next input, `at` this time, comes long after a timer was due.
    fn note_stall(&mut self, at: Instant) {
        let (node, now) = (self.replay.node(), self.replay.now());
        let Some(due) = node.poll_timeout().filter(|_| !self.summary.has_stopped) else { return };
        let (late, idle) = (micros(at - due.max(now)), micros(at - now));
        // Another build may have other timers, but each member has an input in each probe interval.
        let doubt = if self.summary.is_exact { 0 } else { micros(node.config().swim.probe_interval) };
        if late > STALL_MIN + doubt {
            self.note(stall(late, idle));
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "all other inputs are commands")]
    fn note_input(&mut self, at: Instant, input: &Input<'_>) {
        self.summary.end = self.origin + time_of(at);
        match input {
            Input::Datagram { .. } | Input::AcceptStream { .. } | Input::Stream { .. } => {}
            Input::Timeout | Input::PollTransmit | Input::PollEvent => {}
            Input::TimeOfDay { .. } => {
                let jump =
                    origin_by(at, input).filter(|_| self.summary.has_time_of_day).map_or(0, |to| to - self.origin);
                clock_jump(jump).into_iter().for_each(|note| self.note(note));
                self.origin += jump;
                self.summary.end += jump;
            }
            command => {
                self.summary.has_stopped |= *command == Input::Drain;
                let text: String = command_text(command).chars().take(COMMAND_LEN_MAX).collect();
                self.note(Note::new(Class::Command, "command", text));
            }
        }
    }

    fn note_traffic(&mut self, traffic: &Traffic) {
        let of_packet = |carrier, bytes| (carrier, Some(hash_of(carrier, fingerprint(bytes))));
        let (carrier, measured) = match &traffic.content {
            Content::Datagram(bytes) => of_packet("datagram", bytes),
            Content::Tunnelled(bytes) => of_packet("tunnel", bytes),
            Content::Message(_, bytes) => ("stream", Some((bytes.len(), FixedState::default().hash_one(bytes)))),
            Content::Closed | Content::Failed(_) => ("connection", None),
        };
        let packet = Packet {
            is_sent: traffic.is_sent,
            address: traffic.peer,
            peer: self.directory.name_at(self.replay.node(), traffic.peer),
            carrier,
            len: measured.map_or(0, |(len, _)| len),
            hash: measured.map(|(_, hash)| hash),
            messages: self.describer.as_mut().map(|describer| describer.describe(traffic)).unwrap_or_default(),
            fate: Fate::Unknown,
        };
        self.push(What::Packet(packet));
    }

    fn end(&mut self, fault: Option<Failure>) {
        self.summary.faults.extend(fault);
        self.summary.inputs_end = Some(self.summary.end);
        self.is_over = true;
    }
}

impl Inputs for Replayed<'_> {
    fn summary(&self) -> &Summary {
        &self.summary
    }
}

impl Iterator for Replayed<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        while self.ready.is_empty() && !self.is_over {
            self.step();
        }
        self.ready.pop_front()
    }
}

/// The members that a node knows, by address.
#[derive(Default)]
struct Directory {
    known: BTreeMap<SocketAddr, (swim_core::Name, Name)>,
    /// The node's count of changes when `known` was filled.
    changes: u64,
}

impl Directory {
    fn name_at(&mut self, node: &Node, address: SocketAddr) -> Option<Name> {
        let changes = node.status_changes() + node.stats().member_updates;
        let is_live = |member: &Member<'_>| matches!(member.status(), Status::Alive | Status::Leaving);
        let is_there = |name: &swim_core::Name| {
            node.member(name.as_bytes()).is_some_and(|it| it.address() == address && is_live(&it))
        };
        if changes != self.changes && !self.known.get(&address).is_some_and(|(name, _)| is_there(name)) {
            self.changes = changes;
            // Live members come last, and so replace members that had their addresses before.
            let (live, gone): (Vec<_>, Vec<_>) = node.members().partition(is_live);
            let members = gone.into_iter().chain(live);
            self.known = members
                .map(|it| (it.address(), (it.name().clone(), printable(&it.name().to_string()).into())))
                .collect();
        }
        self.known.get(&address).map(|(_, name)| name.clone())
    }
}

fn time_of(instant: Instant) -> Time {
    micros(instant - Instant::ZERO)
}

/// The time that belongs to the origin of the node's clock, if this input tells.
fn origin_by(at: Instant, input: &Input<'_>) -> Option<Time> {
    if let Input::TimeOfDay { since_epoch } = input { Some(micros(*since_epoch) - time_of(at)) } else { None }
}

/// Shows names and payloads as text, where `Debug` would list their bytes.
#[expect(clippy::wildcard_enum_match_arm, reason = "`Debug` is good enough for the rest")]
fn command_text(command: &Input<'_>) -> String {
    let text = String::from_utf8_lossy;
    match command {
        Input::UserEvent { event } => {
            format!("UserEvent {:?} payload={:?}", text(event.name), text(event.payload.unwrap_or_default()))
        }
        Input::Fail { to, reason, details } => format!("Fail {to:?} {reason:?} details={:?}", text(details)),
        Input::Query { name, payload, .. } | Input::QueryWithFailures { name, payload, .. } => {
            format!("Query {:?} payload={:?}", text(name), text(payload.map_or(&[], |payload| payload)))
        }
        Input::Respond { to, payload } => format!("Respond {to:?} payload={:?}", text(payload)),
        Input::Send { to, payload, by } => format!("Send {:?} by={by:?} payload={:?}", text(to), text(payload)),
        Input::SetValue { key, value, lifetime } => {
            format!("SetValue {key:?} lifetime={lifetime:?} value={:?}", text(value))
        }
        Input::ForceLeave { name, prune } => format!("ForceLeave {:?} prune={prune}", text(name)),
        Input::Ping { name } => format!("Ping {:?}", text(name)),
        Input::CheckPath { name } => format!("CheckPath {:?}", text(name)),
        // Recordings contain the ids of keys, and not the keys themselves.
        _ => format!("{command:?}"),
    }
}

const STALL_MIN: Time = journal::STALL_MIN as Time;
const COMMAND_LEN_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use swim_core::serf::user_event::UserEvent;

    use super::*;

    #[test]
    fn commands_show_their_text_escaped() {
        let event = UserEvent { name: b"deploy", payload: Some(b"v2\x1b\n"), coalesce: false };
        assert_eq!(command_text(&Input::UserEvent { event }), r#"UserEvent "deploy" payload="v2\u{1b}\n""#);
    }
}
