//! Sends copies of our responses through other members, and forwards theirs (docs/protocol/serf.md 10.4).

use alloc::vec::Vec;

use super::respond::send;
use super::{NOWHERE, QueryParts, RespondError, Return};
use crate::cx::Cx;
use crate::log::log_some;
use crate::serf::member::Status;
use crate::serf::status::records::Records;
use crate::swim::Swim;
use crate::wire::serf::{Destination, Relay};

/// Wraps a response in a message that asks a relay to forward it. `None` if no `relays` are wanted, or if we list fewer
/// other members than that.
pub(super) fn wrap(
    serf: &QueryParts<'_>,
    to: &Return,
    relays: u8,
    message: &[u8],
) -> Result<Option<Vec<u8>>, RespondError> {
    if relays == 0 || serf.records.len() < usize::from(relays) + 1 {
        return Ok(None);
    }

    let mut wrapped = Vec::new();
    let destination = Destination { ip: Some(to.address.ip()), port: to.address.port(), zone: b"" };
    let relay = Relay { destination, name: to.name.as_bytes(), inner: message };
    serf.codec.encode_serf_relay(&relay, &mut wrapped);

    let max = serf.config.query_response_size_limit;
    if wrapped.len() > max { Err(RespondError::RelayTooLarge { len: wrapped.len(), max }) } else { Ok(Some(wrapped)) }
}

/// Sends a wrapped response to up to `relays` random members that can relay it.
pub(super) fn send_wrapped(cx: &mut Cx<'_>, records: &Records, swim: &Swim, relays: u8, wrapped: &[u8]) {
    let chosen = swim.choose(cx.targets, relays.into(), |id| {
        records.get(id).status == Some(Status::Alive)
            && cx.roster.versions(id).protocol.max >= FIRST_PROTOCOL_WITH_RELAYS
    });
    for id in chosen {
        let address = cx.roster.address(id);
        send(cx, swim, address, wrapped.into());
    }
}

/// Forwards a response that another member sends through us, without decoding it. No valid response is longer than
/// `len_max`.
pub(super) fn forward(cx: &mut Cx<'_>, swim: &Swim, relay: &Relay<'_>, len_max: usize) {
    let to = relay.destination.address().unwrap_or(NOWHERE);
    log_some!(cx, DEBUG, "query_response_relayed", to = to);
    if relay.inner.is_empty() || relay.inner.len() > len_max {
        // Without this limit, a small compressed packet could make this node send a message many times its size.
        cx.stats.messages_malformed += 1;
        return;
    }
    cx.stats.query_responses_relayed += 1;
    send(cx, swim, to, relay.inner.into());
}

/// First version of memberlist's protocol in which members can relay answers.
const FIRST_PROTOCOL_WITH_RELAYS: u8 = 5;
