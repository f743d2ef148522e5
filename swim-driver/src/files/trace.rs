//! The files in which a node's inputs are recorded.

use core::sync::atomic::AtomicU64;
use core::time::Duration;
use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use event_listener::{Event as Signal, listener};
use futures_lite::future::or;
use swim_core::Instant;
use swim_core::node::trace::{Sink, Traced};
use tracing::{error, warn};

use crate::files::claim::Claim;
use crate::files::journal::{self, JournalFile};
use crate::files::platform::create_private;
use crate::files::replace::suffixed;
use crate::runtime::Runtime;
use crate::sync::count;
use crate::sync::lock::lock;

/// Options for recording a node's inputs, which can later be replayed bit for bit
/// ([`Replay`](swim_core::node::trace::Replay), `swim-sim replay`).
///
/// A replay needs the recording from its first byte, so old parts are never deleted. When the file `path` is full, the
/// recording continues in `path.1`, then in `path.2`, and so on. `Replay` takes the concatenated bytes of all files.
///
/// The member's [journal](crate::Cluster::journal) is stored alongside them in `path.journal`. It uses an eighth of
/// [`bytes_max`](Self::bytes_max), up to 16 MiB. When the inputs have filled the remaining space, the member stops
/// recording them, logs a warning, and counts this in [`IoStats`](crate::IoStats). The recorded inputs can still be
/// replayed, and the journal continues.
///
/// To keep the cost low, inputs are buffered for up to five seconds, or until a member's status changes. If the process
/// is killed, the buffered inputs are lost.
///
/// ```
/// use swim_tokio::{Cluster, Options, TraceOptions};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let path = std::env::temp_dir().join(format!("swim-doc-trace-{}", std::process::id()));
/// # let _ = std::fs::remove_file(&path);
/// let mut options = Options::lan("a", "127.0.0.1:0".parse()?);
/// options.trace = Some(TraceOptions { bytes_max: 1 << 20, ..TraceOptions::new(&path) });
/// Cluster::start(options).await?.shutdown().await;
/// assert!(std::fs::read(&path)?.starts_with(b"swimtrc1"));
/// # std::fs::remove_file(path.with_extension("journal"))?;
/// # std::fs::remove_file(path)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceOptions {
    /// The path of the first file. Only its owner can read it (mode 0600 on Unix), because it contains addresses,
    /// names, payloads, and the seed from which the nonces are derived.
    pub path: PathBuf,
    /// Maximum size of one file, in bytes. The recording then continues in the next file.
    pub file_bytes_max: u64,
    /// Maximum total size of all files, in bytes.
    pub bytes_max: u64,
    /// Whether to rename an existing recording to `path.old` (and `path.old.1`, …), replacing any older recording
    /// there. If this is false, an existing recording is an error, so that none is overwritten by accident. Anything
    /// other than a recording at `path` or `path.old`, such as a directory, is always an error.
    ///
    /// If the older recording at `path.old` ended without a shutdown, it is renamed to `path.crash` instead of being
    /// replaced. It replaces an existing `path.crash` only if its process ran for at least ten minutes, so a crash loop
    /// does not erase its first crash.
    ///
    /// If only the first file of an old recording is missing, `path.1` is renamed to `path.1.old`, `path.2` to
    /// `path.2.old`, and so on, before the new recording needs these paths. Other files in the way are renamed
    /// likewise, and never replaced.
    pub move_old: bool,
}

impl TraceOptions {
    /// Options for a recording at `path`, with files of 64 MiB and at most 1 GiB in total. In simulation, that lasts 80
    /// days without user events, 4 days with 10 short events per second, and an hour with 1 000 per second.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), file_bytes_max: 64 << 20, bytes_max: 1 << 30, move_old: false }
    }
}

/// The files of one trace. Only the last one is open.
#[derive(Debug)]
pub(crate) struct Files {
    options: TraceOptions,
    file: File,
    journal: JournalFile,
    /// On the first file.
    _claim: Claim,
    /// Number of full files.
    full: u32,
    /// Size of the open file, in bytes.
    bytes: u64,
    bytes_before: u64,
}

