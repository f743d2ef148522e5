//! Reads SRV records and addresses from a nameserver's reply (RFC 1035, RFC 2782).
//!
//! Returns all records that are complete, because a truncated reply can end anywhere. Records of other types are
//! skipped without being decoded, so their content does not matter.

use core::fmt::{self, Write as _};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::BTreeMap;

use simple_dns::RCODE;

/// A reply of which only the header has been read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply<'a> {
    bytes: &'a [u8],
    pub(crate) id: u16,
    flags: u16,
    /// The numbers of entries in the four sections: questions, answers, authorities, additional records.
    counts: [u16; 4],
}

/// A domain name in lower case, because names are compared without regard to case. The bytes are the labels, each
/// preceded by its length, without the final zero byte.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name(Vec<u8>);

/// One SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Srv {
    pub(crate) priority: u16,
    pub(crate) weight: u16,
    pub(crate) port: u16,
    /// The host that offers the service. The root name (`.`) means that there is no such service.
    pub(crate) target: Name,
}

/// The records of a reply.
#[derive(Debug, Default)]
pub(crate) struct Records {
    /// The SRV records in the answer section. Their names are not compared with the name in the question, because that
    /// name may be an alias.
    pub(crate) services: Vec<Srv>,
    /// The addresses in the answer section.
    pub(crate) addresses: Vec<IpAddr>,
    /// All addresses in the reply, by host.
    pub(crate) hosts: BTreeMap<Name, Vec<IpAddr>>,
    /// Whether the answer section could be read to its end.
    pub(crate) is_complete: bool,
}

impl<'a> Reply<'a> {
    /// Reads the header. Returns `None` if the message is shorter than a header, or is a query.
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        let header: &[u8; HEADER_LEN] = bytes.first_chunk()?;
        let word = |n: usize| u16::from_be_bytes([header[2 * n], header[2 * n + 1]]);
        let counts = [word(2), word(3), word(4), word(5)];
        let reply = Self { bytes, id: word(0), flags: word(1), counts };
        (reply.flags & RESPONSE != 0).then_some(reply)
    }

    pub(crate) fn is_truncated(&self) -> bool {
        self.flags & TRUNCATED != 0
    }

    pub(crate) fn code(&self) -> RCODE {
        RCODE::from(self.flags & 0x0f)
    }

    /// Whether the server has no answer, is not responsible for the name, and does not ask others either. Such a reply
    /// leaves open whether the records exist.
    pub(crate) fn is_referral(&self) -> bool {
        self.counts[1] == 0 && self.flags & (AUTHORITATIVE | RECURSION_AVAILABLE) == 0
    }

    pub(crate) fn has_question(&self) -> bool {
        self.counts[0] > 0
    }

    /// The name and the type in the question, if there is exactly one and it can be read.
    pub(crate) fn question(&self) -> Option<(Name, u16)> {
        let mut rest = Cursor { bytes: self.bytes, at: HEADER_LEN };
        let name = rest.name()?;
        let kind = rest.word()?;
        let class = rest.word()?;
        (self.counts[0] == 1 && class == INTERNET).then_some((name, kind))
    }

    pub(crate) fn records(&self) -> Records {
        let mut records = Records::default();
        records.is_complete = records.read(self).is_some();
        records
    }
}

impl Records {
    /// Reads all records. Returns `None` if the questions or the answers are incomplete or cannot be read. The other
    /// sections may be incomplete.
    fn read(&mut self, reply: &Reply<'_>) -> Option<()> {
        let mut rest = Cursor { bytes: reply.bytes, at: HEADER_LEN };
        let [questions, answers, authorities, additional] = reply.counts;
        for _ in 0..questions {
            rest.name()?;
            rest.skip(4)?;
        }

        for _ in 0..answers {
            let (owner, data) = rest.record()?;
            match data {
                Data::Address(ip) => {
                    self.addresses.push(ip);
                    self.hosts.entry(owner).or_default().push(ip);
                }
                Data::Service(service) => self.services.push(service),
                Data::Other => {}
            }
        }

        // The other sections only save further queries, so it does not matter if they are incomplete.
        for _ in 0..u32::from(authorities) + u32::from(additional) {
            let Some((owner, data)) = rest.record() else { break };
            if let Data::Address(ip) = data {
                self.hosts.entry(owner).or_default().push(ip);
            }
        }
        Some(())
    }
}

impl Name {
    pub(crate) fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    fn labels(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &*self.0;
        core::iter::from_fn(move || {
            let (len, after) = rest.split_first()?;
            let (label, after) = after.split_at_checked(usize::from(*len))?;
            rest = after;
            Some(label)
        })
    }
}

