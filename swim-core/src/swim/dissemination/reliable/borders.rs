//! What we know about the way to each zone. Its round-trip time applies to peers whose own has not been measured.

use alloc::collections::BTreeMap;
use core::time::Duration;

use super::decision::{Border, Census};
use crate::path::rtt::RttEstimator;
use crate::time::Instant;
use crate::wire::message::tree::ZoneId;

/// If a round trip has spent this long in queues, its border counts as strained for some time.
const QUEUEING_MAX: Duration = Duration::from_millis(100);
const STRAIN_LASTS: Duration = Duration::from_secs(8);
pub(crate) const SMALL_ZONE: usize = 8;
/// Beyond this number of zones, those without members are forgotten.
const ZONES_KEPT: usize = 64;
/// Until another zone has been measured, it may be far away (RFC 9002, 6.2.2).
const RTO_ABROAD: Duration = Duration::from_millis(333);

#[derive(Debug)]
pub(crate) struct Borders {
    typical: RttEstimator,
    by_zone: BTreeMap<ZoneId, Way>,
    /// The number of other members on the ring.
    pub(in crate::swim::dissemination) others: usize,
    /// Our own zone, if we have one.
    home: Option<ZoneId>,
    /// How long to wait for an ack while no round trip has been measured yet.
    rto_initial: Duration,
}

#[derive(Debug, Default)]
struct Way {
    census: Census,
    members: usize,
    rtt: RttEstimator,
    strained_until: Instant,
    /// How many answers have to come without delay before the strain is over. Each member of a large zone sees few.
    owed: u32,
    heard: Instant,
    /// Whether it was strained then, so that its members hold back.
    is_hushed: bool,
    /// Whether our probes of its members have had no answer since then.
    is_unanswered: bool,
    /// Whether the last answer has hardly waited in a queue.
    was_quick: bool,
}

impl Way {
    fn strain(&mut self, now: Instant, crowd: u32) {
        (self.strained_until, self.owed) = (now + STRAIN_LASTS, crowd / 2);
    }

    fn is_strained(&self, now: Instant) -> bool {
        now < self.strained_until || self.owed > 0
    }

    fn hear(&mut self, now: Instant) {
        (self.heard, self.is_hushed, self.is_unanswered) = (now, self.is_strained(now), false);
    }
}

impl Borders {
    pub(super) fn is_abroad(&self, zone: ZoneId) -> bool {
        zone != ZoneId::NONE && self.home != Some(zone)
    }

    pub(super) fn new(rto_initial: Duration) -> Self {
        let by_zone = [(ZoneId::NONE, Way::default())].into();
        Self { typical: RttEstimator::default(), by_zone, others: usize::MAX, home: None, rto_initial }
    }

    pub(in crate::swim::dissemination) fn has_zones(&self) -> bool {
        self.by_zone.len() > 1
    }

    pub(super) fn zone_after(&self, zone: ZoneId) -> Option<ZoneId> {
        self.by_zone.range(zone..).nth(1).map(|(zone, _)| *zone)
    }

    pub(super) fn state(&self, zone: ZoneId) -> Border {
        self.by_zone.get(&zone).map_or(Border::Open, |way| Border::of(way.census))
    }

    pub(super) fn set(&mut self, zone: ZoneId, census: Census) -> Border {
        self.by_zone.entry(zone).and_modify(|way| way.census = census);
        Border::of(census)
    }

    /// Whether all that we have lately tried in a zone are silent, so that the route to it may be broken.
    pub(in crate::swim::dissemination) fn is_dark(&self, zone: ZoneId) -> bool {
        self.by_zone
            .get(&zone)
            .is_some_and(|way| matches!(way.census, Census { prompt: 0, lagging: 0, silent: 1.., .. }))
    }

    /// Whether the members of a zone to which we send now take our messages in time.
    pub(super) fn keeps_up(&self, zone: ZoneId) -> bool {
        self.by_zone.get(&zone).is_some_and(|way| matches!(way.census, Census { prompt: 1.., lagging: 0, .. }))
    }

    pub(crate) fn is_strained(&self, now: Instant, zone: ZoneId) -> bool {
        self.is_abroad(zone) && self.by_zone.get(&zone).is_some_and(|way| way.is_strained(now))
    }

