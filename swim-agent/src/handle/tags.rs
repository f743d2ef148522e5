//! Changes this member's tags, and the tags file if there is one (Serf: `agent.go`, SetTags).

use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use swim_tokio::swim_core::{Config, Tags};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::handle::{Agent, files};

/// The path of the tags file, if there is one. The lock is held while the tags are changed, so that concurrent changes
/// reach the file and the cluster in the same order.
#[derive(Debug, Default)]
pub(crate) struct TagsFile(Arc<Mutex<Option<PathBuf>>>);

impl TagsFile {
    /// Creates a `TagsFile` for the file at `path`. If `path` is empty, tags are not stored.
    pub(crate) fn new(path: &str) -> Self {
        Self(Arc::new(Mutex::new((!path.is_empty()).then(|| path.into()))))
    }
}

/// A change of tags. If a tag is both set and deleted, it ends up set.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TagChange {
    pub(crate) set: BTreeMap<String, String>,
    pub(crate) delete: Vec<String>,
}

impl TagChange {
    /// The change that turns `old` into `new`, and leaves all other tags alone.
    pub(crate) fn between(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Self {
        let mut set = new.clone();
        set.retain(|key, value| old.get(key) != Some(value));
        Self { set, delete: old.keys().filter(|key| !new.contains_key(*key)).cloned().collect() }
    }
}

impl Agent {
    /// The tags that this member would have after `change`, or why the cluster would refuse them.
    pub(crate) fn tags_after(&self, TagChange { set, delete }: &TagChange) -> Result<Tags, String> {
        let current = self.cluster.tags();
        let kept = current.iter().filter(|(key, _)| !delete.iter().any(|deleted| deleted == key));
        let tags = kept.chain(set.iter().map(|(key, value)| (key.as_str(), value.as_str()))).collect();
        let config = Config { tags, ..self.cluster.config() };
        config.validate().map_err(|error| error.to_string())?;
        Ok(config.tags)
    }

    /// Changes this member's tags, and waits until the change has spread.
    pub(crate) async fn change_tags(self: &Arc<Self>, change: TagChange) -> Result<(), String> {
        // If this future is dropped while it waits for the lock, no tags change.
        let file = Arc::clone(&self.tags_file.0).lock_owned().await;
        let agent = Arc::clone(self);
        // Change the tags in a separate task. Then both the file and the cluster get the change, even if this future is
        // dropped.
        let replaced = tokio::spawn(async move {
            // Check the tags first, because the file must not get tags that the cluster refuses.
            let tags = agent.tags_after(&change)?;
            if let Some(path) = file.clone() {
                let kept = tags.clone();
                // Write the file in another thread, because a slow disk must not delay probes.
                let written = spawn_blocking(move || files::write_tags(&path, &kept)).await;
                written.unwrap_or_else(|error| Err(error.to_string()))?;
            }
            let mut told = pin!(agent.cluster.set_tags(tags));
            // The first poll replaces the tags. After that, the future only waits until the change has spread, which
            // does not need the lock.
            let at_once = poll_fn(|cx| Poll::Ready(told.as_mut().poll(cx))).await;
            drop(file);
            let told = match at_once {
                Poll::Ready(told) => told,
                Poll::Pending => told.await,
            };
            told.map_err(|error| error.to_string())
        });
        replaced.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}
