//! One line of a snapshot: how it is read and written.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::fmt::{self, Write};
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::{Details, Mark, details, sender, token};
use crate::ids::{LamportTime, fmt_escaped};
use crate::wire::codec::Codec;

/// One line of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Record<'a> {
    /// The member is alive.
    Alive {
        /// The member's name. If it is empty or contains a line feed, the record is not written to the file.
        #[serde(borrow, with = "serde_bytes")]
        name: Cow<'a, [u8]>,
        /// The member's address.
        address: SocketAddr,
    },
    /// The member has left or failed.
    NotAlive {
        /// The member's name. If it is empty or contains a line feed, the record is not written to the file.
        #[serde(borrow, with = "serde_bytes")]
        name: Cow<'a, [u8]>,
    },
    /// The last recorded time of the Lamport clock for joins and leaves.
    Clock(LamportTime),
    /// The Lamport time of the last user event.
    EventClock(LamportTime),
    /// The Lamport time of the last query.
    QueryClock(LamportTime),
    /// The local node has left the cluster.
    Leave,
    /// The cluster's identity in the native protocol. Written as a comment, which other programs skip.
    Cluster(u64),
    /// The cluster's protocol. Written as a comment, which other programs skip.
    Wire(Codec),
    /// Part of this node's position in the user events and named queries, with the native protocol. Written as a
    /// comment, which other programs skip.
    Cursor(Mark),
    /// The highest fencing token that this node knows in an election. Written as a comment, which other programs skip.
    /// See [`Node::sync_tokens`](crate::Node::sync_tokens).
    Token {
        /// The name of the election.
        #[serde(borrow, with = "serde_bytes")]
        election: Cow<'a, [u8]>,
        /// The token.
        token: u64,
    },
    /// A member's tags, and whether it has failed. Written as a comment, which other programs skip.
    Member {
        /// The member's name. If it is empty or contains a line feed, the record is not written to the file.
        #[serde(borrow, with = "serde_bytes")]
        name: Cow<'a, [u8]>,
        /// What is known about it.
        details: Details,
    },
    /// When a process has sent the last user event that this node is done with. Written as a comment, which other
    /// programs skip.
    Sent {
        /// The member's name.
        #[serde(borrow, with = "serde_bytes")]
        name: Cow<'a, [u8]>,
        /// The [generation](crate::Generation) of the process.
        generation: u64,
        /// The time of day, in microseconds since 1970.
        time: u64,
    },
}

impl<'a> Record<'a> {
    /// Parses one line, which must not include the line feed. Returns `None` if the line contains nothing to restore:
    /// an empty line, a comment, or a coordinate in an old file.
    ///
    /// # Errors
    ///
    /// Returns a [`LineError`] if the line is invalid. The other lines of the file can still be used.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::LamportTime;
    /// use swim_core::serf::snapshot::{LineError, Record};
    ///
    /// let alive = Record::Alive { name: b"web 1"[..].into(), address: "10.0.0.7:7946".parse()? };
    /// assert_eq!(Record::parse_line(b"alive: web 1 10.0.0.7:7946"), Ok(Some(alive)));
    /// assert_eq!(Record::parse_line(b"clock: 40"), Ok(Some(Record::Clock(LamportTime(40)))));
    /// assert_eq!(Record::parse_line(b"# by hand"), Ok(None));
    /// assert_eq!(Record::parse_line(b"clock: soon"), Err(LineError::Clock(b"soon")));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn parse_line(line: &'a [u8]) -> Result<Option<Self>, LineError<'a>> {
        if let Some(id) = line.strip_prefix(CLUSTER) {
            return Ok(parse_cluster(id).map(Self::Cluster)); // A line with an invalid ID is an ordinary comment.
        }
        if let Some(name) = line.strip_prefix(WIRE) {
            return Ok([Codec::Native, Codec::Serf]
                .into_iter()
                .find(|codec| name == wire_name(*codec))
                .map(Self::Wire));
        }
        if line.is_empty() || line.starts_with(b"#") || line.starts_with(COORDINATE) {
            return Ok(Mark::parse(line)
                .map(Self::Cursor)
                .or_else(|| sender::parse(line))
                .or_else(|| token::parse(line))
                .or_else(|| details::parse(line)));
        }

