//! How much each mechanism is throttled at a border. Nothing is throttled at a wide one whose answers are prompt.
//!
//! The functions that take an `rng` may draw from it, so each call can change the node's later random choices.

use core::time::Duration;

use super::{Borders, QUEUEING_MAX, SMALL_ZONE, State};
use crate::rate::Backoff;
use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::message::tree::ZoneId;

/// By which factors a probe is throttled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProbeThrottle {
    /// The intervals between its pings are longer by this factor, and it asks fewer relays by the same factor.
    pub(crate) interval: u32,
    /// Its target gets more time by this factor. A zone that we still hear can judge its members better than we can.
    pub(crate) tolerance: u32,
}

/// For the failure detector. If all members of a zone answered their losses with more pings, relays and witnesses,
/// these would fill a narrow link, and make healthy members fail.
impl Borders {
    pub(in crate::swim) fn probe_throttle(
        &self,
        now: Instant,
        zone: ZoneId,
        stall_tolerance: Duration,
        is_streams_only: bool,
    ) -> ProbeThrottle {
        let factor = self.throttle_factor();
        let state = self.state(now, zone);
        // A sudden load makes members fail sooner than it makes a border narrow, so here one slow answer is enough.
        let is_slow = state == State::Strained || self.border(zone).is_some_and(|it| it.was_last_answer_slow);
        match state {
            _ if is_slow && self.silence(now, zone) < stall_tolerance => {
                ProbeThrottle { interval: factor, tolerance: factor.min(4) }
            }
            State::Strained => ProbeThrottle { interval: factor, tolerance: 1 },
            // All pings would pile up behind the first, and cross together when the border is back.
            State::Narrow if is_streams_only => ProbeThrottle { interval: factor, tolerance: 1 },
            State::Narrow | State::Wide => ProbeThrottle { interval: 1, tolerance: 1 },
        }
    }

    /// Whether to leave the regular probe of a member to its own zone, which is heard through a strained border. The
    /// probes of two large zones can take a third of a narrow link.
    pub(in crate::swim) fn skips_probe(&self, now: Instant, zone: ZoneId, tolerance: Duration, rng: &mut Rng) -> bool {
        if !self.is_strained(now, zone) || self.silence(now, zone) >= tolerance {
            return false;
        }
        let factor = (self.throttle_factor() as usize).min(self.members(zone) / SMALL_ZONE);
        factor > 1 && rng.below(factor * 2) > 0
    }

    /// Whether to apply the verdicts of local members about members of a remote `zone` without a check of our own. This
    /// is so if our probes have had no answer from there for this `time`, and all our checks would cross the border.
    pub(in crate::swim) fn shares_verdicts(&self, now: Instant, zone: ZoneId, time: Duration) -> bool {
        let is_unanswered = self.border(zone).is_some_and(|border| border.is_unanswered);
        self.throttle(zone) > 1 && is_unanswered && self.silence(now, zone) >= time
    }

    /// Whether it is our turn to ping a member of a zone that has failed as a whole; `None` if it has not. Together,
    /// the members of our zone send two pings in each probe interval, or one in two intervals at a narrow border.
    pub(in crate::swim) fn seeks_lost_zone(&self, zone: ZoneId, rng: &mut Rng) -> Option<bool> {
        let odds = if self.throttle(zone) > 1 { self.local_zone_len() * 2 } else { self.local_zone_len() / 2 };
        (self.members(zone) == 0).then(|| is_one_in(odds, rng))
    }

    /// Whether to leave out the copies of a ping in a tunnel, which would cross together after an outage.
    pub(crate) fn skips_repeated_pings(&self, zone: ZoneId) -> bool {
        self.throttle(zone) > 1
    }

    /// Whether a member of that zone gets the coordinates of others from the members of its own zone, and not from us.
    pub(crate) fn skips_coordinates(&self, zone: ZoneId) -> bool {
        self.is_narrow(zone) && self.members(zone) > SMALL_ZONE * 2
    }
}

/// For gossip and the tree.
impl Borders {
    /// Whether to gossip to a member of that zone, although the tree reaches it too.
    pub(in crate::swim) fn gossips_to(&self, zone: ZoneId, rng: &mut Rng) -> bool {
        is_one_in(self.throttle(zone).pow(2) as usize, rng)
    }

    /// Whether a zone answers so quickly that no long queue can be on the way there.
    pub(in crate::swim) fn is_quick(&self, zone: ZoneId) -> bool {
        self.rto_to(zone) <= QUICK_RTO_MAX
    }

    /// The retransmission timeout at a wide border, for a receiver whose round trips suggest `measured`. Its whole zone
    /// waits for it, so if hosts are busy, we soon try another one.
    pub(in crate::swim) fn wide_rto(&self, zone: ZoneId, measured: Duration) -> Duration {
        if measured > BUSY_RTO && self.is_remote(zone) && self.hosts.explain(QUEUEING_MAX) {
            measured.min(self.rto_to(zone).max(BUSY_RTO))
        } else {
            measured
        }
    }

