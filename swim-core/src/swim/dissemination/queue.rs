//! The queue of updates that are sent by gossip or added to other packets (SWIM §4.1). Each update is sent a limited
//! number of times. Updates that have been sent less often go first. Among equals, longer ones go first, so that
//! shorter ones can fill the rest of the packet.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::ids::{CommandId, MemberId};
use crate::roster::push_tight;

/// Encoded messages that still have to be sent at least once more.
///
/// The entries are stored in a slab. Entries with the same number of transmissions and the same length class form a
/// linked list, and a bit set marks the classes whose list is not empty. So inserting, replacing, and finding the best
/// entry that fits take constant time, however long the queue is. A free entry keeps its buffer for the next message,
/// so a steady flow of messages allocates nothing once the buffers have grown.
///
/// Source: memberlist `queue.go`. memberlist orders messages by their exact length. Here, they are ordered by length
/// classes of [`CLASS_LEN`] bytes, and within a class, newer messages go first.
#[derive(Debug, Default)]
pub(crate) struct BroadcastQueue {
    entries: Vec<Entry>,
    free: Vec<u32>,
    tiers: Vec<Tier>,
    /// For each member, the index of the queued message about it, or `NONE`. At most one message about a member is
    /// queued.
    by_member: Vec<u32>,
    finished: VecDeque<Notify>,
    /// Scratch space for [`fill`](Self::fill) and [`prune`](Self::prune).
    taken: Vec<u32>,
    /// Each new message is first encoded into this buffer, because the list in which it is stored depends on its
    /// length.
    scratch: Vec<u8>,
    len: usize,
}

#[derive(Debug)]
struct Entry {
    body: Vec<u8>,
    member: Option<MemberId>,
    notify: Option<Notify>,
    transmissions: u16,
    before: u32,
    after: u32,
}

/// The entries that have all been sent the same number of times, in one list for each length class.
#[derive(Clone, Debug)]
struct Tier {
    occupied: u64,
    heads: [u32; CLASSES],
}

/// Identifies one of our own announcements. The queue reports it when the announcement has been sent as often as
/// necessary, or when a newer one has replaced the announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notify {
    /// The `dead` message with which SWIM announces our own leave.
    Leave,
    /// The leave intent with which the Serf layer announces our own leave.
    LeaveIntent,
    /// The `alive` message that announces our new metadata.
    Update(CommandId),
}

impl BroadcastQueue {
    /// Queues the message that `encode` writes. If it is about a `member`, it replaces the queued message about the
    /// same member.
    pub(crate) fn insert(
        &mut self,
        member: Option<MemberId>,
        notify: Option<Notify>,
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        let mut body = core::mem::take(&mut self.scratch);
        body.clear();
        encode(&mut body);
        self.insert_encoded(member, notify, &body);
        self.scratch = body;
    }

    /// Like [`insert`](Self::insert), but for a message that is already encoded.
    pub(crate) fn insert_encoded(&mut self, member: Option<MemberId>, notify: Option<Notify>, body: &[u8]) {
        let index = match member.and_then(|member| self.pending(member)) {
            Some(index) => {
                self.unlink(index);
                self.len -= 1;
                if let Some(displaced) = self.entries[index as usize].notify.take() {
                    self.finished.push_back(displaced);
                }
                index
            }
            None => self.allocate(),
        };

        let entry = &mut self.entries[index as usize];
        entry.body.clear();
        entry.body.reserve_exact(body.len());
        entry.body.extend_from_slice(body);
        debug_assert!(!entry.body.is_empty(), "an empty message would end old peers");
        entry.member = member;
        entry.notify = notify;
        entry.transmissions = 0;

        if let Some(member) = member {
            while self.by_member.len() <= member.index() {
                push_tight(&mut self.by_member, NONE);
            }
            self.by_member[member.index()] = index;
        }
        self.link(index);
        self.len += 1;
    }

