//! The program on each machine. It notes what it is told, and checks the rules that hold at every moment.

use core::cell::RefCell;
use core::net::SocketAddr;
use core::pin::pin;
use core::task::Poll;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Instant;

use swim_driver::{Cluster, Event, Leader, Member, MemberEvent, Name, Options, Runtime as _};

use super::absence::PURGE;
use super::delivery::{Inbox, Sender, Traffic, say, talk};
use super::reader::read;
use super::world::{Call, Setting};
use super::{Broken, forbid, forbid_if};
use crate::Simulated;

/// The tag that says which cluster a process is meant for.
pub(super) const CLUSTER: &str = "cluster";
/// The key of the value that all members publish: a number that only grows.
pub(super) const VALUE: &str = "version";

#[derive(Default)]
pub(super) struct Observers {
    /// What to start next on each machine.
    pub(super) launches: BTreeMap<String, Launch>,
    /// The running processes, by machine.
    pub(super) running: BTreeMap<String, Process>,
    pub(super) broken: Option<Broken>,
    /// How many user events are still to be sent in this step, and when each one so far was sent.
    pub(super) events_left: u64,
    pub(super) sent: Vec<Instant>,
    /// No step begins before this time.
    pub(super) waits_until: Option<Instant>,
    /// When each process has sent each of its events.
    pub(super) sent_by: BTreeMap<Sender, Vec<Instant>>,
    /// For each snapshot, when its first process started, and what its last one was told, unless the power failed.
    pub(super) disks: BTreeMap<PathBuf, (Instant, Inbox)>,
    /// The machines on one side of each cut, one that reaches both sides, and when its effects end.
    pub(super) cuts: Vec<(BTreeSet<String>, Option<String>, Instant)>,
    /// When those of the last fault of the network end.
    pub(super) obstructed_until: Option<Instant>,
    /// Whether this is a drawn world, in which each process greets the others, and events are longer.
    pub(super) is_drawn: bool,
    /// When the current step began, unless the cluster is one again.
    pub(super) troubled_since: Option<Instant>,
    /// See [`Traffic::is_forgetful`].
    pub(super) is_forgetful: bool,
    /// The last leader that was seen, and its token.
    last_leader: Option<(Name, u64)>,
}

pub(super) struct Launch {
    pub(super) setting: Setting,
    pub(super) options: Options,
    pub(super) seeds: Vec<String>,
    /// What to call with these seeds, and how long after the start.
    pub(super) call: (Call, Duration),
    /// The traffic, and the number of members that share it.
    pub(super) traffic: Option<(Traffic, u32)>,
    pub(super) voters: Option<usize>,
    pub(super) value: u64,
}

pub(super) struct Process {
    pub(super) cluster: Cluster<Simulated>,
    pub(super) leader: Option<Leader<Simulated>>,
    pub(super) name: Name,
    pub(super) side: String,
    pub(super) started: Instant,
    pub(super) value: u64,
    first_value: u64,
    pub(super) log: Vec<(Instant, Event)>,
    /// The live members, according to the member events.
    pub(super) told: BTreeMap<Name, (SocketAddr, Box<[u8]>)>,
    /// The last list from `watch`.
    pub(super) watched: Vec<Member>,
    /// The members whose departure was reported after their process had ended.
    pub(super) buried: BTreeSet<Name>,
    pub(super) heard: BTreeSet<Box<[u8]>>,
    /// The name and the payload of each query.
    pub(super) asked: BTreeSet<(Name, Box<[u8]>)>,
    pub(super) snapshot: Option<PathBuf>,
    /// When the first process with this snapshot started.
    pub(super) first_started: Instant,
    pub(super) inbox: Inbox,
    /// Those of which this process has got events. Its inbox also has those of earlier processes.
    pub(super) senders: BTreeSet<Sender>,
    pub(super) own_events: u64,
    newest: BTreeMap<Name, u64>,
}

pub(super) fn value_of(member: &Member) -> Option<u64> {
    Some(u64::from_be_bytes(member.value(VALUE)?.try_into().ok()?))
}

