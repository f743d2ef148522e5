//! The two messages with which a cluster leaves Serf's wire format (docs/protocol/membership.md 4): the query that asks
//! each member whether it can, and the *notice* that tells it to. `node/wire_change.rs` makes the change.

use alloc::vec::Vec;

use crate::ids::MemberId;
use crate::roster::Roster;
use crate::swim::members::cluster_id::is_of_changed_wire;
use crate::wire::serf::kind;

/// Serf's agents acknowledge a query with this prefix, and pass it on, but run no handler.
pub const QUERY: &[u8] = b"_serf_swim-wire";

/// The answer to [`QUERY`], which is one byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consent {
    Given,
    #[default]
    FixedWire,
    ShortKey,
}

#[derive(Debug, Default)]
pub(crate) struct WireChange {
    pub(crate) consent: Consent,
    /// The identity of our cluster, if that has changed its format and we are about to follow.
    pub(crate) due: Option<u64>,
}

impl WireChange {
    pub(crate) fn encode_notice(roster: &Roster, identity: u64, from_and_to: [MemberId; 2], out: &mut Vec<u8>) {
        let [from, to] = from_and_to.map(|id| roster.slot(id).name.as_bytes());
        out.extend([&[kind::WIRE_NOTICE][..], &identity.to_le_bytes(), &[from.len() as u8], from, to].concat());
    }

    /// Both names must be right, because our address may have belonged to a member of another cluster.
    pub(super) fn handle_notice(&mut self, roster: &Roster, local: MemberId, body: &[u8]) -> Option<()> {
        let (identity, rest) = body.split_first_chunk()?;
        let (len, names) = rest.split_first()?;
        let (identity, (from, to)) = (u64::from_le_bytes(*identity), names.split_at_checked(usize::from(*len))?);
        let is_for_us = roster.is_called(local, to) && roster.find(from).is_some();
        (is_for_us && is_of_changed_wire(identity)).then(|| self.due = Some(identity))
    }
}
