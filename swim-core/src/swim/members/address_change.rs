//! Members that come back at another address under their old name, as containers do after a crash
//! (docs/protocol/failures.md 7).
//!
//! When a name is announced from a new address, it is not clear at first whether the member has moved or whether two
//! nodes have the same name. To find out, we ping one of the two addresses:
//!
//! - If the name belongs to another member, we ping that member at its old address, and keep the announcement until the
//!   member answers or is declared dead.
//! - If the name is our own, we ping the other address, which is called a *name check*. If a node with our name answers
//!   there, that node is the *name holder*. If not, the address was our own before a restart.
//!
//! A running process can also *move*, when its host gets another address. Its generation shows that it is the same
//! process, so nobody is pinged. The move is remembered, because older announcements without a generation would look
//! like those of a second node.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::{Generation, Incarnation, MemberId, SequenceNumber};
use crate::swim::detector::Sequence;
use crate::swim::detector::ping::{Ping, PingPurpose, Pings};
use crate::swim::members::table::Table;
use crate::time::Instant;
use crate::timers::Timer;
use crate::versions::Versions;
use crate::wire::message::{Alive, Bytes};

/// What we have to remember until we know which node owns a name.
#[derive(Debug, Default)]
pub(crate) struct AddressChanges {
    /// Announcements that give known members new addresses, at most one for each member.
    pending: Vec<PendingAddress>,
    name_holder: Option<NameHolder>,
    /// Our address before a restart, and when we learned that no other node uses our name there.
    former: Option<(SocketAddr, Instant)>,
    /// The result of the last name check, until [`poll_found`](Self::poll_found) returns it.
    found: Option<NameCheckResult>,
    /// The latest moves, including our own, oldest first.
    moves: VecDeque<Move>,
}

/// A running process has left the address `from`, and has announced its new one with this `incarnation`.
#[derive(Debug)]
struct Move {
    member: MemberId,
    from: SocketAddr,
    incarnation: Incarnation,
}

/// An announcement that gives a known member a new address.
#[derive(Debug)]
pub(in crate::swim) struct PendingAddress {
    pub(in crate::swim) member: MemberId,
    pub(in crate::swim) generation: Generation,
    since: Instant,
    incarnation: Incarnation,
    ip: IpAddr,
    port: u16,
    meta: Vec<u8>,
    versions: Option<Versions>,
}

/// Another address that, according to other members, belongs to a node with our name.
#[derive(Clone, Copy, Debug)]
struct NameHolder {
    address: SocketAddr,
    incarnation: Incarnation,
    /// The sequence number of our pings to this address. All of them have the same number, so that an answer counts
    /// even if it takes longer than the interval between two pings.
    seq: SequenceNumber,
    /// When the name check ends. If nobody has answered by then, we assume that no node at this address has our name.
    until: Instant,
    /// Whether [`AddressChanges::take_dial`] has returned the address.
    is_dialled: bool,
}

/// The result of a name check: whether a node with our name `lives` at this address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NameCheckResult {
    pub(crate) address: SocketAddr,
    pub(crate) lives: bool,
}

/// The parts of `Swim` that a name check borrows for one call.
#[derive(Debug)]
pub(in crate::swim) struct NameCheckEnv<'a> {
    pub(crate) local: MemberId,
    pub(crate) pings: &'a mut Pings,
    pub(crate) sequence: &'a mut Sequence,
    /// The stall tolerance.
    pub(crate) tolerance: Duration,
}

impl AddressChanges {
    /// Keeps an announcement that gives a known member a new address. The caller probes the member at its old address.
    pub(in crate::swim) fn hold(
        &mut self,
        now: Instant,
        member: MemberId,
        ip: IpAddr,
        alive: &Alive<'_>,
        generation: Generation,
    ) {
        self.pending.retain(|pending| pending.member != member && now - pending.since < PENDING_KEPT);
        if self.pending.len() < PENDING_MAX {
            self.pending.push(PendingAddress {
                member,
                generation,
                since: now,
                incarnation: alive.incarnation,
                ip,
                port: alive.port,
                meta: alive.meta.as_deref().unwrap_or_default().into(),
                versions: alive.versions,
            });
        }
    }

    /// Handles an answer from a member at its known address. If its name has also been announced from another address,
    /// two nodes may have the same name, and this returns the other address and process.
    pub(in crate::swim) fn on_answer(
        &mut self,
        now: Instant,
        member: MemberId,
        settling_time: impl Fn() -> Duration,
    ) -> Option<(SocketAddr, Generation)> {
        // Ignore an answer that comes soon after the announcement. It may have been on its way when the member stopped,
        // so it does not prove that the member is still at its old address.
        let is_refuted = |pending: &PendingAddress| pending.member == member && now - pending.since > settling_time();
        let index = self.pending.iter().position(is_refuted)?;
        let PendingAddress { ip, port, generation, .. } = self.pending.swap_remove(index);
        Some((SocketAddr::new(ip.to_canonical(), port), generation))
    }

    /// Takes the announcement of a member that has been declared dead at its old address.
    pub(in crate::swim) fn take_free(&mut self, table: &Table) -> Option<PendingAddress> {
        Some(self.pending.swap_remove(self.find_free(table)?))
    }

    /// Drops all that is stored about a member that is being forgotten.
    pub(in crate::swim) fn forget(&mut self, member: MemberId) {
        self.pending.retain(|pending| pending.member != member);
        self.moves.retain(|moved| moved.member != member);
    }

