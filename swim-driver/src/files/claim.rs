//! Keeps two members from writing one file, and lets a new process wait for the one that it replaces.

use core::time::Duration;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Instant;

use tracing::warn;

use crate::files::platform::{DataLock, LockFile, is_mount_point};
use crate::files::replace::{followed, may_write_over, suffixed};
use crate::runtime::Runtime;

/// Keeps other members from using a file, until it is dropped or the process ends.
///
/// It locks a second file. On Windows and on SMB shares, a lock on the data itself would also keep out readers and our
/// own other handles, and an open file cannot be replaced. A file that cannot be replaced anyway is locked itself, too,
/// because each container that mounts it has a directory of its own.
#[derive(Debug)]
pub struct Claim {
    lock_file: Option<LockFile>,
    data_lock: Option<DataLock>,
}

impl Claim {
    /// The end of the name of the second file.
    pub const SUFFIX: &str = ".swim-lock";

    /// Fails only if another member has claimed the file, with [`ErrorKind::ResourceBusy`]. A file that nobody can
    /// write stays unclaimed. So does one for which no lock can be made, with a warning.
    pub fn take(path: &Path) -> io::Result<Self> {
        let claim = Self::take_quietly(path)?;
        let is_locked = claim.lock_file.is_some() || claim.data_lock.is_some();
        if !is_locked && path.is_file() && OpenOptions::new().write(true).open(path).is_ok() {
            warn!(
                target: "swim_driver::internal::files", path = %path.display(),
                "the file cannot be locked; make sure that no other member writes it"
            );
        }
        Ok(claim)
    }

    /// Whether another member has claimed the file.
    pub fn is_taken(path: &Path) -> bool {
        Self::take_quietly(path).is_err()
    }

    fn take_quietly(path: &Path) -> io::Result<Self> {
        let is_read_only =
            || OpenOptions::new().write(true).open(path).is_err_and(|it| it.kind() == ErrorKind::ReadOnlyFilesystem);
        if path.exists() && (!path.is_file() || is_read_only()) {
            return Ok(Self { lock_file: None, data_lock: None });
        }
        let path = &followed(path);
        let lock_file = LockFile::take(&suffixed(path, Self::SUFFIX));
        let is_irreplaceable = is_mount_point(path) || lock_file.as_ref().is_err_and(may_write_over);
        let lock_file = unless_held(lock_file)?;
        let data_lock = if is_irreplaceable { unless_held(DataLock::take(path))? } else { None };
        Ok(Self { lock_file, data_lock })
    }
}

/// The lock, or `None` if it cannot be made. Fails only if another member holds it.
fn unless_held<T>(lock: io::Result<T>) -> io::Result<Option<T>> {
    match lock {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(io::Error::new(
            ErrorKind::ResourceBusy,
            "another running member writes this file: give each member its own",
        )),
        lock => Ok(lock.ok()),
    }
}

/// The process that we replace. It may still be ending, and hold our files and ports. All of them share one deadline.
#[derive(Clone, Copy, Debug)]
pub struct Predecessor {
    deadline: Instant,
}

impl Predecessor {
    /// Begins the time of waiting.
    pub fn new(runtime: &impl Runtime) -> Self {
        Self { deadline: runtime.now() + ENDING_MAX }
    }

    /// Whether there is time left to try again. If so, first waits for a moment.
    pub async fn pause(self, runtime: &impl Runtime) -> bool {
        let now = runtime.now();
        if now >= self.deadline {
            return false;
        }
        runtime.sleep_until(now + RETRY_INTERVAL).await;
        true
    }

    /// Whether to try again after this error. If so, first waits for a moment.
    pub(crate) async fn may_release(self, runtime: &impl Runtime, error: &io::Error) -> bool {
        matches!(error.kind(), ErrorKind::ResourceBusy | ErrorKind::AddrInUse) && self.pause(runtime).await
    }

    /// Repeats `take` for as long as the predecessor may be in its way.
    pub async fn outwait<T>(self, runtime: &impl Runtime, take: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            match take() {
                Err(error) if self.may_release(runtime, &error).await => {}
                taken => return taken,
            }
        }
    }
}

/// An agent takes up to 3 s to leave, and 2 s to shut down.
const ENDING_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
