//! The values of all members: merges received changes, compares our values with those that another member knows, and
//! requests those that we lack.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::cx::Cx;
use crate::ids::{Generation, Incarnation, MemberId};
use crate::log::{Escaped, log_some};
use crate::roster::Roster;
use crate::serf::Serf;
use crate::serf::config::Life;
use crate::serf::event::Event;
use crate::serf::member::Status;
use crate::serf::status::records::Records;
use crate::serf::values::published::{Merged, Published, cost};
use crate::serf::values::{VALUES_LEN_MAX, Values};
use crate::swim::Swim;
use crate::swim::anti_entropy::ranges::ReconciledSet;
use crate::swim::dissemination::Outcome;
use crate::swim::members::generation::{Succession, is_plausible};
use crate::swim::protocol::STARTS_WITH_VALUES;
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message;
use crate::wire::reader::{Reader, usize_of};
use crate::wire::serf::event_log::LogId;
use crate::wire::serf::{ValuesUpdate, Wanted, kind};

/// The values of all members that have published any.
#[derive(Debug, Default)]
pub(crate) struct Store {
    published: BTreeMap<MemberId, Published>,
    /// The sum of the fingerprints of all live members' values. `None` if it must be computed again.
    digest: Option<u32>,
    /// The total cost of the values of all members, see [`cost`](super::published::cost).
    len: usize,
    /// The values that we still have to request, by the member that has published them.
    wants: BTreeMap<MemberId, Want>,
    /// Whether we have learned of missing values since [`Serf::has_new_wants`] was last called.
    has_new_wants: bool,
    /// The version of our own values, if they have changed since our last user event.
    own_change: Option<u64>,
    /// The last changes that have overtaken the first values of their owner, and so cannot be merged yet.
    early: VecDeque<(MemberId, Vec<u8>)>,
}

/// Values that we have to request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Want {
    /// When to request the missing values. If they were only announced, we request them immediately. Otherwise they are
    /// probably on their way, so we wait for them first.
    pub(crate) at: Instant,
    /// The address of the member that told us about the missing values, and so probably has them.
    pub(crate) from: SocketAddr,
    /// Number of requests that did not return the missing values.
    pub(crate) tries: u32,
}

impl Store {
    /// Keeps a change of a newer generation than we have values of, until all values of that generation arrive. Must be
    /// called after `merge`, which does not apply such a change.
    fn hold_if_early(&mut self, owner: MemberId, update: &ValuesUpdate<'_>, bytes: &[u8]) {
        let is_change = (1..update.version).contains(&update.since) && bytes.len() <= EARLY_LEN_MAX;
        if is_change && self.published.get(&owner).is_some_and(|known| known.generation < update.generation) {
            if self.early.len() == EARLY_MAX {
                self.early.pop_front();
            }
            self.early.push_back((owner, bytes.to_vec()));
        }
    }

    /// Removes and returns the changes that `hold_if_early` has kept for this owner, oldest first.
    fn take_early(&mut self, owner: MemberId) -> Vec<Vec<u8>> {
        let (taken, others): (VecDeque<_>, _) = self.early.drain(..).partition(|(id, _)| *id == owner);
        self.early = others;
        taken.into_iter().map(|(_, bytes)| bytes).collect()
    }

    /// Whether a member's key has this value already, and what its other values cost.
    pub(super) fn compare(&self, id: MemberId, key: &str, value: Option<&[u8]>) -> (bool, usize) {
        let Some(published) = self.published.get(&id) else { return (value.is_none(), 0) };
        let known = published.values.get(key);
        let known_cost = if known.is_some() { cost(key, known) } else { 0 };
        (known == value, published.values_cost() - known_cost)
    }

    /// Changes our own values.
    pub(super) fn change_own<T>(
        &mut self,
        local: MemberId,
        generation: Generation,
        change: impl FnOnce(&mut Published) -> T,
    ) -> T {
        let own = self.published.entry(local).or_insert_with(|| Published::new(generation.0));
        let before = own.len;
        let result = change(own);
        self.len = self.len - before + own.len;
        self.own_change = Some(own.complete);
        self.digest = None;
        result
    }

    pub(in crate::serf) const fn take_own_change(&mut self) -> Option<u64> {
        self.own_change.take()
    }

    pub(in crate::serf) fn is_empty(&self) -> bool {
        self.published.is_empty()
    }

    /// Number of members of whose values we have heard.
    pub(crate) fn owners(&self) -> usize {
        self.published.len()
    }

