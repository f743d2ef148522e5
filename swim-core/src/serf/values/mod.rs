//! Values: key-value pairs that each member publishes about itself (docs/protocol/repair.md 8).
//!
//! Values are like tags, but can hold much more data. They exist only in the native protocol. Applications read them
//! through [`Values`].
//!
//! # Source layout
//!
//! `mod.rs` contains [`Values`] and the commands. `published.rs` holds the values of one member, and merges changes
//! that may arrive in any order. `store.rs` holds the values of all members, compares them with the values that other
//! nodes know, and requests any that are missing.

mod published;
pub(crate) mod recorded;
pub(crate) mod store;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Bound;
use core::time::Duration;

use crate::cx::Cx;
use crate::roster::Roster;
use crate::serf::config::Config;
use crate::serf::event::Event;
use crate::serf::values::published::cost;
use crate::serf::{Serf, broadcast};
use crate::swim::Swim;
use crate::swim::dissemination::Path;
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::serf::{Entry, ValuesUpdate, kind};

/// The values that a member has published, by key. Cloning is cheap, and later changes do not affect a clone. See
/// [`Node::set_value`](crate::Node::set_value).
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Values(Option<Arc<Map>>); // `None` if it contains no values

type Map = BTreeMap<Box<str>, Stored>;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Stored {
    /// The version of the change that set the value.
    pub(crate) version: u64,
    pub(crate) bytes: Arc<[u8]>,
}

impl Values {
    /// The value of a key.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    /// a.set_value(now, "shards", b"1-9", None)?;
    /// let values = a.local().values();
    /// assert_eq!(values.get("shards"), Some(&b"1-9"[..]));
    /// assert_eq!(values.get("cert"), None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.map().get(key).map(|stored| &*stored.bytes)
    }

    /// All keys in order, with their values.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &[u8])> {
        self.map().iter().map(|(key, stored)| (&**key, &*stored.bytes))
    }

    /// The keys that begin with `prefix`, in order, with their values.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (now, mut a, b) = two();
    /// for key in ["cert", "shard/1", "shard/2", "shards"] {
    ///     a.set_value(now, key, b"", None)?;
    /// }
    /// let values = a.local().values();
    /// assert!(values.with_prefix("shard/").map(|(key, _)| key).eq(["shard/1", "shard/2"]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn with_prefix<'a>(&'a self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        let later = self.map().range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        later.take_while(move |(key, _)| key.starts_with(prefix)).map(|(key, stored)| (&**key, &*stored.bytes))
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.map().len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The keys that only one of the two has, or whose values or versions differ.
    pub(crate) fn keys_unlike(&self, other: &Self) -> Vec<String> {
        let keys: BTreeSet<_> = self.map().keys().chain(other.map().keys()).collect();
        keys.into_iter().filter(|key| self.is_unlike(other, key)).map(|key| (**key).into()).collect()
    }

    /// Whether `key` is one of the [`keys_unlike`](Self::keys_unlike).
    pub(crate) fn is_unlike(&self, other: &Self, key: &str) -> bool {
        self.map().get(key) != other.map().get(key)
    }

    /// Sets or removes these keys, so that they are as in `other`.
    pub(crate) fn copy_from(&mut self, other: &Self, keys: &[String]) {
        for key in keys {
            match other.map().get(key.as_str()) {
                Some(stored) => self.insert(key, stored.clone()),
                None => _ = self.remove(key),
            }
        }
    }

    fn map(&self) -> &Map {
        static NONE: Map = Map::new();
        self.0.as_deref().unwrap_or(&NONE)
    }

    fn version(&self, key: &str) -> Option<u64> {
        self.map().get(key).map(|stored| stored.version)
    }

    fn stored(&self) -> impl Iterator<Item = (&str, &Stored)> {
        self.map().iter().map(|(key, stored)| (&**key, stored))
    }

    fn insert(&mut self, key: &str, stored: Stored) {
        Arc::make_mut(self.0.get_or_insert_default()).insert(key.into(), stored);
    }

    fn remove(&mut self, key: &str) -> Option<Stored> {
        // Check first, because `make_mut` copies a map that is shared.
        if !self.map().contains_key(key) {
            return None;
        }
        let map = Arc::make_mut(self.0.as_mut()?);
        let removed = map.remove(key);
        if map.is_empty() {
            self.0 = None;
        }
        removed
    }

    /// The keys that only one of the two has, or whose values differ, in order. Versions are not compared.
    fn differences(&self, other: &Self) -> Vec<String> {
        let changed = other.iter().filter(|(key, value)| self.get(key) != Some(*value)).map(|(key, _)| key);
        let removed = self.iter().filter(|(key, _)| other.get(key).is_none()).map(|(key, _)| key);
        let mut keys: Vec<String> = changed.chain(removed).map(String::from).collect();
        keys.sort_unstable();
        keys
    }
}

