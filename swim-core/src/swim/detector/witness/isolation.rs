//! Keeps this node's [`Contact`] with the cluster (docs/protocol/failures.md 3).
//!
//! We *hear* a member if anything from it arrives. It *answers* us if it sends an ack, a nack or a full state, which
//! shows that our packets arrive as well. A node is *isolated* while no member has answered it for the stall tolerance
//! (`connectivity.rs`). If it does not even hear any, it is eventually *cut off* (`unconfirmed.rs`).

use core::time::Duration;

use super::connectivity::{Connectivity, ConnectivityCheck};
use crate::swim::trust::Contact;
use crate::time::Instant;

#[derive(Debug)]
pub(crate) struct Isolation {
    /// When we last heard another member. It is never before `answered`.
    heard: Instant,
    /// When another member last answered us.
    answered: Instant,
    connectivity: ConnectivityCheck,
    /// The last change of our contact, and its time. Most states expire, so read it through [`Self::contact`].
    contact: Contact,
    contact_since: Instant,
    /// When we last received something again after an isolation in which nothing had arrived.
    resumed: Option<Instant>,
    /// When we were cut off, or last found a member again after that. `None` if no member is presumed dead.
    cut_off: Option<Instant>,
    /// When we last asked a member that we presumed dead for its state.
    returned: Option<Instant>,
    /// When we last declared a member dead without enough witnesses, while others were alive.
    unconfirmed: Option<Instant>,
}

impl Isolation {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            heard: now,
            answered: now,
            connectivity: ConnectivityCheck::new(now),
            contact: Contact::InTouch,
            contact_since: now,
            resumed: None,
            cut_off: None,
            returned: None,
            unconfirmed: None,
        }
    }

    /// Records that another member has sent us something.
    pub(crate) fn on_any_message(&mut self, now: Instant) {
        // Reception resumes if nothing has arrived for at least half of the time since the last answer.
        if self.is_isolated() && now - self.heard >= (now - self.answered) / 2 {
            self.resumed = Some(now);
        }
        self.heard = now;
    }

    /// Records that another member has answered us. If we were isolated, returns for how long.
    pub(crate) fn on_answer(&mut self, now: Instant) -> Option<Duration> {
        self.on_any_message(now);
        self.answered = now;
        self.connectivity.restart(now);
        if !self.is_isolated() {
            return None;
        }

        let isolated_for = now - self.contact_since;
        // After we were cut off, our list has only the members that have come back since, so it is not out of date.
        let contact = if self.cut_off.is_none() { Contact::Returning } else { Contact::InTouch };
        self.set_contact(contact, now);
        Some(isolated_for)
    }

    /// Sets our contact to `Unsure` or `Outnumbered`, unless it is worse than `Unsure` already. Returns whether it did.
    pub(crate) fn worsen(&mut self, now: Instant, tolerance: Duration, contact: Contact) -> bool {
        let is_worse = matches!(self.contact(now, tolerance), Contact::InTouch | Contact::Unsure);
        if is_worse {
            self.set_contact(contact, now);
        }
        is_worse
    }

    /// Records that we have been isolated since the last answer. Returns whether that is new.
    pub(super) const fn begin(&mut self) -> bool {
        let is_new = !self.is_isolated();
        self.set_contact(Contact::Isolated, self.answered);
        is_new
    }

    /// Advances the connectivity check. Returns whether we have become isolated.
    pub(super) fn check_connectivity(&mut self, now: Instant, tolerance: Duration, probe_interval: Duration) -> bool {
        match self.connectivity.advance(now, self.answered, tolerance, probe_interval) {
            Connectivity::Unknown => false,
            Connectivity::Lost => self.begin(),
        }
    }

    /// The number of the round of the connectivity check whose pings have to be queued, if any.
    pub(crate) fn take_connectivity_round(&mut self) -> Option<usize> {
        self.connectivity.take_round()
    }

    /// Records that we have declared a member dead without a quorum, while others seemed to be alive.
    pub(super) const fn note_unconfirmed_death(&mut self, now: Instant) {
        self.unconfirmed = Some(now);
    }

    /// Keeps up the search for members that are presumed dead, or ends it because there are none.
    pub(crate) fn set_searching(&mut self, now: Instant, is_searching: bool) {
        self.cut_off = is_searching.then_some(now);
    }

    /// Whether to ask a member that was presumed dead, and has answered a ping, for its state. One state usually brings
    /// all members back, so we ask at most once in `interval`.
    pub(crate) fn may_return(&mut self, now: Instant, interval: Duration) -> bool {
        let is_due = self.returned.is_none_or(|last| now - last >= interval);
        if is_due {
            self.returned = Some(now);
        }
        is_due
    }

    /// Our contact with the cluster. An isolation ends only with an answer, and the other states after two tolerances.
    pub(crate) fn contact(&self, now: Instant, tolerance: Duration) -> Contact {
        let still_holds = self.is_isolated() || now - self.contact_since < tolerance * 2;
        if still_holds { self.contact } else { Contact::InTouch }
    }

    /// When to call [`check_connectivity`](Self::check_connectivity). `None` while we are isolated.
    pub(super) fn connectivity_due(&self, ack_due: Instant, tolerance: Duration) -> Option<Instant> {
        if self.is_isolated() { None } else { Some(self.connectivity.due(ack_due, self.answered, tolerance)) }
    }

    pub(crate) const fn is_isolated(&self) -> bool {
        matches!(self.contact, Contact::Isolated)
    }

    /// Whether we are isolated although others have gone on sending to us, so that only our own packets are lost.
    pub(crate) fn is_mute(&self, tolerance: Duration) -> bool {
        self.is_isolated() && self.heard - self.answered > tolerance * 2 / 3
    }

    /// Whether to ping the members that are presumed dead. The search goes on while the live members `are_few`.
    /// Otherwise it ends after [`SEARCH_TIME`]: members that stay away while most are back are dead indeed.
    pub(crate) fn is_searching(&self, now: Instant, are_few: bool) -> bool {
        self.cut_off.is_some_and(|last| are_few || now - last < SEARCH_TIME)
    }

    /// Whether to remember all dead members, because others may still consider some of them alive.
    pub(crate) fn keeps_the_dead(&self, now: Instant) -> bool {
        self.unconfirmed.is_some_and(|last| now - last < UNCONFIRMED_RETENTION)
    }

    pub(crate) const fn last_answer(&self) -> Instant {
        self.answered
    }

    pub(super) const fn last_heard(&self) -> Instant {
        self.heard
    }

    pub(super) const fn last_resumed(&self) -> Option<Instant> {
        self.resumed
    }

    const fn set_contact(&mut self, contact: Contact, since: Instant) {
        self.contact = contact;
        self.contact_since = since;
    }
}

/// How long all dead members are remembered after we have declared one dead without enough witnesses. In a small group
/// that is cut off, each member decides this for itself, which takes minutes. If one of them forgot a dead member
/// before that, it would learn from the others that this member is alive.
const UNCONFIRMED_RETENTION: Duration = Duration::from_mins(10);
/// How long a node that has found some members again goes on pinging those that it still presumes dead.
const SEARCH_TIME: Duration = Duration::from_secs(30);
