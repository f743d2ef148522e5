//! Files on Windows, where access control lists take the place of permissions, and an open file cannot always be
//! replaced.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::windows::fs::OpenOptionsExt as _;
use std::path::Path;

use windows_permissions::constants::SeObjectType::SE_FILE_OBJECT;
use windows_permissions::constants::SecurityInformation as Part;
use windows_permissions::utilities::current_process_sid;
use windows_permissions::wrappers::{
    ConvertSecurityDescriptorToStringSecurityDescriptor, GetSecurityInfo, SetSecurityInfo,
};
use windows_permissions::{LocalBox, SecurityDescriptor};

/// Creates a file that only its owner can read, and opens it for writing.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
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

/// Renames the file `new` from `from` to `to`, where it replaces the file `current`. If this succeeds, `current` is the
/// new file.
pub(crate) fn replace_open(current: &mut File, new: File, from: &Path, to: &Path) -> io::Result<()> {
    // Close the old file first. Only NTFS, since Windows 10, can replace a file that is open.
    *current = new;
    fs::rename(from, to).or_else(|error| {
        // Hide the kind of this error, so that the caller does not go on to overwrite the file through `current`.
        *current = options_for_append().open(to).map_err(io::Error::other)?;
        Err(error)
    })
}

/// Renames a file.
pub(crate) fn replace(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// Does nothing: a private file belongs to the user that creates it.
pub(crate) fn copy_owner(_old: &Path, _new: &File) {}

/// Waits until `file` is on the disk. `how` is [`File::sync_all`] or [`File::sync_data`].
pub(crate) fn sync(file: &File, how: fn(&File) -> io::Result<()>) -> io::Result<()> {
    how(file)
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
const ERROR_NOT_SUPPORTED: i32 = 50;
const FILE_SHARE_WRITE: u32 = 0x2;
const GENERIC_WRITE: u32 = 0x4000_0000;
const READ_CONTROL: u32 = 0x2_0000;
const WRITE_DAC: u32 = 0x4_0000;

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
        let path = |name| std::env::temp_dir().join(format!("swim-private-{name}-{}", std::process::id()));
        let old = create_private(&path("old")).unwrap();
        let new = File::create(path("new")).unwrap();
        copy_access(&old, &new, &path("new")).unwrap();
        for list in [list_of(&old), list_of(&new)] {
            assert!(list.contains(";SY)") && [";WD)", ";BU)", ";AU)"].iter().all(|all| !list.contains(all)), "{list}");
            // Wine does not keep the flag that stops inheritance.
            assert!(list.starts_with("D:P") || std::env::var_os("WINEPREFIX").is_some(), "{list}");
        }
        drop((old, new));
        ["old", "new"].into_iter().for_each(|name| fs::remove_file(path(name)).unwrap());
    }
}
