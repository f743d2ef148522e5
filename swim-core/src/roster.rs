//! Maps the names of members to slots. A slot stores a member's name and last announcement. The SWIM layer and the Serf
//! layer keep their own tables of members, indexed by slot. A slot is freed when both layers have released it.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::net::{IpAddr, SocketAddr};

use foldhash::quality::FixedState;
use hashbrown::HashTable;

use crate::ids::{Generation, MemberId, Name};
use crate::versions::Versions;

/// A member's last accepted announcement, except for the protocol versions and the generation.
///
/// When an announcement is repeated, only the first 48 bytes of the slot are read. In a large table, these bytes always
/// lie in a single cache line, so only one line has to be loaded. This is because a slot is 64 bytes long, like a cache
/// line, and a large table starts at the boundary of a line or, with glibc, 16 bytes after it. With this offset, the 48
/// bytes still fit: they end exactly at the end of the line.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct Slot {
    pub(crate) name: Name,
    /// The IP address exactly as announced. An IPv4-mapped IPv6 address is not converted, because we pass the
    /// announcement on unchanged.
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: u16,
    holders: u8,
    pub(crate) meta: Box<[u8]>,
}

#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<Slot>() == 64 && core::mem::offset_of!(Slot, meta) == 48);

/// A layer that uses a member's slot. The slot is freed when no layer uses it any longer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holder {
    Swim = 1,
    Serf = 2,
}

/// The slots of all members, and an index that finds a slot by the member's name.
#[derive(Debug)]
pub(crate) struct Roster {
    slots: Vec<Slot>,
    /// The protocol versions that each member announced, indexed by slot.
    versions: Vec<Versions>,
    generations: Vec<Generation>,
    free: Vec<MemberId>,
    by_name: HashTable<MemberId>, // never iterated, so that its order cannot affect the node
    // Names come from the network. The hash depends on the node's seed, so that an attacker cannot choose names with
    // equal hashes.
    hasher: FixedState,
}

impl Roster {
    pub(crate) fn new(hash_seed: u64) -> Self {
        Self {
            slots: Vec::new(),
            versions: Vec::new(),
            generations: Vec::new(),
            free: Vec::new(),
            by_name: HashTable::new(),
            hasher: FixedState::with_seed(hash_seed),
        }
    }

    /// The slot of the member called `name`.
    pub(crate) fn find(&self, name: &[u8]) -> Option<MemberId> {
        let hash = self.hash(name);
        self.by_name.find(hash, |id| self.slots[id.index()].name.as_bytes() == name).copied()
    }

    /// The hash of `name`, to be passed to [`guess`](Self::guess).
    pub(crate) fn hash(&self, name: &[u8]) -> u64 {
        self.hasher.hash_one(name)
    }

    /// The slot of a member whose name probably has this hash. The names themselves are not compared, so check the
    /// result with [`is_called`](Self::is_called) before you rely on it.
    pub(crate) fn guess(&self, hash: u64) -> Option<MemberId> {
        self.by_name.find(hash, |_| true).copied()
    }

    /// Whether [`find`](Self::find) would return the slot `id` for this name.
    pub(crate) fn is_called(&self, id: MemberId, name: &[u8]) -> bool {
        let slot = self.slot(id);
        slot.holders != 0 && slot.name.as_bytes() == name
    }

    /// Reads the slot, so that it is in the processor's cache when it is needed. The returned value has no meaning. It
    /// only keeps the compiler from removing the read.
    pub(crate) fn touch(&self, id: MemberId) -> u64 {
        u64::from(self.slot(id).port)
    }

    /// Like [`touch`](Self::touch), but for the tags, the protocol versions and the generation, which lie elsewhere in
    /// memory.
    pub(crate) fn touch_rest(&self, id: MemberId) -> u64 {
        let first = self.slot(id).meta.first().map_or(0, |byte| u64::from(*byte));
        first ^ u64::from(self.versions(id).features) ^ self.generation(id).0
    }

    /// Allocates a slot for the member called `name`, which must not have a slot yet. At first, only the SWIM layer
    /// uses the slot.
    pub(crate) fn admit(&mut self, name: &[u8]) -> MemberId {
        debug_assert!(self.find(name).is_none(), "{name:?} has a slot already");
        let slot = Slot { name: name.into(), holders: Holder::Swim as u8, ..Slot::default() };
        let id = match self.free.pop() {
            Some(id) => {
                self.slots[id.index()] = slot;
                self.versions[id.index()] = Versions::default();
                self.generations[id.index()] = Generation::NONE;
                id
            }
            None => {
                let id = MemberId(self.slots.len() as u32);
                push_tight(&mut self.slots, slot);
                push_tight(&mut self.versions, Versions::default());
                push_tight(&mut self.generations, Generation::NONE);
                id
            }
        };

        let Self { slots, by_name, hasher, .. } = self;
        let hash = hasher.hash_one(name);
        by_name.insert_unique(hash, id, |id| hasher.hash_one(slots[id.index()].name.as_bytes()));
        id
    }

