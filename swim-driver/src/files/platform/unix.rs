//! Files on Linux, macOS, the BSDs and Android.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, Mode, OFlags, flock};
use rustix::io::Errno;
use tracing::debug;

/// The owner, the group and the permissions of a file.
pub(crate) struct Access(Metadata);

impl Access {
    pub(crate) fn of(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().map(Self)
    }
}

/// A file that is about to replace another one. Other members wait to create theirs until this value is dropped.
#[derive(Debug)]
pub struct NewVersion {
    file: File,
    path: PathBuf,
}

impl NewVersion {
    /// Creates a file that only the owner can read. Removes what a crash has left at `path`.
    pub fn create(path: &Path) -> io::Result<Self> {
        Ok(Self { file: create_locked(path)?, path: path.to_owned() })
    }

    /// Writes `text`, and waits until it is on the disk.
    pub fn write(&mut self, text: &[u8]) -> io::Result<()> {
        self.file.write_all(text)?;
        sync(&self.file, File::sync_all)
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

    /// Puts the file in the place of the one at `to`.
    pub fn rename(&mut self, to: &Path) -> io::Result<()> {
        replace(&self.path, to)
    }

    /// Discards the file.
    pub fn remove(&mut self) -> io::Result<()> {
        fs::remove_file(&self.path)
    }
}

/// An empty file that one process at a time can hold. After a crash it stays, and the next process takes it over.
#[derive(Debug)]
pub(crate) struct LockFile {
    file: File,
    path: PathBuf,
}

impl LockFile {
    /// Fails with [`ErrorKind::WouldBlock`] if another process holds it.
    pub(crate) fn take(path: &Path) -> io::Result<Self> {
        // NFS locks only files that are open for writing. A named pipe must not block us, nor a link lead elsewhere.
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        // The last holder may remove the file between our opening and locking it.
        for _ in 0..3 {
            let file = File::from(rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)?);
            if !file.metadata().is_ok_and(|found| found.is_file() && found.len() == 0) {
                break;
            }
            // A shared lock is a backup's, and no member's.
            flock(&file, FlockOperation::NonBlockingLockExclusive)
                .or_else(|_| flock(&file, FlockOperation::NonBlockingLockShared))?;
            if is_at(&file, path) {
                return Ok(Self { file, path: path.to_owned() });
            }
        }
        Err(ErrorKind::AlreadyExists.into())
    }
}

impl Drop for LockFile {
    fn drop(&mut self) {
        if is_at(&self.file, &self.path) {
            let _ = fs::remove_file(&self.path);
        }
        // Closing is not enough: a child process that is just starting has a copy of the descriptor.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

/// Creates a file that only its owner can read, and opens it for writing.
pub fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// Options for reading and appending. If they create a file, only its owner can read it.
pub(crate) fn options_for_append() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).append(true).mode(0o600);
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

/// Renames a file, and waits until the new name is on the disk.
fn replace(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    // If the directory cannot be synced, a crash may bring back the old file, which is still complete.
    let _logged = sync_entry(to);
    Ok(())
}

/// Waits until the directory that lists `path` is on the disk. Some file systems cannot sync a directory at all, and
/// a directory need not be readable. Neither counts as a failure.
pub(crate) fn sync_entry(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory).and_then(|directory| sync(&directory, File::sync_all)).or_else(|error| {
        debug!(target: "swim_driver::platform::unix", %error, path = %path.display(), "the directory of the file cannot be synced");
        match Errno::from_io_error(&error) {
            Some(Errno::IO | Errno::NOSPC | Errno::DQUOT | Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Err(error),
            _ => Ok(()),
        }
    })
}

/// Waits until `file` is on the disk. `how` is [`File::sync_all`] or [`File::sync_data`].
pub(crate) fn sync(file: &File, how: fn(&File) -> io::Result<()>) -> io::Result<()> {
    let synced = how(file);
    // On macOS, both use `F_FULLFSYNC`, which some file systems, such as SMB, do not have.
    #[cfg(target_vendor = "apple")]
    if let Err(error) = &synced
        && let Some(Errno::NOTSUP | Errno::NOTTY | Errno::INVAL) = Errno::from_io_error(error)
    {
        return Ok(rustix::fs::fsync(file)?);
    }
    synced
}

/// Opens a file for writing, and waits until no other member writes to it.
pub(crate) fn open_locked(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().write(true).open(path)?;
    // A claimed file has only one writer. On NFS and SMB, it would wait for its own claim.
    #[cfg(target_os = "linux")]
    if super::DataLock::is_held(&file) {
        return Ok(file);
    }
    lock(&file);
    Ok(file)
}

/// Opens a file for reading that another member may be replacing.
pub fn open_shared(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Creates a file that only the owner can read, and locks it. Agents that share a keyring file write their new versions
/// at the same path, so each waits until the previous one has released the lock. A file that is not locked was left
/// behind by a crash, and is removed.
fn create_locked(path: &Path) -> io::Result<File> {
    loop {
        match create_private(path) {
            Ok(file) => {
                lock(&file);
                // Another member may have removed the file before it was locked.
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
                    // No member writes it: it is no regular file, or belongs to another user.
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

/// `EMFILE` and `ENFILE`. They are the same on every Unix and have no [`io::ErrorKind`].
pub(crate) const TOO_MANY_FILES: &[i32] = &[24, 23];
