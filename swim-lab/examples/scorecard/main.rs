//! The scorecard: what the users of everyday clusters feel, measured in the simulator through the library's API.
//!
//! `docs/testing.md` has the commands and explains the columns. `table.txt` has the figures.
//!
//! Read `deployments.rs` and `scenes.rs` first: they say what is played. `stage.rs` runs the machines on the network of
//! `topology.rs`. It and `programs.rs` write a history, which `book.rs` turns into the measurements of `row.rs`.
//! `table.rs` prints and compares those.

mod book;
mod deployments;
mod programs;
mod row;
mod scenes;
mod stage;
mod table;
mod topology;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, thread};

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
    /// The seeds [default: 1,2,3, and with --against up to 15]
    #[arg(long, value_delimiter = ',')]
    seeds: Vec<u64>,
    /// List the cells that are clearly worse than in this table, and exit with 1 if there are any; may be repeated
    #[arg(long, value_name = "TABLE")]
    against: Vec<PathBuf>,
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
    let outcome = if args.against.is_empty() { args.print(out) } else { args.compare(out) };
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
            write!(out, "{}", Table::worst(&self.play_all(deployment, self.seeds_or(&[1, 2, 3]))))?;
        }
        Ok(ExitCode::SUCCESS)
    }

    fn compare(&self, out: &mut impl Write) -> io::Result<ExitCode> {
        let old = self.against.iter().map(|path| read(path)).collect::<io::Result<Vec<_>>>()?;
        let worse_cells = |new: Table| {
            let mut all = Vec::new();
            for (path, old) in self.against.iter().zip(&old) {
                let cells = new.worse_than(old).map_err(io::Error::other)?;
                all.extend(cells.iter().map(|cell| format!("{cell} ({})", path.display())));
            }
            io::Result::Ok(all)
        };
        let mut verdict = ExitCode::SUCCESS;
        for deployment in self.chosen() {
            let mut seeds = self.play_all(deployment, self.seeds_or(&[1, 2, 3]));
            // If three of five seeds are within all bounds, so is their median.
            if self.seeds.is_empty() && !worse_cells(Table::worst(&seeds))?.is_empty() {
                seeds.extend(self.play_all(deployment, &[4, 5]));
            }
            // Some cells vary a hundredfold with the seed, so a few medians of five are high by chance.
            if self.seeds.is_empty() && !worse_cells(Table::typical(&seeds))?.is_empty() {
                seeds.extend(self.play_all(deployment, &Vec::from_iter(6..=15)));
            }
            let worse = worse_cells(Table::typical(&seeds))?;
            writeln!(out, "{}: {} cells are clearly worse with {} seeds", deployment.name, worse.len(), seeds.len())?;
            for cell in worse {
                writeln!(out, "  {cell}")?;
                verdict = ExitCode::FAILURE;
            }
        }
        Ok(verdict)
    }

    fn play_all(&self, deployment: Deployment, seeds: &[u64]) -> Vec<Table> {
        // The lines about slow deliveries do not name their seed.
        let at_once = if self.slower.is_some() { 1 } else { SEEDS_AT_ONCE };
        let mut tables = Vec::new();
        for seeds in seeds.chunks(at_once) {
            thread::scope(|scope| {
                let runs = Vec::from_iter(seeds.iter().map(|seed| scope.spawn(move || self.play(deployment, *seed))));
                tables.extend(runs.into_iter().map(|run| run.join().expect("the simulation has panicked")));
            });
        }
        tables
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
            tells_zones: deployment.tells_zones && !self.no_zones,
            ..deployment
        }
    }

    fn seeds_or<'a>(&'a self, default: &'a [u64]) -> &'a [u64] {
        if self.seeds.is_empty() { default } else { &self.seeds }
    }
}

fn read(path: &Path) -> io::Result<Table> {
    let table = fs::read_to_string(path).and_then(|text| text.parse().map_err(io::Error::other));
    table.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

const SEEDS_AT_ONCE: usize = 3;
