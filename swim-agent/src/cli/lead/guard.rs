//! A second process, which kills the command's group if `lead` is killed, or is paused beyond the lease and the grace.
//!
//! `lead` writes orders to its standard input, each with the group and its last moment. The pipe closes when `lead`
//! ends in any way.

use core::time::Duration;
use std::io::{self, Write as _, stdin};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{ChildStdin, ExitCode, Stdio};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read};

use super::machine::Time;
use crate::platform::{Group, Relayed, Signals, command, suspend_aware_time};

/// The name under which this program is the guard. It lacks "swim", so that `pkill swim` spares it.
pub(crate) const NAME: &str = "lead-guard";

pub(super) struct Guard(ChildStdin);

impl Guard {
    pub(super) fn start() -> io::Result<Self> {
        // Linux also names the process after that link.
        let program =
            if cfg!(target_os = "linux") { PathBuf::from("/proc/self/exe") } else { std::env::current_exe()? };
        let mut guard = command(program);
        // In a group of its own, it survives a signal to ours.
        guard.arg0(NAME).process_group(0).stdin(Stdio::piped()).stdout(Stdio::null());
        guard.spawn()?.stdin.map(Self).ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }

    /// Replaces the last order. Fails if the guard is gone.
    pub(super) fn order(&mut self, order: Option<(Group, Time)>) -> io::Result<()> {
        let (group, until) = order.map_or((0, 0), |(group, until)| (group.id(), until.as_nanos() as u64));
        // A write of this length is atomic.
        self.0.write_all(&(u128::from(group) << 64 | u128::from(until)).to_ne_bytes())
    }
}

/// The guard's own program.
pub(crate) fn main() -> ExitCode {
    // A service manager may send SIGTERM to all processes of a unit, and the command may take long to stop.
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else {
        return ExitCode::FAILURE;
    };
    let (Ok(_ignored), Ok(_too)) = runtime.block_on(async { (Signals::new(), Relayed::new()) }) else {
        return ExitCode::FAILURE;
    };

    let input = stdin();
    let mut order: Option<(Group, Time)> = None;
    loop {
        let left = order.map(|(_, until)| until.saturating_sub(suspend_aware_time()));
        // The timer of `poll` may stand still during a suspend.
        let timeout = left.and_then(|left| Timespec::try_from(left.min(SLEEP_MAX)).ok());
        let mut bytes = [0; 16];
        match poll(&mut [PollFd::new(&input, PollFlags::IN)], timeout.as_ref()) {
            Ok(0) if left == Some(Duration::ZERO) => order.take().into_iter().for_each(|(group, _)| group.kill()),
            Ok(0) | Err(Errno::INTR) => {}
            Ok(_) if read(&input, &mut bytes) == Ok(bytes.len()) => {
                let bits = u128::from_ne_bytes(bytes);
                order = Group::with_id((bits >> 64) as u32).map(|group| (group, Time::from_nanos(bits as u64)));
            }
            Ok(_) | Err(_) => {
                order.inspect(|(group, _)| group.kill());
                return ExitCode::SUCCESS;
            }
        }
    }
}

pub(super) const SLEEP_MAX: Duration = Duration::from_secs(1);