    pub(crate) fn values(&self, id: MemberId) -> Values {
        self.published.get(&id).map(|published| published.values.clone()).unwrap_or_default()
    }

    pub(in crate::serf) fn remove(&mut self, id: MemberId) {
        if let Some(published) = self.published.remove(&id) {
            self.len -= published.len;
            self.digest = None;
        }
        self.wants.remove(&id);
    }

    /// Removes a member's values if they are from a process other than the `current` one. Returns their keys, if any.
    pub(in crate::serf) fn remove_outlived(&mut self, id: MemberId, current: Generation) -> Option<Vec<String>> {
        let published = self.published.get(&id)?;
        if let Succession::Same | Succession::Unknown = Succession::of(current, Generation(published.generation)) {
            return None;
        }
        let keys = published.values.differences(&Values::default());
        self.remove(id);
        if keys.is_empty() { None } else { Some(keys) }
    }

    /// Must be called after a member has joined, failed or left, because only the values of live members are compared.
    pub(in crate::serf) fn on_status(&mut self) {
        self.digest = None;
    }

    /// Applies an update. Returns `None`, and changes nothing, if it would exceed a limit.
    fn merge(&mut self, id: MemberId, update: &ValuesUpdate<'_>) -> Option<Merged> {
        let known = self.published.get(&id);
        let (before, generation) = known.map_or((0, 0), |known| (known.len, known.generation));
        if !is_plausible(Generation(generation), Generation(update.generation)) {
            return None;
        }

        let others = self.len - before;
        let fits = |len: usize| len <= before || (len <= VALUES_LEN_MAX && others + len <= TOTAL_LEN_MAX);
        // An update adds at most the length of its entries, and usually there is room for that. If not, apply it to a
        // copy first: it may still fit, because its entries may replace known ones.
        let added: usize = update.entries.map(|entry| cost(entry.key, entry.value)).sum();
        let (merged, len) = if fits(before + added) {
            let published = self.published.entry(id).or_default();
            let merged = published.merge(update);
            (merged, published.len)
        } else {
            let mut copy = known.cloned().unwrap_or_default();
            let merged = copy.merge(update);
            let len = copy.len;
            if !fits(len) {
                return None;
            }
            self.published.insert(id, copy);
            (merged, len)
        };

        self.len = others + len;
        self.digest = None;
        Some(merged)
    }

    /// The message that tells others all values of a member, or only their version if the message would be longer than
    /// `room` bytes. `None` if there are no values, or if we lack some.
    pub(super) fn encode(&self, roster: &Roster, id: MemberId, room: usize) -> Option<Vec<u8>> {
        let published = self.published.get(&id).filter(|published| published.is_whole())?;
        let owner = roster.slot(id).name.as_bytes();
        let mut message = Vec::new();
        if published.len_min() <= room {
            published.encode_since(owner, 0, 0, &mut message);
        }
        if message.is_empty() || message.len() > room {
            message.clear();
            published.encode_version(owner, &mut message);
        }
        Some(message)
    }

    /// Returns up to `max` members whose values should be requested by now, and removes them from `wants`.
    fn take_due(&mut self, now: Instant, max: usize) -> Vec<(MemberId, Want)> {
        let Self { published, wants, .. } = self;
        wants.retain(|id, _| published.get(id).is_some_and(Published::lacks));
        let due: Vec<_> =
            wants.iter().filter(|(_, want)| want.at <= now).map(|(id, want)| (*id, *want)).take(max).collect();
        wants.retain(|id, _| due.iter().all(|(taken, _)| taken != id));
        due
    }

    /// Stores `want` again after a request that did not return the values. After [`TRIES_MAX`] such requests, gives up
    /// until a comparison with another member finds the difference again.
    fn put_back(&mut self, id: MemberId, want: Want) {
        let Some(published) = self.published.get_mut(&id).filter(|published| published.lacks()) else { return };
        if want.tries < TRIES_MAX {
            let known = self.wants.entry(id).or_insert(want);
            known.tries = known.tries.max(want.tries);
        } else {
            self.wants.remove(&id);
            published.give_up();
        }
    }

    fn next_want(&self) -> Option<Instant> {
        self.wants.values().map(|want| want.at).min()
    }

