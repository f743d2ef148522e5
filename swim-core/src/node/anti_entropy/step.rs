//! Sends one step of a comparison. Short requests for events, and their answers, also travel as steps.

use alloc::vec::Vec;

use crate::cx::Cx;
use crate::ids::MemberId;
use crate::swim::Swim;
use crate::wire::message::anti_entropy::{self, Set};

/// Sends a member one step, whose content `write` appends.
pub(in crate::node) fn send_step(
    cx: &mut Cx<'_>,
    swim: &Swim,
    member: MemberId,
    set: Set,
    write: impl FnOnce(&mut Vec<u8>),
) {
    let mut message = Vec::new();
    let name = cx.roster.slot(swim.local()).name.as_bytes();
    anti_entropy::begin(name, swim.cluster_id.get(), set, &mut message);
    write(&mut message);
    if !cx.outbox.push_compare(cx.roster.address(member), message) {
        cx.stats.compares_over_limit += 1;
    }
}

/// Maximum length of the content of a step.
pub(in crate::node) fn room_for_step(swim: &Swim) -> usize {
    swim.dissemination.packet_len_max().saturating_sub(OVERHEAD_MAX)
}

/// Number of bytes in a packet that are reserved for what precedes the hashes or messages, such as the sender's name
/// and the list of ranges, or for a clock sample.
pub(super) const OVERHEAD_MAX: usize = 200;
