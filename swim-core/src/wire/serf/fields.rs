//! Functions for kinds of fields that occur in several of Serf's messages: addresses and signed integers.

use core::net::{IpAddr, SocketAddr};

use crate::wire::codec::MessageError;
use crate::wire::msgpack::Value;

/// Reads an IP address. An IPv4 address that was received in 16 bytes stays an IPv4-mapped IPv6 address. Returns `None`
/// if the field has neither 4 nor 16 bytes.
pub(super) fn ip(value: Value<'_>) -> Option<IpAddr> {
    let bytes = value.bytes()?;
    if let Ok(octets) = <[u8; 4]>::try_from(&bytes[..]) {
        return Some(IpAddr::from(octets));
    }
    <[u8; 16]>::try_from(&bytes[..]).ok().map(IpAddr::from)
}

/// Combines an IP address and a port into an address to which messages can be sent. Returns `None` if one of them is
/// missing. An IPv4-mapped IPv6 address becomes an IPv4 address.
pub(super) fn address(ip: Option<IpAddr>, port: u16) -> Option<SocketAddr> {
    if port == 0 {
        return None;
    }
    ip.map(|ip| SocketAddr::new(ip.to_canonical(), port))
}

/// The value of a [`Kind::Signed`](crate::wire::msgpack::Kind::Signed) field; 0 if the field is missing.
pub(super) fn signed(value: &Value<'_>) -> Result<i64, MessageError> {
    match *value {
        Value::Unsigned(number) => i64::try_from(number).map_err(|_| MessageError::OutOfRange),
        Value::Negative(number) => Ok(number),
        Value::Nil | Value::Bool(_) | Value::Raw(_) | Value::Owned(_) | Value::Nested(_) => Ok(0),
    }
}

/// Encodes a signed integer as an unsigned one unless it is negative, as Serf 0.9.4 does. Later versions of Serf write
/// another form, but can read this one.
pub(super) fn from_signed(number: i64) -> Value<'static> {
    u64::try_from(number).map_or(Value::Negative(number), Value::Unsigned)
}
