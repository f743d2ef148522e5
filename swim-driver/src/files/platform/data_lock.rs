//! A lock on a data file itself, for a file that is mounted into a container. Only Linux has such files.

use std::io;
use std::path::Path;

#[cfg(target_os = "linux")]
pub(crate) use self::linux::{DataLock, is_mount_point};

#[cfg(not(target_os = "linux"))]
#[derive(Debug)]
pub(crate) struct DataLock;

#[cfg(not(target_os = "linux"))]
impl DataLock {
    pub(crate) fn take(_: &Path) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) const fn is_mount_point(_: &Path) -> bool {
    false
}

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::{self, File, OpenOptions};
    use std::os::unix::fs::MetadataExt as _;

    use nix::fcntl::{FcntlArg, fcntl};
    use nix::libc;
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

    use super::{Path, io};

    /// Locks one byte far behind the end of the file, so that it hinders no reader even where locks are mandatory.
    #[derive(Debug)]
    pub(crate) struct DataLock(File);

    impl DataLock {
        /// Fails with [`io::ErrorKind::WouldBlock`] if another member holds it.
        pub(crate) fn take(path: &Path) -> io::Result<Self> {
            let file = OpenOptions::new().write(true).open(path)?;
            match fcntl(&file, FcntlArg::F_OFD_SETLK(&far_byte(libc::F_WRLCK))) {
                Ok(_) => Ok(Self(file)),
                Err(_) if Self::is_held(&file) => Err(io::ErrorKind::WouldBlock.into()),
                // For example, a backup has locked the whole file.
                Err(error) => Err(io::Error::other(error)),
            }
        }

        /// Whether a member, which may be this one, has locked the file.
        pub(crate) fn is_held(file: &File) -> bool {
            let mut holder = far_byte(libc::F_WRLCK);
            let is_known = fcntl(file, FcntlArg::F_OFD_GETLK(&mut holder)).is_ok();
            is_known && i32::from(holder.l_type) == libc::F_WRLCK && holder.l_start == FAR
        }
    }

    impl Drop for DataLock {
        fn drop(&mut self) {
            // Closing is not enough: a child process that is just starting has a copy of the descriptor.
            let _ = fcntl(&self.0, FcntlArg::F_OFD_SETLK(&far_byte(libc::F_UNLCK)));
        }
    }

    pub(crate) fn is_mount_point(path: &Path) -> bool {
        let found = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
        if let Ok(found) = found
            && found.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT)
        {
            return found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
        }
        // Before Linux 5.8, only a mount from another file system shows.
        let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
        device(path).is_some_and(|own| path.parent().and_then(device) != Some(own))
    }

    const fn far_byte(kind: libc::c_int) -> libc::flock {
        libc::flock { l_type: kind as _, l_whence: libc::SEEK_SET as _, l_start: FAR, l_len: 1, l_pid: 0 }
    }

    const FAR: libc::off_t = libc::off_t::MAX - 1;

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn only_another_members_lock_counts() {
            let directory = tempfile::tempdir().unwrap();
            let path = &directory.path().join("data");
            fs::write(path, "data").unwrap();
            assert!(!is_mount_point(path) && is_mount_point("/proc".as_ref()));

            let lock = DataLock::take(path).unwrap();
            assert_eq!(fs::read_to_string(path).unwrap(), "data");
            assert_eq!(DataLock::take(path).unwrap_err().kind(), io::ErrorKind::WouldBlock);
            drop(lock);
            drop(DataLock::take(path).unwrap());

            let backup = File::open(path).unwrap();
            let whole = libc::flock { l_start: 0, l_len: 0, ..far_byte(libc::F_RDLCK) };
            fcntl(&backup, FcntlArg::F_OFD_SETLK(&whole)).unwrap();
            assert_eq!(DataLock::take(path).unwrap_err().kind(), io::ErrorKind::Other);
        }
    }
}
