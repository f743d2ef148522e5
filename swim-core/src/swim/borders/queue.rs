//! Tells from round trips whether a border has a queue.
//!
//! Single late answers prove nothing, because members pause. An outage, or a pause of our own, delays many answers at
//! once. So, as in CoDel (RFC 8289), only a delay that persists counts: one that also meets packets which were sent
//! after the last late answer.

use core::time::Duration;

use crate::time::Instant;

#[derive(Debug)]
pub(super) struct QueueDetector {
    /// Rises with late answers, and falls with prompt ones.
    score: u8,
    /// When the last late answer that counts has come.
    counted: Instant,
    /// The longest packet that has had a prompt answer.
    proven_len: usize,
    is_narrow: bool,
}

impl Default for QueueDetector {
    fn default() -> Self {
        Self { score: PROMPT_AT_FIRST, counted: Instant::ZERO, proven_len: PING_LEN, is_narrow: true }
    }
}

impl QueueDetector {
    /// Records the round trip of a packet with `len` bytes, of which `queueing` was spent in queues. Busy hosts also
    /// delay answers within our own zone, by up to `jitter`.
    pub(super) fn note(&mut self, now: Instant, len: usize, rtt: Duration, queueing: Duration, jitter: Duration) {
        if queueing <= jitter.clamp(LATE_MIN, LATE_MAX) {
            self.proven_len = self.proven_len.max(len);
            self.score = self.score.saturating_sub(1);
            if self.score == 0 {
                self.is_narrow = false;
            }
        } else if now - self.counted >= rtt {
            self.counted = now;
            let weight = if self.is_narrow || queueing < STALL_MIN { LATE_WEIGHT } else { 1 };
            self.score = (self.score + weight).min(SCORE_MAX);
            if self.score >= NARROW_FROM {
                self.is_narrow = true;
            }
        }
    }

    /// Must be called before a message is sent. Short packets pass even a narrow link promptly, so a much longer one
    /// has to wait for its answer as at a narrow border. Otherwise its copies would fill the link before we notice.
    pub(super) const fn note_offer(&mut self, len: usize) {
        if len > self.proven_len * 2 {
            self.is_narrow = true;
        }
    }

    pub(super) const fn is_narrow(&self) -> bool {
        self.is_narrow
    }
}

/// The limits of the time in queues from which an answer is late. An ack may wait for 2 ms.
const LATE_MIN: Duration = Duration::from_millis(5);
pub(super) const LATE_MAX: Duration = Duration::from_millis(25);
/// TCP waits at least so long before it repeats a segment. After an outage, its connections resume one after the other,
/// so such a delay is weak evidence.
const STALL_MIN: Duration = Duration::from_millis(200);
/// A new border is narrow until it has given so many prompt answers. The first answers may all have waited in a queue,
/// so that the shortest round trip is unknown. Without a throttle in that time, a forming cluster could jam a narrow
/// border before any member has measured it.
const PROMPT_AT_FIRST: u8 = 3;
/// About the length of a ping.
const PING_LEN: usize = 100;
/// A late answer outweighs so many prompt ones.
const LATE_WEIGHT: u8 = 4;
/// The score at which a border becomes narrow. It takes three late answers of full weight.
const NARROW_FROM: u8 = 2 * LATE_WEIGHT + 1;
/// After at most so many prompt answers in a row, a border is wide again.
const SCORE_MAX: u8 = 48;