pub(super) async fn program(all: Rc<RefCell<Observers>>, machine: String, runtime: Simulated) {
    let launch = all.borrow_mut().launches.remove(&machine);
    let Some(Launch { setting, options, seeds, call: (call, delay), traffic, voters, value }) = launch else {
        // The operator runs a member on this machine itself.
        return core::future::pending().await;
    };
    let (name, side) = (options.config.name.clone(), options.config.tags.get(CLUSTER).unwrap_or_default().to_owned());
    let (snapshot, fresh) = (options.snapshot.clone(), || (runtime.clock(), Inbox::default()));
    let (first_started, inbox) = snapshot.clone().map_or_else(fresh, |path| {
        let mut all = all.borrow_mut();
        let (started, inbox) = all.disks.entry(path).or_insert_with(fresh);
        (*started, core::mem::take(inbox))
    });
    let cluster = Cluster::<Simulated>::start(options).await.expect("the options are valid");
    let (mut events, mut watch, local) = (cluster.events(), cluster.watch(), cluster.local());
    cluster.set(VALUE, value.to_be_bytes()).expect("the value is short");
    all.borrow_mut().running.values_mut().for_each(|other| other.buried.retain(|buried| *buried != name));
    let process = Process {
        leader: voters.map(|size| cluster.elect_without_snapshot("job", size)),
        cluster: cluster.clone(),
        name,
        side,
        started: runtime.clock(),
        value,
        first_value: value,
        log: Vec::new(),
        told: BTreeMap::from([(local.name, (local.address, local.meta))]),
        watched: Vec::new(),
        buried: BTreeSet::new(),
        heard: BTreeSet::new(),
        asked: BTreeSet::new(),
        snapshot,
        first_started,
        inbox,
        senders: BTreeSet::new(),
        own_events: 0,
        newest: BTreeMap::new(),
    };
    all.borrow_mut().running.insert(machine.clone(), process);
    let mut listen = pin!(async {
        while let Some((event, origin)) = events.next_with_origin().await {
            all.borrow_mut().note(&machine, |all| all.on_delivery(&machine, runtime.clock(), &event, origin));
            all.borrow_mut().note(&machine, |all| all.on_alarm(&machine, runtime.clock(), &event));
            all.borrow_mut().note(&machine, |all| all.on_event(&machine, runtime.clock(), event));
        }
    });
    let mut follow = pin!(async {
        while watch.changed().await {
            all.borrow_mut().note(&machine, |all| all.on_list(&machine, watch.members()));
        }
        cluster.stopped().await;
    });
    let mut join = pin!(async {
        if !delay.is_zero() {
            runtime.sleep_until(runtime.now() + delay).await;
            cluster.set_seeds(&seeds);
        }
        while match call {
            Call::Nothing => false,
            Call::Join => cluster.join(&seeds).await.is_err(),
            Call::JoinSeeds => cluster.join_seeds(&seeds, false).await.is_err(),
        } && cluster.members().len() == 1
        {
            runtime.sleep_until(runtime.now() + crate::secs(30)).await;
        }
        core::future::pending::<()>().await;
    });
    let mut speak = pin!(async {
        // What a sleeper can mistake for old is the first event of a sender.
        if all.borrow().is_drawn && !setting.suspends {
            say(&mut all.borrow_mut(), &cluster, runtime.clock(), false);
        }
        match traffic {
            Some(traffic) => talk(&all, &cluster, &runtime, traffic, setting.asks_by_name).await,
            None => core::future::pending().await,
        }
    });
    let mut reader = pin!(read(&all, &machine, &cluster, setting));
    core::future::poll_fn(|cx| {
        let _never = join.as_mut().poll(cx);
        let is_over = listen.as_mut().poll(cx).is_ready() || speak.as_mut().poll(cx).is_ready();
        let _never = reader.as_mut().poll(cx);
        if is_over { Poll::Ready(()) } else { follow.as_mut().poll(cx) }
    })
    .await;
}

impl Observers {
    pub(super) fn check_leaders(&mut self) -> super::Checked {
        let mut leaders: Vec<_> = self.running.values().filter_map(|it| Some((it.name.clone(), it.token()?))).collect();
        forbid_if(!leaders.is_empty(), "one-leader", (leaders.len() > 1).then(|| format!("{leaders:?} lead")))?;
        let Some(new) = leaders.pop() else { return Ok(()) };
        let old = self.last_leader.replace(new.clone()).filter(|old| *old != new);
        forbid_if(
            old.is_some(),
            "token-grows",
            old.filter(|old| old.1 >= new.1).map(|old| format!("{new:?} leads after {old:?}")),
        )
    }

    pub(super) fn note(&mut self, machine: &str, check: impl FnOnce(&mut Self) -> super::Checked) {
        if let Err(Broken { rule, seen }) = check(self) {
            self.broken.get_or_insert(Broken { rule, seen: format!("the member on {machine} {seen}") });
        }
    }

