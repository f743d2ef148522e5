//! Prefetching: reads the data of members shortly before it is needed, so that it is already in the processor's caches
//! then. This only makes the node faster.

use core::hint::black_box;
use core::iter::Take;

use crate::ids::MemberId;
use crate::roster::Roster;
use crate::serf::Serf;
use crate::swim::Swim;
use crate::wire::codec::Codec;
use crate::wire::compound::Parts;
use crate::wire::unpack::PARTS_AHEAD;

/// In a cluster with fewer members than this, nothing is prefetched, because the data of so few members fits into the
/// processor's fastest cache. Debug builds prefetch nearly always, so that the tests cover it.
const LOOK_AHEAD_MEMBERS: usize = if cfg!(debug_assertions) { 3 } else { 256 };

/// Prefetches the members that the next few messages are probably about, and returns them.
///
/// With many members, each access to one of them waits for memory several times: for the index of names, the slot
/// and the record. If several members are read together, these waits overlap.
pub(crate) fn look_ahead(
    roster: &Roster,
    swim: &Swim,
    codec: Codec,
    parts: Take<Parts<'_>>,
) -> Option<[Option<MemberId>; PARTS_AHEAD]> {
    if roster.len() < LOOK_AHEAD_MEMBERS || codec == Codec::Serf {
        return None; // In Serf's encoding, the name is found only by decoding the whole message.
    }
    let mut claims = [None; PARTS_AHEAD];
    for (claim, part) in claims.iter_mut().zip(parts) {
        let subject = part.ok().and_then(|part| codec.peek_subject(part));
        *claim = subject.map(|(incarnation, name)| (incarnation, roster.hash(name)));
    }
    Some(claims.map(|claim| {
        let (incarnation, hash) = claim?;
        let id = roster.guess(hash)?;
        let mut seen = roster.touch(id);
        if swim.incarnation(id) < incarnation {
            // The message contains something new, so handling it needs the rest of the slot.
            seen ^= roster.touch_rest(id);
        }
        black_box(seen);
        Some(id)
    }))
}

/// Prefetches the next member to be probed. Its data was last read when it was probed before, so it is probably no
/// longer in the caches.
pub(crate) fn look_at_probed(roster: &Roster, swim: &Swim, serf: &Serf) {
    if let Some(id) = swim.detector.latest_target() {
        let versions = roster.versions(id);
        black_box(u64::from(versions.protocol.max) ^ roster.touch(id) ^ serf.touch(id));
    }
}
