//! The commands and views of elections.

use crate::election::Leadership;
use crate::election::work::Role;
use crate::node::Node;
use crate::node::input::Input;
use crate::time::Instant;

/// # Elections
impl Node {
    /// Takes part in a leader election with all members that use the same `name`. Requires the native protocol.
    ///
    /// `size` is the number of participants when none is missing. The member that holds the votes of a majority is the
    /// leader. The first election takes slightly longer than the stall tolerance. To change the size, call this method
    /// again.
    ///
    /// There are never two leaders at the same time, provided that:
    ///
    /// - no more than `size` members take part, or else all have met and none restarts during a partition;
    /// - participants with different sizes or stall tolerances have heard from each other;
    /// - the participants' clocks run at about the same speed.
    ///
    /// Call [`note_time_of_day`](Self::note_time_of_day) or [`sync_tokens`](Self::sync_tokens) first. Otherwise,
    /// a fencing token can fall when participants restart.
    ///
    /// The node takes part until it [resigns](Self::resign), starts to leave, or [drains](Self::drain).
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    /// a.elect(now, "backup", 2);
    /// b.elect(now, "backup", 2);
    /// # run(&mut now, [&mut a, &mut b], 10);
    /// // Some seconds later:
    /// let leases = [&a, &b].map(|node| node.leadership("backup")?.lease(now));
    /// assert_eq!(leases.iter().flatten().count(), 1);
    /// ```
    pub fn elect(&mut self, now: Instant, name: &str, size: usize) {
        let input = || Input::Elect { name, size: size as u64 };
        self.enter(now, input, |core| {
            let (mut cx, layers, elections) = core.election_parts(now);
            elections.enter(&mut cx, layers, name.as_bytes(), size, None);
        });
    }

    /// For the agent: like [`elect`](Self::elect), for work that needs time to stop. It may run during the
    /// [`work_lease`](Leadership::work_lease), and for the grace of the `role` afterwards.
    #[doc(hidden)]
    pub fn elect_for_work(&mut self, now: Instant, name: &str, size: usize, role: Role) {
        let input = || Input::ElectForWork { name, size: size as u64, role };
        self.enter(now, input, |core| {
            let (mut cx, layers, elections) = core.election_parts(now);
            elections.enter(&mut cx, layers, name.as_bytes(), size, Some(role));
        });
    }

    /// For the agent: the work with this token has ended and will not begin again, so the next leader need not wait.
    #[doc(hidden)]
    pub fn end_work(&mut self, now: Instant, name: &str, token: u64) {
        let input = || Input::EndWork { name, token };
        self.enter(now, input, |core| {
            let (mut cx, layers, elections) = core.election_parts(now);
            elections.end_work(&mut cx, layers, name.as_bytes(), token);
        });
    }

    /// Withdraws from an election. If this node is the leader, it releases its votes, so that the next leader does not
    /// have to wait for them to expire.
    pub fn resign(&mut self, now: Instant, name: &str) {
        let input = || Input::Resign { name };
        self.enter(now, input, |core| {
            let (mut cx, layers, elections) = core.election_parts(now);
            elections.resign(&mut cx, layers, Some(name.as_bytes()));
        });
    }

    /// Stores fencing tokens in the snapshot, so that they keep increasing even if members restart with wrong clocks.
    ///
    /// This applies only to elections that the node enters after the call, and only if `serf.snapshot` is set.
    ///
    /// [`poll_record`](Self::poll_record) then also returns a [`Record::Token`] for each new token. Append the record,
    /// sync the file without blocking the node, and call [`token_synced`](Self::token_synced). A candidate leads only
    /// when a majority has stored its token in this way. If the call does not come within a third of the stall
    /// tolerance, the node logs a warning.
    ///
    /// [`Record::Token`]: crate::serf::snapshot::Record::Token
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::serf::snapshot::{Record, Step};
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut config) = (swim_core::Instant::ZERO, config("a", 7946));
    /// # config.serf.snapshot = true;
    /// # let mut node = node(config, now);
    ///
    /// node.sync_tokens(now);
    /// node.elect(now, "backup", 1);
    /// # now += std::time::Duration::from_secs(4);
    /// # node.handle_timeout(now);
    /// while let Some(step) = node.poll_record() {
    ///     if let Step::Append(Record::Token { election, token }) = step {
    ///         assert_eq!(node.leadership("backup").unwrap().lease(now), None);
    ///         // When the record is on the disk:
    ///         node.token_synced(now, &election, token, true);
    ///     }
    /// }
    /// assert!(node.leadership("backup").unwrap().lease(now).is_some());
    /// ```
    pub fn sync_tokens(&mut self, now: Instant) {
        self.enter(now, || Input::SyncTokens, |core| core.elections.syncs_tokens = core.serf.config().snapshot);
    }

    /// Reports that the driver has finished syncing a token's record. See [`sync_tokens`](Self::sync_tokens).
    ///
    /// If writing or syncing the record failed, set `is_stored` to false. The node then logs a warning, and returns the
    /// record again later.
    pub fn token_synced(&mut self, now: Instant, election: &[u8], token: u64, is_stored: bool) {
        let input = || Input::TokenSynced { election, token, is_stored };
        self.enter(now, input, |core| {
            let (mut cx, layers, elections) = core.election_parts(now);
            elections.on_synced(&mut cx, layers, election, token, is_stored);
        });
    }

    /// For the driver's alert: whether a token has lately been stored late or not at all, or still waits.
    #[doc(hidden)]
    pub fn has_unstored_token(&self, now: Instant) -> bool {
        self.core.elections.has_unstored_token(now)
    }

    /// Whether a [`leadership`](Self::leadership) may have changed since the last call.
    ///
    /// If you keep a copy of a leadership, call this method and update the copy before you send any output. The output
    /// may release the node's votes.
    pub fn poll_elections(&mut self) -> bool {
        self.core.elections.poll()
    }

    /// For the driver: the elections for which that has last returned true. `None` stands for all.
    #[doc(hidden)]
    pub fn changed_elections(&self) -> Option<impl Iterator<Item = &str>> {
        Some(self.core.elections.polled.as_ref()?.iter().filter_map(|name| core::str::from_utf8(name).ok()))
    }

    /// Returns this node's state in an election, or `None` if the node does not take part.
    pub fn leadership(&self, name: &str) -> Option<&Leadership> {
        self.core.elections.leadership(name.as_bytes())
    }
}
