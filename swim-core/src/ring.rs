//! Divides keys among the members, so that all of them agree on who is responsible for which key.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use crate::serf::member::MemberInfo;

/// Assigns each key to a member by rendezvous hashing.
///
/// The key is hashed together with each member's name, and the member with the highest hash owns the key. Every process
/// that builds a ring from the same members, in any order, computes the same owners. The assignment is the same in all
/// versions of this crate.
///
/// When a member joins, it takes over some keys. When it leaves, its keys move to the other members. All other keys
/// keep their owners. Members may briefly disagree while a change spreads through the cluster.
///
/// Members that have left or failed get no keys. To keep up with the membership, build a new ring whenever an
/// adapter's `Cluster::watch` reports a change.
///
/// ```
/// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
/// # use pair::*;
/// # let (mut now, mut a, mut b) = two();
/// # use swim_core::{Member, Ring};
/// # let members: Vec<_> = a.members().map(Member::to_info).collect();
/// let ring = Ring::new(&members);
/// let owner = ring.owner("user:42").expect("there are members");
/// println!("{} at {} has it", owner.name, owner.address);
/// ```
#[derive(Clone, Default)]
pub struct Ring {
    members: Vec<MemberInfo>,
    /// Different hashes of each member's name, as many as the member's weight. The more hashes it has, the more keys it
    /// gets.
    hashes: Vec<Vec<u64>>,
}

impl Ring {
    /// Creates a ring that gives each live member about the same number of keys.
    pub fn new(members: &[MemberInfo]) -> Self {
        Self::weighted(members, |_| 1)
    }

    /// Creates a ring that gives each live member keys in proportion to its weight.
    ///
    /// Weights are capped at [`WEIGHT_MAX`]. A member with weight 0 gets no keys. All members must use the same
    /// weights, so derive them from something that all members know, such as tags.
    ///
    /// The time to find an owner grows with the sum of all weights.
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    /// # use swim_core::{Member, Ring};
    /// # let members: Vec<_> = a.members().map(Member::to_info).collect();
    /// let ring = Ring::weighted(&members, |member| {
    ///     member.tag("disks").and_then(|disks| disks.parse().ok()).unwrap_or(1)
    /// });
    /// # assert!(ring.owner("key").is_some());
    /// ```
    pub fn weighted(members: &[MemberInfo], weight: impl Fn(&MemberInfo) -> u32) -> Self {
        let members = Vec::from_iter(members.iter().filter(|member| member.status.is_there()).cloned());
        let hashes = members.iter().map(|member| {
            let name = hash(member.name.as_bytes());
            (0..u64::from(weight(member).min(WEIGHT_MAX))).map(|n| mix(name.wrapping_add(n))).collect()
        });
        Self { hashes: hashes.collect(), members }
    }

    /// Returns the member that is responsible for `key`, or `None` if the ring is empty or all weights are 0.
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&MemberInfo> {
        let ranked = self.ranked(key.as_ref()).max_by(Ranked::compare);
        ranked.map(|ranked| ranked.member)
    }

    /// Returns the `count` members that are responsible for `key`, starting with the owner. The list is shorter if
    /// there are not enough members.
    ///
    /// If the owner fails, the next member in the list becomes the owner, so that member should already hold a copy of
    /// the data.
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&MemberInfo> {
        let mut ranked: Vec<_> = self.ranked(key.as_ref()).collect();
        if count < ranked.len() {
            ranked.select_nth_unstable_by(count, |a, b| b.compare(a));
            ranked.truncate(count);
        }
        ranked.sort_unstable_by(|a, b| b.compare(a));
        ranked.into_iter().map(|ranked| ranked.member).collect()
    }

