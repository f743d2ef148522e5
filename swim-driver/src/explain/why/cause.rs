//! Finds out what has happened to a member that was declared failed, above all from its own recording.

use std::collections::BTreeSet;

use super::evidence::Evidence;
use super::{list, stalled};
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
            Self::Vanished => ("vanished", "it fell silent, and its recording ends"),
            Self::Rebooted => ("rebooted", "it fell silent, and came back as a new process"),
            Self::Ended => ("ended", "its process had ended"),
            Self::Paused => ("paused", "it was paused"),
            Self::NotReceiving => ("not_receiving", "it could not receive"),
            Self::NotSending => ("not_sending", "it could not send"),
            Self::CutOff => ("cut_off", "it was cut off"),
            Self::Partition => ("partition", "the network had failed between it and its accuser"),
            Self::AccuserCutOff => ("accuser_cut_off", "its accuser was cut off"),
            Self::Loss => ("loss", "it ran, but its answers were lost or late"),
            Self::WrongKey => ("wrong_key", "it and its accuser had different keys"),
            Self::WrongLabel => ("wrong_label", "it and its accuser had different labels or wire formats"),
            Self::TlsRefused => ("tls_refused", "TLS refused the connections between it and its accuser"),
            Self::Rejected => ("rejected", "it ran, but a firewall rejected connections to it"),
            Self::Hung => ("hung", "its host accepts connections, but its process does not answer"),
            Self::Unreachable => ("unreachable", "its host does not answer: it is off, stands still, or is cut off"),
            Self::PortClosed => {
                ("port_closed", "its port refuses connections: it has ended, or a firewall rejects them")
            }
            Self::Unknown => ("unknown", "it did not answer, and the recordings do not tell why"),
        }
    }

    /// What an operator should do next, while the member is still down.
    pub(super) const fn next_step(self) -> &'static str {
        match self {
            Self::Crashed | Self::Stopped | Self::Ended | Self::PortClosed => {
                "check on its host that it runs, and read the end of its log and the kernel's"
            }
            Self::Hung | Self::Paused => "check on its host whether the process is stopped, swaps or lacks CPU",
            Self::Unreachable | Self::Vanished | Self::Rebooted | Self::CutOff => {
                "check that its machine runs, and then its network"
            }
            Self::NotReceiving | Self::NotSending | Self::Rejected => "check its firewall, for UDP and TCP",
            Self::Partition | Self::AccuserCutOff | Self::Loss => "check the network between it and its accuser",
            Self::WrongKey | Self::WrongLabel | Self::TlsRefused => "compare its settings with those of its accuser",
            Self::Unknown => "ask on its own host, or again when it is back",
        }
    }
}

/// The cause, and what the member's own recording shows.
pub(super) fn find(evidence: &Evidence<'_>) -> (Cause, String) {
    let Evidence { survey, since, until, .. } = *evidence;
    let own = || survey.lanes.iter().enumerate().filter(|(_, lane)| *lane.member == *evidence.member);
    let outside = from_outside(evidence);
    let Some((lane, summary)) = own().filter(|(_, lane)| lane.start <= since).max_by_key(|(_, lane)| lane.start) else {
        let text = match own().next() {
            Some(_) => "begins later; only that of the process before, such as FILE.old, would tell",
            None => "was not given; it would tell what has happened",
        };
        return (outside, text.to_owned());
    };
    if summary.end < since.midpoint(until).min(since + SECOND)
        || evidence.port_refused().is_some() && summary.end <= until
    {
        return after_the_end(evidence, summary, outside);
    }
    if !summary.covers(since, until.min(summary.end)) {
        return (outside, "has a gap at this time".to_owned());
    }
    let found = paused(evidence, lane).or_else(|| Some((outside, clock_conflict(evidence, lane)?)));
    match found.unwrap_or_else(|| from_traffic(evidence, lane)) {
        // A lost packet may have begun the doubt, but a member that went on running would have ended it.
        (Cause::Loss, _) if summary.end < until => after_the_end(evidence, summary, outside),
        found => found,
    }
}

/// What the others have seen, without the member's own recording.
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
    (is_silent && !has_run).then(|| if evidence.is_host_silent() { Cause::Rebooted } else { Cause::Ended })
}

fn after_the_end(evidence: &Evidence<'_>, summary: &Summary, outside: Cause) -> (Cause, String) {
    let (end, ago) = (evidence.survey.clock.show(summary.end), length(evidence.until - summary.end));
    let heard = evidence.last_heard().map(|heard| heard.time);
    let has_gone_on = heard
        .is_some_and(|heard| heard > summary.end + UNWRITTEN_MAX || heard > evidence.since && outside != Cause::Ended);
    let (cause, how) = if evidence.since - summary.end > UNNOTICED_MAX {
        (outside, "too early to tell")
    } else if summary.has_stopped && heard.is_none_or(|heard| heard < summary.end + SECOND) {
        (Cause::Stopped, "with a shutdown")
    } else if summary.is_copy || summary.has_stopped || has_gone_on {
        (outside, "although it went on running: it was copied early, or had reached its limit")
    } else if evidence.port_refused().is_some() {
        (Cause::Crashed, "without a shutdown (its last seconds may be missing)")
    } else if evidence.is_host_silent() {
        (Cause::Vanished, "without a shutdown: its host failed, or it was still paused, or the file was copied early")
    } else {
        (outside, "without a shutdown; the accuser's recording would tell whether its host still answered")
    };
    (cause, format!("ends at {end}, {ago} before, {how}"))
}

