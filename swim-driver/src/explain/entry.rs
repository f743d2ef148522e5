//! The entries of a timeline, as data, text and JSON.

use core::fmt::{self, Display};
use core::net::SocketAddr;
use std::rc::Rc;

use serde_json::{Map, Value, json};
use swim_core::Event;
use swim_core::internal::describe::Description;

use super::clock::{Clock, SECOND, Time, length};

/// A member's name, escaped for printing.
pub type Name = Rc<str>;

#[derive(Clone, Debug)]
pub struct Entry {
    pub time: Time,
    /// The number of the recording, and the member that has made it.
    pub lane: usize,
    pub member: Name,
    pub what: What,
}

#[derive(Clone, Debug)]
pub enum What {
    Packet(Packet),
    Note(Note),
}

/// A packet, the message of a stream, or the end of a connection.
#[derive(Clone, Debug)]
pub struct Packet {
    pub is_sent: bool,
    pub address: SocketAddr,
    pub peer: Option<Name>,
    pub carrier: &'static str,
    pub len: usize,
    /// The same at both ends. `None` for the end of a connection.
    pub hash: Option<u64>,
    pub messages: Vec<Description>,
    pub fate: Fate,
}

/// The delivery status of a packet: what the recording at its other end says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// No recording of the other end tells.
    Unknown,
    /// The recording of the receiver does not cover this packet.
    Unrecorded,
    /// The recording of the receiver would have the packet, but does not.
    Lost,
    /// The other end is in `lane`. The `delay` may be negative if the clocks differ.
    Arrived { lane: usize, delay: Time },
}

#[derive(Clone, Debug)]
pub struct Note {
    pub class: Class,
    pub about: Description,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// A log event of this level.
    Log(&'static str),
    /// An event for the application.
    Event,
    /// A call by the application.
    Command,
    /// What the recording shows about the process: `start`, `stall`, `clock_jump`, `gap` and `end`.
    Process,
}

impl Note {
    pub fn new(class: Class, kind: &'static str, text: impl Into<String>) -> Self {
        Self { class, about: Description { kind, fields: Vec::new() }, text: text.into() }
    }

    pub fn with(mut self, field: &'static str, value: impl Into<Value>) -> Self {
        self.about.fields.push((field, value.into()));
        self
    }
}

impl Packet {
    /// The peer's name or, if that is unknown, its address.
    pub fn other_end(&self) -> String {
        self.peer.as_deref().map_or_else(|| self.address.to_string(), str::to_owned)
    }
}

impl Fate {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Unrecorded => "unrecorded",
            Self::Lost => "lost",
            Self::Arrived { .. } => "arrived",
        }
    }
}

/// Access to the fields of a message or a note.
pub trait Fields {
    fn get(&self, name: &str) -> Option<&Value>;

    fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.get(name)?.as_i64()
    }

    fn is_about(&self, member: &str) -> bool {
        self.text("member") == Some(member)
    }
}

impl Fields for Description {
    fn get(&self, name: &str) -> Option<&Value> {
        self.fields.iter().find(|(field, _)| *field == name).map(|(_, value)| value)
    }
}

impl Entry {
    pub const fn packet(&self) -> Option<&Packet> {
        if let What::Packet(packet) = &self.what { Some(packet) } else { None }
    }

    /// The messages of a packet, or what a note is about.
    pub fn items(&self) -> &[Description] {
        match &self.what {
            What::Packet(packet) => &packet.messages,
            What::Note(note) => core::slice::from_ref(&note.about),
        }
    }

    pub fn find(&self, kind: &str) -> Option<&Description> {
        self.items().iter().find(|item| item.kind == kind)
    }

    /// The sender and the receiver of a packet, if both are known.
    pub fn ends(&self) -> Option<(&str, &str)> {
        let packet = self.packet().filter(|packet| packet.hash.is_some())?;
        let member = &*self.member;
        let peer = packet.peer.as_deref()?;
        Some(if packet.is_sent { (member, peer) } else { (peer, member) })
    }

