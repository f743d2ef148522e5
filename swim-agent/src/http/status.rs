//! `GET /status`: what the page shows besides the list of members. Times are ages in milliseconds, so that the clocks of
//! the agent and the browser need not agree.

use core::iter::once;
use core::time::Duration;
use std::borrow::Cow;
use std::time::Instant;

use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::VERSION;
use crate::config::tls;
use crate::handle::Agent;
use crate::handle::elections::{Election, Lead};
use crate::handle::timeline::{Past, SPAN, State};

/// `None` if the agent is ending.
pub(super) async fn document(agent: &Agent) -> Option<Vec<u8>> {
    let summary = Summary {
        version: VERSION,
        wire: agent.wire_name(),
        encryption: encryption(agent),
        zone: agent.cluster.local().zone().map(str::to_owned),
        rpc_addr: agent.rpc_addr.clone(),
        doubt: agent.known_doubt().await,
        elections: agent.all_elections().map(|(name, it)| election(agent, &name, it)).collect(),
    };
    let now = Instant::now();
    let past = agent.timeline.past(now);
    let catching_up = past.as_ref().is_some_and(|past| past.is_catching_up(now));
    // The document grows with the cluster, and this thread also answers probes.
    let write = move || {
        serde_json::to_vec(&Document { summary, catching_up, timeline: past.as_ref().map(|it| Timeline::new(it, now)) })
    };
    spawn_blocking(write).await.ok()?.ok()
}

fn encryption(agent: &Agent) -> &'static str {
    let wire = agent.cluster.config().wire;
    let tls = tls::mode(&agent.cluster);
    let has_key = !wire.keyring.is_empty();
    if tls == Some("only") {
        "tls"
    } else if has_key && wire.verify_incoming {
        "key"
    } else if has_key || tls.is_some() {
        "optional"
    } else {
        "none"
    }
}

fn election(agent: &Agent, name: &str, election: Election) -> Value {
    let (leader, reason) = match election.lead {
        Lead::Local(_) => (Some(agent.cluster.local().name.to_string()), None),
        Lead::Other(name) => (Some(name), None),
        Lead::Nobody(reason) => (None, Some(reason)),
    };
    json!({ "name": name, "leader": leader, "reason": reason, "problem": election.problem })
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    summary: Summary,
    catching_up: bool,
    timeline: Option<Timeline<'a>>,
}

#[derive(Serialize)]
struct Summary {
    version: &'static str,
    wire: &'static str,
    encryption: &'static str,
    zone: Option<String>,
    rpc_addr: Option<String>,
    doubt: Option<String>,
    elections: Vec<Value>,
}

#[derive(Serialize)]
struct Timeline<'a> {
    uptime_ms: u64,
    /// How far back the changes are complete.
    span_ms: u64,
    changes: Vec<Change<'a>>,
    pauses: Vec<Pause>,
    /// Each member's status, followed by the latest start of each condition that it has had.
    members: Vec<Spell<'a>>,
}

#[derive(Serialize)]
struct Change<'a> {
    name: Cow<'a, str>,
    zone: Option<&'a str>,
    age_ms: u64,
    from: Option<&'static str>,
    to: &'static str,
    restart: bool,
    exact: bool,
}

#[derive(Serialize)]
struct Pause {
    /// The age of the pause's end.
    age_ms: u64,
    length_ms: u64,
}

#[derive(Serialize)]
struct Spell<'a> {
    name: Cow<'a, str>,
    status: &'static str,
    age_ms: u64,
    exact: bool,
}

impl<'a> Timeline<'a> {
    fn new(past: &'a Past, now: Instant) -> Self {
        let millis = |time: Duration| time.as_millis() as u64;
        let changes = past.changes.iter().map(|change| Change {
            name: String::from_utf8_lossy(change.name.as_bytes()),
            zone: change.zone.as_deref(),
            age_ms: millis(now - change.at),
            from: change.from.map(State::as_str),
            to: change.to.as_str(),
            restart: change.is_restart,
            exact: change.is_exact,
        });

        let pauses = past.pauses.iter().map(|it| Pause { age_ms: millis(now - it.end), length_ms: millis(it.length) });

        let members = past.members.iter().flat_map(|(name, spell)| {
            let entry = move |status, since: Instant, exact| Spell {
                name: String::from_utf8_lossy(name.as_bytes()),
                status,
                age_ms: millis(now - since),
                exact,
            };
            let conditions = spell.conditions.iter().map(move |(it, &(since, exact))| entry(it.as_str(), since, exact));
            once(entry(spell.status.as_str(), spell.since, spell.is_exact)).chain(conditions)
        });
        Self {
            uptime_ms: millis(now - past.started),
            span_ms: millis(SPAN.min(now - past.complete_since)),
            changes: changes.collect(),
            pauses: pauses.collect(),
            members: members.collect(),
        }
    }
}
