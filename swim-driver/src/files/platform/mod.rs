//! What differs between operating systems in the handling of files: who can read them, and how they are locked,
//! replaced and synced. Both modules define the same functions.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

fn claimed() -> std::io::Error {
    let text = "another running member writes this file: give each member its own";
    std::io::Error::new(std::io::ErrorKind::ResourceBusy, text)
}
