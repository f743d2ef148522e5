//! Reads the agent's files into memory, with one size limit for all of them.

use std::io;
use std::path::Path;

use swim_driver::internal::files::whole_file;

use crate::platform::open_stream;

/// Reads a regular file.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    whole_file::read(path, LEN_MAX)
}

/// Like [`read`], but also takes a pipe that a program writes to, such as `/dev/stdin` or the shell's `<(command)`.
pub(crate) fn read_or_pipe(path: &Path) -> io::Result<Vec<u8>> {
    match open_stream(path)? {
        Some(stream) => whole_file::read_stream(stream, 4096, LEN_MAX),
        None => read(path),
    }
}

/// Maximum size of a file, in bytes.
pub(crate) const LEN_MAX: usize = 16 << 20;