    /// Records that a running process has left the address `from`, and announces its new one with this `incarnation`.
    pub(in crate::swim) fn on_move(&mut self, member: MemberId, from: SocketAddr, incarnation: Incarnation) {
        // The same announcement may have come earlier without its generation.
        self.pending.retain(|pending| pending.member != member);
        if self.moves.len() == MOVES_MAX {
            self.moves.pop_front();
        }
        self.moves.push_back(Move { member, from, incarnation });
    }

    /// Whether an announcement of a member, at this `address` and `incarnation`, was made before the member moved away.
    pub(in crate::swim) fn is_before_move(
        &self,
        member: MemberId,
        address: SocketAddr,
        incarnation: Incarnation,
    ) -> bool {
        self.moves
            .iter()
            .any(|moved| moved.member == member && moved.from == address && incarnation < moved.incarnation)
    }

    /// Starts a name check, which pings this address for the stall tolerance at most. Later,
    /// [`poll_found`](Self::poll_found) returns the result.
    pub(in crate::swim) fn seek(
        &mut self,
        cx: &mut Cx<'_>,
        env: &mut NameCheckEnv<'_>,
        address: SocketAddr,
        incarnation: Incarnation,
    ) {
        if let Some(holder) = &mut self.name_holder {
            if holder.address == address {
                holder.incarnation = holder.incarnation.max(incarnation);
            }
            return; // Only one name check runs at a time. Other members will repeat their claims.
        }

        let seq = env.sequence.next();
        let until = cx.now + env.tolerance;
        let holder = NameHolder { address, incarnation, seq, until, is_dialled: false };
        self.name_holder = Some(holder);
        holder.ping(cx, env);
    }

    /// Whether the pings of the running name check have this number.
    pub(in crate::swim) fn is_seeking(&self, seq: SequenceNumber) -> bool {
        self.name_holder.is_some_and(|holder| holder.seq == seq)
    }

    /// Ends the name check with this `seq`, because its ping has come back to us. Returns the address that leads to us.
    pub(in crate::swim) fn on_own_ping(&mut self, pings: &mut Pings, seq: SequenceNumber) -> Option<SocketAddr> {
        let NameHolder { address, .. } = self.name_holder.take_if(|holder| holder.seq == seq)?;
        pings.end(seq);
        self.found = Some(NameCheckResult { address, lives: false });
        Some(address)
    }

    /// Once in each name check, returns the address to ping over a stream, in case datagrams do not pass.
    pub(in crate::swim) fn take_dial(&mut self) -> Option<SocketAddr> {
        let holder = self.name_holder.as_mut()?;
        if holder.is_dialled {
            return None;
        }
        holder.is_dialled = true;
        Some(holder.address)
    }

    /// Called when the name holder has `answered`, and when the interval after a ping to it is over. If the address
    /// turns out to be our former one, returns the incarnation with which the other members still list us there.
    pub(in crate::swim) fn on_ping_over(
        &mut self,
        cx: &mut Cx<'_>,
        env: &mut NameCheckEnv<'_>,
        answered: bool,
    ) -> Option<Incarnation> {
        let holder = self.name_holder?;
        if !answered && cx.now < holder.until {
            holder.ping(cx, env);
            return None;
        }

        env.pings.end(holder.seq);
        self.name_holder = None;
        self.found = Some(NameCheckResult { address: holder.address, lives: answered });
        if answered {
            return None;
        }
        self.former = Some((holder.address, cx.now));
        Some(holder.incarnation)
    }

    pub(crate) fn poll_found(&mut self) -> Option<NameCheckResult> {
        self.found.take()
    }

    /// Whether [`poll_found`](Self::poll_found) or [`take_free`](Self::take_free) has something to return.
    pub(in crate::swim) fn has_results(&self, table: &Table) -> bool {
        self.found.is_some() || self.find_free(table).is_some()
    }

    /// Whether a recent name check has shown that no node at this address has our name. A result that is older than the
    /// stall `tolerance` does not count, because a node with our name may have been cut off and be back by now.
    pub(in crate::swim) fn is_former(&self, now: Instant, address: SocketAddr, tolerance: Duration) -> bool {
        self.former.is_some_and(|(former, since)| former == address && now - since < tolerance)
    }

    fn find_free(&self, table: &Table) -> Option<usize> {
        self.pending.iter().position(|pending| !table.is_active(pending.member))
    }
}

impl PendingAddress {
    /// The announcement as it was received, given the member's name.
    pub(in crate::swim) fn alive<'a>(&'a self, node: &'a [u8]) -> Alive<'a> {
        let Self { incarnation, ip, port, versions, .. } = *self;
        Alive { incarnation, node, ip: Some(ip), port, meta: Some(Bytes::from(&*self.meta)), versions }
    }
}

impl NameHolder {
    fn ping(self, cx: &mut Cx<'_>, env: &mut NameCheckEnv<'_>) {
        // If our socket is blocked, the previous ping may still be waiting to be sent. Do not queue another one.
        if !env.pings.is_waiting(self.seq) {
            let ping = Ping::new(PingPurpose::NameCheck, self.address, cx.roster.slot(env.local).name.as_bytes());
            env.pings.start(cx, self.seq, ping);
        }
        cx.timers.arm(Timer::Ping(self.seq), cx.now + PING_INTERVAL_MAX.min(env.tolerance / 4));
    }
}

/// Maximum number of announcements that are kept. Further ones are dropped.
const PENDING_MAX: usize = 64;
/// Outdated announcements are rare a few seconds after a move, so the oldest moves can be forgotten.
const MOVES_MAX: usize = 256;
/// How long the announcement of a new address is kept if the member neither answers at its old address nor is declared
/// dead.
const PENDING_KEPT: Duration = Duration::from_mins(1);
/// Maximum time between two pings to an address at which there may be another node with our name.
const PING_INTERVAL_MAX: Duration = Duration::from_millis(250);
