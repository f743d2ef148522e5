//! Finds out what has happened to a member that was declared failed, above all from its own recording.

use super::evidence::Evidence;
use super::traffic;
use crate::explain::clock::{SECOND, Time, length};
use crate::explain::entry::{Entry, Fate, Fields as _};
use crate::explain::lane::Summary;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Crashed,
    Stopped,
    Vanished,
    Rebooted,
    Ended,
    Paused,
    NotReceiving,
    NotSending,
    CutOff,
    Partition,
    AccuserCutOff,
    Loss,
    WrongKey,
    WrongLabel,
    TlsRefused,
    Rejected,
    Hung,
    Unreachable,
    PortClosed,
    Unknown,
}

impl Cause {
    /// Its name in JSON, and its text.
    pub(super) const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Crashed => ("crashed", "it had crashed"),
            Self::Stopped => ("stopped", "it had shut down without leaving"),
            Self::Vanished => ("vanished", "it fell silent, and its journal ends"),
            Self::Rebooted => ("rebooted", "it fell silent, and came back as a new process"),
            Self::Ended => ("ended", "its process had ended"),
            Self::Paused => ("paused", "it was paused"),
            Self::NotReceiving => ("not_receiving", "it could not receive"),
            Self::NotSending => ("not_sending", "it could not send"),
            Self::CutOff => ("cut_off", "it was cut off"),
            Self::Partition => ("partition", "the network had failed between it and its accuser"),
            Self::AccuserCutOff => ("accuser_cut_off", "its accuser was cut off"),
            Self::Loss => ("loss", "it ran, but its answers were lost or late"),
            Self::WrongKey => {
                ("wrong_key", "it and its accuser had different keys, or packets between them were damaged")
            }
            Self::WrongLabel => ("wrong_label", "it and its accuser had different labels or wire formats"),
            Self::TlsRefused => ("tls_refused", "TLS refused the connections between it and its accuser"),
            Self::Rejected => ("rejected", "it ran, but a firewall rejected connections to it"),
            Self::Hung => ("hung", "its host accepts connections, but its process does not answer"),
            Self::Unreachable => ("unreachable", "its host does not answer: it is down, paused or cut off"),
            Self::PortClosed => {
                ("port_closed", "its port refuses connections: its process has ended, or a firewall rejects them")
            }
            Self::Unknown => ("unknown", "it did not answer, and the journals do not show why"),
        }
    }

    /// What an operator should do next, while the member is still down.
    pub(super) const fn next_step(self) -> &'static str {
        match self {
            Self::Crashed | Self::Stopped | Self::Ended | Self::PortClosed => {
                "check on its host that it is running, and read the end of its log and of the kernel log"
            }
            Self::Hung | Self::Paused => "check on its host whether the process is stopped, swapping or starved of CPU",
            Self::Unreachable | Self::Vanished | Self::Rebooted | Self::CutOff => {
                "check that its machine is running, then check its network"
            }
            Self::NotReceiving | Self::NotSending | Self::Rejected => "check its firewall, for UDP and TCP",
            Self::Partition | Self::AccuserCutOff | Self::Loss => "check the network between it and its accuser",
            Self::WrongKey | Self::WrongLabel | Self::TlsRefused => "compare its settings with its accuser's settings",
            Self::Unknown => "ask on its own host, or ask again when it is back",
        }
    }
}

/// The cause, and what the member's own recording shows.
pub(super) fn find(evidence: &Evidence<'_>) -> (Cause, String) {
    let Evidence { survey, since, until, .. } = *evidence;
    let outside = from_outside(evidence);

    // The process that was declared failed is the last one that started before the silence.
    let own_lanes = || survey.lanes.iter().enumerate().filter(|(_, lane)| *lane.member == *evidence.member);
    let started_before = own_lanes().filter(|(_, lane)| lane.start <= since);
    let Some((lane, summary)) = started_before.max_by_key(|(_, lane)| lane.start) else {
        let text = match own_lanes().next() {
            Some(_) => "begins too late; use the previous process's journal, such as FILE.old",
            None => "not available",
        };
        return (outside, text.to_owned());
    };

    let ends_early = summary.end < since.midpoint(until).min(since + SECOND);
    if ends_early || (evidence.port_refused().is_some() && summary.end <= until) {
        return after_the_end(evidence, summary, outside);
    }
    if !summary.covers(since, until.min(summary.end)) {
        return (outside, "has a gap at this time".to_owned());
    }
    if let Some(text) = paused(evidence, lane) {
        return (Cause::Paused, text);
    }
    if let Some(text) = clock_conflict(evidence, lane) {
        return (outside, text);
    }

    let (cause, text) = traffic::find(evidence, lane);
    // A lost packet may have begun the suspicion, but a member that went on running would have ended it.
    if cause == Cause::Loss && summary.end < until {
        return after_the_end(evidence, summary, outside);
    }
    (cause, text)
}

