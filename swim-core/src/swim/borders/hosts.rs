//! Tells how long busy hosts delay their answers, from the round trips within our own zone.
//!
//! These cross no border. So if many of them are late, as much lateness from another zone shows no queue.

use core::time::Duration;

use super::queue::LATE_MAX;
use crate::time::Instant;

#[derive(Debug)]
pub(super) struct HostDelays {
    /// By how many milliseconds each of the last answers was late.
    millis: [u16; SAMPLES],
    next: usize,
    /// When the last late answer that counts has come.
    counted: Instant,
}

impl HostDelays {
    pub(super) const fn new() -> Self {
        Self { millis: [0; SAMPLES], next: 0, counted: Instant::ZERO }
    }

    /// Records the `delay` of an answer from the local zone. All answers that one pause has delayed count as one.
    pub(super) fn note(&mut self, now: Instant, delay: Duration) {
        if delay > LATE_MAX {
            if now - self.counted < delay {
                return;
            }
            self.counted = now;
        }
        self.millis[self.next] = delay.min(EXCUSED_MAX).as_millis() as u16;
        self.next = (self.next + 1) % SAMPLES;
    }

    /// Whether the hosts alone may have caused a `delay` that is too long for jitter.
    pub(super) fn explain(&self, delay: Duration) -> bool {
        if !(LATE_MAX..=EXCUSED_MAX).contains(&delay) {
            return false;
        }
        let are_busy = self.delays().any(|local_delay| local_delay > LATE_MAX);
        // A quarter of the delay is comparable, because both the sender and the receiver may be paused, and we have few
        // samples.
        are_busy && self.delays().filter(|local_delay| *local_delay * 4 >= delay).count() >= COMPARABLE_MIN
    }

    fn delays(&self) -> impl Iterator<Item = Duration> {
        self.millis.iter().map(|millis| Duration::from_millis(u64::from(*millis)))
    }
}

const SAMPLES: usize = 32;
/// So many of the samples must show a comparable delay. A smaller share of late answers does not make a border narrow.
const COMPARABLE_MIN: usize = 3;
/// A longer delay is a queue, however busy the hosts are.
const EXCUSED_MAX: Duration = Duration::from_millis(500);
