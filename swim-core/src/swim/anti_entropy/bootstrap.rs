//! Keeps the seed, the member through which others join, from becoming a bottleneck when many members join at once
//! (docs/protocol/repair.md).
//!
//! In each second, the seed sends its full state only to the first few joining members. The others get a *partial
//! state* with only a few members, and learn about the rest in some rounds of reconciliation with random members.

use core::time::Duration;

use crate::cx::Cx;
use crate::ids::MemberId;
use crate::rate::{Backoff, RateLimit};
use crate::swim::anti_entropy::push_pull::PARTIAL_STATE_MEMBERS;
use crate::swim::members::table::Table;
use crate::swim::protocol::{Capabilities, Protocol};
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::PushPull;

#[derive(Debug, Default)]
pub(crate) struct Bootstrap {
    /// Limits how many joining members get our full state.
    full_states: RateLimit<GIVEN_MAX>,
    /// How many more rounds follow our own join.
    rounds_left: u32,
    /// The member through which we joined. Other joining members probably use it as well. So that it does not become a
    /// bottleneck, we reconcile with other members instead.
    seed: Option<MemberId>,
}

/// One reconciliation after our own join.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    /// The member that must not be chosen for this round. It is the seed, unless we know no other member.
    pub(crate) except: Option<MemberId>,
    /// Whether the members' values are reconciled as well as the members.
    pub(crate) with_values: bool,
}

impl Bootstrap {
    /// Whether the node that joins us with this `state` gets a partial state instead of the full one.
    pub(in crate::swim) fn gets_partial_state(
        &mut self,
        now: Instant,
        table: &Table,
        protocol: Protocol,
        state: &PushPull<'_>,
    ) -> bool {
        let has_room = self.full_states.has_room(now);
        let [joiner] = &state.entries[..] else { return false };
        let reconciles = joiner.versions.is_some_and(|versions| protocol.is_native_with(Capabilities::of(versions)));
        let is_partial = !has_room && reconciles && table.active() > 2 * PARTIAL_STATE_MEMBERS;
        if !is_partial {
            self.full_states.count();
        }
        is_partial
    }

    /// Starts the rounds after our own join. `state` is the seed's answer, in which the seed lists itself first.
    pub(in crate::swim) fn start(&mut self, cx: &mut Cx<'_>, state: &PushPull<'_>) {
        self.seed = state.entries.first().and_then(|entry| cx.find(entry.name));
        self.rounds_left = ROUNDS;
        cx.timers.arm(Timer::Bootstrap, cx.now + ROUND_BACKOFF.pause(0));
    }

    /// Returns the round that is due, or `None` after the last one. `others` counts the other live members.
    pub(crate) fn next_round(&mut self, cx: &mut Cx<'_>, others: usize) -> Option<Round> {
        let left = self.rounds_left.checked_sub(1)?;
        self.rounds_left = left;
        if left > 0 {
            cx.timers.arm(Timer::Bootstrap, cx.now + ROUND_BACKOFF.pause(ROUNDS - left));
        }
        let except = if others > 1 { self.seed } else { None };
        // Values are compared in every fourth round, beginning with the second.
        Some(Round { except, with_values: left % 4 == 2 })
    }
}

/// Number of joining members that get the full state in each second. Further ones get a partial state, unless the
/// cluster is small, or they cannot reconcile.
const GIVEN_MAX: u32 = 8;
/// Number of rounds after a join.
const ROUNDS: u32 = 12;
/// The intervals before these rounds.
const ROUND_BACKOFF: Backoff = Backoff::doubling(Duration::from_millis(10), Duration::from_millis(160));
