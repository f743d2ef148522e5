//! Hashes the outputs of each `Traced` node, for `compat/same`.
//!
//! This is a module of `swim-core`, but only in builds with `--cfg swim_fingerprint`. It lies outside that crate
//! because it needs `std`. The file that `SWIM_FINGERPRINTS` names gets one line when a node starts, and one with its
//! hashes when it is dropped.

extern crate std;

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use core::cell::RefCell;
use core::fmt::{self, Debug, Write as _};
use std::io::Write as _;

use crate::serf::snapshot::Step;
use crate::{Instant, Node, Stats, StreamAction, Transmit};

/// Adds the outputs of one call of a method of `Traced` to its fingerprint.
macro_rules! add_call {
    ($traced:ident.$name:ident($($now:ident $(, $argument:ident)*)?) -> $result:ident) => {{
        let (fingerprint, node) = (&mut $traced.fingerprint, &$traced.node);
        $(fingerprint.now = $now;)?
        $crate::fingerprint::add_call!(fingerprint, node, &$result, $name $($(, $argument)*)?);
        fingerprint.add_side_effects(node);
    }};
    ($to:ident, $node:ident, $result:expr, poll_transmit, $buf:ident) => { $to.add_packet($result, $buf) };
    ($to:ident, $node:ident, $result:expr, poll_stream) => { $to.add_stream_action($result) };
    ($to:ident, $node:ident, $result:expr, poll_record) => { $to.add_record($result, $node) };
    ($to:ident, $node:ident, $result:expr, poll_event) => { $to.add_event($result) };
    ($to:ident, $node:ident, $result:expr, poll_event_with_origin) => { $to.add_event($result) };
    ($to:ident, $node:ident, $result:expr, elect, $name:ident, $size:ident) => { $to.note_election($name) };
    ($to:ident, $node:ident, $result:expr, poll_elections) => { $to.add_leaderships(*$result, $node) };
    ($to:ident, $node:ident, $result:expr, $name:ident $(, $argument:ident)*) => { $to.add_reply($result) };
}
pub(crate) use add_call;

/// Adds a log event to the fingerprint of the node that is being called on this thread.
macro_rules! add_log {
    ($level:ident, $name:tt $(, $field:ident = $value:expr)+) => {
        $crate::fingerprint::keep_log(format_args!(
            concat!(stringify!($level), " ", $name $(, " ", stringify!($field), "={}")+),
            $($value),+
        ))
    };
}
pub(crate) use add_log;

std::thread_local! {
    /// The log events of the current call.
    static LOG: RefCell<String> = const { RefCell::new(String::new()) };
}

pub(crate) fn keep_log(event: fmt::Arguments<'_>) {
    LOG.with_borrow_mut(|log| writeln!(log, "{event}")).expect("a string takes any text");
}

/// One hash for each kind of output of a node. Each output is hashed together with its time.
#[derive(Debug, Default)]
pub(crate) struct Fingerprint {
    /// The time of the last call that had one.
    pub(crate) now: Instant,
    packets: Hash,
    streams: Hash,
    events: Hash,
    /// What `poll_reply` returns, and the results of all calls that have no hash of their own.
    replies: Hash,
    records: Hash,
    leaderships: Hash,
    deadlines: Hash,
    logs: Hash,
    deadline: Option<Instant>,
    /// Counters never decrease, so only their last values are hashed.
    counters: Stats,
    name: String,
    /// The elections that the node has entered.
    elections: BTreeSet<String>,
}

impl Fingerprint {
    pub(crate) fn new(node: &Node, now: Instant) -> Self {
        append_line("start");
        let mut fingerprint = Self::default();
        fingerprint.now = now;
        fingerprint.name = format!("{:?}", node.config().name);
        fingerprint.add_side_effects(node);
        fingerprint
    }

    pub(crate) fn add_packet(&mut self, transmit: &Option<Transmit>, bytes: &[u8]) {
        if let Some(transmit) = transmit {
            self.packets.add(self.now, &(transmit.destination, bytes.len()));
            self.packets.0.update(bytes);
        }
    }

    pub(crate) fn add_stream_action(&mut self, action: &Option<StreamAction>) {
        match action {
            // Formatting the bytes would take longer than the simulation.
            Some(StreamAction::Send { id, data: bytes }) => {
                self.streams.add(self.now, &(id, bytes.len()));
                self.streams.0.update(bytes);
            }
            Some(action) => self.streams.add(self.now, action),
            None => {}
        }
    }

    pub(crate) fn add_record(&mut self, step: &Option<Step>, node: &Node) {
        let Some(step) = step else { return };
        self.records.add(self.now, step);
        if matches!(step, Step::Rewrite) {
            for record in node.records() {
                self.records.add(self.now, &record);
            }
        }
    }

    pub(crate) fn add_event(&mut self, event: &Option<impl Debug>) {
        if let Some(event) = event {
            self.events.add(self.now, event);
        }
    }

    pub(crate) fn note_election(&mut self, name: &str) {
        self.elections.insert(name.into());
    }

    pub(crate) fn add_leaderships(&mut self, has_changed: bool, node: &Node) {
        if has_changed {
            for name in &self.elections {
                self.leaderships.add(self.now, &node.leadership(name));
            }
        }
    }

    pub(crate) fn add_reply(&mut self, reply: &impl Debug) {
        self.replies.add(self.now, reply);
    }

    /// Adds what any call may change: the deadline, the counters and the log.
    pub(crate) fn add_side_effects(&mut self, node: &Node) {
        if node.poll_timeout() != self.deadline {
            self.deadline = node.poll_timeout();
            self.deadlines.add(self.now, &self.deadline.map(Instant::as_nanos));
        }
        self.counters.clone_from(node.stats());
        let log = LOG.take();
        if !log.is_empty() {
            self.logs.add(self.now, &log);
        }
    }
}

impl Drop for Fingerprint {
    fn drop(&mut self) {
        let mut counters = Hash::default();
        // Without those that are 0, so that a new counter changes only the simulations in which it counts.
        for counter in self.counters.iter().filter(|(_, count)| *count > 0) {
            counters.add(self.now, &counter);
        }

        let hashes = [
            ("packets", &self.packets),
            ("streams", &self.streams),
            ("events", &self.events),
            ("replies", &self.replies),
            ("records", &self.records),
            ("leaderships", &self.leaderships),
            ("deadlines", &self.deadlines),
            ("counters", &counters),
            ("logs", &self.logs),
        ];
        let mut line = String::from("end");
        for (kind, hash) in hashes {
            // With the name, so that two nodes cannot swap their outputs.
            let mut hash = hash.0.clone();
            hash.update(self.name.as_bytes());
            line += &format!(" {kind}={:08x}", hash.finalize());
        }
        append_line(&line);
    }
}

#[derive(Debug, Default)]
struct Hash(crc32fast::Hasher);

impl Hash {
    fn add(&mut self, now: Instant, output: &dyn Debug) {
        self.0.update(&now.as_nanos().to_le_bytes());
        write!(self, "{output:?}").expect("a hash takes any text");
    }
}

impl fmt::Write for Hash {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.update(text.as_bytes());
        Ok(())
    }
}

fn append_line(line: &str) {
    let Some(path) = std::env::var_os("SWIM_FINGERPRINTS") else { return };
    let file = std::fs::File::options().create(true).append(true).open(path);
    // One write, so that the lines of several threads do not mix.
    file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes())).expect("the file can be written");
}
