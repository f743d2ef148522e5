//! Finds out why a member that was running did not answer, from the packets that it sent and received meanwhile.
//!
//! [`TrafficFacts::of`] reads the packets, [`TrafficFacts::cause`] decides, and [`TrafficFacts::describe`] writes the
//! text. The member's *judges* are its accuser and the members that agreed with it ([`Evidence::judges`]).

use std::collections::BTreeSet;

use super::cause::Cause;
use super::evidence::Evidence;
use super::{list, stalled};
use crate::explain::clock::{SECOND, Time};
use crate::explain::entry::{Entry, Fate, counted};

/// The cause, and what the member's own recording in `lane` shows.
pub(super) fn find(evidence: &Evidence<'_>, lane: usize) -> (Cause, String) {
    let facts = TrafficFacts::of(evidence, lane);
    let cause = facts.cause();
    (cause, facts.describe(cause))
}

/// What the recordings show about the time in which the member did not answer.
///
/// *Late* means after the first quarter of that time. An earlier packet may have been on its way when the fault began,
/// and so proves nothing. This is not the "late" of the printed text, which means a delay of a second or more (see
/// [`is_timely`]).
#[derive(Clone, Debug, Default)]
struct TrafficFacts<'a> {
    /// How many packets to and from known peers the member's own recording has.
    sent: usize,
    received: usize,
    has_sent_ping: bool,
    has_sent_datagram: bool,
    /// What has become of the packets to the member, and of those from it.
    incoming: Tally,
    outgoing: Tally,
    /// Whether a late packet has come from a judge, and from which other members one has come.
    hears_judge: bool,
    others_heard: BTreeSet<&'a str>,
    /// Whether a late ack has come from any member, and whether one has come from a judge.
    is_answered: bool,
    is_answered_by_judge: bool,
    /// Whether a late packet has, or may have, reached a member that is no judge.
    may_reach_other: bool,
    /// Whether the member and its accuser seem to be the whole cluster.
    is_pair: bool,
    /// The result of [`stalled::find`], if the member sent no datagram, got no late ack, and is not one of a pair.
    stalled_tcp: Option<Cause>,
    /// Whether a witness has replied with a nack.
    has_witness: bool,
    is_port_refused: bool,
    /// These three are those of [`Evidence`].
    has_accuser: bool,
    is_accuser_isolated: bool,
    has_kept_contact: bool,
}

impl<'a> TrafficFacts<'a> {
    fn of(evidence: &Evidence<'a>, lane: usize) -> Self {
        let witnesses = evidence.witnesses();
        let judges = evidence.judges();
        let own = evidence.during.iter().filter(|entry| entry.lane == lane && entry.ends().is_some());
        let (sent, received): (Vec<_>, Vec<_>) = own.partition(|entry| entry.packet().is_some_and(|it| it.is_sent));

        let is_late = |entry: &&Entry| is_after_first_quarter(entry.time, evidence.since, evidence.until);
        let late_sent: Vec<_> = sent.iter().copied().filter(is_late).collect();
        let mut heard = BTreeSet::new();
        let mut answering = BTreeSet::new();
        for entry in received.iter().copied().filter(is_late) {
            let Some((from, _)) = entry.ends() else { continue };
            heard.insert(from);
            if entry.find("ack").is_some() {
                answering.insert(from);
            }
        }

        let mut peers = received.iter().chain(&sent).filter_map(|entry| entry.packet()?.peer.as_deref());
        let has_one_judge = witnesses.asked.is_empty() && judges.len() == 1;
        let is_pair = evidence.has_accuser && has_one_judge && peers.all(|peer| peer == evidence.accuser);

        let is_answered = !answering.is_empty();
        let has_sent_datagram = sent.iter().filter_map(|entry| entry.packet()).any(|it| it.carrier == "datagram");
        let may_reach_other = may_reach_other(&late_sent, &judges);
        let is_stalled = !is_answered && !is_pair && !has_sent_datagram;

        Self {
            sent: sent.len(),
            received: received.len(),
            has_sent_ping: sent.iter().any(|entry| entry.find("ping").is_some()),
            has_sent_datagram,
            incoming: Tally::of(evidence, Direction::Incoming, &judges),
            outgoing: Tally::of(evidence, Direction::Outgoing, &judges),
            hears_judge: !heard.is_disjoint(&judges),
            others_heard: &heard - &judges,
            is_answered,
            is_answered_by_judge: !answering.is_disjoint(&judges),
            may_reach_other,
            is_pair,
            stalled_tcp: if is_stalled { Some(stalled::find(evidence, may_reach_other)) } else { None },
            has_witness: !witnesses.confirmed.is_empty(),
            is_port_refused: evidence.port_refused().is_some(),
            has_accuser: evidence.has_accuser,
            is_accuser_isolated: evidence.is_accuser_isolated,
            has_kept_contact: evidence.has_kept_contact(),
        }
    }