impl From<&simple_dns::Name<'_>> for Name {
    fn from(name: &simple_dns::Name<'_>) -> Self {
        let mut bytes = Vec::new();
        for label in name.as_bytes() {
            // This always succeeds, because a label has at most 63 bytes.
            bytes.push(u8::try_from(label.len()).unwrap_or(u8::MAX));
            bytes.extend(label.iter().map(u8::to_ascii_lowercase));
        }
        Self(bytes)
    }
}

/// Writes the name in the format of zone files (RFC 1035 §5.1), without the trailing dot. A dot within a label becomes
/// `\.`. Control characters and bytes that are not UTF-8 become `\DDD`, so that a nameserver cannot forge log lines.
impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write_bytes = |f: &mut fmt::Formatter<'_>, bytes: &[u8]| -> fmt::Result {
            bytes.iter().try_for_each(|byte| write!(f, "\\{byte:03}"))
        };
        for (n, label) in self.labels().enumerate() {
            if n > 0 {
                f.write_char('.')?;
            }
            for chunk in label.utf8_chunks() {
                for c in chunk.valid().chars() {
                    match c {
                        '.' | '\\' => write!(f, "\\{c}")?,
                        c if c.is_control() => write_bytes(f, c.encode_utf8(&mut [0; 4]).as_bytes())?,
                        c => f.write_char(c)?,
                    }
                }
                write_bytes(f, chunk.invalid())?;
            }
        }
        Ok(())
    }
}

enum Data {
    Address(IpAddr),
    Service(Srv),
    Other,
}

/// A position in a message.
struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    fn skip(&mut self, len: usize) -> Option<&'a [u8]> {
        let skipped = self.bytes.get(self.at..self.at + len)?;
        self.at += len;
        Some(skipped)
    }

    fn word(&mut self) -> Option<u16> {
        self.skip(2)?.try_into().ok().map(u16::from_be_bytes)
    }

    /// Reads a name, which may continue elsewhere in the message (RFC 1035 §4.1.4).
    fn name(&mut self) -> Option<Name> {
        let mut name = Vec::new();
        let mut at = self.at;
        let mut after = None;
        // Each step reads a label or follows a pointer. The limit stops the search if pointers form a loop.
        for _ in 0..NAME_STEPS_MAX {
            let len = *self.bytes.get(at)?;
            match len {
                0 => {
                    self.at = after.unwrap_or(at + 1);
                    return Some(Name(name));
                }
                1..=0x3f => {
                    let label = self.bytes.get(at..=at + usize::from(len))?;
                    if name.len() + label.len() >= NAME_LEN_MAX {
                        return None;
                    }
                    // `label` includes its length byte. `to_ascii_lowercase` does not change this byte, because it is
                    // below 64 and so not a letter.
                    name.extend(label.iter().map(u8::to_ascii_lowercase));
                    at += label.len();
                }
                0xc0.. => {
                    after.get_or_insert(at + 2);
                    at = usize::from(u16::from_be_bytes([len & 0x3f, *self.bytes.get(at + 1)?]));
                }
                0x40..0xc0 => return None,
            }
        }
        None
    }

    fn record(&mut self) -> Option<(Name, Data)> {
        let owner = self.name()?;
        let kind = self.word()?;
        let class = self.word()?;
        self.skip(4)?; // The time to live is not needed, because the records are used immediately.
        let len = usize::from(self.word()?);
        let start = self.at;
        let data = self.skip(len)?;
        if class != INTERNET {
            return Some((owner, Data::Other));
        }
        let data = match kind {
            A => <[u8; 4]>::try_from(data).map_or(Data::Other, |ip| Data::Address(Ipv4Addr::from(ip).into())),
            AAAA => <[u8; 16]>::try_from(data).map_or(Data::Other, |ip| Data::Address(Ipv6Addr::from(ip).into())),
            SRV => Cursor { bytes: &self.bytes[..start + len], at: start }.service().map_or(Data::Other, Data::Service),
            _ => Data::Other,
        };
        Some((owner, data))
    }

    fn service(mut self) -> Option<Srv> {
        let priority = self.word()?;
        let weight = self.word()?;
        let port = self.word()?;
        Some(Srv { priority, weight, port, target: self.name()? })
    }
}

const HEADER_LEN: usize = 12;
/// Maximum length of a name in bytes, with the final zero.
const NAME_LEN_MAX: usize = 255;
/// Maximum number of labels and pointers that are read for one name. A name has at most 127 labels, and no nameserver
/// writes a pointer before each of them.
const NAME_STEPS_MAX: usize = 256;