        let name_of = |name: &'a [u8]| if name.is_empty() { Err(LineError::Name(line)) } else { Ok(Cow::from(name)) };
        let record = if let Some(member) = line.strip_prefix(ALIVE) {
            let (name, address) = split_at_last_space(member).ok_or(LineError::Address(line))?;
            let address = core::str::from_utf8(address).ok().and_then(|text| text.parse().ok());
            Self::Alive { address: address.ok_or(LineError::Address(line))?, name: name_of(name)? }
        } else if let Some(name) = line.strip_prefix(NOT_ALIVE) {
            Self::NotAlive { name: name_of(name)? }
        } else if let Some(number) = line.strip_prefix(CLOCK) {
            Self::Clock(parse_time(number).ok_or(LineError::Clock(number))?)
        } else if let Some(number) = line.strip_prefix(EVENT_CLOCK) {
            Self::EventClock(parse_time(number).ok_or(LineError::EventClock(number))?)
        } else if let Some(number) = line.strip_prefix(QUERY_CLOCK) {
            Self::QueryClock(parse_time(number).ok_or(LineError::QueryClock(number))?)
        } else if line == LEAVE {
            Self::Leave
        } else {
            return Err(LineError::Unrecognized(line));
        };
        Ok(Some(record))
    }

    /// Appends the record to `out` as one line that ends in a line feed.
    ///
    /// Appends nothing if the member's name is empty or contains a line feed, so a restarted node does not know members
    /// with such names. Names come from the network, and a name with a line feed could otherwise inject lines into the
    /// file. HashiCorp's Serf does not prevent this.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::serf::snapshot::Record;
    ///
    /// let mut file = Vec::new();
    /// Record::NotAlive { name: b"web-1"[..].into() }.write_line(&mut file);
    /// Record::NotAlive { name: b"web-2\nleave"[..].into() }.write_line(&mut file);
    /// Record::Leave.write_line(&mut file);
    /// assert_eq!(file, b"not-alive: web-1\nleave\n");
    /// ```
    pub fn write_line(&self, out: &mut Vec<u8>) {
        if !self.is_one_line() {
            return;
        }
        match self {
            Self::Alive { name, address } => {
                out.extend_from_slice(ALIVE);
                out.extend_from_slice(name);
                push_display(out, format_args!(" {address}"));
            }
            Self::NotAlive { name } => {
                out.extend_from_slice(NOT_ALIVE);
                out.extend_from_slice(name);
            }
            Self::Clock(time) => write_time(out, CLOCK, *time),
            Self::EventClock(time) => write_time(out, EVENT_CLOCK, *time),
            Self::QueryClock(time) => write_time(out, QUERY_CLOCK, *time),
            Self::Cursor(Mark(part)) => push_display(out, format_args!("{part}")),
            Self::Token { election, token } => token::write(out, election, *token),
            Self::Member { name, details } => details::write(out, name, details),
            Self::Sent { name, generation, time } => sender::write(out, name, *generation, *time),
            Self::Leave => out.extend_from_slice(LEAVE),
            Self::Cluster(id) => {
                out.extend_from_slice(CLUSTER);
                push_display(out, format_args!("{id:016x}"));
            }
            Self::Wire(codec) => {
                out.extend_from_slice(WIRE);
                out.extend_from_slice(wire_name(*codec));
            }
        }
        out.push(b'\n');
    }

    /// Converts the record into one that owns its data.
    pub fn into_owned(self) -> Record<'static> {
        match self {
            Self::Alive { name, address } => Record::Alive { name: Cow::Owned(name.into_owned()), address },
            Self::NotAlive { name } => Record::NotAlive { name: Cow::Owned(name.into_owned()) },
            Self::Clock(time) => Record::Clock(time),
            Self::EventClock(time) => Record::EventClock(time),
            Self::QueryClock(time) => Record::QueryClock(time),
            Self::Leave => Record::Leave,
            Self::Cluster(id) => Record::Cluster(id),
            Self::Wire(codec) => Record::Wire(codec),
            Self::Cursor(mark) => Record::Cursor(mark),
            Self::Member { name, details } => Record::Member { name: Cow::Owned(name.into_owned()), details },
            Self::Sent { name, generation, time } => {
                Record::Sent { name: Cow::Owned(name.into_owned()), generation, time }
            }
            Self::Token { election, token } => Record::Token { election: Cow::Owned(election.into_owned()), token },
        }
    }

    pub(super) fn is_one_line(&self) -> bool {
        match self {
            Self::Alive { name, .. } | Self::NotAlive { name } | Self::Member { name, .. } => {
                !name.is_empty() && !name.contains(&b'\n')
            }
            Self::Clock(_) | Self::EventClock(_) | Self::QueryClock(_) | Self::Sent { .. } => true,
            Self::Leave | Self::Cluster(_) | Self::Wire(_) | Self::Cursor(_) | Self::Token { .. } => true,
        }
    }
}

