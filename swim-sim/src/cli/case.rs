//! What `swim-sim swarm` runs for one seed: a plan of faults, an operator's script, or a whole world.

use std::collections::BTreeMap;

use swim_sim::checks::Violation;
use swim_sim::operations::{Broken, Script, World};
use swim_sim::plan::{Failure, NetworkPlan, Outcome, Plan, PlanError};

pub(super) enum Case {
    Plain(Plan),
    Network(NetworkPlan),
    Script(Script),
    World(World),
}

/// The result of a run. Plans have an outcome or a violation; scripts and worlds have the rest.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) outcome: Option<Outcome>,
    pub(super) violation: Option<Violation>,
    pub(super) broken: Vec<Broken>,
    /// The time bounds that were missed within what is allowed. `None` if the case may not miss any.
    pub(super) late: Option<Vec<Broken>>,
    pub(super) applied: BTreeMap<&'static str, u64>,
}

impl Case {
    /// A plan can be run `twice`, to check that both runs are the same.
    pub(super) fn run(&self, twice: bool) -> Result<Findings, PlanError> {
        let none = Findings::default();
        let result = match self {
            Self::Plain(plan) if twice => plan.run_twice(),
            Self::Plain(plan) => plan.run(),
            Self::Network(plan) if twice => plan.run_twice(),
            Self::Network(plan) => plan.run(),
            Self::Script(script) => return Ok(Findings { broken: Vec::from_iter(script.run().err()), ..none }),
            Self::World(world) => {
                let report = world.run();
                let late = world.may_be_late().then_some(report.late);
                return Ok(Findings { broken: report.broken, late, applied: report.applied, ..none });
            }
        };
        match result {
            Ok(outcome) => Ok(Findings { outcome: Some(outcome), ..none }),
            Err(Failure::Rule(violation)) => Ok(Findings { violation: Some(violation), ..none }),
            Err(Failure::Plan(error)) => Err(error),
        }
    }

    pub(super) fn show(&self) {
        match self {
            Self::Plain(plan) => say!("{}", plan.to_json()),
            Self::Network(plan) => say!("{}", plan.to_json()),
            Self::Script(script) => say!("{script:?}"),
            Self::World(world) => say!("{world:?}\n{}", world.to_json()),
        }
    }

    /// Prints what was found, and the shortened case. A plan is shortened in at most `runs_max` runs.
    pub(super) fn tell(self, findings: &Findings, runs_max: u32) {
        findings.violation.iter().for_each(|violation| say!("{violation}"));
        match (self, &findings.violation, findings.broken.first().cloned()) {
            (Self::Plain(plan), Some(violation), _) => {
                let shrunk = plan.shrink(violation, runs_max);
                let (left, steps) = (shrunk.plan.steps.len(), plan.steps.len());
                say!("shrinking took {} runs and left {left} of {steps} steps:\n", shrunk.runs);
                say!("{}", shrunk.plan.to_test(&shrunk.violation));
            }
            (Self::Network(plan), Some(violation), _) => {
                let (plan, violation) = plan.shrink(violation, runs_max);
                say!("\n{}", plan.to_test(&violation));
            }
            (Self::Script(script), _, Some(broken)) => {
                let (script, broken) = if runs_max > 0 { script.shrink(broken) } else { (script, broken) };
                say!("{broken}\n{script:?}");
            }
            (Self::World(world), _, Some(first)) => {
                findings.broken.iter().for_each(|broken| say!("{broken}"));
                let world = if runs_max > 0 { world.shrink(first.rule) } else { world };
                say!("{world:?}\n\nfor `swim-sim swarm --worlds --plan FILE`:\n{}", world.to_json());
            }
            _ => {}
        }
    }
}
