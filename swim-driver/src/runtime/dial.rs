//! A connection that the driver wants to open.

use core::net::{IpAddr, SocketAddr};
use std::io;
use std::net::TcpStream;

use socket2::{Domain, Protocol, Socket, Type};

/// A connection to open, and how. See [`Runtime::dial`](crate::Runtime::dial).
#[derive(Clone, Copy, Debug)]
pub struct Dial {
    /// The address to connect to.
    pub peer: SocketAddr,
    /// The longest TCP segment, if longer ones may not pass.
    pub segment_len_max: Option<usize>,
    /// The address on which the member listens.
    pub(crate) bound: IpAddr,
}

impl Dial {
    /// Returns a non-blocking socket that has begun to connect. It becomes writable when that has ended, and
    /// [`take_error`](TcpStream::take_error) then tells whether it has failed.
    ///
    /// # Errors
    ///
    /// If the attempt fails at once.
    pub fn start(self) -> io::Result<TcpStream> {
        let Self { peer, bound, .. } = self;
        // A member behind a proxy listens on a loopback address, from which no other host can be reached.
        let is_usable = !bound.is_unspecified() && !bound.is_loopback() && bound.is_ipv4() == peer.is_ipv4();
        let from_bound = (is_usable && !peer.ip().is_loopback()).then(|| self.start_from(Some(bound)).ok());
        from_bound.flatten().map_or_else(|| self.start_from(None), Ok)
    }

    fn start_from(self, source: Option<IpAddr>) -> io::Result<TcpStream> {
        let socket = Socket::new(Domain::for_address(self.peer), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        #[cfg(unix)]
        if let Some(len) = self.segment_len_max {
            let _unsupported = socket.set_tcp_mss(len as u32);
        }
        if let Some(source) = source {
            socket.bind(&SocketAddr::new(source, 0).into())?;
        }
        match socket.connect(&self.peer.into()) {
            Err(error) if !is_in_progress(&error) => Err(error),
            Ok(()) | Err(_) => Ok(socket.into()),
        }
    }
}

#[cfg(unix)]
fn is_in_progress(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::INPROGRESS.raw_os_error())
}

#[cfg(not(unix))]
fn is_in_progress(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}
