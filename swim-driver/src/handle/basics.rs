//! What a program calls first: it starts a member, and watches the others.

use crate::handle::cluster::Cluster;
use crate::handle::start::start;
use crate::handle::watch::Watch;
use crate::options::{Options, StartError};
use crate::runtime::Runtime;

/// # Starting and watching
impl<R: Runtime> Cluster<R> {
    /// Binds the sockets and starts a member that knows no other members. To join a cluster, call [`join`](Self::join)
    /// or set [`Options::seeds`].
    ///
    /// Call this method on the runtime that should run the member's tasks. It is cancel-safe, and waits only to resolve
    /// [`Options::advertise_host`].
    ///
    /// A member needs about six file descriptors, so a test that starts many members may need to raise `ulimit -n`.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. After an error, nothing is running, but an empty recording or snapshot file may remain.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_tokio::{Cluster, Options, StartError};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let mut options = Options::lan("web-1", "127.0.0.1:0".parse()?);
    /// options.config.tags.insert("role", "web");
    /// let cluster = Cluster::start(options).await?;
    ///
    /// // The port is taken now.
    /// let error = Cluster::start(Options::lan("web-2", cluster.bound_address())).await.unwrap_err();
    /// match error {
    ///     StartError::Bind { address, source, .. } => println!("{address}: {source}"),
    ///     error => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn start(options: Options) -> Result<Self, StartError> {
        Self::start_on(R::current().map_err(StartError::Runtime)?, options).await
    }

    /// Like [`start`](Self::start), but runs the member on `runtime` instead of calling [`Runtime::current`]. This lets
    /// a custom runtime carry state for one member, such as a listener that it shares with your service. With
    /// `swim-tokio`, pass `handle.into()` for a tokio `Handle`, or `Tokio::own_thread()?`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`start`](Self::start).
    pub async fn start_on(runtime: R, options: Options) -> Result<Self, StartError> {
        // On the heap, because the future is large, and unoptimised builds copy it in each caller.
        Box::pin(start(runtime, options, None, None)).await
    }

    /// Watches the list of live members. Use this instead of [`events`](Self::events) if you need the current members
    /// or values, or want to keep your own state in sync with them.
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// # let rebuild = |members: &[swim_tokio::Member]| assert_eq!(members.len(), 1);
    /// let mut alive = cluster.watch();
    /// # cluster.shutdown().await;
    /// while alive.changed().await {
    ///     rebuild(alive.members());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn watch(&self) -> Watch<R> {
        Watch::new(self.shared().clone())
    }

    /// Waits until `count` members are alive, including this one. Returns false if this member stops first.
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let a = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// # let b = Cluster::start(Options::local("b", "127.0.0.1:0".parse()?)).await?;
    /// b.join(&[a.bound_address().to_string()]).await?;
    /// tokio::time::timeout(std::time::Duration::from_secs(5), a.wait_for(2)).await?;
    /// assert_eq!(a.members().len(), 2);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn wait_for(&self, count: usize) -> bool {
        let mut watch = self.watch();
        while watch.changed().await {
            if watch.members().len() >= count {
                self.note_join_seen();
                return true;
            }
        }
        false
    }
}
