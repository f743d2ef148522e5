//! User events that all members send while a step is carried out, and the rules for their delivery.

use core::cell::RefCell;
use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use serde::{Deserialize, Serialize};
use swim_driver::{Cluster, Event, EventOrigin, Name, Runtime as _};

use super::checks::NEWS;
use super::observer::{Observers, Process};
use super::operator::Operator;
use super::requests::ask_some;
use super::world::Act;
use super::{Checked, forbid, forbid_if};
use crate::rng::Rng;
use crate::{Simulated, ms, secs};

/// The user events that go with each step of a [`Script`](super::Script).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Traffic {
    /// The mean time between two events in the whole cluster.
    pub every: Duration,
    /// How many events are sent from the start of each step.
    pub count: u64,
    /// Whether members retain events for only 5 s, and no more than about 100.
    pub is_forgetful: bool,
}

/// A process that sends events: the member's name, and the part of its generation that never changes.
pub(super) type Sender = (Name, u32);

/// What a process has been told about the events of each sender.
#[derive(Default)]
pub(super) struct Inbox {
    /// The last number that was delivered, or reported as missed.
    last: BTreeMap<Sender, u64>,
    /// How many events the sender had sent when the process was told that it is a member. All later ones are owed.
    before: BTreeMap<Sender, u64>,
    /// When a gap has last ended because its sender was out of reach. All holes behind it end with it.
    given_up: BTreeMap<Sender, Instant>,
    /// The last numbers that an earlier process was told before its power failed. Its snapshot may still owe the second
    /// reader some of them.
    pub(super) before_outage: BTreeMap<Sender, u64>,
    /// The numbers that the second reader has yet to get, if there is one.
    pub(super) unread: Option<BTreeMap<Sender, VecDeque<u64>>>,
    /// Those that it is applying.
    pub(super) in_hand: Option<(Sender, Range<u64>)>,
}

impl Inbox {
    /// The number of a sender's last event that was delivered, or reported as missed.
    pub(super) fn last_of(&self, sender: &Sender) -> u64 {
        self.last.get(sender).copied().unwrap_or(0)
    }

    /// Returns whether the earlier process had a second reader, too.
    pub(super) fn expect_reader(&mut self) -> bool {
        let had_one = self.unread.is_some();
        self.unread.get_or_insert_default();
        had_one
    }
}

/// Sends the share of one of `members` members.
pub(super) async fn talk(
    all: &RefCell<Observers>,
    cluster: &Cluster<Simulated>,
    runtime: &Simulated,
    (traffic, members): (Traffic, u32),
    asks_by_name: bool,
) {
    loop {
        let left = all.borrow().events_left;
        let idle = ms(200).max(all.borrow().waits_until.map_or(ms(0), |end| end - runtime.clock()));
        runtime.sleep_until(runtime.now() + if left == 0 { idle } else { traffic.every * members }).await;
        let mut all = all.borrow_mut();
        if left > 0 && all.events_left > 0 {
            all.events_left -= 1;
            let is_long = all.is_drawn;
            say(&mut all, cluster, runtime.clock(), is_long);
            if asks_by_name {
                ask_some(cluster, all.sent.len() as u64);
            }
        }
    }
}

/// Sends an event whose name is a serial number, and whose payload begins with the sender's name and a space. Returns
/// whether it was accepted.
pub(super) fn say(all: &mut Observers, cluster: &Cluster<Simulated>, now: Instant, is_long: bool) -> bool {
    let (serial, mut payload) = (all.sent.len() as u64, cluster.local().name.as_bytes().to_vec());
    if is_long {
        payload.push(b' ');
        payload.extend(padding(serial));
    }
    all.sent.push(now);
    cluster.user_event(serial.to_be_bytes(), Some(&payload), false).is_ok()
}

/// Bytes that cannot be compressed.
pub(super) fn padding(seed: u64) -> impl Iterator<Item = u8> {
    let mut rng = Rng::new(seed);
    (0..PADDING / 8).flat_map(move |_| rng.next_u64().to_le_bytes())
}

impl Process {
    pub(super) fn sender(&self) -> Option<Sender> {
        Some((self.name.clone(), self.cluster.local().generation?.0 as u32))
    }
}