    /// Whether this zone had better fetch what it has missed, and can do so even if we stop. If its queue has
    /// just been short, a loss may be random, so only a message that `is_late` is left to it.
    pub(super) fn may_leave(&self, now: Instant, zone: ZoneId, is_late: bool) -> bool {
        self.is_strained(now, zone) && self.zone_len() > 1 && (is_late || !self.by_zone[&zone].was_quick)
    }

    /// The number of members in our zone.
    pub(in crate::swim::dissemination) fn zone_len(&self) -> usize {
        self.home.and_then(|home| self.by_zone.get(&home)).map_or(1, |way| way.members)
    }

    /// By how much each member of our zone has to hold back at a troubled border, so that all together send as much as
    /// a small zone would.
    pub(crate) fn crowd(&self) -> u32 {
        ((self.zone_len() + SMALL_ZONE / 2) / SMALL_ZONE).clamp(1, 8) as u32
    }

    /// Records that a member of this zone has sent us something.
    pub(crate) fn note_heard(&mut self, now: Instant, zone: ZoneId) {
        self.by_zone.entry(zone).and_modify(|way| way.hear(now));
    }

    /// For how long a zone has been silent. The time counts less if its members hold back.
    pub(crate) fn silence(&self, now: Instant, zone: ZoneId) -> Duration {
        let restraint = |way: &Way| if way.is_hushed { self.crowd().div_ceil(2) } else { 1 };
        self.by_zone.get(&zone).map_or(Duration::ZERO, |way| (now - way.heard) / restraint(way))
    }

    /// Whether a zone has been silent for this `time`, although we have probed it. Otherwise it may just have had
    /// nothing to say to us.
    pub(in crate::swim::dissemination) fn is_unanswered(&self, now: Instant, zone: ZoneId, time: Duration) -> bool {
        self.by_zone.get(&zone).is_some_and(|way| way.is_unanswered) && self.silence(now, zone) >= time
    }

    /// Records that so many `probes` of members of this zone have had no answer `since` then. If the whole zone is
    /// silent, all that piles up meanwhile will strain its border.
    pub(crate) fn note_silence(&mut self, now: Instant, zone: ZoneId, since: Instant, probes: usize) {
        let crowd = self.crowd();
        let is_silent = |way: &&mut Way| way.heard <= since && (probes >= 2 || Border::of(way.census) == Border::Cut);
        if let Some(way) = self.by_zone.get_mut(&zone).filter(is_silent) {
            (way.was_quick, way.is_unanswered) = (false, true);
            way.strain(now, crowd);
        }
    }

    pub(super) fn note_queueing(&mut self, now: Instant, zone: ZoneId, rtt: Duration) {
        let (crowd, Some(way)) = (self.crowd(), self.by_zone.get_mut(&zone)) else { return };
        if way.owed > 0 {
            (way.owed, way.strained_until) = (way.owed - 1, way.strained_until.max(now));
        }
        way.was_quick = way.rtt.queueing(rtt) < QUEUEING_MAX / 2;
        if way.rtt.queueing(rtt) > QUEUEING_MAX {
            way.strain(now, crowd);
        }
    }

    /// Whether such a round trip to another zone has been held up at the border.
    pub(crate) fn has_queued(&self, zone: ZoneId, rtt: Duration) -> bool {
        let way = self.by_zone.get(&zone).filter(|way| self.is_abroad(zone) && way.rtt.rto().is_some());
        way.is_some_and(|way| way.rtt.queueing(rtt) > QUEUEING_MAX)
    }

    pub(super) fn open_all(&mut self) {
        self.by_zone.values_mut().for_each(|way| way.census = Census::default());
    }

    /// The number of members behind the border to a zone. All are behind our own link.
    pub(crate) fn members(&self, zone: ZoneId) -> usize {
        self.by_zone.get(&zone).filter(|_| self.is_abroad(zone)).map_or(self.others, |way| way.members)
    }

    /// Records how many `members` a zone has.
    pub(in crate::swim::dissemination) fn track(&mut self, now: Instant, zone: ZoneId, members: usize, is_home: bool) {
        let crowd = self.crowd();
        let is_kept = crowd > 1 && self.by_zone.len() < ZONES_KEPT;
        let way = self.by_zone.entry(zone).or_default();
        // When a zone is found again, all its members and all of ours announce themselves at once.
        if way.members == 0 && way.heard > Instant::ZERO {
            way.strain(now, crowd);
        }
        if members > way.members && way.is_strained(now) {
            way.hear(now);
        }
        way.members = members;
        if members == 0 && !is_kept {
            self.by_zone.remove(&zone);
        }
        self.home = self.home.or(is_home.then_some(zone));
    }

