//! How long each peer takes to answer while queues on the way hold seconds (docs/protocol/paths.md 4).
//!
//! The smoothed estimates of `rtt.rs` cannot show that. They leave out or soon forget a very late answer, because it
//! usually comes from a pause. But timeouts that ignore a full queue keep it full with their repeats.
//!
//! So every ack is recorded here, however late. After a pause, all late answers arrive at once. From a queue they keep
//! arriving, and only such a *standing* delay counts, as in CoDel (RFC 8289). It lasts until the peer answers promptly,
//! as a backoff does in RFC 6298, 5.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;
use core::time::Duration;

use crate::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Delays {
    /// The peers that have lately answered. It is empty while all answers are prompt.
    by_peer: BTreeMap<SocketAddr, Delay>,
    /// The last standing delay that two peers had in common. It applies to the peers that have not answered lately,
    /// because a full link lets few answers pass.
    shared: Duration,
    /// When the last late answer arrived.
    last_late: Instant,
}

#[derive(Debug)]
struct Delay {
    answered: Instant,
    /// When the first of the peer's late answers in a row arrived. `None` if its last answer was prompt.
    late_since: Option<Instant>,
    /// The last round trip if it has shown a standing delay, and otherwise zero.
    standing: Duration,
}

impl Delays {
    /// Records an answer of `peer` that has taken the time `rtt`.
    #[inline]
    pub(crate) fn note(&mut self, now: Instant, peer: SocketAddr, rtt: Duration) {
        if rtt >= LATE_FROM {
            self.note_late(now, peer, rtt);
        } else if !self.by_peer.is_empty() {
            self.by_peer.insert(peer, Delay { answered: now, late_since: None, standing: Duration::ZERO });
        }
    }

    /// Forgets old answers. Call this periodically.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.by_peer.retain(|_, delay| now - delay.answered < KEPT_FOR);
        if now - self.last_late >= KEPT_FOR {
            *self = Self::default();
        }
    }

    /// The shortest time to wait for an answer of this peer. It is zero without a standing delay.
    #[inline]
    pub(crate) fn timeout(&self, peer: SocketAddr) -> Duration {
        self.by_peer.get(&peer).map_or(self.shared, |delay| delay.standing) * MARGIN
    }

    /// The same for a stream. Its peer may be a newcomer on this side of the queues, and a join must survive some lost
    /// segments before its deadline. So only the peer's own delay counts in full.
    pub(crate) fn stream_timeout(&self, peer: SocketAddr) -> Duration {
        let most = if self.by_peer.contains_key(&peer) { Duration::MAX } else { SHARED_FOR_STREAMS_MAX };
        self.timeout(peer).min(most)
    }

    /// The same for an unknown peer.
    pub(crate) fn shared_timeout(&self) -> Duration {
        self.shared * MARGIN
    }

    fn note_late(&mut self, now: Instant, peer: SocketAddr, rtt: Duration) {
        let was_late_before = |delay: &Delay| delay.late_since.is_some_and(|since| now - since >= LATE_FROM);
        let rtt = rtt.min(DELAY_MAX);
        let others = self.by_peer.iter().filter(|(other, delay)| **other != peer && was_late_before(delay));
        if let Some(since) = others.filter_map(|(_, delay)| delay.late_since).min() {
            // Two long pauses may end a moment apart, so a delay counts only for as long as it has been seen to stand.
            self.shared = rtt.min(now - since);
        }

        let known = self.by_peer.get(&peer);
        let is_standing = !self.shared.is_zero() || known.is_some_and(was_late_before);
        let late_since = known.and_then(|delay| delay.late_since).or(Some(now));
        let standing = if is_standing { rtt } else { Duration::ZERO };
        self.by_peer.insert(peer, Delay { answered: now, late_since, standing });
        self.last_late = now;
    }
}

/// An answer is late from this round trip on. A delay is standing if late answers arrive at least this far apart.
pub(crate) const LATE_FROM: Duration = Duration::from_secs(1);
/// The longest delay that timeouts follow. It allows for queues of 5 s in each direction.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(10);
/// For how long an answer counts. A full link may let none pass for more than a round trip.
const KEPT_FOR: Duration = Duration::from_secs(20);
/// A fifth of the default deadline of a stream.
const SHARED_FOR_STREAMS_MAX: Duration = Duration::from_secs(2);
/// A timeout is so many times the delay, because the queues may still grow.
const MARGIN: u32 = 2;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::address;

    fn at(millis: u64) -> Instant {
        Instant::after_origin(Duration::from_millis(millis))
    }

    /// Each answer is its time of arrival, its peer and its round trip.
    fn after(answers: &[(u64, u8, u64)]) -> Delays {
        let mut delays = Delays::default();
        for &(now, peer, rtt) in answers {
            delays.note(at(now), address(peer), Duration::from_millis(rtt));
        }
        delays
    }

    /// The timeouts of the peers 1 to 3, in ms.
    fn timeouts(delays: &Delays) -> [u128; 3] {
        [1, 2, 3].map(|peer| delays.timeout(address(peer)).as_millis())
    }

    #[test]
    fn only_late_answers_that_keep_arriving_lengthen_timeouts() {
        #[rustfmt::skip]
        let table: [(&str, &[_], _); 10] = [
            ("a long path",           &[(5000, 1, 999), (6000, 2, 999)],                    [0, 0, 0]),
            ("a pause of the peer",   &[(5000, 1, 4000), (5999, 1, 2000)],                  [0, 0, 0]),
            ("our own pause",         &[(5000, 1, 4000), (5001, 2, 4000)],                  [0, 0, 0]),
            ("two pauses",            &[(5000, 1, 4000), (5100, 1, 1), (9000, 2, 3000)],    [0, 0, 0]),
            ("one peer's queue",      &[(5000, 1, 4000), (5500, 1, 4000), (6000, 1, 3000)], [6000, 0, 0]),
            ("a shared queue",        &[(5000, 1, 4000), (9000, 2, 3000)],                  [0, 6000, 6000]),
            ("overlapping pauses",    &[(5000, 1, 4000), (6000, 2, 5000)],                  [0, 10_000, 2000]),
            ("a peer on our side",    &[(5000, 1, 4000), (5001, 3, 1), (6000, 2, 3000)],    [0, 6000, 0]),
            ("the queue has drained", &[(5000, 1, 4000), (6000, 1, 3000), (7000, 1, 10)],   [0, 0, 0]),
            ("the longest delay",     &[(50_000, 1, 40_000), (51_000, 1, 40_000)],          [20_000, 0, 0]),
        ];
        for (case, answers, expected) in table {
            assert_eq!(timeouts(&after(answers)), expected, "{case}");
        }
    }

    #[test]
    fn a_stream_to_a_newcomer_is_repeated_before_its_deadline() {
        let delays = after(&[(5000, 1, 8000), (12_000, 2, 8000)]);
        assert_eq!(timeouts(&delays), [0, 16_000, 14_000]);
        assert_eq!([1, 2, 3].map(|peer| delays.stream_timeout(address(peer)).as_millis()), [0, 16_000, 2000]);
    }

    #[test]
    fn answers_expire() {
        let mut delays = after(&[(5000, 1, 4000), (5001, 3, 1), (6000, 2, 3000), (7000, 1, 2000)]);
        for (now, expected) in [(25_000, [4000, 6000, 0]), (26_000, [4000, 2000, 2000]), (27_000, [0; 3])] {
            delays.expire(at(now));
            assert_eq!(timeouts(&delays), expected, "at {now} ms");
        }
        assert!(delays.by_peer.is_empty());
    }
}
