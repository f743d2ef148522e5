//! Makes `systemctl reload` fail if a setting that protects the agent has changed, but needs a restart.
//!
//! A signal has no result, so the unit also runs `swim validate`. At its start, the agent leaves these settings, and the
//! identifiers of its keys, in the unit's runtime directory. systemd gives a reload command that directory and the
//! agent's process ID (`systemd.exec(5)`), so `validate` can compare them. After a package upgrade, the two are
//! different builds, so the files are JSON, and only the settings that both builds know are compared.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, process};

use serde_json::{Value, json};
use swim_driver::internal::files::create_private;
use swim_tokio::swim_core::Keyring;
use tracing::warn;

use crate::config::Settings;
use crate::config::table::{Field, SETTINGS};
use crate::handle::files::write_keyring;

/// Records the settings and the keys with which this agent has started. Does nothing outside a unit.
pub(super) fn note(settings: &Settings, keys: &Keyring) {
    write("protections", &json!(protections(settings)));
    write("key-ids", &key_ids(keys));
}

/// Writes the keyring file. Keys that the agent has stored itself need no restart.
pub(super) fn store_keys(path: &Path, keys: &Keyring, earlier_failure: Option<&str>) -> Result<(), String> {
    write_keyring(path, keys, earlier_failure).inspect(|()| write("key-ids", &key_ids(keys)))
}

/// Fails if this process is the reload command of a unit whose agent has started with other protections.
pub(super) fn check(settings: &Settings, keys: &Keyring, warn: fn(&str)) -> Result<(), String> {
    let Ok(agent) = env::var("MAINPID") else { return Ok(()) };
    let Some(noted) = read("protections", &agent) else {
        warn("cannot compare these settings with the running agent's. Restart it if you have changed a protection");
        return Ok(());
    };
    let mut changed = protections(settings);
    changed.retain(|key, value| noted.get(key).is_some_and(|noted| noted != value));
    let mut changed = Vec::from_iter(changed.into_keys());
    if changed.is_empty() && read("key-ids", &agent).is_some_and(|noted| noted != key_ids(keys)) {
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

fn write(what: &str, value: &Value) {
    let Some(path) = path(what, &process::id().to_string()) else { return };
    let _ = fs::remove_file(&path);
    if let Err(error) = create_private(&path).and_then(|mut file| file.write_all(value.to_string().as_bytes())) {
        warn!(target: "agent", "Cannot write {}: {error}. 'systemctl reload' cannot report changes that need a \
            restart", path.display());
    }
}

fn read(what: &str, process: &str) -> Option<Value> {
    serde_json::from_slice(&fs::read(path(what, process)?).ok()?).ok()
}

fn path(what: &str, process: &str) -> Option<PathBuf> {
    let directory = env::split_paths(&env::var_os("RUNTIME_DIRECTORY")?).next()?;
    Some(directory.join(format!("swim-{what}.{process}")))
}

/// The value of each protective setting. For a secret, it only says whether there is one.
fn protections(settings: &Settings) -> BTreeMap<&'static str, Value> {
    let mut settings = settings.clone();
    let is_protective = |key: &str| key.starts_with("encrypt_") || key.starts_with("tls_") || OTHERS.contains(&key);
    let value = |field: Field<'_>| if let Field::Secret(text) = field { json!(!text.is_empty()) } else { json!(field) };
    let protective = SETTINGS.iter().filter(|setting| is_protective(setting.key));
    protective.map(|setting| (setting.key, value((setting.field)(&mut settings)))).collect()
}

/// Only the first key has a role of its own, so the order of the others does not count.
fn key_ids(keys: &Keyring) -> Value {
    let mut ids = keys.keys().map(|key| key.id().to_string());
    json!([ids.next(), BTreeSet::from_iter(ids)])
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
