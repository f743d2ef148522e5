//! Measures how long an event takes to reach the members, for the five inputs of the simulator on Serf's site.

use core::ops::RangeInclusive;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use swim_sim::experiments::baselines::Mode;
use swim_sim::experiments::dissemination::{Scene, play};
use swim_sim::experiments::formulas::Push;
use swim_sim::{Latency, ms};

use crate::Micros;
use crate::cluster::{Cluster, Setup};
use crate::progress::{Goal, Progress};

#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Inputs {
    /// In milliseconds.
    interval: i64,
    fanout: i64,
    members: i64,
    /// These two are percentages.
    loss: i64,
    failed: i64,
}

#[derive(Debug)]
pub(crate) struct Study {
    scene: Scene,
    /// How many clusters have been measured. They take turns: first the native protocol, then gossip.
    measured: u64,
    gossip: Arrivals,
    native: Arrivals,
}

/// For each event, how long it took to each member that it has reached.
type Arrivals = Vec<Vec<Micros>>;

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    measured: u64,
    clusters: u64,
    formula: Curve,
    gossip: Curve,
    native: Curve,
}

#[derive(Debug, Serialize)]
struct Curve {
    /// Times, and the share of the live members that have the event by then.
    points: Vec<(Micros, f64)>,
    /// When that share reaches 99 %.
    most: Option<Micros>,
    events: usize,
    /// How many of the events have reached all live members.
    complete: usize,
}

impl Study {
    pub(crate) fn new(inputs: Inputs) -> Result<Self, String> {
        let scene = Scene {
            interval: ms(within("the gossip interval", inputs.interval, 20..=2000)?),
            fanout: within("the fanout", inputs.fanout, 1..=20)? as usize,
            nodes: within("the number of members", inputs.members, 2..=300)? as usize,
            loss: within("the packet loss", inputs.loss, 0..=90)? as f64 / 100.0,
            failed: within("the share of failed members", inputs.failed, 0..=90)? as f64 / 100.0,
            delay: DELAY,
            seed: 0,
            updates: EVENTS_EACH,
        };
        if scene.live() == 0 {
            return Err(format!("if {} % of {} members have failed, none is left", inputs.failed, inputs.members));
        }
        Ok(Self { scene, measured: 0, gossip: Vec::new(), native: Vec::new() })
    }

    /// Measures the next cluster, if one is left.
    pub(crate) fn measure(&mut self) {
        if self.measured == CLUSTERS {
            return;
        }
        let scene = Scene { seed: self.measured, ..self.scene };
        if self.measured.is_multiple_of(2) {
            self.native.extend(by_native_protocol(&scene));
        } else {
            self.gossip.extend(by_gossip(&scene));
        }
        self.measured += 1;
    }

    pub(crate) fn report(&self) -> Report {
        Report {
            measured: self.measured,
            clusters: CLUSTERS,
            formula: by_formula(&self.scene),
            gossip: Curve::of(&self.gossip, self.scene.live()),
            native: Curve::of(&self.native, self.scene.live()),
        }
    }
}

impl Curve {
    fn of(arrivals: &Arrivals, live: usize) -> Self {
        let mut times = arrivals.concat();
        times.sort_unstable();
        let possible = live * arrivals.len();
        let share_at = |time| times.partition_point(|at| *at <= time) as f64 / possible as f64;
        let points = if arrivals.is_empty() { Vec::new() } else { axis().map(|at| (at, share_at(at))).collect() };
        Self {
            points,
            most: times.get((possible * 99).div_ceil(100).saturating_sub(1)).copied(),
            events: arrivals.len(),
            complete: arrivals.iter().filter(|event| event.len() == live).count(),
        }
    }
}

fn by_formula(scene: &Scene) -> Curve {
    let push =
        Push { nodes: scene.nodes, fanout: scene.fanout as f64, loss: scene.loss, failed: scene.failed, delay: 0.0 };
    let interval = scene.interval.as_micros() as f64;
    let points = axis().map(|at| (at, push.serf_page(at as f64 / interval))).collect();
    Curve { points, most: Some((push.serf_page_time(0.99) * interval) as Micros), events: 0, complete: 0 }
}

/// What `swim-sim convergence` measures: gossip alone, without probes or full syncs.
fn by_gossip(scene: &Scene) -> Arrivals {
    let in_micros = |times: &[f64]| times.iter().map(|seconds| (seconds * 1e6) as Micros).collect();
    play(scene).iter().map(|spread| in_micros(&spread.times)).collect()
}

fn by_native_protocol(scene: &Scene) -> Arrivals {
    let latency = Latency::Constant(scene.delay);
    let setup = Setup { mode: Mode::Ours, members: scene.nodes, seed: scene.seed, latency, service: Duration::ZERO };
    let mut cluster = Cluster::form(setup);
    let live = Vec::from_iter(0..scene.live());
    cluster.set_loss(scene.loss);
    (live.len()..scene.nodes).for_each(|member| cluster.unplug(member));

    // The members soon know of the failed ones, so only the first event meets them undetected, as gossip does.
    let events = if live.len() < scene.nodes { 1 } else { scene.updates };
    let mut now = 0;
    let mut arrivals = Vec::new();
    for number in 0..events {
        cluster.send_event((scene.seed as usize + number * 7) % live.len(), number);
        let mut progress = Progress::begin(Goal::Event(number), now, &cluster, &live);
        let deadline = now + AXIS_END;
        while progress.took().is_none() && now < deadline {
            now += STEP;
            progress.follow(&cluster.run_to(now).0, &[]);
        }
        arrivals.push(progress.reached().into_iter().map(|(_, took)| took).collect());
    }
    arrivals
}

/// Times from 0.1 ms to [`AXIS_END`], which are evenly spaced on a logarithmic axis.
fn axis() -> impl Iterator<Item = Micros> {
    (0..=240).map(|step| (100.0 * 10_f64.powf(f64::from(step) / 40.0)).round() as Micros)
}

fn within(what: &str, value: i64, range: RangeInclusive<u64>) -> Result<u64, String> {
    let valid = u64::try_from(value).ok().filter(|value| range.contains(value));
    valid.ok_or_else(|| format!("{what} must be from {} to {}", range.start(), range.end()))
}

/// The one-way latency. The page states it.
const DELAY: Duration = Duration::from_millis(1);
const CLUSTERS: u64 = 8;
const EVENTS_EACH: usize = 5;
/// An event of the native protocol is followed until then, in steps of [`STEP`].
const AXIS_END: Micros = 100_000_000;
const STEP: Micros = 500_000;
