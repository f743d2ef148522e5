//! Opens the connection to an agent. The errors have the same wording as in Serf.

use core::net::SocketAddr;
use core::time::Duration;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use crate::io_text::io_text;
use crate::platform;
use crate::rpc::client::{ClientError, TIMEOUT};
use crate::rpc::listener::unix_path;

/// A TCP or Unix stream.
pub(crate) trait Stream: Read + Write + Send {
    /// Sets the time limit for reads. `None` means no limit.
    fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()>;
}

impl Stream for TcpStream {
    fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        Self::set_read_timeout(self, timeout)
    }
}

impl Stream for socket2::Socket {
    fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        Self::set_read_timeout(self, timeout)
    }
}

impl Stream for Box<dyn Stream> {
    fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        (**self).set_read_timeout(timeout)
    }
}

/// `address` is `host:port` or `unix:path`.
pub(super) fn dial(address: &str, patience: Duration) -> Result<Box<dyn Stream>, ClientError> {
    if let Some(path) = unix_path(address) {
        return Ok(Box::new(dial_unix(path, patience)?));
    }
    let stream = dial_tcp(address, patience)?;
    stream.set_write_timeout(Some(TIMEOUT)).map_err(|_| ClientError::Closed)?;
    Ok(Box::new(stream))
}

fn dial_tcp(address: &str, patience: Duration) -> Result<TcpStream, ClientError> {
    let Some((host, port)) = address.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']'))
    else {
        let why = if address.contains(':') { "too many colons" } else { "missing port" };
        return Err(ClientError::Address(format!("dial tcp: address {address}: {why} in address")));
    };
    if port.parse::<u16>().is_err() {
        let number = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
        let fault = if number { format!("{port}: invalid port") } else { format!("tcp/{port}: unknown port") };
        return Err(ClientError::Address(format!("dial tcp: address {fault}")));
    }

    // As in Go, an empty host means the local machine.
    let full = if host.is_empty() { format!("localhost:{port}") } else { address.to_owned() };
    let resolved: Vec<SocketAddr> = full.to_socket_addrs().map_or_else(|_| Vec::new(), Iterator::collect);
    let mut failure =
        ClientError::Dial(format!("dial tcp: lookup {host}: no such host"), io::ErrorKind::HostUnreachable);
    for candidate in resolved {
        match TcpStream::connect_timeout(&candidate, patience) {
            Ok(stream) => return Ok(stream),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                failure = ClientError::Dial(format!("dial tcp {candidate}: i/o timeout"), error.kind());
            }
            Err(error) => {
                failure = ClientError::Dial(format!("dial tcp {candidate}: connect: {}", io_text(&error)), error.kind())
            }
        }
    }
    Err(failure)
}

fn dial_unix(path: &str, patience: Duration) -> Result<socket2::Socket, ClientError> {
    platform::dial_unix(path, patience).map_err(|error| {
        let text = format!("dial unix {path}: connect: {}", io_text(&error));
        // The path is empty or too long.
        if error.kind() == io::ErrorKind::InvalidInput {
            ClientError::Address(text)
        } else {
            ClientError::Dial(text, error.kind())
        }
    })
}
