//! Finding members to join: by SRV records, by mDNS on the local network, and in a `list` from a file or a command.
//!
//! Before a join, `srv` replaces names such as `_serf._tcp.example.org` with the addresses of their targets. `dns`
//! queries the nameservers, and `hosts` the system's resolver. `multicast` finds members by mDNS, `mdns` encodes and
//! decodes its messages, and `link` tells which hosts are on the local network. All received messages are untrusted.

pub(crate) mod dns;
pub(crate) mod hosts;
mod link;
pub(crate) mod list;
pub(crate) mod mdns;
pub(crate) mod multicast;
pub(crate) mod seeds;
pub(crate) mod srv;

use simple_dns::{Packet, SimpleDnsError};

/// Parses an mDNS message. The parser allocates memory for as many records as the header announces. So this function
/// first checks that the message is long enough for that number of records.
pub(crate) fn parse(bytes: &[u8]) -> Result<Packet<'_>, SimpleDnsError> {
    let counts = bytes.get(4..12).ok_or(SimpleDnsError::InsufficientData)?;
    let count: usize = counts.chunks_exact(2).map(|pair| usize::from(pair[0]) << 8 | usize::from(pair[1])).sum();
    if count > bytes.len() / RECORD_LEN_MIN {
        return Err(SimpleDnsError::InsufficientData);
    }
    Packet::parse(bytes)
}

/// Length of the shortest possible entry of a message, in bytes. It is a question about the root domain, with one byte
/// for the name, and two each for the type and the class.
const RECORD_LEN_MIN: usize = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_strangers_write() {
        #[rustfmt::skip]
        let table: [(&str, &[u8]); 7] = [
            ("nothing",                         b""),
            ("half a header",                   b"\0\x01\x84\0\0\0"),
            ("65535 answers in no bytes",       b"\0\x01\x84\0\0\0\xff\xff\0\0\0\0"),
            ("65535 of everything",             b"\0\x01\x84\0\xff\xff\xff\xff\xff\xff\xff\xff"),
            ("a name that points to itself",    b"\0\x01\x84\0\0\x01\0\0\0\0\0\0\xc0\x0c\0\x21\0\x01"),
            ("a name that points forward",      b"\0\x01\x84\0\0\x01\0\0\0\0\0\0\xc0\x10\0\x21\0\x01\0"),
            ("a label past the end",            b"\0\x01\x84\0\0\x01\0\0\0\0\0\0\x3fab\0\x21\0\x01"),
        ];
        for (what, bytes) in table {
            assert!(parse(bytes).is_err(), "{what}");
        }
        assert!(parse(b"\0\x01\x84\0\0\x01\0\0\0\0\0\0\0\0\x21\0\x01").is_ok());
    }

    /// A message that is too short for the records it announces is refused without being parsed. Longer messages are
    /// parsed.
    #[test]
    fn records_announced_are_bounded() {
        for (len, count) in [(18, 3), (19, 3), (20, 4), (9000, 1800)] {
            for section in [4, 6, 8, 10] {
                let parse_with = |count: u16| {
                    // Announce one question, and `count - 1` further records in `section`. The question's name points
                    // to itself, so parsing always fails.
                    let mut bytes = b"\0\x01\x84\0\0\0\0\0\0\0\0\0\xc0\x0c\0\x21\0\x01".to_vec();
                    bytes.resize(len, 0);
                    bytes[5] = 1;
                    let announced = u16::from_be_bytes([bytes[section], bytes[section + 1]]) + count - 1;
                    bytes[section..section + 2].copy_from_slice(&announced.to_be_bytes());
                    parse(&bytes).map(drop).unwrap_err()
                };
                assert_ne!(parse_with(count), SimpleDnsError::InsufficientData, "{count} in {len} bytes");
                assert_eq!(parse_with(count + 1), SimpleDnsError::InsufficientData, "{count} + 1 in {len} bytes");
            }
        }
    }
}
