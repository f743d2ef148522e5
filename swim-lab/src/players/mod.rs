//! The players of scenarios. The one for real agents is in `.ci/chaos`.

mod network;
pub mod nodes;
#[cfg(not(target_family = "wasm"))]
pub mod programs;

use core::fmt;

use crate::rules::Report;
use crate::scenario::{Act, Invalid, Memory, Scenario, require};

/// What a scenario is played with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Player {
    /// Simulated nodes of the core, without a driver. They are fast enough for fuzzing.
    Nodes,
    /// Whole programs on the simulated runtime.
    Programs,
    /// Real processes in network namespaces.
    Agents,
}

/// The result of a simulated run.
#[derive(Clone, Debug)]
pub struct Played {
    /// The verdict.
    pub report: Report,
    /// The figures of a run of bare nodes that has broken no rule.
    pub outcome: Option<nodes::Outcome>,
}

impl Player {
    /// Whether this player can carry out such a step.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most steps are only for bare nodes")]
    pub fn supports(self, act: &Act) -> bool {
        match *act {
            Act::Crash { .. }
            | Act::PowerOff { .. }
            | Act::Shutdown { .. }
            | Act::Leave { .. }
            | Act::Restart { memory: Memory::Snapshot, moved: false, .. }
            | Act::Settle
            | Act::Tenant { .. }
            | Act::Freeze { .. }
            | Act::Deaf { .. }
            | Act::Mute { .. }
            | Act::Partition { .. }
            | Act::Loss { .. }
            | Act::UserEvent { .. }
            | Act::UserEvents { .. } => true,
            Act::Restart { memory: Memory::Nothing | Memory::Snapshot, .. } | Act::Cut { .. } => self != Self::Agents,
            Act::Suspend { .. } => self != Self::Nodes,
            Act::Lease { .. } | Act::SwapRelease { .. } | Act::Rotate { .. } => self == Self::Agents,
            _ => self == Self::Nodes,
        }
    }

    /// Checks that the scenario is valid, and that this player can play all of it.
    ///
    /// # Errors
    ///
    /// The first problem found.
    pub fn check(self, scenario: &Scenario) -> Result<(), Invalid> {
        scenario.check()?;
        for (index, step) in scenario.steps.iter().enumerate() {
            require!(self.supports(&step.what), "{self} cannot play {}", step.title(index));
        }
        require!(self == Self::Programs || scenario.scenes.is_empty(), "{self} cannot play scenes; only programs can");
        require!(scenario.steps.is_empty() || scenario.scenes.is_empty(), "a scenario has steps or scenes, not both");
        if self != Self::Nodes {
            let members = scenario.nodes as usize;
            require!((3..=1000).contains(&members), "a scenario for {self} has 3 to 1000 members");
            require!((1..members).contains(&scenario.seed_count()), "some members must be seeds, but not all");
        }
        Ok(())
    }

    /// Simulates the scenario, and applies all rules.
    ///
    /// # Errors
    ///
    /// If [`Player::check`] refuses the scenario, or if this player is not part of the simulator.
    pub fn play(self, scenario: &Scenario) -> Result<Played, Invalid> {
        self.check(scenario)?;
        match self {
            Self::Nodes => Ok(nodes::play(scenario)),
            #[cfg(not(target_family = "wasm"))]
            Self::Programs => Ok(Played { report: programs::play(scenario), outcome: None }),
            _ => Err(Invalid(format!("this simulator cannot run {self}"))),
        }
    }

    /// The same, but bare nodes play it a second time, to check the rule `same-run`.
    ///
    /// # Errors
    ///
    /// As for [`Player::play`].
    pub fn play_twice(self, scenario: &Scenario) -> Result<Played, Invalid> {
        let first = self.play(scenario)?;
        Ok(first.outcome.map_or(first, |outcome| nodes::compare(outcome, nodes::play(scenario))))
    }
}

impl fmt::Display for Player {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nodes => "bare nodes",
            Self::Programs => "programs",
            Self::Agents => "real agents",
        })
    }
}

impl Scenario {
    /// The scenario without the steps and scenes that `player` does not support.
    #[must_use]
    pub fn for_player(mut self, player: Player) -> Self {
        self.steps.retain(|step| player.supports(&step.what));
        if player != Player::Programs {
            self.scenes.clear();
        }
        self
    }
}
