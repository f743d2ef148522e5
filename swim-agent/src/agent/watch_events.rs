//! What the agent itself does with the cluster's events: it logs and counts them, keeps its timeline and readiness, and
//! exits if it has lost its name to another member.

use std::sync::Arc;

use swim_tokio::swim_core::ids::Name;
use swim_tokio::swim_core::{Codec, DatagramError, Event, MemberEvent};
use tokio::task::yield_now;
use tracing::{info, warn};

use crate::agent::foreign_wire;
use crate::events::values::{self, Told};
use crate::events::{AgentEvent, Events, Item};
use crate::handle::{Agent, Exit, loopback};
use crate::log::lines::log_event;
use crate::log::quota::Quota;
use crate::printable::printable;

/// Limits the log lines for user events, queries and changes to published values to a total of 60 000 per minute.
/// Writing that many takes about 1 % of one CPU core. Membership changes are always logged.
pub(super) static RECEIVED: Quota = Quota::new(60_000, |line| info!(target: "agent", "{line}"));

/// Returns when the member has stopped.
pub(super) async fn run(events: Events, agent: Arc<Agent>) {
    let mut told = Told::default();
    let mut turn = 0;
    while let Some(item) = events.next().await {
        // Thousands of events may be ready at once. Let other tasks run in between: the member must read its packets,
        // and log lines must be sent to RPC clients before their buffers are full.
        if turn == 0 {
            yield_now().await;
            turn = TURN_MIN.max(events.waiting() / TURNS_BEHIND);
        }
        turn -= 1;

        let doubtful = match item {
            Item::Event(AgentEvent::Missed { count, origin: None }) => catch_up(&agent, &mut told, count),
            Item::Event(event) => note(&agent, &event),
            Item::Other(event) => {
                note_other(&agent, &mut told, event);
                Vec::new()
            }
        };
        doubtful.into_iter().for_each(|member| report_gone_values(&agent, &mut told, member));
    }
}

/// Returns the members that may have lost values without an event about that.
fn note(agent: &Agent, event: &AgentEvent) -> Vec<Name> {
    let line = || format!("Received event: {}", event.describe());
    match event {
        AgentEvent::Members { .. } | AgentEvent::Restart(_) => info!(target: "agent", "{}", line()),
        AgentEvent::User { name, .. } => {
            RECEIVED.say(line);
            agent.metrics.user_event(name);
        }
        AgentEvent::Query { name, .. } => {
            RECEIVED.say(line);
            agent.metrics.query(name.as_bytes());
        }
        AgentEvent::Value { .. } => RECEIVED.say(line),
        AgentEvent::Missed { .. } => {} // The node has logged it as a warning.
    }

    let AgentEvent::Members { kind, members } = event else { return Vec::new() };
    loopback::warn_of_other_hosts(&agent.cluster, members.iter().map(|member| member.address));
    agent.note_absentees(members);
    // A member that joins may have been forgotten just before. And it may have changed our wire format.
    if !matches!(kind, MemberEvent::Reap | MemberEvent::Join) {
        return Vec::new();
    }
    let own = (agent.cluster.config().wire.codec == Codec::Serf).then(|| agent.cluster.local().name);
    members.iter().map(|member| member.name.clone()).chain(own).collect()
}

fn note_other(agent: &Agent, told: &mut Told, event: Event) {
    if let Event::Rejected { from, error: DatagramError::ForeignWire } = event {
        return foreign_wire::warn_later(&agent.cluster, from, event);
    }
    log_event(&agent.cluster, &event);
    match event {
        Event::Values { member, changed } => {
            for event in values::current(&agent.cluster, member, changed) {
                if let AgentEvent::Value { member, key, value } = &event {
                    told.note(member, key, value.is_some());
                }
                note(agent, &event);
            }
        }
        Event::Isolated { .. } => agent.note_isolation(true),
        Event::IsolationOver { .. } => {
            agent.note_isolation(false);
            agent.readiness.note_return();
        }
        // Nobody has voted, so the name may be free when a supervisor tries again.
        Event::NameLost { responses: 0, .. } => agent.exit(Exit::JoinFailed),
        Event::NameLost { .. } => agent.exit(Exit::NameLost),
        Event::Conflict { .. } | Event::Rejected { .. } | _ => {}
    }
}

