//! The scorecard: what the users of everyday clusters feel, measured in the simulator through the library's API.
//!
//! `docs/testing.md` has the commands and explains the columns. `table.txt` has the figures.
//!
//! Read `deployments.rs` and `scenes.rs` first: they say what is played. `stage.rs` runs the machines on the network of
//! `topology.rs`. `book.rs` turns what their programs see into the measurements of `row.rs`, and `table.rs` prints and
//! compares those. Only API that 0.1.3 has is used, so that this folder also builds in a checkout of an older release.

mod book;
mod deployments;
mod row;
mod scenes;
mod stage;
mod table;
mod topology;

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, RangedU64ValueParser};
use clap::{Parser, value_parser};

use crate::deployments::{DEPLOYMENTS, Deployment};
use crate::scenes::Scene;
use crate::table::Table;

/// Play everyday clusters through deploys, pauses and outages, and print what their users feel
///
/// Each cell is the worst among the seeds. Times are virtual, in ms, and repeat exactly.
#[derive(Debug, Parser)]
#[command(name = "scorecard")]
struct Args {
    /// Play only these deployments
    #[arg(value_parser = PossibleValuesParser::new(DEPLOYMENTS.iter().map(|it| it.name)))]
    deployments: Vec<String>,
    /// Play only the deployments that take little time
    #[arg(long, conflicts_with = "deployments")]
    quick: bool,
    /// Play these scenes instead of each deployment's own
    #[arg(long, value_delimiter = ',', ignore_case = true)]
    scenes: Vec<Scene>,
    /// The seeds [default: 1,2,3, and with --against 1 to 10]
    #[arg(long, value_delimiter = ',')]
    seeds: Vec<u64>,
    /// List the cells that are clearly worse than in this table with every seed, and exit with 1 if there are any
    #[arg(long, value_name = "TABLE")]
    against: Option<PathBuf>,
    /// Change the number of members
    #[arg(long, value_parser = RangedU64ValueParser::<usize>::new().range(3..=5000))]
    members: Option<usize>,
    /// Change the number of events per second
    #[arg(long, value_parser = value_parser!(u32).range(..=10_000))]
    events: Option<u32>,
    /// Change the number of changed values per second
    #[arg(long, value_parser = value_parser!(u32).range(..=10_000))]
    values: Option<u32>,
    /// Change the number of members that take part in the election
    #[arg(long, value_parser = RangedU64ValueParser::<usize>::new().range(1..=99))]
    voters: Option<usize>,
    /// Do not tell the members their zones
    #[arg(long)]
    no_zones: bool,
    /// Show what the members have counted in each scene
    #[arg(long)]
    counters: bool,
    /// Show each delivery that takes longer than this
    #[arg(long, value_name = "MS")]
    slower: Option<u64>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let out = &mut io::stdout();
    let outcome = match &args.against {
        Some(path) => fs::read_to_string(path)
            .and_then(|text| text.parse().map_err(io::Error::other))
            .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
            .and_then(|old| args.compare(&old, out)),
        None => args.print(out),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("scorecard: {error}");
        ExitCode::from(2)
    })
}

impl Args {
    fn print(&self, out: &mut impl Write) -> io::Result<ExitCode> {
        writeln!(out, "{}", table::heading())?;
        for deployment in self.chosen() {
            writeln!(out, "# {}", deployment.limits())?;
            let mut worst = Table::default();
            for seed in self.seeds_or(&[1, 2, 3]) {
                worst.merge(self.play(deployment, *seed), f64::max);
            }
            write!(out, "{worst}")?;
        }
        Ok(ExitCode::SUCCESS)
    }

    /// One lost packet or one choice of a victim can decide a longest time, so a cell counts as worse only if it is with
    /// every seed. Further seeds cannot change the verdict once no such cell is left, and are not played.
    fn compare(&self, old: &Table, out: &mut impl Write) -> io::Result<ExitCode> {
        let mut verdict = ExitCode::SUCCESS;
        for deployment in self.chosen() {
            let mut best = Table::default();
            let mut played = Vec::new();
            for seed in self.seeds_or(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]) {
                best.merge(self.play(deployment, *seed), f64::min);
                played.push(seed);
                if best.worse_than(old).map_err(io::Error::other)?.is_empty() {
                    break;
                }
            }
            let worse = best.worse_than(old).map_err(io::Error::other)?;
            writeln!(out, "{}: {} cells are clearly worse with the seeds {played:?}", deployment.name, worse.len())?;
            for cell in worse {
                writeln!(out, "  {cell}")?;
                verdict = ExitCode::FAILURE;
            }
        }
        Ok(verdict)
    }

    fn play(&self, deployment: Deployment, seed: u64) -> Table {
        let scenes = if self.scenes.is_empty() { deployment.scenes } else { &self.scenes };
        let rows = stage::play(deployment, scenes, seed, self.slower.map(swim_sim::ms));
        let mut table = Table::default();
        for (scene, row) in scenes.iter().zip(rows) {
            let label = format!("{}/{scene:?}", deployment.name);
            if self.counters {
                eprintln!("# {label}, seed {seed}: {:?}", row.counters);
            }
            table.push(label, row);
        }
        table
    }

    fn chosen(&self) -> impl Iterator<Item = Deployment> {
        let is_chosen = |it: &&Deployment| match &self.deployments[..] {
            [] => it.is_quick || !self.quick,
            names => names.iter().any(|name| name == it.name),
        };
        DEPLOYMENTS.iter().filter(is_chosen).map(|it| self.change(*it))
    }

    fn change(&self, deployment: Deployment) -> Deployment {
        let members = self.members.unwrap_or(deployment.members);
        Deployment {
            members,
            events: self.events.unwrap_or(deployment.events),
            values: self.values.unwrap_or(deployment.values),
            voters: self.voters.unwrap_or(deployment.voters).min(members),
            tells_zones: !self.no_zones,
            ..deployment
        }
    }

    fn seeds_or<'a>(&'a self, default: &'a [u64]) -> &'a [u64] {
        if self.seeds.is_empty() { default } else { &self.seeds }
    }
}
