//! What the other members have seen of a member before they declared it failed.

use core::fmt::Write as _;
use std::collections::BTreeSet;

use swim_core::internal::describe::Description;

use super::{Explanation, list};
use crate::explain::clock::{SECOND, Time, length};
use crate::explain::entry::{Entry, Fields as _};
use crate::explain::survey::Survey;

/// The part of a timeline that leads up to one failure. In the comments of its methods, "it" is the failed `member`.
pub(super) struct Evidence<'a> {
    pub(super) survey: &'a Survey,
    pub(super) member: &'a str,
    pub(super) accuser: &'a str,
    /// Whether the accuser has had no ack from any member since `since`, nor in the two seconds before `until`.
    pub(super) is_accuser_isolated: bool,
    /// When the member began to miss answers, and when it was declared failed.
    pub(super) since: Time,
    pub(super) until: Time,
    /// The entries up to `until`, and those of them from `since` on.
    pub(super) before: &'a [Entry],
    pub(super) during: &'a [Entry],
    /// Whether the accuser is among the recordings.
    pub(super) has_accuser: bool,
    /// For how long the member had been silent, according to the accuser's `dead` message.
    silence: Option<Time>,
}

/// The members that the accuser has asked to ping the member.
pub(super) struct Witnesses<'a> {
    pub(super) asked: BTreeSet<&'a str>,
    /// Those of them that have replied with a nack.
    pub(super) confirmed: BTreeSet<&'a str>,
}

impl<'a> Evidence<'a> {
    pub(super) fn of(failure: &'a Explanation, recent: &'a [Entry], survey: &'a Survey) -> Self {
        let member = &*failure.member;
        let accuser = &*failure.accuser;
        let own_report = failure.reports.values().find(|report| *report.by == *accuser);
        let until = own_report.map_or(failure.time, |report| report.time);
        let before = &recent[..recent.iter().rposition(|entry| entry.time <= until).map_or(0, |last| last + 1)];

        let silence = (recent.iter().rev().take_while(|entry| entry.time >= failure.time))
            .flat_map(Entry::items)
            .filter(|item| item.kind == "dead" && item.is_about(member) && item.text("accuser") == Some(accuser))
            .find_map(|dead| dead.number("silent_ms"))
            .map(|ms| ms * 1000);

        let has_accuser = own_report.is_some();
        let mut evidence = Self {
            survey,
            member,
            accuser,
            is_accuser_isolated: false,
            since: until,
            until,
            before,
            during: &[],
            has_accuser,
            silence,
        };

        // The reported silence is rounded down.
        evidence.since = silence.map_or_else(|| evidence.first_doubt(), |silence| until - silence - 1000);
        let first = before.iter().rposition(|entry| entry.time < evidence.since).map_or(0, |last| last + 1);
        evidence.during = &before[first..];
        evidence.is_accuser_isolated =
            own_report.is_some_and(|report| report.answered < evidence.since.min(until - 2 * SECOND));
        evidence
    }

    /// The time of the first ping or suspicion after the last sign that the member could answer.
    fn first_doubt(&self) -> Time {
        let counts =
            |entry: &Entry| *entry.member != *self.member && (!self.has_accuser || *entry.member == *self.accuser);
        let has = |entry: &Entry, kind| self.about(entry, kind).is_some();
        let is_sign =
            |entry: &Entry| (self.is_from_member(entry) && entry.find("ack").is_some()) || has(entry, "alive");

        let first = self.before.iter().rposition(|entry| counts(entry) && is_sign(entry)).map_or(0, |last| last + 1);
        let mut later = self.before[first..].iter().filter(|entry| counts(entry));
        later.find(|entry| has(entry, "ping") || has(entry, "suspect")).map_or(self.until - SECOND, |entry| entry.time)
    }

