//! Checks that no two settings name the same file. The content cannot show this while the file is missing or empty, and
//! a configuration file may read like a tags file.

use std::path::Path;

use swim_driver::files::replace::{followed, suffixed};

use crate::agent::plan::Launch;
use crate::config::{Settings, file};
use crate::rpc::listener::unix_path;

/// The error text is ready to print.
pub(super) fn check(launch: &Launch, settings: &Settings) -> Result<(), String> {
    // Each flag with its file, and the endings of the files that the agent creates beside that.
    let written: &[(&str, &str, &[&str])] = &[
        ("-keyring-file", &settings.keyring_file, &[".new"]),
        ("-record", &settings.record_path, &[".1", ".old", ".old.1"]),
        ("-rpc-addr", unix_path(&settings.rpc_addr).unwrap_or_default(), &[]),
        ("-snapshot", &settings.snapshot_path, &[".compact"]),
        ("-tags-file", &settings.tags_file, &[".new"]),
        ("-values-file", &settings.values_file, &[".new"]),
    ];
    let read = [
        ("-seeds-file", &settings.seeds_file),
        ("-tls-ca", &settings.tls_ca),
        ("-tls-cert", &settings.tls_cert),
        ("-tls-crl", &settings.tls_crl),
        ("-tls-key", &settings.tls_key),
    ];
    let read = read.into_iter().filter(|(_, path)| !path.is_empty());
    let mut named = Vec::from_iter(read.map(|(flag, path)| (flag, followed(path.as_ref()))));
    for source in &launch.sources {
        named.extend(file::files(source)?.iter().map(|path| ("the configuration", followed(path))));
    }
    let written = written.iter().filter(|(_, path, _)| !path.is_empty());
    named.extend(written.clone().map(|(flag, path, _)| (*flag, followed(Path::new(path)))));
    for (flag, path, endings) in written {
        let path = followed(Path::new(path));
        for used in [""].iter().chain(*endings).map(|ending| suffixed(&path, ending)) {
            if let Some((other, _)) = named.iter().find(|(other, path)| other != flag && *path == used) {
                return Err(format!("{flag} and {other} would both use {}: give each its own file", used.display()));
            }
        }
    }
    Ok(())
}
