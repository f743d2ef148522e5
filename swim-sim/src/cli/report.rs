//! `swim-sim report`: makes a page from the results of experiments.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use swim_sim::experiments::results::Results;
use swim_sim::report;

use super::{Failure, at};

/// Make one page from the results written by `run --json`
///
/// The page is self-contained: it needs neither network nor scripts.
#[derive(Debug, Args)]
pub(super) struct Report {
    /// Files with results, in the order in which they appear on the page
    #[arg(required = true)]
    results: Vec<PathBuf>,
    /// The file to which the page is written
    #[arg(long, short, default_value = "report.html", value_name = "FILE")]
    output: PathBuf,
}

impl Report {
    pub(super) fn run(self) -> Result<ExitCode, Failure> {
        let mut all: Vec<Results> = Vec::new();
        for path in &self.results {
            let json = at(path, fs::read(path))?;
            let results = serde_json::from_slice(&json);
            all.push(results.map_err(|error| format!("{}: not results of an experiment: {error}", path.display()))?);
        }
        at(&self.output, fs::write(&self.output, report::html(&all)))?;
        say!("{}", self.output.display());
        Ok(ExitCode::SUCCESS)
    }
}
