//! The journal of a recording, in a file beside its inputs.

use core::time::Duration;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use swim_core::node::trace::journal::{MAGIC, compact, segments};

use crate::files::platform::create_private;
use crate::files::replace::{Readers, replace, suffixed};

/// The path of the journal that belongs to the recording at `path`.
pub fn path_of(path: &Path) -> PathBuf {
    suffixed(path, ".journal")
}

/// Whether `path` is a regular file that begins like a journal, or is empty.
pub fn is_journal(path: &Path) -> bool {
    let mut start = Vec::new();
    let unversioned = &MAGIC[..MAGIC.len() - 1];
    path.is_file()
        && File::open(path).and_then(|file| file.take(unversioned.len() as u64).read_to_end(&mut start)).is_ok()
        && unversioned.starts_with(&start)
}

/// How long the process of the recording at `path` had run, if it has ended without a shutdown.
pub(super) fn crashed_after(path: &Path) -> Option<Duration> {
    let path = path_of(path);
    if !is_journal(&path) {
        return None;
    }
    let bytes = fs::read(path).ok()?;
    let last = segments(&bytes).last()?.head;
    if last.has_stopped {
        return None;
    }
    Some(Duration::from_micros(last.span.1 - last.born))
}

#[derive(Debug)]
pub(super) struct JournalFile {
    path: PathBuf,
    /// Closed while it is being replaced, because an SMB share cannot replace an open file.
    file: Option<File>,
    len: usize,
    pub(super) len_max: usize,
}

impl JournalFile {
    /// Creates the journal of a recording that may take `bytes_max` in all.
    pub(super) fn create(recording: &Path, bytes_max: u64) -> io::Result<Self> {
        let path = path_of(recording);
        let len_max = (bytes_max / SHARE).min(LEN_MAX) as usize;
        Ok(Self { file: Some(create_private(&path)?), path, len: 0, len_max })
    }

    /// Appends whole segments. If they do not fit, drops old ones.
    pub(super) fn append(&mut self, segments: &[u8]) -> io::Result<()> {
        self.len += segments.len();
        let fits = self.len <= self.len_max || segments.is_empty();
        if fits && let Some(file) = &mut self.file {
            return file.write_all(segments);
        }

        self.file = None;
        // Somebody may have taken the file away.
        let mut all = fs::read(&self.path).unwrap_or_default();
        all.extend_from_slice(segments);
        let kept = compact(&all, self.len_max / 4 * 3);
        replace(&self.path, &kept, Readers::Owner)?;
        self.file = Some(File::options().append(true).open(&self.path)?);
        self.len = kept.len();
        Ok(())
    }
}

/// The journal gets the size limit of its recording, divided by this.
const SHARE: u64 = 8;
/// To drop segments, the whole file is read into memory.
const LEN_MAX: u64 = 16 << 20;
