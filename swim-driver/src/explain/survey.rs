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
    /// With corrected times.
    pub lanes: Vec<Summary>,
    /// What to add to the times of each lane.
    pub shifts: Vec<Time>,
    /// For each lane, the fates of its packets in their order. Empty if there is only one lane.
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
    is_for_journals: bool,
}

impl End {
    /// Whether `lane` would have the other end, if that was between `lead` before this one and a second after it.
    fn is_due_in(&self, lane: &Summary, lead: Time) -> bool {
        let until = self.time + SECOND;
        lane.covers(self.time - lead, until) && (self.is_for_journals || lane.inputs_end >= Some(until))
    }
}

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
        for mut lane in lanes {
            let first = ends.len();
            for mut entry in &mut lane {
                survey.name_peer(&mut entry);
                if let What::Packet(packet) = entry.what
                    && let Some(hash) = packet.hash.filter(|_| sources.len() > 1)
                {
                    let (time, lane, index) = (entry.time, entry.lane, ends.len() - first);
                    let is_for_journals = packet.carrier != "stream" && is_kept(&packet.messages);
                    ends.push(End {
                        hash,
                        time,
                        lane,
                        index,
                        is_sent: packet.is_sent,
                        peer: packet.peer,
                        is_for_journals,
                    });
                }
            }
            survey.fates.push(vec![Fate::Unknown; ends.len() - first]);
            if let Some(same) = survey.lanes.iter().position(|known| known.is_same_run(&lane.summary)) {
                let same = sources[same].name();
                return Err(sources[survey.lanes.len()].at(&format!("{same} is the same recording; give one of them")));
            }
            survey.lanes.push(lane.summary);
        }
        ends.sort_unstable_by_key(|end| (end.hash, end.lane, end.index));
        let is_placed = survey.align(&ends, sources);
        for (lane, shift) in survey.lanes.iter_mut().zip(&survey.shifts) {
            lane.shift(*shift);
        }
        ends.iter_mut().for_each(|end| end.time += survey.shifts[end.lane]);
        survey.clock.start = survey.lanes.iter().map(|lane| lane.start).min().unwrap_or(0);
        ends.chunk_by(|a, b| a.hash == b.hash).for_each(|alike| survey.pair(alike, &is_placed));
        survey.find_strangers(&ends, sources);
        Ok(survey)
    }

    /// Packets get lost, but none arrives that was not sent. So if most do, the recordings do not belong together.
    fn find_strangers(&mut self, ends: &[End], sources: &[impl Source]) {
        let mut counts: BTreeMap<(usize, usize), (usize, usize)> = BTreeMap::new();
        for end in ends.iter().filter(|end| !end.is_sent && self.lanes[end.lane].is_exact) {
            let is_sender = |lane: &Summary| {
                end.peer.as_ref() == Some(&lane.member) && lane.is_exact && end.is_due_in(lane, SECOND)
            };
            if let Some(sender) = self.lanes.iter().position(is_sender) {
                let (unsent, all) = counts.entry((end.lane, sender)).or_default();
                *unsent += usize::from(self.fates[end.lane][end.index] == Fate::Unknown);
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

    pub fn name_peer(&self, entry: &mut Entry) {
        if let What::Packet(packet) = &mut entry.what
            && packet.peer.is_none()
        {
            packet.peer = self.addresses.get(&packet.address).cloned();
        }
    }

    /// Finds the `shifts`, and returns for each lane whether its times can be trusted. Like NTP, assumes that packets
    /// take equally long in both directions. As that is not certain, corrects a clock only if packets would otherwise
    /// arrive before they are sent.
    fn align(&mut self, ends: &[End], sources: &[impl Source]) -> Vec<bool> {
        let mut samples: BTreeMap<(usize, usize), Vec<Time>> = BTreeMap::new();
        let fits = |end: &End, other: &End| end.peer.as_ref().is_none_or(|peer| *peer == self.lanes[other.lane].member);
        for alike in ends.chunk_by(|a, b| a.hash == b.hash) {
            if let [a, b] = alike
                && a.is_sent != b.is_sent
                && fits(a, b)
                && fits(b, a)
            {
                let (sent, received) = if a.is_sent { (a, b) } else { (b, a) };
                samples.entry((sent.lane, received.lane)).or_default().push(received.time - sent.time);
            }
        }
        samples.values_mut().for_each(|delays| delays.sort_unstable());
        let mut order: Vec<_> = (0..self.lanes.len()).collect();
        order.sort_by_key(|lane| !self.lanes[*lane].has_time_of_day);
        let (mut is_seen, mut is_placed) = (vec![false; order.len()], vec![true; order.len()]);
        for (n, root) in order.iter().copied().enumerate() {
            if core::mem::replace(&mut is_seen[root], true) {
                continue;
            }
            if n > 0 && !self.lanes[root].has_time_of_day {
                (is_placed[root], self.shifts[root]) = (false, self.lanes[order[0]].start);
                let remark = "it lacks the time of day and shares no packet with the others, so its times are a guess";
                self.remarks.push(sources[root].at(remark));
            }
            let mut aligned = vec![root];
            while let Some(known) = aligned.pop() {
                for lane in 0..order.len() {
                    let Some((there, back)) = samples.get(&(known, lane)).zip(samples.get(&(lane, known))) else {
                        continue;
                    };
                    if core::mem::replace(&mut is_seen[lane], true) {
                        continue;
                    }
                    let (there, back) = symmetric_delays(there, back);
                    let (there, back) = (there - self.shifts[known], back + self.shifts[known]);
                    let ahead = (there - back) / 2;
                    if !self.lanes[lane].has_time_of_day || there.min(back) < 0 {
                        self.shifts[lane] = -ahead;
                    }
                    if self.lanes[lane].has_time_of_day && self.shifts[lane].abs() > SKEW_MENTIONED {
                        let (by, side) = (length(ahead.abs()), if ahead > 0 { "ahead of" } else { "behind" });
                        let remark = format!("its clock is {by} {side} {}'s; corrected", self.lanes[root].member);
                        self.remarks.push(sources[lane].at(&remark));
                    }
                    is_placed[lane] = is_placed[root];
                    aligned.push(lane);
                }
            }
        }
        is_placed
    }

    /// Decides the fates of packets that have the same bytes. Each received one belongs to the last that was sent
    /// before it. A later one counts only for lack of that, because the clocks may still differ a little.
    fn pair(&mut self, alike: &[End], is_placed: &[bool]) {
        let lead_max = if alike.len() == 2 { 3600 * SECOND } else { SECOND };
        let numbered = alike.iter().enumerate();
        let sent = numbered.filter(|(_, end)| end.is_sent).map(|(n, end)| (end.lane, end.peer.as_deref(), end.time, n));
        let mut waiting: BTreeSet<_> = sent.collect();
        for received in alike.iter().filter(|end| !end.is_sent) {
            let mut candidates = Vec::new();
            for (from, sender) in self.lanes.iter().enumerate() {
                if received.peer.as_ref().is_some_and(|peer| *peer != sender.member) {
                    continue;
                }
                for to in [Some(&*self.lanes[received.lane].member), None] {
                    let at = |time| (from, to, time, usize::MAX);
                    candidates.extend(waiting.range(at(Time::MIN)..=at(received.time)).next_back().copied());
                    candidates.extend(waiting.range(at(received.time)..=at(received.time + lead_max)).next().copied());
                }
            }
            let nearest = candidates.into_iter().min_by_key(|(_, _, time, _)| match received.time - time {
                delay @ 0.. => delay,
                lead if -lead < SKEW_MENTIONED => SECOND - lead,
                lead => Time::MAX / 2 - lead,
            });
            if let Some(key @ (.., n)) = nearest {
                waiting.remove(&key);
                let (sent, delay) = (&alike[n], received.time - alike[n].time);
                self.fates[sent.lane][sent.index] = Fate::Arrived { lane: received.lane, delay };
                self.fates[received.lane][received.index] = Fate::Arrived { lane: sent.lane, delay };
            }
        }
        for (from, to, _, n) in waiting {
            let is_sure = |lane: usize| self.lanes[lane].is_exact && is_placed[lane];
            let fate = (0..self.lanes.len())
                .filter(|lane| to == Some(&self.lanes[*lane].member) && is_sure(*lane) && is_sure(from))
                .map(|lane| alike[n].is_due_in(&self.lanes[lane], 0))
                .max();
            self.fates[from][alike[n].index] = match fate {
                Some(true) => Fate::Lost,
                Some(false) => Fate::Unrecorded,
                None => Fate::Unknown,
            };
        }
    }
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

/// Smaller corrections are not worth a remark.
const SKEW_MENTIONED: Time = SECOND / 100;
/// Fewer packets without a sender may be accidents.
const UNSENT_MIN: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_queues_nor_outliers_count_as_an_offset() {
        // The second clock is 100 ahead, and a packet takes 1.
        for there in [[101; 5], [101, 500, 600, 700, 800], [-9000, 101, 101, 101, 101]] {
            assert_eq!(symmetric_delays(&there, &[-99; 5]), (101, -99), "{there:?}");
        }
    }
}
