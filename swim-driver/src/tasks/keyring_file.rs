//! The keyring file: a JSON list of keys in base64, the primary one first, as in Serf's agent. It is read when the
//! member starts, and replaced whenever the keys change.

use core::sync::atomic::{AtomicU32, Ordering};
use core::time::Duration;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use event_listener::listener;
use futures_lite::future::{or, pending};
use swim_core::{KeyText, Keyring, KeyringChange};
use tracing::{error, info};
use zeroize::Zeroizing;

use crate::files::platform;
use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::sync::latch::Latch;
use crate::sync::lock::lock;

/// Reads the keys. `None` if there is no file. Errors never quote the file, because keys are secret.
pub(crate) fn read(path: &Path) -> io::Result<Option<Keyring>> {
    // Look before opening, because opening a FIFO waits for a writer.
    match fs::metadata(path) {
        Ok(found) if found.is_file() => {}
        Ok(_) => return Err(invalid("not a regular file")),
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => return Ok(None),
        Err(error) => return Err(error),
    }
    // With enough capacity, the buffer does not move, which would leave a copy of the keys behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * LEN_MAX));
    if File::open(path)?.take(LEN_MAX as u64 + 1).read_to_end(&mut bytes)? > LEN_MAX {
        return Err(invalid(format!("not a keyring: longer than {LEN_MAX} bytes")));
    }
    decode(&bytes).map(Some)
}

pub(crate) fn decode(bytes: &[u8]) -> io::Result<Keyring> {
    let json = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    let texts: Vec<String> = serde_json::from_slice(json).map_err(|error| {
        invalid(format!(
            "not a keyring: expected a JSON list of keys at line {} column {}",
            error.line(),
            error.column()
        ))
    })?;
    let texts: Vec<_> = texts.into_iter().map(KeyText::from).collect();
    let mut keyring = Keyring::new();
    for (number, text) in (1..).zip(texts) {
        let key = text.key().ok_or_else(|| invalid(format!("key {number} is not 16, 24 or 32 bytes in base64")))?;
        keyring.add(key).map_err(|error| invalid(format!("key {number}: {error}")))?;
    }
    if keyring.is_empty() { Err(invalid("it contains no keys")) } else { Ok(keyring) }
}

/// Replaces the file atomically with one that only its owner can read. Fails if another kind of file is there.
pub(crate) fn write(path: &Path, keyring: &Keyring) -> io::Result<()> {
    if keyring.is_empty() {
        return Err(io::Error::new(ErrorKind::NotFound, "it does not exist, and there is no key to create it with"));
    }
    // If a symbolic link itself were replaced, the old keys would remain in the file that it points to.
    let path = if read(path)?.is_some() { fs::canonicalize(path)? } else { path.to_owned() };
    let mut text = Zeroizing::new(String::with_capacity(64 * (keyring.keys().len() + 1)));
    for (n, key) in keyring.keys().enumerate() {
        text.extend([if n == 0 { "[" } else { "," }, "\n  \"", KeyText::new(key).as_str(), "\""]);
    }
    text.push_str("\n]");
    let (temporary, mut file) = create_beside(&path)?;
    platform::copy_owner(&path, &file);
    let written = file.write_all(text.as_bytes()).and_then(|()| platform::sync(&file, File::sync_all));
    drop(file);
    written.and_then(|()| platform::replace(&temporary, &path)).inspect_err(|_| _ = fs::remove_file(&temporary))
}

/// Creates a private file with a new name, so that members that share the keyring file do not disturb each other.
fn create_beside(path: &Path) -> io::Result<(PathBuf, File)> {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    loop {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".{}-{}.new", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed)));
        match platform::create_private(name.as_ref()) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return created.map(|file| (name.into(), file)),
        }
    }
}

