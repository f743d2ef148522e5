//! The events of the console, translated to signals as in Go (`os/signal`).

use std::io;

use tokio::signal::windows::{
    CtrlBreak, CtrlC, CtrlClose, CtrlShutdown, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown,
};

use crate::platform::Signal;

/// Does not watch for logoffs, because a process that runs as a service is told about those of all users.
pub(crate) struct Signals {
    ctrl_c: CtrlC,
    ctrl_break: CtrlBreak,
    close: CtrlClose,
    shutdown: CtrlShutdown,
}

impl Signals {
    /// Starts to watch for events. From now on, [`next`](Self::next) returns them. Windows still ends the process five
    /// seconds after its console has been closed.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { ctrl_c: ctrl_c()?, ctrl_break: ctrl_break()?, close: ctrl_close()?, shutdown: ctrl_shutdown()? })
    }

    /// The same as [`new`](Self::new), because there is no SIGHUP.
    pub(crate) fn respecting_nohup() -> io::Result<Self> {
        Self::new()
    }

    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.ctrl_c.recv() => Signal::Interrupt,
            _ = self.ctrl_break.recv() => Signal::Interrupt,
            _ = self.close.recv() => Signal::Terminate,
            _ = self.shutdown.recv() => Signal::Terminate,
        }
    }
}

/// Requests for a dump of the metrics. There are none, because no event corresponds to SIGUSR1.
pub(crate) struct Dumps;

impl Dumps {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self)
    }

    pub(crate) async fn recv(&mut self) -> Option<()> {
        None
    }
}

/// Does nothing, because the console sends its signals to all its processes.
pub(crate) const fn pass_on(_: Signal, _child: u32) {}
