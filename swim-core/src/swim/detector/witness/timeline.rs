//! Decides what is due while the target of a probe does not answer (docs/protocol/failures.md 1 to 3).
//!
//! ```text
//!  0        T/4      T/2      3T/4     T                  4T             5T
//!  ├────────┼────────┼────────┼────────┼──────────────────┼──────────────┤
//!  ping, again and again ───────────────────────────────────────────────────►
//!           relays   relays   relays   witnesses, round after round ────────►
//!                                                         outnumbered?   decide without a quorum
//!  └─────── Stage::Tolerated ─────────┘└──────────── Stage::Overdue ────────►
//! ```
//!
//! T is the target's tolerance. Each threshold is a length of *silence*: of the time since the first ping. Thresholds
//! are looked at only in a *retry*, which also sends a ping. So what is due waits for the next regular ping, unless
//! [`Timeline::next_due`] brings the retry forward. An ack, or a quorum of nacks, ends the probe at any point.
//!
//! Nothing here changes any state. `retry.rs` gathers the facts and acts on the result.

use core::time::Duration;

use super::pacing::PINGS_MIN;
use super::{PROBES_MAX, WITNESS_QUORUM, WITNESSES};
use crate::time::Instant;

/// How far a probe has come. It never goes back to an earlier stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The target still has time to answer. The next round of relays is due at this silence.
    Tolerated { relays_at: Duration },
    /// The target has been silent for its tolerance. The next round of witnesses is due at this silence.
    Overdue { witnesses_at: Duration },
}

/// The facts from which the thresholds of one probe follow. They are gathered anew for each retry, and may change in
/// either direction while the probe runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeline {
    /// T: the stall tolerance, or a multiple of it if the target flaps or is behind a congested link between zones.
    pub(super) tolerance: Duration,
    /// The time from this ping to the next regular one.
    pub(super) ping_interval: Duration,
    /// How long a witness waits for the target before it sends its nack.
    pub(super) witness_timeout: Duration,
    /// The retransmission timeout for a typical member.
    pub(super) rto: Duration,
    /// The factor by which the probe slows down to spare a link between zones. It is 1 at full speed.
    pub(super) throttle: u32,
    /// Number of other active members, including the target.
    pub(super) others: usize,
    /// Whether the target of another probe seems to have failed.
    pub(super) has_another_failed: bool,
    /// Whether we are isolated.
    pub(super) is_isolated: bool,
}

/// What a retry does, apart from its ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// The stage after this retry.
    pub(super) stage: Stage,
    pub(super) ask: Helpers,
    /// When to retry next.
    pub(super) due: Instant,
}

/// Whom a retry asks to ping the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Helpers {
    Nobody,
    Relays,
    Witnesses,
}

impl Stage {
    /// The stage of a new probe whose target has this `tolerance`.
    pub(super) fn first(tolerance: Duration) -> Self {
        Self::Tolerated { relays_at: tolerance / RELAY_ROUND_DIVISOR }
    }

    pub(super) const fn is_overdue(self) -> bool {
        matches!(self, Self::Overdue { .. })
    }
}

impl Timeline {
    /// Decides the retry of a probe that is at this `stage`.
    pub(super) fn step(&self, stage: Stage, first_ping: Instant, now: Instant) -> Step {
        let (stage, ask) = self.escalate(stage, now - first_ping);
        Step { stage, ask, due: self.next_due(stage, first_ping, now) }
    }

    /// Whether so few of the witnesses that we have `asked` have answered that we seem to be in the small part of a
    /// split cluster. Our probes would take minutes to get through the members of the other part.
    pub(super) fn seems_outnumbered(&self, silence: Duration, asked: usize, confirmations: usize) -> bool {
        silence >= self.tolerance * OUTNUMBERED_AFTER && asked > OUTNUMBERED_ABOVE && confirmations < WITNESS_QUORUM
    }

    /// Whether to decide without a quorum, after so many `pings` have been sent.
    pub(super) fn gives_up_on_quorum(&self, silence: Duration, pings: u32) -> bool {
        silence >= self.quorum_timeout() && pings >= PINGS_MIN
    }

    /// The silence after which we stop waiting for a quorum. It is never less than the tolerance.
    pub(super) fn quorum_timeout(&self) -> Duration {
        match self.others {
            // There is nobody but the target, and so no witness.
            ..=1 => self.tolerance + self.witness_timeout,
            2 if self.has_another_failed => self.tolerance * LAST_OF_THREE_AFTER,
            _ => self.tolerance * UNCONFIRMED_AFTER,
        }
    }

