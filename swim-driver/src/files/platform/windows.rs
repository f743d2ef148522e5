//! Files on Windows, where access control lists take the place of permissions.
//!
//! A file that another program has open, such as a virus scanner or another member, often cannot be opened, renamed or
//! replaced. There is no way to wait for that program, so these operations are repeated for a while.

use core::time::Duration;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::windows::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Instant;

use windows_permissions::constants::SeObjectType::SE_FILE_OBJECT;
use windows_permissions::constants::SecurityInformation as Part;
use windows_permissions::utilities::current_process_sid;
use windows_permissions::wrappers::{
    ConvertSecurityDescriptorToStringSecurityDescriptor, GetSecurityInfo, SetSecurityInfo,
};
use windows_permissions::{LocalBox, SecurityDescriptor};

/// The owner and the access control list of a file.
pub(crate) struct Access(LocalBox<SecurityDescriptor>);

impl Access {
    pub(crate) fn of(path: &Path) -> Option<Self> {
        Self::of_open(&with_retries(|| OpenOptions::new().access_mode(READ_CONTROL).open(path)).ok()?).ok()
    }

    fn of_open(file: &File) -> io::Result<Self> {
        GetSecurityInfo(file, SE_FILE_OBJECT, Part::Owner | Part::Dacl).map(Self)
    }

    fn list(&self) -> io::Result<String> {
        Ok(ConvertSecurityDescriptorToStringSecurityDescriptor(&self.0, Part::Dacl)?.to_string_lossy().into_owned())
    }
}

/// A file that is about to replace another one. Other members wait to create theirs until this value is dropped.
#[derive(Debug)]
pub struct NewVersion {
    /// `None` once the file has been closed, to rename or remove it.
    file: Option<File>,
    path: PathBuf,
    _lock: File,
}

impl NewVersion {
    /// Creates a file that only the owner can read. Removes what a crash has left at `path`.
    pub fn create(path: &Path) -> io::Result<Self> {
        let lock = with_retries(|| create_lock(&path.with_extension("new-lock")))?;
        if let Ok(found) = fs::symlink_metadata(path) {
            if found.is_dir() {
                return Err(io::Error::new(ErrorKind::AlreadyExists, "file exists"));
            }
            // A file that another member has removed stays until its last reader closes it, which may be just now.
            match with_retries(|| fs::remove_file(path)) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed?,
            }
        }
        // The file starts with the access rights of its directory, but nobody else can open it before it is closed.
        let mut alone = OpenOptions::new();
        alone.write(true).share_mode(0).create_new(true).access_mode(GENERIC_WRITE | READ_CONTROL | WRITE_DAC);
        let mut file = with_retries(|| alone.open(path))?;
        set_access(&mut file, &private()?)?;
        Ok(Self { file: Some(file), path: path.to_owned(), _lock: lock })
    }

    /// Writes `text`, and waits until it is on the disk.
    pub fn write(&mut self, text: &[u8]) -> io::Result<()> {
        let file = self.file()?;
        file.write_all(text)?;
        file.sync_all()
    }

    /// Gives the file the owner of `old`. As a rule, files cannot be given to another user.
    pub(crate) fn copy_owner(&mut self, Access(old): &Access) -> io::Result<()> {
        if Access::of_open(self.file()?)?.0.owner() == old.owner() {
            return Ok(());
        }
        let mut file = OpenOptions::new().access_mode(WRITE_OWNER).open(&self.path)?;
        SetSecurityInfo(&mut file, SE_FILE_OBJECT, Part::Owner, old.owner(), None, None, None)
    }

    /// Gives the file the access control list of `old`, which means the same whoever owns the file.
    pub(crate) fn copy_permissions(&mut self, old: &Access, _is_owned: bool) -> io::Result<()> {
        set_access(self.file()?, &old.list()?)
    }

    /// Puts the file in the place of the one at `to`.
    pub fn rename(&mut self, to: &Path) -> io::Result<()> {
        self.file = None;
        // Report a file that stays open in another program as busy, so that the caller overwrites it in place.
        with_retries(|| fs::rename(&self.path, to)).map_err(|error| match error.raw_os_error() {
            Some(ERROR_SHARING_VIOLATION) => io::Error::new(ErrorKind::ResourceBusy, error),
            _ => error,
        })
    }

    /// Discards the file.
    pub fn remove(&mut self) -> io::Result<()> {
        self.file = None;
        with_retries(|| fs::remove_file(&self.path))
    }

    fn file(&mut self) -> io::Result<&mut File> {
        self.file.as_mut().ok_or_else(|| io::Error::other("the file is closed"))
    }
}