    /// The request for those values of the member `id` that we lack.
    fn wanted<'r>(&self, roster: &'r Roster, id: MemberId) -> Wanted<'r> {
        let (generation, version) =
            self.published.get(&id).map_or((0, 0), |published| (published.generation, published.complete));
        Wanted { owner: roster.slot(id).name.as_bytes(), generation, version }
    }

    pub(in crate::serf) fn check(&self, records: &Records) {
        self.published.values().for_each(Published::check);
        assert_eq!(self.published.values().map(|published| published.len).sum::<usize>(), self.len);
        assert!(self.published.keys().all(|id| records.get(*id).status.is_some()), "of known members");
        assert!(self.wants.keys().all(|id| self.published.contains_key(id)));
    }
}

impl Records {
    /// See [`Store::wanted`].
    pub(crate) fn wanted<'r>(&self, roster: &'r Roster, id: MemberId) -> Wanted<'r> {
        self.values.wanted(roster, id)
    }

    /// Whether we know that the current process of a member has values, but have none of them.
    pub(crate) fn awaits_values(&self, roster: &Roster, id: MemberId) -> bool {
        (starts_with_values(roster, id) || self.lacks_values(id)) && !self.has_values(roster, id)
    }

    /// Whether we have values of the current process of a member. The first update that we apply for a process always
    /// contains all its values.
    pub(crate) fn has_values(&self, roster: &Roster, id: MemberId) -> bool {
        self.values.published.get(&id).is_some_and(|published| {
            let succession = Succession::of(roster.generation(id), Generation(published.generation));
            published.generation > 0 && matches!(succession, Succession::Same | Succession::Unknown)
        })
    }

    /// Up to which version we have the values of the current process of a member.
    pub(in crate::serf) fn version_of(&self, roster: &Roster, id: MemberId) -> u64 {
        if self.has_values(roster, id) { self.wanted(roster, id).version } else { 0 }
    }

    /// Whether others know changes of a member's values that we do not know.
    pub(crate) fn lacks_values(&self, id: MemberId) -> bool {
        self.values.published.get(&id).is_some_and(Published::lacks)
    }
}

/// Whether a member announces that it has had values from its start.
pub(crate) fn starts_with_values(roster: &Roster, id: MemberId) -> bool {
    roster.versions(id).features & STARTS_WITH_VALUES != 0
}

/// The values of the live members, as a set that can be compared with that of another member.
pub(crate) struct AllValues<'a> {
    pub(crate) records: &'a Records,
    pub(crate) roster: &'a Roster,
}

impl ReconciledSet for AllValues<'_> {
    type Key = MemberId;

    fn present(&self) -> impl Iterator<Item = (u32, MemberId)> {
        let Self { records, roster } = *self;
        let is_alive = |id| matches!(records.get(id).status, Some(Status::Alive | Status::Leaving));
        // Generation 0 means that we have only heard that the member has values, but know none of them yet.
        let known = records.values.published.iter().filter(|(_, published)| published.generation > 0);
        let alive = known.filter(move |(id, _)| is_alive(**id));
        alive.map(|(id, published)| (published.fingerprint(roster.slot(*id).name.as_bytes()), *id))
    }

    fn gone(&self) -> impl Iterator<Item = (u32, MemberId)> {
        core::iter::empty()
    }
}

impl AllValues<'_> {
    /// Appends the message that tells another member the values of the member `id`, or only their version if they do
    /// not fit into a packet.
    pub(crate) fn encode(&self, id: MemberId, room: usize, out: &mut Vec<u8>) {
        if let Some(message) = self.records.values.encode(self.roster, id, room.saturating_sub(1)) {
            out.push(message::kind::USER);
            out.extend_from_slice(&message);
        }
    }
}

impl Serf {
    /// Fingerprints of the version and of the content of a member's values, unless we lack some.
    pub(crate) fn values_fingerprints(&self, roster: &Roster, id: MemberId) -> Option<(u32, u32)> {
        let published = self.records.values.published.get(&id)?;
        Some((published.fingerprint(roster.slot(id).name.as_bytes()), published.content()?))
    }

    /// The digest of all live members' values, which is the sum of their fingerprints; 0 if there are none.
    pub(crate) fn values_digest(&mut self, roster: &Roster) -> u32 {
        if let Some(digest) = self.records.values.digest {
            return digest;
        }
        let fingerprints = AllValues { records: &self.records, roster };
        let digest = fingerprints.present().map(|(fingerprint, _)| fingerprint).fold(0, u32::wrapping_add);
        self.records.values.digest = Some(digest);
        digest
    }

