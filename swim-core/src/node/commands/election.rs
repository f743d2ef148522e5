//! The commands and views of elections.

use crate::election::Leadership;
use crate::node::Node;
use crate::node::input::Input;
use crate::time::Instant;

/// # Elections
impl Node {
    /// Takes part in the election of a leader, with all members that use the same `name`. `size` is their number when
    /// none is missing, and the member that has the votes of a majority leads. A second call changes the size.
    ///
    /// There are never two leaders at the same time, as long as no more than `size` members take part, those whose size
    /// or stall tolerance differ have heard from each other, and their clocks run at about the same speed. The first
    /// election takes a little more than the stall tolerance. It needs the native wire format.
    ///
    /// Call [`note_time_of_day`](Self::note_time_of_day) or [`sync_tokens`](Self::sync_tokens) first, or fencing
    /// tokens begin anew when all members restart. The node takes part until it [resigns](Self::resign), begins to
    /// leave, or [drains](Self::drain).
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
            elections.enter(&mut cx, layers, name.as_bytes(), size);
        });
    }

    /// Ceases to take part in an election. If this node leads, it gives its votes back, so that the next leader need
    /// not wait until they expire.
    pub fn resign(&mut self, now: Instant, name: &str) {
        let input = || Input::Resign { name };
        self.enter(now, input, |core| {
            let (mut cx, layers, elections) = core.election_parts(now);
            elections.resign(&mut cx, layers, Some(name.as_bytes()));
        });
    }

    /// Keeps the fencing tokens in the snapshot, so that they rise even if members restart with wrong clocks. This
    /// applies to the elections that the node enters from now on, and only if `serf.snapshot` is set.
    ///
    /// [`poll_record`](Self::poll_record) then also returns a [`Record::Token`] for each new token. Append it, sync the
    /// file without blocking the node, and call [`token_synced`](Self::token_synced). The node votes for a token, or
    /// leads with it, only after that. If the call does not come within a third of the stall tolerance, the node warns
    /// and goes on without it.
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

    /// Reports that the sync of a token's record has ended; see [`sync_tokens`](Self::sync_tokens). If the record or
    /// the sync has failed, pass false for `is_stored`. The node then warns, and goes on.
    pub fn token_synced(&mut self, now: Instant, election: &[u8], token: u64, is_stored: bool) {
        let input = || Input::TokenSynced { election, token, is_stored };
        self.enter(now, input, |core| {
            let (mut cx, layers, elections) = core.election_parts(now);
            elections.on_synced(&mut cx, layers, election, token, is_stored);
        });
    }

    /// For the driver's alert: whether an election has lately had to go on without the disk, or still does.
    #[doc(hidden)]
    pub fn has_unstored_token(&self, now: Instant) -> bool {
        self.core.elections.has_unstored_token(now)
    }

    /// Whether a [`leadership`](Self::leadership) may have changed since the last call. If you keep a copy of one,
    /// ask this before you send any output, and replace the copy: the output may give its votes back.
    pub fn poll_elections(&mut self) -> bool {
        self.core.elections.poll()
    }

    /// For the driver: the elections for which that has last returned true. `None` stands for all.
    #[doc(hidden)]
    pub fn changed_elections(&self) -> Option<impl Iterator<Item = &str>> {
        Some(self.core.elections.polled.as_ref()?.iter().filter_map(|name| core::str::from_utf8(name).ok()))
    }

    /// Where this node stands in an election. `None` if it does not take part.
    pub fn leadership(&self, name: &str) -> Option<&Leadership> {
        self.core.elections.leadership(name.as_bytes())
    }
}