    /// Like [`owners`](Self::owners), but picks members from as many [zones](MemberInfo::zone) as possible.
    ///
    /// A zone gets a second copy only after every zone has received its first. Members without a zone count as one
    /// zone.
    ///
    /// The first member is still the [`owner`](Self::owner). If the owner's whole zone fails, the first member in the
    /// list from another zone becomes the owner. If only the owner fails, the new owner may be a member of the same
    /// zone that is not in the list.
    pub fn owners_across_zones(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&MemberInfo> {
        let mut counts = BTreeMap::new();
        let mut owners = Vec::new();
        for member in self.owners(key, usize::MAX) {
            let rank_in_zone: &mut usize = counts.entry(member.zone()).or_default();
            *rank_in_zone += 1;
            owners.push((*rank_in_zone, member));
        }
        owners.sort_by_key(|(rank_in_zone, _)| *rank_in_zone); // Stable, so the ranks for the key decide the rest.
        owners.into_iter().take(count).map(|(_, member)| member).collect()
    }

    /// Returns the `keys` whose owner differs between this ring and `next`. Each item contains the key, its owner on
    /// this ring, and its owner on `next`.
    pub fn moved<'a, K: AsRef<[u8]>>(
        &'a self,
        next: &'a Self,
        keys: impl IntoIterator<Item = K, IntoIter: 'a>,
    ) -> impl Iterator<Item = (K, Option<&'a MemberInfo>, Option<&'a MemberInfo>)> {
        let owners = keys.into_iter().map(|key| {
            let old = self.owner(&key);
            let new = next.owner(&key);
            (key, old, new)
        });
        owners.filter(|(_, old, new)| old.map(|member| &member.name) != new.map(|member| &member.name))
    }

    fn ranked(&self, key: &[u8]) -> impl Iterator<Item = Ranked<'_>> {
        let key = hash(key);
        let ranked = self.members.iter().zip(&self.hashes).map(move |(member, hashes)| {
            let rank = hashes.iter().map(|hash| mix(hash ^ key)).max()?;
            Some(Ranked { rank, member })
        });
        ranked.flatten()
    }
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.members.iter().map(|member| &member.name)).finish()
    }
}

/// A member and its rank for a key. The member with the highest rank owns the key.
struct Ranked<'a> {
    rank: u64,
    member: &'a MemberInfo,
}

impl Ranked<'_> {
    /// Compares the ranks. If they are equal, which is almost impossible, the names decide, so that the owner does not
    /// depend on the order in which the members were listed.
    fn compare(&self, other: &Self) -> core::cmp::Ordering {
        (self.rank, &self.member.name).cmp(&(other.rank, &other.member.name))
    }
}

/// FNV-1a with 64 bits, and then [`mix`], because similar inputs have similar FNV hashes.
fn hash(bytes: &[u8]) -> u64 {
    let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    mix(bytes.iter().fold(0xcbf2_9ce4_8422_2325, fnv))
}

/// The output function of SplitMix64. Each bit of the result depends on all bits of `x`.
fn mix(x: u64) -> u64 {
    let x = x.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ x >> 31
}