    /// The shortest retransmission timeout after so many `timeouts`, at a narrow border. A single packet may take long
    /// to pass, and all members fill its queue, so each backs off as TCP does. `is_unhealthy` says that the tree finds
    /// the border congested or cut. The timeout is then longer by the throttle factor.
    pub(in crate::swim) fn narrow_rto(&self, zone: ZoneId, timeouts: u32, is_unhealthy: bool) -> Duration {
        let factor = if is_unhealthy { self.throttle_factor() } else { 1 };
        self.rto_to(zone).max(NARROW_RTO.pause(timeouts) * factor)
    }

    /// Whether to let a zone fetch the messages that are lost on the way there, in place of sending them again. The
    /// local zone must have other members, so that the messages can be fetched even if we stop.
    pub(in crate::swim) fn leaves_to_repair(&self, now: Instant, zone: ZoneId) -> bool {
        self.is_strained(now, zone) && self.local_zone_len() > 1
    }
}

/// For repair and for path discovery, which one member can do for its whole zone.
impl Borders {
    /// By which factor each local member throttles the traffic that all of them send to a remote `zone`.
    pub(crate) fn throttle(&self, zone: ZoneId) -> u32 {
        if self.is_narrow(zone) { self.throttle_factor() } else { 1 }
    }

    /// The same for traffic that is throttled only while the border is strained.
    pub(crate) fn throttle_under_strain(&self, now: Instant, zone: ZoneId) -> u32 {
        if self.is_strained(now, zone) { self.throttle_factor() } else { 1 }
    }

    /// Whether to try a state exchange with a failed member there. One exchange brings back a whole zone.
    pub(crate) fn reconnects(&self, now: Instant, zone: ZoneId, rng: &mut Rng) -> bool {
        is_one_in(self.throttle_under_strain(now, zone) as usize, rng)
    }

    /// Draws our rank among the local members, and returns it with the number of ranks that compare events and values
    /// with a member of this `zone`. Few are enough, because what one member fetches spreads in its zone.
    pub(crate) fn comparers(&self, now: Instant, zone: ZoneId, rng: &mut Rng) -> (usize, usize) {
        match self.state(now, zone) {
            State::Wide => (0, 1),
            State::Narrow => (rng.below(self.local_zone_len()), COMPARERS),
            State::Strained => (rng.below(self.local_zone_len()), 1),
        }
    }

    /// Whether to go on waiting for the zone fetchers, although they have declined. If congestion holds them up, it
    /// would not help if the whole zone fetched across the border too.
    pub(crate) fn waits_for_zone_fetchers(&self, now: Instant, zone: ZoneId, rng: &mut Rng) -> bool {
        self.leaves_to_local_members(now, zone, 2, rng)
    }

    /// Whether to put off one of so many `tests` of paths. All members of our zone have the same doubts, and their
    /// tests would keep the border strained. A large zone takes them up again gradually.
    pub(crate) fn puts_off_test(&self, now: Instant, zone: ZoneId, tests: usize, rng: &mut Rng) -> bool {
        // Judge the strain as of a random earlier time, so that it ends at a different moment for each member.
        let fade = TESTS_FADE_IN * (self.throttle(zone) - 1);
        let ago = if fade.is_zero() { fade } else { rng.duration_below(fade) };
        let then = Instant::ZERO + (now - Instant::ZERO).saturating_sub(ago);
        self.leaves_to_local_members(then, zone, tests, rng)
    }

    /// Whether to leave a task to the other local members. Each member has so many `chances` to do it. While the border
    /// is strained, the whole zone takes one of them on average.
    fn leaves_to_local_members(&self, now: Instant, zone: ZoneId, chances: usize, rng: &mut Rng) -> bool {
        self.is_strained(now, zone) && !is_one_in(self.local_zone_len() * chances, rng)
    }
}

fn is_one_in(odds: usize, rng: &mut Rng) -> bool {
    odds <= 1 || rng.below(odds) == 0
}

/// While hosts are busy, a timeout at a wide border is cut to that of the zone, but not below this.
const BUSY_RTO: Duration = Duration::from_millis(50);
const QUICK_RTO_MAX: Duration = Duration::from_millis(20);
const NARROW_RTO: Backoff = Backoff::doubling(Duration::from_millis(50), Duration::from_millis(400));
/// About so many members of a zone compare events and values across a narrow border.
const COMPARERS: usize = 3;
/// The longest delay of path tests after a strain grows by this time with each step of the throttle factor.
const TESTS_FADE_IN: Duration = Duration::from_secs(12);