    pub const fn class(&self) -> &'static str {
        match &self.what {
            What::Packet(_) => "packet",
            What::Note(Note { class: Class::Log(_), .. }) => "log",
            What::Note(Note { class: Class::Event, .. }) => "event",
            What::Note(Note { class: Class::Command, .. }) => "command",
            What::Note(Note { class: Class::Process, .. }) => "process",
        }
    }

    pub fn has_kind(&self, kind: &str) -> bool {
        let is_lost = self.packet().is_some_and(|packet| packet.fate == Fate::Lost);
        kind == self.class() || (kind == "lost" && is_lost) || self.find(kind).is_some()
    }

    /// Whether the member has recorded this entry, is at the other end, or is what it is about.
    pub fn concerns(&self, member: &str) -> bool {
        *self.member == *member
            || self.packet().is_some_and(|packet| packet.peer.as_deref() == Some(member))
            || self.items().iter().any(|item| item.is_about(member))
    }

    pub fn json(&self, clock: Clock) -> Value {
        let fields = |item: &Description| -> Map<String, Value> {
            item.fields.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
        };
        let mut json = match &self.what {
            What::Packet(packet) => {
                let messages = packet.messages.iter().map(|item| json!({ "kind": item.kind, "fields": fields(item) }));
                json!({
                    "direction": if packet.is_sent { "sent" } else { "received" },
                    "peer": packet.peer.as_deref(),
                    "address": packet.address.to_string(),
                    "carrier": packet.carrier,
                    "len": packet.len,
                    "fate": packet.fate.name(),
                    "delay_us": if let Fate::Arrived { delay, .. } = packet.fate { Some(delay) } else { None },
                    "messages": messages.collect::<Vec<_>>(),
                })
            }
            What::Note(note) => {
                let level = if let Class::Log(level) = note.class { Some(level) } else { None };
                json!({ "kind": note.about.kind, "level": level, "text": note.text, "fields": fields(&note.about) })
            }
        };

        json["time"] = clock.timestamp(self.time).map(|time| format!("{time:.6}")).into();
        json["seconds"] = clock.seconds(self.time).into();
        json["member"] = (*self.member).into();
        json["class"] = self.class().into();
        json
    }
}

impl Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Note(Note { class: Class::Log(level), about, text }) => write!(f, "{level} {text}{}", Listed(about)),
            Self::Note(Note { class: Class::Event | Class::Command, about, text }) => {
                write!(f, "{} {text}", about.kind)
            }
            Self::Note(Note { class: Class::Process, text, .. }) => f.write_str(text),
            Self::Packet(packet) => {
                write!(f, "{} {}", if packet.is_sent { "->" } else { "<-" }, packet.other_end())?;
                if matches!(packet.carrier, "tunnel" | "stream") {
                    write!(f, " by {}", packet.carrier)?;
                }
                for (n, message) in packet.messages.iter().enumerate() {
                    write!(f, "{} {}{}", if n == 0 { ":" } else { ";" }, message.kind, Listed(message))?;
                }
                match packet.fate {
                    Fate::Lost => f.write_str("  [LOST]"),
                    Fate::Unrecorded => f.write_str("  [not recorded there]"),
                    Fate::Arrived { delay, .. } if !packet.is_sent => write!(f, "  [after {}]", length(delay)),
                    Fate::Arrived { delay: delay @ SECOND.., .. } => write!(f, "  [arrives after {}]", length(delay)),
                    Fate::Arrived { .. } | Fate::Unknown => Ok(()),
                }
            }
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "rare kinds are printed with `Debug`")]
pub fn event_text(event: &Event) -> String {
    match event {
        Event::Member { kind, member } => format!("{} {} {}", kind.as_str(), member.name, member.address),
        Event::User { ltime, name, payload, .. } => {
            let len = payload.as_ref().map_or(0, |payload| payload.len());
            format!("user {} at {}, {}", name.escape_ascii(), ltime.0, counted(len, "byte"))
        }
        Event::Query { name, payload, .. } => format!("query {name}, {}", counted(payload.len(), "byte")),
        event => format!("{event:?}"),
    }
}

/// Such as "1 byte" or "2 bytes".
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Fields, each after a space.
struct Listed<'a>(&'a Description);

impl Display for Listed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fields.iter().try_for_each(|(name, value)| match value.as_str() {
            _ if value.is_boolean() => write!(f, " {name}"),
            Some(text) if text.contains([' ', ';', '"']) => write!(f, " {name}=\"{}\"", text.replace('"', "\\\"")),
            Some(text) => write!(f, " {name}={text}"),
            None => write!(f, " {name}={value}"),
        })
    }
}
