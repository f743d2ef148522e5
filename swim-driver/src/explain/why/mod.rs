//! Explains why a member was declared failed. This file finds the failures in a timeline. `evidence.rs` collects what
//! the others have seen before one of them, and `cause.rs` what the member's own recording adds. If the member was
//! running, `traffic.rs` examines its packets, and `stalled.rs` finds the direction in which TCP has failed.
//! `refusal.rs` looks for keys and certificates that did not match.

mod cause;
mod evidence;
mod refusal;
mod stalled;
mod traffic;

use core::fmt::Write as _;
use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::{Value, json};

use self::cause::Cause;
use self::evidence::Evidence;
use super::clock::{Clock, SECOND, Time, length};
use super::entry::{Entry, Fields as _, Name, Packet, What};
use super::survey::Survey;

/// Reads a timeline for the failures of one member.
pub struct Inquiry<'a> {
    name: &'a str,
    survey: &'a Survey,
    /// The latest entries that can matter, at most [`RECENT_MAX`].
    recent: VecDeque<Entry>,
    /// For each lane, when it last received an ack from anybody.
    answered: Vec<Time>,
    /// The latest address of each member.
    addresses: BTreeMap<Name, SocketAddr>,
    failures: Vec<Explanation>,
    /// How many of the failures have been examined.
    examined: usize,
}

/// One failure, as all recordings report it.
#[derive(Debug)]
pub struct Explanation {
    pub member: String,
    /// The time of the first report, and the accuser that it names.
    pub time: Time,
    pub accuser: String,
    /// Whether the accuser has found too few witnesses, and so has told nobody.
    is_unconfirmed: bool,
    other_accusers: BTreeSet<String>,
    /// The first report in each lane.
    reports: BTreeMap<usize, Report>,
    /// When one of the reporting members first saw the member join again.
    returned: Option<Time>,
    /// Whether it has returned as a new process, and the cause that would follow from that.
    has_restarted: bool,
    if_restarted: Option<Cause>,
    /// Whether it went on sending while it did not answer.
    was_heard: bool,
    /// When the member began to miss answers.
    since: Time,
    cause: Cause,
    lines: Vec<(&'static str, String)>,
}

#[derive(Debug)]
struct Report {
    by: Name,
    time: Time,
    /// When the reporting member had last received an ack from anybody.
    answered: Time,
}

impl<'a> Inquiry<'a> {
    pub fn new(name: &'a str, survey: &'a Survey) -> Self {
        let answered = survey.lanes.iter().map(|lane| lane.start).collect();
        let addresses = survey.lanes.iter().map(|lane| (lane.member.clone(), lane.address)).collect();
        Self { name, survey, recent: VecDeque::new(), answered, addresses, failures: Vec::new(), examined: 0 }
    }

    /// Takes the next entry of the timeline. Entries must come in the order of their times.
    pub fn observe(&mut self, entry: &Entry) {
        // Wait a second, because the accuser's own entries may come a moment after the first report.
        self.examine(entry.time - SECOND);

        let about = |kind| entry.find(kind).filter(|item| item.is_about(self.name));
        if let Some(failed) = about("member_failed") {
            self.note_report(entry, failed.text("accuser").unwrap_or_default());
        } else if about("member_join").is_some() {
            self.note_return(entry);
        } else if about("member_restart").is_some() {
            self.note_restart(entry);
        }

        if entry.packet().is_some_and(|packet| !packet.is_sent) && entry.find("ack").is_some() {
            self.answered[entry.lane] = entry.time;
        }
        if let Some(Packet { peer: Some(peer), address, is_sent: true, carrier: "datagram" | "tunnel", .. }) =
            entry.packet()
        {
            self.addresses.insert(peer.clone(), *address);
        }
        self.remember(entry);
    }

    pub fn finish(mut self) -> Vec<Explanation> {
        self.examine(Time::MAX);

        // A restart shows in a log event, or in a recording that begins between the silence and the return.
        let own_lanes = self.survey.lanes.iter().filter(|lane| *lane.member == *self.name);
        let starts: Vec<_> = own_lanes.map(|lane| lane.start).collect();
        for failure in &mut self.failures {
            let is_between = |start: &Time| failure.returned.is_some_and(|at| (failure.since..=at).contains(start));
            let has_restarted = failure.has_restarted || starts.iter().any(is_between);
            if has_restarted && let Some(cause) = failure.if_restarted {
                failure.cause = cause;
            }
        }
        self.failures
    }