/// Says so if the member has stood still for at least half of the time in which it did not answer.
fn paused(evidence: &Evidence<'_>, lane: usize) -> Option<(Cause, String)> {
    let Evidence { since, until, .. } = *evidence;
    let stall = |entry: &Entry| {
        let stall = entry.find("stall").and_then(|stall| stall.number("min_us").zip(stall.number("max_us")));
        let (min, max) = stall.or_else(|| entry.find("clock_jump")?.number("us").map(|jump| (jump, jump)))?;
        (entry.time + max > since && max > 0).then_some((entry.time, min, max))
    };
    let stalls: Vec<_> = evidence.before.iter().filter(|entry| entry.lane == lane).filter_map(stall).collect();
    let overlap: Time = stalls.iter().map(|(start, _, max)| until.min(start + max) - since.max(*start)).sum();
    let (min, max) = stalls.iter().fold((0, 0), |sums, (_, min, max)| (sums.0 + min, sums.1 + max));
    let (start, ..) = stalls.first().filter(|_| overlap * 2 >= until - since)?;
    let times = if stalls.len() > 1 { format!(" in {} stalls", stalls.len()) } else { String::new() };
    let start = evidence.survey.clock.show(*start);
    Some((
        Cause::Paused,
        format!("shows that it stood still for {} to {}{times}, after {start}", length(min), length(max)),
    ))
}

/// Says so if the member's packets seem to arrive long before they are sent. Its entries are then from another time.
fn clock_conflict(evidence: &Evidence<'_>, lane: usize) -> Option<String> {
    let lead = |entry: &Entry| match entry.packet()?.fate {
        Fate::Arrived { delay, .. } => Some(-delay),
        Fate::Unknown | Fate::Unrecorded | Fate::Lost => None,
    };
    let lead = evidence.during.iter().filter(|entry| entry.lane == lane).filter_map(lead).max()?;
    (lead > SECOND).then(|| {
        format!("is off by {} here: its clocks are wrong, or stood still, as in a paused virtual machine", length(lead))
    })
}

/// How many packets in one direction have arrived within a second, of those whose fate is known.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    arrived: usize,
    all: usize,
    /// Whether these are the packets of the chosen peers.
    only_peers: bool,
}

impl Tally {
    /// Counts the packets from or to the member whose other end is one of `peers`, or anybody if there are none such.
    /// Counts only datagrams if there are any, because TCP stalls in both directions if one is cut.
    fn of(evidence: &Evidence<'_>, is_outgoing: bool, peers: &BTreeSet<&str>) -> Self {
        let count = |only_peers: bool, only_datagrams: bool| {
            let mut tally = Self { only_peers, ..Self::default() };
            for entry in evidence.during {
                let Some((packet, (from, to))) = entry.packet().zip(entry.ends()) else { continue };
                let (member, peer) = if is_outgoing { (from, to) } else { (to, from) };
                let is_chosen =
                    (!only_peers || peers.contains(peer)) && (!only_datagrams || packet.carrier == "datagram");
                if packet.is_sent && member == evidence.member && is_chosen {
                    tally.arrived += usize::from(is_timely(packet.fate));
                    tally.all += usize::from(matches!(packet.fate, Fate::Arrived { .. } | Fate::Lost));
                }
            }
            Some(tally).filter(|tally| tally.all > 0)
        };
        let choices = [(true, true), (true, false), (false, true), (false, false)];
        choices
            .into_iter()
            .find_map(|(only_peers, only_datagrams)| count(only_peers, only_datagrams))
            .unwrap_or_default()
    }

    /// Whether this direction works. A member that gets a fifth of its packets through is not declared failed.
    fn works(self) -> Option<bool> {
        (self.all > 0).then_some(self.arrived * 5 > self.all)
    }
}

/// TCP delivers what has waited when the fault ends, so a late arrival does not count.
pub(super) const fn is_timely(fate: Fate) -> bool {
    matches!(fate, Fate::Arrived { delay, .. } if delay < SECOND)
}

