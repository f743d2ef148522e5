//! Whether a node makes an attempt at a tick of the healing timer, and which address it tries.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::rng::Rng;
use crate::serf::partition::reconnect::RECENT;

/// The addresses that may be tried now.
#[derive(Debug)]
pub(super) struct Candidates {
    pub(super) seeds: Vec<SocketAddr>,
    /// Those of remembered members that are not seeds, in the order in which they were remembered.
    pub(super) remembered: Vec<SocketAddr>,
}

impl Candidates {
    /// Chooses one address at random, and removes it.
    pub(super) fn pick_peer(&mut self, rng: &mut Rng) -> Option<SocketAddr> {
        // Choose between the two lists with equal probability. Otherwise, with a hundred remembered members and a
        // single seed, the seed would rarely be tried, even if it is the only address that can be reached.
        let from_seeds = self.remembered.is_empty() || (!self.seeds.is_empty() && rng.below(2) == 0);
        let list = if from_seeds { &mut self.seeds } else { &mut self.remembered };
        if list.is_empty() {
            return None;
        }

        // Of many former members, the last to be forgotten are the most likely to be only cut off.
        let prefers_recent = !from_seeds && list.len() > RECENT * 2 && rng.below(2) == 0;
        let skipped = if prefers_recent { list.len() - RECENT } else { 0 };
        Some(list.swap_remove(skipped + rng.below(list.len() - skipped)))
    }
}

/// What decides whether a node makes an attempt at a tick.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TickFacts {
    /// The numbers of [`Candidates`].
    pub(super) seeds: usize,
    pub(super) remembered: usize,
    pub(super) is_alone: bool,
    /// Whether this is a quick tick, or the cluster is still forming.
    pub(super) is_forming: bool,
    /// Whether each seed among the candidates has answered the last attempt to reach it.
    pub(super) have_seeds_answered: bool,
    /// Number of regular ticks since the interval was set back to the shortest.
    pub(super) regular_ticks: u32,
}

/// How likely a node is to make an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chance {
    Never,
    Always,
    /// The probability is this weight divided by the number of live members.
    Weight(usize),
    /// The same, after a first chance with the weight [`REPEATERS`].
    RepeatOrWeight(usize),
}

impl TickFacts {
    pub(super) const fn chance(self) -> Chance {
        let candidates = self.seeds + self.remembered;
        if candidates == 0 {
            return Chance::Never;
        }
        if self.is_alone {
            return Chance::Always;
        }

        // Each member tries with probability `weight / alive`. With weight 1, nobody tries in about 37 % of the ticks.
        // So add to it if a seed is missing, during the first ticks of the backoff.
        let misses_seed = self.seeds > 0;
        let bonus = if misses_seed && self.regular_ticks <= SEED_BONUS_TICKS { SEED_BONUS } else { 0 };
        let weight = candidates + bonus;

        if !misses_seed || !self.is_forming {
            Chance::Weight(weight)
        } else if self.have_seeds_answered {
            // Behind NAT, a seed answers and yet stays unknown. It must not get a dial from each member at each tick.
            Chance::RepeatOrWeight(weight)
        } else {
            // While the cluster forms, we may be the only member that knows this seed.
            Chance::Always
        }
    }
}

impl Chance {
    /// Draws whether to make an attempt. `alive` is the number of live members, including this one.
    pub(super) fn should_try(self, alive: usize, rng: &mut Rng) -> bool {
        match self {
            Self::Never => false,
            Self::Always => true,
            Self::Weight(weight) => rng.below(alive) < weight,
            Self::RepeatOrWeight(weight) => rng.below(alive) < REPEATERS || rng.below(alive) < weight,
        }
    }
}

/// At each tick, about so many members of a forming cluster dial a seed again that has answered, but is no member's
/// address.
const REPEATERS: usize = 8;
/// What a missing seed adds to the weight, and up to which regular tick.
const SEED_BONUS: usize = 2;
const SEED_BONUS_TICKS: u32 = 3;

#[cfg(test)]
mod tests {
    use super::Chance::{Always, Never, RepeatOrWeight, Weight};
    use super::*;

    #[test]
    fn how_likely_an_attempt_is() {
        let none = TickFacts::default();
        let seed = TickFacts { seeds: 1, ..none };
        let forming = TickFacts { is_forming: true, ..seed };
        #[rustfmt::skip]
        let table = [
            (TickFacts { is_alone: true, is_forming: true, ..none },              Never),
            (TickFacts { is_alone: true, remembered: 1, ..none },                 Always),
            (TickFacts { remembered: 4, ..none },                                 Weight(4)),
            (TickFacts { remembered: 4, is_forming: true, ..none },               Weight(4)),
            (TickFacts { remembered: 4, ..seed },                                 Weight(7)),
            (TickFacts { regular_ticks: 3, ..seed },                              Weight(3)),
            (TickFacts { regular_ticks: 4, ..seed },                              Weight(1)),
            (TickFacts { have_seeds_answered: true, ..seed },                     Weight(3)),
            (forming,                                                             Always),
            (TickFacts { have_seeds_answered: true, ..forming },                  RepeatOrWeight(3)),
            (TickFacts { have_seeds_answered: true, is_alone: true, ..forming },  Always),
        ];
        for (facts, chance) in table {
            assert_eq!(facts.chance(), chance, "{facts:?}");
        }
    }
}
