//! Queries that name their receivers, and the rule that no process gets a query twice.

use swim_driver::{Cluster, Name, Query, QueryAnswer, Status};

use super::observer::Process;
use super::operator::{OURS, Operator};
use super::{Checked, forbid};
use crate::rng::Rng;
use crate::{Simulated, secs};

/// After some of the user events, asks up to three of the live members. `serial` is the number of the event. This goes
/// on during faults, so the answers are not awaited.
pub(super) fn ask_some(cluster: &Cluster<Simulated>, serial: u64) {
    let mut rng = Rng::new(serial);
    if !rng.chance(SHARE) {
        return;
    }
    let members = Vec::from_iter(cluster.members().into_iter().filter(|it| it.status == Status::Alive));
    let mut names = Vec::new();
    for _ in 0..=rng.below(3) {
        names.extend(members.get(rng.below(members.len().max(1) as u64) as usize).map(|it| it.name.as_bytes()));
    }
    let payload = serial.to_be_bytes();
    // It fails while the member leaves.
    let _refused =
        cluster.query(Query { name: b"get", payload: Some(&payload), filter_nodes: &names, ..Query::default() });
}

impl Operator<'_> {
    /// A query from this machine to one other member of a calm cluster must be answered.
    pub(super) async fn ask_one(&self, machine: &str, text: &[u8]) -> Checked {
        let others = Vec::from_iter(
            self.all
                .borrow()
                .running
                .iter()
                .filter(|(host, it)| *host != machine && it.side == OURS)
                .map(|(_, it)| it.name.clone()),
        );
        let Some(to) = others.get(self.script.seed as usize % others.len().max(1)) else { return Ok(()) };
        let timeout = Some((self.setting.bound(secs(3)) + self.backlog()) * self.setting.grace(false));
        let query =
            Query { name: b"one", payload: Some(text), filter_nodes: &[to.as_bytes()], timeout, ..Query::default() };
        let mut answers = self.cluster(machine).query(query).expect("the query is short").until_all_answered();
        let mut answered = Vec::new();
        while let Some(answer) = answers.next().await {
            if let QueryAnswer::Response { from, .. } = answer {
                answered.push(from);
            }
        }
        forbid("query-answered", (answered != [to.clone()]).then(|| format!("{answered:?} answered a query to {to}")))
    }
}

impl Process {
    /// Each query in a world differs from all others in its name or its payload.
    pub(super) fn on_query(&mut self, name: Name, payload: Box<[u8]>) -> Checked {
        let is_new = self.asked.insert((name.clone(), payload));
        forbid("query-once", (!is_new).then(|| format!("got the query {name} twice")))
    }
}

/// The share of the user events that a query follows.
const SHARE: f64 = 0.125;
