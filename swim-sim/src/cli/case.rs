//! What `swim-sim swarm` runs for one seed: an ordinary plan, or one with faults of the network.

use swim_sim::checks::Violation;
use swim_sim::plan::{Failure, NetworkPlan, Outcome, Plan};

pub(super) enum Case {
    Plain(Plan),
    Network(NetworkPlan),
}

impl Case {
    pub(super) fn seed(&self) -> u64 {
        match self {
            Self::Plain(plan) => plan.seed,
            Self::Network(plan) => plan.plan().seed,
        }
    }

    pub(super) fn run(&self) -> Result<Outcome, Failure> {
        match self {
            Self::Plain(plan) => plan.run(),
            Self::Network(plan) => plan.run(),
        }
    }

    pub(super) fn run_twice(&self) -> Result<Outcome, Failure> {
        match self {
            Self::Plain(plan) => plan.run_twice(),
            Self::Network(plan) => plan.run_twice(),
        }
    }

    pub(super) fn to_json(&self) -> String {
        match self {
            Self::Plain(plan) => plan.to_json(),
            Self::Network(plan) => plan.to_json(),
        }
    }

    /// Prints a violation, shortens the plan in at most `runs_max` runs, and prints the result as a test.
    pub(super) fn tell(&self, violation: &Violation, runs_max: u32) {
        say!("{violation}");
        match self {
            Self::Plain(plan) => {
                let shrunk = plan.shrink(violation, runs_max);
                let (left, steps) = (shrunk.plan.steps.len(), plan.steps.len());
                say!("shrinking took {} runs and left {left} of {steps} steps:\n", shrunk.runs);
                say!("{}", shrunk.plan.to_test(&shrunk.violation));
            }
            Self::Network(plan) => {
                let (plan, violation) = plan.shrink(violation, runs_max);
                say!("\n{}", plan.to_test(&violation));
            }
        }
    }
}
