//! Finds an MTU *black hole* for streams (RFC 2923): connections open, but full segments vanish without a word.
//!
//! A stream also stalls if its peer is paused or the network is congested. So a stall only begins a series of *trials*,
//! each a ping on a new connection: a short one with small segments, and a long one with the usual segments, in turn.
//! If all short ones are answered and no long one, all our connections get small segments. That limits the peer's too.
//! The hole may be repaired, or may have been a burst of loss, so a long trial is repeated now and then.

use core::net::SocketAddr;
use core::time::Duration;

use crate::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct BlackHole {
    /// The peer of the running series, and how many of its trials have ended.
    series: Option<(SocketAddr, u32)>,
    /// No series begins before this time, which is [`SERIES_INTERVAL`] after the end of the last trial of a series.
    next: Instant,
    /// When a long trial has last spoken against a black hole. A stall that began before then has another cause.
    pub(crate) cleared: Instant,
    /// The peer behind the black hole, and when to try a long ping again.
    found: Option<(SocketAddr, Instant)>,
}

/// What follows a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Trial { peer: SocketAddr, is_long: bool },
    Found(SocketAddr),
}

impl BlackHole {
    /// Whether a stall would begin a series.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        !self.is_found() && self.series.is_none() && now >= self.next
    }

    pub(crate) fn on_stall(&mut self, peer: SocketAddr) -> Next {
        self.series = Some((peer, 0));
        Next::Trial { peer, is_long: false }
    }

    /// The peer of a running short trial and, unless it is the first, how long it has taken.
    pub(crate) fn short_trial(&self, now: Instant) -> Option<(SocketAddr, Option<Duration>)> {
        let (peer, ended) = self.series.filter(|(_, ended)| !is_long(*ended))?;
        Some((peer, (ended > 0).then(|| now + SERIES_INTERVAL - self.next)))
    }

    /// Handles the end of a trial. It `fits` a black hole if a short one was answered, or a long one has timed out.
    pub(crate) fn on_trial(&mut self, now: Instant, fits: bool) -> Option<Next> {
        self.next = now + SERIES_INTERVAL;
        let (peer, ended) = self.series.take()?;
        if !fits {
            if is_long(ended) {
                self.cleared = now;
            }
            return None;
        }

        let ended = ended + 1;
        if ended == TRIALS {
            self.found = Some((peer, self.next));
            return Some(Next::Found(peer));
        }
        self.found = None;
        self.series = Some((peer, ended));
        Some(Next::Trial { peer, is_long: is_long(ended) })
    }

    /// The peer behind the black hole, if it is time for another long trial.
    pub(crate) fn take_retrial(&mut self, now: Instant) -> Option<SocketAddr> {
        let (peer, due) = self.found.as_mut().filter(|(_, due)| now >= *due)?;
        *due = now + (now - self.next + SERIES_INTERVAL * 2).min(RETRIAL_INTERVAL_MAX); // So the intervals double.
        Some(*peer)
    }

    /// Forgets the black hole, because a repeated long trial has been answered.
    pub(crate) const fn close(&mut self) {
        self.found = None;
    }

    /// The length of a long ping. It fills a usual frame, and a jumbo frame if that has passed but the stalls go on.
    pub(crate) fn long_ping(&self, now: Instant) -> usize {
        // A black hole is tried again with the length that has found it. So once it is found, the age no longer depends
        // on `now`.
        let age = if self.is_found() { self.next - (self.cleared + SERIES_INTERVAL * 2) } else { now - self.cleared };
        if self.cleared > Instant::ZERO && age < SERIES_INTERVAL * 6 { 9000 } else { 1500 }
    }

    /// Whether a stream that times out now may have stalled in a black hole that a new one will avoid.
    pub(crate) fn explains_timeout(&self, now: Instant) -> bool {
        self.series.is_some_and(|(_, ended)| ended >= 2) || self.is_found() && now < self.next
    }

    pub(crate) const fn is_found(&self) -> bool {
        self.found.is_some()
    }
}

/// Whether the trial that follows so many `ended` ones is a long one.
const fn is_long(ended: u32) -> bool {
    ended % 2 == 1
}

/// The segment that every path carries (RFC 9293, 3.7.1).
pub(crate) const SMALL_SEGMENT: usize = 536;
/// A stream without an answer for this long has stalled. A trial gets as long, and a few round trips.
pub(crate) const STALL: Duration = Duration::from_secs(1);
/// The length of a series: four short trials, and three long ones between them.
const TRIALS: u32 = 7;
/// Minimum time from the end of one series to the next. It is also the first interval between repeated long trials, and
/// the unit of the time for which `long_ping` chooses a jumbo frame.
const SERIES_INTERVAL: Duration = Duration::from_secs(10);
const RETRIAL_INTERVAL_MAX: Duration = Duration::from_mins(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_ping_that_passes_clears_a_stall() {
        let now = Instant::ZERO + SERIES_INTERVAL;
        for (trials, expected) in [(&[false][..], (Instant::ZERO, 1500)), (&[true, false], (now, 9000))] {
            let mut hole = BlackHole::default();
            hole.on_stall(crate::testing::address(2));
            trials.iter().for_each(|fits| _ = hole.on_trial(now, *fits));
            assert_eq!((hole.cleared, hole.long_ping(now + SERIES_INTERVAL)), expected);
        }
    }

    #[test]
    fn a_black_hole_is_tried_again_with_the_length_that_has_found_it() {
        let (cleared, peer) = (Instant::ZERO + SERIES_INTERVAL, crate::testing::address(2));
        for (seconds, length) in [(58, 9000), (75, 1500)] {
            let mut hole = BlackHole { cleared, ..BlackHole::default() };
            let now = cleared + Duration::from_secs(seconds);
            hole.on_stall(peer);
            assert_eq!(hole.long_ping(now), length);
            (0..TRIALS).for_each(|_| _ = hole.on_trial(now, true));
            assert!(hole.is_found());
            assert_eq!(hole.long_ping(now + RETRIAL_INTERVAL_MAX), length);
        }
    }
}
