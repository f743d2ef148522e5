//! The few members to which a node without datagrams keeps connections (docs/protocol/paths.md 2).
//!
//! As in Pastry, a hash is read as digits of two bits. The members whose hash first differs from ours in the same
//! digit, and has the same value there, form a *block*. Our *neighbour* in a block is the member whose remaining digits
//! are closest to ours, so we are often its neighbour in turn. A message that goes to each neighbour with its block
//! reaches all members from any origin, and uses no other connections.

use alloc::vec::Vec;

use super::hash_ring::{Subrange, within};
use crate::ids::MemberId;
use crate::swim::dissemination::RingPosition;
use crate::wire::message::tree::Range;

/// Divides a range that contains our place into blocks. Returns what remains: the part around our own hash.
pub(super) fn divide(
    all: &[RingPosition],
    range: Range,
    ours: RingPosition,
    good: impl Fn(MemberId) -> bool,
    parts: &mut Vec<Subrange>,
) -> Range {
    let (mut rest, mut low, mut own) = (within(all, range), range.low, range);
    while let Some(first) = rest.first() {
        let shared = (first.hash ^ ours.hash).leading_zeros() / DIGIT * DIGIT;
        let mask = u32::MAX.checked_shr(shared + DIGIT).unwrap_or(0);
        let block;
        (block, rest) = rest.split_at(rest.partition_point(|other| other.hash <= first.hash | mask));
        let range = Range { low, high: rest.first().map_or(range.high, |next| next.hash - 1), ..range };
        low = range.high.wrapping_add(1);
        if first.hash == ours.hash {
            own = range;
            continue;
        }
        let wanted = first.hash & !mask | ours.hash & mask;
        let (below, above) = block.split_at(block.partition_point(|other| other.hash < wanted));
        let closest = |accept: &dyn Fn(&&RingPosition) -> bool| {
            let both = below.iter().rfind(accept).into_iter().chain(above.iter().find(accept));
            both.min_by_key(|other| other.hash.abs_diff(wanted))
        };
        parts.extend(
            closest(&|it| good(it.member)).or_else(|| closest(&|_| true)).map(|to| Subrange { to: *to, range }),
        );
    }
    own
}

/// The number of bits in a digit.
const DIGIT: u32 = 2;
