//! A wrapper around a runtime that records what the driver does, and that can cause errors and delays.

use core::future::pending;
use core::net::{IpAddr, SocketAddr};
use core::pin::Pin;
use core::sync::atomic::{AtomicUsize, Ordering};
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures_io::{AsyncRead, AsyncWrite};

use crate::handle::cluster::Cluster;
use crate::runtime::sockets;
use crate::runtime::{Listener, Runtime, Udp};
use crate::sync::lock::lock;

/// A host name whose lookup never ends.
pub(super) const HANGS: &str = "hangs.invalid";

/// A runtime that records what one member does, and causes errors and delays in this member when a test asks for them.
pub(super) struct Watched<R> {
    inner: R,
    watch: Arc<Watch>,
}

/// What one member has done, and the errors and delays to cause in it.
#[derive(Default)]
pub(super) struct Watch {
    /// Number of tasks that have been spawned and not yet dropped.
    tasks: AtomicUsize,
    trouble: Mutex<Trouble>,
    sent: Mutex<Vec<(SocketAddr, Vec<u8>)>>,
    streams: Mutex<Vec<Arc<Mutex<Written>>>>,
    /// A second handle to the listening socket, for tests that manipulate the socket.
    listener: Mutex<Option<std::net::TcpListener>>,
}

/// The errors and delays to cause in a member. A socket operation fails for as long as an error is set for it here.
#[derive(Default)]
pub(super) struct Trouble {
    pub(super) receiving: Option<ErrorKind>,
    pub(super) sending: Option<ErrorKind>,
    pub(super) accepting: Option<ErrorKind>,
    /// Delay before each datagram is sent.
    pub(super) slow: Duration,
    /// Blocks the driver's thread once for the given time. The function is called each time before the driver waits for
    /// datagrams. As soon as it returns true, the thread is blocked.
    pub(super) stall: Option<(Question, Duration)>,
}

pub(super) type Question = Box<dyn Fn() -> bool + Send>;

/// The data that a member has written to one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Written {
    /// The address of the peer if this member has opened the stream; `None` if the peer has opened it.
    pub(super) peer: Option<SocketAddr>,
    pub(super) bytes: Vec<u8>,
    /// Whether this member has closed its write half.
    pub(super) closed: bool,
}

/// Returns the [`Watch`] of the given member.
pub(super) fn watch<R: Runtime>(cluster: &Cluster<Watched<R>>) -> Arc<Watch> {
    cluster.runtime().watch.clone()
}

impl Watch {
    pub(super) fn tasks(&self) -> usize {
        self.tasks.load(Ordering::Acquire)
    }

    pub(super) fn trouble(&self, change: impl FnOnce(&mut Trouble)) {
        change(&mut lock(&self.trouble));
    }

    /// Whether the stall that the test has requested has begun.
    pub(super) fn has_stalled(&self) -> bool {
        lock(&self.trouble).stall.is_none()
    }

    /// All datagrams that the member has sent, in order.
    pub(super) fn sent(&self) -> Vec<(SocketAddr, Vec<u8>)> {
        lock(&self.sent).clone()
    }

    pub(super) fn sent_len(&self) -> usize {
        lock(&self.sent).len()
    }

    /// What the member has written to each stream so far. The streams are in no particular order.
    pub(super) fn streams(&self) -> Vec<Written> {
        lock(&self.streams).iter().map(|stream| lock(stream).clone()).collect()
    }

    /// Takes a handle to the listening socket, which is possible only once. The port stays in use until the handle is
    /// dropped.
    pub(super) fn listener(&self) -> Option<std::net::TcpListener> {
        lock(&self.listener).take()
    }

    fn stall(&self) {
        let stall = {
            let mut trouble = lock(&self.trouble);
            match &trouble.stall {
                Some((wanted, _)) if wanted() => trouble.stall.take(),
                Some(_) | None => None,
            }
        };
        if let Some((_, time)) = stall {
            std::thread::sleep(time);
        }
    }

    fn stream<S>(&self, inner: S, peer: Option<SocketAddr>) -> WatchedStream<S> {
        let written = Arc::new(Mutex::new(Written { peer, ..Written::default() }));
        lock(&self.streams).push(written.clone());
        WatchedStream { inner, written }
    }
}

/// Belongs to a running task. Decreases the number of tasks when it is dropped.
struct Alive(Arc<Watch>);

impl Drop for Alive {
    fn drop(&mut self) {
        self.0.tasks.fetch_sub(1, Ordering::AcqRel);
    }
}