/// The cause that follows from what the others have seen, without the member's own recording.
fn from_outside(evidence: &Evidence<'_>) -> Cause {
    if evidence.has_ended() {
        Cause::Ended
    } else if evidence.is_heard_but_deaf() {
        Cause::NotReceiving
    } else {
        Cause::Unknown
    }
}

/// What it would mean if the member came back as a new process. `None` if the old one has shown signs of life.
pub(super) fn if_restarted(evidence: &Evidence<'_>) -> Option<Cause> {
    let Evidence { survey, since, member, .. } = *evidence;
    let has_run =
        survey.lanes.iter().any(|lane| *lane.member == *member && lane.start <= since && since + SECOND < lane.end);
    let is_silent = evidence.last_heard().is_none_or(|heard| heard.time < since + SECOND);
    if has_run || !is_silent {
        return None;
    }
    Some(if evidence.is_host_silent() { Cause::Rebooted } else { Cause::Ended })
}

/// The cause and its text if the member's recording ends before the failure. `outside` is from [`from_outside`].
fn after_the_end(evidence: &Evidence<'_>, summary: &Summary, outside: Cause) -> (Cause, String) {
    let heard = evidence.last_heard().map(|heard| heard.time);
    let has_gone_on = heard.is_some_and(|heard| {
        heard > summary.end + UNWRITTEN_MAX || (heard > evidence.since && outside != Cause::Ended)
    });

    let (cause, how) = if evidence.since - summary.end > UNNOTICED_MAX {
        (outside, "too early to tell")
    } else if summary.has_stopped && heard.is_none_or(|heard| heard < summary.end + SECOND) {
        (Cause::Stopped, "with a shutdown")
    } else if summary.is_copy || summary.has_stopped || has_gone_on {
        (outside, "although the member kept running: the file was copied early, or had reached its limit")
    } else if evidence.port_refused().is_some() {
        (Cause::Crashed, "without a shutdown (its last seconds may be missing)")
    } else if evidence.is_host_silent() {
        (Cause::Vanished, "without a shutdown: its host failed, or it was still paused, or the file was copied early")
    } else {
        (outside, "without a shutdown; the accuser's journal would show whether its host still answered")
    };

    let end = evidence.survey.clock.show(summary.end);
    let ago = length(evidence.until - summary.end);
    (cause, format!("ends at {end}, {ago} earlier, {how}"))
}

/// A time in which a process did not run. Only bounds of its length are known.
struct Stall {
    start: Time,
    length_min: Time,
    length_max: Time,
}

impl Stall {
    /// A jump of the clock counts too, because the machine may have been suspended.
    fn of(entry: &Entry) -> Option<Self> {
        if let Some(stall) = entry.find("stall")
            && let Some(length_min) = stall.number("min_us")
            && let Some(length_max) = stall.number("max_us")
        {
            return Some(Self { start: entry.time, length_min, length_max });
        }
        let jump = entry.find("clock_jump")?.number("us")?;
        Some(Self { start: entry.time, length_min: jump, length_max: jump })
    }

    const fn latest_end(&self) -> Time {
        self.start + self.length_max
    }
}

/// Describes the member's stalls, if they may fill at least half of the time in which it did not answer.
fn paused(evidence: &Evidence<'_>, lane: usize) -> Option<String> {
    let Evidence { since, until, .. } = *evidence;
    let own = evidence.before.iter().filter(|entry| entry.lane == lane);
    let stalls: Vec<_> =
        own.filter_map(Stall::of).filter(|stall| stall.latest_end() > since && stall.length_max > 0).collect();
    let first = stalls.first()?;
    let overlap: Time = stalls.iter().map(|stall| until.min(stall.latest_end()) - since.max(stall.start)).sum();
    if overlap * 2 < until - since {
        return None;
    }

    let min = length(stalls.iter().map(|stall| stall.length_min).sum());
    let max = length(stalls.iter().map(|stall| stall.length_max).sum());
    let times = if stalls.len() > 1 { format!(" in {} stalls", stalls.len()) } else { String::new() };
    let start = evidence.survey.clock.show(first.start);
    Some(format!("shows that it was paused for {min} to {max}{times}, after {start}"))
}

/// Describes the error of the member's clock, if one of its packets seems to arrive more than a second before it is
/// sent. Its entries are then from another time than that of the failure.
fn clock_conflict(evidence: &Evidence<'_>, lane: usize) -> Option<String> {
    let lead_of = |entry: &Entry| match entry.packet()?.fate {
        Fate::Arrived { delay, .. } => Some(-delay),
        Fate::Unknown | Fate::Unrecorded | Fate::Lost => None,
    };
    let lead = evidence.during.iter().filter(|entry| entry.lane == lane).filter_map(lead_of).max()?;
    if lead <= SECOND {
        return None;
    }
    let lead = length(lead);
    Some(format!("is off by {lead} here: its clocks are wrong, or had stopped, as in a paused virtual machine"))
}

/// How much may be missing at the end of a recording, which is written every five seconds.
const UNWRITTEN_MAX: Time = 7 * SECOND;
/// A member that has ended is probed within this time.
const UNNOTICED_MAX: Time = 60 * SECOND;