    /// Fills a packet with entries, starting with those that have been sent least often. `room` is the maximum length
    /// of the next entry, in bytes. `push` adds an entry to the packet and returns the room that is left after it. Each
    /// entry is added at most once. An entry that has been sent `limit` times is removed from the queue.
    pub(crate) fn fill(&mut self, limit: u32, mut room: usize, mut push: impl FnMut(&[u8]) -> usize) {
        if self.is_empty() {
            return; // The usual case. Checking each tier would load a cache line or two for nothing.
        }
        let mut taken = core::mem::take(&mut self.taken);
        for tier in 0..self.tiers.len() {
            while let Some(index) = self.best(tier, room) {
                self.unlink(index);
                room = push(&self.entries[index as usize].body);
                taken.push(index);
            }
        }

        // Link the entries again only now. Otherwise the next tier would offer them for the same packet.
        for index in taken.drain(..) {
            let entry = &mut self.entries[index as usize];
            entry.transmissions = entry.transmissions.saturating_add(1);
            if u32::from(entry.transmissions) >= limit {
                self.drop_unlinked(index);
            } else {
                self.link(index);
            }
        }
        self.taken = taken;
    }

    /// Drops entries until `max` are left. Those that have been sent most often are dropped first, among these the
    /// shortest, and among equally long ones the oldest. Entries with a [`Notify`] are not dropped. Returns how many
    /// entries were dropped.
    pub(crate) fn prune(&mut self, max: usize) -> usize {
        let before = self.len;
        let mut list = core::mem::take(&mut self.taken);
        for tier in (0..self.tiers.len()).rev() {
            for class in 0..CLASSES {
                if self.len <= max {
                    break;
                }
                self.unawaited(tier, class, &mut list);
                // The list is sorted from the newest entry to the oldest, so drop entries from its end.
                while self.len > max
                    && let Some(index) = list.pop()
                {
                    self.unlink(index);
                    self.drop_unlinked(index);
                }
            }
        }
        list.clear();
        self.taken = list;
        before - self.len
    }

    /// Limits the queue to `max` entries. If it is longer, [prunes](Self::prune) it to 7/8 of `max`, because pruning
    /// scans the queue and is too expensive to do for every message of a flood. Returns how many were dropped.
    pub(crate) fn bound(&mut self, max: usize) -> usize {
        if self.len > max { self.prune(max - max / 8) } else { 0 }
    }

    /// Drops the queued message about a member that is being forgotten.
    pub(crate) fn forget(&mut self, member: MemberId) {
        if let Some(index) = self.pending(member) {
            self.unlink(index);
            self.drop_unlinked(index);
        }
    }

    /// Returns the [`Notify`] of the next message that has been sent as often as necessary or was replaced.
    pub(crate) fn poll_finished(&mut self) -> Option<Notify> {
        self.finished.pop_front()
    }