/// The member was running, so its packets tell.
fn from_traffic(evidence: &Evidence<'_>, lane: usize) -> (Cause, String) {
    let ((asked, confirmed), judges) = (evidence.witnesses(), evidence.judges());
    let has_witness = !confirmed.is_empty();
    let own = evidence.during.iter().filter(|entry| entry.lane == lane && entry.ends().is_some());
    let (sent, received): (Vec<_>, Vec<_>) = own.partition(|entry| entry.packet().is_some_and(|packet| packet.is_sent));
    // A packet that was on its way when the fault began proves nothing.
    let is_later = |time: Time| (time - evidence.since) * 4 > evidence.until - evidence.since;
    let later = || received.iter().filter(|it| is_later(it.time));
    let sent_later = || sent.iter().filter(|it| is_later(it.time));
    let pings = sent_later().filter(|entry| entry.find("ping").is_some());
    let pinged: BTreeSet<_> = pings.filter_map(|entry| Some(entry.ends()?.1)).collect();
    // Silence after a packet that needs no answer does not show that the packet was lost.
    let may_reach_other = sent_later().filter_map(|it| it.packet().zip(it.ends())).any(|(packet, (_, to))| {
        let is_open = matches!(packet.fate, Fate::Unknown | Fate::Unrecorded) && !pinged.contains(to);
        !judges.contains(to) && (is_open || is_timely(packet.fate))
    });
    let acks = later().filter(|entry| entry.find("ack").is_some());
    let answering: BTreeSet<_> = acks.filter_map(|entry| Some(entry.ends()?.0)).collect();
    let is_answered = !answering.is_empty();
    let mut peers = received.iter().chain(&sent).filter_map(|entry| entry.packet()?.peer.as_deref());
    let is_pair =
        evidence.has_accuser && asked.is_empty() && judges.len() == 1 && peers.all(|peer| peer == evidence.accuser);
    let heard: BTreeSet<_> = later().filter_map(|entry| Some(entry.ends()?.0)).collect();
    let hears_judge = !heard.is_disjoint(&judges);
    let is_split = !heard.is_empty() && !hears_judge;
    let (incoming, outgoing) = (Tally::of(evidence, false, &judges), Tally::of(evidence, true, &judges));
    let mut text = format!("shows that it ran, sent {} packets and received {}", sent.len(), received.len());
    for (tally, direction) in [(incoming, "to"), (outgoing, "from")] {
        if tally.all > 0 {
            text += &format!("; {} of {} {direction} it were lost or late", tally.all - tally.arrived, tally.all);
        }
    }
    let receives = incoming.works().unwrap_or(!received.is_empty());
    // Missing answers mean something only if it has asked, and would have heard them.
    let expects_answer = !heard.is_empty() && sent.iter().any(|entry| entry.find("ping").is_some());
    let sends = outgoing.works().or((is_answered || expects_answer).then_some(is_answered));
    let has_datagrams = sent.iter().filter_map(|entry| entry.packet()).any(|packet| packet.carrier == "datagram");
    let cause = match (receives, sends) {
        _ if is_answered && !has_witness && evidence.is_accuser_isolated => Cause::AccuserCutOff,
        _ if evidence.port_refused().is_some() => Cause::Rejected,
        (true, Some(true)) => Cause::Loss,
        _ if !is_answered && !is_pair && !has_datagrams => stalled::find(evidence, may_reach_other),
        (false, _) if is_split => Cause::Partition,
        _ if is_pair || is_answered && answering.is_disjoint(&judges) => Cause::Partition,
        _ if is_answered => Cause::Loss,
        // In a partition, it also hears and reaches some members, but not its judges.
        (true, Some(false)) if hears_judge => Cause::NotSending,
        (false, Some(true)) if outgoing.only_peers => Cause::NotReceiving,
        (false, Some(false)) if may_reach_other => Cause::Unknown,
        (false, Some(false)) if evidence.has_accuser || sent.len() >= ATTEMPTS_MIN => Cause::CutOff,
        _ => Cause::Unknown,
    };
    // Without the accuser's recording, a partition can look the same.
    let is_loss_shown = evidence.has_accuser && incoming.arrived + outgoing.arrived < incoming.all + outgoing.all;
    let is_doubtful = cause == Cause::Loss && !is_loss_shown || cause == Cause::CutOff && evidence.has_kept_contact();
    let cause = if is_doubtful { Cause::Unknown } else { cause };
    if cause == Cause::Partition && is_pair {
        text += "; without a third member, the fault may be at either end";
    } else if cause == Cause::Partition {
        text += &format!("; it still heard {}", list(heard.difference(&judges).copied()));
    }
    if cause == Cause::Unknown && !has_datagrams && !is_answered {
        text += "; its connections stalled, which TCP does if the network fails in either direction";
    } else if sends.is_none() {
        text += "; only the others' recordings would tell whether it could send";
    }
    (cause, text)
}

/// A member that has sent fewer packets may not have tried those that it can still reach.
const ATTEMPTS_MIN: usize = 12;
/// A recording is written every five seconds.
const UNWRITTEN_MAX: Time = 7 * SECOND;
/// A member that has ended is probed within this time.
const UNNOTICED_MAX: Time = 60 * SECOND;