    /// Handles a message about a member's values. `bytes` includes the kind byte of the message.
    pub(crate) fn handle_values(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, bytes: &[u8]) -> Outcome {
        let Ok(update) = ValuesUpdate::read(bytes.get(1..).unwrap_or_default()) else {
            cx.stats.messages_malformed += 1;
            return Outcome::Malformed;
        };
        let Some(owner) = cx.find(update.owner).filter(|id| self.records.get(*id).status.is_some()) else {
            return Outcome::Known; // We get the values by anti-entropy once we know the member.
        };
        if owner == self.local {
            self.refute_values(cx, swim, &update);
            return Outcome::Known;
        }
        let succession = Succession::of(cx.roster.generation(owner), Generation(update.generation));
        if let Succession::Later | Succession::NotLater = succession {
            // The values are from another process than the one that we know. If that process is a later one,
            // anti-entropy brings its values after its announcement.
            return Outcome::Known;
        }

        let Some(merged) = self.records.values.merge(owner, &update) else {
            cx.stats.values_over_limit += 1;
            return Outcome::Known;
        };
        if update.since == 0 {
            self.records.touch(owner); // The update also removes the keys that it does not name.
        } else {
            self.records.touch_keys(owner, update.entries.map(|entry| entry.key));
        }
        if merged.is_new {
            cx.stats.values_received += 1;
            log_some!(cx, DEBUG, "values_changed", member = Escaped(update.owner), version = update.version);
        }
        if !merged.changed.is_empty() {
            let member = cx.roster.slot(owner).name.clone();
            self.events.push(cx.stats, || Event::Values { member, changed: merged.changed });
        }

        self.records.values.hold_if_early(owner, &update, bytes);
        if update.since == 0 {
            for change in self.records.values.take_early(owner) {
                self.handle_values(cx, swim, &change);
            }
        }

        let version = self.records.version_of(cx.roster, owner);
        let (events, serf) = &mut self.lend();
        events.on_values(cx, serf, || LogId::of(update.owner, Generation(update.generation)), version);

        let is_announced = update.since == update.version;
        let is_wanted = self.want_values(cx, swim, owner, is_announced);
        if is_wanted && is_announced {
            return if merged.is_new { Outcome::Deferred(owner) } else { Outcome::DeferredKnown(owner) };
        }
        Outcome::new_if(merged.is_new)
    }

    /// If we lack changes of a member's values, arranges to request them: immediately if the current message only
    /// announces them, and otherwise after a delay, because they are probably on their way. Returns whether they will
    /// be requested.
    fn want_values(&mut self, cx: &mut Cx<'_>, swim: &Swim, owner: MemberId, is_announced: bool) -> bool {
        let Store { published, wants, .. } = &mut self.records.values;
        if !published.get(&owner).is_some_and(Published::lacks) {
            wants.remove(&owner);
            return false;
        }

        let Some(from) = cx.packet.from else { return false };
        let at = if is_announced { cx.now } else { cx.now + swim.dissemination.settling_time() };
        let want = wants.entry(owner).or_insert(Want { at, from, tries: 0 });
        if at < want.at {
            *want = Want { at, from, tries: 0 };
        }
        self.records.values.has_new_wants = true;
        true
    }

    /// See [`Store::take_due`].
    pub(crate) fn take_wants(&mut self, now: Instant, max: usize) -> Vec<(MemberId, Want)> {
        self.records.values.take_due(now, max)
    }

    /// See [`Store::put_back`].
    pub(crate) fn put_want_back(&mut self, id: MemberId, want: Want) {
        self.records.values.put_back(id, want);
    }

    /// Whether we are going to request the values of a member.
    pub(crate) fn wants_values_of(&self, id: MemberId) -> bool {
        self.records.values.wants.contains_key(&id)
    }

    /// Whether we have learned of missing values since the last call. If so, the caller should look for values to
    /// request.
    pub(crate) fn has_new_wants(&mut self) -> bool {
        core::mem::take(&mut self.records.values.has_new_wants)
    }

    pub(crate) fn arm_values_fetch(&self, cx: &mut Cx<'_>) {
        match self.records.values.next_want() {
            Some(at) => cx.timers.arm(Timer::ValuesFetch, at),
            None => {
                cx.timers.disarm(Timer::ValuesFetch);
            }
        }
    }

