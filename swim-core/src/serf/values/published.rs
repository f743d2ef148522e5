//! The values that one member has published, as far as we know them.
//!
//! Each change has a version, which is one higher than that of the previous change. So a node knows exactly which
//! changes it has missed. It also need not remember removed keys: if it knows all changes up to some version, and
//! receives an earlier change to a key that it does not have, the key must have been removed since then.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::serf::values::{Stored, Values};
use crate::wire::message::anti_entropy::fingerprint;
use crate::wire::serf::{Entry, ValuesUpdate};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Published {
    /// The [`Generation`](crate::Generation) of the process that has published the values. Values of a higher
    /// generation replace all values of a lower one.
    pub(super) generation: u64,
    /// We know all changes up to this version.
    pub(super) complete: u64,
    /// Later changes that we know, although we still lack some changes before them. Each pair `(from, to)` stands for
    /// the changes after version `from` up to version `to`. The pairs are in order, and between them are changes that
    /// we lack.
    ahead: Vec<(u64, u64)>,
    /// The highest generation and version that we have heard of. If they are higher than ours, we lack changes.
    latest: (u64, u64),
    pub(super) values: Values,
    /// The sum of the fingerprints of the `values`.
    content: u32,
    /// Recently removed keys, each with the version of the change that removed it.
    removed: BTreeMap<Box<str>, u64>,
    /// Removed keys are remembered only if they were removed after this version.
    forgotten: u64,
    /// The cost of all keys and values, see [`cost`].
    pub(super) len: usize,
}

/// What an update has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Merged {
    /// Whether the update contained anything that we did not know.
    pub(super) is_new: bool,
    /// The keys whose values are different now.
    pub(super) changed: Vec<String>,
}

impl Published {
    /// The values of a member that has not published anything in this generation yet.
    pub(super) fn new(generation: u64) -> Self {
        Self { generation, latest: (generation, 0), ..Self::default() }
    }

    /// A fingerprint that is the same on all members that know the same changes.
    pub(super) fn fingerprint(&self, owner: &[u8]) -> u32 {
        fingerprint(&[owner, &self.generation.to_le_bytes(), &self.complete.to_le_bytes()])
    }

    /// Whether the values are exactly those of the version `complete`, and we await no later one.
    pub(super) fn is_whole(&self) -> bool {
        !self.lacks() && self.ahead.is_empty()
    }

    /// A fingerprint of the values, if they are whole.
    pub(super) fn content(&self) -> Option<u32> {
        self.is_whole().then_some(self.content)
    }

    /// Lower bound for the encoded length of the keys and values, in bytes.
    pub(super) fn len_min(&self) -> usize {
        self.values_cost() - KEY_COST * self.values.len()
    }

    /// What the values cost, without the removed keys.
    pub(super) fn values_cost(&self) -> usize {
        self.len - self.removed.keys().map(|key| cost(key, None)).sum::<usize>()
    }

    /// Whether others know changes that we do not know.
    pub(super) fn lacks(&self) -> bool {
        (self.generation, self.complete) < self.latest
    }

    /// Sets or removes a value of our own. Returns the version of this change.
    pub(super) fn change(&mut self, key: &str, value: Option<&[u8]>) -> u64 {
        let version = self.complete + 1;
        self.put(&Entry { key, version, value });
        self.complete = version;
        self.latest = (self.generation, version);
        self.forget_removed();
        version
    }

    /// Begins a new generation with the same values. This is necessary if other members know a higher generation or
    /// version, published by an earlier process with our name, because they would ignore our values.
    pub(super) fn renew(&mut self, generation: u64) {
        self.generation = generation;
        self.latest = (generation, self.complete);
    }

    /// Stops requesting changes that no member could send us. Probably their owner failed before any member received
    /// them. If a member has them after all, a comparison with that member finds them.
    pub(super) fn give_up(&mut self) {
        self.latest = (self.generation, self.complete);
    }