/// Writes the keys after each change, and reports the result to the node, which then answers the request for the
/// change. Retries after a failure, and a last time when the member stops.
pub(crate) async fn keep<R: Runtime>(shared: Arc<Shared<R>>, path: PathBuf) {
    let (mut handled, mut has_failed) = (KeyringChange(0), false);
    loop {
        listener!(shared.keyring_changed => changed);
        let is_last = shared.stopping.is_raised();
        let (change, keyring) = shared.read(|node| (node.last_keyring_change(), node.keyring().clone()));
        if (change != handled || has_failed) && !shared.has_panicked() {
            let failure = write_aside(&shared, &path, keyring).await.err();
            let failure = failure.map(|error| format!("cannot write keyring file {}: {error}", path.display()));
            match &failure {
                Some(failure) => error!(target: "swim_driver::keyring_file", "{failure}"),
                None if has_failed => {
                    info!(target: "swim_driver::keyring_file", path = %path.display(), "the keyring file is up to date again")
                }
                None => {}
            }
            shared.call(|node, now| node.keyring_stored(now, change, failure.as_deref().map_or(Ok(()), Err)));
            (handled, has_failed) = (change, failure.is_some());
        }
        if is_last {
            return;
        }
        let again =
            async { if has_failed { shared.runtime.sleep_until(shared.after(AGAIN)).await } else { pending().await } };
        or(or(changed, shared.stopping.wait()), again).await;
    }
}

/// Writes on a thread, because a slow disk must not delay probes.
async fn write_aside<R: Runtime>(shared: &Arc<Shared<R>>, path: &Path, keyring: Keyring) -> io::Result<()> {
    if !shared.runtime.has_threads() {
        return write(path, &keyring);
    }
    let outcome = Arc::new((Mutex::new(Ok(())), Latch::default()));
    let (there, path) = (outcome.clone(), path.to_owned());
    shared.spawn_thread("swim-keyring", move || {
        *lock(&there.0) = write(&path, &keyring);
        there.1.raise();
    })?;
    outcome.1.wait().await;
    core::mem::replace(&mut *lock(&outcome.0), Ok(()))
}

fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, text.into())
}

/// Maximum length of the file, in bytes. A full keyring takes less than 4 KiB.
const LEN_MAX: usize = 64 << 10;
/// Time after which a failed write is tried again.
const AGAIN: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use swim_core::Key;

    use super::*;

    fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("swim-keyring-file-{name}-{}", std::process::id()));
        fs::create_dir_all(&path).unwrap();
        path
    }

    fn two_keys() -> Keyring {
        let mut keyring = Keyring::new();
        [2, 1].into_iter().for_each(|byte| keyring.add(Key::new(&[byte; 32]).unwrap()).unwrap());
        keyring
    }

    #[test]
    fn the_format_is_that_of_the_agent() {
        let (directory, agents) = (directory("format"), include_str!("../../../compat/files/2f22d23/keyring"));
        let path = directory.join("keys");
        write(&path, &two_keys()).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), agents);
        for text in [format!("\u{feff}{agents}"), format!("{agents}{}", " ".repeat(LEN_MAX - agents.len()))] {
            fs::write(&path, text).unwrap();
            assert!(read(&path).unwrap().unwrap().keys().eq(two_keys().keys()));
        }
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "nothing else is left");
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn other_files_are_left_alone() {
        let directory = directory("other");
        let path = directory.join("keys");
        let long = " ".repeat(LEN_MAX + 1);
        let table = [
            ("", "expected a JSON list"),
            ("alive: secret 10.0.0.8:7946\n", "expected a JSON list"),
            ("\"secret\"", "expected a JSON list"),
            ("[]", "no keys"),
            ("[\"secret\"]", "key 1 is not"),
            (&long, "longer than 65536 bytes"),
        ];
        for (text, expected) in table {
            fs::write(&path, text).unwrap();
            for error in [read(&path).unwrap_err(), write(&path, &two_keys()).unwrap_err()].map(|e| e.to_string()) {
                assert!(error.contains(expected) && !error.contains("secret"), "{error}");
            }
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
        assert_eq!(read(&directory).unwrap_err().to_string(), "not a regular file");
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    #[cfg(unix)]
    fn links_permissions_and_fifos() {
        use std::os::unix::fs::{PermissionsExt as _, symlink};

        let directory = directory("unix");
        let [link, target, fifo] = ["link", "target", "fifo"].map(|name| directory.join(name));
        symlink(&target, &link).unwrap();
        assert!(write(&link, &two_keys()).is_err(), "the link leads nowhere");
        fs::write(&target, r#"["AQEBAQEBAQEBAQEBAQEBAQ=="]"#).unwrap();
        write(&link, &two_keys()).unwrap();
        assert!(link.is_symlink() && read(&target).unwrap().unwrap().keys().len() == 2);
        assert_eq!(fs::metadata(&target).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(std::process::Command::new("mkfifo").arg(&fifo).status().unwrap().success());
        assert_eq!(write(&fifo, &two_keys()).unwrap_err().to_string(), "not a regular file");
        fs::remove_dir_all(directory).unwrap();
    }
}
