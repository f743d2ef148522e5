//! Changes this member's values, and the values file if there is one (docs/agent.md).

use core::time::Duration;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use swim_driver::internal::files::replace::followed;
use swim_driver::internal::files::{Claim, Predecessor, create_private};
use swim_tokio::{Cluster, Name, Tokio};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use crate::config::json;
use crate::handle::{Agent, files};
use crate::io_text::io_text;
use crate::printable::printable;
use crate::setting_names::value_text;
use crate::whole_file;

/// The values file, if there is one. The lock is held while a value is changed, so that concurrent changes reach the
/// file and the cluster in the same order.
#[derive(Debug, Default)]
pub(crate) struct ValuesFile(Option<(PathBuf, Arc<Mutex<Stored>>)>);

#[derive(Debug)]
struct Stored {
    kept: Kept,
    /// The member's name, if the file applies only under that name.
    member: Option<String>,
    /// `None` if the claim on the snapshot covers the file.
    _claim: Option<Claim>,
}

/// The values in the file, by key.
pub(crate) type Kept = BTreeMap<String, Value>;
/// The values in a file, and the name of the member that has written it, if the file records one.
type Contents = (Kept, Option<String>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Value {
    bytes: Vec<u8>,
    expires: Option<Timestamp>,
}

impl ValuesFile {
    /// Claims and reads the file at `path`. If `path` is empty, values are not stored. The error text is
    /// ready to print.
    pub(crate) async fn read(path: &str, predecessor: Predecessor, runtime: &Tokio) -> Result<Self, String> {
        if path.is_empty() {
            return Ok(Self::default());
        }
        let claim = predecessor.outwait(runtime, || Claim::take(path.as_ref())).await;
        let _claim = Some(claim.map_err(|error| format!("Failed to use values file {path}: {error}"))?);
        // If it cannot be created, the first change reports that.
        _ = create_private(&followed(path.as_ref()));
        let (kept, _) = read_kept(path)?;
        Ok(Self(Some((path.into(), Arc::new(Mutex::new(Stored { kept, member: None, _claim }))))))
    }

    /// Unless a file is configured, uses one beside the `snapshot`, which must have been claimed. If that file is
    /// unusable, values are not stored, because the user has not asked for it.
    pub(crate) fn or_beside(self, snapshot: &str, name: &Name) -> Self {
        if self.0.is_some() || snapshot.is_empty() {
            return self;
        }
        let path = format!("{snapshot}.values");
        let (mut kept, writer) = match files::check_replaceable(path.as_ref(), b"{").and_then(|()| read_kept(&path)) {
            Ok(contents) => contents,
            Err(error) => {
                warn!(target: "agent", "Values will not survive a restart, because {path} is unusable: {error}. Set -values-file");
                return self;
            }
        };
        // The snapshot's directory may have been copied from another host.
        let member = name.to_string();
        if let Some(writer) = writer.filter(|writer| *writer != member) {
            info!(target: "agent", "Ignoring the values in {path}, which belong to '{}'", printable(&writer));
            kept.clear();
        }
        Self(Some((path.into(), Arc::new(Mutex::new(Stored { kept, member: Some(member), _claim: None })))))
    }

    /// Only reads the file, if there is one.
    pub(crate) fn check(path: &str) -> Result<(), String> {
        if path.is_empty() { Ok(()) } else { read_kept(path).map(drop) }
    }

    /// Publishes the values in the file. Must be called before the tasks of `cluster` first run, so that no other
    /// member sees this one without them.
    pub(crate) fn restore(&self, cluster: &Cluster) {
        let Some((path, Ok(stored))) = self.0.as_ref().map(|(path, stored)| (path.display(), stored.try_lock())) else {
            return;
        };
        let now = Timestamp::now();
        let mut count = 0;
        for (key, value) in stored.kept.iter().filter(|(_, value)| value.lives_at(now)) {
            let lifetime = value.expires.map(|expires| now.duration_until(expires).unsigned_abs());
            match publish(cluster, key, Some(&value.bytes), lifetime) {
                Ok(()) => count += 1,
                Err(error) => warn!(target: "agent", %error, "Value '{}' of {path} is not published", printable(key)),
            }
        }
        if count > 0 {
            cluster.keep_values();
            info!(target: "agent", "Restored {count} value(s) from {path}");
        }
    }
}

fn read_kept(path: &str) -> Result<Contents, String> {
    match whole_file::read(path.as_ref()) {
        Ok(bytes) => decode(&bytes).map_err(|error| format!("Failed to decode values file {path}: {error}")),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Contents::default()),
        Err(error) => Err(format!("Failed to read values file: open {path}: {}", io_text(&error))),
    }
}

impl Value {
    fn lives_at(&self, now: Timestamp) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }
}

