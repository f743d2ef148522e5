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
    /// Call [`note_time_of_day`](Self::note_time_of_day) first, or fencing tokens begin anew when all members restart.
    /// The node takes part until it [resigns](Self::resign), begins to leave, or [drains](Self::drain).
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
