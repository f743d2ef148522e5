//! What differs between operating systems in the handling of files: who can read them, and how they are replaced and
//! synced. Both modules define the same functions.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;