impl Files {
    /// Creates the first file. If the options say so, renames the files of an existing trace first.
    pub(crate) fn create(options: TraceOptions) -> io::Result<Self> {
        let _claim = Claim::take(&options.path)?;
        if options.move_old && options.path.exists() {
            move_old(&options)?;
        }
        let file = create_nth(&options, 0)?;
        clear_journal(&options.path)?;
        let journal = JournalFile::create(&options.path, options.bytes_max)?;
        Ok(Self { options, file, journal, _claim, full: 0, bytes: 0, bytes_before: 0 })
    }

    /// Writes `bytes`, which must consist of complete records, all to the same file. Returns false if the trace has
    /// reached its maximum size.
    fn write(&mut self, bytes: &[u8]) -> io::Result<bool> {
        if self.bytes > 0 && self.bytes + bytes.len() as u64 > self.options.file_bytes_max {
            self.file = create_nth(&self.options, self.full + 1)?;
            self.full += 1;
            self.bytes_before += core::mem::take(&mut self.bytes);
        }
        self.file.write_all(bytes)?;
        self.bytes += bytes.len() as u64;
        Ok(self.bytes_before + self.bytes < self.options.bytes_max - self.journal.len_max as u64)
    }
}

/// The path of file `n` of the trace at `path`.
fn nth(path: &Path, n: u32) -> PathBuf {
    if n == 0 { path.to_owned() } else { suffixed(path, &format!(".{n}")) }
}

/// Renames the files of the trace at `options.path`. They replace those of the trace that was renamed before.
fn move_old(options: &TraceOptions) -> io::Result<()> {
    check_movable(&options.path)?;
    let old = suffixed(&options.path, ".old");
    let crash = suffixed(&options.path, ".crash");
    let is_first_crash = |ran| !crash.exists() || ran >= CRASH_LOOP_MAX && check_is_trace(&crash).is_ok();
    if old.exists() && journal::crashed_after(&old).is_some_and(is_first_crash) {
        rename(options, &old, &crash);
    }
    rename(options, &options.path, &old);
    Ok(())
}

/// Checks that [`move_old`] would rename and replace nothing but traces.
pub(crate) fn check_movable(path: &Path) -> io::Result<()> {
    check_is_trace(path)?;
    let old = suffixed(path, ".old");
    if old.exists() {
        check_is_trace(&old).map_err(|error| io::Error::new(error.kind(), format!("{} {error}", old.display())))?;
    }
    Ok(())
}

/// Renames the files of the trace at `path`, and replaces those of the trace at `old`.
fn rename(options: &TraceOptions, path: &Path, old: &Path) {
    if clear_journal(old).is_ok() && journal::is_journal(&journal::path_of(path)) {
        let _ = std::fs::rename(journal::path_of(path), journal::path_of(old));
    }

    // Size of the previous file of the older trace, as long as all its files have been recognised.
    let mut previous = Some(options.file_bytes_max);
    for n in 0.. {
        let from = nth(path, n);
        let to = nth(old, n);
        let found = std::fs::symlink_metadata(&to).ok();
        // Only the first file has a signature. But another one is begun only for bytes that do not fit into the last.
        previous = found.as_ref().filter(|found| found.is_file()).map(Metadata::len).filter(|len| {
            let follows = |previous: u64| *len == 0 || previous.saturating_add(*len) > options.file_bytes_max;
            previous.is_some_and(follows) && File::open(&to).is_ok()
        });

        let cleared = match (previous, &found) {
            (Some(_), _) => std::fs::remove_file(&to),
            (None, Some(_)) => set_aside(&to),
            (None, None) => Ok(()),
        };
        // An error, such as a read-only disk, will be reported when the new file is created.
        let moved = cleared.is_ok() && from.is_file() && std::fs::rename(from, &to).is_ok();
        if !moved && (found.is_none() || cleared.is_err()) {
            break;
        }
    }
}

/// Frees the path of the journal of the trace at `path`. Deletes only a journal.
fn clear_journal(path: &Path) -> io::Result<()> {
    match journal::path_of(path) {
        path if journal::is_journal(&path) => std::fs::remove_file(path),
        path if std::fs::symlink_metadata(&path).is_ok() => set_aside(&path),
        _ => Ok(()),
    }
}

