//! The *border* to each remote zone, and how much to throttle what we send there (docs/protocol/paths.md 4).
//!
//! A border is the link between the local zone and a remote one. It is in one of three states, whose names are also
//! those of the metrics:
//!
//! - *Wide*: unconstrained. It has been measured, shows no queue, and is treated like the way to any member.
//! - *Narrow*: a bottleneck. It has shown a queue (`queue.rs`), or has not been measured yet. All members of a zone
//!   share it, so each of them may take only its part. This has nothing to do with a narrow *path*, whose MTU is small.
//! - *Strained*: a bottleneck that has lately had a long queue or an outage. The tree's `Flow::Congested` is another
//!   state, for which strain is one possible cause.
//!
//! This file keeps what is known about each border. `throttle.rs` answers the questions of the detector, gossip, the
//! tree and repair. `hosts.rs` finds the delays for which no border is to blame.

mod hosts;
mod queue;
#[cfg(test)]
mod tests;
mod throttle;

use alloc::collections::BTreeMap;
use core::time::Duration;

use self::hosts::HostDelays;
use self::queue::QueueDetector;
pub(crate) use self::throttle::ProbeThrottle;
use crate::ids::MemberId;
use crate::path::rtt::RttEstimator;
use crate::roster::Roster;
use crate::time::Instant;
use crate::wire::message::tree::ZoneId;

#[derive(Debug)]
pub(crate) struct Borders {
    /// The round trip to a typical member.
    typical: RttEstimator,
    /// Also has an entry for the local zone, for its size and its round trips. [`border`](Self::border) leaves it out.
    by_zone: BTreeMap<ZoneId, Border>,
    /// The number of other members on the ring.
    pub(in crate::swim) others: usize,
    /// Our own zone, if we have one.
    local_zone: Option<ZoneId>,
    hosts: HostDelays,
    /// How long to wait for an ack while no round trip has been measured yet.
    rto_initial: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Wide,
    /// Answers often wait in a queue, or the border has not been measured yet, at all or with packets of this length.
    Narrow,
    /// It is narrow, and has lately had a long queue or an outage.
    Strained,
}

#[derive(Debug, Default)]
struct Border {
    members: usize,
    /// The round trip to the zone. It applies to peers whose own round trip has not been measured.
    rtt: RttEstimator,
    queue: QueueDetector,
    /// Whether the last answer has waited in a long queue, or has been held up in another way.
    was_last_answer_slow: bool,
    strained_until: Instant,
    /// How many answers have to come without delay before the strain is over. Each member of a large zone sees few.
    answers_owed: u32,
    /// When a member of the zone has last sent us something.
    heard: Instant,
    /// Whether the border was strained then, so that the members behind it are throttled too.
    was_strained_when_heard: bool,
    /// Whether our probes of its members have had no answer since then.
    is_unanswered: bool,
    /// Whether the tree's packets to all of its members have no acks.
    is_cut: bool,
}

impl Border {
    fn state(&self, now: Instant) -> State {
        if !self.queue.is_narrow() {
            State::Wide
        } else if now < self.strained_until || self.answers_owed > 0 {
            State::Strained
        } else {
            State::Narrow
        }
    }

    /// How much of a round trip was spent in queues, as far as we can tell.
    fn queueing(&self, rtt: Duration) -> Duration {
        if self.rtt.rto().is_some() { self.rtt.queueing(rtt) } else { Duration::ZERO }
    }

    fn strain(&mut self, now: Instant, throttle_factor: u32) {
        self.strained_until = now + STRAIN_LASTS;
        self.answers_owed = throttle_factor / 2;
    }

    fn hear(&mut self, now: Instant) {
        self.heard = now;
        self.was_strained_when_heard = self.state(now) == State::Strained;
        self.is_unanswered = false;
    }
}

impl Borders {
    /// `rto_initial` is how long to wait for an ack while no round trip has been measured yet.
    pub(in crate::swim) const fn new(rto_initial: Duration) -> Self {
        Self {
            typical: RttEstimator::new(),
            by_zone: BTreeMap::new(),
            others: usize::MAX,
            local_zone: None,
            hosts: HostDelays::new(),
            rto_initial,
        }
    }

