//! Keeps the output of scripts open when the agent ends. Without a reader, SIGPIPE would kill a script that prints.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::io::ioctl_fionbio;

/// The reading ends of the pipes into which scripts may still print.
static OPEN: Mutex<BTreeMap<RawFd, OwnedFd>> = Mutex::new(BTreeMap::new());

/// Remembers the pipes of a script until it is dropped.
pub(crate) struct OpenOutputs(Vec<RawFd>);

impl OpenOutputs {
    pub(super) fn new(pipes: [Option<&dyn AsFd>; 2]) -> Self {
        let copies = pipes.into_iter().flatten().filter_map(|pipe| pipe.as_fd().try_clone_to_owned().ok());
        let copies = BTreeMap::from_iter(copies.map(|copy| (copy.as_raw_fd(), copy)));
        let numbers = copies.keys().copied().collect();
        lock().extend(copies);
        Self(numbers)
    }
}

impl Drop for OpenOutputs {
    fn drop(&mut self) {
        lock().retain(|number, _| !self.0.contains(number));
    }
}

/// Lets a `cat` read each pipe to its end. The agent must not read them afterwards, because they block then.
pub(crate) fn hand_over_outputs() {
    for pipe in core::mem::take(&mut *lock()).into_values() {
        // The agent is ending, and can do nothing else if this fails.
        let _ = ioctl_fionbio(&pipe, false);
        let _ = crate::platform::command("cat")
            .stdin(pipe)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
    }
}

fn lock() -> MutexGuard<'static, BTreeMap<RawFd, OwnedFd>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}
