//! The elections in which the agent takes part, by its settings or for a client such as `swim lead`.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swim_tokio::swim_core::internal::{Electorate, Role, Voter};
use swim_tokio::swim_core::{Codec, ElectionProblem};
use swim_tokio::{Cluster, Leader};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::handle::Agent;
use crate::printable::printable;

#[derive(Debug, Default)]
pub(crate) struct Elections {
    by_name: Mutex<BTreeMap<String, Entry>>,
    /// Whether the agent is about to leave, so that clients get no lease any more.
    pub(crate) is_recalled: watch::Sender<bool>,
}

#[derive(Clone, Debug)]
struct Entry {
    size: usize,
    leader: Leader,
    /// `None` for an election in the agent's settings.
    role: Option<Role>,
    /// The token that the client has got, until it says that its work has ended.
    working: Option<u64>,
}

/// A client's part in an election. The member withdraws when this is dropped.
pub(crate) struct Seat {
    pub(crate) name: String,
    pub(crate) leader: Leader,
    agent: Arc<Agent>,
}

/// How an election stands, as far as this agent knows.
#[derive(Debug)]
pub(crate) struct Election {
    pub(crate) lead: Lead,
    /// What is wrong with its settings. It goes on all the same.
    pub(crate) problem: Option<String>,
    /// With this agent, in the order of their names.
    pub(crate) voters: Vec<Voter>,
}

/// Who leads an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lead {
    /// With its fencing token.
    Local(u64),
    Other(String),
    /// With the reason.
    Nobody(String),
}

/// Reads settings such as `cron:3`, and returns the sizes by name.
pub(crate) fn parse(texts: &[String], warn: impl Fn(&str)) -> Result<BTreeMap<String, usize>, String> {
    let mut sizes = BTreeMap::new();
    for text in texts {
        let (name, size) = parse_one(text, &warn)?;
        if sizes.insert(name, size).is_some_and(|other| other != size) {
            return Err(format!("Invalid election '{text}': the same election is also given with another size"));
        }
    }
    Ok(sizes)
}

/// Reads a text such as `cron:3`.
pub(crate) fn parse_one(text: &str, warn: impl Fn(&str)) -> Result<(String, usize), String> {
    let invalid = |why: &str| format!("Invalid election '{}': {why}", printable(text));
    let (name, size) = text.rsplit_once(':').ok_or_else(|| invalid("write NAME:SIZE, such as cron:3"))?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !(1..=NAME_LEN_MAX).contains(&name.len()) || !name.chars().all(is_plain) {
        return Err(invalid("the name must consist of 1 to 128 letters, digits, dashes, underscores or dots"));
    }
    let size = size.parse::<u16>().ok().filter(|size| *size > 0);
    let size = size.ok_or_else(|| invalid("the size is the number of members that take part, from 1 to 65535"))?;
    if size == 2 {
        warn(&format!(
            "Warning: the election '{name}' has a size of 2, so there is no leader while either member is down"
        ));
    }
    Ok((name.to_owned(), size.into()))
}

/// Refuses elections without a place for their fencing tokens, except in a trial with `-dev`.
pub(crate) fn check_snapshot(sizes: &BTreeMap<String, usize>, snapshot: &str, is_dev: bool) -> Result<(), String> {
    match sizes.keys().next() {
        Some(name) if snapshot.is_empty() && !is_dev => Err(format!(
            "The election '{name}' needs a snapshot, or its fencing token may decrease after a restart. \
             Set -snapshot or snapshot_path"
        )),
        Some(_) | None => Ok(()),
    }
}

impl Elections {
    pub(crate) fn enter(cluster: &Cluster, sizes: BTreeMap<String, usize>) -> Self {
        let enter = |(name, size): (String, usize)| {
            // `check_snapshot` has made the exception for `-dev`.
            let leader = cluster.elect_without_snapshot(&name, size);
            (name, Entry { size, leader, role: None, working: None })
        };
        Self { by_name: Mutex::new(sizes.into_iter().map(enter).collect()), ..Self::default() }
    }

    /// Lets the next leader start at once, because a client's work with this token has ended.
    pub(crate) fn end_work(&self, name: &str, token: u64) {
        if let Some(entry) = self.lock().get_mut(name) {
            entry.leader.end_work(token);
            entry.working.take_if(|working| *working == token);
        }
        // The seat may now be spent.
        self.is_recalled.send_if_modified(|is_recalled| *is_recalled);
    }

