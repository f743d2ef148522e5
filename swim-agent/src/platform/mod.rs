//! What differs between operating systems. `unix` and `windows` export the same names, and the rest of the agent uses
//! only those. The exception is `swim lead`, which needs Unix.
//!
//! In both, `signals` watches for requests to stop, `shell` runs the scripts of handlers, and `sockets` has
//! what depends on Unix sockets. On Windows, such features return an error that says so.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

/// A signal that an agent handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    Interrupt,
    Terminate,
    #[cfg_attr(windows, expect(dead_code, reason = "nothing corresponds to it"))]
    Hangup,
}

impl Signal {
    /// Go's name for the signal.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Interrupt => "interrupt",
            Self::Terminate => "terminated",
            Self::Hangup => "hangup",
        }
    }
}

pub(crate) const KEYS: &str = "SWIM_KEYS";
pub(crate) const CONFIG: &str = "SWIM_CONFIG";

/// A command for a child process. No child inherits the variables with the agent's secrets.
pub(crate) fn command(program: impl AsRef<std::ffi::OsStr>) -> std::process::Command {
    let mut command = std::process::Command::new(program);
    command.env_remove(KEYS).env_remove(CONFIG);
    command
}

/// Further variables that scripts do not inherit from the agent. With the supervisor's, a program that a script starts would
/// report its state as the agent's. The others are set for some events only, and the agent has them if a handler has
/// started it.
const NOT_INHERITED: [&str; 10] = [
    "NOTIFY_SOCKET",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
    "LISTEN_FDS",
    "LISTEN_FDNAMES",
    "LISTEN_PID",
    "SERF_VALUE_REMOVED",
    "SWIM_USER_GENERATION",
    "SWIM_USER_MEMBER",
    "SWIM_USER_NUMBER",
];

/// Who holds the socket of an RPC client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// Root, or the agent's user.
    Us,
    Other,
    /// The system cannot tell.
    Unknown,
}
