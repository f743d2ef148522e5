//! `swim-sim replay`: shows and checks what recorded members received and did.
//!
//! `check.rs` goes through one recording input by input. `timeline.rs` makes a timeline of any number of them with
//! `swim_driver::internal::explain`, and prints it or passes it to `html.rs`. For that, `replayed.rs` turns the inputs of a
//! recording into entries, with the log events from `log.rs`.

mod check;
mod html;
mod log;
mod replayed;
mod timeline;

use std::io::{self, BufWriter, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use swim_core::Key;
use swim_core::node::trace::journal::segments;
use swim_core::node::trace::{Replay, ReplayError};
use swim_driver::internal::explain::clock::Time;
use swim_driver::internal::explain::lane::Inputs;
use swim_driver::internal::explain::{self, Source as _};
use swim_driver::internal::files::{Claim, keyring, whole_file};
use swim_sim::Recording;

use self::check::Check;
use self::replayed::Replayed;
use self::timeline::Timeline;
use super::{Failure, at};

/// Replay members' recordings (`swim agent -record=FILE`, `Options::trace`) and journals (`swim record`).
///
/// Given one recording, prints the events that the member's application received. Given several recordings or any
/// timeline option, prints what the members sent, received and logged.
///
/// The replay always checks that this build produces the same bytes as the recorded member. If they differ, it reports
/// where the difference begins and continues.
///
/// If the member used an admission function to decide which peers to accept, only a program with the same function can
/// replay the recording.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The first file of each recording. FILE.1, FILE.2 and so on, and FILE.journal, are read automatically.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// File containing every key that the members used during the recordings, as a JSON list of base64 strings (the
    /// format of an agent's keyring file).
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    #[command(flatten)]
    timeline: Option<Timeline>,
    #[command(flatten)]
    check: Option<Check>,
}

impl Args {
    pub(super) fn run(self) -> Result<ExitCode, Failure> {
        let keys = self.keyring.as_deref().map(read_keys).transpose()?.unwrap_or_default();
        let mut sources = Vec::new();
        for (n, path) in self.files.iter().enumerate() {
            // A pattern of the shell may also match the later files of a recording, and its lock.
            let is_part = self.files.iter().any(|first| continues(path, first));
            let is_lock = self.files.len() > 1 && path.to_string_lossy().ends_with(Claim::SUFFIX);
            if !self.files[..n].contains(path) && !is_part && !is_lock {
                let mut recording = Recording::open(path).map_err(|error| error.to_string())?.with_keys(keys.clone());
                let (journal, uses_inputs) = recording.take_journal();
                add(&mut sources, Source { path: path.clone(), recording, journal: journal.leak(), uses_inputs });
            }
        }
        let out = &mut BufWriter::new(io::stdout().lock());
        let done = match (self.timeline, self.check, &sources[..]) {
            (None, check, [source]) if source.uses_inputs => (check.unwrap_or_default().run(source.replay()?, out))
                .map(|faults| faults.iter().map(|fault| source.at(fault)).collect()),
            (_, Some(_), _) => {
                return Err("the options that step through inputs need exactly one recording, not a journal".into());
            }
            (timeline, None, _) => timeline.unwrap_or_default().run(&mut sources, out)?,
        };
        match done.and_then(|faults| out.flush().map(|()| faults)) {
            Ok(faults) if !faults.is_empty() => Err(faults.join("\nswim-sim: ")),
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(format!("cannot write: {error}")),
            Ok(_) | Err(_) => Ok(ExitCode::SUCCESS),
        }
    }
}

fn read_keys(path: &Path) -> Result<Vec<Key>, Failure> {
    // The file may be a pipe, which keeps the keys off the disk.
    let bytes = std::fs::File::open(path).and_then(|file| whole_file::read_stream(file, 0, KEYRING_LEN_MAX));
    at(path, bytes.and_then(|bytes| keyring::parse_keys(&bytes).map_err(io::Error::other)))
}

/// A recording, and its first file.
struct Source {
    path: PathBuf,
    recording: Recording,
    journal: &'static [u8],
    /// If false, only the journal is read.
    uses_inputs: bool,
}

impl Source {
    fn replay(&self) -> Result<Replay<'_>, Failure> {
        self.recording.replay().map_err(|error| {
            self.at(&if let ReplayError::UnknownKey(id) = error {
                format!("recorded with the key {id}, which recordings do not contain; pass it with --keyring")
            } else {
                error.to_string()
            })
        })
    }

    /// Gives up the inputs for this reason, if there is a journal. Returns whether there is.
    fn fall_back(&mut self, reason: &str) -> bool {
        let can = self.uses_inputs && !self.journal.is_empty();
        if can {
            eprintln!("swim-sim: {reason}; only its journal is read");
            self.uses_inputs = false;
        }
        can
    }
}

impl explain::Source for Source {
    fn name(&self) -> String {
        self.path.display().to_string()
    }

    fn journal(&self) -> &'static [u8] {
        self.journal
    }

    fn inputs(&self, lane: usize, decodes_from: Time, is_exact: bool) -> Result<Option<Box<dyn Inputs + '_>>, Failure> {
        let Some(mut replayed) = self.uses_inputs.then(|| Replayed::new(self, lane)).transpose()? else {
            return Ok(None);
        };
        (replayed.decodes_from, replayed.summary.is_exact) = (decodes_from, is_exact);
        Ok(Some(Box::new(replayed)))
    }
}

/// Adds a source. Journals of one process become one, because each may have segments that the other lacks.
fn add(sources: &mut Vec<Source>, new: Source) {
    let process = |it: &Source| segments(it.journal).next().map(|it| (it.head.run, it.head.member, it.head.born));
    let is_same = |it: &&mut Source| {
        !(it.uses_inputs && new.uses_inputs) && process(it).is_some() && process(it) == process(&new)
    };
    let Some(same) = sources.iter_mut().find(is_same) else { return sources.push(new) };
    let journal = [same.journal, new.journal].concat().leak();
    if new.uses_inputs {
        *same = new;
    }
    same.journal = journal;
}

/// Whether `path` is a later file of the recording that begins in `first`.
fn continues(path: &Path, first: &Path) -> bool {
    let is_numbered = path.extension().is_some_and(|end| end.as_encoded_bytes().iter().all(u8::is_ascii_digit));
    (is_numbered || path.extension().is_some_and(|end| end == "journal")) && path.with_extension("") == first
}

const KEYRING_LEN_MAX: usize = 1 << 20;
