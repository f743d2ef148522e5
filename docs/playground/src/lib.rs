//! The simulator behind the manual's playground. A request in JSON goes in, and an answer in JSON comes out. The page's
//! scripts only draw the answers, and keep the clock.
//!
//! - `link.rs` is a run as text: its size, its seed and the visitor's actions.
//! - `run.rs` plays a link on two clusters (`cluster.rs`), whose packets `packets.rs` collects.
//! - `progress.rs` measures how long each cluster needs after an action.
//! - `convergence.rs` measures the curves of the chart. `trial.rs` measures one native cluster for it.

mod cluster;
mod convergence;
#[cfg(target_family = "wasm")]
mod exports;
mod link;
mod packets;
mod progress;
mod run;
mod trial;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::convergence::{Inputs, Study};
use crate::link::{Action, Link};
use crate::run::Run;

/// A time in microseconds, counted from the start of a run or from an action.
type Micros = u64;

/// The state behind one page, or one worker.
#[derive(Debug, Default)]
pub struct Playground {
    run: Option<Run>,
    study: Option<Study>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    /// Starts the run of a link, or the default one if the link is empty.
    Open(String),
    /// Acts now, in place of all later actions of the link. The text is as in a link, such as `kill-3`.
    Act(String),
    /// Returns the text of a link to the run so far, with a checksum and this version of the build.
    Share(String),
    /// Plays on, and describes both clusters. The view is that of the `selected` member.
    Advance { until: Micros, selected: usize },
    /// Starts to measure the curves of the chart.
    Study(Inputs),
    /// Takes one short step of the measurement, and returns the curves so far.
    Measure,
}

impl Playground {
    /// Answers a request. If that fails, the answer is `{"error": TEXT}`, and nothing has changed.
    pub fn answer(&mut self, request: &[u8]) -> String {
        let request = serde_json::from_slice(request).map_err(|error| format!("the request is malformed: {error}"));
        request.and_then(|request| self.handle(request)).unwrap_or_else(|error| json!({ "error": error })).to_string()
    }

    fn handle(&mut self, request: Request) -> Result<Value, String> {
        match request {
            Request::Open(link) => {
                let run = self.run.insert(Run::new(link.parse::<Link>()?));
                Ok(json!(run.link().summary()))
            }
            Request::Act(action) => {
                let run = self.run()?;
                run.act(Action::parse(&action, run.link().members)?)?;
                Ok(json!(run.link().summary()))
            }
            Request::Share(version) => Ok(json!(self.run()?.link().to_shared(&version))),
            Request::Advance { until, selected } => Ok(json!(self.run()?.advance(until, selected)?)),
            Request::Study(inputs) => Ok(json!(self.study.insert(Study::new(inputs)?).report())),
            Request::Measure => {
                let study = self.study.as_mut().ok_or("no study has begun")?;
                study.measure();
                Ok(json!(study.report()))
            }
        }
    }

    fn run(&mut self) -> Result<&mut Run, &'static str> {
        self.run.as_mut().ok_or("no run is open")
    }
}
