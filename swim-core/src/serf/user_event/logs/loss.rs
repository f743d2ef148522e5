//! When to give up the events of a gap, and how many of them (docs/protocol/repair.md 6).
//!
//! A member has *gone past* an event if it is done with it, but does not send it: it has dropped the event, has given
//! it up, or leaves it out as too old for us. `requests.rs` asks for a verdict only if no member is left to ask, or if
//! the event has been stuck for too long. Giving up marks the events; `delivery.rs` then skips and reports them.

use core::time::Duration;

use super::Logs;
use super::gaps::Gap;
use super::log::{Log, Micros, Position, micros};
use crate::ids::MemberId;
use crate::serf::user_event::Cursor;
use crate::time::Instant;
use crate::wire::serf::event_log::LogId;

/// What the answers have shown about the loss of a gap's next event.
#[derive(Debug, Default)]
pub(super) struct LossEvidence {
    /// Set if members have gone past the event. None of them offers any event from that one up to this position.
    pub(super) passed: Option<Position>,
    /// The one of them that has been in reach the longest.
    pub(super) passed_by: Option<MemberId>,
    /// The sender, unless it is forgotten or has restarted.
    pub(super) sender: Option<MemberId>,
    /// Whether the sender is among those that have gone past the event.
    pub(super) has_sender_passed: bool,
    /// Whether a zone fetcher that has declined is among them.
    pub(super) has_zone_fetcher_passed: bool,
    /// Whether a member has the event, but its answer had no room even for that one.
    pub(super) is_stuck: bool,
}

/// The decision not to wait for some events of a log any longer.
#[derive(Clone, Copy, Debug)]
pub(super) struct GivenUp {
    /// The last of these events. Held events before it are still delivered.
    pub(super) through: Position,
    /// Whether the application is told that it has missed them.
    pub(super) report: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LossVerdict {
    KeepWaiting,
    GiveUp(Extent),
}

/// Which events to give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// Those that other members have gone past.
    Passed,
    /// Those that hold back later events which have arrived.
    BeforeHeld,
    /// Only the next one, which is stuck.
    NextEvent,
    /// Those that the process before ours has delivered, and that we wanted to repeat.
    ThroughSnapshotHead,
    /// None. Nothing is held back, so we close the gap and forget that we have heard of the events. A later digest
    /// shows them again if a member has them.
    Nothing,
}

/// All that the verdict depends on.
#[derive(Clone, Copy, Debug)]
struct LossFacts {
    /// See [`Gap::waited`] and [`Gap::sender_seen`].
    waited: Duration,
    sender_seen: Duration,
    /// The events that other members have gone past, if any.
    passed: Option<PassedEvents>,
    /// See [`LossEvidence`].
    has_sender_passed: bool,
    is_stuck: bool,
    /// Whether neither the sender nor [`LossEvidence::passed_by`] has come or gone for [`GAP_WAIT_MAX`].
    is_reach_steady: bool,
    /// Whether we have given up earlier events since the gap has opened.
    has_given_up: bool,
    /// Whether the next event has arrived, and only waits for its delivery.
    has_next: bool,
    /// Whether any events of the log are held.
    has_held: bool,
    /// Whether the log has gone back behind its head in the snapshot, to repeat events.
    is_rewound: bool,
    /// Whether we have yet to meet the cluster of our snapshot.
    awaits_cluster: bool,
    retention: Micros,
}

#[derive(Clone, Copy, Debug)]
struct PassedEvents {
    age: Micros,
    /// Whether the application has to be told if they are lost.
    is_promised: bool,
}