    /// Records the round-trip time of a ping. High values are capped, so that a single member that was stalled does not
    /// change the estimates much.
    pub(super) fn note_ping(&mut self, zone: ZoneId, rtt: Duration) {
        let cap = self.rto_to(zone) * 2;
        self.by_zone.entry(zone).and_modify(|way| way.rtt.note_ping(rtt.min(cap)));
        self.typical.note_ping(rtt.min(self.rto() * 2));
    }

    /// Records the round-trip time of a packet of the tree.
    pub(crate) fn note_ack(&mut self, zone: ZoneId, rtt: Duration) {
        self.by_zone.entry(zone).and_modify(|way| way.rtt.note(rtt));
        // Nearly all packets stay at home, so their times are not typical of the members.
        if self.home != Some(zone) {
            self.typical.note(rtt);
        }
    }

    /// How long to wait for the answer of a typical member.
    pub(super) fn rto(&self) -> Duration {
        self.typical.rto().unwrap_or(self.rto_initial)
    }

    /// How long to wait for the answer of a member of this zone.
    pub(crate) fn rto_to(&self, zone: ZoneId) -> Duration {
        let guess = || if self.is_abroad(zone) { self.rto().max(RTO_ABROAD) } else { self.rto() };
        self.by_zone.get(&zone).filter(|_| zone != ZoneId::NONE).and_then(|way| way.rtt.rto()).unwrap_or_else(guess)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_zone_waits_for_proof_that_the_strain_is_over() {
        let (millis, far, start) = (Duration::from_millis, ZoneId(2), Instant::ZERO);
        // Members at home; the answers that it takes; what 12 s of silence count.
        for (members, answers, silence) in [(8, 0, 12), (50, 3, 4)] {
            let (mut borders, later) = (Borders::new(millis(10)), start + millis(12_000));
            borders.track(start, ZoneId(1), members, true);
            borders.track(start, far, members, false);
            borders.note_ack(far, millis(20));
            assert_eq!([100, 200].map(|rtt| borders.has_queued(far, millis(rtt))), [false, true]);
            borders.note_queueing(start, far, millis(200));
            borders.note_heard(start, far);
            assert_eq!(borders.silence(later, far).as_secs(), silence);
            for _ in 0..answers {
                assert!(borders.is_strained(later, far));
                borders.note_queueing(later, far, millis(20));
            }
            assert!(!borders.is_strained(later, far));
        }
    }

    #[test]
    fn the_silence_of_a_zone_proves_nothing_unless_we_have_probed_it() {
        let (second, far, start) = (Duration::from_secs(1), ZoneId(2), Instant::ZERO);
        let mut borders = Borders::new(second);
        borders.track(start, far, 20, false);
        assert!(!borders.is_unanswered(start + second, far, second));
        borders.note_silence(start + second, far, start, 2);
        assert_eq!([1, 2].map(|time| borders.is_unanswered(start + second, far, second * time)), [true, false]);
        borders.note_heard(start + second, far);
        assert!(!borders.is_unanswered(start + second * 5, far, second));
    }

    #[test]
    fn each_zone_has_its_own_timeout() {
        let (millis, home, far) = (Duration::from_millis, ZoneId(1), ZoneId(2));
        let mut trips = Borders::new(millis(10));
        trips.track(Instant::ZERO, home, 1, true);
        trips.track(Instant::ZERO, far, 1, false);
        trips.note_ack(far, millis(200));
        assert_eq!(trips.rto_to(home), millis(600), "until it has been measured");
        (0..1000).for_each(|_| trips.note_ack(home, millis(1)));
        assert!(trips.rto_to(home) < millis(2));
        assert_eq!([trips.rto_to(far), trips.rto_to(ZoneId::NONE), trips.rto()], [millis(600); 3]);
        trips.track(Instant::ZERO, far, 0, false);
        trips.note_ack(far, millis(200));
        assert!(!trips.by_zone.contains_key(&far), "a late ack does not bring a zone back");
    }
}
