//! The handle of an election. The node runs the protocol.

use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use event_listener::listener;
use futures_lite::future::{or, pending};
use swim_core::internal::Role;
use swim_core::{ElectionProblem, Instant, Leadership, Name};

use crate::handle::cluster::Cluster;
use crate::handle::errors::ElectError;
use crate::runtime::Runtime;
use crate::state::clock::since_epoch;
use crate::state::shared::Shared;

/// # Elections
impl<R: Runtime> Cluster<R> {
    /// Elects one member as the leader, for example to run a job that must not run twice.
    ///
    /// All members that call this method with the same `name` take part, with one vote each. `size` is the number of
    /// participants when none is missing. The member that wins a majority of the votes leads. Calling this method again
    /// changes the size for all handles.
    ///
    /// There are never two leaders at the same time, even with lost or delayed messages or a partition, provided that:
    ///
    /// - No more than `size` members take part. If more do, a leader needs a majority of all that were alive at once.
    ///   That protects only participants that have met, and have not restarted since. If half of them then fail at
    ///   once, nobody leads until you call [`force_leave`](Self::force_leave).
    /// - Members that differ in `size` or stall tolerance (`config.swim.stall_tolerance`) have heard from each other,
    ///   which usually takes one round trip after the call. They then use the largest size and the shortest tolerance.
    ///   So change either setting on one member at a time, while no member is cut off.
    /// - Clock rates differ by less than 10 %, and a machine that resumes from suspend has the correct time of day.
    ///   Until its clock is corrected, its member may briefly believe that it still leads.
    ///
    /// [`Leader::problem`] reports a size of 0, too many or too few participants, mismatched settings, and bad disks.
    ///
    /// When a leader fails, the next leader takes over after slightly more than the stall tolerance: about three
    /// seconds on a LAN. The first election takes about as long, or longer in a cluster of more than 20 000 members.
    /// When a leader leaves the cluster or drops its [`Leader`], the next leader takes over within a second, even with
    /// 5 % packet loss. With snapshots, the takeover also waits for one disk sync. A member that has just started
    /// votes only after one stall tolerance, which can delay a takeover during a rolling deploy.
    ///
    /// An election is not a lock. A leader's machine may stall in the middle of a write, and complete the write after
    /// another member has taken over. If that would do harm, send the fencing [`token`](Leader::token) with each write,
    /// and have the storage reject any token lower than the highest it has seen.
    ///
    /// Elections require the native protocol. With Serf's protocol, no member leads, and an error is logged.
    ///
    /// # Errors
    ///
    /// Returns an error if this member has no [`snapshot`](crate::Options::snapshot), which keeps the fencing tokens
    /// rising across restarts.
    ///
    /// # Examples
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let path = std::env::temp_dir().join(format!("elect-{}.snapshot", std::process::id()));
    /// # let options = Options { snapshot: Some(path.clone()), ..Options::local("a", "127.0.0.1:0".parse()?) };
    /// # let cluster = Cluster::start(options).await?;
    /// # async fn job() {}
    /// let leader = cluster.elect("backup", 1)?;
    /// while leader.elected().await {
    ///     tokio::select! {
    ///         () = job() => {}
    ///         () = leader.deposed() => println!("another member takes over"),
    ///     }
    /// #   break;
    /// }
    /// # cluster.shutdown().await;
    /// # std::fs::remove_file(path)?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn elect(&self, name: &str, size: usize) -> Result<Leader<R>, ElectError> {
        self.shared().snapshot.is_some().ok_or(ElectError::NoSnapshot)?;
        Ok(self.elect_without_snapshot(name, size))
    }

    /// Like [`elect`](Self::elect), but needs no snapshot. Without one, the fencing token can decrease if a
    /// participant restarts and the clocks differ. Use this method if you do not use the token.
    pub fn elect_without_snapshot(&self, name: &str, size: usize) -> Leader<R> {
        self.elect_as(name, size, None)
    }

    /// For the agent: like [`elect_without_snapshot`](Self::elect_without_snapshot). With a `role`, see
    /// [`Leader::work_lease`].
    #[doc(hidden)]
    pub fn elect_as(&self, name: &str, size: usize, role: Option<Role>) -> Leader<R> {
        let shared = self.shared();
        let leader = Leader::new(shared, name.into());
        shared.call(|node, now| {
            if let Some(snapshot) = &shared.snapshot {
                snapshot.prepare_for_tokens();
                node.sync_tokens(now);
            }
            match role {
                Some(role) => node.elect_for_work(now, name, size, role),
                None => node.elect(now, name, size),
            }
        });
        leader
    }
}

/// A member's handle to a leader election. See [`Cluster::elect`].
///
/// The member takes part until this handle and its clones are dropped. The handle does not keep the member running.
#[must_use = "the member withdraws from the election when its last `Leader` is dropped"]
pub struct Leader<R: Runtime> {
    shared: Arc<Shared<R>>,
    election: Arc<str>,
    changed: Arc<event_listener::Event>,
}

impl<R: Runtime> Leader<R> {
    /// Whether this member is currently the leader. It may have lost and regained the leadership since your last call,
    /// so a loop that uses a fencing token must compare the [`token`](Self::token) instead.
    pub fn is_local(&self) -> bool {
        self.token().is_some()
    }