/// Shows the keys, and the lengths of their values.
impl fmt::Debug for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(key, value)| (key, value.len()))).finish()
    }
}

impl Serf {
    /// Takes the initial values. Nothing is sent, so no member can get a part of them: a join publishes all at once.
    pub(crate) fn start_with_values(&mut self, roster: &Roster, values: &BTreeMap<String, Vec<u8>>) {
        for (key, value) in values {
            self.records
                .values
                .change_own(self.local, roster.generation(self.local), |own| own.change(key, Some(value)));
        }
    }

    /// Publishes a value, or removes it.
    pub(crate) fn set_value(
        &mut self,
        cx: &mut Cx<'_>,
        swim: &mut Swim,
        key: &str,
        value: Option<&[u8]>,
        lifetime: Option<Duration>,
    ) -> Result<(), ValueError> {
        if !swim.protocol.is_native() {
            return Err(ValueError::SerfWire);
        }
        if !self.is_serving() {
            return Err(ValueError::NotAlive);
        }
        let (is_same, others) = self.records.values.compare(self.local, key, value);
        if let Some(value) = value {
            check_value(&self.config, key, value, others)?;
        }

        self.expiries.set(key, lifetime.map(|lifetime| cx.now + lifetime));
        self.arm_expiry(cx);
        if !is_same {
            self.publish(cx, swim, key, value);
        }
        Ok(())
    }

    /// Removes the values whose lifetime has ended.
    pub(crate) fn on_values_expired(&mut self, cx: &mut Cx<'_>, swim: &mut Swim) {
        while let Some((_, key)) = self.expiries.by_time.first().filter(|(at, _)| *at <= cx.now).cloned() {
            self.expiries.set(&key, None);
            if self.is_serving() {
                self.publish(cx, swim, &key, None);
            }
        }
        self.arm_expiry(cx);
    }

    fn arm_expiry(&self, cx: &mut Cx<'_>) {
        match self.expiries.by_time.first() {
            Some((at, _)) => cx.timers.arm(Timer::ValuesExpire, *at),
            None => {
                cx.timers.disarm(Timer::ValuesExpire);
            }
        }
    }

    /// Changes one of our values, broadcasts the change, and reports it to the application. If the change does not fit
    /// into a packet, only its version is announced, and the receivers request the value.
    fn publish(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, key: &str, value: Option<&[u8]>) {
        let owner = cx.roster.slot(self.local).name.clone();
        let room = swim.dissemination.body_len_max();
        let message = self.records.values.change_own(self.local, cx.roster.generation(self.local), |published| {
            let version = published.change(key, value);
            let mut message = Vec::new();
            let entries = [Entry { key, version, value }].into_iter();
            ValuesUpdate::write(
                (owner.as_bytes(), published.generation),
                (version - 1, version),
                entries,
                &mut message,
            );
            if message.len() > room {
                message.clear();
                published.encode_version(owner.as_bytes(), &mut message);
            }
            message
        });

        self.broadcast_values(cx, swim, &message);
        self.records.touch_keys(self.local, [key]);
        self.events.push(cx.stats, || Event::Values { member: owner, changed: [key.into()].into() });
    }

