//! What differs between operating systems in the handling of files: who can read them, and how they are locked,
//! replaced and synced. Both modules define the same functions.

mod data_lock;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::fs::File;
use std::io;
use std::path::Path;

pub(crate) use data_lock::{DataLock, is_mount_point};
#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// Renames the file `new` from `from` to `to`, where it replaces the file `current`. If this succeeds, `current` is the
/// new file. The caller syncs the directory, with [`sync_entry`].
pub(crate) fn replace_open(current: &mut File, new: File, from: &Path, to: &Path) -> io::Result<()> {
    // Close the old file first. SMB shares, and Windows apart from NTFS, cannot replace a file that is open.
    *current = new;
    std::fs::rename(from, to).or_else(|error| {
        // Hide the kind of this error, so that the caller does not go on to overwrite the file through `current`.
        *current = options_for_append().open(to).map_err(io::Error::other)?;
        Err(error)
    })
}
