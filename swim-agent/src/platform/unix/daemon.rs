//! Runs a command in a process group of its own, for `swim lead`.

use core::time::Duration;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::oneshot::Receiver;

use super::children;

pub(crate) struct Daemon {
    pid: Pid,
    ended: Receiver<ExitStatus>,
}

impl Daemon {
    /// This needs [`start_reaper`](super::start_reaper).
    pub(crate) fn start(mut command: Command) -> io::Result<Self> {
        // Process 1 of a container may never collect the orphans, which would stay in the group as zombies.
        #[cfg(any(target_os = "linux", target_os = "android"))]
        let _unsupported = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        let (child, ended) = children::start(command.process_group(0))?;
        Ok(Self { pid: Pid::from_child(&child), ended })
    }

    pub(crate) const fn group(&self) -> Group {
        Group(self.pid)
    }

    /// Sends a signal to the first process alone.
    pub(crate) fn signal(&self, signal: Signal) {
        let _has_ended = kill_process(self.pid, signal);
    }

    /// Waits for the end of the first process, and returns its status as a shell would. Cancel-safe.
    pub(crate) async fn exited(&mut self) -> u8 {
        let status = (&mut self.ended).await.ok();
        status.and_then(|it| it.code().or_else(|| Some(128 + it.signal()?))).map_or(1, |code| code as u8)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Group(Pid);

impl Group {
    /// `None` for 0, and for 1, which would stand for all processes.
    pub(crate) fn with_id(id: u32) -> Option<Self> {
        Pid::from_raw(i32::try_from(id).ok().filter(|id| *id > 1)?).map(Self)
    }

    pub(crate) const fn id(self) -> u32 {
        self.0.as_raw_nonzero().get().unsigned_abs()
    }

    pub(crate) fn signal(self, signal: Signal) {
        let _has_ended = kill_process_group(self.0, signal);
    }

    pub(crate) fn kill(self) {
        self.signal(Signal::KILL);
    }

    /// Waits until the group has no process. The system has no event for that.
    pub(crate) async fn emptied(self) {
        while test_kill_process_group(self.0) != Err(Errno::SRCH) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

/// A monotonic clock that goes on while the machine is suspended, and is the same in all processes.
pub(crate) fn suspend_aware_time() -> Duration {
    let clock = cfg_select! {
        any(target_os = "linux", target_os = "android") => ClockId::Boottime,
        _ => ClockId::Monotonic,
    };
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}