    fn can_receive(&self) -> bool {
        self.incoming.works().unwrap_or(self.received > 0)
    }

    /// `None` if the recordings do not tell.
    fn can_send(&self) -> Option<bool> {
        if let Some(works) = self.outgoing.works() {
            return Some(works);
        }
        if self.is_answered {
            return Some(true);
        }

        // Missing acks mean something only if the member has sent a ping, and would have heard the ack.
        let hears_anybody = self.hears_judge || !self.others_heard.is_empty();
        if self.has_sent_ping && hears_anybody { Some(false) } else { None }
    }

    /// The likeliest cause, unless another one could look the same.
    fn cause(&self) -> Cause {
        // Without the accuser's recording, a partition can look like loss.
        let is_loss_shown = self.has_accuser && self.incoming.missed() + self.outgoing.missed() > 0;
        let cause = self.likeliest_cause();
        let is_doubtful = (cause == Cause::Loss && !is_loss_shown) || (cause == Cause::CutOff && self.has_kept_contact);
        if is_doubtful { Cause::Unknown } else { cause }
    }

    /// The first rule that applies decides.
    fn likeliest_cause(&self) -> Cause {
        let can_receive = self.can_receive();
        let can_send = self.can_send();
        if self.is_answered && !self.has_witness && self.is_accuser_isolated {
            return Cause::AccuserCutOff;
        }
        if self.is_port_refused {
            return Cause::Rejected;
        }
        if can_receive && can_send == Some(true) {
            return Cause::Loss;
        }
        if let Some(cause) = self.stalled_tcp {
            return cause;
        }

        let hears_only_others = !self.hears_judge && !self.others_heard.is_empty();
        let is_answered_only_by_others = self.is_answered && !self.is_answered_by_judge;
        if (!can_receive && hears_only_others) || is_answered_only_by_others || self.is_pair {
            return Cause::Partition;
        }
        if self.is_answered {
            return Cause::Loss;
        }

        // A member in a partition also hears and reaches some members. So a fault in one direction counts only if the
        // other direction is seen to work with a judge.
        let has_tried_enough = self.has_accuser || self.sent >= ATTEMPTS_MIN;
        match (can_receive, can_send) {
            (true, Some(false)) if self.hears_judge => Cause::NotSending,
            (false, Some(true)) if self.outgoing.only_judges => Cause::NotReceiving,
            (false, Some(false)) if !self.may_reach_other && has_tried_enough => Cause::CutOff,
            _ => Cause::Unknown,
        }
    }

    /// The text that follows "its journal".
    fn describe(&self, cause: Cause) -> String {
        let sent = counted(self.sent, "packet");
        let mut text = format!("shows that it ran, sent {sent} and received {}", self.received);
        for (tally, direction) in [(self.incoming, "to"), (self.outgoing, "from")] {
            if tally.all > 0 {
                text += &format!("; {} of {} {direction} it were lost or late", tally.missed(), tally.all);
            }
        }

        if cause == Cause::Partition && self.is_pair {
            text += "; without a third member, the fault may be at either end";
        } else if cause == Cause::Partition {
            text += &format!("; it still heard {}", list(self.others_heard.iter().copied()));
        }

        if cause == Cause::Unknown && !self.has_sent_datagram && !self.is_answered {
            text += "; its TCP connections stalled, so the network may have failed in either direction";
        } else if self.can_send().is_none() {
            text += "; only the other members' journals would show whether it could send";
        }
        text
    }
}

