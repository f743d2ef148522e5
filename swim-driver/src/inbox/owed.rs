//! What the consumers of the earlier process are owed, and which events may have ended that process.
//!
//! The node fetches the events again that the ledger lists as waiting. Each then goes only to the consumers that lack
//! it. Those that cannot come again are counted, and reported at the start. Departures are repeated from the
//! ledger itself.

use core::net::SocketAddr;
use core::ops::RangeInclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swim_core::{LamportTime, Name};

use super::Host;
use super::departure::Departure;
use super::entry::{Body, Entry};
use super::ledger::{ALL, Account, Ledger, Note, Run, Sender};

#[derive(Debug)]
pub(super) struct Owed {
    pub(super) host: Host,
    pub(super) is_restart: bool,
    /// See [`Facts::joined`](super::Facts::joined).
    pub(super) joined: LamportTime,
    /// As at the start, without the counts and tries that have been taken out.
    ledger: Ledger,
    /// In each log that comes again, the first number that no process has delivered.
    new_from: BTreeMap<Sender, u64>,
    /// How many [suspects](Self::count_suspect) of each sender a consumer has taken.
    suspects: BTreeMap<(Account, Option<Sender>), u64>,
    /// The departures that have not been repeated yet, by the accounts that lack them.
    pub(super) departures: BTreeMap<Account, BTreeSet<Departure>>,
    /// Whether the node has heard from its cluster, and so has listed the members that have returned.
    pub(super) has_news: bool,
}

impl Owed {
    pub(super) fn new(
        mut ledger: Ledger,
        host: Host,
        is_restart: bool,
        mut rewind: impl FnMut(&[u8], u64, u64) -> Option<u64>,
        notes: &mut Vec<Note>,
    ) -> Self {
        let earlier = notes.len();
        let mut new_from = BTreeMap::new();
        for (sender @ (member, _), numbers) in &ledger.senders {
            let first = numbers.ranges().map(|(_, range)| range.start).min();
            let head = first.and_then(|first| rewind(member.as_bytes(), numbers.generation, first));
            let end = head.map_or(0, |head| head + 1);
            new_from.extend(head.map(|_| (sender.clone(), end)));

            // Events after the head come as new ones. Without a head, none comes.
            for (account, part) in numbers.parts(end..u64::MAX) {
                let count = part.end - part.start;
                let from = Some((member.clone(), numbers.generation, part.start));
                notes.push(Note::Taken(account, Run { from, count }));
                notes.extend(head.is_none().then(|| Note::Waits(account, Run::new(None, count))));
            }
        }
        notes[earlier..].iter().for_each(|note| ledger.apply(note));

        for note in ledger.outdated_tries() {
            ledger.apply(&note);
            notes.push(note);
        }
        let mut departures = BTreeMap::<_, BTreeSet<_>>::new();
        for (account, departure) in core::mem::take(&mut ledger.departures).into_keys() {
            departures.entry(account).or_default().insert(departure);
        }
        let (joined, suspects) = (LamportTime(u64::MAX), BTreeMap::new());
        Self { host, is_restart, joined, ledger, new_from, suspects, departures, has_news: false }
    }

    /// Passes the departures that all consumers lack to these accounts.
    pub(super) fn share_departures(&mut self, accounts: RangeInclusive<Account>, notes: &mut Vec<Note>) {
        for departure in self.departures.remove(&ALL).unwrap_or_default() {
            for account in accounts.clone() {
                if self.departures.entry(account).or_default().insert(departure.clone()) {
                    notes.push(Note::Departure { account, departure: departure.clone(), waits: true });
                }
            }
            notes.push(Note::Departure { account: ALL, departure, waits: false });
        }
    }

    /// Forgets the departures of a member that is back at this address.
    pub(super) fn forget_departures(&mut self, name: &Name, address: SocketAddr, notes: &mut Vec<Note>) {
        let first = Departure { name: name.clone(), address, has_left: false, meta: Box::default() };
        for (&account, departures) in &mut self.departures {
            while let Some(departure) = departures.range(&first..).next().cloned()
                && (&departure.name, departure.address) == (name, address)
            {
                departures.remove(&departure);
                notes.push(Note::Departure { account, departure, waits: false });
            }
        }
    }

    /// The accounts of the earlier process.
    pub(super) fn accounts(&self) -> impl Iterator<Item = Account> {
        let numbered = self.ledger.senders.values().flat_map(|numbers| numbers.ranges()).map(|(account, _)| account);
        numbered.chain(self.ledger.counts.keys().chain(self.departures.keys()).copied())
    }

    /// How many events each account must be told that it has missed. They cease to wait, so queue the reports in the
    /// same call.
    pub(super) fn take_counts(&mut self, notes: &mut Vec<Note>) -> BTreeMap<Account, u64> {
        let counts = core::mem::take(&mut self.ledger.counts);
        for (&account, &count) in &counts {
            notes.push(Note::Taken(account, Run::new(None, count)));
            notes.extend((account != ALL).then_some(Note::Gone(account)));
        }
        counts
    }

    /// Divides an event or a report among the accounts that lack it, in the order of the numbers. The shares cease to
    /// wait, so queue them in the same call. Returns `None` if all of it is new.
    pub(super) fn share(&self, entry: &Arc<Entry>, notes: &mut Vec<Note>) -> Option<Vec<(Account, Arc<Entry>)>> {
        let origin = entry.origin.as_ref().filter(|_| !self.new_from.is_empty())?;
        let sender = (origin.member.clone(), origin.generation.0 as u32);
        let new_from = *self.new_from.get(&sender).filter(|new_from| origin.number < **new_from)?;
        let end = origin.number.saturating_add(entry.user_events());
        let numbers = self.ledger.senders.get(&sender);
        let mut parts = numbers.map(|it| it.parts(origin.number..end.min(new_from))).unwrap_or_default();
        parts.extend((end > new_from).then_some((ALL, new_from..end)));

        let mut shares = Vec::new();
        for (account, part) in parts {
            let (mut first, count) = (origin.clone(), part.end - part.start);
            first.number = part.start;
            notes.push(Note::Taken(account, Run::new(Some(&first), count)));
            let part = || Arc::new(Entry::report(entry.order, count, Some(first)));
            shares.push((account, if entry.is_report() { part() } else { entry.clone() }));
        }
        Some(shares)
    }

    /// How often earlier processes have noted that they hand the first of these events to the account.
    pub(super) fn take_tries(&mut self, account: Account, run: &Run) -> u64 {
        let tried = self.ledger.tries.remove(&(account, run.sender()));
        tried.filter(|tried| tried.first() == run.first()).map_or(0, |tried| tried.count)
    }

    /// If the account takes an entry that may have ended the earlier process, returns which one of its sender that is,
    /// counting from 1. An event that was sent after our start cannot have done that.
    pub(super) fn count_suspect(&mut self, account: Account, entry: &Entry, run: &Run) -> Option<u64> {
        if !self.is_restart || matches!(entry.body, Body::User { ltime, .. } if ltime >= self.joined) {
            return None;
        }
        let count = self.suspects.entry((account, run.sender())).or_default();
        *count += 1;
        Some(*count)
    }
}