/// The maximum weight of a member of a [`Ring`].
pub const WEIGHT_MAX: u32 = 1024;

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::{String, ToString as _};

    use super::*;
    use crate::{Config, Instant, Node, Status};

    fn members(names: &[&str]) -> Vec<MemberInfo> {
        let member = |name: &&str| {
            let mut config = Config::lan(*name, ([127, 0, 0, 1], 7946).into());
            config.zone = name.split_once('/').map(|(zone, _)| zone.into());
            Node::new(config, [7; 32], Instant::ZERO).unwrap().local().to_info()
        };
        names.iter().map(member).collect()
    }

    fn shares(ring: &Ring) -> BTreeMap<String, usize> {
        let mut shares = BTreeMap::new();
        for key in 0..10_000 {
            let owner = ring.owner(format!("key-{key}")).unwrap();
            *shares.entry(owner.name.to_string()).or_default() += 1;
        }
        shares
    }

    /// These owners must never change: programs of different versions run in one cluster, and must agree on where the
    /// data of a key is.
    #[test]
    fn owners_are_the_same_in_all_versions() {
        let ring = Ring::new(&members(&["a", "b", "c", "d"]));
        let owners = ["", "user:1", "user:2", "user:3", "x"].map(|key| ring.owner(key).unwrap().name.to_string());
        assert_eq!(owners, ["a", "c", "b", "a", "d"]);
    }

    #[test]
    fn members_that_have_left_or_failed_own_nothing() {
        let mut all = members(&["alive", "leaving", "left", "failed"]);
        for (member, status) in all.iter_mut().zip([Status::Alive, Status::Leaving, Status::Left, Status::Failed]) {
            member.status = status;
        }
        assert_eq!(shares(&Ring::new(&all)), shares(&Ring::new(&members(&["alive", "leaving"]))));
        assert_eq!(Ring::weighted(&all, |_| 2).owners_across_zones("key", 4).len(), 2);
    }

    #[test]
    fn a_few_owners_are_the_first_of_all() {
        let names = Vec::from_iter((0..40).map(|n| n.to_string()));
        let ring = Ring::new(&members(&Vec::from_iter(names.iter().map(String::as_str))));
        let all = ring.owners("key", usize::MAX);
        for count in 0..=40 {
            assert_eq!(ring.owners("key", count), all[..count]);
        }
    }

    #[test]
    fn copies_lie_in_different_zones() {
        let all = members(&["x/1", "x/2", "x/3", "x/4", "y/1", "y/2", "none", "nothing"]);
        let (ring, plain) = (Ring::new(&all), Ring::new(&members(&["a", "b", "c", "d"])));
        for key in (0..200).map(|key| key.to_string()) {
            let owners = ring.owners_across_zones(&key, 9);
            assert_eq!((owners.len(), Some(owners[0])), (8, ring.owner(&key)));
            for round in owners[..6].chunks(3) {
                let mut zones: Vec<_> = round.iter().map(|member| member.zone()).collect();
                zones.sort_unstable();
                assert_eq!(zones, [None, Some("x"), Some("y")]);
            }
            assert_eq!(ring.owners_across_zones(&key, 2), owners[..2]);
            let rest: Vec<_> = all.iter().filter(|member| member.zone() != owners[0].zone()).cloned().collect();
            assert_eq!(Ring::new(&rest).owner(&key), Some(owners[1]), "the zone of the owner is lost");
            assert_eq!(plain.owners_across_zones(&key, 3), plain.owners(&key, 3));
        }
    }

    #[test]
    fn shares_follow_the_weights() {
        let members = members(&["a", "b", "c", "d", "e"]);
        let shares_of_equals = shares(&Ring::new(&members));
        assert!(shares_of_equals.values().all(|share| (1_800..2_200).contains(share)), "{shares_of_equals:?}");
        let weights = |member: &MemberInfo| u32::from(member.name.as_bytes()[0] - b'a');
        let shares = shares(&Ring::weighted(&members, weights));
        assert_eq!(shares.get("a"), None);
        for (name, share) in [("b", 1_000), ("c", 2_000), ("d", 3_000), ("e", 4_000)] {
            assert!(shares[name].abs_diff(share) < 250, "{shares:?}");
        }
    }

    /// When a member leaves, its keys are divided among the others, and all other keys keep their owners. The new owner
    /// of a key is the member that was second in the list of [`Ring::owners`].
    #[test]
    fn only_what_must_moves() {
        let all = members(&["a", "b", "c", "d", "e"]);
        let rest: Vec<_> = all.iter().rev().filter(|member| member.name != "c").cloned().collect();
        let (before, after) = (Ring::new(&all), Ring::new(&rest));
        let keys: Vec<_> = (0..1_000).map(|key| key.to_string()).collect();
        let moved: Vec<_> = before.moved(&after, &keys).collect();
        assert!((150..250).contains(&moved.len()), "{}", moved.len());
        for (key, old, new) in moved {
            assert_eq!(old.unwrap().name, "c");
            let owners = before.owners(key, 2);
            assert_eq!((&owners[0].name, &owners[1].name), (&old.unwrap().name, &new.unwrap().name));
        }
        assert_eq!(before.owners("key", 9).len(), 5);
        assert!(Ring::default().owner("key").is_none());
    }
}