/// Renames a file that is in the way to `path.old`, or if that exists to `path.old-2`, `path.old-3` and so on.
fn set_aside(path: &Path) -> io::Result<()> {
    let mut free = suffixed(path, ".old");
    for n in 2_u64.. {
        if std::fs::symlink_metadata(&free).is_err() {
            break;
        }
        free = suffixed(path, &format!(".old-{n}"));
    }
    std::fs::rename(path, free)
}

/// Checks that there is a trace or an empty file at `path`. Anything else must not be renamed: if the path is wrong, it
/// may lead to a directory full of other files, or to a device.
fn check_is_trace(path: &Path) -> io::Result<()> {
    let kind = std::fs::metadata(path)?.file_type();
    if kind.is_dir() {
        return Err(io::Error::new(io::ErrorKind::IsADirectory, "is a directory"));
    }
    let mut start = Vec::new();
    if kind.is_file() {
        // If the file cannot be read, `start` remains empty, and the file counts as a trace. It may be the trace of a
        // member that ran as root, which only root can read.
        let _ = File::open(path).and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut start));
    }
    if kind.is_file() && MAGIC.starts_with(&start) {
        Ok(())
    } else {
        Err(io::Error::new(io::ErrorKind::AlreadyExists, "exists, and is not a recording"))
    }
}

/// Creates file `n` of a trace. A file that already exists at the path of file `n + 1` belongs to an earlier trace
/// whose first file is gone. Renames that file if `move_old` is set, because a replay would take it for a part of the
/// new trace, and the new trace would end when it needs this path.
fn create_nth(options: &TraceOptions, n: u32) -> io::Result<File> {
    let file = create_private(&nth(&options.path, n))?;
    let next = nth(&options.path, n + 1);
    if options.move_old && next.is_file() {
        // If this fails, creating the next file reports an error.
        let _ = set_aside(&next);
    }
    Ok(file)
}

/// Holds the bytes of a trace until the writer thread writes them to the files.
///
/// The bytes are written every [`TRACE_GATHERING`], and earlier if [`TRACE_GATHERED_MAX`] bytes are waiting, a
/// member's status changes, or the trace ends. Waking the thread for each datagram would cost a quiet node more than
/// the recording itself. Waking it at fixed intervals wastes nothing, because even a quiet node always has something to
/// write. If the process is killed, the bytes not yet written are lost.
///
/// The node's lock is held while bytes are added. So adding only copies them, and never waits for the disk. If more
/// than [`TRACE_WAITING_MAX`] bytes are waiting, the trace ends, because it could not be replayed past a gap.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    waiting: Mutex<Waiting>,
    /// Wakes the writer if it runs on its own thread.
    changed: Condvar,
    /// Wakes the writer if it runs as a task, as in simulations.
    asked: Signal,
    /// How often the trace has ended at its size limit, and because of its disk.
    pub(crate) full: AtomicU64,
    pub(crate) failed: AtomicU64,
}

#[derive(Debug, Default)]
struct Waiting {
    batch: Batch,
    over: bool,
    /// Whether only the journal goes on.
    is_full: bool,
    /// The number of the next segment of the journal, and when to fetch it at the latest.
    segment: (u64, Instant),
    /// Whether the bytes are to be written at once.
    is_urgent: bool,
    /// The node's count of status changes at the last [`Trace::follow`].
    status_changes: u64,
}

#[derive(Debug, Default)]
struct Batch {
    inputs: Vec<u8>,
    journal: Vec<u8>,
}

impl Waiting {
    const fn is_gathering(&self) -> bool {
        !self.over && !self.is_urgent
    }

    /// Replaces `bytes` with the waiting ones, and returns whether they are the last ones.
    fn take(&mut self, bytes: &mut Batch) -> bool {
        bytes.inputs.clear();
        bytes.journal.clear();
        core::mem::swap(bytes, &mut self.batch);
        self.is_urgent = false;
        self.over
    }
}