    fn on_event(&mut self, machine: &str, now: Instant, event: Event) -> super::Checked {
        if let Event::Member { member, .. } | Event::Restarted { member } = &event {
            let inherits =
                |it: &&Process| it.is(member) && value_of(member).is_some_and(|value| value < it.first_value);
            let heir = self.running.values().find(inherits);
            forbid("newest-value", heir.map(|it| format!("saw {} with the value of its predecessor", it.name)))?;
        }
        let is_dead =
            matches!(&event, Event::Member { member, .. } if self.running.values().all(|it| it.name != member.name));
        let Some(process) = self.running.get_mut(machine) else { return Ok(()) };
        process.log.push((now, event.clone()));
        if let Event::Member { kind, member } = event {
            return process.on_member(kind, member, is_dead);
        } else if let Event::User { name, payload, .. } = event {
            let name = if *name == *PURGE { payload.unwrap_or(name) } else { name };
            return forbid("event-once", (!process.heard.insert(name)).then(|| "got a user event twice".to_owned()));
        } else if let Event::Query { id, name, payload, .. } = event {
            // The member that has asked notices if the answer is missing.
            let _failed = process.cluster.respond(id, b"here");
            return process.on_query(name, payload);
        } else if let Event::Isolated { .. } = event {
            process.buried.clear();
        }
        Ok(())
    }

    fn on_list(&mut self, machine: &str, members: &[Member]) -> super::Checked {
        let Some(process) = self.running.get_mut(machine) else { return Ok(()) };
        process.watched = members.to_vec();
        for (name, value) in members.iter().filter_map(|member| Some((&member.name, value_of(member)?))) {
            let newer = process.newest.insert(name.clone(), value).filter(|before| *before > value);
            forbid("newest-value", newer.map(|newer| format!("read value {value} of {name} after {newer}")))?;
        }
        Ok(())
    }
}

impl Process {
    /// Whether an entry of some list is about this process.
    pub(super) fn is(&self, member: &Member) -> bool {
        self.name == member.name && self.cluster.local().generation == member.generation
    }

    fn on_member(&mut self, kind: MemberEvent, member: Member, is_dead: bool) -> super::Checked {
        let name = member.name.clone();
        let told = |is_wrong: bool, how: &str| is_wrong.then(|| format!("was told {kind:?} of {name}, {how}"));
        match kind {
            MemberEvent::Join | MemberEvent::Update => {
                let is_foreign = member.tags().get(CLUSTER) != Some(&self.side);
                forbid("clusters-apart", told(is_foreign, "a member of the other cluster"))?;
                forbid("dead-stay-dead", told(self.buried.contains(&name), "after its departure"))?;
                let before = self.told.insert(name.clone(), (member.address, member.meta));
                let is_wrong = before.map_or(kind == MemberEvent::Update, |(address, _)| address != member.address);
                forbid("events-give-list", told(is_wrong, "which does not fit the events before"))
            }
            MemberEvent::Leave | MemberEvent::Failed | MemberEvent::Reap => {
                let before = self.told.remove(&name);
                self.buried.extend(is_dead.then(|| name.clone()));
                let is_wrong = before.is_some_and(|(address, _)| address != member.address);
                forbid("events-give-list", told(is_wrong, "at another address than it had joined at"))
            }
        }
    }

    /// The fencing token of this process, if it leads.
    pub(super) fn token(&self) -> Option<u64> {
        self.leader.as_ref()?.token()
    }

    /// When this process was first told something that matches, from `since` on.
    pub(super) fn first(&self, since: Instant, is_wanted: impl Fn(&Event) -> bool) -> Option<Instant> {
        self.log.iter().find(|(at, event)| *at >= since && is_wanted(event)).map(|(at, _)| *at)
    }

    pub(super) fn told_failed(&self, since: Instant, name: &Name) -> Option<Instant> {
        self.first(
            since,
            |event| matches!(event, Event::Member { kind: MemberEvent::Failed, member } if member.name == *name),
        )
    }

    /// Whether the events and `watch` have shown that the member `old` is a later process now.
    pub(super) fn saw_restart(&self, since: Instant, old: &Member) -> bool {
        let is_later = |member: &Member| member.name == old.name && member.generation > old.generation;
        self.first(since, |event| matches!(event, Event::Restarted { member } if member.name == old.name)).is_some()
            && self.watched.iter().any(is_later)
    }
}