const fn is_after_first_quarter(time: Time, since: Time, until: Time) -> bool {
    (time - since) * 4 > until - since
}

/// Whether one of the `sent` packets has, or may have, reached a member that is no judge.
fn may_reach_other(sent: &[&Entry], judges: &BTreeSet<&str>) -> bool {
    let pings = sent.iter().filter(|entry| entry.find("ping").is_some());
    let pinged: BTreeSet<_> = pings.filter_map(|entry| entry.ends()).map(|(_, to)| to).collect();

    sent.iter().filter_map(|entry| entry.packet().zip(entry.ends())).any(|(packet, (_, to))| {
        // Silence after a packet that needs no answer does not show that the packet was lost.
        let may_have_arrived = matches!(packet.fate, Fate::Unknown | Fate::Unrecorded) && !pinged.contains(to);
        !judges.contains(to) && (may_have_arrived || is_timely(packet.fate))
    })
}

/// The direction of a packet, as seen by the member that was declared failed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Direction {
    Incoming,
    Outgoing,
}

impl Direction {
    /// The other end of the packet in `entry`, if it goes to or from `member` in this direction.
    pub(super) fn peer_of<'e>(self, member: &str, entry: &'e Entry) -> Option<&'e str> {
        let (from, to) = entry.ends()?;
        match self {
            Self::Incoming if to == member => Some(from),
            Self::Outgoing if from == member => Some(to),
            Self::Incoming | Self::Outgoing => None,
        }
    }
}

/// Counts the packets in one direction whose delivery status is known.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    /// How many of `all` have arrived within a second.
    arrived: usize,
    all: usize,
    /// Whether only packets between the member and its judges are counted.
    only_judges: bool,
}

impl Tally {
    /// Counts the packets between the member and its `judges`, or between it and anybody if there are none such. Counts
    /// only datagrams if there are any, because TCP stalls in both directions if one is cut.
    fn of(evidence: &Evidence<'_>, direction: Direction, judges: &BTreeSet<&str>) -> Self {
        for (only_judges, only_datagrams) in [(true, true), (true, false), (false, true), (false, false)] {
            let mut tally = Self { only_judges, ..Self::default() };
            for entry in evidence.during {
                let Some(packet) = entry.packet() else { continue };
                let Some(peer) = direction.peer_of(evidence.member, entry) else { continue };
                let is_chosen_peer = !only_judges || judges.contains(peer);
                let is_chosen_carrier = !only_datagrams || packet.carrier == "datagram";
                if packet.is_sent && is_chosen_peer && is_chosen_carrier {
                    tally.count(packet.fate);
                }
            }
            if tally.all > 0 {
                return tally;
            }
        }
        Self::default()
    }

    const fn count(&mut self, fate: Fate) {
        if matches!(fate, Fate::Arrived { .. } | Fate::Lost) {
            self.all += 1;
        }
        if is_timely(fate) {
            self.arrived += 1;
        }
    }

    /// How many packets were lost, or took a second or more.
    const fn missed(self) -> usize {
        self.all - self.arrived
    }

    /// Whether this direction works. A member that gets a fifth of its packets through is not declared failed. `None`
    /// if no packet was counted.
    const fn works(self) -> Option<bool> {
        if self.all == 0 { None } else { Some(self.arrived * 5 > self.all) }
    }
}

/// Whether a packet has arrived within a second. TCP delivers what has waited when the fault ends, so a later arrival
/// does not count.
pub(super) const fn is_timely(fate: Fate) -> bool {
    matches!(fate, Fate::Arrived { delay, .. } if delay < SECOND)
}

/// A member that has sent fewer packets may not have tried the members that it can still reach.
const ATTEMPTS_MIN: usize = 12;

#[cfg(test)]
mod tests {
    use super::Cause::{AccuserCutOff, CutOff, Loss, NotReceiving, NotSending, Partition, Rejected, Unknown};
    use super::*;