    /// Ends the leases of all clients, and waits for their work. After a leave, this member could no longer tell the
    /// next leader that it has ended.
    pub(crate) async fn recall(&self) {
        let (began, was_recalled) = (Instant::now(), self.is_recalled.send_replace(true));
        let may_end = |entry: &Entry| {
            entry.working.and(entry.role).is_some_and(|role| began.elapsed() < RECALL_MAX.min(role.grace + KILL_TAKES))
        };
        while !was_recalled && self.lock().values().any(may_end) {
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Why [`Agent::take_seat`] gives none.
    pub(crate) fn why_no_seat(&self) -> &'static str {
        if *self.is_recalled.borrow() { STOPPING } else { "another client of this agent takes part in the election" }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Seat {
    /// Whether it only keeps the lead from others, while the agent waits for the work of another election.
    pub(crate) fn is_spent(&self) -> bool {
        let elections = &self.agent.elections;
        let is_recalled = *elections.is_recalled.borrow();
        is_recalled && self.leader.is_local() && elections.lock().get(&self.name).is_some_and(|it| it.working.is_none())
    }

    /// The token and the rest of the lease, or why the client's work must not run.
    pub(crate) fn lease(&self) -> Result<(u64, Duration), String> {
        let elections = &self.agent.elections;
        if *elections.is_recalled.borrow() {
            return Err(STOPPING.to_owned());
        }
        if let Some(lease @ (token, _)) = self.leader.work_lease() {
            elections.lock().entry(self.name.clone()).and_modify(|entry| entry.working = Some(token));
            return Ok(lease);
        }
        let Election { lead, problem, .. } = self.agent.election(&self.name)?;
        Err(match lead {
            Lead::Local(_) => "this member is next, but an earlier leader's command may still be stopping".to_owned(),
            Lead::Other(name) => format!("{name} leads{}", problem.map(|it| format!(", but {it}")).unwrap_or_default()),
            Lead::Nobody(reason) => reason,
        })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.agent.elections.lock().remove(&self.name);
    }
}

impl Agent {
    /// Enters an election for a client. `None` while another client takes part in it, or if the agent is stopping.
    pub(crate) fn take_seat(self: &Arc<Self>, name: &str, size: u64, role: Role) -> Result<Option<Seat>, String> {
        let (name, size) = parse_one(&format!("{name}:{size}"), |_| {})?;
        let config = self.cluster.config();
        if role.grace > GRACE_MAX {
            return Err("the grace must not exceed 1h".to_owned());
        }
        if !config.serf.snapshot && !self.is_dev {
            return Err("the agent needs a snapshot for the fencing tokens. Start it with -snapshot".to_owned());
        }
        if config.wire.codec == Codec::Serf {
            return Err("the agent needs the native protocol, because Serf's has no elections; see 'swim wire'".into());
        }
        let mut elections = self.elections.lock();
        match elections.get(&name) {
            Some(Entry { role: None, .. }) => {
                Err(format!("the agent's settings have the election '{name}'. Remove it there, or choose another name"))
            }
            Some(_) => Ok(None),
            None if *self.elections.is_recalled.borrow() => Ok(None),
            None => {
                let leader = self.cluster.elect_as(&name, size, Some(role));
                elections.insert(name.clone(), Entry { size, leader: leader.clone(), role: Some(role), working: None });
                Ok(Some(Seat { name, leader, agent: Arc::clone(self) }))
            }
        }
    }

    /// Fails if the agent does not take part in this election.
    pub(crate) fn election(&self, name: &str) -> Result<Election, String> {
        let Some(Entry { size, leader: handle, role, .. }) = self.elections.lock().get(name).cloned() else {
            return Err(format!(
                "this agent does not take part in the election '{}'; start it with -election, or run 'swim lead' beside it",
                printable(name)
            ));
        };
        let electorate = self.cluster.electorate(name);
        let has_withdrawn = electorate.is_none();
        let Electorate { others: mut voters, majority, leader } = electorate.unwrap_or_default();
        let other_leader = leader.filter(|leader| voters.iter().any(|voter| voter.name == *leader && voter.is_alive));
        let only_votes = role.is_some_and(|role| role.only_votes);
        voters.push(Voter { name: self.cluster.local().name, is_alive: true, size: Some(size) });
        voters.sort_by(|a, b| a.name.cmp(&b.name));
        let alive = voters.iter().filter(|voter| voter.is_alive).count();
        // The core counts only those that it has just heard. Among many, that comes and goes, and would reset an alert.
        let surplus = (alive > size).then_some(ElectionProblem::TooMany { participants: alive, size });
        // Missing participants are the reason in `Lead::Nobody`, which has its own alert.
        let mut problem = handle.problem();
        let shortage = problem.take_if(|it| matches!(it, ElectionProblem::TooFew { .. }));
        let problem = problem.or(surplus);

        let lead = if let Some(token) = handle.token() {
            Lead::Local(token)
        } else if self.cluster.config().wire.codec == Codec::Serf {
            Lead::Nobody("Serf's wire format has no elections; see 'swim wire'".into())
        } else if has_withdrawn {
            Lead::Nobody(STOPPING.into())
        } else if let Some(leader) = other_leader {
            Lead::Other(leader.to_string())
        } else if alive < majority {
            Lead::Nobody(too_few(&voters, alive, size, majority))
        } else if only_votes && handle.name().is_none() {
            Lead::Nobody("this member only votes, and has no candidate yet".into())
        } else {
            let cause = problem.as_ref().or(shortage.as_ref());
            Lead::Nobody(cause.map_or("an election is under way".into(), ToString::to_string))
        };
        let problem = problem.map(|problem| with_remedy(&problem, &voters));
        Ok(Election { lead, problem, voters })
    }

    /// Each election of this agent, with its name.
    pub(crate) fn all_elections(&self) -> impl Iterator<Item = (String, Election)> {
        let names = Vec::from_iter(self.elections.lock().keys().cloned());
        names.into_iter().filter_map(|name| self.election(&name).ok().map(|election| (name, election)))
    }
}

fn too_few(voters: &[Voter], alive: usize, own_size: usize, majority: usize) -> String {
    let size = voters.iter().filter_map(|voter| voter.size).fold(own_size, usize::max);
    let has_surplus = majority > size / 2 + 1;
    let obstacles = voters.iter().filter(|voter| !voter.is_alive && (has_surplus || voter.size > Some(own_size)));
    let names = Vec::from_iter(obstacles.take(NAMED_MAX).map(|voter| voter.name.to_string())).join(", ");
    let (all, why) = if has_surplus {
        (voters.len(), "because more took part than the size allows")
    } else {
        (size, "because they were configured with a larger size")
    };
    let verb = if alive == 1 { "is" } else { "are" };
    let text = format!("{alive} of {all} participants {verb} alive, but {majority} are needed");
    if names.is_empty() { text } else { format!("{text}. Failed members still count {why}: {names}. {FORCE_LEAVE}") }
}

fn with_remedy(problem: &ElectionProblem, voters: &[Voter]) -> String {
    if let ElectionProblem::TooMany { .. } = problem {
        format!("{problem}, so a partition may have two leaders. Raise the size, or remove participants")
    } else if let ElectionProblem::Disagreement { member, .. } = problem
        && voters.iter().any(|voter| voter.name == *member && !voter.is_alive)
    {
        format!("{problem}. That member has failed, but still counts. {FORCE_LEAVE}")
    } else {
        problem.to_string()
    }
}

const STOPPING: &str = "the agent is stopping";
/// A stop waits no longer for the work of clients. The leave may then take 5 s, and service managers kill after 10 s.
const RECALL_MAX: Duration = Duration::from_secs(4);
const KILL_TAKES: Duration = Duration::from_millis(200);
const FORCE_LEAVE: &str = "Run 'swim force-leave' for each member that is gone for good";
pub(crate) const GRACE_MAX: Duration = Duration::from_hours(1);
const NAMED_MAX: usize = 20;
const NAME_LEN_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use super::*;

    #[test]
    fn settings() {
        #[rustfmt::skip]
        let table: [(&[&str], Result<usize, &str>, bool); 8] = [
            // the settings; the size, or a part of the error; whether there is a warning
            (&["cron:3"],           Ok(3),               false),
            (&["cron:3", "cron:3"], Ok(3),               false),
            (&["cron:2"],           Ok(2),               true),
            (&["cron"],             Err("NAME:SIZE"),    false),
            (&["cron:0"],           Err("from 1"),       false),
            (&[":3"],               Err("the name"),     false),
            (&["a/b:3"],            Err("the name"),     false),
            (&["cron:3", "cron:5"], Err("another size"), false),
        ];
        for (texts, expected, warns) in table {
            let has_warned = Cell::new(false);
            let sizes = parse(&Vec::from_iter(texts.iter().map(|it| (*it).to_owned())), |_| has_warned.set(true));
            match expected {
                Ok(size) => assert_eq!(sizes, Ok([("cron".to_owned(), size)].into())),
                Err(part) => assert!(sizes.unwrap_err().contains(part), "{texts:?}"),
            }
            assert_eq!(has_warned.get(), warns, "{texts:?}");
        }
    }
}
