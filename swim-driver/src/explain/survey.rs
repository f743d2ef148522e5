//! Compares the recordings of a cluster with each other: finds each packet at both its ends, and from that how far the
//! members' clocks differ, and which packets were lost.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use swim_core::node::trace::journal::is_kept;

use super::Source;
use super::clock::{Clock, SECOND, Time, length};
use super::entry::{Entry, Fate, Name, What};
use super::lane::{Lane, Summary};
use crate::explain::Failure;

#[derive(Debug)]
pub struct Survey {
    /// The summary of each lane, with corrected times.
    pub lanes: Vec<Summary>,
    /// What to add to the times of each lane.
    pub shifts: Vec<Time>,
    /// For each lane, the delivery status of its packets in their order. Empty if there is only one lane.
    pub fates: Vec<Vec<Fate>>,
    pub clock: Clock,
    /// What the reader should know about the times.
    pub remarks: Vec<String>,
    /// The recorded members by their first addresses. A node that joins knows its seed only by the address.
    addresses: BTreeMap<SocketAddr, Name>,
}

/// One end of a packet.
#[derive(Debug)]
struct End {
    hash: u64,
    time: Time,
    lane: usize,
    /// Its place among the packets of the lane.
    index: usize,
    is_sent: bool,
    peer: Option<Name>,
    /// Whether a journal always notes such a packet. Only a recording of all inputs is sure to have the other packets.
    is_for_journals: bool,
}

impl End {
    /// Whether `lane` would have recorded the other end, at any time from `lead` before this end to a second after it.
    fn is_due_in(&self, lane: &Summary, lead: Time) -> bool {
        let until = self.time + SECOND;
        lane.covers(self.time - lead, until) && (self.is_for_journals || lane.inputs_end >= Some(until))
    }
}

/// A sent packet that is not yet matched with a received one. The order of the fields lets a range select the packets
/// from one lane to one peer, by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Unmatched<'a> {
    lane: usize,
    to: Option<&'a str>,
    time: Time,
    /// Its place among the ends with the same hash.
    position: usize,
}

/// The sorted delays of the packets from one lane to another, by the uncorrected clocks of both.
type Delays = BTreeMap<(usize, usize), Vec<Time>>;

impl Survey {
    pub fn of(sources: &[impl Source]) -> Result<Self, Failure> {
        // Only its messages tell whether a packet is to be expected in a journal.
        let has_journal = sources.len() > 1 && sources.iter().any(|source| !source.journal().is_empty());
        let decodes_from = if has_journal { Time::MIN } else { Time::MAX };
        let lanes = sources.iter().enumerate().map(|(number, source)| Lane::new(source, number, decodes_from, true));
        let lanes: Vec<_> = lanes.collect::<Result<_, _>>()?;
        let mut survey = Self {
            lanes: Vec::new(),
            shifts: vec![0; lanes.len()],
            fates: Vec::new(),
            clock: Clock { start: 0, has_time_of_day: lanes.iter().any(|lane| lane.summary.has_time_of_day) },
            remarks: Vec::new(),
            addresses: lanes.iter().map(|lane| (lane.summary.address, lane.summary.member.clone())).collect(),
        };

        let mut ends = Vec::new();
        for lane in lanes {
            survey.read_lane(lane, sources, &mut ends)?;
        }
        ends.sort_unstable_by_key(|end| (end.hash, end.lane, end.index));

        let is_placed = survey.align(&ends, sources);
        for (lane, shift) in survey.lanes.iter_mut().zip(&survey.shifts) {
            lane.shift(*shift);
        }
        for end in &mut ends {
            end.time += survey.shifts[end.lane];
        }
        survey.clock.start = survey.lanes.iter().map(|lane| lane.start).min().unwrap_or(0);

        for alike in ends.chunk_by(|a, b| a.hash == b.hash) {
            survey.pair(alike, &is_placed);
        }
        survey.find_foreign_recordings(&ends, sources);
        Ok(survey)
    }

