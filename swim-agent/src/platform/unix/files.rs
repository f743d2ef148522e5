//! Private files that are replaced as a whole, and that several agents may share.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock, fsync};
use rustix::io::Errno;

/// The owner, the group and the permissions of a file.
pub(crate) struct Access(Metadata);

impl Access {
    pub(crate) fn of(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().map(Self)
    }
}

/// A file that is about to replace another one. Other agents wait to create theirs until this value is dropped.
pub(crate) struct NewVersion {
    file: File,
    path: PathBuf,
}

impl NewVersion {
    /// Creates a file that only the owner can read. Removes what a crash has left at `path`.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        Ok(Self { file: create_locked(path)?, path: path.to_owned() })
    }

    /// Writes `text`, and waits until it is on the disk.
    pub(crate) fn write(&mut self, text: &[u8]) -> io::Result<()> {
        self.file.write_all(text)?;
        sync(&self.file)
    }

    /// Gives the file the owner and the group of `old`. Only root can give files to another user.
    pub(crate) fn copy_owner(&mut self, Access(old): &Access) -> io::Result<()> {
        let new = self.file.metadata()?;
        if (new.uid(), new.gid()) == (old.uid(), old.gid()) {
            return Ok(());
        }
        fchown(&self.file, Some(old.uid()), Some(old.gid()))
    }

    /// Gives the file the permissions of `old`. `is_owned` is whether [`copy_owner`](Self::copy_owner) has succeeded.
    pub(crate) fn copy_permissions(&mut self, Access(old): &Access, is_owned: bool) -> io::Result<()> {
        let mode = old.mode() & 0o777;
        // If the new file could not get the old file's owner and group, it belongs to another group. That group gets
        // only the permissions that everybody has.
        let mode = if is_owned { mode } else { mode & 0o707 | (mode & 0o007) << 3 };
        self.file.set_permissions(Permissions::from_mode(mode))
    }

    pub(crate) fn rename(&mut self, to: &Path) -> io::Result<()> {
        fs::rename(&self.path, to)?;
        // Sync the directory too. Otherwise, the old file may be back after a crash. Ignore errors, because some file
        // systems do not support this.
        let directory = to.parent().filter(|parent| !parent.as_os_str().is_empty());
        let _ = File::open(directory.unwrap_or(Path::new("."))).and_then(|directory| sync(&directory));
        Ok(())
    }

    pub(crate) fn remove(&mut self) -> io::Result<()> {
        fs::remove_file(&self.path)
    }
}

/// Opens a file for writing, and waits until no other agent writes to it.
pub(crate) fn open_locked(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).open(path).inspect(lock)
}

/// Opens a file for reading that another agent may be replacing.
pub(crate) fn open_shared(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Waits until `file` is on the disk.
pub(crate) fn sync(file: &File) -> io::Result<()> {
    file.sync_all().or_else(|error| match Errno::from_io_error(&error) {
        // On macOS, `sync_all` uses `F_FULLFSYNC`, which some file systems, such as SMB, do not have.
        Some(Errno::NOTSUP | Errno::NOTTY | Errno::INVAL) if cfg!(target_vendor = "apple") => Ok(fsync(file)?),
        _ => Err(error),
    })
}

/// Creates a file that only the owner can read, and locks it. Agents that share a keyring file write their new versions
/// at the same path, so each waits until the previous one has released the lock. A file that is not locked was left
/// behind by a crash, and is removed.
fn create_locked(path: &Path) -> io::Result<File> {
    loop {
        match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
            Ok(file) => {
                lock(&file);
                // Another agent may have removed the file before it was locked.
                if is_at(&file, path) {
                    return Ok(file);
                }
            }
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                // Do not open anything but a regular file: opening a named pipe would block.
                let found = fs::symlink_metadata(path).and_then(|found| match found.is_file() {
                    true => OpenOptions::new().write(true).open(path).map(Some),
                    false => Ok(None),
                });
                match found {
                    Ok(Some(file)) => {
                        lock(&file);
                        if is_at(&file, path) {
                            fs::remove_file(path)?;
                        }
                    }
                    Err(gone) if gone.kind() == ErrorKind::NotFound => {}
                    // No agent writes it: it is no regular file, or belongs to another user.
                    Ok(None) | Err(_) => fs::remove_file(path).map_err(|_| error)?,
                }
            }
            Err(error) => return Err(error),
        }
    }
}

/// Whether `path` still leads to the open file.
fn is_at(file: &File, path: &Path) -> bool {
    let identity = |found: Metadata| (found.dev(), found.ino());
    file.metadata().ok().map(identity) == fs::symlink_metadata(path).ok().map(identity)
}

fn lock(file: &File) {
    // Ignore errors, because some file systems have no locks.
    let _ = flock(file, FlockOperation::LockExclusive);
}
