//! Plays what operators do to a cluster, and checks the promises in `docs/guarantees.md`.
//!
//! Unlike [`plan`](crate::plan), this runs whole programs on the [`Simulated`](crate::Simulated) runtime, and its
//! checkers see only what programs see. `script.rs` makes a list of steps from a seed, and `operator.rs` carries them
//! out. `observer.rs` is the program, which checks each event as it comes. `checks.rs` has the rules with a bound,
//! `delivery.rs` those for user events, and `alarms.rs` those against false alarms. `world.rs` draws the surroundings
//! of a script, which `surroundings.rs` builds. `load.rs` keeps a load going through a fault, `spells.rs` lets faults
//! overlap, `absence.rs` lets a member miss events, `transfer.rs` sends much data over a narrow link, and `everyday.rs`
//! has the short bounds of fast links. `requests.rs` sends queries to named members, `ledger.rs` tells a late world
//! from a broken one, and `saved.rs` writes and reads worlds.
//!
//! ```
//! swim_sim::operations::Script::generate(1).run().expect("all rules hold");
//! ```

mod absence;
mod alarms;
mod checks;
mod clocks;
mod delivery;
mod everyday;
mod ledger;
mod load;
mod long_queue;
mod observer;
mod operator;
mod reader;
mod requests;
mod retirement;
mod saved;
mod script;
mod spells;
mod surroundings;
mod transfer;
mod world;

pub use self::delivery::Traffic;
pub use self::ledger::Report;
use self::ledger::{forbid, forbid_if};
pub use self::script::{Back, Fault, Script, Step, Stop};
pub use self::world::World;
use crate::shrink::drop_steps;

/// The names of the rules. `docs/reference/rules.md` describes each.
pub const RULES: [&str; 24] = [
    "one-cluster",
    "clusters-apart",
    "true-list",
    "quick-crash",
    "quiet-restart",
    "restart-seen",
    "dead-stay-dead",
    "same-departure",
    "quick-return",
    "isolated-first",
    "events-give-list",
    "newest-value",
    "event-once",
    "event-order",
    "event-or-missed",
    "event-retained",
    "no-old-events",
    "repair-ends",
    "query-answered",
    "one-leader",
    "token-grows",
    "quick-handover",
    "last-event",
    "no-strays",
];

/// A promise that was not kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule}: {seen}")]
pub struct Broken {
    /// One of [`World::rules`], or `panic`.
    pub rule: &'static str,
    /// What a program has seen.
    pub seen: String,
}

type Checked = Result<(), Broken>;

impl Script {
    /// Starts the cluster and carries out the steps.
    ///
    /// # Errors
    ///
    /// The first rule that is broken.
    pub fn run(&self) -> Result<(), Broken> {
        World::around(self).play()
    }

    /// Drops each step without which the same rule is still broken.
    pub fn shrink(mut self, mut broken: Broken) -> (Self, Broken) {
        drop_steps(self.steps.clone(), |steps| {
            let shorter = Self { steps, ..self.clone() };
            let again = shorter.run().err().filter(|again| again.rule == broken.rule);
            again.map(|again| (self, broken) = (shorter, again)).is_some()
        });
        (self, broken)
    }
}
