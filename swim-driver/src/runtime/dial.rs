//! A connection that the driver wants to open.

use core::net::{IpAddr, SocketAddr};
use std::io;
use std::net::TcpStream;

use socket2::{Domain, Protocol, Socket, Type};

use crate::runtime::sockets::{limit_unsent, retransmit_soon, route_source};

/// The parameters of an outgoing connection. See [`Runtime::dial`](crate::Runtime::dial).
#[derive(Clone, Copy, Debug)]
pub struct Dial {
    /// The address to connect to.
    pub peer: SocketAddr,
    /// The maximum TCP segment size. Set if longer segments might not get through.
    pub segment_len_max: Option<usize>,
    pub(crate) source: Source,
}

/// The address from which a connection leaves.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// The one that the system chooses.
    Any,
    /// This one, unless that fails at once although the host has it.
    Bound(IpAddr),
    /// The one that the system chooses, unless it is this one, which is being tried already.
    OtherThan(IpAddr),
}

impl Dial {
    /// Returns a non-blocking socket that has begun to connect. The socket becomes writable when the attempt ends, and
    /// [`take_error`](TcpStream::take_error) then reports whether it failed.
    ///
    /// # Errors
    ///
    /// Returns an error if the attempt fails immediately.
    pub fn start(self) -> io::Result<TcpStream> {
        match self.source {
            Source::Bound(ip) => match self.start_from(Some(ip)) {
                Err(error) if error.kind() != io::ErrorKind::AddrNotAvailable => self.start_from(None),
                result => result,
            },
            Source::OtherThan(ip) if route_source(self.peer) == Some(ip) => Err(io::ErrorKind::AlreadyExists.into()),
            Source::Any | Source::OtherThan(_) => self.start_from(None),
        }
    }

    /// For a runtime that cannot choose the source of a connection: fails if this dial differs from a running one only
    /// in that.
    #[doc(hidden)]
    pub fn check_without_source(self) -> io::Result<()> {
        match self.source {
            Source::OtherThan(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Source::Any | Source::Bound(_) => Ok(()),
        }
    }

    fn start_from(self, source: Option<IpAddr>) -> io::Result<TcpStream> {
        let socket = Socket::new(Domain::for_address(self.peer), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        retransmit_soon(&socket);
        limit_unsent(&socket);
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
