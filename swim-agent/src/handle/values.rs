//! Changes this member's values, and the values file if there is one (docs/agent.md).
//!
//! With the default file, a change is published first, and changes that arrive during a write share the next write.
//! With `-values-file`, changes are stored first, one at a time. Each write replaces the whole file.

mod file;
pub(crate) mod format;

use core::time::Duration;
use std::sync::Arc;

use jiff::Timestamp;
use swim_tokio::Cluster;
use tracing::{info, warn};

pub(crate) use self::file::ValuesFile;
use self::format::{Contents, Value};
use crate::handle::Agent;
use crate::printable::printable;
use crate::setting_names::value_text;

/// Publishes the values in `file`. Must be called before the tasks of `cluster` first run, so that no other member sees
/// this one without them.
pub(crate) fn restore(file: &ValuesFile, cluster: &Cluster) {
    let path = &file.path;
    let now = Timestamp::now();
    let mut count = 0;
    for (key, value) in file.contents().values.into_iter().filter(|(_, value)| value.lives_at(now)) {
        let lifetime = value.expires.map(|expires| now.duration_until(expires).unsigned_abs());
        let change = Change { key, bytes: Some(value.bytes), lifetime };
        match change.publish(cluster) {
            Ok(()) => count += 1,
            Err(error) => {
                warn!(target: "agent", %error, "Value '{}' of {path} is not published", printable(&change.key));
            }
        }
    }
    if count > 0 {
        cluster.keep_values();
        info!(target: "agent", "Restored {count} value(s) from {path}");
    }
}

impl Agent {
    /// Publishes and stores a value of this member, or removes it if `bytes` is `None`.
    pub(crate) async fn set_value(
        &self,
        key: String,
        bytes: Option<Vec<u8>>,
        lifetime: Option<Duration>,
    ) -> Result<(), String> {
        let change = Change { key, bytes, lifetime };
        let Some(file) = &self.values_file else { return change.publish(&self.cluster) };
        let Some(turn) = &file.turn else {
            change.publish(&self.cluster)?;
            return file.store(|contents| change.apply(contents)).after_publishing().await;
        };

        let turn = Arc::clone(turn).lock_owned().await;
        let (file, cluster) = (Arc::clone(file), self.cluster.clone());
        // A task goes on if this future is dropped, so the file and the cluster cannot come to differ.
        let changed = tokio::spawn(async move {
            let before = file.contents().values;
            let stored = file.store(|contents| change.apply(contents)).done().await;
            let published = stored.and_then(|()| change.publish(&cluster));
            if published.is_err() {
                let _logged = file.store(|contents| contents.values = before).done().await;
            }
            drop(turn);
            published
        });
        changed.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}

struct Change {
    key: String,
    /// `None` removes the value.
    bytes: Option<Vec<u8>>,
    lifetime: Option<Duration>,
}

impl Change {
    fn publish(&self, cluster: &Cluster) -> Result<(), String> {
        let published = match (self.bytes.as_deref(), self.lifetime) {
            (Some(bytes), Some(lifetime)) => cluster.set_for(&self.key, bytes, lifetime),
            (Some(bytes), None) => cluster.set(&self.key, bytes),
            (None, _) => cluster.remove(&self.key),
        };
        published.map_err(value_text)
    }

    fn apply(&self, contents: &mut Contents) {
        let now = Timestamp::now();
        contents.values.retain(|key, value| *key != self.key && value.lives_at(now));
        if let Some(bytes) = self.bytes.clone() {
            let expires = self.lifetime.and_then(|lifetime| now.checked_add(lifetime).ok());
            contents.values.insert(self.key.clone(), Value { bytes, expires });
        }
    }
}
