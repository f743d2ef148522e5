//! The line of a snapshot that completes a `# head:`, so that the next process can tell other members about that log:
//! `# sent: TIME GENERATION NAME`. The name is percent-encoded.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::record::{Record, parse_time, push_display};
use super::token;
use crate::ids::{Generation, Name};
use crate::wire::serf::event_log::LogId;

/// The process that writes a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sender {
    pub(crate) name: Name,
    pub(crate) generation: Generation,
    /// The time of day at which it sent the head, or up to a second earlier, in microseconds.
    pub(crate) time: u64,
}

impl Sender {
    pub(crate) fn log(&self) -> LogId {
        LogId::of(self.name.as_bytes(), self.generation)
    }

    pub(super) fn into_record<'a>(self) -> Record<'a> {
        Record::Sent { name: self.name.as_bytes().to_vec().into(), generation: self.generation.0, time: self.time }
    }
}

/// `None` for any other line, and for an invalid one, which then counts as an ordinary comment.
pub(super) fn parse(line: &[u8]) -> Option<Record<'static>> {
    let mut words = line.strip_prefix(SENT)?.splitn(3, |byte| *byte == b' ');
    let time = parse_time(words.next()?)?.0;
    let generation = parse_time(words.next()?)?.0;
    let name = token::decode(words.next()?).filter(|name| !name.is_empty())?;
    Some(Record::Sent { name: Cow::Owned(name), generation, time })
}

pub(super) fn write(out: &mut Vec<u8>, name: &[u8], generation: u64, time: u64) {
    out.extend_from_slice(SENT);
    push_display(out, format_args!("{time} {generation} "));
    token::encode(out, name);
}

const SENT: &[u8] = b"# sent: ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines() {
        let (record, mut written) = (Record::Sent { name: b"a b\n"[..].into(), generation: 9, time: 7 }, Vec::new());
        record.write_line(&mut written);
        assert_eq!(written, b"# sent: 7 9 a%20b%0A\n");
        assert_eq!(Record::parse_line(written.trim_ascii_end()), Ok(Some(record)));
        for rest in ["", "7", "7 9", "7 9 ", "7 x a", "7 9 %"] {
            assert_eq!(Record::parse_line(&[SENT, rest.as_bytes()].concat()), Ok(None), "{rest}");
        }
    }
}