// Flags in the header.
const RESPONSE: u16 = 0x8000;
const AUTHORITATIVE: u16 = 0x0400;
const TRUNCATED: u16 = 0x0200;
const RECURSION_AVAILABLE: u16 = 0x0080;

// Record types, and the class of Internet records.
const A: u16 = 1;
const AAAA: u16 = 28;
const SRV: u16 = 33;
const INTERNET: u16 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    /// A reply to a query for `_x._tcp.Example`, with an SRV record, a record of an unknown type and class, and the
    /// target's address.
    const REPLY: &[u8] = b"\
        \0\x07\x85\x80\0\x01\0\x02\0\0\0\x01\x02_x\x04_tcp\x07Example\0\0\x21\0\x01\
        \xc0\x0c\0\x21\0\x01\0\0\0\x05\0\x0a\0\x01\0\x02\x1f\x0a\x01a\xc0\x14\
        \xc0\x0c\xff\x01\xff\xfe\0\0\0\x05\0\x03\xc0\xc0\xc0\
        \x01A\x07eXAMPLE\0\0\x01\0\x01\0\0\0\x05\0\x04\x0a\0\0\x07";

    #[test]
    fn what_is_asked_for_is_read() {
        let reply = Reply::new(REPLY).unwrap();
        assert_eq!(
            (reply.id, reply.is_truncated(), reply.is_referral(), reply.code()),
            (7, false, false, RCODE::NoError)
        );
        let (name, kind) = reply.question().unwrap();
        assert_eq!((name.to_string(), kind), ("_x._tcp.example".into(), SRV));
        assert_eq!(name, Name::from(&simple_dns::Name::new("_X._TCP.example.").unwrap()));
        let records = reply.records();
        let [service] = &*records.services else { panic!("{records:?}") };
        assert_eq!((service.priority, service.weight, service.port), (1, 2, 7946));
        assert_eq!(service.target.to_string(), "a.example");
        assert_eq!(records.hosts[&service.target], ["10.0.0.7".parse::<IpAddr>().unwrap()]);
        assert!(records.is_complete && records.addresses.is_empty());
    }

    /// The text of a name has no control characters, and is parsed as the same name when it is looked up.
    #[test]
    fn names_cannot_forge_lines() {
        #[rustfmt::skip]
        let table: [(&[u8], &str); 5] = [
            (b"\x01a\x03b.c",                  r"a.b\.c"),
            (b"\x0ax\n2026 [\x1b\\",           r"x\0102026 [\027\\"),
            (b"\x02\0\x7f\x01a",               r"\000\127.a"),
            ("\x06\u{9b}\u{f6}xy".as_bytes(), "\\194\\155\u{f6}xy"),
            (b"\x02a\xff",                    r"a\255"),
        ];
        for (bytes, text) in table {
            let name = Name(bytes.to_vec());
            assert_eq!(name.to_string(), text);
            assert_eq!(Name::from(&simple_dns::Name::new(text).unwrap()), name, "{text}");
        }
    }

    /// Wherever a reply is cut off, the complete records before the cut are read.
    #[test]
    fn half_a_reply() {
        let answers = REPLY.len() - 25;
        for len in 0..REPLY.len() {
            let Some(reply) = Reply::new(&REPLY[..len]) else {
                assert!(len < HEADER_LEN, "{len}");
                continue;
            };
            let records = reply.records();
            assert_eq!(records.services.len(), usize::from(len >= answers - 15), "{len}");
            assert_eq!(records.is_complete, len >= answers, "{len}");
            assert_eq!(records.hosts.len(), 0, "{len}");
        }
    }

    #[test]
    fn names_that_are_none() {
        let long = |labels: usize| [b"\x3e".repeat(63).repeat(labels), vec![0]].concat();
        #[rustfmt::skip]
        let table: [(&str, Vec<u8>, bool); 9] = [
            ("the root",                     b"\0".to_vec(),         true),
            ("a pointer to the root",        b"\xc0\x02\0".to_vec(), true),
            ("a pointer to itself",          b"\xc0\0".to_vec(),     false),
            ("two that point to each other", b"\xc0\x02\xc0\0".to_vec(), false),
            ("a label that repeats itself",  b"\x01a\xc0\0".to_vec(), false),
            ("a pointer past the end",       b"\xc0\x09".to_vec(),   false),
            ("a label of an unknown kind",   b"\x41a\0".to_vec(),    false),
            ("the longest name",             long(4),                true),
            ("a name that is too long",      [b"\x02aa".to_vec(), long(4)].concat(), false),
        ];
        for (what, bytes, is_name) in table {
            assert_eq!(Cursor { bytes: &bytes, at: 0 }.name().is_some(), is_name, "{what}");
        }
    }
}