/// An empty file that one process at a time can hold.
#[derive(Debug)]
pub(crate) struct LockFile {
    _file: File,
}

impl LockFile {
    /// Fails with [`ErrorKind::WouldBlock`] if another process holds it.
    pub(crate) fn take(path: &Path) -> io::Result<Self> {
        match create_lock(path) {
            Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => Err(ErrorKind::WouldBlock.into()),
            created => Ok(Self { _file: created? }),
        }
    }
}

/// A file that only one process can have open. The system deletes it when it is closed, also after a crash.
fn create_lock(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).share_mode(0).custom_flags(FILE_FLAG_DELETE_ON_CLOSE).open(path)
}

/// Creates a file that only its owner can read, and opens it for writing.
pub fn create_private(path: &Path) -> io::Result<File> {
    // The file starts with the access rights of its directory. While this handle is open, nobody can open the file for
    // reading, or put another one in its place.
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).access_mode(GENERIC_WRITE | READ_CONTROL | WRITE_DAC);
    let mut guard = options.share_mode(FILE_SHARE_WRITE).open(path)?;
    set_access(&mut guard, &private()?)?;
    OpenOptions::new().write(true).open(path)
}

/// Options for reading and appending. If they create a file, it inherits the access rights of its directory.
pub(crate) fn options_for_append() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).append(true);
    options
}

/// Gives the file at `new_path` the access control list of the file `old`.
pub(crate) fn copy_access(old: &File, _new: &File, new_path: &Path) -> io::Result<()> {
    let Ok(old) = GetSecurityInfo(old, SE_FILE_OBJECT, Part::Dacl) else { return Ok(()) };
    let list = ConvertSecurityDescriptorToStringSecurityDescriptor(&old, Part::Dacl)?;
    set_access(&mut OpenOptions::new().access_mode(READ_CONTROL | WRITE_DAC).open(new_path)?, &list.to_string_lossy())
}