    /// Applies the changes after `update.since` up to `update.version`. If `since` is 0, the update contains all
    /// values. Otherwise, if the two are equal, it only announces that version.
    pub(super) fn merge(&mut self, update: &ValuesUpdate<'_>) -> Merged {
        let ValuesUpdate { generation, since, version, entries, .. } = *update;
        let is_first = (generation, version) > self.latest;
        self.latest = self.latest.max((generation, version));

        if generation > self.generation && since > 0 {
            // The update does not contain all values of the new generation. Keep the old values until we get all new
            // ones.
            return Merged { is_new: is_first, changed: Vec::new() };
        }
        let is_announcement = since > 0 && since >= version;
        let is_known = is_announcement || self.knows(since, version);
        if generation < self.generation || (generation == self.generation && is_known) {
            return Merged { is_new: is_first, changed: Vec::new() };
        }

        let changed = if since == 0 {
            let before = self.values.clone();
            if generation > self.generation {
                *self = Self { latest: self.latest, ..Self::new(generation) };
            }
            self.keep_only(update);
            for entry in entries {
                self.put(&entry);
            }
            self.forgotten = self.forgotten.max(version);
            before.differences(&self.values)
        } else {
            // Compare only the updated keys, because there may be very many others.
            entries.filter_map(|entry| self.put(&entry)).map(String::from).collect()
        };

        self.cover(since, version);
        self.forget_removed();
        Merged { is_new: true, changed }
    }

    /// Encodes the changes that another member lacks if it knows `generation` up to the version `since`. Encodes all
    /// values if `generation` is not the current one, or if we have forgotten some removals after `since`. Must not be
    /// called while we lack some changes ourselves.
    pub(super) fn encode_since(&self, owner: &[u8], generation: u64, since: u64, out: &mut Vec<u8>) {
        debug_assert!(self.is_whole(), "what we say is complete");
        let is_known = generation == self.generation && since >= self.forgotten;
        let since = if is_known { since.min(self.complete) } else { 0 };
        let values = self.values.stored().filter(|(_, stored)| stored.version > since);
        let values = values.map(|(key, stored)| Entry { key, version: stored.version, value: Some(&stored.bytes) });
        let removed = self.removed.iter().filter(|(_, version)| since > 0 && **version > since);
        let removed = removed.map(|(key, version)| Entry { key, version: *version, value: None });
        let entries: Vec<_> = values.chain(removed).collect();
        ValuesUpdate::write((owner, self.generation), (since, self.complete), entries.into_iter(), out);
    }

    /// Encodes a message that tells which version we know, but not the values.
    pub(super) fn encode_version(&self, owner: &[u8], out: &mut Vec<u8>) {
        ValuesUpdate::write((owner, self.generation), (self.complete, self.complete), [].into_iter(), out);
    }

    /// Whether we know all changes after `since` up to `version`.
    fn knows(&self, since: u64, version: u64) -> bool {
        version <= self.complete || self.ahead.iter().any(|(from, to)| *from <= since && version <= *to)
    }

    /// Removes all keys that are missing from `update`, except those that were set later. `update` must contain all
    /// values.
    fn keep_only(&mut self, update: &ValuesUpdate<'_>) {
        let mut listed: Vec<&str> = update.entries.map(|entry| entry.key).collect();
        listed.sort_unstable();
        let is_gone =
            |(key, stored): &(&str, &Stored)| stored.version <= update.version && listed.binary_search(key).is_err();
        let gone: Vec<Box<str>> = self.values.stored().filter(is_gone).map(|(key, _)| key.into()).collect();
        for key in gone {
            self.take(&key);
        }
    }