/// Why a line of a snapshot was skipped. `Display` writes the same warning as HashiCorp's Serf, except for
/// [`LineError::Name`], for which Serf has no warning.
///
/// ```
/// use swim_core::serf::snapshot::Record;
///
/// let error = Record::parse_line(b"alive: web-1").unwrap_err();
/// assert_eq!(error.to_string(), "Failed to parse address: alive: web-1");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LineError<'a> {
    /// The line begins with none of the known keywords. Contains the whole line.
    Unrecognized(&'a [u8]),
    /// An `alive:` line that does not end in a space and an address. Contains the whole line.
    Address(&'a [u8]),
    /// The member's name in the line is empty. Contains the whole line.
    Name(&'a [u8]),
    /// The text after `clock:` is not a decimal number that fits into 64 bits. Contains this text.
    Clock(&'a [u8]),
    /// The text after `event-clock:` is not a decimal number that fits into 64 bits. Contains this text.
    EventClock(&'a [u8]),
    /// The text after `query-clock:` is not a decimal number that fits into 64 bits. Contains this text.
    QueryClock(&'a [u8]),
}

impl fmt::Display for LineError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, text) = match self {
            Self::Unrecognized(line) => ("Unrecognized snapshot line", line),
            Self::Address(line) => ("Failed to parse address", line),
            Self::Name(line) => ("Member without a name", line),
            Self::Clock(number) => ("Failed to convert clock time", number),
            Self::EventClock(number) => ("Failed to convert event clock time", number),
            Self::QueryClock(number) => ("Failed to convert query clock time", number),
        };
        write!(f, "{what}: ")?;
        match text.get(..LINE_SHOWN_MAX) {
            Some(beginning) => {
                fmt_escaped(beginning, f)?;
                f.write_str("...")
            }
            None => fmt_escaped(text, f),
        }
    }
}

impl core::error::Error for LineError<'_> {}

fn split_at_last_space(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let space = text.iter().rposition(|byte| *byte == b' ')?;
    let (before, after) = text.split_at(space);
    Some((before, after.get(1..)?))
}

/// Parses a time that consists only of digits, as HashiCorp's Serf requires. `parse` alone would also accept a sign.
pub(super) fn parse_time(text: &[u8]) -> Option<LamportTime> {
    if !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    core::str::from_utf8(text).ok()?.parse().ok().map(LamportTime)
}

fn write_time(out: &mut Vec<u8>, prefix: &[u8], time: LamportTime) {
    out.extend_from_slice(prefix);
    push_display(out, format_args!("{time}"));
}

pub(super) fn push_display(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    struct Bytes<'a>(&'a mut Vec<u8>);

    impl Write for Bytes<'_> {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.extend_from_slice(text.as_bytes());
            Ok(())
        }
    }
    Bytes(out).write_fmt(text).expect("numbers and addresses format, and a Vec takes everything");
}

pub(super) fn parse_cluster(text: &[u8]) -> Option<u64> {
    if text.len() != 16 || !text.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    u64::from_str_radix(core::str::from_utf8(text).ok()?, 16).ok()
}

const fn wire_name(codec: Codec) -> &'static [u8] {
    match codec {
        Codec::Native => b"native",
        Codec::Serf => b"serf",
    }
}

const CLUSTER: &[u8] = b"# cluster: ";
const WIRE: &[u8] = b"# wire: ";
const ALIVE: &[u8] = b"alive: ";
const NOT_ALIVE: &[u8] = b"not-alive: ";
const CLOCK: &[u8] = b"clock: ";
const EVENT_CLOCK: &[u8] = b"event-clock: ";
const QUERY_CLOCK: &[u8] = b"query-clock: ";
const COORDINATE: &[u8] = b"coordinate: ";
const LEAVE: &[u8] = b"leave";

/// Maximum number of bytes of an invalid line that a warning shows. If the file is not a snapshot, it may consist of
/// one very long line.
pub(crate) const LINE_SHOWN_MAX: usize = 256;