impl LossFacts {
    fn verdict(&self) -> LossVerdict {
        if self.has_next {
            return LossVerdict::KeepWaiting;
        }
        if let Some(passed) = self.passed
            && (!passed.is_promised || self.is_loss_certain(passed))
        {
            return LossVerdict::GiveUp(Extent::Passed);
        }

        // The event may still exist, so the full wait applies. If it is stuck, we do not also wait for the sender.
        let may_sender_return = self.waited < self.sender_seen + SENDER_ABSENCE && !self.is_stuck;
        let may_cluster_have_it = self.is_rewound && self.awaits_cluster;
        if self.waited < GAP_WAIT_MAX || may_sender_return || may_cluster_have_it {
            return LossVerdict::KeepWaiting;
        }

        LossVerdict::GiveUp(if self.has_held {
            Extent::BeforeHeld
        } else if self.passed.is_some() {
            Extent::Passed
        } else if self.is_stuck {
            Extent::NextEvent
        } else if self.is_rewound {
            Extent::ThroughSnapshotHead
        } else {
            Extent::Nothing
        })
    }

    /// Whether the full wait would not bring the events that others have gone past.
    fn is_loss_certain(&self, passed: PassedEvents) -> bool {
        // Others may have done the full wait before we heard of the events. We would fare no better, unless we have
        // only just met those members, or have only just lost the sender.
        let full_wait = GAP_WAIT_MAX.as_micros() as Micros;
        let age_max = if self.is_reach_steady { self.retention.min(full_wait) } else { self.retention };

        let is_gone = self.has_sender_passed || passed.age > age_max;
        is_gone && (self.waited >= LOSS_WAIT_MIN || self.has_given_up)
    }
}

impl Logs {
    /// Whether to give up the next events of a log, for which no member is left to ask.
    pub(super) fn loss_verdict(&self, now: Instant, cursor: &Cursor, gap: &Gap, log: &Log) -> LossVerdict {
        let passed = gap.loss.passed.map(|passed| PassedEvents {
            age: micros(now) - passed.sent,
            is_promised: is_promised(now, cursor, log, self.evicted, passed),
        });
        let mut parties = gap.loss.passed_by.into_iter().chain(gap.loss.sender);

        let facts = LossFacts {
            waited: gap.waited,
            sender_seen: gap.sender_seen,
            passed,
            has_sender_passed: gap.loss.has_sender_passed,
            is_stuck: gap.loss.is_stuck,
            is_reach_steady: parties.all(|member| now >= self.reach.changed(member) + GAP_WAIT_MAX),
            has_given_up: gap.given_up.is_some(),
            has_next: log.has_next(),
            has_held: !log.held.is_empty(),
            is_rewound: log.rewound().is_some(),
            awaits_cluster: cursor.awaits_cluster(),
            retention: self.retention,
        };
        facts.verdict()
    }

    /// Carries out a verdict, and delivers the events that were held back.
    pub(super) fn give_up(&mut self, now: Instant, cursor: &Cursor, id: LogId, extent: Extent) {
        let sent = self.sent_or_now(now, self.logs.get(&id).and_then(|log| log.dated));
        let Some(gap) = self.gaps.get_mut(&id) else { return };
        let Some(log) = self.logs.get_mut(&id) else { return };
        let through = match extent {
            Extent::Passed => gap.loss.passed,
            Extent::BeforeHeld => end_of_overdue_holes(now, log),
            Extent::NextEvent => Some(Position { number: log.next(), sent: micros(now), ..log.done }),
            Extent::ThroughSnapshotHead => {
                log.rewound().map(|head| Position { number: head.number, ltime: head.ltime, sent })
            }
            Extent::Nothing => None,
        };

        match through {
            Some(through) => {
                let report = is_promised(now, cursor, log, self.evicted, through);
                gap.given_up = Some(GivenUp { through, report });
            }
            None => log.known = log.done.number,
        }
        self.release(now, id);
    }
}

/// Whether the application has to be told if the events of `log` up to `lost` are lost. We may have had those that were
/// sent until `evicted`, in a log that we have forgotten since.
fn is_promised(now: Instant, cursor: &Cursor, log: &Log, evicted: Micros, lost: Position) -> bool {
    let may_be_forgotten = !log.has_begun && lost.sent <= evicted;
    log.has_had || !may_be_forgotten && cursor.is_promised(now, lost)
}

