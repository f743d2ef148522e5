//! Every message of the RPC protocol, declared once for the agent and its clients.
//!
//! `requests` and `replies` declare the bodies. This file declares the headers, and converts between messages and the
//! types of the agent and of the commands.

use core::net::{IpAddr, SocketAddr};
use std::collections::BTreeMap;

use serde_bytes::ByteBuf;
use swim_tokio::swim_core::MemberInfo;
use swim_tokio::{KeyReport, KeyText};

use crate::rpc::msgpack::Text;
use crate::setting_names::key_message;

/// Declares structs whose fields have Go's names on the wire: `auth_key` is `AuthKey`.
macro_rules! messages {
    ($($(#[$about:meta])* $name:ident { $($(#[$how:meta])* $field:ident: $type:ty),* $(,)? })*) => {$(
        $(#[$about])*
        #[derive(Debug, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "PascalCase")]
        pub(crate) struct $name {
            $($(#[$how])* pub(crate) $field: $type),*
        }
    )*};
}

#[cfg(any(test, feature = "top", feature = "fuzzing"))]
mod event;
pub(crate) mod replies;
pub(crate) mod requests;

#[cfg(any(test, feature = "top", feature = "fuzzing"))]
pub(crate) use event::Event;
use replies::{KeyReply, MemberEntry};

messages! {
    RequestHeader { command: String, seq: u64 }
    /// The header of every reply and record. An empty error text means success.
    ResponseHeader { error: String, seq: u64 }
}

impl From<&MemberInfo> for MemberEntry {
    fn from(member: &MemberInfo) -> Self {
        let protocol = member.versions.protocol;
        let application = member.versions.application;
        Self {
            addr: match member.address.ip() {
                IpAddr::V4(ip) => ByteBuf::from(ip.octets()),
                IpAddr::V6(ip) => ByteBuf::from(ip.octets()),
            },
            delegate_cur: application.current.into(),
            delegate_max: application.max.into(),
            delegate_min: application.min.into(),
            generation: member.generation.map(|generation| generation.0),
            name: Text::new(member.name.as_bytes()),
            port: member.address.port(),
            protocol_cur: protocol.current.into(),
            protocol_max: protocol.max.into(),
            protocol_min: protocol.min.into(),
            status: member.status.as_str().to_owned(),
            tags: member.tags(),
        }
    }
}

/// A member, as the commands show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) port: u16,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) status: String,
    /// The versions of Serf's protocol: the lowest and the highest that the member supports, and the one that it
    /// speaks.
    pub(crate) versions: (u64, u64, u64),
    /// Whether the agent knows the member's generation. If so, it runs the native protocol.
    pub(crate) has_generation: bool,
}

impl From<MemberEntry> for Member {
    fn from(entry: MemberEntry) -> Self {
        Self {
            name: entry.name.lossy(),
            address: ip(&entry.addr).map(|ip| SocketAddr::new(ip, entry.port)),
            port: entry.port,
            tags: entry.tags.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
            status: entry.status,
            versions: (entry.delegate_min, entry.delegate_max, entry.delegate_cur),
            has_generation: entry.generation.is_some(),
        }
    }
}

/// The IP address with these 4 or 16 bytes. Go's agent may send an IPv4 address in 16 bytes.
pub(crate) fn ip(octets: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(octets).map(|octets| IpAddr::from(octets).to_canonical())).ok()
}

impl KeyReply {
    /// Creates the reply from `report`. If `listing` is true, `keys` is set even if there are no keys. Otherwise,
    /// `keys` is `None`.
    pub(crate) fn new(report: &KeyReport, listing: bool) -> Self {
        let counts = |counts: &BTreeMap<KeyText, usize>| {
            counts.iter().map(|(key, count)| (key.as_str().to_owned(), *count as u64)).collect::<BTreeMap<_, _>>()
        };
        let messages = report.messages.iter().map(|(name, message)| (name.to_string(), key_message(message.clone())));
        Self {
            messages: messages.collect(),
            keys: listing.then(|| counts(&report.keys)),
            primary_keys: counts(&report.primaries),
            nodes: report.nodes as u64,
            errors: report.errors as u64,
            responses: report.responses as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::msgpack::encode;

    #[test]
    fn headers_are_written_as_captured() {
        let request = encode(RequestHeader { command: "handshake".into(), seq: 0 });
        assert_eq!(request, b"\x82\xa7Command\xa9handshake\xa3Seq\x00");
        let response = encode(ResponseHeader { error: String::new(), seq: 1 << 63 });
        assert_eq!(response, b"\x82\xa5Error\xa0\xa3Seq\xcf\x80\0\0\0\0\0\0\0");
    }
}
