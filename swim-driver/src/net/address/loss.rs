//! The time after the host has lost the member's address. It often comes back, as after the restart of a VPN, and the
//! host's other addresses may be of no use to the cluster.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use swim_core::Instant;

use super::{Facts, is_private};

#[derive(Clone, Debug, Default)]
pub(super) struct Loss {
    /// The addresses that the host last had beside ours, each with the time until which it counts as a new lease.
    /// Empty if there is nothing to wait for, as when ours has been down since the start.
    new_until: BTreeMap<IpAddr, Instant>,
    /// Whether the default route left from another address then, as it does beside a VPN.
    was_secondary: bool,
    /// Whether we had live members then.
    had_members: bool,
    /// Since when the host has lacked our address.
    missing_since: Option<Instant>,
    /// Whether a member has answered a probe since then.
    is_answered: bool,
    /// The lost address from which we have moved, and when. `None` once a member has answered at the new one.
    moved: Option<(IpAddr, Instant)>,
}

impl Loss {
    /// Must be called before each choice.
    pub(super) fn observe(&mut self, present: IpAddr, facts: &Facts) {
        if !facts.host.contains(&present) || facts.is_down(present) {
            // At the check that finds the loss, the acks may be from before it.
            self.is_answered |= self.missing_since.is_some() && facts.has_new_acks;
            self.missing_since.get_or_insert(facts.now);
            return;
        }
        self.missing_since = None;
        self.is_answered = false;
        self.was_secondary = facts.default_route.is_some_and(|ip| ip != present);
        if self.moved.is_none() {
            self.had_members = !facts.is_alone;
        }
        let if_unknown = if self.new_until.is_empty() { Instant::ZERO } else { facts.now + RETURNS_WITHIN };
        let until = |ip| self.new_until.get(ip).copied().unwrap_or(if_unknown);
        self.new_until = facts.host.iter().map(|ip| (*ip, until(ip))).collect();
    }

    /// Must be called after each choice. Acks count only now, because they may have come through a network that has
    /// just returned.
    pub(super) fn note_choice(&mut self, former: IpAddr, chosen: IpAddr, facts: &Facts) {
        if chosen != former {
            self.moved = self.missing_since.take().map(|_| (former, facts.now));
            self.is_answered = false;
        } else if facts.has_new_acks {
            self.moved = None;
        }
    }

    /// Whether the host has had this address all along, and ours may still come back. A host that has lost its main
    /// network, as an undocked laptop has, goes on in its next private one at once.
    pub(super) fn is_too_early_for(&self, ip: IpAddr, facts: &Facts) -> bool {
        let Some(since) = self.missing_since else { return false };
        let Some(new_until) = self.new_until.get(&ip) else { return false };
        let is_in_doubt = (self.was_secondary || !is_private(ip)) && *new_until <= since;
        is_in_doubt && self.is_recent(facts.now) && !self.are_members_reached_from(ip, facts)
    }

    /// Members that answer without our address are not behind a VPN that is down. But if only some members have public
    /// addresses, those may be the ones that answer at a public address of ours.
    fn are_members_reached_from(&self, ip: IpAddr, facts: &Facts) -> bool {
        self.is_answered && (is_private(ip) || !facts.has_mixed_members)
    }

    /// Whether our address is missing, and may still come back.
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.missing_since.is_some_and(|since| now - since < RETURNS_WITHIN)
    }

    /// Whether we have replaced a lost address by one at which no member has answered yet.
    pub(super) const fn awaits_answer(&self) -> bool {
        self.moved.is_some()
    }

    /// The lost address, if its replacement has turned out to be useless.
    pub(super) fn stranded_from(&self, facts: &Facts) -> Option<IpAddr> {
        let (lost, at) = self.moved?;
        let is_stranded = self.had_members && facts.misses_members && facts.now - at >= ANSWERED_WITHIN;
        if is_stranded { Some(lost) } else { None }
    }
}

const RETURNS_WITHIN: Duration = Duration::from_secs(30);
const ANSWERED_WITHIN: Duration = Duration::from_secs(15);
