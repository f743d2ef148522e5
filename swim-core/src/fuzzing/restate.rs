//! Re-encoding: decodes bytes with one codec and encodes the result with another.

pub(super) mod native;

use alloc::vec::Vec;

use crate::wire::codec::Codec;
use crate::wire::message::{PushPullHeader, StreamMessage};
use crate::wire::serf::{Filter, MemberView, Query, SerfMessage, decode_tags, encode_tags};

/// A type of encoded data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A message from a datagram, beginning with its kind byte.
    Datagram,
    /// A message from a stream.
    Stream,
    /// A message of Serf's layer, such as a user event or a query.
    Serf,
    /// A filter of a query.
    Filter,
    /// The answer to Serf's internal query about a name conflict: what the answering member knows about the owner of
    /// the disputed name.
    Conflict,
    /// The payload of a key query, one of Serf's internal queries.
    KeyRequest,
    /// The answer to a key query.
    KeyResponse,
    /// A network coordinate, which is the payload of an ack.
    Coordinate,
    /// The tags of a member, which are sent as its metadata.
    Tags,
}

impl Form {
    pub(super) const ALL: [Self; 9] = [
        Self::Datagram,
        Self::Stream,
        Self::Serf,
        Self::Filter,
        Self::Conflict,
        Self::KeyRequest,
        Self::KeyResponse,
        Self::Coordinate,
        Self::Tags,
    ];

    /// Decodes `bytes` with `from` and encodes the result with `to`. `None` if `from` cannot decode them or `to` cannot
    /// express the result.
    pub(super) fn restate(self, from: Codec, to: Codec, bytes: &[u8]) -> Option<Vec<u8>> {
        let out = &mut Vec::new();
        match self {
            Self::Datagram => {
                let (kind, body) = bytes.split_first()?;
                to.encode(&from.decode(*kind, body).ok()?, out);
            }
            Self::Stream => stream(&from.decode_stream(bytes).ok()?, to, out)?,
            Self::Serf => serf(from.decode_serf(bytes).ok()?, from, to, out)?,
            Self::Filter => match from.decode_filter(bytes).ok()? {
                Filter::Nodes(names) => to.encode_node_filter(names, out),
                Filter::Tag { tag, expr } => to.encode_tag_filter(tag, expr, out),
            },
            Self::Conflict => {
                let member = from.decode_conflict_response(bytes).ok()?;
                let member = member.map(|MemberView { name, ip, port, tags, status, versions }| MemberView {
                    name,
                    ip,
                    port,
                    tags: tags.collect::<Vec<_>>(),
                    status,
                    versions,
                });
                to.encode_conflict_response(member.as_ref(), out);
            }
            Self::KeyRequest => to.encode_key_request(&from.decode_key_request(bytes).ok()?.key, out),
            Self::KeyResponse => to.encode_key_response(&from.decode_key_response(bytes).ok()?, out),
            Self::Coordinate => to.encode_coordinate(&from.decode_coordinate(bytes).ok()??, out),
            Self::Tags => {
                let tags: Vec<_> = decode_tags(bytes).collect::<Result<_, _>>().ok()?;
                encode_tags(tags.into_iter(), out);
            }
        }
        Some(core::mem::take(out))
    }
}

fn stream(message: &StreamMessage<'_>, to: Codec, out: &mut Vec<u8>) -> Option<()> {
    match message {
        StreamMessage::Ping(ping) => to.encode_stream_ping(ping, out),
        StreamMessage::Ack(ack) => to.encode_stream_ack(ack, out),
        StreamMessage::User(payload) => to.encode_stream_user(payload, out),
        // The encoder accepts only UTF-8, so other error texts cannot be encoded again.
        StreamMessage::Error(text) => to.encode_stream_error(core::str::from_utf8(text).ok()?, out),
        StreamMessage::PushPull(state) => {
            let header = PushPullHeader {
                join: state.join,
                entries: u32::try_from(state.entries.len()).ok()?,
                user_state_len: u32::try_from(state.user_state.len()).ok()?,
            };
            to.begin_push_pull(&header, out);
            for entry in &state.entries {
                to.push_pull_entry(entry, out);
            }
            out.extend_from_slice(state.user_state);
        }
    }
    Some(())
}

fn serf(message: SerfMessage<'_>, from: Codec, to: Codec, out: &mut Vec<u8>) -> Option<()> {
    match message {
        SerfMessage::Leave(leave) => to.encode_serf_leave(&leave, out),
        SerfMessage::Join(join) => to.encode_serf_join(&join, out),
        SerfMessage::UserEvent(event) => to.encode_serf_user_event(&event, out),
        SerfMessage::QueryResponse(response) => to.encode_serf_query_response(&response, out),
        SerfMessage::Relay(relay) => to.encode_serf_relay(&relay, out),
        SerfMessage::Direct(message) if to == Codec::Native => message.encode(out),
        SerfMessage::DirectAnswer(answer) if to == Codec::Native => answer.encode(out),
        SerfMessage::Direct(_) | SerfMessage::DirectAnswer(_) => return None,
        SerfMessage::Query(query) => {
            let Query { ltime, id, ip, port, source_node, filters, flags, relay_factor, timeout, name, payload } =
                query;
            // Each filter is encoded separately inside the query, so it must be re-encoded separately.
            let filters: Vec<_> =
                filters.map(|filter| Form::Filter.restate(from, to, &filter)).collect::<Option<_>>()?;
            let query = Query {
                ltime,
                id,
                ip,
                port,
                source_node,
                filters: &filters,
                flags,
                relay_factor,
                timeout,
                name,
                payload,
            };
            to.encode_serf_query(&query, out);
        }
        SerfMessage::PushPull(state) => {
            let statuses: Vec<_> = state.statuses.collect();
            let left: Vec<_> = state.left.collect();
            let slots: Vec<_> = state.events.map(|slot| (slot.ltime, slot.events.collect::<Vec<_>>())).collect();
            let slots = slots.iter().map(|(ltime, events)| {
                Some((*ltime, events.iter().map(|event| (event.name, event.payload.as_deref()))))
            });
            to.encode_serf_push_pull(&state.clocks, statuses.into_iter(), left.into_iter(), slots, out);
        }
    }
    Some(())
}