    /// Publishes all our values again. This is necessary when we have joined a cluster, and when other members know
    /// values that an earlier process with our name has published.
    pub(crate) fn publish_all(&mut self, cx: &mut Cx<'_>, swim: &mut Swim) {
        if let Some(message) = self.records.values.encode(cx.roster, self.local, swim.dissemination.body_len_max()) {
            self.broadcast_values(cx, swim, &message);
        }
    }

    fn broadcast_values(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, message: &[u8]) {
        let is_announcement = ValuesUpdate::read(&message[1..]).is_ok_and(|update| update.since == update.version);
        if is_announcement {
            self.long_values_until = cx.now + REQUESTED_WITHIN;
        }
        self.note_announced(cx.now, message);
        broadcast(cx, swim, message, Path::Local);
    }

    /// Must be called for a message that we send along the tree. If it only announces values, its receivers request
    /// them from us.
    pub(crate) fn note_announced(&mut self, now: Instant, message: &[u8]) {
        if message.first() == Some(&kind::VALUES_CHANGED) {
            self.announced_until = now + REQUESTED_WITHIN;
        }
    }
}

/// Checks a value against the limits. `others` is the cost of the member's other values. Returns the cost of all.
pub(crate) fn check_value(config: &Config, key: &str, value: &[u8], others: usize) -> Result<usize, ValueError> {
    if key.is_empty() || key.len() > config.value_key_size_limit.max(KEY_LEN_MAX) {
        return Err(ValueError::Key { len: key.len() });
    }
    if value.len() > config.value_size_limit {
        return Err(ValueError::TooLong { len: value.len(), limit: config.value_size_limit });
    }
    let len = others + cost(key, Some(value));
    let limit = config.values_size_limit;
    if len > limit { Err(ValueError::TooMuch { len, limit }) } else { Ok(len) }
}

/// When our own values expire, by key. Values without a limited lifetime are not included.
#[derive(Debug, Default)]
pub(super) struct Expiries {
    by_key: BTreeMap<Box<str>, Instant>,
    by_time: BTreeSet<(Instant, Box<str>)>,
}

impl Expiries {
    fn set(&mut self, key: &str, at: Option<Instant>) {
        if let Some((key, earlier)) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(earlier, key));
        }
        if let Some(at) = at {
            self.by_key.insert(key.into(), at);
            self.by_time.insert((at, key.into()));
        }
    }
}

/// Why a value was not published. See [`Node::set_value`](crate::Node::set_value).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ValueError {
    /// The key is empty or too long. The limit is 128 bytes or `serf.value_key_size_limit`, whichever is greater.
    #[error("a key has 1 to {KEY_LEN_MAX} bytes, not {len}: serf.value_key_size_limit can raise that")]
    Key {
        /// Length of the key in bytes.
        len: usize,
    },
    /// The value is longer than `serf.value_size_limit`.
    #[error("value of {len} bytes, at most {limit} are allowed: see serf.value_size_limit")]
    TooLong {
        /// Length of the value in bytes.
        len: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The total size of this member's values would exceed `serf.values_size_limit`.
    #[error("all values together would take {len} bytes, at most {limit} are allowed: see serf.values_size_limit")]
    TooMuch {
        /// The total size in bytes: the lengths of all keys and values, plus 64 bytes of overhead for each key.
        len: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The node uses Serf's protocol, which supports tags but not values.
    #[error("Serf's wire format does not support values: use tags, or the native wire format")]
    SerfWire,
    /// The node is leaving or has left.
    #[error("the node is leaving or has left")]
    NotAlive,
}

/// How long it may take until the receivers of an announcement have fetched the values.
const REQUESTED_WITHIN: Duration = Duration::from_millis(750);
/// Maximum length of a key, in bytes.
#[doc(hidden)]
pub const KEY_LEN_MAX: usize = 128;
/// Upper limit for the settings `value_size_limit` and `values_size_limit`, in bytes. Also limits the total size of the
/// values that a node accepts from another member.
pub const VALUES_LEN_MAX: usize = 4 << 20;