    /// For a node without a tree. All its borders are wide.
    pub(in crate::swim) fn none() -> &'static Self {
        static NONE: Borders = Borders::new(Duration::ZERO);
        &NONE
    }

    /// Records how many `members` a zone has.
    pub(in crate::swim) fn track(&mut self, now: Instant, zone: ZoneId, members: usize, is_local: bool) {
        let throttle_factor = self.throttle_factor();
        let has_room = self.by_zone.len() < ZONES_KEPT;
        let border = self.by_zone.entry(zone).or_default();

        // When a zone is found again, all its members and all of ours announce themselves at once.
        if border.members == 0 && border.heard > Instant::ZERO {
            border.strain(now, throttle_factor);
        }
        if members > border.members && border.state(now) == State::Strained {
            border.hear(now);
        }

        border.members = members;
        if members == 0 && !has_room {
            self.by_zone.remove(&zone);
        }
        if is_local && self.local_zone.is_none() {
            self.local_zone = Some(zone);
        }
    }

    /// Records that a member of this zone has sent us something.
    pub(crate) fn note_heard(&mut self, now: Instant, zone: ZoneId) {
        if let Some(border) = self.by_zone.get_mut(&zone) {
            border.hear(now);
        }
    }

    pub(in crate::swim) fn note_cut(&mut self, zone: ZoneId, is_cut: bool) {
        if let Some(border) = self.by_zone.get_mut(&zone) {
            border.is_cut = is_cut;
        }
    }

    /// Records that so many `probes` of members of this zone have had no answer `since` then. If the whole zone is
    /// silent, all that piles up meanwhile will strain a narrow border.
    pub(in crate::swim) fn note_silence(&mut self, now: Instant, zone: ZoneId, since: Instant, probes: usize) {
        let throttle_factor = self.throttle_factor();
        if let Some(border) = self.by_zone.get_mut(&zone)
            && border.heard <= since
            && (probes >= 2 || border.is_cut)
        {
            border.is_unanswered = true;
            border.strain(now, throttle_factor);
        }
    }

    /// Records the round-trip time of a ping. High values are capped, so that a single member that was stalled does not
    /// change the estimates much.
    pub(in crate::swim) fn note_ping(&mut self, now: Instant, zone: ZoneId, rtt: Duration) {
        if !self.is_outlier(zone, rtt) {
            let cap = self.rto_to(zone) * 2;
            if let Some(border) = self.by_zone.get_mut(&zone) {
                border.rtt.note_ping(rtt.min(cap));
            }
            self.typical.note_ping(rtt.min(self.rto() * 2));
        }
        self.note_queueing(now, zone, 0, rtt);
    }

    /// Records that the tree is about to send a message with `len` bytes to this zone.
    pub(in crate::swim) fn note_offer(&mut self, zone: ZoneId, len: usize) {
        if let Some(border) = self.by_zone.get_mut(&zone) {
            border.queue.note_offer(len);
        }
    }

    /// Records the round-trip time of a packet of the tree with `len` bytes.
    pub(in crate::swim) fn note_ack(&mut self, now: Instant, zone: ZoneId, len: usize, rtt: Duration) {
        if !self.is_outlier(zone, rtt) {
            if let Some(border) = self.by_zone.get_mut(&zone) {
                border.rtt.note(rtt);
            }
            // Nearly all packets stay in the local zone, so their times are not typical of the members.
            if self.local_zone != Some(zone) {
                self.typical.note(rtt);
            }
        }
        self.note_queueing(now, zone, len, rtt);
    }

    /// The zone of a member. Reading it from the metadata takes time, which a cluster without zones is spared.
    pub(crate) fn zone_of(&self, roster: &Roster, member: MemberId) -> ZoneId {
        if self.has_zones() { ZoneId::of(roster.zone(member)) } else { ZoneId::NONE }
    }

    pub(crate) fn state(&self, now: Instant, zone: ZoneId) -> State {
        self.border(zone).map_or(State::Wide, |border| border.state(now))
    }

    /// How many zones with live members are behind a border in this `state`.
    pub(crate) fn count(&self, now: Instant, state: State) -> usize {
        let borders = self.by_zone.iter().filter(|(zone, border)| self.is_remote(**zone) && border.members > 0);
        borders.filter(|(_, border)| border.state(now) == state).count()
    }

    pub(crate) fn is_narrow(&self, zone: ZoneId) -> bool {
        self.border(zone).is_some_and(|border| border.queue.is_narrow())
    }

    pub(crate) fn is_strained(&self, now: Instant, zone: ZoneId) -> bool {
        self.state(now, zone) == State::Strained
    }

    /// Whether there is a border between us and this zone.
    pub(in crate::swim) fn is_remote(&self, zone: ZoneId) -> bool {
        zone != ZoneId::NONE && self.local_zone != Some(zone)
    }

    pub(crate) fn has_zones(&self) -> bool {
        !self.by_zone.is_empty()
    }

    /// The known zone with the next higher ID.
    pub(in crate::swim) fn zone_after(&self, zone: ZoneId) -> Option<ZoneId> {
        self.by_zone.range(zone..).map(|(next, _)| *next).find(|next| *next != zone)
    }

    /// The number of members behind the border to a zone. For the local zone, or without zones, it is the number of all
    /// other members, because our own link takes the place of the border.
    pub(in crate::swim) fn members(&self, zone: ZoneId) -> usize {
        self.border(zone).map_or(self.others, |border| border.members)
    }

    /// For how long a zone has been silent. The time counts less if its members are throttled, because they send less.
    pub(in crate::swim) fn silence(&self, now: Instant, zone: ZoneId) -> Duration {
        let Some(border) = self.border(zone) else { return Duration::ZERO };
        let divisor = if border.was_strained_when_heard { self.throttle_factor().div_ceil(2) } else { 1 };
        (now - border.heard) / divisor
    }

    /// Whether a round trip of this length to a remote zone has spent a long time in queues.
    pub(crate) fn has_queued(&self, zone: ZoneId, rtt: Duration) -> bool {
        self.border(zone).is_some_and(|border| border.queueing(rtt) > QUEUEING_MAX)
    }

    /// How long to wait for the answer of a typical member.
    pub(in crate::swim) fn rto(&self) -> Duration {
        self.typical.rto().unwrap_or(self.rto_initial)
    }

    /// How long to wait for the answer of a member of this zone.
    pub(in crate::swim) fn rto_to(&self, zone: ZoneId) -> Duration {
        let guess = || if self.is_remote(zone) { self.rto().max(RTO_UNMEASURED) } else { self.rto() };
        self.by_zone.get(&zone).and_then(|border| border.rtt.rto()).unwrap_or_else(guess)
    }

    /// Takes a round trip as evidence: about busy hosts if it stayed in the local zone, and else about its border.
    fn note_queueing(&mut self, now: Instant, zone: ZoneId, len: usize, rtt: Duration) {
        if !self.is_remote(zone) {
            if let Some(local) = self.by_zone.get(&zone) {
                self.hosts.note(now, local.queueing(rtt));
            }
            return;
        }

        let throttle_factor = self.throttle_factor();
        let jitter =
            self.local_zone.and_then(|local| self.by_zone.get(&local)).map_or(Duration::ZERO, |it| it.rtt.jitter());
        let Some(border) = self.by_zone.get_mut(&zone) else { return };
        let delay = border.rtt.queueing(rtt);
        let queueing = if self.hosts.explain(delay) { Duration::ZERO } else { delay };
        border.queue.note(now, len, rtt, queueing, jitter);

        border.was_last_answer_slow = delay > QUEUEING_MAX;
        if queueing > QUEUEING_MAX {
            border.strain(now, throttle_factor);
        } else if border.answers_owed > 0 {
            border.answers_owed -= 1;
            border.strained_until = border.strained_until.max(now);
        }
    }

    /// Whether a round trip to another zone is too long for its wide border. Then it shows a pause or an outage, which
    /// says nothing about the next one. If such delays persist, the border becomes narrow.
    fn is_outlier(&self, zone: ZoneId, rtt: Duration) -> bool {
        self.border(zone).is_some_and(|it| !it.queue.is_narrow() && it.queueing(rtt) > queue::LATE_MAX)
    }

    fn border(&self, zone: ZoneId) -> Option<&Border> {
        if self.is_remote(zone) { self.by_zone.get(&zone) } else { None }
    }

    /// The number of members in our zone.
    fn local_zone_len(&self) -> usize {
        self.local_zone.and_then(|local| self.by_zone.get(&local)).map_or(1, |local| local.members)
    }

    /// How many small zones ours amounts to. If each member is throttled by this factor, all together send as much as a
    /// small zone would.
    fn throttle_factor(&self) -> u32 {
        ((self.local_zone_len() + SMALL_ZONE / 2) / SMALL_ZONE).clamp(1, 8) as u32
    }
}

/// If a round trip has spent this long in queues, a narrow border is strained for some time.
const QUEUEING_MAX: Duration = Duration::from_millis(100);
const STRAIN_LASTS: Duration = Duration::from_secs(8);
/// The number of members of a small zone: see [`Borders::throttle_factor`].
const SMALL_ZONE: usize = 8;
/// Beyond this number of zones, those without members are forgotten.
const ZONES_KEPT: usize = 64;
/// Until another zone has been measured, it may be far away (RFC 9002, 6.2.2).
const RTO_UNMEASURED: Duration = Duration::from_millis(333);
