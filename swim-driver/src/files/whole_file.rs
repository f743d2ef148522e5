//! Reads files into memory. A wrong path may lead to something endless, or to something that never answers, so the size
//! is limited and the kind of file is checked.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use zeroize::Zeroizing;

use crate::files::platform::open_shared;

/// Reads a regular file of at most `len_max` bytes.
pub fn read(path: &Path, len_max: usize) -> io::Result<Vec<u8>> {
    // Look before opening: opening a named pipe or a device may block. If this fails, opening reports why.
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => return Err(io::Error::new(ErrorKind::IsADirectory, "is a directory")),
        Ok(found) if !found.is_file() => return Err(io::Error::new(ErrorKind::InvalidInput, "not a regular file")),
        Ok(_) | Err(_) => {}
    }
    let file = open_shared(path)?;
    let len = file.metadata()?.len();
    read_stream(file, len, len_max)
}

/// Reads `stream` to its end, which is expected after `len` bytes. Fails if there are more than `len_max`.
pub fn read_stream(stream: impl Read, len: u64, len_max: usize) -> io::Result<Vec<u8>> {
    let len = usize::try_from(len).ok().filter(|len| *len <= len_max).ok_or_else(|| too_large(len_max))?;
    // If the buffer had to grow, copies of keys would remain on the heap.
    let mut bytes = Zeroizing::new(Vec::with_capacity(len + 1));
    if stream.take(len_max as u64 + 1).read_to_end(&mut bytes)? > len_max {
        return Err(too_large(len_max));
    }
    Ok(core::mem::take(&mut bytes))
}

fn too_large(len_max: usize) -> io::Error {
    let (count, unit) = if len_max >= 1 << 20 { (len_max >> 20, "MiB") } else { (len_max >> 10, "KiB") };
    io::Error::new(ErrorKind::FileTooLarge, format!("larger than {count} {unit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_is_bounded_whatever_is_announced() {
        let of = |len: u64, announced: u64| {
            let read = read_stream(io::repeat(0).take(len), announced, 1024);
            read.map(|bytes| bytes.len()).map_err(|error| error.to_string())
        };
        assert_eq!(of(1024, 1024), Ok(1024));
        assert_eq!(of(0, 1025), Err("larger than 1 KiB".to_owned()));
        assert_eq!(of(u64::MAX, 0), Err("larger than 1 KiB".to_owned()));
    }
}