    /// Keeps `entry` in `recent` if it can matter for a failure.
    fn remember(&mut self, entry: &Entry) {
        let matters = match &entry.what {
            What::Packet(_) => entry.concerns(self.name) || entry.find("nack").is_some(),
            What::Note(note) => note.about.is_about(self.name) || GENERAL.contains(&note.about.kind),
        };
        if !matters {
            return;
        }

        let mut entry = entry.clone();
        // A journal of a large cluster knows some witnesses only by their addresses.
        if let What::Packet(packet @ Packet { carrier: "datagram" | "tunnel", .. }) = &mut entry.what {
            packet.peer.get_or_insert_with(|| packet.address.to_string().into());
        }
        self.recent.push_back(entry);
        while self.recent.len() > RECENT_MAX {
            self.recent.pop_front();
        }
    }

    /// Adds a report to the latest failure of its kind, confirmed or not, or begins a new failure with it.
    fn note_report(&mut self, entry: &Entry, accuser: &str) {
        let mut at_once = self.recent.iter().rev().take_while(|earlier| earlier.time == entry.time);
        let is_unconfirmed = at_once.any(|it| it.lane == entry.lane && it.find("silence_unconfirmed").is_some());
        let report = Report { by: entry.member.clone(), time: entry.time, answered: self.answered[entry.lane] };

        let latest = self.failures.iter_mut().rev().find(|failure| failure.is_unconfirmed == is_unconfirmed);
        if let Some(failure) = latest
            && failure.accepts_report(entry)
        {
            failure.reports.insert(entry.lane, report);
            if accuser != failure.accuser {
                failure.other_accusers.insert(accuser.to_owned());
            }
            return;
        }

        self.failures.push(Explanation {
            member: self.name.to_owned(),
            time: entry.time,
            accuser: accuser.to_owned(),
            is_unconfirmed,
            other_accusers: BTreeSet::new(),
            reports: BTreeMap::from([(entry.lane, report)]),
            returned: None,
            has_restarted: false,
            if_restarted: None,
            was_heard: false,
            since: entry.time,
            cause: Cause::Unknown,
            lines: Vec::new(),
        });
    }

    /// A join ends the latest failure that the same lane has reported.
    fn note_return(&mut self, entry: &Entry) {
        let reported = self.failures.iter_mut().rev().find(|failure| failure.reports.contains_key(&entry.lane));
        if let Some(failure) = reported {
            failure.returned.get_or_insert(entry.time);
        }
    }

    /// A restart belongs to the latest failure, unless the member had returned from that a second or more before.
    fn note_restart(&mut self, entry: &Entry) {
        if let Some(failure) = self.failures.last_mut()
            && failure.returned.is_none_or(|at| entry.time - at < SECOND)
        {
            failure.has_restarted = true;
        }
    }

    /// Finds the cause of each failure that was first reported before the time `before`, and has none yet.
    fn examine(&mut self, before: Time) {
        while let Some(failure) = self.failures.get_mut(self.examined)
            && failure.time < before
        {
            let evidence = Evidence::of(failure, self.recent.make_contiguous(), self.survey);
            let (mut cause, own_recording) = cause::find(&evidence);
            let mut lines = evidence.lines();
            // A refusal takes precedence over what the member's own recording suggests.
            if let Some((refusal, text)) = refusal::find(&evidence, &self.addresses) {
                cause = refusal;
                lines.push(("refused", text));
            }
            lines.push(("its journal", own_recording));
            let if_restarted = if cause == Cause::Unknown { cause::if_restarted(&evidence) } else { None };
            let since = evidence.since;
            let was_heard = evidence.is_heard_late();

            failure.since = since;
            failure.was_heard = was_heard;
            failure.cause = cause;
            failure.lines = lines;
            failure.if_restarted = if_restarted;
            self.examined += 1;
        }
    }
}

/// What a dial to the address of a failed member has met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialled {
    Accepted,
    Refused,
    Silent,
}