impl<R: Runtime> Runtime for Watched<R> {
    type Udp = WatchedUdp<R::Udp>;
    type Listener = WatchedListener<R::Listener>;
    type Stream = WatchedStream<R::Stream>;

    fn current() -> io::Result<Self> {
        Ok(Self { inner: R::current()?, watch: Arc::default() })
    }

    fn udp(&self, socket: std::net::UdpSocket) -> io::Result<Self::Udp> {
        Ok(WatchedUdp { inner: self.inner.udp(socket)?, watch: self.watch.clone() })
    }

    fn listener(&self, listener: std::net::TcpListener) -> io::Result<Self::Listener> {
        *lock(&self.watch.listener) = Some(listener.try_clone()?);
        Ok(WatchedListener { inner: self.inner.listener(listener)?, watch: self.watch.clone() })
    }

    async fn connect(&self, peer: SocketAddr) -> io::Result<Self::Stream> {
        Ok(self.watch.stream(self.inner.connect(peer).await?, Some(peer)))
    }

    async fn sleep_until(&self, deadline: Instant) {
        self.inner.sleep_until(deadline).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.watch.tasks.fetch_add(1, Ordering::AcqRel);
        let alive = Alive(self.watch.clone());
        self.inner.spawn(async move {
            let _alive = alive;
            task.await;
        });
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        if host == HANGS { pending().await } else { self.inner.resolve(host, port).await }
    }

    fn now(&self) -> Instant {
        self.inner.now()
    }

    async fn bind_udp(&self, address: SocketAddr) -> io::Result<(Self::Udp, SocketAddr)> {
        let (inner, bound) = self.inner.bind_udp(address).await?;
        Ok((WatchedUdp { inner, watch: self.watch.clone() }, bound))
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        if self.inner.has_threads() {
            // Create the socket here and not in `inner`, so that `Watch` can keep a second handle to it.
            let listener = sockets::listen(address)?;
            let bound = listener.local_addr()?;
            return Ok((self.listener(listener)?, bound));
        }
        let (inner, bound) = self.inner.listen(address).await?;
        Ok((WatchedListener { inner, watch: self.watch.clone() }, bound))
    }

    fn has_threads(&self) -> bool {
        self.inner.has_threads()
    }

    fn host_addresses(&self) -> Vec<IpAddr> {
        self.inner.host_addresses()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        self.inner.fill_random(bytes)
    }
}

pub(super) struct WatchedUdp<U> {
    inner: U,
    watch: Arc<Watch>,
}

impl<U: Udp> Udp for WatchedUdp<U> {
    const IS_SIMULATED: bool = U::IS_SIMULATED;

    async fn readable(&self) -> io::Result<()> {
        self.watch.stall();
        self.inner.readable().await
    }

    async fn writable(&self) -> io::Result<()> {
        self.inner.writable().await
    }

    fn try_recv_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let failing = lock(&self.watch.trouble).receiving;
        match failing {
            Some(kind) => Err(kind.into()),
            None => self.inner.try_recv_from(buf),
        }
    }

    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        let (failing, slow) = {
            let trouble = lock(&self.watch.trouble);
            (trouble.sending, trouble.slow)
        };
        if let Some(kind) = failing {
            return Err(kind.into());
        }
        std::thread::sleep(slow);
        let sent = self.inner.try_send_to(datagram, to)?;
        lock(&self.watch.sent).push((to, datagram[..sent].to_vec()));
        Ok(sent)
    }
}

pub(super) struct WatchedListener<L> {
    inner: L,
    watch: Arc<Watch>,
}

impl<L: Listener> Listener for WatchedListener<L> {
    type Stream = WatchedStream<L::Stream>;

    async fn accept(&mut self) -> io::Result<(Self::Stream, SocketAddr)> {
        let (stream, from) = self.inner.accept().await?;
        let failing = lock(&self.watch.trouble).accepting;
        match failing {
            Some(kind) => Err(kind.into()),
            None => Ok((self.watch.stream(stream, None), from)),
        }
    }
}

pub(super) struct WatchedStream<S> {
    inner: S,
    written: Arc<Mutex<Written>>,
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write(cx, buf))?;
        lock(&self.written).bytes.extend_from_slice(&buf[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = ready!(Pin::new(&mut self.inner).poll_close(cx));
        lock(&self.written).closed = closed.is_ok();
        Poll::Ready(closed)
    }
}
