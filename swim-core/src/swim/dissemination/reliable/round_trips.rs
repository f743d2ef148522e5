//! The round-trip times to all members and to each zone. They apply to peers whose own time has not been measured.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::path::rtt::RttEstimator;
use crate::wire::message::tree::ZoneId;

/// Until another zone has been measured, it may be far away (RFC 9002, 6.2.2).
const RTO_ABROAD: Duration = Duration::from_millis(333);

#[derive(Debug)]
pub(in crate::swim::dissemination) struct RoundTrips {
    typical: RttEstimator,
    by_zone: BTreeMap<ZoneId, RttEstimator>,
    /// Our own zone, if we have one.
    home: Option<ZoneId>,
    /// How long to wait for an ack while no round trip has been measured yet.
    rto_initial: Duration,
}

impl RoundTrips {
    pub(super) fn is_abroad(&self, zone: ZoneId) -> bool {
        zone != ZoneId::NONE && self.home != Some(zone)
    }

    pub(super) fn new(rto_initial: Duration) -> Self {
        Self { typical: RttEstimator::default(), by_zone: BTreeMap::new(), home: None, rto_initial }
    }

    /// Keeps an estimate for a zone as long as it `has_members`.
    pub(in crate::swim::dissemination) fn track(&mut self, zone: ZoneId, has_members: bool, is_home: bool) {
        if has_members {
            self.by_zone.entry(zone).or_default();
        } else {
            self.by_zone.remove(&zone);
        }
        self.home = self.home.or(is_home.then_some(zone));
    }

    /// Records the round-trip time of a ping. High values are capped, so that a single member that was stalled does not
    /// change the estimates much.
    pub(super) fn note_ping(&mut self, zone: ZoneId, rtt: Duration) {
        let cap = self.rto_to(zone) * 2;
        self.by_zone.entry(zone).and_modify(|estimate| estimate.note_ping(rtt.min(cap)));
        self.typical.note_ping(rtt.min(self.rto() * 2));
    }

    /// Records the round-trip time of a packet of the tree.
    pub(super) fn note_ack(&mut self, zone: ZoneId, rtt: Duration) {
        self.by_zone.entry(zone).and_modify(|estimate| estimate.note(rtt));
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
    pub(super) fn rto_to(&self, zone: ZoneId) -> Duration {
        let guess = || if self.is_abroad(zone) { self.rto().max(RTO_ABROAD) } else { self.rto() };
        self.by_zone.get(&zone).and_then(RttEstimator::rto).unwrap_or_else(guess)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_zone_has_its_own_timeout() {
        let (millis, home, far) = (Duration::from_millis, ZoneId(1), ZoneId(2));
        let mut trips = RoundTrips::new(millis(10));
        trips.track(home, true, true);
        trips.track(far, true, false);
        trips.note_ack(far, millis(200));
        assert_eq!(trips.rto_to(home), millis(600), "until it has been measured");
        (0..1000).for_each(|_| trips.note_ack(home, millis(1)));
        assert!(trips.rto_to(home) < millis(2));
        assert_eq!([trips.rto_to(far), trips.rto_to(ZoneId::NONE), trips.rto()], [millis(600); 3]);
        trips.track(far, false, false);
        trips.note_ack(far, millis(200));
        assert_eq!(trips.by_zone.len(), 1, "a late ack does not bring a zone back");
    }
}