impl Trace {
    fn add(&self, bytes: &[u8]) {
        let mut waiting = lock(&self.waiting);
        if waiting.over || waiting.is_full {
            return;
        }
        if waiting.batch.inputs.len() + bytes.len() > TRACE_WAITING_MAX {
            error!(target: "swim_driver::trace", "the trace ends here: the disk is too slow");
            count(&self.failed);
            waiting.over = true;
        } else {
            waiting.batch.inputs.extend_from_slice(bytes);
            // If few bytes are waiting, the writer wakes up on its own at the next interval.
            if waiting.batch.inputs.len() < TRACE_GATHERED_MAX || core::mem::replace(&mut waiting.is_urgent, true) {
                return;
            }
        }
        self.wake_writer();
    }

    /// Must be called whenever the node has worked. Writes the trace at once if the status of a member has changed, or
    /// if the node `has_reported` that.
    pub(crate) fn follow(&self, traced: &mut Traced<impl Sink>, now: Instant, has_reported: bool) {
        let node = traced.node();
        let status_changes = node.status_changes() + node.stats().isolations + node.stats().leader_changes;
        let mut waiting = lock(&self.waiting);
        let has_changed = core::mem::replace(&mut waiting.status_changes, status_changes) != status_changes;
        let (first, due) = waiting.segment;
        if (has_changed || has_reported || now >= due) && !waiting.over {
            // While the disk hangs, the segments wait in the node's ring.
            if waiting.batch.journal.len() < TRACE_WAITING_MAX {
                waiting.segment = (traced.export_journal(first, &mut waiting.batch.journal), now + JOURNAL_GATHERING);
            }
            waiting.is_urgent = true;
            drop(waiting);
            self.wake_writer();
        }
    }

    /// Ends the trace after the bytes that have been added so far.
    pub(crate) fn close(&self) {
        lock(&self.waiting).over = true;
        self.wake_writer();
    }

    fn wake_writer(&self) {
        self.changed.notify_one();
        self.asked.notify(usize::MAX);
    }

    /// Writes the bytes to the files until [`close`](Self::close) is called. Blocks its thread, so it needs a thread of
    /// its own.
    pub(crate) fn write_to(&self, mut files: Files) {
        let mut bytes = Batch::default();
        loop {
            let over = {
                let (mut waiting, _) = self
                    .changed
                    .wait_timeout_while(lock(&self.waiting), TRACE_GATHERING, |waiting| waiting.is_gathering())
                    .unwrap_or_else(PoisonError::into_inner);
                waiting.take(&mut bytes)
            };
            if !self.write_once(&mut files, &bytes, over) {
                return;
            }
        }
    }

    /// Like [`write_to`](Self::write_to), but as a task. It blocks the runtime while it waits for the disk, so it is
    /// only for runtimes without threads.
    pub(crate) async fn write_as_task(&self, runtime: &impl Runtime, mut files: Files) {
        let mut bytes = Batch::default();
        loop {
            listener!(self.asked => asked);
            let over = lock(&self.waiting).take(&mut bytes);
            if !self.write_once(&mut files, &bytes, over) {
                return;
            }
            or(asked, runtime.sleep(TRACE_GATHERING)).await;
        }
    }

    /// Writes the bytes to the files. Returns whether more can follow. `over` says whether these are the last ones.
    fn write_once(&self, files: &mut Files, bytes: &Batch, over: bool) -> bool {
        let written = if bytes.inputs.is_empty() { Ok(true) } else { files.write(&bytes.inputs) };
        match written.and_then(|has_room| files.journal.append(&bytes.journal).map(|()| has_room)) {
            Ok(true) => return !over,
            Ok(false) if over => {}
            Ok(false) => {
                warn!(
                    target: "swim_driver::trace", bytes_max = files.options.bytes_max,
                    "the trace ends here: its files have reached their limit; only the journal continues"
                );
                count(&self.full);
                let mut waiting = lock(&self.waiting);
                waiting.is_full = true;
                waiting.batch.inputs = Vec::new();
                return true;
            }
            Err(error) => {
                error!(target: "swim_driver::trace", %error, "the trace ends here: its file cannot be written");
                count(&self.failed);
            }
        }
        self.close();
        false
    }
}