    /// Adds the next lane, and appends its packets to `ends`. Fails if the same recording was given before.
    fn read_lane(&mut self, mut lane: Lane<'_>, sources: &[impl Source], ends: &mut Vec<End>) -> Result<(), Failure> {
        let first = ends.len();
        // A single lane has nothing to compare, but is read too: its summary is complete only at its end.
        for mut entry in &mut lane {
            self.name_peer(&mut entry);
            if sources.len() > 1
                && let What::Packet(packet) = entry.what
                && let Some(hash) = packet.hash
            {
                ends.push(End {
                    hash,
                    time: entry.time,
                    lane: entry.lane,
                    index: ends.len() - first,
                    is_sent: packet.is_sent,
                    peer: packet.peer,
                    is_for_journals: packet.carrier != "stream" && is_kept(&packet.messages),
                });
            }
        }
        self.fates.push(vec![Fate::Unknown; ends.len() - first]);

        if let Some(same) = self.lanes.iter().position(|known| known.is_same_run(&lane.summary)) {
            let same = sources[same].name();
            return Err(sources[self.lanes.len()].at(&format!("{same} is the same recording; give one of them")));
        }
        self.lanes.push(lane.summary);
        Ok(())
    }

    /// Packets get lost, but none arrives that was not sent. So if most packets from a member are missing in its
    /// recording, the two recordings do not belong together, and the receiver's lane gets a fault.
    fn find_foreign_recordings(&mut self, ends: &[End], sources: &[impl Source]) {
        let mut counts: BTreeMap<(usize, usize), (usize, usize)> = BTreeMap::new();
        for end in ends.iter().filter(|end| !end.is_sent && self.lanes[end.lane].is_exact) {
            let is_sender = |lane: &Summary| {
                end.peer.as_ref() == Some(&lane.member) && lane.is_exact && end.is_due_in(lane, SECOND)
            };
            if let Some(sender) = self.lanes.iter().position(is_sender) {
                let (unsent, all) = counts.entry((end.lane, sender)).or_default();
                if self.fates[end.lane][end.index] == Fate::Unknown {
                    *unsent += 1;
                }
                *all += 1;
            }
        }

        for ((lane, sender), (unsent, all)) in counts {
            if unsent >= UNSENT_MIN && unsent * 2 > all {
                let other = sources[sender].name();
                self.lanes[lane].faults.push(format!(
                    "{other} did not send {unsent} of the {all} packets from its member, so it seems to be of another \
                     cluster or run, and what follows from comparing the two is wrong"
                ));
            }
        }
    }

    /// Gives a packet whose peer is unknown the name of the recorded member at its address, if there is one.
    pub fn name_peer(&self, entry: &mut Entry) {
        if let What::Packet(packet) = &mut entry.what
            && packet.peer.is_none()
        {
            packet.peer = self.addresses.get(&packet.address).cloned();
        }
    }

    /// Finds the `shifts`, and returns for each lane whether its times can be trusted.
    ///
    /// Lanes that have exchanged packets in both directions, directly or through others, form a group. The first lane
    /// of each group is its root, and the clocks of the others are corrected towards it.
    fn align(&mut self, ends: &[End], sources: &[impl Source]) -> Vec<bool> {
        let delays = self.delays(ends);
        let count = self.lanes.len();
        // Lanes with the time of day come first, so that a group has such a root if it can.
        let mut roots: Vec<_> = (0..count).collect();
        roots.sort_by_key(|lane| !self.lanes[*lane].has_time_of_day);

        let mut is_seen = vec![false; count];
        let mut is_placed = vec![true; count];
        for &root in &roots {
            if is_seen[root] {
                continue;
            }
            is_seen[root] = true;
            if root != roots[0] && !self.lanes[root].has_time_of_day {
                is_placed[root] = false;
                self.shifts[root] = self.lanes[roots[0]].start;
                let remark = "it lacks the time of day and shares no packet with the others, so its times are a guess";
                self.remarks.push(sources[root].at(remark));
            }

            let mut aligned = vec![root];
            while let Some(known) = aligned.pop() {
                for lane in 0..count {
                    if !is_seen[lane]
                        && let Some(there) = delays.get(&(known, lane))
                        && let Some(back) = delays.get(&(lane, known))
                    {
                        let shift = clock_shift(there, back, self.shifts[known], self.lanes[lane].has_time_of_day);
                        self.set_shift(lane, shift, root, &sources[lane]);
                        is_seen[lane] = true;
                        is_placed[lane] = is_placed[root];
                        aligned.push(lane);
                    }
                }
            }
        }
        is_placed
    }

