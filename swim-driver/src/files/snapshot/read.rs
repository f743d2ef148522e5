//! Reads a snapshot line by line. The memory that this needs depends on what the file still says, not on its length.

use std::io::{self, BufRead, Read as _, Seek};

use swim_core::serf::snapshot::{Record, Restored};
use tracing::warn;

use super::notes::BOUND;
use crate::inbox::ledger::{Ledger, LedgerReader};

/// What a snapshot contains.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) records: Vec<Record<'static>>,
    pub(crate) ledger: Ledger,
    /// Total size of the complete lines, in bytes.
    pub(crate) len: u64,
    /// Whether an incomplete line follows.
    pub(crate) is_torn: bool,
    /// If the last lines count only together with more, where they begin, and how many are missing.
    unfinished: Option<(u64, u64)>,
}

impl Contents {
    /// Like [`read`](Self::read), but lines that count only together with missing ones are treated as torn.
    pub(crate) fn read_whole_writes(mut file: impl BufRead + Seek, own: &[u8], rejoins: bool) -> io::Result<Self> {
        let contents = Self::read(&mut file, own, rejoins)?;
        let Some((len, _)) = contents.unfinished else { return Ok(contents) };
        file.rewind()?;
        Ok(Self { is_torn: true, ..Self::read(file.take(len), own, rejoins)? })
    }

    /// Reads the snapshot for the member with the name `own`. Unreadable lines are logged and skipped.
    pub(crate) fn read(mut file: impl BufRead, own: &[u8], rejoin_after_leave: bool) -> io::Result<Self> {
        let mut contents = Self::default();
        let mut ledger = LedgerReader::default();
        let mut records_max = RECORDS_MIN;
        let mut bad = 0;
        let mut line = Vec::new();
        while let Some(len) = read_line(&mut file, &mut line)? {
            let count = line.strip_prefix(BOUND.as_bytes()).and_then(|it| str::from_utf8(it).ok()?.parse().ok());
            let missing = contents.unfinished.map(|(start, missing)| (start, missing - 1));
            contents.unfinished = count.map(|count| (contents.len, count)).or(missing).filter(|(_, count)| *count > 0);
            contents.len += len;
            match Record::parse_line(&line) {
                Ok(Some(record)) => {
                    // A token must never fall, even if an older version has added it after a power failure.
                    contents.unfinished.take_if(|_| matches!(record, Record::Token { .. }));
                    ledger.note_record(&record, own);
                    contents.records.push(record.into_owned());
                }
                Ok(None) => ledger.note_comment(&line),
                Err(error) => {
                    bad += 1;
                    if bad <= WARNINGS_MAX {
                        warn!(target: "swim_driver::snapshot", "{error}");
                    }
                }
            }
            if contents.records.len() > records_max {
                contents.records = Restored::condense(&contents.records, own, rejoin_after_leave);
                records_max = RECORDS_MIN.max(2 * contents.records.len());
            }
        }

        if bad > WARNINGS_MAX {
            warn!(
                target: "swim_driver::snapshot", lines = bad,
                "the snapshot contains more invalid lines than were logged"
            );
        }
        Ok(Self { ledger: ledger.finish(), is_torn: !line.is_empty(), ..contents })
    }
}

/// Puts the first [`LINE_LEN_MAX`] bytes of the next line into `line`, without the line feed. Returns the whole length
/// of the line, or `None` if the file ends before a line feed.
fn read_line(file: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<Option<u64>> {
    line.clear();
    let mut len = 0;
    loop {
        line.truncate(LINE_LEN_MAX);
        let part = file.by_ref().take(LINE_LEN_MAX as u64).read_until(b'\n', line)?;
        len += part as u64;
        if part == 0 {
            return Ok(None);
        }
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.truncate(LINE_LEN_MAX);
            return Ok(Some(len));
        }
    }
}

/// Up to so many records are kept as they are in the file.
const RECORDS_MIN: usize = 1 << 16;
/// Far longer than any record. Only damage makes such a line.
const LINE_LEN_MAX: usize = 1 << 20;
/// Maximum number of unreadable lines that are logged individually.
const WARNINGS_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Contents {
        Contents::read(text.as_bytes(), b"own", false).unwrap()
    }

    #[test]
    fn outdated_records_take_no_memory() {
        let churn = (0..RECORDS_MIN).map(|n| format!("alive: m{n} 10.0.0.2:1\nnot-alive: m{n}\nclock: {n}\n"));
        let text = format!("alive: first 10.0.0.1:1\n# waits: 1 7\n{}", churn.collect::<String>());
        let Contents { records, ledger, len, is_torn, .. } = read(&text);
        assert!(records.len() <= RECORDS_MIN, "{} records", records.len());
        assert_eq!((len, is_torn), (text.len() as u64, false));

        let mut restored = Restored::default();
        records.iter().for_each(|record| restored.apply(record, false));
        assert_eq!(restored.alive.keys().collect::<Vec<_>>(), ["first"]);
        assert_eq!(restored.clocks.member.0, RECORDS_MIN as u64 - 1);
        let mut lines = Vec::new();
        ledger.write_all(&mut lines);
        assert_eq!(lines, b"# waits: 1 7\n");
    }

    #[test]
    fn bound_lines_count_only_together() {
        for (rest, kept) in [
            ("# lines: 2\nclock: 2\nclock: 3\n", true),
            ("# lines: 2\nclock: 2\nclock: 3", false),
            ("# lines: 3\nclock: 2\nclock: 3\n", false),
            ("# lines: 3\nclock: 2\n# token: 3 job\n", true),
            ("# lines: 9\nclock: 2\n# lines: 1\nclock: 3\n", true),
            ("# lines: 0\nclock: 2\n# lines: x\nclock: 3\n", true),
        ] {
            let text = format!("clock: 1\n{rest}");
            let Contents { records, len, is_torn, .. } =
                Contents::read_whole_writes(io::Cursor::new(&text), b"own", false).unwrap();
            assert_eq!((records.len(), len, is_torn), if kept { (3, text.len() as u64, false) } else { (1, 9, true) });
        }
    }

    #[test]
    fn a_long_line_is_skipped_whole() {
        for len in [LINE_LEN_MAX - 1, LINE_LEN_MAX, 3 * LINE_LEN_MAX] {
            let damage = "\0".repeat(len);
            let contents = read(&format!("{damage}clock: 1\nclock: 2\n{damage}"));
            assert_eq!((contents.records.len(), contents.len, contents.is_torn), (1, len as u64 + 18, true));
        }
    }
}
