//! Notices a member with another stall tolerance. An accuser judges by its own tolerance, so one member with a short
//! tolerance gets the others marked as failed for pauses that they are meant to survive.

use crate::swim::config::Config;

/// All tolerances are in milliseconds.
#[derive(Debug)]
pub(super) struct ToleranceCheck {
    own: Option<u32>,
    has_met_other: bool,
}

impl ToleranceCheck {
    pub(super) fn new(config: &Config) -> Self {
        Self { own: tolerance_ms(config), has_met_other: false }
    }

    /// The tolerance for the header of our full state. The default is left out until a member is known to differ,
    /// because of two members that differ, at least one tells its tolerance anyway.
    pub(super) fn told(&self) -> Option<u32> {
        self.own.filter(|_| self.has_met_other || self.own != tolerance_ms(&Config::lan()))
    }

    /// Returns our own tolerance if `theirs` is the first that differs from it.
    pub(super) fn first_difference(&mut self, theirs: u32) -> Option<u32> {
        let own = self.own.filter(|own| *own != theirs && !self.has_met_other)?;
        self.has_met_other = true;
        Some(own)
    }
}

/// `None` if the tolerance depends on the size of the cluster, on which two members need not agree.
fn tolerance_ms(config: &Config) -> Option<u32> {
    config.fixed_tolerance().map(|tolerance| u32::try_from(tolerance.as_millis()).unwrap_or(u32::MAX))
}