    /// Returns this member's fencing token, or `None` if it is not the leader. The token stays the same for as long as
    /// this member leads without interruption. Read it when the work begins, send it with each write, and begin again
    /// when it changes.
    ///
    /// Each time a member becomes the leader, even if it has led before, its token is higher than every earlier token.
    /// See [Fencing tokens](crate#fencing-tokens) for the conditions.
    ///
    /// Tokens fit into an `i64`, and are not consecutive.
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// # let leader = cluster.elect_without_snapshot("backup", 1);
    /// while leader.elected().await {
    ///     let Some(token) = leader.token() else { continue };
    ///     while leader.token() == Some(token) {
    ///         write(format!("UPDATE backups SET fence = {token}, state = 'running' WHERE fence <= {token}")).await;
    /// #       cluster.shutdown().await;
    ///     }
    /// }
    /// # async fn write(_: String) {}
    /// # Ok(())
    /// # }
    /// ```
    pub fn token(&self) -> Option<u64> {
        self.read(Leadership::lease)?.map(|(token, _)| token)
    }

    /// Returns the current problem with this election's setup, if this member knows of one. The problem is also logged
    /// as a warning: once if participants are missing, and otherwise once a minute. The member keeps trying regardless.
    ///
    /// A participant with different settings counts until it leaves, is forced to leave, or has been alive without
    /// taking part for ten times the stall tolerance. If it has failed permanently, call [`Cluster::force_leave`].
    pub fn problem(&self) -> Option<ElectionProblem> {
        self.read(|leadership, _| leadership.problem().cloned())?
    }

    /// Returns the name of the member that this member votes for, or `None` if it currently votes for nobody. That
    /// member usually leads or soon will. A member that is cut off votes for itself but cannot win, so the result is
    /// `None` once [`problem`](Self::problem) reports too few participants.
    pub fn name(&self) -> Option<Name> {
        self.read(|leadership, now| {
            let can_win = !matches!(leadership.problem(), Some(ElectionProblem::TooFew { .. }));
            leadership.vote(now).filter(|_| can_win).cloned()
        })?
    }

    /// Waits until this member is the leader. Returns false if this member leaves the cluster or stops first. This
    /// method is cancel-safe.
    pub async fn elected(&self) -> bool {
        self.until(|token| token.is_some()).await
    }

    /// Waits until this member loses the leadership, even if it soon regains it. Returns immediately if this member is
    /// not the leader. This method is cancel-safe.
    pub async fn deposed(&self) {
        let first = self.token();
        self.until(|token| token.is_none() || token != first).await;
    }

    /// For the agent: this member's token and the rest of its lease, once the work of all earlier leaders is over.
    #[doc(hidden)]
    pub fn work_lease(&self) -> Option<(u64, Duration)> {
        self.read(|leadership, now| leadership.work_lease(now).map(|(token, until)| (token, until - now)))?
    }

    /// For the agent: resolves at the first change of the election after this call.
    #[doc(hidden)]
    pub fn next_change(&self) -> impl Future<Output = ()> + use<R> {
        self.changed.listen()
    }

    /// For the agent: the work with this token has ended, so the next leader need not wait for it.
    #[doc(hidden)]
    pub fn end_work(&self, token: u64) {
        self.shared.call(|node, now| node.end_work(now, &self.election, token));
    }

    fn new(shared: &Arc<Shared<R>>, election: Arc<str>) -> Self {
        Self { changed: shared.leaderships.hold(&election), shared: shared.clone(), election }
    }

    /// `None` if this member has left or stopped.
    fn read<T>(&self, read: impl FnOnce(&Leadership, Instant) -> T) -> Option<T> {
        // Read the clock under the lock: this member may cease to lead while it waits for that.
        let found = self.shared.leaderships.read(&self.election, |leadership| {
            read(leadership, leadership.with_sleep(self.shared.now(), since_epoch(&self.shared.runtime)))
        })?;
        if self.shared.closed.is_raised() { None } else { Some(found) }
    }

    /// Waits until `is_reached` accepts this member's token. Returns false if the member leaves or stops first.
    async fn until(&self, is_reached: impl Fn(Option<u64>) -> bool) -> bool {
        let Self { shared, .. } = self;
        loop {
            listener!(self.changed => changed);
            let Some((token, until)) = self.read(Leadership::lease).map(Option::unzip) else { return false };
            if is_reached(token) {
                return true;
            }
            let expired = async {
                match until.and_then(|until| shared.clock.when(until)) {
                    Some(at) => shared.runtime.sleep_until(at).await,
                    None => pending().await,
                }
            };
            or(shared.closed.wait(), or(changed, expired)).await;
        }
    }
}

impl<R: Runtime> Clone for Leader<R> {
    fn clone(&self) -> Self {
        Self::new(&self.shared, self.election.clone())
    }
}

impl<R: Runtime> fmt::Debug for Leader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").field("is_local", &self.is_local()).field("name", &self.name()).finish()
    }
}

impl<R: Runtime> Drop for Leader<R> {
    fn drop(&mut self) {
        self.shared.leaderships.release(&self.election);
        self.shared.called.notify(1);
    }
}