    /// Applies one change, unless we know a later change to the same key. Returns the key if its value is different
    /// now.
    fn put<'e>(&mut self, entry: &Entry<'e>) -> Option<&'e str> {
        let Entry { key, version, value } = *entry;
        let known = self.values.version(key).or_else(|| self.removed.get(key).copied());
        // We know all changes up to the version `complete`. So if we do not have the key, an earlier change to it is
        // outdated: the key has been removed since then.
        if version <= known.unwrap_or(self.complete) {
            return None;
        }

        let is_changed = self.values.get(key) != value;
        self.take(key);
        self.len += cost(key, value);
        match value {
            Some(value) => {
                self.content = self.content.wrapping_add(fingerprint(&[key.as_bytes(), value]));
                self.values.insert(key, Stored { version, bytes: value.into() });
            }
            None => {
                self.removed.insert(key.into(), version);
            }
        }
        is_changed.then_some(key)
    }

    /// Forgets the value of a key, or its removal, and subtracts it from `len` and `content`.
    fn take(&mut self, key: &str) {
        if let Some(Stored { bytes, .. }) = self.values.remove(key) {
            self.len -= cost(key, Some(&bytes));
            self.content = self.content.wrapping_sub(fingerprint(&[key.as_bytes(), &bytes]));
        } else if self.removed.remove(key).is_some() {
            self.len -= cost(key, None);
        }
    }

    /// Notes that we know all changes after `since` up to `version`.
    fn cover(&mut self, since: u64, version: u64) {
        if since >= version {
            return;
        }
        let place = self.ahead.partition_point(|(from, _)| *from < since);
        self.ahead.insert(place, (since, version));

        let mut joined: Vec<(u64, u64)> = Vec::new();
        for (from, to) in self.ahead.drain(..) {
            match joined.last_mut() {
                Some((_, end)) if from <= *end => *end = to.max(*end),
                _ if from <= self.complete => self.complete = to.max(self.complete),
                _ => joined.push((from, to)),
            }
        }

        // Changes that are dropped from the list here are requested again. The last pair stays, because it shows how
        // far the values are ahead.
        if joined.len() > AHEAD_MAX {
            joined.remove(AHEAD_MAX - 1);
        }
        self.ahead = joined;
        // A gap may close after we have given it up.
        self.latest = self.latest.max((self.generation, self.complete));
    }

    /// If we remember more than [`REMOVED_MAX`] removed keys, forgets those that were removed first. Keys that were
    /// removed after the version `complete` do not count and are kept, because an earlier value may still arrive.
    fn forget_removed(&mut self) {
        let mut versions: Vec<u64> = self.removed.values().copied().filter(|at| *at <= self.complete).collect();
        let excess = versions.len().saturating_sub(REMOVED_MAX);
        if excess == 0 {
            return;
        }

        versions.sort_unstable();
        let last = versions[excess - 1];
        self.forgotten = self.forgotten.max(last);
        let Self { removed, len, .. } = self;
        removed.retain(|key, version| {
            let is_kept = *version > last;
            if !is_kept {
                *len -= cost(key, None);
            }
            is_kept
        });
    }

    pub(super) fn check(&self) {
        let values = self.values.stored().map(|(key, stored)| cost(key, Some(&stored.bytes)));
        let removed = self.removed.keys().map(|key| cost(key, None));
        assert_eq!(self.len, values.chain(removed).sum::<usize>(), "every byte is counted");
        assert!(self.ahead.iter().all(|(from, to)| *from > self.complete && from < to), "{:?}", self.ahead);
        assert!(self.ahead.is_sorted_by(|(_, end), (from, _)| end < from), "{:?}", self.ahead);
        assert!((self.generation, self.complete) <= self.latest, "what we know is known");
    }
}

/// How many bytes a key and its value count towards the size limits: their lengths, plus [`KEY_COST`] for the other
/// memory that each key needs.
pub(super) const fn cost(key: &str, value: Option<&[u8]>) -> usize {
    KEY_COST + key.len() + if let Some(value) = value { value.len() } else { 0 }
}

