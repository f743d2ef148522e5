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

    /// Takes an answer from our own zone. All that one pause has delayed count as one.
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
        let are_busy = self.delays().any(|at_home| at_home > LATE_MAX);
        // Both the sender and the receiver may stand still, and we have few samples.
        are_busy && self.delays().filter(|at_home| *at_home * 4 >= delay).count() >= COMPARABLE_MIN
    }

    fn delays(&self) -> impl Iterator<Item = Duration> {
        self.millis.iter().map(|millis| Duration::from_millis(u64::from(*millis)))
    }
}

const SAMPLES: usize = 32;
/// A smaller share of late answers does not make a border narrow.
const COMPARABLE_MIN: usize = 3;
/// A longer delay is a queue, however busy the hosts are.
const EXCUSED_MAX: Duration = Duration::from_millis(500);