impl Explanation {
    /// Whether the report in `entry` is about this failure, and not about a later one.
    fn accepts_report(&self, entry: &Entry) -> bool {
        entry.time - self.time < SPREAD_MAX
            && self.returned.is_none_or(|at| entry.time - at < 2 * SECOND)
            && !self.reports.contains_key(&entry.lane)
    }

    /// Adds what an agent finds while the member is still down: the result of a dial, and which members have failed
    /// `together` with it.
    pub fn note_still_down(&mut self, dialled: Dialled, together: &[String]) {
        let (cause, text) = match dialled {
            Dialled::Accepted => (Cause::Hung, "accepts connections"),
            Dialled::Refused => (Cause::PortClosed, "refuses connections"),
            Dialled::Silent => (Cause::Unreachable, "does not answer"),
        };
        // A member that is still heard does not hang.
        if self.cause == Cause::Unknown && !(dialled == Dialled::Accepted && self.was_heard) {
            self.cause = cause;
        }

        self.lines.push(("its port now", text.to_owned()));
        if !together.is_empty() {
            let names = list(together.iter().map(String::as_str));
            self.lines.push(("also failed", format!("{names}. Look for a common cause")));
        }
        self.lines.push(("next step", self.cause.next_step().to_owned()));
    }

    /// Whether the cluster was told, or the member of this lane has reported it.
    pub fn matters_to(&self, lane: usize) -> bool {
        !self.is_unconfirmed || self.reports.contains_key(&lane)
    }

    /// The span of time that an HTML page about this failure shows first.
    pub const fn surroundings(&self) -> (Time, Time) {
        (self.since - SECOND, self.time + SECOND)
    }

    fn all_lines(&self, clock: Clock) -> Vec<(&'static str, String)> {
        let mut lines = self.lines.clone();
        let last = self.reports.values().map(|report| report.time).max().unwrap_or(self.time);
        let mut reported = list(self.reports.values().map(|report| &*report.by));
        if self.reports.len() > 1 {
            let _ = write!(reported, ", within {}", length(last - self.time));
        }
        if !self.other_accusers.is_empty() {
            let _ = write!(reported, "; also accused by {}", list(self.other_accusers.iter().map(String::as_str)));
        }
        lines.push(("reported by", reported));

        if let Some(time) = self.returned {
            lines.push(("alive again", format!("{}, {} later", clock.show(time), length(time - self.time))));
        }
        lines
    }

    pub fn text(&self, clock: Clock) -> String {
        let Self { member, time, cause, .. } = self;
        let date = clock.date(*time).map_or_else(|| " s".to_owned(), |date| format!(" ({date})"));
        let mut text = format!("{member} was declared failed at {}{date}: {}\n", clock.show(*time), cause.words().1);
        for (label, line) in self.all_lines(clock) {
            let _ = writeln!(text, "  {label:14} {line}");
        }
        text
    }

    pub fn json(&self, clock: Clock) -> Value {
        let lines = self.all_lines(clock).into_iter().map(|(label, line)| (json_key(label), line.into()));
        json!({
            "member": self.member,
            "time": clock.timestamp(self.time).map(|time| format!("{time:.6}")),
            "seconds": clock.seconds(self.time),
            "accuser": self.accuser,
            "cause": self.cause.words().0,
            "details": lines.collect::<serde_json::Map<_, _>>(),
        })
    }
}

/// The key of a line in JSON. Scripts read these keys, so they do not follow every label.
fn json_key(label: &str) -> String {
    match label {
        "its journal" => "its_recording".to_owned(),
        "also failed" => "failed_with".to_owned(),
        _ => label.replace(' ', "_"),
    }
}

/// Names with commas between them. Of many, only the first few.
fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.into_iter().collect();
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        Some(_) | None => names.join(", "),
    }
}

/// The notes that matter although they do not name the member.
const GENERAL: &[&str] = &["stall", "clock_jump", "stream_refused", "tls_refused"];
/// A report that comes later than this after the first is of another failure.
const SPREAD_MAX: Time = 60 * SECOND;
const RECENT_MAX: usize = 200_000;
const NAMES_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_in_json_are_stable() {
        let keys = ["its journal", "also failed", "last heard"].map(json_key);
        assert_eq!(keys, ["its_recording", "failed_with", "last_heard"]);
    }
}