/// The overhead of each key in bytes, see [`cost`].
const KEY_COST: usize = 64;
/// Number of removed keys that we remember for each member, to tell other members that have missed the removals. If a
/// member has missed even earlier removals, we send it all values.
const REMOVED_MAX: usize = 16;
/// Maximum number of gaps in the changes that we know.
const AHEAD_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use alloc::string::ToString as _;

    use proptest::prelude::*;

    use super::*;

    fn merge(to: &mut Published, message: &[u8]) -> Merged {
        let merged = to.merge(&ValuesUpdate::read(&message[1..]).unwrap());
        to.check();
        merged
    }

    fn since(of: &Published, generation: u64, version: u64) -> Vec<u8> {
        let mut out = Vec::new();
        of.encode_since(b"o", generation, version, &mut out);
        out
    }

    /// The message about the last change, as the owner sends it to all members.
    fn last(of: &Published) -> Vec<u8> {
        since(of, of.generation, of.complete - 1)
    }

    #[test]
    fn changes_arrive_in_any_order() {
        let (mut owner, mut other) = (Published::new(1), Published::default());
        let mut messages = Vec::new();
        for value in [&b"1"[..], b"2", b"3"] {
            owner.change("k", Some(value));
            messages.push(last(&owner));
        }
        owner.change("k", None);
        messages.push(last(&owner));
        assert_eq!(merge(&mut other, &messages[0]), Merged { is_new: true, changed: ["k".into()].into() });
        merge(&mut other, &messages[3]);
        assert!(other.values.is_empty() && other.lacks());
        merge(&mut other, &messages[1]);
        assert!(other.values.is_empty(), "nothing older comes back");
        merge(&mut other, &messages[2]);
        assert_eq!((other.complete, other.lacks()), (4, false));
        assert_eq!(merge(&mut other, &messages[2]), Merged::default());
        assert_eq!(other.fingerprint(b"o"), owner.fingerprint(b"o"));
    }

    /// A member that was away while a key was removed does not restore it, even if no member remembers the removal.
    #[test]
    fn removals_are_forgotten_safely() {
        let (mut owner, mut away) = (Published::new(1), Published::default());
        owner.change("old", Some(b"1"));
        merge(&mut away, &since(&owner, 0, 0));
        owner.change("old", None);
        for n in 0..2 * REMOVED_MAX {
            owner.change(&n.to_string(), Some(b"1"));
            owner.change(&n.to_string(), None);
        }
        owner.check();
        assert_eq!(owner.removed.len(), REMOVED_MAX);
        merge(&mut owner, &since(&away, 0, 0));
        assert!(owner.values.is_empty());
        let message = since(&owner, 1, away.complete);
        merge(&mut away, &message);
        assert!(away.values.is_empty() && !away.lacks());
    }

    #[test]
    fn a_new_generation_replaces_everything_at_once() {
        let (mut before, mut other) = (Published::new(1), Published::default());
        before.change("a", Some(b"1"));
        before.change("b", Some(b"1"));
        merge(&mut other, &since(&before, 0, 0));
        let mut after = Published::new(2);
        after.change("b", Some(b"1"));
        after.change("c", Some(b"1"));
        merge(&mut other, &last(&after));
        assert!(
            other.values.get("a").is_some() && other.lacks(),
            "the old values stay until the new ones are complete"
        );
        let message = since(&after, other.generation, other.complete);
        let merged = merge(&mut other, &message);
        assert_eq!(merged.changed, ["a", "c"], "the value of b is the same");
        assert_eq!(merge(&mut other, &since(&before, 0, 0)), Merged::default());
        assert_eq!(other.values, after.values);
    }

    #[test]
    fn announcements() {
        let (mut owner, mut other) = (Published::new(1), Published::default());
        owner.change("k", Some(b"1"));
        let mut announced = Vec::new();
        owner.encode_version(b"o", &mut announced);
        assert!(merge(&mut other, &announced).is_new && other.lacks());
        assert!(!merge(&mut other, &announced).is_new);
        let message = since(&owner, other.generation, other.complete);
        merge(&mut other, &message);
        assert!(!other.lacks());
    }

    #[test]
    fn gaps_may_close_after_they_were_given_up() {
        for gaps in [1, 2 * AHEAD_MAX] {
            let (mut owner, mut other) = (Published::new(1), Published::default());
            let messages = Vec::from_iter((0..=2 * gaps).map(|n| {
                owner.change("k", Some(&n.to_le_bytes()));
                last(&owner)
            }));
            for message in messages.iter().step_by(2) {
                merge(&mut other, message);
            }
            other.give_up();
            for message in &messages {
                merge(&mut other, message);
                assert_eq!(other.is_whole(), other.complete == owner.complete, "{other:?}");
            }
            assert_eq!(other.content(), owner.content());
        }
    }

    proptest! {
        /// Members may miss changes, receive them late, request them from each other, and give them up. In the end, all
        /// have the owner's values.
        #[test]
        fn all_agree_in_the_end(steps in prop::collection::vec((0..5_u8, any::<u8>(), 0..3_usize, 0..3_usize), 0..120)) {
            let (mut owner, mut others) = (Published::new(1), [(); 3].map(|()| Published::default()));
            let mut sent = Vec::new();
            for (step, number, from, to) in steps {
                match step {
                    0 => {
                        let key = (number % 40).to_string();
                        owner.change(&key, (number < 128).then_some(&[number]));
                        sent.push(last(&owner));
                    }
                    1 if !sent.is_empty() => {
                        merge(&mut others[to], &sent[usize::from(number) % sent.len()]);
                    }
                    2 if others[from].is_whole() => {
                        let message = since(&others[from], others[to].generation, others[to].complete);
                        merge(&mut others[to], &message);
                    }
                    3 => others[to].give_up(),
                    _ => {
                        let message = since(&owner, others[to].generation, others[to].complete);
                        merge(&mut others[to], &message);
                        prop_assert_eq!(&others[to].values, &owner.values);
                    }
                }
                owner.check();
            }
            for other in &mut others {
                let message = since(&owner, other.generation, other.complete);
                merge(other, &message);
                prop_assert_eq!(&other.values, &owner.values);
                prop_assert_eq!(other.fingerprint(b"o"), owner.fingerprint(b"o"));
            }
        }
    }
}