impl Observers {
    /// Checks that the events of each sender come in order, and that none is left out silently.
    pub(super) fn on_delivery(
        &mut self,
        machine: &str,
        now: Instant,
        event: &Event,
        origin: Option<EventOrigin>,
    ) -> Checked {
        if let Event::Member { member, .. } | Event::Restarted { member } = event {
            let other = self.running.values().find(|it| it.name == member.name);
            let known = member.generation.map(|generation| (member.name.clone(), generation.0 as u32));
            let sent = other.filter(|it| it.sender() == known).map(|it| it.cluster.stats().user_events);
            // Its own events may still be on their way to its program, so all that are count as its own.
            let sent = sent.zip(other).map(|(all, it)| it.own_events + all - it.heard.len() as u64);
            if let (Some(known), Some(sent), Some(process)) = (known, sent, self.running.get_mut(machine)) {
                process.inbox.before.entry(known).or_insert(sent);
            }
        }
        let count = if let Event::Missed { count } = event { *count } else { 1 };
        if !matches!(event, Event::User { .. } | Event::Missed { .. }) {
            return Ok(());
        }
        let Some(origin) = origin else {
            return forbid("event-order", Some("got an event without a sender".to_owned()));
        };
        let (EventOrigin { member, number, .. }, sender) =
            (&origin, (origin.member.clone(), origin.generation.0 as u32));
        let host = self.running.iter().find(|(_, it)| it.name == *member && it.sender().as_ref() == Some(&sender));
        let (runs, is_reached) =
            (host.is_some(), self.is_clear(now) && host.is_some_and(|(host, _)| self.connects(now, machine, host)));
        // A few events may have been on their way when a long outage began, and later ones may have overtaken them.
        let is_overtaken = count <= IN_FLIGHT_MAX && self.troubled_since.is_some_and(|since| now - since >= GAP_WAIT);
        let sent = self.sent_by.entry(sender.clone()).or_default();
        // The sender is the first to be told.
        sent.resize(sent.len().max((number + count - 1) as usize), now);
        let (first_sent, last_sent) = (sent[*number as usize - 1], sent[(number + count) as usize - 2]);
        let is_overtaken = if self.is_drawn { !is_reached && now - first_sent >= GAP_WAIT } else { is_overtaken };
        let may_miss = !runs || self.is_forgetful || is_overtaken || now - last_sent >= RETENTION;
        let Some(process) = self.running.get_mut(machine) else { return Ok(()) };
        if let Some(unread) = &mut process.inbox.unread {
            unread.entry(sender.clone()).or_default().extend(*number..number + count);
        }
        process.senders.insert(sender.clone());
        process.own_events += u64::from(*member == process.name && runs);
        if let Event::User { name, payload: Some(payload), .. } = event
            && let Ok(serial) = <[u8; 8]>::try_from(&**name).map(u64::from_be_bytes)
        {
            forbid(
                "event-order",
                (payload.split(|byte| *byte == b' ').next() != Some(member.as_bytes()))
                    .then(|| format!("got {event:?} from {member}")),
            )?;
            let age = process.first_started.saturating_duration_since(self.sent[serial as usize]);
            let is_old = age > OLD;
            forbid("no-old-events", is_old.then(|| format!("got an event of {member} from {age:?} before its start")))?;
        }
        let last = process.inbox.last.insert(sender.clone(), number + count - 1).unwrap_or(0);
        forbid("event-order", (*number <= last).then(|| format!("got event {number} of {member} after {last}")))?;
        let owed = process.inbox.before.get(&sender).map(|before| last.max(*before) + 1).filter(|owed| owed < number);
        forbid("event-or-missed", owed.map(|owed| format!("got event {number} of {member}, and no word of {owed}")))?;
        let is_missed = matches!(event, Event::Missed { .. });
        let missed = || format!("missed {count} events of {member} from {number} on");
        forbid_if(is_missed, "true-missed", (*number <= last || last_sent + OLD < process.first_started).then(missed))?;
        process.inbox.given_up.extend((is_missed && is_overtaken).then(|| (sender.clone(), now)));
        forbid_if(
            !may_miss && process.inbox.given_up.get(&sender) != Some(&now),
            "event-retained",
            is_missed.then(missed),
        )
    }
}