    /// Whether a message about `member` is in the queue.
    pub(crate) fn has(&self, member: MemberId) -> bool {
        self.pending(member).is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn pending(&self, member: MemberId) -> Option<u32> {
        self.by_member.get(member.index()).copied().filter(|index| *index != NONE)
    }

    /// The entry of a tier to send next, or `None` if no entry fits into `room` bytes. All entries of a tier have been
    /// sent equally often.
    fn best(&self, tier: usize, room: usize) -> Option<u32> {
        let tier = &self.tiers[tier];
        let class = class_of(room);
        // In the length class that contains `room`, some entries may be too long. In the classes below it, all entries
        // fit.
        let mut index = tier.heads[class];
        for _ in 0..CLASS_SCAN_MAX {
            if index == NONE {
                break;
            }
            let entry = &self.entries[index as usize];
            if entry.body.len() <= room {
                return Some(index);
            }
            index = entry.after;
        }
        let below = tier.occupied & ((1 << class) - 1);
        (below != 0).then(|| tier.heads[below.ilog2() as usize])
    }

    /// Replaces the content of `list` with those entries of one tier and length class that may be dropped, from the
    /// newest to the oldest. Entries with a [`Notify`] are left out, because the node waits until they have been sent
    /// often enough.
    fn unawaited(&self, tier: usize, class: usize, list: &mut Vec<u32>) {
        list.clear();
        let mut index = self.tiers[tier].heads[class];
        while index != NONE {
            let entry = &self.entries[index as usize];
            if entry.notify.is_none() {
                list.push(index);
            }
            index = entry.after;
        }
    }

    fn allocate(&mut self) -> u32 {
        if let Some(index) = self.free.pop() {
            return index;
        }
        let entry = Entry { body: Vec::new(), member: None, notify: None, transmissions: 0, before: NONE, after: NONE };
        push_tight(&mut self.entries, entry);
        self.entries.len() as u32 - 1
    }

    fn link(&mut self, index: u32) {
        let entry = &mut self.entries[index as usize];
        let tier = usize::from(entry.transmissions);
        let class = class_of(entry.body.len());
        if self.tiers.len() <= tier {
            self.tiers.resize(tier + 1, Tier { occupied: 0, heads: [NONE; CLASSES] });
        }

        let tier = &mut self.tiers[tier];
        let head = tier.heads[class];
        entry.before = NONE;
        entry.after = head;
        tier.heads[class] = index;
        tier.occupied |= 1 << class;
        if head != NONE {
            self.entries[head as usize].before = index;
        }
    }

    fn unlink(&mut self, index: u32) {
        let entry = &self.entries[index as usize];
        let Entry { before, after, .. } = *entry;
        let tier = usize::from(entry.transmissions);
        let class = class_of(entry.body.len());

        if after != NONE {
            self.entries[after as usize].before = before;
        }
        if before != NONE {
            self.entries[before as usize].after = after;
        } else {
            let tier = &mut self.tiers[tier];
            tier.heads[class] = after;
            if after == NONE {
                tier.occupied &= !(1 << class);
            }
        }
    }

    fn drop_unlinked(&mut self, index: u32) {
        let entry = &mut self.entries[index as usize];
        if let Some(notify) = entry.notify.take() {
            self.finished.push_back(notify);
        }
        if let Some(member) = entry.member.take() {
            self.by_member[member.index()] = NONE;
        }
        self.len -= 1;
        self.free.push(index);

        // The queue has become empty after a burst of messages. Release the memory that the burst needed.
        if self.len == 0 && self.entries.len() > IDLE_ENTRIES_MAX {
            self.entries = Vec::new();
            self.free = Vec::new();
            self.taken = Vec::new();
        }
    }
}

fn class_of(len: usize) -> usize {
    (len / CLASS_LEN).min(CLASSES - 1)
}

const NONE: u32 = u32::MAX;
/// Width of a length class in bytes. Entries of the same class count as equally long.
const CLASS_LEN: usize = 24;
const CLASSES: usize = 64;
/// How many entries to check in the longest length class that may fit into the rest of a packet. Some entries of this
/// class may still be too long. If none of those checked fits, an entry of a shorter class is taken.
const CLASS_SCAN_MAX: usize = 8;
/// Maximum number of unused slab entries to keep while the queue is empty.
const IDLE_ENTRIES_MAX: usize = 1024;

/// How many times an update is sent: `mult` times the logarithm of the cluster size (SWIM §4.1, λ log n).
///
/// `members` is the number of all members in the table, including the local one and the dead.
pub(crate) fn retransmit_limit(mult: u32, members: usize) -> u32 {
    // ceil(log10(members + 1)) is exactly the number of digits of `members`.
    let digits = members.checked_ilog10().map_or(0, |log| log + 1);
    mult.saturating_mul(digits)
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn insert(queue: &mut BroadcastQueue, member: u32, body: &[u8]) {
        queue.insert(Some(MemberId(member)), None, |buf| buf.extend_from_slice(body));
    }

    /// Fills one packet of `room` bytes, and returns the messages in it. Each message needs two additional bytes.
    fn fetch(queue: &mut BroadcastQueue, limit: u32, room: usize) -> Vec<Vec<u8>> {
        let mut packet = Vec::new();
        let mut left = room;
        queue.fill(limit, left, |body| {
            packet.push(body.to_vec());
            left -= body.len();
            left = left.saturating_sub(2);
            left
        });
        packet
    }

    /// Tests the numbers in docs/protocol/swim.md 9.2. Each row: the number of members, the limit with a multiplier of
    /// 4, and the limit with a multiplier of 2.
    #[test]
    fn retransmit_limits() {
        #[rustfmt::skip]
        let table = [(1, 4, 2), (3, 4, 2), (9, 4, 2), (10, 8, 4), (99, 8, 4), (100, 12, 6), (999, 12, 6), (1000, 16, 8), (10_000, 20, 10)];
        for (members, four, two) in table {
            assert_eq!(retransmit_limit(4, members), four, "{members}");
            assert_eq!(retransmit_limit(2, members), two, "{members}");
        }
    }

    #[test]
    fn least_sent_first_then_longer_then_newer() {
        let mut queue = BroadcastQueue::default();
        insert(&mut queue, 1, &[1; 30]);
        assert_eq!(fetch(&mut queue, 9, 30), [[1; 30]]);
        insert(&mut queue, 2, &[2; 30]);
        insert(&mut queue, 3, &[3; 30]);
        insert(&mut queue, 4, &[4; 100]);
        // Message 4 is the longest of those that have not been sent yet, 3 is newer than 2, and 1 has already been sent
        // once.
        let order: Vec<u8> = fetch(&mut queue, 9, 1000).iter().map(|body| body[0]).collect();
        assert_eq!(order, [4, 3, 2, 1]);
        let order: Vec<u8> = fetch(&mut queue, 9, 1000).iter().map(|body| body[0]).collect();
        assert_eq!(order[..3].iter().filter(|n| **n == 1).count(), 0, "1 is still one transmission ahead: {order:?}");
    }

    #[test]
    fn what_does_not_fit_stays() {
        let mut queue = BroadcastQueue::default();
        insert(&mut queue, 1, &[1; 60]);
        insert(&mut queue, 2, &[2; 50]);
        assert_eq!(fetch(&mut queue, 9, 55), [vec![2; 50]]);
        assert_eq!(fetch(&mut queue, 9, 60), [vec![1; 60]]);
        assert_eq!(queue.len(), 2);
    }

    #[test]
    fn a_newer_update_replaces_and_starts_over() {
        let mut queue = BroadcastQueue::default();
        queue.insert(Some(MemberId(1)), Some(Notify::Update(CommandId(7))), |buf| buf.push(1));
        fetch(&mut queue, 3, 100);
        insert(&mut queue, 1, &[2]);
        assert_eq!(
            queue.poll_finished(),
            Some(Notify::Update(CommandId(7))),
            "whoever waited for it need not any more"
        );
        for _ in 0..3 {
            assert_eq!(fetch(&mut queue, 3, 100), [[2]]);
        }
        assert!(queue.is_empty(), "sent as often as the limit says");
        assert_eq!(fetch(&mut queue, 3, 100), Vec::<Vec<u8>>::new());
    }

    #[test]
    fn the_last_transmission_is_told() {
        let mut queue = BroadcastQueue::default();
        queue.insert(None, Some(Notify::Leave), |buf| buf.push(1));
        fetch(&mut queue, 2, 100);
        assert_eq!(queue.poll_finished(), None);
        fetch(&mut queue, 2, 100);
        assert_eq!(queue.poll_finished(), Some(Notify::Leave));
    }

    #[test]
    fn pruning_drops_what_was_sent_most() {
        let mut queue = BroadcastQueue::default();
        for n in 0..4 {
            queue.insert(None, None, |buf| buf.push(n));
            fetch(&mut queue, 100, 100);
        }
        assert_eq!(queue.prune(2), 2);
        let mut left: Vec<u8> = fetch(&mut queue, 100, 100).iter().map(|body| body[0]).collect();
        left.sort_unstable();
        assert_eq!(left, [2, 3]);
    }

    #[test]
    fn a_flood_is_pruned_now_and_then() {
        let mut queue = BroadcastQueue::default();
        let dropped: Vec<usize> = (0..22)
            .map(|n| {
                queue.insert(None, None, |buf| buf.push(n));
                queue.bound(16)
            })
            .filter(|dropped| *dropped > 0)
            .collect();
        assert_eq!((dropped, queue.len()), (vec![3, 3], 16), "at the seventeenth, and at the third after it");
    }

    #[test]
    fn what_a_storm_took_is_given_back() {
        for (storm, kept) in [(IDLE_ENTRIES_MAX, IDLE_ENTRIES_MAX), (IDLE_ENTRIES_MAX + 2, 0)] {
            let mut queue = BroadcastQueue::default();
            for _ in 0..storm {
                queue.insert(None, None, |buf| buf.push(1));
            }
            assert_eq!(queue.entries.len(), storm);
            assert_eq!(queue.prune(0), storm);
            assert_eq!(queue.entries.len(), kept, "after {storm}");
        }
    }

    #[test]
    fn pruning_drops_the_oldest_of_equals_and_nothing_awaited() {
        let mut queue = BroadcastQueue::default();
        for n in 0..5 {
            queue.insert(None, (n == 1).then_some(Notify::LeaveIntent), |buf| buf.push(n));
        }
        assert_eq!(queue.prune(3), 2);
        assert_eq!(queue.poll_finished(), None);
        let left: Vec<u8> = fetch(&mut queue, 100, 100).iter().map(|body| body[0]).collect();
        assert_eq!(left, [4, 3, 1]);
    }

    proptest! {
        /// Whatever is inserted, fetched, forgotten or pruned, the queue has at most one update about each member. It
        /// sends no update more often than the limit allows, never exceeds the room in a packet, and loses no update
        /// that it should keep.
        #[test]
        fn behaves_like_a_list(ops in prop::collection::vec((0u8..12, 0u32..6, 1usize..200), 1..200)) {
            let limit = 3;
            let mut queue = BroadcastQueue::default();
            let mut model: Vec<(u32, Vec<u8>, u32)> = Vec::new();
            for (serial, (op, member, len)) in ops.into_iter().enumerate() {
                match op {
                    0..6 => {
                        let mut body = vec![serial as u8; len];
                        body[0] = member as u8;
                        insert(&mut queue, member, &body);
                        model.retain(|(known, ..)| *known != member);
                        model.push((member, body, 0));
                    }
                    6..9 => for body in fetch(&mut queue, limit, len) {
                        prop_assert!(body.len() <= len);
                        let entry = model.iter_mut().find(|(.., known, _)| *known == body);
                        prop_assert!(entry.is_some(), "sent what was not there");
                        if let Some((.., sent)) = entry { *sent += 1; }
                        model.retain(|(.., sent)| *sent < limit);
                    },
                    9 => { queue.forget(MemberId(member)); model.retain(|(known, ..)| *known != member); }
                    _ => {
                        let (max, before) = (member as usize, model.len());
                        let dropped = if op == 10 { queue.prune(max) } else { queue.bound(max) };
                        prop_assert_eq!(dropped, before - queue.len());
                        prop_assert!(queue.len() <= max && (op == 11 || queue.len() == before.min(max)));
                        let (kept, gone): (Vec<_>, Vec<_>) = model.iter().partition(|(known, ..)| queue.has(MemberId(*known)));
                        for (.., sent) in &gone {
                            prop_assert!(kept.iter().all(|(.., kept)| kept <= sent), "what was sent most goes first");
                        }
                        model.retain(|(known, ..)| queue.has(MemberId(*known)));
                    }
                }
                prop_assert_eq!(queue.len(), model.len());
                for (member, ..) in &model { prop_assert!(queue.has(MemberId(*member))); }
            }
        }
    }
}
