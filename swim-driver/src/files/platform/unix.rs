//! Files on Linux, macOS, the BSDs and Android.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use tracing::debug;

/// Creates a file that only its owner can read, and opens it for writing.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// Options for reading and appending. If they create a file, only its owner can write to it.
pub(crate) fn options_for_append() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).append(true).mode(0o644);
    options
}

/// Gives the file `new` the permissions and, if possible, the owner and the group of the file `old`.
pub(crate) fn copy_access(old: &File, new: &File, _new_path: &Path) -> io::Result<()> {
    if let Ok(old) = old.metadata() {
        new.set_permissions(old.permissions())?;
        // If a member runs as root once, the file must not belong to root afterwards. Only root can give files to
        // another user, so ignore errors.
        let _ = fchown(new, Some(old.uid()), Some(old.gid()));
    }
    Ok(())
}

/// Gives the file `new` the owner and the group of the file at `old`, if there is one and this user may do so.
pub(crate) fn copy_owner(old: &Path, new: &File) {
    let _ = fs::metadata(old).and_then(|old| fchown(new, Some(old.uid()), Some(old.gid())));
}

/// Renames the file `new` from `from` to `to`, where it replaces the file `current`. If this succeeds, `current` is the
/// new file.
pub(crate) fn replace_open(current: &mut File, new: File, from: &Path, to: &Path) -> io::Result<()> {
    replace(from, to).map(|()| *current = new)
}

/// Renames a file, and waits until the new name is on the disk.
pub(crate) fn replace(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    // If the directory cannot be synced, a crash may bring back the old file, which is still valid.
    let directory = to.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if let Err(error) = File::open(directory).and_then(|directory| sync(&directory, File::sync_all)) {
        debug!(target: "swim_driver::platform::unix", %error, path = %to.display(), "the directory of the file cannot be synced");
    }
    Ok(())
}

/// Waits until `file` is on the disk. `how` is [`File::sync_all`] or [`File::sync_data`].
pub(crate) fn sync(file: &File, how: fn(&File) -> io::Result<()>) -> io::Result<()> {
    let synced = how(file);
    // On macOS, both use `F_FULLFSYNC`, which some file systems, such as SMB, do not have.
    #[cfg(target_vendor = "apple")]
    if let Err(error) = &synced
        && let Some(rustix::io::Errno::NOTSUP | rustix::io::Errno::NOTTY | rustix::io::Errno::INVAL) =
            rustix::io::Errno::from_io_error(error)
    {
        return Ok(rustix::fs::fsync(file)?);
    }
    synced
}

/// `EMFILE` and `ENFILE`. They are the same on every Unix and have no [`io::ErrorKind`].
pub(crate) const TOO_MANY_FILES: &[i32] = &[24, 23];