    pub(crate) fn hold(&mut self, id: MemberId, holder: Holder) {
        self.slots[id.index()].holders |= holder as u8;
    }

    /// Marks the slot as no longer used by the layer `holder`. The slot is freed if the other layer does not use it
    /// either.
    pub(crate) fn release(&mut self, id: MemberId, holder: Holder) {
        let slot = &mut self.slots[id.index()];
        if slot.holders == 0 {
            return;
        }
        slot.holders &= !(holder as u8);
        if slot.holders != 0 {
            return;
        }
        let slot = core::mem::take(slot);
        let hash = self.hash(slot.name.as_bytes());
        if let Ok(entry) = self.by_name.find_entry(hash, |found| *found == id) {
            entry.remove();
        }
        self.free.push(id);
    }

    pub(crate) fn slot(&self, id: MemberId) -> &Slot {
        &self.slots[id.index()]
    }

    pub(crate) fn slot_mut(&mut self, id: MemberId) -> &mut Slot {
        &mut self.slots[id.index()]
    }

    /// The protocol versions that the member announced.
    pub(crate) fn versions(&self, id: MemberId) -> Versions {
        self.versions[id.index()]
    }

    pub(crate) fn set_versions(&mut self, id: MemberId, versions: Versions) {
        self.versions[id.index()] = versions;
    }

    /// The generation that the member announced, or [`Generation::NONE`].
    pub(crate) fn generation(&self, id: MemberId) -> Generation {
        self.generations[id.index()]
    }

    pub(crate) fn set_generation(&mut self, id: MemberId, generation: Generation) {
        self.generations[id.index()] = generation;
    }

    /// The member's address. An IPv4-mapped IPv6 address is returned as an IPv4 address.
    pub(crate) fn address(&self, id: MemberId) -> SocketAddr {
        let slot = self.slot(id);
        let ip = slot.ip.unwrap_or(IpAddr::V4(core::net::Ipv4Addr::UNSPECIFIED));
        SocketAddr::new(ip.to_canonical(), slot.port)
    }

    /// Whether `ip` and `port` are the member's address. An IPv4 address equals its IPv4-mapped IPv6 address.
    #[inline]
    pub(crate) fn is_at(&self, id: MemberId, ip: IpAddr, port: u16) -> bool {
        let slot = self.slot(id);
        slot.port == port && (slot.ip == Some(ip) || self.address(id).ip() == ip.to_canonical())
    }

    /// Number of slots in use.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Number of slots, including free ones.
    #[cfg(test)]
    pub(crate) fn capacity(&self) -> usize {
        self.slots.len()
    }
}

/// Appends a value. If the vector is full, its capacity grows by one eighth instead of doubling, because tables of
/// members are large and grow slowly.
pub(crate) fn push_tight<T>(vec: &mut Vec<T>, value: T) {
    if vec.len() == vec.capacity() {
        vec.reserve_exact((vec.len() / 8).max(16));
    }
    vec.push(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_lives_until_both_have_let_go() {
        let mut roster = Roster::new(1);
        let a = roster.admit(b"a");
        roster.hold(a, Holder::Serf);
        let b = roster.admit(b"b");
        roster.release(a, Holder::Swim);
        assert_eq!(roster.find(b"a"), Some(a), "Serf still remembers it");
        roster.release(a, Holder::Serf);
        assert_eq!(roster.find(b"a"), None);
        assert_eq!(roster.find(b"b"), Some(b));
        assert_eq!(roster.admit(b"c"), a, "the slot is reused");
        // Releasing a free slot must have no effect. Otherwise the slot would be listed twice as free, and two members
        // would get it.
        roster.release(b, Holder::Swim);
        roster.release(b, Holder::Serf);
        assert_eq!(roster.admit(b"d"), b);
        assert_eq!(roster.capacity(), 2);
    }

    #[test]
    fn a_free_slot_has_no_name() {
        let mut roster = Roster::new(1);
        let ids = [roster.admit(b"a"), roster.admit(b""), roster.admit(b"c")];
        roster.release(ids[2], Holder::Swim);
        for name in [&b"a"[..], b"", b"c"] {
            for id in ids {
                assert_eq!(roster.is_called(id, name), roster.find(name) == Some(id), "{id:?} {name:?}");
            }
        }
        roster.release(ids[1], Holder::Swim);
        assert!(!roster.is_called(ids[1], b""));
    }
}