/// Does nothing, because Windows syncs the metadata of a file together with its data.
pub(crate) const fn sync_entry(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Waits until `file` is on the disk. `how` is [`File::sync_all`] or [`File::sync_data`].
pub(crate) fn sync(file: &File, how: fn(&File) -> io::Result<()>) -> io::Result<()> {
    how(file)
}

/// Opens a file for writing, and waits until no other member writes to it.
pub(crate) fn open_locked(path: &Path) -> io::Result<File> {
    with_retries(|| OpenOptions::new().write(true).share_mode(FILE_SHARE_READ).open(path))
}

/// Opens a file for reading that another member may be replacing.
pub fn open_shared(path: &Path) -> io::Result<File> {
    with_retries(|| File::open(path))
}

/// Repeats `operation` while it fails in a way that may mean that another program has the file open.
fn with_retries<T>(operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let start = Instant::now();
    loop {
        let result = operation();
        let timeout = match result.as_ref().err().and_then(io::Error::raw_os_error) {
            Some(ERROR_SHARING_VIOLATION) => Duration::from_secs(10),
            // A file that is being deleted or replaced causes these errors too, but usually they are meant literally.
            Some(ERROR_ACCESS_DENIED | ERROR_FILE_EXISTS) => Duration::from_millis(500),
            _ => return result,
        };
        if start.elapsed() >= timeout {
            return result;
        }
        sleep(Duration::from_millis(2));
    }
}

/// Gives `file` the access control list `list`, which is written in the security descriptor definition language. Does
/// nothing on file systems without such lists, such as FAT.
fn set_access(file: &mut File, list: &str) -> io::Result<()> {
    // This means that there is no list, and `dacl` would panic.
    if list.contains("NO_ACCESS_CONTROL") {
        return Ok(());
    }
    let descriptor: LocalBox<SecurityDescriptor> = list.parse()?;
    let Some(entries) = descriptor.dacl() else { return Ok(()) };
    // A protected list inherits nothing from the directory.
    let inheritance = if list.starts_with("D:P") { Part::ProtectedDacl } else { Part::UnprotectedDacl };
    match SetSecurityInfo(file, SE_FILE_OBJECT, Part::Dacl | inheritance, None, None, Some(entries), None) {
        Err(error) if matches!(error.raw_os_error(), Some(ERROR_INVALID_FUNCTION | ERROR_NOT_SUPPORTED)) => Ok(()),
        set => set,
    }
}

/// The access control list that admits only this user and those who correspond to root: the system and administrators.
fn private() -> io::Result<String> {
    Ok(format!("D:P(A;;FA;;;{})(A;;FA;;;SY)(A;;FA;;;BA)", current_process_sid()?))
}

/// `WSAEMFILE`, which has no [`io::ErrorKind`].
pub(crate) const TOO_MANY_FILES: &[i32] = &[10_024];

const ERROR_INVALID_FUNCTION: i32 = 1;
const ERROR_ACCESS_DENIED: i32 = 5;
const ERROR_SHARING_VIOLATION: i32 = 32;
const ERROR_NOT_SUPPORTED: i32 = 50;
const ERROR_FILE_EXISTS: i32 = 80;
const FILE_FLAG_DELETE_ON_CLOSE: u32 = 0x400_0000;
const FILE_SHARE_READ: u32 = 0x1;
const FILE_SHARE_WRITE: u32 = 0x2;
const GENERIC_WRITE: u32 = 0x4000_0000;
const READ_CONTROL: u32 = 0x2_0000;
const WRITE_DAC: u32 = 0x4_0000;
const WRITE_OWNER: u32 = 0x8_0000;

#[cfg(test)]
mod tests {
    use super::*;

    fn list_of(file: &File) -> String {
        let found = GetSecurityInfo(file, SE_FILE_OBJECT, Part::Dacl).unwrap();
        ConvertSecurityDescriptorToStringSecurityDescriptor(&found, Part::Dacl).unwrap().into_string().unwrap()
    }

    /// The list of a private file, and of a file that gets its access rights, has no entry for everybody (`WD`), for
    /// all users (`BU`) or for those who have logged in (`AU`).
    #[test]
    fn others_cannot_read_a_private_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let old = create_private(&path("old")).unwrap();
        let new = File::create(path("new")).unwrap();
        copy_access(&old, &new, &path("new")).unwrap();
        for list in [list_of(&old), list_of(&new)] {
            assert!(list.contains(";SY)") && [";WD)", ";BU)", ";AU)"].iter().all(|all| !list.contains(all)), "{list}");
            // Wine does not keep the flag that stops inheritance.
            assert!(list.starts_with("D:P") || std::env::var_os("WINEPREFIX").is_some(), "{list}");
        }
    }

    /// A new file has no entry for everybody (`WD`), for all users (`BU`) or for those who have logged in (`AU`),
    /// unless the file that it replaces has one.
    #[test]
    fn a_file_is_private_or_keeps_its_readers() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let write = |old: Option<Access>| {
            let mut new = NewVersion::create(&path.with_extension("new")).unwrap();
            old.iter().for_each(|old| new.copy_permissions(old, true).unwrap());
            new.rename(&path).unwrap();
            let list = Access::of(&path).unwrap().list().unwrap();
            // Wine does not keep the flag that stops inheritance.
            assert!(list.starts_with("D:P") || std::env::var_os("WINEPREFIX").is_some(), "{list}");
            [";WD)", ";BU)", ";AU)"].map(|others| list.contains(others))
        };
        assert_eq!(write(None), [false; 3]);
        assert_eq!(write(Access::of(&path)), [false; 3]);
        let mut file = OpenOptions::new().access_mode(READ_CONTROL | WRITE_DAC).open(&path).unwrap();
        set_access(&mut file, &(private().unwrap() + "(A;;FR;;;WD)")).unwrap();
        drop(file);
        assert_eq!(write(Access::of(&path)), [true, false, false]);
    }
}
