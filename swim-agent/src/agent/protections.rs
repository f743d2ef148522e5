//! Makes `systemctl reload` fail if a setting that protects the agent has changed, but needs a restart.
//!
//! A signal has no result, so the unit also runs `swim validate`. At its start, the agent leaves a hash of each such
//! setting, and of its keys, in the unit's runtime directory. systemd gives a reload command that directory and the
//! agent's process ID (`systemd.exec(5)`), so `validate` can compare the hashes.

use core::hash::{BuildHasher as _, BuildHasherDefault, Hash};
use std::collections::BTreeSet;
use std::hash::DefaultHasher;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, process};

use swim_driver::internal::files::create_private;
use swim_tokio::swim_core::{Key, Keyring};
use tracing::warn;

use crate::config::Settings;
use crate::config::table::SETTINGS;
use crate::handle::files::write_keyring;

/// Records the settings and the keys with which this agent has started. Does nothing outside a unit.
pub(super) fn note(settings: &Settings, keys: &Keyring) {
    write("settings", &String::from_iter(lines(settings).map(|(_, line)| line)));
    write("keys", &hash_of_keys(keys));
}

/// Writes the keyring file. Keys that the agent has stored itself need no restart.
pub(super) fn store_keys(path: &Path, keys: &Keyring, earlier_failure: Option<&str>) -> Result<(), String> {
    write_keyring(path, keys, earlier_failure).inspect(|()| write("keys", &hash_of_keys(keys)))
}

/// Fails if this process is the reload command of a unit whose agent has started with other protections.
pub(super) fn check(settings: &Settings, keys: &Keyring) -> Result<(), String> {
    let Some(noted) = read("settings") else { return Ok(()) };
    let mut changed = Vec::from_iter(
        lines(settings).filter(|(_, line)| !noted.lines().any(|it| it == line.trim_end())).map(|(key, _)| key),
    );
    if changed.is_empty() && read("keys").is_some_and(|noted| noted != hash_of_keys(keys)) {
        changed.push("the encryption keys");
    }
    if changed.is_empty() {
        return Ok(());
    }
    Err(format!(
        "A reload cannot apply the change of {}. Restart the agent. If you have changed nothing, give the unit's \
         ExecReload the same flags as its ExecStart",
        changed.join(", ")
    ))
}

fn write(what: &str, text: &str) {
    let Some(path) = path(what, &process::id().to_string()) else { return };
    let _ = fs::remove_file(&path);
    if let Err(error) = create_private(&path).and_then(|mut file| file.write_all(text.as_bytes())) {
        warn!(target: "agent", "Cannot write {}: {error}. 'systemctl reload' cannot report changes that need a \
            restart", path.display());
    }
}

fn read(what: &str) -> Option<String> {
    fs::read_to_string(path(what, &env::var("MAINPID").ok()?)?).ok()
}

fn path(what: &str, process: &str) -> Option<PathBuf> {
    let directory = env::split_paths(&env::var_os("RUNTIME_DIRECTORY")?).next()?;
    Some(directory.join(format!("swim-{what}.{process}")))
}

/// The key of each protective setting, and its line in the file.
fn lines(settings: &Settings) -> impl Iterator<Item = (&'static str, String)> {
    let mut settings = settings.clone();
    let is_protective = |key: &str| key.starts_with("encrypt_") || key.starts_with("tls_") || OTHERS.contains(&key);
    let protective = SETTINGS.iter().filter(move |setting| is_protective(setting.key));
    protective.map(move |setting| (setting.key, format!("{} {}\n", setting.key, hash((setting.field)(&mut settings)))))
}

/// Only the first key has a role of its own, so the order of the others does not count.
fn hash_of_keys(keys: &Keyring) -> String {
    let mut keys = keys.keys().map(Key::as_bytes);
    hash((keys.next(), BTreeSet::from_iter(keys)))
}

fn hash(value: impl Hash) -> String {
    format!("{:016x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(value))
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
