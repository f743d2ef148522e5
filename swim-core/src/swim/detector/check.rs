//! Checks what we have not seen ourselves, or not lately, before it decides anything (docs/protocol/failures.md 5).
//!
//! That a member was silent is true for one time and one place: its accuser may have been cut off, and the verdict may
//! have waited in a queue. That a member was alive is as doubtful after we have slept. A *check* pings the member a few
//! times, and any answer ends it.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::{Incarnation, MemberId, Name, SequenceNumber};
use crate::swim::detector::ping::{Ping, PingPurpose, Pings};
use crate::timers::Timer;
use crate::wire::message::verdict::Grounds;

#[derive(Debug, Default)]
pub(crate) struct Checks {
    running: BTreeMap<MemberId, Check>,
    /// How many of them ping through a tunnel.
    tunnelled: usize,
}

#[derive(Debug)]
struct Check {
    seq: SequenceNumber,
    /// `None` if the doubt is our own.
    hearsay: Option<Hearsay>,
    /// The sum of the pauses after its pings. So a stall of our own does not count.
    waited: Duration,
    is_tunnelled: bool,
    is_dialled: bool,
    /// Whether the host has refused our connection.
    is_refused: bool,
}

/// The verdict of another member.
#[derive(Debug)]
pub(crate) struct Hearsay {
    pub(crate) accuser: Name,
    pub(crate) incarnation: Incarnation,
    pub(crate) grounds: Grounds,
    /// Whether the tree takes it to the other members.
    pub(crate) is_on_tree: bool,
}

/// The times from which the length of a check follows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    pub(crate) witness: Duration,
    pub(crate) rto: Duration,
    pub(crate) tolerance: Duration,
    pub(crate) is_long: bool,
}

impl Patience {
    /// The shortest pause between the pings of a check, and its length.
    fn times(self, needs_tunnel: bool) -> (Duration, Duration) {
        let Self { witness, rto, tolerance, is_long } = self;
        // The pings in a tunnel are not independent tries: all wait for the connection, and for each lost segment.
        let needed = if needs_tunnel { witness + rto * DIAL_ROUND_TRIPS } else { witness.min(tolerance / 5) };
        let short = needed.min(tolerance / 5);
        let long = short + tolerance / 2;
        (short / PINGS, if is_long { long } else { needed.min(long) })
    }
}

impl Checks {
    /// Begins a check, unless one runs. Returns whether it does.
    pub(crate) fn begin(&mut self, member: MemberId, seq: SequenceNumber, hearsay: Option<Hearsay>) -> bool {
        let Some(check) = self.running.get_mut(&member) else {
            self.running.insert(
                member,
                Check {
                    seq,
                    hearsay,
                    waited: Duration::ZERO,
                    is_tunnelled: false,
                    is_dialled: false,
                    is_refused: false,
                },
            );
            return true;
        };
        if check.hearsay.as_ref().is_none_or(|known| !known.is_on_tree) {
            check.hearsay = hearsay;
        }
        false
    }

    /// Sends the next ping. Returns false instead if the member has been silent for long enough.
    pub(crate) fn go_on(&mut self, cx: &mut Cx<'_>, pings: &mut Pings, member: MemberId, patience: Patience) -> bool {
        let Some(check) = self.running.get_mut(&member) else { return true };
        let address = cx.roster.address(member);
        let needs_tunnel = cx.paths.len_max(cx.now, address) == 0;
        let (pause_min, limit) = patience.times(needs_tunnel);
        let is_unsent = pings.is_waiting(check.seq);
        let pause = pause_min.max(check.waited / 2);

        // The pings wait for a connection, so its refusal is their answer.
        let is_answered = needs_tunnel && check.is_refused && !patience.is_long;
        // The check ends at the ping that is nearest to its limit.
        let is_time_up = check.waited + pause / 2 >= limit;
        if (is_answered || is_time_up) && !is_unsent {
            return false;
        }

        cx.timers.arm(Timer::Ping(check.seq), cx.now + pause);
        if needs_tunnel && !check.is_tunnelled && self.tunnelled < TUNNELLED_MAX {
            check.is_tunnelled = true;
            self.tunnelled += 1;
        }
        if is_unsent {
            return true;
        }

        let ping = Ping::new(PingPurpose::Check(member), address, cx.roster.slot(member).name.as_bytes());
        let may_send = check.is_tunnelled || !needs_tunnel;
        if may_send && pings.start(cx, check.seq, ping.clone()) {
            check.waited += pause;
        } else {
            pings.reserve(cx.now, check.seq, ping);
        }
        true
    }

    /// Once in the check of a verdict, `after` this time, returns the number for a ping on a new connection. All pings
    /// in a tunnel may be waiting behind one lost segment.
    pub(crate) fn take_dial(&mut self, member: MemberId, after: Duration) -> Option<SequenceNumber> {
        let check = self.running.get_mut(&member)?;
        let is_due = check.is_tunnelled && check.hearsay.is_some() && check.waited > after;
        if !is_due || check.is_dialled {
            return None;
        }
        check.is_dialled = true;
        Some(check.seq)
    }

    /// Handles the refusal of a tunnel to this address.
    pub(crate) fn on_refused(&mut self, cx: &Cx<'_>, peer: SocketAddr) {
        for (member, check) in &mut self.running {
            check.is_refused |= cx.roster.address(*member) == peer;
        }
    }

    pub(crate) fn target(&self, seq: SequenceNumber) -> Option<MemberId> {
        self.running.iter().find(|(_, check)| check.seq == seq).map(|(member, _)| *member)
    }

    /// Ends the check of a member, and returns the verdict that it was about.
    pub(crate) fn end(&mut self, cx: &mut Cx<'_>, pings: &mut Pings, member: MemberId) -> Option<Hearsay> {
        let check = self.running.remove(&member)?;
        cx.timers.disarm(Timer::Ping(check.seq));
        pings.end(check.seq);
        self.tunnelled -= usize::from(check.is_tunnelled);
        check.hearsay
    }

    pub(crate) fn hearsay(&self, member: MemberId) -> Option<&Hearsay> {
        self.running.get(&member)?.hearsay.as_ref()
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

    #[test]
    fn a_check_leaves_a_slow_tunnel_the_time_to_open() {
        let millis = Duration::from_millis;
        // The RTO and a witness's timeout; a short check in datagrams, and a short and a long one in a tunnel.
        for (rto, witness, lengths) in
            [(10, 200, [200, 230, 1730]), (200, 400, [400, 1000, 2100]), (500, 1000, [600, 2100, 2100])]
        {
            let length = |(is_long, needs_tunnel)| {
                let patience =
                    Patience { witness: millis(witness), rto: millis(rto), tolerance: millis(3000), is_long };
                patience.times(needs_tunnel).1
            };
            assert_eq!([(false, false), (false, true), (true, true)].map(length), lengths.map(millis), "{rto}");
        }
    }
}