    /// Measures only packets whose hash occurs once at a sender and once at a receiver, so that the match is certain.
    fn delays(&self, ends: &[End]) -> Delays {
        let mut delays = Delays::new();
        let fits = |end: &End, other: &End| end.peer.as_ref().is_none_or(|peer| *peer == self.lanes[other.lane].member);
        for alike in ends.chunk_by(|a, b| a.hash == b.hash) {
            if let [a, b] = alike
                && a.is_sent != b.is_sent
                && fits(a, b)
                && fits(b, a)
            {
                let (sent, received) = if a.is_sent { (a, b) } else { (b, a) };
                delays.entry((sent.lane, received.lane)).or_default().push(received.time - sent.time);
            }
        }

        for samples in delays.values_mut() {
            samples.sort_unstable();
        }
        delays
    }

    /// Sets the shift of `lane`, and tells the reader if its time of day differs noticeably from that of `root`.
    fn set_shift(&mut self, lane: usize, shift: Time, root: usize, source: &impl Source) {
        self.shifts[lane] = shift;
        if self.lanes[lane].has_time_of_day && shift.abs() > SKEW_MENTIONED {
            let by = length(shift.abs());
            let side = if shift < 0 { "ahead of" } else { "behind" };
            let remark = format!("its clock is {by} {side} {}'s; corrected", self.lanes[root].member);
            self.remarks.push(source.at(&remark));
        }
    }

    /// Decides the delivery status of packets that have the same hash. Their times must be corrected already.
    fn pair(&mut self, alike: &[End], is_placed: &[bool]) {
        // How long before its sending a packet may seem to arrive. With only two ends, no other match competes.
        let lead_max = if alike.len() == 2 { 3600 * SECOND } else { SECOND };
        let mut unmatched = BTreeSet::new();
        for (position, end) in alike.iter().enumerate() {
            if end.is_sent {
                unmatched.insert(Unmatched { lane: end.lane, to: end.peer.as_deref(), time: end.time, position });
            }
        }

        for received in alike.iter().filter(|end| !end.is_sent) {
            let Some(position) = self.best_match(received, &unmatched, lead_max) else { continue };
            let sent = &alike[position];
            unmatched.remove(&Unmatched { lane: sent.lane, to: sent.peer.as_deref(), time: sent.time, position });
            let delay = received.time - sent.time;
            self.fates[sent.lane][sent.index] = Fate::Arrived { lane: received.lane, delay };
            self.fates[received.lane][received.index] = Fate::Arrived { lane: sent.lane, delay };
        }

        for Unmatched { position, .. } in unmatched {
            let sent = &alike[position];
            self.fates[sent.lane][sent.index] = self.fate_of_unmatched(sent, is_placed);
        }
    }

    /// The position of the sent packet that best explains `received`, by [`match_rank`].
    fn best_match(&self, received: &End, unmatched: &BTreeSet<Unmatched<'_>>, lead_max: Time) -> Option<usize> {
        let receiver = &*self.lanes[received.lane].member;
        let mut candidates = Vec::new();
        for (lane, sender) in self.lanes.iter().enumerate() {
            if received.peer.as_ref().is_some_and(|peer| *peer != sender.member) {
                continue;
            }
            // The sender may not have known the name of the receiver.
            for to in [Some(receiver), None] {
                let at = |time| Unmatched { lane, to, time, position: usize::MAX };
                if let Some(last_before) = unmatched.range(at(Time::MIN)..=at(received.time)).next_back() {
                    candidates.push(last_before);
                }
                if let Some(first_after) = unmatched.range(at(received.time)..=at(received.time + lead_max)).next() {
                    candidates.push(first_after);
                }
            }
        }
        let best = candidates.into_iter().min_by_key(|sent| match_rank(received.time - sent.time))?;
        Some(best.position)
    }

