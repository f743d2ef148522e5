//! Merges the lanes of a timeline.

use core::cmp::Reverse;
use std::collections::BinaryHeap;

use super::clock::Time;
use super::entry::{Entry, Fate, What};
use super::lane::Lane;
use super::survey::Survey;
use super::{Failure, Source};

/// The entries of all lanes in the order of their corrected times, and with the delivery status of each packet.
pub struct Merged<'a> {
    survey: &'a Survey,
    /// Each lane, its next entry, and the delivery status of the packets after that entry.
    lanes: Vec<(Lane<'a>, Option<Entry>, &'a [Fate])>,
    /// For the next entry of each lane: its time, whether it is a received packet, and the lane. So if the clock of a
    /// simulation gives both ends of a packet the same time, the sender comes first.
    order: BinaryHeap<Reverse<(Time, bool, usize)>>,
}

impl<'a> Merged<'a> {
    pub fn new(sources: &'a [impl Source], survey: &'a Survey, decodes_from: Time) -> Result<Self, Failure> {
        let mut merged = Self { survey, lanes: Vec::new(), order: BinaryHeap::new() };
        for (number, source) in sources.iter().enumerate() {
            let decodes_from = decodes_from.saturating_sub(survey.shifts[number]);
            let lane = Lane::new(source, number, decodes_from, survey.lanes[number].is_exact)?;
            merged.lanes.push((lane, None, &survey.fates[number]));
            merged.advance(number);
        }
        Ok(merged)
    }

    /// Prepares the next entry of a lane, and returns the one before.
    fn advance(&mut self, number: usize) -> Option<Entry> {
        let (lane, next, fates) = &mut self.lanes[number];
        let Some(mut entry) = lane.next() else { return next.take() };
        entry.time += self.survey.shifts[number];
        self.survey.name_peer(&mut entry);
        if let What::Packet(packet) = &mut entry.what
            && packet.hash.is_some()
        {
            packet.fate = fates.split_off_first().copied().unwrap_or(Fate::Unknown);
            if let Fate::Arrived { lane, .. } = packet.fate {
                packet.peer = Some(self.survey.lanes[lane].member.clone());
            }
        }

        self.order.push(Reverse((entry.time, entry.packet().is_some_and(|packet| !packet.is_sent), number)));
        next.replace(entry)
    }
}

impl Iterator for Merged<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        let Reverse((.., number)) = self.order.pop()?;
        self.advance(number)
    }
}
