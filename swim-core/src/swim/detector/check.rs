//! Checks what we have not seen ourselves, or not lately, before it decides anything (docs/protocol/failures.md 5).
//!
//! That a member was silent is true for one time and one place: its accuser may have been cut off, and the verdict may
//! have waited in a queue. That a member was alive is as doubtful after we have slept. A *check* pings the member a few
//! times, and any answer ends it.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::{Incarnation, MemberId, Name, SequenceNumber};
use crate::swim::detector::ping::{Ping, PingPurpose, Pings};
use crate::time::Instant;
use crate::timers::Timer;

#[derive(Debug, Default)]
pub(crate) struct Checks {
    running: BTreeMap<MemberId, Check>,
    /// How many of them ping through a tunnel.
    tunnelled: usize,
    /// When a verdict has last turned out to be false.
    misled: Option<Instant>,
}

#[derive(Debug)]
struct Check {
    seq: SequenceNumber,
    /// `None` if the doubt is our own.
    hearsay: Option<Hearsay>,
    /// The sum of the pauses after its pings. So a stall of our own does not count.
    waited: Duration,
    is_tunnelled: bool,
}

/// The verdict of another member.
#[derive(Debug)]
pub(crate) struct Hearsay {
    pub(crate) accuser: Name,
    pub(crate) incarnation: Incarnation,
    pub(crate) silence: Option<Duration>,
    /// Whether the tree takes it to the other members.
    pub(crate) is_on_tree: bool,
}

/// The times from which the length of a check follows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    pub(crate) witness: Duration,
    pub(crate) rto: Duration,
    pub(crate) tolerance: Duration,
}

impl Checks {
    /// Begins a check, unless one runs. Returns whether it does.
    pub(crate) fn begin(&mut self, member: MemberId, seq: SequenceNumber, hearsay: Option<Hearsay>) -> bool {
        let Some(check) = self.running.get_mut(&member) else {
            self.running.insert(member, Check { seq, hearsay, waited: Duration::ZERO, is_tunnelled: false });
            return true;
        };
        if check.hearsay.as_ref().is_none_or(|known| !known.is_on_tree) {
            check.hearsay = hearsay;
        }
        false
    }

    /// Sends the next ping. Returns false instead if the member has been silent for long enough. `is_in_touch` says
    /// whether we have no doubt about a member; if we have one about the accuser, the network may be healing just now.
    pub(crate) fn go_on(
        &mut self,
        cx: &mut Cx<'_>,
        pings: &mut Pings,
        member: MemberId,
        Patience { witness, rto, tolerance }: Patience,
        is_in_touch: impl Fn(MemberId) -> bool,
    ) -> bool {
        let Some(check) = self.running.get_mut(&member) else { return true };
        let address = cx.roster.address(member);
        let needs_tunnel = cx.paths.len_max(cx.now, address) == 0;
        let short = (witness + rto * if needs_tunnel { DIAL_ROUND_TRIPS } else { 0 }).min(tolerance / 5);
        let is_calm = self.misled.is_none_or(|at| cx.now - at > tolerance * 2);
        let limit = match &check.hearsay {
            Some(it) if is_calm && cx.roster.find(it.accuser.as_bytes()).is_some_and(is_in_touch) => short,
            Some(_) | None => short + tolerance / 2,
        };
        let (is_unsent, pause) = (pings.is_waiting(check.seq), (short / PINGS).max(check.waited / 2));
        if check.waited + pause / 2 >= limit && !is_unsent {
            return false;
        }
        cx.timers.arm(Timer::Ping(check.seq), cx.now + pause);
        if needs_tunnel && !check.is_tunnelled && self.tunnelled < TUNNELLED_MAX {
            (check.is_tunnelled, self.tunnelled) = (true, self.tunnelled + 1);
        }
        if !is_unsent {
            let ping = Ping::new(PingPurpose::Check(member), address, cx.roster.slot(member).name.as_bytes());
            if (check.is_tunnelled || !needs_tunnel) && pings.start(cx, check.seq, ping.clone()) {
                check.waited += pause;
            } else {
                pings.reserve(cx.now, check.seq, ping);
            }
        }
        true
    }

    /// Ends the check of a member, and returns the verdict that it was about.
    pub(crate) fn end(&mut self, cx: &mut Cx<'_>, pings: &mut Pings, member: MemberId) -> Option<Hearsay> {
        let check = self.running.remove(&member)?;
        cx.timers.disarm(Timer::Ping(check.seq));
        pings.end(check.seq);
        self.tunnelled -= usize::from(check.is_tunnelled);
        check.hearsay
    }

    /// Must be called when a verdict has turned out to be false. More of them are probably on their way.
    pub(crate) fn note_misled(&mut self, now: Instant) {
        self.misled = Some(now);
    }
}

/// The number of pings in a short check.
const PINGS: u32 = 3;
/// What TCP, TLS and the challenge add before the first ping in a new tunnel.
const DIAL_ROUND_TRIPS: u32 = 3;
/// Further checks wait, so that the failure of many members does not fill the pool of tunnels.
const TUNNELLED_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Parts;

    #[test]
    fn checks_are_longer_for_a_while_after_a_false_verdict() {
        let ms = Duration::from_millis;
        for (ago, goes_on) in [(1000, true), (6000, true), (6001, false)] {
            let (mut parts, mut checks) = (Parts::new(), Checks::default());
            let mut swim = parts.cluster(2);
            let [member, accuser] = [b"m2", b"m3"].map(|name| parts.roster.find(name).unwrap());
            let (accuser, incarnation) = (parts.roster.slot(accuser).name.clone(), swim.incarnation(member));
            let hearsay = Hearsay { accuser, incarnation, silence: None, is_on_tree: true };
            checks.note_misled(parts.now);
            parts.now += ms(ago);
            checks.begin(member, swim.next_sequence(), Some(hearsay));
            checks.running.get_mut(&member).unwrap().waited = ms(200);
            let patience = Patience { witness: ms(200), rto: ms(10), tolerance: ms(3000) };
            assert_eq!(checks.go_on(&mut parts.cx(), &mut Pings::default(), member, patience, |_| true), goes_on);
        }
    }
}
