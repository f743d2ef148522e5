//! Fuzzes the reading, writing and restoring of snapshot files.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::time::Duration;

use crate::serf::snapshot::record::LINE_SHOWN_MAX;
use crate::serf::snapshot::{Record, Restored};
use crate::{Config, Instant, Node};

/// Reads the input as a snapshot, writes it again, and restores a node from it.
///
/// # Panics
///
/// If a record changes when it is written and read again; if the rewritten file restores a different state; if an error
/// message is too long or has several lines; if a restored node forgets a member of the snapshot.
pub fn run(file: &[u8]) {
    let mut records = Vec::new();
    for line in file.split(|byte| *byte == b'\n') {
        match Record::parse_line(line) {
            Ok(Some(record)) => records.push(record),
            Ok(None) => {}
            Err(error) => {
                let text = error.to_string();
                assert!(text.len() <= COMPLAINT_MAX && !text.contains('\n'), "{} bytes: {text}", text.len());
            }
        }
    }

    let mut written = Vec::new();
    for record in &records {
        let start = written.len();
        record.write_line(&mut written);
        let line = written[start..].strip_suffix(b"\n").expect("a line was read, so a line is written");
        assert_eq!(Record::parse_line(line), Ok(Some(record.clone())), "{}", line.escape_ascii());
    }

    for rejoin_after_leave in [false, true] {
        let restored = restored(records.iter(), rejoin_after_leave);
        let again: Vec<_> =
            written.split(|byte| *byte == b'\n').filter_map(|line| Record::parse_line(line).ok()?).collect();
        assert_eq!(self::restored(again.iter(), rejoin_after_leave), restored);
    }
    remember(&records);
}

fn restored<'a>(records: impl Iterator<Item = &'a Record<'a>>, rejoin_after_leave: bool) -> Restored {
    let mut restored = Restored::default();
    for record in records {
        restored.apply(record, rejoin_after_leave);
    }
    restored
}

/// Restores a node from `records`, and checks that the node's own snapshot contains the same members, although the node
/// has not reached any of them yet.
fn remember(records: &[Record<'_>]) {
    let now = Instant::after_origin(Duration::from_secs(1));
    let mut config = Config::lan(LOCAL, ([127, 0, 0, 1], 7946).into());
    config.serf.snapshot = true;
    let rejoin_after_leave = config.serf.rejoin_after_leave;
    let mut node = Node::new(config, [7; 32], now).expect("the configuration is a preset");
    node.restore(now, records);
    node.check();
    let mut told = restored(records.iter(), rejoin_after_leave);
    let mut said = restored(node.records().collect::<Vec<_>>().iter(), rejoin_after_leave);
    // Do not compare the local member: the snapshot may have another address for it, which the node ignores.
    told.alive.remove(LOCAL.as_bytes());
    said.alive.remove(LOCAL.as_bytes());
    assert_eq!(said.alive, told.alive);
    assert!(node.poll_timeout().is_some_and(|due| due >= now), "a member always probes, and never in the past");
}

const LOCAL: &str = "local";
/// Maximum length of an error message. It consists of the reason, with up to 40 bytes, and the beginning of the line,
/// in which an escaped byte can take up to six characters.
const COMPLAINT_MAX: usize = 40 + 6 * LINE_SHOWN_MAX;
