//! When the healing timer ticks. The caller arms the timer and adds the jitter.
//!
//! | A tick that follows | resolves the seeds' names | doubles the interval |
//! |---|---|---|
//! | a *regular* interval | yes | yes |
//! | new seeds: an *extra* tick | no | no |
//! | a *quick* tick | no | no |
//!
//! Any of them is itself a quick tick if the node is still looking for its cluster, and has quick ticks left. It then
//! resolves the names, leaves the regular interval as it is, and is followed by a short one.

use core::time::Duration;

use crate::rate::Backoff;

#[derive(Debug)]
pub(super) struct HealSchedule {
    /// The regular intervals.
    backoff: Backoff,
    /// Number of regular ticks since the interval was set back to the shortest.
    regular_ticks: u32,
    /// Number of quick ticks since the start.
    quick_ticks: u32,
    /// Quick ticks end when their interval reaches this.
    quick_interval_max: Duration,
    /// Whether the timer runs for a regular interval, and not for an extra tick or after a quick one.
    is_next_regular: bool,
    /// Whether new seeds have caused an extra tick since the last regular or quick one.
    has_used_extra_tick: bool,
}

/// What the node does at one tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HealTick {
    pub(super) is_quick: bool,
    /// Whether the driver should resolve the names of the seeds again.
    pub(super) resolves: bool,
    /// The time until the next tick.
    pub(super) interval: Duration,
}

impl HealSchedule {
    pub(super) fn new(interval: Duration, interval_max: Duration) -> Self {
        Self {
            backoff: Backoff::doubling(interval, interval_max),
            regular_ticks: 0,
            quick_ticks: 0,
            quick_interval_max: interval.min(QUICK_MAX),
            is_next_regular: true,
            has_used_extra_tick: false,
        }
    }

    /// Counts a tick. `is_looking` says that the node is still looking for its cluster. While the node
    /// `awaits_left_seed`, the regular interval is the shortest.
    pub(super) fn on_tick(&mut self, is_looking: bool, awaits_left_seed: bool) -> HealTick {
        let quick_interval = QUICK.pause(self.quick_ticks);
        if is_looking && quick_interval < self.quick_interval_max {
            self.quick_ticks += 1;
            self.is_next_regular = false;
            self.has_used_extra_tick = false;
            return HealTick { is_quick: true, resolves: true, interval: quick_interval };
        }

        let is_regular = core::mem::replace(&mut self.is_next_regular, true);
        if is_regular {
            self.has_used_extra_tick = false;
            self.regular_ticks = self.regular_ticks.saturating_add(1);
        }
        if awaits_left_seed {
            self.reset_backoff();
        }
        HealTick { is_quick: false, resolves: is_regular, interval: self.regular_interval() }
    }

    /// Makes the next tick an extra one, unless there has been one since the last regular or quick tick. Returns
    /// whether it has done so.
    pub(super) const fn take_extra_tick(&mut self) -> bool {
        if self.has_used_extra_tick {
            return false;
        }
        self.has_used_extra_tick = true;
        self.is_next_regular = false;
        true
    }

    pub(super) const fn reset_backoff(&mut self) {
        self.regular_ticks = 0;
    }

    pub(super) fn regular_interval(&self) -> Duration {
        self.backoff.pause(self.regular_ticks)
    }

    pub(super) const fn regular_ticks(&self) -> u32 {
        self.regular_ticks
    }

    pub(super) const fn has_had_quick_tick(&self) -> bool {
        self.quick_ticks > 0
    }
}

/// The intervals after quick ticks. They end when they reach `heal_interval` or [`QUICK_MAX`].
const QUICK: Backoff = Backoff::doubling(Duration::from_secs(1), QUICK_MAX);
const QUICK_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ticks_of_one_node() {
        let mut schedule = HealSchedule::new(Duration::from_secs(4), Duration::from_secs(20));
        #[rustfmt::skip]
        let table = [
            // new seeds before the tick, is looking, awaits a left seed; is quick, resolves, seconds until the next
            (false, true,  false, true,  true,  1),
            (true,  true,  false, true,  true,  2),
            (false, true,  false, false, false, 4), // the next quick interval would reach the regular one
            (false, true,  false, false, true,  8),
            (true,  false, false, false, false, 8), // an extra tick
            (true,  false, false, false, true,  16), // no second extra tick
            (true,  false, true,  false, false, 4),
            (false, false, true,  false, true,  4),
            (false, false, false, false, true,  8),
            (false, false, false, false, true,  16),
            (false, false, false, false, true,  20),
        ];
        for (row, (has_new_seeds, is_looking, awaits, is_quick, resolves, seconds)) in table.into_iter().enumerate() {
            if has_new_seeds {
                schedule.take_extra_tick();
            }
            let expected = HealTick { is_quick, resolves, interval: Duration::from_secs(seconds) };
            assert_eq!(schedule.on_tick(is_looking, awaits), expected, "row {row}");
        }
    }
}
