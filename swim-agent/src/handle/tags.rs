//! Changes this member's tags, and stores them in the tags file or the values file (Serf: `agent.go`, SetTags).

use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use swim_tokio::swim_core::{Config, ConfigError, Tags};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use crate::handle::values::format::StoredTags;
use crate::handle::{Agent, files};
use crate::program::Conventions;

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
#[derive(Debug)]
pub(crate) struct TagChange {
    pub(crate) set: BTreeMap<String, String>,
    pub(crate) delete: Vec<String>,
    /// The tags of the configuration, if the change comes from there.
    pub(crate) configured: Option<BTreeMap<String, String>>,
}

impl TagChange {
    /// The change of the configured tags from `old` to `new`, which leaves all other tags alone.
    pub(crate) fn between(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Self {
        let mut set = new.clone();
        set.retain(|key, value| old.get(key) != Some(value));
        let delete = old.keys().filter(|key| !new.contains_key(*key)).cloned().collect();
        Self { set, delete, configured: Some(new.clone()) }
    }

    /// What becomes of the `current` tags, or why a member with this `config` would refuse that.
    fn applied(&self, current: &Tags, config: &Config) -> Result<Tags, String> {
        let kept = current.iter().filter(|(key, _)| !self.delete.iter().any(|deleted| deleted == key));
        let tags: Tags = kept.chain(self.set.iter().map(|(key, value)| (key.as_str(), value.as_str()))).collect();
        let checked = tags.check_with(config.serf.protocol, config.zone.as_deref());
        checked.map(|()| tags).map_err(|error| ConfigError::Tags(error).to_string())
    }
}

/// Whether the values file keeps the changes of `swim tags`.
pub(crate) fn are_with_values(has_tags_file: bool) -> bool {
    !has_tags_file && !Conventions::current().reload_replaces_tags
}

/// Gives `config` the tags of the last run, with the changes in the configuration since then, as a reload would. Returns
/// what to store instead of `stored`.
pub(crate) fn restore(stored: &StoredTags, config: &mut Config) -> StoredTags {
    let configured = to_map(&config.tags);
    let current = stored.current.clone().into_iter().collect();
    match TagChange::between(&stored.configured, &configured).applied(&current, config) {
        Ok(tags) if tags == config.tags => {}
        Err(_) if stored.current == stored.configured => {}
        Ok(tags) => {
            info!(target: "agent", "Restored the changes of 'swim tags', so the tags differ from the configured ones");
            config.tags = tags;
        }
        Err(error) => warn!(target: "agent", "Dropping the changes of 'swim tags', which no longer fit: {error}"),
    }
    StoredTags { configured, current: to_map(&config.tags) }
}

pub(crate) fn to_map(tags: &Tags) -> BTreeMap<String, String> {
    tags.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

impl Agent {
    /// The tags that this member would have after `change`, or why the cluster would refuse them.
    pub(crate) fn tags_after(&self, change: &TagChange) -> Result<Tags, String> {
        change.applied(&self.cluster.tags(), &self.cluster.config())
    }

    /// Changes this member's tags, and waits until the change has spread and is stored.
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
            let values_file = agent.values_file.as_ref().filter(|_| are_with_values(file.is_some()));
            let storing = values_file.map(|values_file| {
                values_file.store(|contents| {
                    contents.tags.current = to_map(&agent.cluster.tags());
                    if let Some(configured) = change.configured {
                        contents.tags.configured = configured;
                    }
                })
            });
            drop(file);
            let told = match at_once {
                Poll::Ready(told) => told,
                Poll::Pending => told.await,
            };
            told.map_err(|error| error.to_string())?;
            match storing {
                Some(storing) => storing.after_publishing().await,
                None => Ok(()),
            }
        });
        replaced.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}
