//! Unix sockets, and the socket options that mean something else on Windows.

use core::time::Duration;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::process::umask;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixStream;

use crate::io_text::io_text;

/// A listening socket to which only its owner can connect.
#[derive(Debug)]
pub(crate) struct UnixListener(tokio::net::UnixListener, SocketFile);

impl UnixListener {
    pub(crate) async fn open(path: &Path) -> Result<Self, String> {
        remove_stale(path).await?;
        let failed = |error: io::Error| format!("bind: {}", io_text(&error));
        // A process needs write permission to connect. Set the umask, so that the socket has the mode 0600 from the
        // moment it exists. The umask applies to the whole process, but is restored directly afterwards. If another
        // thread creates a file in the meantime, the permissions of that file can only become stricter.
        let mask = umask(Mode::XUSR | Mode::RWXG | Mode::RWXO);
        let listener = tokio::net::UnixListener::bind(path);
        umask(mask);
        let listener = listener.map_err(failed)?;
        let identity = fs::symlink_metadata(path).map(|found| identity(&found)).map_err(failed)?;
        Ok(Self(listener, SocketFile { path: path.to_owned(), identity }))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.1.path
    }

    /// Waits for the next client. Also returns a description of the client for the log.
    pub(crate) async fn accept(&self) -> io::Result<(UnixStream, String)> {
        let (stream, _) = self.0.accept().await?;
        let from = match stream.peer_cred() {
            Ok(peer) => match peer.pid() {
                Some(pid) => format!("user {} (process {pid})", peer.uid()),
                None => format!("user {}", peer.uid()),
            },
            Err(_) => "a user of this machine".to_owned(),
        };
        Ok((stream, from))
    }
}

/// The file of a Unix socket. The file is removed when this value is dropped.
#[derive(Debug)]
struct SocketFile {
    path: PathBuf,
    identity: (u64, u64),
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Another agent may have replaced the file. So remove the file only if it still belongs to this socket.
        if fs::symlink_metadata(&self.path).is_ok_and(|found| identity(&found) == self.identity) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn identity(found: &Metadata) -> (u64, u64) {
    (found.dev(), found.ino())
}

/// Removes the socket at `path` if no process listens on it.
async fn remove_stale(path: &Path) -> Result<(), String> {
    // If there is an error, either the file does not exist, or `bind` fails as well and reports a better error.
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if !found.file_type().is_socket() {
        return Err("the path exists and is not a socket (remove it, or choose another path)".into());
    }

    let why = match UnixStream::connect(path).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            // If two agents start at the same time, this could remove the socket that the other agent has just created.
            // But if both have the same configuration, only one of them gets this far: the other has already failed to
            // bind the cluster's port.
            return fs::remove_file(path).map_err(|error| format!("remove the stale socket: {}", io_text(&error)));
        }
        // `WouldBlock` means that the queue of new connections is full, so another agent is running.
        Ok(_) => "another agent listens there".to_owned(),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => "another agent listens there".to_owned(),
        Err(error) => format!("cannot tell whether another agent listens there: {}", io_text(&error)),
    };
    Err(format!("bind: address already in use: {why}"))
}

/// Checks that a socket can have this path, and that no other kind of file is there.
pub(crate) fn check_socket_path(path: &Path) -> Result<(), String> {
    SockAddr::unix(path).map_err(|_| "the path is too long for a socket")?;
    if fs::symlink_metadata(path).is_ok_and(|found| !found.file_type().is_socket()) {
        return Err("the path exists and is not a socket".into());
    }
    Ok(())
}

/// Whether Linux lets this user bind the port only with `CAP_NET_BIND_SERVICE`.
pub(crate) fn is_port_privileged(port: u16) -> bool {
    let first_free = fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start").unwrap_or_default();
    !rustix::process::geteuid().is_root() && (1..first_free.trim().parse().unwrap_or(0)).contains(&port)
}

/// Connects to the socket at `path`. `timeout` limits the connecting and each write.
pub(crate) fn dial_unix(path: &str, timeout: Duration) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // The write timeout also limits `connect`, which blocks while the agent's queue of new connections is full.
    socket.set_write_timeout(Some(timeout))?;
    socket.connect(&SockAddr::unix(path)?)?;
    Ok(socket)
}

/// The sockets on which a log daemon may listen: those of Linux, macOS and the BSDs.
pub(crate) fn syslog_paths() -> Result<&'static [&'static str], String> {
    Ok(&["/dev/log", "/var/run/syslog", "/var/run/log"])
}

/// Lets a TCP socket bind its port while connections of a previous run are in the state TIME_WAIT.
pub(crate) fn allow_restart(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)
}

/// Lets a UDP socket share its port with other programs.
pub(crate) fn share_port(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    #[cfg(not(any(target_os = "solaris", target_os = "illumos")))]
    socket.set_reuse_port(true)?;
    Ok(())
}

pub(crate) const EMSGSIZE: i32 = Errno::MSGSIZE.raw_os_error();
pub(crate) const ENOBUFS: i32 = Errno::NOBUFS.raw_os_error();
