//! Runs members in a [`turmoil`] simulation, for programs that are tested with turmoil. Requires the `turmoil` feature.
//!
//! Set [`Options::advertise`](crate::Options::advertise), because turmoil does not tell a host its address. If your
//! program does not depend on tokio, consider `swim-sim` instead, which is faster and simulates more kinds of faults.
//!
//! Runs are reproducible if turmoil's builder is given the same `rng_seed` and `epoch`.
//!
//! ```
//! use std::time::Duration;
//! use swim_tokio::Options;
//! use swim_tokio::turmoil::Cluster;
//!
//! async fn serve(name: &str) -> turmoil::Result {
//!     let mut options = Options::lan(name, "0.0.0.0:7946".parse()?);
//!     options.advertise = Some((turmoil::lookup(name), 0).into());
//!     options.seeds = vec!["a".into()];
//!     let cluster = Cluster::start(options).await?;
//!     tokio::time::timeout(Duration::from_secs(10), cluster.wait_for(2)).await?;
//!     Ok(())
//! }
//!
//! let mut sim = turmoil::Builder::new().simulation_duration(Duration::from_mins(1)).build();
//! sim.client("a", serve("a"));
//! sim.client("b", serve("b"));
//! sim.run()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod tasks;

use core::cell::RefCell;
use core::fmt;
use core::hash::{Hash as _, Hasher as _};
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::hash::DefaultHasher;
use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Instant, SystemTime};

use swim_driver::{Listener, Runtime, Udp};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt as _};
use turmoil::net::{TcpListener, TcpStream, UdpSocket};

use self::tasks::Tasks;
use crate::Tokio;

/// A member in a simulation; see [`swim_driver::Cluster`].
pub type Cluster = swim_driver::Cluster<Turmoil>;

/// The runtime of a simulated host.
#[derive(Clone, Debug)]
pub struct Turmoil(Tokio, Arc<Random>, Tasks);

/// The random numbers of a runtime and its clones.
#[derive(Debug, Default)]
struct Random {
    seed: OnceLock<Seed>,
    drawn: AtomicU64,
}

/// The simulated time at which a runtime first needed random numbers, and its rank among those that did at that time.
type Seed = (Option<Duration>, u64);

impl Turmoil {
    /// A seed that no other runtime of this simulation has, and that is the same in each run.
    ///
    /// turmoil tells neither which host nor which simulation is running. So hosts that start at the same time learn of
    /// each other through a list in the thread. Each entry belongs to a task of its host, and so ends with the
    /// simulation at the latest.
    fn fresh_seed(&self) -> Seed {
        thread_local! {
            static TAKEN: RefCell<Vec<Weak<Seed>>> = const { RefCell::new(Vec::new()) };
        }
        let now = turmoil::sim_elapsed();
        TAKEN.with_borrow_mut(|taken| {
            taken.retain(|seed| seed.strong_count() > 0);
            let ranks = taken.iter().filter_map(Weak::upgrade).filter(|seed| seed.0 == now).map(|seed| seed.1 + 1);
            let seed = Arc::new((now, ranks.max().unwrap_or(0)));
            taken.push(Arc::downgrade(&seed));
            let held = seed.clone();
            self.0.spawn(async move {
                // Hosts take turns of one tick, so after a second, all of them are past this time.
                tokio::time::sleep(Duration::from_secs(1)).await;
                drop(held);
            });
            *seed
        })
    }
}

impl Runtime for Turmoil {
    type Udp = Datagrams;
    type Listener = Connections;
    type Stream = Compat<TcpStream>;

    fn current() -> io::Result<Self> {
        if !turmoil::in_simulation() {
            return Err(io::Error::other("not called in a simulation"));
        }
        Ok(Self(Tokio::current()?, Arc::default(), Tasks::default()))
    }

    fn udp(&self, _: std::net::UdpSocket) -> io::Result<Datagrams> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn listener(&self, _: std::net::TcpListener) -> io::Result<Connections> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn connect(&self, peer: SocketAddr) -> io::Result<Self::Stream> {
        Ok(TcpStream::connect(peer).await?.compat())
    }

    async fn sleep_until(&self, deadline: Instant) {
        self.0.sleep_until(deadline).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(self.2.add(task));
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        // turmoil would take `localhost` for the name of another host.
        let ip = if host == "localhost" { Ipv4Addr::LOCALHOST.into() } else { turmoil::lookup(host) };
        Ok(vec![SocketAddr::new(ip, port)])
    }

    fn now(&self) -> Instant {
        // Each simulated host has its own clock. Enter the runtime of this host, because the caller may be outside it.
        let _context = self.0.handle.enter();
        tokio::time::Instant::now().into_std()
    }

    fn time_of_day(&self) -> SystemTime {
        turmoil::since_epoch().map_or_else(SystemTime::now, |time| SystemTime::UNIX_EPOCH + time)
    }

    async fn bind_udp(&self, address: SocketAddr) -> io::Result<(Datagrams, SocketAddr)> {
        let socket = UdpSocket::bind(address).await?;
        let bound = socket.local_addr()?;
        Ok((Datagrams(socket), bound))
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<(Connections, SocketAddr)> {
        let listener = TcpListener::bind(address).await?;
        let bound = listener.local_addr()?;
        Ok((Connections(listener), bound))
    }

    fn host_addresses(&self) -> Vec<IpAddr> {
        Vec::new()
    }

    /// Supplies the same numbers in each run of a test, regardless of the simulation's seed, because turmoil does not
    /// give access to its own random numbers.
    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        let seed = self.1.seed.get_or_init(|| self.fresh_seed());
        for chunk in bytes.chunks_mut(8) {
            let mut hasher = DefaultHasher::new();
            (seed, self.1.drawn.fetch_add(1, Ordering::Relaxed)).hash(&mut hasher);
            chunk.copy_from_slice(&hasher.finish().to_le_bytes()[..chunk.len()]);
        }
        Ok(())
    }

    fn can_use_streams(&self) -> bool {
        turmoil::in_simulation()
    }

    fn has_threads(&self) -> bool {
        false
    }
}

/// A simulated datagram socket.
#[derive(Debug)]
pub struct Datagrams(UdpSocket);

impl Udp for Datagrams {
    const IS_SIMULATED: bool = true;

    async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    async fn writable(&self) -> io::Result<()> {
        self.0.writable().await
    }

    fn try_recv_from(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv_from(buf)
    }

    fn try_send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.0.try_send_to(datagram, to)
    }
}

/// A simulated listening socket.
pub struct Connections(TcpListener);

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connections").field(&self.0.local_addr()).finish()
    }
}

impl Listener for Connections {
    type Stream = Compat<TcpStream>;

    async fn accept(&mut self) -> io::Result<(Self::Stream, SocketAddr)> {
        let (stream, from) = self.0.accept().await?;
        Ok((stream.compat(), from))
    }
}
