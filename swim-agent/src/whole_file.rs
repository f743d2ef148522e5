//! Reads files into memory. A wrong path may lead to something endless, or to something that never answers, so size and
//! time are limited.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use swim_driver::internal::files::open_shared;

use crate::platform::open_stream;

/// Reads a regular file.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Look before opening: opening a named pipe or a device may block. If this fails, opening reports why.
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => return Err(io::Error::new(ErrorKind::IsADirectory, "is a directory")),
        Ok(found) if !found.is_file() => return Err(not_regular()),
        Ok(_) | Err(_) => {}
    }
    let file = open_shared(path)?;
    let len = file.metadata()?.len();
    bounded(file, len)
}

/// Like [`read`], but also takes a pipe that a program writes to, such as `/dev/stdin` or the shell's `<(command)`.
pub(crate) fn read_or_pipe(path: &Path) -> io::Result<Vec<u8>> {
    match open_stream(path)? {
        Some(stream) => bounded(stream, 4096),
        None => read(path),
    }
}

pub(crate) fn not_regular() -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, "not a regular file")
}

/// Reads `from` to its end. It is expected to have `len` bytes.
fn bounded(from: impl Read, len: u64) -> io::Result<Vec<u8>> {
    let too_large = || io::Error::new(ErrorKind::FileTooLarge, format!("larger than {} MiB", LEN_MAX >> 20));
    let len = usize::try_from(len).ok().filter(|len| *len <= LEN_MAX).ok_or_else(too_large)?;
    // If the buffer had to grow, copies of keys would remain on the heap.
    let mut bytes = Vec::with_capacity(len + 1);
    from.take(LEN_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > LEN_MAX { Err(too_large()) } else { Ok(bytes) }
}

/// Maximum size of a file, in bytes.
pub(crate) const LEN_MAX: usize = 16 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_is_bounded_whatever_is_announced() {
        let of = |len: usize, announced: usize| {
            bounded(io::repeat(0).take(len as u64), announced as u64).map(|bytes| bytes.len()).map_err(|e| e.kind())
        };
        assert_eq!(of(LEN_MAX, LEN_MAX), Ok(LEN_MAX));
        assert_eq!(of(0, LEN_MAX + 1), Err(ErrorKind::FileTooLarge));
        assert_eq!(of(usize::MAX, 0), Err(ErrorKind::FileTooLarge));
    }
}
