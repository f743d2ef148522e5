//! The parts of the fuzz targets that need this crate's private items. `swim_agent::fuzzing` lists the targets, and
//! runs them in its tests.

mod inbox;

use swim_core::{Instant, Node};

pub use self::inbox::inbox;
use crate::Options;
use crate::files::snapshot::read::Contents;
use crate::files::snapshot::recognition::is_snapshot;
use crate::net::seed;
#[cfg(feature = "tls")]
pub use crate::net::tls::fuzzing::credentials;
use crate::options::settings;

/// Parses [`Options`] from JSON, and runs a node with them for its first deadlines.
///
/// # Panics
///
/// If a node refuses settings that are valid, or has a deadline in the past.
pub fn options(bytes: &[u8]) {
    let Ok(Options { mut config, .. }) = serde_json::from_slice(bytes) else { return };
    config.advertise = ([10, 0, 0, 1], 7946).into();
    if config.validate().is_err() || settings::check(&config).is_err() {
        return;
    }
    config.trusts_all_hosts = true;
    let mut now = Instant::ZERO;
    let mut node = Node::new(config, [7; 32], now).expect("a node accepts valid settings");
    for _ in 0..20 {
        let Some(deadline) = node.poll_timeout() else { break };
        assert!(deadline >= now, "due {deadline:?}, it is {now:?}");
        now = deadline;
        node.handle_timeout(now);
        node.check();
    }
}

/// Parses a seed.
///
/// # Panics
///
/// If the host or the port changes when it is written and parsed again.
pub fn seed(text: &str) {
    let Ok((host, port)) = seed::parse(text, 7946) else { return };
    assert!(!host.is_empty() && port != 0 && text.contains(host), "{text:?}");
    assert_eq!(seed::parse(&format!("[{host}]:{port}"), 1), Ok((host, port)), "{text:?}");
}

/// Decides whether a file is a snapshot, and reads it.
///
/// # Panics
///
/// If a file with the records that were read, cut off anywhere as by a crash, is not recognized as a snapshot.
pub fn snapshot(bytes: &[u8]) {
    assert!(is_snapshot(bytes, true) || !is_snapshot(bytes, false), "a snapshot only if more follows");
    let mut written = Vec::new();
    for record in Contents::read(bytes, b"own", false).expect("a slice can be read").records {
        record.write_line(&mut written);
    }
    if written.contains(&0) || written.windows(2).any(|pair| pair[0].is_ascii_whitespace() && pair[1] == b'\n') {
        return; // Lines with such names count as damage.
    }
    let torn = &written[..bytes.len() % (written.len() + 1)];
    for file in [&written[..], torn] {
        assert!(is_snapshot(file, true), "our own file is refused: {}", file.escape_ascii());
    }
}