/// Makes up for so many dropped events. Returns the members that may have lost values.
fn catch_up(agent: &Agent, told: &mut Told, count: u64) -> Vec<Name> {
    log_event(&agent.cluster, &Event::Missed { count });
    let members = agent.cluster.members();
    agent.note_absentees(&members);
    for owner in &members {
        owner.values.iter().for_each(|(key, _)| told.note(&owner.name, key, true));
    }
    if agent.cluster.has_lost_name() {
        agent.exit(Exit::NameLost);
    }
    told.members()
}

/// Publishes an event for the values of a member that are gone without one.
fn report_gone_values(agent: &Agent, told: &mut Told, member: Name) {
    let gone = told.gone(&member, || agent.cluster.member(member.as_bytes()));
    if gone.is_empty() {
        return;
    }
    let is_dropped = member == agent.cluster.local().name && agent.cluster.config().wire.codec == Codec::Serf;
    for key in &gone {
        told.note(&member, key, false);
        if is_dropped {
            warn!(target: "agent", "Value '{}' is lost: the agent has adopted Serf's wire format, which has no values. \
                Use tags in this cluster", printable(key));
        }
    }
    agent.cluster.inbox().publish(Event::Values { member, changed: gone.into_iter().map(Into::into).collect() }, None);
}

/// So many events are logged before other tasks run. In one turn, the task of an RPC client sends about forty lines.
const TURN_MIN: usize = 16;
/// In a lasting flood, the turns grow until the log is only so many of them behind.
const TURNS_BEHIND: usize = 128;

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use swim_tokio::{LamportTime, Options};
    use tokio::time::timeout;

    use super::*;
    use crate::events::Wanted;
    use crate::events::filter::Filter;
    use crate::events::streams::Stream;

    async fn watched() -> (Arc<Agent>, Stream) {
        let agent = Agent::alone(Options::local("a", ([127, 0, 0, 1], 0).into()), "").await.unwrap();
        let stream = Stream::open(&agent.cluster, 1, Filter::parse_list("user,value,missed").unwrap(), None);
        (agent, stream)
    }

    /// RPC clients miss no event, even if thousands of events are ready at once or thousands of values have changed.
    #[tokio::test]
    async fn clients_get_a_whole_burst() {
        let (agent, stream) = watched().await;
        let user = |n| Event::User { ltime: LamportTime(n), name: (*b"e").into(), payload: None, coalesce: false };
        let values = Event::Values { member: "b".into(), changed: (0..3000).map(|n| n.to_string()).collect() };
        (0..100_000).map(user).chain([values]).for_each(|event| agent.cluster.inbox().publish(event, None));
        agent.cluster.shutdown().await;
        let mut received = 0;
        while let Some(events) = stream.next().await {
            received += events.len();
        }
        assert_eq!(received, 103_000);
    }

    /// A value that is removed while events are dropped is reported as removed all the same.
    #[tokio::test]
    async fn missed_removals_are_made_up_for() {
        let (agent, _) = watched().await;
        let mut told = Told::default();
        told.note(&"a".into(), "k", true);
        let events =
            Events::new(&agent.cluster, Wanted(|entry| matches!(entry.other(), Some(Event::Values { .. }))), None);
        catch_up(&agent, &mut told, 1).into_iter().for_each(|member| report_gone_values(&agent, &mut told, member));
        let removal = timeout(Duration::from_secs(30), events.next()).await.unwrap();
        assert_eq!(removal, Some(Item::Other(Event::Values { member: "a".into(), changed: vec!["k".into()] })));
    }
}
