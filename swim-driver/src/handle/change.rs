//! What has changed between two lists of members, or between their values.

use std::collections::BTreeMap;

use swim_core::{MemberInfo, Name};

/// A change to a member or a value. See [`Watch::changes`](crate::Watch::changes) and
/// [`Watch::value_changes`](crate::Watch::value_changes).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<T> {
    /// The member or value is new.
    Added(T),
    /// The member or value has changed.
    Changed {
        /// The state that was last reported.
        old: T,
        /// The current state.
        new: T,
    },
    /// The member or value was removed. Contains the state that was last reported.
    Removed(T),
}

/// A value published by a member. See [`Watch::value_changes`](crate::Watch::value_changes).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberValue {
    /// The member that publishes the value.
    pub member: Name,
    /// The full key, including the prefix.
    pub key: String,
    /// The value.
    pub value: Vec<u8>,
}

/// Whether nothing has changed that a [`Watch`](crate::Watch) reports.
pub(crate) fn is_same(old: &MemberInfo, new: &MemberInfo) -> bool {
    (&new.name, new.address, &new.meta, &new.values, new.generation)
        == (&old.name, old.address, &old.meta, &old.values, old.generation)
}

/// The changes from `old` to `new`, in the order of the names.
pub(crate) fn of_members(old: &[MemberInfo], new: &[MemberInfo]) -> Vec<Change<MemberInfo>> {
    differing(old, new).filter_map(|(old, new)| change(old.cloned(), new.cloned())).collect()
}

/// The changes of the values whose keys begin with `prefix`, in the order of the names and then of the keys.
pub(crate) fn of_values(old: &[MemberInfo], new: &[MemberInfo], prefix: &str) -> Vec<Change<MemberValue>> {
    let mut changes = Vec::new();
    for (old, new) in differing(old, new) {
        let Some(member) = new.or(old) else { continue };
        let [old, new] = [old, new].map(|side| side.into_iter().flat_map(|member| member.values.with_prefix(prefix)));
        for (key, (old, new)) in paired(old, new).into_iter().filter(|(_, (old, new))| old != new) {
            let owned =
                |value: &[u8]| MemberValue { member: member.name.clone(), key: key.into(), value: value.into() };
            if let Some(change) = change(old.map(owned), new.map(owned)) {
                changes.push(change);
            }
        }
    }
    changes
}

/// What the old and the new state have for one key.
type Pair<T> = (Option<T>, Option<T>);

fn differing<'a>(old: &'a [MemberInfo], new: &'a [MemberInfo]) -> impl Iterator<Item = Pair<&'a MemberInfo>> {
    let [old, new] = [old, new].map(|members| members.iter().map(|member| (member.name.as_bytes(), member)));
    paired(old, new).into_values().filter(|pair| !matches!(pair, (Some(old), Some(new)) if is_same(old, new)))
}

fn paired<K: Ord, T, I: Iterator<Item = (K, T)>>(old: I, new: I) -> BTreeMap<K, Pair<T>> {
    let mut pairs: BTreeMap<_, _> = old.map(|(key, old)| (key, (Some(old), None))).collect();
    for (key, value) in new {
        pairs.entry(key).or_insert((None, None)).1 = Some(value);
    }
    pairs
}

fn change<T>(old: Option<T>, new: Option<T>) -> Option<Change<T>> {
    match (old, new) {
        (Some(old), Some(new)) => Some(Change::Changed { old, new }),
        (None, new) => new.map(Change::Added),
        (old, None) => old.map(Change::Removed),
    }
}
