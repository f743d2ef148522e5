//! What the driver needs from an asynchronous runtime.

pub(crate) mod dial;
pub(crate) mod sockets;
mod timeout;

use core::future::Future;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::io;
use std::time::{Instant, SystemTime};

use futures_io::{AsyncRead, AsyncWrite};

pub use self::timeout::Timeout;

/// Longer than any process runs, but short enough to be added to a clock's time without overflow.
pub(crate) const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);

/// An async runtime, which provides sockets, a timer, tasks and name resolution. It is independent of the protocol.
///
/// `now`, `host_addresses`, `resolve`, `sleep_until`, `spawn` and `fill_random` must work on any thread, even outside
/// the runtime, and so must the futures that they return. This is because applications may call methods such as
/// [`Cluster::elect`](crate::Cluster::elect) on any thread. The other methods of this trait are called only from
/// [`Cluster::start`](crate::Cluster::start) and from tasks started with `spawn`.
///
/// The default methods use the operating system. A runtime with its own network or clock, such as a simulation,
/// overrides them. A runtime that wraps another runtime forwards the calls to it.
///
/// An application can get its member's runtime from [`Cluster::runtime`](crate::Cluster::runtime). If the application
/// also opens its own connections through this trait, it runs unchanged on any runtime and in a simulation.
///
/// This example wraps another runtime and counts its tasks:
///
/// ```
/// use core::net::{IpAddr, SocketAddr};
/// use core::sync::atomic::{AtomicUsize, Ordering};
/// use std::io;
/// use std::time::Instant;
/// use swim_driver::{Cluster, Options, Runtime};
///
/// struct Counted<R>(R, AtomicUsize);
///
/// impl<R: Runtime> Runtime for Counted<R> {
///     type Udp = R::Udp;
///     type Listener = R::Listener;
///     type Stream = R::Stream;
///
///     fn current() -> io::Result<Self> {
///         Ok(Self(R::current()?, AtomicUsize::new(0)))
///     }
///
///     fn udp(&self, socket: std::net::UdpSocket) -> io::Result<R::Udp> {
///         self.0.udp(socket)
///     }
///
///     fn listener(&self, listener: std::net::TcpListener) -> io::Result<R::Listener> {
///         self.0.listener(listener)
///     }
///
///     async fn connect(&self, peer: SocketAddr) -> io::Result<R::Stream> {
///         self.0.connect(peer).await
///     }
///
///     async fn sleep_until(&self, deadline: Instant) {
///         self.0.sleep_until(deadline).await;
///     }
///
///     fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
///         self.1.fetch_add(1, Ordering::Relaxed);
///         self.0.spawn(task);
///     }
///
///     async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
///         self.0.resolve(host, port).await
///     }
///
///     // Not needed for a runtime that uses the operating system.
///     async fn bind_udp(&self, address: SocketAddr) -> io::Result<(R::Udp, SocketAddr)> {
///         self.0.bind_udp(address).await
///     }
///
///     async fn listen(&self, address: SocketAddr) -> io::Result<(R::Listener, SocketAddr)> {
///         self.0.listen(address).await
///     }
///
///     fn now(&self) -> Instant {
///         self.0.now()
///     }
///
///     fn time_of_day(&self) -> std::time::SystemTime {
///         self.0.time_of_day()
///     }
///
///     fn has_threads(&self) -> bool {
///         self.0.has_threads()
///     }
///
///     fn host_addresses(&self) -> Vec<IpAddr> {
///         self.0.host_addresses()
///     }
///
///     fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
///         self.0.fill_random(bytes)
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let runtime = Counted(swim_tokio::Tokio::current()?, AtomicUsize::new(100));
/// let cluster = Cluster::start_on(runtime, Options::local("a", "127.0.0.1:0".parse()?)).await?;
/// assert!(cluster.runtime().1.load(Ordering::Relaxed) > 100);
/// # cluster.shutdown().await;
/// # Ok(())
/// # }
/// ```
///
/// The `conformance` module, enabled by the feature of the same name, contains the tests that an adapter must pass.
pub trait Runtime: Sized + Send + Sync + 'static {
    /// A datagram socket.
    type Udp: Udp;
    /// A listening socket.
    type Listener: Listener<Stream = Self::Stream>;
    /// A connection. Closing the write half signals the end of the data to the peer. Dropping the stream closes both
    /// halves.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Returns the runtime that the caller is running on.
    ///
    /// # Errors
    ///
    /// Returns an error if the caller is not running on a runtime of this type.
    fn current() -> io::Result<Self>;

    /// Takes over a bound, non-blocking socket.
    ///
    /// # Errors
    ///
    /// Returns an error if the runtime cannot register the socket for notifications.
    fn udp(&self, socket: std::net::UdpSocket) -> io::Result<Self::Udp>;

    /// Takes over a listening, non-blocking socket.
    ///
    /// # Errors
    ///
    /// Returns an error if the runtime cannot register the socket for notifications.
    fn listener(&self, listener: std::net::TcpListener) -> io::Result<Self::Listener>;

    /// Opens a connection, with no timeout other than the operating system's. Dropping the future cancels the attempt.
    fn connect(&self, peer: SocketAddr) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Like [`connect`](Self::connect), but uses the socket from [`Dial::start`](dial::Dial::start). That socket
    /// connects from the member's own address, so that peers can distinguish a crash of the member from a crash of a
    /// proxy. The default implementation calls `connect`.
    fn dial(&self, dial: dial::Dial) -> impl Future<Output = io::Result<Self::Stream>> + Send {
        async move {
            dial.check_without_source()?;
            self.connect(dial.peer).await
        }
    }

    /// Resolves at `deadline` or soon after, or immediately if that time has passed.
    fn sleep_until(&self, deadline: Instant) -> impl Future<Output = ()> + Send;

    /// Resolves when `duration` has passed since this call. In a simulation, that is virtual time.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        self.sleep_until(self.now() + duration.min(FOREVER))
    }

    /// Runs `work` until `duration` has passed since this call. Then drops it, unless it is ready.
    ///
    /// # Errors
    ///
    /// Returns an error of the kind [`TimedOut`](io::ErrorKind::TimedOut) if the time is up.
    ///
    /// # Examples
    ///
    /// ```
    /// use core::time::Duration;
    /// use swim_driver::Runtime;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> std::io::Result<()> {
    /// let runtime = swim_tokio::Tokio::current()?;
    /// assert_eq!(runtime.timeout(Duration::MAX, async { 7 }).await?, 7);
    /// assert!(runtime.timeout(Duration::from_millis(1), runtime.sleep(Duration::MAX)).await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    fn timeout<F: Future>(&self, duration: Duration, work: F) -> Timeout<F, impl Future<Output = ()> + Send> {
        Timeout { work, end: self.sleep(duration) }
    }

    /// Runs `task` to completion, unless the runtime shuts down first.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Resolves a host name. Returns its addresses, each with `port`, in the order in which to try them.
    fn resolve(&self, host: &str, port: u16) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + Send;

    /// The current time on the clock that [`sleep_until`](Self::sleep_until) uses. It never goes backwards.
    fn now(&self) -> Instant {
        Instant::now()
    }

    /// The time of day, which is the lower bound for a new [fencing token](crate::Leader::token). If it jumps ahead
    /// relative to [`now`](Self::now), the machine may have been suspended.
    fn time_of_day(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Binds a datagram socket to `address`, where port 0 means any free port. Returns the socket and its address.
    ///
    /// # Errors
    ///
    /// Returns an error if the address cannot be bound.
    fn bind_udp(&self, address: SocketAddr) -> impl Future<Output = io::Result<(Self::Udp, SocketAddr)>> + Send {
        async move {
            let socket = sockets::bind_udp(address)?;
            let bound = socket.local_addr()?;
            Ok((self.udp(socket)?, bound))
        }
    }

    /// Listens for connections at `address`, where port 0 means any free port. Returns the listening socket and its
    /// address.
    ///
    /// # Errors
    ///
    /// Returns an error if the address cannot be bound.
    fn listen(&self, address: SocketAddr) -> impl Future<Output = io::Result<(Self::Listener, SocketAddr)>> + Send {
        async move {
            let listener = sockets::listen(address)?;
            let bound = listener.local_addr()?;
            Ok((self.listener(listener)?, bound))
        }
    }

    /// Whether a member may write its files on separate threads, so that nothing else waits for the disk. If this is
    /// false, the member's tasks write the files. Return false in virtual time, where threads would make runs
    /// impossible to reproduce.
    fn has_threads(&self) -> bool {
        true
    }

    /// For turmoil, whose connections panic if they are used while the simulation is not running.
    #[doc(hidden)]
    fn can_use_streams(&self) -> bool {
        true
    }

    /// The addresses of this host. If several are equally suitable for advertising, the member uses the first.
    fn host_addresses(&self) -> Vec<IpAddr> {
        sockets::host_addresses()
    }

    /// Fills `bytes` with unpredictable random bytes. Encryption nonces are derived from them.
    ///
    /// # Errors
    ///
    /// Returns an error if no random bytes are available.
    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string()))
    }
}