/// Passes the bytes that the node records to a [`Trace`].
#[derive(Debug)]
pub(crate) struct TraceSink(pub(crate) Arc<Trace>);

impl Sink for TraceSink {
    fn write(&mut self, bytes: &[u8]) {
        self.0.add(bytes);
    }
}

/// The first bytes of a trace, without the version that follows them.
const MAGIC: &[u8] = b"swimtrc";
const TRACE_WAITING_MAX: usize = 64 << 20;
const TRACE_GATHERED_MAX: usize = 64 << 10;
/// Shorter than `TRACE_GATHERING`, because the journal is fetched only when the node works.
const JOURNAL_GATHERING: Duration = Duration::from_secs(4);
/// A process that crashes sooner than this is probably in a crash loop.
const CRASH_LOOP_MAX: Duration = Duration::from_mins(10);
const TRACE_GATHERING: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_is_complete_private_and_never_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("trace");
        let trace = Arc::new(Trace::default());
        let mut sink = TraceSink(trace.clone());
        let files = Files::create(TraceOptions::new(&path)).unwrap();
        let writer = std::thread::spawn({
            let trace = trace.clone();
            move || trace.write_to(files)
        });
        let mut expected = Vec::new();
        for n in 0..10_000_u32 {
            sink.write(&n.to_le_bytes());
            expected.extend_from_slice(&n.to_le_bytes());
        }
        trace.close();
        sink.write(b"too late");
        writer.join().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), expected);
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt as _;
            assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert_eq!(create_private(&path).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    }

    /// Checks that all files together contain the whole trace, that each file stays within its limit, and that the
    /// trace ends after the record that reaches the total limit.
    #[test]
    fn full_files_are_followed_by_others_up_to_a_limit() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("trace");
        let nth = |n| nth(&path, n);
        let options = TraceOptions { file_bytes_max: 100, bytes_max: 340, ..TraceOptions::new(&path) };
        let mut files = Files::create(options).unwrap();
        let mut records = (0..).map(|n: u8| {
            let mut record = [n; 40];
            record[..MAGIC.len()].copy_from_slice(MAGIC);
            record
        });
        let mut expected = Vec::new();
        loop {
            let record = records.next().unwrap();
            expected.extend_from_slice(&record);
            if !files.write(&record).unwrap() {
                break;
            }
        }
        drop(files);
        assert_eq!(expected.len(), 320);
        let found: Vec<_> = (0..4).map(|n| std::fs::read(nth(n)).unwrap()).collect();
        assert!(found.iter().all(|file| file.len() == 80), "two records fit, and none is cut");
        assert_eq!(found.concat(), expected);
        // Start a new trace at the same path. The first trace must be renamed, and must replace an older trace, which
        // had more files.
        let old = suffixed(&path, ".old");
        (0..6).for_each(|n| std::fs::write(self::nth(&old, n), MAGIC.repeat(10)).unwrap());
        drop(Files::create(TraceOptions { move_old: true, file_bytes_max: 100, ..TraceOptions::new(&path) }).unwrap());
        assert!(!suffixed(&self::nth(&old, 1), ".old").exists(), "the older trace is deleted");
        // The path is below a regular file, so there is nothing to rename and the new file cannot be created.
        let nowhere = TraceOptions { move_old: true, ..TraceOptions::new(path.join("trace")) };
        assert!(Files::create(nowhere).is_err());
        let moved: Vec<_> = (0..4).map(|n| std::fs::read(self::nth(&old, n)).unwrap()).collect();
        assert_eq!(moved.concat(), expected);
        assert!((1..6).all(|n| !nth(n).exists()) && (4..6).all(|n| !self::nth(&old, n).exists()));
        // Start a new trace when there is none at the path. The older trace, which was renamed before, must stay.
        std::fs::remove_file(&path).unwrap();
        drop(Files::create(TraceOptions { move_old: true, ..TraceOptions::new(&path) }).unwrap());
        assert!((0..4).all(|n| self::nth(&old, n).exists()));
        // Check that an existing file is not overwritten when the trace needs a second file.
        let options = TraceOptions { path: nth(9), file_bytes_max: 1, ..TraceOptions::new(&path) };
        let mut files = Files::create(options).unwrap();
        std::fs::write(format!("{}.1", nth(9).display()), b"precious").unwrap();
        assert!(files.write(b"first").unwrap());
        assert_eq!(files.write(b"second").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(std::fs::read(nth(9)).unwrap(), b"first");
    }

    /// Checks that traces and empty files are renamed, and that nothing else is.
    #[test]
    fn only_traces_are_renamed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("trace");
        let start = || Files::create(TraceOptions { move_old: true, ..TraceOptions::new(&path) });
        std::fs::create_dir_all(&path).unwrap();
        assert_eq!(start().unwrap_err().to_string(), "is a directory");
        std::fs::remove_dir(&path).unwrap();
        for (text, renamed) in [("", true), ("swim", true), ("swimtrc1...", true), ("swimmers", false), ("[]", false)] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(start().is_ok(), renamed, "{text}");
            let kept = if renamed { suffixed(&path, ".old") } else { path.clone() };
            assert_eq!(std::fs::read_to_string(kept).unwrap(), text);
        }
        #[cfg(unix)]
        {
            // Use a link to a device, so that no device is renamed if the test fails.
            std::fs::remove_file(&path).unwrap();
            std::os::unix::fs::symlink("/dev/null", &path).unwrap();
            assert_eq!(start().unwrap_err().to_string(), "exists, and is not a recording");
        }
    }

    /// Checks that a new trace is not mixed with the files of an earlier one whose first file is missing. These files
    /// and an older trace, which was renamed before, must stay.
    #[test]
    fn a_trace_without_its_first_file_makes_room() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        for name in ["trace.1", "trace.2", "trace.old", "trace.old.1"] {
            std::fs::write(at(name), name).unwrap();
        }
        let options = TraceOptions { move_old: true, file_bytes_max: 1, ..TraceOptions::new(at("trace")) };
        let mut files = Files::create(options).unwrap();
        assert!(!at("trace.1").exists(), "a replay would read it as a part of the new trace");
        for record in [b"0", b"1", b"2"] {
            assert!(files.write(record).unwrap());
        }
        #[rustfmt::skip]
        let expected = [
            ("trace",        "0"),
            ("trace.1",      "1"),
            ("trace.2",      "2"),
            ("trace.1.old",  "trace.1"),
            ("trace.2.old",  "trace.2"),
            ("trace.old",    "trace.old"),
            ("trace.old.1",  "trace.old.1"),
        ];
        for (name, text) in expected {
            assert_eq!(std::fs::read_to_string(at(name)).unwrap(), text, "{name}");
        }
    }

    /// Files that only have the names of a trace's files are never replaced or deleted.
    #[test]
    fn other_files_beside_a_trace_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let start = || Files::create(TraceOptions { move_old: true, ..TraceOptions::new(at("trace")) })?.write(MAGIC);
        let names = ["trace.1", "trace.1.old", "trace.journal", "trace.old", "trace.old.1", "trace.old.2"];
        names.iter().for_each(|name| std::fs::write(at(name), name).unwrap());
        start().unwrap();
        assert!(start().unwrap_err().to_string().ends_with("trace.old exists, and is not a recording"));
        std::fs::rename(at("trace.old"), at("elsewhere")).unwrap();
        (0..3).for_each(|_| assert!(start().unwrap()));
        let files = std::fs::read_dir(&directory).unwrap();
        let mut texts: Vec<_> = files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap()).collect();
        texts.sort();
        assert_eq!(texts, [&["", "", "swimtrc", "swimtrc"][..], &names].concat());
    }

    #[test]
    fn a_trace_that_cannot_be_written_ends_before_its_gap() {
        let trace = Arc::new(Trace::default());
        let mut sink = TraceSink(trace.clone());
        sink.write(&vec![1; TRACE_WAITING_MAX]);
        sink.write(&[2]);
        sink.write(&[3]);
        let waiting = lock(&trace.waiting);
        assert_eq!(waiting.batch.inputs.len(), TRACE_WAITING_MAX);
        assert!(waiting.over);
        assert_eq!(trace.failed.load(core::sync::atomic::Ordering::Relaxed), 1);
    }
}
