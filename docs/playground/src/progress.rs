//! Measures how a cluster responds to the latest action: when each member has reached the goal, and with how many
//! packets. The results do not depend on the sizes of the steps in which time passes.

use serde::Serialize;

use crate::Micros;
use crate::cluster::{Belief, Cluster, News, Report};
use crate::packets::Packet;

/// What a member has to find out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// It has the event with this number.
    Event(usize),
    /// It lists this member as failed.
    Failure(usize),
    /// It lists all on the other side as failed. The second side begins with this member.
    Cut(usize),
    /// It lists all members as alive. Verdicts from before may still arrive, so this goal can be lost again.
    Whole,
    /// It has reported a healthy member as failed, which should not happen. Each group has healthy members that can
    /// reach each other.
    FalseAlarm([Vec<usize>; 2]),
}

/// Why a member does not count towards the result of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Exemption {
    /// It was paused at the time of the action, so its time says more about the pause than about the protocol.
    Paused,
    Stopped,
    /// A cut separates it from the failed member, which it lists as failed anyway.
    CutOff,
    /// It listed the member as failed before the action, so its verdict is not a response.
    Earlier,
}

/// A member that does not count towards the result.
#[derive(Debug, Serialize)]
pub(crate) struct Exempt {
    member: usize,
    reason: Exemption,
    /// How long it has needed, if it was paused and has reached the goal.
    took: Option<Micros>,
}

#[derive(Debug)]
pub(crate) struct Progress {
    goal: Goal,
    since: Micros,
    watched: Vec<Watched>,
    /// The packets that all members have sent since the action, and those until the last one reached the goal.
    packets: usize,
    packets_needed: usize,
}

/// A member that is to reach the goal, unless it is exempt.
#[derive(Debug)]
struct Watched {
    member: usize,
    exemption: Option<Exemption>,
    /// Whether it lists each member as alive, as of its latest report.
    lists: Vec<bool>,
    /// How long it has needed.
    took: Option<Micros>,
}

impl Progress {
    /// Begins to watch these `members`, just after an action. Only members without an exemption count.
    pub(crate) fn begin(goal: Goal, now: Micros, cluster: &Cluster, members: &[(usize, Option<Exemption>)]) -> Self {
        let watch = |&(member, exemption): &(usize, Option<Exemption>)| {
            let is_listed = |belief: &Belief| matches!(belief, Belief::Alive | Belief::Suspected);
            let lists = Vec::from_iter(cluster.beliefs(member).iter().map(is_listed));
            let took = goal.is_reached(member, &lists, None).then_some(0);
            let is_earlier = matches!(goal, Goal::Failure(_)) && took.is_some();
            Watched { member, exemption: exemption.or(is_earlier.then_some(Exemption::Earlier)), lists, took }
        };
        let watched = Vec::from_iter(members.iter().map(watch));
        Self { goal, since: now, watched, packets: 0, packets_needed: 0 }
    }

    pub(crate) fn follow(&mut self, reports: &[Report], packets: &[Packet]) {
        let took_before = self.took();
        for &Report { at, member, news } in reports {
            let Some(watched) = self.watched.iter_mut().find(|it| it.member == member) else { continue };
            match news {
                News::Joined(other) => watched.lists[other] = true,
                News::Failed(other) => watched.lists[other] = false,
                News::Event(_) => {}
            }
            if self.goal.is_reached(member, &watched.lists, Some(news)) {
                watched.took.get_or_insert(at - self.since);
            } else if self.goal == Goal::Whole {
                watched.took = None;
            }
        }

        let took = self.took();
        if took.is_none() || took != took_before {
            let end = took.map_or(Micros::MAX, |took| self.since + took);
            self.packets_needed = self.packets + packets.iter().filter(|packet| packet.sent < end).count();
        }
        self.packets += packets.len();
    }

    /// The members that have reached the goal, each with its time, the quickest first.
    pub(crate) fn reached(&self) -> Vec<(usize, Micros)> {
        let mut reached = Vec::from_iter(self.counted().filter_map(|it| Some((it.member, it.took?))));
        reached.sort_by_key(|(_, took)| *took);
        reached
    }

    /// How long the last member has needed, once all have reached the goal.
    pub(crate) fn took(&self) -> Option<Micros> {
        self.counted().try_fold(0, |longest, it| Some(it.took?.max(longest)))
    }

    /// The members that have not reached the goal yet.
    pub(crate) fn waiting(&self) -> Vec<usize> {
        self.counted().filter(|it| it.took.is_none()).map(|it| it.member).collect()
    }

    pub(crate) fn watched(&self) -> usize {
        self.counted().count()
    }

    pub(crate) fn exempt(&self) -> Vec<Exempt> {
        let describe = |it: &Watched| {
            let reason = it.exemption?;
            Some(Exempt { member: it.member, reason, took: it.took.filter(|_| reason == Exemption::Paused) })
        };
        self.watched.iter().filter_map(describe).collect()
    }

    pub(crate) const fn packets_needed(&self) -> usize {
        self.packets_needed
    }

    fn counted(&self) -> impl Iterator<Item = &Watched> {
        self.watched.iter().filter(|it| it.exemption.is_none())
    }
}

impl Goal {
    /// Whether `member` has reached the goal, now that it `lists` these members and has reported the `news`.
    fn is_reached(&self, member: usize, lists: &[bool], news: Option<News>) -> bool {
        match self {
            Self::Event(number) => news == Some(News::Event(*number)),
            Self::Failure(other) => !lists[*other],
            Self::Cut(second) => {
                let (first_side, second_side) = lists.split_at(*second);
                let other_side = if member < *second { second_side } else { first_side };
                !other_side.contains(&true)
            }
            Self::Whole => !lists.contains(&false),
            Self::FalseAlarm(groups) => {
                let Some(News::Failed(other)) = news else { return false };
                groups.iter().any(|group| group.contains(&member) && group.contains(&other))
            }
        }
    }
}
