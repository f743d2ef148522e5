//! The signals that an agent handles.

use std::io;

use rustix::process::{self, Pid};
use tokio::signal::unix::{self, SignalKind, signal};

use crate::platform::{Signal, command};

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
    let probe = command("/bin/sh").args(["-c", "kill -HUP $$"]).output();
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
const IGNORED: &[process::Signal] = &{
    use rustix::process::Signal;
    [Signal::USR2, Signal::ALARM, Signal::VTALARM, Signal::PROF, Signal::IO, Signal::XCPU, Signal::XFSZ]
};

/// Watches for the signals that mean nothing to us, but may to a daemon.
pub(crate) struct Relayed {
    quit: unix::Signal,
    first: unix::Signal,
    second: unix::Signal,
}

impl Relayed {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            quit: signal(SignalKind::quit())?,
            first: signal(SignalKind::user_defined1())?,
            second: signal(SignalKind::user_defined2())?,
        })
    }

    pub(crate) async fn next(&mut self) -> process::Signal {
        tokio::select! {
            _ = self.quit.recv() => process::Signal::QUIT,
            _ = self.first.recv() => process::Signal::USR1,
            _ = self.second.recv() => process::Signal::USR2,
        }
    }
}

impl From<Signal> for process::Signal {
    fn from(signal: Signal) -> Self {
        match signal {
            Signal::Interrupt => Self::INT,
            Signal::Terminate => Self::TERM,
            Signal::Hangup => Self::HUP,
        }
    }
}

/// Sends a signal that we have got to a child.
pub(crate) fn pass_on(signal: Signal, child: u32) {
    if let Some(pid) = i32::try_from(child).ok().and_then(Pid::from_raw) {
        // An error only means that the child has already ended.
        let _ = process::kill_process(pid, signal.into());
    }
}