/// A non-blocking datagram socket.
///
/// The `try_` methods must ask the operating system each time instead of relying on cached readiness. Before the driver
/// handles a deadline, it reads once more. This read must find an ack that has reached the kernel, even if the runtime
/// has not noticed it yet.
///
/// ```
/// use core::net::SocketAddr;
/// use std::io;
/// use swim_driver::Udp;
///
/// /// Drops everything it should send.
/// struct Mute<U>(U);
///
/// impl<U: Udp> Udp for Mute<U> {
///     async fn readable(&self) -> io::Result<()> {
///         self.0.readable().await
///     }
///
///     async fn writable(&self) -> io::Result<()> {
///         self.0.writable().await
///     }
///
///     fn try_recv_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
///         self.0.try_recv_from(buf)
///     }
///
///     fn try_send_to(&self, datagram: &[u8], _to: SocketAddr) -> io::Result<usize> {
///         Ok(datagram.len())
///     }
/// }
/// ```
pub trait Udp: Send + Sync + 'static {
    /// Whether the runtime's network is simulated, so that no outside host can reach a member. A member then
    /// [needs](crate#start-and-stop) neither a key nor `allowed_networks`.
    const IS_SIMULATED: bool = false;

    /// Resolves when there may be a datagram to receive.
    fn readable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Resolves when there may be room to send a datagram.
    fn writable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Receives the next datagram. Returns [`WouldBlock`](io::ErrorKind::WouldBlock) if there is none.
    ///
    /// # Errors
    ///
    /// Returns the operating system's error.
    fn try_recv_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// Sends one datagram. Returns [`WouldBlock`](io::ErrorKind::WouldBlock) if there is no room.
    ///
    /// # Errors
    ///
    /// Returns the operating system's error.
    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize>;

    /// Returns the operating system's socket, if the driver may use it directly instead of `try_recv_from` and
    /// `try_send_to`. On Linux, the driver then sends and receives datagrams in batches. A socket that filters, counts
    /// or simulates datagrams should keep the default, `None`.
    fn system_socket(&self) -> Option<&std::net::UdpSocket> {
        None
    }

    /// Calls `read` exactly once. `read` reads from the [`system_socket`](Self::system_socket). A runtime that caches
    /// readiness overrides this method to clear the cached readiness on [`WouldBlock`](io::ErrorKind::WouldBlock).
    ///
    /// # Errors
    ///
    /// Returns the error from `read`.
    fn try_read<T>(&self, mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        read()
    }
}

/// A listening socket.
///
/// ```
/// use core::net::{IpAddr, SocketAddr};
/// use std::io;
/// use swim_driver::Listener;
///
/// /// Accepts connections from one host only.
/// struct Only<L>(L, IpAddr);
///
/// impl<L: Listener<Stream: Send> + Sync> Listener for Only<L> {
///     type Stream = L::Stream;
///
///     async fn accept(&mut self) -> io::Result<(L::Stream, SocketAddr)> {
///         loop {
///             let (stream, from) = self.0.accept().await?;
///             if from.ip() == self.1 {
///                 return Ok((stream, from));
///             }
///         }
///     }
/// }
/// ```
pub trait Listener: Send + 'static {
    /// The type of accepted connections.
    type Stream;

    /// Waits for the next connection, and returns it with the address of its peer. Dropping the future must not lose a
    /// connection.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Stream, SocketAddr)>> + Send;

    /// The address that the peer of an accepted connection dialled, if known. On a host with several networks, this
    /// tells the member at which address its peers reach it.
    fn dialled_address(_stream: &Self::Stream) -> Option<SocketAddr> {
        None
    }
}