impl Agent {
    /// Publishes a value of this member, or removes it if `bytes` is `None`. A change that cannot be stored in a configured
    /// file is refused.
    pub(crate) async fn set_value(
        &self,
        key: String,
        bytes: Option<Vec<u8>>,
        lifetime: Option<Duration>,
    ) -> Result<(), String> {
        let Some((path, stored)) = &self.values_file.0 else {
            return publish(&self.cluster, &key, bytes.as_deref(), lifetime);
        };
        let mut stored = Arc::clone(stored).lock_owned().await;
        let path = path.clone();
        let cluster = self.cluster.clone();
        // Use another thread, because a slow disk must not delay probes. It goes on if this future is dropped.
        let changed = spawn_blocking(move || {
            let Stored { kept, member, .. } = &mut *stored;
            let now = Timestamp::now();
            let mut changed = kept.clone();
            changed.retain(|other, value| *other != key && value.lives_at(now));
            if let Some(bytes) = bytes.clone() {
                let expires = lifetime.and_then(|lifetime| now.checked_add(lifetime).ok());
                changed.insert(key.clone(), Value { bytes, expires });
            }
            // The file comes first, because what others have seen cannot be taken back.
            if let Err(error) = write(&path, &changed, member.as_deref()) {
                // The user has not asked for the default file, so it stops no change, unless old values would return.
                if member.is_none() || fs::remove_file(&path).is_err_and(|error| error.kind() != ErrorKind::NotFound) {
                    return Err(error);
                }
                warn!(target: "agent", "Values will not survive a restart. {error}");
            }
            if let Err(refusal) = publish(&cluster, &key, bytes.as_deref(), lifetime) {
                write(&path, kept, member.as_deref()).unwrap_or_else(|error| error!(target: "agent", "{error}"));
                return Err(refusal);
            }
            *kept = changed;
            Ok(())
        });
        changed.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}

fn publish(cluster: &Cluster, key: &str, bytes: Option<&[u8]>, lifetime: Option<Duration>) -> Result<(), String> {
    let published = match (bytes, lifetime) {
        (Some(bytes), Some(lifetime)) => cluster.set_for(key, bytes, lifetime),
        (Some(bytes), None) => cluster.set(key, bytes),
        (None, _) => cluster.remove(key),
    };
    published.map_err(value_text)
}

fn write(path: &Path, kept: &Kept, member: Option<&str>) -> Result<(), String> {
    let written = encode(kept, member).map_err(io::Error::from).and_then(|text| files::replace(path, &text));
    written.map_err(|error| format!("Failed to write values file {}: {}", path.display(), io_text(&error)))
}

#[derive(Serialize, Deserialize)]
struct Document {
    swim_values: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    member: Option<String>,
    values: BTreeMap<String, Entry>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    base64: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
}

pub(crate) fn encode(kept: &Kept, member: Option<&str>) -> serde_json::Result<Vec<u8>> {
    let entry = |Value { bytes, expires }: &Value| Entry {
        base64: STANDARD.encode(bytes),
        expires: expires.map(|time| time.to_string()),
    };
    let values = kept.iter().map(|(key, value)| (key.clone(), entry(value))).collect();
    serde_json::to_vec_pretty(&Document { swim_values: VERSION, member: member.map(str::to_owned), values })
}

/// Decodes the contents of a values file. An empty file has no values: it may have been created to be mounted.
pub(crate) fn decode(bytes: &[u8]) -> Result<Contents, String> {
    let text = json::decode(bytes)?;
    if text.trim().is_empty() {
        return Ok(Contents::default());
    }
    // Check the version first: later ones may have another form, and errors about other files might quote secrets.
    let document: serde_json::Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    match document.get("swim_values").and_then(serde_json::Value::as_u64) {
        Some(VERSION) => {}
        Some(version) => {
            return Err(format!("the file has version {version}, but this agent supports only version {VERSION}"));
        }
        None => return Err("not a values file".to_owned()),
    }
    let Document { values, member, .. } = Document::deserialize(document).map_err(|error| error.to_string())?;
    let value = |(key, Entry { base64, expires }): (String, Entry)| {
        let bytes = STANDARD.decode(base64).map_err(|error| format!("value {key:?}: {error}"))?;
        let expires =
            expires.map(|time| time.parse()).transpose().map_err(|error| format!("value {key:?}: {error}"))?;
        Ok((key, Value { bytes, expires }))
    };
    Ok((values.into_iter().map(value).collect::<Result<_, String>>()?, member))
}

/// The version of the file's format.
const VERSION: u64 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in the manual is what the agent writes.
    #[test]
    fn the_documented_format() {
        let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/agent.md")).unwrap();
        let example = manual.split("```json\n").nth(1).unwrap().split("\n```").next().unwrap();
        let (kept, _) = decode(example.as_bytes()).unwrap();
        assert_eq!(kept["shards"], Value { bytes: b"1-9".to_vec(), expires: None });
        assert_eq!(kept["maintenance"].expires, Some("2027-01-31T12:00:00Z".parse().unwrap()));
        assert_eq!(encode(&kept, None).unwrap(), example.as_bytes());
    }

    #[test]
    fn other_files_are_refused() {
        assert_eq!(decode(b"\n"), Ok(Contents::default()));
        for (text, expected) in [
            (r#"{"role": "web"}"#, "not a values file"),
            (r#"["a key"]"#, "not a values file"),
            (r#"{"swim_values": 2, "values": []}"#, "the file has version 2"),
            (r#"{"swim_values": 1, "val"#, "EOF while parsing"),
            (r#"{"swim_values": 1, "values": {"k": {"base64": "!"}}}"#, "value \"k\": "),
            (r#"{"swim_values": 1, "values": {"k": {"base64": "", "expires": "soon"}}}"#, "value \"k\": "),
        ] {
            let error = decode(text.as_bytes()).unwrap_err();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }
}
