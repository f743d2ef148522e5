//! Makes `systemctl reload` fail if a setting that protects the agent has changed, but needs a restart.
//!
//! A signal has no result, so the unit also runs `swim validate`. At its start, the agent leaves a hash of each such
//! setting in the unit's runtime directory. systemd gives a reload command that directory and the agent's process ID
//! (`systemd.exec(5)`), so `validate` can compare the hashes.

use core::hash::{Hash as _, Hasher as _};
use std::hash::DefaultHasher;
use std::io::Write as _;
use std::path::PathBuf;
use std::{env, fs, process};

use swim_driver::internal::files::create_private;
use tracing::warn;

use crate::config::Settings;
use crate::config::table::SETTINGS;

/// Records the settings with which this agent has started. Does nothing outside a unit.
pub(super) fn note(settings: &Settings) {
    let Some(path) = path(&process::id().to_string()) else { return };
    let text = String::from_iter(lines(settings).map(|(_, line)| line));
    // An earlier process may have had the same ID.
    let _ = fs::remove_file(&path);
    if let Err(error) = create_private(&path).and_then(|mut file| file.write_all(text.as_bytes())) {
        warn!(target: "agent", "Cannot write {}: {error}. A reload will not fail if it needs a restart", path.display());
    }
}

/// Fails if this process is the reload command of a unit whose agent has started with other protections.
pub(super) fn check(settings: &Settings) -> Result<(), String> {
    let noted = env::var("MAINPID").ok().and_then(|id| fs::read_to_string(path(&id)?).ok());
    let Some(noted) = noted else { return Ok(()) };
    let changed = Vec::from_iter(
        lines(settings).filter(|(_, line)| !noted.lines().any(|it| it == line.trim_end())).map(|(key, _)| key),
    );
    if changed.is_empty() {
        return Ok(());
    }
    Err(format!("A reload cannot apply the change of {}. Restart the agent", changed.join(", ")))
}

fn path(process: &str) -> Option<PathBuf> {
    let directory = env::split_paths(&env::var_os("RUNTIME_DIRECTORY")?).next()?;
    Some(directory.join(format!("swim-protections.{process}")))
}

/// The key of each protective setting, and its line in the file.
fn lines(settings: &Settings) -> impl Iterator<Item = (&'static str, String)> {
    let mut settings = settings.clone();
    let is_protective = |key: &str| key.starts_with("encrypt_") || key.starts_with("tls_") || OTHERS.contains(&key);
    SETTINGS.iter().filter(move |setting| is_protective(setting.key)).map(move |setting| {
        let mut hasher = DefaultHasher::new();
        (setting.field)(&mut settings).hash(&mut hasher);
        (setting.key, format!("{} {:016x}\n", setting.key, hasher.finish()))
    })
}

/// The other settings that decide who can reach or join the agent, and that a reload does not apply.
const OTHERS: [&str; 10] = [
    "allowed_networks",
    "bind",
    "disable_journal_sharing",
    "interface",
    "keyring_file",
    "label",
    "label_mode",
    "metrics_addr",
    "rpc_addr",
    "web_hosts",
];