    /// Handles values that others know under our name. If an earlier process has published them, replaces them with
    /// ours, even if we have none.
    fn refute_values(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, update: &ValuesUpdate<'_>) {
        let own = self.records.values.wanted(cx.roster, self.local);
        let theirs = Generation(update.generation);
        let is_newer = (update.generation, update.version) > (own.generation, own.version);
        let generation = cx.roster.generation(self.local);
        if !is_newer || self.life() != Life::Alive || generation == Generation::NONE {
            return;
        }
        if !is_plausible(generation, theirs) {
            cx.stats.values_over_limit += 1;
            return;
        }

        // Create our entry if we have no values, because only an existing entry is published.
        self.records.values.change_own(self.local, generation, |_| {});
        if !swim.raise_generation(cx, theirs, Incarnation::NONE) {
            self.publish_all(cx, swim);
        }
    }

    /// Publishes our values again, because our generation has been raised.
    pub(crate) fn renew_values(&mut self, cx: &mut Cx<'_>, swim: &mut Swim) {
        if self.records.values.published.contains_key(&self.local) {
            let generation = cx.roster.generation(self.local);
            self.records.values.change_own(self.local, generation, |own| own.renew(generation.0));
            self.publish_all(cx, swim);
        }
    }

    /// Encodes the answer to a request for values: as many as fit into an answer, but at least those of one member.
    pub(crate) fn answer_wanted(&self, roster: &Roster, wanted: &[Wanted<'_>], out: &mut Vec<u8>) {
        let start = out.len();
        for Wanted { owner, generation, version } in wanted {
            let published = roster.find(owner).and_then(|id| self.records.values.published.get(&id));
            let Some(published) = published else { continue };
            let has_more = (published.generation, published.complete) > (*generation, *version);
            if !published.is_whole() || !has_more {
                continue;
            }

            let mut message = Vec::new();
            published.encode_since(owner, *generation, *version, &mut message);
            if out.len() > start && out.len() + message.len() > start + ANSWER_LEN_MAX {
                break;
            }
            out.extend_from_slice(&(message.len() as u32).to_le_bytes());
            out.extend_from_slice(&message);
        }
    }

    /// Handles the answer to our request for values. `bytes` includes the kind byte of the answer.
    pub(crate) fn handle_found(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, bytes: &[u8]) {
        let mut reader = Reader::new(bytes.get(1..).unwrap_or_default());
        while reader.remaining() > 0 {
            let message = reader.u32_le().and_then(|len| reader.take(usize_of(len)));
            let Ok(message @ [kind::VALUES | kind::VALUES_CHANGED, ..]) = message else {
                cx.stats.messages_malformed += 1;
                return;
            };
            self.handle_values(cx, swim, message);
        }
    }
}

/// Maximum length of an answer to a request for values, in bytes. An answer with the values of only one member may be
/// longer. Because of this limit, a node that has just joined requests the values in pieces, from many members.
const ANSWER_LEN_MAX: usize = 24 << 10;
/// Maximum total size of the values of all members, in bytes. Changes that would exceed it are refused.
const TOTAL_LEN_MAX: usize = 256 << 20;
/// Maximum number of changes in `Store::early`. If another one arrives, the oldest is dropped, and has to be requested.
const EARLY_MAX: usize = 64;
/// Maximum length in bytes of a change in `Store::early`. A longer one has to be requested.
const EARLY_LEN_MAX: usize = 2048;
/// Number of unsuccessful requests for a member's values after which we give up.
const TRIES_MAX: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::serf::Entry;

    /// An update is refused if it would make a member's values too large. Only the latest entry for each key counts. So
    /// an older entry with an empty value does not make room for other values.
    #[test]
    fn no_update_exceeds_the_limits() {
        let long = alloc::vec![0; VALUES_LEN_MAX * 2 / 3];
        let update = |since: u64, version: u64, entries: &[(&str, u64, &[u8])]| {
            let entries =
                entries.iter().map(|(key, version, value)| Entry { key, version: *version, value: Some(value) });
            let mut out = Vec::new();
            ValuesUpdate::write((b"o", 1), (since, version), entries, &mut out);
            out
        };
        let (mut store, id) = (Store::default(), MemberId(0));
        let mut merge = |bytes: &[u8]| store.merge(id, &ValuesUpdate::read(&bytes[1..]).unwrap()).is_some();
        assert!(merge(&update(0, 5, &[("k", 5, &long)])));
        assert!(!merge(&update(5, 6, &[("k", 1, b""), ("new", 6, &long)])));
        assert!(!merge(&update(5, 7, &[("k", 6, b""), ("k", 7, &long), ("new", 6, &long)])));
        assert!(merge(&update(5, 7, &[("k", 6, b""), ("new", 7, &long)])), "it replaces the first one");
        assert!(store.len < VALUES_LEN_MAX);
    }
}
