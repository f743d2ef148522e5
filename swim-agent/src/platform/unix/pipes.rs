//! Pipes in place of files, read with a time limit.

use core::time::Duration;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags, open};

/// Opens `path` if it is a pipe or `/dev/null`. `None` for everything else.
pub(crate) fn open_stream(path: &Path) -> io::Result<Option<Box<dyn Read>>> {
    if path == Path::new("/dev/null") {
        return Ok(Some(Box::new(io::empty())));
    }
    if !fs::metadata(path).is_ok_and(|found| found.file_type().is_fifo()) {
        return Ok(None);
    }
    let file = open(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?.into();
    Ok(Some(Box::new(Pipe { file, deadline: Instant::now() + WRITING_LIMIT })))
}

struct Pipe {
    file: File,
    deadline: Instant,
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while Instant::now() < self.deadline {
            let is_ready = poll(&mut [PollFd::new(&self.file, PollFlags::IN)], Some(&OPENING_LIMIT))? > 0;
            match self.file.read(buffer) {
                // If a writer had come and gone, `poll` would have reported the hangup.
                Ok(0) if !is_ready => return Err(io::Error::other("a named pipe that no program writes to")),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => return read,
            }
        }
        Err(io::Error::other(format!("a pipe whose writer has not finished within {WRITING_LIMIT:?}")))
    }
}

/// How long to wait for a program to open the pipe for writing.
const OPENING_LIMIT: Timespec = Timespec { tv_sec: 2, tv_nsec: 0 };
/// How long such a program may take. It may have to ask a server for a secret.
const WRITING_LIMIT: Duration = Duration::from_secs(30);
