//! Verdicts without enough witnesses. A node is *isolated* while nobody has answered it for the stall tolerance. If it
//! receives nothing at all, no witness can reach it, so it is eventually *cut off*: it presumes all others dead, and
//! pings them until one answers again (docs/protocol/failures.md).

use core::time::Duration;

use crate::swim::trust::Contact;
use crate::time::Instant;

#[derive(Debug)]
pub(crate) struct Isolation {
    /// When we last received anything from another member.
    heard: Instant,
    /// When another member last answered us, which shows that our packets arrive as well.
    answered: Instant,
    /// How many rounds of pings to other members have had no answer since then, and when the next one is due.
    canvass: (u32, Instant),
    wants_canvass: bool,
    /// Our contact with the cluster, and when it became so.
    contact: (Contact, Instant),
    /// When we last received something again after an isolation in which nothing had arrived.
    resumed: Option<Instant>,
    /// When we were cut off, or last found a member again after that. `None` if no member is presumed dead.
    cut_off: Option<Instant>,
    /// When we last asked a member that we presumed dead for its state.
    returned: Option<Instant>,
    /// When we last declared a member dead without enough witnesses, while others were alive.
    unconfirmed: Option<Instant>,
}

/// What is known about a target that has been silent for too long to wait for more witnesses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    /// The silence after which we stop waiting for witnesses.
    pub(super) limit: Duration,
    pub(super) tolerance: Duration,
    /// Number of members that could be witnesses.
    pub(super) others: usize,
    /// Whether at least one witness has confirmed the silence.
    pub(super) has_witness: bool,
}

/// Whom to declare dead without enough witnesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unconfirmed {
    Nobody,
    Target,
    Everybody,
}

