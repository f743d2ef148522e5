//! The signals that an agent handles.

use std::io;
use std::process::Command;

use tokio::signal::unix::{self, SignalKind, signal};

use crate::platform::Signal;

pub(crate) struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: Option<unix::Signal>,
}

impl Signals {
    /// Starts to watch for signals. From now on, the watched signals do not end the process, and [`next`](Self::next)
    /// returns them.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { hangup: Some(signal(SignalKind::hangup())?), ..Self::without_hangup()? })
    }

    /// Like [`new`](Self::new), but an ignored SIGHUP stays ignored, for child processes too.
    pub(crate) fn respecting_nohup() -> io::Result<Self> {
        if is_hangup_ignored() { Self::without_hangup() } else { Self::new() }
    }

    fn without_hangup() -> io::Result<Self> {
        for ignored in IGNORED {
            // Install a handler that does nothing, instead of ignoring the signal with `SIG_IGN`: child processes would
            // inherit `SIG_IGN`, but they do not inherit handlers.
            drop(signal(SignalKind::from_raw(ignored.as_raw()))?);
        }
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: None,
        })
    }

    /// Watches only a signal that tests do not receive, so that [`next`](Self::next) never returns.
    #[cfg(test)]
    pub(crate) fn none() -> io::Result<Self> {
        let kind = SignalKind::window_change();
        Ok(Self { interrupt: signal(kind)?, terminate: signal(kind)?, hangup: None })
    }

    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::Interrupt,
            _ = self.terminate.recv() => Signal::Terminate,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Signal::Hangup,
        }
    }
}

/// `sigaction` would need unsafe code. But a child inherits an ignored signal, and so survives it.
fn is_hangup_ignored() -> bool {
    let probe = Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).output();
    probe.is_ok_and(|ended| ended.status.success())
}

/// Watches for SIGUSR1, which requests a dump of the metrics. By default, this signal would end the process.
pub(crate) struct Dumps(unix::Signal);

impl Dumps {
    pub(crate) fn new() -> io::Result<Self> {
        signal(SignalKind::user_defined1()).map(Self)
    }

    pub(crate) async fn recv(&mut self) -> Option<()> {
        self.0.recv().await
    }
}

/// Signals that end a process by default, but that Serf's agent ignores, as every Go program does.
const IGNORED: &[rustix::process::Signal] = &{
    use rustix::process::Signal;
    [Signal::USR2, Signal::ALARM, Signal::VTALARM, Signal::PROF, Signal::IO, Signal::XCPU, Signal::XFSZ]
};

/// Sends a signal that we have got to a child.
pub(crate) fn pass_on(signal: Signal, child: u32) {
    use rustix::process::{self, Pid};
    let signal = match signal {
        Signal::Interrupt => process::Signal::INT,
        Signal::Terminate => process::Signal::TERM,
        Signal::Hangup => process::Signal::HUP,
    };
    if let Some(pid) = i32::try_from(child).ok().and_then(Pid::from_raw) {
        // An error only means that the child has already ended.
        let _ = process::kill_process(pid, signal);
    }
}
