//! Changes this member's values, and the values file if there is one (docs/agent.md).

use core::time::Duration;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use swim_driver::internal::files::replace::followed;
use swim_driver::internal::files::{Claim, Predecessor, create_private};
use swim_tokio::{Cluster, Name, Tokio};
use tokio::sync::{Mutex, Notify};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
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
pub(crate) struct ValuesFile {
    stored: Option<Arc<Mutex<Stored>>>,
    /// Wakes the task that [tries again](Self::retry).
    failed: Arc<Notify>,
    /// Why no value may change: the default file could not be read at the start.
    refusal: Option<String>,
}

#[derive(Debug)]
struct Stored {
    path: PathBuf,
    kept: Kept,
    /// The member's name, if the file applies only under that name.
    member: Option<String>,
    /// Whether `kept` still has to be written.
    is_due: bool,
    /// `None` if the claim on the snapshot covers the file.
    _claim: Option<Claim>,
}

/// The values that belong in the file, by key.
pub(crate) type Kept = BTreeMap<String, Value>;
/// The values in a file, and the name of the member that has written it, if the file records one.
type Contents = (Kept, Option<String>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Value {
    bytes: Vec<u8>,
    expires: Option<Timestamp>,
}

impl ValuesFile {
    fn new(path: &str, kept: Kept, member: Option<String>, _claim: Option<Claim>) -> Self {
        let stored = Stored { path: path.into(), kept, member, is_due: false, _claim };
        Self { stored: Some(Arc::new(Mutex::new(stored))), ..Self::default() }
    }

    /// Claims and reads the file at `path`. If `path` is empty, values are not stored. The error text is
    /// ready to print.
    pub(crate) async fn read(path: &str, predecessor: Predecessor, runtime: &Tokio) -> Result<Self, String> {
        if path.is_empty() {
            return Ok(Self::default());
        }
        let claim = predecessor.outwait(runtime, || Claim::take(path.as_ref())).await;
        let claim = claim.map_err(|error| format!("Failed to use values file {path}: {error}"))?;
        // If it cannot be created, the first change reports that.
        _ = create_private(&followed(path.as_ref()));
        let (kept, _) = read_kept(path)?;
        Ok(Self::new(path, kept, None, Some(claim)))
    }

    /// Unless a file is configured, uses one beside the `snapshot`, which must have been claimed. If that file is
    /// unusable, the agent still starts, because the user has not asked for it. But it refuses changes, which would be
    /// lost at the next start, and replaced by old values once the file has been repaired.
    pub(crate) fn or_beside(self, snapshot: &str, name: &Name) -> Self {
        if self.stored.is_some() || snapshot.is_empty() {
            return self;
        }
        let path = beside(snapshot);
        let (mut kept, writer) = match read_kept(&path) {
            Ok(contents) => contents,
            Err(error) => {
                let refusal = format!("{error}. Correct or remove the file, and restart the agent");
                warn!(target: "agent", "This agent has no values, and refuses to set any. {refusal}");
                return Self { refusal: Some(refusal), ..self };
            }
        };
        // The snapshot's directory may have been copied from another host.
        let member = name.to_string();
        if let Some(writer) = writer.filter(|writer| *writer != member) {
            info!(target: "agent", "Ignoring the values in {path}, which belong to '{}'", printable(&writer));
            kept.clear();
        }
        Self::new(&path, kept, Some(member), None)
    }

    /// Only reads the file, if there is one.
    pub(crate) fn check(path: &str) -> Result<(), String> {
        if path.is_empty() { Ok(()) } else { read_kept(path).map(drop) }
    }

    /// Only reads the default file, if there is a snapshot.
    pub(crate) fn check_beside(snapshot: &str) -> Result<(), String> {
        if snapshot.is_empty() { Ok(()) } else { Self::check(&beside(snapshot)) }
    }

    /// Publishes the values in the file. Must be called before the tasks of `cluster` first run, so that no other
    /// member sees this one without them.
    pub(crate) fn restore(&self, cluster: &Cluster) {
        let Some(Ok(stored)) = self.stored.as_ref().map(|stored| stored.try_lock()) else { return };
        let path = stored.path.display();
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

    /// After each failure, tries to write the file until that succeeds. Never returns.
    pub(crate) async fn retry(&self) {
        loop {
            self.failed.notified().await;
            while self.with(Stored::write_if_due).await.is_err() {
                sleep(AGAIN).await;
            }
        }
    }

    /// Tries for the last time. Must be called before the snapshot is released, because the file then belongs to the
    /// next agent.
    pub(crate) async fn close(&self) {
        let last = |stored: &mut Stored| stored.write_if_due().inspect_err(|_| stored.is_due = false);
        self.with(last).await.unwrap_or_else(|error| error!(target: "agent", "{error}"));
    }

    /// Does `work` on another thread, because a slow disk must not delay probes. It goes on if this future is dropped.
    /// Does nothing if there is no file.
    async fn with(&self, work: impl FnOnce(&mut Stored) -> Result<(), String> + Send + 'static) -> Result<(), String> {
        let Some(stored) = &self.stored else { return Ok(()) };
        let mut stored = Arc::clone(stored).lock_owned().await;
        let failed = Arc::clone(&self.failed);
        let done = spawn_blocking(move || {
            let was_due = stored.is_due;
            let result = work(&mut stored);
            if stored.is_due && !was_due {
                failed.notify_one();
            }
            result
        });
        done.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}

impl Stored {
    /// Stores a change and publishes it. The file comes first, because what others have seen cannot be taken back.
    fn change(&mut self, changed: Kept, publish: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
        match self.write(&changed) {
            Ok(()) => {
                self.is_due = false;
                if let Err(refusal) = publish() {
                    let undone = self.write(&self.kept).inspect_err(|error| error!(target: "agent", "{error}"));
                    self.is_due = undone.is_err();
                    return Err(refusal);
                }
            }
            Err(error) if self.member.is_none() => return Err(error),
            // The user has not asked for the default file, so it stops no change, unless old values would return.
            Err(error) => {
                files::remove_with(&self.path, b"{", publish)
                    .map_err(|_| format!("{error}. Correct that, and try again"))??;
                if !self.is_due {
                    warn!(target: "agent", "Values will not survive a restart until their file can be written. {error}");
                }
                self.is_due = true;
            }
        }
        self.kept = changed;
        Ok(())
    }

    fn write_if_due(&mut self) -> Result<(), String> {
        if self.is_due {
            self.write(&self.kept)?;
            self.is_due = false;
        }
        Ok(())
    }

    fn write(&self, kept: &Kept) -> Result<(), String> {
        let path = self.path.display();
        encode(kept, self.member.as_deref())
            .map_err(io::Error::from)
            .and_then(|text| files::replace(&self.path, &text))
            .map_err(|error| format!("Failed to write values file {path}: {}", io_text(&error)))?;
        if self.is_due {
            info!(target: "agent", "Wrote values file {path}, which could not be written before");
        }
        Ok(())
    }
}

/// The path of the default file.
fn beside(snapshot: &str) -> String {
    format!("{snapshot}.values")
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
        if let Some(refusal) = &self.values_file.refusal {
            return Err(refusal.clone());
        }
        if self.values_file.stored.is_none() {
            return publish(&self.cluster, &key, bytes.as_deref(), lifetime);
        }
        let cluster = self.cluster.clone();
        let change = move |stored: &mut Stored| {
            let now = Timestamp::now();
            let mut changed = stored.kept.clone();
            changed.retain(|other, value| *other != key && value.lives_at(now));
            if let Some(bytes) = bytes.clone() {
                let expires = lifetime.and_then(|lifetime| now.checked_add(lifetime).ok());
                changed.insert(key.clone(), Value { bytes, expires });
            }
            stored.change(changed, || publish(&cluster, &key, bytes.as_deref(), lifetime))
        };
        self.values_file.with(change).await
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

/// Time after which a failed write is tried again.
const AGAIN: Duration = Duration::from_secs(5);
/// The version of the file's format.
const VERSION: u64 = 1;

#[cfg(test)]
mod tests {
    use std::fs;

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