impl Isolation {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            heard: now,
            answered: now,
            canvass: (0, now),
            wants_canvass: false,
            contact: (Contact::InTouch, now),
            resumed: None,
            cut_off: None,
            returned: None,
            unconfirmed: None,
        }
    }

    /// Records that another member has sent us something.
    pub(crate) fn on_any_message(&mut self, now: Instant) {
        if self.is_isolated() && now - self.heard >= (now - self.answered) / 2 {
            self.resumed = Some(now);
        }
        self.heard = now;
    }

    /// Records that another member has answered us. If we were isolated, returns for how long.
    pub(crate) fn on_answer(&mut self, now: Instant) -> Option<Duration> {
        self.on_any_message(now);
        (self.answered, self.canvass) = (now, (0, now));
        let (Contact::Isolated, since) = self.contact else { return None };
        // After we were cut off, our list has only the members that have come back since.
        self.contact = (if self.cut_off.is_none() { Contact::Returning } else { Contact::InTouch }, now);
        Some(now - since)
    }

    pub(crate) const fn last_answer(&self) -> Instant {
        self.answered
    }

    pub(crate) fn contact(&self, now: Instant, tolerance: Duration) -> Contact {
        if self.is_isolated() || now - self.contact.1 < tolerance * 2 { self.contact.0 } else { Contact::InTouch }
    }

    /// Becomes unsure or outnumbered, unless our contact is worse already. Returns whether it did.
    pub(crate) fn worsen(&mut self, now: Instant, tolerance: Duration, contact: Contact) -> bool {
        let is_worse = matches!(self.contact(now, tolerance), Contact::InTouch | Contact::Unsure);
        if is_worse {
            self.contact = (contact, now);
        }
        is_worse
    }

    /// When to call [`canvass`](Self::canvass), if a probe has been `overdue` since that time.
    pub(super) fn canvass_due(&self, overdue: Instant, tolerance: Duration) -> Option<Instant> {
        (!self.is_isolated()).then(|| overdue.max(self.answered + tolerance / 2).max(self.canvass.1))
    }

    /// The targets of our probes may all have stopped, so we *canvass*: we ping other members, round after round.
    /// Returns whether we are isolated from now on. The others lose contact at the same
    /// time as we do, so the tolerance counts from the last answer.
    pub(super) fn canvass(&mut self, now: Instant, tolerance: Duration, interval: Duration) -> bool {
        // A pause of our own, or between two probes, shows nothing.
        let rounds = if interval < tolerance { CANVASS_ROUNDS / 2 - 1 } else { CANVASS_ROUNDS };
        let (round, end) = (self.canvass.0, self.answered + tolerance);
        if now >= end && round >= rounds {
            return self.begin();
        }
        let next = now + tolerance / CANVASS_ROUNDS;
        self.canvass = (round + 1, if now < end && round + 1 >= rounds { next.min(end) } else { next });
        self.wants_canvass = true;
        false
    }

    /// Records that we are isolated. Returns whether that is new.
    pub(super) const fn begin(&mut self) -> bool {
        !matches!(core::mem::replace(&mut self.contact, (Contact::Isolated, self.answered)).0, Contact::Isolated)
    }

    /// The number of the round whose pings have to be sent, if any.
    pub(crate) fn take_canvass(&mut self) -> Option<usize> {
        core::mem::take(&mut self.wants_canvass).then_some(self.canvass.0 as usize)
    }

    pub(crate) const fn is_isolated(&self) -> bool {
        matches!(self.contact.0, Contact::Isolated)
    }

    /// Whether we are isolated although others have gone on sending to us.
    pub(crate) fn is_mute(&self, tolerance: Duration) -> bool {
        self.is_isolated() && self.heard - self.answered > tolerance * 2 / 3
    }

    pub(super) const fn last_answered(&self) -> Instant {
        self.answered
    }

    /// Keeps up the search for members that are presumed dead, or ends it because there are none.
    pub(crate) fn set_searching(&mut self, now: Instant, is_searching: bool) {
        self.cut_off = is_searching.then_some(now);
    }

    /// Whether to ping the members that are presumed dead. Those that stay away while most are back are dead indeed.
    pub(crate) fn is_searching(&self, now: Instant, are_few: bool) -> bool {
        self.cut_off.is_some_and(|last| are_few || now - last < SEARCH_TIME)
    }

    /// Whether to ask a member that has answered such a ping for its state. One state usually brings all members back.
    pub(crate) fn may_return(&mut self, now: Instant, pause: Duration) -> bool {
        let is_due = self.returned.is_none_or(|last| now - last >= pause);
        if is_due {
            self.returned = Some(now);
        }
        is_due
    }

    pub(super) fn decide(&mut self, now: Instant, evidence: Evidence) -> Unconfirmed {
        let Evidence { limit, tolerance, others, has_witness } = evidence;
        if now - self.heard >= if others == 0 { limit * 3 / 4 } else { limit } {
            // Declaring the members dead one after the other would take a long time, and many would still count as
            // alive in the meantime. We would then seem to be in the larger part of a split cluster, although we are
            // alone.
            Unconfirmed::Everybody
        } else if self.resumed.is_some_and(|at| now - at < tolerance) {
            Unconfirmed::Nobody // The silence so far was our own.
        } else if others == 0 {
            Unconfirmed::Target
        } else if has_witness {
            self.unconfirmed = Some(now);
            Unconfirmed::Target
        } else {
            Unconfirmed::Nobody
        }
    }

    pub(super) const fn last_heard(&self) -> Instant {
        self.heard
    }

    /// Whether to remember all dead members, because others may still consider some of them alive.
    pub(crate) fn keeps_the_dead(&self, now: Instant) -> bool {
        self.unconfirmed.is_some_and(|last| now - last < UNCONFIRMED_RETENTION)
    }
}

/// How long all dead members are remembered after we have declared one dead without enough witnesses. In a small group
/// that is cut off, each member decides this for itself, which takes minutes. If one of them forgot a dead member
/// before that, it would learn from the others that this member is alive.
const UNCONFIRMED_RETENTION: Duration = Duration::from_secs(600);
/// How long a node that has found some members again goes on pinging those that it still presumes dead.
const SEARCH_TIME: Duration = Duration::from_secs(30);
/// The number of rounds in one stall tolerance.
const CANVASS_ROUNDS: u32 = 24;
