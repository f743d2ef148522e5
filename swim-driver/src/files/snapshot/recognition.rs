//! Tells snapshots from other files, so that a wrong path destroys nothing. The format is Serf's and has no signature,
//! and a damaged snapshot must still open. So the lines at the start of the file decide.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

use swim_core::serf::snapshot::Record;

/// Checks that the file at `path` is a snapshot that can be read into memory. An empty file is one.
pub(crate) fn check(path: &Path) -> io::Result<()> {
    // Look before opening: opening a named pipe or a device may block.
    let found = fs::metadata(path)?;
    if found.is_dir() {
        return Err(io::Error::new(ErrorKind::IsADirectory, "is a directory"));
    }
    if !found.is_file() {
        return Err(io::Error::new(ErrorKind::InvalidInput, "not a regular file"));
    }
    if found.len() > FILE_LEN_MAX {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("larger than {} MiB", FILE_LEN_MAX >> 20)));
    }

    let mut start = Vec::new();
    File::open(path)?.take(START_LEN).read_to_end(&mut start)?;
    if is_snapshot(&start, found.len() <= START_LEN) {
        Ok(())
    } else {
        Err(io::Error::new(
            ErrorKind::InvalidData,
            "not a snapshot, so it was not overwritten (remove it, or choose another path)",
        ))
    }
}

/// Whether a file that begins with `start` is a snapshot. `is_whole` says that nothing follows.
pub(crate) fn is_snapshot(start: &[u8], is_whole: bool) -> bool {
    let mut good = 0_usize;
    let mut bad = 0_usize;
    let mut has_comments = false;
    let mut has_signs = false;

    // After a power failure, zeros may stand where the file had not reached the disk.
    let lines = start.split_inclusive(|byte| matches!(byte, b'\n' | 0));
    for line in lines {
        let text = line.strip_suffix(b"\n").or_else(|| line.strip_suffix(b"\0")).unwrap_or(line).trim_ascii_end();
        match Record::parse_line(text) {
            // Other files hardly have these lines, and every snapshot begins with one.
            Ok(Some(Record::Alive { .. } | Record::Cluster(_) | Record::Wire(_) | Record::Cursor(_))) => {
                if good + bad == 0 {
                    return true;
                }
                good += 1;
                has_signs = true;
            }
            Ok(Some(_)) => good += 1,
            _ if text.is_empty() => {}
            _ if !line.ends_with(b"\n") && is_torn_record(text) => good += 1,
            Ok(None) => has_comments = true,
            Err(_) => bad += 1,
        }
    }

    match good {
        0 => bad == 0 && !has_comments && is_whole,
        _ => bad <= good + if has_signs { DAMAGED_LINES_MAX } else { 0 },
    }
}

/// Whether `text` can be the beginning of a record.
fn is_torn_record(text: &[u8]) -> bool {
    let keywords = ["alive: ", "not-alive: ", "clock: ", "event-clock: ", "query-clock: ", "# cluster: ", "# wire: "];
    b"leave".starts_with(text)
        || keywords.iter().map(|word| word.as_bytes()).any(|word| text.starts_with(word) || word.starts_with(text))
}

/// Maximum size of a snapshot that is read, in bytes: twice what a million members need before a compaction.
const FILE_LEN_MAX: u64 = 512 << 20;
/// Number of bytes at the start of a file that decide.
const START_LEN: u64 = 1 << 20;
/// By how many the unreadable lines may outnumber the records. Four disk blocks of random bytes have about this many.
const DAMAGED_LINES_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_and_other_files() {
        let rows = "1,row\n".repeat(1000);
        let quoted = format!("{rows}alive: a 10.0.0.1:7946\n");
        let damaged = format!("alive: a 10.0.0.1:7946\n{rows}");
        #[rustfmt::skip]
        let table: [(&[u8], bool); 20] = [
            (b"",                                                   true),
            (b"\n\0\0\0",                                           true),
            (b"ali",                                                true),
            (b"lea",                                                true),
            (b"# wi\0\0",                                           true),
            (b"alive: a 10.0",                                      true),
            (b"alive: a 10.0.0.1:7946\r\n",                         true),
            (b"clock: 5\nleave\n",                                  true),
            (b"\xff\x01\nxx\n0.1:7946\nalive: b 10.0.0.2:7946\n",   true),
            (damaged.as_bytes(),                                    true),
            (quoted.as_bytes(),                                     false),
            (b"[\"T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=\"]", false),
            (b"T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=\n",     false),
            (b"{}",                                                 false),
            (b"# nothing but comments\n#OPTIONS=-v\n",              false),
            (b"#!/bin/sh",                                          false),
            (b"alive: true\nclock: utc\n",                          false),
            (b"leave\nlemon\nlevel\n",                              false),
            (b"swimtrc1\0\0\x03",                                   false),
            (b"a\n",                                                false),
        ];
        for (text, expected) in table {
            assert_eq!(is_snapshot(text, true), expected, "{}", text.escape_ascii());
        }
        assert!(!is_snapshot(&[0; 100], false), "a disk image may begin with zeros");
    }
}