impl Operator<'_> {
    /// Starts the traffic of a step, and lets it get going.
    pub(super) async fn start_traffic(&self, act: &Act) -> Checked {
        let has_its_own = matches!(
            act,
            Act::UnderLoad(_)
                | Act::Routine(_)
                | Act::Absence(..)
                | Act::Offline(_)
                | Act::Transfer(..)
                | Act::LongQueue(_)
        );
        let Some(traffic) = self.script.traffic.filter(|_| !has_its_own) else { return Ok(()) };
        // Enough to keep a narrow border busy when it is back.
        let is_long_cut = matches!(act, Act::ZoneCut(time) if *time > GAP_WAIT);
        self.all.borrow_mut().events_left = traffic.count * if is_long_cut { 6 } else { 1 };
        self.wait(ms(500)).await?;
        self.all.borrow_mut().troubled_since = Some(self.sim.clock());
        Ok(())
    }

    /// Ends the traffic of a step. Then each process must get to the last event that any other one has had, also
    /// before a restart.
    pub(super) async fn catch_up(&self) -> Checked {
        if self.script.traffic.is_none() && !self.setting.is_drawn {
            return Ok(());
        }
        self.all.borrow_mut().events_left = 0;
        self.all.borrow_mut().troubled_since = None;
        self.wait(ms(10)).await?;
        // The log of a sender that has ended is compared for only a day.
        let is_forgotten = |sender| {
            let all = self.all.borrow();
            let last = all.sent_by.get(&sender).and_then(|times| times.last());
            last.is_some_and(|at| self.sim.clock() - *at > secs(24 * 3600))
                && all.running.values().all(|it| it.sender().as_ref() != Some(&sender))
        };
        let behind = |it: &Process, other: &Process| {
            other.inbox.last.iter().find_map(|(sender, theirs)| {
                // A newcomer may get the events of a sender that it has never known. Then it is owed the rest as well,
                // if they are retained: the loss of events from before its join is not reported.
                let begun = (it.senders.contains(sender) && !self.all.borrow().is_forgetful).then_some(&0);
                let before = it.inbox.before.get(sender).or(begun)?;
                let ours = it.inbox.last.get(sender).map_or(before, |last| last.max(before));
                (ours < theirs && !is_forgotten(sender.clone()))
                    .then(|| format!("is at event {ours} of {}, and {} at {theirs}", sender.0, other.name))
            })
        };
        self.within("event-or-missed", CATCH_UP + self.backlog() * 6, || self.any_pair(behind)).await?;
        let unread = |it: &Process| {
            let mut all = it.inbox.unread.iter().flatten();
            all.find_map(|(sender, due)| Some(format!("has not read event {} of {}", due.front()?, sender.0)))
        };
        self.within("reader-once", CATCH_UP + self.backlog() * 6, || self.any(unread)).await
    }

    /// How long the events of a step may occupy the border.
    pub(super) fn backlog(&self) -> Duration {
        self.setting.transfer(self.script.traffic.map_or(0, |traffic| traffic.count) * PADDING * 2)
    }

    /// After a power failure, the next process with this snapshot may begin anywhere up to where this one is.
    pub(super) fn note_outage(&self, machine: &str) {
        let Observers { running, disks, .. } = &mut *self.all.borrow_mut();
        if let Some(Process { snapshot: Some(path), inbox, .. }) = running.get(machine)
            && let Some((_, next)) = disks.get_mut(path)
        {
            for (sender, last) in inbox.before_outage.iter().chain(&inbox.last) {
                let known = next.before_outage.entry(sender.clone()).or_default();
                *known = (*known).max(*last);
            }
        }
    }

    /// The next process with the snapshot of this one, which has stopped or is killed, must go on exactly where it is.
    pub(super) async fn hand_down(&self, machine: &str, is_killed: bool) {
        if self.setting.is_drawn {
            self.sim.sleep(ms(1)).await; // The program reads its last events.
            let Observers { running, disks, .. } = &mut *self.all.borrow_mut();
            if let Some(Process { snapshot: Some(path), inbox, .. }) = running.get_mut(machine) {
                inbox.put_back(is_killed);
                disks.entry(path.clone()).and_modify(|disk| disk.1 = core::mem::take(inbox));
            }
        }
    }

    /// Once all is delivered, members must stop comparing and fetching.
    pub(super) async fn end_repair(&self) -> Checked {
        let work = |it: &Process| {
            let stats = it.cluster.stats();
            (stats.compares_started, stats.user_events_fetched, stats.user_events_missed)
        };
        let measure = async || {
            let before: BTreeMap<_, _> =
                self.all.borrow().running.values().map(|it| (it.name.clone(), work(it))).collect();
            self.wait(NEWS).await?;
            let busy = |it: &Process| {
                let (before, now) = (before[&it.name], work(it));
                (before != now).then(|| format!("has gone on from {before:?} to {now:?} compared, fetched and missed"))
            };
            Ok(self.any(busy))
        };
        self.in_time("repair-ends", measure).await
    }
}

/// The longest wait for an event.
pub(super) const GAP_WAIT: Duration = secs(30);
/// A node that was alone for a while brings its events along when it joins.
const OLD: Duration = secs(60);
const RETENTION: Duration = secs(3600);
/// Random bytes in each event of a drawn world.
const PADDING: u64 = 400;
const IN_FLIGHT_MAX: u64 = 20;
/// That wait, and time for the news to spread.
const CATCH_UP: Duration = secs(40);
