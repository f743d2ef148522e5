//! Shortens a plan that breaks a rule, as long as it still breaks the same rule. First, steps are removed, then nodes.
//! Then shorter faults and simpler settings are tried.

use super::{Act, Failure, Plan, Setting};
use crate::checks::Violation;
use crate::shrink::drop_steps;

/// The shortest plan found.
#[derive(Clone, Debug, PartialEq)]
pub struct Shrunk {
    /// The plan, which breaks the same rule as the original one.
    pub plan: Plan,
    /// How the shortened plan breaks the rule.
    pub violation: Violation,
    /// Number of runs that the search took.
    pub runs: u32,
}

impl Plan {
    /// Searches for a shorter plan that breaks the same rule as `violation`. To test candidates, runs at most
    /// `runs_max` plans.
    pub fn shrink(&self, violation: &Violation, runs_max: u32) -> Shrunk {
        self.shrink_by(violation, runs_max, |plan| plan.run().err())
    }

    /// Like [`Plan::shrink`], but calls `run` to find out which rule a plan breaks.
    pub fn shrink_by(&self, violation: &Violation, runs_max: u32, run: impl FnMut(&Self) -> Option<Failure>) -> Shrunk {
        let shrunk = Shrunk { plan: self.clone(), violation: violation.clone(), runs: 0 };
        let mut search = Search { best: shrunk, runs_max, run };
        loop {
            let before = search.best.plan.clone();
            drop_steps(before.steps.clone(), |steps| search.try_plan(Self { steps, ..before.clone() }));
            search.drop_nodes();
            search.simplify();
            if search.best.plan == before || search.best.runs >= runs_max {
                return search.best;
            }
        }
    }
}

struct Search<R> {
    best: Shrunk,
    runs_max: u32,
    run: R,
}

impl<R: FnMut(&Plan) -> Option<Failure>> Search<R> {
    /// Whether `plan` breaks the same rule. If it does, it is kept as the best plan so far.
    fn try_plan(&mut self, plan: Plan) -> bool {
        if self.best.runs >= self.runs_max || plan.check().is_err() || plan == self.best.plan {
            return false;
        }
        self.best.runs += 1;
        match (self.run)(&plan) {
            Some(Failure::Rule(violation)) if violation.rule == self.best.violation.rule => {
                (self.best.plan, self.best.violation) = (plan, violation);
                true
            }
            _ => false,
        }
    }

    fn drop_nodes(&mut self) {
        while self.best.plan.nodes > 1 {
            let mut plan = self.best.plan.clone();
            plan.nodes -= 1;
            let nobody = plan.nodes + 1;
            for step in &mut plan.steps {
                if let Act::Partition { group, .. } = &mut step.what {
                    group.retain(|node| *node != nobody);
                }
            }
            if !self.try_plan(plan) {
                return;
            }
        }
    }

    fn simplify(&mut self) {
        let plainer: [fn(&mut Setting); 6] = [
            |setting| setting.mixed = false,
            |setting| setting.latency = None,
            |setting| setting.sealed = false,
            |setting| setting.serf_wire = false,
            |setting| setting.seeds = false,
            |setting| setting.preset = super::Preset::Lan,
        ];
        for plainer in plainer {
            let mut plan = self.best.plan.clone();
            plainer(&mut plan.setting);
            self.try_plan(plan);
        }
        self.try_plan(Plan { seconds: 0, ..self.best.plan.clone() });
        for index in 0..self.best.plan.steps.len() {
            // Try to begin each step earlier, but not before the previous step begins.
            let earliest = index.checked_sub(1).map_or(0, |before| self.best.plan.steps[before].at);
            let mut plan = self.best.plan.clone();
            plan.steps[index].at = earliest + (plan.steps[index].at.saturating_sub(earliest)) / 2;
            self.try_plan(plan);
            let mut plan = self.best.plan.clone();
            plan.steps[index].lasts /= 2;
            self.try_plan(plan);
        }
    }
}
