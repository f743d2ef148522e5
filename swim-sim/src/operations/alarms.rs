//! The rules against false alarms.

use std::time::Instant;

use swim_driver::{Event, Life, MemberEvent};

use super::observer::Observers;
use super::{Checked, forbid, forbid_if};
use crate::secs;

impl Observers {
    /// Whether the last fault of the network is well over.
    pub(super) fn is_clear(&self, now: Instant) -> bool {
        self.obstructed_until.is_none_or(|end| end < now)
    }

    /// Whether every cut between two machines is well over.
    pub(super) fn connects(&self, now: Instant, a: &str, b: &str) -> bool {
        self.cuts.iter().all(|(side, bridge, end)| {
            *end < now || bridge.iter().any(|it| it == a || it == b) || side.contains(a) == side.contains(b)
        })
    }

    pub(super) fn on_alarm(&self, machine: &str, now: Instant, event: &Event) -> Checked {
        let Some(own) = self.running.get(machine) else { return Ok(()) };
        let is_clear = self.is_clear(now);
        let mut reached = self
            .running
            .iter()
            .filter(|(other, it)| *other != machine && it.side == own.side && self.connects(now, machine, other));
        if let Event::Member { kind: kind @ (MemberEvent::Failed | MemberEvent::Leave), member } = event {
            let healthy = reached.find(|(_, it)| it.is(member) && it.cluster.life() == Life::Alive);
            forbid_if(is_clear, "true-failed", healthy.map(|_| format!("was told {kind:?} of {}", member.name)))
        } else if let Event::Isolated { .. } = event {
            let is_clear = is_clear && (self.running.len() <= 22 || reached.clone().count() * 3 >= self.running.len());
            let peer = reached.find(|(_, it)| now - it.started > secs(30) && own.told.contains_key(&it.name));
            forbid_if(is_clear, "true-isolated", peer.map(|(_, it)| format!("was `Isolated`, but reaches {}", it.name)))
        } else if let Event::Conflict { .. } | Event::Restarted { .. } = event {
            // No two processes with one name ever run at the same time.
            forbid("true-conflict", matches!(event, Event::Conflict { .. }).then(|| format!("was told {event:?}")))
        } else {
            Ok(())
        }
    }
}
