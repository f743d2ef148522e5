//! Syncs the snapshot file on a thread of its own. The writer meanwhile goes on appending, because an event whose line
//! has not reached the operating system would come again after a kill.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use tracing::error;

use super::SnapshotFile;
use crate::files::platform;
use crate::sync::lock::lock;

/// One sync of the file. At most one runs at a time.
#[derive(Clone, Debug)]
pub(super) struct SyncJob {
    pub(super) shared: Arc<SnapshotFile>,
    pub(super) path: PathBuf,
    /// The number of the latest request that it answers.
    pub(super) request: u64,
    /// Whether the file lacks some of the lines that were appended before that request.
    pub(super) lacks_lines: bool,
}

impl SyncJob {
    /// Runs on a new thread, or on this one if the system has none to spare.
    pub(super) fn start(self, file: &File) -> Option<JoinHandle<()>> {
        let job = self.clone();
        let builder = thread::Builder::new().name("swim-sync".into());
        let started = file.try_clone().and_then(|file| builder.spawn(move || job.run(&file)));
        started.inspect_err(|_| self.run(file)).ok()
    }

    pub(super) fn run(self, file: &File) {
        let is_listed = lock(&self.shared.waiting).is_listed;
        let listed = if is_listed { Ok(()) } else { platform::sync_entry(&self.path) };
        let synced = listed.and(platform::sync(file, File::sync_data));
        if let Err(error) = &synced {
            error!(
                target: "swim_driver::snapshot", path = %self.path.display(), %error,
                "cannot sync the snapshot to disk"
            );
        }

        let mut waiting = lock(&self.shared.waiting);
        // After a failed sync, the system may have discarded lines that it had accepted earlier. A later sync would
        // succeed without them, so only a compaction helps.
        waiting.stale |= synced.is_err();
        waiting.is_failing |= synced.is_err();
        waiting.is_listed |= synced.is_ok();
        waiting.is_syncing = false;
        waiting.syncs_done = self.request;
        if synced.is_err() || self.lacks_lines {
            waiting.sync_failed = self.request;
        }
        self.shared.synced.notify(usize::MAX);
        self.shared.wake_writer();
    }
}
