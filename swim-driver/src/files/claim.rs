//! Keeps two members from writing one file, and lets a new process wait for the one that it replaces.

use core::time::Duration;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Instant;

use crate::files::platform::LockFile;
use crate::files::replace::{followed, suffixed};
use crate::runtime::Runtime;

/// Keeps other members from using a file, until it is dropped or the process ends.
///
/// It locks a second file. On Windows and on SMB shares, a lock on the data itself would also keep out readers and our
/// own other handles, and an open file cannot be replaced.
#[derive(Debug)]
pub struct Claim {
    _lock: Option<LockFile>,
}

impl Claim {
    /// Fails only if another member has claimed the file, with [`ErrorKind::ResourceBusy`]. A file that nobody can
    /// write, or beside which no lock can be made, stays unclaimed.
    pub fn take(path: &Path) -> io::Result<Self> {
        let is_read_only =
            || OpenOptions::new().write(true).open(path).is_err_and(|it| it.kind() == ErrorKind::ReadOnlyFilesystem);
        if path.exists() && (!path.is_file() || is_read_only()) {
            return Ok(Self { _lock: None });
        }
        match LockFile::take(&suffixed(&followed(path), ".swim-lock")) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(io::Error::new(
                ErrorKind::ResourceBusy,
                "another running member writes this file: give each member its own",
            )),
            taken => Ok(Self { _lock: taken.ok() }),
        }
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

    /// Whether to try again after this error. If so, pauses first.
    pub(crate) async fn may_release(self, runtime: &impl Runtime, error: &io::Error) -> bool {
        let now = runtime.now();
        let is_held = matches!(error.kind(), ErrorKind::ResourceBusy | ErrorKind::AddrInUse) && now < self.deadline;
        if is_held {
            runtime.sleep_until(now + PAUSE).await;
        }
        is_held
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
const PAUSE: Duration = Duration::from_millis(50);
