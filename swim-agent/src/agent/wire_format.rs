//! Chooses the wire format for `-wire=auto`, if anything suggests one before the agent meets another member. If nothing
//! does, the node adopts the format of the first member that it meets.

use std::fs::File;
use std::io::{BufRead, BufReader, Read as _};
use std::path::Path;

use swim_tokio::swim_core::Config;
use swim_tokio::swim_core::serf::snapshot::Record;
use swim_tokio::swim_core::wire::codec::Codec;
use tracing::info;

use crate::program::Conventions;
use crate::whole_file;

/// Chooses a wire format if the setting is `auto` and one of these suggests a format: a key that only Serf's format
/// accepts, a snapshot that names a format, or `serf` as the name of the program.
///
/// The program's name allows only a guess, because the program may also be called `serf` in a cluster with the native
/// format. So in this case, the node still adopts the format of the first member that it meets.
pub(super) fn settle(config: &mut Config, snapshot: Option<&Path>) {
    if !config.adopt_wire {
        return;
    }
    let (codec, is_guess, reason) = if has_short_key(config) {
        (Codec::Serf, false, "a key has fewer than 32 bytes")
    } else if let Some(codec) = snapshot.and_then(remembered) {
        (codec, false, "the snapshot names it")
    } else if Conventions::current().guesses_serfs_wire {
        (Codec::Serf, true, "the program is called serf")
    } else {
        return;
    };
    info!(target: "agent", "Wire format: {}, because {reason}", name(codec));
    config.wire.codec = codec;
    config.adopt_wire = is_guess;
}

/// Whether there is a key that only Serf's format accepts.
pub(super) fn has_short_key(config: &Config) -> bool {
    config.wire.keyring.keys().any(|key| key.as_bytes().len() < NATIVE_KEY_LEN)
}

/// The last wire format that a snapshot names. `None` if there is no snapshot, or if it names no format. Snapshots
/// written by Serf name none.
fn remembered(path: &Path) -> Option<Codec> {
    // Anything but a regular file is refused later. The format is named near the start of a snapshot.
    let file = path.is_file().then(|| File::open(path))?.ok()?;
    let mut file = BufReader::new(file.take(whole_file::LEN_MAX as u64));
    let mut line = Vec::new();
    let mut found = None;
    while file.read_until(b'\n', &mut line).is_ok_and(|len| len > 0) {
        if let Ok(Some(Record::Wire(codec))) = Record::parse_line(line.trim_ascii_end()) {
            found = Some(codec);
        }
        line.clear();
    }
    found
}

pub(crate) const fn name(codec: Codec) -> &'static str {
    match codec {
        Codec::Native => "native",
        Codec::Serf => "serf",
    }
}

/// The length of the keys that the native format accepts, in bytes.
const NATIVE_KEY_LEN: usize = 32;

#[cfg(test)]
mod tests {
    use swim_tokio::swim_core::wire::keyring::Key;

    use super::*;

    #[test]
    fn reasons_for_a_format() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("snapshot");
        let table: [(&[u8], usize, Codec, bool); 5] = [
            (b"", 0, Codec::Native, true),
            (b"alive: a 127.0.0.1:7946\n", 32, Codec::Native, true),
            (b"# wire: serf\nalive: a 127.0.0.1:7946\n", 0, Codec::Serf, false),
            (b"# wire: serf\nleave\n# wire: native\n", 0, Codec::Native, false),
            (b"", 16, Codec::Serf, false),
        ];
        for (snapshot, key, codec, adopts) in table {
            std::fs::write(&path, snapshot).unwrap();
            let mut config = Config::lan("a", "127.0.0.1:7946".parse().unwrap());
            config.adopt_wire = true;
            if key > 0 {
                config.wire.keyring.add(Key::new(&vec![1; key]).unwrap()).unwrap();
            }
            settle(&mut config, Some(&path));
            assert_eq!((config.wire.codec, config.adopt_wire), (codec, adopts), "{key}, {snapshot:?}");
        }
    }
}
