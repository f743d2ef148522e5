//! Computes how long to pause after a socket error.

use core::time::Duration;

/// Computes the pauses after consecutive failures. They double from [`PAUSE_MIN`] to [`PAUSE_MAX`].
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Counts a failure, and returns how long to pause after it.
    pub(crate) fn pause(&mut self) -> Duration {
        let pause = swim_core::Backoff::doubling(PAUSE_MIN, PAUSE_MAX).pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Forgets all failures, so that the next pause is the shortest one again. Call this after a success.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Whether there has been no failure since the last success. Callers check this to log only the first of several
    /// consecutive errors.
    pub(crate) fn is_fresh(&self) -> bool {
        self.failures == 0
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_up_to_a_second_and_starts_again() {
        let mut backoff = Backoff::default();
        assert!(backoff.is_fresh());
        let pauses: Vec<_> = (0..12).map(|_| backoff.pause().as_millis()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1000, 1000]);
        assert!(!backoff.is_fresh());
        backoff.failures = u32::MAX;
        assert_eq!(backoff.pause(), PAUSE_MAX);
        backoff.reset();
        assert_eq!(backoff.pause(), PAUSE_MIN);
    }
}