/// The position before the first held event, or before the last of the following ones that are all at least
/// [`LOSS_WAIT_MIN`] old. The holes up to there are given up together, or the waits for them would add up.
fn end_of_overdue_holes(now: Instant, log: &Log) -> Option<Position> {
    let mut held = log.held.values().map(|arrival| arrival.entry.position);
    let first = held.next()?;
    let last_old = held.take_while(|held| held.age(now) >= LOSS_WAIT_MIN.as_micros() as u64).last();
    Some(last_old.unwrap_or(first).before())
}

/// How long we wait for an event that no member in reach has, if its log does not move in the meantime.
pub(super) const GAP_WAIT_MAX: Duration = Duration::from_secs(30);
/// The sender must have been out of reach for this long, because a congested link can make it look failed.
const SENDER_ABSENCE: Duration = Duration::from_secs(20);
/// How long we wait for an event that is known to be gone. Right after an outage, we may not know which members are
/// alive.
const LOSS_WAIT_MIN: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::Extent::{BeforeHeld, NextEvent, Nothing, Passed, ThroughSnapshotHead};
    use super::LossVerdict::{GiveUp, KeepWaiting};
    use super::*;

    const SECOND: Micros = 1_000_000;
    const PLAIN: LossFacts = LossFacts {
        waited: Duration::ZERO,
        sender_seen: Duration::ZERO,
        passed: None,
        has_sender_passed: false,
        is_stuck: false,
        is_reach_steady: false,
        has_given_up: false,
        has_next: false,
        has_held: false,
        is_rewound: false,
        awaits_cluster: false,
        retention: 3600 * SECOND,
    };

    fn passed(seconds: Micros) -> LossFacts {
        LossFacts { passed: Some(PassedEvents { age: seconds * SECOND, is_promised: true }), ..PLAIN }
    }

    #[test]
    fn when_events_are_given_up_and_which() {
        let unpromised = LossFacts { passed: Some(PassedEvents { age: 0, is_promised: false }), ..PLAIN };
        let dropped = LossFacts { has_sender_passed: true, ..passed(0) };
        let steady = |seconds| LossFacts { is_reach_steady: true, ..passed(seconds) };
        let seen_late = LossFacts { sender_seen: Duration::from_secs(15), ..PLAIN };
        let rewound = LossFacts { is_rewound: true, ..PLAIN };
        let stuck = LossFacts { is_stuck: true, ..rewound };
        #[rustfmt::skip]
        let table = [
            // facts; the seconds of waiting from which on the events are given up, and which
            (unpromised,                                        Some((0, Passed))),
            (LossFacts { has_next: true, ..unpromised },        None),
            (dropped,                                           Some((2, Passed))),
            (LossFacts { has_held: true, ..dropped },           Some((2, Passed))),
            (LossFacts { has_given_up: true, ..dropped },       Some((0, Passed))),
            (LossFacts { has_given_up: true, ..passed(0) },     Some((30, Passed))),
            (passed(3600),                                      Some((30, Passed))),
            (passed(3601),                                      Some((2, Passed))),
            (steady(30),                                        Some((30, Passed))),
            (steady(31),                                        Some((2, Passed))),
            (LossFacts { retention: 5 * SECOND, ..steady(6) },  Some((2, Passed))),

            (PLAIN,                                             Some((30, Nothing))),
            (seen_late,                                         Some((35, Nothing))),
            (LossFacts { is_stuck: true, ..seen_late },         Some((30, NextEvent))),
            (LossFacts { awaits_cluster: true, ..PLAIN },       Some((30, Nothing))),
            (LossFacts { awaits_cluster: true, ..rewound },     None),
            (rewound,                                           Some((30, ThroughSnapshotHead))),
            (stuck,                                             Some((30, NextEvent))),
            (LossFacts { passed: passed(0).passed, ..stuck },   Some((30, Passed))),
            (LossFacts { has_held: true, ..passed(0) },         Some((30, BeforeHeld))),
        ];
        for (facts, expected) in table {
            let mut verdicts =
                (0..100).map(|secs| (secs, LossFacts { waited: Duration::from_secs(secs), ..facts }.verdict()));
            let first = verdicts.find(|(_, verdict)| *verdict != KeepWaiting);
            assert_eq!(first, expected.map(|(secs, extent)| (secs, GiveUp(extent))), "{facts:?}");
        }
    }
}
