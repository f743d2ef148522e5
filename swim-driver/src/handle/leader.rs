//! The handle of an election. The node runs the protocol.

use core::fmt;
use std::sync::Arc;

use event_listener::listener;
use futures_lite::future::{or, pending};
use swim_core::{ElectionProblem, Instant, Leadership, Name};

use crate::handle::cluster::Cluster;
use crate::runtime::Runtime;
use crate::state::clock::since_epoch;
use crate::state::shared::Shared;

/// # Elections
impl<R: Runtime> Cluster<R> {
    /// Elects one member to lead, for example to run a job that must not run twice. All members that call this method
    /// with the same `name` take part, each with one vote. `size` is the number of members that take part when none is
    /// missing. The member that has the votes of a majority leads. A second call changes the size, for all handles.
    ///
    /// There are never two leaders at the same time, even if messages are lost or delayed or members are cut off, as
    /// long as
    ///
    /// - no more than `size` members take part. So stop a member before you start the one that replaces it. A member
    ///   that is only cut off from the others still counts;
    /// - members whose `size` or stall tolerance (see `config.swim.stall_tolerance`) differ have heard from each other,
    ///   which usually takes a round trip after the call. They then go by the largest size and the shortest tolerance.
    ///   So change either on one member at a time, while none is cut off. Members of 0.1.1 do not tell their settings,
    ///   and must have the same as all others;
    /// - clocks run at speeds that differ by less than a tenth, and a machine that wakes from a suspend has the right
    ///   time of day. Until it has, its member may believe for a moment that it still leads.
    ///
    /// [`Leader::problem`] reports a size of 0, too many participants, and settings that differ.
    ///
    /// When a leader fails, the next one takes over after little more than the stall tolerance: on a LAN, after about
    /// four seconds. The first election takes about as long, or longer if the cluster has more than 20 000 members.
    /// When a leader leaves the cluster or drops its [`Leader`], the next one takes over within a second, even if the
    /// network loses 5 % of the packets. With snapshots, it also waits for one sync of their disks.
    ///
    /// This is not a lock. A leader's machine may stall in the middle of a write, and complete the write when another
    /// member already leads. If that would do harm, send the [`token`](Leader::token) with each write, and let the
    /// storage refuse a token that is lower than one that it has seen.
    ///
    /// Elections need the native wire format. With Serf's wire format, nobody leads, and an error is logged.
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// # async fn job() {}
    /// let leader = cluster.elect("backup", 1);
    /// while leader.elected().await {
    ///     tokio::select! {
    ///         () = job() => {}
    ///         () = leader.deposed() => println!("another member takes over"),
    ///     }
    /// #   break;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn elect(&self, name: &str, size: usize) -> Leader<R> {
        let shared = self.shared();
        let leader = Leader::new(shared, name.into());
        shared.call(|node, now| {
            if let Some(snapshot) = &shared.snapshot {
                snapshot.prepare_for_tokens();
                node.sync_tokens(now);
            }
            node.elect(now, name, size);
        });
        leader
    }
}

/// A handle with which a member takes part in the election of a leader. See [`Cluster::elect`].
///
/// The member takes part until this handle and its clones are dropped. The handle does not keep the member running.
pub struct Leader<R: Runtime> {
    shared: Arc<Shared<R>>,
    election: Arc<str>,
    changed: Arc<event_listener::Event>,
}

impl<R: Runtime> Leader<R> {
    /// Whether this member leads at the moment.
    pub fn is_local(&self) -> bool {
        self.token().is_some()
    }

    /// The fencing token of this member, or `None` if it does not lead. It stays the same for as long as this member
    /// leads without a break. Read it once when the work begins, and send it with each write.
    ///
    /// Whenever a member begins to lead, even if it has led before, its token is higher than that of every earlier
    /// leader, provided that the conditions of [`Cluster::elect`] are met, and one of these two:
    ///
    /// - The new leader or one of the majority that elects it knows the previous token. A majority knows a token before
    ///   it is used, and all messages pass it on. **Give each participant a [`snapshot`](crate::Options::snapshot)**,
    ///   so that it still knows the token after a restart. That needs a disk which syncs within a third of the stall
    ///   tolerance. A participant that is new, or has restarted without a snapshot, must first hear the token.
    /// - The previous token is lower than the new leader's time of day, in microseconds since 1970. A token is at least
    ///   that time. So this holds if the new leader's clock is ahead of what every earlier leader's showed.
    ///
    /// Tokens are not consecutive, and fit into an `i64`. A leader that runs 0.1.1 has none.
    ///
    /// ```
    /// # use swim_tokio::{Cluster, Options};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::start(Options::local("a", "127.0.0.1:0".parse()?)).await?;
    /// let leader = cluster.elect("backup", 1);
    /// leader.elected().await;
    /// if let Some(token) = leader.token() {
    ///     println!("UPDATE backups SET fence = {token}, state = 'running' WHERE fence <= {token}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn token(&self) -> Option<u64> {
        self.read(Leadership::lease)?.map(|(token, _)| token)
    }

    /// What is wrong with the setup of this election at the moment, as far as this member knows. It is also logged as a
    /// warning, once a minute. The election goes on.
    ///
    /// A participant with other settings counts until it has left or been forced to, or has been alive without taking
    /// part for ten times the stall tolerance. If it has failed for good, use [`Cluster::force_leave`].
    pub fn problem(&self) -> Option<ElectionProblem> {
        self.read(|leadership, _| leadership.problem().cloned())?
    }

    /// The name of the member that has this member's vote. Usually that member leads or soon will, but a member that is
    /// cut off votes for itself in vain. `None` while this member has given its vote to nobody.
    pub fn name(&self) -> Option<Name> {
        self.read(|leadership, now| leadership.vote(now).cloned())?
    }

    /// Waits until this member leads. Returns false if this member leaves the cluster or stops before that.
    /// Cancel-safe.
    pub async fn elected(&self) -> bool {
        self.until(|token| token.is_some()).await
    }

    /// Waits until this member ceases to lead, even if it soon leads again. Returns immediately if it does not lead.
    /// Cancel-safe.
    pub async fn deposed(&self) {
        let first = self.token();
        self.until(|token| token.is_none() || token != first).await;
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