    /// The next stage, and whom to ask now. A stored threshold is raised if the tolerance has grown since it was set.
    fn escalate(&self, stage: Stage, silence: Duration) -> (Stage, Helpers) {
        match stage {
            Stage::Tolerated { .. } if silence >= self.tolerance => self.witness_round(silence),
            Stage::Tolerated { relays_at } => {
                let interval = self.tolerance / RELAY_ROUND_DIVISOR;
                let round = relays_at.max(interval);
                if silence < round {
                    return (stage, Helpers::Nobody);
                }
                let ask = if self.skips_relays(silence) { Helpers::Nobody } else { Helpers::Relays };
                (Stage::Tolerated { relays_at: round + interval }, ask)
            }
            Stage::Overdue { witnesses_at } if silence >= witnesses_at.max(self.tolerance) => {
                self.witness_round(silence)
            }
            Stage::Overdue { .. } => (stage, Helpers::Nobody),
        }
    }

    /// Whether to leave out a round of relays, because the ack may only be waiting in a long queue. The pings of many
    /// relays would make that queue longer. Small clusters leave out no round, and none is left out from 3T/4 on.
    fn skips_relays(&self, silence: Duration) -> bool {
        let may_be_queued_for = (self.rto * 2).min(self.tolerance * 3 / 4);
        self.others > WITNESSES && silence < may_be_queued_for
    }

    /// Asks witnesses now, and gives them one and a half times their timeout before the next ones are asked.
    fn witness_round(&self, silence: Duration) -> (Stage, Helpers) {
        let interval = self.witness_timeout * 3 / 2 * self.throttle.min(WITNESS_THROTTLE_MAX);
        (Stage::Overdue { witnesses_at: silence + interval }, Helpers::Witnesses)
    }

    /// When to retry next, given the `stage` after this retry: at the next regular ping, or at an earlier threshold
    /// that must be met on time.
    fn next_due(&self, stage: Stage, first_ping: Instant, now: Instant) -> Instant {
        let silence = now - first_ping;
        let mut due = now + self.ping_interval;
        if silence < self.tolerance {
            return due.min(first_ping + self.tolerance);
        }

        // If many members have failed, so have many witnesses. The next ones need not wait for our next ping.
        if let Stage::Overdue { witnesses_at } = stage
            && silence < self.tolerance * PUNCTUAL_WITNESSES_UNTIL
            && !self.is_isolated
        {
            due = due.min(first_ping + witnesses_at);
        }
        let quorum_timeout = self.quorum_timeout();
        if silence < quorum_timeout {
            due = due.min(first_ping + quorum_timeout);
        }
        due
    }
}