    /// Facts with these words: a direction has 10 packets, of which the given number have arrived.
    fn facts(incoming: Option<usize>, outgoing: Option<usize>, words: &str) -> TrafficFacts<'static> {
        let has = |word| words.split(' ').any(|it| it == word);
        let tally = |arrived| Tally { arrived, all: 10, only_judges: !has("any-peer") };
        TrafficFacts {
            sent: if has("few-sent") { 11 } else { 12 },
            received: usize::from(has("hears-judge") || has("hears-other")),
            has_sent_ping: !has("no-ping"),
            has_sent_datagram: !has("tcp"),
            incoming: incoming.map(tally).unwrap_or_default(),
            outgoing: outgoing.map(tally).unwrap_or_default(),
            hears_judge: has("hears-judge"),
            others_heard: if has("hears-other") { BTreeSet::from(["c"]) } else { BTreeSet::new() },
            is_answered: has("judge-acks") || has("other-acks"),
            is_answered_by_judge: has("judge-acks"),
            may_reach_other: has("reaches-other"),
            is_pair: has("pair"),
            stalled_tcp: has("tcp").then_some(if has("one-way") { NotSending } else { Unknown }),
            has_witness: has("witness"),
            is_port_refused: has("refused"),
            has_accuser: !has("no-accuser"),
            is_accuser_isolated: has("isolated"),
            has_kept_contact: has("contact"),
        }
    }

    #[test]
    fn packets_of_the_first_quarter_are_not_late() {
        let late = [1000, 2000, 2001, 5000].map(|time| is_after_first_quarter(time, 1000, 5000));
        assert_eq!(late, [false, false, true, true]);
    }

    #[test]
    fn the_cause_of_each_pattern() {
        for (incoming, outgoing, words, cause) in [
            (Some(0), Some(0), "hears-other other-acks isolated refused", AccuserCutOff),
            (Some(0), Some(0), "hears-other other-acks isolated witness", Partition),
            (Some(0), Some(0), "isolated", CutOff),
            (Some(9), Some(9), "refused", Rejected),
            (Some(3), Some(3), "pair", Loss),
            (Some(3), Some(3), "tcp one-way", Loss),
            (Some(3), Some(3), "no-accuser", Unknown),
            (Some(10), Some(10), "", Unknown),
            (Some(0), Some(0), "tcp one-way hears-other", NotSending),
            (Some(0), Some(0), "tcp", Unknown),
            (Some(2), Some(3), "hears-other", Partition),
            (Some(0), Some(0), "pair", Partition),
            (Some(9), Some(0), "hears-judge hears-other other-acks", Partition),
            (Some(1), Some(1), "hears-judge judge-acks", Loss),
            (Some(9), Some(2), "hears-judge", NotSending),
            (Some(9), Some(2), "hears-other", Unknown),
            (None, None, "hears-judge", NotSending),
            (None, None, "hears-judge no-ping", Unknown),
            (Some(2), Some(3), "", NotReceiving),
            (Some(2), Some(3), "any-peer", Unknown),
            (Some(0), Some(0), "few-sent", CutOff),
            (Some(0), Some(0), "no-accuser", CutOff),
            (Some(0), Some(0), "no-accuser few-sent", Unknown),
            (Some(0), Some(0), "reaches-other", Unknown),
            (Some(0), Some(0), "contact", Unknown),
            (None, None, "", Unknown),
        ] {
            assert_eq!(facts(incoming, outgoing, words).cause(), cause, "{incoming:?}, {outgoing:?}, {words}");
        }
    }

    #[test]
    fn the_text_of_each_pattern() {
        for (incoming, outgoing, words, end) in [
            (Some(2), Some(3), "", "0; 8 of 10 to it were lost or late; 7 of 10 from it were lost or late"),
            (None, None, "", "0; only the other members' journals would show whether it could send"),
            (None, None, "tcp", "0; its TCP connections stalled, so the network may have failed in either direction"),
            (None, None, "pair hears-judge", "1; without a third member, the fault may be at either end"),
            (Some(0), None, "hears-other", "1; 10 of 10 to it were lost or late; it still heard c"),
        ] {
            let facts = facts(incoming, outgoing, words);
            assert_eq!(facts.describe(facts.cause()), format!("shows that it ran, sent 12 packets and received {end}"));
        }
    }
}