    /// A packet that no recording has received is lost only if a recording of its receiver would have it. Both that
    /// and the sender's recording must be exact, and have trusted times.
    fn fate_of_unmatched(&self, sent: &End, is_placed: &[bool]) -> Fate {
        let is_trusted = |lane: usize| self.lanes[lane].is_exact && is_placed[lane];
        if !is_trusted(sent.lane) {
            return Fate::Unknown;
        }

        let mut fate = Fate::Unknown;
        for (lane, receiver) in self.lanes.iter().enumerate() {
            if sent.peer.as_ref() == Some(&receiver.member) && is_trusted(lane) {
                if sent.is_due_in(receiver, 0) {
                    return Fate::Lost;
                }
                fate = Fate::Unrecorded;
            }
        }
        fate
    }
}

/// How badly a sent packet fits one that was received `delay` later. The lowest rank wins.
///
/// A received packet usually belongs to the last one that was sent before it. One that was sent after it may fit too,
/// because the clocks may still differ a little.
const fn match_rank(delay: Time) -> Time {
    /// An arrival that is slightly early ranks like a delay of just over a second.
    const SLIGHTLY_EARLY: Time = SECOND;
    /// Any other early arrival ranks behind all delays.
    const EARLY: Time = Time::MAX / 2;

    if delay >= 0 {
        return delay;
    }
    let lead = -delay;
    if lead < SKEW_MENTIONED { SLIGHTLY_EARLY + lead } else { EARLY + lead }
}

/// What to add to the times of a lane. `there` has the sorted delays of the packets to it from a lane whose shift is
/// `known_shift`, and `back` those of the other direction.
///
/// Like NTP, assumes that packets take equally long in both directions. As that is not certain, corrects a time of day
/// only if packets would otherwise arrive before they are sent.
fn clock_shift(there: &[Time], back: &[Time], known_shift: Time, has_time_of_day: bool) -> Time {
    let (delay_there, delay_back) = symmetric_delays(there, back);
    let delay_there = delay_there - known_shift;
    let delay_back = delay_back + known_shift;

    let arrives_early = delay_there.min(delay_back) < 0;
    if has_time_of_day && !arrives_early {
        return 0;
    }
    let ahead = (delay_there - delay_back) / 2;
    -ahead
}

/// From the sorted delays of both directions, picks two that differ only because the clocks do. The medians may include
/// a queue in one direction, and the shortest may be from before a clock was set. So takes the quantile with whose
/// offset the fewest packets arrive before they are sent.
fn symmetric_delays(there: &[Time], back: &[Time]) -> (Time, Time) {
    let too_early = |(a, b): &(Time, Time)| {
        let ahead = (a - b) / 2;
        there.partition_point(|delay| *delay < ahead) + back.partition_point(|delay| *delay < -ahead)
    };
    let quantiles =
        [50, 25, 10, 1, 0].map(|percent| (there[there.len() * percent / 100], back[back.len() * percent / 100]));
    quantiles.into_iter().min_by_key(too_early).expect("there are five")
}

/// Smaller corrections are not worth a remark. [`match_rank`] takes smaller leads for the remaining error of a clock.
const SKEW_MENTIONED: Time = SECOND / 100;
/// Fewer packets without a sender may be accidents.
const UNSENT_MIN: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_day_is_corrected_only_if_packets_arrive_early() {
        for (there, back, known_shift, has_time_of_day, shift) in [
            (30, 10, 0, true, 0),
            (30, 0, 0, true, 0),
            (30, 10, 0, false, -10),
            (101, -99, 0, true, -100),
            (-99, 101, 0, true, 100),
            (101, -99, 100, true, 0),
            (1, 1, 100, true, 100),
        ] {
            assert_eq!(clock_shift(&[there], &[back], known_shift, has_time_of_day), shift, "{there}, {back}");
        }
    }

    #[test]
    fn delays_from_the_best_match_to_the_worst() {
        let delays = [0, 1, SECOND, -1, 1 - SKEW_MENTIONED, 2 * SECOND, 3600 * SECOND, -SKEW_MENTIONED, -SECOND];
        assert!(delays.map(match_rank).is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn neither_queues_nor_outliers_count_as_an_offset() {
        // The second clock is 100 ahead, and a packet takes 1.
        for there in [[101; 5], [101, 500, 600, 700, 800], [-9000, 101, 101, 101, 101]] {
            assert_eq!(symmetric_delays(&there, &[-99; 5]), (101, -99), "{there:?}");
        }
    }
}