/// The rounds of relays are the tolerance divided by this apart.
const RELAY_ROUND_DIVISOR: u32 = 4;
/// A throttle stretches the time between two rounds of witnesses by at most this factor.
const WITNESS_THROTTLE_MAX: u32 = 2;
/// Up to a silence of this many tolerances, a round of witnesses does not wait for the next regular ping.
const PUNCTUAL_WITNESSES_UNTIL: u32 = 2;
/// After a silence of this many tolerances, a member can be declared dead without a quorum.
const UNCONFIRMED_AFTER: u32 = 5;
/// The same if there are only two other members, and both are silent. Serf, too, decides early in so small a cluster.
const LAST_OF_THREE_AFTER: u32 = 2;
/// We can count as outnumbered after a silence of this many tolerances.
const OUTNUMBERED_AFTER: u32 = UNCONFIRMED_AFTER - 1;
/// We can count as outnumbered only if we have asked more witnesses than this. Without a quorum, more of them are then
/// silent than we can probe at once.
const OUTNUMBERED_ABOVE: usize = PROBES_MAX + WITNESS_QUORUM;

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    const USUAL: Timeline = Timeline {
        tolerance: ms(3000),
        ping_interval: ms(375),
        witness_timeout: ms(200),
        rto: ms(10),
        throttle: 1,
        others: 10,
        has_another_failed: false,
        is_isolated: false,
    };

    #[test]
    fn a_retry_asks_relays_and_then_witnesses() {
        use Helpers::{Nobody, Relays, Witnesses};
        let tolerated = |at| Stage::Tolerated { relays_at: ms(at) };
        let overdue = |at| Stage::Overdue { witnesses_at: ms(at) };
        let slow = Timeline { rto: ms(500), ..USUAL };
        let slow_small = Timeline { others: 6, ..slow };
        let very_slow = Timeline { rto: ms(2000), ..USUAL };
        let isolated = Timeline { is_isolated: true, ..USUAL };
        let throttled = Timeline { throttle: 8, ..USUAL };
        let grown = Timeline { tolerance: ms(12_000), ..USUAL };
        let pair = Timeline { others: 1, ..USUAL };
        #[rustfmt::skip]
        let table = [
            // facts     stage            silence  next stage       ask        next retry
            (USUAL,      tolerated(750),  749,     tolerated(750),  Nobody,    1124), // relays wait for a ping
            (USUAL,      tolerated(750),  750,     tolerated(1500), Relays,    1125),
            (USUAL,      tolerated(750),  2400,    tolerated(1500), Relays,    2775), // a missed round is still due
            (USUAL,      tolerated(3000), 2900,    tolerated(3000), Nobody,    3000), // the tolerance ends on time
            (USUAL,      tolerated(3000), 3000,    overdue(3300),   Witnesses, 3300),
            (USUAL,      tolerated(750),  3100,    overdue(3400),   Witnesses, 3400), // we were stalled ourselves
            (USUAL,      overdue(3300),   3200,    overdue(3300),   Nobody,    3300),
            (USUAL,      overdue(5700),   5999,    overdue(6299),   Witnesses, 6299),
            (USUAL,      overdue(6000),   6000,    overdue(6300),   Witnesses, 6375), // from 2T on, they wait too
            (USUAL,      overdue(14_900), 14_800,  overdue(14_900), Nobody,    15_000),
            (USUAL,      overdue(14_900), 15_000,  overdue(15_300), Witnesses, 15_375),
            (slow,       tolerated(750),  999,     tolerated(1500), Nobody,    1374), // this round is left out
            (slow,       tolerated(750),  1000,    tolerated(1500), Relays,    1375),
            (slow_small, tolerated(750),  999,     tolerated(1500), Relays,    1374),
            (very_slow,  tolerated(1500), 2249,    tolerated(2250), Nobody,    2624),
            (very_slow,  tolerated(2250), 2250,    tolerated(3000), Relays,    2625),
            (isolated,   tolerated(3000), 3000,    overdue(3300),   Witnesses, 3375),
            (throttled,  tolerated(3000), 3000,    overdue(3600),   Witnesses, 3375),
            (grown,      tolerated(750),  750,     tolerated(750),  Nobody,    1125),
            (grown,      tolerated(750),  3000,    tolerated(6000), Relays,    3375),
            (grown,      overdue(3300),   3300,    overdue(3300),   Nobody,    3675),
            (pair,       tolerated(3000), 3000,    overdue(3300),   Witnesses, 3200),
        ];
        let first_ping = Instant::after_origin(ms(100_000));
        for (timeline, before, silence, stage, ask, due) in table {
            let step = timeline.step(before, first_ping, first_ping + ms(silence));
            assert_eq!(step, Step { stage, ask, due: first_ping + ms(due) }, "{before:?} at {silence}: {timeline:?}");
        }
    }

    #[test]
    fn small_clusters_wait_less_for_a_quorum() {
        #[rustfmt::skip]
        let table = [
            // others  another has failed  timeout in ms
            (1,        false,              3200),
            (2,        true,               6000),
            (2,        false,              15_000),
            (3,        true,               15_000),
        ];
        for (others, has_another_failed, timeout) in table {
            let timeline = Timeline { others, has_another_failed, ..USUAL };
            let gives_up = [(timeout - 1, 8), (timeout, 7), (timeout, 8)]
                .map(|(silence, pings)| timeline.gives_up_on_quorum(ms(silence), pings));
            assert_eq!(gives_up, [false, false, true], "{timeline:?}");
        }
    }

    #[test]
    fn many_silent_witnesses_show_that_we_are_outnumbered() {
        #[rustfmt::skip]
        let table = [
            // silence  asked  confirmations  outnumbered
            (12_000,    14,    4,             true),
            (11_999,    14,    4,             false),
            (12_000,    13,    4,             false),
            (12_000,    14,    5,             false),
        ];
        for row @ (silence, asked, confirmations, expected) in table {
            assert_eq!(USUAL.seems_outnumbered(ms(silence), asked, confirmations), expected, "{row:?}");
        }
    }
}
