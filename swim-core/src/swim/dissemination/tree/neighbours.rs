//! The few members to which a node without datagrams keeps connections (docs/protocol/paths.md 2).
//!
//! As in Pastry, a hash is read as digits of two bits. The members whose hash first differs from ours in the same
//! digit, and has the same value there, form a *block*. Our *neighbour* in a block is the member whose remaining digits
//! are closest to ours, so we are often its neighbour in turn. A message that goes to each neighbour with its block
//! reaches all members from any origin, and uses no other connections.

use alloc::vec::Vec;

use super::division::Subrange;
use super::hash_ring::within;
use crate::ids::MemberId;
use crate::swim::dissemination::RingPosition;
use crate::wire::message::tree::Range;

/// Divides a range that contains our place into blocks, and adds each to `subranges` with our neighbour in it. Returns
/// what remains: the part around our own hash.
pub(super) fn divide_among_neighbours(
    all: &[RingPosition],
    range: Range,
    ours: RingPosition,
    is_good: impl Fn(MemberId) -> bool,
    subranges: &mut Vec<Subrange>,
) -> Range {
    let mut remaining = within(all, range);
    let mut low = range.low;
    let mut own = range;
    while let Some(first) = remaining.first() {
        // The mask has the bits after the first digit that differs from ours. Within a block, only these vary.
        let shared_bits = (first.hash ^ ours.hash).leading_zeros() / DIGIT * DIGIT;
        let mask = u32::MAX.checked_shr(shared_bits + DIGIT).unwrap_or(0);
        let (block, after) = remaining.split_at(remaining.partition_point(|other| other.hash <= first.hash | mask));
        remaining = after;

        // The range of a block reaches up to the next block, so that the ranges leave no gap.
        let high = after.first().map_or(range.high, |next| next.hash - 1);
        let block_range = Range { low, high, ..range };
        low = high.wrapping_add(1);
        if first.hash == ours.hash {
            own = block_range;
            continue;
        }

        let wanted = first.hash & !mask | ours.hash & mask;
        if let Some(to) = closest(block, wanted, &is_good).or_else(|| closest(block, wanted, |_| true)) {
            subranges.push(Subrange { to, range: block_range });
        }
    }
    own
}

/// The accepted member of a `block` whose hash is closest to `wanted`. If two are equally close, it is the lower one.
fn closest(block: &[RingPosition], wanted: u32, accept: impl Fn(MemberId) -> bool) -> Option<RingPosition> {
    let (below, above) = block.split_at(block.partition_point(|other| other.hash < wanted));
    let lower = below.iter().rfind(|other| accept(other.member));
    let upper = above.iter().find(|other| accept(other.member));
    lower.into_iter().chain(upper).min_by_key(|other| other.hash.abs_diff(wanted)).copied()
}

/// The number of bits in a digit.
const DIGIT: u32 = 2;
