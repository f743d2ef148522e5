//! Looks up host names with the system's resolver.

use core::net::SocketAddr;
use std::io;

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};

/// The addresses of `host`, each with `port`. There are none if the name does not exist, while an error leaves that
/// open. Blocks.
pub(crate) fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    match getaddrinfo(Some(host), Some(&port.to_string()), Some(hints)) {
        Ok(found) => found.map(|entry| Ok(entry?.sockaddr)).collect(),
        Err(error) if matches!(error.kind(), LookupErrorKind::NoName | LookupErrorKind::NoData) => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}
