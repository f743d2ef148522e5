//! Two ways through a [`Model`]: all short paths, and random long ones. Both panic with the path to a broken invariant.

use alloc::vec::Vec;

use super::Scenario;
use super::member::Input;
use super::model::{Broken, Map, Model, State, Step, fingerprint};
use crate::rng::{Rng, Stream};

/// Tries all paths with up to `depth` steps, the shortest first. A step does not count if it is a consequence of the
/// one before it, so an undisturbed election of three members counts as one step.
pub(super) fn exhaustively(scenario: &Scenario, depth: u8) {
    let mut search = Search { model: Model::new(scenario), seen: Map::default(), path: Vec::new(), has_led: false };
    let start = search.model.start();
    for depth in 1..=depth {
        search.seen.clear();
        if let Err(broken) = search.explore(start, depth) {
            report(scenario, &search.model, &search.path, broken);
        }
    }
    assert!(search.has_led, "nobody ever leads in {scenario:?}");
}

struct Search<'a> {
    model: Model<'a>,
    /// For the fingerprint of each state, the most steps that have been tried from it.
    seen: Map<u64, u8>,
    path: Vec<Step>,
    has_led: bool,
}

impl Search<'_> {
    fn explore(&mut self, state: State, depth: u8) -> Result<(), Broken> {
        self.model.steps(&state).into_iter().try_for_each(|step| self.follow(state, step, depth - 1, CHAIN_MAX))
    }

    /// Takes a step, and then up to `chain` of its consequences and `depth` other steps.
    fn follow(&mut self, state: State, step: Step, depth: u8, chain: u8) -> Result<(), Broken> {
        self.path.push(step);
        let (next, consequences) = self.model.take(state, step)?;
        self.has_led |= Model::has_led(&next);
        if chain > 0 {
            consequences.into_iter().try_for_each(|step| self.follow(next, step, depth, chain - 1))?;
        }
        if depth > 0 && next != state {
            let tried = self.seen.entry(fingerprint(&next)).or_default();
            if *tried < depth {
                *tried = depth;
                self.explore(next, depth)?;
            }
        }
        self.path.pop();
        Ok(())
    }
}

/// Takes so many random walks. They reach much deeper than the exhaustive search, and find most faults sooner.
pub(super) fn at_random(scenario: &Scenario, walks: usize) {
    let mut rng = Rng::new([0; 32], Stream::Elections);
    let mut model = Model::new(scenario);
    for count in 1..=walks {
        let mut path = Vec::new();
        if let Err(broken) = walk(&mut model, &mut rng, &mut path) {
            report(scenario, &model, &path, broken);
        }
        // Walks share few states, so keeping them would only cost memory.
        if count % 1000 == 0 {
            model = Model::new(scenario);
        }
    }
}

fn walk(model: &mut Model<'_>, rng: &mut Rng, path: &mut Vec<Step>) -> Result<(), Broken> {
    let (mut state, mut consequences) = (model.start(), Vec::new());
    for _ in 0..WALK_LEN {
        // Most steps are consequences, or nobody would ever be elected.
        let mut steps = if !consequences.is_empty() && rng.below(4) > 0 { consequences } else { model.steps(&state) };
        // The old letters must not crowd out all other steps.
        let is_letter = |step: &Step| matches!(step, Step::At(_, Input::Receive(_)));
        let wants_letter = rng.below(2) == 0;
        if steps.iter().any(|step| is_letter(step) == wants_letter) {
            steps.retain(|step| is_letter(step) == wants_letter);
        }

        let step = steps[rng.below(steps.len())];
        path.push(step);
        (state, consequences) = model.take(state, step)?;
    }
    Ok(())
}

fn report(scenario: &Scenario, model: &Model<'_>, path: &[Step], broken: Broken) -> ! {
    let lines = Vec::from_iter(path.iter().map(|step| model.describe(*step)));
    panic!("{broken} in {scenario:?}:\n{}", lines.join("\n"));
}

/// Limits the consequences that follow each other. With a faulty rule, two members may outbid each other without end.
const CHAIN_MAX: u8 = 8;
const WALK_LEN: usize = 60;