    fn about<'e>(&self, entry: &'e Entry, kind: &str) -> Option<&'e Description> {
        entry.items().iter().find(|item| item.kind == kind && item.is_about(self.member))
    }

    /// Whether another member has received this from the member.
    fn is_from_member(&self, entry: &Entry) -> bool {
        *entry.member != *self.member && entry.ends().is_some_and(|(from, _)| from == self.member)
    }

    /// Whether the member is at the other end of this packet or connection.
    fn has_member_as_peer(&self, entry: &Entry) -> bool {
        entry.packet().is_some_and(|packet| packet.peer.as_deref() == Some(self.member))
    }

    pub(super) fn last_heard(&self) -> Option<&'a Entry> {
        self.before.iter().rev().find(|entry| self.is_from_member(entry))
    }

    /// When a dial to the member was first refused, as by a closed port or by a firewall.
    pub(super) fn port_refused(&self) -> Option<Time> {
        let is_refusal = |entry: &&Entry| {
            let error = entry.find("connection_failed").and_then(|failed| failed.text("error"));
            (self.has_member_as_peer(entry) && error == Some("connection refused")) || self.is_port_check(entry)
        };
        self.during.iter().find(is_refusal).map(|entry| entry.time)
    }

    /// Whether the accuser is known to have had no answer from the member's host, not even from a closed port.
    pub(super) fn is_host_silent(&self) -> bool {
        self.port_refused().is_none() && !self.has_accepted() && (self.has_accuser || self.silence.is_some())
    }

    /// Whether its host has accepted a connection while the member did not answer.
    pub(super) fn has_accepted(&self) -> bool {
        let is_connected = |entry: &Entry| entry.find("probe_connected").is_some_and(|it| it.is_about(self.member));
        self.during.iter().any(is_connected)
    }

    /// Whether a packet has come from it in the second half of its silence.
    pub(super) fn is_heard_late(&self) -> bool {
        self.last_heard().is_some_and(|heard| heard.time > self.since.midpoint(self.until))
    }

    /// Whether a packet has passed between it and a member that did not judge it, when its answers were already missed.
    pub(super) fn has_kept_contact(&self) -> bool {
        let missed_from = match (self.silence, self.has_accuser) {
            // The reported silence may have begun before the fault.
            (Some(_), _) => return false,
            (None, true) => self.since + DELAY_MAX,
            // The accuser has waited for a while, even if the recorded members had no doubt yet.
            (None, false) => (self.since + DELAY_MAX).min(self.until - SECOND),
        };

        let judges = self.judges();
        let later = self.before.iter().filter(|entry| entry.time > missed_from);
        let received = later.filter(|entry| entry.packet().is_some_and(|packet| !packet.is_sent));
        received
            .filter_map(Entry::ends)
            .any(|(from, to)| [from, to].contains(&self.member) && !judges.contains(from) && !judges.contains(to))
    }

    /// Whether it has gone on pinging its judges, but has answered nobody.
    pub(super) fn is_heard_but_deaf(&self) -> bool {
        let judges = self.judges();
        let middle = self.since.midpoint(self.until);
        let mut heard = self.during.iter().filter(|entry| self.is_from_member(entry));
        let is_late_ping = |entry: &Entry| entry.time > middle && entry.find("ping").is_some();
        self.until - self.since > SECOND
            && self.port_refused().is_none()
            && heard.clone().any(|entry| is_late_ping(entry) && judges.contains(&*entry.member))
            && heard.all(|entry| entry.find("ack").is_none() || entry.time < self.since + SECOND / 4)
    }

    /// Whether this is a request to a witness to check the member's port.
    fn is_port_check(&self, entry: &Entry) -> bool {
        self.about(entry, "indirect_ping").is_some_and(|request| request.get("check_port").is_some())
    }

    /// Whether its process has ended: it has closed a connection in order, which no firewall does, and its port too.
    pub(super) fn has_ended(&self) -> bool {
        let is_close = |entry: &Entry| self.has_member_as_peer(entry) && entry.find("connection_closed").is_some();
        let mut since_heard = self.before.iter().rev().take_while(|entry| !self.is_from_member(entry));
        self.port_refused().is_some()
            && (since_heard.any(is_close) || self.during.iter().any(|it| self.is_port_check(it)))
    }

    /// The accuser, and the members that have agreed with it, by a nack or by a suspicion.
    pub(super) fn judges(&self) -> BTreeSet<&'a str> {
        self.witnesses().confirmed.into_iter().chain(self.suspecting()).chain([self.accuser]).collect()
    }

    pub(super) fn witnesses(&self) -> Witnesses<'a> {
        let mut requests = BTreeSet::new();
        let mut confirmed = BTreeSet::new();
        for entry in self.during.iter().filter(|entry| !self.has_accuser || *entry.member == *self.accuser) {
            let Some((from, to)) = entry.ends() else { continue };
            if let Some(request) = self.about(entry, "indirect_ping")
                && from == self.accuser
                && request.get("nack").is_some()
            {
                requests.insert((to, request.number("seq")));
            } else if let Some(nack) = entry.find("nack")
                && to == self.accuser
                && requests.contains(&(from, nack.number("seq")))
            {
                confirmed.insert(from);
            }
        }
        Witnesses { asked: requests.into_iter().map(|(witness, _)| witness).collect(), confirmed }
    }

    /// The members that have gossiped a suspicion, as they do on Serf's wire.
    pub(super) fn suspecting(&self) -> BTreeSet<&'a str> {
        let items = self.during.iter().flat_map(Entry::items);
        items
            .filter(|it| it.kind == "suspect" && it.is_about(self.member))
            .filter_map(|it| it.text("accuser"))
            .collect()
    }

    pub(super) fn lines(&self) -> Vec<(&'static str, String)> {
        let when = |entry: &Entry| {
            let time = self.survey.clock.show(entry.time);
            let ago = length(self.until - entry.time);
            format!("{time}, {ago} earlier, by {}", entry.member)
        };

        let heard = self.last_heard();
        let mut lines = vec![("last heard", heard.map_or_else(|| "not in the available journals".to_owned(), when))];
        let answer = self.before.iter().rev().find(|entry| self.is_from_member(entry) && entry.find("ack").is_some());
        if heard.is_some_and(|heard| heard.time >= self.since)
            && let Some(answer) = answer
        {
            lines.push(("last answer", when(answer)));
        }

        lines.push(("accuser", self.accusation()));
        lines.push(("witnesses", self.testimony()));
        lines
    }

    /// The text that follows "witnesses".
    fn testimony(&self) -> String {
        let Witnesses { asked, confirmed } = self.witnesses();
        let pending = &asked - &confirmed;
        let confirmation = if self.has_accuser {
            "could not reach it either"
        } else {
            "could not reach it; other witnesses may be missing from the journals"
        };

        let groups = [(confirmed, confirmation), (pending, "had not replied yet"), (self.suspecting(), "suspected it")];
        let mut parts = Vec::new();
        for (names, words) in groups {
            if !names.is_empty() {
                parts.push(format!("{} {words}", list(names)));
            }
        }

        let none = if self.has_accuser { "none" } else { "not in the available journals" };
        if parts.is_empty() { none.to_owned() } else { parts.join("; ") }
    }

    /// The text that follows "accuser".
    fn accusation(&self) -> String {
        let mut text = self.accuser.to_owned();
        let own = self.during.iter().filter(|entry| *entry.member == *self.accuser);
        let is_ping =
            |entry: &&Entry| entry.ends() == Some((self.accuser, self.member)) && entry.find("ping").is_some();

        let _ = match (own.clone().filter(is_ping).count(), self.silence) {
            (0, None) => Ok(()),
            (0, Some(silence)) => write!(text, ", after {} without an answer", length(silence)),
            (1, _) => write!(text, ", after a ping without an answer"),
            (pings, _) => {
                write!(text, ", after {pings} pings in {} without an answer", length(self.until - self.since))
            }
        };

        for (kind, words) in [
            ("crash_confirmed", "; its connection was closed, and its port refused a new one"),
            ("suspicion_over", "; a suspicion was not refuted in time"),
        ] {
            if own.clone().any(|entry| self.about(entry, kind).is_some()) {
                text.push_str(words);
            }
        }

        if self.port_refused().is_some() && !self.has_ended() {
            text.push_str("; a connection to it was refused, by a closed port or by a firewall");
        }
        let accuser = self.accuser;
        if own.clone().any(|entry| self.about(entry, "silence_unconfirmed").is_some()) {
            let who = if self.witnesses().confirmed.is_empty() { "no other member" } else { "too few members" };
            let _ = write!(text, "; {who} could confirm this, so only {accuser} marked it as failed");
        } else if self.is_accuser_isolated {
            let _ = write!(text, "; no other member answered {accuser} either");
        }
        text
    }
}

/// How long a packet may have been on its way if its sender's journal does not say.
pub(super) const DELAY_MAX: Time = 150_000;
