//! Reports the state of the agent to systemd or another supervisor, with the protocol of `sd_notify(3)`: datagrams to
//! the socket that is named in the environment variable `NOTIFY_SOCKET`. If this variable is not set, nothing is
//! reported.

use crate::platform::{NotifySocket, monotonic_microseconds};

/// The connection to the supervisor.
#[derive(Debug)]
pub(super) struct Supervisor {
    socket: Option<NotifySocket>,
}

impl Supervisor {
    /// The error text is ready to print.
    pub(super) fn of_environment() -> Result<Self, String> {
        Self::at(&std::env::var_os("NOTIFY_SOCKET").unwrap_or_default())
    }

    /// Reports that the agent is ready: it accepts RPC clients, and has joined the members in the setting `start_join`,
    /// if there are any.
    pub(super) fn ready(&self) {
        self.tell("READY=1");
    }

    /// Reports that the configuration is being reloaded. Call [`ready`](Self::ready) when the reload is done.
    pub(super) fn reloading(&self) {
        // systemd 253 and later need the time to match this notification with the reload that they requested.
        self.tell(&format!("RELOADING=1\nMONOTONIC_USEC={}", monotonic_microseconds()));
    }

    /// Reports that the agent is shutting down.
    pub(super) fn stopping(&self) {
        self.tell("STOPPING=1");
    }

    fn at(address: &std::ffi::OsStr) -> Result<Self, String> {
        Ok(Self { socket: NotifySocket::connect(address)? })
    }

    fn tell(&self, state: &str) {
        if let Some(socket) = &self.socket {
            socket.send(state);
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    #[test]
    fn nobody_wants_to_know() {
        for address in ["", "relative", "vsock:2:1", "/nowhere/at/all", "@"] {
            Supervisor::at(address.as_ref()).unwrap().ready();
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_name_without_a_file() {
        use std::os::linux::net::SocketAddrExt;
        let name = format!("swim-notify-{}", std::process::id());
        let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).unwrap();
        let listener = UnixDatagram::bind_addr(&address).unwrap();
        Supervisor::at(format!("@{name}").as_ref()).unwrap().reloading();
        let mut datagram = [0; 100];
        let len = listener.recv(&mut datagram).unwrap();
        let text = core::str::from_utf8(&datagram[..len]).unwrap();
        let time = text.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").unwrap();
        assert!(time.parse::<u64>().unwrap() > 0, "{text}");
    }

    /// A supervisor that does not read its socket must not block the agent.
    #[test]
    fn one_who_does_not_listen() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let listener = UnixDatagram::bind(&path).unwrap();
        let supervisor = Supervisor::at(path.as_os_str()).unwrap();
        for _ in 0..10_000 {
            supervisor.stopping();
        }
        drop(listener);
        supervisor.stopping();
    }
}
